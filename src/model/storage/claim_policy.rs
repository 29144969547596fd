//! Which blank disks become part of a pool by themselves: each pool's policy, and what follows from all of
//! them for one disk.
//!
//! Only [`Standing::Blank`](super::disk::Standing) is looked at here; what is blank is for `disk` to say, and
//! right before a disk is taken it is asked again.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::disk::Disk;
use crate::{
    refusal::{Errno, Refusal, quote},
    values::{
        size::Size,
        typed::{flag, words},
    },
};

/// The conditions, for sentences.
const CONDITIONS: &str = "rotational=0, rotational=1, size>=SIZE, size<=SIZE and removable";

/// What `pools/POOL/claim` holds. Reads `none`, or `blank` and conditions; prints one form of each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Policy {
    /// It takes no disk by itself.
    #[default]
    None,
    /// It takes blank disks.
    Blank(Conditions),
}

/// What a blank disk has to be like.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// It turns, or it does not.
    pub rotational: Option<bool>,
    /// It has so much at least.
    pub at_least: Option<Size>,
    /// It has so much at most.
    pub at_most: Option<Size>,
    /// It may be one that can be taken out (USB sticks, card readers).
    pub removable: bool,
}

impl Conditions {
    /// One more. False: there is one of its kind.
    fn add(&mut self, word: &str) -> Result<bool, String> {
        let size = |text| Size::parse(text).map_err(|refusal| refusal.text);
        if let Some(text) = word.strip_prefix("size>=") {
            return Ok(self.at_least.replace(size(text)?).is_none());
        }
        if let Some(text) = word.strip_prefix("size<=") {
            return Ok(self.at_most.replace(size(text)?).is_none());
        }
        if let Some(turns) = word.strip_prefix("rotational=").and_then(flag) {
            return Ok(self.rotational.replace(turns).is_none());
        }
        match word {
            "removable" => Ok(!std::mem::replace(&mut self.removable, true)),
            // What a shell leaves of size>=100G: it takes the rest for the name of a file.
            "size" => {
                Err("the shell interprets > and <: quote the whole value, like 'blank size>=100G'".to_owned())
            }
            _ => Err(format!("{} is not a condition: the conditions are {CONDITIONS}", quote(word))),
        }
    }
}

impl Policy {
    /// Any blank disk that is not removable.
    pub const BLANK: Self =
        Self::Blank(Conditions { rotational: None, at_least: None, at_most: None, removable: false });

    /// EINVAL, with the input and the reason, for what is not a disk claim policy.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let refuse = |why: String| {
            let text = format!("{} is not a disk claim policy: {why}", quote(text));
            Err(Refusal::new(Errno::Invalid, text))
        };
        let mut words = words(text);
        let mut wanted = Conditions::default();
        match words.next() {
            Some("none") if words.next().is_none() => return Ok(Self::None),
            Some("none") => return refuse("`none` cannot be combined with conditions".to_owned()),
            Some("blank") => {}
            Some(_) | None => {
                return refuse(
                    "write `none`, or `blank` with optional conditions, like 'blank rotational=0'".to_owned(),
                );
            }
        }
        for word in words {
            match wanted.add(word) {
                Ok(true) => {}
                Ok(false) => {
                    return refuse(format!("{} is a repeated condition: name each once", quote(word)));
                }
                Err(why) => return refuse(why),
            }
        }
        match (wanted.at_least, wanted.at_most) {
            (Some(least), Some(most)) if least > most => {
                refuse("the minimum size is above the maximum".to_owned())
            }
            _ => Ok(Self::Blank(wanted)),
        }
    }

    /// Whether it takes such a disk, if it is blank; else why not.
    pub fn takes(&self, disk: &Disk) -> Result<(), String> {
        let Self::Blank(wanted) = self else { return Err("claim is none".to_owned()) };
        if disk.removable && !wanted.removable {
            return Err("it is removable or on a network".to_owned());
        }
        match wanted.rotational {
            Some(true) if !disk.rotational => return Err("it is not a rotating disk".to_owned()),
            Some(false) if disk.rotational => return Err("it is a rotating disk".to_owned()),
            Some(_) | None => {}
        }
        match (wanted.at_least, wanted.at_most) {
            (Some(least), _) if disk.size < least => Err(format!("it is smaller than {least}")),
            (_, Some(most)) if disk.size > most => Err(format!("it is larger than {most}")),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Blank(wanted) = self else { return f.write_str("none") };
        f.write_str("blank")?;
        wanted.rotational.iter().try_for_each(|turns| write!(f, " rotational={}", u8::from(*turns)))?;
        wanted.at_least.iter().try_for_each(|size| write!(f, " size>={size}"))?;
        wanted.at_most.iter().try_for_each(|size| write!(f, " size<={size}"))?;
        if wanted.removable { f.write_str(" removable") } else { Ok(()) }
    }
}

impl From<Policy> for String {
    fn from(policy: Policy) -> Self {
        policy.to_string()
    }
}

impl From<String> for Policy {
    /// One of a newer version may have conditions that are not known here: then no disk is taken.
    fn from(text: String) -> Self {
        Self::parse(&text).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn what_is_printed_reads_back_the_same() {
        for text in [
            "none",
            "blank",
            "blank rotational=0",
            "blank rotational=1 size>=100G size<=2T removable",
            "blank removable",
        ] {
            assert_eq!(Policy::parse(text).unwrap().to_string(), text);
        }
        let mixed = Policy::parse("blank  removable size<=2048G size>=102400M  rotational=0").unwrap();
        assert_eq!(mixed.to_string(), "blank rotational=0 size>=100G size<=2T removable");
        assert_eq!(Policy::parse("blank").unwrap(), Policy::BLANK);
    }

    #[test]
    fn nonsense_is_refused_and_quoted() {
        for (text, why) in [
            ("", "write `none`"),
            ("all", "write `none`"),
            ("none blank", "cannot be combined with conditions"),
            ("blank size", "quote the whole value"),
            ("blank size>=x", "\"x\" is not a size"),
            ("blank rotational=2", "is not a condition"),
            ("blank rotational=0 rotational=1", "a repeated condition"),
            ("blank size>=2T size<=1T", "the minimum size is above the maximum"),
        ] {
            let refusal = Policy::parse(text).unwrap_err();
            assert!(
                refusal.text.starts_with(&format!("{text:?} is not a disk claim policy")),
                "{}",
                refusal.text
            );
            assert!(refusal.text.contains(why), "{}", refusal.text);
        }
        assert!(Policy::parse(&"x".repeat(4_096)).unwrap_err().text.len() < 500);
    }

    #[test]
    fn one_that_is_not_understood_takes_nothing() {
        let read = |text: &str| serde_json::from_str::<Policy>(text).unwrap();
        assert_eq!(read("\"blank rotational=0\"").to_string(), "blank rotational=0");
        assert_eq!(read("\"blank colour=red\""), Policy::None);
    }
}

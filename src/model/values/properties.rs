//! PURE: keys and values that scripts and platforms attach to objects. The daemon gives few of them a meaning.
//!
//! As text they are words `KEY=VALUE`, in which the bytes of [`ESCAPED`] are `%XX`, as in a URL.

use std::{collections::BTreeMap, fmt};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::{
    names::{BoxName, GroupName, VolumeName},
    typed::{masked, split_unquoted, unquoted},
};
use crate::{
    refusal::{Errno, Refusal, quote},
    util::hex,
};

/// All but the characters that are safe in a shell word and in a backup file.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'+')
    .remove(b',')
    .remove(b'-')
    .remove(b'.')
    .remove(b'/')
    .remove(b':')
    .remove(b'@')
    .remove(b'_');
/// One word as text, so that a single write can restore it.
pub const PAIR_MAX_BYTES: usize = 4_000;
/// All words of one owner. Its whole record is stored and sent with each change.
pub const ALL_MAX_BYTES: usize = 64 << 10;

/// What the value in `credentials` begins with for an API client that may make changes.
pub const READ_WRITE: &str = "read-write";

/// Whose properties a request changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Owner {
    /// `volumes/VOL/properties`
    Volume(VolumeName),
    /// `groups/GROUP/properties`
    Group(GroupName),
    /// `nodes/BOX/properties`
    Member(BoxName),
    /// `properties`
    Cluster,
    /// `credentials`, which only root may read.
    Credentials,
}

/// Values by key. In a request, an empty value deletes its key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    /// Reads words `KEY=VALUE`, or `none`. A value may be quoted, and a comma or semicolon may precede the blank
    /// between two words. EINVAL quotes the first bad word.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let mut words = split_unquoted(text, |c| c.is_ascii_whitespace());
        words.retain(|word| !word.is_empty());
        // Otherwise a comma at the very end belongs to the value, as it does in a backup file.
        let has_commas = words.iter().rev().skip(1).any(|word| word.ends_with([',', ';']));
        let parse = |word: &str| {
            let bare = word.strip_suffix([',', ';']).filter(|bare| has_commas || bare.ends_with(['"', '\'']));
            pair(unquoted(bare.unwrap_or(word))).ok_or_else(|| {
                let how = if word.starts_with('#') {
                    "put a space after the # of a comment, and quote a value that has spaces"
                } else {
                    "separate pairs with spaces, and in a value write %20 for a space, %3D for = and %25 \
                     for %"
                };
                Refusal::new(Errno::Invalid, format!("{} is not of the form KEY=VALUE: {how}", quote(word)))
            })
        };
        if text == "none" { Ok(Self::default()) } else { words.into_iter().map(parse).collect() }
    }

    /// The value of a key. Letter case matters.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Keys and values, in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// There is no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The length of all words as text.
    pub fn bytes(&self) -> usize {
        self.iter().map(pair_bytes).sum()
    }

    /// A key that is empty, or whose word is longer than [`PAIR_MAX_BYTES`].
    pub fn unfit_key(&self) -> Option<&str> {
        self.iter().find(|pair| pair.0.is_empty() || pair_bytes(*pair) > PAIR_MAX_BYTES).map(|(key, _)| key)
    }

    /// The result of a request.
    #[must_use]
    pub fn with(&self, changes: &Self) -> Self {
        let mut all = self.0.clone();
        all.extend(changes.0.clone());
        all.retain(|_, value| !value.is_empty());
        Self(all)
    }
}

fn pair(word: &str) -> Option<(String, String)> {
    let plain = |text: &str| match text.chars().next() {
        Some(mark @ ('"' | '\'')) => unescape(text[1..].strip_suffix(mark).filter(|it| !it.contains(mark))?),
        Some(_) | None => unescape(text),
    };
    let is_list = |value| masked(value).split_once([',', ';']).is_some_and(|(_, rest)| rest.contains('='));
    let (key, value) =
        word.split_once('=').filter(|(key, value)| !key.starts_with('#') && !is_list(*value))?;
    plain(key).filter(|key| !key.is_empty()).zip(plain(value))
}

fn pair_bytes((key, value): (&str, &str)) -> usize {
    escape(key).chain(escape(value)).map(str::len).sum::<usize>() + 1
}

fn escape(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, ESCAPED)
}

fn unescape(text: &str) -> Option<String> {
    // The decoder would pass a malformed escape through.
    text.split('%').skip(1).try_for_each(|part| hex::decode(part.get(..2)?).map(drop).ok())?;
    percent_decode_str(text).decode_utf8().ok().map(String::from)
}

impl FromIterator<(String, String)> for Properties {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Self {
        Self(pairs.into_iter().collect())
    }
}

impl fmt::Display for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        for (at, (key, value)) in self.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { " " })?;
            // Before a blank, a comma would be read as a separator.
            match value.strip_suffix(',').filter(|_| at + 1 < self.0.len()) {
                Some(value) => write!(f, "{}={}%2C", escape(key), escape(value))?,
                None => write!(f, "{}={}", escape(key), escape(value))?,
            }
        }
        Ok(())
    }
}

/// Only the keys: values may be credentials.
impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_reads_back_from_one_ascii_word() {
        for text in ["a b", "a=b", "100%", "%41", "{\"k\":'#'}", "zwölf\r\n", "none"] {
            let all = Properties::from_iter([(text.to_owned(), text.to_owned())]);
            let word = all.to_string();
            assert!(
                word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+,-./:@_%=".contains(&byte)),
                "{word}"
            );
            assert_eq!((word.len(), Properties::parse(&word)), (all.bytes(), Ok(all)));
        }
    }

    #[test]
    fn a_bad_word_is_refused() {
        for text in ["a", "=1", "a=1 b", "a=1,b=2", "a=%", "a=%4", "a=%+4", "a=%zz", "a=%FF"] {
            assert!(Properties::parse(text).is_err(), "{text}");
        }
    }
}

//! PURE: labels of boxes, like `rack=r1`, and over which of them a volume's copies are spread.

mod zones;

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{
    names::LabelName,
    typed::{pairs, words},
};
use crate::refusal::{Errno, Refusal, quote};

pub use zones::Zones;

/// What copies are always spread over, so that no label can be called so.
const BOX: &str = "box";

/// A box's labels. Reads `none`, or `NAME=VALUE ...`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Labels(BTreeMap<LabelName, LabelName>);

impl Labels {
    /// EINVAL, with the input and the reason, for what are no labels.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let mut labels = Self::default();
        if text == "none" {
            return Ok(labels);
        }
        let unlike = |part: &str| {
            let text =
                format!("{} is not a label: write none, or space-separated pairs like rack=r1", quote(part));
            Refusal::new(Errno::Invalid, text)
        };
        for (name, value) in pairs(text).map_err(unlike)? {
            let word = format!("{name}={value}");
            let refuse = |why: &str| Refusal::new(Errno::Invalid, format!("{} {why}", quote(&word)));
            if let Some(more) = words(value).nth(1) {
                return Err(unlike(more));
            }
            if name == BOX {
                return Err(refuse("cannot be set: this label name is reserved; choose another name"));
            }
            if labels.0.insert(LabelName::new(name)?, LabelName::new(value)?).is_some() {
                return Err(refuse("gives a label a second value; name each label once"));
            }
        }
        Ok(labels)
    }

    /// There are none.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of one.
    pub fn get(&self, name: &LabelName) -> Option<&LabelName> {
        self.0.get(name)
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_none() {
            return f.write_str("none");
        }
        let words: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&words.join(" "))
    }
}

/// What no two copies of a volume have in common: the box, and a label's value where one is named. Reads
/// `box`, or the label's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Spread(Option<LabelName>);

impl TryFrom<String> for Spread {
    type Error = Refusal;
    fn try_from(text: String) -> Result<Self, Refusal> {
        Self::parse(&text)
    }
}

impl From<Spread> for String {
    fn from(spread: Spread) -> Self {
        spread.to_string()
    }
}

impl Spread {
    /// EINVAL for what cannot be a label's name.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        if let Some((label, _)) =
            text.split_once([':', '=']).filter(|(label, _)| LabelName::new(*label).is_ok())
        {
            let counted =
                Zones::parse(&words(text).collect::<Vec<_>>()).ok().filter(|zones| zones.copies().is_some());
            let place =
                counted.map_or_else(|| format!("{label}:a:2 {label}:b:1"), |zones| zones.words().join(" "));
            let text = format!(
                "{} is not a label name: write only {label} into spread, for at most one copy per value of \
                 that label; to set the number of copies per value: echo {place:.200} > volumes/VOL/place",
                quote(text)
            );
            return Err(Refusal::new(Errno::Invalid, text));
        }
        if text == BOX { Ok(Self(None)) } else { Ok(Self(Some(LabelName::new(text)?))) }
    }

    /// The label.
    pub fn label(&self) -> Option<&LabelName> {
        self.0.as_ref()
    }

    /// For `skip_serializing_if`.
    pub(crate) fn is_box(&self) -> bool {
        self.0.is_none()
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label().map_or(BOX, LabelName::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_read_as_they_may_be_written() {
        for text in ["none", "rack=r1", "rack=r1 room=a"] {
            assert_eq!(Labels::parse(text).unwrap().to_string(), text);
        }
        for text in ["box", "rack"] {
            assert_eq!(Spread::parse(text).unwrap().to_string(), text);
        }
        for bad in ["rack", "rack=", "=r1", "box=b", "rack=r1 rack=r2", "none rack=r1", "rack=r=1"] {
            assert!(Labels::parse(bad).is_err(), "{bad}");
        }
        assert!(Spread::parse("a b").is_err());
    }
}

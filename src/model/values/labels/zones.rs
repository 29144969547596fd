//! PURE: a place that is told by a label of boxes, like `zone:a`, or `zone:a:2 zone:b:1`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    refusal::{Errno, Refusal, quote},
    values::names::LabelName,
};

/// The values of one label that a box with a copy may have. A *zone* is all boxes with one of them, whatever
/// the label is called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zones {
    /// The label's name.
    pub label: LabelName,
    /// Its values, each with how many copies belong there; None: any number.
    pub values: BTreeMap<LabelName, Option<u8>>,
}

impl Zones {
    /// Reads words like `zone:a` or `zone:a:2`; `zone=a` is the same. EINVAL for other words, for two labels,
    /// and where only some have a number.
    pub fn parse(words: &[&str]) -> Result<Self, Refusal> {
        let refuse = |why: &str| {
            Refusal::new(Errno::Invalid, format!("{} is not a place setting: {why}", quote(&words.join(" "))))
        };
        let (mut labels, mut values) = (BTreeSet::new(), BTreeMap::new());
        for word in words {
            let (label, value, copies) = match word.split([':', '=']).collect::<Vec<_>>()[..] {
                [label, value] => (label, value, None),
                [label, value, copies] => match copies.parse() {
                    Ok(copies @ 1..) => (label, value, Some(copies)),
                    Ok(_) | Err(_) => {
                        return Err(refuse("the third field is the number of copies, like zone:a:2"));
                    }
                },
                _ => return Err(refuse("write only boxes, like box1 box2, or only labels, like zone:a")),
            };
            labels.insert(LabelName::new(label)?);
            if values.insert(LabelName::new(value)?, copies).is_some() && labels.len() == 1 {
                return Err(refuse(&format!(
                    "for two copies with the same label, write {label}:{value}:2 instead of repeating it"
                )));
            }
        }
        let Some(label) = labels.pop_first().filter(|_| labels.is_empty()) else {
            return Err(refuse(
                "use values of one label, like zone:a zone:b; to separate copies by a second label, use \
                 the `spread` setting",
            ));
        };
        if values.values().any(Option::is_some) && values.values().any(Option::is_none) {
            return Err(refuse(
                "give a number of copies for every value (like zone:a:2 zone:b:1), or leave all the \
                 numbers out",
            ));
        }
        Ok(Self { label, values })
    }

    /// The words that [`Zones::parse`] reads.
    pub fn words(&self) -> Vec<String> {
        let word = |(value, copies): (&LabelName, &Option<u8>)| match copies {
            Some(copies) => format!("{}:{value}:{copies}", self.label),
            None => format!("{}:{value}", self.label),
        };
        self.values.iter().map(word).collect()
    }

    /// How many copies there are to be in all, where they are counted.
    pub fn copies(&self) -> Option<u8> {
        self.values.values().try_fold(0_u8, |sum, copies| Some(sum.saturating_add((*copies)?)))
    }

    /// How many copies the boxes with this value may have together.
    pub fn most(&self, value: &LabelName) -> usize {
        self.values.get(value).map_or(0, |copies| copies.map_or(usize::MAX, usize::from))
    }
}

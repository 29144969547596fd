//! The words of a volume's `spec`, for the commands that write one. The tree validates them.

use std::{collections::BTreeMap, fmt};

use holdfast_model::values::{size::Size, typed::pairs};

use crate::failure::Failure;

/// Keys in lower case with their values, in the order given.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spec(Vec<(String, String)>);

impl Spec {
    /// The keys that give the devices' sizes.
    pub(crate) const SIZES: [&str; 2] = ["size", "devices"];

    /// The keys that say where the copies are.
    pub(crate) const PLACEMENT: [&str; 3] = ["replicas", "place", "spread"];

    /// A key, and also a file of a volume.
    pub(crate) const SECTOR_SIZE: &str = "sector-size";

    /// The advice for a source whose sector size the disks lack.
    pub(crate) fn other_sectors(source: &str, bytes: u32) -> String {
        let keep = if bytes == 4096 { ", otherwise sector-size=4096-forced" } else { "" };
        format!(
            "{source} has {bytes}-byte sectors; if its content works with others, add sector-size=auto{keep}"
        )
    }

    /// The word for a `sector-size` that a stream's head cannot express.
    pub(crate) fn unusual_sectors(value: &str) -> Option<String> {
        ["4096-forced", "mixed"].contains(&value).then(|| format!("{}={value}", Self::SECTOR_SIZE))
    }

    /// The settings on a command line.
    pub(crate) fn of_operands(words: &[String]) -> Result<Self, Failure> {
        Self::parse(&words.join(" "))
            .map_err(|word| Failure::used_wrongly(format_args!("{word:?} is not a setting like pool=fast")))
    }

    /// An empty text has no keys. The error is the part that is not like KEY=VALUE.
    pub(crate) fn parse(text: &str) -> Result<Self, &str> {
        let pairs = if text.trim().is_empty() { Vec::new() } else { pairs(text.trim())? };
        Ok(Self(pairs.into_iter().map(|(key, value)| (key.to_ascii_lowercase(), value.to_owned())).collect()))
    }

    /// The words with these keys, and the others.
    pub(crate) fn split(&self, keys: &[&str]) -> (Self, Self) {
        let (named, others) = self.0.iter().cloned().partition(|(key, _)| keys.contains(&key.as_str()));
        (Self(named), Self(others))
    }

    /// For a volume that is to stay empty until it receives a stream.
    pub(crate) fn without_filesystem(&self) -> Self {
        self.split(&["filesystem"]).1
    }

    /// Whether it has a word with this key.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(its, _)| its == key).map(|(_, value)| value.as_str())
    }

    /// Its words, and those of `defaults` with other keys.
    pub(crate) fn over(&self, defaults: &Self) -> Self {
        Self(defaults.0.iter().filter(|(key, _)| !self.has(key)).chain(&self.0).cloned().collect())
    }

    /// Whether `other` has each of its words.
    pub(crate) fn is_part_of(&self, other: &Self) -> bool {
        self.0.iter().all(|word| other.0.contains(word))
    }

    /// The size of each device that it names, by number; 0 for `none`. The error says which cannot be read.
    pub(crate) fn sizes(&self) -> Result<BTreeMap<u16, Size>, String> {
        let mut sizes = BTreeMap::new();
        for (key, value) in &self.split(&Self::SIZES).0.0 {
            let further = value.split([',', ';']).map(|word| {
                let (nr, size) = word.trim().split_once(':')?;
                Some((nr.parse().ok().filter(|nr| *nr > 0)?, size))
            });
            let named = if key == "size" { Some(vec![(0, value.as_str())]) } else { further.collect() };
            for (nr, size) in named.ok_or_else(|| format!("{value:?} is not a list like 1:4G,2:512M"))? {
                let size = if size.eq_ignore_ascii_case("none") {
                    Size(0)
                } else {
                    Size::parse(size).map_err(|why| why.text)?
                };
                if sizes.insert(nr, size).is_some() {
                    return Err(format!("\"{key}={value}\" gives a size twice"));
                }
            }
        }
        Ok(sizes)
    }

    /// The same with these sizes in place of its own.
    pub(crate) fn with_sizes(&self, sizes: &BTreeMap<u16, Size>) -> Self {
        let text = |size: &Size| if *size == Size(0) { "none".to_owned() } else { size.to_string() };
        let further: Vec<_> = sizes.range(1..).map(|(nr, size)| format!("{nr}:{}", text(size))).collect();
        let first = sizes.get(&0).map(|size| ("size".to_owned(), text(size)));
        let further = (!further.is_empty()).then(|| ("devices".to_owned(), further.join(",")));
        Self(first.into_iter().chain(further).chain(self.split(&Self::SIZES).1.0).collect())
    }
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "))
    }
}

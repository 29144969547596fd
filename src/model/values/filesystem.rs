//! PURE: the file system that a new volume gets, and its options from mke2fs(8) or mkfs.xfs(8).
//!
//! mkfs runs as root for whoever may create volumes. So no option is accepted that names a file or another device.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{size::Size, typed::unquoted};
use crate::refusal::{Errno, Refusal, quote};

const TEXT_MAX_BYTES: usize = 256;

/// What differs between file systems.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    /// As mount(8) and blkid(8) call it.
    pub name: &'static str,
    /// The Debian package with its mkfs.
    pub package: &'static str,
    /// mkfs refuses a smaller device.
    pub least: Size,
    /// The letters of options without a value.
    flags: &'static str,
    /// The letters of those with one.
    valued: &'static str,
}

const EXT4: Kind = Kind {
    name: "ext4",
    package: "e2fsprogs",
    least: Size(256 << 10),
    flags: "Fjq",
    valued: "bCEgGiILmNOTU",
};
const XFS: Kind =
    Kind { name: "xfs", package: "xfsprogs", least: Size(300 << 20), flags: "fKq", valued: "bdilLmns" };

/// Like `ext4 -m 0`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Filesystem {
    kind: &'static Kind,
    options: Vec<(char, Option<String>)>,
}

impl Filesystem {
    /// EINVAL for another file system or option.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let invalid = |word: &str, why: &str| Refusal::new(Errno::Invalid, format!("{} {why}", quote(word)));
        let mut words = text.split_ascii_whitespace();
        let name = words.next().unwrap_or_default();
        let kind = [&EXT4, &XFS].into_iter().find(|kind| kind.name.eq_ignore_ascii_case(name));
        let kind =
            kind.ok_or_else(|| invalid(name, "is not a supported file system: write ext4, xfs or none"))?;
        let mut options = Vec::new();
        while let Some(word) = words.next() {
            options.push(option(kind, word, &mut words).ok_or_else(|| {
                let Kind { name, flags, valued, .. } = kind;
                invalid(word, &format!("is not passed to mkfs.{name}: the allowed options are -[{flags}] without a value, and \
                     -[{valued}] with a one-word value that is not a path; for others, run mkfs yourself"))
            })?);
        }
        Some(Self { kind, options }).filter(|it| it.to_string().len() <= TEXT_MAX_BYTES).ok_or_else(|| {
            invalid(text, &format!("is longer than {TEXT_MAX_BYTES} bytes: leave options out"))
        })
    }

    /// Which one it is.
    pub fn kind(&self) -> &'static Kind {
        self.kind
    }

    /// The options for mkfs. It never discards: that would write all of a volume on hard disks.
    pub fn arguments(&self) -> Vec<String> {
        let (mut words, mut extended) = (vec!["-q".to_owned()], String::new());
        for (letter, value) in &self.options {
            match value {
                // Of several, mke2fs 1.47.0 takes only the last.
                Some(value) if *letter == 'E' => extended += &format!("{value},"),
                // Given twice, it lets mke2fs overwrite a mounted device.
                None if *letter == 'F' => {}
                Some(_) | None => words.extend([format!("-{letter}")].into_iter().chain(value.clone())),
            }
        }
        words.extend(if *self.kind == XFS {
            ["-f".to_owned(), "-K".to_owned()]
        } else {
            ["-E".to_owned(), extended + "nodiscard"]
        });
        words
    }
}

/// Reads `-q`, `-m0`, or `-m` and the next word.
fn option<'a>(
    kind: &Kind,
    word: &'a str,
    next: &mut impl Iterator<Item = &'a str>,
) -> Option<(char, Option<String>)> {
    let mut rest = word.strip_prefix('-')?.chars();
    let (letter, rest) = (rest.next()?, rest.as_str());
    if kind.flags.contains(letter) && rest.is_empty() {
        return Some((letter, None));
    }
    let value = unquoted(if rest.is_empty() { next.next()? } else { rest });
    let is_plain =
        !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || ",-.:=^_".contains(c));
    let leaves_device = letter != 'L'
        && value.split([',', '=']).any(|part| ["file", "name", "logdev", "offset"].contains(&part));
    (kind.valued.contains(letter) && is_plain && !leaves_device).then(|| (letter, Some(value.to_owned())))
}

impl fmt::Display for Filesystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name)?;
        self.options.iter().try_for_each(|(letter, value)| match value {
            Some(value) => write!(f, " -{letter} {value}"),
            None => write!(f, " -{letter}"),
        })
    }
}

impl TryFrom<String> for Filesystem {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Self, Refusal> {
        Self::parse(&text)
    }
}

impl From<Filesystem> for String {
    fn from(filesystem: Filesystem) -> Self {
        filesystem.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_reach_mkfs_and_nothing_is_discarded() {
        for (text, words) in [
            ("EXT4", "-q -E nodiscard"),
            (
                "ext4 -m0 -F -F -E discard -E stride=4 -L name",
                "-q -m 0 -L name -E discard,stride=4,nodiscard",
            ),
            ("xfs -m reflink=1", "-q -m reflink=1 -f -K"),
        ] {
            assert_eq!(Filesystem::parse(text).map(|it| it.arguments().join(" ")).as_deref(), Ok(words));
        }
    }

    #[test]
    fn no_option_names_a_file_or_a_device() {
        for text in [
            "btrfs",
            "ext4 /dev/sda",
            "ext4 -d etc",
            "ext4 -qd etc",
            "ext4 -z undo",
            "ext4 -J device=LABEL=x",
            "ext4 -n",
            "ext4 -m",
            "xfs -p proto",
            "xfs -d file,name=swapfile",
            "xfs -llogdev=swapfile",
            "xfs -r rtdev=x",
            "xfs -c options=x",
        ] {
            assert!(Filesystem::parse(text).is_err(), "{text}");
        }
    }
}

//! PURE: DRBD's own options that an operator may set for volumes, under the names that drbd.conf(5) has for
//! them.
//!
//! One table says which, in which section of the .res file they stand, what they may be, and what takes DRBD
//! 9. Ranges and words are those that `drbdsetup xml-help` has for both generations; tests/edge/res_files.rs shows the
//! ends of each to drbdadm. In it are only options that a kernel takes over while it is connected and in use,
//! from `drbdadm adjust` on one box after the other: not `csums-alg`, which is refused during a resync, and
//! not `on-congestion`, which hangs on the protocol. `verify-alg` waits for the end of a comparison
//! ([`Options::while_compared`]), and protocol C goes over what was chosen while there may be two Primaries
//! (`res_file`). What must not go in: the options that holdfast sets itself (`res_file`).

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::DrbdVersion;
use crate::{
    refusal::{Errno, Refusal, quote},
    values::{
        size::Size,
        typed::{flag, pairs, words},
    },
};

/// A section of the .res file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// `options`
    Options,
    /// `net`
    Net,
    /// `disk`
    Disk,
}

/// What an option may be.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// A whole number from here to there.
    Number(u64, u64),
    /// The same in units of so many bytes; K, M or G after it are powers of 1024 bytes.
    Size(u64, u64, u64),
    /// One of these.
    Words(&'static [&'static str]),
}

/// One option.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// DRBD's name for it.
    pub name: &'static str,
    /// Where it stands.
    pub section: Section,
    /// What it may be.
    pub values: Values,
    /// What it may be with DRBD 9 only.
    pub only_9: &'static [&'static str],
}

const fn both(name: &'static str, section: Section, values: Values) -> Setting {
    Setting { name, section, values, only_9: &[] }
}

const LIKE: &str = "write none, or space-separated options like max-buffers=8000";
const YES_NO: Values = Values::Words(&["yes", "no"]);
/// What DRBD counts rates and buffers in.
const KIB: u64 = 1 << 10;
const SECTOR: u64 = 512;

/// With the activity log of 32 KiB that `drbdmeta create-md` makes: seven of its eight blocks, with 919
/// extents each (`drbd_al_extents_max` in drbd_nl.c). Of more the kernel takes so many, and does not say so.
const AL_EXTENTS: &str = "al-extents";
const AL_EXTENTS_MAX: u64 = 7 * 919;

/// All of them, in order of name.
pub static TABLE: &[Setting] = &[
    both(AL_EXTENTS, Section::Disk, Values::Number(67, AL_EXTENTS_MAX)),
    both("c-delay-target", Section::Disk, Values::Number(1, 100)),
    both("c-fill-target", Section::Disk, Values::Size(SECTOR, 0, 1_048_576)),
    both("c-max-rate", Section::Disk, Values::Size(KIB, 250, 4_194_304)),
    both("c-min-rate", Section::Disk, Values::Size(KIB, 0, 4_194_304)),
    both("c-plan-ahead", Section::Disk, Values::Number(0, 300)),
    both("disk-flushes", Section::Disk, YES_NO),
    both("max-buffers", Section::Net, Values::Number(32, 131_072)),
    both("max-epoch-size", Section::Net, Values::Number(1, 20_000)),
    both("md-flushes", Section::Disk, YES_NO),
    // With suspend-io a box without a majority waits for one, and whoever uses the device with it.
    Setting {
        name: "on-no-quorum",
        section: Section::Options,
        values: Values::Words(&["io-error", "suspend-io"]),
        only_9: &["io-error", "suspend-io"],
    },
    // 8.4's kernel refuses A together with the fencing by which boxes vote.
    Setting {
        name: "protocol",
        section: Section::Net,
        values: Values::Words(&["A", "B", "C"]),
        only_9: &["A"],
    },
    both("rcvbuf-size", Section::Net, Values::Size(1, 0, 10 << 20)),
    both(
        "read-balancing",
        Section::Disk,
        Values::Words(&[
            "prefer-local",
            "prefer-remote",
            "round-robin",
            "least-pending",
            "when-congested-remote",
            "32K-striping",
            "64K-striping",
            "128K-striping",
            "256K-striping",
            "512K-striping",
            "1M-striping",
        ]),
    ),
    both("resync-rate", Section::Disk, Values::Size(KIB, 1, 4_194_304)),
    both("sndbuf-size", Section::Net, Values::Size(1, 0, 10 << 20)),
    // Others may lack their module; these two are in use anyway.
    both("verify-alg", Section::Net, Values::Words(&["crc32c", "sha256"])),
];

/// How those begin that what holdfast promises hangs on: who may write, which copy counts, when a peer is
/// lost, and that no I/O stays frozen for good.
const OURS: [&str; 18] = [
    "after-sb-",
    "allow-two-primaries",
    "always-asbp",
    "auto-promote",
    "connect-int",
    "cram-hmac-alg",
    "disk-timeout",
    "fencing",
    "ko-count",
    "on-io-error",
    "on-no-",
    "on-suspended-primary-outdated",
    "ping-",
    "quorum",
    "rr-conflict",
    "shared-secret",
    "timeout",
    "twopc-",
];

impl Setting {
    /// What it may be, for sentences.
    fn about(&self) -> String {
        match self.values {
            Values::Number(least, most) if self.name == AL_EXTENTS => {
                format!("use a whole number from {least} to {most}, the limit of DRBD's activity log")
            }
            Values::Number(least, most) => format!("use a whole number from {least} to {most}"),
            Values::Size(unit, least, most) => {
                let unit = if unit == 1 { "bytes".to_owned() } else { format!("units of {unit} bytes") };
                format!("use {least} to {most} {unit}, or a size like 1M")
            }
            Values::Words(words) => format!("use one of {}", words.join(" ")),
        }
    }

    /// How DRBD spells what was typed.
    fn spelling(&self, value: &str) -> Option<String> {
        match self.values {
            _ if self.may_be(value) => Some(value.to_owned()),
            Values::Number(..) => None,
            // Without a unit DRBD does not count bytes.
            Values::Size(..) => {
                let size = Size::parse(value).ok().filter(|_| value.ends_with(char::is_alphabetic));
                size.map(|size| size.to_string()).filter(|text| text.ends_with(char::is_alphabetic))
            }
            Values::Words(words) => {
                let value = flag(value).map_or(value, |yes| if yes { "yes" } else { "no" });
                words.iter().find(|word| word.eq_ignore_ascii_case(value)).map(ToString::to_string)
            }
        }
    }

    fn may_be(&self, value: &str) -> bool {
        let number = |digits: &str| {
            let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<u64>().ok().filter(|_| plain)
        };
        match self.values {
            Values::Number(least, most) => number(value).is_some_and(|n| (least..=most).contains(&n)),
            Values::Size(unit, least, most) => {
                let units = [("K", 1 << 10), ("M", 1 << 20), ("G", 1 << 30)];
                let with = units.iter().find_map(|(end, bytes)| Some((value.strip_suffix(end)?, *bytes)));
                let (digits, each) = with.unwrap_or((value, unit));
                let bytes = number(digits).and_then(|n| n.checked_mul(each));
                bytes.is_some_and(|bytes| (least..=most).contains(&(bytes / unit)))
            }
            Values::Words(words) => words.contains(&value),
        }
    }
}

/// Options and their values, as they were written. Reads `none`, or `NAME=VALUE ...`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Options(BTreeMap<&'static str, String>);

impl Options {
    /// EINVAL, with the input and the reason, for what cannot be set.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let mut options = Self::default();
        if text == "none" {
            return Ok(options);
        }
        let refuse = |word: &str, why: &str| {
            Refusal::new(Errno::Invalid, format!("{} cannot be set: {why}", quote(word)))
        };
        for (name, value) in pairs(text).map_err(|part| refuse(part, LIKE))? {
            let known = TABLE.iter().find(|known| known.name.eq_ignore_ascii_case(name));
            let word = format!("{name}={value}");
            let spelled = known.and_then(|known| Some(format!("{}={}", known.name, known.spelling(value)?)));
            if let Some(stray) = words(value).nth(1).filter(|_| spelled.is_none()) {
                return Err(refuse(stray, LIKE));
            }
            options.add(spelled.as_ref().unwrap_or(&word)).map_err(|why| refuse(&word, &why))?;
        }
        Ok(options)
    }

    fn add(&mut self, word: &str) -> Result<(), String> {
        let names = || TABLE.iter().map(|known| known.name).collect::<Vec<_>>().join(" ");
        let (name, value) = word.split_once('=').ok_or(LIKE)?;
        let Some(known) = TABLE.iter().find(|known| known.name == name) else {
            return Err(if OURS.iter().any(|ours| name.starts_with(ours)) {
                format!("holdfast sets {name} itself, because its guarantees depend on it; leave it out")
            } else {
                format!("the supported options are {}", names())
            });
        };
        if !known.may_be(value) {
            return Err(known.about());
        }
        match self.0.insert(known.name, value.to_owned()) {
            Some(_) => Err(format!("{name} is given twice; name each option once")),
            None => Ok(()),
        }
    }

    /// None is set.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// These, and those of `group` that are not among them.
    pub fn over(&self, group: &Self) -> Self {
        let mut all = group.clone();
        all.0.extend(self.0.iter().map(|(name, value)| (*name, value.clone())));
        all
    }

    /// The same, but with `old`'s value of what DRBD does not change while it compares copies (149, in
    /// `drbd_adm_net_opts` of both generations' drbd_nl.c).
    pub fn while_compared(mut self, old: &Self) -> Self {
        const NAME: &str = "verify-alg";
        self.0.remove(NAME);
        self.0.extend(old.0.get(NAME).map(|value| (NAME, value.clone())));
        self
    }

    /// The first that takes DRBD 9.
    pub fn only_9(&self) -> Option<String> {
        let mut needs = self.all().filter(|(known, value)| known.only_9.contains(value));
        needs.next().map(|(known, value)| format!("{}={value}", known.name))
    }

    /// Those of one section that this generation knows.
    pub fn of(&self, section: Section, drbd: DrbdVersion) -> impl Iterator<Item = (&'static str, &str)> {
        let its = self.all().filter(move |(known, _)| known.section == section);
        let its = its.filter(move |(known, value)| drbd.is_9() || !known.only_9.contains(value));
        its.map(|(known, value)| (known.name, value))
    }

    /// Each option that is set, with its value.
    pub fn all(&self) -> impl Iterator<Item = (&'static Setting, &str)> {
        TABLE.iter().filter_map(|known| Some((known, self.0.get(known.name)?.as_str())))
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(if words.is_empty() { "none".to_owned() } else { words.join(" ") }.as_str())
    }
}

impl From<Options> for String {
    fn from(options: Options) -> Self {
        options.to_string()
    }
}

impl From<String> for Options {
    /// They are written into .res files: what is not known here is left out. More `al-extents` than there can
    /// be were taken once: it is what was in force.
    fn from(text: String) -> Self {
        let mut options = Self::default();
        for word in text.split(' ') {
            let number = word.strip_prefix("al-extents=").and_then(|number| number.parse::<u64>().ok());
            let most = number.filter(|n| (AL_EXTENTS_MAX..=65_534).contains(n));
            let most = most.map(|_| format!("{AL_EXTENTS}={AL_EXTENTS_MAX}"));
            drop(options.add(most.as_deref().unwrap_or(word)));
        }
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_reads_back_the_same() {
        for text in ["none", "protocol=A", "al-extents=6007 c-max-rate=200M max-buffers=8000 protocol=B"] {
            assert_eq!(Options::parse(text).unwrap().to_string(), text);
        }
        let mixed = Options::parse("protocol=C  al-extents=67").unwrap();
        assert_eq!(mixed.to_string(), "al-extents=67 protocol=C");
        assert!(TABLE.is_sorted_by_key(|known| known.name), "the table is in order, as they are printed");
    }

    #[test]
    fn what_cannot_be_set_is_refused_and_quoted() {
        for (text, word, why) in [
            ("protocol=C x", "x", "write none"),
            ("none protocol=C", "none", "write none"),
            ("speed=1", "speed=1", "the supported options are al-extents "),
            ("quorum=off", "quorum=off", "holdfast sets quorum itself"),
            ("ping-int=1", "ping-int=1", "its guarantees depend"),
            ("on-no-quorum=panic", "on-no-quorum=panic", "one of io-error suspend-io"),
            ("on-no-data-accessible=suspend-io", "on-no-data-accessible=suspend-io", "its guarantees depend"),
            ("protocol=D", "protocol=D", "one of A B C"),
            ("protocol=", "protocol=", "one of A B C"),
            ("al-extents=66", "al-extents=66", "67 to 6433"),
            ("al-extents=6434", "al-extents=6434", "the limit of DRBD's activity log"),
            ("al-extents=7K", "al-extents=7K", "a whole number"),
            ("c-max-rate=249", "c-max-rate=249", "250 to 4194304 units of 1024 bytes"),
            ("c-max-rate=5000G", "c-max-rate=5000G", "250 to"),
            ("c-max-rate=99999999999999999999", "c-max-rate=99999999999999999999", "250 to"),
            ("c-max-rate=1;", "c-max-rate=1", "250 to"),
            ("c-max-rate=300;}", "}", "write none"),
            ("protocol=A protocol=B", "protocol=B", "twice"),
        ] {
            let refusal = Options::parse(text).unwrap_err();
            assert!(refusal.text.starts_with(&format!("{word:?} cannot be set: ")), "{}", refusal.text);
            assert!(refusal.text.contains(why), "{}", refusal.text);
        }
    }

    #[test]
    fn what_another_version_knows_is_left_out() {
        let read = |text: &str| serde_json::from_str::<Options>(text).unwrap().to_string();
        assert_eq!(read("\"none\""), "none");
        assert_eq!(read("\"colour=red protocol=A al-extents=1;}\""), "protocol=A");
    }

    #[test]
    fn more_than_can_be_in_force_was_stored_once_and_reads_as_what_was() {
        let read = |text: &str| serde_json::from_str::<Options>(text).unwrap();
        let old = read("\"al-extents=65534 protocol=A\"");
        assert_eq!(old.to_string(), "al-extents=6433 protocol=A");
        assert_eq!(Options::parse(&old.to_string()).unwrap(), old, "what is read may be written");
        assert_eq!(read("\"al-extents=65535\"").to_string(), "none", "that never was");
    }

    #[test]
    fn a_volumes_go_over_its_groups() {
        let options = |text| Options::parse(text).unwrap();
        let all = options("protocol=C").over(&options("al-extents=67 protocol=A"));
        assert_eq!(all.to_string(), "al-extents=67 protocol=C");
    }
}

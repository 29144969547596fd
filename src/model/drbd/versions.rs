//! What is known of each version of DRBD's module. The advice in `health` and the table in docs/kernels.md come from [`TABLE`].
//!
//! Sources: DRBD's source and holdfast's tests up to [`NEWEST_TESTED`], and LINBIT's announcements on drbd-announce after it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The version of the kernel's module, as read from `/proc/drbd`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DrbdVersion {
    /// 8 or 9.
    pub major: u8,
    /// 4 in 8.4.
    pub minor: u8,
    /// 11 in 8.4.11.
    pub patch: u8,
}

const fn nine(minor: u8, patch: u8) -> DrbdVersion {
    DrbdVersion { major: 9, minor, patch }
}

/// LINBIT maintains two series, and releases each fix in both. The newer one comes first.
pub type Releases = [DrbdVersion; 2];

/// The first releases without a known data fault.
pub const RECOMMENDED: Releases = [nine(3, 5), nine(2, 21)];
/// No later version has run holdfast's tests.
pub const NEWEST_TESTED: DrbdVersion = nine(3, 3);

/// The versions to which an entry applies.
#[derive(Clone, Copy, Debug)]
pub enum Versions {
    /// DRBD 8.4.
    Eight,
    /// All of DRBD 9.
    Nine,
    /// This one and all later ones.
    From(DrbdVersion),
    /// Only these.
    Only(Releases),
    /// DRBD 9 before these.
    Before(Releases),
}

/// What an entry describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// holdfast uses it where it exists.
    Feature,
    /// It can lose or corrupt data, and only an upgrade removes it. `health` advises that.
    DataFault,
    /// holdfast works around it, or reports it. A workaround acts only on the faulty state, so it is never switched off.
    Defect,
}

/// One fact about some versions.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// What kind of fact it is.
    pub class: Class,
    /// Where it applies.
    pub versions: Versions,
    /// Continues "DRBD can".
    pub can: &'static str,
    /// Continues "holdfast".
    pub holdfast: &'static str,
}

const fn entry(class: Class, versions: Versions, can: &'static str, holdfast: &'static str) -> Entry {
    Entry { class, versions, can, holdfast }
}

/// See `__calc_quorum_no_disk` in drbd_state.c.
pub const INHERITED_QUORUM: Entry = entry(
    Class::Feature,
    Versions::From(nine(1, 12)),
    "give a diskless node the quorum of its copy",
    "lets clients have no quorum of their own",
);

/// See `drbd_adm_suspend_io` in drbd_nl.c.
pub const SUSPEND_FREEZES: Entry = entry(
    Class::Feature,
    Versions::From(nine(3, 0)),
    "freeze a file system when it suspends I/O",
    "runs no `fsfreeze` for a snapshot",
);

/// The option `tiebreaker no`.
pub const SILENT_CLIENTS: Entry = entry(
    Class::Feature,
    Versions::From(nine(3, 1)),
    "leave a client out of the vote, with drbd-utils 9.34",
    "does so if there is a tie-breaker",
);

/// See `diskless_primary_needs_uuid_bump` in drbd_main.c: no new data generation begins if an earlier one is still open.
const MISSED_GENERATION: Entry = entry(
    Class::DataFault,
    Versions::Only([nine(3, 2), nine(2, 18)]),
    "mistake a stale copy for UpToDate in volumes with three copies or more",
    "advises an upgrade",
);

const FAULTY_RESYNC: Entry = entry(
    Class::DataFault,
    Versions::Before([nine(3, 4), nine(2, 20)]),
    "leave UpToDate copies different after a reconnect, or undo acknowledged writes in a resync",
    "advises an upgrade",
);

/// DRBD's commits 1eac40e06 and 3ca8621a0 fixed a part of this one release earlier.
pub const LOST_FROZEN_WRITES: Entry = entry(
    Class::DataFault,
    Versions::Before(RECOMMENDED),
    "acknowledge writes after a freeze that never reach a peer",
    "advises an upgrade, and does not let [clients wait](#clients-in-a-network-outage)",
);

/// All entries. The worst data fault comes first. docs/internals/drbd.md explains the defects.
pub const TABLE: &[Entry] = &[
    MISSED_GENERATION,
    FAULTY_RESYNC,
    LOST_FROZEN_WRITES,
    entry(
        Class::Defect,
        Versions::Before(RECOMMENDED),
        "send no writes to a copy that was Outdated",
        "resyncs that copy",
    ),
    entry(
        Class::Defect,
        Versions::From(nine(3, 0)),
        "stall writes after a peer's disk has failed",
        "reconnects that peer",
    ),
    entry(
        Class::Defect,
        Versions::Nine,
        "keep blocks marked after a resync from two copies",
        "reports them as differences; [repair](volumes.md#verify-and-repair) them",
    ),
    entry(Class::Defect, Versions::Nine, "stall a resync after a Primary is lost", "restarts it"),
    entry(Class::Defect, Versions::Nine, "stay Negotiating in an attach", "attaches again"),
    entry(Class::Defect, Versions::Nine, "outdate all copies if a write fails on all", "revives one"),
    entry(
        Class::Defect,
        Versions::Nine,
        "deadlock a Secondary if `al-extents` changes",
        "waits until no peer is Primary",
    ),
    entry(Class::Defect, Versions::Eight, "strand requests in `suspend-io`", "takes snapshots without it"),
    entry(Class::Defect, Versions::Eight, "strand a flush when it loses its peer", "reports it"),
    entry(
        Class::Defect,
        Versions::Eight,
        "crash the box if a thin copy's disk fails or fills during its resync",
        "treats it as a dead box",
    ),
    INHERITED_QUORUM,
    SUSPEND_FREEZES,
    SILENT_CLIENTS,
];

impl DrbdVersion {
    /// DRBD 9's core: more than two copies, quorum, clients, and promotion by opening.
    pub fn is_9(self) -> bool {
        self.major >= 9
    }

    /// That entry applies to this version.
    pub fn has(self, entry: &Entry) -> bool {
        match entry.versions {
            Versions::Eight => !self.is_9(),
            Versions::Nine => self.is_9(),
            Versions::From(first) => self >= first,
            Versions::Only(releases) => releases.contains(&self),
            Versions::Before([newer, older]) => {
                let is_fixed_in_older = self >= older && self < DrbdVersion { patch: 0, ..newer };
                self.is_9() && self < newer && !is_fixed_in_older
            }
        }
    }

    /// Reads `/proc/drbd`: `version: 9.2.18 (api:2/proto:118-124)`. None is anything else.
    ///
    /// The DRBD 9 that is proposed for mainline Linux prints `version: 8.4.11 (...) (compat 8.4) core: 9.3.2`. Its core counts.
    pub fn parse_proc_drbd(text: &str) -> Option<DrbdVersion> {
        let line = text.lines().find_map(|line| line.strip_prefix("version:"))?;
        let word =
            line.split_once(" core:").map_or(line, |(_, core)| core).split_ascii_whitespace().next()?;

        let digits = |number: &str| number.find(|c: char| !c.is_ascii_digit()).unwrap_or(number.len());
        let whole = |number: &str| if digits(number) == number.len() { number.parse().ok() } else { None };
        let mut numbers = word.split('.');
        let (major, minor) = (whole(numbers.next()?)?, whole(numbers.next()?)?);
        // A build from a git tree may say 9.2.18-1.
        let patch = numbers.next().and_then(|number| number[..digits(number)].parse().ok()).unwrap_or(0);
        Some(DrbdVersion { major, minor, patch })
    }
}

impl fmt::Display for DrbdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Eight => f.write_str("8.4"),
            Self::Nine => f.write_str("9"),
            Self::From(first) => write!(f, "from {first}"),
            Self::Only([newer, older]) => write!(f, "{newer} and {older}"),
            Self::Before([newer, older]) => write!(f, "9 before {newer} and {older}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_from_each_module() {
        for (text, version) in [
            (
                "version: 9.2.18 (api:2/proto:118-124)\nGIT-hash: ab\nTransports (api:21): tcp (9.2.18)\n",
                "9.2.18",
            ),
            ("version: 8.4.11 (api:1/proto:86-101)\nsrcversion: 1234\n 0: cs:Connected\n", "8.4.11"),
            ("version: 8.4.11 (api:1/proto:86-124) (compat 8.4) core: 9.3.2-1\n", "9.3.2"),
        ] {
            assert_eq!(DrbdVersion::parse_proc_drbd(text).map(|it| it.to_string()).as_deref(), Some(version));
        }
        for other in [
            "",
            "version:",
            "version: x.y.z",
            "version: 99999999.1.1",
            "version: 80x10.4.11",
            "version: 8.4.11 core:",
        ] {
            assert_eq!(DrbdVersion::parse_proc_drbd(other), None, "{other}");
        }
    }

    #[test]
    fn a_fix_counts_in_both_series_and_in_all_later_ones() {
        let faulty = [nine(1, 30), nine(2, 20), nine(3, 0), nine(3, 4)];
        let fixed =
            [DrbdVersion { major: 8, minor: 4, patch: 11 }, nine(2, 21), nine(2, 30), nine(3, 5), nine(4, 0)];
        assert!(faulty.iter().all(|it| it.has(&LOST_FROZEN_WRITES)));

        let mut faults = TABLE.iter().filter(|it| it.class == Class::DataFault);
        assert!(!faults.any(|fault| fixed.iter().any(|it| it.has(fault))));
    }
}

//! What is known of each version of DRBD's module. The advice in `health` and the table in docs/kernels.md come from [`TABLE`].
//!
//! Sources: DRBD's source and history, and holdfast's tests. Commits are DRBD's.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The version of the kernel's module, as read from `/proc/drbd`, or of drbd-utils.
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

/// The newest releases. Their branches have fixes for the entries that end with them.
const NEWEST: Releases = [nine(3, 5), nine(2, 21)];
/// The release with the fewest known data faults.
pub const RECOMMENDED: DrbdVersion = NEWEST[1];
/// The first drbd-utils whose drbdmeta keeps DRBD 9's metadata intact after a crash (commits 88e96394 and 74fa102c there).
pub const RECOMMENDED_UTILS: DrbdVersion = nine(36, 2);
/// The first drbd-utils that know `resync-without-replication`.
pub const UTILS_WITH_EAGER_RESYNC: DrbdVersion = nine(32, 0);
/// The first drbd-utils that know `tiebreaker`.
pub const UTILS_WITH_SILENT_CLIENTS: DrbdVersion = nine(34, 0);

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
    /// DRBD 9 up to these.
    UpTo(Releases),
    /// DRBD 8.4, and 9 up to these.
    AllUpTo(Releases),
    /// The first, the last, and all between them.
    Range(DrbdVersion, DrbdVersion),
}

/// What an entry describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// holdfast uses it where it exists.
    Feature,
    /// It can lose or corrupt data. `health` advises the [recommended](RECOMMENDED) version if that lacks it.
    DataFault,
    /// holdfast works around it, or reports it. A workaround acts only on the faulty state, so it needs no bound.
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
    Versions::Before(NEWEST),
    "acknowledge writes after a freeze, although they never reach a peer",
    "advises an upgrade, and does not let [clients wait](#clients-in-a-network-outage)",
);

/// Commit cf8b7b90d.
const STALE_PAGES: Entry = entry(
    Class::DataFault,
    Versions::Range(nine(3, 1), NEWEST[0]),
    "write stale memory to a copy if a receive is interrupted",
    "advises 9.2",
);

/// A sync target asks for replication only from its source. Commit 201ae10fd.
pub const MISSED_CLIENT_WRITES: Entry = entry(
    Class::DataFault,
    Versions::Range(nine(3, 0), nine(3, 3)),
    "leave a returning copy without some writes of a diskless client",
    "sets `resync-without-replication no`, with drbd-utils 9.32",
);

/// A sync target acknowledges blocks that are still in its write cache (commit 7d33d557a), and from 9.2.3 discards that have
/// failed (9095d68a2). 8.4's `e_end_resync_block` does not flush either.
pub const UNFLUSHED_RESYNC: Entry = entry(
    Class::DataFault,
    Versions::AllUpTo(NEWEST),
    "count blocks as synced that the target lost with its power or its disk",
    "[verifies and repairs that copy](volumes.md#after-an-interrupted-resync)",
);

/// Commits 167a44694, 10c5ec587 and fa0f1d620.
pub const CLEARED_MARKS: Entry = entry(
    Class::Defect,
    Versions::Before([nine(3, 4), nine(2, 20)]),
    "stall a resync after a Primary is lost, and forget its blocks in a reconnect",
    "restarts it with a new generation",
);

/// Commit a19a3b38a.
pub const HELD_DISCARDS: Entry = entry(
    Class::Defect,
    Versions::UpTo(NEWEST),
    "stall writes and a resync when that is paused, or changes to another source",
    "avoids such a pause, and reconnects the former source",
);

/// All entries. The worst data fault comes first. docs/internals/drbd.md explains the defects.
pub const TABLE: &[Entry] = &[
    STALE_PAGES,
    MISSED_GENERATION,
    FAULTY_RESYNC,
    LOST_FROZEN_WRITES,
    MISSED_CLIENT_WRITES,
    UNFLUSHED_RESYNC,
    // Commits 45df389b0, dd2e657d8 and e8f97cc82.
    entry(
        Class::DataFault,
        Versions::UpTo(NEWEST),
        "leave copies different in the last unacknowledged writes of a lost Primary, with three copies or a diskless Primary",
        "reports that at the next verification",
    ),
    // Commits 4080c32d4 and d3537a640.
    entry(
        Class::DataFault,
        Versions::UpTo(NEWEST),
        "miss blocks in a resync, or give a stale copy quorum, after a handshake was interrupted",
        "reports missed blocks at the next verification",
    ),
    // Commit 789ab1ece.
    entry(
        Class::DataFault,
        Versions::UpTo(NEWEST),
        "let a diskless Primary write on when it is cut off together with one of the copies",
        "has no workaround",
    ),
    // Commit 0c2b9fc09.
    entry(
        Class::Defect,
        Versions::UpTo(NEWEST),
        "send no writes to a copy that was Outdated",
        "resyncs that copy",
    ),
    entry(
        Class::Defect,
        Versions::Range(nine(3, 0), nine(3, 3)),
        "stall writes after a peer's disk has failed",
        "reconnects that peer",
    ),
    entry(
        Class::Defect,
        Versions::UpTo(NEWEST),
        "keep blocks marked after a resync from two copies",
        "reports them as differences; [repair](volumes.md#verify-and-repair) them",
    ),
    CLEARED_MARKS,
    HELD_DISCARDS,
    // Commit 4327057e6.
    entry(Class::Defect, Versions::UpTo(NEWEST), "wait for a resync that only its target began", "begins it"),
    // Commit 273aaf7ab extended this to copies that ran beside diskless nodes.
    entry(
        Class::Defect,
        Versions::Nine,
        "give a copy its old quorum at boot, with drbd-utils 9.27",
        "clears that record first",
    ),
    entry(
        Class::Defect,
        Versions::Nine,
        "overwrite the blocks that a verification has found in the next resync",
        "[snapshots that copy first](volumes.md#if-a-resync-comes-first)",
    ),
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
        let is_up_to = |[newer, older]: Releases| {
            self <= older || (DrbdVersion { patch: 0, ..newer }..=newer).contains(&self)
        };
        match entry.versions {
            Versions::Eight => !self.is_9(),
            Versions::Nine => self.is_9(),
            Versions::From(first) => self >= first,
            Versions::Only(releases) => releases.contains(&self),
            Versions::Before(releases) => self.is_9() && is_up_to(releases) && !releases.contains(&self),
            Versions::UpTo(releases) => self.is_9() && is_up_to(releases),
            Versions::AllUpTo(releases) => is_up_to(releases),
            Versions::Range(first, last) => (first..=last).contains(&self),
        }
    }

    /// Reads `/proc/drbd`: `version: 9.2.18 (api:2/proto:118-124)`. None is anything else.
    ///
    /// The DRBD 9 that is proposed for mainline Linux prints `version: 8.4.11 (...) (compat 8.4) core: 9.3.2`. It counts as
    /// 8.4, the only interface of it that holdfast speaks.
    pub fn parse_proc_drbd(text: &str) -> Option<DrbdVersion> {
        Self::parse(
            text.lines().find_map(|line| line.strip_prefix("version:"))?.split_ascii_whitespace().next()?,
        )
    }

    /// Reads drbd-utils' version from the output of `drbdadm --version`.
    pub fn parse_utils(text: &str) -> Option<DrbdVersion> {
        Self::parse(text.lines().find_map(|line| line.strip_prefix("DRBDADM_VERSION="))?)
    }

    fn parse(word: &str) -> Option<DrbdVersion> {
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
            Self::UpTo([newer, older]) => write!(f, "9 up to {newer} and {older}"),
            Self::AllUpTo([newer, older]) => write!(f, "8.4, and 9 up to {newer} and {older}"),
            Self::Range(first, last) => write!(f, "{first} to {last}"),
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
            ("version: 8.4.11 (api:1/proto:86-124) (compat 8.4) core: 9.3.2-1\n", "8.4.11"),
        ] {
            assert_eq!(DrbdVersion::parse_proc_drbd(text).map(|it| it.to_string()).as_deref(), Some(version));
        }
        for other in ["", "version:", "version: x.y.z", "version: 99999999.1.1", "version: 80x10.4.11"] {
            assert_eq!(DrbdVersion::parse_proc_drbd(other), None, "{other}");
        }
    }

    #[test]
    fn a_fix_counts_in_both_series_and_in_all_later_ones() {
        let faulty = [nine(1, 30), nine(2, 20), nine(3, 0), nine(3, 4)];
        let fixed = [nine(2, 22), nine(2, 30), nine(3, 6), nine(4, 0)];
        assert!(faulty.iter().all(|it| it.has(&LOST_FROZEN_WRITES)));
        assert!(NEWEST.iter().all(|it| it.has(&UNFLUSHED_RESYNC) && !it.has(&LOST_FROZEN_WRITES)));

        let mut faults = TABLE.iter().filter(|it| it.class == Class::DataFault);
        assert!(!faults.any(|fault| fixed.iter().any(|it| it.has(fault))));
    }

    #[test]
    fn the_version_of_the_utilities_is_not_the_modules() {
        let said = "DRBD_KERNEL_VERSION=9.2.21
DRBDADM_VERSION_CODE=0x092402
DRBDADM_VERSION=9.36.2
";
        assert_eq!(DrbdVersion::parse_utils(said), Some(RECOMMENDED_UTILS));
    }
}

//! PURE: what the cluster stores about off-site backups. The daemon only keeps and shows it; `holdfast offsite` does the work.

mod plan;
mod secrets;

use serde::{Deserialize, Serialize};

pub use self::{
    plan::{Plan, Repository},
    secrets::Secrets,
};
use super::{
    util::hex,
    values::{
        date::stamp,
        names::{GroupName, VolumeName},
    },
};

/// From this [`level`](super::report::Report::level) on, boxes keep these records.
pub const SINCE_LEVEL: u32 = 9;
const SNAPSHOT_PREFIX: &str = "holdfast-backup-";

/// The name of the snapshot that a run takes at this time, in seconds since 1970.
pub fn snapshot_name(at_s: u64) -> String {
    format!("{SNAPSHOT_PREFIX}{}", stamp(at_s))
}

/// Whether a run took the snapshot of this name.
pub fn is_own_snapshot(name: &str) -> bool {
    name.strip_prefix(SNAPSHOT_PREFIX)
        .is_some_and(|time| time.replace(|c: char| c.is_ascii_digit(), "0") == "00000000T000000Z")
}

/// Volumes that are not backed up: unfinished ones, and the clone from which Proxmox makes its own backup.
pub fn is_temporary(volume: &str) -> bool {
    volume.ends_with(".receiving")
        || volume.ends_with(".importing")
        || volume.starts_with("snap_") && volume.ends_with("_vzdump")
}

/// A write into one of the files. `none` is None.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BackupWish {
    /// `groups/GROUP/backup`
    Plan(GroupName, Option<Box<Plan>>),
    /// `groups/GROUP/backup-secrets`
    Secrets(GroupName, Secrets),
    /// `volumes/VOL/backup-state`
    State(VolumeName, Option<Box<State>>),
}

/// What the runs for one volume have achieved. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Each write must raise it by one, so only one of two boxes can start a run.
    pub serial: u64,
    /// The box of the last run.
    pub by: String,
    /// That run has not ended.
    pub running: bool,
    /// When it ended, or else began.
    pub tried_s: u64,
    /// Why it could not take a snapshot yet, as during a resync.
    pub postponed: Option<String>,
    /// The repository.
    pub stored: Destination,
    /// When the repository last passed its check.
    pub checked_s: u64,
    /// The second cluster.
    pub standby: Destination,
    /// A snapshot that the second cluster may have received without confirming it.
    pub offered: Option<String>,
}

/// What one destination has of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Destination {
    /// A checksum of the volume's id and the destination's address.
    pub of: u32,
    /// The time of its newest complete backup's snapshot.
    pub at_s: Option<u64>,
    /// The snapshot that the next run compares with.
    pub base: Option<String>,
    /// Why the last run failed.
    pub error: Option<String>,
}

impl Destination {
    /// Itself, if it is about this volume and address. Otherwise nothing is known.
    #[must_use]
    pub fn for_address(&self, volume_id: &str, address: Option<&str>) -> Self {
        let of = address.map_or(0, |address| hex::crc(&format!("{volume_id} {address}")));
        if self.of == of { self.clone() } else { Self { of, ..Self::default() } }
    }
}

impl State {
    /// The plan's destinations, each with the word for it: `backup` or `standby`.
    pub fn destinations(&self, volume_id: &str, plan: &Plan) -> Vec<(&'static str, Destination)> {
        [
            ("backup", &self.stored, plan.to.as_ref().map(Repository::as_str)),
            ("standby", &self.standby, plan.standby.as_deref()),
        ]
        .into_iter()
        .filter(|(.., address)| address.is_some())
        .map(|(kind, known, address)| (kind, known.for_address(volume_id, address)))
        .collect()
    }
}

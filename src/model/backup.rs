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
        date::{end_of, stamp},
        names::{GroupName, VolumeName},
    },
};

/// The group of the volumes that another cluster sends here. It has no schedule, which could catch half a transfer.
pub const STANDBY_GROUP: &str = "standby";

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

/// The inverse of [`snapshot_name`].
pub fn snapshot_time(name: &str) -> Option<u64> {
    end_of(name.strip_prefix(SNAPSHOT_PREFIX).filter(|_| is_own_snapshot(name))?)
}

/// Volumes that are not backed up: unfinished ones, and the clone and the scratch disks of Proxmox's own backup.
pub fn is_temporary(volume: &str) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let fleece = volume.strip_prefix("vm-").and_then(|rest| rest.split_once("-fleece-"));
    volume.ends_with(".receiving")
        || volume.ends_with(".importing")
        || volume.starts_with("snap_") && volume.ends_with("_vzdump")
        || fleece.is_some_and(|(guest, disk)| is_number(guest) && is_number(disk))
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
    /// What did not pass a check, until it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<Damage>,
    /// Checks have read each [`Slice`] that was due until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_s: Option<u64>,
    /// Which backups retention deleted last, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired: Option<String>,
}

/// A device's number, and the index of a segment in it.
pub type Segment = (u16, usize);

/// A part of a repository's data, as in restic's `--read-data-subset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    /// From 1.
    pub number: u64,
    /// How many there are.
    pub of: u64,
}

/// A failed check. restic reports damage and an unreachable target alike, so it may be either.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Damage {
    /// restic's error.
    pub why: String,
    /// The time of a backup, and segments of it that could not all be read.
    pub sample: Option<(u64, Vec<Segment>)>,
    /// A slice that could not be read.
    pub slice: Option<Slice>,
    /// When it last failed again. None after the first failure.
    pub repeated_s: Option<u64>,
}

impl Damage {
    /// The error, with what to do.
    pub fn explain(&self, volume: &str) -> String {
        format!("{}; after a repair, run holdfast offsite run --check {volume}", self.why)
    }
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
    /// Without what it knows of other destinations than the plan's.
    #[must_use]
    pub fn for_plan(self, volume_id: &str, plan: &Plan) -> Self {
        let stored = self.stored.for_address(volume_id, plan.to.as_ref().map(Repository::as_str));
        // Another address may lead to the same cluster, which tells what it has.
        let base = self.standby.base.clone().filter(|_| plan.standby.is_some());
        let standby = Destination { base, ..self.standby.for_address(volume_id, plan.standby.as_deref()) };
        Self { stored, standby, ..self }
    }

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

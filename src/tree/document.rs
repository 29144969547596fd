//! The schema of `status.json`. Fields are only ever added: tests/monitoring/schema.txt lists those that are promised.
//!
//! Times are seconds since 1970. `null` means unknown or not applicable. The disks and pools of an unreachable box are as it
//! last reported them.

pub(super) mod build;

use holdfast_core::status::{backups::Backup, problem::Problem, services::Serving};
use holdfast_model::activity::Io;
use serde::{Deserialize, Serialize};

/// The cluster as one box sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The cluster's name.
    pub cluster: Option<String>,
    /// The box that answered.
    #[serde(rename = "box")]
    pub on: Option<String>,
    /// Its clock.
    pub time: u64,
    /// The box that accepts requests.
    pub leader: Option<String>,
    /// The boxes with a copy of the cluster store.
    pub store: Vec<String>,
    /// The lines of `health`, the most severe first.
    pub problems: Vec<Problem>,
    /// All members.
    pub boxes: Vec<Member>,
    /// All volumes.
    pub volumes: Vec<Volume>,
}

/// A box.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// Its directory in `nodes`.
    pub name: String,
    /// The first word of its `state`.
    pub state: String,
    /// Its daemon is connected to the one that answered.
    pub reachable: bool,
    /// As in `duty`.
    pub duty: String,
    /// Its first IP address.
    pub address: String,
    /// As in `labels`.
    pub labels: String,
    /// The version of holdfast.
    pub version: Option<String>,
    /// The version of DRBD's module.
    pub drbd: Option<String>,
    /// Its disks, including missing ones.
    pub disks: Vec<Disk>,
    /// Its parts of the pools.
    pub pools: Vec<Pool>,
}

/// A disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// The kernel's name.
    pub name: String,
    /// As in `state`.
    pub state: String,
    /// As in `reason`.
    pub reason: Option<String>,
    /// The pool that it is in or was given to.
    pub pool: Option<String>,
    /// Its capacity.
    pub size_bytes: Option<u64>,
    /// As the disk reports it.
    pub model: Option<String>,
    /// As the disk reports it.
    pub serial: Option<String>,
}

/// One box's part of a pool.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pool {
    /// Its directory in `pools`.
    pub name: String,
    /// `lvm`, `thin` or `zfs`.
    pub kind: String,
    /// How much data it can hold.
    pub size_bytes: u64,
    /// Allocated in a thick pool, written in the others.
    pub used_bytes: u64,
    /// The largest copy that it accepts. The trash counts as free.
    pub available_bytes: Option<u64>,
    /// The sector size of its disks.
    pub sector_bytes: u32,
    /// How full an LVM thin pool's metadata is, of the size to which it can grow.
    pub thin_metadata_percent: Option<u64>,
    /// How full LVM's metadata area is.
    pub lvm_metadata_percent: Option<u8>,
}

/// A volume.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// Its directory in `volumes`.
    pub name: String,
    /// The first word of its `state`.
    pub state: String,
    /// The whole line.
    pub detail: String,
    /// The requested size of all its devices together.
    pub size_bytes: Option<u64>,
    /// Its group.
    pub group: String,
    /// The pool that its copies should be in.
    pub pool: Option<String>,
    /// As in `place`.
    pub place: String,
    /// The label that its copies are spread over.
    pub spread: Option<String>,
    /// A new copy is syncing to replace another. Snapshots are taken without it.
    pub replaces_copy: bool,
    /// The path of its first device.
    pub device: Option<String>,
    /// The requested number.
    pub wanted_copies: u8,
    /// Those that can serve I/O now.
    pub usable_copies: usize,
    /// How many more boxes can fail without loss of quorum; -1 once it is lost.
    pub quorum_margin: Option<i64>,
    /// When the last verification was requested, if it has finished.
    pub verified: Option<u64>,
    /// The first line of `serving`, if it has a service.
    pub service: Option<Serving>,
    /// That service's kind of export, or else its first unit or its mount point.
    pub service_name: Option<String>,
    /// The boxes that are known to have all that its service needs, whether or not they have a copy.
    pub service_boxes: Vec<String>,
    /// What a platform uses it for: `VM 100`, `claim NAMESPACE/NAME`, or its name in Incus. It is foreign text.
    pub consumer: Option<String>,
    /// The name in its file `set`.
    pub set: Option<String>,
    /// Its copies, then its tie-breakers and clients.
    pub copies: Vec<Leg>,
    /// Its off-site backup and its standby, if its group has them.
    pub backups: Vec<Backup>,
    /// Its snapshots, oldest first.
    pub snapshots: Vec<Snapshot>,
}

/// A volume's part on one box.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Leg {
    /// The box.
    #[serde(rename = "box")]
    pub on: String,
    /// `replica`, `tie-breaker` or `client`.
    pub kind: String,
    /// The volume is in use there.
    pub primary: bool,
    /// DRBD's disk state.
    pub disk: Option<String>,
    /// It is connected to the reachable copies, and UpToDate if it has data.
    pub healthy: bool,
    /// The most that this copy takes of its pool. LVM thin pools report it in sixteenths of the volume; ZFS does not.
    pub used_bytes: Option<u64>,
    /// What this copy lacks.
    pub out_of_sync_bytes: Option<u64>,
    /// The resync that writes this copy.
    pub resync: Option<Resync>,
    /// Applications' I/O on this box.
    pub io: Option<Io>,
}

/// A running or paused resync.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resync {
    /// How much is done.
    pub percent: f64,
    /// The average of the last 30 seconds.
    pub bytes_per_second: Option<u64>,
    /// At that rate.
    pub seconds_left: Option<u64>,
}

/// A snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// Its directory in `snapshots`.
    pub name: String,
    /// The first word of its `state`.
    pub state: String,
    /// When it was requested.
    pub created: u64,
    /// Neither a schedule nor a backup removes it.
    pub manual: bool,
    /// Its copies are the same on all boxes.
    pub identical: bool,
    /// The boxes that have it.
    pub boxes: Vec<String>,
}

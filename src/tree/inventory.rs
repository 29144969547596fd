//! What `holdfast api` knows of the cluster: a view without secrets, cut down to what one call needs.
//!
//! What must not go in: LINSTOR's names and shapes, which belong to `api::linstor`.

mod build;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_model::{
    drbd::options::Options,
    intent::{Duty, Group, Place, PoolKind, SnapshotState},
    values::{
        labels::Labels,
        names::{BoxName, GroupName, PoolName, SnapshotName, VolumeId, VolumeName},
        properties::Properties,
        size::Size,
    },
};
use serde::{Deserialize, Serialize};

/// What an [`Inventory`] lists besides boxes, pools and groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// Nothing.
    Cluster,
    /// Each box's free space and blank disks.
    Storage,
    /// The volumes with these names in any case. Each name costs O(log n).
    Named(Vec<String>),
    /// The volumes that have all these properties, as key and value.
    Having(Vec<(String, String)>),
    /// The first volume of each group.
    OnePerGroup,
    /// All volumes.
    All,
}

/// The cluster as one box sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Inventory {
    /// The cluster's identity; empty if the box belongs to none.
    pub id: String,
    /// When the view was made, in seconds since 1970; 0 if unknown.
    pub time_s: u64,
    /// The box that accepts requests.
    pub leader: Option<BoxName>,
    /// The cluster runs DRBD 8.4, where a box must request the Primary role.
    pub manual_roles: bool,
    /// Even DRBD 8.4 can have two Primaries: there are three boxes, none of them older than 0.4.0.
    #[serde(default)]
    pub shares_on_84: bool,
    /// No box is too old for a group's `local-after`.
    #[serde(default)]
    pub knows_local_after: bool,
    /// For `Wish::SettingsUnchanged`. Only with [`Scope::Cluster`] and [`Scope::OnePerGroup`], and if all boxes know that request.
    #[serde(default)]
    pub settings: Option<u32>,
    /// The cluster's own.
    pub properties: Properties,
    /// All boxes, by name.
    pub members: Vec<Member>,
    /// All pools.
    pub pools: BTreeMap<PoolName, Pool>,
    /// All groups, by name.
    pub groups: Vec<Group>,
    /// The volumes in the [`Scope`], by name.
    pub volumes: Vec<Volume>,
}

/// A box.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// Its name.
    pub name: BoxName,
    /// Its first address.
    pub address: IpAddr,
    /// Its daemon is connected to the one that answered.
    pub reachable: bool,
    /// `Drain` also while it is being removed.
    pub duty: Duty,
    /// The cluster has stopped waiting for it.
    pub evicted: bool,
    /// Its labels.
    pub labels: Labels,
    /// Its properties.
    pub properties: Properties,
    /// Its parts of the pools, as last reported. Only with [`Scope::Storage`].
    pub space: BTreeMap<PoolName, Space>,
    /// The names of the existing storage that its pools live in.
    #[serde(default)]
    pub uses: BTreeMap<PoolName, String>,
    /// Only with [`Scope::Storage`].
    pub blank_disks: Vec<Disk>,
}

impl Member {
    /// It may get new copies.
    pub fn is_active(&self) -> bool {
        self.reachable && self.duty == Duty::Active
    }
}

/// A pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pool {
    /// How it stores data.
    pub kind: PoolKind,
    /// Its volume group or zpool.
    pub vg: String,
    /// How much it may promise, in percent of its size.
    pub overcommit_percent: u16,
}

/// One box's part of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Space {
    /// How much data it can hold.
    pub size: Size,
    /// Thick: unallocated or in the trash. Thin: not written, as far as it can be allocated.
    pub free: Size,
    /// The largest device that still fits, after the trash is reclaimed.
    pub largest: Size,
}

impl Inventory {
    /// Whether a volume can be permitted two Primaries.
    pub fn allows_two_primaries(&self) -> bool {
        !self.manual_roles || self.shares_on_84
    }
}

/// A disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Disk {
    /// Its path.
    pub device: String,
    /// Its capacity.
    pub size: Size,
    /// It is a hard disk.
    pub rotational: bool,
}

/// A volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Volume {
    /// Its name.
    pub name: VolumeName,
    /// Its identity for life.
    pub id: VolumeId,
    /// For `Wish::Unchanged`.
    pub fingerprint: u32,
    /// Its group.
    pub group: GroupName,
    /// The pool that its copies belong in.
    pub pool: Option<PoolName>,
    /// The number of copies that it or its group requests.
    pub replicas: u8,
    /// The boxes that its copies are restricted to.
    pub place: Place,
    /// Its `place` names a label.
    pub has_zones: bool,
    /// Its own DRBD options, without the group's.
    pub options: Options,
    /// Its properties.
    pub properties: Properties,
    /// It cannot be removed.
    pub hold: bool,
    /// Two Primaries are allowed without a time limit.
    pub two_primaries: bool,
    /// The API has created it on DRBD 9.
    #[serde(default)]
    pub exact_name: bool,
    /// DRBD 8.4: the box for which the Primary role is requested.
    pub role: Option<BoxName>,
    /// DRBD 8.4: a copy needs the votes of most boxes to continue alone.
    pub fenced: bool,
    /// Its copies are being verified or repaired on request.
    pub verifying: bool,
    /// It lacks a copy, and a box can take one.
    pub gets_copy: bool,
    /// The line in `state`.
    pub state: String,
    /// The words in `pending`.
    pub pending: Vec<String>,
    /// DRBD's TCP port; None while it has no copies.
    pub port: Option<u16>,
    /// The devices that have a size, by number.
    pub devices: BTreeMap<u16, Device>,
    /// Its parts by box, including those that are only requested so far.
    pub legs: BTreeMap<BoxName, Leg>,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
}

impl Volume {
    /// It has copies, or they are being created.
    pub fn is_deployed(&self) -> bool {
        self.port.is_some() || self.awaits("from")
    }

    /// `pending` has this word.
    pub fn awaits(&self, word: &str) -> bool {
        self.pending.iter().any(|pending| pending == word)
    }

    /// The first word of its state.
    pub fn state_word(&self) -> &str {
        super::wait::first_word(&self.state)
    }

    /// Its copies are UpToDate and connected, and no further one is about to be added.
    pub fn is_synced(&self) -> bool {
        let copies = || self.legs.iter().filter(|(_, leg)| leg.holder || leg.pool.is_some());
        !self.gets_copy
            && copies().all(|(on, leg)| {
                let reaches = |peer| leg.links.get(peer).is_some_and(|(state, _)| state == "Connected");
                leg.disk.as_deref() == Some("UpToDate")
                    && copies().all(|(peer, _)| peer == on || reaches(peer))
            })
    }

    /// The boxes that are to have a copy.
    pub fn holders(&self) -> BTreeSet<BoxName> {
        self.legs.iter().filter(|(_, leg)| leg.holder).map(|(on, _)| on.clone()).collect()
    }
}

/// A block device of a volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Device {
    /// As requested.
    pub size: Size,
    /// The same, or less while the device grows.
    pub present_size: Size,
    /// DRBD's minor; None while the volume has no copies.
    pub minor: Option<u32>,
    /// The device node, likewise.
    pub path: Option<String>,
}

/// A volume's part on one box. It is a tie-breaker unless it is a holder, a client or has a pool.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Leg {
    /// The box is to have a copy.
    pub holder: bool,
    /// The box is to have the device even without a copy.
    pub client: bool,
    /// The pool of the copy that it has now.
    pub pool: Option<PoolName>,
    /// DRBD's node id; None until the leader has assigned the leg.
    pub node_id: Option<u8>,
    /// DRBD's disk state; None if unknown.
    pub disk: Option<String>,
    /// The device reaches current data and has quorum.
    pub usable: bool,
    /// DRBD is Primary there.
    pub primary: bool,
    /// The device is known to be open. DRBD 8.4 reveals that only by refusing to demote.
    pub open: bool,
    /// Its kernel allows two Primaries.
    pub two_primaries: bool,
    /// The progress of a resync into this copy, in hundredths of a percent.
    pub sync_hundredths: Option<u16>,
    /// The path and size of each device's LV.
    pub lvs: BTreeMap<u16, (String, Size)>,
    /// DRBD's connection state and replication state, by peer.
    pub links: BTreeMap<BoxName, (String, Option<String>)>,
}

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Its name.
    pub name: SnapshotName,
    /// When it was requested, in seconds since 1970.
    pub at_s: u64,
    /// holdfast took it by itself: for a schedule, a clone or to undo a rollback.
    pub automatic: bool,
    /// It is in a thick pool.
    pub thick: bool,
    /// Never `Removed`.
    pub state: SnapshotState,
    /// The boxes that have it.
    pub on: BTreeSet<BoxName>,
    /// The sizes of the devices, by number.
    pub devices: BTreeMap<u16, Size>,
}

/// The name is like `undo-20260301T120000Z`, which a rollback gives to its snapshot.
pub fn is_undo(name: &SnapshotName) -> bool {
    name.as_str().replace(|c: char| c.is_ascii_digit(), "0") == "undo-00000000T000000Z"
}

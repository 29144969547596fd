//! The cluster as typed data: what `status.json`, `metrics`, the tools and the API know of it.
//!
//! Each struct begins with its fields in `status.json`. These are only ever added: tests/monitoring/schema.txt lists those
//! that are promised. The fields under `socket` are sent only over the daemon's socket, and are empty with
//! [`Scope::Status`]. Times are seconds since 1970. None means unknown or not applicable. The disks and pools of an
//! unreachable box are as it last reported them.
//!
//! What must not go in: secrets, and LINSTOR's names and shapes, which belong to `api::linstor`.

mod build;
mod progress;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

pub use holdfast_core::status::words::{BoxState, LegKind, Pending, Readiness, ServiceState, VolumeState};
use holdfast_core::status::{backups::Backup, problem::Problem, services::Serving};
use holdfast_model::{
    activity::Io,
    drbd::{ConnectionState, DiskState, ReplicationState, options::Options},
    intent::{Duty, Group, Place, PoolKind},
    values::{
        labels::Labels,
        names::{BoxName, GroupName, LabelName, PoolName, SnapshotName, VolumeName},
        properties::Properties,
        size::Size,
    },
};
use serde::{Deserialize, Serialize};

pub use self::progress::Progress;

/// Declares a struct with public fields. Those under `socket` are left out of the JSON while they are empty.
macro_rules! record {
    ($(#[$meta:meta])* $name:ident { $($(#[$about:meta])* $field:ident: $type:ty,)+ }
     $(socket { $($(#[$more_about:meta])* $more:ident: $more_type:ty,)+ })?) => {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        $(#[$meta])*
        pub struct $name {
            $($(#[$about])* pub $field: $type,)+
            $($($(#[$more_about])* #[serde(default, skip_serializing_if = "is_empty")] pub $more: $more_type,)+)?
        }
    };
}

fn is_empty<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// What an [`Inventory`] lists besides the boxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// `status.json`: all volumes, problems, disks and pools.
    Status,
    /// No volumes.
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

record! {
    /// The cluster as one box sees it.
    #[derive(Default)]
    #[serde(default)]
    Inventory {
        /// The cluster's name.
        cluster: Option<String>,
        /// The box that answered.
        #[serde(rename = "box")]
        on: Option<BoxName>,
        /// Its clock; 0 if unknown.
        time: u64,
        /// The box that accepts requests.
        leader: Option<BoxName>,
        /// The boxes with a copy of the cluster store.
        store: Vec<BoxName>,
        /// The lines of `health`, the most severe first. Only with [`Scope::Status`].
        problems: Vec<Problem>,
        /// All members, by name.
        boxes: Vec<Member>,
        /// The volumes in the [`Scope`], by name.
        volumes: Vec<Volume>,
    }
    socket {
        /// The cluster's identity; empty if the box belongs to none.
        id: String,
        /// The cluster runs DRBD 8.4, where a box must request the Primary role.
        manual_roles: bool,
        /// A volume can be permitted two Primaries. DRBD 8.4 needs three boxes for that.
        allows_two_primaries: bool,
        /// For `Wish::SettingsUnchanged`. Only with [`Scope::Cluster`].
        settings: Option<u32>,
        /// The cluster's own.
        properties: Properties,
        /// All pools.
        pools: BTreeMap<PoolName, Pool>,
        /// All groups, by name.
        groups: Vec<Group>,
    }
}

record! {
    /// A pool.
    Pool {
        /// How it stores data.
        kind: PoolKind,
        /// Its volume group or zpool.
        vg: String,
        /// How much it may promise, in percent of its size.
        overcommit_percent: u16,
    }
}

record! {
    /// A box.
    Member {
        /// Its directory in `nodes`.
        name: BoxName,
        /// The first word of its `state`.
        state: BoxState,
        /// Its daemon is connected to the one that answered.
        reachable: bool,
        /// As in `duty`.
        duty: Duty,
        /// Its first address.
        address: IpAddr,
        /// As in `labels`.
        #[serde(rename = "labels")]
        labels_text: String,
        /// The version of holdfast.
        version: Option<String>,
        /// The version of DRBD's module.
        drbd: Option<String>,
        /// Its disks, including missing ones. Only with [`Scope::Status`].
        disks: Vec<Disk>,
        /// Its parts of the pools. Only with [`Scope::Status`].
        pools: Vec<PoolPart>,
    }
    socket {
        /// The cluster has stopped waiting for it.
        evicted: bool,
        /// Its labels.
        #[serde(rename = "label_values")]
        labels: Labels,
        /// Its properties.
        properties: Properties,
        /// The names of the existing storage that its pools live in.
        uses: BTreeMap<PoolName, String>,
        /// What its parts of the pools can take. Only with [`Scope::Storage`].
        space: BTreeMap<PoolName, Space>,
        /// Only with [`Scope::Storage`].
        blank_disks: Vec<BlankDisk>,
    }
}

impl Member {
    /// It may get new copies.
    pub fn is_active(&self) -> bool {
        self.state == BoxState::Up && self.duty == Duty::Active
    }

    /// Its copies are to move to other boxes.
    pub fn is_evacuated(&self) -> bool {
        self.state == BoxState::Leaving || self.duty == Duty::Drain
    }
}

record! {
    /// A disk.
    Disk {
        /// The kernel's name.
        name: String,
        /// As in `state`.
        state: String,
        /// As in `reason`.
        reason: Option<String>,
        /// The pool that it is in or was given to.
        pool: Option<PoolName>,
        /// Its capacity.
        size_bytes: Option<u64>,
        /// As the disk reports it.
        model: Option<String>,
        /// As the disk reports it.
        serial: Option<String>,
    }
}

record! {
    /// A disk that a pool can take.
    BlankDisk {
        /// Its path.
        device: String,
        /// Its capacity.
        size: Size,
        /// It is a hard disk.
        rotational: bool,
    }
}

record! {
    /// One box's part of a pool.
    PoolPart {
        /// Its directory in `pools`.
        name: PoolName,
        /// How it stores data.
        kind: PoolKind,
        /// How much data it can hold.
        size_bytes: u64,
        /// Allocated in a thick pool, written in the others.
        used_bytes: u64,
        /// The largest copy that it accepts. The trash counts as free.
        available_bytes: Option<u64>,
        /// The sector size of its disks.
        sector_bytes: u32,
        /// How full an LVM thin pool's metadata is, of the size to which it can grow.
        thin_metadata_percent: Option<u64>,
        /// How full LVM's metadata area is.
        lvm_metadata_percent: Option<u8>,
    }
}

record! {
    /// The room for new devices in one box's part of a pool.
    #[derive(Copy)]
    Space {
        /// How much data it can hold.
        size: Size,
        /// Thick: unallocated or in the trash. Thin: not written, as far as it can be allocated.
        free: Size,
        /// The largest device that still fits, after the trash is reclaimed.
        largest: Size,
    }
}

record! {
    /// A volume.
    Volume {
        /// Its directory in `volumes`.
        name: VolumeName,
        /// The first word of its `state`.
        state: VolumeState,
        /// The whole line.
        detail: String,
        /// The requested size of all its devices together.
        size_bytes: Option<u64>,
        /// Its group.
        group: GroupName,
        /// The pool that its copies belong in.
        pool: Option<PoolName>,
        /// As in `place`.
        #[serde(rename = "place")]
        place_text: String,
        /// The label that its copies are spread over.
        spread: Option<LabelName>,
        /// A new copy is syncing to replace another. Snapshots are taken without it.
        replaces_copy: bool,
        /// The path of its first device.
        device: Option<String>,
        /// The number of copies that it or its group requests.
        wanted_copies: u8,
        /// Those that can serve I/O now.
        usable_copies: usize,
        /// How many more boxes can fail without loss of quorum; -1 once it is lost.
        quorum_margin: Option<i64>,
        /// When the last verification was requested, if it has finished.
        verified: Option<u64>,
        /// The first line of `serving`, if it has a service.
        service: Option<Serving>,
        /// That service's kind of export, or else its first unit or its mount point.
        service_name: Option<String>,
        /// The boxes that are known to have all that its service needs, whether or not they have a copy. 0.4.0 lists none.
        #[serde(default)]
        service_boxes: Vec<BoxName>,
        /// What a platform uses it for: `VM 100`, `claim NAMESPACE/NAME`, or its name in Incus. It is foreign text.
        consumer: Option<String>,
        /// The name in its file `set`.
        set: Option<String>,
        /// In `status.json`, its copies and then its tie-breakers and clients. Otherwise by box, and including those
        /// that are only requested so far.
        copies: Vec<Leg>,
        /// Its off-site backup and its standby, if its group has them.
        backups: Vec<Backup>,
        /// Oldest first.
        snapshots: Vec<Snapshot>,
    }
    socket {
        /// Its identity for life.
        id: String,
        /// For `Wish::Unchanged`.
        fingerprint: u32,
        /// The boxes that its copies are restricted to.
        #[serde(rename = "place_boxes")]
        place: Place,
        /// Its `place` names a label.
        has_zones: bool,
        /// Its own DRBD options, without the group's.
        options: Options,
        /// Its properties.
        properties: Properties,
        /// It cannot be removed.
        hold: bool,
        /// Two Primaries are allowed without a time limit.
        two_primaries: bool,
        /// The API has created it on DRBD 9.
        exact_name: bool,
        /// DRBD 8.4: the box for which the Primary role is requested.
        role: Option<BoxName>,
        /// DRBD 8.4: a copy needs the votes of most boxes to continue alone.
        fenced: bool,
        /// Its copies are being verified or repaired on request.
        verifying: bool,
        /// It lacks a copy, and a box can take one.
        gets_copy: bool,
        /// As in `pending`.
        pending: Vec<Pending>,
        /// DRBD's TCP port; None while it has no copies.
        port: Option<u16>,
        /// The devices that have a size, by number.
        devices: BTreeMap<u16, Device>,
    }
}

impl Volume {
    /// It has copies, or they are being created.
    pub fn is_deployed(&self) -> bool {
        self.port.is_some() || self.awaits(Pending::From)
    }

    /// This change is pending.
    pub fn awaits(&self, change: Pending) -> bool {
        self.pending.contains(&change)
    }

    /// Its part on this box.
    pub fn leg(&self, on: &BoxName) -> Option<&Leg> {
        self.copies.iter().find(|leg| leg.on == *on)
    }

    /// Its copies are UpToDate and connected, and no further one is about to be added.
    pub fn is_synced(&self) -> bool {
        let copies = || self.copies.iter().filter(|leg| leg.holder || leg.pool.is_some());
        let reaches = |leg: &Leg, peer: &Leg| {
            leg.links.get(&peer.on).is_some_and(|(state, _)| *state == ConnectionState::Connected)
        };
        let reaches_all = |leg: &Leg| copies().all(|peer| peer.on == leg.on || reaches(leg, peer));
        !self.gets_copy && copies().all(|leg| leg.is_up_to_date() && reaches_all(leg))
    }

    /// The boxes that are to have a copy.
    pub fn holders(&self) -> BTreeSet<BoxName> {
        self.copies.iter().filter(|leg| leg.holder).map(|leg| leg.on.clone()).collect()
    }
}

record! {
    /// A block device of a volume.
    Device {
        /// As requested.
        size: Size,
        /// The same, or less while the device grows.
        present_size: Size,
        /// DRBD's minor; None while the volume has no copies.
        minor: Option<u32>,
        /// The device node, likewise.
        path: Option<String>,
    }
}

record! {
    /// A volume's part on one box.
    Leg {
        /// The box.
        #[serde(rename = "box")]
        on: BoxName,
        /// What it is now.
        kind: LegKind,
        /// The volume is in use there.
        primary: bool,
        /// DRBD's disk state.
        disk: Option<DiskState>,
        /// It is connected to the reachable copies, and UpToDate if it has data.
        healthy: bool,
        /// The most that this copy takes of its pool. LVM thin pools report it in sixteenths of the volume; ZFS does not.
        used_bytes: Option<u64>,
        /// What this copy lacks.
        out_of_sync_bytes: Option<u64>,
        /// The resync that writes this copy.
        resync: Option<Resync>,
        /// Applications' I/O on this box.
        io: Option<Io>,
    }
    socket {
        /// The box is to have a copy.
        holder: bool,
        /// The box is to have the device even without a copy.
        client: bool,
        /// The pool of the copy that it has now.
        pool: Option<PoolName>,
        /// DRBD's node id; None until the leader has assigned the leg.
        node_id: Option<u8>,
        /// The device reaches current data and has quorum.
        usable: bool,
        /// It is Primary, and its promotion is complete.
        promoted: bool,
        /// The device is known to be open. DRBD 8.4 reveals that only by refusing to demote.
        open: bool,
        /// Its kernel allows two Primaries.
        two_primaries: bool,
        /// The path and size of each device's LV.
        lvs: BTreeMap<u16, (String, Size)>,
        /// DRBD's states, by peer.
        links: BTreeMap<BoxName, (ConnectionState, Option<ReplicationState>)>,
    }
}

impl Leg {
    /// Its disk is known to be UpToDate.
    pub fn is_up_to_date(&self) -> bool {
        self.disk == Some(DiskState::UpToDate)
    }
}

record! {
    /// A running or paused resync.
    Resync {
        /// How much is done.
        percent: f64,
        /// The average of the last 30 seconds.
        bytes_per_second: Option<u64>,
        /// At that rate.
        seconds_left: Option<u64>,
    }
}

record! {
    /// A snapshot.
    Snapshot {
        /// Its directory in `snapshots`.
        name: SnapshotName,
        /// The first word of its `state`.
        state: Readiness,
        /// When it was requested.
        created: u64,
        /// Neither a schedule nor a backup removes it.
        manual: bool,
        /// Its copies are the same on all boxes.
        identical: bool,
        /// A box is yet to get or to drop it. False in 0.4.0.
        #[serde(default)]
        moving: bool,
        /// The boxes that have it.
        boxes: BTreeSet<BoxName>,
    }
    socket {
        /// holdfast took it by itself: for a schedule, a backup, a clone, before a resync or to undo a rollback.
        automatic: bool,
        /// It is in a thick pool.
        thick: bool,
        /// Why it has failed.
        failure: Option<String>,
        /// The sizes of the devices, by number.
        devices: BTreeMap<u16, Size>,
    }
}

/// The name is like `undo-20260301T120000Z`, which a rollback gives to its snapshot.
pub fn is_undo(name: &SnapshotName) -> bool {
    name.as_str().replace(|c: char| c.is_ascii_digit(), "0") == "undo-00000000T000000Z"
}

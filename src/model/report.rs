//! What is: each box's observation of itself, whole, as it is spread to all boxes.
//!
//! Every source is [`Known`] or unknown. Unknown never leads to a destructive step.

pub mod changes;
pub mod hold;
pub mod missed_writes;
pub mod mounts;
pub mod setup;
pub mod transfer;
pub mod vouch;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    drbd::{
        DrbdVersion, Peer, Resource,
        dual_primary::{Claim, Ruling},
        numbers::is_zero,
        res_file::ConfFile,
        vote::Grant,
    },
    intent::{Assignment, Member, PoolKind, Round},
    refusal::Kind,
    service::Unit,
    storage::{
        backing::{Candidate, Form, STORE_LV},
        disk::Disk,
        lv,
        lvs::Lvs,
        thin::{PURGE_BELOW, PURGE_PERCENT, Thin, rank_bytes},
        wipe::Unwiped,
    },
    util::shared::Shared,
    values::{
        addresses::Addresses,
        names::{BoxName, DiskName, PoolName, VolumeId},
        size::Size,
    },
};
use hold::{Hold, Written};
use missed_writes::MissedWrites;
use mounts::Mounts;
use setup::Setup;
use vouch::Vouches;

/// By volume and claimant: the [`Claim::since_ms`] that was ruled on, and the ruling.
pub type Rulings = BTreeMap<VolumeId, BTreeMap<BoxName, (u64, Ruling)>>;

/// A fact, or why it could not be had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Known<T> {
    /// It could not be looked at: one sentence.
    Unknown(String),
    /// It is so.
    Known(T),
}

impl<T> Default for Known<T> {
    fn default() -> Self {
        Known::Unknown("not checked yet".to_owned())
    }
}

impl<T> Known<T> {
    /// The fact, where there is one.
    pub fn known(&self) -> Option<&T> {
        match self {
            Known::Known(fact) => Some(fact),
            Known::Unknown(_) => None,
        }
    }

    /// What `make` makes of the fact, where there is one.
    pub fn map<U>(self, make: impl FnOnce(T) -> U) -> Known<U> {
        match self {
            Known::Known(fact) => Known::Known(make(fact)),
            Known::Unknown(why) => Known::Unknown(why),
        }
    }

    /// Why it is not known, where it is not.
    pub fn why(&self) -> Option<&str> {
        match self {
            Known::Known(_) => None,
            Known::Unknown(why) => Some(why),
        }
    }
}

impl<K: Ord, V> Known<BTreeMap<K, V>> {
    /// What was seen, as a report keeps it.
    pub fn shared(self) -> Known<Shared<K, V>> {
        self.map(Shared::from_iter)
    }
}

/// Resyncs that began after a verification had found differences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overwrite {
    /// When that verification began, in seconds since 1970.
    pub at_s: u64,
    /// How much it had found, in KiB.
    pub differs_kib: u64,
    /// Their targets.
    pub on: BTreeSet<BoxName>,
}

impl Overwrite {
    /// It is about that resource's present verification, and not recorded there.
    pub fn is_news(&self, a: &Assignment) -> bool {
        let is_recorded =
            a.check.as_ref().is_some_and(|it| it.at_s == self.at_s && self.on.is_subset(&it.overwritten));
        a.marked_since_s() == Some(self.at_s) && !is_recorded
    }
}

/// An LV that holdfast made, told by its tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lv {
    /// The LV's name.
    pub name: String,
    /// Whose replica it is.
    pub id: VolumeId,
    /// Which device of the volume.
    pub device_nr: u16,
    /// Which life of the leg.
    #[serde(rename = "generation")]
    pub life: u32,
    /// The LV's size, metadata included, without its headroom.
    pub size: Size,
    /// See [`headroom`](super::storage::headroom).
    #[serde(default, skip_serializing_if = "is_empty")]
    pub headroom: Size,
    /// It was just made: no DRBD metadata on it yet, never written by anyone.
    pub fresh: bool,
    /// All of it read as zeroes when its metadata was made, or as the snapshot that it is made of.
    pub zeroed: bool,
    /// Its device node exists.
    pub active: bool,
    /// What is behind the end of its device.
    #[serde(default, skip_serializing_if = "Tail::is_unknown")]
    pub tail: Tail,
    /// Of an LV in an LVM thin pool: how many whole sixteenths of it take no space. Coarse, so that it rarely changes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unwritten: u32,
}

fn is_empty(size: &Size) -> bool {
    *size == Size(0)
}

impl Lv {
    /// The most data that it holds.
    pub fn written(&self) -> Size {
        self.size.minus(Size(self.size.bytes() / 16 * u64::from(self.unwritten.min(16))))
    }
}

/// What a tag says of an LV's [tail](super::storage::tail). All is 0 until the volume first grows, except while a fresh LV is zeroed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The LV reads as zeroes from the end of the device to this offset.
    pub zeroed: Size,
    /// The size of the LV before it was last extended.
    pub old_lv: Size,
    /// The size of the device at that time.
    pub old_device: Size,
}

impl Tail {
    fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// DRBD's metadata may still be at the old end of this LV, which has the size `lv` now.
    pub fn may_hide_metadata(&self, lv: Size) -> bool {
        self.zeroed < self.old_lv && self.old_lv < lv
    }
}

/// The LV of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapLv {
    /// That of the LV that it was taken of.
    pub size: Size,
    /// The room that it alone takes; None: not known yet.
    pub cost: Option<Size>,
    /// Its device node exists.
    pub active: bool,
    /// It is thick, and more was overwritten than it had room for: it cannot be read any more.
    pub invalid: bool,
}

/// A pool's volume group on one box.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vg {
    /// All extents.
    pub size: Size,
    /// Free extents, including those that are still [`Vg::unwiped`]. So does `pvs`.
    pub free: Size,
    /// Bytes in one extent.
    pub extent: Size,
    /// Physical volumes: device node to free bytes.
    pub pvs: BTreeMap<String, Size>,
    /// Bytes that are taken on them, where any are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub used: BTreeMap<String, Size>,
    /// Names of our LVs by the device node that they lie on, at least in part.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lying: BTreeMap<String, BTreeSet<String>>,
    /// Physical volumes that are gone. Nothing can be made or grown in the group meanwhile.
    pub missing_pvs: u32,
    /// Names of our LVs that lie on those, at least in part.
    #[serde(default)]
    pub partial: BTreeSet<String>,
    /// Names of our LVs that fail all I/O until they are refreshed, because their disk has returned as another device.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unmapped: BTreeSet<String>,
    /// Device nodes of disks that are back, and that LVM does not use by itself: the group was changed without them.
    #[serde(default)]
    pub returned: BTreeSet<String>,
    /// Our LVs in it.
    pub lvs: Lvs,
    /// Its thin pool, if it has one: then all our LVs and snapshots lie in that, except the cluster store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thin: Option<Thin>,
    /// It is a zpool. That is a thin pool with all of the room, and is gone as a whole when a disk is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub zpool: bool,
    /// How full the area is in which LVM lists the group's LVs, in percent. None: unknown, or a zpool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata_percent: Option<u8>,
    /// Our snapshots in it, by the names of their LVs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<String, SnapLv>,
    /// The sizes of the LVs that transfers write into, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub incoming: BTreeMap<String, Size>,
    /// The free space that may hold old data.
    #[serde(default, skip_serializing_if = "Unwiped::is_default")]
    pub unwiped: Unwiped,
    /// The existing storage that it lives in. Of a thin pool or dataset, `size` is that alone and `free` is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Candidate>,
    /// Its thin pool leaves space for a copy of the cluster store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_store: bool,
    /// The [rank](crate::intent::Intent::rank) of its box, if the pool is thin.
    #[serde(default, skip_serializing_if = "crate::drbd::numbers::is_zero")]
    pub rank: u8,
}

impl Vg {
    /// What it is now.
    pub fn kind(&self) -> PoolKind {
        match self.thin {
            _ if self.zpool => PoolKind::Zfs,
            Some(_) => PoolKind::Thin,
            None => PoolKind::Lvm,
        }
    }

    /// What is given to no LV, and in a thin pool not written.
    pub fn unused(&self) -> Size {
        let unwritten = self.thin.map_or(0, |thin| thin.data.bytes().saturating_sub(thin.used.bytes()));
        Size(self.free.bytes().saturating_add(unwritten))
    }

    /// The same without the reserve of its rank.
    pub fn available(&self) -> Size {
        self.unused().minus(Size(rank_bytes(self.size_for_thin()) * u64::from(self.rank)).min(self.free))
    }

    /// Sets [`Vg::shared`].
    #[must_use]
    pub fn within(mut self, shared: Option<Candidate>) -> Self {
        self.shared = shared;
        match self.thin.filter(|_| !self.manages_thin()) {
            Some(thin) => Self { size: thin.data, free: Size(0), ..self },
            None => self,
        }
    }

    /// Whether it has a copy or snapshot of any volume. The cluster store is none.
    pub fn has_volumes(&self) -> bool {
        self.lvs.len() > self.lvs.of(&VolumeId::meta()).count()
            || !self.snapshots.is_empty()
            || !self.incoming.is_empty()
    }

    /// The total size of the volumes in its thin pool, including other programs'.
    pub fn promised(&self) -> Size {
        let store = VolumeId::meta();
        let sizes = self.lvs.iter().filter(|lv| lv.id != store).map(|lv| lv.size);
        sizes.fold(self.thin.unwrap_or_default().others, Size::plus)
    }

    /// The space that a thick LV or a reserved zvol can get.
    pub fn thick_free(&self) -> Size {
        self.shared.as_ref().map_or(self.free, |shared| shared.thick_free)
    }

    /// Whether holdfast creates, grows and removes a thin pool in it.
    pub fn manages_thin(&self) -> bool {
        !self.zpool && self.shared.as_ref().is_none_or(|shared| shared.backing.form == Form::Group)
    }

    /// See [`Thin::checking`].
    pub fn is_being_checked(&self) -> bool {
        self.thin.is_some_and(|thin| thin.checking)
    }

    /// Whether it has such a thin pool, with nothing in it.
    pub fn has_empty_thin(&self) -> bool {
        self.manages_thin() && self.thin.is_some_and(|thin| !thin.has_others) && !self.has_volumes()
    }

    /// `VG/LV` for LVM's commands. `vg`: the pool's [`lv::vg_name`].
    pub fn lvm_name(&self, vg: &str, name: &str) -> String {
        match self.shared.as_ref().filter(|_| !self.zpool) {
            Some(shared) => format!("{}/{}", shared.backing.group(), lv::shared_name(vg, name)),
            None => format!("{vg}/{name}"),
        }
    }

    /// The free extents that its thin pool may take.
    pub fn free_for_thin(&self) -> Size {
        let awaits_store = self.is_for_store && self.lvs.of(&VolumeId::meta()).next().is_none();
        if awaits_store { self.free.minus(STORE_LV) } else { self.free }
    }

    /// The size of the group, as far as its thin pool is concerned: without other programs' LVs.
    pub fn size_for_thin(&self) -> Size {
        let Thin { data, meta, .. } = self.thin.unwrap_or_default();
        if self.shared.is_some() {
            [data, meta, meta].into_iter().fold(self.free, Size::plus)
        } else {
            self.size
        }
    }

    /// How much data its thin pool can come to hold.
    pub fn thin_room(&self) -> Size {
        self.thin.unwrap_or_default().room(self.size_for_thin(), self.free_for_thin(), self.rank)
    }

    /// How much can still be written into its thin pool.
    pub fn unwritten(&self) -> Size {
        self.thin_room().minus(self.thin.unwrap_or_default().used)
    }

    /// From this usage of its thin pool on, the trash is purged. It is not `warn`: changing a warning must not delete data.
    pub fn purge_limit(&self) -> Size {
        Size(self.thin_room().bytes() / 100 * PURGE_PERCENT).max(self.thin_room().minus(PURGE_BELOW))
    }

    /// What can be written into its thin pool while the usage stays below `limit`. It is rounded down to whole hundredths
    /// of the pool, so that it rarely changes.
    pub fn room_below(&self, limit: Size) -> Size {
        let step = (self.thin_room().bytes() / 100).max(1);
        Size(limit.minus(self.thin.unwrap_or_default().used).bytes().saturating_sub(1) / step * step)
    }

    /// The space that received snapshots may take: they never cost the trash, nor the volumes their margin.
    pub fn history_room(&self) -> Size {
        self.room_below(self.purge_limit())
    }

    /// What its thin pool is to be, with `more` bytes of LVs or snapshots than there are.
    pub fn thin_wanted(&self, more: Size) -> Thin {
        let sizes = self.lvs.iter().map(|lv| lv.size).chain(self.snapshots.values().map(|lv| lv.size));
        let sizes = sizes.chain(self.incoming.values().copied());
        let promised = sizes.fold(more.bytes(), |sum, size| sum.saturating_add(size.bytes()));
        let promised = Size(promised).max(Thin::DATA_LEAST);
        self.thin.unwrap_or_default().fitted(
            self.size_for_thin(),
            self.free_for_thin(),
            self.rank,
            self.extent,
            promised,
        )
    }

    /// A copy's first LV counts for one on a missing disk where any of its LVs is: without that the copy is
    /// lost.
    pub fn miss_as_one(&mut self) {
        for lv in self.lvs.iter().filter(|lv| lv.device_nr > 0) {
            let first = self.lvs.of_leg(&lv.id, lv.life).filter(|_| self.partial.contains(&lv.name));
            self.partial.extend(first.map(|first| first.name.clone()));
        }
    }

    /// Whether any LV of a copy lies on this disk.
    pub fn has_part_on(&self, device: &str, id: &VolumeId, life: u32) -> bool {
        let names = self.lying.get(device);
        let mut lvs = self.lvs.of(id).filter(|lv| lv.life == life);
        lvs.any(|lv| names.is_some_and(|names| names.contains(&lv.name)))
    }
}

/// One line of `errors`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorLine {
    /// Seconds since 1970, by the clock of the box that refused.
    pub at_s: u64,
    /// Greater than that of any line the box knew of then: clocks of boxes differ, and the newest has to come
    /// last.
    pub number: u64,
    /// What it was about: `volumes/db`, `nodes/box1/disks/vdb`.
    pub about: String,
    /// One sentence.
    pub text: String,
    /// Those of the refusal.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kinds: BTreeSet<Kind>,
}

/// How a job failed. No decision reads the text in [`Report::trouble`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TroubleKind {
    /// A command hangs, and cannot be killed.
    Wedged,
    /// `drbdadm adjust` failed.
    Adjust,
    /// A demotion was refused, since the device is open.
    HeldOpen,
    /// Anything else.
    #[serde(other)]
    Failed,
}

/// What a box waits for before it goes on with a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    /// The box whose turn it is, where it is one's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<BoxName>,
    /// What has to be so, to be read after "waits for".
    pub text: String,
}

/// What one box knows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// holdfast's version.
    pub version: String,
    /// The kernel's release.
    pub kernel: String,
    /// The DRBD module, when it is loaded.
    pub drbd_version: Option<DrbdVersion>,
    /// That module and its tools know clients that do not vote.
    pub silent_clients: bool,
    /// Always set: without it, 0.4.0 sends whole reports in place of their changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_changes: bool,
    /// The same for the LVs of a pool.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_edits: bool,
    /// The [level](crate::level) of its release.
    #[serde(skip_serializing_if = "is_zero")]
    pub level: u32,
    /// Seconds since 1970 when this daemon started.
    pub since_s: u64,
    /// Who leads, as far as this box knows.
    pub leader: Option<BoxName>,
    /// The boxes that it has a link with. Empty: none, or not told.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub hears: BTreeSet<BoxName>,
    /// Its IP addresses at which others could reach it. Empty: not told.
    pub addresses: BTreeSet<IpAddr>,
    /// New addresses of boxes that were written here, and wait for a leader: see `node::peers::readdress`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sought: Addresses,
    /// Addresses of other boxes that small packets from here reach, and large ones do not.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub only_small: BTreeSet<IpAddr>,
    /// Its disks by the kernel's name.
    pub disks: Known<Shared<DiskName, Disk>>,
    /// Its volume groups of pools.
    pub vgs: Known<Shared<PoolName, Vg>>,
    /// Its existing storage that a pool could live in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<Candidate>,
    /// Its DRBD resources, also those of others.
    pub drbd: Known<Shared<String, Resource>>,
    /// The .res files that are there, by resource.
    pub conf: Known<Shared<String, ConfFile>>,
    /// What this box tried and failed at, by `volumes/VOL` or `nodes/BOX/...`; an entry goes when it
    /// succeeds.
    pub trouble: BTreeMap<String, String>,
    /// Their kinds. Read them with [`Report::trouble_kind`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub trouble_kinds: BTreeMap<String, TroubleKind>,
    /// The newest refusals of writes that were made on this box.
    pub errors: Arc<Vec<ErrorLine>>,
    /// What was granted on this box after a refusal about the same thing: the number of the newest line it
    /// answers.
    #[serde(rename = "settled")]
    pub answered: Shared<String, u64>,
    /// Keys of the removals, and of removed snapshots, that this box was told of and has nothing left of. Only its own word counts: that a
    /// report shows no LV may mean that it is older than the LV.
    pub left: BTreeSet<String>,
    /// Since its daemon started it has compared what it has with what a leader wants.
    pub planned: bool,
    /// Resources of which this box is to have a copy, and has no place for one: the disk is gone for good or
    /// is to go, or others took the room.
    pub homeless: BTreeSet<VolumeId>,
    /// What it has waited for for a while, by DRBD resource, where it has something left to do.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub waits: BTreeMap<String, Waits>,
    /// DRBD resources whose copy here was lost and may be the newest: it was written, as far as is known,
    /// while no other was in step.
    pub alone: BTreeSet<String>,
    /// DRBD 9: resources that have the vote of a box whose lost copy may be newer than the one here. They are not
    /// to be used.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub doubted: BTreeSet<String>,
    /// DRBD 9: volumes for which this box breaks the tie, and the box that was Primary with this vote alone when it
    /// was last heard here.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ahead: BTreeMap<VolumeId, BoxName>,
    /// DRBD 9: its records for the resources that have no quorum here, and of which only one copy is present.
    #[serde(skip_serializing_if = "Shared::is_empty")]
    pub vouches: Vouches,
    /// DRBD 8.4: resources that are to be Primary here, while this other box lived on as their Primary. So the
    /// operator's word did not mean that it is off.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub contested: BTreeMap<String, BoxName>,
    /// The volumes of which it is one of two Primaries, and frozen.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<VolumeId, Claim>,
    /// Its answers to the claims that it hears.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rulings: Rulings,
    /// Volumes whose copy here lost its disk and has not been in step since, with who went on (DRBD 9).
    #[serde(rename = "went_on", skip_serializing_if = "BTreeMap::is_empty")]
    pub missed_writes: BTreeMap<VolumeId, MissedWrites>,
    /// What this box has granted (8.4); some of it may not be durable yet.
    pub votes: BTreeMap<VolumeId, Grant>,
    /// The resources with two copies of which this box does not know whether it has granted them (8.4): it
    /// grants none of them.
    pub unsure: BTreeSet<VolumeId>,
    /// The resources whose kernel asks here before it goes on alone (8.4): it was brought to the file that
    /// says so. And which request this is, counted from 1
    /// ([`Assignment::asks_count`](super::intent::Assignment::asks_count)), as this box knows.
    pub fences: Shared<VolumeId, u32>,
    /// The newest comparison that this box has ended, by its number, and how much differed then, in KiB.
    pub checked: Shared<VolumeId, (u32, u64)>,
    /// The volumes whose copy here went down during a resync, until the leader has them as
    /// [unverified](super::intent::Assignment::unverified).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub interrupted: BTreeSet<VolumeId>,
    /// The resyncs that it has seen after a verification found differences, until the leader has recorded them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub overwrites: BTreeMap<VolumeId, Overwrite>,
    /// The new volumes whose file system it has made lately.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub formatted: BTreeSet<VolumeId>,
    /// How far it is with the snapshots that are being taken.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub holds: BTreeMap<Round, Hold>,
    /// DRBD 8.4: those of them during which applications wrote here.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub written: BTreeMap<Round, Written>,
    /// The transfers that it takes part in, by [`Volume::first_id`](super::intent::Volume::first_id).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub transfers: BTreeMap<VolumeId, transfer::Progress>,
    /// The newest public key that this box made and will not lose. Empty: not told.
    pub key: String,
    /// Of the members' keys ([`Intent::keys_crc`](super::intent::Intent::keys_crc)) as this box will know
    /// them also after a loss of power. 0: not told.
    pub known_keys: u32,
    /// The services that are configured here, by DRBD resource.
    pub services: Known<Shared<String, Unit>>,
    /// What it knows of mounts of volumes.
    #[serde(skip_serializing_if = "Mounts::is_empty")]
    pub mounts: Mounts,
    /// The system around holdfast. None: not looked at yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Arc<Setup>>,
}

impl Report {
    /// The addresses of this box's member record that it does not have now.
    pub fn lacks(&self, member: &Member) -> Vec<IpAddr> {
        let gone = |ip: &IpAddr| !self.addresses.is_empty() && !self.addresses.contains(ip);
        member.addresses().filter(gone).collect()
    }

    /// The LVs of a leg that the box is known to have: one for each device.
    pub fn lvs<'a>(&'a self, pool: &PoolName, id: &'a VolumeId, life: u32) -> impl Iterator<Item = &'a Lv> {
        let lvs = self.vgs.known().and_then(|vgs| vgs.get(pool)).into_iter().flat_map(|vg| vg.lvs.of(id));
        lvs.filter(move |lv| lv.life == life)
    }

    /// The first LV of a leg, if the box is known to have it.
    pub fn lv(&self, pool: &PoolName, id: &VolumeId, life: u32) -> Option<&Lv> {
        let vg = self.vgs.known()?.get(pool)?;
        vg.lvs.of_leg(id, life)
    }

    /// The link to another box's leg, as this box's kernel sees it. DRBD 8.4 has one peer and does not number
    /// it.
    pub fn peer(&self, resource: &str, node_id: u8) -> Option<&Peer> {
        let peers = &self.resource(resource)?.peers;
        if self.drbd_version?.is_9() { peers.get(&node_id) } else { peers.values().next() }
    }

    /// How the last job of that lane failed. None: it did not.
    pub fn trouble_kind(&self, lane: &str) -> Option<TroubleKind> {
        self.trouble_kinds.get(lane).copied()
    }

    /// The resources that it has failed to demote, since they are open.
    pub fn held_open(&self) -> impl Iterator<Item = &str> {
        let lanes = self.trouble_kinds.iter().filter(|(_, kind)| **kind == TroubleKind::HeldOpen);
        lanes.filter_map(|(lane, _)| lane.strip_prefix("volumes/"))
    }

    /// Records that a job of that lane has failed.
    pub fn set_trouble(&mut self, lane: &str, kind: TroubleKind, text: String) {
        self.trouble.insert(lane.to_owned(), text);
        self.trouble_kinds.insert(lane.to_owned(), kind);
    }

    /// Forgets the failures of these lanes.
    pub fn end_trouble(&mut self, has_ended: impl Fn(&str) -> bool) {
        self.trouble.retain(|lane, _| !has_ended(lane));
        self.trouble_kinds.retain(|lane, _| !has_ended(lane));
    }

    /// The service of that DRBD resource, if the box is known to have it.
    pub fn unit(&self, resource: &str) -> Option<&Unit> {
        self.services.known()?.get(resource)
    }

    /// The DRBD resource of that name, if the box is known to have it.
    pub fn resource(&self, name: &str) -> Option<&Resource> {
        self.drbd.known()?.get(name)
    }
}

/// What the host can be asked to look at again. DRBD is not among them: its events come by themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Disks and what is on them.
    Disks,
    /// Volume groups and LVs.
    Vgs,
    /// The .res files.
    Conf,
    /// Sizes and, on 8.4, progress: what DRBD sends no events for.
    Counters,
    /// DRBD's links, asked for now: its events may be older than what its kernel asks.
    Links,
    /// This box's IP addresses.
    Addresses,
    /// /etc/fstab, and file systems on DRBD devices.
    Mounts,
    /// The units of served volumes.
    Services,
}

//! Volumes as they are wanted, and where the leader has put them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use super::verify::{Check, Checking, VerifyPass};
use super::{
    cluster::{self, Member},
    fencing::Fencing,
    growth_history::Growth,
    snapshot::{LiveClone, Rollback},
    transfer::Preload,
};
use crate::{
    backup,
    drbd::{
        Device, DrbdVersion,
        bitmaps::Peers,
        numbers::{META_NAME, VOTERS_MIN, is_none_s, is_zero},
        options::Options,
    },
    service::Service,
    util::hex,
    values::{
        date::utc,
        filesystem::Filesystem,
        labels::{Spread, Zones},
        names::{BoxName, GroupName, PoolName, VolumeId, VolumeName},
        properties::Properties,
        sector_size::SectorSize,
        service::Chap,
        size::Size,
    },
};

/// Where a volume's replicas are to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Place {
    /// Wherever there is room.
    #[default]
    Auto,
    /// On these boxes, one replica each.
    Boxes(BTreeSet<BoxName>),
}

impl Place {
    /// The boxes, where they are named.
    pub fn boxes(&self) -> Option<&BTreeSet<BoxName>> {
        match self {
            Place::Auto => None,
            Place::Boxes(boxes) => Some(boxes),
        }
    }
}

/// What the operator asked of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Its name now.
    pub name: VolumeName,
    /// Its identity, until it goes back to a snapshot. Then it gets another, so that no copy of before can be
    /// taken for one of now.
    pub id: VolumeId,
    /// The one that it was made with, where that is another: see [`Volume::first_id`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was: Option<VolumeId>,
    /// It was asked to go back to a snapshot.
    #[serde(default, rename = "back", skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Box<Rollback>>,
    /// The secret its DRBD links share: 32 hexadecimal digits, made when the volume was made.
    #[serde(deserialize_with = "secret")]
    pub secret: String,
    /// None until the first write of `size`: nothing is built before.
    pub size: Option<Size>,
    /// None: as the group says, or as many as `place` names.
    pub replicas: Option<u8>,
    /// Where.
    #[serde(default)]
    pub place: Place,
    /// Where `place` is a label and not boxes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<Box<Zones>>,
    /// The boxes that are to have the copies after a move. The leader forgets it when they have them, or cannot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aim: Option<BTreeSet<BoxName>>,
    /// `aim` is an optional move, for a clone or `local-after`. Nobody waits for it, and it gives way to a user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub aim_is_automatic: bool,
    /// How often each box has got a copy by its group's `local-after`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub followed: BTreeMap<BoxName, u8>,
    /// Until all copies are in its pool, each may change pools within its box, which leaves one copy fewer meanwhile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
    /// None: as the group says.
    pub pool: Option<PoolName>,
    /// Which group's defaults hold.
    pub group: GroupName,
    /// DRBD 8.4: the box that is to be Primary, by hand or for its service.
    #[serde(default)]
    pub primary: Option<BoxName>,
    /// DRBD's options; they go over the group's.
    #[serde(default, skip_serializing_if = "Options::is_none")]
    pub options: Options,
    /// The boxes that are to use it whether or not they have a replica (DRBD 9).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub clients: BTreeSet<BoxName>,
    /// What no two copies have in common. None: as the group says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
    /// It cannot be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    /// For so long two boxes may have it open at once (DRBD 9); 0: not at all.
    #[serde(default, skip_serializing_if = "is_none_s")]
    pub two_primaries_s: u64,
    /// When that was asked last: the time begins anew then.
    #[serde(default, skip_serializing_if = "is_none_s")]
    pub two_primaries_at_s: u64,
    /// When it was created, if verification was scheduled then: its first is due one interval later. 0: at once.
    #[serde(default, skip_serializing_if = "is_none_s")]
    pub check_from_s: u64,
    /// The sizes of its further devices, by number from 1 on; None until the first write. `size` is the first
    /// one's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<u16, Option<Size>>,
    /// For so many other copies its metadata have room. It is not changed once it has a size.
    #[serde(default, skip_serializing_if = "Peers::is_usual")]
    pub peers: Peers,
    /// Which disks may hold its copies. [`Assignment::block_bytes`] has the resulting size.
    #[serde(default, skip_serializing_if = "SectorSize::is_auto")]
    pub sector_size: SectorSize,
    /// What was added to its sizes lately.
    #[serde(default, skip_serializing_if = "Growth::is_none")]
    pub growth: Growth,
    /// Two boxes may have it open at any time (DRBD 9).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub two_primaries_always: bool,
    /// Its DRBD resource takes the volume's name back from the trash, which delays its creation. Kubernetes' HA
    /// controller finds volumes by that name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact_name: bool,
    /// It gets no copies, even with a size. Releases before 0.2.0 gave it some all the same, so ask
    /// [`Intent::is_undeployed`](super::Intent::is_undeployed).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undeployed: bool,
    /// It stays undeployed until there is a snapshot of another volume to start from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live_clone: Option<Box<LiveClone>>,
    /// What its first device is formatted with when it starts out empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filesystem: Option<Filesystem>,
    /// What scripts and platforms attached to it.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub properties: Properties,
    /// What follows it from box to box.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Box<Service>>,
    /// `serve-on` is `none`. Like `chap`, this can be set before there is a service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_stopped: bool,
    /// What iSCSI initiators log in with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chap: Option<Box<Chap>>,
    /// What `holdfast offsite` has recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<backup::State>>,
}

impl Volume {
    /// `two-primaries` is not `none`.
    pub fn permits_two_primaries(&self) -> bool {
        self.two_primaries_s > 0 || self.two_primaries_always
    }

    /// Its identity for life: people see this one, and its snapshots have it.
    pub fn first_id(&self) -> &VolumeId {
        self.was.as_ref().unwrap_or(&self.id)
    }

    /// Its service, unless that is stopped.
    pub fn wanted_service(&self) -> Option<&Service> {
        self.service.as_deref().filter(|_| !self.service_stopped)
    }

    /// DRBD 8.4: the box whose `role` the operator has set, and can take back.
    pub fn manual_primary(&self) -> Option<&BoxName> {
        self.primary.as_ref().filter(|_| self.wanted_service().is_none())
    }

    /// A checksum that changes with the record, and tells nothing of its secrets. Its input is fixed, because another
    /// release may check it.
    pub fn fingerprint(&self) -> u32 {
        hex::crc(
            &serde_json::to_string(&Self {
                secret: String::new(),
                chap: None,
                backup: None,
                exact_name: false,
                check_from_s: 0,
                aim_is_automatic: false,
                followed: BTreeMap::new(),
                in_place: false,
                ..self.clone()
            })
            .unwrap_or_default(),
        )
    }

    /// The volume after it has given up its copies for the new `id`, and what goes to the trash with them. Restored,
    /// that is another volume, without snapshots and properties.
    pub fn start_over(&self, id: &VolumeId) -> (Self, Self) {
        let (was, secret) = (Some(self.first_id().clone()), format!("{:.32}{id}", self.secret));
        let removed = Self { was: Some(id.clone()), properties: Properties::default(), ..self.clone() };
        (Self { id: id.clone(), was, secret, rollback: None, ..self.clone() }, removed)
    }

    /// The same volume, undeployed, and without what only its copies could have.
    #[must_use]
    pub fn without_copies(self) -> Self {
        Self { undeployed: true, primary: None, aim: None, clients: BTreeSet::new(), ..self }
    }

    /// The only boxes that may have a copy now, by `place` or by a move; None: no boxes are named.
    pub fn named(&self) -> Option<&BTreeSet<BoxName>> {
        self.aim.as_ref().or(self.place.boxes())
    }

    /// The boxes of an [optional move](Self::aim_is_automatic).
    pub fn automatic_aim(&self) -> Option<&BTreeSet<BoxName>> {
        self.aim.as_ref().filter(|_| self.aim_is_automatic)
    }

    /// What `place` reads, with `between` its words.
    pub fn place_text(&self, between: &str) -> String {
        match (&self.place, &self.zones) {
            (Place::Boxes(boxes), _) => boxes.iter().map(BoxName::as_str).collect::<Vec<_>>().join(between),
            (Place::Auto, Some(zones)) => zones.words().join(between),
            (Place::Auto, None) => "auto".to_owned(),
        }
    }

    /// One of which only the name is known so far.
    pub fn new(name: VolumeName, id: VolumeId, secret: String, group: GroupName) -> Self {
        Self {
            name,
            id,
            was: None,
            rollback: None,
            secret,
            size: None,
            replicas: None,
            place: Place::Auto,
            zones: None,
            aim: None,
            aim_is_automatic: false,
            followed: BTreeMap::new(),
            in_place: false,
            pool: None,
            group,
            primary: None,
            options: Options::default(),
            clients: BTreeSet::new(),
            spread: None,
            hold: false,
            two_primaries_s: 0,
            two_primaries_at_s: 0,
            check_from_s: 0,
            more: BTreeMap::new(),
            peers: Peers::USUAL,
            sector_size: SectorSize::Auto,
            growth: Growth::default(),
            two_primaries_always: false,
            exact_name: false,
            undeployed: false,
            live_clone: None,
            filesystem: None,
            properties: Properties::default(),
            service: None,
            service_stopped: false,
            chap: None,
            backup: None,
        }
    }
}

/// One replica or tie-breaker of a resource on one box.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leg {
    /// DRBD 9's node id within the resource; never changes while the leg exists.
    pub node_id: u8,
    /// The pool that its LV lies in; None: diskless, it only votes.
    pub pool: Option<PoolName>,
    /// Counts the lives of this box's legs of the resource: an LV of an earlier one is never taken for this
    /// one's.
    #[serde(rename = "generation")]
    pub life: u32,
    /// It is diskless and had a replica under this node id. DRBD 9 has forgotten then that it is there, as
    /// far as votes go: once nobody uses it, it gets another.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_copy: bool,
    /// A client that does not vote (DRBD 9.3.1): another box breaks ties.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub silent: bool,
    /// DRBD 9: this copy was added to an even number of them, and is not filled yet, or one of these may not
    /// know of it. That one and the tie-breaker are a majority, and so are this and the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joins: bool,
    /// It [joins](Leg::joins), and the kernels of all other copies have counted it for their quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counted: bool,
    /// A client that was detached while its box was away. It is removed without waiting for that box.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detached: bool,
}

impl Leg {
    /// It has no replica, and votes.
    pub fn only_votes(&self) -> bool {
        self.pool.is_none() && !self.silent
    }

    /// The first life of one.
    pub fn new(node_id: u8, pool: Option<PoolName>, life: u32) -> Self {
        Self {
            node_id,
            pool,
            life,
            had_copy: false,
            silent: false,
            joins: false,
            counted: false,
            detached: false,
        }
    }
}

/// What the leader decided for a resource: everything the boxes need to build it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The volume, or [`VolumeId::meta`].
    pub id: VolumeId,
    /// DRBD's name for it, and LVM's: the one that the volume had when it was made, if that was free.
    #[serde(deserialize_with = "resource")]
    pub resource: String,
    /// The volume's name, where that is another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called: Option<VolumeName>,
    /// The secret its links share.
    #[serde(deserialize_with = "secret")]
    pub secret: String,
    /// The same on every box.
    pub minor: u32,
    /// The same on every box.
    pub port: u16,
    /// What the device has to hold at least.
    pub size: Size,
    /// The same of its further devices, by number from 1 on. Their minors follow from the first one's
    /// ([`minor_of`](super::drbd::minor_of)).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<u16, Size>,
    /// The size that DRBD may give each device now, by number. It rises in stages during a growth. A device of an
    /// older version has none before it grows, and takes all that its LVs hold.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pins: BTreeMap<u16, Size>,
    /// [`Volume::peers`]
    #[serde(default, skip_serializing_if = "Peers::is_usual")]
    pub peers: Peers,
    /// Some replica has been UpToDate: from now on data is only ever taken from an UpToDate copy.
    pub born: bool,
    /// Whether it is guarded, or the boxes vote about it (8.4).
    #[serde(flatten)]
    pub fencing: Fencing,
    /// How often fencing was requested: what a box says of an earlier time says nothing of this one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub asks_count: u32,
    /// Who makes the first copy UpToDate, while not born.
    pub seed: Option<BoxName>,
    /// The legs by box.
    pub legs: BTreeMap<BoxName, Leg>,
    /// DRBD 9's node ids of legs that were taken away. What DRBD keeps about them in its metadata counts for
    /// quorum until it is forgotten, on each box; and they are given to other legs only when there are no new
    /// ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub gone: BTreeSet<u8>,
    /// DRBD 9: the node id of each box's last copy that was given up or removed while the box was away. It may have
    /// come back, and have been written, before the others heard of that. See [`Assignment::left_out`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<BoxName, u8>,
    /// The highest life of a leg that was taken away: later ones have higher ones.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lives: u32,
    /// Its sector size, which is that of its first disks. A copy with larger sectors would fail its writes. 0: not
    /// known yet.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub block_bytes: u32,
    /// All copies were seen to have that size, and no box may create one with smaller sectors. Never set for 512
    /// bytes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact_blocks: bool,
    /// DRBD's `block-size` gives the device that size, so the disks may have smaller sectors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced_blocks: bool,
    /// DRBD's options, as the volume and its group have them. Some have to be the same at both ends of a
    /// link.
    #[serde(default, skip_serializing_if = "Options::is_none")]
    pub options: Options,
    /// Those that suited the disks and links of its first copies. They count where `options` says nothing.
    #[serde(default, skip_serializing_if = "Options::is_none")]
    pub tuned: Options,
    /// DRBD allows it two Primaries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub two_primaries: bool,
    /// The newest comparison of its copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
    /// The scheduled verification that is under way. Its result becomes `check`, differences as soon as they are found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pass: Option<VerifyPass>,
    /// The boxes whose copy [may lack blocks](crate::drbd::versions::UNFLUSHED_RESYNC), since it went down during a resync
    /// and was not verified afterwards.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unverified: BTreeSet<BoxName>,
    /// The key of the snapshot that its first copies are made of, while it is not born.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The next resync compares checksums, so that its target keeps sharing space with snapshots: after a preload, or if
    /// the copies of that snapshot differ. The `seed` box's is the source then. Cleared after that resync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checksum_resync: bool,
    /// The `seed` box has yet to make the [`Volume::filesystem`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unformatted: bool,
    /// It has a [service](Volume::wanted_service), whose clients must see neither errors nor long pauses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub served: bool,
    /// The move whose target is being filled outside of DRBD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preload: Option<Box<Preload>>,
}

/// It becomes a part of names of files and of LVs, so it has to be a name.
pub(super) fn resource<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let name = String::deserialize(from)?;
    if name == META_NAME { Ok(name) } else { VolumeName::new(name).map(String::from).map_err(Error::custom) }
}

/// It is written between quotes into files that DRBD's tools read.
pub(super) fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let digits = String::deserialize(from)?;
    let good = !digits.is_empty() && digits.len() <= 64 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    if good { Ok(digits) } else { Err(Error::custom("a secret must consist of 1 to 64 hexadecimal digits")) }
}

impl Assignment {
    /// The box that has yet to create the first copy or the file system. None: the volume is created.
    pub fn creator(&self) -> Option<&BoxName> {
        self.seed.as_ref().filter(|_| !self.born || self.unformatted)
    }

    /// A resource with one device and default settings that has neither legs nor data yet.
    pub fn new(id: VolumeId, resource: String, secret: String, minor: u32, port: u16, size: Size) -> Self {
        Self {
            id,
            resource,
            called: None,
            secret,
            minor,
            port,
            size,
            pins: BTreeMap::new(),
            more: BTreeMap::new(),
            peers: Peers::USUAL,
            born: false,
            fencing: Fencing::Off,
            asks_count: 0,
            seed: None,
            legs: BTreeMap::new(),
            gone: BTreeSet::new(),
            left_out: BTreeMap::new(),
            lives: 0,
            block_bytes: 0,
            exact_blocks: false,
            forced_blocks: false,
            options: Options::default(),
            tuned: Options::default(),
            two_primaries: false,
            check: None,
            from: None,
            checksum_resync: false,
            unformatted: false,
            served: false,
            preload: None,
            pass: None,
            unverified: BTreeSet::new(),
        }
    }

    /// The same with the leg that this order is to remove.
    pub fn with_copy_of(&self, order: &Removal) -> Self {
        let mut with = self.clone();
        with.gone.remove(&order.leg.node_id);
        with.legs.insert(order.on.clone(), order.leg.clone());
        with
    }

    /// The copies that were left out, unless a leg has that node id again.
    pub fn left_out(&self) -> impl Iterator<Item = (&BoxName, u8)> {
        self.left_out.iter().filter(|(_, id)| self.gone.contains(id)).map(|(on, id)| (on, *id))
    }

    /// DRBD 8.4: its files ask for fencing, or are to.
    pub fn asks(&self) -> bool {
        matches!(self.fencing, Fencing::Requested | Fencing::Voted)
    }

    /// Its files have the [guard](crate::drbd::guard), or are to.
    pub fn is_guarded(&self) -> bool {
        self.fencing == Fencing::Guarded
    }

    /// DRBD 8.4: the boxes vote about it.
    pub fn is_fenced(&self) -> bool {
        self.fencing == Fencing::Voted
    }

    /// The meta resource: other options, other rules.
    pub fn is_meta(&self) -> bool {
        self.id.as_str() == VolumeId::META
    }

    /// Its devices: number and size.
    pub fn devices(&self) -> impl Iterator<Item = (u16, Size)> {
        [(0, self.size)].into_iter().chain(self.more.iter().map(|(nr, size)| (*nr, *size)))
    }

    /// A device, or a further one, is smaller than it is to be; of one that is not seen nothing is said.
    pub fn is_larger_than(&self, device: &Device) -> bool {
        let is_small = |kib: u64, size: Size| kib.saturating_mul(1024) < size.bytes();
        self.devices().any(|(nr, size)| device.size_kib_of(nr).is_some_and(|kib| is_small(kib, size)))
    }

    /// A pin is below the size that its device is to have.
    pub fn is_growing(&self) -> bool {
        self.devices().any(|(nr, size)| self.pins.get(&nr).is_some_and(|pin| *pin < size))
    }

    /// They are to have at least the sizes that the volume asks for. Further ones are there from the
    /// beginning, or never. One that is made of a snapshot begins with the sizes of that.
    pub fn grow_to(&mut self, volume: &Volume) {
        if self.from.is_some() {
            return;
        }
        self.size = self.size.max(volume.size.unwrap_or_default());
        for (nr, size) in &mut self.more {
            *size = (*size).max(volume.more.get(nr).copied().flatten().unwrap_or_default());
        }
    }

    /// What the operator calls it.
    pub fn name(&self) -> &str {
        self.called.as_ref().map_or(self.resource.as_str(), VolumeName::as_str)
    }

    /// It is to be called so.
    pub fn rename(&mut self, name: &VolumeName) {
        self.called = (name.as_str() != self.resource).then(|| name.clone());
    }

    /// Of the meta resource: whoever DRBD lets become Primary leads. That takes a majority that can lose a
    /// box: DRBD 9's quorum, or with 8.4 the boxes' votes. Those of two boxes, while votes about it have not
    /// ended with the third, are none.
    pub fn elects(&self, members: &BTreeMap<BoxName, Member>, drbd: Option<DrbdVersion>) -> bool {
        match drbd {
            Some(drbd) if drbd.is_9() => self.legs.len() >= VOTERS_MIN,
            Some(_) => self.is_fenced() && cluster::is_majority_of_use(members),
            None => false,
        }
    }

    /// The size of its largest device.
    pub fn largest_device(&self) -> Size {
        self.more.values().copied().fold(self.size, Size::max)
    }

    /// The box whose copy is to go on alone, and is not known to do so yet.
    pub fn goes_on_with(&self) -> Option<&BoxName> {
        let (check, by) = self.to_check()?;
        matches!(check.what, Checking::Only(_)).then_some(by)
    }

    /// That copy is to be used even if it is Inconsistent.
    pub fn is_forced(&self) -> bool {
        self.to_check().is_some_and(|(check, _)| check.force)
    }

    /// The boxes with a replica, in order of name.
    pub fn replicas(&self) -> impl Iterator<Item = &BoxName> {
        self.legs.iter().filter(|(_, leg)| leg.pool.is_some()).map(|(name, _)| name)
    }
}

/// A leg that has to go: the order to take down and remove what one box has of it. Without such a record
/// nothing is ever removed. It stays until that box is known to have nothing left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The resource.
    pub id: VolumeId,
    /// Its DRBD name when it was removed.
    #[serde(deserialize_with = "resource")]
    pub resource: String,
    /// Its minor: not given to another resource before this record is gone.
    pub minor: u32,
    /// Its port, likewise.
    pub port: u16,
    /// The box.
    pub on: BoxName,
    /// The leg as it was.
    pub leg: Leg,
    /// Its LV stays: the volume is in the trash, and can be restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep: bool,
    /// Its LVs are not removed but given to this volume, as long as that is in the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub becomes: Option<VolumeId>,
    /// The node id in the copy's metadata, where `leg` has none any more. None: it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub had_node_id: Option<u8>,
    /// The copy was given up, changes pools in place or (8.4) moves, beside a single other one. It is not deleted
    /// before the new copy is placed and UpToDate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reserve: bool,
    /// The copy was replaced while its disk was lost, and has a thick snapshot, which needs its LV. That stays for as long as
    /// the snapshot does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_snapshot: bool,
}

/// A volume that was removed and can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// As it was.
    pub volume: Volume,
    /// The same, with the copies that were good.
    pub assignment: Assignment,
    /// When it was removed, in seconds since 1970: a part of its name in the trash.
    pub at_s: u64,
    /// For how long leaders have kept it since. Not reckoned from dates: a clock that jumps must not cost a
    /// volume.
    pub kept_s: u64,
    /// It is a copy that nobody saw as its volume was removed, restored or continued without it. Most likely it has
    /// nothing new, so nothing else has to go for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unseen: bool,
}

impl Removed {
    /// What it is called in the trash: `db@20260301T120000Z`.
    pub fn label(&self) -> String {
        format!("{}@{}", self.volume.name, utc(self.at_s).replace(['-', ':'], ""))
    }
}

impl Removal {
    /// The node id of a leg of which only its LV was found.
    pub const NO_NODE_ID: u8 = u8::MAX;

    /// It is a [`reserve`](Self::reserve), and the volume has no new copy yet.
    pub fn is_reserve_of(&self, a: &Assignment) -> bool {
        self.reserve && a.replicas().count() == 1
    }

    /// It is a [`reserve`](Self::reserve) that its box keeps beside a new copy in this other pool.
    pub fn is_reserve_beside(&self, pool: &PoolName) -> bool {
        self.reserve && !self.is_linked() && self.leg.pool.as_ref() != Some(pool)
    }

    /// The others need no link to it any more.
    pub fn unlinked(self) -> Self {
        let had_node_id = self.node_id_of_copy();
        Self { leg: Leg { node_id: Self::NO_NODE_ID, ..self.leg }, had_node_id, ..self }
    }

    /// The node id in the copy's metadata: DRBD attaches it under no other. None: it is not known.
    pub fn node_id_of_copy(&self) -> Option<u8> {
        self.is_linked().then_some(self.leg.node_id).or(self.had_node_id)
    }

    /// It is a replica that others of its resource still have a link with, until it is down in good order.
    pub fn is_linked(&self) -> bool {
        self.leg.pool.is_some() && self.leg.node_id != Self::NO_NODE_ID
    }
}

//! What is wanted: the operator's wishes and the leader's assignments, as one value with a revision.
//!
//! An [`Intent`] is a set of [`Record`]s under printable keys: what the store keeps, what boxes send each
//! other and what each keeps on its own disk are the same records. It changes only by [`Intent::apply`] of a
//! [`Txn`].

pub mod aliases;
mod cluster;
mod fencing;
mod group;
pub mod growth_history;
mod guest;
mod rank;
pub mod set;
mod snapshot;
mod staged;
mod tally;
pub mod transfer;
mod verify;
mod volume;
mod weight;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use serde::{Deserialize, Serialize};

use super::{
    backup,
    drbd::{
        DrbdVersion, minor_of,
        numbers::{Numbers, RECORDS_MAX},
        options::Options,
        versions::INHERITED_QUORUM,
    },
    level,
    service::Config,
    storage::{backing::Backing, lv},
    util::{hex, memo::Memo, shared::Shared},
    values::{
        names::{BoxName, GroupName, LabelName, PoolName, UnixGroup, VolumeId, VolumeName},
        size::Size,
    },
};

pub use cluster::{
    Cluster, DiskWish, Duty, Member, PAUSE_MAX_S, PAUSE_S, Pool, PoolKind, is_majority_of_use, moved,
};
pub use fencing::{FencedBy, Fencing};
pub use group::{Group, GroupChange};
pub use snapshot::{Copies, LiveClone, Rollback, Round, Snapshot, SnapshotState, Taken};
pub use staged::Staged;
pub use tally::Tally;
pub use verify::{Check, Checking, VerifyPass, VerifyRange};
pub use volume::{Assignment, Leg, Place, Removal, Removed, Volume};
pub use weight::Weight;

/// The blocks that its file system has: with these a copy can be on any disk.
pub const META_BLOCK_BYTES: u32 = 4096;
/// So many of the newest requests are known to be carried out.
pub const DONE_KEPT: u64 = 512;

/// A request that was carried out: one that is made again under the same seed, since its answer was lost, is
/// not carried out again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// The commit's revision, modulo [`DONE_KEPT`].
    pub slot: u16,
    /// The request's.
    pub seed: String,
}

impl Done {
    /// For the commit with this revision.
    pub fn new(revision: u64, seed: &str) -> Self {
        Self { slot: u16::try_from(revision % DONE_KEPT).unwrap_or_default(), seed: seed.to_owned() }
    }
}

/// Anything that is kept. `serde` names are the format of stores, exports and messages: they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(clippy::large_enum_variant)] // short-lived, or boxed by the maps
pub enum Record {
    /// One, under `cluster`.
    Cluster(Cluster),
    /// Under `member/BOX`.
    Member(Member),
    /// Under `pool/POOL`.
    Pool(Pool),
    /// Under `group/GROUP`.
    Group(Group),
    /// Under `disk/BOX/IDENT`.
    Disk(DiskWish),
    /// Under `volume/VOL`.
    Volume(Volume),
    /// Under `assignment/ID`.
    Assignment(Assignment),
    /// Under `leave/ID/BOX/GENERATION`, with `/kept` where the LV stays.
    #[serde(rename = "leave")]
    Removal(Removal),
    /// Under `trash/VOL@TIME`.
    Trash(Removed),
    /// Under `snapshot/ID/ROUND`.
    Snapshot(Snapshot),
    /// One, under `stamp`: written by every commit.
    Stamp(Stamp),
    /// Under `done/SLOT`.
    Done(Done),
    /// At most one, under `staged`.
    Staged(Staged),
}

/// Which commit this is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The leadership that made it: older ones are ignored.
    pub epoch: u64,
    /// Counts commits.
    pub revision: u64,
}

impl Record {
    /// The key it is kept under.
    pub fn key(&self) -> String {
        match self {
            Record::Cluster(_) => "cluster".to_owned(),
            Record::Member(m) => format!("member/{}", m.name),
            Record::Pool(p) => format!("pool/{}", p.name),
            Record::Group(g) => format!("group/{}", g.name),
            Record::Disk(d) => DiskWish::key(&d.on, &d.ident),
            Record::Volume(v) => format!("volume/{}", v.name),
            Record::Assignment(a) => format!("assignment/{}", a.id),
            // What a box says of one order says nothing of the other.
            Record::Removal(l) => {
                let kept = if l.keep { "/kept" } else { "" };
                format!("leave/{}/{}/{}{kept}", l.id, l.on, l.leg.life)
            }
            Record::Trash(r) => format!("trash/{}", r.label()),
            Record::Snapshot(s) => Snapshot::key(&s.of, &s.round),
            Record::Stamp(_) => "stamp".to_owned(),
            Record::Done(d) => format!("done/{}", d.slot),
            Record::Staged(_) => Staged::KEY.to_owned(),
        }
    }
}

/// One change of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(clippy::large_enum_variant)] // short-lived, a handful at a time
pub enum Change {
    /// Add or replace.
    Put(Record),
    /// Remove what is under this key.
    Delete(String),
}

impl Change {
    /// The key that it changes.
    pub fn key(&self) -> String {
        match self {
            Self::Put(record) => record.key(),
            Self::Delete(key) => key.clone(),
        }
    }

    /// Whether it is about which copies of the store there are.
    pub fn is_about_meta(&self) -> bool {
        matches!(self.key().split('/').collect::<Vec<_>>()[..], ["assignment" | "leave", VolumeId::META, ..])
    }
}

/// Changes that are committed together or not at all.
pub type Txn = Vec<Change>;

/// Everything that is wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Intent {
    /// Which commit this is.
    pub stamp: Stamp,
    /// None only before a box has joined.
    pub cluster: Option<Cluster>,
    /// It is the copy that people see: see [`aliases`](super::intent::aliases).
    pub is_shown: bool,
    /// The boxes.
    pub members: BTreeMap<BoxName, Member>,
    /// The pools.
    pub pools: BTreeMap<PoolName, Pool>,
    /// The groups.
    pub groups: BTreeMap<GroupName, Group>,
    /// What was said of disks, by key.
    pub disks: Shared<String, DiskWish>,
    /// The volumes.
    pub volumes: Shared<VolumeName, Volume>,
    /// What was decided for them; and for the meta resource.
    pub assignments: Shared<VolumeId, Assignment>,
    /// What has to go, by key.
    pub removals: Shared<String, Removal>,
    /// Removed volumes, by their names in the trash.
    pub trash: Shared<String, Removed>,
    /// Snapshots, by key.
    pub snapshots: Shared<String, Snapshot>,
    /// Those of them that are not ready: nearly all are, and need no look.
    pub unready: Shared<String, Snapshot>,
    /// Those that are [temporary](Snapshot::temporary).
    pub temporary: Shared<String, Snapshot>,
    /// The newest requests that were carried out: seeds by slot.
    pub done: Shared<u16, String>,
    /// The request whose writer may still add a line.
    pub staged: Option<Staged>,
    /// Of the assignments, as they were when it was asked last.
    pub tally: Memo<Tally>,
    /// Of the records, likewise.
    pub weight: Memo<Weight>,
}

impl Intent {
    /// The cluster's [level](crate::level): the lowest that is stored for a member. A box that is away keeps the one that it
    /// last reported, so only a downgrade lowers it.
    pub fn level(&self) -> u32 {
        self.least_upgraded().map_or(level::CURRENT, |(level, _)| level)
    }

    /// That level, and a box that has it. One that is stored with less than the previous release's can only return upgraded.
    pub fn least_upgraded(&self) -> Option<(u32, &BoxName)> {
        self.members
            .values()
            .map(|member| (member.level.unwrap_or(0).max(level::PREVIOUS), &member.name))
            .min()
    }

    /// Takes the changes of `txn` over, in order.
    pub fn apply(&mut self, txn: &[Change]) {
        for change in txn {
            match change {
                Change::Put(record) => self.put(record.clone()),
                Change::Delete(key) => self.delete(key),
            }
        }
    }

    fn put(&mut self, record: Record) {
        let is_by_key = matches!(record, Record::Disk(_) | Record::Removal(_) | Record::Snapshot(_));
        let key = if is_by_key { record.key() } else { String::new() };
        match record {
            Record::Cluster(c) => self.cluster = Some(c),
            Record::Member(m) => drop(self.members.insert(m.name.clone(), m)),
            Record::Pool(p) => drop(self.pools.insert(p.name.clone(), p)),
            Record::Group(g) => drop(self.groups.insert(g.name.clone(), g)),
            Record::Disk(d) => self.disks.insert(key, d),
            Record::Volume(v) => self.volumes.insert(v.name.clone(), v),
            Record::Assignment(a) => self.assignments.insert(a.id.clone(), a),
            Record::Removal(l) => self.removals.insert(key, l),
            Record::Trash(r) => self.trash.insert(r.label(), r),
            Record::Snapshot(s) => {
                self.unready.set(key.clone(), (s.state != SnapshotState::Ready).then(|| s.clone()));
                self.temporary.set(key.clone(), s.temporary.then(|| s.clone()));
                self.snapshots.insert(key, s);
            }
            Record::Stamp(s) => self.stamp = s,
            Record::Done(d) => self.done.insert(d.slot, d.seed),
            Record::Staged(s) => self.staged = Some(s),
        }
    }

    fn delete(&mut self, key: &str) {
        let (kind, rest) = key.split_once('/').unwrap_or((key, ""));
        match kind {
            "member" => drop(self.members.remove(rest)),
            "pool" => drop(self.pools.remove(rest)),
            "group" => drop(self.groups.remove(rest)),
            "disk" => self.disks.remove(key),
            "volume" => self.volumes.remove(rest),
            "assignment" => self.assignments.remove(rest),
            "leave" => self.removals.remove(key),
            "trash" => self.trash.remove(rest),
            "snapshot" => [&mut self.snapshots, &mut self.unready, &mut self.temporary]
                .into_iter()
                .for_each(|all| all.remove(key)),
            // Only where another box's copy of the store is taken over, which lacks that commit.
            "done" => rest.parse().iter().for_each(|slot| self.done.remove(slot)),
            Staged::KEY => self.staged = None,
            _ => {} // `cluster` and `stamp` are never removed
        }
    }

    /// All of it as records, in the order in which they can be applied.
    pub fn records(&self) -> Vec<Record> {
        let mut all = vec![Record::Stamp(self.stamp)];
        all.extend(self.cluster.iter().cloned().map(Record::Cluster));
        all.extend(self.members.values().cloned().map(Record::Member));
        all.extend(self.pools.values().cloned().map(Record::Pool));
        all.extend(self.groups.values().cloned().map(Record::Group));
        all.extend(self.disks.values().cloned().map(Record::Disk));
        all.extend(self.volumes.values().cloned().map(Record::Volume));
        all.extend(self.assignments.values().cloned().map(Record::Assignment));
        all.extend(self.removals.values().cloned().map(Record::Removal));
        all.extend(self.trash.values().cloned().map(Record::Trash));
        all.extend(self.snapshots.values().cloned().map(Record::Snapshot));
        all.extend(
            self.done.iter().map(|(slot, seed)| Record::Done(Done { slot: *slot, seed: seed.clone() })),
        );
        all.extend(self.staged.iter().cloned().map(Record::Staged));
        all
    }

    /// A transaction that makes all of it from nothing.
    pub fn whole(&self) -> Txn {
        self.records().into_iter().map(Change::Put).collect()
    }

    /// The intent that consists of these records.
    pub fn from_records(records: impl IntoIterator<Item = Record>) -> Self {
        let mut intent = Self::default();
        records.into_iter().for_each(|record| intent.put(record));
        intent
    }

    /// The secret of the token that is valid now, and those of tokens that are used up, by whom.
    pub fn join_secrets(&self) -> impl Iterator<Item = (&str, Option<&Member>)> {
        let valid = self.cluster.iter().map(|c| (c.join_secret.as_str(), None));
        valid.chain(self.members.values().filter_map(|m| Some((m.token.as_deref()?, Some(m)))))
    }

    /// What was decided for the meta resource.
    pub fn meta(&self) -> Option<&Assignment> {
        // Its id is the lowest that there is.
        self.assignments.values().next().filter(|a| a.is_meta())
    }

    /// The group of a volume, if it still exists.
    pub fn group_of(&self, volume: &Volume) -> Option<&Group> {
        self.groups.get(&volume.group)
    }

    /// How often the volume is verified. None: only on request.
    pub fn check_every_s(&self, volume: &Volume) -> Option<u64> {
        self.group_of(volume)?.check_every_s.filter(|every_s| *every_s > 0)
    }

    /// The Unix group that manages the volumes of this group: its own operators, or else the cluster's.
    pub fn operators_of(&self, group: &str) -> Option<&UnixGroup> {
        self.groups.get(group).and_then(|it| it.operators.as_ref()).or(self
            .cluster
            .as_ref()?
            .operators
            .as_ref())
    }

    /// How many replicas a volume is to have: its own wish, the boxes it names, or its group's
    /// default.
    pub fn replicas_of(&self, volume: &Volume) -> u8 {
        match (&volume.replicas, &volume.place) {
            (Some(n), _) => *n,
            (None, Place::Boxes(boxes)) => u8::try_from(boxes.len()).unwrap_or(u8::MAX),
            (None, Place::Auto) => self.group_of(volume).map_or(2, |g| g.replicas),
        }
    }

    /// The boxes that are to have a copy of a volume: those that it names, or those that have one.
    pub fn holders_of(&self, volume: &Volume) -> BTreeSet<BoxName> {
        let there = self.assignments.get(&volume.id).into_iter().flat_map(Assignment::replicas);
        let named = volume.named().filter(|boxes| boxes.len() == usize::from(self.replicas_of(volume)));
        named.cloned().unwrap_or_else(|| there.cloned().collect())
    }

    /// All boxes that have a part in a volume, or are to have one as its clients.
    pub fn boxes_of<'a>(&'a self, volume: &'a Volume) -> BTreeSet<&'a BoxName> {
        let legs = self.assignments.get(&volume.id).into_iter().flat_map(|a| a.legs.keys());
        legs.chain(&volume.clients).collect()
    }

    /// The assignment with the replicas that are to leave and are still linked: what the others' files have
    /// to say. A box that stays without its copy has let go of it before they say so.
    pub fn with_leaving<'a>(&self, a: &'a Assignment) -> Cow<'a, Assignment> {
        let mut all = Cow::Borrowed(a);
        for (_, removal) in self.removals_of(&a.id).filter(|(_, removal)| removal.is_linked()) {
            if a.legs.get(&removal.on).is_none_or(|leg| leg.pool.is_none()) {
                all.to_mut().legs.insert(removal.on.clone(), removal.leg.clone());
            }
        }
        all
    }

    /// What the file on this box has to say.
    pub fn seen_by<'a>(&self, me: &BoxName, a: &'a Assignment) -> Cow<'a, Assignment> {
        let mut all = self.with_leaving(a);
        if let Some(leg) = a.legs.get(me).filter(|leg| all.legs.get(me) != Some(*leg)) {
            all.to_mut().legs.insert(me.clone(), leg.clone());
        }
        all
    }

    /// This box has no copy, and is to have a quorum only beside a copy that has one. If it counted votes itself, any
    /// one of two copies would do: also one that has lost the tie, or was given up.
    pub fn inherits_quorum(&self, me: &BoxName, a: &Assignment, drbd: DrbdVersion) -> bool {
        let Some(leg) = a.legs.get(me).filter(|leg| leg.pool.is_none()) else { return false };
        // `adjust` sets the option before it detaches. And where no other box breaks a tie, this one's count does.
        let counts = leg.had_copy
            && (self.removals_of(&a.id).any(|(_, order)| &order.on == me)
                || !a.legs.values().any(|other| other.only_votes() && !other.had_copy));
        // Two boxes have no quorum, but a copy may still ask for one after another was left out.
        let has_quorum = self.with_leaving(a).legs.len() > 2 || a.left_out().next().is_some();
        drbd.has(&INHERITED_QUORUM) && !a.is_meta() && has_quorum && !counts
    }

    /// A checksum over whom links are made with under which keys: two boxes with the same one know the same
    /// keys.
    pub fn keys_crc(&self) -> u32 {
        let lines = self.members.values().map(|m| format!("{} {}\n", m.name, m.public_key));
        hex::crc(&lines.collect::<String>())
    }

    /// What has to go of one resource, by key.
    pub fn removals_of(&self, id: &VolumeId) -> impl Iterator<Item = (&String, &Removal)> {
        let any = !self.removals.is_empty();
        self.removals.under(if any { ["leave/", id.as_str(), "/"].concat() } else { String::new() })
    }

    /// The removal that still has to give this volume in the trash its LVs.
    pub fn removal_into(&self, id: &VolumeId) -> Option<&Removal> {
        self.removals.values().find(|removal| removal.becomes.as_ref() == Some(id))
    }

    /// The snapshots of a volume that people see, in no order.
    pub fn snapshots_of(&self, volume: &Volume) -> impl Iterator<Item = &Snapshot> + Clone + use<'_> {
        let any = !self.snapshots.is_empty();
        let start = if any { ["snapshot/", volume.first_id().as_str(), "/"].concat() } else { String::new() };
        self.snapshots.under(start).map(|(_, s)| s).filter(|s| s.state != SnapshotState::Removed)
    }

    /// The snapshots that the boxes are at.
    pub fn taking(&self) -> impl Iterator<Item = &Snapshot> + Clone {
        self.unready.values().filter(|snapshot| snapshot.state == SnapshotState::Taking)
    }

    /// The one with this name.
    pub fn snapshot(&self, volume: &Volume, name: &str) -> Option<&Snapshot> {
        self.snapshots_of(volume).find(|snapshot| snapshot.name.as_str() == name)
    }

    /// The snapshot that the first copies of a resource are still to be made of.
    pub fn source_of(&self, a: &Assignment) -> Option<&Snapshot> {
        self.snapshots.get(a.from.as_ref()?)
    }

    /// The volume that is still to be made of this snapshot of `of`, or needs it for a rollback.
    pub fn user_of<'a>(&'a self, of: &'a Volume, snapshot: &Snapshot) -> Option<&'a str> {
        if matches!(of.rollback.as_deref(), Some(Rollback::Waits { to, after }) if [to, after].contains(&&snapshot.round))
        {
            return Some(of.name.as_str());
        }
        self.clone_of(snapshot)
    }

    /// The volume that is still to be made of this snapshot.
    pub fn clone_of(&self, snapshot: &Snapshot) -> Option<&str> {
        let waits = |volume: &&Volume| {
            volume.live_clone.as_ref().is_some_and(|it| it.round == snapshot.round && it.failure.is_none())
        };
        let waiting = self.volumes.values().take_while(|_| snapshot.temporary).find(waits);
        let begun = || self.assignments.values().find(|a| self.source_of(a) == Some(snapshot));
        waiting.map(|volume| volume.name.as_str()).or_else(|| begun().map(Assignment::name))
    }

    /// The volume that has this [`Volume::first_id`].
    pub fn volume_with(&self, first_id: &VolumeId) -> Option<&Volume> {
        self.volumes.values().find(|volume| volume.first_id() == first_id)
    }

    /// It has no copies, and is not to get any.
    pub fn is_undeployed(&self, volume: &Volume) -> bool {
        volume.undeployed && !self.assignments.contains_key(&volume.id)
    }

    /// It has copies, or is to get some.
    pub fn is_deployed(&self, volume: &Volume) -> bool {
        volume.size.is_some() && !self.is_undeployed(volume)
    }

    /// It is a pool of kind `thin`.
    pub fn is_thin(&self, pool: &PoolName) -> bool {
        self.pools.get(pool).is_some_and(|pool| pool.kind.is_thin())
    }

    /// The existing storage that a pool is to live in on a box.
    pub fn backing(&self, on: &BoxName, pool: &PoolName) -> Option<&Backing> {
        self.members.get(on)?.uses.get(pool)
    }

    /// The boxes that are to stay.
    pub fn staying(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !member.leaving)
    }

    /// The pool a volume is to lie in: its own wish or its group's default.
    pub fn pool_of(&self, volume: &Volume) -> Option<PoolName> {
        volume.pool.clone().or_else(|| self.group_of(volume).map(|g| g.pool.clone()))
    }

    /// The label whose values a volume's copies are spread over: its own wish or its group's default.
    pub fn spread_of<'a>(&'a self, volume: &'a Volume) -> Option<&'a LabelName> {
        volume.spread.as_ref().or_else(|| Some(&self.group_of(volume)?.spread))?.label()
    }

    /// LVM's name for a pool's volume groups, which a rename leaves as it was.
    pub fn vg_name(&self, pool: &PoolName) -> String {
        let first = self.pools.get(pool).and_then(|pool| pool.alias.as_ref()).filter(|_| self.is_shown);
        lv::vg_name(first.unwrap_or(pool))
    }

    /// The value that a label has on a box.
    pub fn label(&self, on: &BoxName, label: &LabelName) -> Option<&LabelName> {
        self.members.get(on)?.labels.get(label)
    }

    /// A checksum of the options, labels and properties of the cluster, its groups and its boxes. It does not depend on
    /// the names of boxes and pools, which differ in a view.
    pub fn settings_fingerprint(&self) -> u32 {
        use serde_json::to_string;
        let groups = self.groups.values().map(|it| to_string(&(&it.name, &it.options, &it.properties)));
        let members = self.members.values().map(|it| to_string(&(it.address, &it.labels, &it.properties)));
        let all = groups.chain(members).chain(self.cluster.iter().map(|it| to_string(&it.properties)));
        all.flatten().map(|text| hex::crc(&text)).fold(0, u32::wrapping_add)
    }

    /// The plan by which a volume is backed up, if it has data worth keeping.
    pub fn backup_of(&self, volume: &Volume) -> Option<&backup::Plan> {
        let plan = self.group_of(volume)?.backup.as_deref();
        plan.filter(|_| self.is_deployed(volume) && !backup::is_temporary(volume.name.as_str()))
    }

    /// Nobody has said whether the group's volumes are to be backed up. One with secrets has had a target, standbys are
    /// backups themselves, and a box of the previous release would forget a `none`.
    pub fn lacks_backup_choice(&self, group: &Group) -> bool {
        let has_chosen = group.backup.is_some() || group.declines_backup || !group.backup_secrets.is_empty();
        !has_chosen && group.name.as_str() != backup::STANDBY_GROUP && self.level() >= level::CURRENT
    }

    /// DRBD's options of a volume: its own go over its group's.
    pub fn options_of(&self, volume: &Volume) -> Options {
        self.group_of(volume).map_or_else(|| volume.options.clone(), |g| volume.options.over(&g.options))
    }

    /// What the boxes need to run a resource's service, also while that is stopped.
    pub fn service_config(&self, a: &Assignment) -> Option<Config> {
        let volume = self.volume_of(a)?;
        let service = volume.service.as_ref()?;
        let peers = a.replicas().filter(|_| service.is_guest());
        Some(Config {
            spec: service.spec.clone(),
            peers: peers.filter_map(|on| Some((on.clone(), self.members.get(on)?.address))).collect(),
            chap: volume.chap.as_deref().cloned(),
            resource: a.resource.clone(),
            id: volume.first_id().clone(),
            minors: a.devices().map(|(nr, _)| (nr, minor_of(a.minor, nr))).collect(),
            is_candidate: false,
        })
    }

    /// The volume that an assignment is for. The id decides; a resource got its volume's name when it was
    /// made.
    pub fn volume_of(&self, a: &Assignment) -> Option<&Volume> {
        let named = self.volumes.get(a.name()).filter(|v| v.id == a.id);
        named.or_else(|| self.volumes.values().find(|v| v.id == a.id))
    }

    /// What was decided for the resource that DRBD knows by this name.
    pub fn assignment_of(&self, resource: &str) -> Option<&Assignment> {
        let is_it = |a: &&Assignment| a.resource == resource;
        let named = match self.volumes.get(resource) {
            Some(volume) => self.assignments.get(&volume.id),
            None => self.meta(),
        };
        named.filter(is_it).or_else(|| self.tallied(|tally| self.assignments.get(tally.named(resource)?)))
    }

    /// In how many resources a box has a part.
    pub fn legs_on(&self, on: &BoxName) -> usize {
        self.tallied(|tally| tally.legs_on(on))
    }

    /// The memory that DRBD takes for the bitmaps of all copies on a box.
    pub fn bitmaps_on(&self, on: &BoxName, drbd: DrbdVersion) -> Size {
        Size(self.tallied(|tally| tally.bitmaps_on(on, drbd.is_9())))
    }

    /// The numbers that no assignment has, lowest first. Removals and the trash may have them.
    pub fn unassigned_numbers(&self) -> impl Iterator<Item = Numbers> {
        let free_from = |place| Some(self.tallied(|tally| tally.free_from(place)));
        std::iter::successors(free_from(0), move |place| free_from(place + 1)).map_while(Numbers::at)
    }

    /// Why nothing further is made, and what to do about it; None: the cluster's store has room.
    pub fn why_full(&self) -> Option<String> {
        (self.weight() >= RECORDS_MAX).then(|| {
            format!(
                "the cluster's store has reached its limit of {RECORDS_MAX}, and accepts no new volume, \
                 client or snapshot, and no further groups or settings; rmdir a snapshot, a group, or a \
                 volume in trash"
            )
        })
    }

    /// All records, which count towards [`RECORDS_MAX`].
    pub fn weight(&self) -> Size {
        Size(self.weight.with(|weight| weight.of(self)) as u64)
    }

    fn tallied<R>(&self, ask: impl FnOnce(&Tally) -> R) -> R {
        self.tally.with(|tally| ask(tally.follow(&self.assignments)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drbd::numbers::META_NAME;

    fn pool(name: &str) -> Record {
        Record::Pool(Pool::new(PoolName::new(name).unwrap()))
    }

    #[test]
    fn records_make_the_same_intent_again() {
        let mut intent = Intent::default();
        intent.apply(&[
            Change::Put(Record::Stamp(Stamp { epoch: 3, revision: 9 })),
            Change::Put(pool("main")),
            Change::Put(pool("ssd")),
            Change::Delete("pool/ssd".to_owned()),
            Change::Delete("pool/none".to_owned()),
            Change::Delete("nonsense".to_owned()),
        ]);
        assert_eq!(intent.pools.len(), 1);
        assert_eq!(Intent::from_records(intent.records()), intent);
    }

    /// Found by tests/fuzz: a member could have files written elsewhere than in /etc/drbd.d.
    #[test]
    fn a_resource_is_named_by_a_name_and_a_secret_is_digits() {
        let assignment = |resource: &str, secret: &str| {
            let text = format!(
                r#"{{"id":"0000000000000001","resource":{resource:?},"secret":{secret:?},"minor":1000,"port":7000,
                     "size":1,"born":true,"seed":null,"legs":{{}}}}"#
            );
            serde_json::from_str::<Assignment>(&text).is_ok()
        };
        // Its assignment gets the volume's secret.
        let volume = |secret: &str| {
            let text = format!(
                r#"{{"name":"db","id":"0000000000000001","secret":{secret:?},"size":null,"replicas":null,
                     "pool":null,"group":"default"}}"#
            );
            serde_json::from_str::<Volume>(&text).is_ok()
        };
        assert!(assignment("db", "00ff") && assignment(META_NAME, "00ff") && volume("00ff"));
        for bad in ["../../x", "a b", "", "db\"", "..", "00ff\";\n} handlers {"] {
            assert!(!assignment(bad, "00ff") && !assignment("db", bad) && !volume(bad), "{bad}");
        }
    }

    #[test]
    fn a_record_reads_back_from_its_text_and_skips_unknown_fields() {
        let text = serde_json::to_string(&pool("main")).unwrap();
        assert_eq!(text, r#"{"pool":{"name":"main","kind":"lvm"}}"#);
        let newer = r#"{"pool":{"name":"main","kind":"lvm","later":[1]}}"#;
        assert_eq!(serde_json::from_str::<Record>(newer).unwrap(), pool("main"));
    }

    #[test]
    fn a_disk_that_an_older_version_handed_over_is_in_its_pool() {
        let old = r#"{"disk":{"on":"box1","ident":"S1","name":"sdb","pool":"main"}}"#;
        let Ok(Record::Disk(wish)) = serde_json::from_str(old) else { panic!("it reads") };
        assert_eq!((wish.pool, &wish.wipe), (Some(PoolName::new("main").unwrap()), &None));
    }
}

//! One model box: its power, its disks, what its system disk holds, and the daemon while it runs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_core::node::{Node, Outbox};
use holdfast_model::{
    drbd::{Resource, res_file, vote::Vote},
    intent::{Change, Intent, Record, Round, Txn},
    level,
    report::{
        Source,
        hold::{Held, Pause, WrittenResources},
        missed_writes::MissedWrites,
        mounts::Mounts,
        vouch::Vouches,
    },
    service::Unit,
    step::transfer::Permit,
    util::{hex, memo::Memo, shared::Shared},
    values::names::{BoxName, VolumeId},
};

use self::res_file::{ConfFile, ResFile};
use super::storage::Storage;

/// Records by key.
pub type Records = Shared<String, Record>;

/// What is done to the next step that a box takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepFault {
    /// It fails and nothing was done.
    Before,
    /// It is done, and said to have failed.
    After,
    /// Its command never ends, and cannot be killed.
    Wedged,
}

/// What happens to the services on a box.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceFault {
    /// A package is missing.
    Lacks,
    /// Their units fail.
    Fails,
    /// Their mounts stay busy.
    Hangs,
    /// systemd stops them, as at a shutdown.
    Stops,
}

impl ServiceFault {
    /// Each with its word in a command.
    pub const ALL: [(Self, &str); 4] =
        [(Self::Lacks, "lacks"), (Self::Fails, "fails"), (Self::Hangs, "hangs"), (Self::Stops, "stops")];
}

/// A source that can be made invisible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Eye {
    /// LVM.
    Vgs,
    /// udev and the probes.
    Disks,
    /// The .res files.
    Conf,
    /// DRBD's events.
    Drbd,
}

/// What an event of DRBD says.
pub struct DrbdEvent {
    /// When the daemon hears of it.
    pub due_ms: u64,
    /// What it is about.
    pub resource: String,
    /// What was so when it was sent.
    pub state: Option<Resource>,
}

/// What `holdfast hold` does on a box.
#[derive(Clone, Debug)]
pub(super) struct Holding {
    pub held: Vec<Held>,
    pub since_ms: u64,
    pub until_ms: u64,
    pub written: WrittenResources,
}

impl Holding {
    /// Applications wait for it.
    pub fn pauses(&self) -> bool {
        self.held.iter().any(|one| one.pause != Pause::None)
    }
}

/// The holds of one box.
#[derive(Debug, Default)]
pub struct Holds {
    pub(super) on: BTreeMap<Round, Holding>,
    /// Of the holds that have ended, until the daemon has asked.
    pub(super) written: BTreeMap<Round, WrittenResources>,
    /// By resource: when its newest request ends.
    pub(super) in_flight_until_ms: BTreeMap<String, u64>,
}

impl Holds {
    /// The daemon has ended.
    pub(super) fn end_all(&mut self) {
        self.on.clear();
        self.written.clear();
    }
}

/// A box.
pub struct Machine {
    /// Its name.
    pub name: BoxName,
    /// It has power.
    pub on: bool,
    /// So many seconds its clock is ahead of the world's.
    pub clock_s: i64,
    /// Its disks may hold LVs of volumes that were removed while it was no member, or while the disks were
    /// said to be gone for good.
    pub has_past: bool,
    /// When a disk last came or went, and what a slow box takes longer to see that.
    pub disks_seen_ms: u64,
    /// The system disk: the public keys of its pairs, the oldest first.
    pub keys: Vec<String>,
    /// All that this machine ever made, as who it is now: one of them is its member's.
    pub made_keys: Vec<String>,
    /// Counts the keys that boxes of this name made.
    pub keys_made: u64,
    /// Its disks.
    pub storage: Storage,
    /// The system disk: .res files by resource.
    pub conf: BTreeMap<String, String>,
    /// The text that each file had at the last look, and what was read of it.
    seen_conf: Memo<BTreeMap<String, (String, ConfFile)>>,
    /// To which texts (their checksums) the kernel was adjusted since the box has power.
    pub adjusted: BTreeMap<String, u32>,
    /// The resources whose quorum was made strict since then.
    pub strict: BTreeSet<String>,
    /// See [`ConfFile::fenced`].
    pub fenced: BTreeMap<String, u32>,
    /// The system disk: the box's store; None before init or join.
    pub saved: Option<Records>,
    /// The system disk: what it has granted and asked for.
    pub votes: BTreeMap<VolumeId, Vote>,
    /// And of who went on without its copies.
    pub missed_writes: BTreeMap<VolumeId, MissedWrites>,
    /// The resources whose lost copies may be the newest, as its store has it.
    pub alone: BTreeSet<String>,
    /// The file of `event_loop::vouches`.
    pub vouches: Vouches,
    /// Its versions that are not on disk yet.
    pub unsaved_vouches: VecDeque<Vouches>,
    /// The system disk: this box founds the cluster and has not done so yet.
    pub founding: bool,
    /// Written to the box's store and not yet durable.
    pub unsaved: VecDeque<Unsaved>,
    /// When the last of the commands that were begun ends: a new daemon waits for those of the dead one.
    pub busy_until_ms: u64,
    /// When the cluster's store gives the last of the answers that are on their way.
    pub answers_ms: u64,
    /// The daemon, while it runs.
    pub mind: Option<Mind>,
    /// Counts the daemon's lives: what belongs to an older one is dropped.
    pub life: u64,
    /// The I/O that it holds for snapshots, or has held.
    pub holds: Holds,
    /// Resources that somebody has open for reading only.
    pub readers: Vec<String>,
    /// The meta resource is mounted here: it stays so when the daemon dies.
    pub mounted: bool,
    /// It was unmounted, and its I/O is not over.
    pub lingers: bool,
    /// These disks give zeroes where holes are punched.
    pub zeroes: bool,
    /// The level that its daemon reports from its next start on.
    pub level: u32,
    /// Done to the next step.
    pub fault: Option<StepFault>,
    /// Sources that cannot be looked at now.
    pub blind: BTreeSet<Eye>,
    /// Looks are told so much later than they were made.
    pub stale_ms: u64,
    /// Its /etc/fstab, and file systems that have stopped.
    pub mounts: Mounts,
    /// Its services by DRBD resource, until the next boot.
    pub units: BTreeMap<String, Unit>,
    /// Those of them that are guests.
    pub guests: BTreeMap<String, Guest>,
    /// Done to them.
    pub service_fault: Option<ServiceFault>,
}

/// One write to the box's store.
#[derive(Debug)]
pub enum Unsaved {
    /// Everything, or on top of what is there.
    Change { whole: bool, txn: Txn },
    /// A vote, or that it is forgotten.
    Vote { seq: u64, id: VolumeId, vote: Option<Vote> },
    /// Who went on without a copy, or that it is forgotten.
    MissedWrites { id: VolumeId, missed_writes: Option<MissedWrites> },
    /// Whether a lost copy may be the newest.
    Alone { resource: String, alone: bool },
    /// The cluster is founded.
    Founded,
    /// These are its pairs now.
    Keys(Vec<String>),
}

impl Unsaved {
    /// It may change [`Machine::kept`].
    pub fn has_keys(&self) -> bool {
        let of_member =
            |change: &Change| matches!(change, Change::Put(Record::Member(_)) | Change::Delete(_));
        match self {
            Self::Change { whole, txn } => *whole || txn.iter().any(of_member),
            Self::Keys(_) => true,
            Self::Vote { .. } | Self::MissedWrites { .. } | Self::Alone { .. } | Self::Founded => false,
        }
    }
}

/// The daemon of a box.
pub struct Mind {
    /// What decides.
    pub node: Node,
    /// What it has sent.
    pub outbox: Outbox,
    /// Lanes with a job under way.
    pub jobs: BTreeSet<String>,
    /// The transfers that may run.
    pub permits: BTreeSet<Permit>,
    /// Sources that are being looked at; true: and once more after that.
    pub looking: BTreeMap<Source, bool>,
    /// The newest request to look at it.
    pub asked: BTreeMap<Source, u64>,
    /// DRBD's events on their way, in order.
    pub drbd_events: VecDeque<DrbdEvent>,
    /// When it wants to be woken.
    pub wake_ms: u64,
    /// The store on the meta resource.
    pub store: MetaStore,
    /// It was asked to end, and does until then.
    pub ends_ms: Option<u64>,
    /// Whom it knows as members, by name, with their keys.
    pub members: BTreeMap<BoxName, String>,
    /// The public keys of its pairs, the oldest first, also those that are not on its disk yet.
    pub keys: Vec<String>,
    /// What it was told last of what is on its disk: its pairs, and the checksum over the members' keys.
    pub kept: (Vec<String>, u32),
}

/// The leader's store.
#[derive(Debug, Default)]
pub enum MetaStore {
    /// Not open.
    #[default]
    Closed,
    /// Being opened: an answer will come.
    Opening,
    /// Open.
    Open {
        /// What was committed and synced.
        records: Records,
        /// Commits that wait, in order.
        queue: VecDeque<(u64, Txn)>,
        /// The commits that are on their way to the device in one write.
        batch: VecDeque<(u64, Txn)>,
        /// A write is on its way, or about to be.
        writing: bool,
        /// An error came: nothing is taken any more.
        dead: bool,
    },
}

impl Machine {
    /// A box with power and an empty system disk.
    pub fn new(name: BoxName, zeroes: bool) -> Self {
        let mut machine = Self {
            name,
            on: true,
            clock_s: 0,
            has_past: false,
            disks_seen_ms: 0,
            keys: Vec::new(),
            made_keys: Vec::new(),
            keys_made: 0,
            storage: Storage::default(),
            conf: BTreeMap::new(),
            seen_conf: Memo::default(),
            adjusted: BTreeMap::new(),
            strict: BTreeSet::new(),
            fenced: BTreeMap::new(),
            saved: None,
            votes: BTreeMap::new(),
            missed_writes: BTreeMap::new(),
            alone: BTreeSet::new(),
            vouches: Vouches::new(),
            unsaved_vouches: VecDeque::new(),
            founding: false,
            unsaved: VecDeque::new(),
            busy_until_ms: 0,
            answers_ms: 0,
            mind: None,
            life: 0,
            holds: Holds::default(),
            readers: Vec::new(),
            mounted: false,
            lingers: false,
            zeroes,
            level: level::CURRENT,
            fault: None,
            blind: BTreeSet::new(),
            stale_ms: 0,
            mounts: Mounts::default(),
            units: BTreeMap::new(),
            guests: BTreeMap::new(),
            service_fault: None,
        };
        machine.be_new();
        machine
    }

    /// The node, while the daemon runs.
    pub fn node(&self) -> Option<&Node> {
        self.mind.as_ref().map(|mind| &mind.node)
    }

    /// By its own store it is the one to lead, where nobody takes over.
    pub fn named_leader(&self) -> bool {
        let record = self.saved.as_ref().and_then(|saved| saved.get("cluster"));
        matches!(record, Some(Record::Cluster(cluster)) if cluster.leader == self.name)
    }

    /// Somebody else made a .res file of that name.
    pub fn has_foreign_conf(&self, resource: &str) -> bool {
        self.conf.get(resource).is_some_and(|text| !ResFile(text).is_ours())
    }

    /// Its own .res files. Like the daemon, it parses only those that have changed.
    pub fn look_conf(&self) -> BTreeMap<String, ConfFile> {
        self.seen_conf.with(|seen| {
            let file = |(name, text): (&String, &String)| {
                let cached = seen.get(name).filter(|(old, _)| old == text).map(|(_, file)| *file);
                let file = cached.unwrap_or_else(|| ConfFile::of(text, false));
                if cached.is_none() {
                    seen.insert(name.clone(), (text.clone(), file));
                }
                let adjusted = self.adjusted.get(name) == Some(&file.crc);
                let fenced = self.fenced.get(name).copied().unwrap_or(0);
                (name.clone(), ConfFile { adjusted, strict: self.strict.contains(name), fenced, ..file })
            };
            self.conf.iter().filter(|(_, text)| ResFile(text).is_ours()).map(file).collect()
        })
    }

    /// Another pair: the public key.
    pub fn make_key(&mut self) -> String {
        let key = format!("{:032x}{}", self.keys_made, hex::crc(self.name.as_str()).to_string().repeat(32));
        let key: String = key.chars().take(64).collect();
        self.keys_made += 1;
        self.made_keys.push(key.clone());
        key
    }

    /// As who it is from now on: nobody knows it.
    pub fn be_new(&mut self) {
        self.made_keys.clear();
        self.keys = vec![self.make_key()];
    }

    /// The keys that its disk holds: of its own pairs, and of the members.
    pub fn kept(&self) -> (Vec<String>, u32) {
        let records = self.saved.iter().flat_map(|saved| saved.under("member/"));
        let members = records.map(|(_, record)| record.clone());
        (self.keys.clone(), Intent::from_records(members).keys_crc())
    }

    /// The oldest write to the box's store is durable now; the number of the vote, if it is one.
    pub fn save_one(&mut self) -> Option<u64> {
        let saved = self.saved.as_mut()?;
        match self.unsaved.pop_front()? {
            Unsaved::Founded => self.founding = false,
            Unsaved::Keys(keys) => self.keys = keys,
            Unsaved::Change { whole, txn } => apply(saved, whole, &txn),
            Unsaved::MissedWrites { id, missed_writes: Some(missed_writes) } => {
                drop(self.missed_writes.insert(id, missed_writes))
            }
            Unsaved::MissedWrites { id, missed_writes: None } => drop(self.missed_writes.remove(&id)),
            Unsaved::Alone { resource, alone: true } => drop(self.alone.insert(resource)),
            Unsaved::Alone { resource, alone: false } => drop(self.alone.remove(&resource)),
            Unsaved::Vote { seq, id, vote } => {
                match vote {
                    Some(vote) => drop(self.votes.insert(id, vote)),
                    None => drop(self.votes.remove(&id)),
                }
                return Some(seq);
            }
        }
        None
    }
}

/// Takes a transaction over into records.
pub fn apply(records: &mut Records, whole: bool, txn: &[Change]) {
    if whole {
        records.clear();
    }
    for change in txn {
        match change {
            Change::Put(record) => records.insert(record.key(), record.clone()),
            Change::Delete(key) => records.remove(key),
        }
    }
}

/// One box's domain.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guest {
    /// The guest runs on this box.
    pub is_here: bool,
    /// It has run here, and has migrated away.
    pub(super) has_left: bool,
    /// When a source began to copy, or a target was last one of two Primaries.
    pub(super) since_ms: Option<u64>,
}

impl Guest {
    /// Its memory is being copied from this box.
    pub(super) fn is_copied(&self) -> bool {
        self.is_here && self.since_ms.is_some()
    }
}

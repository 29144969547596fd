//! The invariants (docs/architecture.md), checked on the model after what happens.
//!
//! What is checked is the world, not what a daemon believes: what lies on disks, what the kernels do, what
//! was answered. The first that breaks ends the run.

#![allow(clippy::wildcard_enum_match_arm)] // most records and steps do not concern a check

mod advice;
mod frozen;
mod records;
mod snapshots;
mod steps;
mod wishes;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{ConnectionState, Peer, Resource, Role, res_file},
    intent::{Assignment, Intent, Record, Stamp, Volume},
    values::names::{BoxName, DiskIdent, VolumeId},
    wish::Wish,
};

use super::{
    drbd::{BackingId, BoxId, Version},
    machine::{Machine, Records},
    storage::LogicalVolume,
    world::World,
};
use wishes::Asked;

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// Its number in docs/architecture.md.
    pub invariant: u8,
    /// What was seen.
    pub text: String,
}

/// What was seen so far.
#[derive(Default)]
pub struct Checker {
    /// The first invariant that broke.
    pub broken: Option<Broken>,
    /// Nothing is checked any more.
    pub off: bool,
    /// The content of the meta resource's newest durable commit.
    pub head: Version,
    /// The newest commit that a daemon has known to be durable. Nobody was told of a later one.
    told: Stamp,
    /// Leaders whose store lacks commits that a daemon knows: they take them over.
    behind: BTreeSet<BoxId>,
    /// The box that last opened the store by an operator's order.
    ordered: Option<BoxId>,
    /// That order gave up commits, or a store that was not gone: what `holdfast takeover` warns of. There is
    /// no one order of commits any more, so invariants 3 and 4 are void. Those about volumes still hold.
    pub forked: bool,
    /// The ids of volumes that some leader has removed.
    removed: BTreeSet<String>,
    /// 8.4: resources whose disk was pulled, or gave an error, below their Primary. No kernel asks for votes
    /// then, so if the daemons are away, too, they may end in a split brain, which an operator has to decide.
    pub pulled: BTreeSet<String>,
    /// The run has ended so.
    pub split: bool,
    /// In the end it took an order that `health` asked for: a takeover, or `only BOX`.
    pub helped: bool,
    /// Boxes of which a disk was pulled or broke: it is there again in the end.
    pub may_return: BTreeSet<BoxId>,
    /// Boxes of which a disk gave errors.
    pub weakened: BTreeSet<BoxId>,
    /// The newest durable wishes and assignments.
    pub durable: Records,
    /// The newest write to each volume that its writer was told of.
    pub written: BTreeMap<VolumeId, Version>,
    /// What a snapshot has to hold at least, and what a volume that is made of one begins with: by their keys.
    due: BTreeMap<String, Version>,
    /// What each copy of its snapshot has, by the key of an assignment that is made of one.
    sources: BTreeMap<String, BTreeSet<Version>>,
    /// The acknowledged writes in their order, since the oldest snapshot that is being taken was requested.
    order: Vec<(VolumeId, Version)>,
    /// Counts the snapshots that became ready.
    pub snapshots: u64,
    /// Counts the starts of guests that were no migration.
    pub boots: u64,
    /// When somebody last ordered to wipe a disk: for what was on it then.
    pub wipes: BTreeMap<DiskIdent, u64>,
    /// Volumes whose data was lost with a disk.
    pub excused: BTreeSet<VolumeId>,
    /// Copies that were lost with a disk.
    pub wiped: BTreeSet<(VolumeId, BoxName)>,
    /// Copies that `only BOX` gave up.
    pub given_up: BTreeSet<(VolumeId, BoxId)>,
    /// Copies that go to the trash as volumes of their own, and the ids of these.
    dropped: BTreeMap<(VolumeId, BoxId), VolumeId>,
    /// What each leader decides from: with what is not durable yet.
    tips: BTreeMap<BoxId, Records>,
    /// All that were, in order.
    history: Vec<(Stamp, Records)>,
    asked: BTreeMap<u64, Asked>,
    /// Their keys, by their seeds.
    tickets: BTreeMap<String, u64>,
    epochs: BTreeMap<u64, (BoxId, u64)>,
    looked_ms: u64,
    /// When a box last reached too few others to be granted a resource (8.4).
    alone_ms: BTreeMap<(BoxId, String), u64>,
    /// Orders for a box to remove its copy that a leader gave while it did not hear that box.
    pub unheard: BTreeSet<String>,
    /// When a leader last took such an order back, by its key: the box may be carrying it out.
    recalled: BTreeMap<String, (u64, Record)>,
    /// A box got another address: then links are made anew, and DRBD 9 outdates a Secondary for that moment.
    moved: bool,
}

impl Checker {
    /// Every state of the cluster store that it remembers.
    pub(super) fn all_records(&mut self) -> impl Iterator<Item = &mut Records> {
        let history = self.history.iter_mut().map(|(_, records)| records);
        history.chain(self.tips.values_mut()).chain([&mut self.durable])
    }

    /// An invariant does not hold; only the first counts.
    pub fn fail(&mut self, invariant: u8, text: String) {
        let void = self.off || self.forked && matches!(invariant, 3 | 4);
        if self.broken.is_none() && !void {
            self.broken = Some(Broken { invariant, text });
        }
    }

    /// An operator removed the volume on one side of a fork. The other side may have its record, without data.
    pub fn is_disputed(&self, id: &VolumeId) -> bool {
        self.forked && self.was_removed(id)
    }

    /// Some leader has removed the volume. It may have been restored since.
    pub fn was_removed(&self, id: &VolumeId) -> bool {
        self.removed.contains(id.as_str())
    }

    /// What was acknowledged is lost with all stores; what volumes hold is not.
    pub fn stores_are_lost(&mut self) {
        self.durable.clear();
        self.tips.clear();
        self.history.clear();
        self.asked.clear();
    }

    /// Some leader names this box, also in a commit that is not durable yet.
    pub fn is_named(&self, name: &BoxName) -> bool {
        let all = self.tips.values().chain([&self.durable]);
        all.into_iter()
            .any(|records| matches!(records.get("cluster"), Some(Record::Cluster(c)) if &c.leader == name))
    }

    /// A leader begins with this.
    pub fn begins(&mut self, at: BoxId, records: &Records) {
        self.tips.insert(at, records.clone());
    }
}

fn stamp_of(records: &Records) -> Stamp {
    match records.get("stamp") {
        Some(Record::Stamp(stamp)) => *stamp,
        _ => Stamp::default(),
    }
}

fn volumes(records: &Records) -> impl Iterator<Item = &Volume> {
    records.under("volume/").filter_map(|(_, r)| if let Record::Volume(v) = r { Some(v) } else { None })
}

/// The assignments among records.
pub(super) fn assignments(records: &Records) -> impl Iterator<Item = &Assignment> {
    records
        .under("assignment/")
        .filter_map(|(_, r)| if let Record::Assignment(a) = r { Some(a) } else { None })
}

fn assignment<'r>(records: &'r Records, id: &VolumeId) -> Option<&'r Assignment> {
    let found = records.get(&["assignment/", id.as_str()].concat())?;
    if let Record::Assignment(a) = found { Some(a) } else { None }
}

fn volume_called<'r>(records: &'r Records, name: &str) -> Option<&'r Volume> {
    if let Record::Volume(v) = records.get(&["volume/", name].concat())? { Some(v) } else { None }
}

/// The volume with this id. It is searched for only where it has another name than one expects.
fn volume<'r>(records: &'r Records, id: &VolumeId, likely: &str) -> Option<&'r Volume> {
    let is_it = |v: &&Volume| &v.id == id;
    volume_called(records, likely).filter(is_it).or_else(|| volumes(records).find(is_it))
}

/// The assignment that DRBD knows by this name, likewise.
fn resource<'r>(records: &'r Records, name: &str) -> Option<&'r Assignment> {
    let is_it = |a: &&Assignment| a.resource == name;
    let likely = volume_called(records, name).and_then(|v| assignment(records, &v.id));
    likely.filter(is_it).or_else(|| assignments(records).find(is_it))
}

/// The assignments of removed volumes that can be restored.
pub(super) fn kept(records: &Records) -> impl Iterator<Item = &Assignment> {
    records
        .under("trash/")
        .filter_map(|(_, r)| if let Record::Trash(r) = r { Some(&r.assignment) } else { None })
}

/// It knows what it has granted, and may grant it.
pub(super) fn knows_votes(machine: &Machine, id: &VolumeId) -> bool {
    machine.votes.get(id).is_some_and(|vote| vote.known)
}

impl World {
    /// All LVs that are replicas of a volume, wherever they are, also on boxes without power.
    pub fn replicas<'w>(&'w self, id: &'w VolumeId) -> impl Iterator<Item = (BoxId, &'w LogicalVolume)> {
        let lvs = self
            .boxes
            .iter()
            .enumerate()
            .flat_map(|(at, m)| m.storage.groups.values().flatten().map(move |lv| (at, lv)));
        lvs.filter(move |(_, lv)| lv.tags.as_ref().is_some_and(|tags| &tags.id == id && tags.device_nr == 0))
    }

    /// Whether a replica holds everything that was acknowledged, and its metadata says so.
    pub(super) fn is_good(&self, id: &VolumeId, backing: BackingId) -> bool {
        let written =
            if id == &VolumeId::meta() { Some(self.check.head) } else { self.check.written.get(id).copied() };
        self.kernels.replica(backing).is_some_and(|replica| {
            replica.up_to_date
                && written.is_none_or(|written| self.kernels.descends(replica.content, written))
        })
    }

    /// Every volume is built, and all its copies on other disks are good and can be used. A Primary there
    /// sees all its peers: one that comes back and finds no disk there would not learn that it may be
    /// outdated. With 8.4 what is left can have the boxes' votes.
    pub(super) fn can_spare(&self, at: BoxId, drive: usize) -> bool {
        let hit =
            |on: BoxId, lv: &LogicalVolume| on == at && lv.on.iter().any(|(number, _)| *number == drive);
        let good = |id: &VolumeId, on: BoxId, lv: &LogicalVolume| {
            let there = self.boxes[on].on && self.boxes[on].storage.usable(lv);
            // A box that is removed takes its copies along.
            let member = self.check.durable.get(&format!("member/{}", self.boxes[on].name));
            let stays = matches!(member, Some(Record::Member(member)) if !member.leaving)
                && !self.is_being_removed(on);
            there && stays && !lv.fresh && self.is_good(id, lv.backing)
        };
        let linked = |r: &Record| matches!(r, Record::Removal(removal) if removal.is_linked());
        let leaving = self.check.durable.values().any(linked);
        let saved = |a: &Assignment| {
            let mut kept = self.replicas(&a.id).filter(|(on, _)| a.legs.contains_key(&self.boxes[*on].name));
            kept.any(|(on, lv)| !hit(on, lv) && good(&a.id, on, lv))
        };
        !leaving
            && kept(&self.check.durable).all(saved)
            && self.is_told_of_meta()
            && assignments(&self.check.durable).all(|a| {
                let fine =
                    self.replicas(&a.id).filter(|(on, lv)| hit(*on, lv) || good(&a.id, *on, lv)).count();
                let stays = |on: BoxId| a.replicas().any(|name| *name == self.boxes[on].name);
                let spared = self.replicas(&a.id).any(|(on, lv)| !hit(on, lv) && stays(on));
                let primary = self.kernels.look(at, &a.resource).filter(|r| r.role == Role::Primary);
                let seen = |r: Resource| r.peers.values().all(|p| p.connection == ConnectionState::Connected);
                let votes = self.version.is_9() || a.is_fenced();
                let safe = primary.is_none_or(|r| votes && seen(r));
                let left = || self.replicas(&a.id).filter(|(on, lv)| !hit(*on, lv)).map(|(on, _)| on);
                let name = &self.boxes[at].name;
                let voted = |m: &Machine| {
                    let grant = m.votes.get(&a.id).and_then(|vote| vote.grant.as_ref());
                    grant.is_some_and(|grant| &grant.side == name)
                };
                let apart = a.is_fenced() && self.kernels.look(at, &a.resource).is_some_and(|r| !seen(r));
                if apart || self.boxes.iter().any(voted) {
                    return false; // the boxes have agreed that this is the copy that counts, or are about to
                }
                let heard = left().all(|on| self.reaches_majority_of(on, |m| knows_votes(m, &a.id)));
                fine >= a.replicas().count() && spared && safe && heard
            })
    }

    /// Somebody waits for its `rmdir`, or a leader has granted that and the commit is on its way.
    fn is_being_removed(&self, at: BoxId) -> bool {
        let (name, waits) = (&self.boxes[at].name, |a: &&Asked| !a.answered && a.life == self.life(a.at));
        let is_out = |tip: &Records| !tip.contains_key(&format!("member/{name}"));
        self.check.asked.values().filter(waits).any(|a| matches!(&a.wish, Wish::RemoveBox(on) if on == name))
            || self.leader().and_then(|leader| self.check.tips.get(&leader)).is_some_and(is_out)
    }

    /// DRBD 9 has no quorum on two boxes: whoever opens such a volume while they are apart may split it.
    pub(super) fn may_open(&self, at: BoxId, volume: &str) -> bool {
        let Some(a) = assignments(&self.check.durable).find(|a| a.name() == volume) else { return true };
        let Some(found) = self.kernels.look(at, &a.resource) else { return true };
        !self.version.is_9() || found.peers.len() != 1 || found.peers.values().all(Peer::is_connected)
    }

    /// The kernels of the meta resource count the boxes that it is on now (9). Before that, one that was
    /// removed a moment ago is counted as lost, and of three copies with another it would be two.
    fn is_told_of_meta(&self) -> bool {
        let intent = Intent::from_records(self.check.durable.values().cloned());
        let Some(meta) = intent.meta().filter(|_| self.version.is_9()) else { return true };
        let crc = |me: &BoxName| {
            res_file::crc(&res_file::render(&intent.seen_by(me, meta), &intent.members, self.version))
        };
        let told = |m: &Machine| m.adjusted.get(&meta.resource) == Some(&crc(&m.name));
        meta.legs.keys().all(|name| self.find(name.as_str()).is_some_and(|at| told(&self.boxes[at])))
    }

    /// All copies that are not on this box are good and can be used: no second loss comes in the moment of
    /// its removal.
    pub(super) fn can_go(&self, at: BoxId) -> bool {
        assignments(&self.check.durable).all(|a| {
            let mut others = a.legs.iter().filter(|(name, _)| **name != self.boxes[at].name);
            others.all(|(name, leg)| {
                let on = self.find(name.as_str()).filter(|on| self.boxes[*on].on);
                let mut copies = self.replicas(&a.id).filter(|(holder, _)| Some(*holder) == on);
                let good = |lv: &LogicalVolume| !lv.fresh && self.is_good(&a.id, lv.backing);
                on.is_some() && (leg.pool.is_none() || copies.any(|(_, lv)| good(lv)))
            })
        })
    }

    /// Another box leads where one cannot: the meta resource is on three boxes, with DRBD 9, and all their
    /// kernels know.
    pub(super) fn elects(&self) -> bool {
        let intent = Intent::from_records(self.check.durable.values().cloned());
        let Some(meta) = intent.meta() else { return false };
        let crc = |m: &Machine| m.adjusted.get(&meta.resource).copied();
        let boxes = self.boxes.iter().filter(|m| meta.legs.contains_key(&m.name));
        let known: BTreeSet<_> = boxes.map(crc).collect();
        meta.elects(&intent.members, Some(self.version)) && known.len() == 1 && !known.contains(&None)
    }

    /// This box is named to lead, and nobody takes over from it while no majority elects.
    pub(super) fn leads_alone(&self, at: BoxId) -> bool {
        let machine = &self.boxes[at];
        (machine.named_leader() || self.check.is_named(&machine.name)) && !self.elects()
    }

    /// See [`Checker::pulled`].
    pub(super) fn note_pulled(&mut self, at: BoxId) {
        let name = &self.boxes[at].name;
        let used = volumes(&self.check.durable).filter(|v| v.primary.as_ref() == Some(name));
        let used = used.filter_map(|v| assignments(&self.check.durable).find(|a| a.id == v.id));
        self.check.pulled.extend(used.map(|a| a.resource.clone()));
    }

    /// A disk is blank all of a sudden: what had its last good copy there is lost, and nobody's fault.
    pub(super) fn excuse(&mut self, at: BoxId) {
        let (all, on) =
            (assignments(&self.check.durable).chain(kept(&self.check.durable)), &self.boxes[at].name);
        let gone =
            all.filter(|a| a.legs.contains_key(on) && !self.replicas(&a.id).any(|(holder, _)| holder == at));
        let gone: Vec<_> = gone.map(|a| (a.id.clone(), on.clone())).collect();
        self.check.wiped.extend(gone);
        let lost: Vec<VolumeId> = assignments(&self.check.durable)
            .chain(kept(&self.check.durable))
            .filter(|a| !self.replicas(&a.id).any(|(_, lv)| !lv.fresh && self.is_good(&a.id, lv.backing)))
            .map(|a| a.id.clone())
            .collect();
        for id in lost {
            self.check.written.remove(&id);
            self.check.excused.insert(id);
        }
    }

    /// The leader's store begins from what holds every durable commit; or a daemon that runs has all of them
    /// in its own store, and shows them to whoever leads.
    pub(super) fn check_meta_read(&mut self, at: BoxId, content: Version) {
        let newest = self.contents.get(&self.check.head).map(|head| stamp_of(head).min(self.check.told));
        let knows =
            |by: &BoxId| self.boxes[*by].node().is_some_and(|node| Some(node.intent().stamp) >= newest);
        let knowing: Vec<BoxId> = (0..self.boxes.len()).filter(knows).collect();
        let is_known = !knowing.is_empty();
        let is_shown = knowing.iter().any(|by| *by == at || self.net.whole(at, *by));
        let lacks = !self.kernels.descends(content, self.check.head);
        let life = self.life(at);
        let orders =
            |a: &Asked| matches!(a.wish, Wish::TakeOver(_)) && (a.at, a.life) == (at, life) && !a.refused;
        if self.check.asked.values().any(orders) {
            self.check.ordered = Some(at);
        }
        // The first opening by order loses nothing that a daemon in reach knows.
        self.check.forked |= lacks && self.check.ordered.is_some_and(|by| by != at || !is_shown);
        if lacks && is_known {
            self.check.behind.insert(at);
        } else {
            self.check.behind.remove(&at);
        }
        if lacks && !is_known {
            let name = &self.boxes[at].name;
            let text = format!("{name} opens a store that lacks acknowledged commits");
            self.check.fail(3, text);
        }
    }
}

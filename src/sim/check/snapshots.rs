//! Snapshots are crash-consistent, what is made of one has what it has, and their holds end (invariants 10, 12,
//! 13 and 19).

#![allow(clippy::wildcard_enum_match_arm)] // most records do not concern a check

use std::collections::BTreeSet;

use holdfast_core::{
    leader::history,
    world::{replica::Replica, snapshots::lvs_on},
};
use holdfast_model::{
    intent::{PAUSE_S, Record, Snapshot, SnapshotState},
    values::names::VolumeId,
};

use crate::{drbd::Version, machine::Records, storage::Part, world::World};

impl World {
    /// What the LVs of a snapshot hold, on the boxes that are said to have it.
    pub(crate) fn contents_of(&self, snapshot: &Snapshot) -> BTreeSet<Version> {
        let lvs = snapshot.on.iter().filter_map(|(on, pool)| {
            self.boxes[self.find(on.as_str())?].storage.named(pool, &snapshot.lv_name(0))
        });
        lvs.filter_map(|lv| Some(self.kernels.replica(lv.backing)?.content)).collect()
    }

    fn snapshots_in(records: &Records) -> impl Iterator<Item = &Snapshot> {
        records
            .under("snapshot/")
            .filter_map(|(_, it)| if let Record::Snapshot(s) = it { Some(s) } else { None })
    }

    /// A write was acknowledged.
    pub(super) fn note_order(&mut self, id: &VolumeId, content: Version) {
        if Self::snapshots_in(&self.check.durable).any(|s| s.state == SnapshotState::Taking) {
            self.check.order.push((id.clone(), content));
        } else {
            self.check.order.clear();
        }
    }

    /// Whether a copy of this snapshot has a write that followed one which another volume's in its round lacks.
    fn is_out_of_order(&self, snapshot: &Snapshot, all: &Records) -> bool {
        let has = |s: &Snapshot, write: Version| -> Vec<bool> {
            self.contents_of(s).iter().map(|content| self.kernels.descends(*content, write)).collect()
        };
        let others = || Self::snapshots_in(all).filter(|s| s.round == snapshot.round && s.of != snapshot.of);
        let is_lacking = |(id, write): &&(VolumeId, Version)| {
            others().any(|other| other.resource.id == *id && has(other, *write).contains(&false))
        };

        let mut later = self.check.order.iter().skip_while(|write| !is_lacking(write));
        later.any(|(id, write)| *id == snapshot.resource.id && has(snapshot, *write).contains(&true))
    }

    /// One commit is durable.
    pub(crate) fn check_snapshots(&mut self, before: &Records, after: &Records) {
        for (key, old, new) in before.changes(after) {
            match (old, new) {
                (None, Some(Record::Snapshot(s))) => {
                    let written = self.check.written.get(&s.resource.id).copied().unwrap_or_default();
                    self.check.due.entry(key.clone()).or_insert(written);
                }
                (Some(Record::Snapshot(old)), Some(Record::Snapshot(new)))
                    if old.state != new.state && new.state == SnapshotState::Ready =>
                {
                    let (contents, due) =
                        (self.contents_of(new), self.check.due.get(key).copied().unwrap_or_default());
                    self.check.snapshots += 1;
                    if contents.len() > 1 && new.copies.are_identical() {
                        self.check.fail(12, format!("the copies of snapshot {} differ", new.name));
                    } else if self.is_out_of_order(new, after) {
                        self.check.fail(
                            12,
                            format!("the volumes of snapshot {} are of different instants", new.name),
                        );
                    } else if contents.iter().any(|content| !self.kernels.descends(*content, due)) {
                        self.check
                            .fail(12, format!("snapshot {} lacks what was written before it", new.name));
                    }
                }
                (Some(Record::Snapshot(old)), Some(Record::Snapshot(new))) => self.check_received(old, new),
                (old, Some(Record::Assignment(a))) => {
                    let from = old.and_then(|old| {
                        if let Record::Assignment(old) = old { old.from.as_ref() } else { None }
                    });
                    if let (None, Some(Record::Snapshot(source))) =
                        (from, a.from.as_ref().and_then(|key| after.get(key)))
                    {
                        let contents = self.contents_of(source);
                        let content = contents.first().copied().unwrap_or_default();
                        self.check.sources.insert(key.clone(), contents);
                        self.check.written.insert(a.id.clone(), content);
                        self.check.due.insert(key.clone(), content);
                    }
                    let due =
                        self.check.due.get(key).filter(|due| {
                            from.is_some() && a.born && self.check.written.get(&a.id) == Some(due)
                        });
                    let copies = self.replicas(&a.id).filter(|(_, lv)| !lv.fresh);
                    let copies = copies.filter_map(|(_, lv)| self.kernels.replica(lv.backing));
                    let good: BTreeSet<_> =
                        copies.filter(|copy| copy.up_to_date).map(|copy| copy.content).collect();
                    let is_source = |content: &Version| {
                        Some(content) == due
                            || self.check.sources.get(key).is_some_and(|all| all.contains(content))
                    };
                    if due.is_some() && (good.len() > 1 || !good.iter().all(is_source)) {
                        self.check
                            .fail(13, format!("a good copy of {} has not what its snapshot has", a.resource));
                    }
                }
                _ => {}
            }
        }
    }

    /// A snapshot that has arrived holds what its source's copy holds.
    fn check_received(&mut self, old: &Snapshot, new: &Snapshot) {
        let Some(it) = old.following.transfer.as_ref().filter(|it| new.on.get(&it.to) == Some(&it.pool))
        else {
            return;
        };
        let only = |of: &Snapshot, on| {
            self.contents_of(&Snapshot {
                on: of.on.clone().into_iter().filter(|(name, _)| name == on).collect(),
                ..of.clone()
            })
        };

        let (sent, received) = (only(old, &it.from), only(new, &it.to));
        if sent.union(&received).count() > 1 {
            self.check
                .fail(19, format!("snapshot {} on {} is not what {} has sent", new.name, it.to, it.from));
        }
    }

    /// No hold outlasts the pause that nobody has changed.
    pub(super) fn check_holds(&mut self) {
        let is_default = matches!(self.check.durable.get("cluster"), Some(Record::Cluster(c)) if c.snapshot_pause_s.is_none());
        let mut holds = self
            .boxes
            .iter()
            .flat_map(|m| m.holds.on.values().filter(|hold| hold.pauses()).map(move |hold| (&m.name, hold)));
        let late = holds
            .find(|(_, hold)| is_default && self.now_ms.min(hold.until_ms) > hold.since_ms + PAUSE_S * 1_000);
        if let Some(text) =
            late.map(|(name, _)| format!("a snapshot holds I/O on {name} for longer than its pause"))
        {
            self.check.fail(10, text);
        }
    }

    /// When all is quiet: no snapshot is on its way, and each LV of one belongs to one that is ready.
    pub(crate) fn check_snapshots_are_at_rest(&mut self) {
        let all = || Self::snapshots_in(&self.check.durable);
        let mut wrong: Vec<_> = all()
            .filter(|s| s.state == SnapshotState::Taking)
            .map(|s| format!("{} is still being taken", s.name))
            .collect();
        let known: BTreeSet<_> =
            all().filter(|s| s.state == SnapshotState::Ready).flat_map(Snapshot::lv_names).collect();
        for (at, machine) in self.boxes.iter().enumerate() {
            let is_excused = self.is_stranger(at)
                || machine.has_past
                || self.check.forked
                || self.check.may_return.contains(&at);
            let lvs = machine
                .storage
                .groups
                .values()
                .flatten()
                .filter(|lv| matches!(lv.part, Part::Snapshot(..) | Part::Incoming));
            wrong.extend(
                lvs.filter(|lv| !is_excused && !known.contains(&lv.name))
                    .map(|lv| format!("LV {} is left on {}", lv.name, machine.name)),
            );
        }
        for world in
            self.boxes.iter().filter_map(|it| Some(it.node()?.world())).filter(|_| !self.check.forked).take(1)
        {
            let is_whole = |a| Replica::copies(&world, a).all(|copy| copy.is_up_to_date());
            let whole = world
                .intent
                .volumes
                .values()
                .filter(|it| world.intent.assignments.get(&it.id).is_some_and(is_whole));
            let moving = whole.flat_map(|volume| history::moving(&world, volume));
            let is_readable = |it: &&Snapshot| it.on.keys().all(|on| lvs_on(&world, it, on).is_some());
            wrong.extend(
                moving
                    .filter(is_readable)
                    .map(|it| format!("snapshot {} has not followed its volume", it.name)),
            );
        }
        wrong.into_iter().for_each(|text| self.check.fail(11, text));
    }
}

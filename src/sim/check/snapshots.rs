//! Snapshots are of one instant, what is made of one has what it has, and their holds end (invariants 10, 12
//! and 13).

#![allow(clippy::wildcard_enum_match_arm)] // most records do not concern a check

use std::collections::BTreeSet;

use crate::{
    core::model::{
        intent::{Record, Snapshot, SnapshotState},
        report::hold::PAUSE_S,
    },
    sim::{drbd::Version, machine::Records, storage::Part, world::World},
};

impl World {
    /// What the LVs of a snapshot hold, on the boxes that are said to have it.
    pub(in crate::sim) fn contents_of(&self, snapshot: &Snapshot) -> BTreeSet<Version> {
        let lvs = snapshot.on.iter().filter_map(|(on, pool)| {
            self.boxes[self.find(on.as_str())?].storage.named(pool, &snapshot.lv_name(0))
        });
        lvs.filter_map(|lv| Some(self.kernels.replica(lv.backing)?.content)).collect()
    }

    /// One commit is durable.
    pub(in crate::sim) fn check_snapshots(&mut self, before: &Records, after: &Records) {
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
                    if contents.len() > 1 {
                        self.check.fail(12, format!("the copies of snapshot {} differ", new.name));
                    } else if contents.iter().any(|content| !self.kernels.descends(*content, due)) {
                        self.check
                            .fail(12, format!("snapshot {} lacks what was written before it", new.name));
                    }
                }
                (old, Some(Record::Assignment(a))) => {
                    let from = old.and_then(|old| {
                        if let Record::Assignment(old) = old { old.from.as_ref() } else { None }
                    });
                    if let (None, Some(Record::Snapshot(source))) =
                        (from, a.from.as_ref().and_then(|key| after.get(key)))
                    {
                        let content = self.contents_of(source).first().copied().unwrap_or_default();
                        self.check.written.insert(a.id.clone(), content);
                        self.check.due.insert(key.clone(), content);
                    }
                    let due =
                        self.check.due.get(key).filter(|due| {
                            from.is_some() && a.born && self.check.written.get(&a.id) == Some(due)
                        });
                    let mut copies = self
                        .replicas(&a.id)
                        .filter(|(_, lv)| !lv.fresh)
                        .filter_map(|(_, lv)| self.kernels.replica(lv.backing));
                    if due.is_some_and(|due| copies.any(|copy| copy.up_to_date && copy.content != *due)) {
                        drop(copies);
                        self.check
                            .fail(13, format!("a good copy of {} has not what its snapshot has", a.resource));
                    }
                }
                _ => {}
            }
        }
    }

    /// No hold outlasts the pause that nobody has changed.
    pub(super) fn check_holds(&mut self) {
        let is_default = matches!(self.check.durable.get("cluster"), Some(Record::Cluster(c)) if c.snapshot_pause_s.is_none());
        let mut holds = self.boxes.iter().flat_map(|m| m.holds.values().map(move |hold| (&m.name, hold)));
        let late = holds
            .find(|(_, hold)| is_default && self.now_ms.min(hold.until_ms) > hold.since_ms + PAUSE_S * 1_000);
        if let Some(text) =
            late.map(|(name, _)| format!("a snapshot holds I/O on {name} for longer than its pause"))
        {
            self.check.fail(10, text);
        }
    }

    /// When all is quiet: no snapshot is on its way, and each LV of one belongs to one that is ready.
    pub(in crate::sim) fn check_snapshots_are_at_rest(&mut self) {
        let all = || {
            self.check
                .durable
                .values()
                .filter_map(|r| if let Record::Snapshot(s) = r { Some(s) } else { None })
        };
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
            let lvs =
                machine.storage.groups.values().flatten().filter(|lv| matches!(lv.part, Part::Snapshot(..)));
            wrong.extend(
                lvs.filter(|lv| !is_excused && !known.contains(&lv.name))
                    .map(|lv| format!("LV {} is left on {}", lv.name, machine.name)),
            );
        }
        wrong.into_iter().for_each(|text| self.check.fail(11, text));
    }
}

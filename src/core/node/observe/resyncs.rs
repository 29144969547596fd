//! What a box tells the leader about resyncs: those that were interrupted by the loss of their target, and those that
//! overwrote what a verification had found. `leader::verify` and `leader::overwritten` act on them.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{DiskState, Peer, ReplicationState, Resource, versions::UNFLUSHED_RESYNC},
    intent::Assignment,
    report::Overwrite,
    values::names::{BoxName, VolumeId},
};

use crate::node::Node;

/// What a verification has marked so far, as seen from this box.
#[derive(Debug, Default)]
pub(in crate::node) struct Marks {
    /// When it began, in seconds since 1970.
    at_s: u64,
    /// In KiB, by the peer's node id.
    kib: BTreeMap<u8, u64>,
}

impl Node {
    /// The kernel has `new` in place of `old`.
    pub(super) fn note_resyncs(&mut self, old: Option<&Resource>, new: &Resource) {
        let Some(a) = self.intent.assignment_of(&new.name).filter(|a| !a.is_meta()) else { return };
        let id = a.id.clone();

        let is_attached =
            |it: &Resource| it.disk().is_some_and(|disk| disk.has_data() || disk == DiskState::Inconsistent);
        let attaches = is_attached(new) && !old.is_some_and(is_attached);
        if !is_attached(new) && old.and_then(Resource::disk).is_some_and(DiskState::has_data) {
            self.looks.not_syncing.insert(id.clone());
        }
        let may_have_synced = attaches && !self.looks.not_syncing.remove(&id);
        let may_lose_blocks = self.mine().drbd_version.is_some_and(|drbd| drbd.has(&UNFLUSHED_RESYNC));
        let was_interrupted =
            may_have_synced && a.born && new.disk() == Some(DiskState::Inconsistent) && may_lose_blocks;

        let overwrite = match a.marked_since_s().zip(old) {
            Some((at_s, old)) => {
                let marks = self.looks.marks.entry(id.clone()).or_default();
                marks.note(at_s, old, new);
                marks.overwrite(a, &self.me, old, new)
            }
            None => None,
        };
        if was_interrupted {
            self.change_mine().interrupted.insert(id.clone());
        }
        if let Some(mut overwrite) = overwrite {
            let earlier = self.mine().overwrites.get(&id).filter(|it| it.at_s == overwrite.at_s);
            overwrite.on.extend(earlier.into_iter().flat_map(|it| it.on.clone()));
            self.change_mine().overwrites.insert(id, overwrite);
        }
    }

    /// Forgets what the leader has recorded, or needs no longer.
    pub(in crate::node) fn forget_resyncs(&mut self) {
        let (intent, me) = (self.intent.clone(), self.me.clone());
        let is_untold = |id: &VolumeId| intent.assignments.get(id).is_some_and(|a| a.awaits_note_of(&me));
        let is_news =
            |id: &VolumeId, it: &Overwrite| intent.assignments.get(id).is_some_and(|a| it.is_news(a));

        self.looks
            .marks
            .retain(|id, _| intent.assignments.get(id).is_some_and(|a| a.marked_since_s().is_some()));
        self.looks.not_syncing.retain(|id| intent.assignments.contains_key(id));
        let mine = self.mine();
        if !mine.interrupted.iter().all(is_untold) || !mine.overwrites.iter().all(|(id, it)| is_news(id, it))
        {
            let mine = self.change_mine();
            mine.interrupted.retain(is_untold);
            mine.overwrites.retain(|id, it| is_news(id, it));
        }
    }
}

impl Marks {
    /// The count of a link that has just been lost may include writes, so the one before it is taken.
    fn note(&mut self, at_s: u64, old: &Resource, new: &Resource) {
        if self.at_s != at_s {
            *self = Self { at_s, kib: BTreeMap::new() };
        }
        for (id, before) in old.peers.iter().filter_map(|(id, peer)| Some((id, peer.device()?))) {
            let now = new.peers.get(id).filter(|peer| peer.is_connected()).and_then(Peer::device);
            let kib = now.unwrap_or(before).out_of_sync_kib;
            if before.replication.is_comparing() && kib > 0 {
                self.kib.insert(*id, kib);
            }
        }
    }

    /// The copies that begin to be overwritten with this change. A source speaks for its target, which may have rebooted.
    fn overwrite(&self, a: &Assignment, me: &BoxName, old: &Resource, new: &Resource) -> Option<Overwrite> {
        let recorded_kib =
            a.check.as_ref().filter(|check| check.at_s == self.at_s).and_then(|check| check.differs_kib);
        let differs_kib = self.kib.values().copied().chain(recorded_kib).max().filter(|kib| *kib > 0)?;

        let is_target =
            old.disk().is_some_and(DiskState::has_data) && new.disk() == Some(DiskState::Inconsistent);
        let sends = |it: &Resource, id: &u8| {
            it.peers
                .get(id)
                .and_then(Peer::device)
                .is_some_and(|it| it.replication == ReplicationState::SyncSource)
        };
        // DRBD 8.4 has one peer, and no node ids.
        let is_peer =
            |on: &BoxName, node_id, id: &u8| on != me && (node_id == *id || a.replicas().count() == 2);
        let targets = self.kib.keys().filter(|id| sends(new, id) && !sends(old, id));
        let targets = targets.filter_map(|id| a.replicas().find(|on| is_peer(on, a.legs[*on].node_id, id)));

        let on =
            targets.chain(is_target.then_some(me)).filter(|on| !a.is_to_be_repaired(on)).cloned().collect();
        Some(Overwrite { at_s: self.at_s, differs_kib, on }).filter(|it| !it.on.is_empty())
    }
}

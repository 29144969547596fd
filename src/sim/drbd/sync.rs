//! Generations and resyncs: a new generation begun, a resync begun, broken off and ended.

use holdfast_model::{
    drbd::{DiskState, ReplicationState, Role, numbers::META_NAME},
    intent::VerifyRange,
};

use super::{
    acts::Answer,
    cluster::{Cluster, Link, Node, Run, World},
    disk::JUST_CREATED,
    types::{BoxId, BySpot, Spot},
};

const NOT_CONNECTED: (u8, &str) = (17, "State change failed: (-15) Need a connection for this");

impl Cluster {
    /// Begins a resync, or makes it wait for another one of the same target.
    pub(super) fn start_run(&mut self, source: BoxId, target: BoxId, full: bool, world: &mut World) {
        let ids = |at: BoxId, peer: BoxId| Some(self.nodes.get(&at)?.link_to(peer)?.id);
        let (Some(of_target), Some(of_source)) = (ids(source, target), ids(target, source)) else { return };
        let dirty = self.dirty_kib(source, target, world);
        let new = world.new_id();
        let (Some(from), Some(to)) = (self.nodes.get(&source), self.nodes.get(&target)) else { return };
        let (from_backing, to_backing, size_kib) = (from.backing, to.backing, from.size_kib);
        let left_kib = if full { size_kib } else { dirty.min(size_kib) }.max(4);
        let Some(md) = world.disks.md_mut(to_backing) else { return };
        if md.current == JUST_CREATED {
            md.current = new;
            md.filling = true;
        }
        let goal = md.current;
        md.slot_mut(of_source).dirty_kib = 0;
        let Some(md) = world.disks.md_mut(from_backing) else { return };
        let bitmap = if goal == md.current { 0 } else { goal };
        if world.nine && md.bitmap(of_target) != bitmap {
            md.clear_slot(of_target); // DRBD does not forget that generation (`drbd_uuid_set_bitmap`)
        }
        let slot = md.slot_mut(of_target);
        (slot.bitmap, slot.dirty_kib) = (bitmap, left_kib);
        let since_ms = world.now_ms;
        if let Some(node) =
            self.nodes.get_mut(&source).filter(|n| !world.nine && n.disk >= DiskState::Outdated)
        {
            node.disk = DiskState::UpToDate; // with 8.4 a connection ends all doubt
        }
        let run = Run { source, target, total_kib: left_kib, left_kib, since_ms, active: false };
        self.runs.push(run);
        self.overwrite_marks(source, target, world);
        if let Some(node) = self.nodes.get_mut(&target) {
            world.resyncs.extend(node.disk.has_data().then(|| (target, self.name.clone(), left_kib)));
            node.disk = DiskState::Inconsistent;
        }
        self.choose_runs(world);
    }

    /// Two copies of one generation have connected. If a verification has left marks, the Primary or else the lower node id sends
    /// those blocks (`maybe_reconcile_equal_uuid_bitmap` in drbd_receiver.c).
    pub(super) fn resync_marks(&mut self, a: BoxId, b: BoxId, world: &mut World) {
        let is_good = |at| self.nodes.get(&at).is_some_and(|node| node.disk == DiskState::UpToDate);
        if self.marked(a, b) == [false; 2] || !is_good(a) || !is_good(b) {
            return;
        }
        let rank = |at| self.nodes.get(&at).map(|node| (node.role != Role::Primary, node.me));
        let (source, target) = if rank(a) < rank(b) { (a, b) } else { (b, a) };
        self.start_run(source, target, false, world);
    }

    /// The spots that either end of the link has marked.
    fn marked(&self, a: BoxId, b: BoxId) -> BySpot<bool> {
        let has = |at, peer, spot: usize| {
            self.nodes
                .get(&at)
                .and_then(|node| node.link_to(peer))
                .is_some_and(|link| link.differs_kib[spot] > 0)
        };
        [0, 1].map(|spot| has(a, b, spot) || has(b, a, spot))
    }

    /// A resync includes the marked blocks. Afterwards the two are equal there, whichever was right.
    fn overwrite_marks(&mut self, source: BoxId, target: BoxId, world: &mut World) {
        let marked = self.marked(source, target);
        for spot in [Spot::Start, Spot::End].into_iter().filter(|spot| marked[*spot as usize]) {
            self.set_differs(source, target, spot, 0);
            for id in [source, target].iter().filter_map(|at| self.nodes.get(at)?.backing) {
                world.disks.get_mut(id).into_iter().for_each(|it| it.rotten_kib[spot as usize] = 0);
            }
        }
    }

    /// A box loses power. What a running resync has last written to it was only in its write cache.
    pub(super) fn lose_cache(&self, at: BoxId, world: &mut World) {
        let is_target =
            self.runs.iter().any(|run| run.target == at && run.active && run.since_ms < world.now_ms);
        let backing =
            self.nodes.get(&at).and_then(|node| node.backing).filter(|_| is_target && self.name != META_NAME);
        if let Some(backing) = backing.and_then(|id| world.disks.get_mut(id)) {
            backing.rotten_kib[Spot::Start as usize] += 8;
        }
    }

    /// Of several resyncs with one target one goes on and the rest wait.
    pub(super) fn choose_runs(&mut self, world: &World) {
        let runs = self.runs.clone();
        for (at, run) in runs.iter().enumerate() {
            let same = runs.iter().enumerate().filter(|(_, other)| other.target == run.target);
            let rank = |r: &Run| {
                let primary = self.nodes.get(&r.source).is_some_and(|node| node.role == Role::Primary);
                (!r.active, !primary, r.source)
            };
            let best = same.min_by_key(|(_, other)| rank(other)).map(|(at, _)| at);
            let may = (run.active || !self.waits(run.target)) && !self.is_weak(run.target, world);
            let source = self.nodes.get(&run.source).map(|node| node.disk);
            let may = may && source.is_some_and(|disk| disk > DiskState::Inconsistent);
            let may = may && !self.is_held(run.source, run.target) && !self.is_held(run.target, run.source);
            let active = best == Some(at) && may && self.live(run.source, run.target, world);
            if active != run.active {
                let left_kib = run.left_now_kib(world);
                self.runs[at] = Run { active, left_kib, since_ms: world.now_ms, ..*run };
            }
        }
        for run in self.runs.clone() {
            let (at_source, at_target, why) = if run.active {
                (ReplicationState::SyncSource, ReplicationState::SyncTarget, ("no", "no"))
            } else {
                (ReplicationState::PausedSyncS, ReplicationState::PausedSyncT, ("peer", "dependency"))
            };
            let ends =
                [(run.source, run.target, at_source, why.0), (run.target, run.source, at_target, why.1)];
            for (at, peer, repl, why) in ends {
                if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
                    (link.repl, link.paused) = (repl, why);
                }
            }
        }
    }

    fn is_held(&self, at: BoxId, peer: BoxId) -> bool {
        self.nodes.get(&at).and_then(|node| node.link_to(peer)).is_some_and(|link| link.held)
    }

    /// `pause-sync` and `resume-sync`.
    pub(super) fn pause_sync(&mut self, at: BoxId, on: bool, world: &mut World) {
        let links = self.nodes.get_mut(&at).into_iter().flat_map(|node| &mut node.links);
        links.for_each(|link| link.held = on);
        self.choose_runs(world);
        self.settle(world);
    }

    /// A resync is broken off; what is left stays marked.
    pub(super) fn stop_run(&mut self, a: BoxId, b: BoxId, world: &mut World) {
        let Some(at) = self.run_of(a, b) else { return };
        let run = self.runs.remove(at);
        let left = run.left_now_kib(world).max(4);
        let source = self.nodes.get(&run.source);
        let id = source.and_then(|node| node.link_to(run.target)).map(|link| link.id);
        let backing = source.and_then(|node| node.backing);
        if let Some((md, id)) = world.disks.md_mut(backing).zip(id) {
            let slot = md.slot_mut(id);
            slot.dirty_kib = slot.dirty_kib.min(left).max(4);
        }
        for (at, peer) in [(a, b), (b, a)] {
            if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
                (link.repl, link.paused) = (ReplicationState::Established, "no");
            }
        }
    }

    /// Ends the resyncs that are through.
    pub(super) fn end_due_runs(&mut self, world: &mut World) -> bool {
        let mut any = false;
        while let Some(at) = self.runs.iter().position(|r| r.active && r.left_now_kib(world) == 0) {
            any = true;
            let run = self.runs.remove(at);
            self.end_run(run, world);
            self.choose_runs(world);
        }
        any
    }

    /// `verify`, with all peers that have a disk.
    pub(super) fn verify(&mut self, at: BoxId, range: Option<VerifyRange>, world: &mut World) -> Answer {
        let Some(VerifyRange { from, to }) = range else {
            for (_, _, until_ms, covers) in self.checks.iter_mut().filter(|check| check.0 == at) {
                (*until_ms, *covers) = (world.now_ms + 100, [false; 2]);
            }
            self.settle(world);
            return Ok(());
        };
        let peers = self.compared(at, world);
        let Some(node) = self.nodes.get(&at).filter(|_| !peers.is_empty()) else { return Err(NOT_CONNECTED) };
        let kib = to.map_or(node.size_kib, |to| to.bytes() >> 10).saturating_sub(from.bytes() >> 10);
        let until_ms = world.now_ms + (kib * 1_000).div_ceil(world.kib_per_s.max(1));
        for peer in peers {
            self.set_repl(at, peer, (ReplicationState::VerifyS, ReplicationState::VerifyT));
            self.checks.push((at, peer, until_ms, [from.bytes() == 0, to.is_none()]));
        }
        self.settle(world);
        Ok(())
    }

    /// What is marked is sent to the first peer that differs. The reconnect by which 8.4 does that is left out.
    pub(super) fn invalidate_remote(&mut self, at: BoxId, world: &mut World) -> Answer {
        let peers = self.compared(at, world);
        if peers.is_empty() {
            return Err(NOT_CONNECTED);
        }
        let marked =
            |peer: &BoxId| Some(self.nodes.get(&at)?.link_to(*peer)?.differs_kib.iter().sum::<u64>());
        if let Some(peer) = peers.into_iter().find(|peer| marked(peer) > Some(0)) {
            self.start_run(at, peer, false, world);
        }
        self.settle(world);
        Ok(())
    }

    /// `invalidate-remote` of whole devices, for all peers.
    pub(super) fn invalidate_peers(&mut self, at: BoxId, world: &mut World) {
        self.compared(at, world).into_iter().for_each(|peer| self.start_run(at, peer, true, world));
        self.settle(world);
    }

    /// The peers with a disk between which and this box nothing goes on.
    fn compared(&self, at: BoxId, world: &World) -> Vec<BoxId> {
        let idle = |peer: &BoxId| {
            let link = self.nodes.get(&at).and_then(|node| node.link_to(*peer));
            link.is_some_and(|l| l.repl == ReplicationState::Established && l.disk >= DiskState::Inconsistent)
        };
        self.live_peers(at, world).into_iter().filter(idle).collect()
    }

    /// Ends the comparisons that are through; one whose link went has come to nothing.
    pub(super) fn end_due_checks(&mut self, world: &World) {
        for (at, peer, until_ms, covers) in std::mem::take(&mut self.checks) {
            let link = self.nodes.get(&at).and_then(|node| node.link_to(peer));
            if link.is_none_or(|link| link.repl != ReplicationState::VerifyS) {
                continue;
            }
            if world.now_ms < until_ms {
                self.checks.push((at, peer, until_ms, covers));
                continue;
            }
            let rotten = |at| Some(world.disks.get(self.nodes.get(&at)?.backing?)?.rotten_kib);
            let (mine, theirs) = (rotten(at).unwrap_or_default(), rotten(peer).unwrap_or_default());
            self.set_repl(at, peer, (ReplicationState::Established, ReplicationState::Established));
            for spot in [Spot::Start, Spot::End].into_iter().filter(|spot| covers[*spot as usize]) {
                self.set_differs(at, peer, spot, mine[spot as usize] + theirs[spot as usize]);
            }
        }
    }

    fn set_repl(&mut self, at: BoxId, peer: BoxId, (mine, theirs): (ReplicationState, ReplicationState)) {
        for (at, peer, repl) in [(at, peer, mine), (peer, at, theirs)] {
            if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
                link.repl = repl;
            }
        }
    }

    fn set_differs(&mut self, at: BoxId, peer: BoxId, spot: Spot, kib: u64) {
        for (at, peer) in [(at, peer), (peer, at)] {
            if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
                link.differs_kib[spot as usize] = kib;
            }
        }
    }

    fn end_run(&mut self, run: Run, world: &mut World) {
        let (Some(from), Some(to)) = (self.nodes.get(&run.source), self.nodes.get(&run.target)) else {
            return;
        };
        let (source_id, target_id) = match (to.link_to(run.source), from.link_to(run.target)) {
            (Some(to_source), Some(to_target)) => (to_source.id, to_target.id),
            (Some(_) | None, _) => return,
        };
        let (from_backing, to_backing, disk) = (from.backing, to.backing, from.disk);
        let (Some(from_id), Some(to_id)) = (from_backing, to_backing) else { return };
        let current = |node: &Node| node.md(&world.disks).map(|md| md.current);
        let is_in_step = |link: &&Link| {
            link.is_up() && link.peer.and_then(|at| current(self.nodes.get(&at)?)) == current(from)
        };
        let in_step: Vec<u8> = to.links.iter().filter(is_in_step).map(|link| link.id).collect();
        let Some(md) = world.disks.md_mut(from_backing) else { return };
        md.clear_slot(target_id);
        md.crashed &= from.role == Role::Primary;
        let source_md = md.clone();
        let content = world.disks.get(from_id).map(|backing| backing.content).unwrap_or_default();
        let Some(backing) = world.disks.get_mut(to_id) else { return };
        backing.content = content;
        let Some(md) = backing.md.as_mut() else { return };
        let old = md.current;
        md.remember(old);
        md.current = source_md.current;
        md.begun |= source_md.begun;
        for id in source_md.history.iter().rev() {
            md.remember(*id);
        }
        md.clear_slot(source_id);
        if world.nine {
            for other in source_md.slots.iter().filter(|slot| slot.id != target_id && slot.id != source_id) {
                let slot = md.slot_mut(other.id);
                (slot.bitmap, slot.dirty_kib) = (other.bitmap, other.dirty_kib);
            }
            // Whatever the source believes of them (`drbd_uuid_resync_finished`).
            in_step.into_iter().for_each(|id| md.clear_slot(id));
        } else {
            md.slot_mut(source_id).bitmap = 0;
        }
        (md.crashed, md.filling) = (false, false);
        if let Some(node) = self.nodes.get_mut(&run.target) {
            (node.disk, node.crashed, node.lost_quorum) = (disk, false, false);
        }
        if let Some(node) = self.nodes.get_mut(&run.source) {
            node.crashed = false;
        }
        self.establish(run);
        self.satisfied(run.target, source_md.current, world);
        self.tell_in_step(run.target, source_md.current, world);
    }

    /// 9: the target tells its other peers of its generation. Those that have the same keep no bitmap for it
    /// (`drbd_uuid_detect_finished_resyncs`).
    fn tell_in_step(&self, target: BoxId, current: u64, world: &mut World) {
        for peer in
            self.live_peers(target, world).into_iter().filter(|peer| self.run_of(*peer, target).is_none())
        {
            let Some(node) = self.nodes.get(&peer) else { continue };
            let md = world.disks.md_mut(node.backing).filter(|md| md.current == current);
            if let Some((md, link)) = md.zip(node.link_to(target)) {
                md.clear_slot(link.id);
            }
        }
    }

    fn establish(&mut self, run: Run) {
        for (at, peer) in [(run.source, run.target), (run.target, run.source)] {
            if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
                (link.repl, link.paused) = (ReplicationState::Established, "no");
            }
        }
    }

    /// Resyncs of the same target that waited have nothing left to send, if they have the same generation or
    /// an older one (`__cancel_other_resyncs` in drbd_sender.c).
    fn satisfied(&mut self, target: BoxId, current: u64, world: &mut World) {
        for run in self.runs.clone().into_iter().filter(|run| run.target == target) {
            let Some(node) = self.nodes.get(&run.source) else { continue };
            let content =
                |at| self.nodes.get(&at)?.backing.and_then(|id| world.disks.get(id)).map(|b| b.content);
            let its = node.md(&world.disks).map(|md| md.current);
            let md = self.nodes.get(&target).and_then(|node| node.md(&world.disks));
            let is_spare = match its.zip(md) {
                Some((its, _)) if its == current => content(run.source) == content(target),
                Some((its, md)) => md.has_passed(its),
                None => false,
            };
            if !is_spare {
                if let Some(node) = self.nodes.get_mut(&target) {
                    node.disk = DiskState::Inconsistent;
                }
                continue;
            }
            let id = node.link_to(target).map_or(0, |link| link.id);
            if let Some(md) = world.disks.md_mut(node.backing) {
                md.clear_slot(id);
            }
            self.runs.retain(|other| *other != run);
            self.establish(run);
        }
    }

    /// A Primary lost a peer that had all data: with the next write a new generation begins.
    pub(super) fn lost_data(&mut self, at: BoxId, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        node.bump_due = true;
        if !world.nine && node.suspended_since.is_none() {
            self.bump(at, world);
        }
    }

    /// Begins a new generation at a Primary and at all replicas that it writes, if any other replica lacks
    /// it.
    pub(super) fn bump(&mut self, at: BoxId, world: &mut World) {
        let good = self.good(at, world);
        let Some(node) = self.nodes.get_mut(&at) else { return };
        // Peers that are silent for a moment are told of it before they get the next write.
        node.bump_due = world.nine && good.is_empty();
        if !world.nine {
            return self.bump_84(at, world);
        }
        let ids: Vec<u8> = good.iter().filter_map(|at| Some(self.nodes.get(at)?.me)).collect();
        let new = world.new_id();
        let mut needed = false;
        for good in &good {
            let Some(node) = self.nodes.get(good) else { continue };
            let Some(md) = world.disks.md_mut(node.backing) else { continue };
            let old = md.current;
            let mut kept = false;
            for slot in md.slots.iter_mut().filter(|s| s.has_bitmap && !ids.contains(&s.id)) {
                if slot.bitmap == 0 || slot.bitmap == old {
                    slot.bitmap = old;
                    kept = true;
                }
            }
            needed |= kept || !md.begun;
            if !md.begun && !kept {
                md.remember(old);
            }
            md.begun = true;
        }
        if !needed {
            return;
        }
        for at in &good {
            let backing = self.nodes.get(at).and_then(|node| node.backing);
            if let Some(md) = world.disks.md_mut(backing) {
                let old = md.current;
                md.current = new;
                if !md.slots.iter().any(|slot| slot.bitmap == old) {
                    md.remember(old);
                }
            }
        }
        if let Some(node) = self.nodes.get_mut(&at) {
            node.exposed = new;
        }
        // A Secondary without a disk is told at once (`__receive_uuids`).
        self.live_peers(at, world).into_iter().for_each(|peer| self.trust(peer, world));
    }

    fn bump_84(&mut self, at: BoxId, world: &mut World) {
        let new = world.new_id();
        // Without a disk of its own it is the peer that begins it.
        let Some(holder) = self.good(at, world).first().copied() else { return };
        let Some(node) = self.nodes.get(&holder) else { return };
        let Some(md) = world.disks.md_mut(node.backing) else { return };
        if md.bitmap(0) == 0 {
            let old = if md.current == JUST_CREATED { new + 1 } else { md.current };
            md.slot_mut(0).bitmap = old;
            md.current = new;
            if let Some(node) = self.nodes.get_mut(&at) {
                node.exposed = new;
            }
        }
    }

    /// The boxes whose replicas a box writes and that are UpToDate.
    pub(super) fn good(&self, at: BoxId, world: &World) -> Vec<BoxId> {
        let is_good = |at: &BoxId| {
            self.nodes.get(at).is_some_and(|n| n.disk == DiskState::UpToDate && n.backing.is_some())
        };
        let mut found: Vec<BoxId> = Some(at).into_iter().filter(is_good).collect();
        found.extend(self.live_peers(at, world).into_iter().filter(is_good));
        found
    }
}

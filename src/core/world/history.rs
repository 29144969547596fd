//! Which snapshots follow their volume's copies, and where they are missing or left over.

use holdfast_model::{
    intent::{Assignment, Intent, PoolKind, Snapshot, SnapshotState, transfer::Stage},
    level,
    report::{Vg, transfer::Progress},
    storage::{evidence, thin::PURGE_PERCENT},
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::{
    World,
    snapshots::{fullness, lvs_on},
};

/// Why a box lacks a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// It is on its way, or waits for its turn.
    Due,
    /// The pool is too full.
    NoSpace,
    /// It was missing before the upgrade.
    Unasked,
    /// The pool is of another kind, or is in ZFS and has the copy already.
    StaysBehind,
}

/// It is complete, and of a sort that can be sent. A thick one depends on its copy, and evidence is about one copy.
pub fn is_history(intent: &Intent, snapshot: &Snapshot) -> bool {
    snapshot.state == SnapshotState::Ready
        && !snapshot.temporary
        && !evidence::is_round(&snapshot.round)
        && snapshot.on.values().all(|pool| intent.is_thin(pool))
}

/// It is sent and dropped as its volume's copies come and go.
pub fn follows(intent: &Intent, snapshot: &Snapshot) -> bool {
    let is_asked =
        snapshot.following.is_on || intent.cluster.as_ref().is_some_and(|it| it.all_snapshots_follow);
    is_asked && is_history(intent, snapshot) && intent.level() >= level::CURRENT
}

/// Each copy has it, and no other box does or will.
pub fn is_in_place(a: &Assignment, snapshot: &Snapshot) -> bool {
    let copies = a.legs.iter().filter_map(|(on, leg)| Some((on, leg.pool.as_ref()?)));
    a.preload.is_none() && copies.eq(&snapshot.on)
}

impl<'a> World<'a> {
    /// The kind of a pool.
    pub fn kind(&self, pool: &PoolName) -> PoolKind {
        self.intent.pools.get(pool).map_or(PoolKind::Lvm, |it| it.kind)
    }

    /// A pool on a box that is heard.
    pub fn vg(&self, on: &BoxName, pool: &PoolName) -> Option<&'a Vg> {
        self.current(on)?.vgs.known()?.get(pool)
    }

    /// The box reports that the pool lacks a disk, or all of them.
    pub fn is_pool_broken(&self, on: &BoxName, pool: &PoolName) -> bool {
        self.knows_lvs(on) && self.vg(on, pool).is_none_or(|vg| vg.missing_pvs > 0)
    }

    /// What a box says of its transfer for the volume with this first id.
    pub fn progress(&self, on: &BoxName, of: &VolumeId) -> Option<&'a Progress> {
        self.current(on)?.transfers.get(of)
    }

    /// Why this box, which has a copy in that pool or is being preloaded, lacks the snapshot. None: it has it.
    pub fn gap(&self, a: &Assignment, snapshot: &Snapshot, on: &BoxName, pool: &PoolName) -> Option<Gap> {
        let is_preloaded = a
            .preload
            .as_ref()
            .is_some_and(|it| it.takes_history(on) && matches!(it.stage, Stage::History | Stage::Pass));
        let can_take = self.kind(pool) == PoolKind::Thin || is_preloaded;
        let has_source = snapshot.on.values().any(|its| self.kind(its) == self.kind(pool));
        let is_running = snapshot.following.transfer.as_ref().is_some_and(|it| &it.to == on);
        let needed = snapshot.following.needs.get(on).copied().unwrap_or(Size(1));
        let lacks_space = |vg: &Vg| {
            vg.thin.is_some_and(|thin| {
                thin.used >= vg.purge_limit() || vg.history_room() < needed && !is_running
            }) || fullness(vg).is_some_and(|(_, meta_percent)| meta_percent >= PURGE_PERCENT)
        };

        if snapshot.on.get(on) == Some(pool) || !is_history(self.intent, snapshot) {
            None
        } else if !can_take || !has_source {
            Some(Gap::StaysBehind)
        } else if !follows(self.intent, snapshot) {
            Some(Gap::Unasked)
        } else if self.vg(on, pool).is_some_and(lacks_space) {
            Some(Gap::NoSpace)
        } else {
            Some(Gap::Due)
        }
    }

    /// The boxes that can send the snapshot into this pool now.
    pub fn senders<'s>(&self, snapshot: &'s Snapshot, pool: &PoolName) -> Vec<&'s BoxName> {
        let is_readable = |on| lvs_on(self, snapshot, on).is_some_and(|lvs| lvs.iter().all(|lv| lv.active));
        let same_kind = snapshot.on.iter().filter(|(_, its)| self.kind(its) == self.kind(pool));
        same_kind.map(|(on, _)| on).filter(|on| is_readable(on)).collect()
    }

    /// The reachable boxes that have the snapshot and no copy beside it, once `replicas` copies can read it.
    pub fn surplus_holders<'s>(
        &self,
        a: &Assignment,
        snapshot: &'s Snapshot,
        replicas: usize,
    ) -> Vec<&'s BoxName> {
        let has_copy =
            |on: &&BoxName| a.legs.get(*on).is_some_and(|leg| leg.pool.as_ref() == snapshot.on.get(*on));
        let (beside_copies, mut others): (Vec<_>, Vec<_>) = snapshot.on.keys().partition(has_copy);
        let readable = beside_copies.into_iter().filter(|on| lvs_on(self, snapshot, on).is_some()).count();

        let is_safe = readable >= replicas && follows(self.intent, snapshot);
        let is_preloaded = |on| a.preload.as_ref().is_some_and(|it| it.takes_history(on));
        others.retain(|on| is_safe && self.alive.contains(*on) && !is_preloaded(on));
        others
    }
}

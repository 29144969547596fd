//! PURE: whose turn it is to get a further copy, and to have one brought up to date.
//!
//! Where a box is given up, is emptied or loses a disk, many volumes want another copy; where one comes back,
//! many copies are behind. Begun all at once, they would share one link and one disk, and each would lack its
//! copy until the end. What must not go in: which boxes could take a copy (`place`).

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{DiskState, Peer, ReplicationState},
    intent::Assignment,
    step::lane,
    values::names::BoxName,
};

use crate::world::{
    World,
    replica::{AT_ONCE, Replica},
};

/// How many volumes sync, by box that has a copy of them: from which one DRBD reads is its own choice.
#[derive(Debug, Default)]
pub struct SyncTurns(BTreeMap<BoxName, usize>);

impl SyncTurns {
    /// As boxes say now. A copy that is away, fails or is not connected holds up nobody: also one that is
    /// about to be connected, so that for a moment there may be one more.
    pub fn now(world: &World<'_>) -> Self {
        let mut turns = Self::default();
        let built = world.intent.assignments.values().filter(|a| a.born && !a.is_meta());
        let syncing = built.filter(|a| Replica::copies(world, a).any(|copy| syncs(&copy)));
        syncing.for_each(|a| turns.take(world, a));
        turns
    }

    /// It gets another copy now.
    pub fn take(&mut self, world: &World<'_>, a: &Assignment) {
        let about = lane(&a.resource);
        let fails = |name: &BoxName| world.current(name).is_some_and(|r| r.trouble.contains_key(&about));
        if !world.alive.iter().any(fails) {
            a.replicas().for_each(|name| *self.0.entry(name.clone()).or_default() += 1);
        }
    }

    /// The boxes to and from which nothing more is begun.
    pub fn busy(&self) -> impl Iterator<Item = &BoxName> {
        self.0.iter().filter(|(_, syncing)| **syncing >= AT_ONCE).map(|(name, _)| name)
    }

    /// Something syncs to or from this box.
    pub fn is_syncing(&self, on: &BoxName) -> bool {
        self.0.contains_key(on)
    }

    /// Nothing syncs on the boxes that have its copies.
    pub fn are_idle(&self, a: &Assignment) -> bool {
        a.replicas().all(|name| !self.0.contains_key(name))
    }

    /// None of the boxes that it could be copied from is busy.
    pub fn has_come(&self, world: &World<'_>, a: &Assignment) -> bool {
        !self.busy().any(|name| world.alive.contains(name) && a.replicas().any(|holder| holder == name))
    }
}

/// This copy is being brought up to date, or is about to be made. The others see sooner than its own box that
/// they are connected.
fn syncs(copy: &Replica<'_>) -> bool {
    let is_fed = |peer: &Peer| {
        let replication = peer.device().map(|device| device.replication);
        peer.is_connected() && replication != Some(ReplicationState::PausedSyncS)
    };
    let feeds = |other: Replica<'_>| other.on != copy.on && other.peer(copy).is_some_and(is_fed);
    let is_fed = || Replica::copies(&copy.world, copy.a).any(feeds);
    match copy.disk_by_name() {
        Some(DiskState::UpToDate) => false,
        Some(DiskState::Inconsistent | DiskState::Outdated) if is_fed() => true,
        Some(_) => copy.is_awaited(),
        // Its kernel is about to have it.
        None => copy.has_place() && copy.report().is_some_and(|report| report.drbd.known().is_some()),
    }
}

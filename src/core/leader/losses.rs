//! PURE: the last copies on a box's lost disks. A release gives them up only if it names them with `lose=`.
//!
//! Both `health` and the leader ask here, so that what is advised is also accepted.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Assignment, Change, Record, Removed, Snapshot, Txn, Volume},
    values::names::{BoxName, PoolName, VolumeId},
};

use super::{replicas::removal, snapshots, trash};
use crate::world::{World, replica::Replica, snapshots::is_lost_on, usage::opener};

/// Something of which no other box has, or may have, a copy.
pub enum Loss<'a> {
    /// A volume, with those of its snapshots that are lost too.
    Volume(&'a Volume, &'a Assignment),
    /// A snapshot of a volume that continues.
    Snapshot(&'a Volume, &'a Snapshot),
    /// A removed volume.
    Trash(&'a Removed),
}

/// All that is lost with the missing or failed disks of this box's pool.
pub fn losses<'a>(world: &World<'a>, on: &BoxName, pool: &PoolName) -> Vec<Loss<'a>> {
    let is_lost = |a: &&Assignment| {
        let copy = Replica::of(world, a, on).filter(|copy| a.born && copy.leg.pool.as_ref() == Some(pool));
        copy.is_some_and(|copy| copy.is_on_lost_disk() && copy.is_only_copy())
    };
    let is_last = |s: &&Snapshot| {
        s.on.get(on) == Some(pool) && world.is_snapshot_on_lost_disk(s, on) && !is_elsewhere(world, s, on)
    };

    let mut all = Vec::new();
    for volume in world.intent.volumes.values() {
        match world.intent.assignments.get(&volume.id).filter(is_lost) {
            Some(a) => all.push(Loss::Volume(volume, a)),
            None => all
                .extend(world.intent.snapshots_of(volume).filter(is_last).map(|s| Loss::Snapshot(volume, s))),
        }
    }

    let is_known = |removed: &&Removed| removed.assignment.replicas().all(|on| world.knows_lvs(on));
    all.extend(trash::last_on(world, on, pool).into_iter().filter(is_known).map(Loss::Trash));
    all
}

/// Another box has the snapshot, or may have it.
fn is_elsewhere(world: &World<'_>, snapshot: &Snapshot, on: &BoxName) -> bool {
    snapshot.on.keys().any(|other| other != on && !is_lost_on(world, snapshot, other))
}

/// The shortest words that name all these.
pub fn words(losses: &[Loss<'_>]) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for run in losses.chunk_by(|one, next| one.wildcard().is_some() && one.wildcard() == next.wildcard()) {
        words.extend(if let [single] = run { Some(single.name()) } else { run[0].wildcard() });
    }
    words
}

impl Loss<'_> {
    /// `VOLUME`, `VOLUME@SNAPSHOT` or `trash/ENTRY`.
    pub fn name(&self) -> String {
        match self {
            Self::Volume(volume, _) => volume.name.to_string(),
            Self::Snapshot(volume, snapshot) => format!("{}@{}", volume.name, snapshot.name),
            Self::Trash(removed) => format!("trash/{}", removed.label()),
        }
    }

    /// `VOLUME@*` names all lost snapshots of a volume.
    fn wildcard(&self) -> Option<String> {
        if let Self::Snapshot(volume, _) = self { Some(format!("{}@*", volume.name)) } else { None }
    }

    /// Whether this word of a request means it.
    pub fn is_named_by(&self, word: &str) -> bool {
        self.name() == word || self.wildcard().is_some_and(|wildcard| wildcard == word)
    }

    /// What the operator has to do before it can be given up, with the command. None: nothing.
    pub fn obstacle(&self, world: &World<'_>) -> Option<String> {
        let Self::Volume(volume, a) = self else { return None };
        let name = &volume.name;
        if volume.hold {
            return Some(format!("{name} is held, so first run echo 0 > volumes/{name}/hold"));
        }
        if volume.wanted_service().is_some() {
            return Some(format!("{name} has a service, so first run echo none > volumes/{name}/serve-on"));
        }

        let on = opener(world, a, volume).filter(|on| !world.is_evicted(on))?;
        let role = volume
            .manual_primary()
            .map(|on| format!(", and run echo secondary > volumes/{name}/on/{on}/role"));
        Some(format!("{name} is in use on {on}, so first unmount it there{}", role.unwrap_or_default()))
    }

    /// Deletes it, without the trash. `on`: the box with the lost disk. `seed`: as in a [request](holdfast_model::wish::Request::seed), and unique to this loss.
    pub(super) fn give_up(&self, world: &World<'_>, on: &BoxName, seed: &str) -> Txn {
        match self {
            Self::Volume(volume, a) => give_up_volume(world, volume, a, on, seed),
            Self::Snapshot(_, snapshot) => vec![snapshots::remove(snapshot)],
            Self::Trash(removed) => trash::clear(removed),
        }
    }
}

/// A volume with a snapshot that is not lost stays, undeployed, so that the snapshot does.
fn give_up_volume(world: &World<'_>, volume: &Volume, a: &Assignment, on: &BoxName, seed: &str) -> Txn {
    let is_in_other_pool = |s: &Snapshot| s.on.contains_key(on) && !world.is_snapshot_on_lost_disk(s, on);
    let survives = |s: &&Snapshot| s.is_kept() && (is_elsewhere(world, s, on) || is_in_other_pool(s));
    let (surviving, lost): (Vec<_>, Vec<_>) = world.intent.snapshots_of(volume).partition(survives);
    let removals = a.legs.iter().map(|(on, leg)| Change::Put(Record::Removal(removal(a, on, leg.clone()))));

    let mut txn = Txn::from_iter(lost.into_iter().map(snapshots::remove).chain(removals));
    txn.push(Change::Delete(Record::Assignment(a.clone()).key()));
    txn.push(match seed.get(..16).and_then(VolumeId::parse).filter(|_| !surviving.is_empty()) {
        Some(id) => Change::Put(Record::Volume(volume.start_over(&id).0.without_copies())),
        None => Change::Delete(Record::Volume(volume.clone()).key()),
    });
    txn
}

//! PURE: snapshots on DRBD 8.4, which are taken without [suspending](holdfast_model::report::hold::Pause) the
//! resource: who takes part, and what follows from the writes that arrive meanwhile.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DrbdVersion, res_file},
    intent::{Assignment, Copies, Round, Snapshot},
    mutant,
    report::hold::{Written, WrittenResources},
    values::names::BoxName,
};

use crate::world::{
    World,
    holds::{has_unseen_writer, held_by, is_older, is_used_raw},
    replica::Replica,
};

fn all_know_differing_copies(world: &World<'_>) -> bool {
    !world.intent.members.keys().any(|on| is_older(world, on))
}

/// Reduces the boxes of a snapshot in raw use to one copy, while any box runs an older holdfast. That would drop the
/// others from the record. As a holder it would also strand requests, so it is none unless no other box has a copy.
///
/// An older Primary with a mounted file system stays a holder, since only it can freeze that.
pub(super) fn without_older(
    world: &World<'_>,
    a: &Assignment,
    near: Option<&BoxName>,
    (good, holders): (&mut Vec<Replica<'_>>, &mut BTreeSet<BoxName>),
) {
    if all_know_differing_copies(world) || !Replica::all(world, a).any(|leg| is_used_raw(&leg)) {
        return;
    }

    let upgraded = good.iter().map(|copy| copy.on).filter(|on| !is_older(world, on));
    let Some(chosen) = upgraded.min_by_key(|on| Some(*on) != near) else { return };
    good.retain(|copy| copy.on == chosen);
    holders.retain(|on| !is_older(world, on));
}

/// The writes that the holders of a round have reported, or cannot rule out.
pub(super) struct Writes<'a> {
    world: World<'a>,
    resources: WrittenResources,
}

impl<'a> Writes<'a> {
    pub(super) fn of(world: &World<'a>, round: &Round, snapshots: &[&Snapshot]) -> Self {
        let reports = snapshots.iter().flat_map(|s| &s.holders).filter_map(|on| world.current(on));
        let mut resources = WrittenResources::new();
        for (name, was_paused) in reports.filter_map(|it| it.written.get(round)).flat_map(|it| &it.resources)
        {
            *resources.entry(name.clone()).or_insert(true) &= was_paused;
        }

        for snapshot in snapshots {
            let a = world.intent.assignments.get(&snapshot.resource.id);
            let Some(a) = a.filter(|a| has_unseen_writer(world, a, snapshot)) else { continue };
            let mut held = snapshot.holders.iter().filter_map(|on| held_by(world, snapshot, on));
            resources.insert(a.resource.clone(), held.any(|it| !it.pause.lvs().is_empty()));
        }
        Self { world: *world, resources }
    }

    /// None: it was not written.
    fn were_paused(&self, snapshot: &Snapshot) -> Option<bool> {
        let a = self.world.intent.assignments.get(&snapshot.resource.id)?;
        self.resources.get(&a.resource).copied()
    }

    /// What they make of one snapshot's copies.
    pub(super) fn copies(&self, snapshot: &Snapshot) -> Copies {
        let differ = snapshot.on.len() > 1 && self.were_paused(snapshot).is_some();
        if differ { Copies::DIFFERENT } else { Copies::IDENTICAL }
    }

    /// Why they make the round useless, as a sentence.
    pub(super) fn objection(&self, snapshots: &[&Snapshot]) -> Option<&'static str> {
        let written = || snapshots.iter().filter(|s| self.were_paused(s).is_some());
        let has_several_devices = written().map(|s| s.resource.devices.len()).sum::<usize>() > 1;
        let may_be_out_of_order = has_several_devices && self.resources.values().any(|paused| !paused);
        let differ = snapshots.iter().any(|s| !self.copies(s).are_identical());

        if may_be_out_of_order && !mutant::is("let a group's writes pass") {
            Some(
                "several devices were written meanwhile, and DRBD 8.4 cannot pause them here; freeze their file \
                 systems first, use a pool of kind thin, or in a thick pool run mkdir on the other copy's box",
            )
        } else {
            (differ && !all_know_differing_copies(&self.world)).then_some(Written::NEEDS_UPGRADE)
        }
    }
}

/// Whether this box can begin a copy from the snapshot. An older holdfast sees only the first box of one whose copies
/// differ, and as seed or leader it would have a second one declared equal.
pub(super) fn can_read(world: &World<'_>, snapshot: &Snapshot, on: &BoxName) -> bool {
    let is_downgraded = !snapshot.copies.are_identical() && !all_know_differing_copies(world);
    !is_downgraded || snapshot.on.keys().next() == Some(on)
}

/// Whether a volume from a snapshot with differing copies still needs `csums-alg`.
///
/// Both ends of a link must agree on it, and an older holdfast would not. Otherwise it stays until fencing is enabled,
/// which must be the only change of its file (`res_file::crc_before_fencing`).
pub(super) fn needs_checksums(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let is_synced = Replica::copies(world, a).all(|copy| copy.is_up_to_date());
    let awaits_fencing = !a.fenced && res_file::may_fence(a, &world.intent.members, drbd);
    let has_older = a.replicas().any(|on| is_older(world, on));

    !a.born || (!is_synced || awaits_fencing) && !has_older
}

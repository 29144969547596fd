//! PURE: snapshots on DRBD 8.4, which are taken without [suspending](holdfast_model::report::hold::Pause) the
//! resource: what follows from the writes that arrive meanwhile.

use holdfast_model::{
    drbd::{DrbdVersion, res_file},
    intent::{Assignment, Copies, Round, Snapshot},
    mutant,
    report::hold::WrittenResources,
};

use crate::world::{World, replica::Replica};

/// The writes that the holders of a round have reported.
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

        (may_be_out_of_order && !mutant::is("let a group's writes pass")).then_some(
                "several devices were written meanwhile, and DRBD 8.4 cannot pause them here; freeze their file \
                 systems first, use a pool of kind thin, or in a thick pool run mkdir on the other copy's box",
            )
    }
}

/// Whether a volume from a snapshot with differing copies still needs `csums-alg`.
///
/// It stays until fencing is enabled, which must be the only change of its file (`res_file::crc_before_fencing`).
pub(super) fn needs_checksums(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let is_synced = Replica::copies(world, a).all(|copy| copy.is_up_to_date());
    let awaits_fencing = !a.is_fenced() && res_file::may_fence(a, &world.intent.members, drbd);

    !a.born || !is_synced || awaits_fencing
}

//! PURE: what a stopped or split volume could continue with, if the operator chooses one box.
//!
//! Both `health` and the leader ask here, so that what is advised is also accepted. What must not go in: the
//! transaction (`admit::copies`).

use holdfast_model::{
    drbd::DiskState,
    intent::{
        Assignment, Copies, Leg, Removal, Round, Snapshot, SnapshotState, Taken, Volume, transfer::Following,
    },
    refusal::{Errno, Refusal},
    storage::{
        fallback,
        lv::{data_in, size_for_lv},
        lv_sizes::lv_sizes,
    },
    values::{
        date::stamp,
        names::{BoxName, SnapshotName},
    },
};

use super::{clones, split::are_split};
use crate::world::{World, inactive_replicas::inactive, links::newest_is_lost, replica::Replica};

/// What the chosen box has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Left {
    /// A consistent copy, which may be stale.
    Whole,
    /// A copy whose sync did not finish. It may have a [`snapshot`].
    Inconsistent,
}

/// The copy on this box is a side of a split brain. One that is to leave may be, too.
pub(super) fn is_split(world: &World<'_>, a: &Assignment, on: &BoxName) -> bool {
    let all = world.intent.with_leaving(a);
    all.replicas().any(|other| other != on && are_split(world, &all, on, other))
}

/// The box still has a copy that it is to remove: the order's key, the order, and the leg that it could have again.
pub(super) fn left_behind<'a>(
    world: &World<'a>,
    a: &'a Assignment,
    on: &BoxName,
) -> Option<(&'a String, &'a Removal, Leg)> {
    let mut own = world.intent.removals_of(&a.id).filter(|(_, order)| &order.on == on);
    own.find_map(|(key, order)| Some((key, order, world.left_behind(a, order)?)))
}

/// Copies that are to leave, are away, and may be the newest.
pub(super) fn waited_for<'a>(world: &World<'a>, a: &'a Assignment) -> Vec<&'a Removal> {
    let leaving = world.intent.removals_of(&a.id).map(|(_, order)| order).filter(|order| order.is_linked());
    leaving.filter(|order| Replica::new(world, a, &order.on, &order.leg).may_be_ahead()).collect()
}

/// The box whose copy was chosen and is being brought up. Whether a copy that was down is whole shows only then:
/// if it is not, another choice can be made.
fn chosen<'a>(world: &World<'_>, a: &'a Assignment) -> Option<&'a BoxName> {
    let disk = |on| Replica::of(world, a, on).and_then(|copy| copy.disk());
    a.goes_on_with().filter(|on| a.is_forced() || disk(on) != Some(DiskState::Inconsistent))
}

/// A box that has to close the volume before `on` can be chosen. What is open without a disk is the others'
/// data: the chosen copy cannot be attached under it.
pub fn user<'a>(world: &World<'a>, a: &'a Assignment, on: &BoxName) -> Option<&'a BoxName> {
    let has_none =
        |leg: &Replica<'_>| matches!(leg.disk(), Some(DiskState::Diskless | DiskState::Inconsistent));
    let mut others = Replica::all(world, a).filter(|leg| leg.on != on || has_none(leg));
    others.find(Replica::is_seen_in_use).map(|leg| leg.on)
}

/// What the volume would continue with on this box, once it has no [`user`].
///
/// # Errors
/// The box has nothing of it, or a better copy is in reach.
pub fn left_on(world: &World<'_>, a: &Assignment, on: &BoxName) -> Result<Left, Refusal> {
    let refuse = |errno, text: String| Err(Refusal::new(errno, text));
    let (name, split, all) = (a.name(), is_split(world, a, on), world.intent.with_leaving(a));
    check_not_chosen(world, a)?;
    let a = if split { &*all } else { a };
    let is_left_behind = left_behind(world, a, on).is_some();
    if !is_left_behind {
        check_has_copy(a, on)?;
    }
    if !split
        && waited_for(world, a).is_empty()
        && !Replica::copies(world, a).any(|copy| copy.may_be_ahead())
        && newest_is_lost(world, a).is_none()
        && let Some(Replica { on: good, .. }) = Replica::copies(world, a).find(Replica::can_be_used)
    {
        return refuse(
            Errno::Invalid,
            format!("{name} can be used, and its copy on {good} is UpToDate: no copy needs to be discarded"),
        );
    }
    if let Some((other, why)) = inactive(world, a, Some(on)).into_iter().next() {
        return refuse(
            Errno::Busy,
            format!(
                "the copy of {name} on {other} still exists, and may be the newest: {why}; to discard that \
                 copy, switch {other} off first"
            ),
        );
    }
    let copy = Replica::of(world, a, on);
    let is_held_whole = |copy: Replica<'_>| {
        copy.awaited_newer_copy().is_some() && copy.missed_writes().is_some_and(|it| it.whole)
    };
    match copy.and_then(|copy| copy.disk()) {
        Some(DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated) => Ok(Left::Whole),
        Some(DiskState::Diskless) | None if copy.is_some_and(is_held_whole) || is_left_behind => {
            Ok(Left::Whole)
        }
        Some(DiskState::Inconsistent) => Ok(if is_left_behind { Left::Whole } else { Left::Inconsistent }),
        Some(disk) => {
            refuse(Errno::Invalid, format!("the copy of {name} on {on} is {disk}, so it cannot be used"))
        }
        None => {
            refuse(Errno::Busy, format!("what {on} has on disk for {name} is unknown: check that {on} is up"))
        }
    }
}

pub(super) fn check_not_chosen(world: &World<'_>, a: &Assignment) -> Result<(), Refusal> {
    let Some(on) = chosen(world, a) else { return Ok(()) };
    let text = format!(
        "{} goes on recovering from the copy on {on}, which was already chosen: wait until the volume's \
         check file reads none",
        a.name()
    );
    Err(Refusal::new(Errno::Busy, text))
}

pub(super) fn check_has_copy(a: &Assignment, on: &BoxName) -> Result<(), Refusal> {
    if a.replicas().any(|name| name == on) {
        return Ok(());
    }
    let others = a.replicas().map(BoxName::as_str).collect::<Vec<_>>().join(" ");
    Err(Refusal::new(
        Errno::NotFound,
        format!("{on} has no copy of {}; boxes with a copy: {others}", a.name()),
    ))
}

/// The [fallback snapshot](fallback) of the copy on this box as an ordinary one, if the volume could roll back to
/// it. `at_s`: seconds since 1970, for its name.
pub fn snapshot(world: &World<'_>, volume: &Volume, on: &BoxName, at_s: u64) -> Option<Snapshot> {
    let a = world.intent.assignments.get(&volume.id)?;
    let round = fallback::round(&a.id, a.legs.get(on)?.life)?;
    let name = SnapshotName::new(format!("before-resync-{}", stamp(at_s))).ok()?;
    let taken = taken_by_handler(world, volume, on, round, name, at_s)?;

    let is_new = !world.intent.snapshots.contains_key(&Snapshot::key(&taken.of, &taken.round));
    (is_new && clones::assignment(world, volume, &taken, Some(a), taken.resource.drbd).is_ok())
        .then_some(taken)
}

/// The record for what DRBD's handler has taken of the copy on this box, if all its LVs are there.
pub(super) fn taken_by_handler(
    world: &World<'_>,
    volume: &Volume,
    on: &BoxName,
    round: Round,
    name: SnapshotName,
    at_s: u64,
) -> Option<Snapshot> {
    let a = world.intent.assignments.get(&volume.id)?;
    let (copy, drbd) = (Replica::of(world, a, on)?, world.drbd(on)?);
    let (_, vg) = copy.lv()?;
    let mut taken = Snapshot {
        of: volume.first_id().clone(),
        round,
        name,
        at_s,
        scheduled: false,
        retried: false,
        group_size: None,
        copies: Copies::IDENTICAL,
        following: Following::of_new(world.intent.level()),
        state: SnapshotState::Ready,
        resource: Taken::of(a, drbd),
        on: [(on.clone(), copy.leg.pool.clone()?)].into(),
        holders: [].into(),
        temporary: false,
    };
    // A growth that was requested meanwhile waits for the resync.
    for (nr, wanted) in lv_sizes(a, drbd) {
        let lv = vg.snapshots.get(&taken.lv_name(nr))?.size;
        let pinned = a.pins.get(&nr).map(|pin| data_in(lv, drbd, a.peers).min(*pin));
        taken.resource.pins.extend(pinned.map(|size| (nr, size)));
        let size = pinned.or_else(|| (lv < wanted).then(|| size_for_lv(lv, drbd, a.peers)));
        taken.resource.devices.extend(size.map(|size| (nr, size)));
    }
    Some(taken)
}

/// The command that uses an Inconsistent copy, after what may be wrong with it.
pub fn force_advice(name: &str, on: &BoxName) -> String {
    format!(
        "the Inconsistent copy on {on} mixes new blocks with old or empty ones, so its file system and any file may be corrupt; \
         to use it anyway: echo force {on} > volumes/{name}/check, then run fsck"
    )
}

//! What each box holds while a snapshot is taken, and how.

use holdfast_model::{
    drbd::{DrbdVersion, Role, minor_of},
    intent::{PoolKind, Snapshot},
    mutant,
    report::hold::{Held, Pause},
    step::LvRef,
    values::names::BoxName,
};

use super::{World, replica::Replica};

/// DRBD 8.4: it is Primary, and has a device without a mounted file system, whose writes no freeze stops.
fn is_used_raw(leg: &Replica<'_>) -> bool {
    let Some((report, resource)) = leg.report().zip(leg.resource()) else { return false };
    let is_mounted = |nr| report.mounts.points.iter().any(|(_, it)| *it == Some(minor_of(leg.a.minor, nr)));

    resource.role == Role::Primary && !leg.a.devices().all(|(nr, _)| is_mounted(nr))
}

/// What a box holds while the snapshot is taken. None: it has no leg of the resource.
pub fn held_by(world: &World<'_>, snapshot: &Snapshot, by: &BoxName) -> Option<Held> {
    let a = world.intent.assignments.get(&snapshot.resource.id)?;
    let own = Replica::of(world, a, by)?;
    let nine = world.drbd(by).is_some_and(DrbdVersion::is_9);

    let ids = |such: &dyn Fn(&Replica<'_>) -> bool| {
        let others = Replica::all(world, a).filter(|leg| leg.on != by && such(leg));
        others.map(|leg| if nine { leg.leg.node_id } else { 0 }).collect()
    };
    let suspends = nine || mutant::is("suspend I/O on 8.4");

    Some(Held {
        resource: a.resource.clone(),
        minor: a.minor,
        peers: ids(&|leg| snapshot.holders.contains(leg.on)),
        copies: ids(&|leg| snapshot.on.contains_key(leg.on)),
        here: snapshot.on.contains_key(by),
        pause: if suspends {
            Pause::Drbd
        } else {
            lvs_to_suspend(&own, snapshot).map_or(Pause::None, Pause::Lvs)
        },
    })
}

/// DRBD 8.4: the LVs to suspend so that the round's devices keep the order of their writes. None: there is no need,
/// or no way.
///
/// Only a Primary does this, since a Secondary would block its freeze. A zvol cannot be
/// suspended, and LVM takes no snapshot of a suspended thick LV.
fn lvs_to_suspend(copy: &Replica<'_>, snapshot: &Snapshot) -> Option<Vec<LvRef>> {
    let (intent, pool) = (copy.world.intent, copy.leg.pool.as_ref()?);
    let round = intent.taking().filter(|other| other.round == snapshot.round);
    let has_several_devices = round.map(|other| other.resource.devices.len()).sum::<usize>() > 1;
    let can_suspend = match intent.pools.get(pool)?.kind {
        PoolKind::Thin => true,
        PoolKind::Lvm => !snapshot.on.contains_key(copy.on),
        PoolKind::Zfs => false,
    };

    let is_due = has_several_devices && is_used_raw(copy);
    (is_due && can_suspend && copy.is_up_to_date() && !mutant::is("let a group's writes pass"))
        .then(|| copy.lvs().map(|lv| LvRef::of(pool, lv)).collect())
}

//! Snapshots as the boxes have them now, and how full the thin pools are that they lie in.

use holdfast_model::{
    drbd::Peer,
    intent::{Assignment, Pool, Snapshot},
    report::{SnapLv, Vg},
    storage::thin::Thin,
    values::names::BoxName,
};

use super::{World, replica::Replica};

/// So full a thin pool may be, in percent, where `warn` says nothing else.
pub const THIN_WARN_PERCENT: u8 = 80;

/// The volume group in which a box that is heard is to have the snapshot.
pub fn vg_of<'a>(world: &World<'a>, snapshot: &Snapshot, on: &BoxName) -> Option<&'a Vg> {
    world.current(on)?.vgs.known()?.get(snapshot.on.get(on)?)
}

/// The LVs of all its devices, if the box is heard and they can be read there.
pub fn lvs_on<'a>(world: &World<'a>, snapshot: &Snapshot, on: &BoxName) -> Option<Vec<&'a SnapLv>> {
    let vg = vg_of(world, snapshot, on)?;
    let lv = |name: String| vg.snapshots.get(&name).filter(|lv| !lv.invalid && !vg.partial.contains(&name));
    snapshot.lv_names().map(lv).collect()
}

/// Whether it gets a device. A live clone's snapshot is only read where the clone has to copy it, in a thick pool.
pub fn needs_device(world: &World<'_>, snapshot: &Snapshot) -> bool {
    !snapshot.temporary || !snapshot.on.values().all(|pool| world.intent.is_thin(pool))
}

/// The box does not have it any more, and never will: not while a disk is away that may bring it back.
pub fn is_lost_on(world: &World<'_>, snapshot: &Snapshot, on: &BoxName) -> bool {
    let is_gone =
        |vg: &Vg| snapshot.lv_names().any(|name| vg.snapshots.get(&name).is_none_or(|lv| lv.invalid));
    let at = world.current(on).zip(snapshot.on.get(on));
    !world.intent.members.contains_key(on)
        || vg_of(world, snapshot, on).is_some_and(is_gone)
        || at.is_some_and(|(report, pool)| world.pool_is_gone(on, report, pool))
}

/// Two legs on boxes that are heard have no connection. One that is made during a snapshot would fail it.
pub fn lacks_link(world: &World<'_>, a: &Assignment) -> bool {
    let heard = || Replica::all(world, a).filter(Replica::is_heard);
    heard().any(|one| {
        let mut others = heard().filter(|other| other.on != one.on && (one.has_copy() || other.has_copy()));
        one.running().is_none() || others.any(|other| !one.peer(&other).is_some_and(Peer::is_connected))
    })
}

/// How much is written into a group's thin pool, in percent of what it can come to hold: of data, and of
/// metadata. None: there is no thin pool.
pub fn fullness(vg: &Vg) -> Option<(u64, u64)> {
    let thin = vg.thin?;
    let percent = |part: u64, of: u64| part / (of / 100).max(1);
    // The metadata and its spare grow together.
    let meta_room = thin.meta.bytes().saturating_add(vg.free.bytes() / 2).min(Thin::META_MOST);
    Some((percent(thin.used.bytes(), vg.thin_room().bytes()), percent(thin.meta_used.bytes(), meta_room)))
}

/// A box's thin pool is fuller than the pool's `warn`, or than the default where that is `never`.
pub fn is_crowded(pool: &Pool, vg: &Vg) -> bool {
    let limit = pool.warn_percent.filter(|limit| *limit > 0).unwrap_or(THIN_WARN_PERCENT);
    vg.thin.is_some_and(|thin| thin.full)
        || fullness(vg).is_some_and(|(data, meta)| data.max(meta) >= limit.into())
}

//! PURE: a copy that a volume goes on without, and that may have writes of its own, becomes a volume in the
//! trash: it loses a split brain, cannot be compared as the volume is removed, or was never seen to
//! go down before the volume was restored.
//!
//! From then on it is kept, restored and cleared away like any other there. Its box gives the LVs the new
//! volume's name and tags in place of removing them: see [`Removal::becomes`].

use holdfast_model::{
    drbd::DiskState,
    intent::{Assignment, Change, Check, Checking, Intent, Place, Record, Removal, Removed, Txn, Volume},
    storage::lv_sizes::lvs_size_for,
    values::names::{BoxName, VolumeId, VolumeName},
    wish::Request,
};

use super::{
    new_resource::{first_assignment, name_for_trash},
    replicas::{continue_alone, removal},
    trash::keeps_a_copy,
};
use crate::world::{World, replica::Replica};

/// Why this copy would not be kept; None: it would. Nothing else in the trash has to go for it.
pub fn why_not_kept(copy: &Replica<'_>) -> Option<&'static str> {
    let Replica { world, a, on, leg } = copy;
    let has_room = || {
        let room = world.room(on, leg.pool.as_ref()?)?.bytes().saturating_sub(world.kept(copy.lv()?.1));
        Some(room >= lvs_size_for(a, world.drbd(on)?).bytes())
    };
    if world.intent.cluster.as_ref().is_none_or(|cluster| cluster.trash_keep_s == 0) {
        Some("trash-keep is 0s")
    } else if world.is_leaving(on) {
        Some("that box is being removed")
    } else if !copy.disk().is_some_and(DiskState::has_data) {
        Some("that copy is not known to be complete")
    } else if has_room() != Some(true) {
        Some("its pool has no space to keep the discarded copy in the trash")
    } else {
        let volume = world.intent.volume_of(a)?;
        first_assignment(world, volume, a.size)
            .is_err()
            .then_some("all ports are taken, and a copy in the trash needs one")
    }
}

/// To follow [`continue_alone`] in its transaction: the other copies go to the trash, where they can.
pub(super) fn keep(
    world: &World<'_>,
    volume: &Volume,
    a: &Assignment,
    stays: &BoxName,
    request: &Request,
) -> Txn {
    let lose = Replica::copies(world, a).filter(|copy| copy.on != stays && why_not_kept(copy).is_none());
    to_trash(world, volume, a, lose.map(|copy| removal(a, copy.on, copy.leg.clone())), false, request)
}

/// To follow the removal of a volume in its transaction: a copy that may have been written out of sight goes to
/// the trash by itself. Beside the copies that are kept it would be taken for as good as those. If none is
/// kept, so does each copy that may have data.
pub fn keep_apart(world: &World<'_>, volume: &Volume, a: &Assignment, request: &Request) -> Txn {
    // Also one that was to be removed: its box may not know of that.
    let all = world.intent.with_leaving(a);
    let leaving = Replica::copies(world, &all).filter(|copy| a.legs.get(copy.on) != Some(copy.leg));
    let copies = Replica::copies(world, a).chain(leaving);
    let has_trash = world.intent.cluster.as_ref().is_some_and(|cluster| cluster.trash_keep_s > 0);
    let has_good = keeps_a_copy(world, a);
    let apart = copies.filter(|_| has_trash).filter(|copy| match has_good {
        true => copy.may_be_written_unseen() || a.is_fenced() && !copy.is_heard() && !copy.is_outvoted(),
        false => copy.has_data() || copy.has_unknown_data(),
    });
    to_trash(world, volume, a, apart.map(|copy| removal(a, copy.on, copy.leg.clone())), true, request)
}

/// The orders to remove these copies of `a` become orders to put them into the trash. `unseen`: see
/// [`Removed::unseen`].
pub(super) fn to_trash(
    world: &World<'_>,
    volume: &Volume,
    a: &Assignment,
    orders: impl Iterator<Item = Removal>,
    unseen: bool,
    request: &Request,
) -> Txn {
    let (mut intent, mut txn) = (world.intent.clone(), Txn::new());
    for order in orders {
        let world = World { intent: &intent, ..*world };
        let Some(removed) = as_removed(&world, volume, &a.with_copy_of(&order), &order, request) else {
            continue;
        };
        let becomes = Some(removed.volume.id.clone());
        let order = Removal { becomes, keep: false, ..order.unlinked() };
        txn.extend([Record::Removal(order), Record::Trash(Removed { unseen, ..removed })].map(Change::Put));
        intent.apply(&txn);
    }
    txn
}

/// The copy of this order will not come to the trash after all.
pub(super) fn forget(intent: &Intent, order: &Removal) -> Option<Change> {
    let id = order.becomes.as_ref()?;
    let removed = intent.trash.values().find(|removed| &removed.volume.id == id)?;
    Some(Change::Delete(Record::Trash(removed.clone()).key()))
}

/// With a name, numbers and a secret of its own: restored, it never meets the volume that it came from.
fn as_removed(
    world: &World<'_>,
    old: &Volume,
    a: &Assignment,
    copy: &Removal,
    request: &Request,
) -> Option<Removed> {
    let node_id = copy.leg.node_id;
    let name = VolumeName::new(format!("{:.40}.dropped", old.name)).ok()?;
    let id = VolumeId::parse(&format!("{:.14}{node_id:02x}", request.id_digits()))?;
    let secret = format!("{:.46}{node_id:02x}", request.secret_digits());
    // Restored, it has to be free to move off a box that is being removed.
    let (place, replicas) = match world.is_leaving(&copy.on) {
        true => (Place::Auto, Some(1)),
        false => (Place::Boxes([copy.on.clone()].into()), None),
    };
    let volume = Volume {
        size: Some(a.size),
        more: old.more.clone(),
        peers: a.peers,
        place,
        replicas,
        pool: copy.leg.pool.clone(),
        ..Volume::new(name, id, secret, old.group.clone())
    };
    let (Assignment { legs, gone, lives, seed, block_bytes, forced_blocks, .. }, _) =
        continue_alone(a, &copy.on);
    // DRBD may call it Outdated when it comes up again.
    let check = Some(Check::new(Checking::Only(copy.on.clone()), 0, request.at_s));
    let mut new = first_assignment(world, &volume, a.size).ok()?;
    name_for_trash(world, &mut new, &volume.name);
    let assignment =
        Assignment { born: true, legs, gone, lives, seed, block_bytes, forced_blocks, check, ..new };
    let mut removed = Removed { volume, assignment, at_s: request.at_s, kept_s: 0, unseen: false };
    while world.intent.trash.contains_key(&removed.label()) {
        removed.at_s += 1;
    }
    Some(removed)
}

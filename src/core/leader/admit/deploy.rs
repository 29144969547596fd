//! A volume gets its first copies and its file system, or gives all copies up and keeps its snapshots.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Change, Intent, Record, Txn, Volume},
    refusal::{Errno, Kind, Refusal},
    values::names::{BoxName, VolumeId, VolumeName},
    wish::{Request, VolumeChange},
};

use super::{find_staying, find_volume, refuse, snapshot::thick_snapshot, transaction::last_of_each, volume};
use crate::{
    leader::{
        assign::assign_volume,
        new_resource::first_assignment,
        passed::reasons,
        place::Wanted,
        replicas::{add_replicas, find_places},
        snapshots::is_under_way,
    },
    world::World,
};

/// Any change of a volume. If it is to have no copies, they go before the rest is decided.
pub(super) fn change(
    world: &World<'_>,
    me: &BoxName,
    name: &VolumeName,
    change: &VolumeChange,
    request: &Request,
) -> Result<Txn, Refusal> {
    let old = find_volume(world.intent, name)?;
    let built = world.intent.assignments.get(&old.id);
    if let Some((a, near)) = built.zip(change.near.as_ref())
        && !a.replicas().any(|on| on == near)
    {
        let text = format!(
            "\"on={near}\" comes too late, since {name} already has copies; to move one: mv \
             volumes/{name}/on/BOX volumes/{name}/on/{near}"
        );
        return refuse(Errno::Exists, text);
    }
    let Some(a) = built.filter(|_| change.deployed == Some(false)) else {
        return volume::change(world, me, name, change, request.at_s);
    };
    let (mut txn, mut intent) = (undeploy(world, old, a, request)?, world.intent.clone());
    intent.apply(&txn);
    txn.extend(volume::change(&World { intent: &intent, ..*world }, me, name, change, request.at_s)?);
    Ok(last_of_each(txn))
}

fn undeploy(world: &World<'_>, old: &Volume, a: &Assignment, request: &Request) -> Result<Txn, Refusal> {
    let name = &old.name;
    let busy = |why: String| refuse(Errno::Busy, format!("{name} keeps its copies while {why}"));
    if old.hold {
        return busy(format!(
            "it is held (protected from removal); to release the hold: echo 0 > volumes/{name}/hold"
        ));
    }
    if is_under_way(world.intent, old) {
        return busy("a snapshot of it is being taken: try again in a few seconds".to_owned());
    }
    if let Some(thick) = thick_snapshot(world.intent, old) {
        return busy(format!(
            "it has a snapshot in a thick pool: rmdir volumes/{name}/snapshots/{}",
            thick.name
        ));
    }
    // Copies that go to the trash by themselves get the same digits, with their node ids at the end.
    let Some(id) = VolumeId::parse(&format!("{:.14}ff", request.id_digits())) else {
        return refuse(Errno::Invalid, "the request carries no id");
    };
    let (new, removed) = old.start_over(&id);
    let mut txn = volume::remove_copies(world, &removed, a, request)
        .map_err(|why| why.reworded(why.text.replace("rmdir again", "try again")))?;
    txn.push(Change::Put(Record::Volume(new.without_copies())));
    Ok(txn)
}

/// Refuses what is possible only before a volume has copies, and what would spoil a clone.
pub(super) fn check(intent: &Intent, old: &Volume, new: &Volume) -> Result<(), Refusal> {
    let (name, built) = (&old.name, intent.assignments.get(&old.id));
    if new.size.is_none() && built.is_some() {
        return refuse(
            Errno::Invalid,
            format!(
                "{name} keeps its size while it has copies; to unset the size, first move them to the \
                 trash: echo 0 > volumes/{name}/deployed"
            ),
        );
    }
    if old.live_clone.is_some() && !new.undeployed {
        let text = format!(
            "{name} is to be created as a clone, which is not finished: wait with holdfast wait {name}, or \
             cancel with echo none > volumes/{name}/from"
        );
        return refuse(Errno::Busy, text);
    }
    let Some(filesystem) = &new.filesystem else { return Ok(()) };
    let is_empty = built.is_none_or(|a| a.unformatted);
    if !is_empty && new.filesystem != old.filesystem {
        let text = format!(
            "\"{filesystem}\" comes too late: {name} may have data; run mkfs yourself, or create a new \
             volume and set its filesystem before its size"
        );
        return refuse(Errno::Exists, text);
    }
    let kind = filesystem.kind();
    match built.map(|a| a.size).or(new.size).filter(|size| is_empty && *size < kind.least) {
        Some(size) => refuse(
            Errno::Invalid,
            format!("\"{size}\" is too small for {}: create a volume of at least {}", kind.name, kind.least),
        ),
        None => Ok(()),
    }
}

/// The first assignment of a volume, with a copy on the box `near`. That is the source of the initial sync, so
/// the volume is usable there at once.
pub(super) fn assign_near(
    world: &World<'_>,
    volume: &Volume,
    near: &BoxName,
    drbd: DrbdVersion,
) -> Result<Txn, Refusal> {
    find_staying(world.intent, near)?;
    let anywhere = assign_volume(world, volume, drbd, &mut None)?;
    let (Some(size), Some(pool), false) = (volume.size, world.intent.pool_of(volume), volume.undeployed)
    else {
        return Ok(anywhere);
    };
    let (mut a, wanted) =
        (first_assignment(world, volume, size)?, Wanted::of(world.intent, volume, &pool, drbd));
    let only =
        [near.clone()].into_iter().filter(|on| wanted.only.is_none_or(|named| named.contains(on))).collect();
    let (first, mut passed) = find_places(world, &a, &Wanted { only: Some(&only), ..wanted }, 1);
    if first.is_empty() {
        passed.retain(|one| &one.on == near);
        let text = format!(
            "{} cannot be placed on \"{near}\" ({}): name another box",
            volume.name,
            reasons(&passed)
        );
        return Err(Refusal::new(Errno::NoSpace, text).with(Kind::NamedBox));
    }
    add_replicas(world.intent, &mut a, &first, &pool);
    let (others, _) = find_places(world, &a, &wanted, wanted.replicas.saturating_sub(1));
    let aim = Some(first.into_iter().chain(others).collect());
    let mut txn = assign_volume(world, &Volume { aim, ..volume.clone() }, drbd, &mut None)?;
    if let Some(Change::Put(Record::Assignment(a))) = txn.last_mut() {
        a.seed = Some(near.clone());
    }
    Ok(txn)
}

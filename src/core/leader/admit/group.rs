//! Groups: made, changed, renamed, removed.

use holdfast_model::{
    drbd::bitmaps::Peers,
    intent::{Change, Group, GroupChange, Intent, Record, Removed, Txn, Volume},
    refusal::{Errno, Refusal},
    values::{
        names::{BoxName, GroupName},
        properties::Properties,
        typed::check_is_no_word,
    },
};

use super::{copies, find_group, find_pool, limits, put, put_changed, refuse, volume};
use crate::{leader::replicas::add_replicas, world::World};

pub(super) fn make(intent: &Intent, name: &GroupName, id: &str) -> Result<Txn, Refusal> {
    if intent.groups.contains_key(name) {
        return refuse(Errno::Exists, format!("group {name} exists"));
    }
    check_is_no_word("group", name.as_str())?;
    let model = find_group(intent, &GroupName::new("default")?)?;
    Ok(put(Record::Group(Group {
        name: name.clone(),
        id: Some(id.to_owned()),
        operators: None,
        declines_backup: false,
        properties: Properties::default(),
        ..model.clone()
    })))
}

pub(super) fn remove(intent: &Intent, name: &GroupName) -> Result<Txn, Refusal> {
    let group = find_group(intent, name)?;
    if name.as_str() == "default" {
        return refuse(Errno::Busy, "group default is required for new volumes, and cannot be removed");
    }
    // The cluster's operators would inherit that data.
    if let Some((label, _)) =
        intent.trash.iter().find(|(_, it)| group.operators.is_some() && &it.volume.group == name)
    {
        return refuse(
            Errno::Busy,
            format!(
                "group {name} is used by {label} in the trash, which belongs to its operators: rmdir trash/{label}"
            ),
        );
    }
    match intent.volumes.values().find(|v| &v.group == name) {
        Some(volume) => refuse(
            Errno::Busy,
            format!(
                "group {name} is used by volume {0}: move that volume to another group first, with echo \
                 default > volumes/{0}/group",
                volume.name
            ),
        ),
        None => Ok(vec![Change::Delete(Record::Group(group.clone()).key())]),
    }
}

/// What volumes of it have no wish of their own for follows, also in those that are built.
pub(super) fn change(
    world: &World<'_>,
    me: &BoxName,
    name: &GroupName,
    change: &GroupChange,
) -> Result<Txn, Refusal> {
    let old = find_group(world.intent, name)?;
    if let Some(replicas) = change.replicas {
        limits::check_replicas(world, me, replicas, Peers::USUAL)?;
    }
    if let Some(pool) = &change.pool {
        find_pool(world.intent, pool)?;
    }
    if let Some(options) = &change.options {
        volume::check_options(world, me, options)?;
    }
    if let Some(spread) = &change.spread
        && &old.spread != spread
    {
        volume::check_spread(world.intent, spread)?;
    }
    let mut new = old.clone();
    change.apply(&mut new);
    if &new == old {
        return Ok(Txn::new());
    }
    let mut txn = put(Record::Group(new));
    let mut intent = world.intent.clone();
    intent.apply(&txn);
    for volume in world.intent.volumes.values().filter(|volume| &volume.group == name) {
        let mut spared = volume.clone();
        if change.keeps_copies && world.intent.is_deployed(volume) {
            spared = change.spare(old, volume);
            txn.extend(put_changed(Record::Volume, volume, spared.clone()));
        }
        let built = world.intent.assignments.get(&volume.id).zip(world.drbd(me));
        let Some((a, drbd)) =
            built.filter(|_| copies::asks_for_places(world.intent, volume, &intent, &spared))
        else {
            continue;
        };
        // Each counts on what the ones before it leave.
        let boxes = copies::check_places(&World { intent: &intent, ..*world }, a, &spared, drbd, false)?;
        if let Some(pool) = intent.pool_of(&spared) {
            let mut later = a.clone();
            add_replicas(&intent, &mut later, &boxes, &pool);
            intent.apply(&put(Record::Assignment(later)));
        }
    }
    Ok(txn)
}

/// Its volumes go with it, also those in the trash. Never EINVAL: see `tree::rename`.
pub(super) fn rename(intent: &Intent, name: &GroupName, to: &GroupName) -> Result<Txn, Refusal> {
    let group = find_group(intent, name)?;
    if name.as_str() == "default" {
        return refuse(
            Errno::Busy,
            format!(
                "group default is required for new volumes, and cannot be renamed; to create another \
                 group: mkdir groups/{to}"
            ),
        );
    }
    if intent.groups.contains_key(to) {
        return refuse(Errno::Exists, format!("group {to} exists: choose another name"));
    }
    check_is_no_word("group", to.as_str()).or_else(|refusal| refuse(Errno::NotPermitted, refusal.text))?;
    let moved =
        |volume: &Volume| (&volume.group == name).then(|| Volume { group: to.clone(), ..volume.clone() });
    let volumes = intent.volumes.values().filter_map(moved).map(Record::Volume);
    let trash = intent
        .trash
        .values()
        .filter_map(|old| Some(Record::Trash(Removed { volume: moved(&old.volume)?, ..old.clone() })));
    let mut txn =
        put(Record::Group(Group { name: to.clone(), id: Some(group.id().to_owned()), ..group.clone() }));
    txn.extend(volumes.chain(trash).map(Change::Put));
    txn.push(Change::Delete(Record::Group(group.clone()).key()));
    Ok(txn)
}

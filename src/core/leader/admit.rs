//! Whether a wish is granted, and what it changes. Pure: the same request against the same world gives the
//! same answer.
//!
//! A granted wish is a transaction, together with what has to be assigned for it; a refused one changes
//! nothing.

mod copies;
mod disk;
mod member;
mod volume;

use super::{replicas::add_replicas, trash};
use crate::core::{
    model::{
        claim_policy::Policy,
        hex,
        intent::{Assignment, Change, Cluster, Group, Intent, Member, Pool, Record, Txn, Volume},
        names::{BoxName, ClusterName, GroupName, PoolName, VolumeName},
        refusal::{Errno, Refusal},
        typed::check_is_no_word,
        wish::{GroupChange, Request, Wish},
    },
    world::World,
};

fn refuse<T>(errno: Errno, text: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(errno, text))
}

/// What granting `request` changes, decided by the leader `me`. An empty transaction: it is so already.
pub fn admit(world: &World<'_>, me: &BoxName, request: &Request) -> Result<Txn, Refusal> {
    let intent = world.intent;
    // Ids and secrets are taken from it, and secrets are written into .res files; another box may have sent
    // it.
    if hex::key(&request.seed).is_none() {
        return refuse(Errno::Invalid, "the request carries no 64 hexadecimal digits");
    }
    match &request.wish {
        Wish::MakeVolume(name) => volume::make(intent, name, request),
        Wish::RemoveVolume(name) => volume::remove(world, name, request.at_s),
        Wish::RenameVolume(name, to) => volume::rename(intent, name, to),
        Wish::BringBack(label, name) => {
            if intent.trash.get(label).is_some_and(|removed| &removed.volume.name != name) {
                volume::check_other_name(name)?;
            }
            trash::bring_back(world, label, name)
        }
        Wish::Purge(label) => trash::purge(intent, label),
        Wish::ChangeVolume(name, change) => volume::change(world, me, name, change, request.at_s),
        Wish::Check(name, what) => copies::check(world, name, what, request),
        Wish::SetRole(name, on, primary) => volume::set_role(world, name, on, *primary),
        Wish::SetDiskPool(on, disk, None) => disk::hand_back(world, on, disk),
        Wish::SetDiskPool(on, disk, Some(pool)) => disk::hand_over(world, on, disk, pool, None),
        Wish::WipeDisk(on, disk, pool, order) => disk::hand_over(world, on, disk, pool, Some(order)),
        Wish::AdoptGroup(on, disk, pool, group) => disk::adopt(world, on, disk, pool, group),
        Wish::MakePool(name) => match intent.pools.contains_key(name) {
            true => refuse(Errno::Exists, format!("pool {name} exists")),
            false => check_is_no_word("pool", name.as_str()).map(|()| put(Record::Pool(Pool::new(name.clone())))),
        },
        Wish::SetPoolClaim(name, claim) => {
            let (old, claim) = (find_pool(intent, name)?, Policy::parse(claim)?);
            let same = old.claim == claim;
            Ok(if same { Txn::new() } else { put(Record::Pool(Pool { claim, ..old.clone() })) })
        }
        Wish::RemovePool(name) => remove_pool(world, name),
        Wish::MakeGroup(name) => make_group(intent, name),
        Wish::RemoveGroup(name) => remove_group(intent, name),
        Wish::ChangeGroup(name, change) => change_group(world, me, name, change),
        Wish::SetPreferredLeader(None) => change_cluster(intent, |cluster| cluster.preferred = None),
        Wish::SetPreferredLeader(Some(name)) => set_preferred_leader(intent, name),
        Wish::SetHealAfter(after_s) => change_cluster(intent, |cluster| cluster.heal_after_s = *after_s),
        Wish::SetTrashKeep(keep_s) => change_cluster(intent, |cluster| cluster.trash_keep_s = *keep_s),
        Wish::SetDuty(name, duty) => member::set_duty(world, name, *duty),
        Wish::SetLabels(name, labels) => member::set_labels(intent, name, labels),
        // Where there is a leader, there is nothing to be taken over.
        Wish::TakeOver(name) if name == me => Ok(Txn::new()),
        Wish::TakeOver(name) => find_box(intent, name).and(refuse(
            Errno::Busy,
            format!(
                "{me} leads and is there, nothing is to be taken over; to move the lead: echo {name} > preferred-leader"
            ),
        )),
        Wish::SetClusterName(name) => {
            let name = String::from(ClusterName::new(name.as_str())?);
            change_cluster(intent, |cluster| cluster.name = name)
        }
        Wish::SetToken(None) => {
            change_cluster(intent, |cluster| cluster.join_secret = request.seed.to_ascii_lowercase())
        }
        Wish::SetToken(Some(secret)) => match &intent.cluster {
            Some(cluster) if &cluster.join_secret == secret => Ok(Txn::new()),
            Some(_) | None => {
                refuse(Errno::Invalid, "this token is not the present one; write \"new\" to make a new one")
            }
        },
        Wish::SetAddress(name, address) => member::set_address(intent, name, *address),
        Wish::SetSecondAddress(name, address) => member::set_second_address(world, me, name, *address),
        Wish::SetKey(name, key) => member::set_key(intent, name, key.as_deref(), request),
        Wish::RemoveBox(name) => member::remove(world, me, name, request),
        Wish::Join(newcomer, shown) => member::join(intent, newcomer, shown, request),
        Wish::Bring(newcomer, shown, records) => member::bring(intent, newcomer, shown, records, request),
    }
}

fn set_preferred_leader(intent: &Intent, name: &BoxName) -> Result<Txn, Refusal> {
    find_box(intent, name)?;
    let holders: Vec<_> = intent.meta().map(|meta| meta.replicas().collect()).unwrap_or_default();
    if !holders.contains(&name) {
        return refuse(
            Errno::Invalid,
            format!(
                "{name} cannot lead: it has no replica of the cluster's own store; these have one: {}",
                words(holders.into_iter())
            ),
        );
    }
    change_cluster(intent, |cluster| cluster.preferred = Some(name.clone()))
}

fn put(record: Record) -> Txn {
    vec![Change::Put(record)]
}

fn find_volume<'a>(intent: &'a Intent, name: &VolumeName) -> Result<&'a Volume, Refusal> {
    intent
        .volumes
        .get(name)
        .ok_or_else(|| Refusal::new(Errno::NotFound, format!("there is no volume {name}")))
}

fn find_pool<'a>(intent: &'a Intent, name: &PoolName) -> Result<&'a Pool, Refusal> {
    intent.pools.get(name).ok_or_else(|| {
        Refusal::new(
            Errno::NotFound,
            format!("there is no pool {name}; the pools are: {}", words(intent.pools.keys())),
        )
    })
}

fn find_group<'a>(intent: &'a Intent, name: &GroupName) -> Result<&'a Group, Refusal> {
    intent.groups.get(name).ok_or_else(|| {
        Refusal::new(
            Errno::NotFound,
            format!("there is no group {name}; the groups are: {}", words(intent.groups.keys())),
        )
    })
}

fn find_box<'a>(intent: &'a Intent, name: &BoxName) -> Result<&'a Member, Refusal> {
    intent.members.get(name).ok_or_else(|| {
        Refusal::new(
            Errno::NotFound,
            format!("there is no box {name}; the boxes are: {}", words(intent.members.keys())),
        )
    })
}

/// The same for who is to get something.
fn find_staying<'a>(intent: &'a Intent, name: &BoxName) -> Result<&'a Member, Refusal> {
    let member = find_box(intent, name)?;
    if member.leaving {
        return refuse(Errno::Busy, format!("{name} is being removed: take another box"));
    }
    Ok(member)
}

fn words<T: ToString>(items: impl Iterator<Item = T>) -> String {
    items.map(|i| i.to_string()).collect::<Vec<_>>().join(" ")
}

fn remove_pool(world: &World<'_>, name: &PoolName) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let pool = find_pool(intent, name)?;
    let group = intent.groups.values().find(|g| &g.pool == name).map(|g| format!("group {}", g.name));
    let volume =
        intent.volumes.values().find(|v| v.pool.as_ref() == Some(name)).map(|v| format!("volume {}", v.name));
    let disk = intent
        .disks
        .values()
        .find(|d| d.pool.as_ref() == Some(name))
        .map(|d| format!("disk {} of {}", d.name, d.on));
    let moves = || {
        let lies = |a: &&Assignment| a.legs.values().any(|leg| leg.pool.as_ref() == Some(name));
        intent.assignments.values().find(lies).map(|a| format!("volume {}, which still moves away", a.name()))
    };
    match group.or(volume).or(disk).or_else(moves) {
        Some(user) => refuse(Errno::Busy, format!("pool {name} is used by {user}")),
        None => Ok(vec![Change::Delete(Record::Pool(pool.clone()).key())]),
    }
}

fn make_group(intent: &Intent, name: &GroupName) -> Result<Txn, Refusal> {
    if intent.groups.contains_key(name) {
        return refuse(Errno::Exists, format!("group {name} exists"));
    }
    check_is_no_word("group", name.as_str())?;
    let model = find_group(intent, &GroupName::new("default")?)?;
    Ok(put(Record::Group(Group { name: name.clone(), ..model.clone() })))
}

fn remove_group(intent: &Intent, name: &GroupName) -> Result<Txn, Refusal> {
    let group = find_group(intent, name)?;
    if name.as_str() == "default" {
        return refuse(Errno::Busy, "group default is the one that new volumes are in; it stays");
    }
    match intent.volumes.values().find(|v| &v.group == name) {
        Some(volume) => refuse(Errno::Busy, format!("group {name} is used by volume {}", volume.name)),
        None => Ok(vec![Change::Delete(Record::Group(group.clone()).key())]),
    }
}

/// What volumes of it have no wish of their own for follows, also in those that are built.
fn change_group(
    world: &World<'_>,
    me: &BoxName,
    name: &GroupName,
    change: &GroupChange,
) -> Result<Txn, Refusal> {
    let old = find_group(world.intent, name)?;
    if let Some(replicas) = change.replicas {
        volume::check_replicas(world, me, replicas)?;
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
    let txn = put(Record::Group(new));
    let mut intent = world.intent.clone();
    intent.apply(&txn);
    for volume in world.intent.volumes.values().filter(|volume| &volume.group == name) {
        let built = world.intent.assignments.get(&volume.id).zip(world.drbd(me));
        let Some((a, drbd)) =
            built.filter(|_| copies::asks_for_places(world.intent, volume, &intent, volume))
        else {
            continue;
        };
        // Each counts on what the ones before it leave.
        let boxes = copies::check_places(&World { intent: &intent, ..*world }, a, volume, drbd, false)?;
        if let Some(pool) = intent.pool_of(volume) {
            let mut later = a.clone();
            add_replicas(&intent, &mut later, &boxes, &pool);
            intent.apply(&put(Record::Assignment(later)));
        }
    }
    Ok(txn)
}

fn change_cluster(intent: &Intent, change: impl FnOnce(&mut Cluster)) -> Result<Txn, Refusal> {
    let Some(old) = &intent.cluster else { return refuse(Errno::ReadOnly, "this box belongs to no cluster") };
    let mut new = old.clone();
    change(&mut new);
    Ok(if &new == old { Txn::new() } else { put(Record::Cluster(new)) })
}

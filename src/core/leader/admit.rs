//! Whether a wish is granted, and what it changes. Pure: the same request against the same world gives the
//! same answer.
//!
//! A granted wish is a transaction, together with what has to be assigned for it; a refused one changes
//! nothing.

mod address;
mod adopt;
mod backing;
mod backup;
pub(super) mod clone;
mod copies;
mod deploy;
mod disk;
mod full_store;
mod group;
mod last_copies;
mod limits;
mod member;
mod one_copy;
mod order;
mod properties;
mod release;
mod rename;
mod restore;
mod service;
mod snapshot;
pub mod staging;
mod transaction;
mod volume;

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{
        Assignment, Change, Cluster, Duty, Group, Intent, Member, Pool, Record, Txn, Volume, aliases::Aliases,
    },
    refusal::{Errno, Refusal},
    storage::claim_policy::Policy,
    util::hex,
    values::{
        names::{BoxName, ClusterName, GroupName, PoolName, VolumeName},
        typed::check_is_no_word,
    },
    wish::{Request, Wish},
};

use super::trash;
use crate::world::{World, shown::Shown, view::View};

fn refuse<T>(errno: Errno, text: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(errno, text))
}

/// What granting `request` changes, decided by the leader `me`. An empty transaction: it is so already.
pub fn admit(world: &World<'_>, me: &BoxName, request: &Request) -> Result<Txn, Refusal> {
    admit_from(world, me, me, request)
}

/// The same for a request that was written on the box `by`.
pub fn admit_from(world: &World<'_>, me: &BoxName, by: &BoxName, request: &Request) -> Result<Txn, Refusal> {
    decide(world, me, by, request).map_err(|refusal| as_shown(world, me, by, request).unwrap_or(refusal))
}

/// The same refusal with boxes and pools under the names that people see; None where these are the same.
fn as_shown(world: &World<'_>, me: &BoxName, by: &BoxName, request: &Request) -> Option<Refusal> {
    let aliases = Some(Aliases::of(world.intent)).filter(|aliases| !aliases.is_empty())?;
    let (intent, reports, alive) = (world.intent.clone().into(), world.reports.clone(), world.alive.clone());
    let view = Shown::default().of(View { intent, reports, alive, ..View::default() });
    let request = Request { wish: aliases.wish(request.wish.clone()), ..request.clone() };
    decide(&view.world(), &aliases.of_box(me), &aliases.of_box(by), &request).err()
}

fn decide(world: &World<'_>, me: &BoxName, by: &BoxName, request: &Request) -> Result<Txn, Refusal> {
    let txn = changes(world, me, by, request)?;
    // What these contain is checked by itself.
    if matches!(request.wish, Wish::All(_) | Wish::Stage(..) | Wish::Unstage { .. }) {
        return Ok(txn);
    }
    full_store::check(world.intent, &request.wish, &txn)?;
    order::check(world, &request.wish, &txn).map(|()| txn)
}

fn changes(world: &World<'_>, me: &BoxName, by: &BoxName, request: &Request) -> Result<Txn, Refusal> {
    let intent = world.intent;
    // Ids and secrets are taken from it, and secrets are written into .res files; another box may have sent
    // it.
    if hex::key(&request.seed).is_none() {
        return refuse(Errno::Invalid, "the request carries no valid seed (64 hexadecimal digits)");
    }
    check_level(intent, &request.wish)?;
    service::check_not_served(intent, &request.wish)?;
    match &request.wish {
        Wish::MakeVolume(name) => volume::make(intent, name, request),
        Wish::RemoveVolume(name) => volume::remove(world, name, request),
        Wish::RenameVolume(name, to) => volume::rename(intent, name, to),
        Wish::BringBack(label, name) => restore::bring_back(world, label, name, request),
        Wish::Purge(label) => trash::purge(intent, label),
        Wish::ChangeVolume(name, change) => deploy::change(world, me, name, change, request),
        Wish::Check(name, what) => copies::check(world, name, what, request),
        Wish::SetRole(name, on, primary) => volume::set_role(world, name, on, *primary),
        Wish::SetDiskPool(on, disk, None) => release::release(world, (on, disk), &BTreeSet::new(), request),
        Wish::LoseDisk(on, disk, named) => release::release(world, (on, disk), named, request),
        Wish::SetDiskPool(on, disk, Some(pool)) => disk::hand_over(world, on, disk, pool, None),
        Wish::WipeDisk(on, disk, pool, order) => disk::hand_over(world, on, disk, pool, Some(order)),
        Wish::AdoptGroup(on, disk, pool, group) => disk::adopt(world, on, disk, pool, group),
        Wish::Use(on, changes) => backing::set(world, on, changes),
        Wish::MakePool(name) => {
            rename::check_pool_name(intent, name)?;
            check_is_no_word("pool", name.as_str()).map(|()| put(Record::Pool(Pool::new(name.clone()))))
        }
        Wish::RenamePool(name, to) => rename::pool(world, name, to),
        Wish::RenameBox(name, to) => rename::member(intent, name, to),
        Wish::SetPoolClaim(name, claim) => {
            let (old, claim) = (find_pool(intent, name)?, Policy::parse(claim)?);
            Ok(put_changed(Record::Pool, old, Pool { claim, ..old.clone() }))
        }
        Wish::SetPoolWipe(name, wipe) => {
            let old = find_pool(intent, name)?;
            Ok(put_changed(Record::Pool, old, Pool { wipe: *wipe, ..old.clone() }))
        }
        Wish::SetPoolWarn(name, percent) => {
            let old = find_pool(intent, name)?;
            Ok(put_changed(Record::Pool, old, Pool { warn_percent: *percent, ..old.clone() }))
        }
        Wish::SetOperators(None, who) => change_cluster(intent, |cluster| cluster.operators.clone_from(who)),
        Wish::SetOperators(Some(name), who) => {
            let old = find_group(intent, name)?;
            Ok(put_changed(Record::Group, old, Group { operators: who.clone(), ..old.clone() }))
        }
        Wish::RenameGroup(name, to) => group::rename(intent, name, to),
        Wish::RemovePool(name) => remove_pool(world, name),
        Wish::MakeGroup(name) => group::make(intent, name, request.id_digits()),
        Wish::RemoveGroup(name) => group::remove(intent, name),
        Wish::ChangeGroup(name, change) => group::change(world, me, name, change),
        Wish::SetPreferredLeader(None) => change_cluster(intent, |cluster| cluster.preferred = None),
        Wish::SetPreferredLeader(Some(name)) => set_preferred_leader(intent, name),
        Wish::SetHealAfter(after_s) => change_cluster(intent, |cluster| cluster.heal_after_s = *after_s),
        Wish::SetTrashKeep(keep_s) => change_cluster(intent, |cluster| cluster.trash_keep_s = *keep_s),
        Wish::SetFencing(by) => change_cluster(intent, |cluster| cluster.fencing = *by),
        // The box on which it is written carries it out.
        Wish::ContinueWithout(_) => Ok(Txn::new()),
        Wish::SetDuty(name, Duty::Drain) => {
            let txn = member::set_duty(world, name, Duty::Drain)?;
            one_copy::check_drain(world, name, &txn).map(|()| txn)
        }
        Wish::DrainWithOneCopy(name) => member::set_duty(world, name, Duty::Drain),
        Wish::SetDuty(name, duty) => member::set_duty(world, name, *duty),
        Wish::SetLabels(name, labels) => member::set_labels(intent, name, labels),
        // Where there is a leader, there is nothing to be taken over.
        Wish::TakeOver(name) if name == me => Ok(Txn::new()),
        Wish::TakeOver(name) => find_box(intent, name).and(refuse(
            Errno::Busy,
            format!(
                "{me} leads and is reachable, so no takeover is needed; to change the leader: echo {name} \
                 > preferred-leader"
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
            Some(_) | None => refuse(
                Errno::Invalid,
                "this token is not the current one; write \"new\" to replace the current token",
            ),
        },
        Wish::SetAddress(name, address) => address::set_address(intent, name, *address),
        Wish::SetNextAddress(name, address) => address::set_next(world, name, *address),
        Wish::SetAddresses(all) => address::set_all(world, all),
        Wish::SetSecondAddress(name, address) => address::set_second_address(world, me, name, *address),
        Wish::SetKey(name, key) => member::set_key(world, name, key.as_deref(), request),
        Wish::RemoveBox(name) => member::remove(world, me, name, request),
        Wish::Join(newcomer, shown) => {
            let txn = member::join(intent, newcomer, shown, request)?;
            backing::check_newcomer(world, newcomer).map(|()| txn)
        }
        Wish::Bring(newcomer, shown, records) => member::bring(intent, newcomer, shown, records, request),
        Wish::SetProperties(owner, changes) => properties::set(intent, owner, changes),
        Wish::All(wishes) => transaction::all(world, me, by, wishes, request),
        Wish::Stage(token, wish) => {
            staging::stage(world, me, by, *token, &Request { wish: (**wish).clone(), ..request.clone() })
        }
        Wish::Unstage { token, keep } => Ok(staging::unstage(intent, *token, *keep)),
        Wish::SettingsUnchanged(fingerprint) => transaction::settings_unchanged(intent, *fingerprint),
        Wish::Unchanged(name, fingerprint) => transaction::unchanged(intent, name, *fingerprint),
        Wish::Backup(wish) => backup::decide(world, wish),
        Wish::Serve(name, wish) => service::decide(world, name, wish),
        Wish::Snap(wish) => snapshot::decide(world, me, by, wish, request),
    }
}

fn set_preferred_leader(intent: &Intent, name: &BoxName) -> Result<Txn, Refusal> {
    find_box(intent, name)?;
    let holders: Vec<_> = intent.meta().map(|meta| meta.replicas().collect()).unwrap_or_default();
    if !holders.contains(&name) {
        return refuse(
            Errno::Invalid,
            format!(
                "{name} cannot lead: it has no copy of the cluster store; boxes with a copy: {}",
                words(holders.into_iter())
            ),
        );
    }
    change_cluster(intent, |cluster| cluster.preferred = Some(name.clone()))
}

/// Any box may lead next, and would forget what it does not know. The tree asks too, since an older leader would not answer.
pub fn check_level(intent: &Intent, wish: &Wish) -> Result<(), Refusal> {
    let Some((_, on)) = intent.least_upgraded().filter(|(level, _)| *level < wish.level()) else {
        return Ok(());
    };
    refuse(
        Errno::NotSupported,
        format!(
            "the request is new in this release of holdfast, which {on} does not run yet: upgrade that box, or rmdir nodes/{on}"
        ),
    )
}

fn put(record: Record) -> Txn {
    vec![Change::Put(record)]
}

fn put_changed<T: PartialEq>(record: fn(T) -> Record, old: &T, new: T) -> Txn {
    if &new == old { Txn::new() } else { put(record(new)) }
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
        return refuse(Errno::Busy, format!("{name} is being removed: choose another box"));
    }
    Ok(member)
}

fn words<T: ToString>(items: impl Iterator<Item = T>) -> String {
    items.map(|i| i.to_string()).collect::<Vec<_>>().join(" ")
}

fn remove_pool(world: &World<'_>, name: &PoolName) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let pool = find_pool(intent, name)?;
    let group = intent.groups.values().find(|g| &g.pool == name);
    let group = group.map(|g| format!("group {0}: write another pool into groups/{0}/pool", g.name));
    let volume = intent.volumes.values().find(|v| v.pool.as_ref() == Some(name));
    let volume = volume.map(|v| format!("volume {0}: write another pool into volumes/{0}/pool", v.name));
    let disk = intent.disks.values().find(|d| d.pool.as_ref() == Some(name));
    let disk = disk.map(|d| format!("disk {0} of {1}: echo none > nodes/{1}/disks/{0}/pool", d.name, d.on));
    let shares = intent.members.values().find(|m| m.uses.contains_key(name));
    let shares = shares.map(|m| format!("storage of {0}: echo {name}=none > nodes/{0}/use", m.name));
    let moves = || {
        let lies = |a: &&Assignment| a.legs.values().any(|leg| leg.pool.as_ref() == Some(name));
        let a = intent.assignments.values().find(lies)?;
        Some(format!("volume {0}, which is still moving to another pool: see volumes/{0}/state", a.name()))
    };
    let mut snapshots = intent.snapshots.values().filter(|s| s.is_kept());
    let snapshot = snapshots.find(|s| s.on.values().any(|pool| pool == name));
    let snapshot =
        snapshot.map(|s| format!("snapshot {0}: find it with ls -d volumes/*/snapshots/{0}", s.name));
    match group.or(volume).or(disk).or(shares).or_else(moves).or(snapshot) {
        Some(user) => refuse(Errno::Busy, format!("pool {name} is used by {user}")),
        None => Ok(vec![Change::Delete(Record::Pool(pool.clone()).key())]),
    }
}

fn change_cluster(intent: &Intent, change: impl FnOnce(&mut Cluster)) -> Result<Txn, Refusal> {
    let Some(old) = &intent.cluster else { return refuse(Errno::ReadOnly, "this box belongs to no cluster") };
    let mut new = old.clone();
    change(&mut new);
    Ok(put_changed(Record::Cluster, old, new))
}

//! `nodes/BOX/use` and `holdfast join --use`: a pool starts or stops living in existing storage.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{Intent, Member, Pool, Record, Txn},
    refusal::{Errno, Refusal, quote},
    report::Vg,
    storage::backing::{self, Backing, Form, STORE_POOL},
    values::names::{BoxName, PoolName},
};

use super::{find_pool, find_staying, last_copies::check_no_last_copy, put, put_changed, refuse};
use crate::world::World;

pub(super) fn set(
    world: &World<'_>,
    on: &BoxName,
    changes: &BTreeMap<PoolName, Option<String>>,
) -> Result<Txn, Refusal> {
    let old = find_staying(world.intent, on)?;
    let Some((report, vgs)) = world.current(on).and_then(|report| Some((report, report.vgs.known()?))) else {
        return refuse(
            Errno::Failed,
            format!("the storage of {on} cannot be checked now: see health, then try again"),
        );
    };
    let (mut new, mut txn) = (old.clone(), Txn::new());
    for (name, typed) in changes {
        let (pool, vg) = (find_pool(world.intent, name)?, vgs.get(name));
        let Some(typed) = typed else {
            new.uses.remove(name).map_or(Ok(()), |old| check_release(world, on, name, &old, vg))?;
            continue;
        };
        let found = backing::find(&report.candidates, typed).map_err(|it| {
            Refusal::new(it.errno, format!("{it}; nodes/{on}/storage lists new storage within a minute"))
        })?;
        // It may have been renamed, or the box may have joined again.
        let is_set_up =
            vg.and_then(|vg| vg.shared.as_ref()).is_some_and(|it| it.backing.id == found.backing.id);
        if !is_set_up && old.uses.get(name) != Some(&found.backing) {
            check_vacant(world, on, name, vg, typed)?;
            found.check(name.as_str() == STORE_POOL)?;
            check_is_local(world, on, &found.backing)?;
        }
        let kind = pool.kind.within(found.backing.form);
        if kind != pool.kind && is_unused(world.intent, name) {
            txn.extend(put(Record::Pool(Pool { kind, ..pool.clone() })));
        } else {
            check_kind(pool, &found.backing)?;
        }
        new.uses.insert(name.clone(), found.backing.clone());
    }
    txn.extend(put_changed(Record::Member, old, new));
    Ok(txn)
}

/// The newcomer has checked its storage itself, but does not know the pools.
pub(super) fn check_newcomer(world: &World<'_>, newcomer: &Member) -> Result<(), Refusal> {
    newcomer.uses.iter().try_for_each(|(pool, backing)| check_kind(find_pool(world.intent, pool)?, backing))
}

/// Without LVM's cluster lock, writing the metadata of a group that two boxes see can corrupt its other LVs.
fn check_is_local(world: &World<'_>, on: &BoxName, backing: &Backing) -> Result<(), Refusal> {
    let sees_it = |other: &&BoxName| {
        world
            .current(other)
            .is_some_and(|report| report.candidates.iter().any(|it| it.backing.id == backing.id))
    };
    let others = world.intent.members.keys().filter(|other| *other != on);
    match others.filter(|_| backing.form == Form::Group).find(sees_it) {
        Some(other) => refuse(
            Errno::Invalid,
            format!(
                "{other} has storage with the same UUID as {}: choose local storage, or if their disks are \
                 clones, change it with vgchange --uuid",
                quote(&backing.name)
            ),
        ),
        None => Ok(()),
    }
}

fn check_kind(pool: &Pool, backing: &Backing) -> Result<(), Refusal> {
    if pool.kind.within(backing.form) == pool.kind {
        return Ok(());
    }
    let text = format!(
        "{} is a {}, but pool {} is of kind {}: name storage of that kind, or use this one in a new pool (mkdir pools/NAME)",
        quote(&backing.name),
        backing.form,
        pool.name,
        pool.kind.as_str()
    );
    refuse(Errno::NotSupported, text)
}

/// No box has storage or copies in it, so its kind can change.
fn is_unused(intent: &Intent, pool: &PoolName) -> bool {
    !intent.disks.values().any(|disk| disk.pool.as_ref() == Some(pool))
        && intent.members.values().all(|it| !it.uses.contains_key(pool) && !has_legs(intent, &it.name, pool))
}

fn has_legs(intent: &Intent, on: &BoxName, pool: &PoolName) -> bool {
    intent.assignments.values().any(|a| a.legs.get(on).is_some_and(|leg| leg.pool.as_ref() == Some(pool)))
}

/// A pool has one place on each box.
fn check_vacant(
    world: &World<'_>,
    on: &BoxName,
    pool: &PoolName,
    vg: Option<&Vg>,
    typed: &str,
) -> Result<(), Refusal> {
    let has_disks =
        world.intent.disks.values().any(|disk| &disk.on == on && disk.pool.as_ref() == Some(pool));
    let why = match (world.intent.backing(on, pool), vg.map(|vg| vg.shared.as_ref())) {
        (Some(other), _) => {
            format!("lives in {other} on {on}; to end that first: echo {pool}=none > nodes/{on}/use")
        }
        (None, Some(Some(old))) => format!("has not left {} on {on} yet: see health", old.backing),
        (None, None) if !has_disks => return Ok(()),
        (None, _) => format!("has disks on {on}: release them, or create another pool with mkdir pools/NAME"),
    };
    refuse(Errno::Busy, format!("{} cannot be used: pool {pool} {why}", quote(typed)))
}

/// A backing that is present has to be empty. An absent one is declared lost.
fn check_release(
    world: &World<'_>,
    on: &BoxName,
    pool: &PoolName,
    backing: &Backing,
    vg: Option<&Vg>,
) -> Result<(), Refusal> {
    let Some(vg) = vg else {
        return check_no_last_copy(
            world,
            on,
            pool,
            &format!("{backing} of {on}, which is absent: bring it back"),
        );
    };
    if vg.lvs.is_empty() && vg.snapshots.is_empty() && !has_legs(world.intent, on, pool) {
        return Ok(());
    }
    let what = if vg.has_volumes() || vg.lvs.is_empty() {
        format!(
            "copies, snapshots or trash: remove them, or move the copies with echo drain > nodes/{on}/duty"
        )
    } else {
        format!("a copy of the cluster store: remove the box instead, with rmdir nodes/{on}")
    };
    refuse(
        Errno::Busy,
        format!("pool {pool} cannot leave {} on {on} while that has {what}", quote(&backing.name)),
    )
}

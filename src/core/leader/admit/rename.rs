//! Another name for a pool or a box. Both its names stay taken. Never EINVAL: see `tree::rename`.
//!
//! Sentences are worded for the intent that people see, in which the alias is the first name.

use holdfast_model::{
    intent::{Intent, Member, Pool, Record, Txn, Volume},
    refusal::{Errno, Refusal},
    values::{
        names::{BoxName, PoolName},
        typed::check_is_no_word,
    },
};

use super::{find_box, find_pool, put_changed, refuse};
use crate::world::World;

pub(super) fn pool(world: &World<'_>, name: &PoolName, to: &PoolName) -> Result<Txn, Refusal> {
    let old = find_pool(world.intent, name)?;
    if to != name && old.alias.as_ref() != Some(to) {
        check_pool_name(world.intent, to)?;
        check_word("pool", to.as_str())?;
        let mut reports = world.reports.iter();
        if let Some((on, _)) = reports.find(|(_, r)| r.vgs.known().is_some_and(|vgs| vgs.contains_key(to))) {
            return refuse(
                Errno::Exists,
                format!("{on} still has disks of a pool \"{to}\": choose another name"),
            );
        }
    }
    Ok(put_changed(Record::Pool, old, Pool { alias: (to != name).then(|| to.clone()), ..old.clone() }))
}

pub(super) fn member(intent: &Intent, name: &BoxName, to: &BoxName) -> Result<Txn, Refusal> {
    let old = find_box(intent, name)?;
    if to != name && old.alias.as_ref() != Some(to) {
        if intent.members.contains_key(to) {
            return refuse(Errno::Exists, format!("box {to} exists: choose another name"));
        }
        check_no_alias(intent, to)?;
        check_word("box", to.as_str())?;
        let names_it = |volume: &&Volume| volume.place.boxes().is_some_and(|boxes| boxes.contains(to));
        if let Some(Volume { name, .. }) = intent.volumes.values().find(names_it) {
            let text = format!(
                "\"{to}\" was another box's name, and is still in the place file of {name}: reset that \
                 file first, with echo auto > volumes/{name}/place"
            );
            return refuse(Errno::Busy, text);
        }
    }
    Ok(put_changed(Record::Member, old, Member { alias: (to != name).then(|| to.clone()), ..old.clone() }))
}

pub(super) fn check_pool_name(intent: &Intent, new: &PoolName) -> Result<(), Refusal> {
    if intent.pools.contains_key(new) {
        return refuse(Errno::Exists, format!("pool {new} exists"));
    }
    intent.pools.values().find(|pool| pool.alias.as_ref() == Some(new)).map_or(
        Ok(()),
        |Pool { name, .. }| {
            refuse(
                Errno::Exists,
                format!(
                    "\"{new}\" is the original name of pool {name}, which LVM still uses: choose another"
                ),
            )
        },
    )
}

pub(super) fn check_no_alias(intent: &Intent, new: &BoxName) -> Result<(), Refusal> {
    intent.members.values().find(|m| m.alias.as_ref() == Some(new)).map_or(
        Ok(()),
        |Member { name, .. }| {
            refuse(
                Errno::Exists,
                format!("\"{new}\" is the original name of {name}, which DRBD still uses: choose another"),
            )
        },
    )
}

fn check_word(kind: &str, name: &str) -> Result<(), Refusal> {
    check_is_no_word(kind, name).or_else(|refusal| refuse(Errno::NotPermitted, refusal.text))
}

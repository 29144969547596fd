//! Writes into `backup`, `backup-secrets` and `backup-state`.

use holdfast_model::{
    backup::{BackupWish, SINCE_LEVEL},
    intent::{Group, Record, Txn, Volume},
    refusal::{Errno, Refusal},
};

use super::{check_all_know, find_group, find_volume, put_changed, refuse};
use crate::world::World;

pub(super) fn decide(world: &World<'_>, wish: &BackupWish) -> Result<Txn, Refusal> {
    let txn = match wish {
        BackupWish::Plan(name, plan) => {
            let old = find_group(world.intent, name)?;
            put_changed(Record::Group, old, Group { backup: plan.clone(), ..old.clone() })
        }
        BackupWish::Secrets(name, secrets) => {
            let old = find_group(world.intent, name)?;
            put_changed(Record::Group, old, Group { backup_secrets: secrets.clone(), ..old.clone() })
        }
        BackupWish::State(name, state) => {
            let old = find_volume(world.intent, name)?;
            let next = old.backup.as_ref().map_or(0, |it| it.serial).wrapping_add(1);
            if *state != old.backup && state.as_ref().is_some_and(|it| it.serial != next) {
                return refuse(
                    Errno::Exists,
                    format!("another box is backing up {name}: see volumes/{name}/backed-up"),
                );
            }
            return Ok(put_changed(Record::Volume, old, Volume { backup: state.clone(), ..old.clone() }));
        }
    };
    if !txn.is_empty() {
        check_all_know(world, SINCE_LEVEL, "off-site backups")?;
        if let BackupWish::Plan(_, Some(plan)) = wish {
            check_all_know(world, plan.level(), "read-all, or this keep")?;
        }
    }
    Ok(txn)
}

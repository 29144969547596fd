//! Writes into `backup`, `backup-secrets` and `backup-state`.

use holdfast_model::{
    backup::BackupWish,
    intent::{Group, Record, Txn, Volume},
    level,
    refusal::{Errno, Refusal},
};

use super::{find_group, find_volume, put_changed, refuse};
use crate::world::World;

pub(super) fn decide(world: &World<'_>, wish: &BackupWish) -> Result<Txn, Refusal> {
    match wish {
        BackupWish::Plan(name, plan) => {
            let old = find_group(world.intent, name)?;
            let declines_backup = plan.is_none() && world.intent.level() >= level::CURRENT;
            Ok(put_changed(
                Record::Group,
                old,
                Group { backup: plan.clone(), declines_backup, ..old.clone() },
            ))
        }
        BackupWish::Secrets(name, secrets) => {
            let old = find_group(world.intent, name)?;
            Ok(put_changed(Record::Group, old, Group { backup_secrets: secrets.clone(), ..old.clone() }))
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
            Ok(put_changed(Record::Volume, old, Volume { backup: state.clone(), ..old.clone() }))
        }
    }
}

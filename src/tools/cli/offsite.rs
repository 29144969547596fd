//! The subcommands of `holdfast offsite`.

use super::grammar::offsite::Offsite;
use crate::{
    backup::{
        offsite::{restore, restore_all, schedule, search, setup},
        standby::accept,
    },
    client::Tree,
    failure::Outcome,
};

pub(super) fn run(tree: Tree<'_>, verb: &Offsite) -> Outcome {
    match verb {
        Offsite::Setup { group, secrets, init } => setup::run(tree, group, secrets.as_deref(), *init),
        Offsite::Run { volumes, extras } => schedule::run(tree, volumes, *extras),
        Offsite::List { volume, choice } => search::list(tree, volume.as_deref(), choice),
        Offsite::Restore { volume, name, set, options } => {
            restore::run(tree, volume, name.as_deref().unwrap_or("%"), *set, options)
        }
        Offsite::RestoreAll(options) => restore_all::run(tree, options),
        Offsite::Accept => accept::run(tree),
    }
}

//! The subcommands of `holdfast offsite`.

use super::grammar::offsite::Offsite;
use crate::{
    backup::offsite::{accept, restore, restore_all, schedule, setup, store},
    client::Tree,
    failure::Outcome,
};

pub(super) fn run(tree: Tree<'_>, verb: &Offsite) -> Outcome {
    match verb {
        Offsite::Setup { group, secrets } => setup::run(tree, group, secrets.as_deref()),
        Offsite::Run { volumes, full, check } => {
            schedule::run(tree, volumes, store::Extras { full: *full, check: *check })
        }
        Offsite::List { volume, choice } => restore::list(tree, volume.as_deref(), choice),
        Offsite::Restore { volume, name, choice, spec } => {
            restore::one(tree, volume, name.as_deref(), choice, spec)
        }
        Offsite::RestoreAll { choice, spec } => restore_all::run(tree, choice, spec),
        Offsite::Accept => accept::run(tree),
    }
}

//! `holdfast offsite`: scheduled backups with restic, and a standby at a second cluster. The format and the reasons
//! are in docs/internals/offsite.md.

mod accept;
mod catalog;
mod check;
mod child;
mod claim;
mod link;
mod manifest;
mod restic;
mod restore;
mod restore_all;
mod schedule;
mod settings;
mod setup;
mod standby;
mod store;

use super::{Global, Outcome, grammar::offsite::Offsite};

pub(super) fn run(args: &Global, verb: &Offsite) -> Outcome {
    match verb {
        Offsite::Setup { group, secrets } => setup::run(args.mount(), group, secrets.as_deref()),
        Offsite::Run { volumes, full, check } => {
            schedule::run(args, volumes, store::Extras { full: *full, check: *check })
        }
        Offsite::List { volume, choice } => restore::list(args.mount(), volume.as_deref(), choice),
        Offsite::Restore { volume, name, choice, spec } => {
            restore::one(args, volume, name.as_deref(), choice, spec)
        }
        Offsite::RestoreAll { choice, spec } => restore_all::run(args, choice, spec),
        Offsite::Accept => accept::run(args),
    }
}

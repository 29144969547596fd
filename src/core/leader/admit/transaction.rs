//! Several requests that are granted together or not at all.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Intent, Txn, aliases::Aliases},
    refusal::{Errno, Kind, Refusal},
    values::names::{BoxName, VolumeName},
    wish::{Request, Wish},
};

use super::{decide, find_volume};
use crate::world::World;

pub(super) fn all(
    world: &World<'_>,
    me: &BoxName,
    by: &BoxName,
    wishes: &[Wish],
    request: &Request,
) -> Result<Txn, Refusal> {
    let (mut intent, mut txn) = (world.intent.clone(), Txn::new());
    for (at, wish) in wishes.iter().enumerate() {
        let part =
            Request { seed: Request::part_seed(&request.seed, at), at_s: request.at_s, wish: wish.clone() };
        let changes = decide(&World { intent: &intent, ..*world }, me, by, &part)?;
        intent.apply(&changes);
        txn.extend(changes);
    }
    Ok(last_of_each(txn))
}

/// Leaves out the changes that later ones overwrite.
pub(super) fn last_of_each(mut txn: Txn) -> Txn {
    let mut seen = BTreeSet::new();
    txn.reverse();
    txn.retain(|change| seen.insert(change.key()));
    txn.reverse();
    txn
}

/// The fingerprint was taken from a view, which shows renamed boxes and pools under their new names.
pub(super) fn unchanged(intent: &Intent, name: &VolumeName, fingerprint: u32) -> Result<Txn, Refusal> {
    let mut shown = find_volume(intent, name)?.clone();
    if !intent.is_shown {
        Aliases::of(intent).volume(&mut shown);
    }
    if shown.fingerprint() != fingerprint {
        return conflict(name.as_str());
    }
    Ok(Txn::new())
}

fn conflict(what: &str) -> Result<Txn, Refusal> {
    Err(Refusal::new(Errno::Busy, format!("{what} was changed by another request: try again"))
        .with(Kind::Conflict))
}

pub(super) fn settings_unchanged(intent: &Intent, fingerprint: u32) -> Result<Txn, Refusal> {
    if intent.settings_fingerprint() != fingerprint {
        return conflict("a setting");
    }
    Ok(Txn::new())
}

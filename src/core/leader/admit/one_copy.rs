//! DRBD 8.4: refuses a `mv` or a drain that would leave a volume in use with one copy for a whole resync.

use holdfast_model::{
    intent::{Txn, Volume},
    level,
    refusal::{Errno, Refusal},
    values::names::BoxName,
};

use super::{refuse, words};
use crate::{
    leader::{
        place::Wanted,
        replicas::{can_pass, find_places, staying},
    },
    world::{World, replica::Replica, usage::opener},
};

/// The boxes from and to which a good copy of `new` moves in that way. `after` has the request's changes.
fn exposing_move(before: &World<'_>, after: &World<'_>, new: &Volume) -> Option<(BoxName, BoxName)> {
    let (old, a) = (before.intent.volumes.get(&new.name)?, before.intent.assignments.get(&new.id)?);
    let drbd = a.replicas().find_map(|on| before.drbd(on)).filter(|drbd| !drbd.is_9())?;
    let is_in_use = opener(before, a, old).is_some() || old.wanted_service().is_some();
    let is_redundant =
        a.replicas().count() == 2 && Replica::copies(before, a).all(|copy| copy.is_up_to_date());
    // Until then, the word that accepts the risk is refused as new.
    let is_upgraded = before.intent.level() >= level::CURRENT;
    let pool = before.intent.pool_of(new).filter(|_| is_in_use && is_redundant && is_upgraded)?;

    let wanted = Wanted::of(after.intent, new, &pool, drbd);
    let stayed = staying(before, a, &Wanted::of(before.intent, old, &pool, drbd));
    let (stays, to) = (staying(after, a, &wanted), find_places(after, a, &wanted, 1).0.pop()?);
    let moves = |copy: &Replica<'_>| {
        stayed.contains(copy.on) && !stays.contains(copy.on) && stays.len() < wanted.replicas
    };
    let from = Replica::copies(before, a).filter(moves).find(|copy| !can_pass(copy, &to, &pool, drbd))?;
    Some((from.on.clone(), to))
}

const CAUSE: &str = "since DRBD 8.4 can avoid that only between two thin or two ZFS pools with free space";

/// For a `mv`, which makes the volume `new`.
pub(super) fn check_move(world: &World<'_>, new: &Volume) -> Result<(), Refusal> {
    let Some((from, to)) = exposing_move(world, world, new) else { return Ok(()) };
    let name = &new.name;
    refuse(
        Errno::Busy,
        format!(
            "{name} is in use, and would have one copy until its resync to {to} ends, {CAUSE}; to accept the risk: echo {to} \
             one-copy=yes > volumes/{name}/on/{from}/move-to"
        ),
    )
}

/// For a drain of this box, which `txn` begins.
pub(super) fn check_drain(world: &World<'_>, on: &BoxName, txn: &Txn) -> Result<(), Refusal> {
    let mut intent = world.intent.clone();
    intent.apply(txn);
    let after = World { intent: &intent, ..*world };
    let has_copy = |volume: &&Volume| {
        intent.assignments.get(&volume.id).is_some_and(|a| a.replicas().any(|it| it == on))
    };
    let is_exposed =
        |volume: &&Volume| exposing_move(world, &after, &Volume { aim: None, ..(*volume).clone() }).is_some();

    let exposed =
        Vec::from_iter(intent.volumes.values().filter(has_copy).filter(is_exposed).map(|it| &it.name));
    if exposed.is_empty() {
        return Ok(());
    }
    refuse(
        Errno::Busy,
        format!(
            "volumes in use would have one copy until their resyncs end ({}{}), {CAUSE}; to accept the risk: echo drain \
             one-copy=yes > nodes/{on}/duty",
            words(exposed.iter().take(5)),
            if exposed.len() > 5 { " ..." } else { "" }
        ),
    )
}

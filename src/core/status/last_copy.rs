//! What `health` says when one usable copy of a volume or of the cluster store is left, or none.

use holdfast_model::{
    intent::{Assignment, Volume},
    values::names::BoxName,
};

use super::{redundancy::usable_copies, state::State};
use crate::{
    leader::last_copy::{Left, force_advice, left_on, snapshot, user},
    world::{replica::Replica, usage::primaries, view::View},
};

/// The volume asks for two copies or more, and depends on one.
pub(super) fn single(view: &View, volume: &Volume, a: &Assignment, state: &State) -> Option<String> {
    let asked = view.intent.replicas_of(volume);
    if asked < 2 || !a.born || matches!(state, State::Ready | State::Stopped(_)) {
        return None;
    }
    one_left(view, a, &format!("volumes/{}", volume.name), asked.into())
}

/// The cluster store has two copies or more, and depends on one.
pub(super) fn single_of_store(view: &View, store: &Assignment) -> Option<String> {
    let copies = store.replicas().count();
    one_left(view, store, "the cluster's own state", copies).filter(|_| copies > 1)
}

fn one_left(view: &View, a: &Assignment, about: &str, copies: usize) -> Option<String> {
    let [on] = &usable_copies(view, a)[..] else { return None };
    Some(format!(
        "{about}: only one usable copy of {copies}, on {on}: keep {on} running until another is UpToDate"
    ))
}

/// What a stopped volume waits for if no box or disk is missing, but its thin copies were detached.
pub(super) fn after_failed_writes(view: &View, a: &Assignment) -> Option<String> {
    let world = view.world();
    let thin = |copy: Replica<'_>| copy.lv().filter(|_| copy.has_disk() && !a.is_meta())?.1.thin;
    let pools: Vec<_> = Replica::copies(&world, a).map(thin).collect::<Option<_>>()?;
    let has_failed = |on: &&BoxName| {
        Replica::copies(&world, a).all(|copy| !copy.is_up_to_date()) && view.alive.contains(*on)
    };
    match primaries(&world, a).into_iter().find(has_failed) {
        Some(on) => {
            Some(format!("writes failed on all copies; unmount or close it on {on}, and it continues"))
        }
        None => pools.iter().all(|pool| pool.full).then(|| "it continues when its pool has space".to_owned()),
    }
}

/// The commands by which a stopped volume can continue, each with what it costs. Empty: there is none now.
pub(super) fn choices(view: &View, a: &Assignment) -> Vec<String> {
    let (world, name) = (view.world(), a.name());
    let left: Vec<_> = view.alive.iter().filter_map(|on| Some((on, left_on(&world, a, on).ok()?))).collect();
    let with = |what: Left| left.iter().filter(move |(_, left)| *left == what).map(|(on, _)| *on);
    let mut choices = Vec::new();
    let whole: Vec<_> = with(Left::Whole).map(BoxName::as_str).collect();
    if !whole.is_empty() {
        choices.push(format!(
            "echo only BOX > volumes/{name}/check, which keeps the copy on BOX and discards newer writes \
             (BOX: {})",
            whole.join(" or ")
        ));
    }
    for on in with(Left::Inconsistent) {
        if view.intent.volume_of(a).and_then(|volume| snapshot(&world, volume, on, 0)).is_some() {
            choices.push(format!(
                "{on} has a snapshot from before its resync; to roll back to that snapshot, losing all \
                 writes since that copy was last UpToDate: echo only {on} > volumes/{name}/check"
            ));
        }
        if view.intent.volume_of(a).is_some() {
            choices.push(force_advice(name, on));
        }
    }
    if let Some((first, by)) = choices.first_mut().zip(left.iter().find_map(|(on, _)| user(&world, a, on))) {
        first.insert_str(0, &unmount_on(view, a, by));
    }
    choices
}

/// Follows [`choices`], if one of two copies is on a box that is away.
pub(super) fn for_whole_box(view: &View, a: &Assignment) -> Option<String> {
    let (there, away): (Vec<_>, Vec<_>) = a.replicas().partition(|on| view.alive.contains(*on));
    let ([there], [away]) = (&there[..], &away[..]) else { return None };
    only(view, a, there).filter(|_| !a.is_meta() && view.leader.is_some())?;
    Some(format!("; for all volumes of {away}: holdfast continue-without {away}"))
}

/// `echo only BOX`, after what has to be done before it. None: it would be refused.
pub(super) fn only(view: &View, a: &Assignment, on: &BoxName) -> Option<String> {
    let world = view.world();
    left_on(&world, a, on).ok().filter(|left| *left == Left::Whole)?;
    let first = user(&world, a, on).map(|by| unmount_on(view, a, by)).unwrap_or_default();
    Some(format!("{first}echo only {on} > volumes/{}/check", a.name()))
}

fn unmount_on(view: &View, a: &Assignment, by: &BoxName) -> String {
    match view.intent.volume_of(a).filter(|volume| volume.manual_primary() == Some(by)) {
        Some(_) => {
            format!(
                "unmount the volume on {by}, echo secondary > volumes/{}/on/{by}/role, and then: ",
                a.name()
            )
        }
        None => format!("unmount the volume on {by}, and then: "),
    }
}

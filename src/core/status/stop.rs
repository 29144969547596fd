//! What it would cost to stop a box now, for who wants to switch it off or restart it: `nodes/BOX/health`.

use holdfast_model::{
    drbd::{DiskState, Peer, Role, vote::majority},
    intent::{Assignment, Leg},
    values::names::BoxName,
};

use super::{
    leg::{LegState, leg_state},
    mounts::never_mounted,
    services::can_move_from,
    setup::after_reboot,
};
use crate::world::{links::is_quorate, replica::Replica, view::View};

/// What could not be used any more without this box, a sentence for each; empty: nothing.
pub fn stopping_costs(view: &View, name: &BoxName) -> Vec<String> {
    if !view.alive.contains(name) {
        return vec![format!("{name} is away, so the state of its copies is unknown")];
    }
    let (world, born) = (view.world(), view.intent.assignments.values().filter(|a| a.born));
    let costs = born.filter_map(|a| Replica::of(&world, a, name)).flat_map(|leg| costs(view, &leg));
    let mounts = view.current(name).into_iter().flat_map(|report| never_mounted(view, name, report));
    costs.chain(super::snapshots::only_on(view, name)).chain(mounts).chain(after_reboot(view, name)).collect()
}

/// The volumes that have their only good copy on this box while another one is made: what a moment's patience
/// would save.
pub fn copied_from_here(view: &View) -> Vec<&str> {
    let Some(me) = &view.me else { return Vec::new() };
    let world = view.world();
    let is_made = |a: &Assignment, name: &BoxName| matches!(leg_state(view, a, name), LegState::Syncing(..));
    let all = view.intent.assignments.values().filter(|a| a.born);
    let own = all.filter_map(|a| Replica::of(&world, a, me)).filter(Replica::has_copy);
    let good = own.filter(|copy| copy.disk_by_name() == Some(DiskState::UpToDate)).map(|copy| copy.a);
    let here = good.filter(|a| good_elsewhere(view, a, me) == 0);
    here.filter(|a| a.replicas().any(|name| is_made(a, name))).map(Assignment::name).collect()
}

/// Its box has the resource up. One that only votes counts once it is linked to all copies that are there.
pub fn is_there(leg: &Replica<'_>) -> bool {
    let mut copies = Replica::copies(&leg.world, leg.a).filter(|copy| copy.report().is_some());
    let is_linked = |copy: Replica<'_>| leg.peer(&copy).is_some_and(Peer::is_connected);
    leg.resource().is_some() && (leg.has_copy() || copies.all(is_linked))
}

/// How many good copies there are but for that of `name`.
fn good_elsewhere(view: &View, a: &Assignment, name: &BoxName) -> usize {
    let is_good = |other: &Replica<'_>| {
        other.on != name
            && is_there(other)
            && !a.unverified.contains(other.on)
            && matches!(leg_state(view, a, other.on), LegState::Good | LegState::Small)
    };
    Replica::copies(&view.world(), a).filter(is_good).count()
}

fn costs(view: &View, leg: &Replica<'_>) -> Vec<String> {
    let (name, a) = (leg.on, leg.a);
    let about =
        if a.is_meta() { "the cluster's own state".to_owned() } else { format!("volumes/{}", a.name()) };
    let copies = good_elsewhere(view, a, name);
    let mut lines = Vec::new();
    let mut line = |text: String| lines.push(format!("{about}: {text}"));
    let open = leg
        .resource()
        .is_some_and(|r| r.role == Role::Primary || r.devices.values().any(|d| d.open == Some(true)));
    if open && !a.is_meta() && !can_move_from(leg) {
        line(format!("it is in use on {name}"));
    }
    if leg.has_copy() && copies == 0 {
        line(format!("the only reachable UpToDate copy is on {name}"));
    }
    let drbd = view.world().drbd(name);
    let nine = drbd.is_some_and(|drbd| drbd.is_9());
    let votes = |leg: &Leg, copy: bool| leg.pool.is_some() == copy && !leg.had_copy && !leg.silent;
    let there = |copy: bool| {
        let others = Replica::all(&leg.world, a).filter(|other| other.on != name && votes(other.leg, copy));
        others.filter(is_there).count()
    };
    let left = there(true) + there(false);
    if nine && a.legs.len() > 2 && !is_quorate(a, there(true), there(false)) {
        line(format!("{left} of its {} boxes would be left, which is not a majority", a.legs.len()));
    }
    // See `can_be_strict` in res_file/write.rs.
    let replicas = a.replicas().count();
    if nine && a.is_meta() && replicas > 2 && copies > 0 && copies * 2 < replicas {
        line(format!("{copies} of its {replicas} copies would be left, which is not a majority"));
    }
    let (members, others) =
        (view.intent.members.len(), view.alive.iter().filter(|other| *other != name).count());
    if a.is_fenced() && leg.has_copy() && others < majority(members) {
        line(format!("{others} of {members} boxes would be left to vote, which is not a majority"));
    }
    if a.is_meta() && view.leader.as_ref() == Some(name) && !a.elects(&view.intent.members, drbd) {
        line(format!(
            "{name} leads, and no other box takes over automatically: echo BOX > preferred-leader first, \
             to make another box the leader"
        ));
    }
    lines
}

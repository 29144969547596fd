//! A volume comes back from the trash.

use holdfast_model::{
    intent::{Assignment, Change, Fencing, Record, Removal, Txn},
    refusal::{Errno, Refusal},
    values::names::VolumeName,
    wish::Request,
};

use super::{refuse, volume::check_other_name};
use crate::{
    leader::{
        dropped,
        pairs::give_quorum,
        replicas::{removal, take_leg},
        taken::clash,
        trash::{find, is_there},
    },
    world::{World, replica::Replica},
};

/// Restores a removed volume under this name.
pub(super) fn bring_back(
    world: &World<'_>,
    label: &str,
    name: &VolumeName,
    request: &Request,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let removed = find(intent, label)?;
    if &removed.volume.name != name {
        check_other_name(name)?;
    }
    if intent.volumes.contains_key(name) {
        return refuse(Errno::Exists, format!("volume {name} exists: choose another name"));
    }
    // DRBD may be on its way down, under who opens it. One without a node id waits only for a disk.
    let open = || {
        let orders = intent.removals_of(&removed.assignment.id).map(|(_, order)| order);
        orders.filter(|order| !only_lies_there(world, &removed.assignment, order))
    };
    let goes = |order: &&Removal| world.alive.contains(&order.on) && order.leg.node_id != Removal::NO_NODE_ID;
    if let Some(order) = open().find(goes).or_else(|| intent.removal_into(&removed.assignment.id)) {
        let on = &order.on;
        let others = world.trash_that_spares(order).into_iter().flat_map(|it| it.assignment.legs.keys());
        let next = match others.chain([on]).find(|name| !world.alive.contains(*name)) {
            Some(away) => format!("bring {away} back first"),
            None => "try again in a few seconds".to_owned(),
        };
        return refuse(Errno::Busy, format!("{label} is still being taken down on {on}: {next}"));
    }
    if let Some(other) = intent.assignment_of(&removed.assignment.resource) {
        let text = format!(
            "{label} is still handing its resource name over to {}: try again when all its boxes are online",
            other.name()
        );
        return refuse(Errno::Busy, text);
    }
    let clashes = |on| Some((on, clash(world, &removed.assignment, on)?));
    if let Some((on, what)) = removed.assignment.legs.keys().find_map(clashes) {
        let text = format!(
            "{label} needs the {what}, which something else on {on} uses: find that with drbdadm dump"
        );
        return refuse(Errno::Busy, text);
    }
    // Who is away and has an old copy to remove must not hold up the others.
    let still = |(key, order): (&String, &Removal)| match order.keep {
        true => Change::Delete(key.clone()),
        false => Change::Put(Record::Removal(order.clone().unlinked())),
    };
    let mut txn: Txn = intent.removals_of(&removed.assignment.id).map(still).collect();
    let (mut volume, mut a) = (removed.volume.clone(), removed.assignment.clone());
    volume.name = name.clone();
    volume.clients.retain(|on| intent.members.get(on).is_some_and(|member| !member.leaving));
    a.rename(name);
    // Boxes have forgotten what they voted of it (8.4): that begins anew when the copies have met.
    a.fencing = Fencing::Off;
    // All copies were good, and those that can be seen do: others would be waited for, by DRBD or by who
    // votes.
    let (there, away): (Vec<_>, Vec<_>) =
        removed.assignment.legs.iter().partition(|(on, leg)| is_there(world, removed, on, leg));
    for (on, leg) in away.into_iter().filter(|_| !there.is_empty()) {
        take_leg(&mut a, on);
        let order = removal(&removed.assignment, on, leg.clone());
        txn.push(Change::Delete(Record::Removal(Removal { keep: true, ..order.clone() }).key()));
        txn.push(Change::Put(Record::Removal(order.unlinked())));
    }
    // A kernel that nobody saw take its copy down may have been written since, or is now.
    let unseen = open().filter(|order| order.is_linked() && !a.legs.contains_key(&order.on)).cloned();
    txn.extend(dropped::to_trash(world, &volume, &a, unseen, true, request));
    txn.push(Change::Delete(Record::Trash(removed.clone()).key()));
    let mut after = intent.clone();
    after.apply(&txn);
    give_quorum(&World { intent: &after, ..*world }, &mut a, &volume);
    txn.push(Change::Put(Record::Volume(volume)));
    txn.push(Change::Put(Record::Assignment(a)));
    Ok(txn)
}

/// The copy is down and without its file, and its LV is not removed for now: it cannot be seen, or no kept copy can.
/// An order for a leg without a copy ends in a moment, and until then its box cannot break the tie.
fn only_lies_there(world: &World<'_>, a: &Assignment, order: &Removal) -> bool {
    let copy = Replica::new(world, a, &order.on, &order.leg);
    let is_down = copy.report().is_some_and(|report| {
        report.drbd.known().is_some_and(|all| !all.contains_key(&a.resource))
            && report.conf.known().is_some_and(|all| !all.contains_key(&a.resource))
    });
    is_down
        && copy.has_copy()
        && !order.keep
        && (!copy.has_disk() || world.trash_out_of_sight(order).is_some())
}

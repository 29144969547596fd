//! The lines of `health` about one resource's copies: a volume's, or those of the cluster's own state.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Role, bitmaps::Peers, fence::linked_disk, vote::majority},
    intent::{Assignment, Duty, Member, Removal, Volume},
    report::Report,
    step::lane,
    values::{
        date::span_text,
        names::{BoxName, PoolName},
    },
    wish::Wish,
};

use super::differences;
use super::{
    advised::{advised, not_yet},
    cause::{Cause, Stop},
    hung, initial_sync, last_copy, mounts, network,
    pending::{lacks_vote, still_voted_for},
    placing,
    problem::{CLUSTER, Code, Problem},
    redundancy::usable_copies,
    state::{State, resource_state, spare, volume_state},
};
use crate::{
    leader::{
        assign::META_REPLICAS,
        dropped::why_not_kept,
        last_copy::left_on,
        place,
        split::{are_split, split_pair},
    },
    world::{blocker::Blocker, inactive_replicas::inactive, links::may_win, replica::Replica, view::View},
};

/// In place of any advice to go on without other boxes.
pub(super) const EARLY: &str =
    "holdfast has just started here and has not reached another box yet: check again in 20 seconds";

/// The resource that the wishes lie on: its copies are the cluster's memory.
pub(super) fn meta(view: &View) -> Vec<Problem> {
    let Some(meta) = view.intent.meta() else { return Vec::new() };
    let mut lines = Vec::new();
    let replicas: BTreeSet<_> = meta.replicas().collect();
    let pools: BTreeSet<_> = meta.legs.values().filter_map(|leg| leg.pool.as_ref()).collect();
    let others = view.all_current().filter(|(name, report)| {
        let vgs = report.vgs.known();
        let stays = |member: &Member| !member.leaving && member.duty == Duty::Active;
        let stays = view.intent.members.get(*name).is_some_and(stays);
        let has_disk = |pool: &&PoolName| {
            let avoided = view.world().avoided(name, report, pool);
            let vg = vgs.and_then(|vgs| vgs.get(*pool)).filter(|vg| vg.missing_pvs == 0);
            vg.is_some_and(|vg| vg.pvs.keys().any(|pv| !avoided.contains(pv.as_str())))
        };
        stays && !replicas.contains(name) && pools.iter().any(has_disk)
    });
    let others: Vec<_> = others.map(|(name, _)| name.to_string()).collect();
    let drbd = view.all_current().find_map(|(_, report)| report.drbd_version);
    let wanted = drbd.map_or(1, |drbd| META_REPLICAS.min(place::replicas_max(drbd, Peers::USUAL)));
    if replicas.len() < wanted && !others.is_empty() {
        lines.push(format!(
            "the cluster's own state has {} of {wanted} copies; more are being created automatically, one \
             at a time, on {}; if this persists, see `errors`",
            replicas.len(),
            others.join(" ")
        ));
    }
    lines.extend(match resource_state(view, meta, &lane(&meta.resource)) {
        // Whether it can be used is said by the line about the leader.
        State::Degraded(why) => Some(format!(
            "the cluster's own state: degraded: {why}; it has fewer copies than required: {}",
            network::closed_port(view, meta).as_deref().unwrap_or("bring back the missing box or disk")
        )),
        State::Syncing(_) => last_copy::single_of_store(view, meta),
        state @ (State::Unsized
        | State::Undeployed
        | State::Creating
        | State::Ready
        | State::Moving(_)
        | State::Waiting
        | State::Growing
        | State::Stopped(_)
        | State::Wedged(_)
        | State::Failed(_)) => sentence(view, Some(meta), "the cluster's own state", &state),
    });
    lines.extend(network::without_link(view, meta, "the cluster's own state"));
    lines.extend(kept(view, meta, "the cluster's own state").into_iter().map(|problem| problem.text));
    lines.extend(frozen(view, meta, "the cluster's own state"));
    lines.extend(unsure(view, meta, "the cluster's own state"));
    let split = split_meta(view, meta).or_else(|| split(view, meta, "the cluster's own state"));
    let split = split.map(|text| Code::StoreDegraded.at(CLUSTER, text).because(Cause::SplitStore));
    Code::StoreDegraded.each(CLUSTER, lines).chain(split).collect()
}

pub(super) fn replication(view: &View, volume: &Volume) -> Vec<Problem> {
    let about = lane(volume.name.as_str());
    let assignment = view.intent.assignments.get(&volume.id);
    let state = volume_state(view, volume);
    let code = if matches!(state, State::Stopped(_)) { Code::VolumeStopped } else { Code::VolumeDegraded };
    let problem = |text| code.at(&about, text).because(assignment.and_then(|a| why_stopped(view, a, &state)));
    let mut lines = Vec::from_iter(sentence(view, assignment, &about, &state).map(problem));
    if let Some(assignment) = assignment {
        lines.extend(Code::SingleCopy.each(&about, last_copy::single(view, volume, assignment, &state)));
        lines.extend(Code::SingleCopy.each(&about, unreturned_votes(view, assignment, &about, &state)));
        if lines.is_empty() {
            lines.extend(Code::VolumeDegraded.each(&about, resyncing(view, volume, assignment, &state)));
        }
        if !lines.is_empty() && initial_sync::is_running(view, volume, &state) {
            lines = vec![initial_sync::problem(view, volume, &about)];
        }
        lines.extend(Code::CopyBlocked.each(&about, waits_for_close(view, volume, assignment, &about)));
        lines.extend(Code::CopyMisplaced.each(&about, placing::problems(view, volume, assignment, &about)));
        lines.extend(Code::PrimaryAway.each(&about, held_by_away(view, volume, &about)));
        lines.extend(Code::PrimaryAway.each(&about, contested(view, volume, assignment, &about)));
        lines.extend(Code::CopyBlocked.each(&about, unborn(view, assignment, &about)));
        let vote = network::without_link(view, assignment, &about);
        lines.extend(
            Code::VoteMissing.each(&about, vote.or_else(|| awaits_vote(view, volume, assignment, &state))),
        );
        lines.extend(Code::CopyMaybeStale.each(&about, perhaps_old(view, assignment, &about)));
        lines.extend(differences::problem(view, assignment, &about));
        lines.extend(Code::CopyBlocked.each(&about, waited_for(view, assignment, &about)));
        lines.extend(kept(view, assignment, &about));
        lines.extend(Code::VolumeFrozen.each(&about, frozen(view, assignment, &about)));
        lines.extend(hung::problems(view, assignment, &about));
        lines.extend(Code::VoteMissing.each(&about, unsure(view, assignment, &about)));
        lines.extend(
            Code::SplitBrain.each(&about, split(view, &view.intent.with_leaving(assignment), &about)),
        );
        lines.extend(Code::FilesystemStopped.each(&about, mounts::stopped(view, assignment, &about)));
    }
    lines
}

/// A requested copy cannot be used yet, though no box or disk is missing.
fn resyncing(view: &View, volume: &Volume, a: &Assignment, state: &State) -> Option<String> {
    let is_at_work = matches!(state, State::Syncing(_) | State::Moving(_) | State::Waiting | State::Growing);
    let (usable, asked) =
        (is_at_work.then(|| usable_copies(view, a).len())?, view.intent.replicas_of(volume));
    (usable < asked.into()).then(|| {
        format!(
            "volumes/{0}: only {usable} of its {asked} copies can be used until the resync ends: to wait for that, \
             holdfast wait --synced {0}",
            volume.name
        )
    })
}

/// All copies are there, and a vote is possible that does not count yet.
fn awaits_vote(view: &View, volume: &Volume, a: &Assignment, state: &State) -> Option<String> {
    (*state == State::Ready && lacks_vote(view, a)).then(|| {
        format!(
            "volumes/{0}: has no third quorum vote yet, so it does not survive a partition safely: to wait for that, \
             holdfast wait --synced {0}",
            volume.name
        )
    })
}

fn why_stopped(view: &View, a: &Assignment, state: &State) -> Option<Cause> {
    let State::Stopped(why) = state else { return None };
    let can_choose = !view.is_early
        && sleeping(view, a).is_none()
        && view.alive.iter().any(|on| last_copy::only(view, a, on).is_some());
    Some(Cause::Stopped { id: a.id.clone(), why: why.clone(), can_choose })
}

/// 8.4: the role is where nobody can be asked.
fn held_by_away(view: &View, volume: &Volume, about: &str) -> Option<String> {
    let on = volume.manual_primary().filter(|on| !view.alive.contains(*on))?;
    Some(format!(
        "{about}: {on}, which is unreachable, has the Primary role; to use the volume on another box, make \
         sure that {on} is off, then echo secondary > {about}/on/{on}/role"
    ))
}

/// 8.4: the role was moved from a box that kept it, and is away now.
fn contested(view: &View, volume: &Volume, assignment: &Assignment, about: &str) -> Option<String> {
    let on = volume.manual_primary().filter(|_| !assignment.is_fenced())?;
    let by = view.current(on)?.contested.get(&assignment.resource).filter(|by| !view.alive.contains(*by))?;
    Some(format!(
        "{about}: {on} is not made Primary, since {by} is unreachable and may still use the volume: bring \
         {by} back; or make sure that it is off, then write `secondary` and then `primary` into \
         {about}/on/{on}/role"
    ))
}

/// It is being made, and a box that is to have a copy has gone or is not reached.
fn unborn(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let stands = || view.all_current().any(|(_, report)| report.waits.contains_key(&assignment.resource));
    if !assignment.born
        && stands()
        && let Some(how) = network::closed_port(view, assignment)
    {
        return Some(format!("{about}: is not made yet, since its copies do not connect: {how}"));
    }
    let on = assignment.replicas().find(|on| !assignment.born && !view.alive.contains(*on))?;
    let wish = Wish::RemoveVolume(view.intent.volume_of(assignment)?.name.clone());
    let remove = advised(view, wish, format!("rmdir {about}"));
    Some(format!(
        "{about}: is not made yet, since {on} is unreachable: bring {on} back, or remove the volume and \
         recreate it: {remove}"
    ))
}

/// Nobody decides which of two copies counts, and this box has not seen the other since it started.
fn perhaps_old(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let me = view.me.as_ref().filter(|me| assignment.replicas().any(|name| name == *me))?;
    let nine = view.current(me)?.drbd_version?.is_9();
    let decided = if nine { assignment.legs.len() != 2 } else { assignment.is_fenced() };
    let other = assignment.replicas().find(|name| *name != me && !view.reports.contains_key(*name))?;
    (!decided && !assignment.is_guarded() && assignment.born).then(|| {
        format!(
            "{about}: {other} was not reachable at any time after holdfast started on {me}. If {other} \
             used the volume while {me} was off, the copy here is STALE: do not use it until {other} is \
             back"
        )
    })
}

/// A box is given up, and its copy is not made anew all the same.
fn waited_for(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let world = view.world();
    let mut given_up = Replica::copies(&world, assignment).filter(|copy| world.is_evicted(copy.on));
    given_up.find_map(|copy| {
        let name = copy.on;
        let undecided =
            assignment.legs.len() == 2 && !assignment.is_fenced() && view.intent.members.len() > 2;
        if undecided && copy.blocker().is_none() {
            let remove = advised(view, Wish::RemoveBox(name.clone()), format!("rmdir nodes/{name}"));
            return Some(format!(
                "{about}: its copy on {name} is not recreated: the volume has no third quorum vote, so \
                 that copy may have newer writes; bring {name} back; if that box is permanently lost, \
                 remove it: {remove}"
            ));
        }
        let choices = last_copy::choices(view, assignment).join("; or: ");
        let why = match copy.blocker()? {
            Blocker::InUse if view.intent.volume_of(assignment)?.manual_primary() != Some(name) => {
                format!("the volume is in use on that box; start holdfast on {name}, or switch {name} off")
            }
            Blocker::InUse => format!(
                "that box has the Primary role; if {name} will stay off, release the role: echo secondary \
                 > {about}/on/{name}/role"
            ),
            Blocker::Last if copy.may_be_ahead() && !choices.is_empty() => format!(
                "the other copies may lack its latest writes; bring {name} back; if that box is \
                 permanently lost, continue without those writes: {choices}"
            ),
            Blocker::Last | Blocker::Voted => {
                let or = let_vote(view, assignment).unwrap_or_default();
                format!("the other copies may lack its data; bring {name} back{or}")
            }
            Blocker::RunsOn | Blocker::Unborn | Blocker::Broken => return None,
        };
        Some(format!("{about}: its copy on {name} is not recreated: {why}"))
    })
}

/// 8.4: a copy that booted alone is only Consistent. Its kernel asks for the votes when it is promoted.
fn let_vote(view: &View, a: &Assignment) -> Option<String> {
    let world = view.world();
    let copy = Replica::copies(&world, a).find(|copy| copy.disk() == Some(DiskState::Consistent))?;
    (a.is_fenced() && !a.is_meta() && may_win(&world, a, copy.on)).then(|| {
        format!(
            ", or have the boxes confirm the copy on {}: run holdfast wait --primary {} there",
            copy.on,
            a.name()
        )
    })
}

/// 8.4: nobody can use the device without a copy on the same box.
fn waits_for_close(view: &View, volume: &Volume, assignment: &Assignment, about: &str) -> Option<String> {
    let on = volume.manual_primary()?;
    if Replica::of(&view.world(), assignment, on)
        .is_some_and(|copy| copy.is_homeless() && !copy.has_disk() && copy.is_redundant())
    {
        return Some(format!(
            "{about}: its lost copy can be recreated only on {on}, since the volume is in use there: plug \
             a blank disk into {on}; or, to let another box take the copy, unmount the volume, then echo \
             secondary > {about}/on/{on}/role"
        ));
    }
    let waits = assignment.replicas().count() > 1 && spare(view, volume, assignment).all(|name| name == on);
    let waits = waits && spare(view, volume, assignment).next().is_some();
    waits.then(|| {
        format!(
            "{about}: its copy on {on} cannot be removed while it is in use there: unmount the volume, \
             then release the Primary role with echo secondary > {about}/on/{on}/role"
        )
    })
}

/// DRBD 8.4: a Primary that refuses an attaching copy does not tell it (`receive_state` in drbd_receiver.c). The copy may
/// hold the other side of a split brain, so only the operator can discard it.
fn refused_copy(view: &View, a: &Assignment) -> Option<String> {
    let world = view.world();
    let is_8 = |copy: &Replica<'_>| copy.report().and_then(|it| it.drbd_version).is_some_and(|it| !it.is_9());
    let copy = Replica::copies(&world, a).find(|it| it.disk() == Some(DiskState::Negotiating) && is_8(it))?;
    let primary = Replica::copies(&world, a).find(|it| {
        it.is_up_to_date()
            && it
                .resource()
                .is_some_and(|it| it.role == Role::Primary && it.peers.values().any(Peer::has_lost_disk))
    })?;
    let (res, on, primary) = (&a.resource, copy.on, primary.on);
    Some(format!(
        "if that lasts, do not demote or reboot {primary}, which can lose its writes; if its dmesg says Split-Brain, \
         {on} has writes of its own, so inspect that copy first; to discard the copy on {on}, run there \
         `cd /; systemctl stop holdfast; drbdadm down {res} && drbdadm invalidate {res}; systemctl start holdfast`"
    ))
}

/// Failed and wedged ones are shown by the boxes' own lines; work that goes on is no problem.
fn sentence(view: &View, assignment: Option<&Assignment>, about: &str, state: &State) -> Option<String> {
    match state {
        State::Unsized | State::Undeployed | State::Creating | State::Ready | State::Syncing(_) => None,
        State::Moving(_) | State::Waiting | State::Growing => None,
        State::Failed(why) if assignment.is_none() => Some(format!("{about}: it was not cloned: {why}")),
        State::Wedged(_) | State::Failed(_) => None,
        State::Degraded(why) if assignment.is_some_and(|a| split_pair(&view.world(), a).is_some()) => {
            Some(format!(
                "{about}: degraded: {why}; it is usable, but writes are not replicated between the \
                 diverged copies"
            ))
        }
        State::Degraded(why) => Some(format!(
            "{about}: degraded: {why}; it is usable, with fewer copies than requested: {}",
            assignment
                .and_then(|a| refused_copy(view, a).or_else(|| network::closed_port(view, a)))
                .as_deref()
                .unwrap_or("bring back the missing box or disk, or provide space on another box")
        )),
        State::Stopped(why @ Stop::Lost(_)) if assignment.is_some_and(|a| !a.is_meta()) => Some(format!(
            "{about}: stopped: {why}; it continues if that disk returns; otherwise release the disk as health says, and \
             restore the volume from a backup"
        )),
        State::Stopped(why @ Stop::Closed { closed, other })
            if !view.is_early && !view.alive.contains(other) =>
        {
            Some(format!(
                "{about}: stopped: {why}; bring {other} back; or make sure that it is off, and run this on {closed}: \
             holdfast continue-without {other}"
            ))
        }
        State::Stopped(why) => {
            if let Some(inactive) = assignment.and_then(|assignment| sleeping(view, assignment)) {
                return Some(format!("{about}: stopped: {why}; a copy exists but is inactive: {inactive}"));
            }
            if view.is_early {
                return Some(format!("{about}: stopped: {why}; {EARLY}"));
            }
            if let Some(remedy) = assignment.and_then(|a| last_copy::after_failed_writes(view, a)) {
                return Some(format!("{about}: stopped: {why}; {remedy}"));
            }
            let choices = match assignment.filter(|a| !a.is_meta()) {
                Some(a) => last_copy::choices(view, a),
                None => vec!["holdfast takeover on a surviving box".to_owned()],
            };
            let way_out = match choices.is_empty() {
                true => "no reachable box has a copy to recover from".to_owned(),
                false => format!("if that box or disk is permanently lost: {}", choices.join("; or: ")),
            };
            let all = assignment.and_then(|a| last_copy::for_whole_box(view, a)).unwrap_or_default();
            Some(format!(
                "{about}: stopped: {why}; it is unusable until the missing box or disk is back; {way_out}{all}"
            ))
        }
    }
}

/// A box keeps what it is to remove, since no other copy is known to be good: see
/// [`plan`](crate::plan::plan).
fn kept(view: &View, assignment: &Assignment, about: &str) -> Vec<Problem> {
    let world = view.world();
    if !assignment.born || Replica::copies(&world, assignment).any(|copy| copy.is_up_to_date()) {
        return Vec::new();
    }
    let removals = view.intent.removals_of(&assignment.id).map(|(_, removal)| removal);
    let has = |removal: &&Removal| Replica::new(&world, assignment, &removal.on, &removal.leg).lv().is_some();
    let others = || assignment.replicas().map(BoxName::as_str).collect::<Vec<_>>().join(", ");
    let line = |removal: &Removal| {
        let on = &removal.on;
        let order =
            world.left_behind(assignment, removal).and_then(|_| last_copy::only(view, assignment, on));
        let cause = order.is_some().then(|| Cause::KeptCopy(assignment.id.clone(), on.clone()));
        let order =
            order.map(|order| format!(", or continue with the kept copy, which may be stale: {order}"));
        let text = format!(
            "{about}: {on} keeps the copy that is due for removal, because no other is known to be \
             UpToDate; bring back the copy on {}{}",
            others(),
            order.unwrap_or_default()
        );
        Code::CopyBlocked.at(about, text).because(cause)
    };
    removals.filter(has).map(line).collect()
}

/// 8.4: the copies are in sync again, but until the votes are returned, only one of them could continue alone.
fn unreturned_votes(view: &View, a: &Assignment, about: &str, state: &State) -> Option<String> {
    let side = still_voted_for(view, a).filter(|_| *state == State::Ready)?;
    Some(format!(
        "{about}: only one usable copy of 2, on {side}, for which the boxes still vote: keep {side} running for some more seconds"
    ))
}

/// A Primary that lost its peer waits for the other boxes' decision, or has lost it.
fn frozen(view: &View, assignment: &Assignment, about: &str) -> Vec<String> {
    let members = view.intent.members.len();
    let line = |(name, report): (&BoxName, &Report)| {
        let other = assignment.replicas().find(|other| *other != name)?;
        let resource = report.resource(&assignment.resource).filter(|r| r.role == Role::Primary)?;
        let device = resource.device_of(assignment.minor)?;
        let for_other = |report: &Report| report.votes.get(&assignment.id).is_some_and(|g| &g.side == other);
        let lost = view.all_current().filter(|(_, report)| for_other(report)).count() >= majority(members);
        if resource.is_frozen_by("fencing") && report.drbd_version.is_some_and(DrbdVersion::is_9) {
            return Some(format!(
                "{about}: frozen on {name}, which has lost a second Primary: one of the two continues as soon as \
                 it has quorum and the daemons of its peers are reachable, or both do when their link is back"
            ));
        }
        if resource.is_frozen_by("fencing") && lost {
            return Some(format!(
                "{about}: frozen on {name}: a majority of boxes chose to continue with the copy on \
                 {other}, so pending I/O on {name} will fail"
            ));
        }
        if resource.is_frozen_by("fencing") && !view.intent.with_leaving(assignment).legs.contains_key(name) {
            return Some(format!(
                "{about}: frozen on {name}, whose copy was evicted (given up as lost): pending I/O there \
                 fails as soon as another copy is UpToDate"
            ));
        }
        if resource.is_frozen_by("fencing") && !assignment.is_fenced() {
            let how = match assignment.is_meta() {
                true if view.alive.contains(other) => format!("the copy on {other} is up again"),
                true => format!("{other} is back; if it is permanently lost: holdfast takeover on {name}"),
                false => format!("{name} reaches a leader, or {other} is back"),
            };
            return Some(format!(
                "{about}: frozen on {name}, since {other} is lost and majority-based fencing is not \
                 enabled for this resource yet: I/O resumes as soon as {how}"
            ));
        }
        if resource.is_frozen_by("fencing") {
            let order = match assignment.is_meta() && !view.alive.contains(other) {
                true => format!("; if it is permanently lost: holdfast takeover on {name}"),
                false => String::new(),
            };
            return Some(format!(
                "{about}: frozen on {name}, since {other} is lost: I/O resumes as soon as {} of the \
                 {members} boxes are reachable and vote to continue with this copy, or {other} is \
                 back{order}",
                majority(members)
            ));
        }
        let apart =
            assignment.is_fenced() && device.disk == DiskState::Diskless && linked_disk(resource).is_none();
        apart.then(|| {
            format!(
                "{about}: {name} has detached its copy, which may lack writes made on {other}, so I/O on \
                 {name} fails; unmount or close the device there, and the copy resyncs automatically"
            )
        })
    };
    view.all_current().filter_map(line).collect()
}

/// The same of the wishes, where one of the two leads: whose writes count is decided.
fn split_meta(view: &View, meta: &Assignment) -> Option<String> {
    let leader = view.leader.as_ref()?;
    let mut others = meta.replicas().filter(|name| *name != leader);
    let other = others.find(|other| are_split(&view.world(), meta, leader, other))?;
    Some(format!(
        "the cluster's own state: split brain: {leader} leads, and {other} has commits that {leader} may \
         lack; the leader's copy is kept, and the other is being recreated; if this persists, see `errors`"
    ))
}

/// 8.4: boxes that do not know what they have voted, while it is needed.
fn unsure(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let is_there = |name: &BoxName| view.all_current().any(|(there, _)| there == name);
    let away = assignment.is_fenced() && assignment.replicas().any(|name| !is_there(name));
    let unsure = view.all_current().filter(|(_, report)| away && report.unsure.contains(&assignment.id));
    let unsure: Vec<_> = unsure.map(|(name, _)| name.as_str()).collect();
    (!unsure.is_empty()).then(|| {
        format!(
            "{about}: whom these boxes ({}) chose as holder of the current copy is unknown, because they \
             lost the record of their votes; reconnect both copies to let them vote again",
            unsure.join(", ")
        )
    })
}

/// Two copies that each have writes that the other lacks. It stays while DRBD connects and gives up again and
/// again.
fn split(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let (one, other) = split_pair(&view.world(), assignment)?;
    if !assignment.is_meta() {
        let keep = span_text(view.intent.cluster.as_ref()?.trash_keep_s);
        let drops = |on| match Replica::of(&view.world(), assignment, on).and_then(|copy| why_not_kept(&copy))
        {
            Some(why) => format!("permanently discards the changes on {on} ({why})"),
            None => format!("puts the copy on {on} into the trash for {keep}"),
        };
        let choice = |kept, dropped| match left_on(&view.world(), assignment, kept) {
            _ if !view.alive.contains(kept) => {
                format!("to keep the copy on {kept}, bring that box back first")
            }
            Ok(_) => format!("`echo only {kept} > {about}/check` {}", drops(dropped)),
            Err(refusal) => format!("keeping the copy on {kept} is {}", not_yet(&refusal)),
        };
        let nine = [one, other].iter().any(|on| view.world().drbd(on).is_some_and(|drbd| drbd.is_9()));
        let role = if nine {
            String::new()
        } else {
            format!(", then demote its box with echo secondary > {about}/on/BOX/role")
        };
        return Some(format!(
            "{about}: split brain: {one} and {other} each have writes that the other lacks; choose the \
             copy to discard, save what you need from it, and unmount it{role}; then choose one: {}; {}",
            choice(one, other),
            choice(other, one)
        ));
    }
    Some(format!(
        "{about}: split brain: {one} and {other} each have writes that the other lacks; on the box whose \
         changes you discard, run `cd /; systemctl stop holdfast; drbdadm disconnect {res}; drbdadm secondary \
         {res}; drbdadm connect --discard-my-data {res}`, on the other `drbdadm connect {res}`, and start \
         holdfast again when the copies are connected; see docs/recovery.md",
        res = assignment.resource
    ))
}

/// Why copies are not up whose disks are there, with what mends that.
pub(super) fn sleeping(view: &View, assignment: &Assignment) -> Option<String> {
    let all: Vec<_> = inactive(&view.world(), assignment, None).into_iter().map(|(_, why)| why).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

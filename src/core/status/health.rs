//! `health`: one problem per line, each with what to do. Nothing to say is health too.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{numbers::PEER_PORT, vote::majority},
    intent::FencedBy,
    intent::{Assignment, DiskWish, Duty, Member, Volume},
    level,
    refusal::one_line,
    report::{Known, Report, TroubleKind},
    step::lane,
    storage::disk::{Disk, Standing},
    values::{date::utc, names::BoxName},
    wish::Wish,
};

use super::{
    advised::advised,
    backings, backups,
    cause::Cause,
    copies::{EARLY, meta, replication, sleeping},
    disks::{handed_over, incomplete},
    mounts, network, orphan_lvs, placing,
    problem::{CLUSTER, Code, Problem},
    room, services, setup, snapshots,
    state::trouble_line,
    store, survival,
};
use crate::{
    leader::voting::voted_for_away,
    world::{
        replica::Replica,
        view::{SANDBOX, View},
    },
};

/// How the line ends that asks for an order though no box is away.
const NO_MAJORITY: &str = "all boxes are reachable, but no copy of the cluster store has a majority; writes are refused; \
     reconnect any missing disks, or run `holdfast takeover` on this box";

/// The text of each of the [`problems`].
pub fn health(view: &View) -> Vec<String> {
    problems(view).into_iter().map(|problem| problem.text).collect()
}

/// All problems that this box knows of, causes before their effects.
pub fn problems(view: &View) -> Vec<Problem> {
    problems_with(view, &Vec::from_iter(view.intent.volumes.values()))
}

/// The same, if the replication of all but these volumes is known to be healthy.
pub fn problems_with(view: &View, volumes: &[&Volume]) -> Vec<Problem> {
    if let Some(removed) = &view.removed {
        return vec![Code::BoxRemoved.at(CLUSTER, removed)]; // whatever else it sees follows from that
    }
    let mut all = Vec::new();
    if view.intent.cluster.is_none() {
        all.push(Code::NoCluster.at(
            CLUSTER,
            "this box belongs to no cluster: start one with `holdfast init`, or join one with `holdfast join TOKEN`",
        ));
    }
    all.extend(leader(view));
    all.extend(away(view).chain(not_emptied(view)));
    for (name, report) in view.all_current() {
        box_problems(view, name, report, &mut all);
    }
    all.extend(setup::problems(view));
    all.extend(room::problems(view));
    all.extend(store::problem(&view.intent));
    all.extend(snapshots::problems(view));
    all.extend(handed_over(view));
    all.extend(backings::problems(view));
    all.extend(backups::unready(view));
    all.extend(Code::MixedDrbd.each(CLUSTER, mixed_drbd(view)));
    all.extend(orphan_lvs::lvs(view));
    all.extend(meta(view));
    all.extend(volumes.iter().flat_map(|volume| replication(view, volume)));
    all.extend(view.intent.volumes.values().flat_map(|volume| snapshots::of_volume(view, volume)));
    all.extend(view.intent.volumes.values().flat_map(|volume| services::problems(view, volume)));
    all.extend(view.intent.volumes.values().flat_map(|volume| backups::problems(view, volume)));
    for (name, report) in view.all_current() {
        let failed = report.trouble.iter().filter(|(about, _)| !view.is_migrating_from(report, about));
        all.extend(failed.map(|(about, text)| {
            let is_wedged = report.trouble_kind(about) == Some(TroubleKind::Wedged);
            let code = if is_wedged { Code::StepWedged } else { Code::StepFailed };
            code.at(format!("nodes/{name}"), format!("{name}: {about}: {}", trouble_line(text)))
        }));
    }
    all.extend(Code::DaemonNotice.each(CLUSTER, view.notes.iter().filter(|note| *note != SANDBOX).cloned()));
    all
}

/// What is no problem yet, and may become one if nothing is done.
pub fn advice(view: &View) -> Vec<Problem> {
    let boots = view.all_current().flat_map(|(name, report)| mounts::better_options(view, name, report));
    Code::QuorumAdvice
        .each(CLUSTER, third_box(view).into_iter().chain(unguarded(view)))
        .chain(Code::SystemAdvice.each(CLUSTER, network::changes_family(view).into_iter().chain(boots)))
        .chain(Code::QuorumAdvice.each(CLUSTER, without_vote(view)))
        .chain(Code::SystemAdvice.each(CLUSTER, setup::advice(view)))
        .chain(Code::CapacityAdvice.each(CLUSTER, room::advice(view)))
        .chain(survival::advice(view))
        .chain(Code::SystemAdvice.each(CLUSTER, placing::mixed_sectors(view)))
        .chain(unverified(view))
        .chain(snapshots::advice(view))
        .chain(backups::advice(view))
        .chain(view.intent.volumes.values().filter_map(|volume| services::advice(view, volume)))
        .collect()
}

/// Groups with replicated volumes for which nobody has chosen `check-every`.
fn unverified(view: &View) -> impl Iterator<Item = Problem> {
    let intent = &view.intent;
    intent.groups.values().filter(|group| group.check_every_s.is_none()).filter_map(|group| {
        intent.volumes.values().find(|it| it.group == group.name && intent.replicas_of(it) > 1)?;
        let path = format!("groups/{}", group.name);
        let text = format!(
            "{path}: its volumes are never verified, so copies could differ unnoticed: echo 30d > \
             {path}/check-every, or write never to accept that"
        );
        Some(Code::VerifyAdvice.at(path, text))
    })
}

/// DRBD 9: see [`Leg::had_copy`](holdfast_model::intent::Leg).
fn without_vote(view: &View) -> impl Iterator<Item = String> {
    let even = view.intent.assignments.values().filter(|a| a.replicas().count().is_multiple_of(2));
    let legs = even.filter(|a| !a.is_meta()).flat_map(|a| Replica::all(&view.world(), a));
    legs.filter(|leg| leg.leg.had_copy && leg.is_in_use()).map(|leg| {
        format!(
            "volumes/{}: {1} has kept the volume open after its copy moved away, so it cannot act as \
             tie-breaker yet. The volume stops if a copy is lost; to prevent that, unmount it on that box \
             for a minute, or mv a copy back to {1}",
            leg.a.name(),
            leg.on
        )
    })
}

/// What keeps a box that is being removed, and may need the operator.
fn not_emptied(view: &View) -> impl Iterator<Item = Problem> {
    let intent = &view.intent;
    let leaving = intent.members.values().filter(|it| it.leaving && view.alive.contains(&it.name));
    leaving.filter_map(move |Member { name, .. }| {
        let what = match intent.trash.iter().find(|(_, it)| it.assignment.legs.contains_key(name)) {
            Some((label, _)) => format!(
                "trash/{label}: restore that volume, or delete it permanently with rmdir trash/{label}"
            ),
            None => {
                let mut there = intent.assignments.values().filter(|a| a.legs.contains_key(name));
                let volume = &there.find_map(|a| intent.volume_of(a))?.name;
                format!(
                    "volumes/{volume}: if this persists, unmount the volume on that box, or free space for \
                     the copy on another box"
                )
            }
        };
        Some(
            Code::BoxNotEmpty.at(
                format!("nodes/{name}"),
                format!("{name}: is being removed, but still has a copy of {what}"),
            ),
        )
    })
}

fn third_box(view: &View) -> Option<String> {
    let two = view.intent.members.values().filter(|member| !member.leaving).count() == 2;
    let copies = view.intent.meta().map_or(0, |meta| meta.replicas().count());
    (two && view.removed.is_none()).then(|| match copies {
        1 => "only one of the two boxes has a disk in a pool, so the cluster store has a single copy: add a \
             disk to the other box, and add a third box: cat /cluster/token, and holdfast join TOKEN on \
             the new box"
            .to_owned(),
        _ => "two boxes have no majority when one fails, so the leader cannot fail over. Add a third box, \
             which needs no disks: cat /cluster/token, and holdfast join TOKEN on the new box"
            .to_owned(),
    })
}

fn unguarded(view: &View) -> Option<String> {
    let is_off = view.intent.cluster.as_ref()?.fencing == FencedBy::None;
    (is_off && view.intent.members.len() == 2 && view.intent.level() >= level::CURRENT).then(|| {
        "a box that has lost the other one can open a stale copy. To prevent that: echo internal > fencing. If other \
         software powers a lost box off first: echo external > fencing"
            .to_owned()
    })
}

/// The problems of one volume.
pub fn volume_health(view: &View, volume: &Volume) -> Vec<String> {
    let about = lane(volume.name.as_str());
    let problems = replication(view, volume)
        .into_iter()
        .chain(snapshots::of_volume(view, volume))
        .chain(backups::problems(view, volume))
        .chain(services::problems(view, volume));
    let mut lines: Vec<_> = problems.map(|problem| problem.text).collect();
    let lane = view.intent.assignments.get(&volume.id).map(|a| lane(&a.resource));
    let failed = lane.iter().flat_map(|lane| view.troubles(lane));
    lines.extend(failed.map(|(name, text)| format!("{name}: {about}: {}", trouble_line(text))));
    lines
}

fn leader(view: &View) -> Option<Problem> {
    let problem = |cause: Option<Cause>, text: String| Some(Code::NoLeader.at(CLUSTER, text).because(cause));
    let last = &view.intent.cluster.as_ref()?.leader;
    if view.leader.is_some() {
        return None;
    }
    if let Some(why) = view.intent.meta().and_then(|meta| sleeping(view, meta)) {
        return problem(
            None,
            format!(
                "no leader: {last} was the last leader; writes are refused until the cluster store is up \
                 again: {why}"
            ),
        );
    }
    if view.is_early {
        return problem(
            None,
            format!("no leader: {last} was the last leader; writes are refused for now; {EARLY}"),
        );
    }
    let drbd = view.all_current().find_map(|(_, report)| report.drbd_version);
    if let Some((side, voters)) = view.intent.meta().and_then(|meta| voted_for_away(&view.world(), meta)) {
        return problem(
            Some(Cause::LeaderLost),
            format!(
                "no leader: {} voted to continue with the copy of the cluster store on {side}, but that \
                 box is unreachable and may have commits that the others lack; writes are refused until \
                 {side} is back; if it is permanently lost: `holdfast takeover` on a box with a copy",
                voters.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" ")
            ),
        );
    }
    if view.intent.meta().is_some_and(|meta| meta.elects(&view.intent.members, drbd)) {
        // Votes are divided (8.4), or too many copies lack their disks.
        let all_there = view.intent.members.keys().all(|name| view.alive.contains(name));
        if all_there && view.can_take_over() {
            return problem(
                Some(Cause::NoMajority),
                format!("no leader: {last} was the last leader; {NO_MAJORITY}"),
            );
        }
        if is_elected_now(view) {
            return problem(
                None,
                format!(
                    "no leader: {last} was the last leader; writes are refused during the election, which \
                     takes a few seconds; if this persists, see health on each box"
                ),
            );
        }
        let boxes = if view.intent.meta().is_some_and(|meta| meta.is_fenced()) {
            "boxes"
        } else {
            "boxes with the cluster store"
        };
        return problem(
            None,
            format!(
                "no leader: {last} was the last leader; writes are refused until a majority of the {boxes} \
                 is connected"
            ),
        );
    }
    let text = if view.me.as_ref() == Some(last) {
        format!(
            "no leader: {last} (this box) has not opened the cluster store yet, so writes are refused; it \
             waits up to 30 seconds for the other copy; if this persists, see `journalctl -u holdfast`, or \
             run `holdfast takeover` on a box with a copy"
        )
    } else if view.alive.contains(last) {
        format!(
            "no leader: {last} is the previous or designated leader, but has not taken up that role, so \
             writes are refused; if this persists: `holdfast takeover` on a box with a copy"
        )
    } else {
        format!(
            "no leader: {last} holds the cluster store and is unreachable; writes are refused until it is \
             back; if it is permanently lost: `holdfast takeover` on a surviving box"
        )
    };
    problem(Some(Cause::LeaderLost), text)
}

/// Most of those that elect a leader are there.
fn is_elected_now(view: &View) -> bool {
    let Some(meta) = view.intent.meta() else { return false };
    let voters: Vec<_> =
        if meta.is_fenced() { view.intent.members.keys().collect() } else { meta.legs.keys().collect() };
    voters.iter().filter(|name| view.alive.contains(**name)).count() >= majority(voters.len())
}

fn away(view: &View) -> impl Iterator<Item = Problem> {
    let text = |member: &Member| {
        if member.public_key.is_empty() {
            return format!(
                "{}: has to join again, since its key is lost: get a token with cat /cluster/token, then run \
                 `holdfast join TOKEN` on that box, with --rebuild if the cluster was rebuilt",
                member.name
            );
        }
        if member.leaving {
            return format!(
                "{0}: is being removed, but is unreachable: the removal resumes when it is back; if it \
                 does not come back, finish the removal without it: {1}",
                member.name,
                advised(
                    view,
                    Wish::RemoveBox(member.name.clone()),
                    format!("rmdir nodes/{} again", member.name)
                )
            );
        }
        format!(
            "{}: away; check that it has power, that holdfast runs there and that {} answers on port \
             {PEER_PORT}{}",
            member.name,
            member.address,
            what_follows(view, member)
        )
    };
    view.intent.members.values().filter(|member| !view.alive.contains(&member.name)).map(move |member| {
        let code = if member.duty == Duty::Away { Code::BoxMaintenance } else { Code::BoxAway };
        code.at(format!("nodes/{}", member.name), text(member))
    })
}

/// What becomes of the copies on a box that is away, where another box could have them.
fn what_follows(view: &View, member: &Member) -> String {
    let (world, name) = (view.world(), &member.name);
    let volumes = view.intent.assignments.values().filter(|a| !a.is_meta());
    let copies = volumes.filter_map(|a| Replica::of(&world, a, name)).filter(Replica::has_copy);
    let (anew, stay): (Vec<_>, Vec<_>) =
        copies.partition(|copy| copy.is_dispensable() && placing::is_free(view, copy.a, name));
    let removes = view.intent.removals.values().any(|removal| &removal.on == name);
    if view.intent.members.len() < 3 || anew.is_empty() && stay.is_empty() && !removes {
        return String::new();
    }
    let names: Vec<_> = stay.iter().map(|copy| copy.a.name()).collect();
    let but =
        if stay.is_empty() { String::new() } else { format!(" (except those of {})", names.join(", ")) };
    match view.evicts_s.get(name) {
        _ if member.evicted && (removes || !anew.is_empty()) => format!(
            "; its copies{but} are recreated on other boxes where there is space, and it deletes its old \
             copies when it is back"
        ),
        None if member.duty == Duty::Away => {
            format!(
                "; its copies are not replaced while its duty file is set to `away`; to have them \
                 replaced: echo active > nodes/{name}/duty"
            )
        }
        Some(_) if anew.is_empty() && !stay.is_empty() => {
            "; its copies are not replaced meanwhile".to_owned()
        }
        Some(at_s) => {
            format!("; if it is not back by {}, its copies{but} are recreated on other boxes", utc(*at_s))
        }
        None => String::new(),
    }
}

fn box_problems(view: &View, name: &BoxName, report: &Report, lines: &mut Vec<Problem>) {
    let path = format!("nodes/{name}");
    if report.drbd_version.is_none() {
        lines.push(
            Code::BoxUnreadable
                .at(&path, format!("{name}: the DRBD module is not loaded: try `modprobe drbd` there")),
        );
    } else if let Known::Unknown(why) = &report.drbd {
        lines.push(
            Code::BoxUnreadable
                .at(&path, format!("{name}: its DRBD resources cannot be read: {}", one_line(why))),
        );
    }
    lines.extend(Code::AddressMissing.each(&path, network::lacking(view, name, report)));
    lines.extend(Code::PacketLoss.each(&path, network::only_small(view, name, report)));
    if let Known::Unknown(why) = &report.disks {
        lines.push(
            Code::BoxUnreadable.at(&path, format!("{name}: its disks cannot be read: {}", one_line(why))),
        );
    }
    let claimed = |disk: &&Disk| matches!(disk.standing, Standing::Claimed(_));
    for (disk, facts) in report.disks.known().into_iter().flatten() {
        let Some(why) = Some(facts).filter(claimed).and_then(|disk| disk.ails.as_ref()) else { continue };
        let place = format!("nodes/{name}/disks/{disk}");
        lines.push(Code::DiskFailing.at(
            &place,
            format!(
                "{place} ({}) is about to fail: {why}{}; no new data is placed on it; plug another disk \
                 into {name}, then move the data with echo none > {place}/pool",
                DiskWish::of(name.clone(), disk.clone(), facts, None).which(),
                lying_on(view, report, &facts.device)
            ),
        ));
    }
    match &report.vgs {
        Known::Unknown(why) => {
            lines.push(
                Code::BoxUnreadable
                    .at(&path, format!("{name}: its volume groups cannot be read: {}", one_line(why))),
            );
        }
        Known::Known(vgs) => {
            let missing = vgs.iter().filter(|(_, vg)| vg.missing_pvs > 0 && vg.shared.is_none());
            lines.extend(missing.map(|(pool, vg)| incomplete(view, name, report, pool, vg)));
        }
    }
    lines.extend(Code::FstabBroken.each(&path, mounts::never_mounted(view, name, report)));
}

/// The volumes whose copies lie on a disk of the box, in words.
fn lying_on(view: &View, report: &Report, device: &str) -> String {
    let vgs = report.vgs.known().into_iter().flatten().map(|(_, vg)| vg);
    let lvs = vgs.flat_map(|vg| {
        let names = vg.lying.get(device);
        vg.lvs.iter().filter(move |lv| names.is_some_and(|names| names.contains(&lv.name)))
    });
    let assignments = lvs.filter_map(|lv| view.intent.assignments.get(&lv.id));
    let names: BTreeSet<_> = assignments.map(Assignment::name).collect();
    let names: Vec<_> = names.into_iter().collect();
    if names.is_empty() { String::new() } else { format!(" (on it: {})", names.join(", ")) }
}

/// 8.4 and 9 understand each other for two replicas at best, and promise different things.
fn mixed_drbd(view: &View) -> Option<String> {
    let has = |nine: bool| {
        view.all_current()
            .filter(|(_, report)| report.drbd_version.is_some_and(|v| v.is_9() == nine))
            .map(|(name, _)| name.to_string())
            .collect::<Vec<_>>()
    };
    let (old, new) = (has(false), has(true));
    (!old.is_empty() && !new.is_empty()).then(|| {
        format!(
            "two generations of DRBD: 8.4 on {}, 9 on {}; install the same module on all boxes",
            old.join(" "),
            new.join(" ")
        )
    })
}

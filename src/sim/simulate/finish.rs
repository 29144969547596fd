//! The end of a run: the faults stop, and the cluster has to come to rest with all that it acknowledged.

use holdfast_core::{
    leader::rounds::{ROUND_MS, TIDY_EVERY_MS},
    plan::waits::WaitsFor,
    status::{cause::Cause, problem::Code, problems},
    world::links::have_met,
};
use holdfast_model::{
    drbd::{DiskState, Resource, numbers::META_NAME, res_file::may_fence},
    intent::{Assignment, Intent, Leg, PAUSE_S, Record, SnapshotState, Volume},
    values::names::{BoxName, VolumeId},
};

use super::advice::{
    add_disks, choose_last_copies, clear_away, end_tie, give_up_taken_disks, meet_left_out,
    remove_strange_lvs, take_over,
};
use crate::{
    check::{assignments, kept},
    command::Verb,
    drbd::BoxId,
    machine::Records,
    net::pair,
    session::Session,
    world::World,
};

/// Everything has to be quiet so soon after the faults stopped.
const QUIET_WITHIN_MS: u64 = 300_000;
/// The leader takes a box's snapshot for lost after two looks.
const LOST_SNAPSHOT_MS: u64 = 2 * TIDY_EVERY_MS + 5_000;
/// A queued snapshot starts or fails within 90 s (docs/snapshots.md), at the leader's next look.
const QUEUED_FOR_MS: u64 = 95_000;
/// Joins that were cut off are tried again so often.
const REJOIN_TRIES: usize = 3;
/// Everybody who asked is answered so soon.
pub(super) const ANSWERED_WITHIN_MS: u64 = 12_000;

/// Everything is mended, and what has to hold then is checked: what does not is in `world.check.broken`.
pub fn finish(session: &mut Session) {
    if session.world.check.broken.is_some() {
        return;
    }
    let world = &mut session.world;
    mend_all(world);
    world.run(ANSWERED_WITHIN_MS);
    take_over(world);
    join_again(world);
    end_tie(world);
    if world.check.forked {
        clear_away(world);
    }
    end_schedules(world);
    if world.plans().iter().any(|line| line.ends_with(&WaitsFor::Snapshot.to_string())) {
        world.run(LOST_SNAPSHOT_MS);
    }
    let is_quiet =
        world.run_until_quiet(QUIET_WITHIN_MS) || add_disks(world) && world.run_until_quiet(QUIET_WITHIN_MS);
    let helps = |world: &mut World| {
        remove_strange_lvs(world)
            | give_up_taken_disks(world)
            | meet_left_out(world)
            | choose_last_copies(world)
    };
    let is_quiet = is_quiet && (!helps(world) || world.run_until_quiet(QUIET_WITHIN_MS));
    let is_quiet = is_quiet && (!awaits_snapshot(world) || world.run_until_quiet(QUIET_WITHIN_MS));
    let is_split = split(world).any(|name| {
        world.kernels.is_ungranted() || world.check.pulled.contains(&name) || is_chosen_apart(world, &name)
    });
    let is_said = || {
        let view = world.leader().and_then(|at| world.view(at));
        view.is_some_and(|view| {
            problems(&view).iter().any(|it| it.is(Code::SplitBrain) || it.cause == Some(Cause::SplitStore))
        })
    };
    if is_split && (!is_quiet || is_said()) {
        world.check.split = true;
        return; // see `simulate`
    }
    if !is_quiet {
        let plans = world.plans();
        let what = if plans.is_empty() {
            "work goes on".to_owned()
        } else {
            format!("planned: {}", plans.join("; "))
        };
        return world.check.fail(11, format!("not quiet within {} s: {what}", QUIET_WITHIN_MS / 1_000));
    }
    (0..world.boxes.len())
        .filter(|at| world.is_stranger(*at))
        .collect::<Vec<_>>()
        .into_iter()
        .for_each(|at| world.power_off(at));
    for machine in &world.boxes {
        if machine.mind.as_ref().is_some_and(|mind| !mind.node.is_right()) {
            let text = format!("{} would plan something else from nothing", machine.name);
            return world.check.fail(11, text);
        }
    }
    super::serving::check_all_run(world);
    all_linked(world);
    same_everywhere(world);
    everything_is_there(world);
    clients_are_there(world);
    boxes_vote(world);
    nothing_is_left(world);
    world.check_snapshots_are_at_rest();
    restarts_change_nothing(world);
}

/// A cluster that takes a snapshot each minute is never at rest.
fn end_schedules(world: &mut World) {
    let intent = Intent::from_records(world.check.durable.under("group/").map(|(_, record)| record.clone()));
    for group in intent.groups.values().filter(|group| group.schedule.every_s > 0) {
        let path = format!("groups/{}/snapshot-every", group.name);
        world.run_until_quiet(QUIET_WITHIN_MS);
        let Some(leader) = world.leader() else { return };
        drop(world.ask(leader, &Verb::Write(path, "never".to_owned())));
        world.run(ANSWERED_WITHIN_MS);
    }
}

/// A snapshot that waits for a link, for its second attempt or for an LV that is lost has no steps, and looks like rest.
/// True if one waited.
#[allow(clippy::wildcard_enum_match_arm)] // only snapshots wait
fn awaits_snapshot(world: &mut World) -> bool {
    let limit_ms = |record: &Record| match record {
        Record::Snapshot(s) if s.is_queued() => Some(QUEUED_FOR_MS),
        Record::Snapshot(s) if s.state == SnapshotState::Taking => {
            Some(ROUND_MS + PAUSE_S * 1_000 + QUEUED_FOR_MS)
        }
        _ => None,
    };
    let Some(wait_ms) = world.check.durable.values().filter_map(limit_ms).max() else { return false };

    world.run(wait_ms);
    true
}

/// Resources of which a kernel found two copies that each have a generation of their own.
pub(super) fn split(world: &World) -> impl Iterator<Item = String> {
    let all = (0..world.boxes.len()).flat_map(|at| world.kernels.look_all(at));
    all.filter(|(_, r)| !r.split.is_empty()).map(|(name, _)| name)
}

/// On one side of a fork the operator chose a copy, while the other side could use another.
fn is_chosen_apart(world: &World, name: &str) -> bool {
    let was_chosen = |a: &Assignment| world.check.given_up.iter().any(|(id, _)| *id == a.id);
    world.check.forked && assignments(&world.check.durable).any(|a| a.resource == name && was_chosen(a))
}

/// Boxes that were taken in and were not told so ask again, with the same token; one that was told so in the
/// last moment has power.
fn join_again(world: &mut World) {
    for _ in 0..REJOIN_TRIES {
        for at in (0..world.boxes.len()).filter(|at| !world.is_stranger(*at)).collect::<Vec<_>>() {
            world.power_on(at);
        }
        let untold: Vec<_> = (0..world.boxes.len())
            .filter(|at| world.boxes[*at].saved.is_none() && !world.is_stranger(*at))
            .collect();
        for at in untold {
            world.power_on(at);
            let record = world.check.durable.get(&format!("member/{}", world.boxes[at].name));
            if let (Some(Record::Member(member)), Some(leader)) = (record, world.leader()) {
                world.token = member.token.clone().unwrap_or_default();
                // The tree's own refusal; the next try may do better.
                drop(world.join(at, leader, true));
            }
        }
        world.run(ANSWERED_WITHIN_MS);
    }
}

/// Power, disks, wires and daemons are all there again; whoever used a device has closed it. Boxes that were
/// removed are off: they are nobody's. Their disks work, too: one may have asked to join a moment ago.
fn mend_all(world: &mut World) {
    world.mend();
    for at in 0..world.boxes.len() {
        // A disk that gave errors has another chance with the next daemon.
        if world.boxes[at].storage.drives.iter().any(|drive| drive.weak) {
            world.crash(at);
        }
        world.plug_back(at);
        let storage = &mut world.boxes[at].storage;
        storage.groups.clone().keys().for_each(|pool| storage.trim_thin(pool));
        if world.is_stranger(at) {
            world.power_off(at);
            continue;
        }
        world.power_on(at);
        world.start(at);
    }
    let open: Vec<(BoxId, String, u32)> = world
        .kernels
        .uses()
        .filter(|(_, resource, _)| *resource != META_NAME)
        .map(|(at, resource, used)| (at, resource.to_owned(), used.openers))
        .collect();
    for (at, resource, openers) in open {
        (0..openers).for_each(|_| world.kernels.close(at, &resource));
    }
}

/// Every two members have a link, whatever became of their keys.
fn all_linked(world: &mut World) {
    let members: Vec<BoxId> = (0..world.boxes.len()).filter(|at| !world.is_stranger(*at)).collect();
    for (n, a) in members.iter().enumerate() {
        for b in &members[n + 1..] {
            if !world.net.links.get(&pair(*a, *b)).is_some_and(|link| link.up) {
                let text = format!("{} and {} have no link", world.boxes[*a].name, world.boxes[*b].name);
                return world.check.fail(11, text);
            }
        }
    }
}

/// Every box knows what the leader committed, and everybody who asked was answered.
fn same_everywhere(world: &mut World) {
    if world.leader().is_none() {
        return world.check.fail(11, "nobody leads".to_owned());
    }
    let mut wrong = Vec::new();
    for machine in &world.boxes {
        let Some(node) = machine.node() else { continue };
        let known = node.intent().records();
        let same = known.len() == world.check.durable.len()
            && known.iter().all(|r| world.check.durable.get(&r.key()) == Some(r));
        if !same {
            wrong.push(format!("{} does not know what was committed", machine.name));
        }
    }
    wrong.into_iter().for_each(|text| world.check.fail(3, text));
    if let Some(wish) = world.check.unanswered(&world.boxes) {
        world.check.fail(3, format!("{wish} was never answered"));
    }
}

/// Volumes are as large as was asked, and their copies hold what was written, all the same.
fn everything_is_there(world: &mut World) {
    let mut wrong: Vec<(u8, String)> = Vec::new();
    let intent = Intent::from_records(world.check.durable.values().cloned());
    for a in assignments(&world.check.durable).filter(|a| !world.check.is_disputed(&a.id)) {
        if intent.volume_of(a).is_some_and(|volume| intent.options_of(volume) != a.options) {
            wrong.push((11, format!("{} has not the options that were asked for", a.resource)));
        }
        if a.from.is_some() && intent.source_of(a).is_none_or(|source| world.contents_of(source).is_empty()) {
            continue; // its snapshot was lost before a copy was made: `health` says so
        }
        let good: Vec<_> = world
            .replicas(&a.id)
            .filter_map(|(_, lv)| world.kernels.replica(lv.backing))
            .filter(|r| r.up_to_date && r.attached.is_some())
            .collect();
        if good.windows(2).any(|two| two[0].content != two[1].content) {
            wrong.push((8, format!("two UpToDate copies of {} differ", a.resource)));
        }
        let written = world.check.written.get(&a.id).copied();
        // The side of a fork that loses may have been the last to commit.
        if let (Some(written), Some(one)) = (written, good.first())
            && !(a.is_meta() && world.check.forked)
            && !world.kernels.descends(one.content, written)
        {
            wrong.push((8, format!("{} lacks what was written", a.resource)));
        }
        if written.is_some() && good.is_empty() {
            wrong.push((1, format!("{} has no good copy any more", a.resource)));
        }
        // A box whose disks were wiped and taken back has no place for its copy.
        let has_pool = |(name, leg): &(&BoxName, &Leg)| {
            let storage = world.find(name.as_str()).map(|at| &world.boxes[at].storage);
            leg.pool.as_ref().zip(storage).is_some_and(|(pool, storage)| storage.there(pool))
        };
        let wanted = a.legs.iter().filter(has_pool).count();
        if good.is_empty() || good.len() < wanted {
            if !world.check.excused.contains(&a.id) {
                wrong.push((11, format!("{} has {} good copies of {wanted}", a.resource, good.len())));
            }
            continue;
        }
        if a.replicas().count() > wanted {
            continue; // it grows when that copy is there, or was away for so long that it is given up
        }
        for name in a.legs.keys() {
            let Some(at) = world.find(name.as_str()) else { continue };
            let size_kib = world.kernels.counters(at).get(&a.minor).map_or(0, |c| c.size_kib);
            if size_kib * 1024 < a.size.bytes() {
                wrong.push((
                    9,
                    format!("{} has {size_kib} KiB on {name}, {} were asked for", a.resource, a.size),
                ));
            }
        }
    }
    wrong.into_iter().for_each(|(invariant, text)| world.check.fail(invariant, text));
}

/// The disk of this leg's copy is not there. It may come back with the LV, as far as anybody said.
fn is_away(world: &World, on: &BoxName, leg: &Leg) -> bool {
    let group = leg.pool.as_ref().zip(world.boxes.iter().find(|machine| &machine.name == on));
    group.is_some_and(|(pool, machine)| !machine.storage.there(pool))
}

/// Whoever is to use a volume can. No leg joins while a copy is missing: it would count for the quorum.
fn clients_are_there(world: &mut World) {
    let records = world.check.durable.values();
    let volumes = records.filter_map(|r| if let Record::Volume(v) = r { Some(v) } else { None });
    let lacks = |v: &&Volume| {
        let mut built = assignments(&world.check.durable).filter(|a| a.born && a.id == v.id);
        let waits = |a: &Assignment| a.legs.iter().any(|(on, leg)| is_away(world, on, leg));
        built.any(|a| !v.clients.iter().all(|on| a.legs.contains_key(on)) && !waits(a))
    };
    // One that was restored after its group was removed is left as it is: `health` asks for another group.
    let has_group = |v: &&Volume| world.check.durable.contains_key(&format!("group/{}", v.group));
    let lacking =
        volumes.filter(has_group).filter(lacks).map(|v| format!("a client of {} has no part of it", v.name));
    lacking.collect::<Vec<_>>().into_iter().for_each(|text| world.check.fail(11, text));
}

/// 8.4: all boxes can vote about each two copies that have met. Else neither could go on without the other.
fn boxes_vote(world: &mut World) {
    // What leads to votes has no steps for seconds, and looks like rest.
    if without_votes(world).is_some() {
        world.run(ANSWERED_WITHIN_MS);
    }
    if let Some(resource) = without_votes(world) {
        world.check.fail(11, format!("not all boxes vote about {resource}"));
    }
}

fn without_votes(world: &World) -> Option<String> {
    let view = world.view(world.leader().filter(|_| !world.version.is_9())?)?;
    let lacks = |a: &&Assignment| {
        let is_unsure = view.all_current().any(|(_, report)| report.unsure.contains(&a.id));
        may_fence(a, &view.intent.members, world.version)
            && have_met(&view.world(), a)
            && (!a.is_fenced() || is_unsure)
    };
    view.intent.assignments.values().find(lacks).map(|a| a.resource.clone())
}

/// No LV, no .res file and no resource that nobody wants, and no order to remove one.
fn nothing_is_left(world: &mut World) {
    let durable = &world.check.durable;
    let (mut wrong, mut spare) = (Vec::new(), Vec::new());
    let is_away = |on: &BoxName, leg: &Leg| is_away(world, on, leg);
    for (key, record) in durable {
        let Record::Removal(removal) = record else { continue };
        let a = assignments(durable).find(|a| a.id == removal.id);
        // An old copy stays for as long as one that is wanted has no disk.
        let is_spare = a.is_some_and(|a| a.legs.iter().any(|(on, leg)| is_away(on, leg)));
        // And for as long as those that were chosen for the trash have none.
        let is_lost = |a: &Assignment| {
            a.legs
                .iter()
                .all(|(on, leg)| is_away(on, leg) || world.check.wiped.contains(&(a.id.clone(), on.clone())))
        };
        let is_spare = is_spare || kept(durable).any(|a| a.id == removal.id && is_lost(a));
        // And for as long as its own thick snapshot needs it.
        let is_needed = |record: &Record| matches!(record, Record::Snapshot(it) if it.resource.id == removal.id && it.on.contains_key(&removal.on));
        let is_spare = is_spare || removal.for_snapshot && durable.values().any(is_needed);
        // The side of a fork that lost had removed the box, which then left: it has to be removed again.
        if world.check.forked && world.find(removal.on.as_str()).is_some_and(|at| world.is_stranger(at)) {
            continue;
        }
        if removal.is_linked() && a.is_some() || !is_away(&removal.on, &removal.leg) && !is_spare {
            wrong.push(format!("{key} is still there"));
        }
        spare.extend(is_spare.then_some((&removal.on, &removal.id, removal.leg.life)));
    }
    for (at, machine) in world.boxes.iter().enumerate().filter(|(at, _)| !world.is_stranger(*at)) {
        let leg = |resource: &str| {
            assignments(durable).any(|a| a.resource == resource && a.legs.contains_key(&machine.name))
        };
        // The operator said that a disk was gone for good, and it came back.
        let gave_up = durable
            .values()
            .any(|r| matches!(r, Record::Disk(w) if w.on == machine.name && w.pool.is_none()))
            && world.check.may_return.contains(&at);
        for lv in machine.storage.groups.values().flatten() {
            let wanted = |id: &VolumeId, life: u32| {
                let all = assignments(durable).chain(kept(durable));
                let mut known = all.filter(|a| &a.id == id);
                let nobody_s = (machine.has_past || gave_up || world.check.forked)
                    && !assignments(durable).any(|a| &a.id == id);
                nobody_s
                    || spare.contains(&(&machine.name, id, life))
                    || known.any(|a| a.legs.get(&machine.name).is_some_and(|leg| leg.life == life))
            };
            if lv.tags.as_ref().is_some_and(|tags| !wanted(&tags.id, tags.life)) {
                wrong.push(format!("LV {} is left on {}", lv.name, machine.name));
            }
        }
        let is_strict = |name: &&String| world.kernels.look(at, name).is_some_and(|r| !r.lacks_quorum());
        let strict = machine.strict.iter().filter(is_strict);
        wrong.extend(strict.map(|r| format!("the quorum of {r} stays strict on {}", machine.name)));
        let in_kernel = world.kernels.look_all(at).into_keys().filter(|r| !leg(r));
        wrong.extend(in_kernel.map(|r| format!("{r} is left in the kernel of {}", machine.name)));
        wrong.extend(
            machine.conf.keys().filter(|r| !leg(r)).map(|r| format!("{r}.res is left on {}", machine.name)),
        );
    }
    // Who opened it as it was removed may have outdated the copy: `only BOX` brings that up.
    let good = |a: &Assignment| {
        let written = world.check.written.get(&a.id);
        let mut copies = world.replicas(&a.id).filter_map(|(_, lv)| world.kernels.replica(lv.backing));
        copies.any(|r| {
            r.consistent && written.is_none_or(|written| world.kernels.descends(r.content, *written))
        })
    };
    // Its disk was wiped a moment before it was chosen to be kept.
    let wiped =
        |a: &Assignment| a.legs.keys().all(|on| world.check.wiped.contains(&(a.id.clone(), on.clone())));
    let lost = kept(durable).find(|a| !good(a) && !wiped(a) && !world.check.excused.contains(&a.id));
    let lost = lost.map(|a| format!("{} is in the trash without a good copy", a.resource));
    wrong.into_iter().for_each(|text| world.check.fail(11, text));
    lost.into_iter().for_each(|text| world.check.fail(1, text));
}

/// Since `before`, the time of a volume in the trash has run out, or a copy whose disk is away was given up.
fn has_wait_ended(world: &World, before: &Records) -> bool {
    let Some(Record::Cluster(cluster)) = before.get("cluster") else { return false };
    before.changes(&world.check.durable).any(|(_, old, new)| match (old, new) {
        (Some(Record::Trash(_)), None) => cluster.trash_keep_s * 1_000 < QUIET_WITHIN_MS,
        (None, Some(Record::Removal(order))) => is_away(world, &order.on, &order.leg),
        _ => false,
    })
}

/// A restart of every daemon interrupts nothing: no step, no change in any kernel.
fn restarts_change_nothing(world: &mut World) {
    if world.check.broken.is_some() {
        return;
    }
    let look =
        |world: &World| -> Vec<_> { (0..world.boxes.len()).map(|at| world.kernels.look_all(at)).collect() };
    let (before, records) = (look(world), world.check.durable.clone());
    let steps = world.steps_taken;
    // A box without its disk closes a link that waits, until it has heard that the copy there is not old.
    let waits = |resource: &Resource| {
        resource.disk() == Some(DiskState::Diskless)
            && resource.peers.values().any(|peer| peer.is_to_be_switched(false))
    };
    let may_close = world
        .boxes
        .iter()
        .zip(&before)
        .any(|(m, all)| !m.missed_writes.is_empty() && all.values().any(waits));
    for at in 0..world.boxes.len() {
        world.crash(at);
        world.start(at);
    }
    if !world.run_until_quiet(QUIET_WITHIN_MS) {
        world.check.fail(11, "not quiet after all daemons were restarted".to_owned());
    }
    if has_wait_ended(world, &records) {
        return;
    }
    if world.steps_taken != steps && !may_close {
        let taken = world.steps_taken - steps;
        world.check.fail(5, format!("{taken} steps were taken after a mere restart"));
    }
    if look(world) != before {
        world.check.fail(5, "a mere restart changed what the kernels have".to_owned());
    }
}

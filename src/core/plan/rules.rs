//! What is next for this box's own leg of a resource: named rules in order. The order keeps data safe: what
//! lets go of a copy, or keeps it, is asked before what builds one.
//!
//! What must not go in: how a copy that is to go is let go of (`removal`), and when steps are taken
//! (`queue`).

use super::{
    addresses::{follow_copies, is_moved, keep_source},
    former_copy::{come_up_last, shun_former_copy},
    growth::{grow, grow_to_meet, resize, zero},
    here::{
        Here, Own, can_attach, forgotten, has_good_elsewhere, is_detached, is_stale, is_up_there, lacks_pin,
        removals_elsewhere, split_from_leader,
    },
    joining::{has_short_file, is_counted, is_new_to_kernel, keep_voters, meet_old},
    left_out::{drop_last, holds_quorum, vote_last},
    lvs::{
        build_lvs, by_old_file, down, give_up_missing, leave_bad_disk, lv_of, lv_ref, lv_steps, make_way,
        pool_with_missing, refresh_lvs, stay_down,
    },
    missing_disks::is_covered,
    removal::{is_lost_for_good, release},
    running::{check, differs, end_attach, link_anew, role, seed, sync, withhold_vote},
    waits::{Next, Unseen, WaitsFor},
    went_on::{awaited, distrust_outdated, needs_source, stay_detached},
};
use crate::core::{
    model::{
        drbd::{Device, DiskState, Peer, Resource, Role},
        intent::{Assignment, Leg, Removal},
        report::Known,
        res_file::{self, ConfFile},
        step::{Only, Step},
    },
    world::replica::Replica,
};

/// None: it has nothing to say about this leg now.
type Rule = fn(&Own<'_>) -> Option<Next>;

/// The first that answers wins, also where it says to wait.
const RULES: [(&str, Rule); 34] = [
    ("what DRBD 8.4 has frozen is decided on", thaw),
    ("a box without its disk gives no vote to a copy that was away", withhold_vote),
    ("a copy that stays Negotiating is detached again", end_attach),
    ("a copy whose disk is back waits for a box that lost its own and is not heard", wait_for_unheard),
    ("a copy that was away takes no vote of a box without disk and daemon", refuse_vote),
    ("a copy that a Primary went on without gives up the tie-breaker's vote", give_up_tie),
    (".res files that cannot be read are left alone", see_files),
    ("a copy that leaves stays until others have all of it", keep_copy),
    ("a copy whose volume group is gone is detached", detach_vanished),
    ("a copy of the cluster's own state that went apart is made anew", begin_again),
    ("a link that waits for an answer of before is made anew", link_anew),
    ("a copy on a missing disk is given up where another has all of it", give_up_missing),
    ("a resource whose lost copy may be the newest stays down", stay_down),
    ("a box without its LV goes down if its kernel refuses a new copy", make_way),
    ("a copy on a disk with errors moves to another disk", leave_bad_disk),
    ("a copy in a full thin pool stays detached while another is good", wait_for_room),
    ("without its LVs a leg is only closed", close_without_lvs),
    ("a DRBD resource of another volume is left alone", leave_others_resource),
    ("a copy on a missing disk is not brought up", stay_without_disk),
    ("a Primary's new copy is filled before its links get other addresses", keep_source),
    ("a Primary without a disk gives its links other addresses last", follow_copies),
    ("a box that gave its copy up comes up only beside a copy that has a quorum", come_up_last),
    ("a copy without a quorum takes no vote of a box that gave its copy up", shun_former_copy),
    ("what runs is changed only by a leader's word", keep_old_file),
    ("a copy whose disk was away meets one that went on first", meet_newer),
    (
        "a copy whose disk is back keeps its file until it meets one that was filled meanwhile",
        distrust_outdated,
    ),
    ("a copy that may be old gives a new one no vote", keep_voters),
    ("while a third copy joins, one that was away meets the other old one first", meet_old),
    ("a third part of the cluster's own state waits until the leader's kernel counts it", follow_leader),
    ("a new tie-breaker waits until no copy counts a box that was left out", vote_last),
    ("a copy drops one that was left out after the tie-breakers have, and only with a quorum", drop_last),
    ("links and quorum stay until an old part elsewhere is down", keep_links),
    ("a box that is to vote only lets go of a copy that was given up", drop_given_up_copy),
    ("LVs, .res file and kernel are brought up to what is wanted", bring_up),
];

/// Of a leg that is up, and with a leader: the first that has steps wins, whatever others before it wait for.
const CHANGES: [(&str, Rule); 7] = [
    ("the first copy is declared good", seed),
    // The role comes before the size: DRBD may refuse a size for as long as it likes.
    ("it becomes Primary or Secondary", role),
    ("its LVs grow", grow),
    ("DRBD takes the new size", resize),
    ("copies are compared", check),
    ("the new space is zeroed", zero),
    ("a copy is brought up to date", sync),
];

/// What is next for this box's leg. None: nothing is left to do, or DRBD is at it. `crc`: the checksum of the
/// .res file there should be.
pub(super) fn next(here: &Here<'_>, a: &Assignment, leg: &Leg, crc: u32) -> Option<Next> {
    let report = here.report;
    let (Some(resources), Some(drbd)) = (report.drbd.known(), report.drbd_version) else {
        return Some(Next::Wait(WaitsFor::Sight(Unseen::Drbd)));
    };
    let own = Own {
        here,
        a,
        leg,
        drbd,
        resource: resources.get(&a.resource),
        file: report.conf.known().and_then(|files| files.get(&a.resource)),
        crc,
        on_missing: pool_with_missing(here, a, leg),
        lvs: build_lvs(here, a, leg, drbd),
    };
    RULES.iter().find_map(|(_, rule)| rule(&own)).or_else(|| change(&own))
}

fn change(own: &Own<'_>) -> Option<Next> {
    let mut waits = None;
    for next in CHANGES.iter().filter_map(|(_, rule)| rule(own)) {
        match next {
            Next::Do(_) if !own.here.current => return Some(Next::Wait(WaitsFor::Leader)),
            Next::Do(_) => return Some(next),
            Next::Wait(_) => waits = waits.or(Some(next)),
        }
    }
    waits
}

/// See `doubts`. `adjust` gives the quorum back, so it is put off unless more is to be done.
fn refuse_vote(own: &Own<'_>) -> Option<Next> {
    let voter = own.here.lost.doubts.voter(&own.here.world, own.here.me, &own.a.resource)?;
    let (resource, device) = own.own_running()?;
    if resource.has_quorum_alone() && resource.peers.values().any(Peer::has_lost_disk) {
        return Some(Next::Do(vec![Step::DropQuorum { resource: own.name() }]));
    }
    let is_whole = matches!(device.disk, DiskState::UpToDate | DiskState::Consistent);
    let is_as_wanted = is_whole && !is_stale(own) && !differs(own);
    is_as_wanted.then(|| Next::Wait(WaitsFor::Newest(voter.clone())))
}

/// See `short_cut`. `adjust` follows, and sets the quorum that the file asks for.
fn give_up_tie(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running()?;
    let is_old = own.here.lost.last_links.is_left_behind(&own.here.world, own.a);
    (is_old && own.file?.majority && resource.has_quorum_alone())
        .then(|| Next::Do(vec![Step::DropQuorum { resource: own.name() }]))
}

/// DRBD 9: the disk here is back, no good copy is linked, and another box has lost its disk, too, with no
/// daemon to say which went last. Attached, the copy here could be written at once.
fn wait_for_unheard(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let (resource, _) =
        own.own_running().filter(|_| drbd.is_9() && a.born && !a.is_meta() && is_detached(own))?;
    let has_lost =
        |copy: &Replica<'_>| resource.peers.get(&copy.leg.node_id).is_some_and(Peer::has_lost_disk);
    let lost = Replica::copies(&here.world, a).find(|copy| !copy.is_heard() && has_lost(copy))?;
    (!resource.peers.values().any(Peer::has_good_copy)).then(|| Next::Wait(WaitsFor::Newest(lost.on.clone())))
}

/// Whatever became of the disk or the file: nothing stays frozen because of that.
fn thaw(own: &Own<'_>) -> Option<Next> {
    let frozen = own.resource.filter(|_| !own.drbd.is_9())?;
    let steps = release(own.here, own.a, own.leg, frozen)?;
    let steps = if steps.is_empty() { readdress(own) } else { Some(steps) };
    Some(steps.map_or(Next::Wait(WaitsFor::Votes), Next::Do))
}

fn see_files(own: &Own<'_>) -> Option<Next> {
    own.here.report.conf.why().map(|_| Next::Wait(WaitsFor::Sight(Unseen::Files)))
}

/// A copy that a full thin pool has cut off would fail again at its first write. The last one is attached all
/// the same: it can be read, and files can be removed from it. Roles change meanwhile as ever.
fn wait_for_room(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = leg.pool.as_ref().filter(|_| is_detached(own) && !is_stale(own))?;
    let is_full = here.report.vgs.known()?.get(pool)?.thin?.full;
    let is_linked = own.resource.is_some_and(|r| r.peers.values().any(Peer::has_good_copy));
    let role = || role(own).filter(|next| here.current && matches!(next, Next::Do(_)));
    (is_full && is_linked && has_good_elsewhere(here, a))
        .then(|| role().unwrap_or_else(|| Next::Wait(WaitsFor::Full(pool.clone()))))
}

/// DRBD 8.4: it was used without its disk, and is not any more.
fn close_without_lvs(own: &Own<'_>) -> Option<Next> {
    let why = own.lvs.as_ref().err()?;
    Some(demote(own).unwrap_or_else(|| Next::Wait(why.clone())))
}

/// It is Primary, and is not to be.
fn demote(own: &Own<'_>) -> Option<Next> {
    let due = own.here.current && own.here.report.vgs.known().is_some();
    let demotes = |next: &Next| matches!(next, Next::Do(steps) if matches!(steps[..], [Step::Demote { .. }]));
    own.own_running().filter(|_| due).and_then(|_| role(own)).filter(demotes)
}

/// Another volume had the name: its removal takes it down first.
fn leave_others_resource(own: &Own<'_>) -> Option<Next> {
    let (_, device) = own.running()?;
    (device.minor != own.a.minor).then(|| Next::Wait(WaitsFor::ResourceName(own.name())))
}

/// `drbdadm` brings nothing up without the disk that the file names.
fn stay_without_disk(own: &Own<'_>) -> Option<Next> {
    let pool = own.on_missing.filter(|_| own.running().is_none())?;
    Some(Next::Wait(WaitsFor::Disk(pool.clone())))
}

/// What runs may well be newer than what the own disk says: its own file stays.
fn keep_old_file(own: &Own<'_>) -> Option<Next> {
    if !is_stale(own) || own.resource.is_none() || own.here.current || has_short_file(own) {
        return None;
    }
    let is_due = || is_unadjusted(own) && needs_no_leader(own) || own.a.is_meta() && can_attach(own);
    let as_it_is = || is_due().then(|| by_old_file(own));
    Some(readdress(own).or_else(as_it_is).map_or(Next::Wait(WaitsFor::Leader), Next::Do))
}

/// DRBD 9: `adjust` opens all links, and this copy would be a majority with one that is as old. Where it is
/// needed to reach a copy that went on, the others are closed again at once.
fn meet_newer(own: &Own<'_>) -> Option<Next> {
    let is_sure = Replica::new(&own.here.world, own.a, own.here.me, own.leg).waits_to_see().is_none();
    let Some(awaited) = awaited(own).filter(|_| is_sure) else {
        return stay_detached(own, own.leg).map(|wait| demote(own).unwrap_or(wait));
    };
    if awaited.is_linked {
        // An old copy that is up meets that one within a moment, unless the link to it only seems to stand.
        let old = awaited.shut_out.filter(|_| is_detached(own))?;
        let role = role(own).filter(|next| own.here.current && matches!(next, Next::Do(_)));
        let why = if awaited.is_heard { WaitsFor::InStep(old) } else { WaitsFor::WentOn(awaited.on) };
        return Some(role.unwrap_or(Next::Wait(why)));
    }
    let close = awaited.old.iter().map(|id| Step::Link { resource: own.name(), node_id: *id, on: false });
    let due = awaited.is_up && (is_behind(own) || differs(own));
    Some(match due.then(|| bring_up(own)).flatten() {
        Some(Next::Do(steps)) => Next::Do(steps.into_iter().chain(close).collect()),
        Some(Next::Wait(_)) | None => {
            demote(own).or_else(|| grow_to_meet(own)).unwrap_or(Next::Wait(WaitsFor::WentOn(awaited.on)))
        }
    })
}

/// DRBD 9: a third part of the cluster's own state and the second would elect a leader beside the old one, as long
/// as that one's kernel does not count the third. From three on, old and new majorities overlap.
fn follow_leader(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let is_mine = |file: &ConfFile| file.has_disk(leg.node_id) == leg.pool.is_some();
    if !a.is_meta() || !drbd.is_9() || a.legs.len() != 3 || own.file.is_some_and(is_mine) || leg.had_copy {
        return None;
    }
    let leader = here.report.leader.as_ref().filter(|name| *name != here.me)?;
    // The released version tells nothing of its files.
    let there = here.world.reports.get(leader).filter(|there| there.conf != Known::default())?;
    let file = there.conf.known().and_then(|files| files.get(&a.resource));
    let link = there.peer(&a.resource, leg.node_id);
    let counts = file.is_some_and(|file| file.majority && is_counted(leg, file, link));
    (!counts).then(|| Next::Wait(WaitsFor::InStep(leader.clone())))
}

/// It may be Primary there. And two copies keep their quorum until a tie-breaker that leaves can come again.
fn keep_links(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !is_behind(own) || stands_alone(here, a) {
        return None;
    }
    let has_quorum = own.file.is_some_and(|file| file.majority && file.has_disk(leg.node_id));
    let is_pair = a.legs.len() == 2 && !a.is_meta() && drbd.is_9() && has_quorum;
    let comes_again = |removal: &Removal| is_pair && removal.leg.pool.is_none();
    let mut removals = removals_elsewhere(here, a);
    if own.resource.is_none() {
        let is_made = own.lvs.as_ref().is_ok_and(|lvs| lvs.make.is_empty());
        return (is_made && removals.any(comes_again)).then(|| Next::Do(by_old_file(own)));
    }
    // A copy without its quorum may be old, and could be opened once it needs none.
    let may_be_old = own.resource.is_some_and(Resource::lacks_quorum);
    let is_awaited = |removal: &Removal| {
        is_up_there(here, removal) && !holds_quorum(here, a, removal)
            || comes_again(removal) && (may_be_old || here.world.current(&removal.on).is_some())
    };
    let up = removals.find(|removal| !removal.is_linked() && is_awaited(removal))?;
    // DRBD keeps that one up for as long as this copy is filled from it.
    let is_filled = |r: &Resource| r.disk() == Some(DiskState::Inconsistent) && r.role == Role::Secondary;
    let is_idle = Replica::new(&here.world, a, &up.on, &up.leg).is_idle();
    if is_idle && up.leg.pool.is_some() && own.resource.is_some_and(is_filled) && has_good_elsewhere(here, a)
    {
        return None;
    }
    // DRBD keeps that one up for a Primary without a disk: this copy is attached first, by the file as it is.
    let is_primary = own.resource.is_some_and(|r| r.role == Role::Primary);
    let attaches = is_primary && is_stale(own) && can_attach(own);
    Some(if attaches { Next::Do(by_old_file(own)) } else { Next::Wait(WaitsFor::Down(up.on.clone())) })
}

/// The LVs, the .res file, and the kernel by that.
fn bring_up(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let mut steps = lv_steps(own);
    if is_stale(own) {
        if gets_quorum_apart(own) {
            steps.push(Step::DropQuorum { resource: own.name() });
        }
        steps.push(Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
        // A box that comes back may hear the leader before it knows that its links are dead: `meet_old` looks again.
        if is_new_to_kernel(own) {
            return Some(Next::Do(steps));
        }
    } else if lacks_pin(a, own.file) {
        steps.push(Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
    }
    let larger = grow_to_meet(own);
    if larger.is_some() && !is_behind(own) && differs(own) {
        return larger;
    }
    if is_behind(own) || is_detached(own) || differs(own) {
        steps.push(Step::Adjust {
            resource: own.name(),
            forget: forgotten(own),
            needs_source: is_detached(own) && needs_source(own),
        });
    }
    (!steps.is_empty()).then_some(Next::Do(steps))
}

/// DRBD 9: two copies get a third box while they are apart. With `quorum off` each kernel says that it has a quorum, and
/// each would keep that as the last one standing (`calc_quorum` in drbd_state.c).
fn gets_quorum_apart(own: &Own<'_>) -> bool {
    let Own { here, a, drbd, .. } = *own;
    let Some(((resource, _), file)) = own.own_running().zip(own.file) else { return false };
    let may_go_on = |copy: Replica<'_>| {
        let id = copy.leg.node_id;
        file.has_disk(id) && resource.peers.get(&id).and_then(Peer::disk) == Some(DiskState::DUnknown)
    };
    let begins = drbd.is_9() && !a.is_meta() && !file.majority && a.legs.len() > 2;
    begins && resource.has_quorum_alone() && Replica::copies(&here.world, a).any(may_go_on)
}

/// The box is to vote only, and its kernel has the copy that was given up. That is compared with no other, so
/// `adjust` would never let go of it.
fn drop_given_up_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let is_idle = |r: &Resource| r.role == Role::Secondary && r.disk() == Some(DiskState::UpToDate);
    let mut removals = here.world.intent.removals_of(&a.id);
    let due = leg.pool.is_none()
        && !is_stale(own)
        && own.resource.is_some_and(is_idle)
        && removals.any(|(_, removal)| &removal.on == here.me && !removal.is_linked())
        && has_good_elsewhere(here, a);
    due.then(|| down(own))
}

/// The kernel may know nothing of what the file says: adjust failed, or was never begun.
fn is_unadjusted(own: &Own<'_>) -> bool {
    own.file.is_some_and(|file| !file.adjusted) && own.on_missing.is_none()
}

fn is_behind(own: &Own<'_>) -> bool {
    is_stale(own) || is_unadjusted(own) && (own.here.current || needs_no_leader(own))
}

/// Who may lead hangs on the meta resource. And a copy that gave its quorum up has it back beside a good one.
fn needs_no_leader(own: &Own<'_>) -> bool {
    let is_backed = |(resource, device): (&Resource, &Device)| {
        (device.disk, device.quorum) == (DiskState::UpToDate, Some(false))
            && resource.peers.values().any(Peer::has_good_copy)
    };
    own.a.is_meta() || own.own_running().is_some_and(is_backed)
}

/// What is due where the box is to go on without its copy, as long as its own file or kernel has that. None: all
/// others are known to have what is in it, and the kernel may let go of it.
fn keep_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let file = own.file?;
    let mut removals = here.world.intent.removals_of(&a.id).map(|(_, l)| l).filter(|l| l.is_linked());
    let removal = removals.find(|l| &l.on == here.me)?;
    // The file may be without it already, and the kernel have kept it.
    let has_it =
        file.has_disk(leg.node_id) || own.resource.is_some_and(|r| r.disk() == Some(DiskState::UpToDate));
    if leg.pool.is_some() || !has_it || is_lost_for_good(here, removal) {
        return None;
    }
    let (Some(vgs), Some(pool)) = (here.report.vgs.known(), &removal.leg.pool) else {
        return Some(Next::Wait(WaitsFor::Sight(Unseen::Lvm)));
    };
    let missing = || Next::Wait(WaitsFor::Disk(pool.clone()));
    let Some(vg) = vgs.get(pool) else {
        let gone = here.world.pool_is_gone(here.me, here.report, pool);
        return (!gone).then(missing);
    };
    let (_, lv) = here.lvs_of(&removal.id, removal.leg.life).into_iter().find(|(_, lv)| !lv.fresh)?;
    let attach = |refresh: Vec<Step>| {
        let needs_source = needs_source(own);
        let adjust = Step::Adjust { resource: own.name(), forget: Vec::new(), needs_source };
        stay_detached(own, &removal.leg).or_else(|| Some(Next::Do([refresh, vec![adjust]].concat())))
    };
    let Some(resource) = own.resource else { return attach(Vec::new()) };
    let all = || {
        let others = a.legs.iter().filter(|(name, l)| *name != here.me && l.pool.is_some());
        others.map(|(_, l)| l).all(|l| resource.peers.get(&l.node_id).is_some_and(Peer::has_same))
    };
    let spare = match resource.devices.get(&0).map(|device| device.disk) {
        // Its disk may have been away.
        Some(DiskState::Diskless) if !vg.partial.contains(&lv.name) => {
            return attach(refresh_lvs(here, &a.id, &removal.leg).collect());
        }
        // Without the disk nothing can be compared; unless the operator said that it is gone for good.
        Some(DiskState::Diskless) => {
            !here.world.waits_for_disk(here.me, here.report, pool) && has_good_elsewhere(here, a)
        }
        Some(DiskState::Inconsistent | DiskState::Outdated) => has_good_elsewhere(here, a),
        Some(DiskState::UpToDate) => all(),
        Some(DiskState::Attaching | DiskState::Detaching | DiskState::Failed | DiskState::Negotiating) => {
            false
        }
        Some(DiskState::Consistent | DiskState::DUnknown | DiskState::Other) | None => false,
    };
    let waits = || if vg.partial.contains(&lv.name) { missing() } else { Next::Wait(WaitsFor::Replacement) };
    // `adjust` may have ended the links and failed, and there may be no leader until they are back.
    let again = || (!here.current && a.is_meta() && is_unadjusted(own)).then(|| by_old_file(own));
    let steps = || readdress_copy(own, removal, file).or_else(again).or_else(|| open_links(own, resource));
    (!spare).then(|| steps().map_or_else(waits, Next::Do))
}

/// DRBD 9: links that were closed while the disk here was away. The copy is in step again, and has to meet all others.
fn open_links(own: &Own<'_>, resource: &Resource) -> Option<Vec<Step>> {
    let is_closed = |id: &u8| resource.peers.get(id).is_some_and(|peer| peer.is_to_be_switched(true));
    let copies = own.a.legs.values().filter(|leg| leg.pool.is_some()).map(|leg| leg.node_id);
    let open = |node_id| Step::Link { resource: own.name(), node_id, on: true };
    let steps: Vec<_> = copies.filter(is_closed).map(open).collect();
    let is_due = own.drbd.is_9() && resource.split.is_empty() && is_covered(resource);
    (is_due && !steps.is_empty()).then_some(steps)
}

/// The others may have another address since this box's copy was to leave. Where more than that has changed,
/// the file is written by a leader's word, and only if a copy that stays is not reached by the old one.
fn readdress_copy(own: &Own<'_>, removal: &Removal, file: &ConfFile) -> Option<Vec<Step>> {
    let mut with_copy = own.a.clone();
    with_copy.legs.insert(own.here.me.clone(), removal.leg.clone());
    let text = own.here.conf(&with_copy, own.drbd);
    let is_apart = |copy: Replica<'_>| {
        !own.here.report.peer(&own.a.resource, copy.leg.node_id).is_some_and(Peer::is_connected)
    };
    let is_old = own.here.current && (res_file::crc(&text) != file.crc || is_unadjusted(own));
    let is_cut_off = is_old && Replica::copies(&own.here.world, own.a).any(is_apart);
    (!file.has_disk(own.leg.node_id) || is_moved(&text, file) || is_cut_off).then(|| {
        let adjust = Step::adjust(own.name(), Vec::new());
        vec![Step::WriteConf { resource: own.name(), text }, adjust]
    })
}

/// A volume group of which all disks are gone is not there any more. Nobody has written or read since: DRBD
/// does not know yet.
fn detach_vanished(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = leg.pool.as_ref()?;
    let vanished = !here.report.vgs.known()?.contains_key(pool) && here.lost.is_given_up(pool);
    let due = here.current && a.born && vanished && own.resource.is_some_and(is_covered);
    due.then(|| Next::Do(vec![Step::Detach { resource: own.name() }]))
}

/// DRBD found that this copy of the cluster's own state and the leader's went apart: it is made anew. What
/// was in it this box has shown to the leader, out of its own store; what that did not take is in the exports
/// beside it.
fn begin_again(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let link = split_from_leader(here, a, own.resource?)?;
    let (pool, lv) = lv_of(here, a, leg, 0)?;
    // Not if it has reached the leader by then.
    let down = Step::Down { resource: own.name(), minor: a.minor, only: Only::ApartFrom(link) };
    Some(Next::Do(vec![down, Step::RemoveLv { lv: lv_ref(pool, lv) }]))
}

/// The meta resource's file while nobody leads: its links are what a leader has to come from, and each end
/// goes by its own file. That may be newer than what is known here, so only addresses are changed in it
/// unless all its boxes are heard: they have told each other what they know.
fn readdress(own: &Own<'_>) -> Option<Vec<Step>> {
    let Own { here, a, drbd, .. } = *own;
    let file = own.file.filter(|file| here.adrift && a.is_meta() && file.crc != own.crc)?;
    let text = here.conf(a, drbd);
    let is_idle = own.resource.is_some_and(|r| r.role == Role::Secondary || r.is_frozen_by("fencing"));
    let are_heard = a.legs.len() > 1 && a.legs.keys().all(|on| here.world.alive.contains(on));
    // 8.4: the file is ahead of the own store, and without fencing no copy leads where boxes vote. A reboot would
    // write it anew as well.
    let lacks_fencing = a.fenced && !file.majority;
    let is_known = stands_alone(here, a) || is_idle && (are_heard || lacks_fencing);
    let forget = if is_known { forgotten(own) } else { Vec::new() };
    (is_known || res_file::crc_but_addresses(&text) == file.crc_but_addresses)
        .then(|| vec![Step::WriteConf { resource: own.name(), text }, Step::adjust(own.name(), forget)])
}

/// The cluster's own state goes on with this box's copy alone, maybe by the operator's order: see
/// `Node::go_on_alone`.
fn stands_alone(here: &Here<'_>, a: &Assignment) -> bool {
    a.is_meta() && !a.gone.is_empty() && a.legs.keys().eq([here.me])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_rules_in_order() {
        let manual = include_str!("../../../docs/architecture.md");
        let plan = manual.lines().skip_while(|line| *line != "## The plan").skip(1);
        let plan = plan.take_while(|line| !line.starts_with("## "));
        let said = plan.filter_map(|line| line.split_once(". ").filter(|(nr, _)| nr.parse::<u8>().is_ok()));
        let names = RULES.iter().chain(&CHANGES).map(|(name, _)| *name);
        assert_eq!(said.map(|(_, name)| name).collect::<Vec<_>>(), names.collect::<Vec<_>>());
    }
}

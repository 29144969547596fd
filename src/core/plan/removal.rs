//! Copies that are to go: when others have what is on them, and how they are let go of.

use super::{
    here::{Here, are_all_good_elsewhere, has_good_elsewhere, primary_peer, split_from_leader},
    lvs::{dispose, refresh_lvs},
    quorum::evicted::{is_awaited, meet, still_counting},
    waits::{Next, WaitsFor},
};
use crate::core::{
    model::{
        drbd::{
            ConnectionState, Device, DiskState, DrbdVersion, Peer, Resource, Role, fence, numbers::META_NAME,
            res_file, vote::Verdict,
        },
        intent::{Assignment, Leg, Removal},
        step::{Only, Step, lane},
    },
    mutant,
    world::replica::Replica,
};

/// What is left to be done for it; None: the rules for this box's own leg come first. `own`: that, of a
/// resource of the same name.
pub(super) fn carry_out(
    here: &Here<'_>,
    removal: &Removal,
    own: Option<(&Assignment, &Leg)>,
) -> Option<Next> {
    let (Some(resources), Some(conf), None) =
        (here.report.drbd.known(), here.report.conf.known(), here.unseen())
    else {
        return here.unseen().map(|what| Next::Wait(WaitsFor::Sight(what)));
    };
    let mut steps = Vec::new();
    let lvs = here.lvs_of(&removal.id, removal.leg.life);
    let all_fresh = lvs.iter().all(|(_, lv)| lv.fresh);
    let up =
        resources.get(&removal.resource).filter(|r| r.devices.values().any(|d| d.minor == removal.minor));
    let dispose_if = |spare, lvs| match spare {
        true => Next::Do(dispose(here, removal, lvs)),
        false => Next::Wait(WaitsFor::Replacement),
    };
    // The cluster's own state began anew here before a leader saw this copy go: what is up is the new one.
    // So is a Primary when the old disk comes back: only the LV on that goes.
    let has_new = |(a, leg): (&Assignment, &Leg)| a.is_meta() && !here.lvs_of(&a.id, leg.life).is_empty();
    let leads = !removal.is_linked() && up.is_some_and(|up| up.role == Role::Primary);
    if let Some((a, _)) = own.filter(|own| has_new(*own) && (lvs.is_empty() || leads)) {
        let spare = all_fresh || are_all_good_elsewhere(here, a);
        return Some(dispose_if(spare, lvs));
    }
    if let Some((a, leg)) = own.filter(|(a, leg)| a.id == removal.id && leg.pool.is_none()) {
        // The box goes on without a copy. The kernel lets go of it by the file of its leg: see `keeps_copy`.
        let attached = up.is_some_and(|up| up.devices.values().any(|d| !d.is_diskless()));
        let named = conf.get(&removal.resource).is_some_and(|file| file.has_disk(leg.node_id));
        if attached || named {
            return None;
        }
        let spare = all_fresh || are_all_good_elsewhere(here, a) && is_outlived(here, a, removal);
        return Some(dispose_if(spare, lvs));
    }
    let removed = !here.world.intent.assignments.contains_key(&removal.id);
    if let Some(by) = up.filter(|_| removed).and_then(|up| primary_peer(here, &removal.id, up)) {
        // Somebody opened it before it went: all replicas stay until it is closed.
        return Some(Next::Wait(WaitsFor::Closed(by)));
    }
    if let Some(steps) = fail_frozen(here, removal) {
        return Some(Next::Do(steps));
    }
    if here.world.trash_that_needs(removal).is_some() {
        return Some(Next::Wait(WaitsFor::Replacement));
    }
    if here.world.trash_that_spares(removal).is_some() {
        return Some(Next::Wait(WaitsFor::GoodCopy));
    }
    // While there is its file it may have come up since it was looked at.
    let file = conf.contains_key(&removal.resource) && own.is_none();
    // The two will never be compared. What was in this one the box has shown to the leader, out of its own store.
    let a = here.world.intent.assignments.get(&removal.id);
    let split = a.zip(up).and_then(|(a, up)| split_from_leader(here, a, up));
    if !all_fresh && split.is_none() && !has_another(here, removal, up, file) {
        let known = up.is_some() || !resources.contains_key(&removal.resource);
        // Without its file it was taken down already, and the others have failed since.
        let steps = if own.is_none() && known { check_needed(here, removal, up) } else { None };
        return Some(steps.map_or(Next::Wait(WaitsFor::Replacement), Next::Do));
    }
    if up.is_some() || file && !resources.contains_key(&removal.resource) {
        let only = match a {
            None if here.world.kept_beside(removal).is_some() => Only::Whole,
            None => {
                here.world.kept_instead(removal).map_or(Only::Unused, |(_, kept)| Only::NoBetterThan(kept))
            }
            Some(a) if a.born && removal.is_linked() && !mutant::is("drop a leg that is needed") => {
                Only::Spare
            }
            Some(a) if a.born && !removal.is_linked() => Only::NoSource,
            Some(_) => Only::Closed,
        };
        let only = split.map_or(only, Only::ApartFrom);
        steps.push(Step::Down { resource: removal.resource.clone(), minor: removal.minor, only });
    }
    if file && !mutant::is("leave the file behind") {
        steps.push(Step::RemoveConf { resource: removal.resource.clone() });
    }
    let goes_on = a.filter(|a| a.born && !all_fresh);
    let may_be_last = |a| removal.is_linked() && !steps.is_empty() || !is_outlived(here, a, removal);
    // The copies that the trash keeps are looked at again once this one is down.
    let may_be_needed = !steps.is_empty() && here.world.kept_instead(removal).is_some()
        || here.world.trash_out_of_sight(removal).is_some();
    if goes_on.is_some_and(may_be_last) || may_be_needed {
        return Some(if steps.is_empty() { Next::Wait(WaitsFor::Replacement) } else { Next::Do(steps) });
    }
    // The leader unlinks a reserve next. Then `has_another` keeps it until the new copy is UpToDate.
    let is_reserve = removal.reserve && removal.is_linked() && goes_on.is_some();
    steps.extend(if removal.keep || is_reserve { Vec::new() } else { dispose(here, removal, lvs) });
    Some(Next::Do(steps))
}

/// 8.4: the volume is gone, or the others do without this copy, or have voted against it: what is frozen fails,
/// and can be closed. Only a leader knows that a removed volume is not restored.
fn fail_frozen(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    let is_frozen = |up: &&Resource| up.role == Role::Primary && up.is_frozen_by("fencing");
    let device = here.report.resource(&removal.resource).filter(is_frozen)?.device_of(removal.minor)?;
    // One that has lost the votes is never compared: two Primaries do not connect.
    let has_lost = here.verdicts.get(&removal.id) == Some(&Verdict::Lost);
    let is_spare = match here.world.intent.assignments.get(&removal.id) {
        // The commit that gave this copy up is on another, whether or not that box is heard.
        Some(a) if a.is_meta() && !removal.is_linked() => true,
        Some(a) => (!removal.is_linked() || has_lost) && has_good_elsewhere(here, a),
        None => here.current,
    };
    let name = || removal.resource.clone();
    let detach = (!device.is_diskless()).then(|| Step::DetachByForce { resource: name() });
    is_spare.then(|| detach.into_iter().chain([Step::ResumeIo { resource: name() }]).collect())
}

/// Another box has seen this copy go, and has its own still. Whatever it said before that may be old: a link
/// is cut for seconds before either end knows, and its disk may have died meanwhile.
fn is_outlived(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    !removal.is_linked() || is_seen(here, a, removal).any(|seen| !seen)
}

/// For each whole copy that stays: whether its box says that it is linked to this one. 8.4's that came
/// up alone says Consistent.
fn is_seen<'a>(here: &'a Here<'a>, a: &'a Assignment, removal: &'a Removal) -> impl Iterator<Item = bool> {
    let mine = Replica::new(&here.world, a, here.me, &removal.leg);
    let whole = Replica::copies(&here.world, a).filter(|copy| {
        copy.on != here.me && matches!(copy.disk(), Some(DiskState::UpToDate | DiskState::Consistent))
    });
    whole.map(move |copy| copy.sees_good(&mine))
}

/// What is due for a copy that is to go, on a box that has had no leader for long.
pub(super) fn without_leader(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    here.adrift.then(|| fail_frozen(here, removal).or_else(|| help_to_lead(here, removal)))?
}

/// Without a leader, a copy of the cluster's own state that is to go comes up again, or gets the others' new
/// addresses: they may have to meet it before one of them can lead. One that they have no link for goes down:
/// they wait for that.
fn help_to_lead(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    if removal.resource != META_NAME {
        return None;
    }
    if !removal.is_linked() {
        here.report.resource(META_NAME).filter(|up| up.role == Role::Secondary)?;
        let (resource, minor) = (removal.resource.clone(), removal.minor);
        return Some(vec![Step::Down { resource, minor, only: Only::Closed }]);
    }
    let up = here.report.drbd.known()?.get(&removal.resource);
    let is_apart =
        up.is_none_or(|up| up.role == Role::Secondary && !up.peers.values().any(Peer::is_connected));
    let is_there = || here.lvs_of(&removal.id, removal.leg.life).iter().any(|(_, lv)| !lv.fresh);
    (is_apart && is_there()).then(|| check_needed(here, removal, up))?
}

/// A copy that is to go, and may be the only one with all of it, has its LV. Those who have a link for it are
/// to meet it; others may wait for it to be down before they make the links that they need to get all of it.
fn check_needed(here: &Here<'_>, removal: &Removal, up: Option<&Resource>) -> Option<Vec<Step>> {
    let resource = || removal.resource.clone();
    let a = here.world.intent.assignments.get(&removal.id)?;
    if up.and_then(Resource::disk) == Some(DiskState::Negotiating) && here.report.drbd_version?.is_9() {
        return Some(vec![Step::EndAttach { resource: resource() }]);
    }
    if is_awaited(here, a, removal) {
        return meet(&removal.resource, up);
    }
    if !removal.is_linked() {
        let is_idle = |up: &&Resource| {
            (up.role != Role::Primary || has_good_elsewhere(here, a))
                && up.devices.values().all(|d| d.open != Some(true))
        };
        return up
            .filter(is_idle)
            .map(|_| vec![Step::Down { resource: resource(), minor: removal.minor, only: Only::NoSource }]);
    }
    let text = here.conf(a, here.report.drbd_version?);
    let file = here.report.conf.known()?.get(&removal.resource);
    let mut steps = Vec::new();
    let has_disk = || Replica::new(&here.world, a, here.me, &removal.leg).has_disk();
    if up.and_then(Resource::disk) == Some(DiskState::Diskless) && has_disk() {
        steps.extend(refresh_lvs(here, &a.id, &removal.leg));
    }
    // It was away, and others may have another address since.
    if file.is_none_or(|file| file.crc != res_file::crc(&text)) {
        steps.push(Step::WriteConf { resource: resource(), text });
    }
    let due = !steps.is_empty() || up.is_none_or(has_given_up) || file.is_some_and(|file| !file.adjusted);
    steps.push(Step::adjust(resource(), Vec::new()));
    due.then_some(steps)
}

/// The copy is attached, and a link is closed, by DRBD or by a `down` that failed: so it is never compared.
fn has_given_up(up: &Resource) -> bool {
    let is_apart = up.peers.values().any(|peer| peer.is_to_be_switched(true))
        && !up.peers.values().any(Peer::has_good_copy);
    up.disk().is_some_and(|disk| disk != DiskState::Diskless) && (is_apart || fence::stands_alone(up))
}

/// What is on a replica that leaves a volume is on another, too: it may have been written to after it was to
/// leave. DRBD has to have compared the two before it is taken down, and its file is removed after that.
fn has_another(here: &Here<'_>, removal: &Removal, up: Option<&Resource>, file: bool) -> bool {
    let Some(a) = here.world.intent.assignments.get(&removal.id).filter(|a| a.born) else { return true };
    if mutant::is("drop a leg that is needed") {
        return true;
    }
    let good_elsewhere = || has_good_elsewhere(here, a);
    let nine = here.report.drbd_version.is_some_and(DrbdVersion::is_9);
    if !removal.is_linked() {
        // 8.4: the target of a move stays assigned when its box is evicted.
        let is_fallback = removal.reserve && !nine && a.replicas().any(|on| here.world.is_given_up(on));
        return are_all_good_elsewhere(here, a)
            && !is_fallback
            && !removal.is_reserve_of(a)
            && still_counting(here, a, removal).next().is_none();
    }
    // DRBD had compared them when the file was removed. The other may lack its quorum until this one is forgotten.
    let Some(up) = up else { return !file && is_seen(here, a, removal).next().is_some() };
    let is_stale = |d: &Device| match d.disk {
        // An Outdated copy can be the last data there is.
        DiskState::Inconsistent | DiskState::Outdated | DiskState::Diskless | DiskState::Failed => {
            good_elsewhere()
        }
        DiskState::Attaching | DiskState::Detaching | DiskState::Negotiating => false,
        DiskState::DUnknown | DiskState::Consistent | DiskState::UpToDate | DiskState::Other => false,
    };
    let stays = |id: u8| a.legs.values().any(|leg| leg.node_id == id) || !nine;
    // The other box has to say so, too: then what `is_outlived` hears of it is newer.
    let has_same = up.peers.iter().any(|(id, peer)| stays(*id) && peer.has_same());
    up.devices.values().any(is_stale) || has_same && is_seen(here, a, removal).any(|seen| seen)
}

/// The leg's disk has been gone for long, and another copy had all of it when it was lost or taken down; or it
/// is gone for so long that the volume was told to do without.
pub(super) fn is_lost_for_good(here: &Here<'_>, removal: &Removal) -> bool {
    let Some(pool) = &removal.leg.pool else { return false };
    let goes_on = here.world.intent.assignments.get(&removal.id);
    let was_spared = |a| {
        here.stale.lost.was_spared(&removal.resource)
            && are_all_good_elsewhere(here, a)
            && is_outlived(here, a, removal)
    };
    here.missing.is_given_up(pool)
        && (here.stale.lost.was_covered(&removal.resource) || goes_on.is_some_and(was_spared))
        || here.has_waited(&removal.id, pool) && goes_on.is_some()
}

/// The box goes on without a copy, and all that stay are good. Once its file and kernel are without the old
/// one, that is never compared again: no link has to wait for its disk.
pub(super) fn was_let_go(here: &Here<'_>, own: Option<(&Assignment, &Leg)>) -> bool {
    own.is_some_and(|(a, leg)| {
        let file = here.report.conf.known().and_then(|files| files.get(&a.resource));
        leg.had_copy
            && file.is_some_and(|file| file.adjusted && !file.has_disk(leg.node_id))
            && are_all_good_elsewhere(here, a)
    })
}

/// 8.4: what is due where I/O is frozen, or was taken apart; also without a leader. None: the normal plan.
pub(super) fn release(here: &Here<'_>, a: &Assignment, leg: &Leg, resource: &Resource) -> Option<Vec<Step>> {
    let name = || a.resource.clone();
    let device = resource.devices.get(&0).filter(|device| device.minor == a.minor)?;
    if resource.role != Role::Primary || leg.pool.is_none() {
        return None;
    }
    let linked = resource.peers.values().any(|p| p.connection == ConnectionState::Connected);
    if resource.is_frozen_by("fencing") {
        let gone = device.is_diskless();
        let intent = here.world.intent;
        let asks = res_file::fences(&intent.with_leaving(a), &intent.members, here.report.drbd_version?);
        let let_go = || {
            vec![
                Step::Disconnect { resource: name() },
                Step::DetachByForce { resource: name() },
                Step::ResumeIo { resource: name() },
            ]
        };
        let verdict = here.verdicts.get(&a.id);
        // By the operator's order the cluster's own state goes on though nobody votes: its kernel has to ask
        // for that.
        let ordered = a.is_meta() && verdict == Some(&Verdict::Won);
        if !asks && !gone && !ordered {
            // Nobody votes about it, or any more. Once its kernel knows, what it froze before that goes on;
            // unless the operator has moved the role meanwhile, and the other copy is the one that was
            // written.
            let file = here.report.conf.known()?.get(&a.resource)?;
            let volume = intent.volume_of(a);
            if volume.is_some() && !here.current || !file.adjusted || file.majority {
                return None;
            }
            let primary = volume.and_then(|volume| volume.primary.as_ref());
            let moved = primary.is_some_and(|name| name != here.me);
            return Some(if moved { let_go() } else { vec![Step::ResumeIo { resource: name() }] });
        }
        return Some(match verdict {
            _ if gone => vec![Step::ResumeIo { resource: name() }],
            // Nobody votes for a part of a copy.
            _ if device.is_partial() => let_go(),
            // Its kernel asks again when it comes to stand alone.
            Some(Verdict::Won) => {
                vec![Step::Disconnect { resource: name() }, Step::Connect { resource: name() }]
            }
            Some(Verdict::Lost) => let_go(),
            None if fence::stands_alone(resource) => vec![Step::Connect { resource: name() }],
            None => Vec::new(),
        });
    }
    // It lost its copy, and reaches no other: it is of no use to who has it open, and may take its copy back
    // only once it is no Primary any more. Where nobody votes that is tried first: DRBD refuses it only if the
    // Primary has begun a new generation without the disk.
    let attach = format!("{}:", Step::adjust(name(), Vec::new()));
    let refused = here.report.trouble.get(&lane(&a.resource)).is_some_and(|why| why.starts_with(&attach));
    let apart = (a.fenced || refused && !a.is_meta()) && device.disk == DiskState::Diskless && !linked;
    apart.then(|| vec![Step::Demote { resource: name() }])
}

//! A resource that is up, made as it is wanted: its role, its size, its links, the comparison of its copies.

use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, Peer, PeerDevice, ReplicationState, Resource, Role, fence,
        vote::Verdict,
    },
    intent::{Assignment, Leg},
    mutant,
    report::Report,
    step::{SeedHow, Step, lane},
    values::names::{BoxName, PoolName},
};

use super::{
    here::{Here, Own, elsewhere, primary_peer},
    quorum::missed_writes::switches_links,
    waits::{Next, WaitsFor},
};
use crate::world::{
    links::{self, is_whole},
    replica::Replica,
};

/// What the kernel has is not what the .res file says: something is missing, left over, or was given up.
pub(super) fn differs(own: &Own<'_>) -> bool {
    let Own { here, a, leg, .. } = *own;
    let Some((resource, device)) = own.running() else { return true };
    if device.more.keys().ne(a.more.keys()) {
        return true;
    }
    if leg.pool.is_none() && device.disk != DiskState::Diskless {
        return true;
    }
    if own.drbd.is_9() && resource.peers.values().any(Peer::is_half_made) {
        return true;
    }
    if mutant::is("adjust at every start") && !here.current {
        return true;
    }
    let given_up =
        resource.peers.values().any(|p| p.connection == ConnectionState::StandAlone) && !switches_links(own);
    // Two without a replica have no connection: see `res_file`.
    let linked = |l: &Leg| l.pool.is_some() || leg.pool.is_some();
    let all = here.world.intent.seen_by(here.me, a);
    let others = all.legs.iter().filter(|(name, l)| *name != here.me && linked(l));
    let others: Vec<u8> = others.map(|(_, l)| l.node_id).collect();
    let same_peers = if own.drbd.is_9() {
        resource.peers.len() == others.len() && others.iter().all(|id| resource.peers.contains_key(id))
    } else {
        !resource.peers.is_empty() // where there is no other replica, the .res file names nobody
    };
    given_up || !same_peers
}

/// The first copy is declared good; or by the operator's order an old one; or the only one that is left.
pub(super) fn seed(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let (resource, device) = own.running()?;
    let seed = |how| Some(Next::Do(vec![Step::Seed { resource: own.name(), how }]));
    // The operator has the volume go on with this copy, which may be an old one.
    let is_old = matches!(device.disk, DiskState::Outdated | DiskState::Consistent);
    if a.goes_on_with() == Some(here.me)
        && (is_old || a.is_forced() && device.disk == DiskState::Inconsistent)
    {
        return seed(SeedHow::Only);
    }
    if a.born {
        return is_left_alone(own, device).then(|| seed(SeedHow::Only))?;
    }
    if a.seed.as_ref() != Some(here.me) {
        return a.seed.clone().map(|name| Next::Wait(WaitsFor::FirstCopy(name)));
    }
    let has_data = |name: &BoxName| Some(Next::Wait(WaitsFor::Data(name.clone())));
    if device.disk != DiskState::Inconsistent {
        let is_old = device.disk.has_data() && device.disk != DiskState::UpToDate;
        return has_data(here.me).filter(|_| is_old);
    }
    // There is a copy already: this one was made anew since.
    let is_good = |p: &Peer| p.role == Role::Primary || p.devices.values().any(|d| d.disk.has_data());
    if let Some(id) = resource.peers.iter().find(|(_, peer)| is_good(peer)).map(|(id, _)| id) {
        let mut others = a.legs.iter().filter(|(name, _)| *name != here.me);
        let there = others.find(|(_, leg)| !own.drbd.is_9() || leg.node_id == *id);
        return has_data(there.map_or(here.me, |(name, _)| name));
    }
    let mine = a.legs.get(here.me)?;
    let devices = a.devices().count();
    let zeroed = |report: &Report, pool: &PoolName, leg: &Leg| {
        report.lvs(pool, &a.id, leg.life).filter(|lv| lv.zeroed).count() == devices
    };
    let mut all_zero = zeroed(here.report, mine.pool.as_ref()?, mine);
    let mut all_connected = true;
    for (name, leg) in a.legs.iter().filter(|(name, leg)| *name != here.me && leg.pool.is_some()) {
        let connected = here.report.peer(&a.resource, leg.node_id).is_some_and(|p| {
            p.connection == ConnectionState::Connected
                && p.devices.get(&0).is_some_and(|d| d.disk == DiskState::Inconsistent)
        });
        let report = here.world.current(name);
        let at = report.zip(leg.pool.as_ref());
        let is_made = at
            .is_some_and(|(r, pool)| r.lvs(pool, &a.id, leg.life).filter(|lv| !lv.fresh).count() == devices);
        // Also by its last word: the box may have gone away before a leader heard that.
        let told = here.world.reports.get(name).and_then(|r| r.resource(&a.resource)?.devices.get(&0));
        if told.is_some_and(|d| d.minor == a.minor && d.disk.has_data()) {
            return has_data(name); // the same, and not linked
        }
        let failing = report.is_some_and(|r| r.trouble.contains_key(&lane(&a.resource)));
        let no_pool = at.is_some_and(|(r, pool)| r.vgs.known().is_some_and(|vgs| !vgs.contains_key(pool)));
        if report.is_some() && !failing && !no_pool && (!connected || !is_made) {
            return Some(Next::Wait(WaitsFor::Copy(name.clone()))); // or it is about to say what it has
        }
        all_connected &= connected;
        all_zero &= at.is_some_and(|(report, pool)| zeroed(report, pool, leg));
    }
    let others = a.replicas().count() > 1;
    let may_differ = a.checksum_resync && !mutant::is("call a differing snapshot equal");
    let are_equal = all_zero && !may_differ || mutant::is("call equal what was not zeroed");
    seed(if others && all_connected && are_equal { SeedHow::ClearBitmap } else { SeedHow::Force })
}

/// The box that made the first copy makes the file system, while nobody uses the volume.
pub(super) fn format(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let by = a.seed.as_ref().filter(|_| a.born && a.unformatted && !here.report.formatted.contains(&a.id))?;
    let (resource, _) = own.running().filter(|_| by == here.me)?;
    let filesystem = here.world.intent.volume_of(a)?.filesystem.clone()?;
    let user = primary_peer(here, &a.id, resource).or_else(|| resource.is_used().then(|| Some(by.clone())));
    Some(match user {
        Some(user) => Next::Wait(WaitsFor::Closed(user)),
        None if !Replica::new(&here.world, a, by, leg).can_be_used() => Next::Wait(WaitsFor::GoodCopy),
        None => Next::Do(vec![Step::Format { resource: own.name(), id: a.id.clone(), filesystem }]),
    })
}

/// The copy came up while there was another to ask about, and is the only one with data now. DRBD 8.4 would call it
/// Consistent until it is Primary, and the LV of the other would be kept for as long. DRBD 9 would never promote it.
fn is_left_alone(own: &Own<'_>, device: &Device) -> bool {
    let Own { here, a, .. } = *own;
    if a.is_meta()
        || device.disk != DiskState::Consistent
        || a.asks()
        || own.file.is_none_or(|file| file.majority)
    {
        return false;
    }

    let is_empty = |other: &Replica<'_>| {
        let is_empty =
            |peer: &Peer| peer.role == Role::Secondary && peer.disk() == Some(DiskState::Inconsistent);
        own.drbd.is_9() && own.replica().peer(other).is_some_and(is_empty)
    };
    Replica::all(&here.world, &here.world.intent.with_leaving(a))
        .all(|leg| leg.on == here.me || is_empty(&leg))
}

/// The copies are to be compared by this box, and for as long as they differ the others are to get what is
/// here. That is begun once all are there and nothing else goes on between them.
pub(super) fn check(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let (resource, _) = own.running()?;
    if a.pass.is_some_and(|pass| pass.paused) && resource.is_verify_source() {
        return Some(Next::Do(vec![Step::Verify { resource: own.name(), range: None }]));
    }
    let (wanted, range, _) = a.to_verify().filter(|(.., by)| *by == here.me)?;
    let ended = here.report.checked.get(&a.id).is_some_and(|(number, _)| *number == wanted);
    let ids: Vec<u8> = a.replicas().filter_map(|name| Some(a.legs.get(name)?.node_id)).collect();
    let peers = resource.peers.iter().filter(|(id, _)| !drbd.is_9() || ids.contains(id));
    let devices: Vec<_> = peers.filter_map(|(_, peer)| peer.devices.get(&0)).collect();
    let is_busy = |device: &&PeerDevice| device.replication.has_progress();
    if ended || devices.iter().any(is_busy) {
        return None;
    }
    let at_rest = devices.iter().all(|device| device.replication == ReplicationState::Established);
    if !at_rest || devices.is_empty() || !is_whole(&here.world, a, drbd) {
        return Some(Next::Wait(WaitsFor::AllCopies));
    }
    let differs = devices.iter().any(|device| device.out_of_sync_kib > 0);
    if !a.is_repairing() || !differs {
        return Some(Next::Do(vec![Step::Verify { resource: own.name(), range: Some(range) }]));
    }
    // What others read must not change under them, unless it is known to be wrong.
    let while_used = drbd.is_9() && a.check.as_ref().is_some_and(|check| check.automatic);
    Some(match primary_peer(here, &a.id, resource).filter(|_| !while_used) {
        Some(by) => Next::Wait(WaitsFor::Closed(by)),
        None => Next::Do(vec![Step::InvalidateRemote { resource: own.name(), while_used }]),
    })
}

/// DRBD 8.4: it is to be Primary here, and is not.
pub(super) fn waits_for_role(here: &Here<'_>, a: &Assignment, resource: &Resource) -> bool {
    let primary = here.world.intent.volume_of(a).and_then(|volume| volume.primary.as_ref());
    primary == Some(here.me) && resource.role != Role::Primary
}

/// DRBD 8.4: Primary is who was told to be.
pub(super) fn role(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let (resource, device) = own.running()?;
    if drbd.is_9() || a.is_meta() || !a.born {
        return None;
    }
    let wanted = here.world.intent.volume_of(a)?.primary.as_ref() == Some(here.me) && !a.unformatted;
    match (wanted, resource.role == Role::Primary) {
        (true, false) => {}
        // What this daemon made Primary for a moment it takes back itself.
        (false, true) if resource.is_used() => {
            return Some(Next::Do(vec![Step::Demote { resource: own.name() }]));
        }
        (true, true) | (false, _) => return None,
    }
    // One that came back alone says Consistent; its kernel asks whether it is the one that counts, or takes
    // it for that where it has nobody to ask.
    let file = here.report.conf.known()?.get(&a.resource);
    let sure = a.is_fenced() || file.is_some_and(|file| file.adjusted && !file.majority);
    let good = device.disk == DiskState::UpToDate || sure && device.disk == DiskState::Consistent;
    let is_there =
        || elsewhere(here, a).any(|d| matches!(d.disk, DiskState::UpToDate | DiskState::Consistent));
    // A kernel that is connected asks nobody, even if there is no copy at the other end and this one is old.
    let voted = match fence::linked_disk(resource) {
        // It may be connected by the time that the command runs.
        None if a.is_fenced() => {
            let is_known = resource
                .peers
                .values()
                .any(|peer| matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent)));
            is_known || links::may_win(&here.world, a, here.me)
        }
        // Nobody votes, and the other copy is there, too: which one is newer is known when they have met.
        None => own.replica().awaited_peer().is_none() && (fence::stands_alone(resource) || !is_there()),
        Some(DiskState::UpToDate | DiskState::Inconsistent) => true,
        Some(_) => !a.is_fenced() || here.verdicts.get(&a.id) == Some(&Verdict::Won),
    };
    Some(if let Some(by) = primary_peer(here, &a.id, resource).filter(|_| !may_be_second_primary(own)) {
        // DRBD refuses a second one: the other has to be Secondary first.
        Next::Wait(WaitsFor::Closed(by))
    } else if let Some(by) = here.report.contested.get(&a.resource).filter(|_| !a.is_fenced()) {
        Next::Wait(WaitsFor::StillOpen(by.clone()))
    } else if !good {
        return None; // `sync` says why
    } else if !voted && a.is_fenced() {
        Next::Wait(WaitsFor::Votes)
    } else if !voted {
        Next::Wait(WaitsFor::InStep(a.replicas().find(|name| *name != here.me)?.clone()))
    } else if let Some(name) = links::newest_is_lost(&here.world, a) {
        // Asked again: it may have been lost since it was granted.
        Next::Wait(WaitsFor::Newest(name.clone()))
    } else {
        Next::Do(vec![Step::Promote { resource: own.name() }])
    })
}

/// This box and the Primary's allow two Primaries, and their copies are in sync.
pub(super) fn may_be_second_primary(own: &Own<'_>) -> bool {
    let Own { here, a, .. } = *own;
    let is_told = |copy: Replica<'_>| copy.file().is_some_and(|file| file.adjusted && file.two_primaries);
    let is_in_sync = |(resource, device): (&Resource, &Device)| {
        let mut primaries = resource.peers.values().filter(|peer| peer.role == Role::Primary);
        device.disk == DiskState::UpToDate && primaries.any(Peer::has_same)
    };
    let mut users =
        Replica::copies(&here.world, a).filter(|copy| copy.on == here.me || copy.is_seen_in_use());
    // Its promotion would outdate a third copy that it does not reach yet.
    let copies = || Replica::copies(&here.world, a).filter(|copy| copy.on != here.me);
    let is_missed = |copy: Replica<'_>| {
        !own.replica().sees_good(&copy) && copies().any(|it| it.is_seen_in_use() && it.sees_good(&copy))
    };
    a.two_primaries
        && !copies().any(is_missed)
        && users.all(is_told)
        && own.own_running().is_some_and(is_in_sync)
}

/// DRBD brings a copy up to date by itself, from one that it can reach.
pub(super) fn sync(own: &Own<'_>) -> Option<Next> {
    // Its links follow what these say: see `withhold_vote`.
    if let Some(resource) = own.resource.filter(|_| switches_links(own)) {
        let all = own.here.world.intent.with_leaving(own.a);
        let is_apart = |copy: &Replica<'_>| {
            resource.peers.get(&copy.leg.node_id).is_some_and(|peer| !peer.is_connected())
        };
        if let Some(copy) = Replica::copies(&own.here.world, &all).find(is_apart) {
            return Some(Next::Wait(WaitsFor::InStep(copy.on.clone())));
        }
    }
    let (resource, device) = own.running().filter(|_| own.leg.pool.is_some() && own.a.born)?;
    let good = |peer: &Peer| {
        peer.connection == ConnectionState::Connected
            && peer.devices.get(&0).is_some_and(|d| d.disk == DiskState::UpToDate)
    };
    let waits = device.disk != DiskState::UpToDate && !resource.peers.values().any(good);
    waits.then_some(Next::Wait(WaitsFor::GoodCopy))
}

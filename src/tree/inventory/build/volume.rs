//! Builds one [`Volume`] of an inventory, with its legs and snapshots.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::{
    leader::history,
    leader::{place::Wanted, replicas::find_places, snapshots::is_replacing_copy},
    status::{self, redundancy, state},
    world::{
        replica::Replica,
        usage::{primaries, works_on},
        view::View,
    },
};
use holdfast_model::{
    activity::Io,
    backup::is_own_snapshot,
    drbd::{ConnectionState, DiskState, DrbdVersion, ReplicationState, minor_of},
    intent::{self, Assignment, Checking, SnapshotState},
    report::{Lv, TroubleKind},
    step::lane,
    storage::evidence,
    values::{names::BoxName, properties::Properties, service::Spec, size::Size},
};

use crate::{
    args::Args,
    inventory::{Device, Leg, LegKind, Resync, Scope, Snapshot, Volume, is_undo},
    read_volume, snapshots,
};

pub(super) fn of(view: &View, scope: &Scope, volume: &intent::Volume) -> Volume {
    let (a, state) = (view.intent.assignments.get(&volume.id), state::volume_state(view, volume));
    let failures = a.filter(|a| a.born).and_then(|a| redundancy::failures_to_lose_quorum(view, a));
    let moving = history::moving(&view.world(), volume);
    let is_moving = |it: &intent::Snapshot| moving.iter().any(|other| other.round == it.round);
    let mut snapshots: Vec<_> =
        view.intent.snapshots_of(volume).map(|it| snapshot(view, scope, it, is_moving(it))).collect();
    snapshots.sort_by_key(|snapshot| snapshot.created);

    Volume {
        name: volume.name.clone(),
        state: state.kind(),
        detail: state::line_of(view, volume, &state),
        size_bytes: volume
            .size
            .map(|first| volume.more.values().flatten().copied().fold(first, Size::plus).bytes()),
        group: volume.group.clone(),
        pool: view.intent.pool_of(volume),
        place_text: volume.place_text(" "),
        spread: view.intent.spread_of(volume).cloned(),
        replaces_copy: a.is_some_and(|a| replaces_copy(view, a)),
        device: read_volume::device(view, &Args { volume: volume.name.as_str(), ..Args::default() }),
        wanted_copies: view.intent.replicas_of(volume),
        usable_copies: a.map_or(0, |a| redundancy::usable_copies(view, a).len()),
        quorum_margin: failures.map(|failures| failures as i64 - 1),
        verified: a.and_then(verified),
        service: status::services::serving(view, volume),
        service_name: volume.service.as_ref().and_then(|service| service_name(&service.spec)),
        service_boxes: status::services::fit_boxes(view, volume).cloned().collect(),
        consumer: consumer(&volume.properties),
        set: volume.set(),
        copies: a.map(|a| legs(view, scope, volume, a)).unwrap_or_default(),
        backups: status::backups::of_volume(view, volume),
        snapshots,
        id: scope.socket(|| volume.first_id().to_string()),
        fingerprint: scope.socket(|| volume.fingerprint()),
        place: scope.socket(|| volume.place.clone()),
        has_zones: scope.socket(|| volume.zones.is_some()),
        options: scope.socket(|| volume.options.clone()),
        properties: scope.socket(|| volume.properties.clone()),
        hold: scope.socket(|| volume.hold),
        two_primaries: scope.socket(|| volume.two_primaries_always),
        exact_name: scope.socket(|| volume.exact_name),
        role: scope.socket(|| volume.primary.clone()),
        fenced: scope.socket(|| a.is_some_and(|a| a.is_fenced())),
        verifying: scope.socket(|| a.is_some_and(|a| a.to_check().is_some())),
        gets_copy: scope.socket(|| a.is_some_and(|a| gets_copy(view, volume, a))),
        pending: scope.socket(|| status::pending(view, volume)),
        port: scope.socket(|| a.map(|a| a.port)),
        devices: scope.socket(|| devices(view, volume, a)),
    }
}

fn replaces_copy(view: &View, a: &Assignment) -> bool {
    let world = view.world();
    let is_syncing = Replica::copies(&world, a).any(|copy| copy.disk() == Some(DiskState::Inconsistent));
    is_syncing && is_replacing_copy(&world, a)
}

fn verified(a: &Assignment) -> Option<u64> {
    let check =
        a.check.as_ref().filter(|check| matches!(check.what, Checking::Verify | Checking::From(_)))?;
    let is_running = a.pass.is_some_and(|pass| check.is_of(pass));
    (check.differs_kib.is_some() && !is_running).then_some(check.at_s)
}

fn service_name(spec: &Spec) -> Option<String> {
    let export = spec.export.as_ref().map(|export| export.name());
    let unit = spec.units.first().map(|unit| unit.as_str().trim_end_matches(".service"));
    export.or(unit).or(spec.mount.as_ref().map(|mount| mount.as_str())).map(str::to_owned)
}

/// From the properties that the plugins of Proxmox, Kubernetes and Incus set.
fn consumer(properties: &Properties) -> Option<String> {
    let claim = || {
        let name = properties.get("Aux/csi.storage.k8s.io/pvc/name")?;
        Some(format!("claim {}/{name}", properties.get("Aux/csi.storage.k8s.io/pvc/namespace")?))
    };
    let vm = properties.get("Aux/pm/vmid").map(|id| format!("VM {id}"));
    vm.or_else(claim).or_else(|| properties.get("Aux/Incus/name").map(str::to_owned))
}

fn gets_copy(view: &View, volume: &intent::Volume, a: &Assignment) -> bool {
    let drbd = a.replicas().find_map(|on| view.world().drbd(on));
    drbd.zip(view.intent.pool_of(volume)).is_some_and(|(drbd, pool)| {
        let wanted = Wanted::of(&view.intent, volume, &pool, drbd);
        a.replicas().count() < wanted.replicas && !find_places(&view.world(), a, &wanted, 1).0.is_empty()
    })
}

fn devices(view: &View, volume: &intent::Volume, a: Option<&Assignment>) -> BTreeMap<u16, Device> {
    let world = view.world();
    let device = |(nr, size): (&u16, &Option<Size>)| {
        let (size, minor) = ((*size)?, a.map(|a| minor_of(a.minor, *nr)));
        let seen = a.into_iter().flat_map(|a| Replica::all(&world, a)).filter_map(|leg| leg.size(*nr));
        let path = minor.map(|minor| view.device(minor));
        Some((*nr, Device { size, present_size: seen.fold(size, Size::min), minor, path }))
    };
    [(&0, &volume.size)].into_iter().chain(&volume.more).filter_map(device).collect()
}

fn legs(view: &View, scope: &Scope, volume: &intent::Volume, a: &Assignment) -> Vec<Leg> {
    let world = view.world();
    let (holders, primaries) = (scope.socket(|| view.intent.holders_of(volume)), primaries(&world, a));
    let mut boxes: BTreeSet<_> = a.legs.keys().chain(&holders).collect();
    boxes.extend(scope.socket(|| view.intent.boxes_of(volume)));

    let leg = |on: &BoxName| {
        let (leg, primary) = (Replica::of(&world, a, on), primaries.contains(&on));
        let out_of_sync_bytes = leg.and_then(|_| redundancy::out_of_sync_bytes(view, a, on));
        let diskless = if volume.clients.contains(on) { LegKind::Client } else { LegKind::TieBreaker };
        let detailed = scope.socket(|| leg);
        let file = detailed.and_then(|leg| leg.report()?.conf.known()?.get(&a.resource));
        Leg {
            on: on.clone(),
            kind: if leg.is_some_and(|leg| leg.has_copy()) { LegKind::Replica } else { diskless },
            primary,
            disk: leg.and_then(|leg| leg.disk()),
            healthy: leg.is_some_and(|leg| redundancy::is_healthy(view, &leg)),
            used_bytes: leg.and_then(|leg| leg.lvs().map(Lv::written).reduce(Size::plus)).map(Size::bytes),
            out_of_sync_bytes,
            resync: leg.and_then(|_| resync(view, a, on, out_of_sync_bytes)),
            io: io(view, a, on),
            holder: holders.contains(on),
            client: scope.socket(|| volume.clients.contains(on)),
            pool: detailed.and_then(|leg| leg.leg.pool.clone()),
            node_id: detailed.map(|leg| leg.leg.node_id),
            usable: detailed.is_some_and(|leg| a.born && leg.running().is_some() && works_on(&world, a, on)),
            promoted: scope.socket(|| primary && !read_volume::is_promoting(view, a, on)),
            open: primary && detailed.is_some_and(|leg| shows_use(&leg)),
            two_primaries: file.is_some_and(|file| file.adjusted && file.two_primaries),
            lvs: detailed.map(|leg| lvs(view, &leg)).unwrap_or_default(),
            links: detailed.map(|leg| links(&leg)).unwrap_or_default(),
        }
    };
    let mut legs: Vec<_> = boxes.into_iter().map(leg).collect();
    if *scope == Scope::Status {
        legs.sort_by_key(|leg| leg.kind != LegKind::Replica);
    }
    legs
}

fn resync(view: &View, a: &Assignment, on: &BoxName, left_bytes: Option<u64>) -> Option<Resync> {
    let done = status::sync_done_hundredths(view, a, on)?;
    let rate = view.activity.resync_rates.get(&(a.id.clone(), on.clone())).copied();
    let seconds_left = left_bytes.zip(rate).and_then(|(left, rate)| left.checked_div(rate));
    Some(Resync { percent: f64::from(done) / 100.0, bytes_per_second: rate, seconds_left })
}

fn io(view: &View, a: &Assignment, on: &BoxName) -> Option<Io> {
    let sample = view.activity.samples.get(on)?;
    let devices = a.devices().filter_map(|(nr, _)| sample.io.get(&minor_of(a.minor, nr)));
    Some(devices.copied().fold(Io::default(), Io::plus))
}

/// A Primary of DRBD 9 is open. One of 8.4 is known to be once it has refused its demotion.
fn shows_use(leg: &Replica<'_>) -> bool {
    let trouble = leg.report().and_then(|report| report.trouble_kind(&lane(&leg.a.resource)));
    leg.world.drbd(leg.on).is_none_or(DrbdVersion::is_9) || trouble == Some(TroubleKind::HeldOpen)
}

fn lvs(view: &View, leg: &Replica<'_>) -> BTreeMap<u16, (String, Size)> {
    let vg = leg.leg.pool.as_ref().map(|pool| view.intent.vg_name(pool)).unwrap_or_default();
    let dir = if view.is_sandbox() { "/nonexistent" } else { "/dev" };
    leg.lvs().map(|lv| (lv.device_nr, (format!("{dir}/{vg}/{}", lv.name), lv.size))).collect()
}

fn links(leg: &Replica<'_>) -> BTreeMap<BoxName, (ConnectionState, Option<ReplicationState>)> {
    let link = |other: Replica<'_>| {
        let peer = leg.peer(&other)?;
        Some((other.on.clone(), (peer.connection, peer.device().map(|device| device.replication))))
    };
    Replica::all(&leg.world, leg.a).filter(|other| other.on != leg.on).filter_map(link).collect()
}

fn snapshot(view: &View, scope: &Scope, snapshot: &intent::Snapshot, moving: bool) -> Snapshot {
    let has_own_name = || is_undo(&snapshot.name) || is_own_snapshot(snapshot.name.as_str());
    let is_unasked = snapshot.scheduled || snapshot.temporary || evidence::is_round(&snapshot.round);
    let is_thin = || snapshot.on.values().all(|pool| view.intent.is_thin(pool));
    let failure = if let SnapshotState::Failed(why) = &snapshot.state { Some(why) } else { None };

    Snapshot {
        name: snapshot.name.clone(),
        state: snapshots::state_of(view, snapshot).0,
        created: snapshot.at_s,
        manual: snapshot.is_manual(),
        identical: snapshot.copies.are_identical(),
        moving,
        boxes: snapshot.on.keys().cloned().collect(),
        automatic: scope.socket(|| is_unasked || has_own_name()),
        thick: scope.socket(|| snapshot.is_kept() && !is_thin()),
        failure: scope.socket(|| failure.cloned()),
        devices: scope.socket(|| snapshot.resource.devices.clone()),
    }
}

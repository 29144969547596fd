//! Builds the [`Status`] of a view, with the same words that the single files print.

use holdfast_core::{
    leader::snapshots::is_replacing_copy,
    status::{self, redundancy, state::state_line},
    world::{replica::Replica, snapshots::fullness, usage::primaries, view::View},
};
use holdfast_model::{
    activity::Io,
    drbd::{DiskState, minor_of},
    intent::{self, Assignment, Checking},
    report::{Lv, Vg},
    values::{
        names::{BoxName, PoolName},
        properties::Properties,
        service::Spec,
        size::Size,
    },
};

use super::{Disk, Leg, Member, Pool, Resync, Snapshot, Status, Volume};
use crate::{args::Args, names, read, read_volume, snapshots};

/// The text of `status.json`. Like every file it is ASCII, so other characters get JSON's escapes.
pub fn json(view: &View, _: &Args<'_>) -> Option<String> {
    let json = serde_json::to_string(&Status::of(view)).ok()?;
    if json.bytes().all(|byte| byte <= b'~') {
        return Some(json);
    }
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..=b'~') => ascii.push(byte.into()),
            Ok(_) | Err(_) => ascii += &format!("\\u{unit:04x}"),
        }
    }
    Some(ascii)
}

impl Status {
    /// What this view shows. The cost is linear in the number of volumes and snapshots.
    pub fn of(view: &View) -> Self {
        let mut problems = status::problems(view);
        problems.extend(status::advice(view));
        Self {
            cluster: view.intent.cluster.as_ref().map(|cluster| cluster.name.clone()),
            on: view.me.as_ref().map(BoxName::to_string),
            time: view.activity.now_s,
            leader: view.leader.as_ref().map(BoxName::to_string),
            store: view
                .intent
                .meta()
                .into_iter()
                .flat_map(Assignment::replicas)
                .map(BoxName::to_string)
                .collect(),
            problems: status::grouped(view, problems),
            boxes: view.intent.members.values().map(|it| member(view, it)).collect(),
            volumes: view.intent.volumes.values().map(|it| volume(view, it)).collect(),
        }
    }
}

fn known(text: Option<String>) -> Option<String> {
    text.filter(|text| text != "-" && text != "none")
}

fn first_word(text: &str) -> String {
    text.split([' ', ':']).next().unwrap_or_default().to_owned()
}

fn member(view: &View, member: &intent::Member) -> Member {
    let args = Args { on: member.name.as_str(), ..Args::default() };
    let vgs = args.report(view).and_then(|report| report.vgs.known()).into_iter().flatten();
    Member {
        name: member.name.to_string(),
        state: first_word(&read::box_state(view, &args).unwrap_or_default()),
        reachable: view.alive.contains(&member.name),
        duty: member.duty.as_str().to_owned(),
        address: member.address.to_string(),
        labels: member.labels.to_string(),
        version: known(read::box_version(view, &args)),
        drbd: known(read::box_drbd(view, &args)),
        disks: (names::DISKS.list)(view, &args)
            .iter()
            .map(|name| disk(view, &Args { disk: name, ..args }))
            .collect(),
        pools: vgs.map(|(name, vg)| pool(view, &member.name, name, vg)).collect(),
    }
}

fn disk(view: &View, args: &Args<'_>) -> Disk {
    Disk {
        name: args.disk.to_owned(),
        state: read::disk_state(view, args).unwrap_or_default(),
        reason: known(read::disk_reason(view, args)),
        pool: known(read::disk_pool(view, args)),
        size_bytes: args.disk(view).map(|disk| disk.size.bytes()),
        model: known(read::disk_model(view, args)),
        serial: known(read::disk_serial(view, args)),
    }
}

fn pool(view: &View, on: &BoxName, name: &PoolName, vg: &Vg) -> Pool {
    let (size, used) = vg.thin.map_or((vg.size, vg.size.minus(vg.free)), |thin| (vg.thin_room(), thin.used));
    Pool {
        name: name.to_string(),
        kind: view.intent.pools.get(name).map_or(vg.kind(), |pool| pool.kind).as_str().to_owned(),
        size_bytes: size.bytes(),
        used_bytes: used.bytes(),
        available_bytes: view.world().room(on, name).map(Size::bytes),
        sector_bytes: view.world().block_bytes(on, name),
        thin_metadata_percent: fullness(vg).filter(|_| !vg.zpool).map(|(_, metadata)| metadata),
        lvm_metadata_percent: vg.metadata_percent,
    }
}

fn volume(view: &View, volume: &intent::Volume) -> Volume {
    let (a, detail) = (view.intent.assignments.get(&volume.id), state_line(view, volume));
    let failures = a.filter(|a| a.born).and_then(|a| redundancy::failures_to_lose_quorum(view, a));
    let check = a.and_then(|a| a.check.as_ref()).filter(|check| {
        let is_running = a.and_then(|a| a.pass).is_some_and(|pass| check.is_of(pass));
        check.differs_kib.is_some()
            && !is_running
            && matches!(check.what, Checking::Verify | Checking::From(_))
    });
    let mut snapshots: Vec<_> = view.intent.snapshots_of(volume).map(|it| snapshot(view, it)).collect();
    snapshots.sort_by_key(|snapshot| snapshot.created);
    Volume {
        name: volume.name.to_string(),
        state: first_word(&detail),
        detail,
        size_bytes: volume
            .size
            .map(|first| volume.more.values().flatten().copied().fold(first, Size::plus).bytes()),
        group: volume.group.to_string(),
        pool: view.intent.pool_of(volume).map(|pool| pool.to_string()),
        place: volume.place_text(" "),
        spread: view.intent.spread_of(volume).map(ToString::to_string),
        replaces_copy: a.is_some_and(|a| {
            let mut copies = Replica::copies(&view.world(), a);
            copies.any(|copy| copy.disk() == Some(DiskState::Inconsistent))
                && is_replacing_copy(&view.world(), a)
        }),
        device: read_volume::device(view, &Args { volume: volume.name.as_str(), ..Args::default() }),
        wanted_copies: view.intent.replicas_of(volume),
        usable_copies: a.map_or(0, |a| redundancy::usable_copies(view, a).len()),
        quorum_margin: failures.map(|failures| failures as i64 - 1),
        service: status::services::serving(view, volume),
        service_boxes: status::services::fit_boxes(view, volume).map(BoxName::to_string).collect(),
        service_name: volume.service.as_ref().and_then(|service| service_name(&service.spec)),
        consumer: consumer(&volume.properties),
        set: volume.set(),
        backups: status::backups::of_volume(view, volume),
        verified: check.map(|check| check.at_s),
        copies: a.map(|a| legs(view, volume, a)).unwrap_or_default(),
        snapshots,
    }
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

fn legs(view: &View, volume: &intent::Volume, a: &Assignment) -> Vec<Leg> {
    let primaries = primaries(&view.world(), a);
    let leg = |leg: Replica<'_>| {
        let out_of_sync_bytes = redundancy::out_of_sync_bytes(view, a, leg.on);
        let resync = status::sync_done_hundredths(view, a, leg.on).map(|done| {
            let rate = view.activity.resync_rates.get(&(a.id.clone(), leg.on.clone())).copied();
            let seconds_left = out_of_sync_bytes.zip(rate).and_then(|(left, rate)| left.checked_div(rate));
            Resync { percent: f64::from(done) / 100.0, bytes_per_second: rate, seconds_left }
        });
        let io = view.activity.samples.get(leg.on).map(|sample| {
            let devices = a.devices().filter_map(|(nr, _)| sample.io.get(&minor_of(a.minor, nr)));
            devices.copied().fold(Io::default(), Io::plus)
        });
        let diskless = if volume.clients.contains(leg.on) { "client" } else { "tie-breaker" };
        Leg {
            on: leg.on.to_string(),
            kind: if leg.has_copy() { "replica" } else { diskless }.to_owned(),
            primary: primaries.contains(&leg.on),
            disk: leg.disk().map(|disk| disk.to_string()),
            healthy: redundancy::is_healthy(view, &leg),
            used_bytes: leg.lvs().map(Lv::written).reduce(Size::plus).map(Size::bytes),
            out_of_sync_bytes,
            resync,
            io,
        }
    };
    let mut legs: Vec<_> = Replica::all(&view.world(), a).map(leg).collect();
    legs.sort_by_key(|leg| leg.kind != "replica");
    legs
}

fn snapshot(view: &View, snapshot: &intent::Snapshot) -> Snapshot {
    Snapshot {
        name: snapshot.name.to_string(),
        state: first_word(&snapshots::state_of(view, snapshot).1),
        created: snapshot.at_s,
        manual: snapshot.is_manual(),
        identical: snapshot.copies.are_identical(),
        boxes: snapshot.on.keys().map(BoxName::to_string).collect(),
    }
}

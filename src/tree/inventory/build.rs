//! Builds the [`Inventory`] of a view.

use std::collections::BTreeSet;

use holdfast_core::{
    leader::{place::Wanted, replicas::find_places},
    status::{self, state::state_line},
    world::{
        replica::Replica,
        usage::{primaries, works_on},
        view::View,
    },
};
use holdfast_model::{
    backup::{Secrets, is_own_snapshot},
    drbd::{DrbdVersion, bitmaps::Peers, minor_of},
    intent::{self, Duty, Intent, SnapshotState, is_majority_of_use},
    report::Vg,
    step::lane,
    storage::{disk::Standing, lv},
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{Device, Disk, Inventory, Leg, Member, Pool, Scope, Snapshot, Space, Volume, is_undo};
use crate::snapshots;

/// How drbdsetup words `SS_DEVICE_IN_USE` (drbd_strings.c).
const HELD_OPEN: &str = "Device is held open by someone";

impl Inventory {
    /// What this view shows of the scope.
    pub fn of(view: &View, scope: &Scope) -> Self {
        let intent = &view.intent;
        let volumes: Vec<_> = match scope {
            Scope::Cluster | Scope::Storage => Vec::new(),
            Scope::Named(names) => {
                let names: BTreeSet<_> = names.iter().flat_map(|name| spellings(intent, name)).collect();
                names.iter().filter_map(|name| intent.volumes.get(name.as_str())).collect()
            }
            Scope::Having(pairs) => {
                let has_all = |it: &&intent::Volume| {
                    pairs.iter().all(|(key, value)| it.properties.get(key) == Some(value))
                };
                intent.volumes.values().filter(has_all).collect()
            }
            Scope::OnePerGroup => {
                let mut groups = BTreeSet::new();
                intent.volumes.values().filter(|it| groups.insert(&it.group)).collect()
            }
            Scope::All => intent.volumes.values().collect(),
        };
        let pool = |it: &intent::Pool| Pool {
            kind: it.kind,
            vg: intent.vg_name(&it.name),
            overcommit_percent: it.overcommit(),
        };
        let drbd = view.leader.iter().chain(view.reports.keys()).find_map(|on| view.world().drbd(on));
        Self {
            id: intent.cluster.as_ref().map(|cluster| cluster.id.clone()).unwrap_or_default(),
            time_s: view.activity.now_s,
            leader: view.leader.clone(),
            settings: matches!(scope, Scope::Cluster | Scope::OnePerGroup)
                .then(|| view.intent.settings_fingerprint()),
            manual_roles: drbd.is_some_and(|drbd| !drbd.is_9()),
            knows_local_after: true,
            shares_on_84: is_majority_of_use(&intent.members),
            properties: intent.cluster.as_ref().map(|cluster| cluster.properties.clone()).unwrap_or_default(),
            members: intent.members.values().map(|it| member(view, it, scope)).collect(),
            pools: intent.pools.values().map(|it| (it.name.clone(), pool(it))).collect(),
            groups: intent.groups.values().map(without_secrets).collect(),
            volumes: volumes.into_iter().map(|it| volume(view, it)).collect(),
        }
    }
}

/// The API's process faces the network.
fn without_secrets(group: &intent::Group) -> intent::Group {
    intent::Group { backup_secrets: Secrets::default(), ..group.clone() }
}

/// The ways to write `name` in upper and lower case with which some volume's name begins.
fn spellings(intent: &Intent, name: &str) -> Vec<String> {
    let is_prefix = |prefix: &String| {
        intent
            .volumes
            .iter_from(prefix.as_str())
            .next()
            .is_some_and(|(it, _)| it.as_str().starts_with(prefix))
    };
    name.chars().fold(vec![String::new()], |prefixes, next| {
        let cases = BTreeSet::from([next.to_ascii_lowercase(), next.to_ascii_uppercase()]);
        let longer = prefixes.iter().flat_map(|prefix| cases.iter().map(move |c| format!("{prefix}{c}")));
        longer.filter(is_prefix).collect()
    })
}

fn member(view: &View, member: &intent::Member, scope: &Scope) -> Member {
    let report = view.reports.get(&member.name).filter(|_| *scope == Scope::Storage);
    let vgs = report.and_then(|report| report.vgs.known()).into_iter().flatten();
    let disks = report.and_then(|report| report.disks.known()).into_iter().flatten();
    Member {
        uses: member.uses.iter().map(|(pool, backing)| (pool.clone(), backing.name.clone())).collect(),
        name: member.name.clone(),
        address: member.address,
        reachable: view.alive.contains(&member.name),
        duty: if member.leaving { Duty::Drain } else { member.duty },
        evicted: member.given_up,
        labels: member.labels.clone(),
        properties: member.properties.clone(),
        space: vgs.map(|(pool, vg)| (pool.clone(), space(view, &member.name, pool, vg))).collect(),
        blank_disks: disks
            .filter(|(_, disk)| disk.standing == Standing::Blank)
            .map(|(_, it)| Disk { device: it.device.clone(), size: it.size, rotational: it.rotational })
            .collect(),
    }
}

fn space(view: &View, on: &BoxName, pool: &PoolName, vg: &Vg) -> Space {
    let room = view.world().last_room(on, pool).unwrap_or_default();
    let largest =
        view.world().drbd(on).map(|drbd| lv::size_for_lv(room, drbd, Peers::USUAL).minus(Size::PAGE));
    let (size, free) = if view.intent.is_thin(pool) {
        (vg.thin_room(), vg.unwritten().min(largest.unwrap_or_default()))
    } else {
        (vg.size, room)
    };
    Space { size, free, largest: largest.unwrap_or_default() }
}

fn volume(view: &View, volume: &intent::Volume) -> Volume {
    let (world, a) = (view.world(), view.intent.assignments.get(&volume.id));
    let device = |(nr, size): (&u16, &Option<Size>)| {
        let (size, minor) = ((*size)?, a.map(|a| minor_of(a.minor, *nr)));
        let seen = a.into_iter().flat_map(|a| Replica::all(&world, a)).filter_map(|leg| leg.size(*nr));
        let path = minor.map(|minor| view.device(minor));
        Some((*nr, Device { size, present_size: seen.fold(size, Size::min), minor, path }))
    };
    let (holders, primaries) =
        (view.intent.holders_of(volume), a.map(|a| primaries(&world, a)).unwrap_or_default());
    let mut boxes = view.intent.boxes_of(volume);
    boxes.extend(&holders);
    let legs = boxes.into_iter().filter_map(|on| {
        let assigned = Replica::of(&world, a?, on).map(|it| leg(view, &it, primaries.contains(&on)));
        let (holder, client) = (holders.contains(on), volume.clients.contains(on));
        Some((on.clone(), Leg { holder, client, ..assigned.unwrap_or_default() }))
    });
    let mut snapshots: Vec<_> = view.intent.snapshots_of(volume).map(|it| snapshot(view, it)).collect();
    snapshots.sort_by_key(|snapshot| snapshot.at_s);
    Volume {
        name: volume.name.clone(),
        id: volume.first_id().clone(),
        fingerprint: volume.fingerprint(),
        group: volume.group.clone(),
        pool: view.intent.pool_of(volume),
        replicas: view.intent.replicas_of(volume),
        place: volume.place.clone(),
        has_zones: volume.zones.is_some(),
        options: volume.options.clone(),
        properties: volume.properties.clone(),
        hold: volume.hold,
        two_primaries: volume.two_primaries_always,
        exact_name: volume.exact_name,
        role: volume.primary.clone(),
        fenced: a.is_some_and(|a| a.is_fenced()),
        verifying: a.is_some_and(|a| a.to_check().is_some()),
        gets_copy: a.is_some_and(|a| gets_copy(view, volume, a)),
        state: state_line(view, volume),
        pending: status::pending(view, volume).into_iter().map(str::to_owned).collect(),
        port: a.map(|a| a.port),
        devices: [(&0, &volume.size)].into_iter().chain(&volume.more).filter_map(device).collect(),
        legs: legs.collect(),
        snapshots,
    }
}

fn gets_copy(view: &View, volume: &intent::Volume, a: &intent::Assignment) -> bool {
    let drbd = a.replicas().find_map(|on| view.world().drbd(on));
    drbd.zip(view.intent.pool_of(volume)).is_some_and(|(drbd, pool)| {
        let wanted = Wanted::of(&view.intent, volume, &pool, drbd);
        a.replicas().count() < wanted.replicas && !find_places(&view.world(), a, &wanted, 1).0.is_empty()
    })
}

fn leg(view: &View, leg: &Replica<'_>, primary: bool) -> Leg {
    let Replica { world, a, on, .. } = *leg;
    let link = |other: Replica<'_>| {
        let peer = leg.peer(&other)?;
        let replication = peer.device().map(|device| device.replication.to_string());
        Some((other.on.clone(), (peer.connection.to_string(), replication)))
    };
    let trouble = leg.report().and_then(|report| report.trouble.get(&lane(&a.resource)));
    let refuses_demotion = || trouble.is_some_and(|text| text.contains(HELD_OPEN));
    let file = leg.report().and_then(|report| report.conf.known()?.get(&a.resource));
    let is_promoting = view.me.as_ref() == Some(on) && view.promoting.contains(&a.resource);
    let vg = leg.leg.pool.as_ref().map(|pool| view.intent.vg_name(pool)).unwrap_or_default();
    let dir = if view.is_sandbox() { "/nonexistent" } else { "/dev" };
    Leg {
        pool: leg.leg.pool.clone(),
        node_id: Some(leg.leg.node_id),
        disk: leg.disk().map(|disk| disk.to_string()),
        usable: a.born && leg.running().is_some() && works_on(&world, a, on),
        primary: primary && !is_promoting,
        open: primary && (world.drbd(on).is_none_or(DrbdVersion::is_9) || refuses_demotion()),
        two_primaries: file.is_some_and(|file| file.adjusted && file.two_primaries),
        sync_hundredths: status::sync_done_hundredths(view, a, on),
        lvs: leg.lvs().map(|lv| (lv.device_nr, (format!("{dir}/{vg}/{}", lv.name), lv.size))).collect(),
        links: Replica::all(&world, a).filter(|other| other.on != on).filter_map(link).collect(),
        ..Leg::default()
    }
}

fn snapshot(view: &View, snapshot: &intent::Snapshot) -> Snapshot {
    let is_taking = snapshots::state_of(view, snapshot).1.starts_with("taking");
    Snapshot {
        name: snapshot.name.clone(),
        at_s: snapshot.at_s,
        automatic: snapshot.scheduled
            || snapshot.temporary
            || is_undo(&snapshot.name)
            || is_own_snapshot(snapshot.name.as_str()),
        thick: snapshot.is_kept() && !snapshot.on.values().all(|pool| view.intent.is_thin(pool)),
        state: if is_taking { SnapshotState::Taking } else { snapshot.state.clone() },
        on: snapshot.on.keys().cloned().collect(),
        devices: snapshot.resource.devices.clone(),
    }
}

//! Builds the [`Inventory`] of a view, with its boxes and their storage.

mod volume;

use std::collections::BTreeSet;

use holdfast_core::{
    status,
    world::{snapshots::fullness, view::View},
};
use holdfast_model::{
    backup::Secrets,
    drbd::bitmaps::Peers,
    intent::{self, Assignment, Intent, is_majority_of_use},
    report::Vg,
    storage::{disk::Standing, lv},
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{BlankDisk, Disk, Inventory, Member, Pool, PoolPart, Scope, Space};
use crate::{args::Args, names, read};

impl Scope {
    /// The value of a field that is only for the socket. `status.json` neither shows it nor pays for it.
    fn socket<T: Default>(&self, value: impl FnOnce() -> T) -> T {
        if *self == Self::Status { T::default() } else { value() }
    }

    /// The value of a field that is too costly for each call of the API.
    fn status<T: Default>(&self, value: impl FnOnce() -> T) -> T {
        if *self == Self::Status { value() } else { T::default() }
    }

    fn volumes<'a>(&self, intent: &'a Intent) -> Vec<&'a intent::Volume> {
        match self {
            Self::Cluster | Self::Storage => Vec::new(),
            Self::Named(names) => {
                let names: BTreeSet<_> = names.iter().flat_map(|name| spellings(intent, name)).collect();
                names.iter().filter_map(|name| intent.volumes.get(name.as_str())).collect()
            }
            Self::Having(pairs) => {
                let has_all = |it: &&intent::Volume| {
                    pairs.iter().all(|(key, value)| it.properties.get(key) == Some(value))
                };
                intent.volumes.values().filter(has_all).collect()
            }
            Self::OnePerGroup => {
                let mut groups = BTreeSet::new();
                intent.volumes.values().filter(|it| groups.insert(&it.group)).collect()
            }
            Self::Status | Self::All => intent.volumes.values().collect(),
        }
    }
}

impl Inventory {
    /// What this view shows of the scope. The cost is linear in the number of its volumes and snapshots.
    pub fn of(view: &View, scope: &Scope) -> Self {
        let (intent, cluster) = (&view.intent, view.intent.cluster.as_ref());
        let problems = || status::problems(view).into_iter().chain(status::advice(view)).collect();
        let drbd = view.leader.iter().chain(view.reports.keys()).find_map(|on| view.world().drbd(on));
        let manual_roles = drbd.is_some_and(|drbd| !drbd.is_9());
        let pool = |it: &intent::Pool| Pool {
            kind: it.kind,
            vg: intent.vg_name(&it.name),
            overcommit_percent: it.overcommit(),
        };

        Self {
            cluster: cluster.map(|it| it.name.clone()),
            on: view.me.clone(),
            time: view.activity.now_s,
            leader: view.leader.clone(),
            store: intent.meta().into_iter().flat_map(Assignment::replicas).cloned().collect(),
            problems: scope.status(|| status::grouped(view, problems())),
            boxes: intent.members.values().map(|it| member(view, scope, it)).collect(),
            volumes: scope.volumes(intent).into_iter().map(|it| volume::of(view, scope, it)).collect(),
            id: scope.socket(|| cluster.map(|it| it.id.clone()).unwrap_or_default()),
            manual_roles: scope.socket(|| manual_roles),
            allows_two_primaries: scope.socket(|| !manual_roles || is_majority_of_use(&intent.members)),
            settings: (*scope == Scope::Cluster).then(|| intent.settings_fingerprint()),
            properties: scope.socket(|| cluster.map(|it| it.properties.clone()).unwrap_or_default()),
            pools: scope.socket(|| intent.pools.values().map(|it| (it.name.clone(), pool(it))).collect()),
            groups: scope.socket(|| intent.groups.values().map(without_secrets).collect()),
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

fn member(view: &View, scope: &Scope, member: &intent::Member) -> Member {
    let (on, args) = (&member.name, Args { on: member.name.as_str(), ..Args::default() });
    let report = args.report(view);
    let vgs = || report.and_then(|it| it.vgs.known()).into_iter().flatten();
    let disks = report.and_then(|it| it.disks.known()).into_iter().flatten();
    let named = |name: &String| disk(view, &Args { disk: name, ..args });
    let uses = member.uses.iter().map(|(pool, backing)| (pool.clone(), backing.name.clone()));
    let is_storage = *scope == Scope::Storage;

    Member {
        name: on.clone(),
        state: read::state_of_box(view, member),
        reachable: view.alive.contains(on),
        duty: member.duty,
        address: member.address,
        labels_text: member.labels.to_string(),
        version: report.and_then(|it| read::stated(&it.version)),
        drbd: report.and_then(|it| it.drbd_version).map(|version| version.to_string()),
        disks: scope.status(|| (names::DISKS.list)(view, &args).iter().map(named).collect()),
        pools: scope.status(|| vgs().map(|(pool, vg)| part(view, on, pool, vg)).collect()),
        evicted: scope.socket(|| member.evicted),
        labels: scope.socket(|| member.labels.clone()),
        properties: scope.socket(|| member.properties.clone()),
        uses: scope.socket(|| uses.collect()),
        space: vgs()
            .filter(|_| is_storage)
            .map(|(pool, vg)| (pool.clone(), space(view, on, pool, vg)))
            .collect(),
        blank_disks: disks
            .filter(|(_, disk)| is_storage && disk.standing == Standing::Blank)
            .map(|(_, it)| BlankDisk { device: it.device.clone(), size: it.size, rotational: it.rotational })
            .collect(),
    }
}

fn disk(view: &View, args: &Args<'_>) -> Disk {
    let disk = args.disk(view);
    let serial = disk.map(|it| &it.serial).or_else(|| Some(&args.missing_disk(view)?.serial));
    // Some disks report a placeholder.
    let reported = |text: &String| read::stated(text).filter(|text| text != "-" && text != "none");

    Disk {
        name: args.disk.to_owned(),
        state: read::disk_state(view, args).unwrap_or_default(),
        reason: read::reason_of_disk(view, args),
        pool: read::pool_of_disk(view, args).cloned(),
        size_bytes: disk.map(|it| it.size.bytes()),
        model: disk.and_then(|it| reported(&it.model)),
        serial: serial.and_then(reported),
    }
}

fn part(view: &View, on: &BoxName, name: &PoolName, vg: &Vg) -> PoolPart {
    let (size, used) = vg.thin.map_or((vg.size, vg.size.minus(vg.free)), |thin| (vg.thin_room(), thin.used));
    PoolPart {
        name: name.clone(),
        kind: view.intent.pools.get(name).map_or(vg.kind(), |pool| pool.kind),
        size_bytes: size.bytes(),
        used_bytes: used.bytes(),
        available_bytes: view.world().room(on, name).map(Size::bytes),
        sector_bytes: view.world().block_bytes(on, name),
        thin_metadata_percent: fullness(vg).filter(|_| !vg.zpool).map(|(_, metadata)| metadata),
        lvm_metadata_percent: vg.metadata_percent,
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

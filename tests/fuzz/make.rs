//! Valid things of every kind, with values that nobody would expect: what boxes may say to each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv6Addr},
};

use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, DrbdVersion, Peer, PeerDevice, ReplicationState, Resource, Role,
        bitmaps::Peers,
        numbers::META_NAME,
        res_file::ConfFile,
        vote::{Grant, VoteMessage},
    },
    intent::{
        Assignment, Change, Check, Checking, Cluster, Copies, DiskWish, Duty, FencedBy, Fencing, Group,
        GroupChange, Leg, LiveClone, Member, Place, Pool, PoolKind, Record, Removal, Removed, Rollback,
        Snapshot, SnapshotState, Stamp, Taken, Txn, Volume,
    },
    message::Message,
    refusal::{Errno, Refusal},
    report::{
        ErrorLine, Known, Lv, Report, SnapLv, TroubleKind, Vg, Waits,
        hold::Hold,
        mounts::{Fault, FstabLine, Mounts, Reliance, Stopped},
    },
    storage::{
        disk::{Disk, Standing},
        thin::Thin,
    },
    util::hex,
    values::{
        filesystem::Filesystem,
        labels::{Labels, Spread},
        names::{BoxName, DiskIdent, DiskName, GroupName, PoolName, SnapshotName, VolumeId, VolumeName},
        properties::{Owner, Properties},
        schedule::Schedule,
        size::Size,
    },
    wish::{DeviceChange, Or, Request, SnapWish, VolumeChange, Whose, WipeOrder, Wish},
};
use holdfast_testkit::random::Random;

const BOXES: [&str; 4] = ["box1", "box2", "box3", "box4"];
const NAMES: [&str; 6] = ["db", "web", "a", "..9", "x.0", "default"];
const DISK_STATES: [&str; 11] = [
    "Diskless",
    "Attaching",
    "Detaching",
    "Failed",
    "Negotiating",
    "Inconsistent",
    "Outdated",
    "DUnknown",
    "Consistent",
    "UpToDate",
    "Sparkling",
];
const LINK_STATES: [&str; 6] =
    ["StandAlone", "Connecting", "Connected", "Unconnected", "TearDown", "Humming"];
const REPLICATION: [&str; 9] = [
    "Off",
    "Established",
    "StartingSyncS",
    "WFBitMapT",
    "SyncSource",
    "SyncTarget",
    "PausedSyncT",
    "Behind",
    "Singing",
];
const ROLES: [&str; 4] = ["Unknown", "Primary", "Secondary", "Tertiary"];

/// A name that every kind of name takes.
pub fn name(random: &mut Random) -> String {
    let mut name = (*random.pick(&NAMES)).trim_start_matches('.').to_owned();
    for _ in 0..random.below(3) {
        name.push(*random.pick(&['a', 'Z', '0', '.', '-']));
    }
    name
}

/// Any text.
pub fn text(random: &mut Random) -> String {
    let mut bytes = name(random).into_bytes();
    for _ in 0..random.below(4) {
        bytes.extend(random.token());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

pub fn on(random: &mut Random) -> BoxName {
    BoxName::new(*random.pick(&BOXES)).unwrap()
}

pub fn address(random: &mut Random) -> IpAddr {
    match random.below(3) {
        0 => IpAddr::V6(Ipv6Addr::from(u128::from(random.any()) << 64 | u128::from(random.any()))),
        _ => IpAddr::from([10, 0, 0, random.any() as u8]),
    }
}

fn maybe<T>(random: &mut Random, make: impl FnOnce(&mut Random) -> T) -> Option<T> {
    if random.one_in(2) { Some(make(random)) } else { None }
}

fn some<T>(random: &mut Random, most: usize, mut make: impl FnMut(&mut Random) -> T) -> Vec<T> {
    (0..random.below(most + 1)).map(|_| make(random)).collect()
}

fn pool(random: &mut Random) -> PoolName {
    let any = name(random);
    PoolName::new(*random.pick(&["main", "ssd", &any])).unwrap()
}

fn volume_name(random: &mut Random) -> VolumeName {
    VolumeName::new(name(random)).unwrap()
}

fn group_name(random: &mut Random) -> GroupName {
    let any = name(random);
    GroupName::new(*random.pick(&["default", "default", &any])).unwrap()
}

fn id(random: &mut Random) -> VolumeId {
    if random.one_in(6) {
        return VolumeId::meta();
    }
    VolumeId::parse(&format!("{:016x}", random.below(6))).unwrap()
}

fn secret(random: &mut Random) -> String {
    hex::encode(random.bytes(16))
}

fn key(random: &mut Random) -> String {
    hex::encode(random.bytes(32))
}

fn size(random: &mut Random) -> Size {
    let ordinary = (1 + random.below(40) as u64) << 29;
    Size(if random.one_in(3) { random.number() } else { ordinary })
}

fn ident(random: &mut Random) -> DiskIdent {
    let any = text(random);
    let ident = match random.below(3) {
        0 => "serial-vdb",
        1 => "serial-vdc",
        _ => &any,
    };
    DiskIdent::new(ident)
}

fn disk_name(random: &mut Random) -> DiskName {
    DiskName::new(*random.pick(&["vda", "vdb", "vdc", "nvme0n1"])).unwrap()
}

fn known<T>(random: &mut Random, make: impl FnOnce(&mut Random) -> T) -> Known<T> {
    if random.one_in(6) { Known::Unknown(text(random)) } else { Known::Known(make(random)) }
}

fn word<T: From<String>>(random: &mut Random, words: &[&str]) -> T {
    T::from((*random.pick(words)).to_owned())
}

fn filesystem(random: &mut Random) -> Filesystem {
    Filesystem::parse(&word::<String>(random, &["ext4 -m 0", "xfs"])).unwrap()
}

fn properties(random: &mut Random) -> Properties {
    some(random, 1, |random| (text(random), text(random))).into_iter().collect()
}

fn place(random: &mut Random) -> Place {
    if random.one_in(2) { Place::Auto } else { Place::Boxes(some(random, 3, on).into_iter().collect()) }
}

/// What boxes may say of them.
const OPTIONS: [&str; 4] = ["none", "protocol=A", "al-extents=67 on-no-quorum=suspend-io", "x=1;} y"];

fn spread(random: &mut Random) -> Spread {
    Spread::parse(["box", "rack", "room"][random.below(3)]).unwrap()
}

fn labels(random: &mut Random) -> Labels {
    Labels::parse(["none", "rack=r1", "rack=r2 room=a"][random.below(3)]).unwrap()
}

pub fn volume(random: &mut Random) -> Volume {
    Volume {
        name: volume_name(random),
        id: id(random),
        secret: secret(random),
        size: maybe(random, size),
        replicas: maybe(random, |random| random.below(5) as u8),
        place: place(random),
        pool: maybe(random, pool),
        group: group_name(random),
        primary: maybe(random, on),
        options: word(random, &OPTIONS),
        clients: some(random, 3, on).into_iter().collect(),
        spread: maybe(random, spread),
        hold: random.one_in(9),
        two_primaries_s: random.below(2) as u64,
        two_primaries_at_s: 0,
        check_from_s: 0,
        zones: None,
        aim: None,
        aim_is_automatic: false,
        followed: Default::default(),
        in_place: random.one_in(9),
        was: random.one_in(5).then(|| id(random)),
        rollback: random.one_in(5).then(|| Rollback::Waits { to: id(random), after: id(random) }.into()),
        growth: Default::default(),
        peers: Peers::USUAL,
        sector_size: Default::default(),
        more: some(random, 2, |random| (1 + random.below(9) as u16, maybe(random, size)))
            .into_iter()
            .collect(),
        two_primaries_always: random.one_in(9),
        exact_name: false,
        undeployed: random.one_in(9),
        live_clone: random.one_in(9).then(|| {
            LiveClone { of: id(random), round: id(random), at_s: random.any(), failure: maybe(random, text) }
                .into()
        }),
        filesystem: maybe(random, filesystem),
        properties: properties(random),
        service: None,
        service_stopped: false,
        chap: None,
        backup: None,
    }
}

fn leg(random: &mut Random) -> Leg {
    Leg {
        node_id: if random.one_in(9) { u8::MAX } else { random.below(4) as u8 },
        pool: maybe(random, pool),
        life: if random.one_in(9) { u32::MAX } else { 1 },
        had_copy: random.one_in(9),
        silent: random.one_in(9),
        joins: random.one_in(9),
        counted: random.one_in(9),
        detached: random.one_in(9),
    }
}

/// What DRBD may call a resource of ours.
fn resource_name(random: &mut Random, id: &VolumeId) -> String {
    if id == &VolumeId::meta() { META_NAME.to_owned() } else { name(random) }
}

pub fn assignment(random: &mut Random) -> Assignment {
    let id = id(random);
    Assignment {
        from: random.one_in(5).then(|| Record::Snapshot(snapshot(random)).key()),
        resource: resource_name(random, &id),
        called: maybe(random, volume_name),
        id,
        secret: secret(random),
        minor: if random.one_in(6) { random.number() as u32 } else { 999 + random.below(4) as u32 },
        port: if random.one_in(6) { random.number() as u16 } else { 7000 + random.below(4) as u16 },
        size: size(random),
        more: some(random, 2, |random| (1 + random.below(9) as u16, size(random))).into_iter().collect(),
        born: random.one_in(2),
        fencing: *random.pick(&[Fencing::Off, Fencing::Requested, Fencing::Voted]),
        asks_count: random.below(3) as u32,
        seed: maybe(random, on),
        legs: some(random, 4, |random| (on(random), leg(random))).into_iter().collect(),
        gone: (0..random.below(3)).map(|_| random.any() as u8).collect(),
        left_out: (0..random.below(2)).map(|_| (on(random), random.any() as u8)).collect(),
        lives: random.below(3) as u32,
        block_bytes: *random.pick(&[0, 512, 4096]),
        exact_blocks: false,
        forced_blocks: false,
        options: word(random, &OPTIONS),
        tuned: word(random, &OPTIONS),
        pins: Default::default(),
        peers: Peers::USUAL,
        two_primaries: random.one_in(9),
        check: maybe(random, |random| Check {
            what: match random.below(3) {
                0 => Checking::Verify,
                1 => Checking::From(on(random)),
                _ => Checking::Only(on(random)),
            },
            number: random.below(3) as u32,
            force: false,
            on_failing_disk: false,
            automatic: random.one_in(3),
            overwritten: some(random, 2, on).into_iter().collect(),
            at_s: random.any(),
            differs_kib: maybe(random, Random::any),
        }),
        unformatted: random.one_in(9),
        checksum_resync: random.one_in(9),
        preload: None,
        served: false,
        pass: None,
        unverified: some(random, 2, on).into_iter().collect(),
    }
}

fn removal(random: &mut Random) -> Removal {
    let id = id(random);
    Removal {
        becomes: None,
        had_node_id: None,
        reserve: false,
        for_snapshot: false,
        resource: resource_name(random, &id),
        id,
        minor: 999 + random.below(4) as u32,
        port: 7000 + random.below(4) as u16,
        on: on(random),
        leg: leg(random),
        keep: random.one_in(4),
    }
}

fn removed(random: &mut Random) -> Removed {
    let (volume, assignment) = (volume(random), assignment(random));
    // Dates end with the year 9999, which is later than any clock says.
    Removed {
        volume,
        assignment,
        at_s: random.any() >> 30,
        kept_s: random.any() >> random.below(64),
        unseen: false,
    }
}

fn kind(random: &mut Random) -> PoolKind {
    [PoolKind::Lvm, PoolKind::Thin][random.below(2)]
}

fn snapshot_name(random: &mut Random) -> SnapshotName {
    SnapshotName::new(NAMES[random.below(3)]).unwrap()
}

fn snapshot(random: &mut Random) -> Snapshot {
    let states = [
        SnapshotState::Taking,
        SnapshotState::Ready,
        SnapshotState::Failed(text(random)),
        SnapshotState::Removed,
    ];
    let devices = some(random, 2, |random| (random.below(3) as u16, size(random))).into_iter().collect();
    Snapshot {
        of: id(random),
        round: id(random),
        name: snapshot_name(random),
        at_s: random.any() >> 30,
        scheduled: random.one_in(2),
        retried: false,
        group_size: None,
        following: Default::default(),
        copies: if random.one_in(4) { Copies::DIFFERENT } else { Copies::IDENTICAL },
        state: random.pick(&states).clone(),
        resource: Taken {
            id: id(random),
            devices,
            block_bytes: 512,
            forced_blocks: false,
            drbd: version(random),
            pins: Default::default(),
            peers: Peers::USUAL,
        },
        on: some(random, 3, |random| (on(random), pool(random))).into_iter().collect(),
        holders: some(random, 3, on).into_iter().collect(),
        temporary: random.one_in(4),
    }
}

fn snap_wish(random: &mut Random) -> SnapWish {
    let whose =
        if random.one_in(3) { Whose::Group(group_name(random)) } else { Whose::Volume(volume_name(random)) };
    match random.below(6) {
        0 => SnapWish::SetKind(pool(random), kind(random)),
        1 => SnapWish::SetOvercommit(pool(random), random.number() as u16),
        2 => SnapWish::SetPause(random.number()),
        3 => SnapWish::Make(whose, snapshot_name(random)),
        4 => SnapWish::Remove(whose, snapshot_name(random)),
        _ => SnapWish::SetFrom(
            volume_name(random),
            maybe(random, |random| (volume_name(random), snapshot_name(random))),
        ),
    }
}

fn cluster(random: &mut Random) -> Cluster {
    Cluster {
        id: secret(random)[..16].to_owned(),
        name: name(random),
        link_key: key(random),
        join_secret: key(random),
        leader: on(random),
        named: false,
        preferred: None,
        all_snapshots_follow: false,
        snapshot_pause_s: maybe(random, Random::number),
        operators: None,
        heal_after_s: maybe(random, |random| random.any() >> random.below(64)),
        fencing: FencedBy::ALL[random.below(3)],
        trash_keep_s: random.any() >> random.below(64),
        properties: properties(random),
        credentials: properties(random),
    }
}

fn member(random: &mut Random) -> Member {
    Member {
        next_address: None,
        alias: None,
        name: on(random),
        public_key: if random.one_in(9) { text(random) } else { key(random) },
        token: maybe(random, key),
        leaving: random.one_in(5),
        new_key: random.one_in(5),
        duty: Duty::ALL[random.below(3)],
        evicted: random.one_in(5),
        level: None,
        rank: (random.below(2) == 0).then(|| random.below(20) as u8),
        labels: labels(random),
        uses: BTreeMap::new(),
        address: address(random),
        second: maybe(random, address),
        properties: properties(random),
    }
}

/// Of an epoch long ago: a leader gives way to who began later.
pub fn stamp(random: &mut Random) -> Stamp {
    let revision = if random.one_in(9) { random.number() } else { random.any() >> (25 + random.below(39)) };
    Stamp { epoch: random.below(5) as u64, revision }
}

pub fn record(random: &mut Random) -> Record {
    match random.below(11) {
        0 => Record::Cluster(cluster(random)),
        1 => Record::Member(member(random)),
        2 => Record::Pool(Pool { kind: kind(random), ..Pool::new(pool(random)) }),
        3 => Record::Group(Group {
            options: word(random, &OPTIONS),
            spread: spread(random),
            check_every_s: Some(random.any()),
            local_after_s: maybe(random, Random::any),
            schedule: Schedule { every_s: random.number(), yields: random.one_in(2), ..Schedule::default() },
            properties: properties(random),
            ..Group::new(group_name(random), random.below(4) as u8, pool(random))
        }),
        4 => Record::Disk(DiskWish {
            on: on(random),
            ident: ident(random),
            name: disk_name(random),
            serial: text(random),
            path: text(random),
            pool: maybe(random, pool),
            adopt: maybe(random, text),
            wipe: maybe(random, text),
        }),
        5 => Record::Volume(volume(random)),
        6 => Record::Assignment(assignment(random)),
        7 => Record::Removal(removal(random)),
        8 => Record::Trash(removed(random)),
        9 => Record::Snapshot(snapshot(random)),
        _ => Record::Stamp(stamp(random)),
    }
}

fn txn(random: &mut Random) -> Txn {
    some(random, 5, |random| match random.below(3) {
        0 => Change::Delete(if random.one_in(4) { text(random) } else { record(random).key() }),
        _ => Change::Put(record(random)),
    })
}

fn disk(random: &mut Random) -> Disk {
    Disk {
        device: format!("/dev/{}", name(random)),
        ident: ident(random),
        nvme: None,
        size: size(random),
        block_bytes: [0, 512, 4096][random.below(3)],
        model: text(random),
        serial: text(random),
        path: text(random),
        rotational: random.one_in(2),
        removable: random.one_in(4),
        content: text(random),
        steer: maybe(random, text),
        ails: maybe(random, text),
        settled: random.one_in(2),
        foreign_pv: random.one_in(2),
        standing: match random.below(5) {
            0 => Standing::Claimed(pool(random)),
            1 => Standing::Blank,
            2 => Standing::Foreign(text(random)),
            3 => Standing::InUse(text(random)),
            _ => Standing::Unfit(text(random)),
        },
    }
}

fn lv(random: &mut Random) -> Lv {
    Lv {
        name: format!("{}.0", name(random)),
        id: id(random),
        device_nr: random.below(2) as u16,
        life: 1 + random.below(2) as u32,
        size: size(random),
        fresh: random.one_in(3),
        zeroed: random.one_in(2),
        tail: Default::default(),
        unwritten: Default::default(),
        headroom: Default::default(),
        active: random.one_in(2),
    }
}

fn vg(random: &mut Random) -> Vg {
    Vg {
        incoming: Default::default(),
        size: size(random),
        free: size(random),
        extent: Size(4 << 20),
        pvs: some(random, 2, |random| (format!("/dev/{}", name(random)), size(random))).into_iter().collect(),
        used: some(random, 2, |random| (format!("/dev/{}", name(random)), size(random)))
            .into_iter()
            .collect(),
        lying: BTreeMap::new(),
        missing_pvs: random.below(2) as u32,
        partial: BTreeSet::new(),
        returned: BTreeSet::new(),
        lvs: some(random, 3, lv).into_iter().collect(),
        zpool: random.one_in(9),
        unwiped: Default::default(),
        shared: None,
        unmapped: [].into(),
        rank: random.below(16) as u8,
        is_for_store: false,
        metadata_percent: random.one_in(2).then(|| random.below(256) as u8),
        thin: random.one_in(3).then(|| {
            let [data, used, meta, meta_used] = [(); 4].map(|()| size(random));
            Thin { data, used, meta, meta_used, full: random.one_in(3), ..Thin::default() }
        }),
        snapshots: some(random, 2, |random| {
            (snapshot(random).lv_name(0), SnapLv { size: size(random), ..SnapLv::default() })
        })
        .into_iter()
        .collect(),
    }
}

fn device(random: &mut Random) -> Device {
    Device {
        minor: 999 + random.below(4) as u32,
        disk: word::<DiskState>(random, &DISK_STATES),
        client: random.one_in(3),
        quorum: maybe(random, |random| random.one_in(2)),
        size_kib: size(random).bytes() >> random.below(11),
        backing: maybe(random, |random| format!("/dev/{}", name(random))),
        open: maybe(random, |random| random.one_in(2)),
        more: BTreeMap::new(),
        torn: false,
        worst: 0,
    }
}

fn peer_device(random: &mut Random) -> PeerDevice {
    let replication = word::<ReplicationState>(random, &REPLICATION);
    PeerDevice {
        disk: word::<DiskState>(random, &DISK_STATES),
        client: random.one_in(3),
        replication,
        resync_suspended: (*random.pick(&["no", "user", "peer,dependency"])).to_owned(),
        out_of_sync_kib: random.number(),
        done_hundredths: maybe(random, |random| random.below(10_001) as u16)
            .filter(|_| replication.has_progress()),
    }
}

fn peer(random: &mut Random) -> Peer {
    Peer {
        name: maybe(random, name),
        connection: word::<ConnectionState>(random, &LINK_STATES),
        role: word::<Role>(random, &ROLES),
        devices: some(random, 2, |random| (random.below(2) as u16, peer_device(random)))
            .into_iter()
            .collect(),
    }
}

pub fn resource(random: &mut Random, name: &str) -> Resource {
    Resource {
        name: name.to_owned(),
        role: word::<Role>(random, &ROLES),
        only_by_daemon: false,
        suspended: (*random.pick(&["no", "quorum", "user,no-data"])).to_owned(),
        force_io_failures: random.one_in(5),
        devices: some(random, 2, |random| (random.below(2) as u16, device(random))).into_iter().collect(),
        peers: some(random, 3, |random| (random.below(4) as u8, peer(random))).into_iter().collect(),
        split: if random.one_in(4) { BTreeSet::from([random.below(4) as u8]) } else { BTreeSet::new() },
    }
}

pub fn resources(random: &mut Random) -> BTreeMap<String, Resource> {
    let names = some(random, 3, |random| {
        let id = id(random);
        resource_name(random, &id)
    });
    names.into_iter().map(|name| (name.clone(), resource(random, &name))).collect()
}

pub fn version(random: &mut Random) -> DrbdVersion {
    match random.below(3) {
        0 => DrbdVersion { major: 8, minor: 4, patch: 11 },
        1 => DrbdVersion { major: random.any() as u8, minor: random.any() as u8, patch: random.any() as u8 },
        _ => DrbdVersion { major: 9, minor: 2, patch: 18 },
    }
}

fn error_line(random: &mut Random) -> ErrorLine {
    ErrorLine {
        at_s: random.number(),
        number: random.number(),
        about: text(random),
        text: text(random),
        kinds: BTreeSet::new(),
    }
}

fn about(random: &mut Random) -> String {
    format!("volumes/{}", name(random))
}

pub fn disks(random: &mut Random) -> Known<BTreeMap<DiskName, Disk>> {
    known(random, |random| some(random, 3, |random| (disk_name(random), disk(random))).into_iter().collect())
}

pub fn vgs(random: &mut Random) -> Known<BTreeMap<PoolName, Vg>> {
    known(random, |random| some(random, 3, |random| (pool(random), vg(random))).into_iter().collect())
}

fn grant(random: &mut Random) -> Grant {
    Grant { side: on(random), round: random.number() }
}

fn vote(random: &mut Random) -> VoteMessage {
    let (id, round) = (id(random), random.number());
    match random.below(5) {
        0 => VoteMessage::Granted { id, round },
        1 => VoteMessage::Denied { id, round, holder: maybe(random, on) },
        2 => {
            let sides = some(random, 2, on).into_iter().collect();
            VoteMessage::Release { id, round, sides, stamp: stamp(random) }
        }
        3 => VoteMessage::Free { id },
        _ => {
            let members = some(random, 4, on).into_iter().collect();
            VoteMessage::Ask { id, round, members, stamp: stamp(random), primary: random.one_in(2) }
        }
    }
}

pub fn report(random: &mut Random) -> Report {
    Report {
        transfers: Default::default(),
        vouches: Default::default(),
        claims: Default::default(),
        rulings: Default::default(),
        candidates: Vec::new(),
        only_small: Default::default(),
        sought: Default::default(),
        level: 2,
        holds: some(random, 2, |random| {
            let holds = [
                Hold::Prepared,
                Hold::Holds(1),
                Hold::Taken(1, 2),
                Hold::Done(2),
                Hold::Failed(text(random)),
            ];
            (id(random), random.pick(&holds).clone())
        })
        .into_iter()
        .collect(),
        written: Default::default(),
        takes_changes: false,
        takes_edits: false,
        version: text(random),
        kernel: text(random),
        drbd_version: maybe(random, version),
        setup: random.one_in(2).then(Default::default),
        silent_clients: random.one_in(2),
        since_s: random.number(),
        leader: maybe(random, on),
        hears: some(random, 2, on).into_iter().collect(),
        addresses: some(random, 3, address).into_iter().collect(),
        disks: disks(random).shared(),
        vgs: vgs(random).shared(),
        drbd: known(random, resources).shared(),
        conf: known(random, |random| some(random, 2, conf_file).into_iter().collect::<BTreeMap<_, _>>())
            .shared(),
        trouble: some(random, 2, |random| (about(random), text(random))).into_iter().collect(),
        trouble_kinds: some(random, 2, |random| (about(random), TroubleKind::Adjust)).into_iter().collect(),
        errors: some(random, 2, error_line).into(),
        answered: some(random, 2, |random| (about(random), random.number())).into_iter().collect(),
        left: some(random, 2, |random| record(random).key()).into_iter().collect::<BTreeSet<_>>(),
        planned: random.one_in(2),
        homeless: some(random, 2, id).into_iter().collect(),
        alone: some(random, 2, text).into_iter().collect(),
        doubted: Default::default(),
        ahead: Default::default(),
        contested: Default::default(),
        missed_writes: Default::default(),
        votes: some(random, 2, |random| (id(random), grant(random))).into_iter().collect(),
        unsure: some(random, 2, id).into_iter().collect(),
        fences: some(random, 2, |random| (id(random), random.below(3) as u32)).into_iter().collect(),
        checked: some(random, 2, |random| (id(random), (random.below(3) as u32, random.any())))
            .into_iter()
            .collect(),
        key: if random.one_in(9) { text(random) } else { key(random) },
        known_keys: random.below(3) as u32,
        mounts: mounts(random),
        waits: some(random, 2, |random| (text(random), Waits { on: maybe(random, on), text: text(random) }))
            .into_iter()
            .collect(),
        interrupted: some(random, 2, id).into_iter().collect(),
        overwrites: [].into(),
        formatted: some(random, 2, id).into_iter().collect(),
        services: Default::default(),
    }
}

fn mounts(random: &mut Random) -> Mounts {
    const DEVICES: [&str; 5] =
        ["/dev/drbd1000", "/dev/holdfast/db@1", "/cluster/volumes/db/device", "/cluster/", "/dev/drbd"];
    let line = |random: &mut Random| FstabLine {
        device: if random.one_in(5) { text(random) } else { word(random, &DEVICES) },
        tag: if random.one_in(5) { text(random) } else { String::new() },
        place: text(random),
        options: if random.one_in(2) { text(random) } else { "_netdev,nofail".to_owned() },
    };
    let stopped = |random: &mut Random| Stopped {
        minor: 1000 + random.below(3) as u32,
        place: text(random),
        kind: text(random),
    };
    let fault = |random: &mut Random| Fault { source: text(random), place: text(random), ..Fault::default() };
    let reliance =
        |random: &mut Random| Reliance { source: text(random), place: text(random), path: text(random) };
    Mounts {
        lines: some(random, 2, line),
        faults: some(random, 2, fault),
        reliances: some(random, 2, reliance),
        stopped: some(random, 2, stopped),
        points: Vec::new(),
    }
}

fn or<T>(random: &mut Random, make: impl FnOnce(&mut Random) -> T) -> Or<T> {
    if random.one_in(3) { Or::Default } else { Or::Set(make(random)) }
}

fn wish(random: &mut Random) -> Wish {
    if random.one_in(8) {
        return Wish::Snap(snap_wish(random));
    }
    match random.below(17) {
        14 => Wish::All(some(random, 3, wish)),
        15 => Wish::SetProperties(Owner::Volume(volume_name(random)), properties(random)),
        16 => Wish::Snap(SnapWish::Clone(volume_name(random), volume_name(random))),
        0 => Wish::MakeVolume(volume_name(random)),
        1 => Wish::RemoveVolume(volume_name(random)),
        2 | 3 => {
            let change = VolumeChange {
                stays_redundant: false,
                sector_size: None,
                size: maybe(random, size),
                replicas: maybe(random, |random| or(random, |random| random.below(4) as u8)),
                place: maybe(random, place),
                zones: None,
                once: random.one_in(4),
                in_place: random.one_in(4),
                pool: maybe(random, |random| or(random, pool)),
                group: maybe(random, group_name),
                options: maybe(random, |random| word(random, &OPTIONS)),
                client: maybe(random, |random| (on(random), random.one_in(2))),
                spread: maybe(random, |random| or(random, spread)),
                peers: None,
                hold: maybe(random, |random| random.one_in(2)),
                two_primaries_s: maybe(random, Random::any),
                devices: (0..random.below(3))
                    .map(|_| {
                        let change = match random.below(3) {
                            0 => DeviceChange::Make,
                            1 => DeviceChange::Remove,
                            _ => DeviceChange::Size(size(random)),
                        };
                        (random.below(11) as u16, change)
                    })
                    .collect(),
                two_primaries_always: maybe(random, |random| random.one_in(2)),
                deployed: maybe(random, |random| random.one_in(2)),
                near: maybe(random, on),
                no_size: random.one_in(9),
                exact_name: false,
                filesystem: maybe(random, |random| or(random, filesystem)),
            };
            Wish::ChangeVolume(volume_name(random), change)
        }
        4 => Wish::SetRole(volume_name(random), on(random), random.one_in(2)),
        5 => Wish::SetDiskPool(on(random), disk_name(random), maybe(random, pool)),
        6 => match random.below(4) {
            3 => Wish::AdoptGroup(on(random), disk_name(random), pool(random), text(random)),
            0 => {
                let order = WipeOrder { serial: text(random), foreign: maybe(random, text) };
                Wish::WipeDisk(on(random), disk_name(random), pool(random), order)
            }
            1 => Wish::SetPoolClaim(pool(random), text(random)),
            _ => Wish::MakePool(pool(random)),
        },
        7 => Wish::RemovePool(pool(random)),
        8 => Wish::MakeGroup(group_name(random)),
        9 => Wish::RemoveGroup(group_name(random)),
        10 => {
            let change = GroupChange {
                replicas: maybe(random, |random| random.any() as u8),
                pool: maybe(random, pool),
                options: maybe(random, |random| word(random, &OPTIONS)),
                spread: maybe(random, spread),
                check_every_s: maybe(random, Random::any),
                snapshot_every_s: maybe(random, Random::number),
                ..GroupChange::default()
            };
            Wish::ChangeGroup(group_name(random), change)
        }
        11 => match random.below(4) {
            3 => Wish::SetKey(on(random), maybe(random, key)),
            0 => Wish::SetLabels(on(random), labels(random)),
            1 => Wish::SetClusterName(text(random)),
            _ => Wish::SetToken(maybe(random, key)),
        },
        13 => match random.below(4) {
            0 => Wish::RenameVolume(volume_name(random), volume_name(random)),
            1 => Wish::BringBack(text(random), volume_name(random)),
            2 => Wish::Purge(text(random)),
            _ => Wish::SetTrashKeep(random.any()),
        },
        12 => Wish::Bring(member(random), key(random), some(random, 6, record)),
        _ => Wish::Join(member(random), key(random)),
    }
}

pub fn request(random: &mut Random) -> Request {
    Request { at_s: 0, seed: if random.one_in(9) { text(random) } else { key(random) }, wish: wish(random) }
}

fn refusal(random: &mut Random) -> Refusal {
    let errnos = [
        Errno::Invalid,
        Errno::NoSpace,
        Errno::Busy,
        Errno::Exists,
        Errno::NotFound,
        Errno::NotPermitted,
        Errno::ReadOnly,
        Errno::TimedOut,
        Errno::NotSupported,
        Errno::Failed,
    ];
    Refusal::new(*random.pick(&errnos), text(random))
}

pub const KINDS: usize = 12;

/// The message of that kind.
pub fn message(random: &mut Random, kind: usize) -> Message {
    match kind {
        0 => Message::Hello { stamp: stamp(random), leads: random.one_in(2) },
        1 => Message::Current(stamp(random)),
        2 => Message::State(some(random, 12, record).into()),
        3 => Message::Commit { from: stamp(random), txn: txn(random).into() },
        4 => Message::Behind,
        5 => Message::Resigned,
        6 => Message::Report(report(random).into()),
        7 => Message::Ask(request(random)),
        8 => Message::Vote(vote(random)),
        9 => Message::Recall,
        10 => Message::Copy(some(random, 12, record).into()),
        _ => Message::Answer {
            seed: key(random),
            result: if random.one_in(2) { Ok(()) } else { Err(refusal(random)) },
        },
    }
}

pub fn any_message(random: &mut Random) -> Message {
    let kind = random.below(KINDS);
    message(random, kind)
}

fn conf_file(random: &mut Random) -> (String, ConfFile) {
    (text(random), ConfFile::of(&text(random), random.one_in(2)))
}

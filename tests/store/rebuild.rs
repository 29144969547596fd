//! What there was is found again from .res files and LVs: up to what they cannot tell, and without a step to
//! be taken.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::{
    leader::admit::admit,
    rebuild::{Found, Seen, rebuild},
    world::World,
};
use holdfast_model::{
    drbd::{
        Device, DiskState, DrbdVersion, Peer, Resource, Role,
        bitmaps::Peers,
        numbers::{META_MINOR, META_NAME, META_PORT, META_SIZE, MINOR_FIRST, PORT_FIRST},
        options::Options,
        res_file::{self, ResFile},
    },
    intent::{Fencing, *},
    report::Lv,
    storage::lv,
    values::{names::*, size::Size},
    wish::{Request, Wish},
};
use holdfast_testkit::random::Random;

const NINE: DrbdVersion = DrbdVersion { major: 9, minor: 2, patch: 18 };
const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 11 };
const DB: &str = "00000000000000db";

fn b(n: usize) -> BoxName {
    BoxName::new(format!("box{n}")).unwrap()
}

fn pool(name: &str) -> PoolName {
    PoolName::new(name).unwrap()
}

/// A cluster: members, and volumes on some of them; the meta resource is on box1 and others.
fn cluster(random: &mut Random, drbd: DrbdVersion) -> Intent {
    let boxes = 1 + random.below(5);
    let mut intent = Intent::default();
    let net = if random.below(2) == 0 { "10.0.0." } else { "fd00::" };
    for n in 1..=boxes {
        let address = format!("{net}{n}").parse().unwrap();
        let member = Member::new(b(n), String::new(), address);
        intent.apply(&[Change::Put(Record::Member(member))]);
    }
    for nr in 0..=random.below(6) {
        let is_meta = nr == 0;
        let diskful = (1 + random.below(3)).min(boxes).min(if drbd.is_9() { 7 } else { 2 });
        let all = diskful + usize::from(drbd.is_9() && diskful == 2 && boxes > 2);
        let first = if is_meta { 0 } else { random.below(boxes) };
        let in_pool = pool(if is_meta || random.below(3) > 0 { "main" } else { "ssd" });
        let leg = |at: usize| Leg {
            node_id: u8::try_from(if drbd.is_9() { (at * 2 + nr) % 16 } else { at }).unwrap(),
            pool: (at < diskful).then(|| in_pool.clone()),
            life: u32::try_from(1 + at * nr).unwrap(),
            had_copy: false,
            silent: false,
            joins: false,
            counted: false,
            detached: false,
        };
        let legs: BTreeMap<BoxName, Leg> =
            (0..all).map(|at| (b(1 + (first + at) % boxes), leg(at))).collect();
        let step = u16::try_from(nr * 3).unwrap();
        let id = VolumeId::parse(&format!("{:016x}", nr * 77)).unwrap();
        let assignment = Assignment {
            more: if nr % 3 == 1 {
                [(2, Size(24 << 20)), (5, Size(1 << 30))].into()
            } else {
                BTreeMap::new()
            },
            born: true,
            seed: legs.iter().find(|(_, l)| l.pool.is_some()).map(|(name, _)| name.clone()),
            legs,
            ..Assignment::new(
                if is_meta { VolumeId::meta() } else { id },
                if is_meta { META_NAME.to_owned() } else { format!("vol-{nr}") },
                format!("{:032x}", random.below(1 << 30)),
                if is_meta { META_MINOR } else { MINOR_FIRST + u32::from(step) },
                if is_meta { META_PORT } else { PORT_FIRST + step },
                if is_meta { META_SIZE } else { Size((1 + random.below(4000) as u64) << 22) },
            )
        };
        intent.apply(&[Change::Put(Record::Assignment(assignment))]);
    }
    intent
}

/// What a box has of it: files where it has a leg, LVs where that has a disk.
fn seen(intent: &Intent, me: &BoxName, drbd: DrbdVersion) -> Seen {
    let mut seen = Seen {
        me: me.clone(),
        drbd,
        files: BTreeMap::new(),
        vgs: BTreeMap::new(),
        disks: BTreeMap::new(),
        kernel: BTreeMap::new(),
    };
    for a in intent.assignments.values() {
        let Some(leg) = a.legs.get(me) else { continue };
        seen.files.insert(a.resource.clone(), res_file::render(a, &intent.members, drbd));
        let device = Device {
            minor: a.minor,
            disk: if leg.pool.is_some() { DiskState::UpToDate } else { DiskState::Diskless },
            size_kib: a.size.bytes() / 1024,
            more: a.more.iter().map(|(nr, size)| (*nr, size.bytes() / 1024)).collect(),
            ..Device::default()
        };
        let devices = BTreeMap::from([(0, device)]);
        let resource = Resource { name: a.resource.clone(), devices, ..Resource::default() };
        seen.kernel.insert(a.resource.clone(), resource);
        let Some(in_pool) = &leg.pool else { continue };
        let lvs = a.devices().map(|(device_nr, size)| Lv {
            name: lv::lv_name(&a.resource, device_nr),
            id: a.id.clone(),
            device_nr,
            life: leg.life,
            size: lv::lv_size_for(size, drbd, Peers::USUAL),
            fresh: false,
            zeroed: false,
            tail: Default::default(),
            unwritten: Default::default(),
            headroom: Default::default(),
            active: true,
        });
        seen.vgs.entry(in_pool.clone()).or_default().lvs.extend(lvs);
    }
    seen
}

fn found(seen: &Seen) -> Intent {
    let Found { records, notes, .. } = rebuild(seen, true).unwrap();
    assert_eq!(notes, Vec::<String>::new());
    Intent::from_records(records)
}

#[test]
fn from_its_files_and_lvs_a_box_makes_the_same_assignments() {
    let mut random = Random::new(0x5eed);
    for round in 0..300 {
        let drbd = if round % 2 == 0 { NINE } else { EIGHT };
        let intent = cluster(&mut random, drbd);
        let me = b(1);
        let seen = seen(&intent, &me, drbd);
        let made = found(&seen);
        let mine: BTreeMap<_, _> =
            intent.assignments.iter().filter(|(_, a)| a.legs.contains_key(&me)).collect();
        assert_eq!(made.assignments.iter().collect::<BTreeMap<_, _>>(), mine, "round {round}");
        let named: BTreeSet<&BoxName> = mine.values().flat_map(|a| a.legs.keys()).collect();
        assert_eq!(made.members.keys().collect::<BTreeSet<_>>(), named);
        assert!(made.members.iter().all(|(name, member)| &intent.members[name] == member));
        for a in mine.values().filter(|a| !a.is_meta()) {
            let volume = made.volume_of(a).unwrap();
            assert_eq!((volume.name.as_str(), volume.size), (a.resource.as_str(), Some(a.size)));
            assert_eq!(usize::from(made.replicas_of(volume)), a.replicas().count());
            assert_eq!(made.pool_of(volume).as_ref(), a.legs.values().find_map(|leg| leg.pool.as_ref()));
            assert_eq!((&volume.secret, &volume.place, &volume.primary), (&a.secret, &Place::Auto, &None));
            // No file changes, so nothing is adjusted: what runs is taken over as it is.
            assert_eq!(res_file::render(a, &made.members, drbd), seen.files[&a.resource]);
        }
        assert!(made.removals.is_empty() && made.pools.contains_key("main"));
    }
}

#[test]
fn second_addresses_are_found_in_the_paths() {
    let mut random = Random::new(0x2add);
    for _ in 0..50 {
        let mut intent = cluster(&mut random, NINE);
        for (n, member) in intent.members.values_mut().enumerate() {
            member.second = format!("10.9.0.{}", n + 1).parse().ok();
        }
        let made = found(&seen(&intent, &b(1), NINE));
        let linked: Vec<_> = made.members.values().filter(|member| member.second.is_some()).collect();
        assert!(made.members.len() < 2 || !linked.is_empty());
        assert!(linked.into_iter().all(|member| intent.members[&member.name] == *member));
    }
}

/// As the leader grants it: what changes.
fn brought(intent: &Intent, by: &Member, records: Vec<Record>) -> Result<Txn, String> {
    let member = Member { public_key: "a".repeat(64), ..by.clone() };
    let mut intent = intent.clone();
    let cluster = intent.cluster.get_or_insert_with(|| {
        Cluster::new("c0ffee0000000001".to_owned(), "test".to_owned(), "1".repeat(64), "2".repeat(64), b(1))
    });
    let again = intent.members.get(&by.name).and_then(|there| there.token.clone());
    let shown = again.unwrap_or_else(|| cluster.join_secret.clone());
    let request = Request { at_s: 0, seed: "b".repeat(64), wish: Wish::Bring(member, shown, records) };
    let world = World { intent: &intent, reports: &BTreeMap::new(), alive: &BTreeSet::new() };
    admit(&world, &b(1), &request).map_err(|refusal| refusal.text)
}

#[test]
fn when_all_boxes_have_brought_theirs_everything_is_known_again() {
    let mut random = Random::new(0xb0a7);
    for round in 0..100 {
        let drbd = if round % 2 == 0 { NINE } else { EIGHT };
        let intent = cluster(&mut random, drbd);
        let mut made = found(&seen(&intent, &b(1), drbd));
        for (name, by) in intent.members.iter().filter(|(name, _)| **name != b(1)) {
            let records = rebuild(&seen(&intent, name, drbd), false).unwrap().records;
            let txn = brought(&made, by, records.clone()).unwrap();
            made.apply(&txn);
            assert_eq!(brought(&made, by, records), Ok(Vec::new()), "once more changes nothing");
        }
        assert_eq!(made.assignments, intent.assignments, "round {round}");
        assert_eq!(made.volumes.len(), intent.assignments.len() - 1);
        assert!(
            made.members.iter().filter(|(name, _)| **name != b(1)).all(|(_, m)| m.public_key.len() == 64)
        );
    }
}

/// A cluster of three: db on box1 and box2, box3 votes; the meta resource likewise.
fn three(drbd: DrbdVersion) -> Intent {
    let mut intent = Intent::default();
    for n in 1..=3 {
        intent.apply(&[Change::Put(Record::Member(crate::support::builders::member(n)))]);
    }
    let leg = |n: u8| Leg::new(n - 1, (n < 3).then(|| pool("main")), 1);
    let all = if drbd.is_9() { 3 } else { 2 };
    let legs: BTreeMap<_, _> = (1..=all).map(|n| (b(usize::from(n)), leg(n))).collect();
    for (name, id, minor, port, size) in [
        (META_NAME, VolumeId::META, META_MINOR, META_PORT, META_SIZE),
        ("db", DB, 1000, 7000, Size(64 << 20)),
    ] {
        intent.apply(&[Change::Put(Record::Assignment(Assignment {
            id: VolumeId::parse(id).unwrap(),
            resource: name.to_owned(),
            called: None,
            preload: None,
            secret: "0123456789abcdef".repeat(2),
            minor,
            port,
            size,
            more: BTreeMap::new(),
            born: true,
            fencing: Fencing::Off,
            asks_count: 0,
            seed: Some(b(1)),
            legs: legs.clone(),
            gone: BTreeSet::new(),
            left_out: BTreeMap::new(),
            lives: 0,
            block_bytes: 0,
            exact_blocks: false,
            forced_blocks: false,
            options: Options::default(),
            tuned: Options::default(),
            pins: Default::default(),
            peers: Peers::USUAL,
            two_primaries: false,
            check: None,
            from: None,
            unformatted: false,
            checksum_resync: false,
            unverified: [].into(),
            served: false,
            pass: None,
        }))]);
    }
    intent
}

#[test]
fn what_is_brought_never_replaces_what_the_cluster_knows() {
    let all = three(NINE);
    let known = found(&seen(&all, &b(1), NINE));
    let bring = |intent: &Intent, change: &dyn Fn(&mut Assignment, &mut Volume)| {
        let mut theirs = Intent::from_records(rebuild(&seen(&all, &b(2), NINE), false).unwrap().records);
        let (mut a, mut volume) = (theirs.assignments[DB].clone(), theirs.volumes["db"].clone());
        change(&mut a, &mut volume);
        (theirs.assignments, theirs.volumes) = Default::default();
        theirs.apply(&[Change::Put(Record::Assignment(a)), Change::Put(Record::Volume(volume))]);
        let txn = brought(intent, &all.members["box2"], theirs.records()).unwrap();
        txn.iter().any(|change| matches!(change, Change::Put(Record::Assignment(_) | Record::Volume(_))))
    };
    let mut without = known.clone();
    (without.volumes, without.assignments) = Default::default();
    assert!(bring(&without, &|_, _| {}), "what is new is taken");
    assert!(!bring(&known, &|_, _| {}), "what is known is not");
    assert!(!bring(&known, &|a, v| (a.size, v.size) = (Size(1 << 40), Some(Size(1 << 40)))));
    assert!(!bring(&known, &|a, v| {
        a.id = VolumeId::parse("00000000000000dc").unwrap();
        v.id = a.id.clone();
    }));
    for wrong in 0..5 {
        assert!(!bring(&without, &|a, v| match wrong {
            0 => a.minor = META_MINOR,
            1 => a.port = META_PORT,
            2 => v.name = VolumeName::new("other").unwrap(),
            3 => drop(a.legs.remove(&b(2))),
            _ => drop(a.legs.insert(b(7), Leg::new(7, None, 1))),
        }));
    }
    let mut leaving = without.clone();
    let a = known.assignments[DB].clone();
    let leg = a.legs[&b(1)].clone();
    let removal = Removal {
        id: a.id,
        resource: a.resource,
        minor: a.minor,
        port: a.port,
        on: b(1),
        leg,
        keep: false,
        becomes: None,
        had_node_id: None,
        reserve: false,
        for_snapshot: false,
    };
    leaving.apply(&[Change::Put(Record::Removal(removal))]);
    assert!(!bring(&leaving, &|_, _| {}), "what is being removed does not come back");
    let mut keyed = known.clone();
    let other = Member { public_key: "e".repeat(64), ..keyed.members["box2"].clone() };
    keyed.apply(&[Change::Put(Record::Member(other))]);
    assert!(
        brought(&keyed, &all.members["box2"], Vec::new())
            .unwrap_err()
            .contains("belongs to the cluster already")
    );
}

#[test]
fn an_lv_that_no_file_names_is_named_and_left_alone() {
    let mut seen = seen(&three(NINE), &b(1), NINE);
    seen.files.remove("db");
    let found = rebuild(&seen, true).unwrap();
    let intent = Intent::from_records(found.records);
    assert!(intent.volumes.is_empty() && intent.removals.is_empty());
    assert_eq!(intent.assignments.len(), 1);
    assert_eq!(found.notes.len(), 1);
    assert!(found.notes[0].contains("holdfast-main/db.0") && found.notes[0].contains("left unchanged"));
}

#[test]
fn only_a_box_with_a_copy_of_the_clusters_own_store_founds_and_any_may_bring() {
    let intent = three(NINE);
    let tie_breaker = seen(&intent, &b(3), NINE);
    let why = rebuild(&tie_breaker, true).unwrap_err();
    assert!(why.contains("box1 box2"), "{why}");
    let brought = Intent::from_records(rebuild(&tie_breaker, false).unwrap().records);
    assert_eq!(brought.assignments.keys().map(VolumeId::as_str).collect::<Vec<_>>(), [DB]);
    let mut without = seen(&intent, &b(1), NINE);
    without.files.remove(META_NAME);
    assert!(rebuild(&without, true).unwrap_err().contains("holdfast-meta.res"));
}

#[test]
fn a_size_is_never_guessed() {
    let intent = three(NINE);
    let mut tie_breaker = seen(&intent, &b(3), NINE);
    let size = |seen: &Seen| rebuild(seen, false).map(|f| Intent::from_records(f.records).volumes["db"].size);
    assert_eq!(size(&tie_breaker), Ok(Some(Size(64 << 20))), "from the device that runs");
    // Where the LV leaves more than was asked for, the device has it.
    tie_breaker.kernel.get_mut("db").unwrap().devices.get_mut(&0).unwrap().size_kib = (68 << 10) - 100;
    assert_eq!(size(&tie_breaker), Ok(Some(Size(64 << 20))));
    tie_breaker.kernel.clear();
    assert!(size(&tie_breaker).unwrap_err().contains("the size of db is unknown"));
    let mut away = seen(&intent, &b(1), NINE);
    away.vgs.get_mut("main").unwrap().lvs.retain(|lv| lv.name != "db.0");
    assert!(rebuild(&away, true).unwrap().notes[0].contains("check for a missing disk"));
}

#[test]
fn who_is_primary_on_84_stays_it() {
    let intent = three(EIGHT);
    for (mine, theirs, primary) in [
        (Role::Primary, Role::Secondary, Some(b(1))),
        (Role::Secondary, Role::Primary, Some(b(2))),
        (Role::Secondary, Role::Secondary, None),
    ] {
        let mut seen = seen(&intent, &b(1), EIGHT);
        let db = seen.kernel.get_mut("db").unwrap();
        db.role = mine;
        db.peers.insert(0, Peer { role: theirs, ..Peer::default() });
        assert_eq!(found(&seen).volumes["db"].primary, primary);
    }
}

#[test]
fn a_file_of_a_version_that_noted_less_is_read_and_it_is_said() {
    for drbd in [NINE, EIGHT] {
        let mut seen = seen(&three(drbd), &b(1), drbd);
        for text in seen.files.values_mut() {
            let lines = text.lines().filter(|line| !line.starts_with("# Legs:"));
            *text = lines.map(|line| format!("{line}\n")).collect();
        }
        let found = rebuild(&seen, true).unwrap();
        let made = Intent::from_records(found.records);
        assert_eq!(made.assignments, three(drbd).assignments);
        assert!(found.notes.iter().any(|n| n.contains("will be rewritten")), "{:?}", found.notes);
    }
}

#[test]
fn files_that_contradict_each_other_are_refused() {
    let good = seen(&three(NINE), &b(1), NINE);
    let refused = |change: &dyn Fn(&mut BTreeMap<String, String>), says: &str| {
        let mut seen = good.clone();
        change(&mut seen.files);
        let why = rebuild(&seen, true).unwrap_err();
        assert!(why.contains(says) && why.lines().count() == 1, "{why}");
    };
    let with = |from: &'static str, to: &'static str| {
        move |files: &mut BTreeMap<String, String>| {
            let text = files.get_mut("db").unwrap();
            assert!(text.contains(from), "{from}");
            *text = text.replace(from, to);
        }
    };
    refused(&with("10.0.0.2", "10.0.0.9"), "10.0.0.9");
    refused(&with("10.0.0.2", "10.0.0.1"), "10.0.0.1");
    refused(&with("minor 1000", "minor 999"), "minor 999");
    refused(&with(":7000", ":7999"), "port 7999");
    refused(&with(DB, VolumeId::META), "db");
    refused(&with("\"box1\"", "\"box9\""), "box9");
    refused(&with("node-id 1", "node-id 0"), "two node ids");
    refused(&with("/dev/holdfast-main/db.0", "/dev/sda"), "/dev/sda");
    refused(&with("/dev/holdfast-main/db.0", "/dev/holdfast-main/other.0"), "other.0");
    refused(&with("shared-secret \"0123", "shared-secret \"../x"), "secret");
    refused(&with("resource \"db\"", "resource \"holdfast-meta\""), "not define the resource db");
    refused(
        &|files| {
            let db = files["db"].replace("\"db\"", "\"copy\"").replace("db.0", "copy.0");
            files.insert("copy".to_owned(), db);
        },
        "both have the minor 1000",
    );
}

/// Whatever is in a file that begins with our mark: a sentence, or checked values.
#[test]
fn damaged_files_are_read_right_or_refused_in_a_sentence() {
    let mut random = Random::new(99);
    let good = seen(&three(NINE), &b(1), NINE);
    let mut refused = 0;
    for _ in 0..4_000 {
        let mut bytes = good.files["db"].clone().into_bytes();
        match random.below(3) {
            0 => {
                let at = random.below(bytes.len());
                bytes[at] = b" \"{};:/0a\n\\\xff"[random.below(12)];
            }
            1 => bytes.truncate(random.below(bytes.len())),
            _ => {
                let (from, to) = (random.below(bytes.len()), random.below(bytes.len()));
                let piece = bytes[from.min(to)..from.max(to)].to_vec();
                let at = random.below(bytes.len());
                bytes.splice(at..at, piece);
            }
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let mut seen = good.clone();
        seen.files.insert("db".to_owned(), text.clone());
        let read = ResFile(&text).content("db").map(drop);
        match rebuild(&seen, true) {
            Err(why) => {
                refused += 1;
                assert!(why.lines().count() == 1 && why.len() < 600, "{why}");
            }
            Ok(found) => {
                assert_eq!(read, Ok(()));
                // What is taken is what the file says: it is written like that, or it is said that it will
                // be.
                let made = Intent::from_records(found.records);
                // Another digit in the id is another id.
                let db = made.assignments.values().find(|a| !a.is_meta()).unwrap();
                let same = res_file::render(db, &made.members, NINE) == text;
                assert!(same || found.notes.iter().any(|note| note.contains("rewritten")), "{text}");
            }
        }
    }
    assert!(refused > 1_000, "{refused}");
}

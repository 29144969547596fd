//! The cluster's store holds the most volumes that there can be, and says so before it is full.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    mem::discriminant,
    path::Path,
    sync::Arc,
};

use holdfast_core::{leader::admit::admit, world::view::View};
use holdfast_daemon::own_store;
use holdfast_edge::store::{db::Store, write_export};
use holdfast_model::{
    drbd::{
        numbers::{META_SIZE, Numbers, RECORDS_MAX},
        options::Options,
    },
    intent::{Assignment, Change, Group, Intent, Record, Txn, Volume},
    refusal::{Errno, Refusal},
    values::names::{BoxName, GroupName, VolumeId, VolumeName},
    wish::{Request, Wish},
};
use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree};

/// ext4 takes so much of the meta resource for itself.
const FILE_SYSTEM_BYTES: u64 = 16 << 20;

/// With the volume `a`, and `empty`, which has no size.
fn cluster() -> View {
    let mut session = Session::new();
    for line in [
        "cluster 4 9",
        "write trash-keep 1d",
        "mkdir volumes/empty",
        "mkdir volumes/a",
        "write volumes/a/spec size=64M place=box1,box2",
        "quiet",
    ] {
        assert_eq!(session.command(&Command::parse(line).unwrap()), Vec::<String>::new(), "{line}");
    }
    session.world.view(0).unwrap()
}

/// One like `a`, with a name as long as Kubernetes makes them.
fn another(intent: &Intent, nr: usize) -> Txn {
    let first = &intent.volumes["a"];
    let id = VolumeId::parse(&format!("{:016x}", (nr as u64 + 1).reverse_bits())).unwrap();
    let name = VolumeName::new(format!("pvc-{id}-{nr:019}")).unwrap();
    let tuned = Options::parse("al-extents=6007 max-buffers=8000").unwrap();
    let a = Assignment {
        id: id.clone(),
        resource: name.to_string(),
        tuned,
        ..intent.assignments[&first.id].clone()
    };
    [Record::Volume(Volume { name, id, ..first.clone() }), Record::Assignment(a)].map(Change::Put).into()
}

fn bytes_in(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| bytes_in(&entry.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).unwrap().len(),
    }
}

fn ask(view: &View, wish: Result<Wish, Refusal>) -> Result<Txn, Refusal> {
    let request = Request { seed: "7".repeat(64), at_s: 0, wish: wish.unwrap() };
    admit(&view.world(), &BoxName::new("box1").unwrap(), &request)
}

#[test]
fn all_volumes_fit_and_what_would_fill_the_store_is_refused() {
    let mut view = cluster();
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let (mut store, _) = Store::open(dir).unwrap();
    let (mut intent, mut made, mut last) = (Intent::clone(&view.intent), 0, Txn::new());
    while intent.why_full().is_none() {
        last = (made..made + 100).flat_map(|nr| another(&intent, nr)).collect();
        store.commit(&own_store::ops(&last)).unwrap();
        intent.apply(&last);
        made += 100;
    }
    assert!(Numbers::at(made - 100).is_none(), "only {made} fit");
    // As a leader does that takes another box's copy over.
    store.commit(&own_store::ops(&intent.whole())).unwrap();
    store.close().unwrap();
    let (bare, records) = (bytes_in(dir), own_store::as_records(&intent));
    write_export(dir, &records).unwrap();
    let export = bytes_in(dir) - bare;
    assert!(bare + 4 * export < META_SIZE.bytes() - FILE_SYSTEM_BYTES, "{bare} and 4 times {export}");

    view.intent = Arc::new(intent.clone());
    for wish in [
        tree::mkdir(&view, "volumes/new"),
        tree::write(&view, "volumes/empty/size", b"64M", 0),
        // One of these boxes has the tie-breaker.
        tree::mkdir(&view, "volumes/a/on/box3").or_else(|_| tree::mkdir(&view, "volumes/a/on/box4")),
        tree::mkdir(&view, "volumes/a/snapshots/now"),
        tree::write(&view, "volumes/a/properties", format!("long={:0300}", 0).as_bytes(), 0),
    ] {
        let refusal = ask(&view, wish).unwrap_err();
        assert!(refusal.errno == Errno::NoSpace && refusal.text.contains("limit of 9M"), "{refusal}");
    }
    assert!(String::from_utf8(tree::read(&view, "health").unwrap()).unwrap().contains("limit of 9M"));
    for wish in [
        tree::write(&view, "volumes/a/hold", b"1", 0),
        tree::write(&view, "volumes/a/properties", b"BalanceResourcesEnabled=false", 0),
        tree::write(&view, "volumes/a/deployed", b"0", 0),
        tree::rmdir(&view, "volumes/a"),
    ] {
        ask(&view, wish).unwrap();
    }

    let gone = last
        .iter()
        .filter_map(|change| if let Change::Put(record) = change { Some(record.key()) } else { None });
    intent.apply(&gone.map(Change::Delete).collect::<Txn>());
    view.intent = Arc::new(intent);
    ask(&view, tree::mkdir(&view, "volumes/new")).unwrap();
}

fn read(view: &View, path: &str) -> String {
    String::from_utf8(tree::read(view, path).unwrap()).unwrap()
}

/// Adds groups without properties until the store is this full.
fn fill(view: &mut View, percent: u64) {
    let intent = Arc::make_mut(&mut view.intent);
    while let missing @ 1.. =
        (RECORDS_MAX.bytes() * percent).div_ceil(100).saturating_sub(intent.weight().bytes())
    {
        assert!(intent.groups.len() < 100_000, "groups do not count");
        for _ in 0..missing / 400 + 50 {
            let name = GroupName::new(format!("g{:047}", intent.groups.len())).unwrap();
            intent.apply(&[Change::Put(Record::Group(Group { name, ..intent.groups["default"].clone() }))]);
        }
    }
}

#[test]
fn every_kind_of_record_counts() {
    let view = cluster();
    let mut records = view.intent.records();
    for wish in [tree::mkdir(&view, "volumes/a/snapshots/now"), tree::rmdir(&view, "volumes/a")] {
        let mut intent = Intent::clone(&view.intent);
        intent.apply(&ask(&view, wish).unwrap());
        records.extend(intent.records());
    }
    let disk = r#"{"disk":{"on":"box1","ident":"S1","name":"sdb","pool":"main"}}"#;
    records.push(serde_json::from_str(disk).unwrap());
    let records: BTreeMap<_, _> = records.into_iter().map(|record| (record.key(), record)).collect();
    assert_eq!(records.values().map(discriminant).collect::<HashSet<_>>().len(), 12, "{:?}", records.keys());
    let mut intent = Intent::default();
    // An empty intent has a stamp already.
    for (key, record) in records.iter().filter(|(key, _)| *key != "stamp") {
        let before = intent.weight();
        intent.apply(&[Change::Put(record.clone())]);
        assert!(intent.weight() > before, "{key}");
    }
    for key in records.keys().step_by(2).chain(records.keys()) {
        intent.apply(&[Change::Delete(key.clone())]);
        assert_eq!(intent.weight(), Intent::from_records(intent.records()).weight(), "{key}");
    }
}

#[test]
fn health_warns_at_80_percent_and_metrics_have_the_figure() {
    let mut view = cluster();
    for (percent, text) in [(79, "ok"), (80, "is 80% full"), (99, "is 99% full"), (100, "limit of 9M")] {
        fill(&mut view, percent);
        let (health, metrics) = (read(&view, "health"), read(&view, "metrics"));
        assert!(health.contains(text) && health.starts_with("ok") == (percent < 80), "{health}");
        assert_eq!(metrics.contains("store-nearly-full"), (80..100).contains(&percent));
        let [used, limit] = ["holdfast_store_used_bytes ", "holdfast_store_limit_bytes "].map(|name| {
            metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).unwrap()
        });
        assert_eq!(used * 100 / limit, percent);
    }
}

#[test]
fn a_store_over_its_limit_refuses_growth_but_allows_removal_and_recovery() {
    let mut view = cluster();
    fill(&mut view, 110);
    // A record below the minimum weight could grow without counting for more.
    let padding = ask(
        &cluster(),
        tree::write(&view, "groups/default/properties", format!("a={:0128}", 0).as_bytes(), 0),
    );
    Arc::make_mut(&mut view.intent).apply(&padding.unwrap());
    let write = |path, text: &str| tree::write(&view, path, text.as_bytes(), 0);
    for wish in [
        tree::mkdir(&view, "groups/new"),
        tree::mkdir(&view, "pools/new"),
        tree::mkdir(&view, "volumes/new"),
        tree::mkdir(&view, "volumes/empty/devices/1"),
        write("volumes/a/options", "max-buffers=8000"),
        write("volumes/a/serve", "mount=/srv/a"),
        write("volumes/a/properties", "a=b"),
        write("groups/default/options", "al-extents=6007 max-buffers=8000"),
        write("nodes/box1/properties", "a=b"),
        write("properties", "a=b"),
        tree::mkdir(&view, "groups/new").map(|wish| Wish::All(vec![wish])),
    ] {
        let refusal = ask(&view, wish).unwrap_err();
        assert!(refusal.errno == Errno::NoSpace && refusal.text.contains("limit of 9M"), "{refusal}");
    }
    for wish in [
        write("volumes/a/properties", "BalanceResourcesEnabled=false"),
        write("volumes/a/deployed", "0"),
        write("volumes/a/place", "box1 box3"),
        write("volumes/a/size", "128M"),
        write("volumes/a/hold", "1"),
        write("nodes/box4/duty", "drain"),
        write("nodes/box4/labels", "rack=b"),
        write("nodes/box4/key", "new"),
        write("token", "new"),
        tree::rmdir(&view, "nodes/box4"),
        tree::rmdir(&view, &format!("groups/g{:047}", 1)),
    ] {
        assert!(!ask(&view, wish).unwrap().is_empty());
    }
    let removal = ask(&view, tree::rmdir(&view, "volumes/a")).unwrap();
    Arc::make_mut(&mut view.intent).apply(&removal);
    let label = view.intent.trash.keys().next().unwrap();
    ask(&view, tree::rmdir(&view, &format!("trash/{label}"))).unwrap();
}

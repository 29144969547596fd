//! The cluster's store holds the most volumes that there can be, and says so before it is full.

use std::{fs, path::Path, sync::Arc};

use holdfast::{
    core::{
        leader::admit::admit,
        model::{
            drbd::{
                numbers::{META_SIZE, Numbers},
                options::Options,
            },
            intent::{Assignment, Change, Intent, Record, Txn, Volume},
            refusal::{Errno, Refusal},
            values::names::{BoxName, VolumeId, VolumeName},
            wish::{Request, Wish},
        },
        world::view::View,
    },
    edge::store::{db::Store, write_export},
    own_store,
    sim::{Command, Session},
    tree,
};

/// ext4 takes so much of the meta resource for itself.
const FILE_SYSTEM_BYTES: u64 = 16 << 20;

/// With the volume `a`, and `empty`, which has no size.
fn cluster() -> View {
    let mut session = Session::new();
    for line in [
        "cluster 4 9",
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
        tree::mkdir(&view, "volumes/a/on/box3"),
        tree::mkdir(&view, "volumes/a/snapshots/now"),
        tree::write(&view, "volumes/a/properties", format!("long={:0300}", 0).as_bytes(), 0),
    ] {
        let refusal = ask(&view, wish).unwrap_err();
        assert!(refusal.errno == Errno::NoSpace && refusal.text.contains("9M of records"), "{refusal}");
    }
    assert!(String::from_utf8(tree::read(&view, "health").unwrap()).unwrap().contains("9M of records"));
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

//! The tree as pure functions: what is listed and printed, what each write asks for, what is refused and how.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_core::world::view::View;
use holdfast_model::{
    backup::BackupWish,
    intent::{Checking, Place, Pool},
    refusal::Errno,
    report::{Known, Vg},
    storage::disk::Standing,
    values::size::Size,
    wish::{Or, ServeWish, SnapWish, VolumeChange, Wish},
};
use holdfast_testkit::golden::golden;
use holdfast_tree::{self as tree, Kind};

use crate::support::{sample_cluster as world, sample_cluster::walk};

fn text(view: &View, path: &str) -> String {
    String::from_utf8(tree::read(view, path).unwrap_or_else(|| panic!("no {path}"))).unwrap()
}

/// The whole tree with all texts, but the README, whose text is docs/tree.md's, and the files that other tests check.
fn dump(view: &View) -> String {
    let mut lines = String::new();
    for (path, kind) in walk(view) {
        match kind {
            Kind::Dir => lines += &format!("{path}/\n"),
            Kind::Link => lines += &format!("{path} -> {}\n", tree::target(view, &path).unwrap()),
            Kind::Fact | Kind::Wish | Kind::Secret
                if ["README", "metrics"].contains(&path.as_str()) || path.ends_with(".json") =>
            {
                lines += &format!("{path}\n")
            }
            Kind::Fact | Kind::Wish | Kind::Secret => {
                let text = text(view, &path);
                let mark = if kind != Kind::Fact { " (w)" } else { "" };
                match text.lines().count() {
                    0 => lines += &format!("{path}{mark}: empty\n"),
                    1 => lines += &format!("{path}{mark}: {text}"),
                    _ => {
                        lines += &format!("{path}{mark}:\n");
                        for line in text.lines() {
                            lines += format!("    {line}").trim_end();
                            lines += "\n";
                        }
                    }
                }
            }
        }
    }
    lines
}

#[test]
fn the_tree_of_three_boxes_with_drbd_9_reads_as_kept() {
    golden("tests/tree/golden-9.txt", &dump(&world::world()));
}

#[test]
fn the_tree_of_three_boxes_with_drbd_8_4_reads_as_kept() {
    golden("tests/tree/golden-84.txt", &dump(&world::world_84()));
}

#[test]
fn the_manual_is_what_the_table_makes() {
    golden("docs/tree.md", &tree::manual());
}

#[test]
fn a_box_without_a_cluster_has_a_tree_too() {
    let view = View::default();
    assert!(text(&view, "health").contains("holdfast init"));
    assert_eq!(text(&view, "name"), "-\n");
    assert!(walk(&view).len() > 10);
}

#[test]
fn everything_listed_is_there_and_ascii_and_whole_lines() {
    for view in [world::world(), world::world_84()] {
        for (path, kind) in walk(&view) {
            let node = tree::resolve(&view, &path).unwrap_or_else(|| panic!("{path} is listed only"));
            assert_eq!(node.kind, kind, "{path}");
            if let Some(text) = tree::read(&view, &path) {
                assert!(text.iter().all(|b| (b' '..=b'~').contains(b) || *b == b'\n'), "{path}");
                assert!(text.is_empty() || text.ends_with(b"\n"), "{path}");
                let table = [
                    "README",
                    "status",
                    "health",
                    "errors",
                    "metrics",
                    "plan",
                    "counters",
                    "debug/down",
                    "debug/takeover",
                ];
                let lines = text.iter().filter(|b| **b == b'\n').count();
                assert!(
                    lines <= 1 || table.iter().any(|name| path.ends_with(name)),
                    "{path} has {lines} lines"
                );
            }
        }
    }
}

#[test]
fn a_directory_has_the_daemons_names_or_users_names_never_both() {
    let manual = tree::manual();
    let rows = manual.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let paths: Vec<&str> = rows.collect();
    let slotted: BTreeSet<&str> = paths
        .iter()
        .filter(|path| path.ends_with('*'))
        .filter_map(|path| Some(path.rsplit_once('/')?.0))
        .collect();
    assert!(slotted.len() >= 8, "{slotted:?}");
    for parent in slotted {
        let inside = paths.iter().filter(|path| path.rsplit_once('/').is_some_and(|(p, _)| p == parent));
        assert_eq!(inside.count(), 1, "{parent}");
    }
}

fn changes_nothing(view: &View, wish: &Wish) -> bool {
    let intent = &view.intent;
    match wish {
        Wish::ChangeVolume(name, change) => {
            let mut volume = intent.volumes[name].clone();
            change.apply(&mut volume);
            volume == intent.volumes[name]
        }
        Wish::Backup(BackupWish::Plan(name, plan)) => &intent.groups[name].backup == plan,
        Wish::Backup(BackupWish::Secrets(name, secrets)) => &intent.groups[name].backup_secrets == secrets,
        Wish::Backup(BackupWish::State(name, state)) => &intent.volumes[name].backup == state,
        Wish::Serve(name, wish) => {
            let volume = &intent.volumes[name];
            match wish {
                ServeWish::Line(spec) => volume.service.as_ref().map(|it| &it.spec) == spec.as_deref(),
                ServeWish::Chap(chap) => &volume.chap == chap,
                ServeWish::Auto | ServeWish::Stop => volume.service_stopped == (*wish == ServeWish::Stop),
                ServeWish::Move(on) => volume.wanted_service().is_some_and(|it| it.on() == Some(on)),
            }
        }
        Wish::SetRole(name, on, primary) => (intent.volumes[name].primary.as_ref() == Some(on)) == *primary,
        Wish::LoseDisk(..) => false,
        Wish::SetDiskPool(on, disk, pool) => {
            let disk = &view.reports[on].disks.known().unwrap()[disk];
            let now = intent.disks.values().find(|wish| &wish.on == on && wish.ident == disk.ident);
            let claimed = || if let Standing::Claimed(pool) = &disk.standing { Some(pool) } else { None };
            now.map_or_else(claimed, |wish| wish.pool.as_ref()) == pool.as_ref()
        }
        Wish::SetPoolClaim(name, claim) => intent.pools[name].claim.to_string() == *claim,
        Wish::ChangeGroup(name, change) => {
            let mut group = intent.groups[name].clone();
            change.apply(&mut group);
            group == intent.groups[name]
        }
        Wish::Check(_, what) => *what == Checking::None,
        Wish::SetLabels(name, labels) => &intent.members[name].labels == labels,
        Wish::SetToken(secret) => secret.as_ref() == Some(&intent.cluster.as_ref().unwrap().join_secret),
        Wish::TakeOver(name) => &intent.cluster.as_ref().unwrap().leader == name,
        Wish::SetPreferredLeader(name) => &intent.cluster.as_ref().unwrap().preferred == name,
        Wish::SetHealAfter(after_s) => &intent.cluster.as_ref().unwrap().heal_after_s == after_s,
        Wish::SetFencing(by) => &intent.cluster.as_ref().unwrap().fencing == by,
        Wish::ContinueWithout(_) => false,
        Wish::SetTrashKeep(keep_s) => &intent.cluster.as_ref().unwrap().trash_keep_s == keep_s,
        Wish::DrainWithOneCopy(name) => intent.members[name].duty.as_str() == "drain",
        Wish::Snap(SnapWish::SetAllFollow(all)) => {
            intent.cluster.as_ref().unwrap().all_snapshots_follow == *all
        }
        Wish::SetDuty(name, duty) => &intent.members[name].duty == duty,
        Wish::SetAddress(name, address) => &intent.members[name].address == address,
        Wish::SetNextAddress(name, address) => intent.members[name].next_address == Some(*address),
        Wish::SetAddresses(all) => all.iter().all(|(name, address)| &intent.members[name].address == address),
        Wish::SetSecondAddress(name, address) => &intent.members[name].second == address,
        Wish::SetKey(name, key) => {
            let member = &intent.members[name];
            member.new_key == key.is_none() && key.as_ref().is_none_or(|key| key == &member.public_key)
        }
        Wish::SetClusterName(name) => &intent.cluster.as_ref().unwrap().name == name,
        Wish::SetPoolWipe(name, wipe) => intent.pools[name].wipe == *wipe,
        Wish::SetPoolWarn(name, percent) => &intent.pools[name].warn_percent == percent,
        Wish::SetOperators(Some(name), who) => &intent.groups[name].operators == who,
        Wish::SetOperators(None, who) => &intent.cluster.as_ref().unwrap().operators == who,
        Wish::Snap(SnapWish::SetKind(name, kind)) => &intent.pools[name].kind == kind,
        Wish::Snap(SnapWish::SetOvercommit(name, percent)) => intent.pools[name].overcommit() == *percent,
        Wish::Snap(SnapWish::SetPause(pause_s)) => intent.cluster.as_ref().unwrap().pause_s() == *pause_s,
        Wish::Snap(SnapWish::SetFrom(_, from)) => from.is_none(),
        Wish::SetProperties(_, changes) => changes.is_empty(),
        Wish::Snap(SnapWish::RollBackWithoutUndo(..) | SnapWish::Clone(..) | SnapWish::Adopt(..))
        | Wish::All(_)
        | Wish::Stage(..)
        | Wish::Unstage { .. }
        | Wish::Unchanged(..)
        | Wish::SettingsUnchanged(_) => false,
        Wish::MakeVolume(_)
        | Wish::Snap(SnapWish::Make(..) | SnapWish::Remove(..))
        | Wish::RenameGroup(..)
        | Wish::RenamePool(..)
        | Wish::RenameBox(..)
        | Wish::RemoveVolume(_)
        | Wish::RenameVolume(..)
        | Wish::BringBack(..)
        | Wish::Purge(_)
        | Wish::WipeDisk(..)
        | Wish::AdoptGroup(..)
        | Wish::Use(..)
        | Wish::MakePool(_)
        | Wish::RemovePool(_)
        | Wish::MakeGroup(_)
        | Wish::RemoveGroup(_)
        | Wish::Join(..)
        | Wish::Bring(..)
        | Wish::RemoveBox(_) => false,
    }
}

#[test]
fn what_is_read_may_be_written_back_and_changes_nothing_and_facts_refuse() {
    for view in [world::world(), world::world_84()] {
        let mut written = 0;
        for (path, kind) in walk(&view) {
            let Some(text) = tree::read(&view, &path) else { continue };
            match tree::write(&view, &path, &text, 0) {
                Ok(wish) => {
                    assert!(matches!(kind, Kind::Wish | Kind::Secret), "{path}");
                    assert!(changes_nothing(&view, &wish), "{path}: {wish:?}");
                    written += 1;
                }
                Err(refusal) if kind == Kind::Fact => {
                    assert_eq!(refusal.errno, Errno::NotPermitted, "{path}")
                }
                Err(refusal) => {
                    assert!(path.ends_with("/role"), "{path}: {refusal}");
                    assert_eq!(refusal.errno, Errno::NotSupported, "{path}");
                }
            }
        }
        assert!(written > 20);
    }
}

fn change(write: impl FnOnce(&mut VolumeChange)) -> VolumeChange {
    let mut change = VolumeChange::default();
    write(&mut change);
    change
}

fn wish(view: &View, path: &str, value: &str) -> Wish {
    tree::write(view, path, value.as_bytes(), 0).unwrap_or_else(|refusal| panic!("{path}: {refusal}"))
}

#[test]
fn writes_become_wishes() {
    let view = world::world();
    let db = view.intent.volumes.keys().next().unwrap().clone();
    let of = |write: fn(&mut VolumeChange)| Wish::ChangeVolume(db.clone(), change(write));
    let cases = [
        ("size", " 40G\n", of(|c| c.size = Some(Size(40 << 30)))),
        ("replicas", "3", of(|c| c.replicas = Some(Or::Set(3)))),
        ("replicas", "default\n", of(|c| c.replicas = Some(Or::Default))),
        (
            "place",
            "box2  box1",
            of(|c| c.place = Some(Place::Boxes([world::on("box1"), world::on("box2")].into()))),
        ),
        ("place", "auto", of(|c| c.place = Some(Place::Auto))),
        ("pool", "ssd", of(|c| c.pool = Some(Or::Set(world::pool("ssd"))))),
        ("spec", "size=30G", of(|c| c.size = Some(Size(30 << 30)))),
        (
            "spec",
            "replicas=3  place=box1,box2\n",
            of(|c| {
                c.replicas = Some(Or::Set(3));
                c.place = Some(Place::Boxes([world::on("box1"), world::on("box2")].into()));
            }),
        ),
    ];
    for (file, value, wanted) in cases {
        assert_eq!(wish(&view, &format!("volumes/db/{file}"), value), wanted, "{file} {value}");
    }
    assert_eq!(wish(&view, "volumes/fresh/size", "none"), {
        Wish::ChangeVolume(view.intent.volumes["fresh"].name.clone(), VolumeChange::default())
    });
    assert_eq!(wish(&view, "name", "prod\n"), Wish::SetClusterName("prod".to_owned()));
    let vdc = view.reports["box1"].disks.known().unwrap().keys().nth(2).unwrap().clone();
    let set = |pool| Wish::SetDiskPool(world::on("box1"), vdc.clone(), pool);
    assert_eq!(wish(&view, "nodes/box1/disks/vdc/pool", "main"), set(Some(world::pool("main"))));
    assert_eq!(wish(&view, "nodes/box1/disks/vdc/pool", "none"), set(None));
    let lose = Wish::LoseDisk(world::on("box1"), vdc.clone(), ["db".to_owned(), "web@*".to_owned()].into());
    for text in ["none lose=db,web@*", "None  lose=web@*, db,\r\n"] {
        assert_eq!(wish(&view, "nodes/box1/disks/vdc/pool", text), lose);
    }
    let Wish::WipeDisk(_, _, pool, order) = wish(&view, "nodes/box1/disks/vdd/pool", "main wipe=WD 1 x")
    else {
        panic!("it is an order")
    };
    assert_eq!((pool, order.serial.as_str()), (world::pool("main"), "WD 1 x"));
    assert_eq!(order.foreign, view.reports["box1"].disks.known().unwrap()["vdd"].foreign());
    assert_eq!(
        wish(&view, "pools/main/claim", "blank removable rotational=0"),
        Wish::SetPoolClaim(world::pool("main"), "blank rotational=0 removable".to_owned())
    );
    let view = world::world_84();
    let role = |name, primary| Wish::SetRole(db.clone(), world::on(name), primary);
    assert_eq!(wish(&view, "volumes/db/on/box1/role", "primary"), role("box1", true));
    assert_eq!(wish(&view, "volumes/db/on/box2/role", "secondary"), role("box2", false));
}

#[test]
fn mkdir_and_rmdir_become_wishes_where_they_are_verbs() {
    let view = world::world();
    let name = |name: &str| holdfast_model::values::names::VolumeName::new(name).unwrap();
    let group = holdfast_model::values::names::GroupName::new("fast").unwrap();
    assert_eq!(tree::mkdir(&view, "volumes/new"), Ok(Wish::MakeVolume(name("new"))));
    assert_eq!(tree::rmdir(&view, "volumes/db"), Ok(Wish::RemoveVolume(name("db"))));
    assert_eq!(tree::mkdir(&view, "pools/ssd"), Ok(Wish::MakePool(world::pool("ssd"))));
    assert!(matches!(tree::rmdir(&view, "nodes/box1"), Ok(Wish::RemoveBox(_))));
    assert_eq!(tree::rmdir(&view, "pools/main"), Ok(Wish::RemovePool(world::pool("main"))));
    assert_eq!(tree::mkdir(&view, "groups/fast"), Ok(Wish::MakeGroup(group)));
    assert!(matches!(tree::rmdir(&view, "groups/default"), Ok(Wish::RemoveGroup(_))));
    let client =
        |on, wanted| Wish::ChangeVolume(name("db"), change(|c| c.client = Some((world::on(on), wanted))));
    assert_eq!(tree::mkdir(&view, "volumes/db/on/box9"), Ok(client("box9", true)));
    assert_eq!(tree::rmdir(&view, "volumes/db/on/box3"), Ok(client("box3", false)));
    assert_eq!(wish(&view, "volumes/db/on/box3/kind", "client"), client("box3", true));
    let place = |boxes: &[&str]| Some(Place::Boxes(boxes.iter().map(|on| world::on(on)).collect()));
    let more = change(|c| {
        (c.replicas, c.place, c.once) = (Some(Or::Set(3)), place(&["box1", "box2", "box3"]), true)
    });
    assert_eq!(wish(&view, "volumes/db/on/box3/kind", "replica"), Wish::ChangeVolume(name("db"), more));
    let fewer = change(|c| {
        (c.replicas, c.place, c.once) = (Some(Or::Set(1)), place(&["box2"]), true);
        c.client = Some((world::on("box1"), true));
    });
    assert_eq!(wish(&view, "volumes/db/on/box1/kind", "client"), Wish::ChangeVolume(name("db"), fewer));
}

/// The errno and a part of the sentence; every sentence quotes the input.
#[test]
fn refused_writes_say_what_was_written_why_and_what_to_try() {
    let view = world::world();
    let cases = [
        ("volumes/db/size", "twenty", Errno::Invalid, "write it like 20G"),
        ("volumes/db/size", "20GB", Errno::Invalid, "write 20G"),
        ("volumes/db/size", "0", Errno::Invalid, "like 20G or 512M"),
        ("volumes/db/size", "none", Errno::Invalid, "use rmdir"),
        ("volumes/db/size", "20G 30G", Errno::Invalid, "not a size"),
        ("volumes/db/replicas", "0", Errno::Invalid, "at least one"),
        ("volumes/db/replicas", "two", Errno::Invalid, "write it like 2"),
        ("volumes/db/replicas", "-1", Errno::Invalid, "whole number"),
        ("volumes/db/replicas", "300", Errno::Invalid, "more than DRBD supports"),
        ("volumes/db/place", "box1 box1", Errno::Invalid, "name each once"),
        ("volumes/db/place", "auto box1", Errno::Invalid, "one or the other"),
        ("volumes/db/place", "box/1", Errno::Invalid, "write auto, or boxes"),
        ("volumes/db/place", ",", Errno::Invalid, "names no box"),
        ("volumes/db/pool", "-x", Errno::Invalid, "not a pool name"),
        ("volumes/db/group", "a b", Errno::Invalid, "not a group name"),
        ("volumes/db/spec", "size", Errno::Invalid, "not a setting like size=20G"),
        ("volumes/db/spec", "color=red", Errno::Invalid, "not a key of spec"),
        ("volumes/db/spec", "size=40G size=41G", Errno::Invalid, "twice"),
        ("volumes/db/spec", "replicas=3 size=x", Errno::Invalid, "not a size"),
        ("volumes/db/spec", "size=none", Errno::Invalid, "volumes cannot shrink"),
        ("volumes/db/on/box1/role", "boss", Errno::Invalid, "primary or secondary"),
        ("volumes/db/on/box1/role", "primary", Errno::NotSupported, "opening the device"),
        ("groups/default/replicas", "default", Errno::Invalid, "write it like 2"),
        ("groups/default/pool", "a/b", Errno::Invalid, "not a pool name"),
        ("nodes/box1/disks/vdc/pool", "holdfast-x", Errno::Invalid, "choose another"),
        ("nodes/box1/disks/vdd/pool", "main yes", Errno::Invalid, "wipe=SERIAL"),
        ("nodes/box1/disks/vdd/pool", "main wipe=", Errno::Invalid, "wipe=SERIAL"),
        ("pools/main/claim", "all", Errno::Invalid, "write `none`, or `blank"),
        ("pools/main/claim", "blank size", Errno::Invalid, "whole value"),
        ("name", "my cluster", Errno::Invalid, "not a cluster name"),
    ];
    for (path, value, errno, part) in cases {
        let refusal = tree::write(&view, path, value.as_bytes(), 0).expect_err(value);
        assert_eq!(refusal.errno, errno, "{path} {value}: {refusal}");
        assert!(refusal.text.contains(part), "{path} {value}: {refusal}");
        let word = value.split(['=', ' ']).next().unwrap();
        assert!(
            refusal.text.contains('"') && (refusal.text.contains(word) || value.contains("size=x")),
            "{refusal}"
        );
    }
}

#[test]
fn what_is_no_verb_is_refused_with_the_verb_to_use() {
    let view = world::world();
    let cases = [
        (tree::mkdir(&view, "volumes/db"), Errno::Exists, "another name"),
        (tree::mkdir(&view, "volumes/a b"), Errno::Invalid, "letters, digits"),
        (tree::mkdir(&view, "volumes/snapshot1"), Errno::Invalid, "LVM"),
        (tree::mkdir(&view, "volumes/db/on/box1"), Errno::Exists, "there already"),
        (tree::mkdir(&view, "volumes/none/on/box1"), Errno::NotPermitted, "mkdir and rmdir in"),
        (tree::mkdir(&view, "volumes/db/backups"), Errno::NotPermitted, "mkdir and rmdir in"),
        (tree::mkdir(&view, "nodes/box9"), Errno::NotPermitted, "holdfast join"),
        (tree::mkdir(&view, "nodes/box1/disks/x"), Errno::NotPermitted, "volumes, pools, groups and"),
        (tree::mkdir(&view, "things"), Errno::NotPermitted, "volumes, pools and groups"),
        (tree::rmdir(&view, "volumes"), Errno::NotPermitted, "rmdir works on volumes"),
        (tree::rmdir(&view, "volumes/db/on"), Errno::NotPermitted, "rmdir the volume itself"),
        (tree::rmdir(&view, "volumes/db/on/box9"), Errno::NotFound, "there is no"),
        (tree::rmdir(&view, "volumes/none"), Errno::NotFound, "there is no"),
        (tree::write(&view, "volumes/none/size", b"1G", 0), Errno::NotFound, "there is no"),
        (tree::write(&view, "volumes/db/state", b"ready", 0), Errno::NotPermitted, "is a read-only file"),
        (tree::write(&view, "volumes/db/size", b"1G", 4), Errno::Invalid, "offset 4"),
        (tree::write(&view, "volumes/db/size", &[b'1'; 4097], 0), Errno::Invalid, "4097 bytes"),
        (tree::rename(&view, "volumes/db", "trash/db"), Errno::NotPermitted, "use rmdir"),
        (tree::rename(&view, "volumes/db", "volumes/a b"), Errno::NotPermitted, "letters, digits"),
        (tree::rename(&view, "trash/db@1", "volumes/db@1"), Errno::NotPermitted, "volumes/db"),
        (tree::rename(&view, "volumes/db", "volumes/web"), Errno::Exists, "taken"),
        (tree::rename(&view, "volumes/db/on/box1", "volumes/web/on/box1"), Errno::Exists, "taken"),
        (tree::rename(&view, "volumes/db/size", "volumes/db/x"), Errno::NotPermitted, "cannot be renamed"),
        (tree::rename(&view, "pools/main", "groups/x"), Errno::NotPermitted, "within pools/"),
    ];
    for (answer, errno, part) in cases {
        let refusal = answer.expect_err(part);
        assert_eq!(refusal.errno, errno, "{refusal}");
        assert!(refusal.text.contains(part) && refusal.text.contains('"'), "{refusal}");
    }
}

#[test]
fn paths_that_the_table_does_not_have_are_not_there() {
    let view = world::world();
    for path in
        ["x", "volumes/none", "volumes/none/size", "volumes/db/sizes", "volumes/db/size/x", "/volumes"]
    {
        assert_eq!(tree::resolve(&view, path), None, "{path}");
    }
    for path in
        ["volumes/", "volumes//size", "nodes/box9/state", "volumes/fresh/device", "volumes/db/on/box9/disk"]
    {
        assert_eq!(tree::resolve(&view, path), None, "{path}");
        assert_eq!(tree::read(&view, path), None, "{path}");
    }
}

#[test]
fn refusals_are_filed_under_the_object() {
    for (path, about) in [
        ("volumes/db/size", "volumes/db"),
        ("volumes/db/on/box1/role", "volumes/db"),
        ("volumes/db", "volumes/db"),
        ("volumes/a b", "volumes"),
        ("volumes/../x", "volumes/.."),
        ("nodes/box1/disks/vdb/pool", "nodes/box1/disks/vdb"),
        ("nodes/box1/state", "nodes/box1"),
        ("pools/main/kind", "pools/main"),
        ("groups/default/replicas", "groups/default"),
        ("name", "name"),
        ("", "/"),
        ("\u{e4}", "/"),
    ] {
        assert_eq!(tree::about(path), about, "{path}");
    }
}

/// Words that parsers trip over, put together in ways that nobody types.
const SCRAPS: [&[u8]; 16] = [
    b"size=",
    b"20G",
    b" ",
    b"=",
    b",",
    b"box1",
    b"default",
    b"none",
    b"\n",
    b"\0",
    b"\xff\xfe",
    "\u{e4}".as_bytes(),
    b"99999999999999999999",
    b"E",
    b"-",
    b"/../",
];

#[test]
fn nothing_that_is_written_or_named_panics() {
    let view = world::world_84();
    let paths: Vec<String> = walk(&view).into_iter().map(|(path, _)| path).collect();
    let mut random = holdfast_testkit::random::Random::new(1);
    let mut next = |limit| random.below(limit);
    for _ in 0..40_000 {
        let path = &paths[next(paths.len())];
        let mut bytes = Vec::new();
        for _ in 0..next(6) {
            bytes.extend_from_slice(SCRAPS[next(SCRAPS.len())]);
        }
        if let Err(refusal) = tree::write(&view, path, &bytes, next(8) as u64 / 7) {
            assert!(refusal.text.contains('"'), "{path}: {refusal}");
        }
        let name = format!("{path}/{}", String::from_utf8_lossy(&bytes));
        for answer in [tree::mkdir(&view, &name), tree::rmdir(&view, &name), tree::rename(&view, path, &name)]
        {
            if let Err(refusal) = answer {
                assert!(refusal.text.contains('"') && refusal.text.len() < 2_000, "{name}: {refusal}");
            }
        }
        assert!(tree::about(&name).is_ascii());
    }
}

#[test]
fn the_room_of_boxes_pools_and_the_cluster_adds_up() {
    let mut view = world::world();
    let mut intent = (*view.intent).clone();
    let ssd = world::pool("ssd");
    intent.pools.insert(ssd.clone(), Pool::new(ssd.clone()));
    view.intent = intent.into();
    // Sizes that are no round numbers, in one pool that all boxes have and one that a single one has.
    for (number, report) in view.reports.values_mut().enumerate() {
        let Known::Known(vgs) = &mut Arc::make_mut(report).vgs else { continue };
        let free = Size((3 + number as u64) << 22);
        vgs.insert(world::pool("main"), Vg { size: Size(free.bytes() * 7), free, ..Vg::default() });
        if number == 0 {
            vgs.insert(ssd.clone(), Vg { size: Size(5 << 22), free: Size(1 << 22), ..Vg::default() });
        }
    }
    let total = |path: &str, what: &str| -> u64 {
        let files = walk(&view).into_iter().map(|(file, _)| file);
        let files =
            files.filter(|file| file.starts_with(path) && file.contains("pools/") && file.ends_with(what));
        files.map(|file| Size::parse(text(&view, &file).trim()).unwrap().bytes()).sum()
    };
    let (size, free) = tree::room(&view);
    assert!(free > Size(0) && size > free);
    for (what, wanted) in [("/size", size), ("/free", free)] {
        assert_eq!(
            (total("pools/", what), total("nodes/", what)),
            (wanted.bytes(), wanted.bytes()),
            "{what}"
        );
    }
}

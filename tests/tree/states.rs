//! Which word a volume's state has, and what `health` says, for each kind of trouble.

use holdfast_core::{
    status::{
        awaited_here, down_here, health, open_here,
        state::{state_line, volume_state},
    },
    world::view::View,
};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, ReplicationState, Resource, Role},
    intent::Duty,
    report::{Known, Lv, TroubleKind, Waits},
    values::{names::BoxName, size::Size},
};
use world::{EIGHT, G, NINE, change_intent, change_report, change_resource};

use crate::support::sample_cluster as world;

/// `db` of 1G on box1 and box2 with all well, and box3 voting.
fn well() -> View {
    let mut view = world::empty(NINE);
    world::add(&mut view, world::volume("db", 1, Some(G)));
    world::assign(&mut view, world::assignment("db", 1, G, &["box1", "box2", "(box3)"]), NINE);
    view
}

fn state(view: &View) -> String {
    volume_state(view, &view.intent.volumes["db"]).to_string()
}

fn disk(r: &mut Resource, disk: DiskState) {
    r.devices.get_mut(&0).unwrap().disk = disk;
}

fn link(r: &mut Resource, node_id: u8, connection: ConnectionState) {
    r.peers.get_mut(&node_id).unwrap().connection = connection;
}

fn quorum(r: &mut Resource, has: bool) {
    r.devices.get_mut(&0).unwrap().quorum = Some(has);
}

fn away(view: &mut View, name: &str) {
    view.alive.remove(name);
}

fn born(view: &mut View, born: bool) {
    change_intent(view, |i| i.assignments.values_mut().for_each(|a| a.born = born));
}

#[test]
fn what_is_held_open_is_to_be_unmounted_and_the_own_state_is_not_said_to_be_usable() {
    let mut view = world::world_84();
    trouble(&mut view, "box2", "make db Secondary: drbdadm: (-12) Device is held open by someone");
    view.leader = None;
    away(&mut view, "box1");
    let lines = health(&view);
    assert!(lines.iter().any(|l| l.contains("held open by someone; unmount it there")), "{lines:#?}");
    let own: Vec<_> = lines.iter().filter(|l| l.starts_with("the cluster's own state: degraded")).collect();
    assert!(own.len() == 1 && !own[0].contains("it is usable"), "{lines:#?}");
}

type Change = fn(&mut View);

#[test]
fn each_kind_of_trouble_has_its_word() {
    let cases: &[(&str, Change)] = &[
        ("ready", |_| {}),
        ("unsized", |v| {
            change_intent(v, |i| {
                i.assignments.remove(&world::id(1));
                i.volumes.get_mut("db").unwrap().size = None;
            });
        }),
        ("creating", |v| change_intent(v, |i| i.assignments.remove(&world::id(1)))),
        ("creating", |v| born(v, false)),
        ("failed: box2: lvcreate: no room; try again", |v| {
            born(v, false);
            trouble(v, "box2", "lvcreate: no room\n  try again\n");
        }),
        ("wedged (box2: drbdadm down db)", |v| {
            trouble_of(v, "box2", TroubleKind::Wedged, "wedged: drbdadm down db")
        }),
        ("ready", |v| trouble(v, "box2", "lvcreate: no room")),
        ("degraded (box2 is away)", |v| away(v, "box2")),
        ("ready", |v| away(v, "box3")),
        // It has room, and no LV yet: the copy is about to be made.
        ("syncing 0%", |v| change_report(v, "box2", |r| r.drbd = Known::Known(Default::default()))),
        ("degraded (box2 has no copy running)", |v| {
            let a = v.intent.assignments.values().find(|a| a.resource == "db").unwrap();
            let lv = Lv {
                name: "db.0".to_owned(),
                id: a.id.clone(),
                device_nr: 0,
                life: a.legs["box2"].life,
                size: a.size,
                fresh: false,
                zeroed: false,
                tail: Default::default(),
                unwritten: Default::default(),
                headroom: Default::default(),
                active: true,
            };
            change_report(v, "box2", |r| {
                r.drbd = Known::Known(Default::default());
                let Known::Known(vgs) = &mut r.vgs else { panic!("they are known") };
                vgs.values_mut().for_each(|vg| vg.lvs.push(lv.clone()));
            });
        }),
        ("degraded (box2 cannot read the state of its replicas: no drbdsetup)", |v| {
            change_report(v, "box2", |r| r.drbd = Known::Unknown("no drbdsetup".to_owned()));
        }),
        ("degraded (the copy on box2 is Failed)", |v| {
            change_resource(v, "box2", "db", |r| disk(r, DiskState::Failed));
        }),
        ("degraded (the copy on box2 is Other)", |v| {
            change_resource(v, "box2", "db", |r| disk(r, DiskState::Other));
        }),
        ("degraded (box1 is not connected to box2: Connecting)", |v| {
            change_resource(v, "box1", "db", |r| link(r, 1, ConnectionState::Connecting));
        }),
        ("degraded (box2 has no quorum)", |v| change_resource(v, "box2", "db", |r| quorum(r, false))),
        ("stopped (no quorum)", |v| {
            for name in ["box1", "box2", "box3"] {
                change_resource(v, name, "db", |r| quorum(r, false));
            }
        }),
        ("stopped (no UpToDate copy is reachable: box1 is away; box2 is away)", |v| {
            for name in ["box1", "box2", "box3"] {
                away(v, name);
            }
        }),
        // box1 and box2 run on, only their daemons are away: box3 is still linked to UpToDate copies.
        ("degraded (box1 is away; box2 is away)", |v| {
            away(v, "box1");
            away(v, "box2");
        }),
        ("degraded (box1 cannot read the state of its replicas: not checked yet; box2 is away)", |v| {
            change_report(v, "box1", |r| r.drbd = Known::default());
            away(v, "box2");
            away(v, "box3");
        }),
        ("stopped (no majority: I/O is frozen on box1)", |v| {
            change_resource(v, "box1", "db", |r| r.suspended = "fencing".to_owned());
            away(v, "box2");
            away(v, "box3");
        }),
        ("stopped (no quorum: I/O is frozen on box1)", |v| {
            change_resource(v, "box1", "db", |r| {
                (r.role, r.suspended) = (Role::Primary, "quorum".to_owned());
            });
            away(v, "box2");
            away(v, "box3");
        }),
        ("stopped (I/O is frozen on box1: user)", |v| {
            change_resource(v, "box1", "db", |r| r.suspended = "user".to_owned());
            away(v, "box2");
            away(v, "box3");
        }),
        // The other copy could be used, but who uses the volume now cannot go on.
        ("stopped (no majority: I/O is frozen on box1)", |v| {
            change_resource(v, "box1", "db", |r| {
                (r.role, r.suspended) = (Role::Primary, "user,fencing".to_owned());
            });
        }),
        // A Secondary's I/O is nobody's.
        ("ready", |v| {
            change_resource(v, "box1", "db", |r| {
                (r.role, r.suspended) = (Role::Secondary, "fencing".to_owned());
            });
            change_resource(v, "box2", "db", |r| r.role = Role::Primary);
        }),
        ("moving (waits for its turn)", |v| {
            change_intent(v, |i| i.members.get_mut("box2").unwrap().duty = Duty::Drain);
        }),
        ("growing", |v| change_intent(v, |i| assigned(i).size = Size(2 * G))),
        ("failed: box1: lvextend: no room", |v| {
            change_intent(v, |i| assigned(i).size = Size(2 * G));
            trouble(v, "box1", "lvextend: no room");
        }),
        ("syncing 43%", |v| world::syncing(v, "db", "box1", "box2", Some(4310))),
        ("syncing 25%", |v| world::syncing(v, "db", "box1", "box2", None)),
        ("syncing 99%", |v| world::syncing(v, "db", "box1", "box2", Some(10_000))),
        // Its daemon is away, but the source tells.
        ("degraded (box2 is away)", |v| {
            world::syncing(v, "db", "box1", "box2", Some(4310));
            away(v, "box2");
        }),
    ];
    for (wanted, change) in cases {
        let mut view = well();
        change(&mut view);
        assert_eq!(&state(&view), wanted);
    }
}

/// The first word stays a word: scripts read it.
#[test]
fn who_is_not_ready_says_what_is_waited_for() {
    let mut view = well();
    let line = |view: &View| state_line(view, &view.intent.volumes["db"]);
    let waits = |view: &mut View, name: &str, on: Option<&str>, text: &str| {
        let on = on.map(|on| BoxName::new(on).unwrap());
        let why = Waits { on, text: text.to_owned() };
        change_report(view, name, |r| drop(r.waits.insert("db".to_owned(), why)));
    };
    waits(&mut view, "box1", Some("box2"), "box2: it creates the first copy");
    assert_eq!(line(&view), "ready");
    born(&mut view, false);
    assert_eq!(line(&view), "creating (box1 waits for box2: it creates the first copy)");
    waits(&mut view, "box2", None, "68M of free space in pool main");
    assert_eq!(line(&view), "creating (box2 waits for 68M of free space in pool main)");
    born(&mut view, true);
    away(&mut view, "box1");
    assert_eq!(line(&view), "degraded (box1 is away; box2 waits for 68M of free space in pool main)");
    away(&mut view, "box2");
    assert_eq!(line(&view), state(&view), "who is away may not wait any more");
}

fn assigned(intent: &mut holdfast_model::intent::Intent) -> &mut holdfast_model::intent::Assignment {
    intent.assignments.get_mut(&world::id(1)).unwrap()
}

fn trouble(view: &mut View, name: &str, text: &str) {
    trouble_of(view, name, TroubleKind::Failed, text);
}

fn trouble_of(view: &mut View, name: &str, kind: TroubleKind, text: &str) {
    change_report(view, name, |r| r.set_trouble("volumes/db", kind, text.to_owned()));
}

/// Both copies of `db` are on disks that are there, and nothing of it is in the kernel.
fn inactive(active: bool) -> View {
    let mut view = well();
    let a = view.intent.assignments[&world::id(1)].clone();
    for name in ["box1", "box2"] {
        let lv = Lv {
            name: "db.0".to_owned(),
            id: a.id.clone(),
            device_nr: 0,
            life: a.legs[name].life,
            size: a.size,
            fresh: false,
            zeroed: false,
            tail: Default::default(),
            unwritten: Default::default(),
            headroom: Default::default(),
            active,
        };
        change_report(&mut view, name, |r| {
            r.drbd = Known::Known(Default::default());
            let Known::Known(vgs) = &mut r.vgs else { panic!("they are known") };
            vgs.values_mut().for_each(|vg| vg.lvs.push(lv.clone()));
        });
    }
    change_report(&mut view, "box3", |r| r.drbd = Known::Known(Default::default()));
    view
}

#[test]
fn a_copy_that_only_sleeps_is_named_and_nobody_is_told_to_give_it_up() {
    let line = |view: &View| {
        let lines = health(view);
        let stopped = lines.iter().find(|line| line.starts_with("volumes/db: stopped: ")).cloned();
        stopped.unwrap_or_else(|| panic!("{lines:#?}"))
    };
    let mut view = inactive(false);
    let said = line(&view);
    assert!(said.contains("its LV on box1 is not active: `lvchange -ay holdfast-main/db.0` there"), "{said}");
    assert!(!said.contains("only BOX") && !said.contains("rmdir"), "{said}");
    change_report(&mut view, "box2", |r| r.drbd_version = None);
    assert!(line(&view).contains("the DRBD module is not loaded on box2: run `modprobe drbd` there"));
    assert!(line(&inactive(true)).contains("box1 has the copy on disk but has not brought it up yet"));
    // Without a disk on any box, `only BOX` would be refused.
    for name in ["box1", "box2"] {
        change_report(&mut view, name, |r| {
            let Known::Known(vgs) = &mut r.vgs else { panic!("they are known") };
            vgs.values_mut().for_each(|vg| vg.partial = ["db.0".to_owned()].into());
        });
    }
    let said = line(&view);
    assert!(
        said.contains("box1 is missing the disk with its copy")
            && said.contains("no reachable box has a copy to recover from"),
        "{said}"
    );
}

#[test]
fn with_8_4_the_only_peer_is_the_other_leg() {
    let mut view = world::world_84();
    assert_eq!(state(&view), "ready");
    assert_eq!(volume_state(&view, &view.intent.volumes["placed"]).to_string(), "syncing 25%");
    change_resource(&mut view, "box1", "db", |r| {
        let peer = r.peers.values_mut().next().unwrap();
        peer.connection = ConnectionState::StandAlone;
        peer.name = None;
    });
    assert_eq!(state(&view), "degraded (box1 is not connected to box2: StandAlone)");
}

#[test]
fn a_split_brain_is_told_from_a_cut() {
    let eight = || {
        let mut view = world::world_84();
        // What 8.4 shows of a link that is down: it tries, or is gone from the events.
        change_resource(&mut view, "box1", "db", |r| link(r, 0, ConnectionState::Connecting));
        change_resource(&mut view, "box2", "db", |r| link(r, 0, ConnectionState::Connecting));
        view
    };
    let primary = |view: &mut View, name| change_resource(view, name, "db", |r| r.role = Role::Primary);
    let says = |view: &View| {
        health(view).iter().any(|line| line.contains("volumes/db: split brain: box1 and box2 "))
    };
    assert!(!says(&eight()), "cut, and used on box2 only: {:#?}", health(&eight()));
    let mut alone = eight();
    change_resource(&mut alone, "box1", "db", |r| r.peers.clear());
    assert!(!says(&alone), "a link that was taken down by hand, or is just being made");
    let mut both = eight();
    primary(&mut both, "box1");
    assert!(says(&both), "Primary on both, and they hear each other");
    for (name, tries) in [("box1", true), ("box1", false), ("box2", true), ("box2", false)] {
        let mut found = eight();
        change_resource(&mut found, name, "db", |r| {
            r.split.insert(0);
            if !tries {
                r.peers.clear();
            }
        });
        assert!(says(&found), "{name} {tries}: {:#?}", health(&found));
    }
    let mut cut = well();
    for (name, other) in [("box1", 1), ("box2", 0)] {
        change_resource(&mut cut, name, "db", |r| {
            r.role = Role::Primary;
            link(r, other, ConnectionState::Connecting);
        });
    }
    assert!(says(&cut));
    change_resource(&mut cut, "box1", "db", |r| quorum(r, false));
    assert!(!says(&cut), "box1 cannot write");
}

#[test]
fn connected_is_not_ready_before_it_is_known_what_to_sync() {
    for agreeing in [ReplicationState::Off, ReplicationState::WFBitMapS, ReplicationState::WFBitMapT] {
        let mut view = well();
        change_resource(&mut view, "box1", "db", |r| {
            r.peers.values_mut().flat_map(|p| p.devices.values_mut()).for_each(|d| d.replication = agreeing);
        });
        assert_ne!(state(&view), "ready", "{agreeing}");
    }
}

#[test]
fn health_is_ok_while_all_is_well_also_while_a_copy_syncs() {
    let mut view = well();
    assert_eq!(health(&view), Vec::<String>::new());
    world::syncing(&mut view, "db", "box1", "box2", Some(10));
    assert_eq!(health(&view), Vec::<String>::new());
    world::add(&mut view, world::volume("new", 7, None));
    assert_eq!(health(&view), Vec::<String>::new());
}

/// Without a third, nobody takes over.
fn two_hold_the_store(view: &mut View) {
    change_intent(view, |intent| {
        let meta = intent.assignments.values_mut().find(|a| a.is_meta()).unwrap();
        meta.legs.retain(|name, _| name.as_str() != "box3");
    });
}

/// The other boxes have a disk in the pool, and no copy of the cluster's state.
fn state_on_box1_only(view: &mut View) {
    change_intent(view, |i| {
        let meta = i.assignments.get_mut(&holdfast_model::values::names::VolumeId::meta()).unwrap();
        meta.legs.retain(|name, _| name.as_str() == "box1");
    });
    for name in ["box2", "box3"] {
        change_report(view, name, |r| {
            let Known::Known(vgs) = &mut r.vgs else { panic!("unknown") };
            vgs.values_mut().for_each(|vg| vg.pvs = [("/dev/vdb".to_owned(), vg.free)].into());
        });
    }
}

#[test]
fn each_problem_is_one_line_that_says_what_to_do() {
    let cases: &[(&str, Change)] = &[
        ("no leader: box1 was the last", |v| v.leader = None),
        ("no leader: box1 (this box) has not opened", |v| {
            v.leader = None;
            two_hold_the_store(v);
        }),
        ("no leader: box1 holds the cluster store and is unreachable", |v| {
            v.leader = None;
            two_hold_the_store(v);
            v.me = Some(world::on("box2"));
            away(v, "box1");
        }),
        ("no leader: box1 is the previous or designated leader, but has not", |v| {
            v.leader = None;
            two_hold_the_store(v);
            v.me = Some(world::on("box2"));
        }),
        ("box2: away; check that it has power", |v| away(v, "box2")),
        ("box3: the DRBD module is not loaded: try `modprobe drbd`", |v| {
            change_report(v, "box3", |r| r.drbd_version = None);
        }),
        ("two generations of DRBD: 8.4 on box3, 9 on box1 box2", |v| {
            change_report(v, "box3", |r| r.drbd_version = Some(EIGHT));
        }),
        ("box1: its volume groups cannot be read: vgs: timed out", |v| {
            change_report(v, "box1", |r| r.vgs = Known::Unknown("vgs: timed out".to_owned()));
        }),
        ("box1: its disks cannot be read", |v| change_report(v, "box1", |r| r.disks = Known::default())),
        ("box1: its DRBD resources cannot be read", |v| {
            change_report(v, "box1", |r| r.drbd = Known::default());
        }),
        ("box2: pool main misses 1 of its disks", |v| {
            change_report(v, "box2", |r| {
                let Known::Known(vgs) = &mut r.vgs else { panic!("unknown") };
                vgs.values_mut().for_each(|vg| vg.missing_pvs = 1);
            });
        }),
        ("volumes/db: degraded: box2 has no quorum; it is usable", |v| {
            change_resource(v, "box2", "db", |r| quorum(r, false));
        }),
        ("volumes/db: stopped: no quorum", |v| {
            for name in ["box1", "box2", "box3"] {
                change_resource(v, name, "db", |r| quorum(r, false));
            }
        }),
        ("box1: volumes/db: lvextend: no room", |v| trouble(v, "box1", "lvextend: no room")),
        (
            "the cluster's own state has 1 of 3 copies; more are being created automatically, one at a time, on box2 box3;",
            state_on_box1_only,
        ),
        (
            "the cluster's own state has 1 of 3 copies; more are being created automatically, one at a time, on box2;",
            |v| {
                state_on_box1_only(v);
                change_report(v, "box3", |r| {
                    let Known::Known(disks) = &mut r.disks else { panic!("unknown") };
                    disks
                        .values_mut()
                        .for_each(|disk| disk.ails = Some("it returned repeated I/O errors".to_owned()));
                });
            },
        ),
        ("volumes/db: split brain: box1 and box2 each have writes", |v| {
            change_resource(v, "box1", "db", |r| link(r, 1, ConnectionState::StandAlone));
            change_resource(v, "box2", "db", |r| link(r, 0, ConnectionState::StandAlone));
        }),
        ("this box cannot do that", |v| v.notes.push("this box cannot do that: try another".to_owned())),
        ("this box belongs to no cluster", |v| change_intent(v, |i| i.cluster = None)),
    ];
    for (wanted, change) in cases {
        let mut view = well();
        change(&mut view);
        let lines = health(&view);
        assert!(lines.iter().any(|line| line.starts_with(wanted)), "{wanted}: {lines:#?}");
        assert!(lines.iter().all(|line| !line.contains('\n')), "{lines:#?}");
    }
}

#[test]
fn what_is_up_on_this_box_is_told_apart_from_what_is_not() {
    let view = well();
    assert_eq!((down_here(&view), open_here(&view)), (vec![], vec!["db".to_owned()]));
    for coming in [DiskState::Diskless, DiskState::Attaching, DiskState::Negotiating] {
        let mut view = well();
        change_resource(&mut view, "box1", "db", |r| disk(r, coming));
        assert_eq!(down_here(&view), [format!("db: {coming}")]);
    }
    let mut view = well();
    ["box2", "box3"].iter().for_each(|name| away(&mut view, name));
    change_resource(&mut view, "box1", "db", |r| quorum(r, false));
    assert_eq!(down_here(&view), Vec::<String>::new(), "others are not waited for");
    assert_eq!(open_here(&view), Vec::<String>::new(), "but it cannot be opened");
    assert_eq!((awaited_here(&well()), awaited_here(&view)), (vec![], vec!["db".to_owned()]));
    let mut view = well();
    change_report(&mut view, "box1", |r| r.drbd = Known::Unknown("not checked yet".to_owned()));
    assert!(down_here(&view).iter().any(|line| line == "db: cannot be read: not checked yet"));
    let mut view = well();
    view.me = Some(world::on("box3"));
    assert_eq!(open_here(&view), ["db"], "a box without a copy can, with DRBD 9");
    born(&mut view, false);
    assert_eq!(down_here(&view), Vec::<String>::new(), "what is being made is no matter of booting");
}

#[test]
fn with_8_4_a_volume_is_open_to_its_primary() {
    let mut view = world::empty(EIGHT);
    world::add(&mut view, world::volume("db", 1, Some(G)));
    world::assign(&mut view, world::assignment("db", 1, G, &["box1", "box2"]), EIGHT);
    assert_eq!(open_here(&view), Vec::<String>::new());
    assert_eq!(awaited_here(&view), Vec::<String>::new(), "guests do not wait for a Secondary");
    std::sync::Arc::make_mut(&mut view.intent)
        .volumes
        .values_mut()
        .for_each(|volume| volume.primary = Some(world::on("box1")));
    assert_eq!(awaited_here(&view), ["db"]);
    change_resource(&mut view, "box1", "db", |r| r.role = Role::Primary);
    assert_eq!(awaited_here(&view), Vec::<String>::new());
    let used_by = |view: &View| holdfast_tree::read(view, "volumes/db/used-by").unwrap();
    view.promoting.insert("db".to_owned());
    assert_eq!((open_here(&view), used_by(&view)), (vec![], b"-\n".to_vec()), "it may be read-only still");
    view.promoting.clear();
    assert_eq!((open_here(&view), used_by(&view)), (vec!["db".to_owned()], b"box1\n".to_vec()));
}

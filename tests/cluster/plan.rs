//! Properties of the plan that must hold at every instant, which a transcript (tests/scripts.rs) cannot show.

use holdfast_model::drbd::{DiskState, ReplicationState, Resource, Role, numbers::META_NAME};
use holdfast_sim::{Command, Session};

/// A box is emptied, looked at all the time.
#[test]
fn two_volumes_at_a_time_sync_on_a_box() {
    let syncs = |resource: &Resource| {
        let mut devices = resource.peers.values().flat_map(|peer| peer.devices.values());
        // From which of two copies is DRBD's choice: the other one waits.
        devices.any(|d| d.replication.has_progress())
    };
    for major in [8, 9] {
        let mut session = Session::new();
        let tell = |session: &mut Session, line: &str| {
            assert_eq!(session.command(&Command::parse(line).unwrap()), Vec::<String>::new(), "{line}");
        };
        // With this seed, box4 has no copy of the cluster store. If it has one, a third sync runs for seconds.
        tell(&mut session, &format!("cluster 4 {major} 16G 5"));
        for volume in 0..8 {
            tell(&mut session, &format!("mkdir volumes/v{volume}"));
            tell(&mut session, &format!("write volumes/v{volume}/spec size=600M place=box2,box4"));
        }
        tell(&mut session, "quiet");
        (0..8).for_each(|volume| tell(&mut session, &format!("write volumes/v{volume}/place auto")));
        tell(&mut session, "write nodes/box4/duty drain");
        // For a moment there may be one more: see core/leader/sync_turns.rs.
        let mut counts = [0; 4];
        for _ in 0..1_000 {
            session.world.run(50);
            for at in 0..session.world.boxes.len() {
                let all = session.world.kernels.look_all(at);
                counts[all.iter().filter(|(name, r)| *name != META_NAME && syncs(r)).count()] += 1;
            }
        }
        assert!(counts[2] > 100 && counts[3] < 100, "DRBD {major}: {counts:?}");
        let state = session.command(&Command::parse("cat nodes/box4/state").unwrap());
        assert_eq!(state, ["drained"], "DRBD {major}");
    }
}

/// A box was away while all of six volumes was written anew.
#[test]
fn large_resyncs_take_turns_and_none_waits_for_ever() {
    for major in [8, 9] {
        let mut session = Session::new();
        let tell = |session: &mut Session, line: &str| {
            assert_eq!(session.command(&Command::parse(line).unwrap()), Vec::<String>::new(), "{line}");
        };
        tell(&mut session, &format!("cluster 3 {major} 16G"));
        for volume in 0..6 {
            tell(&mut session, &format!("mkdir volumes/v{volume}"));
            tell(&mut session, &format!("write volumes/v{volume}/spec size=2400M place=box2,box3"));
        }
        tell(&mut session, "quiet");
        for volume in 0..6 {
            if major == 8 {
                tell(&mut session, &format!("write volumes/v{volume}/on/box2/role primary"));
            }
        }
        tell(&mut session, "run 5s");
        (0..6).for_each(|volume| tell(&mut session, &format!("use v{volume} box2")));
        tell(&mut session, "power-off box3");
        tell(&mut session, "run 20s");
        for volume in 0..6 {
            let name = format!("v{volume}");
            for _ in 0..600_000 {
                session.world.kernels.write(1, &name).unwrap();
            }
        }
        tell(&mut session, "power-on box3");
        let mut counts = [0; 7];
        for _ in 0..2_000 {
            session.world.run(50);
            let all = session.world.kernels.look_all(2);
            let counters = session.world.kernels.counters(2);
            // The next one starts when less than 256 MiB are left.
            let syncs = |r: &Resource| {
                let counted = counters[&r.devices[&0].minor].out_of_sync_kib;
                let mut devices = r.peers.values().flat_map(|peer| peer.devices.values());
                devices.any(|d| {
                    d.replication == ReplicationState::SyncTarget
                        && counted.unwrap_or(d.out_of_sync_kib) >= 256 << 10
                })
            };
            counts[all.values().filter(|r| syncs(r)).count()] += 1;
        }
        let all = session.world.kernels.look_all(2);
        assert!(all.values().all(|r| r.devices[&0].disk == DiskState::UpToDate), "DRBD {major}: {counts:?}");
        // For a moment all of them: until the box has seen what DRBD began.
        assert!(counts[2] > 100 && counts[3..].iter().sum::<i32>() < 60, "DRBD {major}: {counts:?}");
    }
}

/// DRBD refuses another `verify-alg` while copies are compared, which takes hours where they are large.
#[test]
fn what_copies_are_compared_with_changes_after_the_comparison_and_all_else_at_once() {
    for major in [8, 9] {
        let mut session = Session::new();
        let ask = |session: &mut Session, line: &str| session.command(&Command::parse(line).unwrap());
        ask(&mut session, &format!("cluster 3 {major} 16G"));
        ask(&mut session, "mkdir volumes/db");
        ask(&mut session, "write volumes/db/spec size=4G place=box1,box2");
        ask(&mut session, "quiet");
        ask(&mut session, "write volumes/db/check verify");
        let has = |session: &Session, line: &str| {
            [0, 1].map(|at: usize| session.world.boxes[at].conf["db"].contains(&format!(" {line};")))
        };
        let mut looks = 0;
        while has(&session, "verify-alg sha256") != [true; 2] {
            session.world.run(100);
            assert!(session.world.now_ms < 600_000, "DRBD {major}: it never changes");
            let compares = |r: Resource| r.peers.values().any(|p| p.devices[&0].replication.is_comparing());
            if session.world.kernels.look(0, "db").is_some_and(compares) {
                if looks == 0 {
                    let options = "verify-alg=sha256 c-max-rate=200M";
                    assert!(ask(&mut session, &format!("write volumes/db/options {options}")).is_empty());
                    assert_eq!(
                        ask(&mut session, "cat volumes/db/options"),
                        ["c-max-rate=200M verify-alg=sha256"]
                    );
                }
                looks += 1;
                assert_eq!(ask(&mut session, "cat volumes/db/state"), ["ready"], "DRBD {major}");
                assert_eq!(has(&session, "verify-alg crc32c"), [true; 2], "DRBD {major}");
                let others = has(&session, "c-max-rate 200M");
                assert!(looks < 20 || others == [true; 2], "DRBD {major}: the others wait, too");
            }
        }
        assert!(looks > 20, "DRBD {major}: {looks}");
        ask(&mut session, "quiet");
        assert_eq!(ask(&mut session, "cat health"), ["ok"]);
    }
}

/// To make the first copy, and on 8.4 to have a size taken over, a daemon makes it Primary for a moment.
/// Looked at all the time.
#[test]
fn a_volume_is_there_when_it_can_be_opened_and_used_by_who_uses_it() {
    for major in [8, 9] {
        let mut session = Session::new();
        let ask = |session: &mut Session, line: &str| session.command(&Command::parse(line).unwrap());
        assert_eq!(ask(&mut session, &format!("cluster 1 {major}")), Vec::<String>::new());
        let mut shown = 0;
        for volume in 0..4 {
            ask(&mut session, &format!("mkdir volumes/v{volume}"));
            ask(&mut session, &format!("write volumes/v{volume}/spec size=64M replicas=1"));
            let is_asked = major == 8 && volume % 2 == 1;
            if is_asked {
                ask(&mut session, &format!("ask box1 write volumes/v{volume}/on/box1/role primary"));
            }
            let mut is_there = false;
            for ms in 0..5_000 {
                session.world.run(1);
                let used_by = ask(&mut session, &format!("cat volumes/v{volume}/used-by"));
                let used = session.world.kernels.used(0, &format!("v{volume}"));
                let is_primary = used.is_some_and(|used| used.role == Role::Primary);
                assert!(
                    used_by == ["-"] || is_asked && is_primary,
                    "DRBD {major}: {used_by:?} after {ms} ms"
                );
                shown += usize::from(used_by == ["box1"]);
                if !is_there && ask(&mut session, &format!("cat volumes/v{volume}/state")) == ["ready"] {
                    is_there = true;
                    let told = session.world.kernels.look(0, &format!("v{volume}"));
                    assert!(told.is_some_and(|r| r.devices[&0].disk == DiskState::UpToDate), "DRBD {major}");
                    ask(&mut session, &format!("write volumes/v{volume}/size 128M"));
                }
            }
            assert!(is_there, "DRBD {major}");
        }
        assert_eq!(shown > 0, major == 8, "who uses it is shown");
    }
}

/// What `holdfast wait` goes by, looked at all the time. On DRBD 9 box1 has the device without a copy.
#[test]
fn nothing_is_pending_only_when_every_device_has_grown() {
    for major in [8, 9] {
        let mut session = Session::new();
        let ask = |session: &mut Session, line: &str| session.command(&Command::parse(line).unwrap());
        ask(&mut session, &format!("cluster 3 {major}"));
        ask(&mut session, "mkdir volumes/db");
        ask(&mut session, "write volumes/db/spec size=64M place=box2,box3");
        ask(&mut session, "quiet");
        ask(&mut session, "write volumes/db/size 128M");
        assert_eq!(ask(&mut session, "cat volumes/db/pending"), ["size"]);
        while ask(&mut session, "cat volumes/db/pending") != ["-"] {
            session.world.run(10);
            assert!(session.world.now_ms < 60_000, "DRBD {major}: it stays pending");
        }
        let devices = (0..3).filter_map(|at| session.world.kernels.counters(at).remove(&1000));
        let grown = devices.filter(|device| device.size_kib >= 128 << 10).count();
        assert_eq!(grown, if major == 9 { 3 } else { 2 });
    }
}

/// Monitoring goes by the first line of `health`. Looked at all the time, on every box.
#[test]
fn health_says_no_more_of_a_copy_that_joins_than_that_it_is_awaited() {
    for (major, replicas, change) in [
        (8, 1, "replicas=2 place=box1,box4"),
        (9, 2, "replicas=3 place=box1,box2,box3"),
        (9, 2, "replicas=3 place=box1,box2,box4"),
        (9, 2, "replicas=4"),
        (9, 2, "place=box1,box3"),
        (9, 2, "place=box1,box4"),
    ] {
        let mut session = Session::new();
        let mut ask = |line: &str| session.command(&Command::parse(line).unwrap());
        ask(&format!("cluster 4 {major}"));
        ask("mkdir volumes/db");
        ask(&format!("write volumes/db/spec size=64M place={}", ["box1", "box2"][..replicas].join(",")));
        ask("quiet");
        ask("write volumes/db/place auto");
        assert_eq!(ask(&format!("write volumes/db/spec {change}")), Vec::<String>::new());
        for ms in (0..8_000).step_by(5) {
            for on in 1..=4 {
                let health = ask(&format!("on box{on} cat health"));
                let is_more = change.contains("replicas=");
                let is_awaited = |line: &String| {
                    is_more
                        && (line.contains("copies can be used until")
                            || line.contains("only one usable copy of 2"))
                        || line.contains("has no third quorum vote yet")
                };
                assert!(
                    health[0] == "ok" || health.iter().all(is_awaited),
                    "DRBD {major}, {change}: {ms} ms: {health:?}"
                );
            }
            ask("run 5ms");
        }
        assert_eq!(ask("cat volumes/db/state"), ["ready"]);
        assert_eq!(ask("cat volumes/db/health"), ["ok"]);
    }
}

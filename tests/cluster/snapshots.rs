//! Cases around snapshots that are too long for a plan script, or that depend on one instant.

use std::sync::Arc;

use holdfast_sim::{Command, Session};
use holdfast_tree::{self as tree};

fn see(session: &mut Session, line: &str) -> String {
    session.command(&Command::parse(line).unwrap()).join("\n")
}

fn must(session: &mut Session, lines: &str) {
    lines.split(';').for_each(|line| assert_eq!(see(session, line), "", "{line}"));
}

/// One box with the volume db and its snapshot s, in a pool of this kind.
fn cluster(kind: &str) -> Session {
    let mut session = Session::new();
    must(
        &mut session,
        &format!(
            "cluster 1 9; mkdir pools/fast; write pools/fast/kind {kind}; write pools/main/claim none; \
         write pools/fast/claim blank; plug box1 sdc 4G; quiet; mkdir volumes/db; \
         write volumes/db/spec size=4M replicas=1 pool=fast; wait box1 db; mkdir volumes/db/snapshots/s; wait box1 db@s"
        ),
    );
    session
}

#[test]
fn with_256_snapshots_the_schedule_is_reported_and_a_rollback_has_a_way() {
    let session = &mut cluster("thin");
    (1..256).for_each(|n| must(session, &format!("mkdir volumes/db/snapshots/s{n}; wait box1 db@s{n}")));
    must(session, "write groups/default/snapshot-every 1m; run 90s");
    assert!(
        see(session, "cat health")
            .contains("db: it misses its snapshot schedule: it has the maximum of 256 snapshots")
    );
    let refusal = see(session, "write volumes/db/from s");
    assert!(refusal.contains("cannot go back") && refusal.contains("echo s undo=no >"), "{refusal}");
    must(session, "write volumes/db/from s undo=no; wait box1 db; rmdir volumes/db/snapshots/s1; run 20s");
    assert_eq!(see(session, "cat volumes/db/health"), "ok");
}

#[test]
fn a_snapshot_takes_its_turn_behind_that_of_the_schedule() {
    let session = &mut cluster("thin");
    must(session, "write groups/default/snapshot-every 1h");
    while !see(session, "ls volumes/db/snapshots").contains("auto-") {
        assert!(session.world.step(600_000));
    }
    must(session, "mkdir volumes/db/snapshots/night");
    assert_eq!(session.world.view(0).unwrap().intent.taking().count(), 2);
    must(session, "wait box1 db@night");
    assert_eq!(session.world.check.snapshots, 3);
}

#[test]
fn a_thick_snapshot_is_named_after_a_day() {
    let mut view = cluster("thick").world.view(0).unwrap();
    let taken_s = view.intent.snapshots.values().next().unwrap().at_s;
    for (hours, is_named) in [(23, false), (24, true)] {
        let report = Arc::make_mut(view.reports.values_mut().next().unwrap());
        Arc::make_mut(report.setup.as_mut().unwrap()).at_s = taken_s + hours * 3_600;
        let health = String::from_utf8(tree::read(&view, "health").unwrap()).unwrap();
        assert_eq!(health.contains("rmdir volumes/db/snapshots/s"), is_named, "{health}");
    }
}

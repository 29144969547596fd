//! Requests that reach the leader before a restarted daemon has read its pools.

use holdfast_sim::{Command, Session};

fn ask(session: &mut Session, line: &str) -> String {
    session.command(&Command::parse(line).unwrap()).join("\n")
}

/// The answer to a new volume, a second after the start of a daemon that needs `scan_ms` to read its pools.
fn create(size: &str, scan_ms: u64) -> String {
    let mut session = Session::new();
    assert_eq!(ask(&mut session, "cluster 2 9 4G"), "");
    session.world.boxes[1].stale_ms = scan_ms;
    for line in ["mkdir volumes/db", "crash box2", "run 5s", "start box2", "run 1s"] {
        assert_eq!(ask(&mut session, line), "", "{line}");
    }
    ask(&mut session, &format!("write volumes/db/spec size={size} replicas=2"))
}

#[test]
fn a_volume_that_fits_is_accepted() {
    assert_eq!(create("1G", 4_000), "");
}

#[test]
fn a_volume_that_does_not_fit_is_refused_for_its_size() {
    let refusal = create("1T", 4_000);
    assert!(refusal.contains("cannot be placed") && !refusal.contains("could not be read"), "{refusal}");
}

#[test]
fn a_scan_that_hangs_is_named_before_the_request_times_out() {
    let refusal = create("1G", 60_000);
    assert!(refusal.contains("box2's volume groups could not be read"), "{refusal}");
}

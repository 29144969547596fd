//! The rules that protect a service's clients, each broken on purpose.

use holdfast_model::mutant;

use super::{Operator, is_found};
use crate::{Command, Session};

fn run(session: &mut Session, lines: &[&str]) {
    for line in lines {
        assert_eq!(Command::parse(line).map(|command| session.command(&command)), Ok(Vec::new()), "{line}");
    }
}

fn served_on_box2(boxes: u8, seed: u64) -> Session {
    let mut session = Session::new();
    run(&mut session, &[&format!("cluster {boxes} 9 4G {seed}"), "mkdir volumes/db"]);
    run(
        &mut session,
        &[
            &format!("write volumes/db/spec size=64M place=box2,box{}", if boxes > 2 { 3 } else { 1 }),
            "quiet",
        ],
    );
    run(&mut session, &["write volumes/db/serve mount=/srv/db", "write volumes/db/serve-on box2", "quiet"]);
    session
}

/// box2 drops box3, writes with the tie-breaker, and dies. box3 keeps its quorum, since it never notices its own cut from
/// the tie-breaker, box4. With an odd seed, that box's daemon cannot report. Returns the broken invariant.
fn short_partition(seed: u64) -> Option<u8> {
    let mut session = served_on_box2(4, seed);
    run(
        &mut session,
        &[
            "cut box3 box2",
            "run 1700ms",
            "cut box3 box4",
            "run 700ms",
            "put db box2",
            "power-off box2",
            "mend",
        ],
    );
    if seed % 2 == 1 {
        run(&mut session, &["crash box4"]);
    }
    run(&mut session, &["run 20s", "power-on box2", "start box4", "run 20s"]);
    session.world.check.broken.map(|broken| broken.invariant)
}

#[test]
fn a_failover_before_the_majority_has_reported_loses_writes() {
    assert_eq!((0..6).find_map(short_partition), None);
    mutant::set("fail over at once");
    assert_eq!((0..6).find_map(short_partition), Some(17));
}

#[test]
fn a_failover_without_a_third_vote_serves_twice() {
    let partition = || {
        let mut session = served_on_box2(2, 1);
        run(&mut session, &["write fencing external", "quiet", "cut box1 box2", "run 60s"]);
        session.world.check.broken.map(|broken| broken.invariant)
    };
    assert_eq!(partition(), None);
    mutant::set("fail over at once");
    assert_eq!(partition(), Some(16));
}

#[test]
fn a_frozen_primary_that_is_released_under_its_service_gives_clients_errors() {
    is_found("fail I/O under a service", &[17], Operator::Serving);
}

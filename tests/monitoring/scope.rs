//! A monitor that skips unaffected volumes logs the same as one that examines them all.

use std::{fs, path::Path};

use holdfast_core::{monitor::Monitor, world::view::View};
use holdfast_sim::{Command, Session};

/// Runs a plan script's commands with pauses between them, and returns how many events box1 logged.
fn compare(script: &Path) -> usize {
    let (mut session, [mut skipping, mut thorough]) = (Session::new(), <[Monitor; 2]>::default());
    let (text, mut round) = (fs::read_to_string(script).unwrap(), 0);
    for line in text.lines().filter_map(|line| line.strip_prefix("> ")) {
        session.command(&Command::parse(line).unwrap());
        for _ in 0..8 {
            session.world.run(250);
            let Some(view) = session.world.view(0) else { break };
            round += 1;
            // The clock is fast, so that short problems are logged, too. The counter defeats the skipping.
            skipping.observe(&view, round * 10_000, 0);
            thorough.observe(&View { disk_errors: round, ..view }, round * 10_000, 0);
            assert_eq!(skipping.activity(), thorough.activity(), "{}: {line}", script.display());
        }
    }
    skipping.activity().events.len()
}

#[test]
fn skipping_volumes_changes_no_event() {
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plan");
    let scripts =
        ["volumes", "disks", "snapshots"].into_iter().flat_map(|it| fs::read_dir(plan.join(it)).unwrap());
    assert!(scripts.map(|script| compare(&script.unwrap().path())).sum::<usize>() > 1_000);
}

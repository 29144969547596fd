//! Whole clusters under generated operators and faults (src/sim/simulate.rs says which).
//! `HOLDFAST_SEEDS=N` runs more; `make soak SEEDS=N` runs many, in parallel, in release.

use std::collections::BTreeSet;

use holdfast_sim::{script, simulate};

#[test]
fn no_invariant_breaks_under_any_of_the_seeds() {
    let seeds = std::env::var("HOLDFAST_SEEDS").map_or(300, |text| text.parse().unwrap());
    let mut done = simulate::Done::default();
    for seed in 0..seeds {
        let operator = match seed % 6 {
            0 | 3 => simulate::Operator::Hurried,
            _ if seed % 5 == 0 => simulate::Operator::Thin,
            _ if seed % 7 == 0 => simulate::Operator::Moving,
            _ if seed % 11 == 0 => simulate::Operator::Removing,
            _ if seed % 13 == 0 => simulate::Operator::Pulling,
            _ => simulate::Operator::Calm,
        };
        match simulate::run(seed, operator) {
            Ok(this) => done.add(this),
            Err(failure) => {
                let failure = simulate::shrink(failure);
                panic!("\n{}\nwrite this into a file, and: holdfast replay FILE", failure.script());
            }
        }
    }
    println!("{seeds} seeds: {done:?}");
    assert!(
        done.granted > seeds
            && done.refused > seeds
            && done.steps > 10 * seeds
            && done.snapshots > seeds / 10,
        "the runs do little: {done:?}"
    );
}

#[test]
fn requests_back_to_back_all_succeed_without_faults() {
    let mut done = simulate::Done::default();
    for seed in 0..40 {
        done.add(
            simulate::run(seed, simulate::Operator::Scripted)
                .unwrap_or_else(|failure| panic!("{}", failure.script())),
        );
    }
    assert!(done.granted > 1_000 && done.snapshots > 200, "the runs do little: {done:?}");
}

/// Each broke with only some of the delays.
#[test]
fn races_are_not_lost_with_other_delays() {
    for text in [
        include_str!("../seeds/quorum/9-stale-copy-and-an-empty-one-are-no-majority.txt"),
        include_str!("../seeds/quorum/disk-returns-as-the-newest-copy-goes.txt"),
        include_str!("../seeds/leadership/9-fork-ends-with-all-copies-outdated.txt"),
        include_str!("../seeds/quorum/two-copies-are-evicted-in-turn.txt"),
        include_str!("../seeds/volumes/9-client-drops-two-dead-copies-first.txt"),
        include_str!("../seeds/quorum/9-lost-disk-has-a-newer-generation.txt"),
        include_str!("../seeds/quorum/9-quorum-begins-while-the-copies-are-partitioned.txt"),
        include_str!("../seeds/disks/9-two-disks-fail-and-the-first-returns.txt"),
        include_str!("../plan/quorum/dead-tie-breaker-is-removed-while-the-copies-are-partitioned.txt"),
    ] {
        let commands = script::commands(text).unwrap();
        let run =
            |seed| simulate::retime(&commands, seed).unwrap_or_else(|failure| panic!("{}", failure.script()));
        let lengths: BTreeSet<_> = (0..60).map(|seed| run(seed).events).collect();
        assert!(lengths.len() > 10, "the seeds change little: {lengths:?}");
    }
}

/// Of seed 39029777. No daemon can know of the second loss in time, so the fault model does not have it.
#[test]
fn no_disk_is_wiped_while_the_box_of_the_other_copy_is_being_removed() {
    let text = "> cluster 5 8 1G 39029777
> power-off box2
> ask box5 mkdir volumes/v3
> run 4582ms
> ask box5 write volumes/v3/spec size=160M place=box3,box5
> run 3801ms
> spoil box3
> start box3
> run 100ms
> ask box1 rmdir nodes/box3
> wipe box5 sdb
";
    let commands = script::commands(text).unwrap();
    assert!(simulate::repeat(&commands).is_some(), "done all the same, it leaves no copy");
    for seed in (0..60).chain([39_029_777]) {
        simulate::retime(&commands, seed).unwrap_or_else(|failure| panic!("{}", failure.script()));
    }
}

//! Is each invariant really checked? Rules of the core are broken on purpose, one after the other; each has
//! to be found.

mod built;
mod rules;
mod services;
mod states;
mod takeover;

use std::{collections::BTreeSet, fs, io, thread};

use holdfast_model::mutant;

use super::{
    script,
    simulate::{self, Operator},
};

/// Found within so many runs, or the invariant is not being checked.
const SEEDS: u64 = 500;

/// The broken rule, and the invariants that it breaks.
const MUTANTS: [(&str, &[u8]); 13] = [
    ("grant both sides", &[4]),
    // Of a volume with one replica that is the last copy, of one with two it is one too few.
    ("drop a leg that is needed", &[1, 7]),
    ("claim what is not blank", &[2]),
    ("answer before the commit", &[3]),
    ("keep the epoch", &[4]),
    ("adjust at every start", &[5]),
    ("give away minors that leave", &[6]),
    ("call equal what was not zeroed", &[8]),
    ("grow without zeroing", &[7]),
    ("never resize", &[9]),
    ("shrink", &[9]),
    ("freeze without quorum", &[10]),
    ("leave the file behind", &[11]),
];

/// Found by an operator who takes snapshots.
const OF_SNAPSHOTS: [(&str, &[u8]); 4] = [
    ("hold until told", &[10]),
    ("suspend I/O on 8.4", &[10]),
    ("take snapshots without waiting", &[12]),
    ("go back under the old id", &[13]),
];

/// The broken rule is found by each of these invariants.
fn is_found(name: &'static str, breaks: &[u8], operator: Operator) {
    mutant::set(name);
    for invariant in breaks {
        let broken = |seed| simulate::run(seed, operator).err().filter(|f| f.broken.invariant == *invariant);
        let Some(failure) = (0..SEEDS).find_map(broken) else {
            panic!("{name}: invariant {invariant} did not break in {SEEDS} runs")
        };
        println!("{name}: invariant {invariant} in run {}: {}", failure.seed, failure.broken.text);
    }
}

#[test]
fn each_broken_rule_is_found_and_each_invariant_finds_one() {
    let found: BTreeSet<u8> =
        MUTANTS.iter().chain(&OF_SNAPSHOTS).flat_map(|(_, breaks)| *breaks).copied().collect();
    assert_eq!(found.into_iter().collect::<Vec<_>>(), (1..=13).collect::<Vec<u8>>());
    // A rule is broken on one thread only; a panic there is one here.
    thread::scope(|scope| {
        for (name, breaks) in MUTANTS {
            scope.spawn(move || is_found(name, breaks, Operator::Calm));
        }
        for (name, breaks) in OF_SNAPSHOTS {
            scope.spawn(move || is_found(name, breaks, Operator::Thin));
        }
    });
}

/// The one that leads makes two new keys while box2 is away, which then knows neither. Too rare a case for
/// runs at random.
const AWAY: &str = "> cluster 2 9
> power-off box2
> write nodes/box1/key new
> run 10s
> write nodes/box1/key new
> run 10s
> power-on box2
> run 30s
";

/// The script breaks that invariant with the broken rule, and none without.
fn is_found_by(script: &str, name: &'static str, invariant: u8) {
    let commands = script::commands(script).unwrap_or_default();
    assert_eq!(simulate::repeat(&commands), None);
    mutant::set(name);
    let broken = simulate::repeat(&commands);
    mutant::set("");
    assert!(broken.as_ref().is_some_and(|broken| broken.invariant == invariant), "{broken:?}");
}

#[test]
fn a_key_that_is_forgotten_while_another_box_needs_it_is_found() {
    is_found_by(AWAY, "forget keys that are needed", 11);
}

#[test]
fn a_stale_copy_that_boots_with_its_old_quorum_is_found() {
    let text = include_str!("../../tests/plan/quorum/copy-that-ran-alone-boots.txt");
    mutant::set("trust the quorum in the metadata");
    let seen = script::transcript(text).unwrap_or_default();
    mutant::set("");
    assert_eq!(seen + "open: ReadOnly\n", text);
}

/// A script in which DRBD 8.4 takes a group's snapshot s, while its volumes data and log are written in turn.
fn busy_group() -> String {
    let setup = "> cluster 3 8\n> mkdir pools/fast\n> write pools/fast/kind thin\n> write pools/main/claim none\n\
        > write pools/fast/claim blank\n> plug box1 sdc 4G\n> plug box2 sdc 4G\n> quiet\n";
    let volume = |(name, on)| {
        format!(
            "> mkdir volumes/{name}\n> write volumes/{name}/spec size=4M pool=fast\n> quiet\n\
             > write volumes/{name}/on/{on}/role primary\n> quiet\n> use {name} {on}\n"
        )
    };
    let volumes = [("data", "box1"), ("log", "box2")].map(volume).concat();
    let writes = "> put data box1\n> put log box2\n> run 20ms\n".repeat(150);
    format!("{setup}{volumes}> mkdir groups/default/snapshots/s\n{writes}> quiet\n")
}

#[test]
fn a_group_snapshot_that_reorders_writes_is_found() {
    is_found_by(&busy_group(), "let a group's writes pass", 12);
}

#[test]
fn differing_copies_that_are_declared_equal_are_found() {
    let of_one_volume = busy_group().replace("groups/default/snapshots", "volumes/data/snapshots");
    let script = format!("{of_one_volume}> mkdir volumes/copy\n> write volumes/copy/from data@s\n> quiet\n");
    is_found_by(&script, "call a differing snapshot equal", 13);
}

#[test]
fn a_snapshot_that_is_sent_onto_another_base_is_found() {
    let both = "mkdir volumes/data/snapshots/old\n> quiet\n> mkdir volumes/data/snapshots/s";
    let differing = busy_group().replace("mkdir groups/default/snapshots/s", both);
    // box3 gets the newer snapshot from box2, and the older from box1.
    let script = format!(
        "{differing}> plug box3 sdc 4G\n> write heal-after 1m\n> quiet\n> mv volumes/data/on/box2 volumes/data/on/box3\n\
         > until file box1 volumes/data/snapshots/s/on box1 box2 box3\n> power-off box2\n> run 5m\n"
    );
    is_found_by(&script, "take any snapshot for a common base", 19);
}

#[test]
fn a_moved_copy_that_passes_as_current_is_found() {
    let script = include_str!("../../tests/plan/volumes/preloaded-copy-is-outdated-84.txt");
    is_found_by(script, "move a copy without outdating it", 8);
}

/// It takes three faults in the right order, which 500 runs at random do not always have.
#[test]
fn a_vote_of_a_box_that_lost_its_store_is_found() {
    is_found_by(
        include_str!("../../tests/plan/quorum/votes-voter-loses-its-store-84.txt"),
        "grant what is not known",
        8,
    );
}

/// Every greeting and every commit is preceded by an answer that nobody waits for.
#[test]
fn a_harmless_message_changes_at_most_three_transcripts() -> io::Result<()> {
    let events = |name| {
        mutant::set(name);
        simulate::run(0, Operator::Scripted).map(|done| done.events).ok()
    };
    assert!(events("") < events("send a harmless message"), "the message is sent");
    let mut changed = Vec::new();
    for topic in fs::read_dir(holdfast_testkit::in_repo("tests/plan"))? {
        for file in fs::read_dir(topic?.path())? {
            let path = file?.path();
            let text = fs::read_to_string(&path)?;
            if script::transcript(&text) != Ok(text) {
                changed.push(path);
            }
        }
    }
    mutant::set("");
    assert!(changed.len() <= 3, "{changed:#?}");
    Ok(())
}

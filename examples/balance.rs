//! `make bench`: nine model boxes with 2,000 volumes are joined by an empty tenth. What does `holdfast balance` cost, and how
//! much does it copy?

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use holdfast_model::layout::{EVEN, POINT};
use holdfast_sim::{Command, Rng, Session};
use holdfast_tools::balance::plan::{self, Plan};
use holdfast_tree::{self as tree};

const VOLUMES: usize = 2_000;
/// So many requests are on their way at once.
const TOGETHER: usize = 100;
const TRIES: usize = 15;

fn run(session: &mut Session, line: &str) {
    let said = session.command(&Command::parse(line).expect("a command"));
    assert!(said.is_empty(), "{line}: {said:?}");
}

/// The nine are about 70% full.
fn cluster() -> Session {
    let (mut session, mut rng) = (Session::new(), Rng::new(1));
    run(&mut session, "cluster 10 9 100G");
    (session.world.verbose, session.world.check.off) = (false, true);
    run(&mut session, "write pools/main/warn never");
    run(&mut session, "write nodes/box10/duty away");
    for from in (0..VOLUMES).step_by(TOGETHER) {
        (from..from + TOGETHER).for_each(|nr| run(&mut session, &format!("ask box1 mkdir volumes/v{nr}")));
        run(&mut session, "run 1s");
        for nr in from..from + TOGETHER {
            run(&mut session, &format!("ask box1 write volumes/v{nr}/size {}M", 16 << rng.below(6)));
        }
        run(&mut session, "run 1s");
    }
    run(&mut session, "write nodes/box10/duty active");
    run(&mut session, "quiet");
    session
}

fn median(work: impl Fn()) -> Duration {
    let time = |_| {
        let began = Instant::now();
        work();
        began.elapsed()
    };
    *Vec::from_iter((0..TRIES).map(time)).select_nth_unstable(TRIES / 2).1
}

/// The fewest bytes that bring all boxes into some range of ten points, if copies could be split at will.
fn least_bytes(plan: &Plan) -> f64 {
    let outside = |distance: &dyn Fn(u64) -> u64| {
        let bytes = plan.boxes.iter().map(|(_, it, _)| it.size.bytes() as f64 * distance(it.share()) as f64);
        bytes.sum::<f64>() / (100 * POINT) as f64
    };
    let copied =
        |low: u64| outside(&|it| low.saturating_sub(it)).max(outside(&|it| it.saturating_sub(low + EVEN)));
    (0..10_000).map(|step| copied(step * POINT / 100)).fold(f64::MAX, f64::min)
}

fn main() {
    let view = cluster().world.view(0).expect("box1 runs");
    let read = || tree::read(&view, "status.json").expect("a file");
    let planned = || plan::all(&serde_json::from_slice(&read()).expect("JSON"), &BTreeSet::new()).remove(0);
    let (reading, planning, plan) = (median(|| drop(read())), median(|| drop(planned())), planned());

    let copied: u64 = plan.moves.iter().map(|it| it.bytes.bytes()).sum();
    println!("| {} volumes on 10 boxes | result | goal |\n|---|---|---|", view.intent.volumes.len());
    println!(
        "| plan, {planning:.0?} / read `status.json`, {reading:.0?} | {:.1} | 10 |",
        planning.div_duration_f64(reading)
    );
    println!(
        "| points of difference after {} moves | {:.1} | 10 |",
        plan.moves.len(),
        plan.difference() as f64 / POINT as f64
    );
    println!("| bytes copied / the least possible | {:.2} | 1.3 |", copied as f64 / least_bytes(&plan));
}

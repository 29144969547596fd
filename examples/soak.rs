//! `make soak SEEDS=N`: that many simulated clusters under faults, on all cores. It goes on after a failure
//! and ends with a table: which invariant broke, on which DRBD, how often. The first `SCRIPTS` failures of
//! each kind become short scripts for `holdfast replay`. `HURRY=yes`: the operator is in a hurry.
//! `THIN=yes`: has a thin pool, and takes snapshots. `MOVES=yes`: moves one volume all the time.
//! `EXACT=yes`: like `THIN`, and volumes take their resource names back from the trash.
//! `REMOVALS=yes`: removes boxes, which come back. `DISKS=yes`: pulls disks out while boxes are off.
//! `SERVICES=yes`: serves a volume, through one failure at a time.
//! `MIGRATIONS=yes`: migrates a guest, through one failure at a time.
//! `OUTAGES=yes`: a network outage, a power failure and a dead box.
//! `SCRIPTED=yes`: no faults; valid requests back to back, which all have to succeed.
//! `AGAIN="FILE..."`: these scripts in turn instead of generated ones, with the delays of each seed.
//! The exit code is 1 if any broke, and 2 for a setting that cannot be read.

use std::{
    collections::BTreeMap,
    process::ExitCode,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use holdfast_sim::{
    Command, script,
    simulate::{self, Done, Failure, Operator},
};

/// An invariant's number, and DRBD's.
type Kind = (u8, &'static str);

fn number(name: &str, default: u64) -> u64 {
    let Some(text) = setting(name) else { return default };
    text.parse().unwrap_or_else(|_| refuse(&format!("{name}={text:?} is no number: write digits only")))
}

fn setting(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|text| text.trim().to_lowercase()).filter(|text| !text.is_empty())
}

/// A run with other settings than were meant would pass for a mend.
fn refuse(why: &str) -> ! {
    eprintln!("{why}");
    std::process::exit(2)
}

/// The one that a switch asks for.
fn operator() -> Operator {
    let is_asked = |(name, _): &(&str, Operator)| match setting(name).as_deref() {
        Some("yes") => true,
        Some("no") | None => false,
        Some(word) => refuse(&format!("{name}={word:?} is not known: write {name}=yes")),
    };
    let all = [
        ("HURRY", Operator::Hurried),
        ("THIN", Operator::Thin),
        ("EXACT", Operator::Exact),
        ("MOVES", Operator::Moving),
        ("REMOVALS", Operator::Removing),
        ("SERVICES", Operator::Serving),
        ("MIGRATIONS", Operator::Migrating),
        ("OUTAGES", Operator::Outages),
        ("DISKS", Operator::Pulling),
        ("SCRIPTED", Operator::Scripted),
    ];
    match all.into_iter().filter(is_asked).collect::<Vec<_>>()[..] {
        [] => Operator::Calm,
        [(_, operator)] => operator,
        [(one, _), (other, _), ..] => {
            refuse(&format!("{one} and {other} do not go together: run one at a time"))
        }
    }
}

fn kind(failure: &Failure) -> Kind {
    (failure.broken.invariant, failure.drbd())
}

/// Calls `each` with all numbers below `count`, on so many threads.
fn spread(threads: u64, count: u64, each: impl Fn(u64) + Sync) {
    let next = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(at) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|at| *at < count) {
                    each(at);
                }
            });
        }
    });
}

/// The scripts that `AGAIN` names, with their paths. The error is a sentence.
fn scripts() -> Result<Vec<(String, Vec<Command>)>, String> {
    let read = |path: &str| {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
        match text.and_then(|text| script::commands(&text)) {
            Ok(commands) if !commands.is_empty() => Ok((path.to_owned(), commands)),
            Ok(_) => Err(format!("{path} has no command")),
            Err(why) => Err(format!("{path} cannot be replayed: {why}")),
        }
    };
    std::env::var("AGAIN").unwrap_or_default().split_whitespace().map(read).collect()
}

fn main() -> ExitCode {
    let scripts = scripts().unwrap_or_else(|why| refuse(&why));
    let script = |seed: u64| scripts.get((seed as usize).checked_rem(scripts.len())?);
    let (seeds, from) = (number("SEEDS", 1_000), number("FROM", 0));
    let threads =
        number("THREADS", std::thread::available_parallelism().map_or(1, |n| n.get() as u64)).max(1);
    let (failed, all) = (Mutex::<Vec<Failure>>::default(), Mutex::<Done>::default());
    let (operator, each) = (operator(), number("SCRIPTS", 3) as usize);
    let run = |seed| match script(seed) {
        Some((_, commands)) => simulate::retime(commands, seed),
        None => simulate::run(seed, operator),
    };
    let started = Instant::now();
    spread(threads, seeds, |at| match run(from + at) {
        Ok(done) => all.lock().unwrap_or_else(PoisonError::into_inner).add(done),
        Err(failure) => {
            let of = script(failure.seed).map_or_else(String::new, |(path, _)| format!(" of {path}"));
            println!(
                "seed {}{of}: invariant {}: {}",
                failure.seed, failure.broken.invariant, failure.broken.text
            );
            failed.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
        }
    });
    let seconds = started.elapsed().as_secs_f64();
    let done = all.into_inner().unwrap_or_else(PoisonError::into_inner);
    println!(
        "{seeds} runs in {seconds:.1} s on {threads} threads: {:.1} a second, {:.1} on each",
        seeds as f64 / seconds,
        seeds as f64 / seconds / threads as f64
    );
    println!(
        "{} events, {} steps, {} wishes granted, {} refused, {} snapshots; a takeover forked the store in {} runs, {} ended in a split brain, {} needed an operator's order in the end",
        done.events,
        done.steps,
        done.granted,
        done.refused,
        done.snapshots,
        done.forked,
        done.split,
        done.helped
    );
    println!("digest of the steps: {:x}", done.digest);
    let mut kinds: BTreeMap<Kind, Vec<Failure>> = BTreeMap::new();
    for failure in failed.into_inner().unwrap_or_else(PoisonError::into_inner) {
        kinds.entry(kind(&failure)).or_default().push(failure);
    }
    if kinds.is_empty() {
        println!("no invariant broke");
        return ExitCode::SUCCESS;
    }
    report(threads, each, &kinds);
    ExitCode::FAILURE
}

/// The table, a line a kind, with the shortest script of its first `each` failures.
fn report(threads: u64, each: usize, kinds: &BTreeMap<Kind, Vec<Failure>>) {
    let chosen: Vec<_> = kinds.values().flat_map(|failures| failures.iter().take(each)).collect();
    let scripts = Mutex::<Vec<(Kind, usize, String)>>::default();
    spread(threads, chosen.len() as u64, |at| {
        let short = simulate::shrink(chosen[at as usize].clone());
        let (path, commands) = (format!("target/seed-{}.txt", short.seed), short.commands.len());
        let there = match std::fs::write(&path, short.script()) {
            Ok(()) => format!("{path}, {commands} commands"),
            Err(error) => format!("{path}: {error}\n{}", short.script()),
        };
        scripts.lock().unwrap_or_else(PoisonError::into_inner).push((kind(&short), commands, there));
    });
    let scripts = scripts.into_inner().unwrap_or_else(PoisonError::into_inner);
    println!("\ninvariant  DRBD  times  holdfast replay");
    for (kind, failures) in kinds {
        let shortest = scripts.iter().filter(|(of, ..)| of == kind).min().map_or("", |(.., there)| there);
        println!("{:>9}  {:>4}  {:>5}  {shortest}", kind.0, kind.1, failures.len());
    }
}

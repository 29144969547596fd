//! `make soak-large`: one simulated cluster of `BOXES` boxes with DRBD 9 makes `VOLUMES` volumes. Then its leader
//! loses power, and comes back. The invariants are checked all the way, as in `make soak`. The exit code is 1 if
//! one breaks, or something is refused or is not done.

use std::{process::ExitCode, time::Instant};

use holdfast_model::message::Message;
use holdfast_sim::{Command, Session, World, version};
use holdfast_tree::{self as tree};

/// So many requests are on their way at once.
const TOGETHER: usize = 100;

fn number(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

fn parse(line: &str) -> Result<Command, String> {
    Command::parse(line).map_err(|_| format!("{line:?} is no command"))
}

/// The command is done without a word.
fn tell(session: &mut Session, line: &str) -> Result<(), String> {
    let said = session.command(&parse(line)?);
    if said.is_empty() { Ok(()) } else { Err(format!("{line}: {}", said.join("\n"))) }
}

/// Asks for all of them without waiting for an answer.
fn ask_all(session: &mut Session, lines: impl Iterator<Item = String>) -> Result<(), String> {
    for line in lines {
        let Command::Do(_, verb) = parse(&line)? else { return Err(format!("{line:?} is no request")) };
        session.world.ask(0, &verb).map_err(|refusal| format!("{line}: {}", refusal.text))?;
    }
    tell(session, "run 1s")
}

/// As the command `cluster` does, which takes 16 boxes at most.
fn form(session: &mut Session, boxes: usize) -> Result<(), String> {
    session.world = World::new(boxes, version(9), 1);
    session.world.verbose = false;
    (1..=boxes).try_for_each(|nr| tell(session, &format!("plug box{nr} sdb 1T")))?;
    tell(session, "init box1 sdb")?;
    tell(session, "quiet")?;
    (2..=boxes).try_for_each(|nr| tell(session, &format!("join box{nr}")))?;
    tell(session, "quiet")
}

fn run(boxes: usize, volumes: usize) -> Result<(), String> {
    let (mut session, started) = (Session::new(), Instant::now());
    let done = |what: &str| println!("{:>5} s  {what}", started.elapsed().as_secs());
    form(&mut session, boxes)?;
    done(&format!("{boxes} boxes have joined"));
    for from in (0..volumes).step_by(TOGETHER) {
        let batch = from..volumes.min(from + TOGETHER);
        ask_all(&mut session, batch.clone().map(|nr| format!("mkdir volumes/v{nr}")))?;
        ask_all(&mut session, batch.clone().map(|nr| format!("write volumes/v{nr}/size 64M")))?;
        if batch.end.is_multiple_of(1_000) {
            done(&format!("{} volumes are asked for", batch.end));
        }
    }
    tell(&mut session, "quiet")?;
    let leader = all_are_ready(&session, volumes)?;
    done(&format!("{volumes} volumes are ready"));

    let lost_ms = session.world.now_ms;
    tell(&mut session, &format!("power-off {leader}"))?;
    while tell(&mut session, "write volumes/v0/hold 1").is_err() {
        if session.world.now_ms > lost_ms + 60_000 {
            return Err(format!("nothing is written for a minute after {leader} lost power"));
        }
    }
    let after_ms = session.world.now_ms - lost_ms;
    done(&format!("{leader} lost power; the next write was done {after_ms} ms of the model later"));
    tell(&mut session, &format!("power-on {leader}"))?;
    tell(&mut session, "quiet")?;
    all_are_ready(&session, volumes)?;
    let records = session.world.check.durable.values().cloned().collect::<Vec<_>>();
    let state = serde_json::to_vec(&Message::State(records.into())).map_err(|error| error.to_string())?;
    done(&format!("all are ready again; the whole state is a message of {} KiB", state.len() >> 10));
    Ok(())
}

/// No invariant is broken either. Who leads.
fn all_are_ready(session: &Session, volumes: usize) -> Result<String, String> {
    if let Some(broken) = &session.world.check.broken {
        return Err(format!("invariant {}: {}", broken.invariant, broken.text));
    }
    let view = session.world.view(0).ok_or("box1's daemon does not run")?;
    for nr in 0..volumes {
        let state = tree::read(&view, &format!("volumes/v{nr}/state"))
            .ok_or_else(|| format!("v{nr} is not there"))?;
        if state != b"ready\n" {
            return Err(format!("v{nr} is {}", String::from_utf8_lossy(&state)));
        }
    }
    Ok(view.leader.ok_or("nobody leads")?.to_string())
}

fn main() -> ExitCode {
    match run(number("BOXES", 100), number("VOLUMES", 10_000)) {
        Ok(()) => {
            println!("no invariant broke");
            ExitCode::SUCCESS
        }
        Err(why) => {
            println!("{why}");
            ExitCode::FAILURE
        }
    }
}

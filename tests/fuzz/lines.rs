//! What people keep and send: recorded calls of programs, and commands of the sandbox. Each reads back the
//! same, and anything else is an error in a sentence.

use std::{fs, path::Path};

use holdfast_edge::run::Call;
use holdfast_sim::Command;
use holdfast_testkit::{
    random::Random,
    runs::{is_sentence, runs},
};

use super::make;

fn call(random: &mut Random) -> Call {
    let output = |random: &mut Random| (0..random.below(4)).map(|_| make::text(random)).collect::<String>();
    Call {
        argv: (0..random.below(4)).map(|_| make::text(random)).collect(),
        at_ms: random.number(),
        took_ms: random.number(),
        ended: ["exit code 0", "exit code -1", "signal 9", "not within 60 s"][random.below(4)].to_owned(),
        stdout: output(random),
        stderr: output(random),
    }
}

#[test]
fn a_recorded_call_reads_back_and_a_damaged_one_is_another_or_an_error() {
    runs(10_000, |run| {
        let call = call(&mut run.random);
        let text = call.to_string();
        run.note(&text);
        assert_eq!(Call::parse(&text).as_ref(), Ok(&call));
        let damaged = run.random.damage(text.as_bytes(), &[]);
        let damaged = String::from_utf8_lossy(&damaged).into_owned();
        run.note(&damaged);
        match Call::parse(&damaged) {
            Ok(read) => assert_eq!(Call::parse(&read.to_string()), Ok(read)),
            Err(why) => assert!(is_sentence(&why), "{why}"),
        }
    });
}

/// Those of all plan scripts.
fn commands() -> Vec<Vec<u8>> {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plan");
    let list = |folder| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = list(scripts).flat_map(list).collect();
    paths.sort();
    let texts = paths.iter().map(|path| fs::read_to_string(path).unwrap());
    let lines = texts.flat_map(|text| {
        text.lines().filter_map(|l| l.strip_prefix("> ")).map(str::to_owned).collect::<Vec<_>>()
    });
    lines.map(String::into_bytes).collect()
}

#[test]
fn a_command_of_the_sandbox_reads_back_and_any_other_line_is_refused_in_a_sentence() {
    let all = commands();
    assert!(all.len() > 100);
    runs(40_000, |run| {
        let line = run.random.pick(&all).clone();
        let line = if run.random.one_in(4) { line } else { run.random.damage(&line, &all) };
        let line = String::from_utf8_lossy(&line).into_owned();
        run.note(&line);
        match Command::parse(&line) {
            Ok(command) => {
                let said = command.to_string();
                assert_eq!(Command::parse(&said).unwrap().to_string(), said);
            }
            Err(why) => assert!(is_sentence(&why), "{why}"),
        }
    });
}

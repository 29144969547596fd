//! One named test for each script of model boxes.
//!
//! `plan::TOPIC::NAME` compares tests/plan/TOPIC/NAME.txt with what its commands print now;
//! `HOLDFAST_RENEW=1` rewrites the file.
//! `seeds::TOPIC::NAME` replays tests/seeds/TOPIC/NAME.txt, which once broke an invariant, with several timings.

use std::{fs, io, path::Path, process::ExitCode};

use holdfast_sim::{script, simulate};
use holdfast_testkit::{golden, in_repo};
use libtest_mimic::{Arguments, Failed, Trial};

/// Every seed is replayed with this many timings.
const TIMINGS_MIN: usize = 3;
/// A seed that has not reached its situation is tried with up to this many.
const TIMINGS_MAX: u64 = 64;

fn main() -> io::Result<ExitCode> {
    let tests = in_repo("tests");
    let mut all = trials("plan", &tests.join("plan"), compare)?;
    all.extend(trials("seeds", &tests.join("seeds"), replay)?);
    all.sort_by(|a, b| a.name().cmp(b.name()));
    Ok(libtest_mimic::run(&Arguments::from_args(), all).exit_code())
}

/// One test for each file below `folder`, named by its path after `prefix`.
fn trials(prefix: &str, folder: &Path, test: fn(&Path) -> Result<(), Failed>) -> io::Result<Vec<Trial>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = format!("{prefix}::{}", path.file_stem().unwrap_or_default().display());
        if path.is_dir() {
            found.extend(trials(&name, &path, test)?);
        } else {
            found.push(Trial::test(name, move || test(&path)));
        }
    }
    Ok(found)
}

fn compare(path: &Path) -> Result<(), Failed> {
    golden::golden(path, &script::transcript(&fs::read_to_string(path)?)?);
    Ok(())
}

/// No timing may break an invariant, and at least one has to meet every `until`.
fn replay(path: &Path) -> Result<(), Failed> {
    let commands = script::commands(&fs::read_to_string(path)?)?;
    let mut misses = Vec::new();
    for (timing, tried) in (0..TIMINGS_MAX).zip(1..) {
        misses.extend(simulate::replay(&commands, timing).map_err(|failure| failure.script())?);
        if tried >= TIMINGS_MIN && misses.len() < tried {
            return Ok(());
        }
    }
    Err(format!("none of {TIMINGS_MAX} timings reaches the situation; with the first, {}", misses[0]).into())
}

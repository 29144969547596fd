//! One named test for each script of model boxes.
//!
//! `plan::TOPIC::NAME` compares tests/plan/TOPIC/NAME.txt with what its commands print now;
//! `HOLDFAST_RENEW=1` rewrites the file.
//! `seeds::TOPIC::NAME` replays tests/seeds/TOPIC/NAME.txt, which once broke an invariant.

use std::{env, fs, io, path::Path, process::ExitCode};

use holdfast::sim::{script, simulate};
use libtest_mimic::{Arguments, Failed, Trial};

fn main() -> io::Result<ExitCode> {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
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
    let said = fs::read_to_string(path)?;
    let seen = script::transcript(&said)?;
    if said == seen {
        Ok(())
    } else if env::var_os("HOLDFAST_RENEW").is_some() {
        Ok(fs::write(path, seen)?)
    } else {
        Err(difference(&said, &seen).into())
    }
}

fn replay(path: &Path) -> Result<(), Failed> {
    let commands = script::commands(&fs::read_to_string(path)?)?;
    simulate::repeat(&commands).map_or(Ok(()), |broken| Err(format!("{broken:?}").into()))
}

/// The first line that differs, with what is around it.
fn difference(said: &str, seen: &str) -> String {
    let (said, seen): (Vec<_>, Vec<_>) = (said.lines().collect(), seen.lines().collect());
    let at = said.iter().zip(&seen).take_while(|(a, b)| a == b).count();
    let part = |lines: &[&str]| {
        lines[at.saturating_sub(3).min(lines.len())..(at + 6).min(lines.len())].join("\n    ")
    };
    format!("  line {} said:\n    {}\n  and now is:\n    {}", at + 1, part(&said), part(&seen))
}

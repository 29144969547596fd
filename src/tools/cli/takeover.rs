//! `holdfast takeover`: of two boxes the one that is left leads, because somebody says so.
//!
//! The daemon knows what it would mean and whether it can be (`debug/takeover`), and carries it out
//! (`takeover`). This asks.

use std::{fs, path::Path};

use super::{Failure, Global, Outcome, fail, say};
use crate::{client::unreadable, console::confirm};

/// Says what it risks, asks, and does it.
pub(super) fn run(args: &Global, yes: Option<&str>) -> Outcome {
    let mount = args.mount();
    let risks = read(&mount.join("debug/takeover"))?;
    if let Some(why) = risks.strip_prefix("no: ") {
        return fail(why);
    }
    let Some(me) = risks.split(' ').next().filter(|word| !word.is_empty()) else {
        return fail("this box belongs to no cluster");
    };
    say(&risks);
    match yes {
        Some(name) if name == me => {}
        Some(name) => {
            return Err(Failure::used_wrongly(format_args!("--yes={name} was given, but this box is {me}")));
        }
        None => confirm(&format!("let {me} lead"), &format!("holdfast takeover --yes={me}"))?,
    }
    if let Err(error) = fs::write(mount.join("takeover"), format!("{me}\n")) {
        let why = fs::read_to_string(mount.join("errors")).unwrap_or_default();
        let why = why.lines().last().unwrap_or("see errors in /cluster").to_owned();
        return fail(format!("{me} did not take over ({error}): {why}"));
    }
    say(format_args!(
        "{me} leads; the previous leader rejoins as a follower when it returns; see /cluster/health"
    ));
    Ok(())
}

fn read(path: &Path) -> Result<String, Failure> {
    let text = fs::read_to_string(path).map_err(|error| unreadable(path, &error))?;
    Ok(text.trim_end().to_owned())
}

//! `holdfast takeover`: of two boxes the one that is left leads, because somebody says so.
//!
//! The daemon knows what it would mean and whether it can be (`debug/takeover`), and carries it out
//! (`takeover`). This asks.

use std::fs;

use super::{Failure, Global, Outcome, fail, say};
use crate::console::confirm;

/// Says what it risks, asks, and does it.
pub(super) fn run(args: &Global, yes: Option<&str>) -> Outcome {
    let tree = args.tree();
    let risks = tree.read("debug/takeover")?;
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
    let refusal = tree.refusal_from_now("takeover");
    if let Err(error) = fs::write(tree.path("takeover"), format!("{me}\n")) {
        let why = refusal().ok().flatten().map_or("see errors in /cluster".to_owned(), |it| it.to_string());
        return fail(format!("{me} did not take over ({error}): {why}"));
    }
    say(format_args!(
        "{me} leads; the previous leader rejoins as a follower when it returns; see /cluster/health"
    ));
    Ok(())
}

//! `holdfast continue-without BOX`: makes the requests that `health` advises for each volume that waits for a dead box.
//!
//! The leader checks each request again, so a volume that has continued by itself meanwhile loses nothing.

use std::fs;

use holdfast_core::status::problem::Code;
use holdfast_model::{drbd::DiskState, refusal::quote};
use holdfast_tree::inventory::{Inventory, LegKind, Volume};

use super::{Failure, Global, Outcome, fail, say, warn};
use crate::{client::Tree, console::confirm};

/// What lets one volume continue.
struct Remedy<'a> {
    volume: &'a str,
    /// A file of the volume, and its new value. None: the operator has to decide.
    request: Option<(String, String)>,
    effect: String,
}

/// Lists the volumes and what may be lost, asks unless `yes`, and continues them.
pub(super) fn run(args: &Global, dead: &str, yes: bool) -> Outcome {
    let (tree, status) = (args.tree(), args.tree().status()?);
    let dead = dead_box(&status, dead)?;
    let remedies = Vec::from_iter(status.volumes.iter().filter_map(|volume| remedy(&status, volume, dead)));
    if remedies.is_empty() {
        say(format_args!("no volume waits for {dead}"));
        return Ok(());
    }
    remedies.iter().for_each(|it| say(format_args!("{}: {}", it.volume, it.effect)));
    let fate = match tree.read("trash-keep")?.as_str() {
        "0s" => "are deleted, because trash-keep is 0s",
        _ => "go to the trash as VOLUME.dropped, until their space is needed",
    };
    say(format_args!(
        "Make sure that {dead} is off. If it returns, its copies that may have newer writes {fate}."
    ));
    if !yes {
        confirm(&format!("continue without {dead}"), &format!("holdfast continue-without {dead} --yes"))?;
    }
    dead_box(&tree.status()?, dead)?;
    let left = Vec::from_iter(remedies.iter().filter(|it| !apply(tree, it)).map(|it| it.volume));
    if !left.is_empty() {
        return fail(format!("not continued: {}; see holdfast health", left.join(" ")));
    }
    say(format_args!("the volumes continue without {dead}; see holdfast status"));
    Ok(())
}

fn dead_box<'a>(status: &'a Inventory, name: &str) -> Result<&'a str, Failure> {
    match status.boxes.iter().find(|it| it.name.as_str() == name.trim()) {
        None => fail(format!("{} is not a box of this cluster: holdfast status lists them", quote(name))),
        Some(it) if it.reachable => {
            fail(format!("{} is running, so its copies still count: see holdfast health", quote(name)))
        }
        Some(_) if status.leader.is_none() => {
            fail("no box leads, so no volume can be changed: see holdfast health")
        }
        Some(it) => Ok(it.name.as_str()),
    }
}

fn remedy<'a>(status: &Inventory, volume: &'a Volume, dead: &str) -> Option<Remedy<'a>> {
    let copies = || volume.copies.iter().filter(|leg| leg.kind == LegKind::Replica);
    copies().find(|leg| leg.on.as_str() == dead)?;
    let path = format!("volumes/{}", volume.name);
    let has = |code| status.problems.iter().any(|it| it.is(code) && it.path == path);
    let others = copies().filter(|leg| leg.on.as_str() != dead).map(|leg| (&leg.on, leg.disk));
    let (request, effect) = match Vec::from_iter(others)[..] {
        [] => (None, format!("stays stopped: its only copy is on {dead}")),
        [(on, Some(disk))] if has(Code::VolumeStopped) && disk.has_data() => (
            Some(("check".to_owned(), format!("only {on}"))),
            match disk == DiskState::Outdated {
                true => format!("continues on {on}, whose copy is Outdated: later writes on {dead} are lost"),
                false => format!("continues on {on}: writes are lost if {dead} made any without {on}"),
            },
        ),
        _ if has(Code::VolumeStopped) => {
            (None, "stays stopped: choose a copy as holdfast health says".to_owned())
        }
        _ if has(Code::PrimaryAway) => (
            Some((format!("on/{dead}/role"), "secondary".to_owned())),
            format!("{dead} loses the Primary role, so that another box can take it"),
        ),
        _ => return None,
    };
    Some(Remedy { volume: volume.name.as_str(), request, effect })
}

/// Whether the request was accepted.
fn apply(tree: Tree<'_>, remedy: &Remedy<'_>) -> bool {
    let Some((file, value)) = &remedy.request else { return false };
    let path = format!("volumes/{}/{file}", remedy.volume);
    let refusal = tree.refusal_from_now(&path);
    let Err(error) = fs::write(tree.path(&path), format!("{value}\n")) else { return true };

    let why = refusal().ok().flatten().map(|it| it.to_string());
    warn(format_args!("{} ({error}): {}", remedy.volume, why.unwrap_or_default()));
    false
}

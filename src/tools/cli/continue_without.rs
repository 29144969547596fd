//! `holdfast continue-without BOX`: makes the requests that `health` advises for each volume that waits for a dead box.
//!
//! The leader checks each request again, so a volume that has continued by itself meanwhile loses nothing. With two boxes, the
//! copies that the guard keeps closed are opened by this box's daemon, without a leader.

use std::{
    fs,
    time::{Duration, Instant},
};

use holdfast_core::status::problem::Code;
use holdfast_model::{drbd::DiskState, refusal::quote};
use holdfast_tree::inventory::{Inventory, LegKind, Volume};

use super::{Failure, Global, Outcome, fail, say, warn};
use crate::{
    client::{Tree, wait::watch},
    console::confirm,
};

/// It lists the closed volumes.
const CLOSED: &str = "debug/closed";
/// Each closed volume gets that long to open.
const OPEN_WITHIN: Duration = Duration::from_secs(30);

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
    let listed = tree.read(CLOSED)?;
    let closed = Vec::from_iter(listed.split(' ').filter(|_| listed != "-"));
    if closed.is_empty() && status.leader.is_none() {
        return fail("no box leads, so no volume can be changed: see holdfast health");
    }

    let volumes = status.volumes.iter().filter(|_| status.leader.is_some());
    let remedies = volumes.filter_map(|it| remedy(&status, it, dead, closed.contains(&it.name.as_str())));
    let remedies = Vec::from_iter(remedies);
    if remedies.is_empty() && closed.is_empty() {
        say(format_args!("no volume waits for {dead}"));
        return Ok(());
    }
    closed.iter().for_each(|name| {
        say(format_args!("{name}: opens on this box, and lacks any writes that {dead} made alone"))
    });
    remedies.iter().for_each(|it| say(format_args!("{}: {}", it.volume, it.effect)));
    let fate = match tree.read("trash-keep")?.as_str() {
        _ if !closed.is_empty() => "cause a split brain",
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
    if !closed.is_empty() {
        open(tree, dead, closed.len())?;
    }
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
        Some(it) => Ok(it.name.as_str()),
    }
}

fn remedy<'a>(status: &Inventory, volume: &'a Volume, dead: &str, is_closed: bool) -> Option<Remedy<'a>> {
    let copies = || volume.copies.iter().filter(|leg| leg.kind == LegKind::Replica);
    copies().find(|leg| leg.on.as_str() == dead)?;
    let path = format!("volumes/{}", volume.name);
    let has = |code| status.problems.iter().any(|it| it.is(code) && it.path == path);
    let is_stopped = has(Code::VolumeStopped) && !is_closed;
    let others = copies().filter(|leg| leg.on.as_str() != dead).map(|leg| (&leg.on, leg.disk));
    let (request, effect) = match Vec::from_iter(others)[..] {
        [] => (None, format!("stays stopped: its only copy is on {dead}")),
        [(on, Some(disk))] if is_stopped && disk.has_data() => (
            Some(("check".to_owned(), format!("only {on}"))),
            match disk == DiskState::Outdated {
                true => format!("continues on {on}, whose copy is Outdated: later writes on {dead} are lost"),
                false => format!("continues on {on}: writes are lost if {dead} made any without {on}"),
            },
        ),
        _ if is_stopped => (None, "stays stopped: choose a copy as holdfast health says".to_owned()),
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
    let written = write(tree, &format!("volumes/{}/{file}", remedy.volume), value);
    written.inspect_err(|why| warn(format_args!("{} {why}", remedy.volume))).is_ok()
}

/// Opens this many closed volumes.
fn open(tree: Tree<'_>, dead: &str, count: usize) -> Outcome {
    write(tree, "continue-without", dead).or_else(|why| fail(format!("no volume was opened {why}")))?;
    let until = Instant::now().checked_add(OPEN_WITHIN.saturating_mul(count.try_into().unwrap_or(u32::MAX)));
    watch(tree, &[CLOSED], until, |texts| {
        Ok((texts[0] != "-").then(|| format!("still closed: {}; see holdfast health", texts[0])))
    })
}

/// The error has the errno in parentheses, and the refusal.
fn write(tree: Tree<'_>, path: &str, value: &str) -> Result<(), String> {
    let refusal = tree.refusal_from_now(path);
    fs::write(tree.path(path), format!("{value}\n")).map_err(|error| {
        format!("({error}): {}", refusal().ok().flatten().map(|it| it.to_string()).unwrap_or_default())
    })
}

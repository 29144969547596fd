//! `holdfast balance`: prints the moves that even out the boxes' usage, and with `--apply` makes them.
//!
//! It keeps no state. The cluster finishes a move that has begun, and the next run plans from what it then finds.

pub mod plan;
mod text;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    thread::sleep,
    time::Duration,
};

use holdfast_tree::inventory::{Inventory, Volume, VolumeState};

use crate::{
    client::Tree,
    console::{say, warn},
    failure::{Failure, Outcome, fail},
};
use plan::Move;

/// A box reads the usage of its thin pools at least this often.
const USAGE_WITHIN: Duration = Duration::from_secs(65);
const SNAPSHOTS_EVERY: Duration = Duration::from_secs(2);

pub(crate) fn run(tree: Tree<'_>, apply: bool, one_copy: bool) -> Outcome {
    let status = tree.status()?;
    check_can_plan(&status)?;
    if plan::is_on_8(&status) && status.boxes.iter().flat_map(|it| &it.pools).any(|it| !it.kind.is_thin()) {
        say(
            "On DRBD 8.4 a move in a thick pool leaves one usable copy until its sync ends. Volumes in use move only with --one-copy.",
        );
    }
    if apply {
        return carry_out(tree, one_copy);
    }

    moving(&status).for_each(|name| say(format_args!("{name} is moving, which will change the usage")));
    let plans = plan::all(&status, &BTreeSet::new());
    say(text::of(&plans));
    if plans.iter().any(|it| !it.moves.is_empty()) {
        say("To make these moves: holdfast balance --apply");
    }
    Ok(())
}

fn moving(status: &Inventory) -> impl Iterator<Item = &str> {
    let volumes = status
        .volumes
        .iter()
        .filter(|it| it.state == VolumeState::Moving || it.replaces_copy || has_moving_snapshot(it));
    volumes.map(|it| it.name.as_str())
}

fn has_moving_snapshot(volume: &Volume) -> bool {
    volume.snapshots.iter().any(|it| it.moving)
}

/// The cluster after the moves that are under way, whoever has asked for them.
fn at_rest(tree: Tree<'_>) -> Result<Inventory, Failure> {
    let status = tree.status()?;
    check_can_plan(&status)?;
    for name in moving(&status) {
        say(format_args!("{name} is moving, which will change the usage"));
        tree.volume(name).wait(true)?;
    }
    if moving(&status).next().is_none() {
        return Ok(status);
    }

    // The old box frees the space only when the snapshots have followed.
    loop {
        let status = tree.status()?;
        check_can_plan(&status)?;
        if !status.volumes.iter().any(has_moving_snapshot) {
            return Ok(status);
        }
        sleep(SNAPSHOTS_EVERY);
    }
}

fn check_can_plan(status: &Inventory) -> Outcome {
    match status.boxes.iter().find(|it| !it.reachable) {
        Some(away) => fail(format!("{} is away, so no moves can be planned: see holdfast health", away.name)),
        None => Ok(()),
    }
}

/// A thin copy's size is an estimate, so further moves may be due afterwards. No copy moves twice.
fn carry_out(tree: Tree<'_>, one_copy: bool) -> Outcome {
    let lock = File::open(tree.mount)?;
    if lock.try_lock().is_err() {
        return fail("holdfast balance --apply is running on this box already: wait for it to end");
    }

    let (mut tried, mut refused) = (BTreeSet::new(), 0);
    let mut status = at_rest(tree)?;
    let mut plans = plan::all(&status, &tried);
    say(text::of(&plans));
    while plans.iter().any(|it| !it.moves.is_empty()) {
        let moves = Vec::from_iter(plans.iter().flat_map(|it| &it.moves));
        for (it, number) in moves.iter().zip(1..) {
            let now = at_rest(tree)?;
            say(format_args!(
                "[{number}/{}] moving {} from {} to {}",
                moves.len(),
                it.volume,
                it.from,
                it.to
            ));
            if let Err(why) = check_place(&status, &now, it).and_then(|()| make(tree, it, one_copy)) {
                warn(why.text);
                refused += 1;
            }
            tried.extend([&it.from, &it.to].map(|on| (it.volume.clone(), on.clone())));
        }

        status = at_rest(tree)?;
        plans = plan::all(&status, &tried);
        if plans.iter().any(|it| it.is_thin && !it.moves.is_empty()) {
            say("waiting a minute for the pools' new usage");
            sleep(USAGE_WITHIN);
            status = at_rest(tree)?;
            plans = plan::all(&status, &tried);
        }
        say(text::of(&plans));
    }
    if refused > 0 {
        fail(format!("{refused} of the moves failed: fix the errors above, and repeat the command"))
    } else {
        Ok(())
    }
}

/// `mv` would rewrite a `place` that was written after the plan.
fn check_place(planned: &Inventory, now: &Inventory, Move { volume, from, .. }: &Move) -> Outcome {
    let [then, now] = [planned, now]
        .map(|status| status.volumes.iter().find(|it| it.name.as_str() == volume).map(|it| &it.place_text));
    match now.filter(|_| now != then) {
        Some(place) => fail(format!("{volume} stays on {from}: its place is {place} now")),
        None => Ok(()),
    }
}

/// Hours may have passed since the plan. A copy that has come into use stays.
fn make(tree: Tree<'_>, Move { volume, from, to, .. }: &Move, one_copy: bool) -> Outcome {
    let volume = tree.volume(volume);
    let now = volume.progress()?;
    if now.state != VolumeState::Ready || now.is_used_on(from) {
        let (state, users) = (&now.detail, now.used_by());
        return fail(format!("{} stays on {from}: it is {state}, and is used by {users}", volume.name));
    }

    let word = if one_copy { " one-copy=yes" } else { "" };
    volume.ask(|| fs::write(volume.path(&format!("on/{from}/move-to")), format!("{to}{word}")))?;
    volume.wait(true)?;
    match volume.read(&format!("on/{to}/kind")) {
        Ok(kind) if kind == "replica" => Ok(()),
        Ok(_) | Err(_) => fail(format!("the move of {0} was cancelled: see volumes/{0}/status", volume.name)),
    }
}

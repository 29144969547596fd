//! `holdfast balance`: prints the moves that even out the boxes' usage, and with `--apply` makes them.
//!
//! It keeps no state. The cluster finishes a move that has begun, and the next run plans from what it then finds.

pub mod plan;
mod text;

use std::{collections::BTreeSet, fs, thread::sleep, time::Duration};

use holdfast_tree::inventory::{Inventory, VolumeState};

use crate::{
    client::Tree,
    console::{say, warn},
    failure::{Outcome, fail},
};
use plan::{Move, Plan};

/// A box reads the usage of its thin pools at least this often.
const USAGE_WITHIN: Duration = Duration::from_secs(65);

pub(crate) fn run(tree: Tree<'_>, apply: bool) -> Outcome {
    let mut status = tree.status()?;
    check_can_plan(&status)?;
    if plan::is_on_8(&status) {
        say("On DRBD 8.4 a move leaves one usable copy until its sync ends.");
    }

    for volume in status.volumes.iter().filter(|it| it.state == VolumeState::Moving || it.replaces_copy) {
        say(format_args!("{} is moving, which will change the usage", volume.name));
        if apply {
            tree.volume(volume.name.as_str()).wait(true)?;
        }
    }
    if apply {
        status = tree.status()?;
    }

    let plans = plan::all(&status, &BTreeSet::new());
    say(text::of(&plans));
    match apply {
        true => carry_out(tree, plans),
        false if plans.iter().all(|it| it.moves.is_empty()) => Ok(()),
        false => {
            say("To make these moves: holdfast balance --apply");
            Ok(())
        }
    }
}

fn check_can_plan(status: &Inventory) -> Outcome {
    match status.boxes.iter().find(|it| !it.reachable) {
        Some(away) => fail(format!("{} is away, so no moves can be planned: see holdfast health", away.name)),
        None => Ok(()),
    }
}

/// A thin copy's size is an estimate, so further moves may be due afterwards. No copy moves twice.
fn carry_out(tree: Tree<'_>, mut plans: Vec<Plan>) -> Outcome {
    let (mut tried, mut refused) = (BTreeSet::new(), 0);
    while plans.iter().any(|it| !it.moves.is_empty()) {
        let moves = Vec::from_iter(plans.iter().flat_map(|it| &it.moves));
        for (at, it) in moves.iter().enumerate() {
            say(format_args!(
                "[{}/{}] moving {} from {} to {}",
                at + 1,
                moves.len(),
                it.volume,
                it.from,
                it.to
            ));
            check_can_plan(&tree.status()?)?;
            if let Err(why) = make(tree, it) {
                warn(why.text);
                refused += 1;
            }
            tried.extend([&it.from, &it.to].map(|on| (it.volume.clone(), on.clone())));
        }

        plans = plan::all(&tree.status()?, &tried);
        if plans.iter().any(|it| it.is_thin && !it.moves.is_empty()) {
            say("waiting a minute for the pools' new usage");
            sleep(USAGE_WITHIN);
            plans = plan::all(&tree.status()?, &tried);
        }
        say(text::of(&plans));
    }
    if refused > 0 {
        fail(format!("{refused} of the moves failed: fix the errors above, and repeat the command"))
    } else {
        Ok(())
    }
}

/// Hours may have passed since the plan. A copy that has come into use stays.
fn make(tree: Tree<'_>, Move { volume, from, to, .. }: &Move) -> Outcome {
    let volume = tree.volume(volume);
    let now = volume.progress()?;
    if now.state != VolumeState::Ready || now.is_used_on(from) {
        let (state, users) = (&now.detail, now.used_by());
        return fail(format!("{} stays on {from}: it is {state}, and is used by {users}", volume.name));
    }

    volume.ask(|| fs::rename(volume.path(&format!("on/{from}")), volume.path(&format!("on/{to}"))))?;
    volume.wait(true)?;
    match volume.read(&format!("on/{to}/kind")) {
        Ok(kind) if kind == "replica" => Ok(()),
        Ok(_) | Err(_) => fail(format!("the move of {0} was cancelled: see volumes/{0}/status", volume.name)),
    }
}

//! `holdfast wait`: until what was asked of volumes is so, by poll(2) on their files; or, with --here, until
//! they can be used on this box.

use std::time::{Duration, Instant};

use holdfast_edge::run::{self, Cmd};

use super::{Failure, Outcome, grammar::Wait, say};
use crate::client::{
    Tree,
    wait::{Awaited, Snapshot, plus_check, watch},
};

const SYSTEMD_WITHIN: Duration = Duration::from_secs(10);

/// Waits for each volume in turn.
pub(super) fn run(tree: Tree<'_>, args: &Wait) -> Outcome {
    if [args.here, args.synced, args.shutdown].into_iter().filter(|given| *given).count() > 1 {
        return Err(Failure::used_wrongly("holdfast wait takes only one of --here, --synced and --shutdown"));
    }
    if args.primary && (args.here || args.shutdown) {
        return Err(Failure::used_wrongly("holdfast wait --primary takes neither --here nor --shutdown"));
    }
    if args.boot && (args.here || args.synced || args.shutdown || args.primary || !args.words.is_empty()) {
        return Err(Failure::used_wrongly(
            "holdfast wait --boot takes no volume, and only --timeout and --plus-check",
        ));
    }
    if args.plus_check && !args.here && !args.boot {
        return Err(Failure::used_wrongly("holdfast wait --plus-check needs --here or --boot"));
    }

    let deadline =
        || args.timeout.filter(|s| *s > 0).and_then(|s| Instant::now().checked_add(Duration::from_secs(s)));
    let until = deadline();
    if args.boot {
        return ready_for_guests(tree, deadline, args.plus_check);
    }
    if args.shutdown {
        return if goes_down() {
            served_here(tree, until).and(copied_from_here(tree, until))
        } else {
            Ok(())
        };
    }
    if args.here && args.words.is_empty() {
        return own_replicas(tree, until);
    }
    if args.words.is_empty() {
        return Err(Failure::used_wrongly("holdfast wait needs a volume"));
    }
    // What can never end well is said before anything is waited for.
    let (mut snapshots, mut volumes) = (Vec::new(), Vec::new());
    for word in &args.words {
        match Snapshot::find(tree, word) {
            Some(snapshot) => snapshots.push(snapshot?),
            None => volumes.push(Awaited::find(tree, word)?),
        }
    }
    snapshots.iter().try_for_each(|snapshot| snapshot.wait(until))?;
    if args.plus_check {
        return volumes.iter().try_for_each(|volume| volume.openable_after_check(deadline));
    }
    if args.here {
        return volumes
            .iter()
            .try_for_each(|volume| volume.rolled_back(until).and_then(|()| volume.openable(true, until)));
    }
    volumes.iter().try_for_each(Awaited::check_not_refused)?;
    for volume in &volumes {
        // Who takes a volume over from a dead box must not wait for a growth or a move that needs that box.
        if args.synced || !args.primary {
            volume.wait(args.synced, until)?;
        }
        if args.primary {
            volume.rolled_back(until)?;
            volume.arrived(until)?;
            volume.promote()?;
            volume.openable(false, until)?;
        }
    }
    Ok(())
}

/// All that this box has of volumes, and of the cluster's store.
fn own_replicas(tree: Tree<'_>, until: Option<Instant>) -> Outcome {
    watch(tree, &["debug/down"], until, |texts| match texts[0].as_str() {
        "" => Ok(None),
        down => Ok(Some(format!("this box's own replicas are not all up: {}", down.replace('\n', "; ")))),
    })
}

/// Platforms need a leader to activate a disk.
fn ready_for_guests(tree: Tree<'_>, deadline: impl Fn() -> Option<Instant>, outlasts_check: bool) -> Outcome {
    let files = Vec::from_iter(
        ["leader", "debug/awaited"].into_iter().chain(outlasts_check.then_some("debug/checking")),
    );
    let missing = |texts: &[String]| match (texts[0].as_str(), texts[1].as_str()) {
        ("-", _) => Some("this box reaches no leader".to_owned()),
        (_, "-") => None,
        (_, volumes) => Some(format!("this box cannot use {volumes}")),
    };
    let awaits_check = |texts: &[String]| {
        let mut checked = texts.get(2).into_iter().flat_map(|names| names.split(' '));
        checked.any(|name| name != "-" && texts[1].split(' ').any(|awaited| awaited == name))
    };
    plus_check(deadline, |until, pass| {
        watch(tree, &files, until, |texts| pass(missing(texts), awaits_check(texts)))
    })
}

/// systemd is about to end everything; false where it cannot say.
pub(super) fn goes_down() -> bool {
    let state =
        Cmd::new("/usr/bin/systemctl", SYSTEMD_WITHIN).args(["show", "--property=SystemState", "--value"]);
    run::run(&state).is_ok_and(|output| output.stdout.trim_end() == "stopping")
}

/// systemd has stopped their units already. The next box may need this daemon to start them.
fn served_here(tree: Tree<'_>, until: Option<Instant>) -> Outcome {
    watch(tree, &["debug/served"], until, |texts| {
        Ok((texts[0] != "-").then(|| format!("no other box serves {} yet", texts[0])))
    })
}

fn copied_from_here(tree: Tree<'_>, until: Option<Instant>) -> Outcome {
    let mut said = false;
    watch(tree, &["debug/copied"], until, |texts| {
        let copied = &texts[0];
        if copied == "-" {
            return Ok(None);
        }
        if !std::mem::replace(&mut said, true) {
            say(format!(
                "the shutdown waits for a resync: the only UpToDate copy of {copied} is on this box"
            ));
        }
        Ok(Some(format!("the only good copy of {copied} is still on this box")))
    })
}

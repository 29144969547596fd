//! `holdfast readdress`: writes `addresses` in the tree, and waits until a leader has stored them.

use std::{
    fs,
    io::ErrorKind,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::values::addresses::{SEEK_FOR_S, parse};

use super::{Failure, Global, Outcome, fail, say};

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Fails where the write is refused, or no leader comes about in the time that the boxes look for each other.
pub(super) fn run(args: &Global, addresses: &[String]) -> Outcome {
    let line = addresses.join(" ");
    let wanted = parse(&line).map_err(Failure::used_wrongly)?;
    let tree = args.tree();
    let read = || tree.read("addresses");
    let refusal_from_now = || {
        let refusal = tree.refusal_from_now("addresses");
        move || Some(refusal().ok()??.line.text)
    };
    read()?;

    let refusal = refusal_from_now();
    match fs::write(tree.path("addresses"), line).map_err(|error| (error.kind(), error.to_string())) {
        Ok(()) => return Ok(()),
        Err((ErrorKind::TimedOut, _)) => {
            say("the boxes are now trying to reach each other at these addresses")
        }
        Err((ErrorKind::PermissionDenied, _)) => return fail("this needs root"),
        Err((_, error)) => return fail(refusal().unwrap_or(error)),
    }
    let (begun, refusal) = (Instant::now(), refusal_from_now());
    while begun.elapsed().as_secs() < SEEK_FOR_S {
        let now = parse(&read()?)?;
        // A box that was renamed may have been given by its first name.
        let is_so =
            |(name, ip)| now.get(name).map_or_else(|| now.values().any(|any| any == ip), |its| its == ip);
        if wanted.iter().all(is_so) {
            say("the addresses are stored, and the volumes are being updated: see holdfast status");
            return Ok(());
        }
        if let Some(why) = refusal() {
            return fail(why);
        }
        sleep(LOOK_EVERY);
    }
    fail(
        "no leader was elected at these addresses: check that the boxes are running and have these \
         addresses, then try again",
    )
}

//! `holdfast fence-peer`: what DRBD 8.4's kernel runs to hear whether the other replica may be taken for
//! outdated.
//!
//! drbdadm calls it with DRBD_RESOURCE in the environment and takes the exit code. Whatever goes wrong is
//! exit code 1: then the kernel changes nothing, and what is frozen stays frozen.

use std::{env, path::Path};

use holdfast_edge::drbd::fence_socket;
use holdfast_model::drbd::fence::FenceCode;

use super::{Outcome, fail};

/// Ends the process with the kernel's answer.
pub(super) fn run(socket: &Path) -> Outcome {
    let Some(resource) = env::var("DRBD_RESOURCE").ok().filter(|name| !name.is_empty()) else {
        return fail("fence-peer is for use by DRBD only: DRBD_RESOURCE is not set");
    };
    // The daemon takes one line, whole.
    if resource.chars().any(|c| c.is_whitespace() || c.is_control()) {
        return fail(format!("DRBD_RESOURCE={resource:?} is not a resource name"));
    }
    match fence_socket::ask(socket, &resource) {
        Ok(FenceCode::NotKnown) => {
            fail(format!("{resource}: nothing is known about its peer, so DRBD's state is unchanged"))
        }
        Ok(code) => std::process::exit(i32::from(code.exit_code())),
        Err(why) => fail(format!("{resource}: nothing is known about its peer: {why}")),
    }
}

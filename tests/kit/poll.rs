//! Waits for a condition in real time.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until the condition holds. Panics with `what` after [`TIMEOUT`].
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        sleep((begun.elapsed() / 10).clamp(Duration::from_millis(5), Duration::from_millis(50)));
    }
}

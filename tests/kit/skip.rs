//! Skips that tests/tally counts.

use std::{cell::Cell, io::Write};

thread_local!(static IS_SAID: Cell<bool> = const { Cell::new(false) });

/// Says once for each test, past the capture of the test runner, that it cannot run here.
pub fn skip(why: &str) {
    if !IS_SAID.replace(true) {
        let line = format!("SKIPPED {}: {why}\n", std::thread::current().name().unwrap_or_default());
        drop(std::io::stderr().write_all(line.as_bytes()));
    }
}

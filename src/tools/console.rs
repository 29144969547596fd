//! What a command prints, and what it asks.

pub(crate) mod progress;

use std::{
    fmt,
    io::{ErrorKind, IsTerminal, Write, stdin},
    sync::OnceLock,
};

use crate::failure::{Outcome, fail};

/// The first line that could not be said, and why.
static UNSAID: OnceLock<std::io::Error> = OnceLock::new();

/// A line for the person; a closed pipe is no error, and any other is one when the command ends.
pub(crate) fn say(text: impl fmt::Display) {
    match writeln!(std::io::stdout().lock(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => drop(UNSAID.set(error)),
        Ok(()) | Err(_) => {}
    }
}

/// A line on standard error.
pub(crate) fn warn(text: impl fmt::Display) {
    drop(writeln!(std::io::stderr().lock(), "holdfast: {text}"));
}

/// Asks on the terminal before `action`. `unattended` is the command that does not ask.
pub(crate) fn confirm(action: &str, unattended: &str) -> Outcome {
    if !stdin().is_terminal() {
        return fail(format!("nobody can confirm without a terminal; to proceed: {unattended}"));
    }
    let mut out = std::io::stdout().lock();
    write!(out, "type yes to {action}: ")?;
    out.flush()?;
    let mut typed = String::new();
    stdin().read_line(&mut typed)?;
    if typed.trim().eq_ignore_ascii_case("yes") { Ok(()) } else { fail("nothing was changed") }
}

/// Fails if standard output has lost a line.
pub(crate) fn check_all_said() -> Outcome {
    UNSAID.get().map_or(Ok(()), |why| fail(format!("standard output: {why}")))
}

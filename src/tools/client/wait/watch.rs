//! Files of the tree, read again whenever one changes; on a terminal, a line that says what is waited for.

use std::{
    fs::File,
    io::{IsTerminal, Read, Seek, Write, stderr},
    os::fd::AsFd,
    path::PathBuf,
    time::Instant,
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::{
    client::tree::unreadable,
    failure::{Failure, Outcome, fail},
};

/// A change is noticed so soon even if the wake-up was missed.
const LOOK_EVERY_MS: u16 = 1_000;

/// Gives `missing` the texts of the files until it says that nothing is (None), or fails, or the time is up.
pub(crate) fn watch(
    paths: &[PathBuf],
    until: Option<Instant>,
    mut missing: impl FnMut(&[String]) -> Result<Option<String>, Failure>,
) -> Outcome {
    let open = |path: &PathBuf| File::open(path).map_err(|error| unreadable(path, &error));
    let files = paths.iter().map(open).collect::<Result<Vec<_>, _>>()?;
    let mut progress = Progress::default();
    loop {
        let mut texts = Vec::new();
        for (mut file, path) in files.iter().zip(paths) {
            let mut text = String::new();
            if let Err(error) = file.rewind().and_then(|()| file.read_to_string(&mut text)) {
                return fail(format!("{} cannot be read any longer: {error}", path.display()));
            }
            texts.push(text.trim_end().to_owned());
        }
        let Some(why) = missing(&texts)? else { return Ok(()) };
        if until.is_some_and(|until| Instant::now() >= until) {
            return fail(format!("{why} after the timeout"));
        }
        progress.show(&why);
        let mut fds: Vec<_> =
            files.iter().map(|file| PollFd::new(file.as_fd(), PollFlags::POLLPRI)).collect();
        match poll(&mut fds, PollTimeout::from(LOOK_EVERY_MS)) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return fail(format!("the tree of files in /cluster cannot be watched: {error}")),
        }
    }
}

/// The same, but without a timeout while a thin pool's check is the reason: `is_checked` says so. `deadline` is for
/// the time before a check, and again for the time after it.
pub(crate) fn watch_plus_check(
    paths: &[PathBuf],
    deadline: impl Fn() -> Option<Instant>,
    missing: impl Fn(&[String]) -> Option<String>,
    is_checked: impl Fn(&[String]) -> bool,
) -> Outcome {
    let (mut is_done, mut during_check) = (false, false);
    while !is_done {
        watch(paths, if during_check { None } else { deadline() }, |texts| {
            let why = missing(texts);
            is_done = why.is_none();
            Ok(why.filter(|_| is_checked(texts) == during_check))
        })?;
        during_check = !during_check;
    }
    Ok(())
}

/// The line that is on the terminal now. It is wiped in the end.
#[derive(Default)]
struct Progress(String);

impl Progress {
    fn show(&mut self, text: &str) {
        if text != self.0 && stderr().is_terminal() {
            // Erased, and written without wrapping (console_codes(4)): only one line can be written over.
            drop(write!(stderr().lock(), "\r\x1b[K\x1b[?7l{text}\x1b[?7h"));
            text.clone_into(&mut self.0);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}

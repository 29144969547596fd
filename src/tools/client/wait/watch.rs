//! Files of the tree, read again whenever one changes; on a terminal, a line that says what is waited for.

use std::{
    fs::File,
    io::{IsTerminal, Read, Seek, Write, stderr},
    os::fd::AsFd,
    path::PathBuf,
    time::Instant,
};

use holdfast_tree::{plain_file, typed_file, wait::Verdict};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::de::DeserializeOwned;

use crate::{
    client::tree::{Tree, unreadable},
    failure::{Outcome, fail},
};

/// A change is noticed so soon even if the wake-up was missed.
const LOOK_EVERY_MS: u16 = 1_000;

/// Gives `missing` the texts of the files until it says that nothing is (None), or fails, or the time is up.
pub(crate) fn watch(
    tree: Tree<'_>,
    files: &[&str],
    until: Option<Instant>,
    mut missing: impl FnMut(&[String]) -> Verdict,
) -> Outcome {
    let paths = Vec::from_iter(files.iter().map(|file| tree.path(plain_file(file))));
    let open =
        |(file, path): (_, &PathBuf)| File::open(tree.path(file)).map_err(|error| unreadable(path, &error));
    let files = files.iter().zip(&paths).map(open).collect::<Result<Vec<_>, _>>()?;
    let mut progress = Progress::default();
    loop {
        let mut texts = Vec::new();
        for (mut file, path) in files.iter().zip(&paths) {
            let mut text = String::new();
            if let Err(error) = file.rewind().and_then(|()| file.read_to_string(&mut text)) {
                return fail(format!("{} cannot be read any longer: {error}", path.display()));
            }
            texts.push(text.trim_end().to_owned());
        }
        let Some(why) = missing(&texts).or_else(fail)? else { return Ok(()) };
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

/// The same for the typed form of one file.
pub(super) fn watch_typed<T: DeserializeOwned>(
    tree: Tree<'_>,
    file: &str,
    until: Option<Instant>,
    mut missing: impl FnMut(&T) -> Verdict,
) -> Outcome {
    watch(tree, &[&typed_file(file)], until, |texts| {
        missing(&serde_json::from_str(&texts[0]).map_err(|error| error.to_string())?)
    })
}

/// Has no timeout while a thin pool's check is the reason to wait. `deadline` is for the time before a check, and again
/// for the time after it. `watch` passes what is missing, and whether a check is why, through its second argument.
pub(crate) fn plus_check(
    deadline: impl Fn() -> Option<Instant>,
    watch: impl Fn(Option<Instant>, &mut dyn FnMut(Option<String>, bool) -> Verdict) -> Outcome,
) -> Outcome {
    let (mut is_done, mut during_check) = (false, false);
    while !is_done {
        watch(if during_check { None } else { deadline() }, &mut |why, is_checked| {
            is_done = why.is_none();
            Ok(why.filter(|_| is_checked == during_check))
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

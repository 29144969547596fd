//! One volume that is waited for, as its directory in the tree shows it.

use std::{
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::values::names::VolumeName;
use holdfast_tree::wait;

use super::watch::{watch, watch_plus_check};
use crate::{
    client::tree::{Tree, unreadable},
    failure::{Failure, Outcome, fail},
};

/// What failed is tried again, after half a second at first: what is failed for so long was tried six times.
const FAILED_FOR: Duration = Duration::from_secs(30);
/// A size that was just written on another box is looked for so often, with this pause.
const LOOKS: (u32, Duration) = (20, Duration::from_millis(50));
/// A write that was refused no longer ago than this is taken for what is waited for.
const JUST_NOW: Duration = Duration::from_secs(3);
/// So many names are offered for one that is not there.
const NAMES_SHOWN: usize = 8;

pub(crate) struct Awaited<'a> {
    tree: Tree<'a>,
    name: VolumeName,
    dir: PathBuf,
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default().trim_end().to_owned()
}

impl<'a> Awaited<'a> {
    /// By its name, or its directory as a shell completes it. Fails where there is none, or it has no size or is undeployed.
    pub(crate) fn find(tree: Tree<'a>, word: &str) -> Result<Self, Failure> {
        let word = word.trim_end_matches('/');
        let name = VolumeName::new(word.rsplit_once("volumes/").map_or(word, |(_, name)| name))?;
        let volumes = tree.path("volumes");
        let volume = Self { tree, dir: volumes.join(name.as_str()), name };
        let name = &volume.name;
        if !volume.dir.exists() {
            let all = fs::read_dir(&volumes).map_err(|error| unreadable(&volumes, &error))?;
            let all = all.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
            let others = alike(name.as_str(), all.collect());
            return fail(format!("there is no volume \"{name}\" in {}; {others}", volumes.display()));
        }
        for _ in 0..LOOKS.0 {
            if !matches!(read(&volume.dir.join("state")).as_str(), "unsized" | "undeployed") {
                return Ok(volume);
            }
            volume.check_not_refused()?;
            sleep(LOOKS.1);
        }
        fail(match volume.error().as_str() {
            _ if read(&volume.dir.join("state")) == "undeployed" => {
                format!("{name} has no copies: to create them, echo 1 > {}/deployed", volume.dir.display())
            }
            "" => format!("{name} has no size yet: echo 20G > {}/size", volume.dir.display()),
            why => format!("{name} has no size yet: {why}"),
        })
    }

    fn error(&self) -> String {
        read(&self.dir.join("error"))
    }

    /// Fails where the last write on this box was refused a moment ago: only then `error` is newer than the
    /// files beside it.
    pub(crate) fn check_not_refused(&self) -> Outcome {
        let time = |file| fs::metadata(self.dir.join(file)).and_then(|about| about.modified()).ok();
        let refused = time("error").filter(|at| Some(*at) > time("id"));
        let just_now = refused.and_then(|at| at.elapsed().ok()).is_some_and(|ago| ago <= JUST_NOW);
        match just_now.then(|| self.error()).filter(|why| !why.is_empty()) {
            Some(why) => fail(format!("the last write to a setting of {} was refused: {why}", self.name)),
            None => Ok(()),
        }
    }

    /// Until it can be used at the size that was asked. With `synced`, and once it is seen to move, until it has
    /// all copies and votes.
    pub(crate) fn wait(&self, mut synced: bool, until: Option<Instant>) -> Outcome {
        let name = &self.name;
        let mut paths = vec![self.dir.join("state")];
        // A daemon of an older version has no such files.
        paths.extend(
            ["pending", "serving"].map(|file| self.dir.join(file)).into_iter().filter(|path| path.exists()),
        );
        let serve_on = read(&self.dir.join("serve-on"));
        let mut failed = Lasting::default();
        watch(&paths, until, |texts| {
            let state = &texts[0];
            if failed.has_lasted(matches!(wait::first_word(state), "failed" | "wedged")) {
                return fail(format!("{name} is {state}; see {}/error", self.dir.display()));
            }
            wait::check_served(name.as_str(), texts.get(2).map_or("", String::as_str), &serve_on)
                .or_else(fail)?;
            Ok(wait::volume(name.as_str(), state, texts.get(1).map_or("", String::as_str), &mut synced))
        })?;
        wait::check_rolled_back(name.as_str(), &self.error()).or_else(fail)
    }

    /// Until a rollback that is under way is done; fails if it fails. One that failed earlier stops no boot and
    /// no failover.
    pub(crate) fn rolled_back(&self, until: Option<Instant>) -> Outcome {
        if self.watch_pending(wait::rollback, until)? {
            return wait::check_rolled_back(self.name.as_str(), &self.error()).or_else(fail);
        }
        Ok(())
    }

    /// Until this box has its leg, if it was just made a client.
    pub(crate) fn arrived(&self, until: Option<Instant>) -> Outcome {
        let here = self.dir.join("on").join(read(&self.tree.path("debug/box")));
        self.watch_pending(|name, pending| wait::links(name, pending).filter(|_| !here.exists()), until)
            .map(drop)
    }

    /// Until nothing is `missing` by the name and `pending`. False: nothing was.
    fn watch_pending(
        &self,
        missing: impl Fn(&str, &str) -> Option<String>,
        until: Option<Instant>,
    ) -> Result<bool, Failure> {
        let (name, path) = (self.name.as_str(), self.dir.join("pending"));
        if missing(name, &read(&path)).is_none() {
            return Ok(false);
        }
        watch(&[path], until, |texts| Ok(missing(name, &texts[0]))).map(|()| true)
    }

    /// Until it can be opened on this box. `patient`: also while a box keeps failing at it.
    pub(crate) fn openable(&self, patient: bool, until: Option<Instant>) -> Outcome {
        let name = &self.name;
        let mut failed = Lasting::default();
        watch(&[self.tree.path("debug/usable")], until, |texts| {
            let Some(why) = wait::device(name.as_str(), &texts[0]) else { return Ok(None) };
            if failed.has_lasted(!patient && !self.error().is_empty()) {
                return fail(format!("{why}: {}", self.error()));
            }
            Ok(Some(format!("{why}; see {}/status", self.dir.display())))
        })
    }

    /// Until it can be opened on this box, however long its thin pool is checked.
    pub(crate) fn openable_after_check(&self, deadline: impl Fn() -> Option<Instant>) -> Outcome {
        let name = self.name.as_str();
        let paths = ["debug/usable", "debug/checking"].map(|file| self.tree.path(file));
        let missing = |texts: &[String]| {
            wait::device(name, &texts[0]).map(|why| format!("{why}; see {}/status", self.dir.display()))
        };
        self.rolled_back(deadline())?;
        watch_plus_check(&paths, deadline, missing, |texts| wait::is_checked(name, &texts[1]))
    }

    /// Asks for the role primary on this box, where DRBD needs that. It is never taken from another box.
    pub(crate) fn promote(&self) -> Outcome {
        let (name, dir, path) = (&self.name, self.dir.display(), self.tree.path("debug/box"));
        let me = fs::read_to_string(&path).map_err(|error| unreadable(&path, &error))?;
        let me = me.trim_end();
        let nine = read(&self.tree.path(format!("nodes/{me}/drbd"))).starts_with('9');
        let role = self.dir.join(format!("on/{me}/role"));
        if !role.exists() {
            let how =
                if nine { format!("mkdir {dir}/on/{me}") } else { format!("mv {dir}/on/BOX {dir}/on/{me}") };
            return fail(format!(
                "{name} is not on {me}: run this on a box listed in {dir}/on, or make the volume available \
                 here: {how}"
            ));
        }
        if nine {
            let users = read(&self.dir.join("used-by"));
            let is_free = users.split(' ').any(|on| on == "-" || on == me);
            if !is_free && read(&self.dir.join("two-primaries")) == "none" {
                return fail(format!("{name} is in use on {users}: unmount it there first"));
            }
        } else if read(&role) != "primary"
            && let Err(error) = fs::write(&role, "primary\n")
        {
            let why = Some(self.error()).filter(|why| !why.is_empty()).unwrap_or_else(|| error.to_string());
            return fail(format!("{me} was not made Primary: {why}"));
        }
        Ok(())
    }
}

/// Since when something has been failing without a break.
#[derive(Default)]
struct Lasting(Option<Instant>);

impl Lasting {
    fn has_lasted(&mut self, fails: bool) -> bool {
        self.0 = fails.then(|| self.0.unwrap_or_else(Instant::now));
        self.0.is_some_and(|since| since.elapsed() >= FAILED_FOR)
    }
}

/// The names that there are, those first that have most letters in common with what was typed.
fn alike(typed: &str, mut names: Vec<String>) -> String {
    if names.is_empty() {
        return "there is none yet".to_owned();
    }
    let lacks = |one: &str, other: &str| {
        one.chars().filter(|c| !other.chars().any(|o| o.eq_ignore_ascii_case(c))).count()
    };
    names.sort_by_cached_key(|name| {
        (lacks(name, typed) + lacks(typed, name), name.len().abs_diff(typed.len()))
    });
    let more = if names.len() > NAMES_SHOWN { " ..." } else { "" };
    names.truncate(NAMES_SHOWN);
    format!("the volumes are: {}{more}", names.join(" "))
}

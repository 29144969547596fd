//! One volume that is waited for, by its [`Progress`].

use std::{
    fs,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant, UNIX_EPOCH},
};

use holdfast_model::values::names::VolumeName;
use holdfast_tree::{
    inventory::{Progress, VolumeState},
    wait::{self, Verdict},
};

use super::watch::{plus_check, watch_typed};
use crate::{
    client::tree::{Tree, unreadable},
    failure::{Failure, Outcome, fail},
};

/// What failed is tried again, after half a second at first: what is failed for so long was tried six times.
const FAILED_FOR: Duration = Duration::from_secs(30);
/// A size that was just written on another box is looked for so often, with this pause.
const LOOKS: (u32, Duration) = (20, Duration::from_millis(50));
/// So many names are offered for one that is not there.
const NAMES_SHOWN: usize = 8;

pub(crate) struct Awaited<'a> {
    tree: Tree<'a>,
    dir: PathBuf,
    /// Its file `state`, relative to the tree.
    state: String,
}

impl<'a> Awaited<'a> {
    /// By its name, or its directory as a shell completes it. Fails where there is none, or it has no size or is undeployed.
    pub(crate) fn find(tree: Tree<'a>, word: &str) -> Result<Self, Failure> {
        let word = word.trim_end_matches('/');
        let name = VolumeName::new(word.rsplit_once("volumes/").map_or(word, |(_, name)| name))?;
        let volumes = tree.path("volumes");
        let volume = Self { tree, dir: volumes.join(name.as_str()), state: format!("volumes/{name}/state") };
        if !volume.dir.exists() {
            let all = fs::read_dir(&volumes).map_err(|error| unreadable(&volumes, &error))?;
            let all = all.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
            let others = alike(name.as_str(), all.collect());
            return fail(format!("there is no volume \"{name}\" in {}; {others}", volumes.display()));
        }

        for _ in 0..LOOKS.0 {
            let now = volume.look()?;
            if now.staged || !matches!(now.state, VolumeState::Unsized | VolumeState::Undeployed) {
                return Ok(volume);
            }
            volume.check_not_refused()?;
            sleep(LOOKS.1);
        }

        let (now, dir) = (volume.look()?, volume.dir.display());
        fail(match now.error.as_str() {
            _ if now.state == VolumeState::Undeployed => {
                format!("{name} has no copies: to create them, echo 1 > {dir}/deployed")
            }
            "" => format!("{name} has no size yet: echo 20G > {dir}/size"),
            why => format!("{name} has no size yet: {why}"),
        })
    }

    fn look(&self) -> Result<Progress, Failure> {
        self.tree.typed(&self.state)
    }

    fn watch(&self, until: Option<Instant>, missing: impl FnMut(&Progress) -> Verdict) -> Outcome {
        watch_typed(self.tree, &self.state, until, missing)
    }

    /// Fails where the last write on this box was refused a moment ago.
    pub(crate) fn check_not_refused(&self) -> Outcome {
        let Progress { name, error, refused_at_ms, .. } = self.look()?;
        let now_ms = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
        if !error.is_empty() && refused_at_ms.is_some_and(|at_ms| wait::is_just_now(at_ms, now_ms)) {
            return fail(format!("the last write to a setting of {name} was refused: {error}"));
        }
        Ok(())
    }

    /// Until it can be used at the size that was asked. With `synced`, and once it is seen to move, until it has
    /// all copies and votes.
    pub(crate) fn wait(&self, synced: bool, until: Option<Instant>) -> Outcome {
        let (mut usable, mut failed) = (wait::usable(synced), Lasting::default());
        self.watch(until, |now| {
            if failed.has_lasted(matches!(now.state, VolumeState::Failed | VolumeState::Wedged)) {
                return Err(format!("{} is {}; see {}/error", now.name, now.detail, self.dir.display()));
            }
            usable(now)
        })
    }

    /// Until a rollback that is under way is done; fails if it fails.
    pub(crate) fn rolled_back(&self, until: Option<Instant>) -> Outcome {
        self.watch(until, wait::rolled_back())
    }

    /// Until this box has its leg, if it was just made a client.
    pub(crate) fn arrived(&self, until: Option<Instant>) -> Outcome {
        self.watch(until, wait::arrived)
    }

    fn why_closed(&self, now: &Progress) -> Option<String> {
        wait::device(now).map(|why| format!("{why}; see {}/status", self.dir.display()))
    }

    /// Until it can be opened on this box. `patient`: also while a box keeps failing at it.
    pub(crate) fn openable(&self, patient: bool, until: Option<Instant>) -> Outcome {
        let mut failed = Lasting::default();
        self.watch(until, |now| match wait::device(now) {
            Some(why) if failed.has_lasted(!patient && !now.error.is_empty()) => {
                Err(format!("{why}: {}", now.error))
            }
            Some(_) | None => Ok(self.why_closed(now)),
        })
    }

    /// Until it can be opened on this box, however long its thin pool is checked.
    pub(crate) fn openable_after_check(&self, deadline: impl Fn() -> Option<Instant>) -> Outcome {
        self.rolled_back(deadline())?;
        plus_check(deadline, |until, pass| {
            self.watch(until, |now| pass(self.why_closed(now), now.checked_here))
        })
    }

    /// Asks for the role primary on this box, where DRBD needs that. It is never taken from another box.
    pub(crate) fn promote(&self) -> Outcome {
        let (me, now, dir) = (self.tree.me()?, self.look()?, self.dir.display());
        let name = &now.name;
        let Some(is_primary) = now.primary_here else {
            let how = match now.promotes_by_opening {
                true => format!("mkdir {dir}/on/{me}"),
                false => format!("mv {dir}/on/BOX {dir}/on/{me}"),
            };
            return fail(format!(
                "{name} is not on {me}: run this on a box listed in {dir}/on, or make the volume available \
                 here: {how}"
            ));
        };

        if now.promotes_by_opening {
            if !now.users.is_empty() && !now.is_used_on(&me) && !now.two_primaries {
                return fail(format!("{name} is in use on {}: unmount it there first", now.used_by()));
            }
        } else if !is_primary
            && let Err(error) = fs::write(self.dir.join(format!("on/{me}/role")), "primary\n")
        {
            let why = self.look().ok().map(|now| now.error).filter(|why| !why.is_empty());
            return fail(format!("{me} was not made Primary: {}", why.unwrap_or_else(|| error.to_string())));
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

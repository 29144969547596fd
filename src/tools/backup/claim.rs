//! A volume's `backup-state`. The leader accepts only the next serial, so a box that was replaced can change nothing.

use std::{
    fs,
    io::ErrorKind,
    thread::sleep,
    time::{Duration, Instant, UNIX_EPOCH},
};

use holdfast_model::{
    backup::{State, snapshot_time},
    util::ascii,
};

use super::decide::turn::SKEW_S;
use crate::{
    client::Volume,
    failure::{Failure, Outcome, fail},
};

pub(super) const FILE: &str = "backup-state";
const TEXT_MAX_BYTES: usize = 640;
/// A run outlasts an election or a restart of the daemon.
const PATIENCE: Duration = Duration::from_secs(120);

/// Seconds since 1970.
pub(super) fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}

pub(super) struct Claim<'a> {
    pub(super) volume: Volume<'a>,
    pub(super) id: String,
    pub(super) state: State,
}

impl<'a> Claim<'a> {
    pub(super) fn read(volume: Volume<'a>) -> Result<Self, Failure> {
        let text = volume.read(FILE)?;
        let state = if text == "none" { State::default() } else { serde_json::from_str(&text)? };
        Ok(Self { id: volume.read("id")?, volume, state })
    }

    /// Writes the state. False: another box was first, or the volume is gone.
    pub(super) fn try_save(&mut self) -> Result<bool, Failure> {
        let State { serial, postponed, stored, standby, .. } = &mut self.state;
        *serial += 1;
        let texts = [postponed, &mut stored.error, &mut standby.error].into_iter().flatten();
        texts.chain(stored.damage.as_mut().map(|it| &mut it.why)).for_each(shorten);

        let (json, begun) = (serde_json::to_string(&self.state)?, Instant::now());
        loop {
            let result = match fs::read_to_string(self.volume.path("id")) {
                Ok(id) if id.trim() != self.id => return Ok(false),
                id => id.and_then(|_| fs::write(self.volume.path(FILE), &json)),
            };
            let Err(error) = result else { return Ok(true) };
            let is_gone = error.kind() == ErrorKind::NotFound && self.volume.tree.path("volumes").exists();
            if is_gone || error.kind() == ErrorKind::AlreadyExists {
                return Ok(false);
            }
            if begun.elapsed() > PATIENCE || error.kind() == ErrorKind::StorageFull {
                return fail(format!("its {FILE} cannot be written ({error}): see holdfast health"));
            }
            sleep(PATIENCE / 30);
        }
    }

    /// Fails unless this box still has the run.
    pub(super) fn save(&mut self) -> Outcome {
        let saved = self.try_save();
        if let Ok(true) = saved {
            return Ok(());
        }
        // No later write of this run may match by chance.
        self.id.clear();
        saved.and(fail("another box has taken the run over, or the volume was renamed or removed"))
    }

    /// Removes the snapshots of runs, if this box still has the run. Those stay that the state names, and those taken at
    /// `kept_from_s` or later.
    pub(super) fn tidy(&mut self, kept_from_s: Option<u64>) -> Outcome {
        // A thick pool keeps no base: its snapshots slow writes down, and track no changes.
        if self.volume.is_thin().is_ok_and(|is_thin| !is_thin) {
            (self.state.stored.base, self.state.standby.base, self.state.offered) = (None, None, None);
        }

        let needed = [&self.state.stored.base, &self.state.standby.base, &self.state.offered];
        let is_kept = |at_s| kept_from_s.is_some_and(|from_s| (from_s..=now_s() + SKEW_S).contains(&at_s));
        let is_spare = |name: &String| {
            let is_old = snapshot_time(name).is_some_and(|at_s| !is_kept(at_s));
            is_old && !needed.iter().any(|it| it.as_ref() == Some(name))
        };
        let spare = Vec::from_iter(self.volume.list("snapshots")?.into_iter().filter(is_spare));
        if !spare.is_empty() {
            self.save()?;
        }
        spare.iter().try_for_each(|name| self.volume.remove_snapshot(name))
    }
}

/// So that four of them fit into one write. JSON doubles quotation marks and backslashes.
fn shorten(text: &mut String) {
    let mut bytes = 0;
    let fits = |c: &char| {
        bytes += 1 + usize::from("\"\\".contains(*c));
        bytes <= TEXT_MAX_BYTES
    };
    *text = ascii::line(text).chars().take_while(fits).collect();
}

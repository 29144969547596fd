//! A volume's `backup-state`. The leader accepts only the next serial, so a box that was replaced can change nothing.

use std::{
    fs,
    io::ErrorKind,
    thread::sleep,
    time::{Duration, Instant, UNIX_EPOCH},
};

use crate::{
    client::Volume,
    core::model::{
        backup::{State, is_own_snapshot},
        util::ascii,
    },
    failure::{Failure, Outcome, fail},
};

pub(super) const FILE: &str = "backup-state";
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
        // All three must fit into one write, even if JSON doubles each character.
        for text in [postponed, &mut stored.error, &mut standby.error].into_iter().flatten() {
            *text = format!("{:.550}", ascii::line(text));
        }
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

    /// Removes the snapshots of runs that the state does not name, if this box still has the run.
    pub(super) fn tidy(&mut self) -> Outcome {
        let needed = [&self.state.stored.base, &self.state.standby.base, &self.state.offered];
        let mut spare = self.volume.list("snapshots")?;
        spare.retain(|name| is_own_snapshot(name) && !needed.iter().any(|it| it.as_ref() == Some(name)));
        if !spare.is_empty() {
            self.save()?;
        }
        spare.iter().try_for_each(|name| self.volume.remove_snapshot(name))
    }
}

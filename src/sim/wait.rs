//! `holdfast wait` on a model box. It ends at the first event after which the real command could.

use holdfast_tree::{
    self as tree,
    inventory::Progress,
    wait::{self, Verdict},
};

use super::{
    command::{Until, Verb},
    drbd::BoxId,
    world::World,
};

/// As with `--timeout 300`.
const TIMEOUT_MS: u64 = 300_000;

impl World {
    /// The error is the sentence with which the command fails.
    pub(super) fn wait(&mut self, at: BoxId, until: Until, what: &str) -> Result<(), String> {
        if what.contains(['@', '/']) {
            let dir = what
                .split_once('@')
                .map_or(what.to_owned(), |(of, name)| format!("volumes/{of}/snapshots/{name}"));
            return self.watch(|world| {
                let json = world.text(at, &tree::typed_file(&format!("{dir}/state")))?;
                wait::snapshot(what, &serde_json::from_str(&json).map_err(|error| error.to_string())?)
            });
        }

        let look = |world: &World| {
            let now = world.view(at).and_then(|view| Progress::of(&view, what));
            now.ok_or_else(|| format!("volumes/{what}/state: no such file"))
        };
        if matches!(until, Until::Usable | Until::Synced) {
            let mut usable = wait::usable(until == Until::Synced);
            return self.watch(|world| usable(&look(world)?));
        }

        let mut rolled_back = wait::rolled_back();
        self.watch(|world| rolled_back(&look(world)?))?;
        if until == Until::Primary {
            self.watch(|world| wait::arrived(&look(world)?))?;
            let (now, role) =
                (look(self)?, format!("volumes/{what}/on/{}/role", self.text(at, "debug/box")?));
            let is_primary = now.primary_here.ok_or_else(|| format!("{role}: no such file"))?;
            if !is_primary && !now.promotes_by_opening {
                let promote = Verb::Write(role, "primary".to_owned());
                let ticket = self.ask(at, &promote).map_err(|refusal| refusal.text)?;
                self.watch(|world| match world.answers.get(&ticket) {
                    Some(answer) => answer.clone().map(|()| None).map_err(|refusal| refusal.text),
                    None => Ok(Some("no answer came".to_owned())),
                })?;
            }
        }
        self.watch(|world| Ok(wait::device(&look(world)?)))
    }

    /// A file of a box's tree, without its last newline.
    pub(super) fn text(&self, at: BoxId, path: &str) -> Result<String, String> {
        let bytes = self.view(at).and_then(|view| tree::read(&view, path));
        Ok(String::from_utf8_lossy(&bytes.ok_or(format!("{path}: no such file"))?).trim_end().to_owned())
    }

    fn watch(&mut self, mut missing: impl FnMut(&Self) -> Verdict) -> Result<(), String> {
        let limit_ms = self.now_ms + TIMEOUT_MS;
        while let Some(why) = missing(self)? {
            if self.check.broken.is_some() || !self.step(limit_ms) {
                return Err(format!("{why} after the timeout"));
            }
        }
        Ok(())
    }
}

//! `holdfast wait` on a model box. It ends at the first event after which the real command could.

use holdfast_tree::{self as tree, wait};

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
            return self.watch(|world| wait::snapshot(what, &world.text(at, &format!("{dir}/state"))?));
        }
        let file = |world: &World, name: &str| world.text(at, &format!("volumes/{what}/{name}"));
        if matches!(until, Until::Usable | Until::Synced) {
            let (mut synced, serve_on) = (until == Until::Synced, file(self, "serve-on").unwrap_or_default());
            self.watch(|world| {
                wait::check_served(what, &file(world, "serving")?, &serve_on)?;
                Ok(wait::volume(what, &file(world, "state")?, &file(world, "pending")?, &mut synced))
            })?;
            return wait::check_rolled_back(what, &file(self, "error")?);
        }
        if wait::rollback(what, &file(self, "pending")?).is_some() {
            self.watch(|world| Ok(wait::rollback(what, &file(world, "pending")?)))?;
            wait::check_rolled_back(what, &file(self, "error")?)?;
        }
        if until == Until::Primary {
            let me = self.text(at, "debug/box")?;
            let role = format!("on/{me}/role");
            self.watch(|world| {
                Ok(wait::links(what, &file(world, "pending")?).filter(|_| file(world, &role).is_err()))
            })?;
            if file(self, &role)? != "primary"
                && !self.text(at, &format!("nodes/{me}/drbd"))?.starts_with('9')
            {
                let promote = Verb::Write(format!("volumes/{what}/{role}"), "primary".to_owned());
                let ticket = self.ask(at, &promote).map_err(|refusal| refusal.text)?;
                self.watch(|world| match world.answers.get(&ticket) {
                    Some(answer) => answer.clone().map(|()| None).map_err(|refusal| refusal.text),
                    None => Ok(Some("no answer came".to_owned())),
                })?;
            }
        }
        self.watch(|world| Ok(wait::device(what, &world.text(at, "debug/usable")?)))
    }

    /// A file of a box's tree, without its last newline.
    pub(super) fn text(&self, at: BoxId, path: &str) -> Result<String, String> {
        let bytes = self.view(at).and_then(|view| tree::read(&view, path));
        Ok(String::from_utf8_lossy(&bytes.ok_or(format!("{path}: no such file"))?).trim_end().to_owned())
    }

    fn watch(
        &mut self,
        mut missing: impl FnMut(&Self) -> Result<Option<String>, String>,
    ) -> Result<(), String> {
        let limit_ms = self.now_ms + TIMEOUT_MS;
        while let Some(why) = missing(self)? {
            if self.check.broken.is_some() || !self.step(limit_ms) {
                return Err(format!("{why} after the timeout"));
            }
        }
        Ok(())
    }
}

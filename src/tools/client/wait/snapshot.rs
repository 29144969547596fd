//! One snapshot that is waited for.

use std::{path::PathBuf, time::Instant};

use holdfast_model::values::names::{GroupName, SnapshotName};
use holdfast_tree::{inventory::Readiness, wait};

use super::watch::watch_typed;
use crate::{
    client::tree::{Tree, unreadable},
    failure::{Failure, Outcome, fail},
};

/// A snapshot's directory in the tree.
pub(crate) struct Snapshot<'a> {
    tree: Tree<'a>,
    /// As it was typed.
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
    /// Its file `state`, relative to the tree.
    state: String,
}

impl<'a> Snapshot<'a> {
    /// By `VOLUME@SNAPSHOT`, or its directory, also in a group. None: the word is not like that. Fails where
    /// there is none.
    pub(crate) fn find(tree: Tree<'a>, word: &str) -> Option<Result<Self, Failure>> {
        let word = word.trim_end_matches('/');
        let (whose, name) = word.rsplit_once("/snapshots/").or(word.split_once('@'))?;
        let (above, whose) = whose.rsplit_once('/').unwrap_or(("", whose));
        let found = || {
            let what = if above.ends_with("groups") { "group" } else { "volume" };
            let kind = tree.path(format!("{what}s"));
            kind.metadata().map_err(|error| unreadable(&kind, &error))?;
            let all = kind.join(GroupName::new(whose)?.as_str()).join("snapshots");
            if !all.exists() {
                return fail(format!(
                    "there is no {what} \"{whose}\": to see the existing names, run ls {}",
                    kind.display()
                ));
            }
            let dir = all.join(SnapshotName::new(name)?.as_str());
            if !dir.exists() {
                return fail(format!(
                    "there is no snapshot \"{whose}@{name}\": to see the existing names, run ls {}",
                    all.display()
                ));
            }
            Ok(Self {
                tree,
                name: format!("{whose}@{name}"),
                dir,
                state: format!("{what}s/{whose}/snapshots/{name}/state"),
            })
        };
        Some(found())
    }

    /// With the line in `state`.
    pub(crate) fn readiness(&self) -> Result<(Readiness, String), Failure> {
        self.tree.typed(&self.state)
    }

    /// Until it can be read.
    pub(crate) fn wait(&self, until: Option<Instant>) -> Outcome {
        watch_typed(self.tree, &self.state, until, |now| wait::snapshot(&self.name, now))
    }
}

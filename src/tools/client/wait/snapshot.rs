//! One snapshot that is waited for.

use std::{path::PathBuf, time::Instant};

use holdfast_model::values::names::{GroupName, SnapshotName};
use holdfast_tree::wait;

use super::watch::watch;
use crate::{
    client::tree::{Tree, unreadable},
    failure::{Failure, Outcome, fail},
};

/// A snapshot's directory in the tree.
pub(crate) struct Snapshot {
    /// As it was typed.
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
}

impl Snapshot {
    /// By `VOLUME@SNAPSHOT`, or its directory, also in a group. None: the word is not like that. Fails where
    /// there is none.
    pub(crate) fn find(tree: Tree<'_>, word: &str) -> Option<Result<Self, Failure>> {
        let word = word.trim_end_matches('/');
        let (whose, name) = word.rsplit_once("/snapshots/").or(word.split_once('@'))?;
        let (above, whose) = whose.rsplit_once('/').unwrap_or(("", whose));
        let found = || {
            let kind = tree.path(if above.ends_with("groups") { "groups" } else { "volumes" });
            kind.metadata().map_err(|error| unreadable(&kind, &error))?;
            let all = kind.join(GroupName::new(whose)?.as_str()).join("snapshots");
            if !all.exists() {
                let what = if kind.ends_with("groups") { "group" } else { "volume" };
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
            Ok(Self { name: format!("{whose}@{name}"), dir })
        };
        Some(found())
    }

    /// Until it can be read.
    pub(crate) fn wait(&self, until: Option<Instant>) -> Outcome {
        let name = &self.name;
        watch(&[self.dir.join("state")], until, |texts| wait::snapshot(name, &texts[0]).or_else(fail))
    }
}

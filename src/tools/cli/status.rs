//! `holdfast status`, and `status.json` for the commands that build on it.

use std::{fs, path::Path};

use holdfast_tree::document::Status;

use super::{Failure, Global, Outcome, fail, say};
use crate::client::unreadable;

/// Prints the tree's `status` or `status.json`.
pub(super) fn run(args: &Global, json: bool) -> Outcome {
    read(args.mount(), if json { "status.json" } else { "status" }).map(|text| say(text.trim_end()))
}

/// A file of the tree, by its path below the mount.
pub(super) fn read(mount: &Path, name: &str) -> Result<String, Failure> {
    let path = mount.join(name);
    fs::read_to_string(&path).or_else(|error| {
        if !path.exists() && mount.join("version").exists() {
            return fail(format!(
                "{} is missing, since the daemon is an older version: systemctl restart holdfast",
                path.display()
            ));
        }
        Err(unreadable(&path, &error))
    })
}

pub(super) fn load(mount: &Path) -> Result<Status, Failure> {
    serde_json::from_str(&read(mount, "status.json")?).or_else(|error| {
        fail(format!(
            "{}/status.json is not a holdfast status file ({error}): check --mount",
            mount.display()
        ))
    })
}

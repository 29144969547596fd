//! Finds the tree, and the names in it that a shell can complete.

use std::{
    env, fs,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

use clap_complete::CompletionCandidate;
use nix::sys::statfs::{FUSE_SUPER_MAGIC, statfs};

use crate::client::DEFAULT_MOUNT;

/// The tree that the working directory is in, or else the default. A copy of a tree is none.
pub(super) fn current() -> PathBuf {
    let is_fuse = |dir: &&Path| statfs(*dir).is_ok_and(|found| found.filesystem_type() == FUSE_SUPER_MAGIC);
    // Only the shell still knows the path of a directory in a tree that was unmounted.
    let here = env::current_dir().unwrap_or_else(|_| env::var_os("PWD").unwrap_or_default().into());
    let root = here.ancestors().take_while(is_fuse).last().filter(|root| root.join("debug/box").exists());
    // A sandbox's box that is off has no mount, and a command meant for it must not reach the real cluster.
    let is_model = |dir: &&Path| {
        dir.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"box"))
            && dir.with_file_name("control").metadata().is_ok_and(|file| file.file_type().is_fifo())
    };
    root.or_else(|| here.ancestors().find(is_model)).unwrap_or(Path::new(DEFAULT_MOUNT)).to_owned()
}

fn names(dir: PathBuf) -> impl Iterator<Item = String> {
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok())
}

pub(super) fn volumes() -> Vec<CompletionCandidate> {
    names(current().join("volumes")).map(CompletionCandidate::new).collect()
}

pub(super) fn snapshots() -> Vec<CompletionCandidate> {
    let volumes = current().join("volumes");
    let of = |volume: String| {
        names(volumes.join(&volume).join("snapshots")).map(move |name| format!("{volume}@{name}"))
    };
    names(volumes.clone()).flat_map(of).map(CompletionCandidate::new).collect()
}

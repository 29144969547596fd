//! A new volume that has a temporary name until all its data is written.

use std::fs::{self, File, TryLockError};

use holdfast_model::util::hex;
use nix::sys::signal::{SigSet, SigmaskHow, Signal};

use crate::{
    client::volume::Volume,
    failure::{Failure, Outcome, fail},
};

/// The volume while it is being filled.
pub(crate) struct Unfinished<'a> {
    /// Under its temporary name.
    pub(crate) volume: Volume<'a>,
    id: String,
    _lock: File,
}

/// A name has 48 characters at most, and the suffix has nine.
pub(crate) fn temporary_name(name: &str, suffix: &str) -> String {
    match name.len() {
        ..=38 => format!("{name}.{suffix}"),
        _ => format!("{name:.29}.{:08x}.{suffix}", hex::crc(name)),
    }
}

/// Tells a running command's volume from an interrupted one's, on this box.
fn lock(volume: &Volume<'_>) -> Result<File, Failure> {
    let dir = File::open(volume.path(""))?;
    match dir.try_lock() {
        Ok(()) => Ok(dir),
        Err(TryLockError::WouldBlock) => {
            fail(format!("{} is being written by another command: wait for it, or stop it", volume.name))
        }
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Defers the signals that end a command until `work` is done.
fn uninterrupted<T>(work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    let signals = SigSet::from_iter([Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM]);
    let before = signals.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let result = work();
    before.thread_set_mask()?;
    result
}

impl<'a> Unfinished<'a> {
    /// Removes what an interrupted run left, creates `target`, lets `build` give it copies, and renames it.
    /// It starts under its final name, because DRBD and LVM keep the name that it is built under.
    pub(crate) fn create<T>(
        target: &Volume<'a>,
        suffix: &str,
        build: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<(Self, T), Failure> {
        let volume = target.tree.volume(temporary_name(&target.name, suffix));
        if volume.exists()? {
            lock(&volume).and_then(|_lock| volume.remove())?;
            volume.purge();
        }
        let built = uninterrupted(|| {
            target.ask(|| fs::create_dir(target.path("")))?;
            let rename = |built| target.ask(|| fs::rename(target.path(""), volume.path(""))).map(|()| built);
            build().and_then(rename).inspect_err(|_| drop(fs::remove_dir(target.path(""))))
        })?;
        Ok((Self { id: volume.read("id")?, _lock: lock(&volume)?, volume }, built))
    }

    /// What an interrupted run left, if it has this id.
    pub(crate) fn resume(target: &Volume<'a>, suffix: &str, id: &str) -> Result<Option<Self>, Failure> {
        let volume = target.tree.volume(temporary_name(&target.name, suffix));
        if !volume.exists()? || volume.read("id")? != id {
            return Ok(None);
        }
        Ok(Some(Self { id: id.to_owned(), _lock: lock(&volume)?, volume }))
    }

    /// The volume, unless a command on another box has started over.
    fn own(&self) -> Result<&Volume<'a>, Failure> {
        if self.volume.read("id")? != self.id {
            return fail(format!("{} was replaced by another command: wait for that one", self.volume.name));
        }
        Ok(&self.volume)
    }

    /// Gives it its final name.
    pub(crate) fn finish(&self, target: &Volume<'_>) -> Outcome {
        let volume = self.own()?;
        volume.ask(|| fs::rename(volume.path(""), target.path(""))).map_err(|failure| {
            failure.advise(&format!("the data is complete: mv volumes/{} volumes/NAME", volume.name))
        })
    }

    /// Deletes it.
    pub(crate) fn discard(&self) -> Outcome {
        self.own()?.remove().map(|()| self.volume.purge())
    }
}

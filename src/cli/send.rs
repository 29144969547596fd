//! `holdfast send`: a snapshot, or what has changed since another, as a stream on standard output.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter, IsTerminal, Write},
    ops::Range,
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Args, Failure, Outcome, fail, unreadable, wait::snapshot::Snapshot};
use crate::{
    core::model::{names::SnapshotName, thin::CHUNK_BYTES},
    edge::{
        lvm::Lvm,
        run::Programs,
        stream::{Head, Named, Writer},
        zfs::Zfs,
    },
};

/// A snapshot whose devices are open: nothing removes them meanwhile.
pub(super) struct Source {
    named: Named,
    devices: BTreeMap<u16, Device>,
}

struct Device {
    path: PathBuf,
    file: File,
    /// Bytes.
    length: u64,
}

/// A file of the tree, without its newline.
pub(super) fn read(path: &Path) -> Result<String, Failure> {
    fs::read_to_string(path).map(|text| text.trim_end().to_owned()).map_err(|error| unreadable(path, &error))
}

impl Source {
    /// By `VOLUME@SNAPSHOT`, once it is ready. Fails where it is not on this box.
    pub(super) fn open(args: &Args, word: &str) -> Result<Self, Failure> {
        let unlike = || Err(Failure::used_wrongly(format_args!("{word:?} is not like VOLUME@SNAPSHOT")));
        let snapshot = Snapshot::find(args.mount(), word).unwrap_or_else(unlike)?;
        snapshot.wait(None)?;
        let (name, dir) = (&snapshot.name, &snapshot.dir);
        let (on, me) = (read(&dir.join("on"))?, read(&args.mount().join("debug/box"))?);
        if !on.split(' ').any(|on| on == me) {
            return fail(format!("{name} is not on {me}: run this on one of its boxes, {on}"));
        }
        let mut devices = BTreeMap::new();
        for entry in fs::read_dir(dir.join("devices"))? {
            let entry = entry?;
            let (path, length) =
                (fs::read_link(entry.path().join("device"))?, read(&entry.path().join("length"))?.parse()?);
            let file = File::open(&path)
                .or_else(|error| fail(format!("{} cannot be read: {error}", path.display())))?;
            devices.insert(entry.file_name().to_string_lossy().parse()?, Device { path, file, length });
        }
        let name = SnapshotName::new(name.rsplit('@').next().unwrap_or_default())?;
        Ok(Self { named: Named { name, id: read(&dir.join("id"))? }, devices })
    }

    /// Writes a stream of it: whole, or what differs from `old`. How many chunks are in that.
    fn send(&self, old: Option<&Self>, to: impl Write) -> io::Result<u64> {
        let programs = Arc::new(Programs::resolve().map_err(io::Error::other)?);
        let devices = self.devices.iter().map(|(nr, device)| (*nr, device.length)).collect();
        let head = Head { snapshot: self.named.clone(), since: old.map(|old| old.named.clone()), devices };
        let mut writer = Writer::begin(to, &head)?;
        for (nr, new) in &self.devices {
            let old = old
                .map(|old| old.devices.get(nr).ok_or_else(|| io::Error::other("the two have other devices")));
            let old = old.transpose()?;
            for range in new.ranges(&programs, old) {
                writer.changes(*nr, range, &new.file, old.map(|old| (&old.file, old.length)))?;
            }
        }
        writer.end()
    }

    /// Whether it has anything else than `old`, as far as that goes.
    pub(super) fn differs_from(mut self, old: &Self) -> Result<bool, Failure> {
        for (new, old) in self.devices.values_mut().zip(old.devices.values()) {
            new.length = new.length.min(old.length);
        }
        Ok(self.send(Some(old), io::sink())? > 0)
    }
}

impl Device {
    /// Where it may differ from the one before: by its pool's word, or else anywhere.
    fn ranges(&self, programs: &Arc<Programs>, old: Option<&Self>) -> Vec<Range<u64>> {
        // From the old one's end on that had DRBD's metadata, or nothing.
        let shared = old.map_or(self.length, |old| old.length.min(self.length)) / CHUNK_BYTES * CHUNK_BYTES;
        let since = old.map(|old| old.path.as_path());
        let changed = Zfs::new(Arc::clone(programs)).changed(&self.path, since);
        let changed = changed.unwrap_or_else(|| Lvm::new(Arc::clone(programs)).changed(&self.path, since));
        let changed = changed.unwrap_or_else(|why| {
            drop(writeln!(io::stderr(), "holdfast: all of {} is read: {why}", self.path.display()));
            Vec::from_iter(Some(0..shared))
        });
        changed
            .into_iter()
            .map(|range| range.start..range.end.min(shared))
            .chain(Some(shared..self.length))
            .collect()
    }
}

/// Writes all of the stream, or fails.
pub(super) fn run(args: &Args) -> Outcome {
    let [word] = &args.words[..] else {
        return Err(Failure::used_wrongly("holdfast send takes one VOLUME@SNAPSHOT"));
    };
    if io::stdout().is_terminal() {
        return fail(format!("the stream is not for a terminal: holdfast send {word} > FILE"));
    }
    let new = Source::open(args, word)?;
    let volume = word.split_once('@').or(word.split_once("/snapshots/")).map_or("", |(volume, _)| volume);
    let in_full =
        |since: &String| if since.contains(['@', '/']) { since.clone() } else { format!("{volume}@{since}") };
    let old = args.since.as_ref().map(|since| Source::open(args, &in_full(since))).transpose()?;
    // Not by lines, as standard output would.
    let out = BufWriter::with_capacity(1 << 20, File::from(io::stdout().as_fd().try_clone_to_owned()?));
    new.send(old.as_ref(), out).map(drop).or_else(|error| fail(format!("{word} was not sent whole: {error}")))
}

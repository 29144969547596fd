//! `holdfast send`: a snapshot, or what has changed since another, as a stream on standard output.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter, IsTerminal, Write},
    ops::Range,
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_edge::{
    lvm::Lvm,
    run::Programs,
    stream::{Head, Named, Writer, are_equal, length_of, parts},
    zfs::Zfs,
};
use holdfast_model::{
    storage::extent::{self, Extent},
    values::{names::SnapshotName, sector_size::SectorSize},
};
use holdfast_tree::inventory::Readiness;

use crate::{
    client::{Tree, read, wait::Snapshot},
    console::{progress, warn},
    failure::{Failure, Outcome, fail},
};

/// A snapshot on this box is `away` for no longer after the daemon has started.
const AWAY_FOR: Duration = Duration::from_secs(60);
/// udev may create a new snapshot's link this much later.
const LINK_WITHIN: Duration = Duration::from_secs(10);
/// A multiple of the stream's chunks, so that it does not change the frames.
const PROGRESS_STEP_BYTES: u64 = 1 << 20;
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// A snapshot whose devices are open: nothing removes them meanwhile.
pub(crate) struct Source {
    pub(crate) named: Named,
    sector_bytes: Option<u32>,
    pub(crate) devices: BTreeMap<u16, Device>,
}

pub(crate) struct Device {
    path: PathBuf,
    pub(crate) file: File,
    /// Bytes.
    pub(crate) length: u64,
}

impl Source {
    /// By `VOLUME@SNAPSHOT`, once it is ready. Fails where it is not on this box.
    pub(crate) fn open(tree: Tree<'_>, word: &str) -> Result<Self, Failure> {
        let unlike =
            || Err(Failure::used_wrongly(format_args!("{word:?} is not of the form VOLUME@SNAPSHOT")));
        let snapshot = Snapshot::find(tree, word).unwrap_or_else(unlike)?;
        let (name, dir) = (&snapshot.name, &snapshot.dir);
        if dir.starts_with(tree.path("groups")) {
            let volumes = read(&dir.join("volumes"))?;
            return fail(format!(
                "{word:?} belongs to a group: name one volume, as VOLUME@SNAPSHOT; the group's volumes are \
                 {volumes}"
            ));
        }
        while snapshot.readiness()?.0 == Readiness::Taking {
            sleep(CHECK_EVERY);
        }
        let (on, me) = (read(&dir.join("on"))?, tree.me()?);
        if on != "-" && !on.split(' ').any(|on| on == me) {
            return fail(format!("{name} is not on {me}: run this on a box that has the snapshot ({on})"));
        }
        snapshot.wait(Some(Instant::now() + AWAY_FOR))?;
        let mut devices = BTreeMap::new();
        for entry in fs::read_dir(dir.join("devices"))? {
            let entry = entry?;
            let (path, length) =
                (fs::read_link(entry.path().join("device"))?, read(&entry.path().join("length"))?.parse()?);
            let begun = Instant::now();
            while !path.exists() && begun.elapsed() < LINK_WITHIN {
                sleep(CHECK_EVERY / 10);
            }
            let file = File::open(&path)
                .or_else(|error| fail(format!("{} cannot be read: {error}", path.display())))?;
            devices.insert(entry.file_name().to_string_lossy().parse()?, Device { path, file, length });
        }
        let name = SnapshotName::new(name.rsplit('@').next().unwrap_or_default())?;
        let sector_bytes =
            read(&dir.join("../../sector-size")).ok().and_then(|text| SectorSize::parse(&text).ok()?.bytes());
        Ok(Self { named: Named { name, id: read(&dir.join("id"))? }, sector_bytes, devices })
    }

    /// How a stream of it begins.
    pub(crate) fn head(&self, old: Option<&Self>) -> Head {
        let devices = self.devices.iter().map(|(nr, device)| (*nr, device.length)).collect();
        let since = old.map(|old| old.named.clone());
        Head { snapshot: self.named.clone(), since, devices, sector_bytes: self.sector_bytes }
    }

    /// Writes a stream of it: whole, or what differs from `old`.
    pub(crate) fn send(&self, old: Option<&Self>, to: impl Write) -> io::Result<()> {
        let mut writer = Writer::begin(to, &self.head(old))?;
        for (nr, new) in &self.devices {
            let old = old.map(|old| old.device(*nr)).transpose()?;
            let changed = new.changed(old);
            let extents = match old {
                Some(old) => extent::incremental(&changed, new.length, old.tail_below(new.length)?),
                None => extent::within(&changed, 0..new.length).filter(|extent| !extent.is_hole).collect(),
            };
            let to_read =
                extents.iter().filter(|it| !it.is_hole).map(|it| it.range.end - it.range.start).sum();
            let bar = progress::bar(format!("sending device {nr}"), to_read);
            for Extent { range, is_hole } in extents {
                if is_hole {
                    writer.zeroes(*nr, range)?;
                    continue;
                }
                for part in parts(range, PROGRESS_STEP_BYTES) {
                    writer.changes(*nr, part.clone(), &new.file, old.map(|old| (&old.file, old.length)))?;
                    bar.inc(part.end - part.start);
                }
            }
        }
        writer.end()
    }

    pub(crate) fn device(&self, nr: u16) -> io::Result<&Device> {
        self.devices.get(&nr).ok_or_else(|| io::Error::other("the two snapshots have different devices"))
    }

    /// Whether it has anything else than `old`, as far as that goes.
    pub(crate) fn differs_from(&self, old: &Self) -> Result<bool, Failure> {
        for (nr, new) in &self.devices {
            let old = old.device(*nr)?;
            for Extent { range, is_hole } in
                extent::within(&new.changed(Some(old)), 0..new.length.min(old.length))
            {
                if !are_equal(&old.file, (!is_hole).then_some(&new.file), range)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

impl Device {
    /// What follows its data and may not read as zeroes, as far as a device of `length` bytes has grown into that. The
    /// rest is unallocated headroom.
    fn tail_below(&self, length: u64) -> io::Result<Range<u64>> {
        let end = length_of(&self.file)?;
        if length <= self.length {
            return Ok(self.length..end);
        }

        let allocated = reported_changes(&self.path, None).unwrap_or_else(|_| Extent::everything());
        let data = extent::within(&allocated, self.length..end.min(length)).filter(|it| !it.is_hole);
        Ok(self.length..data.last().map_or(self.length, |it| it.range.end))
    }

    /// All that differs from the data of `old`, including what it has grown by. Fails if its pool cannot tell.
    pub(crate) fn changes_since(&self, old: &Self) -> Result<Vec<Extent>, Failure> {
        let changed = reported_changes(&self.path, Some(&old.path)).or_else(fail)?;
        Ok(extent::incremental(&changed, self.length, old.tail_below(self.length)?))
    }

    /// What its pool reports, or else everything.
    pub(crate) fn changed(&self, old: Option<&Self>) -> Vec<Extent> {
        reported_changes(&self.path, old.map(|old| old.path.as_path())).unwrap_or_else(|why| {
            warn(format_args!(
                "all of {} is read, because its used or changed blocks cannot be listed: {why}",
                self.path.display()
            ));
            Extent::everything()
        })
    }
}

/// Writes all of the stream, or fails.
pub(crate) fn run(tree: Tree<'_>, word: &str, since: Option<&str>) -> Outcome {
    if io::stdout().is_terminal() {
        return fail(format!(
            "the stream is not written to a terminal: redirect it, as in holdfast send {word} > FILE"
        ));
    }
    let new = Source::open(tree, word)?;
    let volume = word.split_once('@').or(word.split_once("/snapshots/")).map_or("", |(volume, _)| volume);
    let in_full =
        |since: &str| if since.contains(['@', '/']) { since.to_owned() } else { format!("{volume}@{since}") };
    let old = since.map(|since| Source::open(tree, &in_full(since))).transpose()?;
    // Not by lines, as standard output would.
    let out = BufWriter::with_capacity(1 << 20, File::from(io::stdout().as_fd().try_clone_to_owned()?));
    new.send(old.as_ref(), out).or_else(|error| fail(format!("{word} was not sent completely: {error}")))
}

/// Where a thin or ZFS device may differ from the one before, or from zeroes, as its pool reports.
pub(crate) fn reported_changes(device: &Path, since: Option<&Path>) -> Result<Vec<Extent>, String> {
    let programs = Arc::new(Programs::resolve().map_err(|error| error.to_string())?);
    let in_zpool = Zfs::new(Arc::clone(&programs)).changed(device, since);
    in_zpool.unwrap_or_else(|| Lvm::new(programs).changed(device, since))
}

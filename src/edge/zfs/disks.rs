//! The disks of a zpool. ZFS puts a partition table on a disk that it gets, and lies in the first partition.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use holdfast_model::{
    step::{StepClass, StepError, errors::refused},
    storage::lv,
    values::names::PoolName,
};

use super::{
    DEADLINE, Zfs,
    listing::{self, Leaf, PROPERTY},
};
use crate::{
    outcome::step_error,
    run::{RunError, Tool, run},
    tags::OURS,
};

fn sys(device: &str) -> PathBuf {
    Path::new("/sys/class/block").join(device.trim_start_matches("/dev/"))
}

fn named(sys: &Path) -> Option<String> {
    Some(format!("/dev/{}", sys.file_name()?.to_str()?))
}

/// The partition that ZFS has made for itself on a disk: number 1, with only number 9 beside it.
fn partition(disk: &str) -> Option<String> {
    let number = |of: &Path| fs::read_to_string(of.join("partition")).ok()?.trim().parse::<u32>().ok();
    let entries = fs::read_dir(sys(disk)).ok()?.flatten().map(|entry| entry.path());
    let all: BTreeMap<_, _> = entries.filter_map(|path| Some((number(&path)?, path))).collect();
    named(all.get(&1).filter(|_| all.keys().eq(&[1, 9]))?)
}

/// The disk of such a partition. Any other device is itself, since the rest of its disk is somebody else's.
fn whole(device: &str) -> String {
    let disk = fs::canonicalize(sys(device).join("..")).ok().and_then(|disk| named(&disk));
    disk.filter(|disk| partition(disk).is_some_and(|it| it == device)).unwrap_or_else(|| device.to_owned())
}

/// A name of the disk that is the same after a boot, if it has one: ZFS keeps it.
fn lasting(device: &str) -> String {
    let links = fs::read_dir("/dev/disk/by-id").into_iter().flatten().flatten().map(|link| link.path());
    let link = links.filter(|link| fs::canonicalize(link).is_ok_and(|to| to == Path::new(device))).min();
    link.map_or_else(|| device.to_owned(), |link| link.display().to_string())
}

impl Zfs {
    pub(super) fn disks(&self, pool: &PoolName) -> Result<Vec<Leaf>, StepError> {
        let mut disks = listing::leaves(&self.ask("zpool", &listing::DISKS, &lv::vg_name(pool))?);
        // ZFS has seen that it fits, and counts the room for it as taken from then on.
        let moves = disks.len() > 1 && self.evacuates(pool)?;
        for disk in &mut disks {
            (disk.device, disk.allocated) = (whole(&disk.device), if moves { 0 } else { disk.allocated });
        }
        Ok(disks)
    }

    fn evacuates(&self, pool: &PoolName) -> Result<bool, StepError> {
        Ok(self.ask("zpool", &["status"], &lv::vg_name(pool))?.contains("Evacuation of "))
    }

    /// Adds a disk to the pool's zpool, which is made if there is none. Without `-f`: ZFS itself refuses what is
    /// in use, and a single disk beside mirrors. `check` is asked last of all.
    pub fn claim(
        &self,
        pool: &PoolName,
        device: &str,
        check: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let (_turn, zpool) = (self.turn(), lv::vg_name(pool));
        // Blocks of 4 KiB suit all disks, and only one that is like the others can be taken out again.
        if !self.has(pool) {
            let tag = format!("{PROPERTY}={OURS}");
            let how = ["create", "-m", "none", "-o", "ashift=12", "-o", "failmode=continue"];
            let how = [&how[..], &["-O", "compression=on", "-O", &tag, &zpool]].concat();
            return check().and_then(|()| self.give(&how, device));
        }
        self.list(pool)?;
        if self.disks(pool)?.iter().any(|disk| disk.device == device) {
            return Ok(());
        }
        check().and_then(|()| self.give(&["add", "-o", "ashift=12", &zpool], device))
    }

    /// Runs `zpool` with a blank disk. That makes the partitions, and can fail to open the first one while udev
    /// has the kernel read them again (OpenZFS issue 3708). The disk is blank no more then, and would never be
    /// taken: so it gets that partition.
    fn give(&self, how: &[&str], disk: &str) -> Result<(), StepError> {
        match self.tell("zpool", how, &lasting(disk)) {
            Err(error) if error.class != StepClass::Wedged => {
                drop(self.tell("udevadm", &["settle"], "--timeout=60"));
                let Some(made) = partition(disk) else { return Err(error) };
                log::info!("{error}; retrying with {made}");
                self.tell("zpool", how, &lasting(&made))
            }
            result => result,
        }
    }

    /// Has what lies on a disk moved to the others, and takes ZFS off it; an empty zpool goes with its last
    /// disk. False: that goes on by itself, or the disk is not in the zpool and may be anybody's.
    pub fn release(
        &self,
        pool: &PoolName,
        device: &str,
        check: impl Fn() -> Result<(), StepError>,
    ) -> Result<bool, StepError> {
        let (turn, zpool) = (self.turn(), lv::vg_name(pool));
        let (is_empty, disks) = (self.sweep(pool)?.all.is_empty(), self.disks(pool)?);
        let is_in = |disks: &[Leaf]| disks.iter().any(|disk| disk.device == device);
        check()?;
        if !is_in(&disks) {
            return Ok(false);
        } else if disks.len() > 1 {
            if !self.evacuates(pool)? {
                // ZFS finds a disk by the name that it has kept, or by its number.
                let by = |how| self.ask("zpool", &["list", how], &zpool);
                let (paths, numbers) = (by("-HvPL")?, by("-Hvg")?);
                let first = |line: &str| line.split_whitespace().next().unwrap_or_default().to_owned();
                let mut both = paths.lines().map(first).zip(numbers.lines().map(first));
                let number = both.find(|(path, _)| whole(path) == device).unwrap_or_default().1;
                self.tell("zpool", &["remove", &zpool], &number)?;
            }
            // An empty one is done at once, and its last disk must not take it away before.
            let _turn = is_empty.then_some(turn);
            match run(&self.cmd("zpool")?.args(["wait", "-t", "remove", &zpool])) {
                Err(RunError::Deadline { .. }) => return Ok(false),
                waited => waited.map_err(|error| step_error(&error))?,
            };
            if is_in(&self.disks(pool)?) {
                return Ok(false);
            }
        } else if is_empty {
            self.tell("zpool", &["destroy"], &zpool)?;
            // LVM would make no volume group of that name.
            drop(fs::remove_dir_all(lv::lv_path(pool, "")));
        } else {
            return Err(refused(format!("{device} is not empty: it stays in the zpool {zpool}")));
        }
        check()?;
        let wipe = self.programs.cmd(Tool::Wipefs, DEADLINE).args(["-a", device]);
        run(&wipe).map(|_| true).map_err(|error| step_error(&error))
    }
}

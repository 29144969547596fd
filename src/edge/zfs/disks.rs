//! The disks of a zpool. ZFS puts a partition table on a disk that it gets, and lies in the first partition.

use std::{fs, path::Path};

use super::{
    DEADLINE, Zfs,
    listing::{self, Leaf, PROPERTY},
    state,
};
use crate::{
    core::model::{lv, names::PoolName, step::StepError},
    edge::{
        outcome::{refused, step_error},
        run::{RunError, Tool, run},
        tags::OURS,
    },
};

/// The disk that a partition is on; any other device is itself.
fn whole(device: &str) -> String {
    let sys = Path::new("/sys/class/block").join(device.trim_start_matches("/dev/"));
    let disk = fs::canonicalize(sys.join("..")).ok().filter(|_| sys.join("partition").exists());
    disk.and_then(|disk| Some(format!("/dev/{}", disk.file_name()?.to_str()?))).unwrap_or(device.to_owned())
}

/// A name of the disk that is the same after a boot, if it has one: ZFS keeps it.
fn lasting(device: &str) -> String {
    let links = fs::read_dir("/dev/disk/by-id").into_iter().flatten().flatten().map(|link| link.path());
    let link = links.filter(|link| fs::canonicalize(link).is_ok_and(|to| to == Path::new(device))).min();
    link.map_or_else(|| device.to_owned(), |link| link.display().to_string())
}

impl Zfs {
    pub(super) fn disks(&self, pool: &PoolName) -> Result<Vec<Leaf>, StepError> {
        let said = self.ask("zpool", &listing::DISKS, &lv::vg_name(pool))?;
        Ok(listing::leaves(&said)
            .into_iter()
            .map(|leaf| Leaf { device: whole(&leaf.device), ..leaf })
            .collect())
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
        if state(pool).is_none() {
            let tag = format!("{PROPERTY}={OURS}");
            let how = ["create", "-m", "none", "-o", "ashift=12", "-o", "failmode=continue"];
            let how = [&how[..], &["-O", "compression=on", "-O", &tag, &zpool]].concat();
            return check().and_then(|()| self.tell("zpool", &how, &lasting(device)));
        }
        self.list(pool)?;
        if self.disks(pool)?.iter().any(|disk| disk.device == device) {
            return Ok(());
        }
        check().and_then(|()| self.tell("zpool", &["add", "-o", "ashift=12", &zpool], &lasting(device)))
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
            let status = self.ask("zpool", &["status"], &zpool)?;
            if !status.contains("remove: Evacuation of ") {
                // ZFS finds a disk by the name that it has kept, or by its number.
                let by = |how| self.ask("zpool", &["list", how], &zpool);
                let (paths, numbers) = (by("-HvPL")?, by("-Hvg")?);
                let first = |line: &str| line.split_whitespace().next().unwrap_or_default().to_owned();
                let mut both = paths.lines().map(first).zip(numbers.lines().map(first));
                let number = both.find(|(path, _)| whole(path) == device).unwrap_or_default().1;
                self.tell("zpool", &["remove", &zpool], &number)?;
            }
            drop(turn);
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
            drop(fs::remove_dir(lv::lv_path(pool, "")));
        } else {
            return Err(refused(format!("{device} is not empty: it stays in {zpool}")));
        }
        check()?;
        let wipe = self.programs.cmd(Tool::Wipefs, DEADLINE).args(["-a", device]);
        run(&wipe).map(|_| true).map_err(|error| step_error(&error))
    }
}

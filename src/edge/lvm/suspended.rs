//! Devices that a failed command of LVM has left suspended.
//!
//! LVM suspends a thin pool to change it or an LV in it. If the pool's disk has gone, that makes the pool fail, and LVM
//! exits without resuming it (2.03.16). All I/O to the pool would then wait, and with it the writers on other boxes.
//! After a resume it fails instead, and DRBD continues with the other copy.

use std::{collections::BTreeSet, fs};

use holdfast_model::step::StepError;

use super::{DEADLINE, Lvm, site::Site};
use crate::run::{Tool, run};

/// libdevmapper's words as it loads a table and as it exits. The error has only the first lines.
const LEFT_SUSPENDED: [&str; 2] = ["known to be suspended", "still suspended"];
/// The parts of a thin pool, lowest first.
const POOL_PARTS: [&str; 4] = ["_tmeta", "_tdata", "-tpool", ""];

/// Device-mapper's names of all suspended devices.
fn suspended() -> BTreeSet<String> {
    let devices = fs::read_dir("/sys/block").into_iter().flatten().flatten();
    let name_if_suspended = |device: fs::DirEntry| {
        let read = |file| fs::read_to_string(device.path().join("dm").join(file)).ok();
        read("suspended").filter(|flag| flag.trim() == "1")?;
        Some(read("name")?.trim_end().to_owned())
    };
    devices.filter_map(name_if_suspended).collect()
}

impl Lvm {
    /// Resumes the site's thin pool and these LVs, by LVM's names, if the command with this error left them suspended.
    pub(super) fn resume_after(&self, error: &StepError, site: &Site, lvs: &[String]) {
        // Otherwise a device is suspended by a snapshot's hold, or by another command that still runs.
        if !LEFT_SUSPENDED.iter().any(|words| error.text.contains(words)) {
            return;
        }

        let (suspended, pool) = (suspended(), site.mapped_thin_pool());
        let parts = POOL_PARTS.iter().map(|part| format!("{pool}{part}"));
        for name in parts.chain(lvs.iter().map(|lv| site.mapped(lv))).filter(|name| suspended.contains(name))
        {
            let dmsetup =
                |verb| run(&self.programs.cmd(Tool::Dmsetup, DEADLINE).args([verb, "--noudevsync", &name]));
            // LVM may have loaded a table that it has not committed.
            match dmsetup("clear").and_then(|_| dmsetup("resume")) {
                Ok(_) => log::warn!("{name}: LVM left it suspended, and it was resumed"),
                Err(error) => log::error!("{name}: LVM left it suspended: {error}"),
            }
        }
    }
}

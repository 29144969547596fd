//! The users' names in a path, and what they stand for.

use holdfast_core::world::view::View;
use holdfast_model::{
    drbd::numbers::DEVICES_MAX,
    intent::{Assignment, DiskWish, Group, Leg, Member, Pool, Removed, Volume},
    report::{Report, Vg},
    storage::disk::Disk,
    values::names::BoxName,
};

/// The users' names in a path; empty where it has none of that kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Args<'a> {
    /// POOL
    pub pool: &'a str,
    /// GROUP
    pub group: &'a str,
    /// BOX
    pub on: &'a str,
    /// DISK
    pub disk: &'a str,
    /// VOL
    pub volume: &'a str,
    /// VOL@TIME
    pub removed: &'a str,
    /// N
    pub device: &'a str,
    /// SNAP
    pub snapshot: &'a str,
}

impl<'a> Args<'a> {
    pub(crate) fn set(&mut self, slot: &str, name: &'a str) {
        match slot {
            "POOL" => self.pool = name,
            "GROUP" => self.group = name,
            "BOX" => self.on = name,
            "DISK" => self.disk = name,
            "VOL@TIME" => self.removed = name,
            "N" => self.device = name,
            "SNAP" => self.snapshot = name,
            _ => self.volume = name,
        }
    }

    /// The volume that is named, if there is one.
    pub fn volume<'v>(&self, view: &'v View) -> Option<&'v Volume> {
        view.intent.volumes.get(self.volume)
    }

    /// The number of the device that is named, written as it is listed, if a volume can have one.
    pub fn device_nr(&self) -> Option<u16> {
        (0..=DEVICES_MAX).find(|nr| nr.to_string() == self.device)
    }

    /// What was decided for it.
    pub fn assignment<'v>(&self, view: &'v View) -> Option<&'v Assignment> {
        view.intent.assignments.get(&self.volume(view)?.id)
    }

    /// The removed one that is named.
    pub fn removed<'v>(&self, view: &'v View) -> Option<&'v Removed> {
        view.intent.trash.get(self.removed)
    }

    /// Its leg on the box that is named.
    pub fn leg<'v>(&self, view: &'v View) -> Option<&'v Leg> {
        self.assignment(view)?.legs.get(self.on)
    }

    /// The box that is named, if it has a part in the volume, or is to have one.
    pub fn part<'v>(&self, view: &'v View) -> Option<&'v BoxName> {
        let leg = self.assignment(view).and_then(|a| a.legs.get_key_value(self.on));
        leg.map(|(name, _)| name).or_else(|| self.volume(view)?.clients.get(self.on))
    }

    /// The pool.
    pub fn pool<'v>(&self, view: &'v View) -> Option<&'v Pool> {
        view.intent.pools.get(self.pool)
    }

    /// The group.
    pub fn group<'v>(&self, view: &'v View) -> Option<&'v Group> {
        view.intent.groups.get(self.group)
    }

    /// The box.
    pub fn member<'v>(&self, view: &'v View) -> Option<&'v Member> {
        view.intent.members.get(self.on)
    }

    /// What that box said last; it may be away by now.
    pub fn report<'v>(&self, view: &'v View) -> Option<&'v Report> {
        self.member(view)?;
        view.reports.get(self.on).map(AsRef::as_ref)
    }

    /// The pool's volume group there.
    pub fn vg<'v>(&self, view: &'v View) -> Option<&'v Vg> {
        self.report(view)?.vgs.known()?.get(self.pool)
    }

    /// Disks that are to be in a pool of the box and are not plugged in.
    pub fn missing_disks<'v>(&self, view: &'v View) -> Vec<&'v DiskWish> {
        let Some(disks) = self.report(view).and_then(|report| report.disks.known()) else {
            return Vec::new();
        };
        let wishes =
            view.intent.disks.values().filter(|wish| wish.on.as_str() == self.on && wish.pool.is_some());
        wishes.filter(|wish| !disks.values().any(|disk| disk.ident == wish.ident)).collect()
    }

    /// The one of them that had this name, unless another disk has it now.
    pub fn missing_disk<'v>(&self, view: &'v View) -> Option<&'v DiskWish> {
        let mut missing = self.missing_disks(view).into_iter();
        missing.find(|wish| wish.name.as_str() == self.disk).filter(|_| self.disk(view).is_none())
    }

    /// The disk there.
    pub fn disk<'v>(&self, view: &'v View) -> Option<&'v Disk> {
        self.report(view)?.disks.known()?.get(self.disk)
    }
}

/// The longest value that a write may have, in bytes.
pub const VALUE_MAX_BYTES: usize = 4096;

/// The permission bits of every directory.
pub const DIR_MODE: u16 = 0o555;

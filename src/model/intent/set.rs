//! Volumes that belong together, and get their scheduled snapshots and backups from one instant.

use super::Volume;
use crate::backup::is_temporary;

/// The property behind `volumes/VOL/set`.
pub const SET_PROPERTY: &str = "holdfast/set";
/// So many volumes are held at one instant at most: each takes its part of the pause.
pub const TOGETHER_MAX: usize = 16;

impl Volume {
    /// The name of its set. By default, the disks of a Proxmox guest are the set `vm-ID`.
    pub fn set(&self) -> Option<String> {
        if is_temporary(self.name.as_str()) {
            return None;
        }
        match self.properties.get(SET_PROPERTY) {
            Some(name) => (name != "none").then(|| name.to_owned()),
            None => self.proxmox_guest().map(|id| format!("vm-{id}")),
        }
    }

    /// The plugin sets a property. Before version 8, it named a disk `vm-ID-disk-N`.
    pub(super) fn proxmox_guest(&self) -> Option<u32> {
        let by_name = || Some(self.name.as_str().strip_prefix("vm-")?.split_once("-disk-")?.0);
        self.properties.get("Aux/pm/vmid").or_else(by_name)?.parse().ok()
    }
}

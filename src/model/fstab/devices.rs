//! The names of a volume's devices. At boot none of them exists yet, so they are known by their form and by
//! DRBD's configuration files.

use std::collections::BTreeMap;

use super::paths::{TREE, is_within};
use crate::{
    drbd::{foreign::Foreign, numbers::MINOR_FIRST, res_file::ResFile},
    values::names::VolumeName,
};

/// Waits for all replicas of the box, and never fails.
const ALL_VOLUMES: &str = "holdfast-volumes.service";

/// A device that is holdfast's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Device {
    /// A volume's name, and the number of the device in it.
    Volume(String, u16),
    /// `/dev/drbd/by-res/NAME/NR`, which no file on the box configures.
    UnknownName(String, u16),
    /// A minor in holdfast's range, which no file on the box configures.
    UnknownMinor(u32),
}

/// A unit of holdfast that a line waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wait {
    /// Its name.
    pub unit: String,
    /// The line is not tried if the unit fails.
    pub is_required: bool,
}

/// The DRBD resources that are configured on a box.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    by_minor: BTreeMap<u32, Device>,
    /// By the path of the backing device, without `/dev/`.
    by_disk: BTreeMap<String, Device>,
    /// Those of other programs.
    pub foreign: Foreign,
}

impl Wait {
    /// None: the unit is not holdfast's.
    pub fn on_unit(unit: &str, is_required: bool) -> Option<Self> {
        let is_ours =
            unit.starts_with("holdfast") && (unit.ends_with(".service") || unit.ends_with(".target"));
        is_ours.then(|| Self { unit: unit.to_owned(), is_required })
    }

    fn on_volume(name: &str, is_required: bool) -> Self {
        Self { unit: format!("holdfast-volume@{name}.service"), is_required }
    }

    fn on_all() -> Self {
        Self { unit: ALL_VOLUMES.to_owned(), is_required: false }
    }
}

impl Device {
    /// An unknown device may belong to a program whose files cannot be read yet, so it is tried in any case.
    pub fn wait(&self) -> Wait {
        match self {
            Self::Volume(name, _) => Wait::on_volume(name, true),
            Self::UnknownName(name, _) => Wait::on_volume(name, false),
            Self::UnknownMinor(_) => Wait::on_all(),
        }
    }

    /// Its path in /dev, in a form that every version of holdfast knows.
    pub fn link(&self) -> String {
        match self {
            Self::Volume(name, 0) | Self::UnknownName(name, 0) => format!("/dev/holdfast/{name}"),
            Self::Volume(name, nr) | Self::UnknownName(name, nr) => format!("/dev/holdfast/{name}@{nr}"),
            Self::UnknownMinor(minor) => format!("/dev/drbd{minor}"),
        }
    }
}

/// The path of a volume's device in the tree.
pub fn in_tree(volume: &str, nr: u16) -> String {
    match nr {
        0 => format!("{TREE}/volumes/{volume}/device"),
        _ => format!("{TREE}/volumes/{volume}/devices/{nr}/device"),
    }
}

/// Such a link is not followed: it must mean the same at boot, when it is missing.
pub fn is_drbd_name(path: &str) -> bool {
    is_within(path, "/dev/drbd") || is_within(path, "/dev/holdfast") || path.starts_with("/dev/block/147:")
}

impl Resources {
    /// Adds the devices in the text of a `.res` file, if holdfast wrote it for a volume.
    pub fn add(&mut self, text: &str) {
        let Some(volume) = ResFile(text).volume() else { return };
        let device = |nr| Device::Volume(volume.to_owned(), nr);
        self.by_minor.extend(ResFile(text).minors().into_iter().map(|(nr, minor)| (minor, device(nr))));

        for section in text.split(" volume ") {
            let Some(nr) = section.split_once(" {").and_then(|(nr, _)| nr.parse().ok()) else { continue };
            let disks = ResFile(section).disks().into_iter().filter_map(|disk| disk.strip_prefix("/dev/"));
            self.by_disk.extend(disks.map(|disk| (disk.to_owned(), device(nr))));
        }
    }

    /// The device that a resolved path names. None: it is not holdfast's.
    pub fn device(&self, path: &str) -> Option<Device> {
        let parts: Vec<_> = path.split('/').skip(1).collect();
        match parts[..] {
            ["cluster", ..] => match volume_directory(&parts)? {
                (name, ["device"]) => volume(name, "0"),
                (name, ["devices", nr, "device"]) => volume(name, nr),
                _ => None,
            },
            ["dev", "holdfast", link] => {
                link.split_once('@').map_or_else(|| volume(link, "0"), |(name, nr)| volume(name, nr))
            }
            ["dev", "drbd", "by-res", name] => self.named(name, 0),
            ["dev", "drbd", "by-res", name, nr] => self.named(name, nr.parse().ok()?),
            ["dev", "drbd", "by-disk", ..] => self.by_disk.get(&parts[3..].join("/")).cloned(),
            ["dev", "block", number] => self.numbered(number.strip_prefix("147:")?.parse().ok()?),
            ["dev", node] => self.numbered(node.strip_prefix("drbd")?.parse().ok()?),
            _ => None,
        }
    }

    /// What has to be done before a resolved path exists. None: the path is not holdfast's.
    pub fn wait_for(&self, path: &str) -> Option<Wait> {
        if let Some(device) = self.device(path) {
            return Some(device.wait());
        }
        let parts: Vec<_> = path.split('/').skip(1).collect();
        if let Some((name, _)) = volume_directory(&parts).filter(|(name, _)| VolumeName::new(*name).is_ok()) {
            return Some(Wait::on_volume(name, true));
        }
        let is_our_disk = is_within(path, "/dev/drbd/by-disk") && path.contains("/holdfast-");
        (is_our_disk || is_within(path, TREE) || is_within(path, "/dev/holdfast")).then(Wait::on_all)
    }

    fn named(&self, name: &str, nr: u16) -> Option<Device> {
        // A volume may have the name of a foreign resource. A line with that name is then taken for the resource's.
        if self.foreign.names.contains(name) || VolumeName::new(name).is_err() {
            return None;
        }
        let ours = Device::Volume(name.to_owned(), nr);
        let is_configured = self.by_minor.values().any(|device| *device == ours);
        Some(if is_configured { ours } else { Device::UnknownName(name.to_owned(), nr) })
    }

    fn numbered(&self, minor: u32) -> Option<Device> {
        let may_be_ours = minor >= MINOR_FIRST && !self.foreign.minors.contains(&minor);
        self.by_minor.get(&minor).cloned().or(may_be_ours.then_some(Device::UnknownMinor(minor)))
    }
}

fn volume(name: &str, nr: &str) -> Option<Device> {
    VolumeName::new(name).ok()?;
    Some(Device::Volume(name.to_owned(), nr.parse().ok()?))
}

/// The volume in whose directory of the tree a path lies, and the rest of the path.
fn volume_directory<'a>(parts: &'a [&'a str]) -> Option<(&'a str, &'a [&'a str])> {
    match parts {
        ["cluster", "volumes", name, rest @ ..] | ["cluster", _, _, "volumes", name, rest @ ..] => {
            Some((name, rest))
        }
        _ => None,
    }
}

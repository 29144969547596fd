//! The links `/dev/holdfast/VOLUME` and `/dev/drbd/by-res/VOLUME/N`. udev makes them from a note for each device.
//!
//! They follow the volume's name. drbd-utils would derive the second from DRBD's name for the resource, which after a
//! rename or a rollback leads to another volume's data.

use std::{
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::drbd::res_file::ResFile;
use parking_lot::Mutex;

use super::Drbd;

/// Tells the udev rule to drop the link of drbd-utils.
const RENAMED: &str = "HOLDFAST_RENAMED=1\n";
/// How long udev may take. Without the rule, no link ever comes.
const LINK_WITHIN: Duration = Duration::from_secs(10);
const LINK_PAUSE: Duration = Duration::from_millis(10);
/// Two volumes can swap their names, each in a thread of its own.
static TURN: Mutex<()> = Mutex::new(());

/// What one device is to be called.
pub(super) struct Name {
    minor: u32,
    /// Below `/dev`.
    link: String,
    /// The first line of its note.
    claim: String,
    note: String,
}

impl Name {
    /// The note of a device that had this name. udev skips the comment.
    fn lost(&self) -> String {
        format!("#{}{RENAMED}", self.claim)
    }
}

fn names(resource: &str, conf: &str) -> Vec<Name> {
    let Some(volume) = ResFile(conf).volume() else { return Vec::new() };
    let name = |(nr, minor)| {
        let suffix = if nr == 0 { String::new() } else { format!("@{nr}") };
        let (claim, link) =
            (format!("HOLDFAST_VOLUME={volume}{suffix}\n"), format!("drbd/by-res/{volume}/{nr}"));
        let note =
            format!("{claim}HOLDFAST_BY_RES={link}\n{}", if volume == resource { "" } else { RENAMED });
        Name { minor, link, claim, note }
    };
    ResFile(conf).minors().into_iter().map(name).collect()
}

/// The minor of the DRBD device that a link leads to.
fn minor_at(link: &Path) -> Option<u32> {
    fs::read_link(link).ok()?.file_name()?.to_str()?.strip_prefix("drbd")?.parse().ok()
}

impl Drbd {
    pub(super) fn device_file(&self, minor: u32) -> PathBuf {
        self.devices.join(format!("drbd{minor}"))
    }

    /// Names the devices as their `.res` file says, even before they exist. A device that still has one of these names
    /// loses it. Returns the names that are new.
    pub(super) fn name_devices(&self, resource: &str, conf: &str) -> Vec<Name> {
        let _turn = TURN.lock();
        let mut new = names(resource, conf);
        // One that lost its name is about to be renamed or removed. Until then its file must not take the name back.
        let is_lost = |name: &Name| {
            self.read_note(name.minor) == name.lost() && minor_at(&self.dev.join(&name.link)).is_some()
        };
        new.retain(|name| self.read_note(name.minor) != name.note && !is_lost(name));
        for name in &new {
            if let Some(holder) = minor_at(&self.dev.join(&name.link))
                && holder != name.minor
                && self.read_note(holder).starts_with(&name.claim)
            {
                self.write_note(holder, &name.lost());
            }
            self.write_note(name.minor, &name.note);
        }
        new
    }

    /// Returns when udev has made these links: whoever is told that the volume is ready opens them at once.
    pub(super) fn await_links(&self, names: &[Name]) {
        let begun = Instant::now();
        while let Some(name) =
            names.iter().find(|name| minor_at(&self.dev.join(&name.link)) != Some(name.minor))
        {
            if begun.elapsed() >= LINK_WITHIN {
                return log::warn!(
                    "udev has not linked /dev/{} to drbd{}: check that 90-holdfast.rules is installed",
                    name.link,
                    name.minor
                );
            }
            sleep(LINK_PAUSE + begun.elapsed() / 4);
        }
    }

    fn read_note(&self, minor: u32) -> String {
        fs::read_to_string(self.device_file(minor)).unwrap_or_default()
    }

    /// udev's rules run again if the device exists.
    fn write_note(&self, minor: u32, note: &str) {
        let path = self.device_file(minor);
        if let Err(error) = fs::create_dir_all(&self.devices).and_then(|()| fs::write(&path, note)) {
            log::warn!("drbd{minor} gets no link in /dev/holdfast: {}: {error}", path.display());
        }
        let _ = fs::write(self.sys_block.join(format!("drbd{minor}/uevent")), "change");
    }
}

//! What a box tells of mounts of volumes: lines of its /etc/fstab, and file systems that have stopped.
//!
//! Why: both are seen on that box only, and cost somebody a boot or a service while every volume is well.
//! What is wrong with a line follows from what systemd's fstab generator makes of it (fstab-generator.c and
//! mount.c, the same in 252 and 257). What must not go in: reading files (edge/system/mounts.rs), and sentences
//! (status/mounts.rs).

use serde::{Deserialize, Serialize};

/// What waits until a volume can be opened, as a line of /etc/fstab asks for it.
const REQUIRES: &str = "x-systemd.requires";

/// All of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mounts {
    /// Lines of /etc/fstab for DRBD devices, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<FstabLine>,
    /// Lines of /etc/fstab that depend on a volume, and that the generator cannot correct.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
    /// Paths that lines of /etc/fstab need at boot, and that no line for a volume provides.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reliances: Vec<Reliance>,
    /// File systems on DRBD devices that have stopped after errors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<Stopped>,
    /// Where file systems are mounted that a service could hide, each with its DRBD minor if it has one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<(String, Option<u32>)>,
}

/// A line of /etc/fstab.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FstabLine {
    /// The path of the device: `/cluster/volumes/db/device`, `/dev/holdfast/db`, `/dev/drbd1000`.
    pub device: String,
    /// How the line names it, where the generator cannot resolve that: `UUID=...`, `LABEL=...`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub tag: String,
    /// Where it is to be mounted, as written there.
    pub place: String,
    /// Its fourth field.
    pub options: String,
}

/// A line of /etc/fstab that depends on a volume, and that no boot mounts correctly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fault {
    /// Its first field.
    pub source: String,
    /// Its second field, or `swap`.
    pub place: String,
    /// Why not.
    pub cause: Cause,
}

/// Why the generator cannot correct a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The boot needs its mount point before holdfast can start.
    NeededEarly,
    /// It needs a line that needs it in turn.
    Cycle,
    /// It needs a line that is itself refused.
    NeedsRefused,
    /// An earlier line has the same mount point.
    Duplicate,
    /// A unit file cannot hold one of its fields.
    Unrepresentable,
    /// It reaches the volume through a symbolic link that does not exist yet when generators run.
    HiddenLink,
    /// A cause that only a later version knows.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A path that a line of /etc/fstab needs at boot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reliance {
    /// The line's first field.
    pub source: String,
    /// Its second field, or `swap`.
    pub place: String,
    /// Without symbolic links, and escaped as in fstab.
    pub path: String,
}

/// A file system that answers errors until it is mounted anew.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stopped {
    /// The DRBD device that it is on.
    pub minor: u32,
    /// Where it is mounted.
    pub place: String,
    /// `ext4`, `xfs`, `btrfs`.
    pub kind: String,
}

/// What comes of a line, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// systemd waits for a link by UUID or label, which no DRBD device has: it is not mounted.
    NotFound,
    /// systemd would mount it before `local-fs.target`, and holdfast starts after that; or unmount it when
    /// holdfast and the network are gone. Only what `boot_units` adds keeps it from that.
    Local,
    /// `remote-fs.target` waits for it, and logins wait for that.
    HoldsUpLogin,
}

impl Mounts {
    /// There is nothing to tell.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Another file system that would be hidden if this DRBD device were mounted at `place`.
    pub fn hidden_by(&self, place: &str, minor: u32) -> Option<&str> {
        let mut others =
            self.points.iter().filter(|(_, of)| *of != Some(minor)).map(|(point, _)| point.as_str());
        others.find(|point| {
            point.strip_prefix(place).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

impl FstabLine {
    /// Reads one line: fstab(5). None: a comment, swap, or no mount at all. Whether it is about a volume is
    /// not asked; a tag leaves `device` empty.
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split_ascii_whitespace();
        let (what, place) = (fields.next()?, fields.next()?);
        let kind = fields.next().unwrap_or_default();
        if what.starts_with('#') || kind == "swap" {
            return None;
        }
        let (device, tag) = if what.starts_with('/') { (what, "") } else { ("", what) };
        let options = fields.next().unwrap_or_default();
        Some(Self {
            device: device.to_owned(),
            tag: tag.to_owned(),
            place: place.to_owned(),
            options: options.to_owned(),
        })
    }

    fn words(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.options.split(',').filter(|word| !word.is_empty())
    }

    fn has(&self, option: &str) -> bool {
        self.words().any(|word| word == option)
    }

    /// Of two opposites the last one counts.
    fn says(&self, yes: &str, no: &str) -> bool {
        self.words().rfind(|word| [yes, no].contains(word)) == Some(yes)
    }

    /// It is mounted when somebody looks into it.
    fn is_automount(&self) -> bool {
        self.has("x-systemd.automount") || self.has("comment=systemd.automount")
    }

    /// It is mounted without a command.
    pub fn is_automatic(&self) -> bool {
        !self.says("noauto", "auto") || self.is_automount()
    }

    /// The worst that comes of it, if it mounts a volume. None: it is right, or nothing is mounted at a boot.
    pub fn harm(&self) -> Option<Harm> {
        let holds_up = !self.is_automount() && !self.says("nofail", "fail");
        if !self.is_automatic() {
            None
        } else if !self.tag.is_empty() {
            Some(Harm::NotFound)
        } else if !self.is_remote() {
            Some(Harm::Local)
        } else {
            holds_up.then_some(Harm::HoldsUpLogin)
        }
    }

    /// systemd orders it after the network.
    pub fn is_remote(&self) -> bool {
        self.has("_netdev")
    }

    /// Its options with all that it lacks; which volume it mounts may not be known.
    pub fn mended(&self, volume: Option<&str>) -> String {
        let requires = volume.map(|volume| format!("{REQUIRES}=holdfast-volume@{volume}.service"));
        let late = if self.is_automount() { "" } else { "nofail" };
        let needed = ["_netdev", late, requires.as_deref().unwrap_or_default()].into_iter();
        let needed = needed.filter(|word| !word.is_empty());
        let own: Vec<_> = self.words().filter(|word| !["defaults", "fail"].contains(word)).collect();
        let lacking: Vec<_> = needed.filter(|word| !own.contains(word)).collect();
        [own, lacking].concat().join(",")
    }
}

/// The volume that a path names, and the number of its device, as text: `/cluster/volumes/db/device`, also
/// below `nodes/BOX/`; `/dev/holdfast/db`; and those of further devices.
pub fn volume_in(device: &str) -> Option<(&str, &str)> {
    if let Some(link) = device.strip_prefix("/dev/holdfast/") {
        return Some(link.split_once('@').unwrap_or((link, "0")));
    }
    let mut parts = device.strip_prefix("/cluster/")?.split_once("volumes/")?.1.split('/');
    let name = parts.next()?;
    Some((name, if parts.next() == Some("devices") { parts.next()? } else { "0" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITS: &str = "x-systemd.requires=holdfast-volume@db.service";

    fn line(options: &str) -> FstabLine {
        FstabLine::parse(&format!("/cluster/volumes/db/device /srv/db ext4 {options} 0 0")).unwrap()
    }

    /// As the generators and `systemd-analyze verify` of Debian 12 and 13 have it.
    #[test]
    fn each_option_that_is_left_out_has_its_harm() {
        let harm = |options: &str| line(&options.replace("WAITS", WAITS)).harm();
        for right in ["_netdev,nofail,WAITS", "noatime,nofail,_netdev", "_netdev,x-systemd.automount,WAITS"] {
            assert_eq!(harm(right), None, "{right}");
        }
        for waits in ["_netdev,WAITS", "_netdev", "_netdev,nofail,fail,WAITS"] {
            assert_eq!(harm(waits), Some(Harm::HoldsUpLogin), "{waits}");
        }
        for local in ["nofail,WAITS", "x-systemd.automount,WAITS", "WAITS", "defaults"] {
            assert_eq!(harm(local), Some(Harm::Local), "{local}");
        }
    }

    #[test]
    fn what_no_boot_mounts_does_no_harm() {
        assert_eq!(line("noauto").harm(), None);
        assert_eq!(line("auto,noauto").harm(), None);
        assert_eq!(line("noauto,auto").harm(), Some(Harm::Local));
        assert_eq!(line("noauto,x-systemd.automount").harm(), Some(Harm::Local));
        for other in ["", "# /dev/drbd1000 /srv ext4", "/dev/drbd1000 none swap sw 0 0", "/dev/drbd1000"] {
            assert_eq!(FstabLine::parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_mended_line_keeps_what_it_had_and_is_right() {
        for (options, mended) in [
            ("defaults", "_netdev,nofail,WAITS"),
            ("noatime,errors=remount-ro", "noatime,errors=remount-ro,_netdev,nofail,WAITS"),
            ("_netdev,WAITS", "_netdev,WAITS,nofail"),
            ("fail,x-systemd.automount", "x-systemd.automount,_netdev,WAITS"),
        ] {
            let mended = mended.replace("WAITS", WAITS);
            assert_eq!(line(&options.replace("WAITS", WAITS)).mended(Some("db")), mended);
            assert_eq!(line(&mended).harm(), None, "{mended}");
        }
    }

    #[test]
    fn a_tag_finds_no_volume_whatever_the_options() {
        let line = FstabLine::parse("UUID=1d1f\t/srv/db\text4 _netdev,nofail").unwrap();
        assert_eq!((line.device.as_str(), line.tag.as_str()), ("", "UUID=1d1f"));
        assert_eq!(line.harm(), Some(Harm::NotFound));
    }
}

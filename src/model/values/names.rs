//! The names an operator gives or reads: one newtype a kind, checked once at the edge.
//!
//! Nothing else may decide what a name may look like.

use std::{borrow::Borrow, fmt};

use serde::{Deserialize, Serialize};

use crate::{
    refusal::{Errno, Refusal, quote},
    util::text::Text,
};

/// Longest name in bytes: an LV name has 127, and `VOLUME.NN` with LVM's own suffixes must fit.
pub const NAME_MAX_BYTES: usize = 48;

/// Beginnings and parts of LV names that LVM keeps to itself (lib/misc/lvm-string.c, the same from 2.03.16 to
/// 2.03.39).
const LVM_BEGINNINGS: [&str; 2] = ["snapshot", "pvmove"];
const LVM_PARTS: [&str; 14] = [
    "_cdata", "_cmeta", "_corig", "_cvol", "_wcorig", "_iorig", "_mimage", "_mlog", "_pmspare", "_rimage",
    "_rmeta", "_tdata", "_tmeta", "_vdata",
];
/// The others. Older versions did not know them: what is called so in a store is read, and no new volume gets
/// such a name.
const LVM_OTHER_PARTS: [&str; 3] = ["_cpool", "_imeta", "_vorigin"];

fn check(kind: &str, text: &str) -> Result<(), Refusal> {
    let first = text.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric());
    let rest = text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'));
    if first && rest && text.len() <= NAME_MAX_BYTES {
        return Ok(());
    }
    Err(Refusal::new(
        Errno::Invalid,
        format!(
            "{} is not a {kind} name: it must begin with a letter or digit, contain only letters, digits, \
             '_', '.' or '-', and have at most {NAME_MAX_BYTES} characters",
            quote(text)
        ),
    ))
}

fn check_lvm(kind: &str, text: &str) -> Result<(), Refusal> {
    check(kind, text)?;
    let reserved = LVM_BEGINNINGS.iter().any(|b| text.starts_with(b))
        || LVM_PARTS.iter().any(|p| text.contains(p))
        || text == "all"
        || text.starts_with("holdfast-");
    if reserved { Err(kept_back(kind, text)) } else { Ok(()) }
}

fn kept_back(kind: &str, text: &str) -> Refusal {
    let text =
        format!("{text:?} is not a {kind} name: it is reserved by LVM, DRBD or holdfast; choose another");
    Refusal::new(Errno::Invalid, text)
}

macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $kind:literal, $check:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String")]
        pub struct $type(Text);

        impl $type {
            /// Checks and takes `text`. EINVAL, with the rule, where it is not such a name.
            pub fn new(text: impl Into<String>) -> Result<Self, Refusal> {
                let text = text.into();
                $check($kind, &text)?;
                Ok(Self(text.as_str().into()))
            }

            /// The name as it was given.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<String> for $type {
            type Error = Refusal;
            fn try_from(text: String) -> Result<Self, Refusal> {
                Self::new(text)
            }
        }

        impl From<$type> for String {
            fn from(name: $type) -> String {
                name.as_str().to_owned()
            }
        }

        impl Borrow<str> for $type {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }
    };
}

name!(
    /// A box: its host name.
    BoxName, "box", check
);
name!(
    /// A volume; also the name of its DRBD resource and the first part of its LVs' names.
    VolumeName, "volume", check_lvm
);
impl VolumeName {
    /// EINVAL for one that an older version took, and of which LVM makes no LV.
    pub fn check_new(&self) -> Result<(), Refusal> {
        let reserved = LVM_OTHER_PARTS.iter().any(|part| self.0.contains(part));
        if reserved { Err(kept_back("volume", &self.0)) } else { Ok(()) }
    }
}

name!(
    /// A pool: on each box a volume group `holdfast-POOL`.
    PoolName, "pool", check_lvm
);
name!(
    /// A group of volumes that share defaults.
    GroupName, "group", check
);
name!(
    /// A snapshot of a volume.
    SnapshotName, "snapshot", check
);
name!(
    /// A group of users, as each box's `getent group` knows it.
    UnixGroup, "Unix group", check
);
name!(
    /// What the operator calls the cluster.
    ClusterName, "cluster", check
);
name!(
    /// A label of boxes, or a label's value.
    LabelName, "label", check
);
name!(
    /// A disk as its box's kernel names it now, like `sdb` or `nvme0n1`. Not an identity: see `DiskIdent`.
    DiskName, "disk", check
);

/// What stays the same of a disk when its kernel name changes: WWN, serial or, with neither, its slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String")]
pub struct DiskIdent(Text);

/// How the identity of a disk begins that tells none.
const UNKNOWN: &str = "name:";
/// How one begins that is a slot's.
const PLACE: &str = "path:";

impl From<String> for DiskIdent {
    fn from(text: String) -> Self {
        Self::new(&text)
    }
}

impl DiskIdent {
    /// What a device says of itself is not to be trusted with lengths and control characters: at most 96
    /// printable characters without spaces or slashes are kept, others become `_`.
    pub fn new(text: &str) -> Self {
        let printable = |c: char| if c.is_ascii_graphic() && c != '/' { c } else { '_' };
        Self(text.chars().take(96).map(printable).collect::<String>().as_str().into())
    }

    /// One that tells nothing of itself: by its kernel name, which may be another disk's tomorrow.
    pub fn unknown(name: &DiskName) -> Self {
        Self::new(&format!("{UNKNOWN}{name}"))
    }

    /// It tells where the disk is plugged in, and not which it is: another box may have one that calls itself
    /// the same. So do slots, and what QEMU calls disks that were given no serial (like
    /// `0QEMU_QEMU_HARDDISK_drive-scsi1` and `QEMU_HARDDISK_QM00003`).
    pub fn is_place(&self) -> bool {
        let unnamed = |mark: &str| self.0.contains("QEMU_") && self.0.contains(mark);
        // One in a SAN is plugged in at the same place for all boxes.
        let shared = ["-iscsi-", "-fc-"].iter().any(|way| self.0.contains(way));
        self.0.starts_with(PLACE) && !shared || unnamed("_drive-") || unnamed("_QM0")
    }

    /// One without a name of its own, by its slot as udev calls it (ID_PATH).
    pub fn place(slot: &str) -> Self {
        Self::new(&format!("{PLACE}{slot}"))
    }

    /// As it is printed.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// See [`DiskIdent::unknown`].
    pub fn is_unknown(&self) -> bool {
        self.0.starts_with(UNKNOWN)
    }
}

impl fmt::Display for DiskIdent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A volume's identity for life: 16 hexadecimal digits, made at random when the volume is made.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct VolumeId(Text);

impl TryFrom<String> for VolumeId {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("{text:?} is not an id: an id has 16 hexadecimal digits"))
    }
}

impl VolumeId {
    /// Takes 16 lower-case hexadecimal digits; None for anything else.
    pub fn parse(text: &str) -> Option<Self> {
        let good = text.len() == 16 && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
        good.then(|| Self(text.into()))
    }

    /// The digits of the meta resource's id, the same in every cluster.
    pub const META: &str = "0000000000000000";

    /// The id of the meta resource.
    pub fn meta() -> Self {
        Self(Self::META.into())
    }

    /// The digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for VolumeId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_taken_or_refused_with_the_rule() {
        for good in ["db", "a", "Web-1.old", "0", &"x".repeat(48)] {
            assert_eq!(VolumeName::new(good).unwrap().as_str(), good);
        }
        for bad in ["", ".", "..", "-a", "a b", "a/b", "ä", "snapshot1", "a_rimage_0", "all", "holdfast-meta"]
        {
            let refusal = VolumeName::new(bad).unwrap_err();
            assert_eq!(refusal.errno, Errno::Invalid);
            assert!(refusal.text.contains(&format!("{bad:?}")), "{}", refusal.text);
        }
        assert!(VolumeName::new("x".repeat(49)).is_err());
        assert!(BoxName::new("all").is_ok());
    }

    /// All of LVM's (`_lvname_has_reserved_component_string`, `_lvname_has_reserved_string`).
    #[test]
    fn no_new_volume_has_a_name_that_lvm_keeps_to_itself() {
        for part in "cdata cmeta corig cpool cvol wcorig mimage mlog rimage rmeta tdata tmeta vdata imeta iorig pmspare vorigin"
            .split(' ')
        {
            let name = VolumeName::new(format!("db_{part}"));
            assert!(name.and_then(|name| name.check_new()).is_err(), "{part}");
        }
        assert!(VolumeName::new("db_data").unwrap().check_new().is_ok());
        let stored = serde_json::from_str::<VolumeName>("\"db_imeta\"");
        assert_eq!(stored.unwrap().as_str(), "db_imeta", "an older version took it");
    }

    /// Found by tests/fuzz: 4096 quotation marks made a sentence of 8 KiB.
    #[test]
    fn a_long_bad_name_is_quoted_in_part() {
        let refusal = GroupName::new("\"".repeat(4_096)).unwrap_err();
        assert!(refusal.text.len() < 500 && refusal.text.contains("\"... is not"), "{}", refusal.text);
    }

    #[test]
    fn ids_are_sixteen_hexadecimal_digits() {
        assert!(VolumeId::parse("0123456789abcdef").is_some());
        for bad in ["", "0123456789abcde", "0123456789ABCDEF", "0123456789abcdeg"] {
            assert!(VolumeId::parse(bad).is_none(), "{bad}");
            assert!(serde_json::from_str::<VolumeId>(&format!("{bad:?}")).is_err(), "{bad}");
        }
    }
}

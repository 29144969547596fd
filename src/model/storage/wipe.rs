//! Freed space in a thick pool is zeroed before another volume gets it. See docs/internals/wipe.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

use crate::values::size::Size;

/// The name of an LV that holds freed extents begins with this. No volume's name does.
pub const LV_PREFIX: &str = "holdfast-wipe-";

/// `pools/POOL/wipe`: which free space is zeroed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wipe {
    /// What holdfast frees.
    #[default]
    Freed,
    /// Also, once, free space whose history is unknown.
    All,
    /// Nothing.
    None,
}

impl Wipe {
    /// Its word in the tree.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Freed => "freed",
            Self::All => "all",
            Self::None => "none",
        }
    }

    /// Whether a record can omit it.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The part of a volume group's free space that may hold old data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unwiped {
    /// The LVs that hold freed extents until they are zeroed: by name, the bytes on each device that is present.
    pub lvs: BTreeMap<String, BTreeMap<String, Size>>,
    /// Devices on which extents were freed without such an LV. No copy is allocated there.
    pub dirty: BTreeSet<String>,
    /// The group was adopted, created by an older version, or used with wiping off.
    pub unknown: bool,
}

impl Unwiped {
    /// Whether a report can omit it.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether any space is known to need zeroing.
    pub fn is_pending(&self) -> bool {
        !self.lvs.is_empty() || !self.dirty.is_empty()
    }

    /// The bytes of [`Unwiped::lvs`] on a device.
    pub fn held_on(&self, device: &str) -> Size {
        self.lvs.values().filter_map(|parts| parts.get(device).copied()).fold(Size(0), Size::plus)
    }

    /// How much of each device's `free` space a copy can get now.
    pub fn ready(&self, free: &BTreeMap<String, Size>) -> BTreeMap<String, Size> {
        let clean = free.iter().filter(|(device, _)| !self.dirty.contains(*device));
        clean.map(|(device, free)| (device.clone(), free.minus(self.held_on(device)))).collect()
    }
}

/// One step of wiping a volume group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WipeStep {
    /// Marks all devices dirty, which makes the group's state known.
    MarkAll,
    /// Removes all marks, which makes it unknown.
    Forget,
    /// Puts the free extents of this dirty device into a new LV.
    Collect(String),
    /// Zeroes an LV from its end for [`WipeStep::ZERO_FOR_MS`], and frees that part.
    Zero {
        /// The LV's name.
        lv: String,
        /// Its size. It tells progress from a retry, which would be delayed.
        left: Size,
        /// A request waits for the space. Otherwise the disk is left idle half of the time.
        is_urgent: bool,
    },
    /// Marks this LV's devices dirty, and removes it without zeroing.
    Abandon(String),
}

impl WipeStep {
    /// The duration of one [`WipeStep::Zero`], and so the work that a crash can lose.
    pub const ZERO_FOR_MS: u64 = 10_000;
}

impl fmt::Display for WipeStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MarkAll => f.write_str("mark all free space for wiping"),
            Self::Forget => f.write_str("turn wiping off"),
            Self::Collect(device) => write!(f, "reserve the free space of {device} for wiping"),
            Self::Zero { left, .. } => write!(f, "wipe freed space ({} left)", left.about()),
            Self::Abandon(lv) => write!(f, "remove the unwiped LV {lv}"),
        }
    }
}

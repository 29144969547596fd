//! What a box tells of the system around holdfast: what works today, and may hurt tomorrow.

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

use crate::{
    drbd::{DrbdVersion, foreign::Foreign},
    values::size::Size,
};

/// A box looks at all this so often, in seconds.
pub const LOOK_EVERY_S: u64 = 60;

/// All of it. What could not be looked at is empty, and nothing is said of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    /// When it looked, in seconds since 1970 by its own clock; 0: not yet.
    pub at_s: u64,
    /// The kernel's host name.
    pub host_name: String,
    /// Its addresses on interfaces with an MTU above 1500, and that MTU in bytes.
    pub large_mtus: BTreeMap<IpAddr, u32>,
    /// Its addresses on interfaces that tell their speed, and that in Mbit/s.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub links_mbit: BTreeMap<IpAddr, u32>,
    /// Its memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Size>,
    /// See [`has_thin_fault`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_thin_fault: bool,
    /// The newest kernel that is installed.
    pub next_kernel: Option<Kernel>,
    /// The version of the DRBD module that is installed for the running kernel, if that is not the loaded one. It may
    /// be another build of the same version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unloaded_drbd: Option<String>,
    /// It runs virtual machines, and its own LVM looks into DRBD's devices.
    pub lvm_sees_guests: bool,
    /// The version of its drbd-utils.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drbd_utils: Option<DrbdVersion>,
    /// Its drbd-utils do not know the option `block-size`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_block_size: bool,
    /// What others use of DRBD's names, minors and ports.
    pub foreign: Foreign,
}

/// An installed kernel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kernel {
    /// As `uname -r` would say.
    pub release: String,
    /// The generation of its DRBD module, 8 or 9; None: it has none.
    pub drbd: Option<u8>,
}

/// The first release of each of Debian's series of Linux with the fix of CVE-2026-46107.
const THIN_FAULT_FIXED: [(&str, u32); 2] = [("6.1.", 175), ("6.12.", 88)];

/// Whether the kernel with this `uname -v` is known to damage a thin pool by a large discard in an LV with a snapshot.
/// Only Debian's name their upstream release there. The numbers of other vendors say nothing about their fixes.
pub fn has_thin_fault(version: &str) -> bool {
    let release = version.split_once(" Debian ").and_then(|(_, rest)| rest.split('-').next());
    THIN_FAULT_FIXED.iter().any(|(series, fixed)| {
        release
            .and_then(|it| it.strip_prefix(series)?.parse::<u32>().ok())
            .is_some_and(|patch| patch < *fixed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_debians_kernels_before_the_fix_have_the_thin_fault() {
        for (version, has) in [
            ("#1 SMP PREEMPT_DYNAMIC Debian 6.1.174-1 (2026-05-26)", true),
            ("#1 SMP PREEMPT_DYNAMIC Debian 6.1.175-1 (2026-06-01)", false),
            ("#1 SMP PREEMPT_DYNAMIC Debian 6.12.9-1~bpo12+1 (2025-01-19)", true),
            ("#1 SMP PREEMPT_DYNAMIC Debian 6.12.100-1 (2026-08-01)", false),
            ("#1 SMP PREEMPT_DYNAMIC PMX 6.1.10-1 (2023-02-07T00:00Z)", false),
        ] {
            assert_eq!(has_thin_fault(version), has, "{version}");
        }
    }
}

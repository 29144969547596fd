//! Which of LINSTOR's properties holdfast applies, only stores, or refuses. Whatever is not named here is refused.

use super::failure::{Code, Result};
use crate::{
    core::model::{
        drbd::options::{Section, Setting, TABLE},
        refusal::quote,
        values::{filesystem::Filesystem, typed::flag},
    },
    tree::inventory::Inventory,
};

pub const TWO_PRIMARIES: &str = "DrbdOptions/Net/allow-two-primaries";
pub const POOL: &str = "StorPoolName";
pub const FILESYSTEM: &str = "FileSystem/Type";
pub const MKFS_OPTIONS: &str = "FileSystem/MkfsParams";

/// These affect only speed or convenience.
const WITHOUT_EFFECT: [&str; 11] = [
    "BalanceResourcesEnabled",
    "DrbdOptions/Disk/rs-discard-granularity",
    "DrbdOptions/Net/csums-after-crash-only",
    "DrbdOptions/Net/csums-alg",
    "DrbdOptions/Net/tcp-cork",
    "DrbdOptions/Net/use-rle",
    "DrbdOptions/Resource/cpu-mask",
    "DrbdOptions/auto-diskful",
    "DrbdOptions/auto-diskful-allow-cleanup",
    "DrbdOptions/auto-rs-discard-granularity",
    "UseZFSClone",
];

/// The kind of object that has a property.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Group,
    Definition,
    /// A volume definition or volume group with this number.
    Device(u16),
    /// The controller, a node, a resource or one of its volumes.
    Other,
    /// A key-value store.
    Store,
}

/// LINSTOR's key of a DRBD option.
pub fn key_of(setting: &Setting) -> String {
    let section = match setting.section {
        Section::Options => "Resource",
        Section::Net => "Net",
        Section::Disk if setting.name.starts_with("c-") || setting.name == "resync-rate" => "PeerDevice",
        Section::Disk => "Disk",
    };
    format!("DrbdOptions/{section}/{}", setting.name)
}

/// The value that holdfast itself gives a setting in this cluster: see `res_file`.
fn fixed(seen: &Inventory, key: &str) -> Option<&'static str> {
    Some(match key.strip_prefix("DrbdOptions/")? {
        "Disk/on-io-error" => "detach",
        "Net/after-sb-0pri" | "Net/after-sb-1pri" | "Net/after-sb-2pri" => "disconnect",
        "Resource/on-no-data-accessible" => "io-error",
        _ if seen.manual_roles => return None,
        "Resource/quorum" if seen.members.len() >= 3 => "majority",
        "Resource/auto-promote" => "yes",
        "Resource/on-suspended-primary-outdated" => "force-secondary",
        "auto-add-quorum-tiebreaker" => "true",
        _ => return None,
    })
}

/// Accepts a property, with a warning if it has no effect, or refuses it.
pub fn check(seen: &Inventory, level: Level, key: &str, value: &str) -> Result<Option<String>> {
    let refuse = |why: &str| {
        Err(Code::InvalidProperty
            .because(format!("{} cannot be set: {why}", quote(&format!("{key}={value}")))))
    };
    let is_whole = matches!(level, Level::Group | Level::Definition);
    match key {
        _ if level == Level::Store || key.starts_with("Aux/") => Ok(None),
        _ if WITHOUT_EFFECT.contains(&key) => {
            Ok(Some(format!("{key} is stored, but has no effect in holdfast.")))
        }
        // Sizes are always exact.
        "DrbdOptions/ExactSize" => Ok(None),
        TWO_PRIMARIES => match flag(value) {
            None => refuse("use yes or no"),
            Some(false) if level == Level::Group => Ok(None),
            Some(_) if level != Level::Definition => refuse("set it on each resource definition"),
            Some(allowed) => Ok((allowed && seen.manual_roles).then(|| {
                format!(
                    "{key} is not set: on DRBD 8.4 only one box at a time can open a volume, so migrate \
                     offline."
                )
            })),
        },
        FILESYSTEM | MKFS_OPTIONS if !is_whole && level != Level::Device(0) => {
            refuse("set it on a resource group, a resource definition or its volume 0")
        }
        FILESYSTEM => Filesystem::parse(value).map_or_else(|refusal| refuse(&refusal.text), |_| Ok(None)),
        MKFS_OPTIONS => Ok(None),
        _ if key == POOL || TABLE.iter().any(|setting| key_of(setting) == key) => {
            if is_whole {
                Ok(None)
            } else {
                refuse("set it on a resource group or a resource definition")
            }
        }
        _ => match fixed(seen, key) {
            Some(ours) if ours == value || flag(ours).is_some_and(|it| flag(value) == Some(it)) => Ok(None),
            Some(ours) => {
                refuse(&format!("holdfast's guarantees depend on the value {ours}; leave the property out"))
            }
            None => refuse(
                "holdfast would not apply this property; leave it out, or begin the key with Aux/ to store \
                 it without effect",
            ),
        },
    }
}

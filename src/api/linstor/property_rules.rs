//! Which of LINSTOR's properties holdfast applies, only stores, or refuses.
//!
//! One that is not applied gets a warning if data is at least as safe without it. Any other is refused, as is an unknown one.

use holdfast_model::{
    drbd::options::{Options, Section, Setting, TABLE},
    refusal::quote,
    values::{filesystem::Filesystem, typed::flag},
};
use holdfast_tree::inventory::Inventory;

use super::{
    failure::{Code, Result},
    property_lists::{FIXED, PROTECTING, STORAGE_OPTIONS, is_bookkeeping, is_in, why_without_effect},
};

pub const TWO_PRIMARIES: &str = "DrbdOptions/Net/allow-two-primaries";
pub const POOL: &str = "StorPoolName";
pub const FILESYSTEM: &str = "FileSystem/Type";
pub const MKFS_OPTIONS: &str = "FileSystem/MkfsParams";
/// The older name of [`ON_NO_QUORUM`], with the further value `disabled`.
pub const AUTO_QUORUM: &str = "DrbdOptions/auto-quorum";
pub const ON_NO_QUORUM: &str = "DrbdOptions/Resource/on-no-quorum";

/// A group's `local-after`, in minutes.
pub const AUTO_DISKFUL: &str = "DrbdOptions/auto-diskful";

/// The kind of object that has a property.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Controller,
    Group,
    Definition,
    /// A volume definition or volume group with this number.
    Device(u16),
    /// A node, a pool, a connection, a resource or one of its volumes.
    Other,
    /// A key-value store.
    Store,
}

impl Level {
    /// DRBD options take effect here.
    pub fn has_options(self) -> bool {
        matches!(self, Self::Controller | Self::Group | Self::Definition)
    }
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

/// The DRBD option with this key, if holdfast lets operators set it.
pub fn setting_of(key: &str) -> Option<&'static Setting> {
    TABLE.iter().find(|setting| key.ends_with(setting.name) && key_of(setting) == key)
}

/// The value that an option gets for this text. Empty: the default is used, which is as safe.
pub fn applied(seen: &Inventory, setting: &Setting, text: &str) -> Result<String> {
    // A value must not bring a second option along.
    let word = format!("{}={}", setting.name, text.replace('=', "?"));
    let options = Options::parse(&word).or_else(|refusal| {
        // This limits al-extents, as the kernel does.
        let lenient = Options::from(word.replace(' ', "?"));
        let is_valid = !lenient.is_none() || setting.name == "verify-alg";
        if is_valid { Ok(lenient) } else { Err(Code::InvalidProperty.because(refusal)) }
    })?;
    let usable = options.all().find(|(it, value)| !seen.manual_roles || !it.only_9.contains(value));
    Ok(usable.map(|(_, value)| value.to_owned()).unwrap_or_default())
}

/// A property that a client sets.
struct Pair<'a> {
    key: &'a str,
    value: &'a str,
}

impl Pair<'_> {
    /// Keys are long, and a quotation is cut off.
    fn quoted(&self) -> String {
        format!("{}={}", quote(self.key), quote(self.value)).replacen("\"=\"", "=", 1)
    }

    fn refuse(&self, why: &str) -> Result<Option<String>> {
        Err(Code::InvalidProperty.because(format!("{} cannot be set: {why}", self.quoted())))
    }

    fn warn(&self, why: &str) -> Result<Option<String>> {
        Ok(Some(format!("{} has no effect: {why}.", self.quoted())))
    }

    fn option(&self, seen: &Inventory, level: Level, setting: &Setting) -> Result<Option<String>> {
        const ELSEWHERE: &str = "set it on a resource group or a resource definition";
        let value = applied(seen, setting, self.value)?;
        let protects =
            is_in("protocol disk-flushes md-flushes on-no-quorum", setting.name) && !is_in("A no", &value);
        match level.has_options() {
            _ if value.is_empty() && setting.only_9.is_empty() => {
                self.warn("holdfast offers crc32c and sha256")
            }
            _ if value.is_empty() => self.warn("it requires DRBD 9"),
            false if protects => self.refuse(ELSEWHERE),
            false => self.warn(ELSEWHERE),
            true => Ok((setting.name == "al-extents" && value != self.value).then(|| {
                format!("{} is lowered to {value}, the limit of DRBD's activity log.", self.quoted())
            })),
        }
    }

    /// A setting that holdfast makes itself: see `res_file`.
    fn fixed(&self, seen: &Inventory) -> Result<Option<String>> {
        let name = self.key.strip_prefix("DrbdOptions/").unwrap_or_default();
        let Some((_, ours, laxer)) = FIXED.iter().find(|(names, ..)| is_in(names, name)) else {
            return self.refuse(
                "holdfast would not apply this property; leave it out, or begin the key with Aux/ to store it \
                 without effect",
            );
        };
        let is =
            |list: &str| is_in(list, self.value) || flag(list).is_some_and(|it| flag(self.value) == Some(it));
        let only_9 = "Net/rr-conflict Net/fencing Resource/auto-promote Resource/on-suspended-* Resource/quorum auto-*";
        match (name, self.value) {
            ("Resource/quorum", "majority") if seen.boxes.len() < 3 => {
                self.refuse("a quorum needs three boxes; add one, or leave the property out")
            }
            ("Resource/on-no-data-accessible", "suspend-io") => {
                self.warn("it follows on-no-quorum, on versions of DRBD where that is safe")
            }
            _ if !is(ours) && !is(laxer) => {
                self.refuse(&format!("holdfast supports only the value {ours}; leave the property out"))
            }
            _ if seen.manual_roles && is_in(only_9, name) => {
                self.warn("on DRBD 8.4, holdfast's daemons decide which box may write")
            }
            _ if is(ours) => Ok(None),
            _ => self.warn(&format!("holdfast uses the value {ours} wherever it can")),
        }
    }
}

/// Accepts a property, with a warning if it has no effect, or refuses it.
pub fn check(seen: &Inventory, level: Level, key: &str, value: &str) -> Result<Option<String>> {
    let (pair, is_whole) = (Pair { key, value }, matches!(level, Level::Group | Level::Definition));
    if level == Level::Store || key.starts_with("Aux/") || (key, value) == (AUTO_QUORUM, "disabled") {
        return Ok(None);
    }
    if let Some(setting) = setting_of(if key == AUTO_QUORUM { ON_NO_QUORUM } else { key }) {
        return pair.option(seen, level, setting);
    }
    match key {
        _ if is_bookkeeping(key) => Ok(Some(format!("{} is not stored: only LINSTOR uses it.", quote(key)))),
        // Sizes are always exact.
        "DrbdOptions/ExactSize" => Ok(None),
        TWO_PRIMARIES => match flag(value) {
            None => pair.refuse("use yes or no"),
            Some(false) if is_whole || level == Level::Controller => Ok(None),
            Some(false) => pair.refuse("set it on each resource definition"),
            Some(true) if level != Level::Definition => {
                pair.warn("set it on each resource definition, as the platforms do for a live migration")
            }
            Some(true) => Ok((!seen.allows_two_primaries).then(|| {
                format!(
                    "{key} is not set: on DRBD 8.4 it needs three boxes with holdfast 0.4.0 or later, so migrate \
                     offline."
                )
            })),
        },
        AUTO_DISKFUL if level != Level::Group => pair.warn("set it on a resource group"),
        AUTO_DISKFUL if value.parse::<u32>().is_err() => pair.refuse("use a number of minutes"),
        AUTO_DISKFUL if seen.manual_roles => pair.warn("it requires DRBD 9"),
        AUTO_DISKFUL => Ok(None),
        FILESYSTEM | MKFS_OPTIONS if !is_whole && level != Level::Device(0) => {
            pair.refuse("set it on a resource group, a resource definition or its volume 0")
        }
        FILESYSTEM => {
            Filesystem::parse(value).map_or_else(|refusal| pair.refuse(&refusal.text), |_| Ok(None))
        }
        POOL if !is_whole => pair.refuse("set it on a resource group or a resource definition"),
        MKFS_OPTIONS | POOL => Ok(None),
        "AutoSnapshot/RunEvery" | "AutoSnapshot/Keep" => {
            pair.refuse("write the schedule into /cluster/groups/GROUP/snapshot-every and snapshot-keep")
        }
        _ if is_in(STORAGE_OPTIONS, key) && PROTECTING.iter().any(|part| value.contains(part)) => {
            pair.refuse("holdfast passes no options to LVM or ZFS; set this up in the storage below the pool")
        }
        _ if is_in(STORAGE_OPTIONS, key) => pair.warn("holdfast passes no options to LVM or ZFS"),
        _ => why_without_effect(key).map_or_else(|| pair.fixed(seen), |why| pair.warn(why)),
    }
}

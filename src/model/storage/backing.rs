//! Existing storage in which a pool lives on one box, beside other programs' data. See docs/storage.md.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    drbd::numbers::META_SIZE,
    refusal::{Errno, Refusal, quote},
    values::size::Size,
};

/// The pool that `holdfast init` puts the cluster store in. A rename does not change this name.
pub const STORE_POOL: &str = "main";
/// The size of the cluster store's LV, with DRBD's metadata.
pub const STORE_LV: Size = Size(META_SIZE.0 + (4 << 20));
/// A box reports this many candidates at most. ZFS can have thousands of datasets.
pub const REPORTED_MAX: usize = 32;

/// What kind of storage a backing is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Form {
    /// An LVM volume group.
    Group,
    /// An LVM thin pool.
    ThinPool,
    /// A ZFS file system.
    Dataset,
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Group => "volume group",
            Self::ThinPool => "thin pool",
            Self::Dataset => "ZFS dataset",
        })
    }
}

/// A volume group, thin pool or dataset that holdfast does not own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backing {
    /// `VG`, `VG/THINPOOL` or the dataset's path.
    pub name: String,
    /// LVM's UUID or ZFS's GUID. It tells a late backing from another one with the same name.
    pub id: String,
    /// What it is.
    pub form: Form,
}

impl Backing {
    /// The volume group, or the zpool.
    pub fn group(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }
}

impl fmt::Display for Backing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.form, self.name)
    }
}

/// A backing as its box sees it now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    /// Which one.
    pub backing: Backing,
    /// How much can still be written.
    pub free: Size,
    /// How much can be reserved: the free extents of the volume group, also for a thin pool.
    pub thick_free: Size,
    /// The logical block size of its devices, in bytes. 0: unknown.
    pub block_bytes: u32,
    /// Why it must get no new volumes, and the fix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfit: Option<String>,
}

impl Candidate {
    /// Checks that a pool can start here. `with_store`: the pool has the cluster store.
    ///
    /// # Errors
    /// EPERM or ENOSPC, with the cause and the fix.
    pub fn check(&self, with_store: bool) -> Result<(), Refusal> {
        let (name, group, free) = (quote(&self.backing.name), self.backing.group(), self.thick_free.about());
        let refuse = |errno, why: &str| Err(Refusal::new(errno, format!("{name} cannot be used: {why}")));
        if let Some(why) = &self.unfit {
            return refuse(Errno::NotPermitted, why);
        }
        let lack = match self.backing.form {
            _ if self.thick_free > STORE_LV => return Ok(()),
            Form::ThinPool if !with_store => return Ok(()),
            Form::ThinPool => format!(
                "the cluster store needs more than {STORE_LV} outside the thin pool, and volume group {group} has {free} \
                 free; shrink an LV such as swap, or add a device: vgextend {group} DEVICE"
            ),
            Form::Group => {
                format!("it has only {free} free; shrink an LV, or add a device: vgextend {group} DEVICE")
            }
            Form::Dataset => format!("it has only {free} free; raise its quota, or free space in {group}"),
        };
        refuse(Errno::NoSpace, &lack)
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}, {} free)", self.backing.name, self.backing.form, self.free.about())?;
        self.unfit.iter().try_for_each(|why| write!(f, " cannot be used: {why}"))
    }
}

/// The candidate with this name. `/dev/` before it and `/` after it are ignored.
///
/// # Errors
/// ENOENT with the names that exist, or EINVAL if LVM and ZFS both have the name.
pub fn find<'c>(candidates: &'c [Candidate], typed: &str) -> Result<&'c Candidate, Refusal> {
    let name = typed.trim();
    let name = name.strip_prefix("/dev/").unwrap_or(name).trim_end_matches('/');
    let mut found = candidates.iter().filter(|it| it.backing.name == name);
    let typed = quote(typed);
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only),
        (Some(_), Some(_)) => Err(Refusal::new(
            Errno::Invalid,
            format!("{typed} exists in both LVM and ZFS: name a thin pool or a dataset inside it"),
        )),
        (None, _) if candidates.len() >= REPORTED_MAX => Err(Refusal::new(
            Errno::NotFound,
            format!(
                "{typed} is not among the {REPORTED_MAX} places that a box offers: name its parent or its zpool"
            ),
        )),
        (None, _) => {
            let names = Vec::from_iter(candidates.iter().take(8).map(|it| it.backing.name.as_str()));
            let names = if names.is_empty() { "none".to_owned() } else { names.join(" ") };
            Err(Refusal::new(
                Errno::NotFound,
                format!(
                    "{typed} is not a volume group, thin pool or ZFS dataset (found: {names}); for a partition, RAID or \
                     LUKS device, first run vgcreate NAME DEVICE"
                ),
            ))
        }
    }
}

//! Whether a disk may be taken. Pure: two opinions and the kernel's facts in, one closed answer out.
//!
//! The default is "leave it alone": a disk is blank only if udev and an own probe of the device both find
//! nothing, and nothing holds it (invariant 2 in docs/architecture.md). A new kind of
//! evidence is a new field of [`Evidence`]. Which pool takes a blank disk by itself is for `leader/disks.rs`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    refusal::quote,
    values::{
        names::{DiskIdent, PoolName},
        size::Size,
    },
};

/// Smaller disks are not taken: the meta LV and one volume have to fit.
pub const DISK_MIN: Size = Size(256 << 20);

/// What [`Standing::InUse`] says of a disk in somebody's volume group, before its name.
pub const VOLUME_GROUP: &str = "LVM's volume group ";

/// What one probe says of a disk's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Opinion {
    /// No signature of any kind.
    Clean,
    /// This is on it, in the probe's words, like `ext4` or `gpt`.
    Found(String),
    /// It could not tell: why.
    Unsure(String),
}

/// What a disk is to holdfast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It is a PV of this pool.
    Claimed(PoolName),
    /// It may be taken.
    Blank,
    /// Somebody else's: what was found.
    Foreign(String),
    /// Held, mounted, partitioned or opened by someone: what.
    InUse(String),
    /// The probes disagree or cannot say, or the disk is not one to take: why.
    Unfit(String),
}

impl Standing {
    /// A PV of a volume group that is no pool's.
    pub fn in_group(group: &str) -> Self {
        Standing::InUse(format!("{VOLUME_GROUP}{group}"))
    }

    /// The admin's settings hide it from LVM.
    pub fn hidden() -> Self {
        Standing::Unfit("lvm.conf hides it from LVM: see global_filter and filter in that file".to_owned())
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Standing::Claimed(_) => f.write_str("claimed"),
            Standing::Blank => f.write_str("blank"),
            Standing::Foreign(what) => write!(f, "foreign: {what}"),
            Standing::InUse(what) => write!(f, "in use: {what}"),
            Standing::Unfit(what) => write!(f, "left alone: {what}"),
        }
    }
}

/// A disk as its box sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// `/dev/NAME`.
    pub device: String,
    /// What stays the same of it.
    pub ident: DiskIdent,
    /// More names of an NVMe disk. Known on its own box only.
    #[serde(skip)]
    pub nvme: Option<NvmeIdents>,
    /// All of it.
    pub size: Size,
    /// Bytes in one of its logical blocks, the least that it reads and writes. 0: not told.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub block_bytes: u32,
    /// As the device says; may be empty.
    pub model: String,
    /// As the device says; may be empty.
    pub serial: String,
    /// Where it is plugged in (udev's ID_PATH); may be empty.
    pub path: String,
    /// It turns.
    pub rotational: bool,
    /// It can be taken out while the box runs on (USB, Thunderbolt, cards), or is reached over a network.
    #[serde(default)]
    pub removable: bool,
    /// The UUID of what is on it, as udev says; empty where it has none.
    #[serde(default)]
    pub content: String,
    /// The pool that a udev rule names for it (`HOLDFAST_POOL`), as it is written there.
    #[serde(default)]
    pub steer: Option<String>,
    /// It is about to fail: what says so. Nothing new is put on it.
    #[serde(default)]
    pub ails: Option<String>,
    /// It has been blank and unchanged for some seconds: a policy may take it. In a fresh look this says only
    /// that udev had no events left to work on.
    #[serde(default)]
    pub settled: bool,
    /// It has an LVM label, but LVM does not list it in a pool's volume group: see [`is_foreign_pv`].
    #[serde(default)]
    pub foreign_pv: bool,
    /// The answer of [`standing`].
    pub standing: Standing,
}

/// The names of an NVMe disk. Other boxes know only the one that is in [`Disk::ident`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NvmeIdents {
    /// Model, serial and namespace.
    pub serial: DiskIdent,
    /// Its WWN. The first release took this for the name, but it can change with the kernel.
    pub wwn: Option<DiskIdent>,
}

impl Disk {
    /// Leaves it alone if the admin hides it from LVM. That is only asked of one that LVM could be given, as
    /// it is or wiped.
    pub fn mind_hidden(&mut self, hides: impl FnOnce(&Self) -> Result<bool, String>) {
        match &self.standing {
            Standing::Blank | Standing::Foreign(_) => {}
            Standing::Claimed(_) | Standing::InUse(_) | Standing::Unfit(_) => return,
        }
        match hides(self) {
            Ok(false) => {}
            Ok(true) => self.standing = Standing::hidden(),
            Err(why) => {
                self.standing = Standing::Unfit(format!("LVM cannot determine whether it is usable: {why}"))
            }
        }
    }

    /// The name that its own box finds it by. The cluster may still use an older one, see
    /// [`DiskWish::ident_of`].
    ///
    /// [`DiskWish::ident_of`]: crate::intent::DiskWish::ident_of
    pub fn own_ident(&self) -> &DiskIdent {
        self.nvme.as_ref().map_or(&self.ident, |nvme| &nvme.serial)
    }

    /// What somebody else has on it, and which one: other words as soon as it is something else.
    pub fn foreign(&self) -> Option<String> {
        match &self.standing {
            Standing::Foreign(what) => Some(format!("{what} {}", self.content)),
            Standing::Claimed(_) | Standing::Blank | Standing::InUse(_) | Standing::Unfit(_) => None,
        }
    }
}

fn is_zero(bytes: &u32) -> bool {
    *bytes == 0
}

/// The volume group that LVM shows a disk in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PvOf {
    /// That of a pool of ours.
    Pool(PoolName),
    /// Somebody else's, by name.
    Other(String),
}

/// Everything that is looked at before a disk is taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// All of it.
    pub size: Size,
    /// The kernel will not write to it.
    pub read_only: bool,
    /// Its sectors have to be written in order.
    pub zoned: bool,
    /// A udev rule says that it is to be left alone: the value of `HOLDFAST_IGNORE`.
    pub ignore: Option<String>,
    /// udev's view, from its database.
    pub udev: Opinion,
    /// The own probe of the device itself.
    pub probe: Opinion,
    /// Partitions the kernel sees.
    pub partitions: Vec<String>,
    /// One of them is mounted, held or swap: which and how.
    pub partition_in_use: Option<String>,
    /// Devices on top of it (device-mapper, md).
    pub holders: Vec<String>,
    /// Where it is mounted, or `swap`.
    pub mounted: Option<String>,
    /// Opening it exclusively failed: why. None: it could be.
    pub open_error: Option<String>,
    /// LVM says that it is a PV in this group.
    pub pv_of: Option<PvOf>,
}

/// Why the probe is unsure of an empty disk: its opener may write to it at any time.
pub const HELD_OPEN: &str = "another program has it open";

/// What a disk is, from everything known of it. It is blank only if all evidence says so.
pub fn standing(e: &Evidence) -> Standing {
    if is_blank(e) {
        return Standing::Blank;
    }
    taken(e).unwrap_or_else(|| Standing::Unfit("not all checks confirm that it is blank".to_owned()))
}

fn is_blank(e: &Evidence) -> bool {
    // All fields by name: a new kind of evidence does not compile before it is asked here.
    let Evidence {
        size,
        read_only,
        zoned,
        ignore,
        udev,
        probe,
        partitions,
        partition_in_use,
        holders,
        mounted,
        open_error,
        pv_of,
    } = e;
    let fit = *size >= DISK_MIN && !read_only && !zoned && ignore.is_none();
    let clean = *udev == Opinion::Clean && *probe == Opinion::Clean && partitions.is_empty();
    let idle = partition_in_use.is_none() && holders.is_empty() && mounted.is_none() && open_error.is_none();
    fit && clean && idle && pv_of.is_none()
}

/// It is the label of a PV, which libblkid calls `LVM1_member` or `LVM2_member`.
pub fn is_lvm_label(opinion: &Opinion) -> bool {
    matches!(opinion, Opinion::Found(what) if what.starts_with("LVM"))
}

/// See [`Disk::foreign_pv`].
pub fn is_foreign_pv(e: &Evidence) -> bool {
    let has_label = is_lvm_label(&e.udev) || is_lvm_label(&e.probe);
    matches!(e.pv_of, Some(PvOf::Other(_))) || has_label && matches!(taken(e), Some(Standing::Foreign(_)))
}

/// Who has it, or what is wrong with it. What could not be changed by wiping it comes first.
fn taken(e: &Evidence) -> Option<Standing> {
    match &e.pv_of {
        Some(PvOf::Pool(pool)) => return Some(Standing::Claimed(pool.clone())),
        Some(PvOf::Other(group)) => return Some(Standing::in_group(group)),
        None => {}
    }
    if let Some(how) = e.mounted.as_ref().or(e.partition_in_use.as_ref()) {
        return Some(Standing::InUse(how.clone()));
    }
    // A PV that has died keeps udev's record, and the LVs that were mapped on it.
    if let Opinion::Unsure(why) = &e.probe
        && is_lvm_label(&e.udev)
        && unfit(e).is_none()
    {
        return Some(Standing::Unfit(format!("it cannot be read: {why}")));
    }
    if let Some(holder) = e.holders.first() {
        return Some(Standing::InUse(format!("held by {holder}")));
    }
    if let Some(why) = unfit(e) {
        return Some(Standing::Unfit(why));
    }
    let foreign = |what: String| Some(Standing::Foreign(what));
    let unsure = |why: String| Some(Standing::Unfit(why));
    match (&e.udev, &e.probe) {
        (Opinion::Found(a), Opinion::Found(b)) if a == b => foreign(with_partitions(a, e)),
        (Opinion::Found(a), Opinion::Found(b)) => foreign(format!("{a} (udev), {b} (probe)")),
        (Opinion::Found(a), Opinion::Clean) => unsure(format!(
            "udev finds {a}, but a direct probe finds nothing; run udevadm trigger to refresh udev"
        )),
        // udev knows signatures only.
        (Opinion::Clean, Opinion::Found(b)) => foreign(b.clone()),
        (Opinion::Found(a), Opinion::Unsure(why)) => foreign(format!("{a} (udev); probe: {why}")),
        (Opinion::Unsure(why), Opinion::Found(b)) => foreign(format!("{b} (probe); udev: {why}")),
        (Opinion::Unsure(why), Opinion::Clean | Opinion::Unsure(_)) => {
            unsure(format!("udev cannot identify its contents: {why}"))
        }
        (Opinion::Clean, Opinion::Unsure(why)) if why == HELD_OPEN => Some(Standing::InUse(why.clone())),
        (Opinion::Clean, Opinion::Unsure(why)) => unsure(format!("the probe cannot identify it: {why}")),
        (Opinion::Clean, Opinion::Clean) => {
            let part = e.partitions.first().map(|part| format!("partition {part}"));
            part.or_else(|| e.open_error.clone()).map(Standing::InUse)
        }
    }
}

/// What it is, whatever is on it, makes it none to take: why.
pub fn unfit(e: &Evidence) -> Option<String> {
    if let Some(value) = &e.ignore {
        return Some(format!("a udev rule says HOLDFAST_IGNORE={}", quote(value)));
    }
    if e.read_only {
        return Some("it is read-only".to_owned());
    }
    if e.zoned {
        return Some("it is zoned, and supports only sequential writes".to_owned());
    }
    if e.size == Size(0) {
        return Some("it has no size: it is broken or has no medium".to_owned());
    }
    (e.size < DISK_MIN).then(|| format!("it is smaller than {DISK_MIN}"))
}

fn with_partitions(what: &str, e: &Evidence) -> String {
    match e.partitions.len() {
        0 => what.to_owned(),
        1 => format!("{what} with a partition"),
        n => format!("{what} with {n} partitions"),
    }
}

#[cfg(any(test, feature = "mutants"))]
impl Disk {
    /// /dev/sdb of 1 TiB, which has been there for long enough.
    pub fn blank(ident: DiskIdent) -> Self {
        Self {
            device: "/dev/sdb".to_owned(),
            ident,
            nvme: None,
            size: Size(1 << 40),
            block_bytes: 512,
            model: String::new(),
            serial: String::new(),
            path: String::new(),
            rotational: false,
            removable: false,
            content: String::new(),
            steer: None,
            ails: None,
            settled: true,
            foreign_pv: false,
            standing: Standing::Blank,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blank() -> Evidence {
        Evidence {
            size: Size(4 << 30),
            read_only: false,
            zoned: false,
            ignore: None,
            udev: Opinion::Clean,
            probe: Opinion::Clean,
            partitions: Vec::new(),
            partition_in_use: None,
            holders: Vec::new(),
            mounted: None,
            open_error: None,
            pv_of: None,
        }
    }

    #[test]
    fn any_single_doubt_keeps_a_disk_from_being_taken() {
        assert_eq!(standing(&blank()), Standing::Blank);
        type Doubt = (&'static str, fn(&mut Evidence));
        let doubts: [Doubt; 15] = [
            ("small", |e| e.size = Size(1 << 20)),
            ("read-only", |e| e.read_only = true),
            ("without size", |e| e.size = Size(0)),
            ("zoned", |e| e.zoned = true),
            ("ignored", |e| e.ignore = Some("1".into())),
            ("in a volume group", |e| e.pv_of = Some(PvOf::Other("vg0".into()))),
            ("udev found", |e| e.udev = Opinion::Found("ext4".into())),
            ("udev unsure", |e| e.udev = Opinion::Unsure("no database".into())),
            ("probe found", |e| e.probe = Opinion::Found("ext4".into())),
            ("probe unsure", |e| e.probe = Opinion::Unsure("I/O error".into())),
            ("partition", |e| e.partitions = vec!["vdb1".into()]),
            ("partition in use", |e| e.partition_in_use = Some("vdb1 is swap".into())),
            ("holder", |e| e.holders = vec!["dm-0".into()]),
            ("mounted", |e| e.mounted = Some("/boot".into())),
            ("opened", |e| e.open_error = Some("Device or resource busy".into())),
        ];
        for (name, doubt) in doubts {
            let mut evidence = blank();
            doubt(&mut evidence);
            assert_ne!(standing(&evidence), Standing::Blank, "{name}");
        }
    }

    #[test]
    fn a_disk_that_is_hidden_from_lvm_is_neither_blank_nor_wiped() {
        let minded = |standing: Standing, hides: Result<bool, String>| {
            let mut disk = Disk { standing, ..Disk::blank(DiskIdent::new("a")) };
            disk.mind_hidden(|_| hides);
            disk.standing
        };
        let foreign = || Standing::Foreign("ext4".into());
        for standing in [Standing::Blank, foreign()] {
            assert_eq!(minded(standing.clone(), Ok(false)), standing);
            assert_eq!(minded(standing.clone(), Ok(true)), Standing::hidden());
            assert!(matches!(minded(standing, Err("no".into())), Standing::Unfit(_)));
        }
        let used = Standing::InUse("swap".into());
        assert_eq!(minded(used.clone(), Ok(true)), used);
    }

    /// Only what is foreign can be wiped by order (admit).
    #[test]
    fn what_is_used_or_unfit_is_not_called_foreign() {
        let mut table = blank();
        (table.udev, table.probe) = (Opinion::Found("gpt".into()), Opinion::Found("gpt".into()));
        table.partitions = vec!["vdb1".into(), "vdb2".into()];
        assert_eq!(standing(&table), Standing::Foreign("gpt with 2 partitions".into()));
        let doubts: [fn(&mut Evidence); 8] = [
            |e| e.read_only = true,
            |e| e.zoned = true,
            |e| e.ignore = Some("1".into()),
            |e| e.size = Size(0),
            |e| e.partition_in_use = Some("vdb2 is mounted on /".into()),
            |e| e.mounted = Some("mounted on /".into()),
            |e| e.holders = vec!["md0".into()],
            |e| e.pv_of = Some(PvOf::Other("vg0".into())),
        ];
        for doubt in doubts {
            let mut evidence = table.clone();
            doubt(&mut evidence);
            assert!(!matches!(standing(&evidence), Standing::Foreign(_) | Standing::Blank), "{evidence:?}");
        }
    }

    #[test]
    fn two_probes_that_disagree_are_both_named() {
        let mut e = blank();
        e.udev = Opinion::Found("ext4".into());
        assert_eq!(
            standing(&e).to_string(),
            "left alone: udev finds ext4, but a direct probe finds nothing; run udevadm trigger to refresh udev"
        );
        e.probe = Opinion::Found("xfs".into());
        assert_eq!(standing(&e).to_string(), "foreign: ext4 (udev), xfs (probe)");
    }
}

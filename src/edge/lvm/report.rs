//! LVM's report on this box: every volume group with its disks and volumes, from one call.
//!
//! Why one call: vgs, pvs and lvs one after the other would describe three moments, and cost three scans of
//! all disks. What must not go in: running LVM, and any judgement. A report that cannot be read is an error,
//! never an empty report: whoever believed that there is no volume group would make one. Format: `lvm
//! fullreport --reportformat json --units b --nosuffix` of LVM 2.03.16, where every value is a string.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::storage::backing::Candidate;
use serde::Deserialize;

use crate::tags;

/// What `lvm fullreport` is asked, so that its standard output is what `VgReport::parse` reads. Its report of
/// disks' segments is not wanted.
pub const ARGS: [&str; 23] = [
    "--reportformat",
    "json",
    "--units",
    "b",
    "--nosuffix",
    "--configreport",
    "vg",
    "-o",
    "vg_name,vg_tags,vg_size,vg_free,vg_extent_size,vg_missing_pv_count,vg_mda_size,vg_mda_free,\
     vg_uuid,vg_attr,vg_systemid",
    "--configreport",
    "pv",
    "-o",
    "pv_name,pv_free,pv_used,pv_missing,pv_uuid",
    "--configreport",
    "lv",
    "-o",
    "lv_name,lv_size,lv_tags,lv_active,lv_device_open,lv_health_status,lv_attr,pool_lv,origin,origin_size,data_percent,\
     metadata_percent,lv_metadata_size,lv_when_full,lv_uuid,lv_autoactivation",
    "--configreport",
    "seg",
    "-o",
    "lv_name,devices,thin_id,seg_size,discards",
    "--configreport",
    "pvseg",
];

/// LVM prints this line into the JSON if any disk's metadata is damaged or being written (`text_label.c`).
const RETRY: &str = "Retrying metadata scan.";

/// In a shared group: the name of the LV that marks a pool, after the pool's prefix. A copy's name has a dot.
pub const MARKER: &str = "pool";

/// All volume groups of a box.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VgReport {
    /// By name.
    pub vgs: BTreeMap<String, Vg>,
    /// Names that more than one group bears (copied disks): nothing can be known or done by such a name.
    pub ambiguous: BTreeSet<String>,
    /// The disks of these, by device: which name their group has.
    pub ambiguous_pvs: BTreeMap<String, String>,
}

/// A volume group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vg {
    /// Its name.
    pub name: String,
    /// LVM's identifier.
    pub uuid: String,
    /// The attribute letters of vgs(8).
    pub attr: String,
    /// The host that owns it, as in lvmsystemid(7). Empty: none.
    pub system_id: String,
    /// It is not a group of LVM's, but a pool's part of this storage.
    pub shared: Option<Candidate>,
    /// Its tags.
    pub tags: BTreeSet<String>,
    /// All extents together.
    pub size_bytes: u64,
    /// Free extents together, those of missing disks included.
    pub free_bytes: u64,
    /// Sizes are rounded up to this.
    pub extent_bytes: u64,
    /// How many of its disks are not there.
    pub missing_pvs: u32,
    /// How full its smallest metadata area is, in percent. None: LVM does not say.
    pub metadata_percent: Option<u8>,
    /// Its disks, the missing ones too.
    pub pvs: Vec<Pv>,
    /// Its volumes, without LVM's hidden ones.
    pub lvs: Vec<Lv>,
    /// Paths of disks that were in it, went away, and came back after it had gone on without them.
    pub returned: BTreeSet<String>,
}

/// A disk in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pv {
    /// Path of the device; `[unknown]` if it is missing.
    pub device: String,
    /// LVM's identifier, which a missing disk has too.
    pub uuid: String,
    /// Free extents together.
    pub free_bytes: u64,
    /// The others together; all there could be where LVM does not say.
    pub used_bytes: u64,
    /// The device is not there, or is [marked so](Pv::is_marked_missing).
    pub missing: bool,
}

impl Pv {
    /// It is back, but the group was changed without it. LVM ignores it until `vgextend --restoremissing`.
    pub fn is_marked_missing(&self) -> bool {
        self.missing && self.device.starts_with('/')
    }
}

/// What a logical volume is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A thin pool.
    ThinPool,
    /// It lies in a thin pool.
    Thin,
    /// Any other.
    #[default]
    Thick,
}

/// A logical volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lv {
    /// Its name.
    pub name: String,
    /// Its size.
    pub size_bytes: u64,
    /// Its tags.
    pub tags: BTreeSet<String>,
    /// It has a device node.
    pub active: bool,
    /// Something holds it open, or LVM cannot tell.
    pub open: bool,
    /// Some of its disks are missing.
    pub partial: bool,
    /// The devices that it lies on; LVM's hidden volumes are left out.
    pub devices: BTreeSet<String>,
    /// The bytes of its linear segments, by device.
    pub bytes_on: BTreeMap<String, u64>,
    /// Its permission forbids writes.
    pub read_only: bool,
    /// What it is.
    pub kind: Kind,
    /// LVM's word for what ails it; empty: nothing.
    pub health: String,
    /// Of a thin one: its pool's name. Else empty.
    pub pool: String,
    /// Of a thin one: its number in that pool.
    pub thin_id: Option<u32>,
    /// Of a snapshot: the name of what it was taken of.
    pub origin: String,
    /// The size of that.
    pub origin_bytes: u64,
    /// Of a thick snapshot: it ran out of room.
    pub invalid: bool,
    /// Of an active thin pool: how much of its data is taken, in hundredths of a percent.
    pub data_hundredths: u16,
    /// The same of its metadata.
    pub meta_hundredths: u16,
    /// The size of its metadata.
    pub meta_bytes: u64,
    /// A write that finds no room in it fails, and does not wait.
    pub errors_when_full: bool,
    /// LVM's identifier.
    pub uuid: String,
    /// Of a thin pool: it zeroes a chunk before its first use.
    pub zeroes: bool,
    /// Of a thin pool: a discard frees nothing.
    pub ignores_discards: bool,
    /// LVM activates it at boot.
    pub autoactivates: bool,
    /// LVM activates it only with `--ignoreactivationskip`.
    pub skips_activation: bool,
}

impl Lv {
    /// `holdfast-POOL`, if it has the name of that pool's marker.
    pub fn marks(&self) -> Option<&str> {
        self.name.split_once('+').filter(|(_, rest)| *rest == MARKER).map(|(vg, _)| vg)
    }
}

impl VgReport {
    /// Reads the report. The error is a sentence.
    pub fn parse(json: &str) -> Result<VgReport, String> {
        let json = String::from_iter(json.split_inclusive('\n').filter(|line| line.trim() != RETRY));
        let whole: Whole = serde_json::from_str(&json).map_err(|error| unreadable(&error.to_string()))?;
        let mut report = VgReport::default();
        for section in whole.report {
            let vg = section.read().map_err(|why| unreadable(&why))?;
            let Some(vg) = vg else { continue };
            let twin = report.vgs.remove(&vg.name);
            if twin.is_none() && !report.ambiguous.contains(&vg.name) {
                report.vgs.insert(vg.name.clone(), vg);
                continue;
            }
            report.ambiguous.insert(vg.name.clone());
            for vg in twin.into_iter().chain([vg]) {
                // So are the pools that share such a group.
                report.ambiguous.extend(vg.lvs.iter().filter_map(Lv::marks).map(str::to_owned));
                let pvs = vg.pvs.into_iter().filter(|pv| !pv.missing);
                report.ambiguous_pvs.extend(pvs.map(|pv| (pv.device, vg.name.clone())));
            }
        }
        Ok(report)
    }

    /// What LVM says about disks that came back it says on standard error only: "WARNING: outdated PV
    /// /dev/vdc seqno 3 has been removed in current VG holdfast-main seqno 6." From 2.03.34 on it begins with
    /// "Outdated". Where another LVM says it otherwise, such a disk is left alone.
    pub fn take_returned(&mut self, said: &str) {
        for line in said.lines().filter_map(|line| line.split_once("utdated PV ")?.1.split_once(" seqno ")) {
            let (device, rest) = line;
            let vg =
                rest.split_once("has been removed in current VG ").and_then(|(_, vg)| vg.split(' ').next());
            if let Some(vg) = vg.and_then(|name| self.vgs.get_mut(name)) {
                vg.returned.insert(device.to_owned());
            }
        }
    }
}

#[derive(Deserialize)]
struct Whole {
    report: Vec<Section>,
}

/// What was read instead may be quoted in `why`, and may be long.
fn unreadable(why: &str) -> String {
    let start: String = why.chars().take(300).collect();
    format!("LVM's report cannot be read: {start}")
}

/// One group's tables.
#[derive(Deserialize)]
struct Section {
    vg: Option<Vec<VgRow>>,
    pv: Option<Vec<PvRow>>,
    lv: Option<Vec<LvRow>>,
    #[serde(default)]
    seg: Vec<SegRow>,
}

// Fields as LVM calls them. One that is missing, or there twice, is an error; those that nobody asks for are
// passed over.

#[derive(Deserialize)]
struct VgRow {
    vg_name: String,
    vg_tags: String,
    vg_size: String,
    vg_free: String,
    vg_extent_size: String,
    vg_missing_pv_count: String,
    vg_mda_size: Option<String>,
    vg_mda_free: Option<String>,
    #[serde(default)]
    vg_uuid: String,
    #[serde(default)]
    vg_attr: String,
    #[serde(default)]
    vg_systemid: String,
}

#[derive(Deserialize)]
struct PvRow {
    pv_name: String,
    pv_free: String,
    pv_used: Option<String>,
    pv_missing: String,
    #[serde(default)]
    pv_uuid: String,
}

#[derive(Deserialize)]
struct SegRow {
    #[serde(default)]
    lv_name: String,
    #[serde(default)]
    devices: String,
    #[serde(default)]
    thin_id: String,
    #[serde(default)]
    seg_size: String,
    #[serde(default)]
    discards: String,
}

#[derive(Deserialize)]
struct LvRow {
    lv_name: String,
    lv_size: String,
    lv_tags: String,
    lv_active: String,
    lv_device_open: String,
    #[serde(default)]
    lv_health_status: String,
    #[serde(flatten)]
    thin: ThinRow,
}

/// Each is empty where it does not apply.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ThinRow {
    lv_attr: String,
    pool_lv: String,
    origin: String,
    origin_size: String,
    data_percent: String,
    metadata_percent: String,
    lv_metadata_size: String,
    lv_when_full: String,
    lv_uuid: String,
    lv_autoactivation: String,
}

impl Section {
    /// LVM prints all tables of a group, also those without rows. Disks that are in no group have a section
    /// of their own (None), without the tables of groups and of volumes; nothing else is a section.
    fn read(&self) -> Result<Option<Vg>, String> {
        match (self.vg.as_deref(), &self.pv, &self.lv) {
            (Some([vg]), Some(pvs), Some(lvs)) => group(vg, pvs, lvs, &self.seg).map(Some),
            (None, Some(_), None) => Ok(None),
            (_, None, _) => Err("a section has no table of disks".to_owned()),
            (Some([_]), _, None) => Err("a group has no table of volumes".to_owned()),
            (Some(vgs), _, _) => Err(format!("a section has {} groups", vgs.len())),
            (None, _, Some(_)) => Err("a section has volumes and no group".to_owned()),
        }
    }
}

fn group(vg: &VgRow, pvs: &[PvRow], lvs: &[LvRow], segs: &[SegRow]) -> Result<Vg, String> {
    let mut by_lv: BTreeMap<&str, Vec<&SegRow>> = BTreeMap::new();
    segs.iter().for_each(|seg| by_lv.entry(&seg.lv_name).or_default().push(seg));
    let mut group = Vg {
        name: vg.vg_name.clone(),
        uuid: vg.vg_uuid.clone(),
        attr: vg.vg_attr.clone(),
        system_id: vg.vg_systemid.clone(),
        shared: None,
        tags: tags::parse(&vg.vg_tags),
        size_bytes: number("vg_size", &vg.vg_size)?,
        free_bytes: number("vg_free", &vg.vg_free)?,
        extent_bytes: number("vg_extent_size", &vg.vg_extent_size)?,
        missing_pvs: number("vg_missing_pv_count", &vg.vg_missing_pv_count)?,
        metadata_percent: vg.metadata_percent(),
        pvs: pvs.iter().map(PvRow::read).collect::<Result<_, _>>()?,
        lvs: lvs
            .iter()
            .map(|lv| lv.read(by_lv.get(lv.lv_name.as_str()).map_or(&[], Vec::as_slice)))
            .collect::<Result<_, _>>()?,
        returned: BTreeSet::new(),
    };
    // LVM does not tell where a chunk lies, and nothing in a thin pool can be read without all of its metadata.
    let used: BTreeSet<_> =
        group.pvs.iter().filter(|pv| !pv.missing && pv.used_bytes > 0).map(|pv| pv.device.clone()).collect();
    let partial: BTreeSet<_> = group.lvs.iter().filter(|lv| lv.partial).map(|lv| lv.name.clone()).collect();
    for lv in group.lvs.iter_mut().filter(|lv| lv.kind == Kind::Thin) {
        lv.devices.clone_from(&used);
        lv.partial |= partial.contains(&lv.pool);
    }
    Ok(group)
}

impl VgRow {
    /// An area has to hold the old and the new metadata, so `vg_mda_free` starts at half its size.
    fn metadata_percent(&self) -> Option<u8> {
        let bytes = |field: &Option<String>| field.as_ref()?.parse::<u64>().ok();
        let usable = bytes(&self.vg_mda_size)? / 2;
        let used = usable.saturating_sub(bytes(&self.vg_mda_free)?);
        used.checked_mul(100)?.checked_div(usable)?.try_into().ok()
    }
}

impl PvRow {
    fn read(&self) -> Result<Pv, String> {
        Ok(Pv {
            device: self.pv_name.clone(),
            uuid: self.pv_uuid.clone(),
            free_bytes: number("pv_free", &self.pv_free)?,
            used_bytes: self.pv_used.as_ref().map_or(Ok(u64::MAX), |used| number("pv_used", used))?,
            missing: !self.pv_missing.is_empty(),
        })
    }
}

impl LvRow {
    fn read(&self, segs: &[&SegRow]) -> Result<Lv, String> {
        let active = self.lv_active == "active";
        // Like `/dev/vdc(0),/dev/vdd(17)`: with the extent where it begins.
        let own = segs.iter().flat_map(|seg| seg.devices.split(','));
        let devices = own.filter_map(|part| Some(part.split_once('(')?.0));
        let mut bytes_on: BTreeMap<String, u64> = BTreeMap::new();
        for seg in segs.iter().filter(|seg| seg.devices.starts_with('/')) {
            if let (Some((device, _)), Ok(bytes)) = (seg.devices.split_once('('), seg.seg_size.parse()) {
                let sum = bytes_on.entry(device.to_owned()).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
        let thin = &self.thin;
        let skips_activation = thin.lv_attr.chars().nth(9) == Some('k');
        // Like `17.61`, always with two decimals.
        let hundredths = |percent: &str| percent.replace('.', "").parse().unwrap_or(0);
        Ok(Lv {
            name: self.lv_name.clone(),
            size_bytes: number("lv_size", &self.lv_size)?,
            tags: tags::parse(&self.lv_tags),
            active,
            // LVM also says `unknown` of every volume that is not active, and of such a one nothing can be
            // open.
            open: self.lv_device_open == "open" || (active && !self.lv_device_open.is_empty()),
            partial: self.lv_health_status == "partial",
            devices: devices.filter(|device| device.starts_with('/')).map(str::to_owned).collect(),
            bytes_on,
            read_only: thin.lv_attr.chars().nth(1) == Some('r'),
            kind: match thin.lv_attr.chars().next() {
                Some('t') => Kind::ThinPool,
                _ if !thin.pool_lv.is_empty() && segs.iter().any(|seg| !seg.thin_id.is_empty()) => Kind::Thin,
                _ => Kind::Thick,
            },
            health: self.lv_health_status.clone(),
            pool: thin.pool_lv.clone(),
            thin_id: segs.iter().find_map(|seg| seg.thin_id.parse().ok()),
            origin: thin.origin.clone(),
            origin_bytes: thin.origin_size.parse().unwrap_or(0),
            invalid: matches!(thin.lv_attr.chars().nth(4), Some('I' | 'S')),
            data_hundredths: hundredths(&thin.data_percent),
            meta_hundredths: hundredths(&thin.metadata_percent),
            meta_bytes: thin.lv_metadata_size.parse().unwrap_or(0),
            errors_when_full: thin.lv_when_full == "error",
            uuid: thin.lv_uuid.clone(),
            zeroes: thin.lv_attr.chars().nth(7) == Some('z'),
            ignores_discards: segs.iter().any(|seg| seg.discards == "ignore"),
            autoactivates: thin.lv_autoactivation == "enabled" && !skips_activation,
            skips_activation,
        })
    }
}

fn number<T: std::str::FromStr>(field: &str, text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{field} {text:?} is not a number"))
}

#[cfg(test)]
mod tests;

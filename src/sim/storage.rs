//! The disks of one model box and the LVM on them: what a power cut leaves as it is.
//!
//! Disks go into slots (sdb, sdc...) and keep their identity when they change slots. A volume group is there
//! while one of its disks is; an LV can be used while all disks below it are. Whether a disk may be claimed
//! is for the real `claim::standing` to say, from evidence made here.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::bitmaps::Peers,
    intent::Round,
    report::{Lv, SnapLv, Tail, Vg},
    step::{LvRef, StepClass, StepError},
    storage::{
        backing::STORE_POOL,
        disk::{Disk, Evidence, Opinion, PvOf, Standing, is_foreign_pv, standing},
        lv,
        thin::{LAST_RANK, Thin},
    },
    values::{
        names::{DiskIdent, DiskName, PoolName, VolumeId},
        size::Size,
    },
};

use super::{
    drbd::{BackingId, Kernels},
    zpool,
};

/// LVM's extent.
const EXTENT: u64 = 4 << 20;
/// What LVM keeps for itself on a PV.
const PV_HEAD: u64 = 1 << 20;

/// What a drive holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Zeroes.
    Blank,
    /// What somebody else put there, in blkid's word.
    Foreign(String),
    /// A PV of this pool.
    Pv(PoolName),
    /// A PV of somebody's volume group.
    Group(String),
}

impl Content {
    /// `vg=NAME` is a PV of that group, anything else blkid's word.
    pub fn somebodys(what: &str) -> Self {
        let group = what.strip_prefix("vg=").map(|name| Self::Group(name.to_owned()));
        group.unwrap_or_else(|| Self::Foreign(what.to_owned()))
    }
}

/// A drive, whether it is plugged in or lies on a shelf.
#[derive(Clone, Debug)]
pub struct Drive {
    /// What stays the same of it.
    pub ident: DiskIdent,
    /// All of it.
    pub size: Size,
    /// What it holds.
    pub content: Content,
    /// Everything that is read or written fails.
    pub failed: bool,
    /// Now and then something that is read or written fails.
    pub weak: bool,
    /// Where it is plugged in.
    pub slot: Option<DiskName>,
    /// What a udev rule says of it as `HOLDFAST_POOL`.
    pub steer: Option<String>,
    /// Somebody uses it just now: how.
    pub in_use: Option<String>,
    /// It holds this since then.
    pub since_ms: u64,
    /// It is a PV whose group went on without it.
    pub left_behind: bool,
    /// Its group was changed while it was away, and still has LVs on it. LVM ignores it until it is restored.
    pub marked_missing: bool,
    /// Bytes in one of its logical blocks.
    pub block_bytes: u32,
    /// lvm.conf hides it from LVM. The kernel uses it as before.
    pub hidden: bool,
    /// It is in this existing storage, which its pool shares.
    pub shared: Option<String>,
}

impl Drive {
    pub(super) fn works(&self) -> bool {
        self.slot.is_some() && !self.failed
    }

    /// LVM has it.
    pub(super) fn is_shown(&self) -> bool {
        self.works() && !self.hidden && !self.marked_missing
    }

    pub(super) fn pv_bytes(&self) -> u64 {
        self.size.bytes().saturating_sub(PV_HEAD) / EXTENT * EXTENT
    }

    /// `/dev/NAME`; empty while it is not plugged in.
    pub fn device(&self) -> String {
        self.slot.as_ref().map(|slot| format!("/dev/{slot}")).unwrap_or_default()
    }
}

/// What an LV is beside a linear one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Part {
    /// Nothing.
    #[default]
    Linear,
    /// It holds freed extents until they are zeroed.
    Freed,
    /// The thin pool.
    Pool(Thin),
    /// It lies in that.
    Thin,
    /// A transfer writes into it.
    Incoming,
    /// A snapshot of this instant; a thick one with the name of the LV that it needs.
    Snapshot(Round, Option<String>),
}

/// An LV in a group of ours.
#[derive(Clone, Debug)]
pub struct LogicalVolume {
    /// Its name.
    pub name: String,
    /// Its tags; None: made by hand, not ours.
    pub tags: Option<LvRef>,
    /// In bytes, whole extents.
    pub size: Size,
    /// What it has beyond that.
    pub headroom: Size,
    /// It was created empty, with headroom.
    pub was_empty: bool,
    /// Just made, no metadata yet.
    pub fresh: bool,
    /// Read as zeroes when its metadata was made.
    pub zeroed: bool,
    /// What its tag says of the part behind its device.
    pub tail: Tail,
    /// Which drives it lies on, by number, and how many bytes on each.
    pub on: Vec<(usize, u64)>,
    /// It has a device node.
    pub active: bool,
    /// Somebody besides DRBD has it open.
    pub held: bool,
    /// What it holds.
    pub backing: BackingId,
    /// It is there since then.
    pub since_ms: u64,
    /// A disk of it was pulled out: to the kernel, what comes back is another device.
    pub stale: bool,
    /// A thick snapshot that ran out of room. It cannot be read any more.
    pub invalid: bool,
    /// What it takes of its thin pool.
    pub written: Size,
    /// What it has to do with a thin pool or a snapshot.
    pub part: Part,
}

impl LogicalVolume {
    /// One that is active, without tags, and on no drive yet.
    pub fn new(name: &str, size: Size, backing: BackingId, since_ms: u64) -> Self {
        let (name, on, part) = (name.to_owned(), Vec::new(), Part::Linear);
        Self {
            name,
            tags: None,
            size,
            headroom: Size(0),
            was_empty: false,
            fresh: false,
            zeroed: false,
            tail: Tail::default(),
            on,
            active: true,
            held: false,
            backing,
            since_ms,
            stale: false,
            invalid: false,
            written: Size(0),
            part,
        }
    }
}

/// All drives of a box and the groups on them.
#[derive(Clone, Debug, Default)]
pub struct Storage {
    /// By number; a drive never goes away, it is only unplugged.
    pub drives: Vec<Drive>,
    /// LVs by pool. Which drives belong to a pool, they say themselves.
    pub groups: BTreeMap<PoolName, Vec<LogicalVolume>>,
    /// Those of them that are zpools.
    pub zpools: BTreeSet<PoolName>,
    /// The drives whose free space has old data, also after they have left their pool.
    pub dirty: BTreeSet<usize>,
    /// The groups whose free space has an unknown history.
    pub unknown: BTreeSet<PoolName>,
    /// How many LVs were created for wiping.
    pub wipes: u64,
    /// The time, as the world last said.
    pub now_ms: u64,
}

pub(super) fn failed(class: StepClass, text: impl Into<String>) -> StepError {
    StepError { class, text: text.into() }
}

pub(super) fn refused<T>(text: impl Into<String>) -> Result<T, StepError> {
    Err(failed(StepClass::Refused, text))
}

impl Storage {
    /// Puts a new drive into a slot. False: the slot is taken.
    pub fn plug(&mut self, slot: &DiskName, ident: DiskIdent, size: Size, content: Content) -> bool {
        if self.in_slot(slot).is_some() {
            return false;
        }
        let slot = Some(slot.clone());
        let since_ms = self.now_ms;
        let (failed, weak, steer, in_use, left_behind) = (false, false, None, None, false);
        self.drives.push(Drive {
            ident,
            size,
            content,
            failed,
            weak,
            slot,
            steer,
            in_use,
            since_ms,
            left_behind,
            marked_missing: false,
            block_bytes: 512,
            hidden: false,
            shared: None,
        });
        true
    }

    /// The drive in a slot.
    pub fn in_slot(&self, slot: &DiskName) -> Option<usize> {
        self.drives.iter().position(|d| d.slot.as_ref() == Some(slot))
    }

    /// Something happened to drives: what lies on those that do not work is failed, the rest is not.
    pub fn drives_changed(&mut self, kernels: &mut Kernels) {
        let drives = &self.drives;
        let is_out = |(on, _): &(usize, u64)| drives.get(*on).is_none_or(|d| d.slot.is_none());
        for lv in self.groups.values_mut().flatten() {
            lv.stale |= lv.active && lv.on.iter().any(is_out);
        }
        self.backings_change(kernels);
    }

    /// Something on it could not be read or written: DRBD lets go of the copies there.
    pub fn give_error(&self, drive: usize, kernels: &mut Kernels) {
        for lv in self.groups.values().flatten() {
            if self.usable(lv) && !lv.stale && lv.on.iter().any(|(on, _)| *on == drive) {
                kernels.fail_backing(lv.backing);
                kernels.mend_backing(lv.backing);
            }
        }
    }

    fn backings_change(&self, kernels: &mut Kernels) {
        for lv in self.groups.values().flatten() {
            if self.usable(lv) && !lv.stale {
                kernels.mend_backing(lv.backing);
            } else {
                kernels.fail_backing(lv.backing);
            }
        }
    }

    /// The kernel is a new one: it finds all disks where they are. LVM activates a group only where no disk
    /// of it is missing.
    pub fn boot(&mut self, activates: bool, kernels: &mut Kernels) {
        let whole: BTreeSet<_> =
            self.groups.keys().filter(|pool| self.must_be_whole(pool).is_ok()).cloned().collect();
        for (pool, lvs) in &mut self.groups {
            lvs.iter_mut().for_each(|lv| (lv.stale, lv.active) = (false, activates && whole.contains(pool)));
        }
        self.backings_change(kernels);
    }

    /// The drive's content is gone, and with it what LVs had on it.
    pub fn wipe(&mut self, drive: usize, kernels: &mut Kernels) {
        if let Some(d) = self.drives.get_mut(drive) {
            (d.content, d.since_ms, d.left_behind, d.shared) = (Content::Blank, self.now_ms, false, None);
            d.marked_missing = false;
        }
        for group in self.groups.values_mut() {
            group.retain(|lv| {
                let stays = lv.on.iter().all(|(on, _)| *on != drive);
                if !stays {
                    kernels.fail_backing(lv.backing);
                    kernels.drop_backing(lv.backing);
                }
                stays
            });
        }
    }

    /// All disks below it work.
    pub fn usable(&self, lv: &LogicalVolume) -> bool {
        lv.on.iter().all(|(on, _)| self.drives.get(*on).is_some_and(Drive::works))
    }

    pub(super) fn pvs<'s>(&'s self, pool: &'s PoolName) -> impl Iterator<Item = (usize, &'s Drive)> {
        let of_pool = move |d: &Drive| !d.left_behind && matches!(&d.content, Content::Pv(p) if p == pool);
        self.drives.iter().enumerate().filter(move |(_, d)| of_pool(d))
    }

    /// The pool's group is there.
    pub fn there(&self, pool: &PoolName) -> bool {
        let is_whole = || self.pvs(pool).all(|(_, d)| d.works());
        self.pvs(pool).any(|(_, d)| d.works()) && (!self.zpools.contains(pool) || is_whole())
    }

    pub(super) fn free_on(&self, drive: usize) -> u64 {
        let used: u64 = self
            .groups
            .values()
            .flatten()
            .flat_map(|lv| &lv.on)
            .filter(|(on, _)| *on == drive)
            .map(|(_, bytes)| *bytes)
            .sum();
        self.drives.get(drive).map_or(0, |d| d.pv_bytes().saturating_sub(used))
    }

    /// What the box's LVM reports of our groups.
    pub fn look_vgs(&self) -> BTreeMap<PoolName, Vg> {
        let mut found = BTreeMap::new();
        let is_shown = |lv: &LogicalVolume| lv.on.iter().all(|(on, _)| self.drives[*on].is_shown());
        for pool in self.groups.keys().filter(|pool| self.pvs(pool).any(|(_, drive)| drive.is_shown())) {
            let (mut size, mut pvs, mut missing) = (0, BTreeMap::new(), 0);
            let unwiped = if self.zpools.contains(pool) { Default::default() } else { self.unwiped(pool) };
            let (mut used, mut lying) = (BTreeMap::new(), BTreeMap::new());
            for (number, drive) in self.pvs(pool) {
                size += drive.pv_bytes();
                if drive.is_shown() {
                    let free = self.free_on(number) + unwiped.held_on(&drive.device()).bytes();
                    pvs.insert(drive.device(), Size(free));
                    if free < drive.pv_bytes() {
                        used.insert(drive.device(), Size(drive.pv_bytes() - free));
                        let lvs = self.groups.get(pool).into_iter().flatten().filter(|lv| lv.tags.is_some());
                        let here = lvs.filter(|lv| lv.on.iter().any(|(on, _)| *on == number));
                        let names: BTreeSet<String> = here.map(|lv| lv.name.clone()).collect();
                        lying.insert(drive.device(), names);
                    }
                } else {
                    missing += 1;
                }
            }
            let all = || self.groups.get(pool).into_iter().flatten();
            let lvs = all().filter_map(|lv| self.lv_facts(lv));
            let snapshot = |lv: &LogicalVolume| {
                let cost = Some(Size(lv.on.iter().map(|(_, bytes)| bytes).sum()));
                (
                    lv.name.clone(),
                    SnapLv { size: lv.size, cost, active: lv.active && self.usable(lv), invalid: lv.invalid },
                )
            };
            let returned = self.drives.iter().filter(|d| (d.left_behind || d.marked_missing) && d.works());
            let returned = returned.filter(|d| d.content == Content::Pv(pool.clone()));
            let vg = Vg {
                size: Size(size),
                free: Size(pvs.values().map(|free: &Size| free.bytes()).sum()),
                extent: Size(EXTENT),
                pvs,
                used,
                lying,
                missing_pvs: missing,
                partial: all().filter(|lv| !is_shown(lv)).map(|lv| lv.name.clone()).collect(),
                returned: returned.map(Drive::device).collect(),
                lvs: lvs.collect(),
                thin: self.thin(pool),
                snapshots: all().filter(|lv| matches!(lv.part, Part::Snapshot(..))).map(snapshot).collect(),
                incoming: all()
                    .filter(|lv| lv.part == Part::Incoming)
                    .map(|lv| (lv.name.clone(), lv.size))
                    .collect(),
                zpool: false,
                metadata_percent: None,
                unwiped,
                shared: None,
                unmapped: all().filter(|lv| self.is_unmapped(lv)).map(|lv| lv.name.clone()).collect(),
                rank: 0,
                is_for_store: pool.as_str() == STORE_POOL,
            };
            let vg = vg.within(self.pvs(pool).find_map(|(_, drive)| self.candidate(drive.shared.as_ref()?)));
            let vg = if self.zpools.contains(pool) { zpool::seen(vg) } else { Some(vg) };
            found.extend(vg.map(|vg| (pool.clone(), vg)));
        }
        found
    }

    fn lv_facts(&self, lv: &LogicalVolume) -> Option<Lv> {
        let tags = lv.tags.as_ref()?;
        let is_unwritten = lv.was_empty && lv.tail == Tail::default();
        Some(Lv {
            name: lv.name.clone(),
            id: tags.id.clone(),
            device_nr: tags.device_nr,
            life: tags.life,
            size: lv.size,
            headroom: lv.headroom,
            fresh: lv.fresh,
            zeroed: lv.zeroed,
            tail: if is_unwritten { Tail { zeroed: lv.size, ..lv.tail } } else { lv.tail },
            unwritten: if lv.is_thin() {
                (lv.size.minus(lv.written).0 / (lv.size.0 / 16).max(1)) as u32
            } else {
                0
            },
            active: lv.active && self.usable(lv),
        })
    }

    /// What the box's udev and probe report of whole disks.
    pub fn look_disks(&self) -> BTreeMap<DiskName, Disk> {
        let plugged = self.drives.iter().filter_map(|drive| Some((drive.slot.clone()?, drive)));
        let is_left = |drive: &Drive| {
            self.zpools.iter().any(|pool| drive.content == Content::Pv(pool.clone()) && !self.there(pool))
        };
        let seen = |drive: &Drive| match is_left(drive) {
            true => disk(&Drive { content: Content::Foreign("gpt".to_owned()), ..drive.clone() }),
            false => disk(drive),
        };
        plugged.map(|(slot, drive)| (slot, seen(drive))).collect()
    }

    /// The LV of that path, as /dev has it.
    pub fn by_path(&self, path: &str) -> Option<BackingId> {
        let in_group = |(pool, lvs): (&PoolName, &Vec<LogicalVolume>)| {
            let lv = lvs.iter().find(|lv| lv::lv_path(pool, &lv.name) == path)?;
            (self.there(pool) && lv.active && self.usable(lv) && !lv.stale).then_some(lv.backing)
        };
        self.groups.iter().find_map(in_group)
    }

    // ---- steps

    /// Makes a drive a PV.
    pub fn claim(
        &mut self,
        pool: &PoolName,
        device: &str,
        ident: &DiskIdent,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        let Some(drive) = self.drives.iter_mut().find(|d| d.slot.is_some() && d.device() == device) else {
            return Err(failed(StepClass::Gone, format!("{device} is not there")));
        };
        if drive.content == Content::Pv(pool.clone()) && !drive.left_behind {
            return Ok(());
        }
        let seen = disk(drive);
        if &seen.ident != ident || seen.standing != Standing::Blank {
            return refused(format!("{device} is {} now, and was to be blank: left alone", seen.standing));
        }
        if self.there(pool) {
            self.must_be_whole(pool)?;
        } else {
            self.clear_away(pool, kernels)?;
        }
        let blocks: BTreeSet<u32> = self.pvs(pool).map(|(_, drive)| drive.block_bytes).collect();
        if self.there(pool) && blocks.len() == 1 && !blocks.contains(&seen.block_bytes) {
            return refused("Devices have inconsistent logical block sizes");
        }
        let now_ms = self.now_ms;
        let drive = self.drives.iter_mut().find(|d| d.slot.is_some() && d.device() == device);
        drive.into_iter().for_each(|d| (d.content, d.since_ms) = (Content::Pv(pool.clone()), now_ms));
        self.groups.entry(pool.clone()).or_default();
        Ok(())
    }

    /// Makes somebody's group the pool's.
    pub fn adopt(&mut self, pool: &PoolName, group: &str) -> Result<(), StepError> {
        if self.there(pool) {
            return Ok(());
        }
        let content = Content::Group(group.to_owned());
        let mut drives: Vec<_> =
            self.drives.iter_mut().filter(|d| d.works() && d.content == content).collect();
        if drives.is_empty() || drives.iter().any(|drive| drive.in_use.is_some()) {
            return refused(format!("the volume group {group} is not there, or is open"));
        }
        drives.iter_mut().for_each(|drive| drive.content = Content::Pv(pool.clone()));
        self.unknown.insert(pool.clone());
        self.groups.entry(pool.clone()).or_default();
        Ok(())
    }

    /// Has the pool's group go on without the disks that are missing.
    pub fn repair(&mut self, pool: &PoolName) -> Result<(), StepError> {
        let mut lvs = self.groups.get(pool).into_iter().flatten();
        if !self.there(pool) || lvs.any(|lv| !self.usable(lv)) {
            return refused(format!("there are still partial LVs in pool {pool}"));
        }
        for drive in self.drives.iter_mut().filter(|d| d.content == Content::Pv(pool.clone()) && !d.works()) {
            (drive.left_behind, drive.marked_missing) = (true, false);
        }
        Ok(())
    }

    /// Takes a disk back that such a group went on without.
    pub fn take_back(&mut self, pool: &PoolName, device: &str, ident: &DiskIdent) -> Result<(), StepError> {
        let there = self.there(pool);
        let Some(drive) = self.drives.iter_mut().find(|d| d.slot.is_some() && d.device() == device) else {
            return Err(failed(StepClass::Gone, format!("{device} is not there")));
        };
        if !there || &drive.ident != ident || drive.failed || drive.content != Content::Pv(pool.clone()) {
            return refused(format!("{device} is not a disk that pool {pool} went on without"));
        }
        let was_left_behind = drive.left_behind;
        (drive.left_behind, drive.marked_missing) = (false, false);
        self.dirty.extend(Some(self.member(pool, device, ident)?).filter(|_| was_left_behind));
        Ok(())
    }

    /// Moves what is on a disk to others of its group: one LV at a time, so that it can be cut off midway.
    pub fn empty(&mut self, pool: &PoolName, device: &str, ident: &DiskIdent) -> Result<(), StepError> {
        let from = self.member(pool, device, ident)?;
        self.must_be_whole(pool)?;
        let lvs = self.groups.get(pool).into_iter().flatten();
        let Some((lv, bytes)) = lvs.enumerate().find_map(|(lv, there)| {
            let part = there.on.iter().filter(|(on, _)| *on == from).map(|(_, bytes)| *bytes).sum::<u64>();
            (part > 0).then_some((lv, part))
        }) else {
            return Ok(());
        };
        self.dirty.insert(from);
        let others: Vec<_> = self.pvs(pool).map(|(number, _)| number).filter(|n| *n != from).collect();
        let (mut left, mut to) = (bytes, Vec::new());
        for number in others {
            let take = left.min(self.free_on(number));
            to.extend((take > 0).then_some((number, take)));
            left -= take;
        }
        if left > 0 {
            return refused(format!("insufficient free space in pool {pool}"));
        }
        if let Some(lv) = self.groups.get_mut(pool).and_then(|lvs| lvs.get_mut(lv)) {
            lv.on.retain(|(on, _)| *on != from);
            lv.on.extend(to);
        }
        self.follow_thin(pool);
        Ok(())
    }

    /// Takes an empty disk out of its group.
    pub fn release(&mut self, pool: &PoolName, device: &str, ident: &DiskIdent) -> Result<(), StepError> {
        let number = self.member(pool, device, ident)?;
        self.must_be_whole(pool)?;
        if self.groups.values().flatten().any(|lv| lv.on.iter().any(|(on, _)| *on == number)) {
            return refused(format!("{device} is still in use"));
        }
        self.dirty.insert(number);
        if let Some(drive) = self.drives.get_mut(number) {
            (drive.content, drive.since_ms) = (Content::Blank, self.now_ms);
        }
        Ok(())
    }

    fn member(&self, pool: &PoolName, device: &str, ident: &DiskIdent) -> Result<usize, StepError> {
        let found = self.pvs(pool).find(|(_, d)| d.works() && d.device() == device && &d.ident == ident);
        found
            .map(|(number, _)| number)
            .ok_or_else(|| failed(StepClass::Gone, format!("{device} is not a disk of pool {pool}")))
    }

    /// Gives an LV its device node.
    pub fn activate(&mut self, lv: &LvRef) -> Result<(), StepError> {
        let found = self.find(lv)?.clone();
        if !self.usable(&found) {
            return refused(format!("refusing activation of partial LV {}", lv.name));
        }
        if found.is_thin() && self.thin(&lv.pool).is_some_and(|thin| thin.checking) {
            return refused(format!("the thin pool of LV {} is being checked", lv.name));
        }
        self.find(lv)?.active = true;
        Ok(())
    }

    /// Maps an LV to its disks as they are now.
    pub fn refresh(&mut self, lv: &LvRef, kernels: &mut Kernels) -> Result<(), StepError> {
        self.find(lv)?.stale = false;
        self.backings_change(kernels);
        Ok(())
    }

    pub(super) fn must_be_whole(&self, pool: &PoolName) -> Result<(), StepError> {
        if self.pvs(pool).all(|(_, drive)| drive.is_shown()) {
            return Ok(());
        }
        refused(format!("cannot change the volume group of pool {pool} while PVs are missing"))
    }

    /// Takes off what was there when it was ordered.
    pub fn wipe_by_order(&mut self, device: &str, ident: &DiskIdent, foreign: &str) -> Result<(), StepError> {
        let Some(drive) = self.drives.iter_mut().find(|d| d.slot.is_some() && d.device() == device) else {
            return Err(failed(StepClass::Gone, format!("{device} is not there")));
        };
        let seen = disk(drive);
        if &seen.ident == ident && seen.standing == Standing::Blank {
            return Ok(());
        }
        if &seen.ident != ident || seen.foreign().as_deref() != Some(foreign) {
            return refused(format!(
                "{device} is {} now, and was to be wiped of something else",
                seen.standing
            ));
        }
        (drive.content, drive.since_ms) = (Content::Blank, self.now_ms);
        self.dirty.extend(self.drives.iter().position(|drive| drive.device() == device));
        Ok(())
    }

    /// Somebody puts something of his own on a drive that is not a pool's. False: it is.
    pub fn fill(&mut self, drive: usize, what: &str) -> bool {
        let Some(drive) = self.drives.get_mut(drive) else { return false };
        if matches!(drive.content, Content::Pv(_)) {
            return false;
        }
        (drive.content, drive.since_ms) = (Content::somebodys(what), self.now_ms);
        true
    }

    /// Makes an LV, or finds it made.
    pub fn create(
        &mut self,
        lv: &LvRef,
        size: Size,
        pv: Option<&str>,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        if !self.there(&lv.pool) {
            return refused(format!("there is no volume group of pool {}", lv.pool));
        }
        let lvs = self.groups.get(&lv.pool);
        if lvs.is_some_and(|lvs| lvs.iter().any(|there| there.name == lv.name)) {
            self.find(lv)?.active = true;
            return Ok(());
        }
        self.must_be_whole(&lv.pool)?;
        let size = Size(size.bytes().next_multiple_of(EXTENT));
        let on = match lv.id == VolumeId::meta() {
            true => {
                self.allocate(&lv.pool, size.bytes(), |at| pv.is_none_or(|pv| pv == self.drives[at].device()))
            }
            false => self.allocate_clean(&lv.pool, size.bytes(), pv),
        }?;
        let made = LogicalVolume::new(&lv.name, size, kernels.new_backing(size), self.now_ms);
        let made = LogicalVolume { tags: Some(lv.clone()), fresh: true, on, ..made };
        self.groups.entry(lv.pool.clone()).or_default().push(made);
        Ok(())
    }

    /// Extents for a thick copy, which never come from a dirty drive.
    pub(super) fn allocate_clean(
        &self,
        pool: &PoolName,
        bytes: u64,
        pv: Option<&str>,
    ) -> Result<Vec<(usize, u64)>, StepError> {
        self.allocate(pool, bytes, |number| {
            !self.dirty.contains(&number) && pv.is_none_or(|pv| pv == self.drives[number].device())
        })
    }

    pub(super) fn allocate(
        &self,
        pool: &PoolName,
        bytes: u64,
        may_use: impl Fn(usize) -> bool,
    ) -> Result<Vec<(usize, u64)>, StepError> {
        let (mut left, mut on) = (bytes, Vec::new());
        for (number, _) in self.pvs(pool).filter(|(number, drive)| drive.works() && may_use(*number)) {
            let take = left.min(self.free_on(number));
            if take > 0 {
                on.push((number, take));
            }
            left -= take;
        }
        if left > 0 { refused(format!("insufficient free space in pool {pool}")) } else { Ok(on) }
    }

    pub(super) fn find(&mut self, lv: &LvRef) -> Result<&mut LogicalVolume, StepError> {
        if !self.there(&lv.pool) {
            return refused(format!("there is no volume group of pool {}: its disks may be away", lv.pool));
        }
        let found = self.groups.get_mut(&lv.pool).and_then(|lvs| lvs.iter_mut().find(|l| l.name == lv.name));
        let Some(found) = found else {
            return Err(failed(StepClass::Gone, format!("there is no LV {}", lv.name)));
        };
        match &found.tags {
            Some(tags) if same(tags, lv) => Ok(found),
            _ => refused(format!("LV {} has other tags: left alone", lv.name)),
        }
    }

    /// Writes metadata on a fresh LV. `zeroes`: these disks give zeroes cheaply.
    pub fn create_md(
        &mut self,
        lv: &LvRef,
        peers: Peers,
        zeroes: bool,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        let found = self.find(lv)?;
        if !found.fresh {
            return Ok(());
        }
        if found.held {
            return Err(failed(StepClass::Busy, format!("LV {} is open", lv.name)));
        }
        self.must_be_whole(&lv.pool)?;
        self.refresh(lv, kernels)?;
        let found = self.find(lv)?;
        found.active = true;
        kernels.create_md(found.backing, peers)?;
        let is_cleared = std::mem::take(&mut found.tail).zeroed >= found.size;
        (found.fresh, found.zeroed) = (false, zeroes || is_cleared || found.zeroed);
        if !found.zeroed {
            kernels.soil(found.backing, Size(0)..found.size);
        }
        Ok(())
    }

    /// Makes an LV larger.
    pub fn grow(
        &mut self,
        lv: &LvRef,
        size: Size,
        headroom: Size,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        let there = self.find(lv)?.size;
        let size = Size(size.bytes().next_multiple_of(EXTENT));
        let more = size.bytes().saturating_sub(there.bytes());
        if more == 0 {
            return Ok(());
        }
        self.must_be_whole(&lv.pool)?;
        let is_origin =
            |other: &LogicalVolume| matches!(&other.part, Part::Snapshot(_, Some(of)) if *of == lv.name);
        if self.groups.get(&lv.pool).is_some_and(|lvs| lvs.iter().any(is_origin)) {
            return refused("snapshot origin volumes can be resized only while inactive");
        }
        let is_thin = self.find(lv)?.is_thin();
        let on = if is_thin {
            self.fit(&lv.pool, Size(more), LAST_RANK, kernels).map(|()| Vec::new())
        } else {
            self.allocate_clean(&lv.pool, more, None)
        }?;
        let found = self.find(lv)?;
        let is_extended = more > found.headroom.bytes();
        (found.size, found.headroom) =
            (size, if is_extended { headroom } else { found.headroom.minus(Size(more)) });
        found.on.extend(on);
        kernels.grow_backing(found.backing, size.plus(found.headroom));
        if !is_thin {
            kernels.soil(found.backing, there..size);
        }
        Ok(())
    }

    /// Removes an LV that nothing uses. `zeroes`: its space is free at once.
    pub fn remove(&mut self, lv: &LvRef, zeroes: bool, kernels: &mut Kernels) -> Result<(), StepError> {
        let (backing, held) = match self.find(lv) {
            Err(error) if error.class == StepClass::Gone => return Ok(()),
            found => found.map(|found| (found.backing, found.held))?,
        };
        if held || kernels.replica(backing).is_some_and(|r| r.attached.is_some()) {
            return Err(failed(StepClass::Busy, format!("LV {} is open", lv.name)));
        }
        kernels.drop_backing(backing);
        // Its thick snapshots go with it.
        let goes = |it: &LogicalVolume| {
            it.backing == backing || matches!(&it.part, Part::Snapshot(_, Some(of)) if *of == lv.name)
        };
        self.retire(&lv.pool, goes, zeroes, kernels);
        self.mark_missing(&lv.pool);
        Ok(())
    }

    /// Gives an LV to another volume.
    pub fn relabel(
        &mut self,
        lv: &LvRef,
        name: &str,
        id: &VolumeId,
        kernels: &Kernels,
    ) -> Result<(), StepError> {
        self.must_be_whole(&lv.pool)?;
        let found = match self.find(lv) {
            Err(error) if error.class == StepClass::Gone => return Ok(()),
            found => found?,
        };
        if found.held || kernels.replica(found.backing).is_some_and(|r| r.attached.is_some()) {
            return Err(failed(StepClass::Busy, format!("LV {} is open", lv.name)));
        }
        name.clone_into(&mut found.name);
        found.tags = Some(LvRef { name: name.to_owned(), id: id.clone(), ..lv.clone() });
        Ok(())
    }
}

fn same(a: &LvRef, b: &LvRef) -> bool {
    (&a.id, a.device_nr, a.life) == (&b.id, b.device_nr, b.life)
}

impl Drive {
    /// As its box's udev and probe report it.
    pub fn disk(&self) -> Disk {
        disk(self)
    }
}

fn disk(drive: &Drive) -> Disk {
    let (opinion, pv_of) = match &drive.content {
        Content::Blank => (Opinion::Clean, None),
        Content::Foreign(what) => (Opinion::Found(what.clone()), None),
        Content::Pv(pool) => (
            Opinion::Found("LVM2_member".to_owned()),
            Some(drive.shared.clone().map_or_else(|| PvOf::Pool(pool.clone()), PvOf::Other)),
        ),
        Content::Group(name) => (Opinion::Found("LVM2_member".to_owned()), Some(PvOf::Other(name.clone()))),
    };
    let unread = || Opinion::Unsure("Input/output error".to_owned());
    let evidence = Evidence {
        size: drive.size,
        read_only: false,
        zoned: false,
        ignore: None,
        udev: if drive.failed { unread() } else { opinion.clone() },
        probe: if drive.failed { unread() } else { opinion },
        partitions: Vec::new(),
        partition_in_use: None,
        holders: Vec::new(),
        mounted: drive.in_use.clone(),
        open_error: None,
        pv_of: pv_of.filter(|_| !drive.failed && !drive.left_behind && !drive.hidden),
    };
    let mut disk = Disk {
        device: drive.device(),
        ident: drive.ident.clone(),
        nvme: None,
        size: drive.size,
        block_bytes: drive.block_bytes,
        model: "model disk".to_owned(),
        serial: drive.ident.to_string(),
        path: drive.slot.as_ref().map(|slot| format!("slot-{slot}")).unwrap_or_default(),
        rotational: false,
        removable: false,
        ails: None,
        // As good as a UUID: no two things were put on it at once.
        content: if drive.content == Content::Blank { String::new() } else { drive.since_ms.to_string() },
        steer: drive.steer.clone(),
        settled: true,
        foreign_pv: is_foreign_pv(&evidence),
        standing: standing(&evidence),
    };
    disk.mind_hidden(|_| Ok(drive.hidden));
    disk
}

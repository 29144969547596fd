//! Derives the whole cluster's conversion from the surveys. It is pure, so all boxes and all attempts agree.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

use std::collections::BTreeSet;

use holdfast_core::leader::snapshots::is_rolling_back;
use holdfast_model::{
    drbd::bitmaps::Peers,
    intent::{Assignment, Fencing, Intent, Record, Stamp, Volume},
    report::Vg,
    storage::{lv::data_in, lv_sizes::lv_sizes},
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::{
    metadata::NINE,
    survey::{DeviceCopy, Survey, Surveys},
};

/// The cluster store may end with commits that no box has cached, and that were never acknowledged. The converted
/// records have to be newer than those, or the first leader would not adopt them.
const STAMP_LEAD: u64 = 1000;

/// One LV to convert.
pub(super) struct Job {
    pub on: BoxName,
    pub copy: DeviceCopy,
    /// The LV's size afterwards.
    pub lv_size: Size,
    pub peers: Peers,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The records for DRBD 9.
    pub intent: Intent,
    pub jobs: Vec<Job>,
    /// Why the cluster cannot be converted, each with its remedy.
    pub obstacles: BTreeSet<String>,
    /// Members without a survey.
    pub missing: Vec<BoxName>,
}

impl Plan {
    pub fn new(surveys: &Surveys) -> Self {
        let old = surveys.values().map(Survey::intent).max_by_key(|intent| intent.stamp).unwrap_or_default();
        let missing = old.members.keys().filter(|on| !surveys.contains_key(*on)).cloned().collect();
        let mut plan = Self { missing, ..Self::default() };
        let mut records = old.records();
        for record in &mut records {
            plan.convert_record(record, surveys);
        }
        let epoch = surveys.values().map(|survey| survey.at_s).fold(old.stamp.epoch, u64::max);
        let [epoch, revision] = [epoch, old.stamp.revision].map(|it| it.saturating_add(STAMP_LEAD));
        records.push(Record::Stamp(Stamp { epoch, revision }));
        plan.intent = Intent::from_records(records);
        for snapshot in old.taking() {
            plan.obstacles.insert(format!("snapshot {} is being taken: wait for it", snapshot.name));
        }
        // The store goes first: a thin pool that grows would take its extents.
        plan.jobs.sort_by_key(|job| job.copy.lv.id != VolumeId::meta());
        for (on, survey) in surveys {
            if !old.members.contains_key(on) {
                plan.obstacles.insert(format!("{on} is not a member: remove its survey"));
            }
            survey.pools.iter().for_each(|(pool, vg)| plan.check_pool(on, pool, vg));
        }
        plan
    }

    fn convert_record(&mut self, record: &mut Record, surveys: &Surveys) {
        let obstacle = match record {
            Record::Volume(volume) => {
                volume.primary = None;
                why_busy(volume)
            }
            Record::Assignment(a) => self.convert_resource(a, surveys).err().map(|why| {
                format!(
                    "{}: {why}; holdfast health must say ok, and no box be Primary when DRBD stops",
                    a.name()
                )
            }),
            Record::Trash(removed) => {
                removed.volume.primary = None;
                let (label, why) =
                    (removed.label(), self.convert_resource(&mut removed.assignment, surveys).err());
                why.map(|why| format!("{label}: {why}; restore it, or rmdir /cluster/trash/{label}"))
            }
            Record::Removal(order) => {
                Some(format!("{} is still being removed from {}: wait for that", order.resource, order.on))
            }
            Record::Staged(_) => Some("a write to the tree has not ended: wait for that".to_owned()),
            Record::Cluster(_)
            | Record::Member(_)
            | Record::Pool(_)
            | Record::Group(_)
            | Record::Disk(_)
            | Record::Snapshot(_)
            | Record::Stamp(_)
            | Record::Done(_) => None,
        };
        self.obstacles.extend(obstacle);
    }

    fn convert_resource(&mut self, a: &mut Assignment, surveys: &Surveys) -> Result<(), String> {
        if !a.born || a.unformatted || a.from.is_some() || a.to_check().is_some() {
            return Err("it is being created, verified or repaired".to_owned());
        }
        a.fencing = Fencing::Off;
        // The new metadata has no former peers to forget.
        a.gone.clear();
        for (nr, size) in Vec::from_iter(a.devices()) {
            let copies = equal_copies(a, nr, surveys)?;
            let Some(device) = copies.first().map(|(_, copy)| copy.metadata.device) else { continue };
            let pin = a.pins.insert(nr, device);
            if device < size || pin.is_some_and(|pin| pin != device) {
                return Err("it has not finished growing".to_owned());
            }
            // An unpinned device has filled its LV, and further copies must hold all of it.
            if device > size.in_pages() {
                *a.more.get_mut(&nr).unwrap_or(&mut a.size) = device;
            }
            let needed = lv_sizes(a, NINE).find(|(it, _)| *it == nr).unwrap_or_default().1;
            let job = |(on, copy): (&BoxName, &DeviceCopy)| Job {
                on: on.clone(),
                copy: copy.clone(),
                lv_size: needed.max(copy.size),
                peers: a.peers,
            };
            self.jobs.extend(copies.into_iter().map(job));
        }
        Ok(())
    }

    fn check_pool(&mut self, on: &BoxName, pool: &PoolName, vg: &Vg) {
        let mut refuse = |why: &str| self.obstacles.insert(format!("{on}: pool {pool} {why}"));
        if vg.missing_pvs > 0 {
            refuse("is missing a disk: reconnect or replace it");
        }
        // LVM does not extend their origin while it is active, and the new metadata could overflow them.
        if vg.thin.is_none() && !vg.snapshots.is_empty() {
            refuse("has thick snapshots: remove them");
        }
        let (mut thick, mut thin) = (Size(0), Size(0));
        for Job { copy, lv_size, peers, .. } in
            self.jobs.iter().filter(|it| &it.on == on && &it.copy.lv.pool == pool)
        {
            let in_extents = |size: Size| Size(size.0.next_multiple_of(vg.extent.0.max(1)));
            if vg.zpool || vg.thin.is_some() && copy.lv.id != VolumeId::meta() {
                // Behind headroom, the metadata takes space of its own.
                let found = vg.lvs.of(&copy.lv.id).find(|lv| lv.name == copy.lv.name);
                let end = found.map(|lv| lv.size.plus(lv.headroom)).filter(|end| end > lv_size);
                let metadata = end.map_or(Size(0), |end| end.minus(data_in(end, NINE, *peers)));
                thin = thin.plus(in_extents(lv_size.minus(copy.metadata.device).plus(metadata)));
            } else {
                thick = thick.plus(in_extents(lv_size.minus(copy.size)));
            }
        }
        let free = vg.pvs.values().copied().fold(Size(0), Size::plus);
        let unwiped = vg.unwiped.ready(&vg.pvs).into_values().fold(free, Size::minus);
        let after = Vg { free: vg.free.minus(thick), ..vg.clone() };
        let lacking = thick.minus(vg.thick_free().minus(unwiped)).plus(thin.minus(after.unwritten()));
        if lacking > Size(0) {
            refuse(&format!(
                "lacks {lacking} for the larger metadata: add a disk, or free space and let it be wiped"
            ));
        }
    }
}

fn why_busy(volume: &Volume) -> Option<String> {
    let name = &volume.name;
    if volume.wanted_service().is_some() {
        return Some(format!("{name} is served: echo none > /cluster/volumes/{name}/serve-on"));
    }
    (is_rolling_back(volume) || volume.live_clone.is_some())
        .then(|| format!("{name} is being cloned or rolled back: holdfast wait {name}"))
}

/// The surveyed copies of a device, if DRBD 8.4 would connect them without a resync.
fn equal_copies<'s>(
    a: &Assignment,
    nr: u16,
    surveys: &'s Surveys,
) -> Result<Vec<(&'s BoxName, &'s DeviceCopy)>, String> {
    let mut copies: Vec<(_, &DeviceCopy)> = Vec::new();
    for (on, survey) in surveys {
        let Some((pool, life)) = a.legs.get(on).and_then(|leg| Some((leg.pool.as_ref()?, leg.life))) else {
            continue;
        };
        let is_it = |DeviceCopy { lv, .. }: &&DeviceCopy| {
            (&lv.id, &lv.pool, lv.life, lv.device_nr) == (&a.id, pool, life, nr)
        };
        let Some(copy) = survey.copies.iter().find(is_it) else {
            return Err(format!("{on} has no LV with DRBD 8.4's metadata for device {nr}"));
        };
        if !copy.metadata.up_to_date {
            return Err(format!("the copy on {on} is not UpToDate"));
        }
        // A single copy marks all its writes for a peer that does not exist.
        if copy.metadata.needs_resync && a.replicas().count() > 1 {
            return Err(format!("the copy on {on} has a resync pending"));
        }
        let state = |copy: &DeviceCopy| (copy.metadata.current, copy.metadata.device);
        if let Some((other, _)) = copies.iter().find(|(_, other)| state(other) != state(copy)) {
            return Err(format!("the copies on {other} and {on} differ in generation UUID or size"));
        }
        copies.push((on, copy));
    }
    Ok(copies)
}

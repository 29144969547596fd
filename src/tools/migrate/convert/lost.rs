//! What a disk that dies during the conversion means for this box. It only decides; [`apply`](super::apply) acts.
//!
//! LVM extends nothing in a group that misses a disk, and the daemon, which would repair the group, cannot start
//! before the surviving copies are extended. So the repair happens here. It removes no copy that `--lost` does not name.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    report::{Lv, Vg},
    step::{LvRef, SnapRef, SnapStep, Step},
    storage::{lv::lv_path, wipe::WipeStep},
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::plan::{Job, Plan};

/// This box's part of a plan, with its pools as they are now.
pub(super) struct Losses<'a> {
    pub plan: &'a Plan,
    pub me: &'a BoxName,
    /// The paths that were given with `--lost`.
    pub named: &'a [String],
    pub pools: &'a BTreeMap<PoolName, Vg>,
}

impl Losses<'_> {
    /// Why the conversion cannot go on, with the remedy.
    pub fn check(&self) -> Result<(), String> {
        let unnamed = BTreeSet::from_iter(self.lost().filter(|path| !self.named.contains(path)));
        if !unnamed.is_empty() {
            return Err(self.ask_for(&unnamed));
        }

        match self.blocked().find_map(|(_, vg)| vg.shared.as_ref()) {
            Some(shared) => Err(format!(
                "the volume group {} is missing a device, and holdfast does not repair a shared group: connect \
                 the device, or remove its LVs and run vgreduce --removemissing; then repeat this command",
                shared.backing.group()
            )),
            None => Ok(()),
        }
    }

    /// What has to happen next before the surviving copies can be extended. Only after [`Losses::check`].
    pub fn next_step(&self) -> Option<Step> {
        let repair = self.blocked().next().map(|(pool, vg)| self.repair(pool, vg));
        repair.or_else(|| self.pools.iter().find_map(|(pool, vg)| self.make_room(pool, vg)))
    }

    fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.plan.jobs.iter().filter(|job| &job.on == self.me)
    }

    /// The job's LV, if all of its copy is there.
    fn intact(&self, job: &Job) -> Option<&Lv> {
        let LvRef { pool, name, .. } = &job.copy.lv;
        let vg = self.pools.get(pool)?;
        vg.lvs.iter().find(|lv| &lv.name == name && !is_damaged(vg, lv))
    }

    /// The paths of the LVs that cannot be converted, and of those in the way of a repair.
    fn lost(&self) -> impl Iterator<Item = String> {
        let copies = self.jobs().filter(|job| self.intact(job).is_none()).map(|job| job.copy.path());
        let in_the_way = self.blocked().flat_map(|(pool, vg)| {
            let lvs = vg.lvs.iter().filter(|lv| is_damaged(vg, lv)).map(|lv| &lv.name);
            // Snapshots go with the thin pool's copies.
            let copies = self.jobs().filter(|job| &job.copy.lv.pool == pool).map(|job| job.copy.path());
            let mut known = copies.chain(vg.snapshots.keys().map(|name| lv_path(pool, name)));
            let is_unasked = !known.any(|path| self.named.contains(&path));
            let is_alone = is_unasked && lvs.clone().next().is_none();
            let snapshots = vg.snapshots.keys().filter(move |name| is_alone && vg.partial.contains(*name));
            lvs.chain(snapshots).map(|name| lv_path(pool, name))
        });
        copies.chain(in_the_way)
    }

    fn ask_for(&self, unnamed: &BTreeSet<String>) -> String {
        let is_elsewhere =
            |id: &VolumeId| self.plan.jobs.iter().any(|job| &job.on != self.me && &job.copy.lv.id == id);
        let only = self.jobs().filter(|job| !is_elsewhere(&job.copy.lv.id)).map(|job| job.copy.path());
        let only = Vec::from_iter(only.filter(|path| unnamed.contains(path))).join(" ");
        let warning = if only.is_empty() { only } else { format!(" (NO OTHER BOX HAS A COPY of {only})") };
        let options =
            String::from_iter(self.named.iter().chain(unnamed).map(|path| format!(" --lost {path}")));
        format!(
            "a disk is missing: reconnect it and repeat this command, or give up its LVs and their snapshots for \
             good{warning}: holdfast convert --yes{options}"
        )
    }

    /// By how much each surviving copy in the pool still has to grow, if at all.
    fn growth(&self, pool: &PoolName) -> impl Iterator<Item = (&Job, Size)> {
        self.jobs()
            .filter(move |job| &job.copy.lv.pool == pool && !self.named.contains(&job.copy.path()))
            .filter_map(|job| Some((job, job.lv_size.minus(self.intact(job)?.size))))
            .filter(|(_, more)| *more > Size(0))
    }

    /// The groups that miss a disk, and in which a copy has to grow. The daemon repairs all others.
    fn blocked(&self) -> impl Iterator<Item = (&PoolName, &Vg)> {
        self.pools.iter().filter(|(pool, vg)| vg.missing_pvs > 0 && self.growth(pool).next().is_some())
    }

    /// Removes what lies on the missing disks, and then drops them. LVM refuses that while anything else is left.
    fn repair(&self, pool: &PoolName, vg: &Vg) -> Step {
        let snapshot = self.plan.intent.snapshots.values().find_map(|snapshot| {
            let name = snapshot.lv_names().find(|name| vg.partial.contains(name))?;
            Some(SnapRef { pool: pool.clone(), name, round: snapshot.round.clone() })
        });
        // A copy's intact devices go first, so that it is still seen to be damaged after an interruption.
        let copy =
            vg.lvs.iter().filter(|lv| is_damaged(vg, lv)).min_by_key(|lv| vg.partial.contains(&lv.name));
        let freed = vg.unwiped.lvs.keys().find(|name| vg.partial.contains(*name));

        if let Some(snapshot) = snapshot {
            Step::Snap(SnapStep::Remove(snapshot))
        } else if let Some(Lv { name, id, device_nr, life, .. }) = copy.cloned() {
            Step::RemoveLv { lv: LvRef { pool: pool.clone(), name, id, device_nr, life } }
        } else if let Some(name) = freed {
            Step::Wipe { pool: pool.clone(), act: WipeStep::Abandon(name.clone()) }
        } else if vg.has_empty_thin() && !vg.partial.is_empty() {
            Step::Snap(SnapStep::RemoveThin(pool.clone()))
        } else {
            Step::RepairVg { pool: pool.clone() }
        }
    }

    /// A thick copy grows only into wiped space, and a removal leaves its disks dirty. The daemon wipes the rest.
    fn make_room(&self, pool: &PoolName, vg: &Vg) -> Option<Step> {
        let is_thick = |job: &Job| !vg.zpool && (vg.thin.is_none() || job.copy.lv.id == VolumeId::meta());
        let thick = self.growth(pool).filter(|(job, _)| is_thick(job));
        let needed = thick.map(|(_, more)| more.0.next_multiple_of(vg.extent.0.max(1))).sum();
        if vg.unwiped.ready(&vg.pvs).into_values().fold(Size(0), Size::plus) >= Size(needed) {
            return None;
        }

        let zero = vg.unwiped.lvs.iter().next().map(|(lv, parts)| {
            let left = parts.values().copied().fold(Size(0), Size::plus);
            WipeStep::Zero { lv: lv.clone(), left, is_urgent: true }
        });
        let act = vg.unwiped.dirty.first().cloned().map(WipeStep::Collect).or(zero)?;
        Some(Step::Wipe { pool: pool.clone(), act })
    }
}

/// A part of its copy lies on a missing disk. The daemon, too, keeps or gives up a copy's devices together.
fn is_damaged(vg: &Vg, lv: &Lv) -> bool {
    vg.lvs.of(&lv.id).any(|part| part.life == lv.life && vg.partial.contains(&part.name))
}

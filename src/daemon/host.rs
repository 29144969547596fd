//! The interface to the machine: observe its state, and apply one step.
//!
//! The simulator replaces this layer, so it only dispatches to the edges and must make no decisions. Every
//! command has a deadline, so `apply` returns in bounded time. It is called from one thread per busy volume.
//! A step whose preconditions no longer hold fails, and the next plan starts from a new observation.

mod transfers;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use holdfast_core::node::Facts;
use holdfast_edge::{
    disks::udev::{self, Disks, PvPools},
    drbd::{Drbd, Holds},
    lvm::Lvm,
    run::Programs,
    system::{address, mounts},
    transfer::Transfers,
    zfs::Zfs,
};
use holdfast_model::{
    intent::Round,
    report::{Known, Source, Vg, hold::WrittenResources},
    step::{LvFrom, SnapStep, Step, StepError, Take, errors::refused, transfer::Permit},
    storage::{
        backing::Form,
        disk::{Disk, PvOf},
        fallback,
        thin::LAST_RANK,
    },
    values::{
        names::{DiskIdent, DiskName, PoolName, VolumeId},
        size::Size,
    },
};

use crate::serve::{
    control::{Services, Volumes},
    files,
};

/// A machine, real or simulated.
pub trait Host: Send + Sync {
    /// Looks at all of one source. Blocks; a source that cannot be looked at is unknown.
    fn observe(&self, source: Source) -> Facts;

    /// The same, but it may reuse what a look at another source has read since `_asked`.
    fn observe_since(&self, source: Source, _asked: Instant) -> Facts {
        self.observe(source)
    }

    /// Takes a step. Blocks. Ok also if it was taken before.
    fn apply(&self, step: &Step) -> Result<(), StepError>;

    /// What applications wrote during the hold of this round, once it is released. It is told only once.
    fn take_written(&self, _round: &Round) -> Option<WrittenResources> {
        None
    }

    /// See [`Output::Permits`](holdfast_core::node::Output::Permits). Does not block.
    fn permit(&self, _permits: BTreeSet<Permit>) {}

    /// See [`Output::Recount`](holdfast_core::node::Output::Recount). Blocks. Only a real kernel needs it.
    fn have_peers_count(&self, _resources: &BTreeSet<String>) -> Result<(), StepError> {
        Ok(())
    }

    /// See [`Output::CheckLinks`](holdfast_core::node::Output::CheckLinks). Blocks. Only a real kernel needs it.
    fn drop_stuck_links(&self, _resources: &BTreeSet<String>) -> Result<(), StepError> {
        Ok(())
    }
}

/// This machine.
pub struct RealHost {
    lvm: Lvm,
    zfs: Zfs,
    drbd: Drbd,
    holds: Holds,
    disks: Disks,
    services: Services,
    transfers: Arc<Transfers>,
}

impl RealHost {
    /// With programs as found at start.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self {
            lvm: Lvm::new(Arc::clone(&programs)),
            zfs: Zfs::new(Arc::clone(&programs)),
            drbd: Drbd::new(Arc::clone(&programs)),
            holds: Holds::new(Arc::clone(&programs)),
            transfers: Arc::new(Transfers::new(Arc::clone(&programs), drop)),
            disks: Disks::new(programs),
            services: Services::new(files::ROOT, || ()),
        }
    }

    /// The same; `late` is called when it is time for another look at the disks, since one has answered after
    /// all, or LVM may use others now.
    pub fn telling(self, late: impl Fn() + Send + Sync + 'static) -> Self {
        let late = Arc::new(late);
        let changed = Arc::clone(&late);
        Self { disks: self.disks.telling(move || late()), lvm: self.lvm.telling(move || changed()), ..self }
    }

    /// The same; `changed` is called when it is time for another look at the services.
    pub fn watching_services(self, changed: impl Fn() + Send + Sync + 'static) -> Self {
        Self { services: Services::new(files::ROOT, changed), ..self }
    }

    /// The same with transfers that have links.
    pub fn transferring(self, transfers: Arc<Transfers>) -> Self {
        Self { transfers, ..self }
    }

    /// Lets I/O go on that was held when a daemon before this one was killed.
    pub fn recover(&self) {
        self.holds.recover();
    }

    /// Takes the [fallback snapshot](fallback) of a copy that is about to be resynced, if it is to get one. `of`: the
    /// volume's first id.
    ///
    /// # Errors
    /// A command failed, or the resync began too soon. What was taken is removed then.
    pub fn take_fallback(&self, resource: &str, of: &VolumeId) -> Result<(), StepError> {
        let pending = self.drbd.pending_resync(resource)?;
        let Some((text, kib)) = pending.filter(|(text, kib)| fallback::is_due(text, *kib)) else {
            return Ok(());
        };
        let takes: Vec<_> = match self.vgs() {
            Known::Known(vgs) => {
                vgs.iter().flat_map(|(pool, vg)| fallback::takes(&text, of, pool, vg, kib)).collect()
            }
            Known::Unknown(why) => return Err(refused(why)),
        };
        let in_time = || {
            let late = || refused("the snapshot took longer than the limit in /cluster/snapshot-pause");
            self.drbd.pending_resync(resource)?.map(drop).ok_or_else(late)
        };
        let taken = in_time().and_then(|()| takes.iter().try_for_each(|take| self.take(take)));
        if let Err(error) = taken.and_then(|()| in_time()) {
            return takes
                .into_iter()
                .try_for_each(|take| self.snap(&SnapStep::Remove(take.lv)))
                .and(Err(error));
        }
        let pool = takes.first().map(|take| &take.lv.pool).filter(|pool| !self.zfs.has(pool));
        pool.map_or(Ok(()), |pool| self.lvm.fit_thin(pool, LAST_RANK))
    }

    fn take(&self, take: &Take) -> Result<(), StepError> {
        if self.zfs.has(&take.lv.pool) { self.zfs.take_snapshot(take) } else { self.lvm.take_snapshot(take) }
    }

    fn snap(&self, step: &SnapStep) -> Result<(), StepError> {
        match step {
            SnapStep::FitThin(pool, rank) => self.lvm.fit_thin(pool, *rank),
            SnapStep::RemoveThin(pool) => self.lvm.remove_thin(pool),
            SnapStep::Prepare { held, takes, .. } => {
                let (zvols, lvs): (Vec<_>, Vec<_>) =
                    takes.iter().partition(|take| self.zfs.has(&take.lv.pool));
                self.lvm.prepare_snapshots(&lvs)?;
                self.lvm
                    .prepare_retakes(&Vec::from_iter(takes.iter().filter(|it| it.is_suspended_by(held))))?;
                self.holds.prepare(held, mounts::places)?;
                zvols.into_iter().try_for_each(|take| self.zfs.prepare_snapshot(take))
            }
            SnapStep::Hold { round, held, limit_s } => self.holds.hold(round, held, *limit_s, mounts::places),
            SnapStep::Take { round, takes, .. } => self.holds.within(round, takes, |take, held| {
                if take.is_suspended_by(held) { self.lvm.retake_snapshot(take) } else { self.take(take) }
            }),
            SnapStep::LetGo { round, all_taken } => self.holds.let_go(round, *all_taken),
            SnapStep::Activate(lv) if self.zfs.has(&lv.pool) => self.zfs.activate(&lv.pool, &lv.name),
            SnapStep::Remove(lv) if self.zfs.has(&lv.pool) => self.zfs.remove_snapshot(lv),
            SnapStep::Activate(lv) => self.lvm.activate_snapshot(lv),
            SnapStep::Remove(lv) => self.lvm.remove_snapshot(lv),
            SnapStep::Transfer(step) => self.transfer(step),
        }
    }

    /// The steps that are ZFS's on this box.
    #[allow(clippy::wildcard_enum_match_arm)] // the others are the same for all pools
    fn on_zfs(&self, step: &Step) -> Option<Result<(), StepError>> {
        Some(match step {
            Step::ClaimDisk { pool, device, ident, zpool: true, .. } => {
                self.zfs.claim(pool, device, || self.disks.must_be_blank(device, ident))
            }
            Step::EmptyDisk { pool, device, ident } | Step::ReleaseDisk { pool, device, ident }
                if self.zfs.has(pool) =>
            {
                let released = self.zfs.release(pool, device, || udev::one(device, ident).map(drop));
                released.and_then(|released| if released { self.disks.clean(device, ident) } else { Ok(()) })
            }
            Step::Share { pool, backing: Some(it) } if it.form == Form::Dataset => self.zfs.share(pool, it),
            Step::Share { pool, backing: None } if self.zfs.has(pool) => self.zfs.unshare(pool),
            Step::CreateLv { lv, volume, size, from: LvFrom::Incoming(name) } if self.zfs.has(&lv.pool) => {
                self.zfs.adopt_incoming(name, lv, volume, *size)
            }
            Step::CreateLv { lv, volume, size, from } if self.zfs.has(&lv.pool) => {
                let of = if let LvFrom::Snapshot(of) = from { Some(of) } else { None };
                self.zfs.create(lv, volume, *size, of)
            }
            Step::CreateMd { lv, minor, peers } if self.zfs.has(&lv.pool) => {
                self.zfs.make_md(lv, |device| self.drbd.create_md(*minor, device, *peers))
            }
            Step::GrowLv { lv, size, .. } if self.zfs.has(&lv.pool) => self.zfs.grow(lv, *size),
            Step::Tail { lv, act } if self.zfs.has(&lv.pool) => self.zfs.on_tail(lv, *act),
            Step::ActivateLv { lv } | Step::RefreshLv { lv } if self.zfs.has(&lv.pool) => {
                self.zfs.activate(&lv.pool, &lv.name)
            }
            Step::RelabelLv { lv, name, id } if self.zfs.has(&lv.pool) => self.zfs.relabel(lv, name, id),
            Step::RemoveLv { lv } if self.zfs.has(&lv.pool) => self.zfs.remove(lv),
            _ => return None,
        })
    }

    fn vgs(&self) -> Known<BTreeMap<PoolName, Vg>> {
        match (self.lvm.vgs(), self.zfs.vgs()) {
            (Known::Unknown(why), _) | (_, Err(StepError { text: why, .. })) => Known::Unknown(why),
            (Known::Known(groups), Ok(zpools)) => match zpools.keys().find(|pool| groups.contains_key(*pool))
            {
                Some(pool) => Known::Unknown(format!(
                    "a volume group and a zpool are both called holdfast-{pool}: vgrename the volume \
                     group, or zpool export the zpool"
                )),
                None => Known::Known(groups.into_iter().chain(zpools).collect()),
            },
        }
    }

    fn pools_by_device(&self, some_pv: bool, asked: Instant) -> Result<PvPools, StepError> {
        let mut all = if some_pv { self.lvm.pools_by_device(asked)? } else { PvPools::new() };
        for (pool, vg) in self.zfs.vgs()? {
            all.extend(vg.pvs.into_keys().map(|device| (device, PvOf::Pool(pool.clone()))));
        }
        Ok(all)
    }

    fn look_at_disks(&self, asked: Instant) -> Known<BTreeMap<DiskName, Disk>> {
        let mut disks = self.disks.look(|some_pv| self.pools_by_device(some_pv, asked));
        if let Known::Known(disks) = &mut disks {
            let hides = |disk: &Disk| self.lvm.hides(&disk.device, &disk.ident).map_err(|error| error.text);
            disks.values_mut().for_each(|disk| disk.mind_hidden(hides));
        }
        disks
    }
}

impl Volumes for Drbd {
    fn promote(&self, resource: &str) -> Result<(), StepError> {
        self.promote_directly(resource)
    }

    fn demote(&self, resource: &str) -> Result<(), StepError> {
        Drbd::demote(self, resource)
    }

    fn is_frozen(&self, resource: &str) -> Result<bool, StepError> {
        Drbd::is_frozen(self, resource)
    }
}

impl Host for RealHost {
    fn permit(&self, permits: BTreeSet<Permit>) {
        self.transfers.permit(permits);
    }

    fn have_peers_count(&self, resources: &BTreeSet<String>) -> Result<(), StepError> {
        self.drbd.have_peers_count(resources)
    }

    fn drop_stuck_links(&self, resources: &BTreeSet<String>) -> Result<(), StepError> {
        self.drbd.drop_stuck_links(resources)
    }

    fn observe(&self, source: Source) -> Facts {
        self.observe_since(source, Instant::now())
    }

    fn observe_since(&self, source: Source, asked: Instant) -> Facts {
        match source {
            Source::Disks => Facts::Disks(self.look_at_disks(asked)),
            Source::Vgs => Facts::Vgs(self.vgs(), [self.lvm.candidates(), self.zfs.candidates()].concat()),
            Source::Conf => Facts::Conf(self.drbd.conf()),
            Source::Counters => Facts::Counters(self.drbd.counters()),
            Source::Links => Facts::Links(self.drbd.met()),
            Source::Addresses => Facts::Addresses(address::own().unwrap_or_default()),
            Source::Services => Facts::Services(self.services.look()),
            Source::Mounts => Facts::Mounts(mounts::look()),
        }
    }

    fn take_written(&self, round: &Round) -> Option<WrittenResources> {
        self.holds.take_written(round)
    }

    fn apply(&self, step: &Step) -> Result<(), StepError> {
        if let Some(taken) = self.on_zfs(step) {
            return taken;
        }
        match step {
            Step::ClaimDisk { pool, device, ident, released, .. } => {
                let check = |device: &str, ident: &DiskIdent| self.disks.must_be_blank(device, ident);
                self.lvm.claim(pool, device, ident, released, check, |device, ident| {
                    self.disks.clean(device, ident)
                })
            }
            Step::TakeBack { pool, device, ident } => {
                self.lvm.take_back(pool, device, || self.disks.clean(device, ident))
            }
            Step::EmptyDisk { pool, device, ident } => {
                self.lvm.empty(pool, device, || udev::one(device, ident).map(drop))
            }
            Step::ReleaseDisk { pool, device, ident } => {
                let released = self.lvm.release(pool, device, || udev::one(device, ident).map(drop))?;
                if released { self.disks.clean(device, ident) } else { Ok(()) }
            }
            Step::AdoptVg { pool, group, device, ident } => {
                self.lvm.adopt(pool, group, device, || udev::one(device, ident).map(drop))
            }
            Step::Share { pool, backing: Some(backing) } => self.lvm.share(pool, backing),
            Step::Share { pool, backing: None } => self.lvm.unshare(pool),
            Step::Wipe { pool, act } => self.lvm.wipe(pool, act),
            Step::RepairVg { pool } => self.lvm.repair(pool),
            Step::WipeDisk { device, ident, foreign } => {
                self.disks.wipe(device, ident, foreign, || self.pools_by_device(true, Instant::now()))
            }
            Step::CreateLv { lv, volume, size, from } => match from {
                LvFrom::Disks(pv) => self.lvm.create(lv, volume, *size, pv.as_deref()),
                LvFrom::Thin { headroom } => self.lvm.create_thin(lv, volume, *size, *headroom, None),
                LvFrom::Snapshot(of) => self.lvm.create_thin(lv, volume, *size, Size(0), Some(of)),
                LvFrom::Incoming(_) => Err(refused(format!("pool {} is not in ZFS", lv.pool))),
            },
            Step::CreateMd { lv, minor, peers } => {
                self.lvm.make_md(lv, |device| self.drbd.create_md(*minor, device, *peers))
            }
            Step::GrowLv { lv, size, headroom } => self.lvm.grow(lv, *size, *headroom),
            Step::Tail { lv, act } => self.lvm.on_tail(lv, *act),
            Step::ActivateLv { lv } => self.lvm.activate(lv),
            Step::RefreshLv { lv } => self.lvm.refresh(lv),
            Step::WriteConf { resource, text } => self.drbd.write_conf(resource, text),
            Step::Adjust { resource, forget, needs_source } => {
                self.drbd.adjust(resource, forget, *needs_source)
            }
            Step::Seed { resource, how } => self.drbd.seed(resource, *how),
            Step::Service(step) => self.services.apply(step, &self.drbd),
            Step::Format { resource, filesystem, .. } => self.drbd.format(resource, filesystem),
            Step::Promote { resource } => self.drbd.promote(resource),
            Step::Demote { resource } => self.drbd.demote(resource),
            Step::Disconnect { resource } => self.drbd.disconnect(resource),
            Step::Connect { resource } => self.drbd.connect(resource),
            Step::RegainQuorum { resource } => self.drbd.regain_quorum(resource),
            Step::DropQuorum { resource } => self.drbd.drop_quorum(resource),
            Step::StrictQuorum { resource, on } => self.drbd.strict_quorum(resource, *on),
            Step::DualPrimary { resource, act } => self.drbd.dual_primary(resource, *act),
            Step::EndAttach { resource } => self.drbd.end_attach(resource),
            Step::LinkAnew { resource, node_id, under } => self.drbd.link_anew(resource, *node_id, *under),
            Step::ResyncOverlooked { resource, node_id, yields } => {
                self.drbd.resync_overlooked(resource, *node_id, *yields)
            }
            Step::Link { resource, node_id, on } => self.drbd.link(resource, *node_id, *on),
            Step::Detach { resource } => self.drbd.detach(resource),
            Step::DetachByForce { resource } => self.drbd.detach_by_force(resource),
            Step::ResumeIo { resource } => self.drbd.resume_io(resource),
            Step::Resize { resource, sizes } => self.drbd.resize(resource, sizes),
            Step::PauseSync { resource, on } => self.drbd.pause_sync(resource, *on),
            Step::Verify { resource, range } => self.drbd.verify(resource, *range),
            Step::InvalidateRemote { resource, while_used } => {
                self.drbd.invalidate_remote(resource, *while_used)
            }
            Step::Down { resource, minor, only } => self.drbd.down(resource, *minor, *only),
            Step::RemoveConf { resource } => self.drbd.remove_conf(resource),
            Step::RelabelLv { lv, name, id } => self.lvm.relabel(lv, name, id),
            Step::RemoveLv { lv } => self.lvm.remove(lv),
            Step::Snap(step) => self.snap(step),
        }
    }
}

//! What a box plans from, and what it may conclude about copies on other boxes.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, DrbdVersion, ReplicationState, Resource, Role,
        res_file::{self, ConfFile},
        vote::Verdict,
    },
    intent::{Assignment, Leg, Removal, moved},
    report::{Lv, Report},
    step::{Job, Step},
    storage::{evidence, fallback, thin},
    values::{
        addresses::Addresses,
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::{
    disk_errors::DiskErrors,
    missing_disks::MissingDisks,
    waits::{Next, Unseen, WaitsFor},
};
use crate::{
    stale::Evidence,
    world::{World, replica::Replica},
};

/// Everything that this box needs to take its part of the plan.
pub struct Here<'a> {
    /// All boxes.
    pub world: World<'a>,
    /// This one.
    pub me: &'a BoxName,
    /// Its facts.
    pub report: &'a Report,
    /// The intent is the leader's word of now, not an old one from the own disk. Without it, existing legs
    /// are only brought up.
    pub current: bool,
    /// Nobody leads, for so long that the meta resource's links may be why: they are made as the newest
    /// commit that is known here says.
    pub adrift: bool,
    /// By an operator's order this box makes the cluster's own state anew, or takes an old copy: its resource
    /// is planned as if a leader had said so.
    pub begins_anew: bool,
    /// Pools that miss disks.
    pub missing: &'a MissingDisks,
    /// Copies that have had I/O errors.
    pub errors: &'a DiskErrors,
    /// Evidence of which copies may be stale.
    pub stale: &'a Evidence,
    /// How the votes about this box's copies stand (8.4).
    pub verdicts: &'a BTreeMap<VolumeId, Verdict>,
}

impl<'a> Here<'a> {
    /// The first of the facts that every plan is made from that is not known.
    pub(super) fn unseen(&self) -> Option<Unseen> {
        let (drbd, conf, vgs) = (&self.report.drbd, &self.report.conf, &self.report.vgs);
        let known =
            [(drbd.why(), Unseen::Drbd), (conf.why(), Unseen::Files), (vgs.why(), Unseen::Lvm)].into_iter();
        known.filter_map(|(why, what)| why.map(|_| what)).next()
    }

    /// The .res file that this box is to have of a resource.
    pub fn conf(&self, a: &Assignment, drbd: DrbdVersion) -> String {
        let intent = self.world.intent;
        let sought = if a.is_meta() { self.world.sought() } else { Addresses::new() };
        let members = moved(&intent.members, &sought);
        let lacks = members.get(self.me).map(|member| self.report.lacks(member));
        let text =
            res_file::render_without(&intent.seen_by(self.me, a), &members, drbd, &lacks.unwrap_or_default());
        let inherits = intent.inherits_quorum(self.me, a, drbd);
        let text = if inherits { res_file::with_inherited_quorum(&text) } else { text };
        let is_client = a.legs.get(self.me).is_some_and(|leg| leg.pool.is_none());
        let text = if is_client { res_file::with_waiting_client(&text, drbd) } else { text };
        let utils = self.report.setup.as_ref().and_then(|setup| setup.drbd_utils);
        let text = res_file::with_eager_resync(&text, drbd, utils);
        // The store's LV is thick in a thin pool, too.
        let is_thin = !a.is_meta()
            && a.legs.get(self.me).and_then(|leg| leg.pool.as_ref()).is_some_and(|pool| intent.is_thin(pool));
        let text = if is_thin { thin::with_discards(&text) } else { text };
        let text = match intent.volume_of(a).filter(|_| is_thin).zip(intent.cluster.as_ref()) {
            Some((volume, cluster)) => fallback::with_handler(&text, volume.first_id(), cluster.pause_s()),
            None => text,
        };
        let text =
            self.evidence(a).map_or_else(|| text.clone(), |number| res_file::with_evidence(&text, number));
        let alias = intent.members.get(self.me).and_then(|member| member.alias.clone());
        let host = self.report.setup.as_ref().map(|setup| setup.host_name.as_str());
        let host = host
            .filter(|host| !["", self.me.as_str()].contains(host))
            .and_then(|host| BoxName::new(host).ok());
        alias.iter().chain(&host).fold(text, |text, host| res_file::with_host_name(&text, self.me, host))
    }

    /// The number of the [evidence] that this box's .res file is to ask for.
    pub(super) fn evidence(&self, a: &Assignment) -> Option<u32> {
        let intent = self.world.intent;
        a.legs.get(self.me)?.pool.as_ref().filter(|pool| intent.is_thin(pool))?;
        evidence::number(a, intent.volume_of(a)?, self.me)
    }

    /// What was on this box's copy, whose disk is gone, another has: that was seen when it went; or the disk
    /// has been missing for as long as a box would be waited for, and the others can do without the copy as
    /// they could without the box.
    pub(crate) fn is_replaced(&self, a: &Assignment, leg: &Leg) -> bool {
        // A kernel that has it up without a copy counts for the others' quorum (9), which then says nothing
        // of what they have.
        let nine = self.report.drbd_version.is_some_and(DrbdVersion::is_9);
        let counts = nine && !a.is_meta() && self.report.resource(&a.resource).is_some();
        let overdue = || !counts && leg.pool.as_ref().is_some_and(|pool| self.has_waited(&a.id, pool));
        let is_unwitnessed = self.report.missed_writes.get(&a.id).is_some_and(|known| known.unwitnessed);
        self.stale.lost.was_covered(&a.resource) && !is_unwitnessed
            || overdue() && Replica::new(&self.world, a, self.me, leg).is_done_without()
    }

    /// The pool's disk has been missing for as long as a copy on it is waited for. The cluster's own state is
    /// small and soon made anew, and a lost copy of it counts against those that could lead.
    pub(crate) fn has_waited(&self, id: &VolumeId, pool: &PoolName) -> bool {
        self.missing.is_overdue(pool) || id.as_str() == VolumeId::META && self.missing.is_given_up(pool)
    }

    /// The same for the cluster's own state, where it begins anew.
    pub fn of_new_meta(&self) -> Option<Here<'a>> {
        self.begins_anew.then_some(Here { current: true, ..*self })
    }

    /// The LVs of one life of this box's leg.
    pub(crate) fn lvs_of(&self, id: &VolumeId, life: u32) -> Vec<(&'a PoolName, &'a Lv)> {
        let all = self.report.vgs.known().into_iter().flatten();
        let all = all.flat_map(|(pool, vg)| vg.lvs.of(id).map(move |lv| (pool, lv)));
        all.filter(|(_, lv)| lv.life == life).collect()
    }
}

/// This box's leg of a resource, and what is there of it: what the rules of the plan are asked about.
pub(super) struct Own<'a> {
    pub here: &'a Here<'a>,
    pub a: &'a Assignment,
    pub leg: &'a Leg,
    pub drbd: DrbdVersion,
    /// What the kernel has under its name, perhaps of another volume.
    pub resource: Option<&'a Resource>,
    /// Its .res file, and the checksum of the one that there should be.
    pub file: Option<&'a ConfFile>,
    pub crc: u32,
    /// The leg's pool, if its copy lies on a disk that is missing.
    pub on_missing: Option<&'a PoolName>,
    /// What its LVs need, or why they cannot be made.
    pub lvs: Result<LvSteps, WaitsFor>,
}

/// What is to be done about the snapshots of one instant, or the transfers of one volume.
#[derive(Debug, PartialEq, Eq)]
pub struct RoundPart {
    /// Its lane; no steps when there is nothing to do now.
    pub job: Job,
    /// Keys of those that are to go, and that this box has nothing left of.
    pub cleared: Vec<String>,
}

/// What the LVs of a leg need.
#[derive(Default)]
pub(super) struct LvSteps {
    /// Before it can be brought up.
    pub make: Vec<Step>,
    /// Under a copy that is up.
    pub grow: Option<Next>,
}

impl<'a> Own<'a> {
    /// What runs here and its first device.
    pub fn running(&self) -> Option<(&'a Resource, &'a Device)> {
        let resource = self.resource?;
        Some((resource, resource.devices.get(&0)?))
    }

    /// The same, if it is of this volume.
    pub fn own_running(&self) -> Option<(&'a Resource, &'a Device)> {
        self.running().filter(|(_, device)| device.minor == self.a.minor)
    }

    /// The leg's pool, if the disk below its copy is missing, or all are.
    pub fn pool_away(&self) -> Option<&'a PoolName> {
        let (pool, vgs) = (self.leg.pool.as_ref()?, self.here.report.vgs.known()?);
        (!vgs.contains_key(pool) || self.on_missing.is_some()).then_some(pool)
    }

    pub fn name(&self) -> String {
        self.a.resource.clone()
    }

    /// This leg as the other boxes see it.
    pub fn replica(&self) -> Replica<'a> {
        Replica::new(&self.here.world, self.a, self.here.me, self.leg)
    }

    /// No LV has to be created before it can come up.
    pub fn has_all_lvs(&self) -> bool {
        self.lvs.as_ref().is_ok_and(|lvs| lvs.make.is_empty())
    }

    pub fn close_link(&self, node_id: u8) -> Step {
        Step::Link { resource: self.name(), node_id, on: false }
    }
}

/// Who is Primary at the other end of a link: the box, where that is known.
pub(super) fn primary_peer(here: &Here<'_>, id: &VolumeId, resource: &Resource) -> Option<Option<BoxName>> {
    let (node_id, _) = resource.peers.iter().find(|(_, peer)| peer.role == Role::Primary)?;
    let nine = here.report.drbd_version.is_some_and(DrbdVersion::is_9);
    let intent = here.world.intent;
    let legs = intent.assignments.get(id).into_iter().flat_map(|a| &a.legs);
    let leaving = intent.removals_of(id).map(|(_, l)| (&l.on, &l.leg));
    // DRBD 8.4 does not number its one peer, which has a copy.
    let is_there = |leg: &Leg| if nine { leg.node_id == *node_id } else { leg.pool.is_some() };
    let mut all = legs.chain(leaving);
    Some(all.find(|(name, leg)| *name != here.me && is_there(leg)).map(|(name, _)| name.clone()))
}

/// DRBD found that this copy of the cluster's own state and the leader's good one went apart: the node id of
/// that link.
pub(super) fn split_from_leader(here: &Here<'_>, a: &Assignment, resource: &Resource) -> Option<u8> {
    let leader =
        here.report.leader.as_ref().filter(|name| *name != here.me && a.is_meta() && here.current)?;
    let nine = here.report.drbd_version?.is_9();
    let link = a.legs.get(leader).map(|leg| if nine { leg.node_id } else { 0 })?;
    let is_split = resource.split.contains(&link) && resource.role == Role::Secondary;
    let its = here.world.current(leader)?.resource(&a.resource)?.disk();
    (is_split && its == Some(DiskState::UpToDate)).then_some(link)
}

/// The other boxes' copies, as they say themselves.
pub(super) fn elsewhere<'a>(here: &'a Here<'_>, a: &'a Assignment) -> impl Iterator<Item = &'a Device> {
    let others = a.replicas().filter(|name| *name != here.me);
    let devices = others.filter_map(|name| here.world.current(name)?.resource(&a.resource)?.devices.get(&0));
    devices.filter(|d| d.minor == a.minor)
}

/// Another box reports a usable copy: UpToDate, and not without quorum.
pub(super) fn has_good_elsewhere(here: &Here<'_>, a: &Assignment) -> bool {
    elsewhere(here, a).any(|d| d.disk == DiskState::UpToDate && d.quorum != Some(false))
}

/// What a box said a moment ago may not be so any more; if all are good, one may be gone.
pub(crate) fn are_all_good_elsewhere(here: &Here<'_>, a: &Assignment) -> bool {
    let good = |d: &Device| d.disk == DiskState::UpToDate && d.quorum != Some(false);
    // What is on a box that is given up is waited for by nobody.
    let others = a.replicas().filter(|name| *name != here.me && !here.world.is_evicted(name)).count();
    others > 0 && elsewhere(here, a).filter(|d| good(d)).count() == others
}

/// Legs of the resource that other boxes take down.
pub(super) fn removals_elsewhere<'a>(
    here: &Here<'a>,
    a: &'a Assignment,
) -> impl Iterator<Item = &'a Removal> + use<'a> {
    here.world.intent.removals_of(&a.id).map(|(_, l)| l).filter(|l| !a.legs.contains_key(&l.on))
}

pub(super) fn is_up_there(here: &Here<'_>, removal: &Removal) -> bool {
    let there = here.world.current(&removal.on).and_then(|report| report.resource(&removal.resource));
    there.is_some_and(|r| r.devices.values().any(|d| d.minor == removal.minor))
}

/// The first copy that is not connected or has not the same, or is to go: that one is compared with the
/// others first, and DRBD would not connect one that is smaller.
pub(super) fn out_of_step(here: &Here<'_>, a: &Assignment) -> Option<WaitsFor> {
    let is_in_step = |leg: &Leg| {
        let peer = here.report.peer(&a.resource, leg.node_id);
        peer.filter(|peer| peer.connection == ConnectionState::Connected)
            .and_then(|peer| peer.devices.get(&0))
            .is_some_and(|d| d.replication == ReplicationState::Established && d.disk != DiskState::Diskless)
    };
    let mut removals = here.world.intent.removals_of(&a.id).map(|(_, removal)| removal);
    if let Some(removal) = removals.find(|removal| removal.is_linked()) {
        return Some(WaitsFor::Compared(removal.on.clone()));
    }
    let mut others = a.legs.iter().filter(|(name, leg)| *name != here.me && leg.pool.is_some());
    others.find(|(_, leg)| !is_in_step(leg)).map(|(name, _)| WaitsFor::InStep(name.clone()))
}

/// There is no .res file, or one that says something else than it should.
pub(super) fn needs_new_file(own: &Own<'_>) -> bool {
    own.file.is_none_or(|file| file.crc != own.crc)
}

/// A pin was raised since this file was written.
pub(super) fn lacks_pin(a: &Assignment, file: Option<&ConfFile>) -> bool {
    file.and_then(|file| file.pinned) < a.pins.values().copied().reduce(Size::plus)
}

/// The file asks for other evidence than it should. Without a leader, this box's records may be older than its file.
pub(super) fn has_other_evidence(own: &Own<'_>) -> bool {
    own.here.current && own.file.is_some_and(|file| file.evidence != own.here.evidence(own.a))
}

/// The kernel has let go of the copy, and its disk is there.
pub(super) fn is_detached(own: &Own<'_>) -> bool {
    let is_diskless = own.running().is_some_and(|(_, d)| d.disk == DiskState::Diskless);
    own.leg.pool.is_some() && is_diskless && own.on_missing.is_none()
}

/// DRBD 9: node ids of legs that are gone. A copy that leaves is still linked.
pub(super) fn forgotten(own: &Own<'_>) -> Vec<u8> {
    let linked = |id: &u8| removals_elsewhere(own.here, own.a).any(|l| l.is_linked() && l.leg.node_id == *id);
    own.a.gone.iter().copied().filter(|id| own.drbd.is_9() && !linked(id)).collect()
}

/// The copy is detached, and its LVs and a file that names them are there.
pub(super) fn can_attach(own: &Own<'_>) -> bool {
    let is_named = own.file.is_some_and(|file| !own.drbd.is_9() || file.has_disk(own.leg.node_id));
    is_detached(own) && is_named && own.has_all_lvs()
}

//! What is known of one leg of a resource, from the boxes' reports.
//!
//! Decisions and messages ask here instead of reading a device's state. This file has the leg's present state, [`history`]
//! whether its copy may be the newest or stale, and [`redundancy`] whether another has its data. What to do about it is for
//! `leader` and `plan`, and the words for it are in `status`.

mod history;
mod redundancy;

use holdfast_model::{
    drbd::{
        Device, DiskState, DrbdVersion, Peer, Resource, Role, fence::linked_disk, guard, res_file::ConfFile,
        vote::majority,
    },
    intent::{Assignment, Leg, Removal},
    report::{Lv, Report, Vg},
    step::lane,
    storage::tail::Growing,
    values::{names::BoxName, size::Size},
};

use super::World;

/// No further copy starts to or from a box on which so many volumes sync.
pub(crate) const AT_ONCE: usize = 2;

/// A leg, with or without a copy.
#[derive(Clone, Copy)]
pub struct Replica<'a> {
    /// All that is known.
    pub world: World<'a>,
    /// The resource.
    pub a: &'a Assignment,
    /// The leg's box.
    pub on: &'a BoxName,
    /// What that box is to have of the resource.
    pub leg: &'a Leg,
}

impl<'a> Replica<'a> {
    /// This leg. The assignment may not have it any more.
    pub fn new(world: &World<'a>, a: &'a Assignment, on: &'a BoxName, leg: &'a Leg) -> Self {
        Self { world: *world, a, on, leg }
    }

    /// The leg that the assignment has on this box.
    pub fn of(world: &World<'a>, a: &'a Assignment, on: &BoxName) -> Option<Self> {
        a.legs.get_key_value(on).map(|(on, leg)| Self::new(world, a, on, leg))
    }

    /// All legs, ordered by their boxes' names.
    pub fn all(world: &World<'a>, a: &'a Assignment) -> impl Iterator<Item = Self> + use<'a> {
        let world = *world;
        a.legs.iter().map(move |(on, leg)| Self::new(&world, a, on, leg))
    }

    /// The legs with a copy.
    pub fn copies(world: &World<'a>, a: &'a Assignment) -> impl Iterator<Item = Self> + use<'a> {
        Self::all(world, a).filter(Self::has_copy)
    }

    /// It is assigned a copy, whether or not that exists.
    pub fn has_copy(&self) -> bool {
        self.leg.pool.is_some()
    }

    // ---- its box's report

    /// Its box's daemon is reachable.
    pub fn is_heard(&self) -> bool {
        self.world.alive.contains(self.on)
    }

    /// Its box's report, if that is reachable.
    pub fn report(&self) -> Option<&'a Report> {
        self.world.current(self.on)
    }

    /// Its `.res` file.
    pub fn file(&self) -> Option<&'a ConfFile> {
        self.report()?.conf.known()?.get(&self.a.resource)
    }

    /// What its kernel has under the resource's name. That may be an older volume's: see [`Replica::running`].
    pub fn resource(&self) -> Option<&'a Resource> {
        self.report()?.resource(&self.a.resource)
    }

    /// The same with its device, if that has the resource's minor.
    pub fn running(&self) -> Option<(&'a Resource, &'a Device)> {
        let resource = self.resource()?;
        Some((resource, resource.device_of(self.a.minor)?))
    }

    /// How its kernel sees another leg.
    pub fn peer(&self, other: &Replica<'_>) -> Option<&'a Peer> {
        self.report()?.peer(&self.a.resource, other.leg.node_id)
    }

    /// Its kernel is connected to that copy, and shows it as UpToDate.
    pub fn sees_good(&self, other: &Replica<'_>) -> bool {
        self.peer(other).is_some_and(Peer::has_good_copy)
    }

    /// DRBD's state of the copy.
    pub fn disk(&self) -> Option<DiskState> {
        self.resource()?.disk_of(self.a.minor)
    }

    /// The state of whatever has the resource's name there. Users see that, and an older volume's blocks this one.
    pub fn disk_by_name(&self) -> Option<DiskState> {
        self.resource()?.disk()
    }

    /// The volume group of the copy's pool on its box.
    pub fn vg(&self) -> Option<&'a Vg> {
        self.report()?.vgs.known()?.get(self.leg.pool.as_ref()?)
    }

    /// The copy's first LV, and its volume group.
    pub fn lv(&self) -> Option<(&'a Lv, &'a Vg)> {
        self.report()?.lv(self.leg.pool.as_ref()?, &self.a.id, self.leg.life).zip(self.vg())
    }

    /// The LVs of all its devices, as far as its box reports them.
    pub fn lvs(&self) -> impl Iterator<Item = &'a Lv> + use<'a> {
        let (id, life) = (&self.a.id, self.leg.life);
        self.report()
            .zip(self.leg.pool.as_ref())
            .into_iter()
            .flat_map(move |(report, pool)| report.lvs(pool, id, life))
    }

    /// The size of a device in its box's kernel. None: unknown.
    pub fn size(&self, device_nr: u16) -> Option<Size> {
        let kib = self.running()?.1.size_kib_of(device_nr).filter(|kib| *kib > 0)?;
        Some(Size(kib.saturating_mul(1024)))
    }

    /// What the growth of a device depends on. None: unknown.
    pub fn growing(&self, device_nr: u16) -> Option<Growing<'a>> {
        let (lv, (_, vg)) = (self.lvs().find(|lv| lv.device_nr == device_nr)?, self.lv()?);
        Some(Growing { a: self.a, lv, vg, device: self.size(device_nr)?, drbd: self.report()?.drbd_version? })
    }

    /// Its box can list its LVs, and none is this copy's.
    pub fn has_no_lv(&self) -> bool {
        self.report().is_some_and(|report| report.vgs.known().is_some()) && self.lv().is_none()
    }

    /// Its box has no disk of the pool, and waits for none.
    pub fn has_lost_pool(&self) -> bool {
        self.report()
            .zip(self.leg.pool.as_ref())
            .is_some_and(|(report, pool)| self.world.pool_is_gone(self.on, report, pool))
    }

    /// It has no LV, and no missing disk could bring one back.
    pub fn is_gone_for_good(&self) -> bool {
        let is_gone = |(report, pool)| !self.world.waits_for_disk(self.on, report, pool) && self.has_no_lv();
        self.report().zip(self.leg.pool.as_ref()).is_some_and(is_gone)
    }

    /// Its LV exists, with all the disks below it.
    pub fn has_disk(&self) -> bool {
        self.lv().is_some_and(|(lv, vg)| !vg.partial.contains(&lv.name))
    }

    /// Its LV exists, but a disk below it is missing.
    pub fn misses_disk(&self) -> bool {
        self.lv().is_some_and(|(lv, vg)| vg.partial.contains(&lv.name))
    }

    /// Its box reports that it has no room for the copy, or soon will have none. For an existing copy, that counts only while a
    /// disk is still to be emptied: the report may predate the operator's change of mind.
    pub fn is_homeless(&self) -> bool {
        let Some(report) = self.report().filter(|report| report.homeless.contains(&self.a.id)) else {
            return false;
        };
        let avoids = |pool| !self.world.avoided(self.on, report, pool).is_empty();
        !self.has_disk() || self.leg.pool.as_ref().is_some_and(avoids)
    }

    /// Its box has room for the copy, and misses no disk of the pool.
    pub fn has_place(&self) -> bool {
        self.vg().is_some_and(|vg| vg.missing_pvs == 0) && !self.is_homeless()
    }

    /// The copy has room and is still to be built, and no step has failed.
    pub fn is_awaited(&self) -> bool {
        let fails = |report: &Report| report.trouble.contains_key(&lane(&self.a.resource));
        self.has_place() && self.lv().is_none_or(|(lv, _)| lv.fresh) && !self.report().is_some_and(fails)
    }

    /// DRBD 9: a reachable box's kernel is connected to this leg. If its daemon is down, it would not learn of its removal, and
    /// could form an old majority with another such box.
    pub fn runs_without_daemon(&self) -> bool {
        Self::all(&self.world, self.a)
            .any(|by| by.reports_drbd_9() && by.peer(self).is_some_and(Peer::is_connected))
    }

    fn reports_drbd_9(&self) -> bool {
        self.report().and_then(|report| report.drbd_version).is_some_and(DrbdVersion::is_9)
    }

    // ---- whether the copy is usable

    /// DRBD shows the copy as UpToDate. Whether another is newer is known only while they are connected.
    pub fn is_up_to_date(&self) -> bool {
        self.disk() == Some(DiskState::UpToDate)
    }

    /// DRBD 9: a connected copy that would get no writes from this leg. It reports UpToDate, or waits for a resync that this
    /// kernel has not begun. That does not matter while only another box writes.
    pub fn overlooked_copy(&self) -> Option<Self> {
        let own = self.resource().filter(|it| it.peers.values().any(Peer::is_overlooked))?;
        let may_write = own.role == Role::Primary || self.is_up_to_date() && !own.has_primary();
        self.world.drbd(self.on).filter(|drbd| drbd.is_9() && may_write)?;
        Self::copies(&self.world, self.a).find(|copy| {
            self.peer(copy).is_some_and(Peer::is_overlooked)
                && (copy.is_up_to_date() || copy.peer(self).is_some_and(Peer::awaits_source))
        })
    }

    /// The copy is attached and complete, though perhaps stale.
    pub fn has_data(&self) -> bool {
        self.disk().is_some_and(DiskState::has_data)
    }

    /// Nobody can tell what the copy holds: its box is away, waits for its disk, or has not attached it.
    pub fn has_unknown_data(&self) -> bool {
        if self.has_data() || self.disk() == Some(DiskState::Inconsistent) {
            return !self.has_copy();
        }
        // A returning disk is seen before its volume group.
        match self.vg() {
            Some(_) => self.lv().is_some_and(|(lv, _)| !lv.fresh),
            None => !self.has_lost_pool(),
        }
    }

    /// DRBD 9: the copy is UpToDate and has quorum.
    pub fn has_quorum(&self) -> bool {
        self.running().is_some_and(|(_, it)| it.disk == DiskState::UpToDate && it.quorum == Some(true))
    }

    /// The copy is UpToDate, and does not lack quorum.
    fn is_usable(&self) -> bool {
        self.running().is_some_and(|(_, it)| it.disk == DiskState::UpToDate && it.quorum != Some(false))
    }

    /// A program can use this copy, on its box or on a connected one. A diskless box may have disabled its quorum sooner, so it
    /// proves nothing about a copy that has none.
    pub fn can_be_used(&self) -> bool {
        let lacks_quorum = self.running().is_some_and(|(resource, _)| resource.lacks_quorum());
        Self::all(&self.world, self.a).filter(Self::permits_io).any(|by| match by.on == self.on {
            true => by.is_up_to_date(),
            false => by.sees_good(self) && (by.has_copy() || !lacks_quorum),
        })
    }

    fn permits_io(&self) -> bool {
        self.running().is_some_and(|(it, _)| !it.lacks_quorum() && !it.is_frozen())
            && !self.lacks_votes()
            && self.awaited_peer().is_none()
    }

    /// The other copy, if the [guard] keeps this one closed.
    pub fn awaited_peer(&self) -> Option<Self> {
        self.resource().filter(|resource| self.a.is_guarded() && guard::is_closed(resource))?;
        Self::copies(&self.world, self.a).find(|other| other.on != self.on)
    }

    /// DRBD 8.4: the copy is alone and Secondary, and too few boxes are reachable to vote for its promotion. DRBD 9: it refuses
    /// a vote that it needs ([`Report::doubted`]).
    pub fn lacks_votes(&self) -> bool {
        self.resource().is_some_and(|resource| lacks_votes(&self.world, self.a, self.on, resource))
    }
}

impl World<'_> {
    /// If the box still has a copy that the volume has continued without: the leg with which it could come up again.
    pub fn left_behind(&self, a: &Assignment, removal: &Removal) -> Option<Leg> {
        let leg = Leg { node_id: removal.node_id_of_copy()?, ..removal.leg.clone() };
        let copy = Replica::new(self, a, &removal.on, &leg);
        let has_data = copy.has_disk() && copy.lv().is_some_and(|(lv, _)| !lv.fresh);
        let is_out = match a.legs.get(&removal.on) {
            // The box has stayed for its vote, with the same node id.
            Some(now @ Leg { pool: None, .. }) => now.node_id == leg.node_id,
            // It changes pools in place, and its new copy is known to be incomplete.
            Some(now @ Leg { pool: Some(pool), .. }) => {
                let new = Replica::new(self, a, &removal.on, now);
                removal.is_reserve_beside(pool) && !new.has_data() && !new.has_unknown_data()
            }
            None => !removal.is_linked(),
        };
        (has_data && is_out && !a.is_meta()).then_some(leg)
    }
}

/// See [`Replica::lacks_votes`].
pub(super) fn lacks_votes(world: &World<'_>, a: &Assignment, on: &BoxName, resource: &Resource) -> bool {
    if world.current(on).is_some_and(|report| report.doubted.contains(&a.resource)) {
        return true;
    }

    let members = &world.intent.members;
    let reachable = members.keys().filter(|name| world.alive.contains(*name)).count();
    let is_alone = resource.role != Role::Primary && linked_disk(resource).is_none();
    a.is_fenced() && is_alone && reachable < majority(members.len())
}

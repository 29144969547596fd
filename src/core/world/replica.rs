//! A leg of a resource, as it is known now: is its copy good, may it be the newest, is there another.
//!
//! Who decides something, or tells users, asks here and not a device itself. `plan` and `node` know more of
//! their own box's kernel, and look at that, too. Who uses a leg is in `usage`, why the others need it in
//! `blocker`, and what is about all legs in `links`. What must not go in: what to do about it (leader, plan),
//! and words for it (status).

use super::World;
use crate::core::model::{
    drbd::{
        Device, DiskState, DrbdVersion, Peer, Resource, Role, fence::linked_disk, res_file::ConfFile,
        vote::majority,
    },
    intent::{Assignment, Leg, Removal},
    report::{Lv, Report, Vg, missed_writes::MissedWrites},
    step::lane,
    storage::tail::Growing,
    values::{names::BoxName, size::Size},
};

/// No further copy is begun to or from a box on which so many volumes sync.
pub(crate) const AT_ONCE: usize = 2;

/// A leg, as it is known now. One without a copy is none, but may be in use, too.
#[derive(Clone, Copy)]
pub struct Replica<'a> {
    /// What is known.
    pub world: World<'a>,
    /// The resource.
    pub a: &'a Assignment,
    /// Its box.
    pub on: &'a BoxName,
    /// What that has of the resource.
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

    /// All legs, in order of their boxes' names.
    pub fn all(world: &World<'a>, a: &'a Assignment) -> impl Iterator<Item = Self> + use<'a> {
        let world = *world;
        a.legs.iter().map(move |(on, leg)| Self::new(&world, a, on, leg))
    }

    /// Those with a copy.
    pub fn copies(world: &World<'a>, a: &'a Assignment) -> impl Iterator<Item = Self> + use<'a> {
        Self::all(world, a).filter(Self::has_copy)
    }

    /// It is to have a copy, or has it.
    pub fn has_copy(&self) -> bool {
        self.leg.pool.is_some()
    }

    // ---- what its box says

    /// Its box is heard.
    pub fn is_heard(&self) -> bool {
        self.world.alive.contains(self.on)
    }

    /// What its box says, if that is heard.
    pub fn report(&self) -> Option<&'a Report> {
        self.world.current(self.on)
    }

    /// What its kernel has under the resource's name. That may be an older volume's: see
    /// [`Replica::running`].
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

    /// Its kernel is connected to another copy, and calls that UpToDate (9).
    pub fn sees_good(&self, other: &Replica<'_>) -> bool {
        self.peer(other).is_some_and(Peer::has_good_copy)
    }

    /// What DRBD says of the copy.
    pub fn disk(&self) -> Option<DiskState> {
        self.resource()?.disk_of(self.a.minor)
    }

    /// What DRBD says of whatever has the resource's name there. Users are shown that, and an older volume's
    /// is in the way of this one.
    pub fn disk_by_name(&self) -> Option<DiskState> {
        self.resource()?.disk()
    }

    /// The copy's first LV, and the volume group that it is in.
    pub fn lv(&self) -> Option<(&'a Lv, &'a Vg)> {
        let (report, pool) = (self.report()?, self.leg.pool.as_ref()?);
        report.lv(pool, &self.a.id, self.leg.life).zip(report.vgs.known()?.get(pool))
    }

    /// The LVs of all its devices, as far as its box is heard and sees them.
    pub fn lvs(&self) -> impl Iterator<Item = &'a Lv> + use<'a> {
        let (id, life) = (&self.a.id, self.leg.life);
        self.report()
            .zip(self.leg.pool.as_ref())
            .into_iter()
            .flat_map(move |(report, pool)| report.lvs(pool, id, life))
    }

    /// The size of a device in its box's kernel. None: not known.
    pub fn size(&self, device_nr: u16) -> Option<Size> {
        let kib = self.running()?.1.size_kib_of(device_nr).filter(|kib| *kib > 0)?;
        Some(Size(kib.saturating_mul(1024)))
    }

    /// What the growth of a device depends on. None: not known.
    pub fn growing(&self, device_nr: u16) -> Option<Growing<'a>> {
        let (lv, (_, vg)) = (self.lvs().find(|lv| lv.device_nr == device_nr)?, self.lv()?);
        Some(Growing { a: self.a, lv, vg, device: self.size(device_nr)?, drbd: self.report()?.drbd_version? })
    }

    /// Its box sees its LVs, and none is this copy's.
    pub fn has_no_lv(&self) -> bool {
        self.report().is_some_and(|report| report.vgs.known().is_some()) && self.lv().is_none()
    }

    /// It has no LV, and no disk is awaited that could bring one back.
    pub fn is_gone_for_good(&self) -> bool {
        let is_gone = |(report, pool)| !self.world.waits_for_disk(self.on, report, pool) && self.has_no_lv();
        self.report().zip(self.leg.pool.as_ref()).is_some_and(is_gone)
    }

    /// Its LV is there, and so are the disks that it lies on.
    pub fn has_disk(&self) -> bool {
        self.lv().is_some_and(|(lv, vg)| !vg.partial.contains(&lv.name))
    }

    /// Its LV is known, and a disk that it lies on is away.
    pub fn misses_disk(&self) -> bool {
        self.lv().is_some_and(|(lv, vg)| vg.partial.contains(&lv.name))
    }

    /// Its box says that it has no place for the copy, or will have none. Of a copy that is there it may
    /// have said so before the operator let its disk stay after all.
    pub fn is_homeless(&self) -> bool {
        let Some(report) = self.report().filter(|report| report.homeless.contains(&self.a.id)) else {
            return false;
        };
        let avoids = |pool| !self.world.avoided(self.on, report, pool).is_empty();
        !self.has_disk() || self.leg.pool.as_ref().is_some_and(avoids)
    }

    /// Its box has a place for the copy, and misses no disk of the pool.
    pub fn has_place(&self) -> bool {
        let vgs = self.report().and_then(|report| report.vgs.known());
        let vg = vgs.zip(self.leg.pool.as_ref()).and_then(|(vgs, pool)| vgs.get(pool));
        vg.is_some_and(|vg| vg.missing_pvs == 0) && !self.is_homeless()
    }

    /// There is a place for the copy, none was begun so far, and nothing went wrong.
    pub fn is_awaited(&self) -> bool {
        let fails = |report: &Report| report.trouble.contains_key(&lane(&self.a.resource));
        self.has_place() && self.lv().is_none_or(|(lv, _)| lv.fresh) && !self.report().is_some_and(fails)
    }

    /// DRBD 9 of a box that is not heard is connected to one that is. Taken out, it would be told nothing,
    /// and could make a majority of those that there were with another that was not told.
    pub fn runs_on(&self) -> bool {
        Self::all(&self.world, self.a).any(|by| {
            let nine = by.report().and_then(|report| report.drbd_version).is_some_and(DrbdVersion::is_9);
            nine && by.peer(self).is_some_and(Peer::is_connected)
        })
    }

    // ---- is the copy good

    /// DRBD calls the copy UpToDate. Whether another is newer can be known only while they are connected.
    pub fn is_up_to_date(&self) -> bool {
        self.disk() == Some(DiskState::UpToDate)
    }

    /// DRBD 9: a copy that would get no writes from here although it is connected. It says UpToDate, or waits for a resync
    /// that this kernel has not begun. That does not matter while only another box writes.
    pub fn overlooked_copy(&self) -> Option<Self> {
        let own = self.resource().filter(|it| it.peers.values().any(Peer::is_overlooked))?;
        let writes = own.role == Role::Primary || self.is_up_to_date() && !own.has_primary();
        self.world.drbd(self.on).filter(|drbd| drbd.is_9() && writes)?;
        Self::copies(&self.world, self.a).find(|copy| {
            self.peer(copy).is_some_and(Peer::is_overlooked)
                && (copy.is_up_to_date() || copy.peer(self).is_some_and(Peer::awaits_source))
        })
    }

    /// The copy is attached and whole, if perhaps old.
    pub fn has_data(&self) -> bool {
        self.disk().is_some_and(DiskState::has_data)
    }

    /// DRBD 9: its box says that it is good and may be written.
    pub fn has_quorum(&self) -> bool {
        self.running().is_some_and(|(_, d)| d.disk == DiskState::UpToDate && d.quorum == Some(true))
    }

    /// The resource can be used with this copy, as its box says, or one that is connected to it. A box without a
    /// copy may have turned its quorum off sooner, and says nothing of one that has none.
    pub fn can_be_used(&self) -> bool {
        let lacks_quorum = self.running().is_some_and(|(resource, _)| resource.lacks_quorum());
        Self::all(&self.world, self.a).any(|by| {
            let runs = |(r, d): &(&Resource, &Device)| d.quorum != Some(false) && !r.is_frozen();
            let own = by.running().filter(runs).filter(|_| !by.lacks_votes());
            own.is_some_and(|(_, device)| match by.on == self.on {
                true => device.disk == DiskState::UpToDate,
                false => by.sees_good(self) && (by.has_copy() || !lacks_quorum),
            })
        })
    }

    /// 8.4: this copy stands alone and is not in use, and too few boxes are there to vote for it: its kernel
    /// makes it no Primary. 9: see [`Report::doubted`].
    pub fn lacks_votes(&self) -> bool {
        self.resource().is_some_and(|resource| lacks_votes(&self.world, self.a, self.on, resource))
    }

    // ---- may it be the newest

    /// By its box's last word the copy was lost while no other had all that was in it. Of the cluster's own
    /// state each box has a copy in its own store, too, and shows it to whoever leads next.
    pub(super) fn was_alone(&self) -> bool {
        !self.a.is_meta()
            && self.world.reports.get(self.on).is_some_and(|report| report.alone.contains(&self.a.resource))
    }

    /// Its box is away, and by its last word the copy may have writes that no other has. It was lost so; or
    /// (DRBD 9) no other was good, and it had its quorum from a box whose disk had failed, or from a tie-breaker. That
    /// box may have given the same quorum to an older copy since. The last word may have reached the tie-breaker only.
    pub fn went_away_ahead(&self) -> bool {
        let by_lost_disk = || self.last_alone().is_some_and(|it| it.peers.values().any(Peer::has_lost_disk));
        !self.is_heard()
            && (self.was_alone() || by_lost_disk() || self.was_primary_by_tie() || self.is_called_ahead())
    }

    /// A tie-breaker names its box in [`Report::ahead`].
    pub fn is_called_ahead(&self) -> bool {
        let says_so = |leg: Self| leg.report().is_some_and(|it| it.ahead.get(&self.a.id) == Some(self.on));
        Self::all(&self.world, self.a).any(says_so)
    }

    /// DRBD 9: by its box's last word it was Primary with a tie-breaker alone. The other copy keeps its quorum by
    /// the same vote if it never noticed that it was cut off.
    pub fn was_primary_by_tie(&self) -> bool {
        self.last_alone().filter(|it| it.role == Role::Primary).is_some_and(|resource| {
            let is_linked = |leg: &&Leg| resource.peers.get(&leg.node_id).is_some_and(Peer::is_connected);
            let linked = || self.a.legs.values().filter(is_linked);
            linked().count() > 0 && linked().all(|leg| leg.pool.is_none())
        })
    }

    /// What its box said last, if the copy was good then and had a quorum without another good one.
    fn last_alone(&self) -> Option<&'a Resource> {
        let resource = self.world.reports.get(self.on)?.resource(&self.a.resource)?;
        let ran = |device: &Device| device.disk == DiskState::UpToDate && device.quorum == Some(true);
        let is_alone = !self.a.is_meta() && !resource.peers.values().any(Peer::has_good_copy);
        (is_alone && resource.device_of(self.a.minor).is_some_and(ran)).then_some(resource)
    }

    /// DRBD 9: its box is away, its kernel may need no quorum, and no other knows the copy to be in step or old.
    pub fn may_go_on_unseen(&self) -> bool {
        let files = self.world.reports.get(self.on).and_then(|report| report.conf.known());
        let is_loose = |file: &ConfFile| !file.majority || !file.adjusted;
        // It may not have learned of the tie-breaker.
        let may_be_loose = files
            .map_or(self.a.replicas().count() < 3, |all| all.get(&self.a.resource).is_some_and(is_loose));
        let is_nine = |by: &Self| self.world.drbd(by.on).is_some_and(DrbdVersion::is_9);
        let is_known = |peer: &Peer| {
            peer.is_connected() || matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent))
        };
        let legs = || Self::all(&self.world, self.a);
        !self.is_heard()
            && (self.a.legs.len() < 3 || may_be_loose)
            && legs().any(|by| is_nine(&by))
            && !legs().any(|by| by.peer(self).is_some_and(is_known))
    }

    /// DRBD 9: the copy lost its disk, and has not been in step since.
    pub fn missed_writes(&self) -> Option<&'a MissedWrites> {
        self.report()?.missed_writes.get(&self.a.id).filter(|_| self.has_copy())
    }

    /// Its box says that it has the copy up, and the link from `other` agrees. That knows of a lost disk or a dead
    /// box sooner.
    pub fn is_there_for(&self, other: &Replica<'_>) -> bool {
        let link = other.peer(self);
        let is_one_sided =
            self.peer(other).is_some_and(Peer::is_connected) && !link.is_some_and(Peer::is_connected);
        self.has_data() && !is_one_sided && !link.is_some_and(Peer::has_lost_disk)
    }

    /// Its disk is back, and its box takes `other` for a copy that went on. Where that says the same of this one, both
    /// disks went at once: neither waits, and DRBD compares them. If only one missed a use, that one waits.
    pub fn is_back_for(&self, other: &Replica<'_>) -> bool {
        let is_behind = other.missed_writes().is_some_and(|known| known.used);
        let names_it =
            |known: &MissedWrites| known.copies.contains(&other.leg.node_id) && (known.used || !is_behind);
        self.has_disk() && self.missed_writes().is_some_and(names_it)
    }

    /// Nobody can tell what is in it: its box is away, waits for its disk, or has not attached it.
    pub fn is_out_of_sight(&self) -> bool {
        let Some((report, pool)) = self.report().zip(self.leg.pool.as_ref()) else { return true };
        match self.disk() {
            Some(disk) if disk.has_data() || disk == DiskState::Inconsistent => false,
            // A disk that is back is seen before its volume group is.
            Some(_) | None => match report.vgs.known().and_then(|vgs| vgs.get(pool)) {
                Some(_) => self.lv().is_some_and(|(lv, _)| !lv.fresh),
                None => !self.world.pool_is_gone(self.on, report, pool),
            },
        }
    }

    /// Its disk is back, and no daemon saw which of several copies was written last with its box's vote. This is the
    /// box of one that is out of sight. With any other of them, the copy here could be a majority that is old.
    /// Of two copies: no daemon saw which went last.
    pub fn waits_to_see(&self) -> Option<BoxName> {
        let missed =
            self.missed_writes().filter(|known| known.unwitnessed && !known.apart && self.has_disk())?;
        let all = self.world.intent.with_leaving(self.a);
        let listed =
            || Replica::copies(&self.world, &all).filter(|copy| missed.copies.contains(&copy.leg.node_id));
        // One whose disk is back, too, may wait for this one.
        let unseen = listed()
            .find(|copy| copy.is_out_of_sight() && !(copy.has_disk() && copy.missed_writes().is_some()))?;
        let went_first =
            |known: &MissedWrites| !known.unwitnessed && known.copies.contains(&self.leg.node_id);
        let is_open =
            listed().count() > 1 || self.was_alone() && !unseen.missed_writes().is_some_and(went_first);
        (is_open && matches!(self.disk(), Some(DiskState::Diskless) | None)).then(|| unseen.on.clone())
    }

    /// Its disk is back, and its box keeps it detached for the sake of the copy on this other box: that went
    /// on meanwhile, and is not there.
    pub fn is_held_back_for(&self) -> Option<BoxName> {
        if let Some(on) = self.waits_to_see() {
            return Some(on);
        }
        let missed = self.missed_writes().filter(|_| self.has_disk())?;
        let all = self.world.intent.with_leaving(self.a);
        let others = Replica::copies(&self.world, &all).filter(|copy| copy.on != self.on);
        let (new, old): (Vec<_>, Vec<_>) = others.partition(|copy| missed.copies.contains(&copy.leg.node_id));
        let is_made_anew =
            |copy: &Replica<'_>| copy.has_disk() && copy.disk() == Some(DiskState::Inconsistent);
        // Its kernel may run without a daemon, which only a link would show.
        let may_run = |copy: &Replica<'_>| self.disk().is_none() && !copy.is_heard() && !copy.was_alone();
        let is_behind =
            missed.used && missed.whole && !new.iter().any(|copy| is_made_anew(copy) || may_run(copy));
        let is_held = (is_behind || !old.is_empty())
            && !new.iter().any(|copy| copy.is_there_for(self) || copy.is_back_for(self))
            && matches!(self.disk(), Some(DiskState::Diskless) | None);
        Some(new.first().filter(|_| is_held)?.on.clone())
    }

    /// A majority may be for this copy, whose box is away (8.4).
    pub fn may_have_votes(&self) -> bool {
        let may = |voter: &BoxName| {
            let report = self.world.reports.get(voter);
            let voted = report.and_then(|report| report.votes.get(&self.a.id));
            let unsure = report.is_some_and(|report| report.unsure.contains(&self.a.id));
            voted.map_or(unsure || !self.world.alive.contains(voter), |grant| &grant.side == self.on)
        };
        let members = &self.world.intent.members;
        self.a.fenced && members.keys().filter(|voter| may(voter)).count() >= majority(members.len())
    }

    /// Most boxes say that they have voted for the other copy (8.4).
    pub fn is_outvoted(&self) -> bool {
        let members = &self.world.intent.members;
        let votes = members.keys().filter_map(|voter| self.world.current(voter)?.votes.get(&self.a.id));
        votes.filter(|grant| &grant.side != self.on).count() >= majority(members.len())
    }

    /// A copy that is lost may be the newest, whatever DRBD calls the others'.
    pub fn may_be_newest(&self) -> bool {
        self.was_alone() && !self.is_written_off() || self.may_have_votes()
    }

    /// The copy is gone for good, and the volume is in use with another good copy: nothing is left to wait for,
    /// nor to choose.
    fn is_written_off(&self) -> bool {
        let goes_on = |(resource, device): (&Resource, &Device)| {
            let is_good = device.disk == DiskState::UpToDate && device.quorum != Some(false);
            is_good && resource.role == Role::Primary && !resource.is_frozen()
        };
        self.is_gone_for_good()
            && Self::copies(&self.world, self.a).any(|other| other.running().is_some_and(goes_on))
    }

    // ---- is there another

    /// Another copy is known to hold everything. Where this one's box is heard, DRBD has to have compared the
    /// two.
    pub fn has_another(&self) -> bool {
        let holds = |device: &Device| device.disk == DiskState::UpToDate && device.quorum != Some(false);
        let mut others = Self::copies(&self.world, self.a)
            .filter(|other| other.on != self.on && other.running().is_some_and(|(_, device)| holds(device)));
        let Some(report) = self.report() else {
            return !self.went_away_ahead() && others.next().is_some();
        };
        let Some((resource, mine)) = self.running() else {
            // Nothing of it is up. What lies on its disk may be anything.
            let known = report.drbd.known().is_some() && report.vgs.known().is_some();
            return known && !self.has_disk() && !self.may_be_newest() && others.next().is_some();
        };
        let nine = report.drbd_version.is_some_and(DrbdVersion::is_9);
        let is_compared = |other: Self| {
            let peers = &resource.peers;
            let peer = if nine { peers.get(&other.leg.node_id) } else { peers.values().next() };
            peer.is_some_and(Peer::has_same)
        };
        match mine.disk {
            DiskState::Inconsistent | DiskState::Outdated => others.next().is_some(),
            // 8.4 takes any copy for UpToDate that meets a box without one.
            DiskState::Diskless | DiskState::Failed => !self.may_be_newest() && others.next().is_some(),
            DiskState::Attaching
            | DiskState::Detaching
            | DiskState::Negotiating
            | DiskState::DUnknown
            | DiskState::Consistent
            | DiskState::UpToDate
            | DiskState::Other => others.any(is_compared),
        }
    }
}

impl<'a> World<'a> {
    /// The others went on without this copy, and its box has it still: the leg by which it could come up again.
    pub fn left_behind(&self, a: &Assignment, removal: &Removal) -> Option<Leg> {
        let leg = Leg { node_id: removal.node_id_of_copy()?, ..removal.leg.clone() };
        let copy = Replica::new(self, a, &removal.on, &leg);
        let is_there = copy.has_disk() && copy.lv().is_some_and(|(lv, _)| !lv.fresh);
        let is_out = match a.legs.get(&removal.on) {
            // The box has stayed for its vote, as the same node.
            Some(now) => now.pool.is_none() && now.node_id == leg.node_id,
            None => !removal.is_linked(),
        };
        (is_there && is_out && !a.is_meta()).then_some(leg)
    }
}

/// See [`Replica::lacks_votes`].
pub(super) fn lacks_votes(world: &World<'_>, a: &Assignment, on: &BoxName, resource: &Resource) -> bool {
    if world.current(on).is_some_and(|report| report.doubted.contains(&a.resource)) {
        return true;
    }
    let members = &world.intent.members;
    let there = members.keys().filter(|name| world.alive.contains(*name)).count();
    a.fenced
        && resource.role != Role::Primary
        && linked_disk(resource).is_none()
        && there < majority(members.len())
}

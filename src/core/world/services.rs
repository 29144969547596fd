//! Whether a box can take a volume's service. The leader, the box itself and `serving` all ask here.
//!
//! A person who fails a volume over takes minutes, and by then the daemons have acted on their evidence of missed writes
//! (`core::stale`). A service starts within milliseconds, so it waits for that evidence explicitly.

use std::fmt;

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer},
    mutant,
    report::Report,
    service::{Phase, Run, Unit},
    values::names::BoxName,
};

use super::{
    World,
    links::{is_quorate, may_win, newest_is_lost},
    replica::Replica,
};

/// Why a service does not start on a box. The text follows that box's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle<'a> {
    /// Its daemon is not heard.
    Away,
    /// Its copy is missing, stale or still being made.
    NoGoodCopy,
    /// DRBD's quorum, or the votes on 8.4, would refuse it.
    NoQuorum,
    /// It has not checked the current line yet.
    Unconfigured,
    /// An earlier run is stuck, or has failed and is being undone.
    Stopping,
    /// See [`Unit::lacks`].
    Lacks(&'a str),
    /// The volume is open on this box, or a kernel has not yet noticed that the box is dead.
    InUse(&'a BoxName),
    /// The copy on this box may have newer writes.
    Newer(&'a BoxName),
    /// No majority has reported yet what it last knew of this box.
    Unconfirmed(&'a BoxName),
    /// The copy on this box is disconnected, and there is no third vote.
    Unguarded(&'a BoxName),
}

impl fmt::Display for Obstacle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Away => f.write_str("is away"),
            Self::NoGoodCopy => f.write_str("has no UpToDate copy"),
            Self::NoQuorum => f.write_str("has no quorum"),
            Self::Unconfigured => f.write_str("is checking what the service needs"),
            Self::Stopping => f.write_str("is still stopping the service"),
            Self::Lacks(what) => f.write_str(what),
            Self::InUse(on) => write!(f, "waits until the volume is closed on {on}"),
            Self::Newer(on) => write!(f, "may lack writes that {on} has"),
            Self::Unconfirmed(on) => write!(f, "waits for a majority to confirm the loss of {on}"),
            Self::Unguarded(on) => {
                write!(f, "cannot tell whether {on} uses the volume, because there is no third quorum vote")
            }
        }
    }
}

/// Whether a box could run a service if it had a copy. Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// It has all that the service needs, or there is no service.
    Fit,
    /// It has not checked the current configuration.
    Unknown,
    /// See [`Unit::lacks`].
    Lacking,
}

impl World<'_> {
    /// The box's fitness for the service of this resource. None: the volume has no service.
    pub fn fitness(&self, resource: Option<&str>, on: &BoxName) -> Fitness {
        let Some(resource) = resource else { return Fitness::Fit };
        let config = self.intent.assignment_of(resource).and_then(|a| self.intent.service_config(a));
        let is_current = |unit: &&Unit| {
            config.is_some_and(|it| unit.crc == it.crc() || unit.crc == it.for_candidate().crc())
        };
        match self.reports.get(on).and_then(|report| report.unit(resource)).filter(is_current) {
            Some(Unit { lacks: None, .. }) => Fitness::Fit,
            Some(_) => Fitness::Lacking,
            None => Fitness::Unknown,
        }
    }
}

impl<'a> Replica<'a> {
    /// The volume's service, as this box reports it.
    pub fn unit(&self) -> Option<&'a Unit> {
        self.report()?.unit(&self.a.resource)
    }

    /// The same, once the unit has begun this run.
    pub fn unit_in(&self, run: &Run) -> Option<&'a Unit> {
        self.unit()
            .filter(|unit| unit.run == run.number && !matches!(unit.phase, Phase::Idle | Phase::Pending))
    }

    /// Why the service could not move here, even if its present box released the volume.
    pub fn unfit_to_serve(&self) -> Option<Obstacle<'a>> {
        if !self.is_heard() {
            return Some(Obstacle::Away);
        }
        // 8.4 calls a copy Consistent that booted alone, and asks for votes when it is promoted.
        let is_good = self.is_up_to_date() || !self.is_9() && self.disk() == Some(DiskState::Consistent);
        if !is_good || !self.has_copy() || !self.a.born || self.a.unformatted {
            return Some(Obstacle::NoGoodCopy);
        }
        if self.resource()?.lacks_quorum() || self.lacks_votes() {
            return Some(Obstacle::NoQuorum);
        }
        let crc = self.world.intent.service_config(self.a).map(|config| config.crc());
        match self.unit().filter(|unit| Some(unit.crc) == crc) {
            Some(unit) if unit.phase == Phase::Stopping && unit.why.is_some() => Some(Obstacle::Stopping),
            Some(unit) => unit.lacks.as_deref().map(Obstacle::Lacks),
            None => Some(Obstacle::Unconfigured),
        }
    }

    /// Why the service must not start here now. `alone`: see [`Run::alone`].
    pub fn start_obstacle(&self, alone: bool) -> Option<Obstacle<'a>> {
        let user = || Self::all(&self.world, self.a).find(Self::is_seen_in_use);
        let others = Self::copies(&self.world, self.a).filter(|other| other.on != self.on);
        let mut doubts =
            others.filter(|_| !mutant::is("fail over at once")).filter_map(|other| self.doubt(&other));
        self.unfit_to_serve()
            .or_else(|| user().map(|leg| Obstacle::InUse(leg.on)))
            .or_else(|| newest_is_lost(&self.world, self.a).map(Obstacle::Newer))
            .or_else(|| doubts.find(|doubt| !(alone && matches!(doubt, Obstacle::Unguarded(_)))))
            .or_else(|| self.awaited_peer().map(|other| Obstacle::Newer(other.on)))
    }

    /// Its daemon has no link to this box, but has one to a third.
    pub fn is_heard_elsewhere(&self) -> bool {
        let mut reports = self.world.alive.iter().filter_map(|on| self.world.current(on));
        !self.is_heard() && reports.any(|report| report.hears.contains(self.on))
    }

    /// A majority decides whether this copy may be written without the others.
    pub fn needs_majority(&self) -> bool {
        let file = self.report().and_then(|report| report.conf.known()?.get(&self.a.resource));
        if self.is_9() { file.is_some_and(|file| file.majority) } else { self.a.is_fenced() }
    }

    /// Its box runs DRBD 9.
    pub fn is_9(&self) -> bool {
        self.world.drbd(self.on).is_some_and(DrbdVersion::is_9)
    }

    /// It served last, and has rebooted. Its new report replaces the evidence, so DRBD has to compare the copies first.
    fn is_back_from_serving(&self) -> bool {
        let run =
            self.world.intent.volume_of(self.a).and_then(|volume| volume.wanted_service()?.run.as_ref());
        let has_lost_copy = self.has_no_lv() || self.misses_disk();
        self.is_heard()
            && !has_lost_copy
            && run.is_some_and(|run| &run.on == self.on && run.started && self.unit_in(run).is_none())
    }

    /// DRBD 9: this copy served later than that one, and is still good. Both can keep their quorum through the
    /// tie-breaker, so nothing tells that the other has missed its last writes.
    fn served_after(&self, other: &Self) -> bool {
        let last_run = |leg: &Self| Some(self.world.reports.get(leg.on)?.unit(&self.a.resource)?.run);
        let is_seen = || !self.is_heard() && Self::all(&self.world, self.a).any(|leg| leg.sees_good(self));
        last_run(self) > last_run(other) && (self.has_quorum() || is_seen())
    }

    /// Why another copy may have been written without this one.
    fn doubt(&self, other: &Self) -> Option<Obstacle<'a>> {
        let is_stale =
            |peer: &Peer| matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent));
        if self.peer(other).is_some_and(is_stale) {
            None
        } else if other.may_be_ahead() || other.is_up_to_date() && other.peer(self).is_some_and(is_stale) {
            Some(Obstacle::Newer(other.on))
        } else if self.peer(other).is_some_and(Peer::is_connected) {
            other
                .peer(self)
                .is_some_and(|back| !back.is_connected())
                .then_some(Obstacle::Unconfirmed(other.on))
        } else if other.is_back_from_serving() || other.served_after(self) {
            Some(Obstacle::Newer(other.on))
        } else if !self.needs_majority() {
            Some(Obstacle::Unguarded(other.on))
        } else if !self.is_9() {
            // The promotion itself asks a majority of daemons.
            (!may_win(&self.world, self.a, self.on)).then_some(Obstacle::NoQuorum)
        } else {
            (!self.is_loss_confirmed(other)).then_some(Obstacle::Unconfirmed(other.on))
        }
    }

    /// DRBD 9: the daemons of a majority know no more of that box than is known here. A report that drops a box from
    /// [`Report::hears`] also has its [`Report::ahead`].
    fn is_loss_confirmed(&self, lost: &Self) -> bool {
        let confirms = |report: &Report| lost.is_heard() || !report.hears.contains(lost.on);
        // A kernel that is still connected to that box involves it in the promotion.
        let is_witness =
            |leg: &Self| leg.report().is_some_and(confirms) || leg.peer(lost).is_some_and(Peer::is_connected);
        let witnesses = || Self::all(&self.world, self.a).filter(is_witness);
        is_quorate(
            self.a,
            witnesses().filter(Self::has_copy).count(),
            witnesses().filter(|it| it.leg.only_votes()).count(),
        )
    }
}

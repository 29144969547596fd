//! Whether a resource can do without its leg on one box.

use holdfast_model::{
    drbd::{DiskState, Peer},
    intent::is_majority_of_use,
};

use super::{
    links::{has_no_strangers, is_linked},
    replica::Replica,
};

/// What keeps a leg where it is, in the order in which it is said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Blocker {
    /// The device is open there.
    InUse,
    /// The box is not heard, and its kernel goes on.
    RunsOn,
    /// There is no copy yet: which one will be the first is not known.
    Unborn,
    /// What it has cannot be told, or it is the last, or may be newer than all others.
    Last,
    /// Most boxes may have voted for its copy (8.4): the others', whatever they say, may be older.
    Voted,
    /// The others are not all there: without this one they might lose their quorum.
    Broken,
}

impl Replica<'_> {
    /// Why the resource cannot do without this leg now.
    pub fn blocker(&self) -> Option<Blocker> {
        if self.is_in_use() {
            return Some(Blocker::InUse);
        }
        let (world, heard, has_copy) = (&self.world, self.is_heard(), self.has_copy());
        if !heard && self.runs_without_daemon() {
            return Some(Blocker::RunsOn);
        }
        if !self.a.born {
            return Some(Blocker::Unborn);
        }
        if has_copy && !self.is_redundant() {
            return Some(Blocker::Last);
        }
        if !heard && has_copy && self.may_have_votes() {
            return Some(Blocker::Voted);
        }
        // One that is away takes nobody's quorum along; that of those that are there is asked above.
        let mut rest = self.a.clone();
        rest.legs.remove(self.on);
        let drbd = world.drbd(self.on).or_else(|| rest.legs.keys().find_map(|name| world.drbd(name)))?;
        // A kernel whose daemon is stopped cannot be told, and could make a majority of the old legs with
        // this one when that is back.
        let untold = Replica::all(world, &rest).any(|other| !other.is_heard() && other.runs_without_daemon());
        // The cluster's own state needs a majority of good copies among all in its files: two that leave would count.
        let is_second =
            || self.a.is_meta() && has_copy && drbd.is_9() && !has_no_strangers(world, self.a, drbd);
        (untold || heard && (!is_linked(world, &rest, drbd) || is_second())).then_some(Blocker::Broken)
    }

    /// The others go on without this leg now. 8.4: boxes that are not told yet could still let its copy go
    /// on, unless they have voted for the other.
    pub fn is_done_without(&self) -> bool {
        let may_ask = self.a.is_fenced() && self.has_copy() && (self.a.is_meta() || !self.is_heard());
        self.is_dispensable() && (!may_ask || self.is_outvoted())
    }

    /// What is on a box that is evicted cannot be newer than the others' copies: without it there was a
    /// majority, or there were votes. And all others are told now: a kernel that is not could make a majority
    /// of the old legs with this one when it is back. While a copy joins, a box that is not heard may have a
    /// majority of its own.
    pub fn is_dispensable(&self) -> bool {
        let mut rest = self.a.clone();
        rest.legs.remove(self.on);
        let Some(drbd) = rest.legs.keys().find_map(|other| self.world.current(other)?.drbd_version) else {
            return false;
        };
        let is_known =
            self.is_heard() || !rest.legs.values().any(|leg| leg.joins) && !self.may_count_evicted();
        let elected = if drbd.is_9() {
            rest.legs.len() > 1 && is_known
        } else {
            self.a.is_fenced() || self.was_never_filled()
        };
        let sure = !self.has_copy() || elected;
        sure && is_linked(&self.world, &rest, drbd) && self.blocker().is_none()
    }

    /// 8.4: its box was lost before the first sync ended, and so before votes could begin. The other copy's kernel
    /// says that, or the box's own last report does. Its kernel may have finished the sync since that report, so
    /// the box must not have been able to write.
    fn was_never_filled(&self) -> bool {
        let Self { world, a, on, .. } = self;
        let link = Self::copies(world, a).filter(|other| other.on != *on).find_map(|other| other.peer(self));
        let was_empty = world.reports.get(*on).is_some_and(|last| match last.resource(&a.resource) {
            Some(resource) => {
                resource.disk_of(a.minor) == Some(DiskState::Inconsistent) && !resource.is_used()
            }
            None => last.conf.known().is_some_and(|files| !files.contains_key(&a.resource)),
        });
        let has_role = world.intent.volume_of(a).is_some_and(|volume| volume.primary.as_ref() == Some(*on));
        let awaits_votes = !a.is_meta() && !a.asks() && is_majority_of_use(&world.intent.members);
        awaits_votes
            && !self.is_heard()
            && link.is_some_and(|link| !link.is_connected())
            && (was_empty && !has_role || link.and_then(Peer::disk) == Some(DiskState::Inconsistent))
    }

    /// DRBD 9: another copy was evicted and is not removed yet, and this box has not said that its kernel knows.
    /// The two may have met and been written.
    fn may_count_evicted(&self) -> bool {
        let last = self.world.reports.get(self.on).and_then(|report| report.resource(&self.a.resource));
        let orders = self.world.intent.removals_of(&self.a.id).map(|(_, order)| order);
        let mut evicted = orders.filter(|order| !order.is_linked() && order.leg.pool.is_some());
        evicted.any(|order| {
            order
                .node_id_of_copy()
                .is_some_and(|id| last.is_none_or(|resource| resource.peers.contains_key(&id)))
        })
    }
}

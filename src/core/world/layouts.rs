//! The facts that a [`Layout`] is made of.

use holdfast_model::{
    drbd::{DrbdVersion, Peer},
    intent::{Assignment, Intent},
    layout::{Layout, Site, Usage},
    values::{
        names::{BoxName, LabelName, PoolName},
        size::Size,
    },
};

use super::{World, replica::Replica};

/// These boxes with copies and those with votes, for a rating by failure domains alone.
pub fn by_domains<'a, 'n>(
    intent: &'a Intent,
    labels: &[&'a LabelName],
    copies: impl IntoIterator<Item = &'n BoxName>,
    voters: impl IntoIterator<Item = &'n BoxName>,
) -> Layout<'a> {
    Layout {
        copies: copies.into_iter().filter_map(|on| Some((site(intent, on)?, Usage::default()))).collect(),
        voters: voters.into_iter().filter_map(|on| site(intent, on)).collect(),
        labels: labels.to_vec(),
        ..Layout::default()
    }
}

/// None: the box is no member.
pub fn site<'a>(intent: &'a Intent, on: &BoxName) -> Option<Site<'a>> {
    intent.members.get(on).map(|member| Site { name: member.name.as_str(), labels: &member.labels })
}

impl<'a> World<'a> {
    /// How full a box's part of a pool is, with the copies that it has yet to create. None: its [room](Self::room) is unknown.
    pub fn usage(&self, on: &BoxName, pool: &PoolName) -> Option<Usage> {
        let (room, vg) = (self.room(on, pool)?, self.current(on)?.vgs.known()?.get(pool)?);
        let Some(limit) = self.thin_limit(pool, vg) else {
            return Some(Usage { size: vg.size, used: vg.size.minus(room), unwritten: Size(0) });
        };

        let used = vg.thin.unwrap_or_default().used;
        Some(Usage { size: vg.thin_room(), used, unwritten: limit.minus(room).minus(used) })
    }

    /// The most space that a further copy of `size` takes in this pool once it is synced.
    pub fn space_for(&self, a: &Assignment, pool: &PoolName, size: Size) -> Size {
        match self.intent.is_thin(pool) {
            true if a.born => self.data_of(a),
            true => Size(0),
            false => size,
        }
    }

    /// The resource as it is assigned, with the votes of the boxes that are reachable. A tie-breaker must be connected:
    /// DRBD 9 lets it keep a quorum, but never regain one (`calc_quorum` in drbd_state.c).
    pub fn layout(&self, a: &Assignment, drbd: DrbdVersion, labels: &[&'a LabelName]) -> Layout<'a> {
        let may_vote = |on: &&BoxName| match a.legs.get(*on) {
            Some(leg) => leg.only_votes(),
            None => !drbd.is_9(),
        };
        let breaks_ties = |voter: Replica<'_>| {
            let mut copies = Replica::copies(self, a).filter(Replica::is_up_to_date);
            !voter.leg.had_copy && copies.all(|copy| copy.peer(&voter).is_some_and(Peer::is_connected))
        };
        let votes =
            |on: &&BoxName| self.alive.contains(*on) && Replica::of(self, a, on).is_none_or(breaks_ties);
        let (voters, absent): (Vec<_>, Vec<_>) = self.intent.members.keys().filter(may_vote).partition(votes);

        Layout {
            absent: absent.len(),
            by_all_boxes: !drbd.is_9(),
            ..by_domains(self.intent, labels, a.replicas(), voters)
        }
    }

    /// The box on which the volume is open.
    pub fn user(&self, a: &'a Assignment) -> Option<&'a BoxName> {
        Replica::all(self, a).find(|leg| leg.resource().is_some_and(|it| it.is_used())).map(|leg| leg.on)
    }
}

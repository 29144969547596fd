//! How each DRBD event changes a box's [`MissedWrites`]. A record exists from the loss of the disk until the copy is in sync again.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DiskState, Peer, Resource, Role},
    intent::{Assignment, Leg},
    report::missed_writes::MissedWrites,
    rule::{self, Named},
};

use crate::stale::lost_copies::is_gone;

/// The kernel has `new` in place of `old`.
struct Event<'a> {
    /// The record before the event.
    known: Option<&'a MissedWrites>,
    a: &'a Assignment,
    own: &'a Leg,
    /// None: its history is unknown.
    old: Option<&'a Resource>,
    new: &'a Resource,
}

type Rule = fn(&mut MissedWrites, &Event<'_>);

/// Each edits the next record. That begins as the previous one, but lists the connected UpToDate peers.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (distrust_unlisted, "an unlisted copy is not believed to be current"),
    (distrust_unsynced, "without quorum only copies that were in sync are listed"),
    (keep_listed,       "a listed copy stays listed unless it may miss a write"),
    (note_doubt,        "a loss beside a diskless Primary is in doubt"),
    (note_use,          "a use during the loss is recorded"),
    (note_vote,         "the copies that have this vote are recorded"),
];

/// The record after this event. None: the copy lacks nothing that DRBD does not know of.
pub(super) fn next(
    known: Option<&MissedWrites>,
    a: &Assignment,
    own: &Leg,
    old: Option<&Resource>,
    new: &Resource,
) -> Option<MissedWrites> {
    // A box that has released its lost copy keeps its record: it votes until the others know, and may get that copy back.
    if new.device_of(a.minor).is_none_or(|device| device.client && known.is_none()) {
        return known.cloned();
    }
    let event = Event { known, a, own, old, new };
    if known.is_none() && !event.is_lost() || event.has_caught_up() {
        return None;
    }

    let mut record = MissedWrites {
        copies: event.up_to_date_peers(),
        whole: event.was_complete(),
        primary: event.primary().or(known.and_then(|it| it.primary)),
        voted_for: BTreeSet::new(),
        ..known.cloned().unwrap_or_default()
    };
    rule::all(RULES).for_each(|rule| rule(&mut record, &event));
    (!record.copies.is_empty()).then_some(record)
}

impl Event<'_> {
    fn is_lost(&self) -> bool {
        self.new.disk().is_some_and(is_gone)
    }

    /// There is a Primary, and this kernel has quorum.
    fn is_serving(&self) -> bool {
        self.new.has_primary() && !self.new.lacks_quorum()
    }

    /// The copy is UpToDate, and either is in sync with a peer, or serves a Primary and has missed no use.
    fn has_caught_up(&self) -> bool {
        let has_missed_nothing = self.is_serving() && self.known.is_some_and(|it| !it.used);
        self.new.disk() == Some(DiskState::UpToDate)
            && (has_missed_nothing || self.new.peers.values().any(Peer::has_same))
    }

    fn up_to_date_peers(&self) -> BTreeSet<u8> {
        self.new.peers.iter().filter(|(_, peer)| peer.has_good_copy()).map(|(id, _)| *id).collect()
    }

    /// The copy was not Inconsistent when it was last attached.
    fn was_complete(&self) -> bool {
        let mut disks =
            [Some(self.new), self.old].into_iter().flatten().filter_map(|it| it.disk_of(self.a.minor));
        disks
            .find(|disk| is_readable(*disk))
            .map_or(self.known.is_some_and(|it| it.whole), DiskState::has_data)
    }

    /// The node id of a Primary.
    fn primary(&self) -> Option<u8> {
        let peers = self.new.peers.iter().map(|(id, peer)| (*id, peer.role));
        peers
            .chain([(self.own.node_id, self.new.role)])
            .find(|(_, role)| *role == Role::Primary)
            .map(|(id, _)| id)
    }

    /// There is a Primary, or a disconnected diskless leg could be one. If the record is in doubt, that counts only with quorum.
    fn may_be_written(&self) -> bool {
        let is_hidden = |leg: &Leg| {
            leg.pool.is_none() && !self.new.peers.get(&leg.node_id).is_some_and(Peer::is_connected)
        };
        let is_in_doubt = self.known.is_some_and(|it| it.apart || it.unwitnessed);
        (self.new.has_primary() || self.a.legs.values().any(is_hidden))
            && !(is_in_doubt && self.new.lacks_quorum())
    }
}

fn is_readable(disk: DiskState) -> bool {
    disk.has_data() || disk == DiskState::Inconsistent
}

/// If none of the connected UpToDate peers is listed, they are not added, unless there is a Primary and this kernel has
/// quorum. Other rules keep a stale copy from getting that far.
///
/// Prevents: the listed C goes down. The stale A returns and calls itself UpToDate, and replaces C in the record.
fn distrust_unlisted(record: &mut MissedWrites, event: &Event<'_>) {
    if event.known.is_some_and(|known| record.copies.is_disjoint(&known.copies)) && !event.is_serving() {
        record.copies.clear();
    }
}

/// A new record that begins without quorum lists only the peers that had all of this copy's data just before the loss.
///
/// Prevents: the stale A connects just as the newer B loses its disk. DRBD has not compared them, and A is listed as current.
fn distrust_unsynced(record: &mut MissedWrites, event: &Event<'_>) {
    let Some(old) = event.old.filter(|_| event.known.is_none() && event.new.lacks_quorum()) else { return };
    let had_all = if old.disk() == Some(DiskState::UpToDate) { Peer::has_same } else { Peer::has_good_copy };
    record.copies.retain(|id| !old.disk().is_some_and(is_gone) && old.peers.get(id).is_some_and(had_all));
}

/// A listed copy that is disconnected stays listed if no other would be left, or if the daemon sees that nothing can be written.
///
/// Prevents: the last listed copy goes down, the record ends, and the returning disk is taken for current. Or the box waits for
/// one copy although an equal one is back.
fn keep_listed(record: &mut MissedWrites, event: &Event<'_>) {
    if record.copies.is_empty() || event.old.is_some() && !event.may_be_written() {
        record.copies.extend(event.known.iter().flat_map(|known| &known.copies));
    }
}

/// A new record is unwitnessed if the daemon did not see the loss, or if a connected Primary has no UpToDate copy of its own.
///
/// Prevents: a diskless Primary drops the dead A, and writes only to B before B notices. B loses its disk, and lists A as current.
fn note_doubt(record: &mut MissedWrites, event: &Event<'_>) {
    let writes_remotely =
        |peer: &Peer| peer.is_connected() && peer.role == Role::Primary && !peer.has_good_copy();
    if event.known.is_none() {
        record.unwitnessed = event.old.is_none() || event.new.peers.values().any(writes_remotely);
    }
}

/// The record notes that the volume may have been written while the disk was missing.
///
/// Prevents: of two copies, B loses its disk, and A is written and fails. B's disk returns and serves stale data, since no third
/// copy makes it wait.
fn note_use(record: &mut MissedWrites, event: &Event<'_>) {
    record.used |= event.is_lost() && event.may_be_written();
}

/// While the diskless kernel has quorum and some listed copies are disconnected, the connected ones are recorded for
/// [`on_boot`](super::Records::on_boot).
///
/// Prevents: A is down, and C writes with B's vote just before B loses power. B's record still calls A current.
fn note_vote(record: &mut MissedWrites, event: &Event<'_>) {
    let connected = &record.copies & &event.up_to_date_peers();
    if event.is_lost() && !event.new.lacks_quorum() && connected != record.copies {
        record.voted_for = connected;
    }
}

/// One of three or more copies loses its disk while no peer is UpToDate, and was not written alone. Some other copy has all its
/// data, but it is not known which, so all are listed as unwitnessed.
///
/// Prevents: the isolated B loses its disk, while C is written and A is down. B votes for whichever returns first.
pub(super) fn lost_in_isolation(
    a: &Assignment,
    own: &Leg,
    old: &Resource,
    new: &Resource,
) -> Option<MissedWrites> {
    let had = old.disk_of(a.minor).filter(|disk| is_readable(*disk))?;
    let is_lost = new.device_of(a.minor).is_some_and(|device| !device.client && is_gone(device.disk));
    let others = a.legs.values().filter(|leg| leg.pool.is_some() && leg.node_id != own.node_id);
    let copies: BTreeSet<u8> = others.map(|leg| leg.node_id).collect();

    let is_due = a.born && is_lost && copies.len() > 1;
    (is_due && rule::is_on("a loss in isolation lists all other copies")).then(|| MissedWrites {
        copies,
        whole: had.has_data(),
        unwitnessed: true,
        apart: true,
        ..MissedWrites::default()
    })
}

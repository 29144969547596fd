//! When boxes begin to vote about a resource (8.4), and what becomes of that while its copies have not met.
//! What comes of it in whole clusters: tests/plan/quorum/votes-*.txt.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_core::leader::assign::{Tip, assign};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, PeerDevice, Resource, Role, numbers::META_NAME},
    report::{Known, Report},
    values::names::{BoxName, VolumeId},
};

use crate::support::builders::{self, EIGHT, on};

/// What the leader, box1, knows: three boxes, the meta resource on the first two of them.
struct Leader {
    tip: Tip,
    reports: BTreeMap<BoxName, Arc<Report>>,
}

impl Leader {
    fn new(asks_count: u32) -> Self {
        let mut meta = builders::meta(&[on("box1"), on("box2")], &[]);
        meta.asks_count = asks_count;
        let mut leader = Self { tip: Tip::new(builders::cluster(3, meta)), reports: BTreeMap::new() };
        for name in ["box1", "box2", "box3"] {
            leader.reports.insert(on(name), Arc::default());
            leader.change(name, |report| report.drbd_version = Some(EIGHT));
            leader.sees(name, ConnectionState::Connected);
        }
        leader
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut Report)) {
        change(Arc::make_mut(self.reports.get_mut(&on(name)).unwrap()));
    }

    fn sees(&mut self, name: &str, connection: ConnectionState) {
        let resource = if name == "box3" { BTreeMap::new() } else { copy(connection) };
        self.change(name, |report| report.drbd = Known::Known(resource).shared());
    }

    /// Its kernel was brought to the file, as it says who knows of that commit.
    fn fences(&mut self, name: &str, count: u32) {
        self.change(name, |report| report.fences = [(VolumeId::meta(), count)].into());
    }

    /// One commit. Then whether the files ask, for the how-manieth time, and whether boxes vote.
    fn commit(&mut self) -> (bool, u32, bool) {
        self.commit_with(&["box1", "box2", "box3"])
    }

    fn commit_with(&mut self, alive: &[&str]) -> (bool, u32, bool) {
        let alive: BTreeSet<BoxName> = alive.iter().map(|name| on(name)).collect();
        let (txn, _) = assign(&mut self.tip, &self.reports, &alive, &on("box1"));
        let mut there = self.tip.intent.clone();
        there.apply(&txn);
        let meta = there.meta().unwrap();
        (meta.asks(), meta.asks_count, meta.is_fenced())
    }
}

fn copy(connection: ConnectionState) -> BTreeMap<String, Resource> {
    let disk = DiskState::UpToDate;
    let peer_device = PeerDevice { disk, ..PeerDevice::default() };
    let devices = BTreeMap::from([(0, peer_device)]);
    let peer = Peer { name: None, connection, role: Role::Secondary, devices };
    let meta = builders::meta(&[on("box1"), on("box2")], &[]);
    let resource = Resource { peers: [(0, peer)].into(), ..builders::up(&meta, disk) };
    BTreeMap::from([(META_NAME.to_owned(), resource)])
}

#[test]
fn files_ask_in_one_commit_and_boxes_vote_in_a_later_one() {
    let mut leader = Leader::new(0);
    assert_eq!(leader.commit(), (true, 1, false));
    assert_eq!(leader.commit(), (true, 1, false), "no kernel was brought to the file yet");
    leader.fences("box1", 1);
    assert_eq!(leader.commit(), (true, 1, false), "one of two was");
    leader.fences("box2", 1);
    assert_eq!(leader.commit(), (true, 1, true));
}

#[test]
fn what_was_said_of_an_earlier_time_does_not_count() {
    let mut leader = Leader::new(1);
    ["box1", "box2"].into_iter().for_each(|name| leader.fences(name, 1));
    assert_eq!(leader.commit(), (true, 2, false), "never both in one commit");
    leader.fences("box1", 2);
    assert_eq!(leader.commit(), (true, 2, false), "box2's report is older than the commit");
    leader.fences("box2", 2);
    assert_eq!(leader.commit(), (true, 2, true));
}

#[test]
fn files_ask_no_longer_where_the_copies_part_before_boxes_vote() {
    for case in ["its daemon is away", "its wire is cut"] {
        let mut leader = Leader::new(0);
        assert_eq!(leader.commit(), (true, 1, false));
        leader.fences("box1", 1);
        let alive: &[&str] =
            if case == "its wire is cut" { &["box1", "box2", "box3"] } else { &["box1", "box3"] };
        assert_eq!(leader.commit_with(alive), (true, 1, false), "{case}: the copies are connected");
        leader.sees("box1", ConnectionState::Connecting);
        assert_eq!(leader.commit_with(alive), (false, 1, false), "{case}: what is frozen goes on");
        // What was said before the two parted does not count when they have met again.
        leader.sees("box1", ConnectionState::Connected);
        leader.fences("box2", 1);
        assert_eq!(leader.commit(), (true, 2, false), "{case}");
        ["box1", "box2"].into_iter().for_each(|name| leader.fences(name, 2));
        assert_eq!(leader.commit(), (true, 2, true), "{case}");
        leader.sees("box1", ConnectionState::Connecting);
        assert_eq!(leader.commit(), (true, 2, true), "{case}: boxes vote, whatever happens now");
    }
}

//! Who is taken out of the cluster, and when: one box at a time, most of the others know of the last one, and
//! nothing that boxes vote about (DRBD 8.4) is left behind without anybody to vote.
#![allow(clippy::wildcard_enum_match_arm)] // one output at a time is looked for

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_core::{
    leader::{
        admit::admit,
        assign::{Tip, assign},
        replicas::take_leg,
    },
    node::{Input, Node, Output},
    plan::{here::Here, plan},
    status::health,
    world::{World, view::View},
};
use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, Peer, PeerDevice, ReplicationState, Resource, Role,
        numbers::META_NAME,
        res_file::ConfFile,
        vote::{Vote, VoteMessage},
    },
    intent::{Change, Fencing, Intent, Record, Removed, Stamp, Txn},
    message::Message,
    refusal::{Errno, Refusal},
    report::{Known, Lv, Report, Vg},
    step::Step,
    values::names::{BoxName, PoolName, VolumeId},
    wish::{Request, Wish},
};

use crate::support::{
    builders::{self, EIGHT, nth as on},
    sample_cluster,
};

/// What a leader, box1, decides from.
struct Seen {
    intent: Intent,
    reports: BTreeMap<BoxName, Arc<Report>>,
    alive: BTreeSet<BoxName>,
}

impl Seen {
    /// `n` boxes that are all there and know each other. The cluster's store has a copy on each of `copies`,
    /// which are connected; boxes vote about it.
    fn new(n: usize, copies: &[usize]) -> Self {
        let replicas: Vec<_> = copies.iter().map(|at| on(*at)).collect();
        let mut meta = builders::meta(&replicas, &[]);
        meta.fencing = if copies.len() == 2 { Fencing::Voted } else { Fencing::Off };
        let mut seen = Self {
            intent: builders::cluster(n, meta),
            reports: BTreeMap::new(),
            alive: (1..=n).map(on).collect(),
        };
        for at in 1..=n {
            let up = copies.contains(&at).then(|| (META_NAME.to_owned(), linked(&seen.intent)));
            let drbd = Known::Known(up.into_iter().collect());
            let fences = copies.contains(&at).then(|| (VolumeId::meta(), 0)).into_iter().collect();
            let report = Report { drbd_version: Some(EIGHT), drbd, fences, ..Report::default() };
            seen.reports.insert(on(at), Arc::new(report));
        }
        seen.learn(1..=n);
        seen
    }

    /// These boxes have kept who belongs to the cluster now.
    fn learn(&mut self, boxes: impl IntoIterator<Item = usize>) {
        for at in boxes {
            self.report(at).known_keys = self.intent.keys_crc();
        }
    }

    fn report(&mut self, at: usize) -> &mut Report {
        Arc::make_mut(self.reports.get_mut(&on(at)).unwrap())
    }

    fn away(&mut self, boxes: impl IntoIterator<Item = usize>) {
        for at in boxes {
            self.alive.remove(&on(at));
        }
    }

    fn world(&self) -> World<'_> {
        World { intent: &self.intent, reports: &self.reports, alive: &self.alive }
    }

    /// `rmdir nodes/BOX`
    fn remove(&mut self, at: usize) -> Result<(), Refusal> {
        let request = Request { at_s: 0, seed: "a".repeat(64), wish: Wish::RemoveBox(on(at)) };
        let txn = admit(&self.world(), &on(1), &request)?;
        self.intent.apply(&txn);
        Ok(())
    }

    /// What the leader decides by itself.
    fn decide(&mut self) -> Txn {
        let mut tip = Tip::new(self.intent.clone());
        let (txn, _) = assign(&mut tip, &self.reports, &self.alive, &on(1));
        self.intent = tip.intent;
        txn
    }

    fn has(&self, at: usize) -> bool {
        self.intent.members.contains_key(&on(at))
    }
}

/// A copy that is UpToDate and connected to one that is.
fn linked(intent: &Intent) -> Resource {
    let disk = DiskState::UpToDate;
    let there = PeerDevice { disk, replication: ReplicationState::Established, ..PeerDevice::default() };
    let peer = Peer {
        name: None,
        connection: ConnectionState::Connected,
        role: Role::Secondary,
        devices: BTreeMap::from([(0, there)]),
    };
    Resource { peers: BTreeMap::from([(0, peer)]), ..builders::up(intent.meta().unwrap(), disk) }
}

#[test]
fn the_next_box_is_removed_when_most_know_of_the_last_one() {
    let mut seen = Seen::new(5, &[1, 2]);
    seen.away([4, 5]);
    seen.remove(5).unwrap();
    for known in [&[][..], &[1], &[1, 3]] {
        seen.learn(known.iter().copied());
        let refusal = seen.remove(4).unwrap_err();
        assert_eq!(refusal.errno, Errno::Busy, "{known:?}");
        assert!(refusal.text.contains("box2"), "who is waited for is not said: {}", refusal.text);
        assert!(seen.has(4));
    }
    seen.learn([2]);
    seen.remove(4).unwrap();
    assert!(!seen.has(4));
}

#[test]
fn what_half_of_the_boxes_said_before_they_died_counts() {
    let mut seen = Seen::new(4, &[1, 2]);
    seen.away([3, 4]);
    seen.remove(3).unwrap();
    assert!(!seen.has(3));
    seen.learn([1, 2]);
    seen.remove(4).unwrap();
    assert!(!seen.has(4));
}

#[test]
fn a_dead_box_goes_while_another_that_waits_for_its_copy_is_leaving() {
    let mut seen = Seen::new(3, &[1, 2]);
    seen.remove(3).unwrap();
    part(&mut seen);
    seen.away([2]);
    seen.decide();
    assert!(seen.has(3), "with box2 it is waited for");
    seen.remove(2).unwrap();
    assert!(!seen.has(2));
}

#[test]
fn one_that_went_away_while_it_was_removed_goes_only_where_most_know_and_are_there() {
    let leaving = || {
        let mut seen = Seen::new(5, &[1, 2]);
        seen.remove(4).unwrap();
        assert!(seen.intent.members[&on(4)].leaving);
        seen.away([4]);
        seen
    };
    leaving().remove(4).unwrap();
    let mut seen = leaving();
    [2, 3, 4].into_iter().for_each(|at| seen.report(at).known_keys = 7);
    assert_eq!(seen.remove(4).unwrap_err().errno, Errno::Busy);
    let mut seen = leaving();
    seen.away([2, 3]);
    assert!(seen.remove(4).is_err(), "most of those that stay are away");
}

#[test]
fn one_that_has_nothing_left_is_a_member_until_most_know_of_the_last_change() {
    let mut seen = Seen::new(4, &[1, 2]);
    seen.remove(4).unwrap();
    [2, 3].into_iter().for_each(|at| seen.report(at).known_keys = 7);
    seen.decide();
    assert!(seen.has(4));
    seen.learn([3]);
    seen.decide();
    assert!(!seen.has(4));
}

#[test]
fn of_two_boxes_the_one_that_is_left_removes_the_other() {
    let mut seen = Seen::new(2, &[1]);
    seen.away([2]);
    seen.report(2).known_keys = 7;
    seen.remove(2).unwrap();
    assert!(!seen.has(2));
}

#[test]
fn votes_end_with_the_third_box_when_both_sides_know_that_it_is_gone() {
    let mut seen = Seen::new(3, &[1, 2]);
    seen.away([3]);
    seen.remove(3).unwrap();
    seen.learn([1]);
    seen.decide();
    assert!(seen.intent.meta().unwrap().is_fenced(), "box2 may count box3, and be granted it");
    seen.learn([2]);
    seen.decide();
    assert!(!seen.intent.meta().unwrap().is_fenced());
}

/// A node that has heard what the others say of themselves.
fn node(seen: &Seen, me: usize, votes: BTreeMap<VolumeId, Vote>) -> Node {
    let mine = Report { since_s: 1, ..Report::clone(&seen.reports[&on(me)]) };
    let mut node = Node::new(on(me), seen.intent.clone(), false, mine, 0);
    node.remember_votes(votes);
    for name in seen.alive.iter().filter(|name| **name != on(me)) {
        node.take(0, 1, Input::LinkUp(name.clone()));
        let report = Arc::clone(&seen.reports[name]);
        node.take(0, 1, Input::Message(name.clone(), Message::Report(report)));
    }
    node
}

#[test]
fn a_side_that_counts_a_removed_box_is_granted_nothing_and_is_told() {
    let mut seen = Seen::new(4, &[1, 2]);
    let members: BTreeSet<BoxName> = seen.intent.members.keys().cloned().collect();
    let known = Vote { known: true, ..Vote::default() };
    let votes = BTreeMap::from([(VolumeId::meta(), known)]);
    let old = seen.intent.stamp;
    let ask = |stamp| VoteMessage::Ask {
        id: VolumeId::meta(),
        round: 1,
        members: members.clone(),
        stamp,
        primary: true,
    };
    let answers = |seen: &Seen| {
        let out = node(seen, 3, votes.clone()).take(10, 1, Input::Message(on(2), Message::Vote(ask(old))));
        let denied = |o: &Output| matches!(o, Output::Send(_, Message::Vote(VoteMessage::Denied { .. })));
        let told = |o: &Output| matches!(o, Output::Send(_, Message::Named(_)));
        let kept = |o: &Output| matches!(o, Output::KeepVote { vote: Some(v), .. } if v.grant.is_some());
        (out.iter().any(denied), out.iter().any(told), out.iter().any(kept))
    };
    assert_eq!(answers(&seen), (false, false, true), "it counts whom box3 counts");
    let gone = Record::Member(seen.intent.members[&on(4)].clone()).key();
    let stamp = Record::Stamp(Stamp { revision: old.revision + 1, ..old });
    seen.intent.apply(&[Change::Delete(gone), Change::Put(stamp)]);
    assert_eq!(answers(&seen), (true, true, false));
}

#[test]
fn what_was_granted_to_the_only_copy_left_is_kept_until_most_know_that_it_is() {
    let mut seen = Seen::new(3, &[1, 2]);
    let mut meta = seen.intent.meta().unwrap().clone();
    meta.legs.remove(&on(2));
    seen.intent.apply(&[Change::Put(Record::Assignment(meta))]);
    seen.away([2]);
    [1, 3].into_iter().for_each(|at| seen.report(at).known_keys = 7);
    let known = seen.intent.keys_crc();
    let votes = BTreeMap::from([(VolumeId::meta(), Vote { asked: 1, known: true, ..Vote::default() })]);
    let mut node = node(&seen, 1, votes);
    let gives_back = |out: Vec<Output>| {
        out.iter().any(|o| matches!(o, Output::Send(_, Message::Vote(VoteMessage::Release { .. }))))
    };
    node.take(1, 1, Input::Kept { own: vec!["1".repeat(64)], known });
    assert!((1..40).all(|tenth| !gives_back(node.take(tenth * 100, 1, Input::Tick))));
    seen.learn([3]);
    let report = Arc::clone(&seen.reports[&on(3)]);
    node.take(4_100, 1, Input::Message(on(3), Message::Report(report)));
    assert!((42..60).any(|tenth| gives_back(node.take(tenth * 100, 1, Input::Tick))));
}

/// As far as box1 knows, the two copies of the cluster's store have lost each other.
fn part(seen: &mut Seen) {
    for at in [1, 2] {
        let mut alone = linked(&seen.intent);
        alone.peers.get_mut(&0).unwrap().connection = ConnectionState::Connecting;
        seen.report(at).drbd = Known::Known(BTreeMap::from([(META_NAME.to_owned(), alone)])).shared();
    }
}

#[test]
fn the_third_box_stays_while_two_copies_that_are_voted_about_have_not_met() {
    let mut seen = Seen::new(3, &[1, 2]);
    part(&mut seen);
    seen.away([3]);
    let refusal = seen.remove(3).unwrap_err();
    assert_eq!(refusal.errno, Errno::Busy);
    assert!(refusal.text.contains("the cluster store"), "{}", refusal.text);
    let mut more = Seen::new(4, &[1, 2]);
    part(&mut more);
    more.away([4]);
    more.remove(4).unwrap();
}

#[test]
fn a_third_box_that_has_nothing_left_stays_for_that_too() {
    let mut seen = Seen::new(3, &[1, 2]);
    seen.remove(3).unwrap();
    part(&mut seen);
    seen.decide();
    assert!(seen.has(3));
    for at in [1, 2] {
        seen.report(at).drbd =
            Known::Known(BTreeMap::from([(META_NAME.to_owned(), linked(&seen.intent))])).shared();
    }
    seen.decide();
    assert!(!seen.has(3));
}

/// How many steps box2 takes to remove its copy, which is to go, and what `health` says.
fn removals(disk: DiskState, other: Option<DiskState>) -> (usize, Vec<String>) {
    let mut seen = Seen::new(3, &[1, 2]);
    let mut meta = seen.intent.meta().unwrap().clone();
    let (pool, id, minor) = (PoolName::new("main").unwrap(), meta.id.clone(), meta.minor);
    let removal = take_leg(&mut meta, &on(2)).unwrap();
    seen.intent.apply(&[
        Change::Put(Record::Assignment(meta.clone())),
        Change::Put(Record::Removal(removal.clone())),
    ]);
    let copy = |disk| {
        let mut up = linked(&seen.intent);
        up.devices.insert(0, Device { minor, disk, ..Device::default() });
        up.peers.get_mut(&0).unwrap().connection = ConnectionState::Connecting;
        Known::Known(BTreeMap::from([(META_NAME.to_owned(), up)]))
    };
    let (mine, theirs) = (copy(disk), other.map(copy));
    let lv = Lv {
        name: "holdfast-meta".to_owned(),
        id,
        device_nr: 0,
        life: 1,
        size: meta.size,
        fresh: false,
        zeroed: false,
        tail: Default::default(),
        unwritten: Default::default(),
        headroom: Default::default(),
        active: true,
    };
    let vgs = BTreeMap::from([(pool, Vg { lvs: [lv].into_iter().collect(), ..Vg::default() })]);
    let there = seen.report(2);
    (there.drbd, there.vgs) = (mine.shared(), Known::Known(vgs).shared());
    there.conf = Known::Known(From::from([(
        META_NAME.to_owned(),
        ConfFile {
            two_primaries: false,
            crc: 1,
            crc_but_addresses: 1,
            adjusted: true,
            majority: true,
            disks: 0,
            pinned: None,
            strict: false,
            fenced: 0,
            name_crc: None,
            evidence: None,
        },
    )]));
    match theirs {
        Some(drbd) => seen.report(1).drbd = drbd.shared(),
        None => seen.away([1]),
    }
    let report = Report::clone(&seen.reports[&on(2)]);
    let verdicts = BTreeMap::new();
    let here = Here {
        world: seen.world(),
        me: &on(2),
        report: &report,
        current: true,
        verdicts: &verdicts,
        begins_anew: false,
        adrift: false,
        missing: &Default::default(),
        errors: &Default::default(),
        stale: &Default::default(),
    };
    let part = plan(&here, META_NAME, &[(&Record::Removal(removal.clone()).key(), &removal)], None, 1);
    let view = View {
        me: Some(on(2)),
        intent: Arc::new(seen.intent.clone()),
        reports: seen.reports.clone(),
        alive: seen.alive.clone(),
        leader: Some(on(1)),
        ..View::default()
    };
    let removes =
        |step: &&Step| matches!(step, Step::Down { .. } | Step::RemoveConf { .. } | Step::RemoveLv { .. });
    (part.job.steps.iter().filter(removes).count(), health(&view))
}

#[test]
fn a_stale_copy_that_may_be_the_last_is_kept_and_health_says_so() {
    for disk in [DiskState::Outdated, DiskState::Inconsistent] {
        let kept = |lines: &[String]| {
            lines.iter().any(|line| line.contains("box2 keeps the copy that is due for removal"))
        };
        let (steps, lines) = removals(disk, Some(DiskState::UpToDate));
        assert!(steps > 0 && !kept(&lines), "{disk}: {lines:#?}");
        for other in [None, Some(DiskState::Inconsistent), Some(DiskState::Diskless)] {
            let (steps, lines) = removals(disk, other);
            assert_eq!(steps, 0, "{disk} while the other is {other:?}");
            assert!(kept(&lines), "{disk} while the other is {other:?}: {lines:#?}");
        }
    }
}

#[test]
fn a_box_is_not_out_while_the_trash_has_a_copy_on_it() {
    let mut view = sample_cluster::empty(EIGHT);
    let (volume, assignment) = (
        sample_cluster::volume("db", 1, Some(1 << 30)),
        sample_cluster::assignment("db", 1, 1 << 30, &["box3"]),
    );
    let trash = Record::Trash(Removed { volume, assignment, at_s: 0, kept_s: 0, unseen: false });
    let mut seen = Seen::new(4, &[1, 2]);
    seen.intent.members.get_mut("box3").unwrap().leaving = true;
    seen.intent.apply(&[Change::Put(trash.clone())]);
    seen.learn(1..=4);
    seen.decide();
    assert!(seen.has(3));
    sample_cluster::change_intent(&mut view, |intent| *intent = seen.intent.clone());
    let lines = health(&view).join("\n");
    assert!(lines.contains("box3: is being removed, but still has a copy of trash/db@"), "{lines}");

    seen.intent.apply(&[Change::Delete(trash.key())]);
    seen.decide();
    assert!(!seen.has(3));
}

//! `echo BOX > takeover`: on which box, with which copy, and how long it holds. What comes of it in whole
//! clusters: tests/plan/leadership/takeover*.
#![allow(clippy::wildcard_enum_match_arm)] // one output at a time is looked for

use std::{collections::BTreeMap, sync::Arc};

use holdfast_core::{
    node::{Facts, Input, Node, Output},
    status::health,
};
use holdfast_model::{
    drbd::{
        ConnectionState, DiskState, DrbdVersion, Peer, PeerDevice, ReplicationState, Resource, Role,
        numbers::META_NAME, res_file::ConfFile, vote::Grant,
    },
    intent::{Change, Cluster, Fencing, Intent, Record, Stamp},
    message::Message,
    refusal::Errno,
    report::{Known, Report},
    values::names::VolumeId,
    wish::{Request, Wish},
};

use crate::support::builders::{self, EIGHT, NINE, on};

/// A cluster in which box1 led last; the meta resource has a replica on each of `diskful` and votes on the
/// others.
fn intent(boxes: &[&str], diskful: &[&str]) -> Intent {
    let (replicas, others): (Vec<_>, Vec<_>) = boxes.iter().partition(|name| diskful.contains(*name));
    let names = |list: Vec<&&str>| list.into_iter().map(|name| on(name)).collect::<Vec<_>>();
    builders::cluster(boxes.len(), builders::meta(&names(replicas), &names(others)))
}

/// box2, whose kernel shows `resource`.
fn box2(version: DrbdVersion, intent: Intent, resource: Known<Resource>) -> Node {
    let report = Report { drbd_version: Some(version), since_s: 1_000, ..Report::default() };
    let mut node = Node::new(on("box2"), intent, false, report, 0);
    node.take(0, 1_000, Input::Tick);
    seen(&mut node, 0, resource);
    node
}

fn seen(node: &mut Node, now_ms: u64, resource: Known<Resource>) -> Vec<Output> {
    let drbd = match resource {
        Known::Known(resource) => Known::Known(BTreeMap::from([(META_NAME.to_owned(), resource)])),
        Known::Unknown(why) => Known::Unknown(why),
    };
    node.take(now_ms, 1_000, Input::Facts(Facts::Drbd(drbd)))
}

/// Its copy, and box1 away.
fn alone(disk: DiskState) -> Resource {
    let peer = Peer {
        name: None,
        connection: ConnectionState::Connecting,
        role: Role::Unknown,
        devices: BTreeMap::new(),
    };
    let meta = builders::meta(&[on("box1"), on("box2")], &[]);
    let mut alone = builders::up(&meta, disk);
    alone.peers.insert(0, peer);
    alone.devices.values_mut().for_each(|device| device.quorum = Some(true));
    alone
}

fn order(node: &mut Node, now_ms: u64, name: &str) -> Vec<Output> {
    let request = Request { at_s: 0, seed: "a".repeat(64), wish: Wish::TakeOver(on(name)) };
    node.take(now_ms, 1_000, Input::Wish { ticket: 1, about: "takeover".to_owned(), request })
}

fn opens(outputs: &[Output]) -> bool {
    outputs.iter().any(|o| matches!(o, Output::OpenStore { .. }))
}

fn refused(outputs: &[Output]) -> Option<Errno> {
    outputs.iter().find_map(|o| match o {
        Output::Answer { result: Err(refusal), .. } => Some(refusal.errno),
        _ => None,
    })
}

fn two() -> Intent {
    intent(&["box1", "box2"], &["box1", "box2"])
}

#[test]
fn the_box_that_is_left_leads_when_it_is_told_to_and_not_before() {
    for version in [EIGHT, NINE] {
        let mut node = box2(version, two(), Known::Known(alone(DiskState::UpToDate)));
        assert!(!opens(&node.take(600_000, 1_600, Input::Tick)), "by itself it does not");
        let done = order(&mut node, 600_001, "box2");
        assert!(opens(&done) && refused(&done).is_none(), "{done:?}");
        let records = two().records();
        let done = node.take(600_100, 1_600, Input::StoreOpened(Ok(records)));
        let [seq, ..] = done
            .iter()
            .filter_map(|o| match o {
                Output::Commit { seq, .. } => Some(*seq),
                _ => None,
            })
            .collect::<Vec<_>>()[..]
        else {
            panic!("{done:?}")
        };
        let done = node.take(600_200, 1_600, Input::Committed { seq, result: Ok(()) });
        assert!(node.leads() && refused(&done).is_none());
        let cluster = node.intent().cluster.clone().unwrap();
        assert_eq!((cluster.leader, cluster.named), (on("box2"), false), "it leads again after a restart");
        let answered =
            |done: &[Output]| done.iter().any(|o| matches!(o, Output::Answer { result: Ok(()), .. }));
        assert!(!answered(&done), "not before a commit of its own is durable");
        let done = node.take(600_300, 1_600, Input::Committed { seq: seq + 1, result: Ok(()) });
        assert!(answered(&done), "{done:?}");
    }
}

#[test]
fn no_copy_but_an_up_to_date_one_is_taken() {
    use DiskState::{Attaching, Consistent, Diskless, Failed, Negotiating};
    for version in [EIGHT, NINE] {
        for disk in [Consistent, Diskless, Failed, Negotiating, Attaching] {
            let mut node = box2(version, two(), Known::Known(alone(disk)));
            let done = order(&mut node, 60_000, "box2");
            assert_eq!(refused(&done), Some(Errno::NotPermitted), "{disk}: {done:?}");
            assert!(!opens(&done));
            let shown = node.view().takeover.lines();
            assert!(
                shown.len() == 1 && shown[0].starts_with("no: ") && shown[0].contains(disk.as_str()),
                "{shown:?}"
            );
            // What was refused does not count when the disk is good.
            assert!(!opens(&seen(&mut node, 61_000, Known::Known(alone(DiskState::UpToDate)))));
        }
    }
}

#[test]
fn an_inconsistent_copy_is_made_anew_once_no_good_one_has_come_for_a_while() {
    for version in [EIGHT, NINE] {
        let mut node = box2(version, two(), Known::Known(alone(DiskState::Inconsistent)));
        assert_eq!(refused(&order(&mut node, 10_000, "box2")), Some(Errno::NotPermitted));
        node.take(59_000, 1_059, Input::Tick);
        let done = order(&mut node, 60_000, "box2");
        assert!(refused(&done).is_none() && !opens(&done), "{done:?}");
        let meta = node.intent().meta().unwrap();
        assert!(!meta.born && node.intent().removals_of(&meta.id).any(|(_, old)| old.on == on("box2")));
    }
}

#[test]
fn an_outdated_copy_is_taken_once_no_good_one_has_come_for_a_while() {
    for version in [EIGHT, NINE] {
        let mut node = box2(version, two(), Known::Known(alone(DiskState::Outdated)));
        assert_eq!(refused(&order(&mut node, 10_000, "box2")), Some(Errno::NotPermitted));
        node.take(59_000, 1_059, Input::Tick);
        let done = order(&mut node, 60_000, "box2");
        assert!(refused(&done).is_none() && !opens(&done), "DRBD has to take it for good first: {done:?}");
        let meta = node.intent().meta().unwrap();
        assert!(meta.legs.keys().eq([&on("box2")]) && meta.goes_on_with() == Some(&on("box2")));
        assert!(opens(&seen(&mut node, 61_000, Known::Known(alone(DiskState::UpToDate)))));
    }
}

#[test]
fn what_is_not_known_or_in_use_elsewhere_is_refused() {
    let good = || alone(DiskState::UpToDate);
    let mut node = box2(EIGHT, two(), Known::Unknown("lost".to_owned()));
    assert_eq!(refused(&order(&mut node, 60_000, "box2")), Some(Errno::Failed));
    let mut other = good();
    other.devices.get_mut(&0).unwrap().minor = 5;
    let mut node = box2(EIGHT, two(), Known::Known(other));
    assert_eq!(refused(&order(&mut node, 60_000, "box2")), Some(Errno::Failed), "that is another device");
    let mut used = good();
    let peer = used.peers.get_mut(&0).unwrap();
    (peer.connection, peer.role) = (ConnectionState::Connected, Role::Primary);
    let mut node = box2(EIGHT, two(), Known::Known(used));
    assert_eq!(refused(&order(&mut node, 60_000, "box2")), Some(Errno::Busy), "box1's kernel has it");
    let mut cut = good();
    cut.devices.get_mut(&0).unwrap().quorum = Some(false);
    let mut node = box2(NINE, two(), Known::Known(cut));
    assert_eq!(refused(&order(&mut node, 60_000, "box2")), Some(Errno::NotPermitted), "no quorum");
    let mut node = box2(EIGHT, two(), Known::Known(good()));
    assert_eq!(refused(&order(&mut node, 60_000, "box1")), Some(Errno::Invalid), "another box's name");
    let votes = intent(&["box1", "box2"], &["box1"]);
    let mut node = box2(EIGHT, votes, Known::Known(alone(DiskState::Diskless)));
    assert_eq!(refused(&order(&mut node, 60_000, "box2")), Some(Errno::NotPermitted), "no copy");
}

#[test]
fn where_a_majority_elects_nobody_is_told_to_lead() {
    let three = intent(&["box1", "box2", "box3"], &["box1", "box2"]);
    let mut node = box2(NINE, three, Known::Known(alone(DiskState::UpToDate)));
    let done = order(&mut node, 60_000, "box2");
    assert_eq!(refused(&done), Some(Errno::NotPermitted));
    assert!(!opens(&done));
    assert!(node.view().takeover.lines()[0].contains("no takeover is needed"), "{:?}", node.view().takeover);
}

/// How long box2, one of three with a copy, has no leader before it takes the lead. `there`: the others that
/// are connected.
fn begins_after_ms(there: &[&str], box1: Role) -> u64 {
    let boxes = ["box1", "box2", "box3"];
    let mut node = box2(NINE, intent(&boxes, &boxes), Known::Unknown("not yet".to_owned()));
    there.iter().for_each(|name| drop(node.take(0, 1_000, Input::LinkUp(on(name)))));
    let conf = BTreeMap::from([(META_NAME.to_owned(), ConfFile::of("quorum majority;", true))]);
    node.take(0, 1_000, Input::Facts(Facts::Conf(Known::Known(conf))));
    let mut found = alone(DiskState::UpToDate);
    let device = PeerDevice {
        disk: DiskState::UpToDate,
        client: false,
        replication: ReplicationState::Established,
        resync_suspended: "no".to_owned(),
        out_of_sync_kib: 0,
        done_hundredths: None,
    };
    let connected = |role| Peer {
        name: None,
        connection: ConnectionState::Connected,
        role,
        devices: BTreeMap::from([(0, device.clone())]),
    };
    for (node_id, name, role) in [(0, "box1", box1), (2, "box3", Role::Secondary)] {
        if there.contains(&name) {
            found.peers.insert(node_id, connected(role));
        }
    }
    let mut now_ms = 0;
    let mut begun = opens(&seen(&mut node, now_ms, Known::Known(found)));
    while !begun {
        now_ms += 50;
        assert!(now_ms < 60_000, "it never does");
        begun = opens(&node.take(now_ms, 1_000, Input::Tick));
    }
    now_ms
}

#[test]
fn candidates_take_turns_and_wait_for_one_that_drbd_still_sees_lead() {
    assert_eq!(
        begins_after_ms(&["box3"], Role::Unknown),
        0,
        "box1 led and is gone: box2 is the first by name"
    );
    assert_eq!(begins_after_ms(&["box1", "box3"], Role::Secondary), 300, "box1 led last and goes first");
    assert_eq!(begins_after_ms(&["box1", "box3"], Role::Primary), 1_300);
}

#[test]
fn an_order_ends_with_the_write_that_gave_it() {
    let mut node = box2(EIGHT, two(), Known::Known(alone(DiskState::UpToDate)));
    assert!(opens(&order(&mut node, 60_000, "box2")));
    let failed = Input::StoreOpened(Err("the disk is gone".to_owned()));
    assert!(refused(&node.take(61_000, 1_061, failed)).is_none(), "it is tried again while there is time");
    seen(&mut node, 62_000, Known::Known(alone(DiskState::Failed)));
    let done = node.take(70_001, 1_070, Input::Tick);
    assert_eq!(refused(&done), Some(Errno::Failed), "{done:?}");
    let done = seen(&mut node, 71_000, Known::Known(alone(DiskState::UpToDate)));
    assert!(!opens(&done) && !opens(&node.take(600_000, 1_600, Input::Tick)));
}

#[test]
fn one_that_led_and_comes_back_alone_waits_for_the_other_and_then_leads() {
    let mut led = two();
    let cluster = Cluster { leader: on("box2"), ..led.cluster.clone().unwrap() };
    led.apply(&[Change::Put(Record::Cluster(cluster))]);
    let mut node = box2(EIGHT, led.clone(), Known::Known(alone(DiskState::UpToDate)));
    assert!(!opens(&node.take(29_000, 1_029, Input::Tick)), "another may have been told to lead");
    assert!(opens(&node.take(31_000, 1_031, Input::Tick)));
    let mut met = alone(DiskState::UpToDate);
    let peer = met.peers.get_mut(&0).unwrap();
    peer.connection = ConnectionState::Connected;
    peer.devices.insert(0, PeerDevice { disk: DiskState::UpToDate, ..PeerDevice::default() });
    let mut node = box2(EIGHT, led, Known::Unknown("not yet".to_owned()));
    let done = seen(&mut node, 1_000, Known::Known(met));
    assert!(opens(&done), "with the other copy there is nothing to wait for");
}

/// box2 of these, which an operator told to lead.
fn leading(boxes: &[&str]) -> (Node, Stamp) {
    let mut node = box2(EIGHT, intent(boxes, boxes), Known::Known(alone(DiskState::UpToDate)));
    assert!(opens(&order(&mut node, 60_000, "box2")));
    let opened = node.take(60_100, 1_060, Input::StoreOpened(Ok(intent(boxes, boxes).records())));
    let begun = opened.iter().find_map(|o| match o {
        Output::Commit { seq, .. } => Some(*seq),
        _ => None,
    });
    node.take(60_200, 1_060, Input::Committed { seq: begun.unwrap(), result: Ok(()) });
    assert!(node.leads());
    let stamp = node.intent().stamp;
    (node, stamp)
}

type Stamped = fn(Stamp) -> Stamp;

/// What another leader says, each way that there is to say it.
fn said(intent: &Intent, stamp: Stamp) -> [Message; 4] {
    let mut told = intent.clone();
    told.apply(&[Change::Put(Record::Stamp(stamp))]);
    [
        Message::Hello { stamp, leads: true },
        Message::Current(stamp),
        Message::State(Arc::new(told.records())),
        Message::Commit { from: stamp, txn: Arc::new(Vec::new()) },
    ]
}

#[test]
fn of_two_that_lead_the_one_that_began_first_gives_up_however_it_hears_of_the_other() {
    let newer = |stamp: Stamp| Stamp { epoch: stamp.epoch + 1, ..stamp };
    let older = |stamp: Stamp| Stamp { epoch: stamp.epoch - 1, ..stamp };
    let same = |stamp: Stamp| stamp;
    let ways: [(&str, Stamped, bool); 4] =
        [("box1", newer, false), ("box1", older, true), ("box1", same, false), ("box3", same, true)];
    for (other, stamped, stays) in ways {
        for way in 0..4 {
            let boxes = if other == "box1" { ["box1", "box2"] } else { ["box2", "box3"] };
            let (mut node, stamp) = leading(&boxes);
            let message = said(&Intent::clone(node.intent()), stamped(stamp))[way].clone();
            let shown = format!("{other}: {message:?}");
            let done = node.take(61_000, 1_061, Input::Message(on(other), message));
            assert_eq!(node.leads(), stays, "{shown}");
            assert_eq!(done.iter().any(|o| matches!(o, Output::CloseStore)), !stays, "{shown}");
        }
    }
}

#[test]
fn one_that_gives_up_follows_though_it_has_committed_more() {
    let (mut node, stamp) = leading(&["box1", "box2"]);
    let fewer = Stamp { revision: stamp.revision - 1, ..stamp };
    let [_, _, state, _] = said(&Intent::clone(node.intent()), fewer);
    node.take(61_000, 1_061, Input::LinkUp(on("box1")));
    let done = node.take(61_000, 1_061, Input::Message(on("box1"), state.clone()));
    assert_eq!(node.view().leader, None, "the other may take its copy over");
    assert!(node.take(64_000, 1_064, Input::Tick).contains(&Output::Send(on("box1"), Message::Behind)));
    node.take(64_010, 1_064, Input::Message(on("box1"), state));
    assert_eq!((node.view().leader, node.intent().stamp), (Some(on("box1")), fewer));
    assert!(
        done.iter().any(|o| matches!(o, Output::Send(_, Message::Copy(_)))),
        "it shows what it has: {done:?}"
    );
}

#[test]
fn a_store_that_was_being_opened_while_another_came_to_lead_is_closed_again() {
    let mut node = box2(EIGHT, two(), Known::Known(alone(DiskState::UpToDate)));
    assert!(opens(&order(&mut node, 60_000, "box2")));
    let [_, _, state, _] = said(&two(), Stamp { epoch: 3, revision: 18 });
    node.take(60_050, 1_060, Input::Message(on("box1"), state));
    let done = node.take(60_100, 1_060, Input::StoreOpened(Ok(two().records())));
    assert!(done.iter().any(|o| matches!(o, Output::CloseStore)), "{done:?}");
    assert!(!done.iter().any(|o| matches!(o, Output::Commit { .. })), "{done:?}");
}

/// Boxes vote about the cluster's store, of which box1 and box2 have a copy; box2 hears box3 say this.
fn voted(boxes: &[&str], votes: BTreeMap<VolumeId, Grant>) -> Node {
    let mut known = intent(boxes, &["box1", "box2"]);
    let mut meta = known.meta().unwrap().clone();
    meta.fencing = Fencing::Voted;
    known.apply(&[Change::Put(Record::Assignment(meta))]);
    let mut node = box2(EIGHT, known, Known::Known(alone(DiskState::UpToDate)));
    if boxes.contains(&"box3") {
        node.take(1_000, 1_001, Input::LinkUp(on("box3")));
        let report = Report { drbd_version: Some(EIGHT), votes, ..Report::default() };
        node.take(1_000, 1_001, Input::Message(on("box3"), Message::Report(Arc::new(report))));
    }
    node
}

#[test]
fn who_most_have_voted_for_and_is_away_is_named() {
    let grant = Grant { side: on("box1"), round: 1 };
    let mut node = voted(&["box1", "box2", "box3"], BTreeMap::from([(VolumeId::meta(), grant)]));
    assert_eq!(refused(&order(&mut node, 2_000, "box2")), Some(Errno::NotPermitted), "it may lead yet");
    node.take(60_000, 1_060, Input::Tick);
    let shown = node.view().takeover.lines();
    assert!(
        shown.iter().any(|line| line.starts_with("votes: box3 voted to continue with the copy on box1")),
        "{shown:#?}"
    );
    let lines = health(&node.view());
    assert!(lines.iter().any(|line| line.contains("until box1 is back")), "{lines:#?}");
    assert_eq!(refused(&order(&mut node, 60_001, "box2")), None);
    assert!(node.intent().meta().unwrap().legs.keys().eq([&on("box2")]), "it goes on with its own copy");
    let free = voted(&["box1", "box2", "box3"], BTreeMap::new()).view();
    assert!(free.takeover.lines()[0].contains("no takeover is needed"), "{:?}", free.takeover);
    assert!(!health(&free).iter().any(|line| line.contains("voted to continue with the copy")));
}

#[test]
fn of_two_that_still_vote_the_one_that_is_left_leads_by_order() {
    let mut node = voted(&["box1", "box2"], BTreeMap::new());
    assert!(!opens(&node.take(55_000, 1_055, Input::Tick)), "not by itself");
    assert!(opens(&order(&mut node, 60_000, "box2")));
}

#[test]
fn a_late_answer_of_a_store_that_was_given_up_ends_no_leadership() {
    let (mut node, _) = leading(&["box1", "box2"]);
    node.take(61_000, 1_061, Input::Committed { seq: 0, result: Err("late".to_owned()) });
    assert!(node.leads());
}

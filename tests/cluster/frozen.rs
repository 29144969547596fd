//! What a frozen Primary's kernel (8.4) is told by its box, and the steps that box takes: one box among
//! three, event by event. What comes of it in whole clusters: tests/plan/quorum/votes-*.txt and
//! takeover-of-a-frozen-one-84.txt.
#![allow(clippy::wildcard_enum_match_arm)] // one output at a time is looked for

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use holdfast_core::node::{Facts, Input, Node, Output};
use holdfast_model::{
    drbd::{
        ConnectionState, DiskState, Peer, PeerDevice, Resource, Role,
        fence::FenceCode,
        numbers::META_NAME,
        vote::{Vote, VoteMessage},
    },
    intent::{Fencing, Intent},
    message::Message,
    report::{Known, Report},
    step::{Job, Step},
    values::names::VolumeId,
    wish::{Request, Wish},
};

use crate::support::builders::{self, EIGHT, on};

/// Three boxes, of which box1 led last, and the meta resource on the first two of them: its files ask.
fn intent(fenced: bool) -> Intent {
    let mut meta = builders::meta(&[on("box1"), on("box2")], &[]);
    (meta.fencing, meta.asks_count) = (if fenced { Fencing::Voted } else { Fencing::Requested }, 1);
    builders::cluster(3, meta)
}

/// Box1's copy, without the other one.
fn copy(role: Role, suspended: &str, disk: DiskState) -> Resource {
    let lost = PeerDevice { disk: DiskState::DUnknown, ..PeerDevice::default() };
    let peer = Peer {
        name: None,
        connection: ConnectionState::Connecting,
        role: Role::Unknown,
        devices: [(0, lost)].into(),
    };
    let meta = builders::meta(&[on("box1"), on("box2")], &[]);
    let (suspended, peers) = (suspended.to_owned(), [(0, peer)].into());
    Resource { role, suspended, peers, ..builders::up(&meta, disk) }
}

/// Box1.
struct Box1 {
    node: Node,
    now_ms: u64,
    /// What it did, but for what it keeps: that is durable at once.
    did: Vec<Output>,
}

impl Box1 {
    fn new(fenced: bool, copy: Resource) -> Self {
        let report = Report { drbd_version: Some(EIGHT), since_s: 1_000, ..Report::default() };
        let mut node = Node::new(on("box1"), intent(fenced), false, report, 0);
        let vote = Vote { known: true, ..Vote::default() };
        node.remember_votes(BTreeMap::from([(VolumeId::meta(), vote)]));
        let mut box1 = Self { node, now_ms: 0, did: Vec::new() };
        box1.take(Input::Facts(Facts::Conf(Known::Known(BTreeMap::new()))));
        box1.sees(copy);
        box1
    }

    fn sees(&mut self, copy: Resource) {
        let drbd = Known::Known(BTreeMap::from([(META_NAME.to_owned(), copy)]));
        self.take(Input::Facts(Facts::Drbd(drbd)));
    }

    fn take(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            for output in self.node.take(self.now_ms, 1_000, input) {
                match output {
                    Output::KeepVote { seq, .. } => inputs.push_back(Input::VoteKept { seq, durable: true }),
                    other => self.did.push(other),
                }
            }
        }
    }

    /// Time goes on, in steps.
    fn run(&mut self, ms: u64) {
        for _ in 0..ms / 50 {
            self.now_ms += 50;
            self.take(Input::Tick);
        }
    }

    fn meets(&mut self, name: &str) {
        self.take(Input::LinkUp(on(name)));
        let report = Report { drbd_version: Some(EIGHT), ..Report::default() };
        self.take(Input::Message(on(name), Message::Report(Arc::new(report))));
    }

    /// The number of its newest ask.
    fn round(&self) -> u64 {
        let ask = |output: &Output| match output {
            Output::Send(_, Message::Vote(VoteMessage::Ask { round, .. })) => Some(*round),
            _ => None,
        };
        self.did.iter().rev().find_map(ask).unwrap()
    }

    fn hears(&mut self, from: &str, message: VoteMessage) {
        self.take(Input::Message(on(from), Message::Vote(message)));
    }

    /// Its kernel asks; what it is told so far.
    fn asked(&mut self, ticket: u64) -> Option<FenceCode> {
        self.take(Input::FencePeer { ticket, resource: META_NAME.to_owned() });
        self.told(ticket)
    }

    fn told(&self, ticket: u64) -> Option<FenceCode> {
        let told = |output: &Output| match output {
            Output::FenceAnswer { ticket: to, code } if *to == ticket => Some(*code),
            _ => None,
        };
        self.did.iter().find_map(told)
    }

    /// The newest job that it began.
    fn job(&self) -> Option<Job> {
        let job = |output: &Output| match output {
            Output::Run(job) => Some(job.clone()),
            _ => None,
        };
        self.did.iter().rev().find_map(job)
    }

    fn is_ordered(&mut self, ticket: u64) {
        let request = Request { at_s: 0, seed: "a".repeat(64), wish: Wish::TakeOver(on("box1")) };
        self.take(Input::Wish { ticket, about: "takeover".to_owned(), request });
    }

    fn opens(&self) -> bool {
        self.did.iter().any(|output| matches!(output, Output::OpenStore { .. }))
    }
}

fn name() -> String {
    META_NAME.to_owned()
}

#[test]
fn a_kernel_is_not_told_to_go_on_while_its_copy_is_taken_apart() {
    let mut box1 = Box1::new(true, copy(Role::Primary, "fencing", DiskState::UpToDate));
    ["box2", "box3"].into_iter().for_each(|other| box1.meets(other));
    box1.run(2_000);
    let round = box1.round();
    let denied = || VoteMessage::Denied { id: VolumeId::meta(), round, holder: Some(on("box2")) };
    ["box2", "box3"].into_iter().for_each(|from| box1.hears(from, denied()));
    let job = box1.job().expect("the other side has the majority");
    let apart = [
        Step::Disconnect { resource: name() },
        Step::DetachByForce { resource: name() },
        Step::ResumeIo { resource: name() },
    ];
    assert_eq!(job.steps, apart);
    // It stands alone, so its kernel asks. The other side has given its votes back meanwhile.
    assert_eq!(box1.asked(1), None);
    box1.hears("box3", VoteMessage::Granted { id: VolumeId::meta(), round });
    assert_eq!(box1.told(1), Some(FenceCode::NotKnown));
    assert_eq!(box1.asked(2), Some(FenceCode::NotKnown));
    box1.take(Input::JobDone { lane: job.lane, steps: job.steps, result: Ok(()) });
    assert_eq!(box1.asked(3), Some(FenceCode::PeerOutdated), "it has the majority, and a copy");
}

#[test]
fn what_nobody_votes_about_yet_goes_on_where_an_operator_says_so_and_only_then() {
    let mut box1 = Box1::new(false, copy(Role::Primary, "fencing", DiskState::UpToDate));
    box1.meets("box3");
    box1.run(30_000);
    assert_eq!((box1.asked(1), box1.job()), (Some(FenceCode::NotKnown), None), "nobody has ordered it");
    box1.is_ordered(7);
    let steps = vec![Step::Disconnect { resource: name() }, Step::Connect { resource: name() }];
    assert_eq!(box1.job().map(|job| job.steps), Some(steps));
    assert_eq!(box1.asked(2), Some(FenceCode::PeerOutdated), "its kernel asks again, since it stands alone");
    assert!(!box1.opens(), "it is frozen still, as far as is known");
    box1.sees(copy(Role::Primary, "no", DiskState::UpToDate));
    box1.run(100);
    assert!(box1.opens(), "and it leads");
    // The order is over with the time that a write has.
    let mut late = Box1::new(false, copy(Role::Primary, "fencing", DiskState::UpToDate));
    late.is_ordered(7);
    late.run(11_000);
    assert_eq!(late.asked(3), Some(FenceCode::NotKnown));
}

#[test]
fn one_that_came_back_alone_and_whose_kernel_asks_is_promoted_by_order() {
    let mut box1 = Box1::new(false, copy(Role::Secondary, "no", DiskState::Consistent));
    box1.run(60_000);
    assert_eq!((box1.asked(1), box1.opens()), (Some(FenceCode::NotKnown), false));
    box1.is_ordered(7);
    assert!(box1.opens());
    assert_eq!(box1.asked(2), Some(FenceCode::PeerOutdated), "its kernel asks before it promotes");
}

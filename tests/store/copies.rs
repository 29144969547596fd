//! A leader whose store lost commits: copies of it that boxes have are taken over, or `health` says what is
//! missing.
//!
//! The boxes here are real nodes; the meta resource is a set of records that can be put back to what it was.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_core::node::{Facts, Input, Node, Output};
use holdfast_model::{
    drbd::{DiskState, DrbdVersion, numbers::META_NAME},
    intent::*,
    level,
    message::Message,
    report::{Known, Report},
    values::names::*,
    wish::{Request, Wish},
};

use crate::support::builders::{self, on as b, pool};

/// A cluster of three boxes with these volumes.
fn state(epoch: u64, revision: u64, volumes: impl IntoIterator<Item = u64>) -> Intent {
    let mut intent = builders::cluster(3, builders::meta(&[b("box1")], &[]));
    intent.apply(&[
        Change::Put(Record::Stamp(Stamp { epoch, revision })),
        Change::Put(Record::Pool(Pool::new(pool("main")))),
        Change::Put(Record::Group(Group::new(GroupName::new("default").unwrap(), 2, pool("main")))),
    ]);
    for n in volumes {
        intent.apply(&[Change::Put(Record::Volume(Volume::new(
            VolumeName::new(format!("v{n}")).unwrap(),
            VolumeId::parse(&format!("{n:016x}")).unwrap(),
            "4".repeat(32),
            GroupName::new("default").unwrap(),
        )))]);
    }
    intent
}

/// What only says who a box is, as `own_store::OWN_CARE` leaves it.
fn who() -> Intent {
    let mut who = state(0, 0, []);
    (who.pools, who.groups) = Default::default();
    who
}

struct Cluster3 {
    nodes: BTreeMap<BoxName, Node>,
    store: BTreeMap<String, Record>,
    links: BTreeSet<(BoxName, BoxName)>,
    queue: VecDeque<(BoxName, Input)>,
    answers: BTreeMap<u64, bool>,
    copies: usize,
    now_ms: u64,
    /// Later than the epochs of the states that they begin with.
    now_s: u64,
}

impl Cluster3 {
    /// The store and the three boxes' own copies.
    fn new(store: &Intent, own: [Intent; 3]) -> Self {
        let version = Some(DrbdVersion { major: 9, minor: 2, patch: 18 });
        let node = |(n, intent)| {
            let name = b(&format!("box{}", n + 1));
            let report = Report { drbd_version: version, level: level::CURRENT, ..Report::default() };
            (name.clone(), Node::new(name, intent, false, report, 0))
        };
        let mut new = Self {
            nodes: own.into_iter().enumerate().map(node).collect(),
            store: store.records().into_iter().map(|r| (r.key(), r)).collect(),
            links: BTreeSet::new(),
            queue: VecDeque::new(),
            answers: BTreeMap::new(),
            copies: 0,
            now_ms: 0,
            now_s: 100,
        };
        if *store == Intent::default() {
            new.store.clear();
        }
        let meta = builders::up(&builders::meta(&[b("box1")], &[]), DiskState::UpToDate);
        let drbd = BTreeMap::from([(META_NAME.to_owned(), meta)]);
        new.tell(&b("box1"), Input::Facts(Facts::Drbd(Known::Known(drbd))));
        new
    }

    fn tell(&mut self, to: &BoxName, input: Input) {
        self.queue.push_back((to.clone(), input));
        while let Some((to, input)) = self.queue.pop_front() {
            self.now_ms += 1;
            let outputs = self.nodes.get_mut(&to).unwrap().take(self.now_ms, self.now_s, input);
            outputs.into_iter().for_each(|output| self.carry(&to, output));
        }
    }

    fn carry(&mut self, at: &BoxName, output: Output) {
        match output {
            Output::OpenStore { found } => {
                assert!(!found);
                let records = self.store.values().cloned().collect();
                self.queue.push_back((at.clone(), Input::StoreOpened(Ok(records))));
            }
            Output::Commit { seq, txn } => {
                for change in txn {
                    match change {
                        Change::Put(record) => drop(self.store.insert(record.key(), record)),
                        Change::Delete(key) => drop(self.store.remove(&key)),
                    }
                }
                self.queue.push_back((at.clone(), Input::Committed { seq, result: Ok(()) }));
            }
            Output::Send(to, message) => {
                self.copies += usize::from(matches!(message, Message::Copy(_) | Message::Recall));
                if self.links.contains(&(at.clone(), to.clone())) {
                    self.queue.push_back((to, Input::Message(at.clone(), message)));
                }
            }
            Output::Answer { ticket, result } => drop(self.answers.insert(ticket, result.is_ok())),
            Output::CloseStore
            | Output::Save { .. }
            | Output::KeepVote { .. }
            | Output::FenceAnswer { .. }
            | Output::Founded
            | Output::KeepMissedWrites { .. }
            | Output::KeepAlone { .. }
            | Output::KeepVouches(_)
            | Output::NewKey { .. }
            | Output::Stopped
            | Output::Run(_)
            | Output::Recount(_)
            | Output::CheckLinks(_)
            | Output::Observe(..)
            | Output::Members(_)
            | Output::Permits(_)
            | Output::JoinSecrets(_) => {}
        }
    }

    fn link(&mut self, one: &str, other: &str) {
        let (one, other) = (b(one), b(other));
        self.links.insert((one.clone(), other.clone()));
        self.links.insert((other.clone(), one.clone()));
        self.queue.push_back((other.clone(), Input::LinkUp(one.clone())));
        self.tell(&one, Input::LinkUp(other));
    }

    fn make_volume(&mut self, n: u64) {
        let wish = Wish::MakeVolume(VolumeName::new(format!("v{n}")).unwrap());
        let request = Request { at_s: 0, seed: format!("{n:016x}").repeat(4), wish };
        self.tell(&b("box1"), Input::Wish { ticket: n, about: String::new(), request });
        assert_eq!(self.answers.get(&n), Some(&true));
    }

    /// Time goes on, so that what is tried again is tried again.
    fn wait(&mut self) {
        self.now_ms += 5_000;
        for n in 1..=3 {
            self.tell(&b(&format!("box{n}")), Input::Tick);
        }
    }

    fn volumes(&self, at: &str) -> Vec<u64> {
        let mut found: Vec<u64> =
            self.nodes[at].intent().volumes.keys().map(|v| v.as_str()[1..].parse().unwrap()).collect();
        found.sort_unstable();
        found
    }

    /// Lines of `health` of box1 that are about copies.
    fn notes(&self) -> Vec<String> {
        let notes = self.nodes["box1"].view().notes;
        notes.into_iter().filter(|n| n.contains("is restored from") || n.contains("may be lost")).collect()
    }

    /// All know the same, all follow, and the store holds it.
    fn assert_one(&self, what: &str) {
        let first = self.nodes["box1"].intent();
        assert!(self.nodes["box1"].leads(), "{what}: {:?}", self.nodes["box1"].view().notes);
        for (name, node) in &self.nodes {
            assert_eq!(node.intent(), first, "{what}: {name} knows something else");
            assert_eq!(node.view().leader, Some(b("box1")), "{what}: {name}");
            assert!(node.is_right(), "{what}: {name}");
        }
        assert_eq!(&Intent::from_records(self.store.values().cloned()), &**first, "{what}: the store");
    }
}

#[test]
fn a_leader_repairs_its_store_from_its_own_copy_in_its_first_commit() {
    let newer = state(5, 12, 1..=4);
    for store in [state(5, 10, 1..=2), state(4, 9, [1, 9]), Intent::default()] {
        let mut cluster = Cluster3::new(&store, [newer.clone(), newer.clone(), newer.clone()]);
        assert_eq!(cluster.volumes("box1"), [1, 2, 3, 4]);
        assert_eq!(cluster.nodes["box1"].intent().stamp, Stamp { epoch: 100, revision: 13 });
        assert_eq!(cluster.notes().len(), 1, "{:?}", cluster.notes());
        cluster.link("box1", "box2");
        cluster.link("box3", "box1");
        cluster.assert_one("repaired");
        assert_eq!(cluster.copies, 0, "nobody has anything that it lacks");
    }
}

#[test]
fn a_store_that_is_as_new_as_all_copies_is_taken_as_it_is() {
    for own in [state(5, 12, 1..=4), state(5, 10, 1..=2), state(3, 2, []), who()] {
        let mut cluster = Cluster3::new(&state(5, 12, 1..=4), [own.clone(), own.clone(), own]);
        cluster.link("box2", "box1");
        cluster.make_volume(7);
        cluster.link("box1", "box3");
        cluster.assert_one("as it is");
        assert_eq!(cluster.volumes("box3"), [1, 2, 3, 4, 7]);
        assert_eq!((cluster.notes(), cluster.copies), (Vec::new(), 0));
    }
}

#[test]
fn a_leader_that_knows_only_who_it_is_asks_the_others() {
    let (older, newer) = (state(5, 10, 1..=2), state(5, 12, 1..=4));
    let mut cluster = Cluster3::new(&Intent::default(), [who(), older, newer]);
    assert!(!cluster.nodes["box1"].leads());
    assert_eq!(cluster.store.len(), 0, "an empty cluster is not made of it");
    cluster.link("box1", "box2");
    cluster.wait();
    assert_eq!(cluster.volumes("box1"), [1, 2]);
    cluster.link("box1", "box3");
    cluster.assert_one("asked");
    assert_eq!(cluster.volumes("box1"), [1, 2, 3, 4]);
    assert!(!cluster.notes().is_empty());
}

#[test]
fn another_clusters_store_is_left_alone() {
    let mut other = state(9, 90, [9]);
    other.cluster.as_mut().unwrap().id = "another".to_owned();
    let own = state(5, 10, [1]);
    let cluster = Cluster3::new(&other, [own.clone(), own.clone(), own]);
    assert!(!cluster.nodes["box1"].leads());
    assert_eq!(Intent::from_records(cluster.store.values().cloned()), other);
    assert!(cluster.nodes["box1"].view().notes.iter().any(|n| n.contains("another cluster")));
}

#[test]
fn after_a_wish_was_granted_nothing_is_replaced_and_it_is_said() {
    for follower in [state(5, 12, 1..=4), state(8, 12, 1..=4)] {
        let old = state(5, 10, 1..=2);
        let mut cluster = Cluster3::new(&old, [old.clone(), follower.clone(), old.clone()]);
        cluster.make_volume(7);
        cluster.link("box1", "box2");
        cluster.link("box1", "box3");
        cluster.assert_one("granted");
        assert_eq!(cluster.volumes("box2"), [1, 2, 7]);
        assert!(
            cluster.notes().iter().any(|n| n.contains("box2 has election term") && n.contains("may be lost"))
        );
        cluster.make_volume(8);
        cluster.assert_one("goes on");
    }
}

/// Commits of three leaderships; the store went back to one of them, each box's copy is as of some other,
/// boxes are linked in some order, and a wish is granted at some time. In the end all are one; what is
/// missing of the newest copy is said, and it is missing only if a wish was granted before it was heard of.
#[test]
fn whatever_was_lost_is_taken_over_or_said() {
    let history: Vec<Intent> = (0..12).map(|n| state(3 + n / 4, 10 + n, 1..=n)).collect();
    let mut cases = 0;
    let mut taken = 0;
    for stored in [0, 2, 3, 4, 7, 11] {
        for own in [0, 3, 5, 11] {
            for (second, third) in [(0, 11), (11, 5), (4, 3), (7, 9), (9, 7), (11, 11)] {
                for granted_after in 0..=2 {
                    cases += 1;
                    let what = format!(
                        "store {stored}, copies {own} {second} {third}, wish after {granted_after} links"
                    );
                    let copies = [own, second, third].map(|n| history[n].clone());
                    let mut cluster = Cluster3::new(&history[stored], copies);
                    for (at, link) in ["box2", "box3"].into_iter().enumerate() {
                        if granted_after == at {
                            cluster.make_volume(99);
                        }
                        cluster.link("box1", link);
                    }
                    if granted_after == 2 {
                        cluster.make_volume(99);
                    }
                    cluster.assert_one(&what);
                    let newest = [stored, own, second, third].into_iter().max().unwrap() as u64;
                    let mut wanted: Vec<u64> = (1..=newest).collect();
                    wanted.push(99);
                    let whole = cluster.volumes("box1") == wanted;
                    taken += usize::from(whole && newest > stored as u64);
                    let heard = [stored, own, second, third];
                    let before = heard[..2 + granted_after].iter().max();
                    assert!(whole || before < heard.iter().max(), "{what}: {:?}", cluster.volumes("box1"));
                    assert!(cluster.volumes("box1").contains(&99), "{what}: a granted wish is gone");
                    let said = !cluster.notes().is_empty();
                    assert_eq!(said, newest > stored as u64, "{what}: {:?}", cluster.notes());
                    if !whole {
                        assert!(cluster.notes().iter().any(|n| n.contains("may be lost")), "{what}");
                    }
                }
            }
        }
    }
    assert!(cases > 300 && taken > 100, "{cases} {taken}");
}

/// Links that were there before the box led: what it announces is what they compare.
#[test]
fn who_is_linked_before_offers_what_is_missing() {
    let old = state(5, 10, 1..=2);
    let mut cluster = Cluster3::new(&Intent::default(), [who(), old.clone(), state(5, 12, 1..=4)]);
    cluster.links.extend([(b("box1"), b("box2")), (b("box2"), b("box1"))]);
    cluster.tell(&b("box1"), Input::LinkUp(b("box2")));
    cluster.link("box1", "box3");
    cluster.store = old.records().into_iter().map(|r| (r.key(), r)).collect();
    cluster.wait();
    cluster.assert_one("announced");
    assert_eq!(cluster.volumes("box2"), [1, 2, 3, 4]);
    assert!(!cluster.notes().is_empty());
}

//! Rules that no script needs, each in a [built](super::built) state. tests/rules.txt names these tests.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_core::{
    leader::{
        assign::assign_volume,
        place::Wanted,
        replicas::{self, check_silence, check_tie_breaker, removal, take_leg},
        sync_turns::SyncTurns,
    },
    stale::{lost_copies::LostCopies, missed_writes::Records, untrusted_votes::doubted, vouching},
    world::view::View,
};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, ReplicationState, Role},
    intent::{Assignment, Change, Leg, Record, Removed},
    report::{Known, missed_writes::MissedWrites},
    values::names::BoxName,
};

use super::built::{
    PAIR, db, db_mut, device, healthy, leg, other_copy, peer, plan_of, put, report, resource,
};
use crate::version;

fn name(on: &str) -> BoxName {
    BoxName::new(on).unwrap()
}

fn node_ids(view: &View, boxes: &[&str]) -> BTreeSet<u8> {
    boxes.iter().map(|on| db(view).legs[*on].node_id).collect()
}

// ---- the leader

/// The assignment after `decide`, with so many copies wanted on any box.
fn decided(view: &View, replicas: usize, decide: impl FnOnce(&mut Assignment, &Wanted<'_>)) -> Assignment {
    let volume = &view.intent.volumes["db"];
    let (pool, mut a) = (view.intent.pool_of(volume).unwrap(), db(view).clone());
    decide(&mut a, &Wanted { replicas, only: None, ..Wanted::of(&view.intent, volume, &pool, version(9)) });
    a
}

fn changed(view: &View, replicas: usize, turns: SyncTurns) -> Assignment {
    decided(view, replicas, |a, wanted| drop(replicas::change(&view.world(), a, wanted, &mut Some(turns))))
}

#[test]
fn a_former_copy_stays_while_it_is_counted() {
    let mut view = healthy("3 9", PAIR);
    let legs = &mut db_mut(&mut view).legs;
    legs.remove("box3");
    legs.insert(name("box2"), Leg { pool: None, had_copy: true, ..legs["box2"].clone() });

    let a = decided(&view, 1, |a, wanted| drop(check_tie_breaker(&view.world(), a, wanted)));
    assert!(a.legs.contains_key("box2"));
}

#[test]
fn a_new_volume_leaves_pools_that_are_gone() {
    let mut view = healthy("3 9", PAIR);
    db_mut(&mut view).born = false;
    let gone = view.intent.disks.iter().filter(|(_, disk)| disk.on.as_str() != "box3");
    let gone = Vec::from_iter(gone.map(|(_, disk)| Change::Delete(Record::Disk(disk.clone()).key())));
    Arc::make_mut(&mut view.intent).apply(&gone);
    for on in ["box1", "box2"] {
        report(&mut view, on).vgs = Known::Known([].into());
    }

    assert!(changed(&view, 2, SyncTurns::default()).replicas().any(|on| on.as_str() == "box3"));
}

#[test]
fn a_client_is_silent_beside_a_tie_breaker() {
    let mut view = healthy("4 9", PAIR);
    let client = view.reports.keys().find(|on| !db(&view).legs.contains_key(*on)).unwrap().clone();
    view.reports.values_mut().for_each(|report| Arc::make_mut(report).silent_clients = true);

    let mut a = db(&view).clone();
    a.legs.insert(client.clone(), Leg::new(9, None, 1));
    check_silence(&view.world(), &mut a, &[client.clone()].into());
    assert!(a.legs[&client].silent);
}

#[test]
fn a_surplus_copy_stays_until_all_see_each_other() {
    let mut view = healthy("3 9", PAIR);
    assert_eq!(changed(&view, 1, SyncTurns::default()).replicas().count(), 1);

    other_copy(&mut view).disk = DiskState::Inconsistent;
    assert_eq!(changed(&view, 1, SyncTurns::default()).replicas().count(), 2);
}

#[test]
fn a_refused_new_copy_is_released() {
    let keeps_copy = |differs: fn(&mut View)| {
        let mut view = healthy("3 9", "replicas=3");
        db_mut(&mut view).legs.get_mut("box1").unwrap().joins = true;
        device(&mut view, "box1").disk = DiskState::Inconsistent;
        resource(&mut view, "box3").role = Role::Primary;
        peer(&mut view, "box3").connection = ConnectionState::StandAlone;
        differs(&mut view);
        changed(&view, 3, SyncTurns::default()).legs["box1"].pool.is_some()
    };

    assert!(!keeps_copy(|_| {}));
    assert!(keeps_copy(|view| other_copy(view).replication = ReplicationState::SyncTarget));
    assert!(keeps_copy(|view| peer(view, "box3").connection = ConnectionState::Connecting));
    assert!(keeps_copy(|view| db_mut(view).legs.get_mut("box1").unwrap().joins = false));
    assert!(keeps_copy(|view| assert!(view.alive.remove("box3"))));
}

#[test]
fn a_tie_breaker_stays_while_the_second_copy_waits() {
    let mut view = healthy("3 9", PAIR);
    let node_id = db_mut(&mut view).legs.remove("box2").unwrap().node_id;
    for on in ["box1", "box3"] {
        resource(&mut view, on).peers.remove(&node_id);
    }

    let mut busy = SyncTurns::default();
    (0..2).for_each(|_| busy.take(&view.world(), db(&view)));
    assert_eq!(&changed(&view, 2, busy), db(&view));
}

#[test]
fn options_wait_for_a_linked_removal() {
    let mut view = healthy("4 9", PAIR);
    let allows_two = |view: &View| {
        let mut volume = view.intent.volumes["db"].clone();
        volume.two_primaries_always = true;
        let txn = assign_volume(&view.world(), &volume, version(9), &mut None).unwrap();
        txn.iter().any(|change| matches!(change, Change::Put(Record::Assignment(a)) if a.two_primaries))
    };
    assert!(allows_two(&view));

    let leaving = removal(db(&view), &name("box4"), Leg { node_id: 9, ..db(&view).legs["box1"].clone() });
    put(&mut view, Record::Removal(leaving));
    assert!(!allows_two(&view));
}

// ---- a box's plan

/// DRBD 8.4: box1 is Primary, and has lost its link.
fn frozen() -> View {
    let mut view = healthy("3 8", PAIR);
    let primary = resource(&mut view, "box1");
    (primary.role, primary.suspended) = (Role::Primary, "fencing".to_owned());
    primary.peers.values_mut().for_each(|peer| peer.connection = ConnectionState::StandAlone);
    view
}

#[test]
fn a_frozen_primary_only_reconnects() {
    let plan = plan_of(&frozen(), "box1");
    assert!(plan.contains("steps: [Connect { resource: \"db\" }]"), "{plan}");
}

#[test]
fn a_frozen_primary_with_part_of_a_copy_fails() {
    let mut view = frozen();
    let partial = device(&mut view, "box1");
    (partial.disk, partial.torn, partial.more) = (DiskState::Diskless, true, [(1, 1024)].into());
    assert!(plan_of(&view, "box1").contains("DetachByForce"));
}

/// The copy on box1 is being removed.
fn leaving() -> View {
    let mut view = healthy("3 9", PAIR);
    let removal = take_leg(db_mut(&mut view), &name("box1")).unwrap();
    put(&mut view, Record::Removal(removal));
    view
}

/// The volume is in the trash, which keeps only the copy on box2.
fn trashed() -> View {
    let mut view = leaving();
    let (volume, assignment) = (view.intent.volumes["db"].clone(), db(&view).clone());
    let keys = [Record::Volume(volume.clone()).key(), Record::Assignment(assignment.clone()).key()];
    Arc::make_mut(&mut view.intent).apply(&keys.map(Change::Delete));
    put(&mut view, Record::Trash(Removed { volume, assignment, at_s: 0, kept_s: 0, unseen: false }));
    view
}

#[test]
fn a_removed_copy_ends_a_stuck_attach() {
    let mut view = leaving();
    device(&mut view, "box1").disk = DiskState::Negotiating;
    resource(&mut view, "box1").peers.clear();
    assert!(plan_of(&view, "box1").contains("EndAttach"));
}

#[test]
fn a_removed_volume_waits_for_its_primary() {
    let mut view = trashed();
    resource(&mut view, "box1").peers.values_mut().for_each(|peer| peer.role = Role::Primary);
    assert!(plan_of(&view, "box1").contains("waits: Some(Closed"));
}

#[test]
fn a_copy_with_quorum_waits_for_the_trash() {
    assert!(plan_of(&trashed(), "box1").contains("waits: Some(Replacement)"));
}

// ---- evidence

fn list(view: &mut View, on: &str, newer: &str) {
    let (id, copies) = (db(view).id.clone(), node_ids(view, &[newer]));
    report(view, on).missed_writes.insert(id, MissedWrites { copies, ..MissedWrites::default() });
}

fn with_records<T>(view: &View, read: impl FnOnce(&Records<'_>) -> T) -> T {
    let (me, mine) = view.reports.get_key_value("box1").unwrap();
    read(&Records { world: view.world(), me, mine, lost: &LostCopies::default() })
}

/// The record of box1 after its disk has failed, along with `change`.
fn record_after(mut view: View, change: impl FnOnce(&mut View)) -> MissedWrites {
    let old = resource(&mut view, "box1").clone();
    device(&mut view, "box1").disk = DiskState::Diskless;
    change(&mut view);

    let new = resource(&mut view, "box1").clone();
    let update = with_records(&view, |records| records.on_change(Some(&old), &new));
    update.map_or_else(|| leg(&view, "box1").missed_writes().cloned(), |(_, record)| record).unwrap()
}

#[test]
fn a_loss_beside_a_diskless_primary_is_unwitnessed() {
    let view = healthy("3 9", PAIR);
    assert!(!record_after(view.clone(), |_| {}).unwitnessed);
    assert!(record_after(view, |view| peer(view, "box3").role = Role::Primary).unwitnessed);
}

#[test]
fn an_unlisted_copy_stays_unlisted() {
    let mut view = healthy("3 9", "replicas=3");
    list(&mut view, "box1", "box3");
    peer(&mut view, "box3").connection = ConnectionState::Connecting;
    assert_eq!(record_after(view.clone(), |_| {}).copies, node_ids(&view, &["box3"]));
}

#[test]
fn a_copy_that_was_not_in_sync_is_not_listed() {
    let mut view = healthy("3 9", "replicas=3");
    other_copy(&mut view).replication = ReplicationState::WFBitMapS;
    let record = record_after(view.clone(), |view| device(view, "box1").quorum = Some(false));
    assert_eq!(record.copies, node_ids(&view, &["box3"]));
}

#[test]
fn a_record_inherits_the_list_of_a_lost_copy() {
    let mut view = healthy("3 9", "replicas=3");
    list(&mut view, "box1", "box3");
    list(&mut view, "box3", "box2");
    device(&mut view, "box3").disk = DiskState::Diskless;

    let (_, record) = with_records(&view, |records| records.inherited()).pop().unwrap();
    assert_eq!(record.unwrap().copies, node_ids(&view, &["box2", "box3"]));
}

#[test]
fn nobody_vouches_for_a_copy_that_lost_its_disk() {
    let mut view = healthy("3 9", PAIR);
    let vouched = |view: &View| vouching::review(&leg(view, "box3"), None).unwrap().copies;
    assert_eq!(vouched(&view), node_ids(&view, &["box1", "box2"]));

    list(&mut view, "box1", "box2");
    assert_eq!(vouched(&view), node_ids(&view, &["box2"]));
}

fn is_ahead_when_away(mut view: View) -> bool {
    view.alive.remove("box1");
    leg(&view, "box1").may_be_ahead()
}

#[test]
fn a_primary_beside_only_its_tie_breaker_may_be_ahead() {
    let mut view = healthy("3 9", PAIR);
    resource(&mut view, "box1").role = Role::Primary;
    assert!(!is_ahead_when_away(view.clone()));

    peer(&mut view, "box2").connection = ConnectionState::Connecting;
    assert!(is_ahead_when_away(view));
}

#[test]
fn a_copy_that_was_lost_alone_may_be_ahead() {
    let mut view = healthy("3 9", PAIR);
    report(&mut view, "box1").alone.insert("db".to_owned());
    assert!(is_ahead_when_away(view));
}

fn box1_doubts(view: &View, voter: &str) -> bool {
    doubted(&view.world(), &name("box1"), "db", db(view).legs[voter].node_id).is_some()
}

#[test]
fn a_former_copy_is_doubted() {
    let mut view = healthy("3 9", PAIR);
    assert!(!box1_doubts(&view, "box3"));

    db_mut(&mut view).legs.get_mut("box3").unwrap().had_copy = true;
    assert!(box1_doubts(&view, "box3"));
}

#[test]
fn a_copy_that_was_lost_alone_is_doubted() {
    let mut view = healthy("3 9", PAIR);
    device(&mut view, "box2").disk = DiskState::Diskless;
    assert!(!box1_doubts(&view, "box2"));

    report(&mut view, "box2").alone.insert("db".to_owned());
    assert!(box1_doubts(&view, "box2"));
}

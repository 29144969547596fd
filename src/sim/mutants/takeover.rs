//! Obstacles to a takeover that no script meets. Each test edits the survivor of two boxes, which may take over otherwise.

use std::sync::Arc;

use holdfast_core::node::{
    Node,
    tamper::{beliefs, takeover_refusal},
};
use holdfast_model::{
    drbd::{DiskState, Resource, Role, numbers::META_NAME},
    intent::Assignment,
    report::Known,
    util::shared::Shared,
    values::names::{BoxName, VolumeId},
};

use crate::{Command, Session};

/// Asserts that box2 refuses a takeover after `change`, with these words.
fn refuses(words: &str, change: impl FnOnce(&mut Node)) {
    let mut session = Session::new();
    for line in ["cluster 2 9", "quiet", "power-off box1", "run 30s"] {
        session.command(&Command::parse(line).unwrap());
    }
    let node = &mut session.world.boxes[1].mind.as_mut().unwrap().node;
    *beliefs(node).adrift = false;
    assert_eq!(takeover_refusal(node), None);

    change(node);
    let refusal = takeover_refusal(node).unwrap();
    assert!(refusal.text.contains(words), "{refusal}");
}

fn meta(node: &mut Node) -> &mut Assignment {
    beliefs(node).intent.assignments.get_mut(&VolumeId::meta()).unwrap()
}

fn resources<'a>(node: &'a mut Node, on: &str) -> &'a mut Shared<String, Resource> {
    let Known::Known(all) = &mut Arc::make_mut(beliefs(node).reports.get_mut(on).unwrap()).drbd else {
        panic!("{on} sees DRBD")
    };
    all
}

fn store<'a>(node: &'a mut Node, on: &str) -> &'a mut Resource {
    resources(node, on).get_mut(META_NAME).unwrap()
}

/// box1 is reachable again, with its last report, but does not lead.
fn hear_box1(node: &mut Node) {
    beliefs(node).alive.insert(BoxName::new("box1").unwrap());
    Arc::make_mut(beliefs(node).reports.get_mut("box1").unwrap()).leader = None;
}

#[test]
fn a_removed_box() {
    refuses("box2 was removed", |node| drop(beliefs(node).intent.members.remove("box2")));
}

#[test]
fn a_box_that_is_being_removed() {
    refuses("is being removed", |node| beliefs(node).intent.members.get_mut("box2").unwrap().leaving = true);
}

#[test]
fn the_only_candidate() {
    refuses("the only box that can lead", |node| drop(meta(node).legs.remove("box1")));
}

#[test]
fn a_box_without_a_copy() {
    refuses("has no copy", |node| meta(node).legs.get_mut("box2").unwrap().pool = None);
}

#[test]
fn a_copy_that_is_down() {
    refuses("is down", |node| resources(node, "box2").remove(META_NAME));
}

#[test]
fn a_copy_without_quorum() {
    refuses("has no quorum", |node| store(node, "box2").devices.get_mut(&0).unwrap().quorum = Some(false));
}

#[test]
fn beside_an_inactive_copy() {
    refuses("still exists, and may be the newest", |node| {
        hear_box1(node);
        resources(node, "box1").remove(META_NAME);
    });
}

#[test]
fn beside_a_primary_without_a_good_copy() {
    refuses("box1 has the cluster store in use", |node| {
        hear_box1(node);
        *beliefs(node).adrift = true;
        store(node, "box1").role = Role::Primary;
        for on in ["box1", "box2"] {
            store(node, on).devices.get_mut(&0).unwrap().disk = DiskState::Outdated;
        }
    });
}

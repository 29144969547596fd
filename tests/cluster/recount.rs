//! DRBD 9: when a box has the kernels of its clients count their quorum anew. The model's kernels need no such
//! help; what comes of it on real ones: vm-tests/cases/quorum/undetected-partition.sh.

use std::collections::BTreeMap;

use holdfast_core::node::{Facts, Input, Node, Output};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, PeerDevice, Resource, numbers::META_NAME},
    intent::Assignment,
    report::{Known, Report},
};

use crate::support::builders::{self, NINE, nth};

/// Box1 and box2 have copies, box3 has none.
fn assignment() -> Assignment {
    builders::meta(&[nth(1), nth(2)], &[nth(3)])
}

/// Box1's copy, connected to box3.
fn copy(a: &Assignment, quorum: bool) -> Resource {
    let devices = [(0, PeerDevice { disk: DiskState::Diskless, ..PeerDevice::default() })].into();
    let peer = Peer { connection: ConnectionState::Connected, devices, ..Peer::default() };
    let mut copy = Resource { peers: [(2, peer)].into(), ..builders::up(a, DiskState::UpToDate) };
    copy.devices.get_mut(&0).unwrap().quorum = Some(quorum);
    copy
}

/// Box1's daemon finds the first at its start, and is told of the others. How often it asks after each.
fn recounts(seen: &[Resource]) -> Vec<usize> {
    let report = Report { drbd_version: Some(NINE), ..Report::default() };
    let mut node = Node::new(nth(1), builders::cluster(3, assignment()), false, report, 0);
    let take = |(nr, copy): (usize, &Resource)| {
        let facts = match nr {
            0 => Facts::Drbd(Known::Known(BTreeMap::from([(copy.name.clone(), copy.clone())]))),
            _ => Facts::Resource(copy.name.clone(), Some(copy.clone())),
        };
        let outputs = node.take(0, 0, Input::Facts(facts));
        outputs.iter().filter(|output| matches!(output, Output::Recount(name) if name == META_NAME)).count()
    };
    seen.iter().enumerate().map(take).collect()
}

#[test]
fn each_change_of_the_quorum_is_passed_on_once() {
    let seen = [true, false, false, true].map(|quorum| copy(&assignment(), quorum));
    assert_eq!(recounts(&seen), [0, 1, 0, 1]);
}

#[test]
fn a_quorum_that_was_lost_while_no_daemon_ran_is_passed_on() {
    assert_eq!(recounts(&[copy(&assignment(), false)]), [1]);
}

#[test]
fn somebody_elses_resource_of_that_name_is_left_alone() {
    let others = Assignment { minor: 7, ..assignment() };
    assert_eq!(recounts(&[false, true].map(|quorum| copy(&others, quorum))), [0, 0]);
}

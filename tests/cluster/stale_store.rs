//! DRBD 9: a leader that has kept its quorum alone, and the stale copies of the store that return to it.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_core::node::{Facts, Input, Node, Output};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, PeerDevice, Resource, Role, numbers::META_NAME},
    intent::Intent,
    message::Message,
    report::{Known, Report},
};

use crate::support::builders::{self, NINE, on};

fn intent() -> Intent {
    builders::cluster(3, builders::meta(&[on("box1"), on("box2"), on("box3")], &[]))
}

/// A kernel with this copy of the store, and with these links to other boxes' copies.
fn kernel(
    role: Role,
    disk: DiskState,
    links: &[(&str, ConnectionState, DiskState)],
) -> Known<BTreeMap<String, Resource>> {
    let meta = intent().meta().unwrap().clone();
    let mut resource = Resource { role, ..builders::up(&meta, disk) };
    resource.devices.values_mut().for_each(|device| device.quorum = Some(role == Role::Primary));
    for &(name, connection, disk) in links {
        let devices = BTreeMap::from([(0, PeerDevice { disk, ..PeerDevice::default() })]);
        resource.peers.insert(meta.legs[&on(name)].node_id, Peer { connection, devices, ..Peer::default() });
    }
    Known::Known(BTreeMap::from([(META_NAME.to_owned(), resource)]))
}

/// Gives the node an input at this second, and plays its store. Returns whether it closed the store.
fn take(node: &mut Node, now_s: u64, input: Input) -> bool {
    let mut closed = false;
    for output in node.take(now_s * 1_000, 1_000 + now_s, input) {
        if let Output::OpenStore { .. } = output {
            let records = node.intent().records();
            closed |= take(node, now_s, Input::StoreOpened(Ok(records)));
        } else if let Output::Commit { seq, .. } = output {
            closed |= take(node, now_s, Input::Committed { seq, result: Ok(()) });
        } else {
            closed |= matches!(output, Output::CloseStore);
        }
    }
    closed
}

#[test]
fn a_lone_leader_makes_way_for_a_stale_copy_and_leads_on_if_that_stays_blocked() {
    use ConnectionState::{Connected, Connecting};
    use DiskState::{Inconsistent, Outdated, UpToDate};

    for (disk, link) in [(Outdated, Connecting), (Outdated, Connected), (Inconsistent, Connected)] {
        let report = Report { drbd_version: Some(NINE), ..Report::default() };
        let mut node = Node::new(on("box3"), intent(), false, report.clone(), 0);
        let alone =
            kernel(Role::Primary, UpToDate, &[("box1", Connecting, disk), ("box2", Connecting, Outdated)]);
        take(&mut node, 0, Input::Facts(Facts::Drbd(alone)));
        take(&mut node, 99, Input::Tick);
        assert!(node.leads());

        let returned =
            Report { drbd: kernel(Role::Secondary, disk, &[("box3", link, UpToDate)]).shared(), ..report };
        take(&mut node, 100, Input::LinkUp(on("box1")));
        assert!(take(&mut node, 100, Input::Message(on("box1"), Message::Report(Arc::new(returned)))));

        for (now_s, leads) in [(109, false), (110, true), (159, true), (160, false)] {
            take(&mut node, now_s, Input::Tick);
            assert_eq!(node.leads(), leads, "at {now_s} s, with a {disk} copy that is {link:?}");
        }
    }
}

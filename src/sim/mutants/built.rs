//! States that the model's kernels and leader never produce, or leave too quickly for a script: a healthy cluster, edited.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_core::{
    plan::{
        here::Here,
        missing_disks::{MissingDisks, WAIT_MS},
        plan,
    },
    world::{replica::Replica, view::View},
};
use holdfast_model::{
    drbd::{Device, Peer, PeerDevice, Resource, res_file},
    intent::{Assignment, Change, Record},
    report::{Known, Report},
};

use crate::{Command, Session};

/// Copies on box1 and box2. On DRBD 9, box3 breaks ties.
pub(super) const PAIR: &str = "place=box1,box2";

/// `cluster` is the number of boxes and DRBD's major version, and `spec` places the volume db.
pub(super) fn healthy(cluster: &str, spec: &str) -> View {
    let mut session = Session::new();
    let (found, place) = (format!("cluster {cluster}"), format!("write volumes/db/spec size=64M {spec}"));
    for line in [&found, "mkdir volumes/db", &place, "quiet"] {
        assert!(session.command(&Command::parse(line).unwrap()).is_empty());
    }
    session.world.view(0).unwrap()
}

pub(super) fn db(view: &View) -> &Assignment {
    view.intent.assignment_of("db").unwrap()
}

pub(super) fn db_mut(view: &mut View) -> &mut Assignment {
    let intent = Arc::make_mut(&mut view.intent);
    intent.assignments.get_mut(&intent.volumes["db"].id).unwrap()
}

pub(super) fn put(view: &mut View, record: Record) {
    Arc::make_mut(&mut view.intent).apply(&[Change::Put(record)]);
}

pub(super) fn leg<'a>(view: &'a View, on: &str) -> Replica<'a> {
    Replica::all(&view.world(), db(view)).find(|leg| leg.on.as_str() == on).unwrap()
}

pub(super) fn report<'a>(view: &'a mut View, on: &str) -> &'a mut Report {
    Arc::make_mut(view.reports.get_mut(on).unwrap())
}

pub(super) fn resource<'a>(view: &'a mut View, on: &str) -> &'a mut Resource {
    let Known::Known(all) = &mut report(view, on).drbd else { panic!("{on} sees DRBD") };
    all.get_mut("db").unwrap()
}

pub(super) fn device<'a>(view: &'a mut View, on: &str) -> &'a mut Device {
    resource(view, on).devices.get_mut(&0).unwrap()
}

/// DRBD 9: the leg on that box, as box1 sees it.
pub(super) fn peer<'a>(view: &'a mut View, on: &str) -> &'a mut Peer {
    let node_id = db(view).legs[on].node_id;
    resource(view, "box1").peers.get_mut(&node_id).unwrap()
}

/// The copy on box2, as box1 sees it.
pub(super) fn other_copy(view: &mut View) -> &mut PeerDevice {
    peer(view, "box2").devices.get_mut(&0).unwrap()
}

/// What that box plans for db.
pub(super) fn plan_of(view: &View, on: &str) -> String {
    let (me, report) = view.reports.get_key_value(on).unwrap();
    let mut missing = MissingDisks::default();
    for now_ms in [0, WAIT_MS] {
        missing.look(&report.vgs, view.intent.pools.keys(), &BTreeSet::new(), &BTreeSet::new(), None, now_ms);
    }

    let (errors, stale, verdicts) = &Default::default();
    let here = Here {
        world: view.world(),
        me,
        report,
        current: true,
        adrift: false,
        begins_anew: false,
        missing: &missing,
        errors,
        stale,
        verdicts,
    };
    let removals = Vec::from_iter(view.intent.removals.iter().filter(|(_, removal)| &removal.on == me));
    let own = view.intent.assignment_of("db").and_then(|a| Some((a, a.legs.get(me)?)));
    let crc = own.map_or(0, |(a, _)| res_file::crc(&here.conf(a, report.drbd_version.unwrap())));
    format!("{:?}", plan(&here, "db", &removals, own, crc))
}

//! Each named rule is switched off once, and a test has to notice.

use std::{collections::BTreeSet, fs, path::Path, sync::Arc};

use holdfast_core::{plan::rules, world::view::View};
use holdfast_model::{
    drbd::{DiskState, PeerDevice, ReplicationState, Role},
    intent::Leg,
    mutant,
    report::Known,
    values::names::BoxName,
};
use holdfast_testkit::{
    in_repo,
    rules::{table, unit_test_fails},
};

use super::built::{PAIR, device, healthy, other_copy, peer, plan_of, resource};
use crate::{script, simulate};

/// A script has to need its rule with this many timings, so that it does not depend on a lucky one.
const PROOFS: usize = 3;
/// How many timings are tried at most.
const TIMINGS: u64 = 200;

/// A rule, the box that plans, how the state differs from a healthy one, and a part of the expected plan.
type Case = (&'static str, &'static str, fn(&mut View), &'static str);

/// States that the model's kernels and leader never produce, or leave too quickly for a script to show a difference. The
/// volume has copies on box1 and box2, and box3 breaks ties.
const BUILT: [Case; 10] = [
    (
        "a copy stuck in Negotiating is detached",
        "box1",
        |view| device(view, "box1").disk = DiskState::Negotiating,
        "EndAttach",
    ),
    (
        "a returned disk waits for a silent box that lost its own",
        "box1",
        |view| {
            device(view, "box1").disk = DiskState::Diskless;
            other_copy(view).disk = DiskState::Diskless;
            view.alive.remove("box2");
        },
        "Newest",
    ),
    (
        "a copy whose volume group is gone is detached",
        "box1",
        |view| Arc::make_mut(view.reports.get_mut("box1").unwrap()).vgs = Known::Known([].into()),
        "Detach",
    ),
    (
        "a Primary reconnects to a peer stuck in Negotiating",
        "box1",
        |view| {
            resource(view, "box1").role = Role::Primary;
            other_copy(view).replication = ReplicationState::WFBitMapS;
            device(view, "box2").disk = DiskState::Negotiating;
        },
        "LinkAnew",
    ),
    (
        "a copy that is wrongly taken for stale gets its writes",
        "box1",
        |view| other_copy(view).disk = DiskState::Outdated,
        "ResyncOverlooked",
    ),
    (
        "a resync that only its source began is restarted",
        "box1",
        |view| {
            other_copy(view).disk = DiskState::Consistent;
            other_copy(view).replication = ReplicationState::WFBitMapS;
        },
        "ResyncOverlooked",
    ),
    (
        "such a resync is cancelled if the Primary's copy equals both",
        "box1",
        stall_under_third_copy,
        "LinkAnew",
    ),
    ("an Inconsistent copy that has no resync is reconnected", "box1", strand_other_copy, "LinkAnew"),
    (
        "a diskless Primary changes its addresses last",
        "box3",
        |view| {
            resource(view, "box3").role = Role::Primary;
            Arc::make_mut(&mut view.intent).members.get_mut("box3").unwrap().address = [192, 0, 2, 3].into();
        },
        "InStep",
    ),
    // The first release stored a new copy without marking it as joining.
    (
        "a copy that may be stale gives a new one no vote",
        "box1",
        |view| {
            let intent = Arc::make_mut(&mut view.intent);
            let legs = &mut intent.assignments.get_mut(&intent.volumes["db"].id).unwrap().legs;
            legs.get_mut("box3").unwrap().pool = legs["box1"].pool.clone();
            device(view, "box1").quorum = Some(false);
            view.alive.remove("box2");
        },
        "InStep",
    ),
];

fn strand_other_copy(view: &mut View) {
    other_copy(view).disk = DiskState::Inconsistent;
    device(view, "box2").disk = DiskState::Inconsistent;
}

#[test]
fn an_inconsistent_copy_keeps_its_link_while_a_reconnect_would_not_help() {
    let reasons: [fn(&mut View); 4] = [
        |view| device(view, "box1").disk = DiskState::Outdated,
        |view| resource(view, "box2").role = Role::Primary,
        |view| peer(view, "box3").role = Role::Primary,
        |view| {
            let link = resource(view, "box2").peers.values_mut().last().unwrap();
            link.devices.get_mut(&0).unwrap().replication = ReplicationState::SyncTarget;
        },
    ];
    for (number, reason) in reasons.into_iter().enumerate() {
        let plan = built_plan("box1", |view| {
            strand_other_copy(view);
            reason(view);
        });
        assert!(!plan.contains("LinkAnew"), "{number}: {plan}");
    }
}

/// box3 has a copy and is Primary, and box1 waits for the bitmap of box2.
fn stall_under_third_copy(view: &mut View) {
    other_copy(view).disk = DiskState::Consistent;
    other_copy(view).replication = ReplicationState::WFBitMapS;
    let intent = Arc::make_mut(&mut view.intent);
    let legs = &mut intent.assignments.get_mut(&intent.volumes["db"].id).unwrap().legs;
    legs.get_mut("box3").unwrap().pool = legs["box1"].pool.clone();
    let node_id = legs["box3"].node_id;
    resource(view, "box1").peers.get_mut(&node_id).unwrap().role = Role::Primary;
    resource(view, "box3").role = Role::Primary;
    device(view, "box3").disk = DiskState::UpToDate;
}

#[test]
fn a_stalled_resync_keeps_its_marks_unless_the_primary_proves_the_copies_equal() {
    fn link(view: &mut View, nth: usize) -> &mut PeerDevice {
        resource(view, "box3").peers.values_mut().nth(nth).unwrap().devices.get_mut(&0).unwrap()
    }
    let doubts: [fn(&mut View); 6] = [
        |view| device(view, "box3").disk = DiskState::Diskless,
        |view| resource(view, "box3").role = Role::Secondary,
        |view| link(view, 0).disk = DiskState::Outdated,
        |view| link(view, 1).replication = ReplicationState::WFBitMapS,
        |view| assert!(view.alive.remove("box3")),
        |view| {
            let intent = Arc::make_mut(&mut view.intent);
            let legs = &mut intent.assignments.get_mut(&intent.volumes["db"].id).unwrap().legs;
            legs.insert(BoxName::new("client").unwrap(), Leg::new(3, None, 1));
        },
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let plan = built_plan("box1", |view| {
            stall_under_third_copy(view);
            doubt(view);
        });
        assert!(!plan.contains("LinkAnew") && !plan.contains("ResyncOverlooked"), "{number}: {plan}");
    }
}

#[test]
fn a_resync_whose_target_is_the_primary_is_not_cancelled() {
    let plan = built_plan("box1", |view| {
        stall_under_third_copy(view);
        resource(view, "box3").role = Role::Secondary;
        resource(view, "box2").role = Role::Primary;
        let links = resource(view, "box2").peers.values_mut().flat_map(|it| it.devices.values_mut());
        links.for_each(|it| (it.disk, it.client) = (DiskState::UpToDate, false));
    });
    assert!(!plan.contains("LinkAnew"), "{plan}");
}

#[test]
fn a_resync_is_cancelled_if_its_target_has_synced_from_a_third_copy() {
    let plan = built_plan("box1", |view| {
        stall_under_third_copy(view);
        other_copy(view).disk = DiskState::Inconsistent;
    });
    assert!(plan.contains("LinkAnew"), "{plan}");
}

#[test]
fn an_outdated_copy_gets_the_resync_that_it_waits_for() {
    for (state, is_due) in [(ReplicationState::WFBitMapT, true), (ReplicationState::Established, false)] {
        let plan = built_plan("box1", |view| {
            other_copy(view).disk = DiskState::Outdated;
            device(view, "box2").disk = DiskState::Outdated;
            let links = resource(view, "box2").peers.values_mut().flat_map(|it| it.devices.values_mut());
            links.filter(|it| !it.client).for_each(|it| it.replication = state);
        });
        assert_eq!(plan.contains("ResyncOverlooked"), is_due, "{plan}");
    }
}

#[test]
fn an_idle_copy_on_a_replugged_disk_is_detached_unless_it_is_the_last() {
    for (other, is_detached) in [(DiskState::UpToDate, true), (DiskState::Inconsistent, false)] {
        let plan = built_plan("box1", |view| {
            other_copy(view).disk = other;
            if let Known::Known(vgs) = &mut Arc::make_mut(view.reports.get_mut("box1").unwrap()).vgs {
                vgs.values_mut().for_each(|vg| vg.unmapped = ["db.0".to_owned()].into());
            }
        });
        assert_eq!(plan.contains("Detach"), is_detached, "{plan}");
    }
}

fn built_case_fails(rule: &str) -> bool {
    let (_, on, change, expected) = BUILT.iter().find(|(name, ..)| *name == rule).unwrap();
    !built_plan(on, change).contains(expected)
}

/// What that box plans in a healthy cluster after `change`.
fn built_plan(on: &str, change: impl FnOnce(&mut View)) -> String {
    let mut view = healthy("3 9", PAIR);
    change(&mut view);
    plan_of(&view, on)
}

/// Whether a plan script's transcript differs, or a regression seed breaks an invariant. None: an `until` failed, which
/// shows nothing about the rule.
fn script_fails(path: &str, timing: u64) -> Option<bool> {
    let text = fs::read_to_string(in_repo(path)).unwrap();
    let commands = script::commands(&text).unwrap();
    if path.starts_with("tests/plan/") {
        return script::transcript_with_timing(&text, timing).ok().map(|seen| seen != text);
    }
    match simulate::replay(&commands, timing) {
        Ok(unmet) => unmet.is_none().then_some(false),
        Err(_) => Some(true),
    }
}

/// Whether a test fails without the rule, and passes with it.
fn needs(rule: &'static str, fails: impl Fn() -> Option<bool>) -> bool {
    mutant::set(rule);
    let without = fails();
    mutant::set("");
    without == Some(true) && fails() == Some(false)
}

fn is_guarded(rule: &'static str, test: &str) -> bool {
    if test == "-" {
        return needs(rule, || Some(built_case_fails(rule)));
    }
    if let Some(test) = test.strip_prefix("sim::") {
        return unit_test_fails(test, (mutant::VARIABLE, rule));
    }
    let proofs = (0..TIMINGS).filter(|timing| needs(rule, || script_fails(test, *timing)));
    proofs.take(PROOFS).count() == PROOFS
}

/// The names in the tables of `model::rule`, and in the calls of its `is_on`, in and below this path.
fn named_rules(path: &Path) -> BTreeSet<String> {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|it| named_rules(&it.unwrap().path())).collect();
    }

    let text = fs::read_to_string(path).unwrap();
    let tables =
        text.split("Named<Rule>] = &[").skip(1).flat_map(|rest| rest.split("];").next().unwrap().lines());
    let places = tables.chain(text.split("rule::is_on(").skip(1));
    places.filter_map(|place| Some(place.split('"').nth(1)?.to_owned())).collect()
}

fn assert_guarded(rows: &[(&'static str, &str)]) {
    // The core runs its own unit tests without their rules.
    let rows = rows.iter().filter(|(_, test)| !test.starts_with("core::"));
    let unguarded = Vec::from_iter(rows.filter(|(rule, test)| !is_guarded(rule, test)));
    assert!(unguarded.is_empty(), "these tests do not show that their rule is needed: {unguarded:#?}");
}

#[test]
fn each_special_case_rule_is_needed() {
    let rows = &table()[..rules::special_cases().count()];
    assert_eq!(Vec::from_iter(rows.iter().map(|(rule, _)| *rule)), Vec::from_iter(rules::special_cases()));
    assert_guarded(rows);
}

#[test]
fn each_other_named_rule_is_needed() {
    let rows = &table()[rules::special_cases().count()..];
    assert_eq!(
        BTreeSet::from_iter(rows.iter().map(|(rule, _)| (*rule).to_owned())),
        ["src/model", "src/core"].into_iter().flat_map(|it| named_rules(&in_repo(it))).collect()
    );
    assert_guarded(rows);
}

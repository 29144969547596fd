//! Many volumes: what is looked up is what a search would find, and all of them fit.

use std::collections::BTreeSet;

use holdfast_core::world::view::View;
use holdfast_edge::peer::types::MAX_MESSAGE_BYTES;
use holdfast_model::{
    drbd::{
        minor_of,
        numbers::{DEVICES_MAX, META_MINOR, META_PORT, Numbers, PEER_PORT},
    },
    intent::{Intent, Leg, Record},
    report::{Known, Lv, Report, changes::ReportChanges},
    storage::lv::lv_size_for,
    values::names::{BoxName, VolumeName},
};
use holdfast_sim::{Command, Session};

fn tell(session: &mut Session, line: &str) -> Vec<String> {
    session.command(&Command::parse(line).unwrap())
}

/// Compares each answer that is kept with a search; the bytes that are promised on all boxes.
fn compare(view: &View) -> u64 {
    let (intent, world) = (&*view.intent, view.world());
    let all = || intent.assignments.values();
    for name in ["a", "b", "c", "a.2", "b.2"] {
        assert_eq!(intent.assignment_of(name), all().find(|a| a.resource == name));
    }
    let free = (0..).map_while(Numbers::at).filter(|n| all().all(|a| a.minor != n.minor));
    assert!(intent.unassigned_numbers().take(5).eq(free.take(5)));
    let mut promised = 0;
    for (on, report) in &view.reports {
        assert_eq!(intent.legs_on(on), all().filter(|a| a.legs.contains_key(on)).count());
        for (pool, vg) in report.vgs.known().into_iter().flatten() {
            let copies = all().filter(|a| a.legs.get(on).is_some_and(|leg| leg.pool.is_some()));
            let lacks = copies.map(|a| {
                let there = vg.lvs.of_leg(&a.id, a.legs[on].life).map_or(0, |lv| lv.size.bytes());
                lv_size_for(a.size, report.drbd_version.unwrap(), a.peers).bytes().saturating_sub(there)
            });
            let lacks: u64 = lacks.sum();
            assert_eq!(world.promised(on, report, pool), lacks, "{on}");
            promised += lacks;
        }
    }
    promised
}

#[test]
fn what_is_looked_up_is_what_a_search_finds_also_in_an_older_view() {
    let mut session = Session::new();
    tell(&mut session, "cluster 4 9");
    let (mut views, mut promised) = (Vec::new(), 0);
    for line in [
        "mkdir volumes/a",
        "write volumes/a/size 64M",
        "mkdir volumes/b",
        "write volumes/b/size 128M",
        "write volumes/a/size 256M",
        "mv volumes/a volumes/c",
        "mkdir volumes/a",
        "write volumes/a/size 64M",
        "write volumes/b/replicas 3",
        "rmdir volumes/b",
    ] {
        assert_eq!(tell(&mut session, line), Vec::<String>::new(), "{line}");
        for _ in 0..30 {
            let view = session.world.view(0).unwrap();
            promised += compare(&view);
            views.push(view);
            tell(&mut session, "run 200ms");
        }
    }
    assert!(promised > 0, "no LV was ever seen on its way");
    assert_eq!(views.iter().rev().map(compare).sum::<u64>(), promised);
    let last = &views.last().unwrap().intent;
    assert_eq!(**last, Intent::from_records(last.records()), "what is kept is no part of it");
}

#[test]
fn no_two_devices_have_one_minor_and_no_two_volumes_one_port() {
    let all: Vec<_> = (0..).map_while(Numbers::at).collect();
    assert_eq!(all.len(), 10_999);
    // As 0.1.0 gave them out.
    assert_eq!([all[0], all[998]].map(|n| (n.minor, n.port)), [(1_000, 7_000), (1_998, 7_998)]);
    let (mut minors, mut ports) = (BTreeSet::from([META_MINOR]), BTreeSet::from([META_PORT, PEER_PORT]));
    for (place, numbers) in all.iter().enumerate() {
        assert!(ports.insert(numbers.port) && numbers.are_given_out(), "{numbers:?}");
        assert!((0..=DEVICES_MAX).all(|nr| minors.insert(minor_of(numbers.minor, nr))), "{numbers:?}");
        assert_eq!(Numbers::place_of(numbers.minor), Some(place));
    }
    assert!(minors.last() < Some(&(1 << 20)), "the kernel has 20 bits for a minor");
    assert_eq!((0..200_000).chain([u32::MAX]).filter_map(Numbers::place_of).count(), all.len());
    assert!(!Numbers { minor: 20_000, port: 7_000 }.are_given_out());
}

#[test]
fn the_most_volumes_with_the_most_legs_and_the_longest_names_are_one_message() {
    let mut session = Session::new();
    for line in ["cluster 3 9", "mkdir volumes/a", "write volumes/a/size 64M", "quiet"] {
        assert_eq!(tell(&mut session, line), Vec::<String>::new(), "{line}");
    }
    let intent = session.world.view(0).unwrap().intent;
    let mut volume = intent.volumes["a"].clone();
    let mut a = intent.assignments[&volume.id].clone();
    volume.name = VolumeName::new("v".repeat(48)).unwrap();
    a.resource = volume.name.to_string();
    let boxes = (0..24).map(|nr| BoxName::new(format!("b{nr:047}")).unwrap());
    volume.clients = boxes.clone().take(16).collect();
    a.legs = boxes.map(|on| (on, Leg::new(31, intent.pool_of(&volume), 1))).collect();
    let each = serde_json::to_vec(&[Record::Volume(volume), Record::Assignment(a)]).unwrap().len();
    assert!(each * (0..).map_while(Numbers::at).count() < MAX_MESSAGE_BYTES, "{each}");
}

#[test]
fn a_new_lv_is_told_in_as_many_bytes_among_a_thousand_as_among_a_hundred() {
    let mut session = Session::new();
    assert_eq!(tell(&mut session, "cluster 1 9"), Vec::<String>::new());
    let first = &session.world.view(0).unwrap().reports["box1"];
    let with = |numbers: &mut dyn Iterator<Item = usize>| {
        let mut report = Report::clone(first);
        let Known::Known(vgs) = &mut report.vgs else { panic!("the model sees its groups") };
        let vg = vgs.values_mut().next().unwrap();
        for name in numbers.map(|nr| format!("v{nr:04}.0")) {
            vg.lying.values_mut().next().unwrap().insert(name.clone());
            let lv = Lv { name, ..vg.lvs[0].clone() };
            vg.lvs.push(lv);
        }
        report
    };
    let bytes = [100, 1_000].map(|count| {
        let (old, new) = (with(&mut (0..count).filter(|nr| *nr != 50)), with(&mut (0..count)));
        let sent = serde_json::to_vec(&ReportChanges::between(&old, &new).shorter(&old)).unwrap();
        assert_eq!(serde_json::from_slice::<ReportChanges>(&sent).unwrap().onto(&old).vgs, new.vgs);
        sent.len()
    });
    assert_eq!(bytes[0], bytes[1]);
}

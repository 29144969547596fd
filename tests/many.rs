//! Many volumes: what is looked up is what a search would find.

use holdfast::{
    core::{
        model::{intent::Intent, lv::lv_size_for, numbers::Numbers},
        world::view::View,
    },
    sim::{Command, Session},
};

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
                lv_size_for(a.size, report.drbd_version.unwrap()).bytes().saturating_sub(there)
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
    assert_eq!(views.iter().rev().map(|view| compare(view)).sum::<u64>(), promised);
    let last = &views.last().unwrap().intent;
    assert_eq!(**last, Intent::from_records(last.records()), "what is kept is no part of it");
}

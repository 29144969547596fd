//! The plans of `holdfast balance`, carried out on model boxes.

use std::collections::BTreeSet;

use holdfast_model::layout::EVEN;
use holdfast_sim::{Command, Rng, Session};
use holdfast_tools::balance::plan::{self, Plan};
use holdfast_tree::inventory::{Inventory, Scope};

fn run(session: &mut Session, lines: &str) {
    for line in lines.split("; ") {
        assert_eq!(session.command(&Command::parse(line).unwrap()), Vec::<String>::new(), "{line}");
    }
}

fn plan(session: &Session) -> Plan {
    plan::all(&Inventory::of(&session.world.view(0).unwrap(), &Scope::Status), &BTreeSet::new()).remove(0)
}

/// box1 to box3 have 24 volumes, which are a quarter written if they are thin. box4 is empty.
fn uneven(drbd: u8, kind: &str, seed: u64) -> Session {
    let (mut session, mut rng) = (Session::new(), Rng::new(seed));
    run(
        &mut session,
        &format!("cluster 4 {drbd} 8G; write pools/main/kind {kind}; write nodes/box4/duty away"),
    );
    for nr in 0..24 {
        let mib = rng.within(2, 8) * 64;
        let size = if kind == "thin" { mib * 4 } else { mib };
        run(
            &mut session,
            &format!("mkdir volumes/v{nr}; write volumes/v{nr}/size {size}M; quiet; occupy v{nr} {mib}M"),
        );
    }
    run(&mut session, "write nodes/box4/duty active; run 70s");
    session
}

fn apply(session: &mut Session, plan: &Plan) {
    for it in &plan.moves {
        let on = format!("volumes/{}/on", it.volume);
        run(session, &format!("mv {on}/{} {on}/{}; quiet; occupy {} 4K", it.from, it.to, it.volume));
    }
    run(session, "run 70s");
}

#[test]
fn an_empty_box_is_filled_with_little_copying_and_a_second_plan_is_empty() {
    for (drbd, kind, seed) in [(9, "lvm", 1), (8, "lvm", 2), (9, "thin", 3), (8, "thin", 4)] {
        let mut session = uneven(drbd, kind, seed);
        let first = plan(&session);
        assert!(first.moves.iter().all(|it| it.to == "box4"), "{first:?}");
        let mean = first.boxes.iter().map(|(_, before, _)| before.used.bytes()).sum::<u64>() / 4;
        assert!(
            (mean / 2..mean * 11 / 10).contains(&first.moves.iter().map(|it| it.bytes.bytes()).sum()),
            "{first:?}"
        );

        apply(&mut session, &first);
        let second = plan(&session);
        assert!(
            second.moves.is_empty() && second.difference() <= EVEN,
            "{kind} on {drbd}: {first:?} {second:?}"
        );
        assert_eq!(session.world.check.broken, None);
    }
}

#[test]
fn place_spread_and_use_keep_copies_where_they_are() {
    let mut session = uneven(9, "lvm", 1);
    for (on, room) in [(1, "a"), (2, "b"), (3, "c"), (4, "a")] {
        run(&mut session, &format!("write nodes/box{on}/labels room={room}"));
    }
    run(&mut session, "write groups/default/spread room; quiet");
    let spread = plan(&session);
    let [used, listed, ..] = &spread.moves[..] else { panic!("{spread:?}") };
    run(&mut session, &format!("use {} {}", used.volume, used.from));
    run(&mut session, &format!("write volumes/{}/place box1 box2 box3; quiet", listed.volume));

    let bound = plan(&session);
    assert!(
        bound
            .moves
            .iter()
            .all(|it| it.volume != listed.volume && (&it.volume, &it.from) != (&used.volume, &used.from))
    );
    apply(&mut session, &bound);
    run(&mut session, "until file box1 health ok");
    assert!(plan(&session).moves.is_empty());
}

#[test]
fn snapshots_keep_their_copies_only_in_a_thick_pool() {
    for kind in ["thin", "lvm"] {
        let mut session = uneven(9, kind, 3);
        (0..24).for_each(|nr| run(&mut session, &format!("mkdir volumes/v{nr}/snapshots/s; quiet")));
        let holders = |session: &mut Session, volume: &str| {
            session
                .command(&Command::parse(&format!("cat volumes/{volume}/snapshots/s/on")).unwrap())
                .concat()
        };

        let plan = plan(&session);
        let with_snapshot =
            plan.moves.iter().filter(|it| holders(&mut session, &it.volume).contains(&it.from)).count();
        assert!(
            !plan.moves.is_empty() && with_snapshot == if kind == "thin" { plan.moves.len() } else { 0 },
            "{plan:?}"
        );

        apply(&mut session, &plan);
        for it in &plan.moves {
            let now = holders(&mut session, &it.volume);
            assert!(!now.contains(&it.from) && now.contains(&it.to) == (kind == "thin"), "{it:?}: {now}");
        }
    }
}

#[test]
fn a_service_moves_only_to_a_box_that_can_run_it() {
    for (fault, moves) in [("quiet", true), ("service box3 lacks", false)] {
        let mut session = Session::new();
        run(&mut session, &format!("cluster 3 9 4G; {fault}; write nodes/box3/duty away"));
        for name in ["a", "b", "c"] {
            let it = format!("volumes/{name}");
            run(&mut session, &format!("mkdir {it}; write {it}/spec size=1G filesystem=ext4; quiet"));
            run(&mut session, &format!("write {it}/serve mount=/srv/{name} units={name}.service; quiet"));
        }
        run(&mut session, "write nodes/box3/duty active; run 70s");
        assert_eq!(!plan(&session).moves.is_empty(), moves, "{fault}");
    }
}

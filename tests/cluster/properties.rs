//! What holds whatever is asked for, on whole model clusters. Single stories are plan scripts (tests/plan).

use std::collections::BTreeSet;

use holdfast_model::{drbd::DrbdVersion, intent::Record};
use holdfast_sim::{Command, Session};

fn session(lines: &[&str]) -> Session {
    let mut session = Session::new();
    for line in lines {
        assert_eq!(tell(&mut session, line), Vec::<String>::new(), "{line}");
    }
    session
}

fn tell(session: &mut Session, line: &str) -> Vec<String> {
    session.command(&Command::parse(line).unwrap())
}

#[test]
fn what_is_refused_changes_nothing() {
    let mut session = session(&[
        "cluster 3 9",
        "mkdir volumes/db",
        "write volumes/db/size 256M",
        "plug box1 sdc 4G ext4",
        "quiet",
    ]);
    let before = session.world.check.durable.clone();
    let cases = [
        ("mkdir volumes/db", "EEXIST"),
        ("rmdir volumes/no", "ENOENT"),
        ("write volumes/db/size 128M", "EINVAL"),
        ("write volumes/db/size 1T", "ENOSPC"),
        ("write volumes/db/spec size=1G place=box1,box9", "ENOENT"),
        ("write volumes/db/replicas 0", "EINVAL"),
        ("write volumes/db/replicas 200", "EOPNOTSUPP"),
        ("write volumes/db/spec size=1G replicas=4", "ENOSPC"),
        ("write nodes/box1/disks/sdc/pool main", "EPERM"),
        ("rmdir pools/main", "EBUSY"),
        ("rmdir nodes/box1", "EBUSY"),
        ("write token 0", "EINVAL"),
    ];
    for at in ["box1", "box2"] {
        for (line, errno) in cases {
            let said = tell(&mut session, &format!("on {at} {line}"));
            assert!(said.len() == 1 && said[0].starts_with(&format!("{errno}: ")), "{line}: {said:?}");
        }
    }
    tell(&mut session, "quiet");
    assert_eq!(session.world.check.durable, before);
}

#[test]
fn a_volume_that_goes_while_it_is_made_leaves_nothing() {
    let mut seen = BTreeSet::new();
    for after_ms in (0..3_000).step_by(100) {
        for cut in [false, true] {
            let made = ["cluster 3 9", "mkdir volumes/db", "write volumes/db/spec size=64M place=box1,box2"];
            let mut session = session(&made);
            tell(&mut session, &format!("run {after_ms}"));
            if cut {
                tell(&mut session, "cut box1 box2");
            }
            let lvs = |session: &mut Session| {
                tell(session, "show disks").iter().filter(|l| l.contains("/db.0")).count()
            };
            seen.insert(lvs(&mut session));
            assert_eq!(tell(&mut session, "rmdir volumes/db"), Vec::<String>::new(), "{after_ms} {cut}");
            ["run 20s", "mend", "quiet"].iter().for_each(|line| drop(tell(&mut session, line)));
            assert_eq!(lvs(&mut session), 0, "{after_ms} {cut}");
            assert!(
                session.world.check.broken.is_none(),
                "{after_ms} {cut}: {:?}",
                session.world.check.broken
            );
        }
    }
    assert!(seen.len() > 1, "before its LVs were made, and after: {seen:?}");
}

/// The secret of the token, as the cluster's store has it.
fn token(session: &Session) -> String {
    match session.world.check.durable.get("cluster") {
        Some(Record::Cluster(cluster)) => cluster.join_secret.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_a_removed_box_or_a_stolen_disk_knows_lets_nobody_in() {
    for how in ["rmdir nodes/box4", "power-off box4", "write nodes/box4/key new"] {
        let mut session = session(&["cluster 4 9", "quiet"]);
        let before = token(&session);
        tell(&mut session, how);
        if how.starts_with("power-off") {
            tell(&mut session, "run 5s");
            assert_eq!(tell(&mut session, "rmdir nodes/box4"), Vec::<String>::new());
        }
        tell(&mut session, "quiet");
        let is_out = !session.world.check.durable.contains_key("member/box4");
        assert_eq!(is_out, !how.ends_with("new"), "{how}");
        assert_ne!(token(&session), before, "{how}");
        let known = session.world.boxes[3].saved.as_ref().and_then(|records| records.get("cluster"));
        let Some(Record::Cluster(known)) = known else { panic!("it forgot its cluster") };
        assert_eq!(known.join_secret == token(&session), !is_out, "{how}");
        assert!(session.world.check.broken.is_none(), "{how}: {:?}", session.world.check.broken);
    }
}

#[test]
fn many_writes_at_once_are_all_answered() {
    let mut session = session(&["cluster 1 9"]);
    let before = session.world.answers.len();
    (0..300).for_each(|n| drop(tell(&mut session, &format!("ask box1 mkdir volumes/v{n}"))));
    tell(&mut session, "run 15s");
    let answers: Vec<_> = session.world.answers.values().skip(before).collect();
    assert_eq!(answers.len(), 300);
    assert!(answers.iter().filter(|answer| answer.is_ok()).count() >= 100);
    assert!(session.world.check.broken.is_none());
}

/// The first boxes have DRBD 9.3.1 from now on.
fn upgrade(session: &mut Session, boxes: usize) {
    session.world.version = DrbdVersion { major: 9, minor: 3, patch: 1 };
    for n in 1..=boxes {
        for line in [format!("crash box{n}"), format!("start box{n}"), "quiet".to_owned()] {
            assert_eq!(tell(session, &line), Vec::<String>::new(), "{line}");
        }
    }
}

#[test]
fn clients_do_not_vote_once_all_boxes_know_how() {
    let made = [
        "cluster 5 9 4G 92", // this seed makes box4 the tie-breaker
        "mkdir volumes/db",
        "write volumes/db/spec size=64M place=box1,box2",
        "quiet",
        "mkdir volumes/db/on/box3",
        "mkdir volumes/db/on/box5",
        "quiet",
        "use db box1",
    ];
    for (upgraded, goes_on) in [(0, false), (4, false), (5, true)] {
        let mut session = session(&made);
        upgrade(&mut session, upgraded);
        // Box4 is left to break the tie.
        for line in ["power-off box3", "power-off box5", "run 5s", "power-off box2", "run 5s"] {
            tell(&mut session, line);
        }
        assert_eq!(tell(&mut session, "put db box1").is_empty(), goes_on, "{upgraded} boxes upgraded");
    }
}

#[test]
fn one_box_breaks_ties_whatever_becomes_of_clients() {
    let made = ["cluster 4 9", "mkdir volumes/db", "write volumes/db/spec size=64M place=box1,box2", "quiet"];
    // With box4 as it was, the client has to vote: another tie-breaker could not read that it does not.
    for upgraded in [3, 4] {
        let mut session = session(&made);
        upgrade(&mut session, upgraded);
        let client = if tell(&mut session, "ls volumes/db/on").contains(&"box3".to_owned()) { 4 } else { 3 };
        for line in [format!("mkdir volumes/db/on/box{client}"), "quiet".to_owned()] {
            assert_eq!(tell(&mut session, &line), Vec::<String>::new(), "{line}");
        }
        let is_lost = |session: &mut Session, line: &str| {
            assert_eq!(tell(session, line), Vec::<String>::new(), "{line}");
            assert_eq!(tell(session, "quiet"), Vec::<String>::new(), "{line}");
            tell(session, "cat volumes/db/status").iter().any(|line| line.contains("none can be lost"))
        };
        assert!(!is_lost(&mut session, "run 1s"));
        tell(&mut session, &format!("power-off box{client}"));
        tell(&mut session, "run 5s");
        // One that leads next has not heard of the box that is away.
        for line in ["crash box2", "start box2", "run 10s", "write preferred-leader box2"] {
            tell(&mut session, line);
        }
        is_lost(&mut session, "run 20s");
        tell(&mut session, "use db box1");
        tell(&mut session, "power-off box2");
        tell(&mut session, "run 20s");
        assert_eq!(tell(&mut session, "put db box1").is_empty(), upgraded == 4, "{upgraded}");
        for line in ["power-on box2", "unuse db box1"] {
            tell(&mut session, line);
        }
        tell(&mut session, &format!("power-on box{client}"));
        tell(&mut session, "quiet");
        assert!(!is_lost(&mut session, &format!("rmdir volumes/db/on/box{client}")), "{upgraded}");
    }
}

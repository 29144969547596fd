//! `events` tells what happened.

use holdfast_model::activity::Event;

use super::site::{FAULTS, Site, THIN};

/// Kind, path and first word of each event.
fn story(site: &mut Site) -> Vec<String> {
    let short =
        |it: Event<'_>| format!("{} {} {}", it.kind, it.path, it.text.split([' ', ':', ',']).next().unwrap());
    site.read("events").lines().map(|line| short(Event::parse(line).unwrap())).collect()
}

#[test]
fn a_survivor_tells_what_died_what_took_over_and_when_redundancy_was_back() {
    let mut site = FAULTS[0].happen();
    let leader = format!("leader . {}", site.status().leader.unwrap());
    site.run("power-on box1; run 2m; crash box2; start box2; run 1m");
    let story = story(&mut site);
    assert!(leader != "leader . box1" && story.contains(&leader), "{story:#?}");
    let mut rest = story.iter();
    for expected in [
        "state nodes/box1 away",
        "redundancy . reduced",
        "problem nodes/box1 box-away",
        "used-by volumes/db box2",
        "state nodes/box1 up",
        "redundancy . full",
        "cleared nodes/box1 box-away",
        "daemon . started",
    ] {
        assert!(rest.any(|event| event == expected), "{expected}: {story:#?}");
    }
    assert!(!rest.any(|event| event.starts_with("problem")), "a restart is no problem: {story:#?}");
}

#[test]
fn each_fault_is_logged_once_also_across_a_restart() {
    for fault in FAULTS {
        let mut site = fault.happen();
        site.run("run 1m; crash box2; start box2; run 2m");
        let story = story(&mut site);
        assert_eq!(
            story.iter().filter(|event| event.ends_with(fault.code)).count(),
            1,
            "{}: {story:#?}",
            fault.code
        );
    }
}

#[test]
fn a_full_pool_does_not_clear_because_it_cannot_be_seen() {
    let mut site = FAULTS[1].happen();
    site.run("blind box1 lvm; run 2m; power-off box1; run 1m");
    assert!(!story(&mut site).contains(&"cleared nodes/box1/pools/fast pool-full".to_owned()));
}

#[test]
fn a_failover_is_logged_with_its_reason() {
    let mut site = Site::new("cluster 3 8");
    site.run("write volumes/db/serve mount=/srv/db; write volumes/db/serve-on box1; run 5s; service box1 fails; run 5s");
    let events = site.read("events");
    let mut rest = events.lines();
    for text in ["running on box1", "failed on box1: the model's unit has failed", "running on box2"] {
        assert!(rest.any(|line| line.ends_with(&format!("serving volumes/db {text}"))), "{text}: {events}");
    }
}

#[test]
fn a_split_brain_offers_no_copy_on_a_box_that_is_away() {
    let mut site = FAULTS.iter().find(|fault| fault.code == "split-brain").unwrap().happen();
    site.run("power-off box1; run 20s");
    let health = site.read("health");
    assert!(
        health.contains("to keep the copy on box1, bring that box back first; `echo only box2 >"),
        "{health}"
    );
}

#[test]
fn a_purge_for_space_is_logged_once() {
    let mut site = Site::new(THIN);
    site.run("write trash-keep 1d; mkdir volumes/old; write volumes/old/spec size=3G place=box1,box2; quiet");
    site.run("occupy old 3G; rmdir volumes/old; quiet; use db box1; run 10s");
    let purges =
        |site: &mut Site| story(site).iter().filter(|it| it.starts_with("purged trash/old@")).count();
    assert_eq!(purges(&mut site), 0);
    site.run("occupy db 500M; run 10s; crash box2; start box2; run 1m");
    assert_eq!(purges(&mut site), 1);
}

#[test]
fn a_burst_of_creates_alerts_nobody_until_something_fails() {
    for drbd in [8, 9] {
        let mut site = Site::new(&format!("cluster 3 {drbd} 2T"));
        site.session.world.boxes.iter_mut().for_each(|it| it.zeroes = false);
        for nr in 0..10 {
            site.run(&format!(
                "mkdir volumes/v{nr}; write volumes/v{nr}/spec size=50G replicas={}",
                1 + nr % 2
            ));
        }
        // As platforms do it: one copy first.
        site.run("run 10s");
        (0..10).for_each(|nr| site.run(&format!("write volumes/v{nr}/replicas 2")));
        site.run("run 90s");
        let (story, health) = (story(&mut site), site.read("health"));
        assert!(!story.iter().any(|it| it.starts_with("problem") || it.ends_with("reduced")), "{story:#?}");
        assert_eq!(health.matches("until the initial sync ends").count(), 10, "{health}");
        assert!(site.read("metrics").contains("holdfast_problems{severity=\"warning\"} 10"));
        site.run("power-off box3; run 30s");
        assert!(
            site.status()
                .problems
                .iter()
                .any(|it| it.path.starts_with("volumes/v") && it.code != "initial-sync")
        );
    }
}

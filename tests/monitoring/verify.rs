//! Scheduled verification. The model verifies a slice in 82 seconds, and keeps rotten blocks in the first or the last.

use std::sync::Arc;

use holdfast_core::status;
use holdfast_model::intent::Group;
use holdfast_tree::inventory::{Inventory, Scope};

use super::site::Site;

const CHECKED: &str = "volumes/db/checked";

fn until(site: &mut Site, path: &str, text: &str, seconds: u32) {
    for _ in 0..seconds {
        site.run("run 1s");
        if site.read(path).contains(text) {
            return;
        }
    }
    panic!("{path} lacks {text:?} after {seconds} s: {}", site.read(path));
}

/// A volume of two slices with a rotten copy, just after its second slice has begun.
fn halfway(drbd: u8) -> Site {
    let mut site = Site::new(&format!("cluster 3 {drbd} 100G"));
    site.run("write volumes/db/size 32G; quiet; rot db box2; write groups/default/check-every 30d");
    until(&mut site, CHECKED, "50%", 150);
    site.run("run 3s");
    site
}

#[test]
fn it_gives_way_and_resumes_where_it_was_even_after_a_power_cut() {
    for drbd in [8, 9] {
        let mut site = halfway(drbd);
        site.run("write volumes/db/options verify-alg=sha256; run 5s");
        assert!(site.session.world.boxes[0].conf["db"].contains("verify-alg sha256"));
        until(&mut site, CHECKED, "50%\n", 65);
        site.run("run 3s; write volumes/db/size 32832M");
        until(&mut site, "volumes/db/state", "ready", 20);
        until(&mut site, CHECKED, "49%\n", 65);
        site.run("power-off box1; run 30s");
        assert_eq!(site.read(CHECKED), "49% (paused)\n");
        site.run("power-off box2; power-off box3; power-on box1; power-on box2; power-on box3; run 20s");
        assert!(site.read(CHECKED).starts_with("49%"));
        until(&mut site, CHECKED, "24K differ", 200);
    }
}

#[test]
fn a_stopped_slice_does_not_count_for_a_requested_verification() {
    let mut site = halfway(9);
    site.run("write volumes/db/check verify; run 150s");
    assert_eq!(site.read(CHECKED), "begun\n");
    until(&mut site, CHECKED, "24K differ", 25);
}

#[test]
fn a_cancelled_one_and_a_new_volume_wait_for_the_next_interval() {
    let mut site = halfway(9);
    site.run("write volumes/db/check none; run 3s");
    assert!(!site.session.world.kernels.is_syncing());
    site.run("mkdir volumes/new; write volumes/new/size 64M; run 130s");
    assert_eq!([CHECKED, "volumes/new/checked"].map(|path| site.read(path)), ["-\n"; 2]);
    site.run("rmdir volumes/db; clock box1 2592000");
    until(&mut site, "volumes/new/checked", "ok (", 130);
}

/// The codes of the problems about differences, with their severities.
fn differences(site: &mut Site) -> Vec<String> {
    let problems = site.status().problems.into_iter().filter(|it| it.code.ends_with("copies-differ"));
    problems.map(|it| format!("{} {}", it.severity.as_str(), it.code)).collect()
}

const WARNING: [&str; 1] = ["warning guest-copies-differ"];
const CRITICAL: [&str; 1] = ["critical copies-differ"];

/// A guest's disk of two slices, just after the first has found differences.
fn guest_halfway(drbd: u8) -> Site {
    let mut site = Site::new(&format!("cluster 3 {drbd} 100G"));
    site.run("write volumes/db/properties holdfast/guest=yes; write volumes/db/size 32G; quiet");
    site.run("rot db box2 start; write groups/default/check-every 30d");
    until(&mut site, CHECKED, "50%", 150);
    site.run("run 3s");
    site
}

#[test]
fn the_marks_of_platforms_tell_guests_from_containers() {
    let incus = |kind, content| format!("Aux/Incus/type={kind} Aux/Incus/content-type={content}");
    for (properties, expected) in [
        ("owner=sales", CRITICAL),
        ("holdfast/guest=yes", WARNING),
        ("holdfast/guest=perhaps", CRITICAL),
        ("Aux/pm/vmid=100", WARNING),
        ("Aux/pm/vmid=100 holdfast/guest=no", CRITICAL),
        (&incus("virtual-machines", "block"), WARNING),
        (&incus("custom", "block"), WARNING),
        (&incus("custom", "filesystem"), CRITICAL),
        (&incus("containers", "filesystem"), CRITICAL),
        (&incus("images", "block"), CRITICAL),
        ("Aux/cs-vm-name=i-2-7-VM", WARNING),
        ("Aux/one/VM_ID=7", WARNING),
    ] {
        let mut site = Site::new("cluster 3 9");
        site.run(&format!("write volumes/db/properties {properties}"));
        site.run("rot db box2; write volumes/db/check verify; quiet");
        assert_eq!(differences(&mut site), expected, "{properties}");
    }
}

#[test]
fn differences_in_an_early_slice_outlast_a_power_cut() {
    for drbd in [8, 9] {
        let mut site = guest_halfway(drbd);
        assert_eq!(differences(&mut site), WARNING);
        assert_eq!(site.status().volumes[0].verified, None);
        site.run("power-off box1; power-off box2; power-off box3; power-on box1; power-on box2; power-on box3; run 20s");
        until(&mut site, CHECKED, "24K differ", 200);
        assert_eq!(differences(&mut site), WARNING);
        assert!(site.status().volumes[0].verified.is_some());
    }
}

#[test]
fn cancelling_keeps_the_differences_and_the_schedule() {
    let mut site = guest_halfway(9);
    site.run("write volumes/db/check none; run 130s");
    assert_eq!(site.read(CHECKED), "-\n");
    assert_eq!(differences(&mut site), WARNING);
    site.run("clock box1 2592000");
    until(&mut site, CHECKED, "0%", 70);
}

#[test]
fn a_repair_replaces_the_verification_that_found_the_differences() {
    for drbd in [8, 9] {
        let mut site = guest_halfway(drbd);
        site.run("write volumes/db/check box1");
        until(&mut site, CHECKED, "ok (", 400);
        assert_eq!(differences(&mut site), [""; 0]);
    }
}

#[test]
fn only_a_group_without_a_choice_gets_advice() {
    let mut view = Site::new("cluster 3 9").view();
    for (field, is_advised) in
        [("", true), (r#","check_every_s":0"#, false), (r#","check_every_s":3600"#, false)]
    {
        let record = format!(r#"{{"name":"default","replicas":2,"pool":"main"{field}}}"#);
        let group: Group = serde_json::from_str(&record).unwrap();
        assert_eq!(serde_json::to_string(&group).unwrap(), record);
        Arc::make_mut(&mut view.intent).groups.insert(group.name.clone(), group);
        assert_eq!(
            Inventory::of(&view, &Scope::Status).problems.iter().any(|it| it.code == "verify-advice"),
            is_advised
        );
        assert_eq!(status::health(&view), [""; 0]);
    }
}

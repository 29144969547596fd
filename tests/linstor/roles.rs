//! Who may open a volume: the role on DRBD 8.4, and two Primaries on DRBD 9.

use crate::lab::{Lab, code};

const ALLOW: &str = "PUT RD/db {'override_props':{'DrbdOptions/Net/allow-two-primaries':'yes'}}";

fn open_on_box1(boxes: usize, drbd: u8) -> Lab {
    let mut lab = Lab::with_db(boxes, drbd);
    lab.ok("POST RD/db/resources/box1/make-available");
    lab.run("use db box1; put db box1; quiet");
    lab
}

#[test]
fn an_open_device_keeps_its_role_and_its_data() {
    for drbd in [8, 9] {
        let mut lab = open_on_box1(3, drbd);
        let blocked = |lab: &mut Lab, line: &str| {
            assert!(lab.fails(line, 997).contains("in use on box1"));
            assert_eq!(lab.say("cat volumes/db/on/box1/role"), "primary");
            lab.run("get db box1; put db box1");
        };
        blocked(&mut lab, "DELETE RD/db");
        blocked(&mut lab, "DELETE RD/db/resources");
        blocked(&mut lab, "DELETE RD/db/resources/box1");
        lab.ok("POST RD/db/snapshots {'name':'s'}");
        blocked(&mut lab, "POST RD/db/snapshot-rollback/s");
        for _ in 0..if drbd == 8 { 4 } else { 0 } {
            blocked(&mut lab, "POST RD/db/resources/box2/make-available");
        }
        lab.run("unuse db box1");
        lab.ok("POST RD/db/resources/box2/make-available");
        lab.write("db", "box2");
        lab.run("quiet");
        assert_eq!(lab.say("cat health"), "ok");
    }
}

#[test]
fn a_refused_request_leaves_the_role_alone_on_84() {
    let mut lab = Lab::new(3, 8);
    lab.spawn("DfltRscGrp", "db");
    lab.ok("POST RD/db/resources/box1/make-available");
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    lab.refuses("DELETE RD/db", 514);
    assert!(
        lab.refuses("POST RD/db/resources/box3/make-available", 234)
            .contains("does not support diskless clients")
    );
    assert!(lab.fails("POST RD/db/snapshot-rollback/s", 234).contains("thick"));
    lab.run("quiet");
    lab.write("db", "box1");
}

#[test]
fn the_role_leaves_an_offline_box_only_where_boxes_vote_on_84() {
    let mut lab = open_on_box1(3, 8);
    lab.run("power-off box1; run 20s");
    assert!(lab.refuses("DELETE RD/db", 995).ends_with("linstor resource make-available box2 db"));
    lab.ok("POST RD/db/resources/box2/make-available");
    lab.write("db", "box2");

    let mut lab = Lab::with_db(2, 8);
    lab.ok("POST RD/db/resources/box2/make-available");
    lab.run("power-off box2; run 20s");
    lab.refuses("POST RD/db/resources/box1/make-available", 995);
}

#[test]
fn a_volume_with_its_role_on_an_evicted_box_is_deleted_on_84() {
    let mut lab = open_on_box1(3, 8);
    lab.run("write heal-after 20s; power-off box1; run 40s");
    lab.ok("DELETE RD/db");
    assert!(lab.say("ls trash").contains("db@"));
}

#[test]
fn a_dead_client_loses_its_vote_when_it_is_detached() {
    let mut lab = Lab::with_db(5, 9);
    lab.ok("POST RD/db/resources/box5/make-available");
    lab.run("quiet; use db box5; put db box5; power-off box5; run 20s");
    lab.ok("DELETE RD/db/resources/box5");
    lab.run("run 20s");
    assert!(!lab.say("ls volumes/db/on").contains("box5"));
    lab.run("use db box1; power-off box2; run 20s; get db box1; put db box1");
}

#[test]
fn two_primaries_are_a_warning_on_84_with_two_boxes() {
    let mut lab = open_on_box1(2, 8);
    let answer = lab.ok(ALLOW);
    assert_eq!((code(&answer), answer[1]["ret_code"].as_i64().unwrap() >> 62), (3, -2));
    assert_eq!(lab.say("cat volumes/db/two-primaries"), "none");
    lab.fails("POST RD/db/resources/box2/make-available {'auto_manage_dual_primary':true}", 997);
}

/// As Proxmox: the target is activated while the source has the device open, and no call follows when either closes it.
fn migrate(lab: &mut Lab, from: &str, to: &str) {
    lab.ok(&format!("POST RD/db/resources/{to}/make-available {{'diskful':false}}"));
    lab.run(&format!("use db {to}; run 300s; put db {from}; put db {to}; unuse db {from}; run 130s"));
    assert_eq!(lab.say("cat volumes/db/used-by"), to);
}

#[test]
fn a_guest_migrates_there_and_back_on_84() {
    let mut lab = open_on_box1(3, 8);
    lab.ok(ALLOW);
    migrate(&mut lab, "box1", "box2");
    migrate(&mut lab, "box2", "box1");
}

#[test]
fn a_proxmox_disk_whose_permission_was_discarded_migrates_unless_a_client_has_refused_that() {
    let mut lab = open_on_box1(3, 8);
    lab.ok("PUT RD/db {'override_props':{'Aux/pm/vmid':100}}");
    migrate(&mut lab, "box1", "box2");

    lab.ok("PUT RD/db {'delete_props':['DrbdOptions/Net/allow-two-primaries']}");
    lab.fails("POST RD/db/resources/box1/make-available", 997);
}

/// A conversion keeps the records, in which the volume has the guest's id, and no permission.
#[test]
fn such_a_disk_migrates_after_a_conversion_to_9() {
    let mut lab = Lab::new(3, 9);
    lab.run("mkdir volumes/db; write volumes/db/spec size=64M place=box1,box2; write volumes/db/properties Aux/pm/vmid=100");
    lab.run("quiet; use db box1; put db box1; quiet");
    assert_eq!(lab.say("cat volumes/db/two-primaries"), "none");

    migrate(&mut lab, "box1", "box2");
}

#[test]
fn two_primaries_follow_the_property_and_never_a_second_attach() {
    let mut lab = open_on_box1(3, 9);
    lab.ok("POST RD/db/resources/box3/make-available");
    assert_ne!(lab.say("use db box3"), "");
    assert_eq!(lab.ok("GET /v1/view/resources")[2]["state"]["in_use"], true, "the user is listed last");
    lab.ok(ALLOW);
    lab.run("use db box3; unuse db box1");
    lab.ok("POST RD/db/resources/box1/unmake-available");
    assert_eq!(lab.say("cat volumes/db/two-primaries"), "always");
    lab.ok("PUT RD/db {'delete_props':['DrbdOptions/Net/allow-two-primaries']}");
    lab.run("quiet");
    assert_ne!(lab.say("use db box1"), "");
}

#[test]
fn an_announced_migration_allows_two_primaries_until_it_ends() {
    let mut lab = open_on_box1(3, 9);
    for (from, to) in [("box1", "box3"), ("box3", "box2")] {
        lab.ok(&format!("POST RD/db/resources/{to}/make-available {{'auto_manage_dual_primary':true}}"));
        lab.run(&format!("use db {to}; unuse db {from}"));
        lab.ok(&format!("POST RD/db/resources/{from}/unmake-available"));
        assert_eq!(lab.say("cat volumes/db/two-primaries"), "none");
        lab.run("quiet");
    }
    assert_eq!([lab.copies("db"), lab.say("cat volumes/db/on/box3/kind")], ["box1 box2", "tie-breaker"]);
}

#[test]
fn a_repeated_call_restores_the_role_that_an_interrupted_one_took_on_84() {
    let mut lab = open_on_box1(3, 8);
    for line in ["POST RD/db/resources/box2/make-available", "DELETE RD/db"] {
        lab.cut_off(line);
        lab.run("run 1m; get db box1; put db box1");
        lab.fails(line, 997);
        assert_eq!(lab.say("cat volumes/db/on/box1/role"), "primary");
    }
}

#[test]
fn the_role_does_not_move_to_a_sync_target_on_84() {
    let mut lab = Lab::bare(1, 8);
    lab.run("cluster 3 8 40T; mkdir volumes/db; write volumes/db/spec size=1T replicas=1 place=box1; quiet");
    lab.ok("POST RD/db/resources/box1/make-available");
    lab.run("write volumes/db/spec replicas=2 place=box1,box2; run 5s");
    assert!(lab.refuses("POST RD/db/resources/box2/make-available", 998).ends_with("make-available box1 db"));
    lab.write("db", "box1");
}

#[test]
fn a_refusal_names_the_service_that_uses_the_volume() {
    for drbd in [8, 9] {
        let mut lab = Lab::with_db(3, drbd);
        lab.ok("POST RD/db/snapshots {'name':'s'}");
        lab.run("write volumes/db/serve mount=/srv/db; write volumes/db/serve-on box1; quiet");
        let blocked = |lab: &mut Lab, line: &str| {
            let message = lab.refuses(line, 997);
            assert!(message.contains("its service") && message.contains("db/serve-on"), "{line}: {message}");
        };

        for line in
            ["POST RD/db/snapshot-rollback/s", "DELETE RD/db/resources/box1", "DELETE RD/db/resources"]
        {
            blocked(&mut lab, line);
        }
        lab.ok("DELETE RD/db/snapshots/s");
        blocked(&mut lab, "DELETE RD/db");

        lab.run("write volumes/db/serve-on none; quiet");
        lab.ok("DELETE RD/db/resources/box1");
        lab.run("write volumes/db/serve none; quiet");
        lab.ok("DELETE RD/db");
    }
}

/// As CSI after the taint `out-of-service`: it attaches the volume elsewhere only once the detach has succeeded.
#[test]
fn a_volume_is_detached_from_a_dead_box() {
    for (drbd, dead) in [(8, "box1"), (9, "box1"), (9, "box4")] {
        let mut lab = Lab::with_db(4, drbd);
        lab.ok(&format!("POST RD/db/resources/{dead}/make-available"));
        lab.run(&format!("quiet; use db {dead}; put db {dead}; power-off {dead}; run 20s"));

        lab.ok(&format!("POST RD/db/resources/{dead}/unmake-available"));
        lab.ok("POST RD/db/resources/box2/make-available");
        lab.write("db", "box2");
    }
}

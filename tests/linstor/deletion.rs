//! Deleting all resources at once, and a definition with its last part.

use serde_json::json;

use crate::lab::{Lab, code, column};

const TRUNCATE: &str = "DELETE RD/db/resources";
const IF_EMPTY: &str = "?delete_empty_resource_definition=True";

#[test]
fn all_resources_go_in_one_commit_and_the_definition_stays() {
    let mut lab = Lab::with_db(4, 9);
    lab.ok("POST RD/db/resources/box4 {'resource':{'flags':['DISKLESS'],'props':{'Aux/x':'1'}}}");
    lab.ok("POST RD/db/autoplace {'select_filter':{'place_count':3}}");
    lab.run("quiet");

    lab.ok(TRUNCATE);
    assert_eq!(lab.commits, 1);
    assert_eq!(lab.ok("GET RD/db/resources"), json!([]));
    assert_eq!(lab.ok("GET RD/db/volume-definitions/0")["size_kib"], 65_536);
    assert!(
        lab.say("ls trash").starts_with("db@") && !lab.say("cat volumes/db/properties").contains("Aux/x")
    );

    lab.ok(TRUNCATE);
    assert_eq!(lab.commits, 0);
    lab.ok("POST RD/db/autoplace");
    assert_eq!(lab.copies("db").split(' ').count(), 2);
}

#[test]
fn a_definition_without_snapshots_goes_with_its_resources() {
    for drbd in [8, 9] {
        let mut lab = Lab::with_db(3, drbd);
        lab.ok("POST RD/db/resources/box1/make-available");

        lab.ok(&format!("{TRUNCATE}{IF_EMPTY}"));
        lab.refuses("GET RD/db", 301);
        assert!(lab.say("ls trash").starts_with("db@"));
        assert_eq!(code(&lab.ok(&format!("{TRUNCATE}{IF_EMPTY}"))), 3000);
    }
}

#[test]
fn a_definition_goes_only_with_its_last_part_and_only_on_request() {
    let mut lab = Lab::with_db(3, 9);
    for name in ["a", "b", "c"] {
        lab.ok(&format!("POST RD/db/snapshots {{'name':'{name}'}}"));
    }

    lab.ok(&format!("{TRUNCATE}{IF_EMPTY}"));
    lab.ok(&format!("DELETE RD/db/snapshots/a{IF_EMPTY}"));
    assert_eq!([lab.copies("db"), column(&lab.ok("GET RD/db/snapshots"), "name")], ["", "b c"]);

    // Another client deletes the other snapshot at the same moment.
    lab.meanwhile = "rmdir volumes/db/snapshots/b";
    lab.ok(&format!("DELETE RD/db/snapshots/c{IF_EMPTY}"));
    lab.refuses("GET RD/db", 301);

    lab.spawn("g", "db");
    lab.ok("POST RD/db/snapshots {'name':'a'}");
    lab.ok(&format!("DELETE RD/db/snapshots/a{IF_EMPTY}"));
    assert_eq!(lab.copies("db"), "box1 box2");

    lab.ok("POST RD/db/snapshots {'name':'b'}");
    lab.ok(TRUNCATE);
    lab.ok("DELETE RD/db/snapshots/b?delete_empty_resource_definition=false");
    lab.ok("GET RD/db");
}

#[test]
fn a_hold_keeps_the_resources_and_the_definition() {
    let mut lab = Lab::with_db(3, 9);
    lab.run("write volumes/db/hold 1");
    for flag in ["", IF_EMPTY] {
        assert!(lab.refuses(&format!("{TRUNCATE}{flag}"), 234).contains("is held"));
    }

    lab.run("write volumes/db/hold 0");
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    lab.ok(TRUNCATE);
    lab.run("write volumes/db/hold 1");
    assert!(column(&lab.ok(&format!("DELETE RD/db/snapshots/s{IF_EMPTY}")), "message").contains("is held"));
    lab.ok("GET RD/db");
}

#[test]
fn a_thick_snapshot_keeps_the_resources() {
    let mut lab = Lab::new(3, 9);
    lab.spawn("DfltRscGrp", "db");
    lab.ok("POST RD/db/snapshots {'name':'s'}");

    assert!(lab.refuses(&format!("{TRUNCATE}{IF_EMPTY}"), 234).contains("linstor snapshot delete db s"));
}

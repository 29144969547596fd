//! Where clients expect something else than holdfast does by itself: sizes, snapshots, clones and properties.

use serde_json::json;

use crate::lab::{Lab, column};

#[test]
fn a_name_leads_to_the_new_device_as_soon_as_a_call_returns() {
    let mut lab = Lab::with_db(3, 9);
    let mut paths = Vec::new();
    let mut check = |lab: &mut Lab| {
        let path = lab.ok("GET RD/db/resources/box1/volumes/0")["device_path"].clone();
        assert!(paths.last() != Some(&path) && !lab.say("on box3 cat volumes/db/pending").contains("link"));
        lab.write("db", "box1");
        paths.push(path);
    };
    check(&mut lab);
    lab.ok("DELETE RD/db");
    lab.spawn("g", "db");
    check(&mut lab);
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    lab.ok("POST RD/db/snapshot-rollback/s");
    check(&mut lab);
    lab.run("mv volumes/db volumes/shop; run 100ms");
    lab.spawn("g", "db");
    check(&mut lab);
}

#[test]
fn small_sizes_are_exact() {
    let mut lab = Lab::new(3, 9);
    for (kib, size) in [(1, "4K"), (528, "528K"), (3072, "3M")] {
        lab.ok(&format!("POST RG/g/spawn {{'resource_definition_name':'v{kib}','volume_sizes':[{kib}]}}"));
        assert_eq!((lab.commits, lab.say(&format!("cat volumes/v{kib}/size"))), (1, size.to_owned()));
    }
}

#[test]
fn automatic_snapshots_are_hidden_and_go_with_their_volume() {
    let mut lab = Lab::with_db(3, 9);
    lab.ok("POST RD/db/snapshots {'name':'undo-mine'}");
    lab.run("write volumes/db/from undo-mine; quiet; write groups/g/snapshot-keep 5; write groups/g/snapshot-every 1m; run 150s");
    let all = lab.say("ls volumes/db/snapshots");
    assert!(all.matches("auto-").count() > 1 && all.matches("undo-").count() == 2, "{all}");
    assert_eq!(column(&lab.ok("GET /v1/view/snapshots"), "name"), "undo-mine");
    lab.refuses("POST RD/db/snapshots {'name':'undo-20260301T120000Z'}", 218);
    lab.ok("DELETE RD/db/snapshots/undo-mine");
    lab.ok("DELETE RD/db/resources/box1");
    lab.ok("DELETE RD/db/resources/box2");
    assert!(lab.say("ls volumes/db/snapshots").contains("auto-"));
    lab.ok("DELETE RD/db");
    lab.run("ls volumes");
}

#[test]
fn a_snapshot_from_before_a_resync_keeps_no_client_from_deleting_its_volume() {
    let mut lab = Lab::with_db(3, 9);
    lab.run(
        "rot db box1; write volumes/db/check verify; quiet; power-off box2; run 20s; power-on box2; run 60s",
    );
    assert!(lab.say("ls volumes/db/snapshots").starts_with("overwritten-"));

    assert_eq!(column(&lab.ok("GET /v1/view/snapshots"), "name"), "");
    lab.ok("DELETE RD/db");
}

#[test]
fn snapshots_of_several_volumes_are_all_or_none() {
    let mut lab = Lab::with_db(3, 9);
    let both = "POST /v1/actions/snapshot/multi {'snapshots':[{'name':'s','resource_name':'db'},{'name':'s','resource_name':'log'}]}";
    lab.refuses(both, 301);
    lab.refuses(&both.replace('[', &format!("[{}", "{'name':'s'},".repeat(15))), 234);
    lab.spawn("g", "log");
    lab.ok(both);
    assert_eq!(lab.say("on box3 cat groups/g/snapshots/s/state"), "ready");
}

#[test]
fn a_failed_snapshot_is_not_left_behind() {
    let mut lab = Lab::with_db(3, 9);
    lab.run("quiet; fail-step box2 before");
    // The second attempt fails too.
    lab.throughout = "fail-step box2 before";
    lab.fails("POST RD/db/snapshots {'name':'s'}", 998);
    lab.throughout = "";
    lab.run("ls volumes/db/snapshots; mend; quiet");
    lab.ok("POST RD/db/snapshots {'name':'s'}");
}

#[test]
fn an_open_volume_in_a_thick_pool_is_cloned_twice() {
    let mut lab = Lab::new(3, 9);
    lab.spawn("DfltRscGrp", "db");
    lab.run("use db box1; put db box1");
    lab.cut_off("POST RD/db/clone {'name':'one'}");
    assert_eq!(lab.ok("GET RD/db/clone/one")["status"], "CLONING");
    assert_eq!(
        [&lab.ok("GET RD/one")["flags"], &lab.ok("GET RD/db/snapshots")],
        [&json!(["CLONING"]), &json!([])]
    );
    lab.ok("POST RD/db/clone {'name':'two'}");
    lab.run("quiet; ls volumes/db/snapshots");
    for name in ["one", "two"] {
        assert_eq!(lab.ok(&format!("GET RD/db/clone/{name}"))["status"], "COMPLETE");
        lab.write(name, "box1");
    }
    lab.refuses("GET RD/one/clone/two", 301);
}

#[test]
fn a_clone_without_space_is_an_error_and_frees_its_name() {
    let mut lab = Lab::new(3, 9);
    lab.run("write pools/thin/overcommit 1.5; quiet");
    lab.ok("POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[4000000]}");
    assert_eq!(lab.call("POST RD/db/clone {'name':'copy'}").0, 500);
    lab.run("quiet; ls volumes/db/snapshots");
    assert_eq!(lab.say("ls volumes"), "db");
    lab.cut_off("POST RD/db/clone {'name':'copy'}");
    lab.run("quiet");
    assert!(lab.refuses("GET RD/db/clone/copy", 998).contains("failed"));
    lab.ok("DELETE RD/copy");
}

#[test]
fn a_growth_that_would_wait_is_not_stored() {
    let mut lab = Lab::new(3, 9);
    let grow = "PUT RD/db/volume-definitions/0 {'size_kib':131072}";
    lab.spawn("DfltRscGrp", "db");
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    assert!(lab.refuses(grow, 234).contains("thick"));
    lab.ok("DELETE RD/db/snapshots/s");
    lab.run("quiet; on box3 write volumes/db/check verify");
    assert!(lab.refuses(grow, 997).contains("verified"));
    lab.run("quiet; power-off box2; run 20s");
    lab.refuses(grow, 995);
    lab.ok("PUT RD/db/volume-definitions/0 {'size_kib':65536}");
    lab.run("power-on box2; run 2s");
    lab.ok(grow);
}

#[test]
fn a_deployed_volume_keeps_its_devices() {
    let mut lab = Lab::with_db(3, 9);
    lab.refuses("POST RD/db/volume-definitions {'volume_definition':{'size_kib':8192}}", 234);
    lab.refuses("DELETE RD/db/volume-definitions/0", 234);
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    lab.refuses("POST RD/db/snapshot-restore-volume-definition/s {'to_resource':'db'}", 503);
    lab.refuses("POST RD/db/snapshot-restore-resource/s {'to_resource':'db'}", 502);
    lab.run("on box3 write volumes/db/hold 1");
    assert!(lab.refuses("DELETE RD/db/resources/box1", 234).contains("held"));
}

#[test]
fn a_property_is_applied_or_refused() {
    let mut lab = Lab::with_db(3, 9);
    let set = |pair: &str| format!("{{'override_props':{{'Aux/x':1,{pair}}}}}");
    lab.run("write volumes/db/options al-extents=67");
    lab.ok(&format!(
        "PUT RD/db {}",
        set("'DrbdOptions/Net/protocol':'B','DrbdOptions/Resource/quorum':'majority'")
    ));
    assert_eq!(lab.say("cat volumes/db/options"), "al-extents=67 protocol=B");
    assert_eq!(lab.ok("GET RD/db")["props"]["DrbdOptions/Disk/al-extents"], "67");
    lab.run("write volumes/db/properties DrbdOptions/Net/max-buffers=99");
    assert!(lab.ok("GET RD/db")["props"]["DrbdOptions/Net/max-buffers"].is_null(), "it has no effect");
    for pair in [
        "'DrbdOptions/Resource/quorum':'all'",
        "'DrbdOptions/Resource/auto-promote':'no'",
        "'DrbdOptions/Net/after-sb-0pri':'call-pri-lost-after-sb'",
        "'DrbdOptions/Net/tls':'yes'",
        "'DrbdOptions/Net/protocol':'C disk-flushes=no'",
        "'DrbdOptions/Handlers/fence-peer':'/bin/true'",
        "'FileSystem/Type':'ntfs'",
        "'linstor/migrating':'box1'",
    ] {
        lab.refuses(&format!("PUT RD/db {}", set(pair)), 213);
        lab.refuses(&format!("PUT RG/g {}", set(pair)), 213);
    }
    for call in ["PUT RD/db/volume-definitions/0", "PUT RD/db/resources/box1", "PUT /v1/nodes/box1"] {
        lab.refuses(&format!("{call} {}", set("'DrbdOptions/Net/protocol':'C'")), 213);
    }
    lab.ok("PUT RD/db {'delete_namespaces':['DrbdOptions']}");
    assert_eq!(lab.ok("GET RD/db")["props"], json!({"Aux/x": "1"}));
}

#[test]
fn a_definition_holds_a_property_for_each_of_256_snapshots() {
    let mut lab = Lab::with_db(3, 9);
    let all =
        Vec::from_iter((0..256).map(|n| format!("'Aux/Incus/snapshot-name/snap{n}':'incus-volume-{n:032}'")));
    for some in all.chunks(32) {
        lab.ok(&format!("PUT RD/db {{'override_props':{{{}}}}}", some.join(",")));
    }
    assert_eq!(lab.ok("GET RD/db")["props"].as_object().unwrap().len(), 256);
}

#[test]
fn stores_and_controller_properties_read_back_and_stay_apart() {
    let mut lab = Lab::new(3, 9);
    lab.ok("PUT /v1/key-value-store/Gui {'override_props':{'a/b':'x = ä\\n%'}}");
    lab.ok("POST /v1/controller/properties {'override_props':{'Aux/a/b':1}}");
    assert_eq!(lab.ok("GET /v1/key-value-store/gui"), json!([{"name": "Gui", "props": {"a/b": "x = ä\n%"}}]));
    assert_eq!(lab.ok("GET /v1/controller/properties"), json!({"Aux/a/b": "1"}));
    lab.ok("DELETE /v1/controller/properties/Aux/a/b");
    lab.ok("DELETE /v1/key-value-store/GUI");
    assert_eq!(
        [lab.ok("GET /v1/key-value-store"), lab.ok("GET /v1/controller/properties")],
        [json!([]), json!({})]
    );
}

#[test]
fn volume_groups_set_the_number_of_devices_and_the_file_system() {
    let mut lab = Lab::new(3, 9);
    let spawn = "POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[65536]}";
    lab.ok("POST RG/g/volume-groups {'props':{'FileSystem/Type':'ext4'}}");
    lab.ok("POST RG/g/volume-groups");
    lab.refuses(spawn, 228);
    lab.ok("DELETE RG/g/volume-groups/1");
    lab.ok("PUT RG/g/volume-groups/0 {'override_props':{'FileSystem/MkfsParams':'-E nodiscard'}}");
    lab.ok(spawn);
    assert_eq!(lab.say("cat volumes/db/filesystem"), "ext4 -E nodiscard");
}

#[test]
fn a_call_about_one_volume_looks_at_no_other() {
    let mut lab = Lab::with_db(3, 9);
    lab.spawn("g", "db2");
    for line in [
        "PUT RD/DB {'override_props':{'Aux/x':1}}",
        "GET RD?props=Aux/x=1",
        "GET /v1/view/resources?resources=db",
        "DELETE RD/db",
    ] {
        lab.ok(line);
        assert_eq!(lab.volumes_seen, 1, "{line}");
    }
}

#[test]
fn without_a_leader_or_a_daemon_the_answer_is_503() {
    let mut lab = Lab::with_db(3, 9);
    lab.run("power-off box1; power-off box2; run 20s");
    assert_eq!(
        [lab.call("GET /health").0, lab.call("POST RG {'name':'x'}").0, lab.call("GET RD/db").0],
        [503, 503, 200]
    );
    lab.run("crash box3");
    assert_eq!(lab.call("GET RD/nope").0, 503);
}

#[test]
fn csi_can_delete_a_volume_from_a_full_store() {
    let mut lab = Lab::with_db(3, 9);
    let props = Vec::from_iter((0..16).map(|n| format!("'Aux/{n}':'{}'", "x".repeat(3900)))).join(",");
    let mut fits = |n: u32, props: &str| {
        lab.call(&format!("POST RD {{'resource_definition':{{'name':'v{n}','props':{{{props}}}}}}}")).0 == 201
    };
    assert!(!(0..1000).all(|n| fits(n, &props)) && !(1000..2000).all(|n| fits(n, "")));
    crate::clients::csi_delete(&mut lab, "db");
    lab.refuses("GET RD/db", 301);
}

#[test]
fn a_thick_clone_is_complete_only_when_it_can_grow() {
    let mut lab = Lab::bare(1, 9);
    lab.run("cluster 3 9 40T; mkdir volumes/db; write volumes/db/size 1G; quiet");
    lab.cut_off("POST RD/db/clone {'name':'copy'}");
    assert!((0..10_000).any(|_| {
        lab.run("run 20ms");
        lab.ok("GET RD/db/clone/copy")["status"] == "COMPLETE"
    }));
    assert_eq!(lab.ok("GET RD/copy/sync-status")["synced_on_all"], true);
    lab.ok("PUT RD/copy/volume-definitions/0 {'size_kib':1100000}");
}

#[test]
fn a_clone_is_complete_only_at_its_requested_sizes() {
    for (drbd, group) in [(8, "g"), (9, "g"), (9, "DfltRscGrp")] {
        let mut lab = Lab::new(3, drbd);
        lab.ok(&format!(
            "POST RG/{group}/spawn {{'resource_definition_name':'db','volume_sizes':[8192,8192]}}"
        ));
        lab.run("quiet");
        let clone =
            |name: &str, sizes: &str| format!("POST RD/db/clone {{'name':'{name}','volume_sizes':{sizes}}}");
        let sizes_of = |lab: &mut Lab, name: &str| {
            let all = lab.ok(&format!("GET RD/{name}/volume-definitions"));
            [0, 1].map(|nr| all[nr]["size_kib"].as_u64().unwrap())
        };

        assert!(lab.refuses(&clone("bad", "[4096]"), 206).contains("at least 8M"));
        lab.refuses(&clone("bad", "[-1]"), 206);
        lab.refuses(&clone("bad", "[0,0,16384]"), 303);
        lab.fails(&clone("bad", "[999999999999]"), 998);
        lab.refuses("GET RD/bad", 301);

        lab.ok(&clone("first", "[16384]"));
        assert_eq!(sizes_of(&mut lab, "first"), [16_384, 8192]);

        lab.cut_off(&clone("second", "[0,32768]"));
        assert!((0..10_000).any(|_| {
            lab.run("run 20ms");
            lab.ok("GET RD/db/clone/second")["status"] == "COMPLETE"
        }));
        assert_eq!([sizes_of(&mut lab, "second"), sizes_of(&mut lab, "db")], [[8192, 32_768], [8192, 8192]]);
    }
}

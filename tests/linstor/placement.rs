//! Where copies go, and how much space clients are told of.

use serde_json::json;

use crate::lab::{Fault, Lab, column};

#[test]
fn named_boxes_do_not_stop_draining_or_healing() {
    for drbd in [8, 9] {
        let mut lab = Lab::with_db(4, drbd);
        assert_eq!([lab.copies("db"), lab.say("cat volumes/db/place")], ["box1 box2", "auto"]);
        lab.ok("PUT /v1/nodes/box2/evacuate");
        assert_eq!(lab.ok("GET /v1/nodes/box2")["flags"], json!(["EVACUATE"]));
        lab.run("quiet");
        assert_eq!(lab.copies("db"), "box1 box3");
        lab.ok("PUT /v1/nodes/box2/restore {}");
        lab.run("write heal-after 1m; power-off box3; run 3m");
        assert!(matches!(lab.copies("db").as_str(), "box1 box2" | "box1 box4"));
    }
}

#[test]
fn a_deleted_copy_is_not_healed_and_the_last_goes_to_the_trash() {
    let mut lab = Lab::with_db(3, 9);
    lab.ok("DELETE RD/db/resources/box1");
    lab.run("run 2m");
    assert_eq!(lab.copies("db"), "box2");
    lab.ok("DELETE RD/db/resources/box2");
    assert!(lab.say("ls trash").starts_with("db@"));
    lab.ok("POST RD/db/autoplace");
    assert_eq!(lab.copies("db").split(' ').count(), 2);
}

#[test]
fn an_additional_copy_is_added_once() {
    let mut lab = Lab::with_db(4, 9);
    lab.fault = Fault::LostAnswer;
    lab.ok("POST RD/db/autoplace {'select_filter':{'additional_place_count':1,'node_name_list':['BOX4']}}");
    assert_eq!(lab.copies("db"), "box1 box2 box4");
}

#[test]
fn csi_gets_all_copies_at_once_with_a_single_required_node() {
    let mut lab = Lab::new(3, 9);
    lab.ok("POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[8192],'definitions_only':true}");
    lab.ok("POST RD/db/autoplace {'select_filter':{'node_name_list':['box3'],'place_count':1,'additional_place_count':1}}");
    lab.ok("POST RD/db/autoplace {'select_filter':{'node_name_list':['box3'],'place_count':1}}");
    assert_eq!(lab.copies("db"), "box1 box3");
}

#[test]
fn csi_learns_that_a_claim_exceeds_the_pool() {
    let mut lab = Lab::new(3, 9);
    lab.ok("POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[999999999],'definitions_only':true}");
    let (_, answer) =
        lab.call("POST RD/db/autoplace {'select_filter':{'node_name_list':['box3'],'place_count':1}}");
    let message = answer[0]["message"].as_str().unwrap();
    assert!(message.contains("(box3 has too little space in pool thin)"), "{message}");
}

#[test]
fn node_properties_are_labels_that_spread_copies() {
    let mut lab = Lab::new(3, 9);
    for (on, zone) in [("box1", "a"), ("box2", "a"), ("box3", "b")] {
        lab.ok(&format!("PUT /v1/nodes/{on} {{'override_props':{{'Aux/k8s.io/zone':'{zone}','Aux/rack':1,'Aux/note':'x y'}}}}"));
    }
    assert_eq!(lab.say("cat nodes/box3/labels"), "k8s.io.zone=b rack=1");
    assert_eq!(column(&lab.ok("GET /v1/nodes?props=Aux/k8s.io/zone=a&props=Aux/note"), "name"), "box1 box2");
    lab.ok("PUT RG/g {'select_filter':{'replicas_on_different':['Aux/k8s.io/zone']}}");
    assert_eq!(lab.ok("GET RG/g")["select_filter"]["replicas_on_different"], json!(["Aux/k8s.io/zone"]));
    lab.ok("POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[8192]}");
    assert_eq!(lab.copies("db"), "box1 box3");
    let three = lab.ok("POST RG/g/query-size-info {'select_filter':{'place_count':3}}");
    assert_eq!(three["space_info"]["available_size_in_kib"], 0);
    lab.ok("PUT /v1/nodes/box2 {'delete_namespaces':['Aux']}");
    assert_eq!(lab.ok("GET /v1/nodes/box2")["props"], json!({}));
}

#[test]
fn a_constraint_that_cannot_be_applied_is_refused() {
    let mut lab = Lab::with_db(3, 9);
    for (filter, code) in [
        ("'replicas_on_same':['Aux/zone']", 234),
        ("'replicas_on_different':['Aux/a','Aux/b']", 234),
        ("'replicas_on_different':['Aux/a=1']", 234),
        ("'x_replicas_on_different_map':{'Aux/a':2}", 234),
        ("'not_place_with_rsc':['db']", 234),
        ("'not_place_with_rsc_regex':'d.*'", 234),
        ("'storage_pool':'nope'", 310),
        ("'layer_stack':['DRBD','LUKS','STORAGE']", 225),
    ] {
        let filter = format!("'select_filter':{{'place_count':3,{filter}}}");
        lab.refuses(&format!("POST RG {{'name':'x',{filter}}}"), code);
        lab.refuses(
            &format!("POST RG/g/spawn {{'resource_definition_name':'x','volume_sizes':[4],{filter}}}"),
            code,
        );
        lab.refuses(&format!("POST RD/db/autoplace {{{filter}}}"), code);
    }
    lab.refuses("PUT RD/db/resources/box3/toggle-disk/diskful/main", 234);
}

#[test]
fn the_largest_reported_size_fits_and_the_trash_counts_as_free() {
    let mut lab = Lab::new(3, 9);
    let space = |lab: &mut Lab| lab.ok("POST RG/DfltRscGrp/query-size-info")["space_info"].clone();
    let before = space(&mut lab);
    let largest = before["max_vlm_size_in_kib"].as_u64().unwrap();
    let spawn =
        |kib| format!("POST RG/DfltRscGrp/spawn {{'resource_definition_name':'db','volume_sizes':[{kib}]}}");
    lab.refuses(&spawn(largest + 8192), 996);
    lab.ok(&spawn(largest));
    assert_eq!(space(&mut lab)["available_size_in_kib"], 0);
    lab.run("quiet");
    lab.ok("DELETE RD/db");
    assert_eq!(space(&mut lab), before);
    lab.ok(&spawn(largest));
}

#[test]
fn only_thin_pools_are_reported_as_thin() {
    let mut lab = Lab::with_db(3, 9);
    lab.spawn("DfltRscGrp", "thick");
    assert_eq!(column(&lab.ok("GET /v1/nodes/box1/storage-pools"), "provider_kind"), "DISKLESS LVM LVM_THIN");
    assert_eq!(lab.ok("GET RD/thick/resources/box1/volumes/0")["provider_kind"], "LVM");
    assert_eq!(lab.ok("GET RD/db/resources/box1/volumes/0")["provider_kind"], "LVM_THIN");
}

#[test]
fn a_failed_attach_leaves_no_client() {
    let mut lab = Lab::new(3, 9);
    lab.run("mkdir volumes/db; write volumes/db/spec size=8M replicas=1 place=box2; quiet; power-off box2; run 20s");
    for line in [
        "POST RD/db/resources/box3/make-available",
        "POST RD/db/resources/box3 {'resource':{'flags':['DISKLESS']}}",
    ] {
        lab.fails(line, 998);
        assert_eq!(lab.commits, 2);
    }
    lab.run("power-on box2; quiet");
    assert_eq!(lab.say("ls volumes/db/on"), "box2");
}

#[test]
fn a_thin_pool_takes_a_fleecing_image_and_fifty_clones_of_a_large_disk() {
    let mut lab = Lab::new(3, 9);
    for name in ["image", "fleece"] {
        lab.ok(&format!("POST RG/g/spawn {{'resource_definition_name':'{name}','volume_sizes':[3276800]}}"));
    }
    lab.run("quiet; occupy image 3000M; mkdir volumes/image/snapshots/base; quiet");
    for n in 0..50 {
        lab.run(&format!("mkdir volumes/clone{n}; write volumes/clone{n}/from image@base"));
    }
    lab.run("quiet");
    for n in 0..50 {
        assert_eq!(lab.say(&format!("cat volumes/clone{n}/state")).trim(), "ready");
    }
}

#[test]
fn a_thin_pool_reports_only_what_can_be_allocated() {
    let mut lab = Lab::new(2, 9);
    let free = |lab: &mut Lab| {
        let pools = lab.ok("GET /v1/view/storage-pools?storage_pools=thin");
        let group = lab.ok("POST RG/g/query-size-info");
        // The second box has the larger reserve.
        assert_eq!(pools[1]["free_capacity"], group["space_info"]["available_size_in_kib"]);
        pools[1]["free_capacity"].as_u64().unwrap()
    };
    let spawn =
        |name, kib| format!("POST RG/g/spawn {{'resource_definition_name':'{name}','volume_sizes':[{kib}]}}");
    lab.ok(&spawn("first", 3 << 20));
    assert!((3900 << 10..4 << 20).contains(&free(&mut lab)), "the unwritten space");
    lab.run("write pools/thin/overcommit 1.5; quiet");
    let left = free(&mut lab);
    lab.refuses(&spawn("second", left + 8192), 996);
    lab.ok(&spawn("second", left));
    assert_eq!(free(&mut lab), 0);
}

#[test]
fn auto_diskful_sets_local_after_only_when_a_client_writes_it() {
    const KEY: &str = "DrbdOptions/auto-diskful";
    let mut lab = Lab::with_db(3, 9);
    // As 0.3.0 stored it.
    lab.run(&format!("write groups/g/properties {KEY}=5"));
    lab.ok("PUT RG/g {'description':'other'}");
    assert_eq!(lab.ok("GET RG/g")["props"][KEY], "5");
    assert_eq!(lab.say("cat groups/g/local-after"), "never");

    lab.ok(&format!("PUT RG/g {{'override_props':{{'{KEY}':'90'}}}}"));
    assert_eq!(lab.ok("GET RG/g")["props"][KEY], "90");
    assert_eq!(lab.say("cat groups/g/local-after"), "90m");
    lab.refuses(&format!("PUT RG/g {{'override_props':{{'{KEY}':'soon'}}}}"), 213);

    lab.ok(&format!("PUT RG/g {{'delete_props':['{KEY}']}}"));
    assert!(lab.ok("GET RG/g")["props"][KEY].is_null());
    assert_eq!(lab.say("cat groups/g/local-after"), "never");
}

#[test]
fn toggle_disk_takes_its_operation_from_the_body() {
    let mut lab = Lab::with_db(4, 9);
    let toggle = |on: &str, operation: &str, rest: &str| {
        format!("PUT RD/db/resources/{on}/toggle-disk {{'operation':'{operation}'{rest}}}")
    };
    lab.ok("POST RD/db/resources [{'resource':{'node_name':'box3'},'drbd_client':true}]");
    assert_eq!(lab.say("cat volumes/db/on/box3/kind"), "client");

    assert!(lab.refuses(&toggle("box3", "INTO_SPACE", ""), 234).contains("\"INTO_SPACE\""));
    lab.refuses("PUT RD/db/resources/box3/toggle-disk", 234);
    lab.refuses(&toggle("box3", "INTO_DRBD_DISKFUL", ",'storage_pool':'main'"), 234);
    lab.refuses(&toggle("box1", "INTO_DRBD_CLIENT", ",'migrate_from':'box2'"), 234);

    for (line, copies) in [
        (toggle("box3", "INTO_DRBD_DISKFUL", ",'storage_pool':'thin'"), "box1 box2 box3"),
        (toggle("box1", "INTO_DRBD_CLIENT", ""), "box2 box3"),
        (toggle("box4", "into_drbd_diskful", ",'migrate_from':'box2'"), "box3 box4"),
        (toggle("box3", "INTO_DRBD_DISKLESS", ",'storage_pool':'DfltDisklessStorPool'"), "box4"),
    ] {
        lab.ok(&line);
        lab.run("quiet");
        assert_eq!(lab.copies("db"), copies, "{line}");
    }
    lab.write("db", "box1");
    lab.write("db", "box3");
}

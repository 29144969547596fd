//! Calls that fail, are repeated, or overlap with others.

use holdfast_model::{
    intent::Volume,
    values::names::{GroupName, VolumeId, VolumeName},
};

use crate::{clients::csi_delete, lab::Lab};

#[test]
fn a_refused_proxmox_backup_does_not_block_the_next() {
    let mut lab = Lab::new(3, 9);
    lab.run("write pools/thin/overcommit 1.5; quiet");
    lab.ok("POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[4000000]}");
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    for status in [500, 200] {
        assert_eq!(lab.call("POST RD {'resource_definition':{'name':'tmp'}}").0, 201);
        lab.ok("POST RD/db/snapshot-restore-volume-definition/s {'to_resource':'tmp'}");
        assert_eq!(lab.call("POST RD/db/snapshot-restore-resource/s {'to_resource':'tmp'}").0, status);
        lab.run("write pools/thin/overcommit 5; quiet");
    }
    lab.refuses("POST RD {'resource_definition':{'name':'tmp'}}", 501);
}

#[test]
fn an_empty_definition_is_reused_until_a_client_marks_it() {
    let mut lab = Lab::new(3, 9);
    let spawn = |kib: u32| {
        format!(
            "POST RG/g/spawn {{'resource_definition_name':'db','volume_sizes':[{kib}],'definitions_only':true}}"
        )
    };
    lab.ok(&spawn(4_000_000_000));
    lab.refuses("POST RD/db/autoplace", 996);
    lab.ok(&spawn(4_000_000_000));
    lab.refuses(&spawn(8192), 501);
    lab.refuses(&spawn(4_000_000_000).replace("true", "true,'select_filter':{'place_count':1}"), 501);
    lab.run("mkdir volumes/own; quiet");
    lab.refuses("POST RD {'resource_definition':{'name':'own'}}", 501);
    lab.refuses("POST RD {'resource_definition':{'name':'db'}}", 501);
    lab.ok("PUT RD/db {'override_props':{'Aux/pm/vmid':100}}");
    lab.refuses(&spawn(4_000_000_000), 501);
}

#[test]
fn a_spawn_that_timed_out_can_be_repeated_once() {
    let mut lab = Lab::new(3, 9);
    let spawn = "POST RG/g/spawn {'resource_definition_name':'db','volume_sizes':[8192]}";
    lab.is_stalled = true;
    lab.fails(spawn, 998);
    lab.is_stalled = false;
    lab.refuses(&spawn.replace("8192", "4096"), 501);
    lab.ok(spawn);
    lab.refuses(spawn, 501);
}

#[test]
fn csi_grows_a_restored_or_cloned_volume_before_its_second_copy_syncs() {
    let mut lab = Lab::bare(1, 9);
    lab.run("cluster 3 9; write pools/main/claim none; mkdir pools/thin; write pools/thin/kind thin");
    for n in 1..=3 {
        lab.run(&format!("plug box{n} sdc 500G; quiet; write nodes/box{n}/disks/sdc/pool thin"));
    }
    lab.run("quiet; write groups/default/pool thin; mkdir groups/two; mkdir volumes/db");
    lab.run("write volumes/db/spec size=50G place=box1; quiet; occupy db 40G; mkdir volumes/db/snapshots/s; quiet");
    lab.ok("POST RD {'resource_definition':{'name':'restored','resource_group_name':'two'}}");
    lab.ok("POST RD/db/snapshot-restore-volume-definition/s {'to_resource':'restored'}");
    for (name, call) in [
        ("restored", "snapshot-restore-resource/s {'to_resource':'restored','nodes':['box1']}"),
        (
            "clone",
            "clone {'name':'clone','resource_group':'two','delete_props':['Aux/csi-provisioning-completed-by']}",
        ),
    ] {
        lab.ok(&format!("POST RD/db/{call}"));
        lab.ok(&format!("PUT RD/{name}/volume-definitions/0 {{'size_kib':62914560}}"));
        assert_eq!(lab.copies(name), "box1");
        lab.ok(&format!("POST RD/{name}/autoplace {{'select_filter':{{'node_name_list':['box1','box2']}}}}"));
        assert_eq!(lab.copies(name), "box1 box2");
    }
}

#[test]
fn no_change_of_a_group_costs_a_copy() {
    let mut lab = Lab::with_db(3, 9);
    lab.ok("PUT RG/g {'select_filter':{'place_count':3}}");
    lab.meanwhile = "mkdir volumes/late; write volumes/late/spec group=g size=8M";
    lab.ok("PUT RG/g {'select_filter':{'place_count':1,'storage_pool':'main'}}");
    lab.spawn("DfltRscGrp", "moved");
    lab.ok("PUT RD/moved {'resource_group':'g'}");
    lab.spawn("g", "new");
    lab.run("quiet");
    assert_eq!(["db", "late", "moved", "new"].map(|it| lab.copies(it).split(' ').count()), [3, 3, 2, 1]);
    assert_eq!(lab.say("cat volumes/db/pool"), "thin");
}

#[test]
fn concurrent_edits_lose_nothing() {
    let (mut lab, option) = (Lab::with_db(3, 9), "DrbdOptions/Net/max-buffers");
    for (call, key, other, both) in [
        ("PUT RG/g", option, "write groups/g/options protocol=B", "max-buffers=99 protocol=B"),
        ("PUT RD/db", option, "write volumes/db/options protocol=B", "max-buffers=99 protocol=B"),
        (
            "POST /v1/controller/properties",
            option,
            "write groups/default/options protocol=B",
            "max-buffers=99 protocol=B",
        ),
        ("PUT /v1/nodes/box1", "Aux/rack", "write nodes/box1/labels zone=a", "rack=99 zone=a"),
        ("PUT RD/db", "Aux/a", "write volumes/db/properties Aux/b=1", "Aux/a=99 Aux/b=1"),
    ] {
        lab.meanwhile = other;
        lab.ok(&format!("{call} {{'override_props':{{'{key}':99}}}}"));
        assert_eq!(lab.say(&format!("cat {}", other.split(' ').nth(1).unwrap())).replace('\n', " "), both);
    }
}

#[test]
fn the_drbd_resource_has_the_volumes_name_and_the_trash_keeps_its_data() {
    let mut lab = Lab::with_db(3, 9);
    let check = |lab: &mut Lab| {
        lab.run("use db box1; until drbd box1 db Primary; get db box1; put db box1; unuse db box1");
    };
    check(&mut lab);
    csi_delete(&mut lab, "db");
    lab.spawn("g", "db");
    check(&mut lab);
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    for _ in 0..2 {
        lab.ok("POST RD/db/snapshot-rollback/s");
        check(&mut lab);
    }
    let trash = lab.say("ls trash");
    assert_eq!(trash.lines().count(), 3);
    for (n, label) in trash.lines().enumerate() {
        lab.run(&format!("quiet; mv trash/{label} volumes/old{n}; quiet"));
        let on = lab.copies(&format!("old{n}"));
        lab.write(&format!("old{n}"), &on[..4]);
    }
    check(&mut lab);
}

#[test]
fn a_power_cut_while_the_trash_yields_a_name_loses_nothing() {
    for step in 0..12 {
        let (mut lab, on) = (Lab::with_db(3, 9), step % 3 + 1);
        lab.ok("POST RD/db/snapshots {'name':'s'}");
        lab.write("db", "box1");
        lab.run("quiet");
        lab.cut_off("POST RD/db/snapshot-rollback/s");
        lab.run(&format!(
            "run {}ms; power-off box{on}; run 20s; power-on box{on}; run 30s; quiet",
            1 + step * 90
        ));
        lab.run("mv trash/db@* volumes/old; quiet");
        lab.write("db", "box1");
        lab.write("old", "box2");
        assert_eq!(lab.say("cat health"), "ok", "{step}");
    }
}

#[test]
fn a_holder_that_dies_in_a_rollback_blocks_neither_the_volume_nor_the_undo() {
    let mut lab = Lab::with_db(3, 9);
    lab.ok("POST RD/db/snapshots {'name':'s'}");
    lab.write("db", "box1");
    lab.run("quiet; ask box1 write volumes/db/from s; until drbd box1 db down; power-off box2; run 60s");
    lab.write("db", "box1");
    lab.run("mv trash/db@* volumes/old; run 60s");
    lab.write("old", "box1");
    lab.run("power-on box2; run 60s; quiet");
    assert!(lab.say("ls trash").starts_with("db.dropped@"));
    lab.write("db", "box2");
}

#[test]
fn a_guard_ignores_the_fields_that_an_older_box_drops() {
    let (name, id) = (VolumeName::new("db").unwrap(), VolumeId::parse("0123456789abcdef").unwrap());
    let old = Volume::new(name, id, String::new(), GroupName::new("default").unwrap());
    assert_eq!(Volume { exact_name: true, check_from_s: 1, ..old.clone() }.fingerprint(), old.fingerprint());
}

#[test]
fn a_backup_that_timed_out_resumes_only_from_the_same_snapshot() {
    for is_replaced in [false, true] {
        let mut lab = Lab::with_db(3, 9);
        let backup = |lab: &mut Lab, is_stalled: bool| {
            lab.is_stalled = is_stalled;
            lab.ok("POST RD {'resource_definition':{'name':'tmp'}}");
            lab.ok("POST RD/db/snapshot-restore-volume-definition/s {'to_resource':'tmp'}");
            let (status, answer) = lab.call("POST RD/db/snapshot-restore-resource/s {'to_resource':'tmp'}");
            assert_eq!(status == 200, !is_stalled, "{answer}");
            lab.is_stalled = false;
            lab.ok("GET RD/tmp")["uuid"].clone()
        };
        lab.ok("POST RD/db/snapshots {'name':'s'}");
        let first = backup(&mut lab, true);
        if is_replaced {
            lab.ok("DELETE RD/db/snapshots/s");
            lab.ok("POST RD/db/snapshots {'name':'s'}");
        }
        assert_eq!(backup(&mut lab, false) != first, is_replaced);
        assert_eq!(lab.say("ls volumes").contains("unfinished-"), is_replaced);
    }
}

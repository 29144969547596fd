//! The requests of each client in their order, as read in its source, with I/O right after the answers.

use serde_json::{Value, json};

use crate::lab::{Fault, Lab, column};

/// linstor-proxmox 8.3.0 to 8.4.0.
fn proxmox(lab: &mut Lab, drbd: u8) {
    let activate = |lab: &mut Lab, volume: &str, on: &str| {
        lab.ok(&format!("PUT RD/{volume} {{'override_props':{{'DrbdOptions/ExactSize':'False'}}}}"));
        lab.ok(&format!("POST RD/{volume}/resources/{on}/make-available {{'diskful':false}}"));
        lab.write(volume, on);
    };
    lab.ok("GET /health");
    lab.ok("POST RG/g/spawn {'resource_definition_name':'pm-1','volume_sizes':[3072],'definitions_only':true,
        'resource_definition_props':{'DrbdOptions/Net/allow-two-primaries':'yes','DrbdOptions/ExactSize':'False'}}");
    lab.ok("POST RD/pm-1/resources/box3/make-available {'diskful':true}");
    lab.ok("POST RD/pm-1/autoplace {}");
    assert_eq!(lab.commits, 0, "all copies were deployed at once");
    lab.ok("PUT RD/pm-1 {'override_props':{'Aux/pm/vmid':100}}");
    assert_eq!(lab.ok("GET RD")[0]["props"]["Aux/pm/vmid"], "100");
    activate(lab, "pm-1", "box3");
    let copies = lab.copies("pm-1");
    let other = ["box1", "box2", "box4"].into_iter().rfind(|on| copies.contains(on) == (drbd == 8)).unwrap();
    activate(lab, "pm-1", other);
    lab.ok("PUT RD/pm-1/volume-definitions/0 {'size_kib':131072.0}");
    for resource in lab.ok("GET /v1/view/resources").as_array().unwrap() {
        assert_eq!(resource["layer_object"]["drbd"]["drbd_volumes"][0]["usable_size_kib"], 131_072);
    }
    if drbd == 9 {
        lab.ok(&format!("DELETE RD/pm-1/resources/{other}?keep_tiebreaker=True"));
    }
    lab.ok("POST RD/pm-1/snapshots {'name':'snap_pm-1_s'}");
    activate(lab, "pm-1", "box3");
    lab.ok("POST RD/pm-1/snapshot-rollback/snap_pm-1_s");
    activate(lab, "pm-1", "box3");
    lab.ok("POST RD {'resource_definition':{'name':'snap_pm-1_s'}}");
    lab.ok("POST RD/pm-1/snapshot-restore-volume-definition/snap_pm-1_s {'to_resource':'snap_pm-1_s'}");
    lab.ok("POST RD/pm-1/snapshot-restore-resource/snap_pm-1_s {'to_resource':'snap_pm-1_s'}");
    activate(lab, "snap_pm-1_s", "box3");
    lab.ok("DELETE RD/snap_pm-1_s");
    lab.ok("DELETE RD/pm-1/snapshots/snap_pm-1_s");
    lab.ok("DELETE RD/pm-1");
}

fn has_flag(resource: &Value, flag: &str) -> bool {
    resource["flags"].as_array().unwrap().contains(&json!(flag))
}

fn csi_use(lab: &mut Lab, volume: &str, on: &str) {
    let (all, path) = (
        lab.ok("GET /v1/view/resources?cached=true&limit=0&offset=0"),
        format!("RD/{volume}/resources/{on}"),
    );
    let existing = all.as_array().unwrap().iter().find(|it| it["name"] == volume && it["node_name"] == on);
    if existing.is_none_or(|it| has_flag(it, "INACTIVE")) {
        lab.ok(&format!("POST {path}/make-available {{}}"));
        assert!(lab.ok(&format!("GET {path}"))["layer_object"]["drbd"]["promotion_score"].as_u64() > Some(0));
    }
    lab.write(volume, on);
    if existing.is_none() {
        lab.ok(&format!("PUT {path}/volumes/0 {{'override_props':{{'Aux/csi-created-for':'attach'}}}}"));
        let shown = lab.ok(&format!("GET {path}/volumes/0"));
        assert_eq!([&shown["props"]["Aux/csi-created-for"], &shown["provider_kind"]], ["attach", "DISKLESS"]);
        lab.ok(&format!("DELETE {path}"));
        assert!(!lab.say(&format!("cat volumes/{volume}/properties")).contains("csi-created-for"));
    }
}

pub fn csi_delete(lab: &mut Lab, volume: &str) {
    lab.ok(&format!("PUT RD/{volume} {{'override_props':{{'BalanceResourcesEnabled':'false'}}}}"));
    lab.run("run 5s");
    let mut all = lab.ok(&format!("GET RD/{volume}/resources")).as_array().unwrap().clone();
    all.sort_by_key(|it| !has_flag(it, "DISKLESS"));
    for resource in all {
        assert_eq!(resource["state"]["in_use"], false);
        lab.ok(&format!("DELETE RD/{volume}/resources/{}", resource["node_name"].as_str().unwrap()));
    }
    lab.ok(&format!("DELETE RD/{volume}/volume-definitions/0"));
    lab.ok(&format!("PUT RD/{volume} {{'delete_props':['BalanceResourcesEnabled']}}"));
    assert_eq!(lab.ok(&format!("GET RD/{volume}/resources")), json!([]));
    if lab.ok(&format!("GET RD/{volume}/snapshots")) == json!([]) {
        lab.ok(&format!("DELETE RD/{volume}"));
    }
}

fn until_cloned(lab: &mut Lab, path: &str) {
    if lab.ok(&format!("GET {path}"))["status"] == "CLONING" {
        lab.run("quiet");
    }
    assert_eq!(lab.ok(&format!("GET {path}"))["status"], "COMPLETE");
}

/// linstor-csi 1.11.2, the driver of the overlay of 0.4.0.
fn csi_1_11(lab: &mut Lab, drbd: u8) {
    let define = |lab: &mut Lab, name: &str| {
        lab.ok(&format!(
            "POST RD {{'resource_definition':{{'name':'{name}','resource_group_name':'sc',
            'props':{{'FileSystem/Type':'ext4','FileSystem/MkfsParams':''}}}}}}"
        ))
    };
    lab.refuses("GET RG/sc", 317);
    lab.ok("POST RG {'name':'sc','select_filter':{}}");
    lab.ok("POST RG/sc/volume-groups {}");
    lab.ok("PUT RG/sc {'select_filter':{'storage_pool_list':['thin'],'layer_stack':['DRBD','STORAGE']}}");
    assert_eq!(lab.ok("GET RG/sc")["select_filter"]["layer_stack"], json!(["DRBD", "STORAGE"]));
    define(lab, "pvc-1");
    lab.refuses("GET RD/pvc-1/volume-definitions/0", 303);
    lab.ok("POST RD/pvc-1/volume-definitions {'volume_definition':{'volume_number':0,'size_kib':97657}}");
    lab.ok("POST RD/pvc-1/autoplace {'select_filter':{'node_name_list':['box4'],'place_count':1,'additional_place_count':1}}");
    assert_eq!(lab.copies("pvc-1"), "");
    lab.ok("POST RD/pvc-1/autoplace {'select_filter':{'node_name_list':['box2','box3','box4']}}");
    let copies = lab.copies("pvc-1");
    assert!(copies.contains("box4") && !copies.contains("box1"), "{copies}");
    assert_eq!(lab.ok("GET RD/pvc-1/volume-definitions?limit=0&offset=0")[0]["size_kib"], 97_657);
    assert_eq!(lab.say("cat volumes/pvc-1/filesystem"), "ext4");
    for on in if drbd == 9 { "box1 box2 box3 box4" } else { &copies }.split(' ') {
        csi_use(lab, "pvc-1", on);
    }
    lab.refuses("GET /v1/key-value-store/csi-backup-mapping", 316);
    lab.ok("POST /v1/actions/snapshot/multi {'snapshots':[{'name':'snapshot-1','resource_name':'pvc-1'}]}");
    assert!(has_flag(&lab.ok("GET /v1/view/snapshots")[0], "SUCCESSFUL"));
    lab.refuses("GET RD/pvc-1/clone/pvc-2", 301);
    lab.ok("POST RD/pvc-1/clone {'name':'pvc-2','layer_list':['DRBD','STORAGE'],'resource_group':'sc','delete_props':['Aux/x']}");
    until_cloned(lab, "RD/pvc-1/clone/pvc-2");
    lab.ok("PUT RD/pvc-2/volume-definitions/0 {'size_kib':131072}");
    csi_use(lab, "pvc-2", "box4");
    csi_delete(lab, "pvc-2");
    lab.refuses("DELETE RG/sc", 501);
    // The snapshot outlives its volume.
    csi_delete(lab, "pvc-1");
    define(lab, "pvc-3");
    lab.ok("POST RD/pvc-1/snapshot-restore-volume-definition/snapshot-1 {'to_resource':'pvc-3'}");
    lab.ok("POST RD/pvc-1/snapshot-restore-resource/snapshot-1 {'to_resource':'pvc-3','nodes':['box4']}");
    csi_use(lab, "pvc-3", "box4");
    csi_delete(lab, "pvc-3");
    lab.ok("DELETE RD/pvc-1/snapshots/snapshot-1");
    lab.ok("DELETE RD/pvc-1");
    lab.ok("DELETE RG/sc");
}

fn csi_attach_and_detach(lab: &mut Lab, volume: &str, on: &str) {
    let path = format!("RD/{volume}/resources/{on}");
    lab.ok(&format!("POST {path}/make-available {{}}"));
    assert!(lab.ok(&format!("GET {path}/volumes/0"))["device_path"].is_string());
    lab.write(volume, on);
    lab.ok(&format!("POST {path}/unmake-available"));
    assert_ne!(lab.say(&format!("cat volumes/{volume}/on/{on}/kind")), "client");
}

fn csi_truncate(lab: &mut Lab, volume: &str) {
    lab.run("run 5s");
    let all = lab.ok(&format!("GET RD/{volume}/resources"));
    assert!(all.as_array().unwrap().iter().all(|it| it["state"]["in_use"] != true), "{all}");

    lab.ok(&format!("DELETE RD/{volume}/resources?delete_empty_resource_definition=true"));
    if lab.call(&format!("GET RD/{volume}/volume-definitions")).0 != 404 {
        lab.ok(&format!("DELETE RD/{volume}/volume-definitions/0"));
    }
}

/// linstor-csi 1.13.4.
fn csi(lab: &mut Lab, drbd: u8) {
    const DONE: &str = "Aux/csi-provisioning-completed-by";
    let define =
        |name| format!("POST RD {{'resource_definition':{{'name':'{name}','resource_group_name':'sc'}}}}");
    assert_eq!(lab.ok("GET /v1/controller/version")["rest_api_version"], "1.29.1");
    lab.ok("POST RG {'name':'sc','select_filter':{}}");
    lab.ok("PUT RG/sc {'select_filter':{'place_count':2,'storage_pool_list':['thin']}}");

    lab.ok(&define("pvc-1"));
    lab.ok("POST RD/pvc-1/volume-definitions {'volume_definition':{'volume_number':0,'size_kib':97657,
        'props':{'FileSystem/Type':'ext4','FileSystem/MkfsParams':''}}}");
    lab.ok("POST RD/pvc-1/autoplace {'select_filter':{'node_name_list':['box4'],'place_count':1,'additional_place_count':1}}");
    lab.ok("POST RD/pvc-1/autoplace {'select_filter':{'node_name_list':['box2','box3','box4']}}");
    lab.ok(&format!("PUT RD/pvc-1 {{'override_props':{{'{DONE}':'linstor-csi'}}}}"));
    assert_eq!(lab.say("cat volumes/pvc-1/filesystem"), "ext4");
    let copies = lab.copies("pvc-1");
    for on in if drbd == 9 { "box1 box2 box3 box4" } else { &copies }.split(' ') {
        csi_attach_and_detach(lab, "pvc-1", on);
    }
    lab.ok("POST /v1/actions/snapshot/multi {'snapshots':[{'name':'snapshot-1','resource_name':'pvc-1'}]}");

    // A larger clone, as a block volume.
    lab.ok(&format!(
        "POST RD/pvc-1/clone {{'name':'pvc-2','resource_group':'sc','volume_sizes':[131072],
        'delete_props':['{DONE}','Aux/qos.linbit.com/rbps','FileSystem/Type','FileSystem/MkfsParams']}}"
    ));
    until_cloned(lab, "RD/pvc-1/clone/pvc-2");
    assert_eq!(lab.ok("GET RD/pvc-2/volume-definitions/0")["size_kib"], 131_072);
    lab.ok("PUT RD/pvc-2/volume-definitions/0 {'delete_props':['FileSystem/Type']}");
    csi_attach_and_detach(lab, "pvc-2", "box4");
    csi_truncate(lab, "pvc-2");
    lab.refuses("DELETE RG/sc", 501);

    // The snapshot outlives its volume.
    csi_truncate(lab, "pvc-1");
    lab.ok(&define("pvc-3"));
    lab.ok("POST RD/pvc-1/snapshot-restore-volume-definition/snapshot-1 {'to_resource':'pvc-3'}");
    lab.ok("POST RD/pvc-1/snapshot-restore-resource/snapshot-1 {'to_resource':'pvc-3','nodes':['box4']}");
    csi_attach_and_detach(lab, "pvc-3", "box4");
    csi_truncate(lab, "pvc-3");
    lab.ok("DELETE RD/pvc-1/snapshots/snapshot-1?delete_empty_resource_definition=true");
    lab.ok("DELETE RG/sc");
}

/// Incus 7.8, with a virtual machine in a pool named `default`. It refuses DRBD 8.4.
fn incus(lab: &mut Lab, _: u8) {
    let mount = |lab: &mut Lab, volume: &str, on: &str| {
        lab.ok(&format!("POST RD/{volume}/resources/{on}/make-available {{}}"));
        assert!(lab.ok(&format!("GET RD/{volume}/resources/{on}/volumes"))[1]["device_path"].is_string());
        lab.write(volume, on);
        if has_flag(&lab.ok(&format!("GET /v1/view/resources?nodes={on}&resources={volume}"))[0], "DISKLESS")
        {
            lab.ok(&format!("DELETE RD/{volume}/resources/{on}"));
        }
    };
    lab.refuses("GET RG/default", 317);
    lab.ok("POST RG {'name':'default','description':'Incus','select_filter':{'place_count':2,'storage_pool':'thin'}}");
    lab.ok("PUT RG/default {'select_filter':{},'override_props':{'DrbdOptions/Resource/on-no-quorum':'suspend-io',
        'DrbdOptions/auto-add-quorum-tiebreaker':'true','DrbdOptions/Disk/rs-discard-granularity':'1048576'}}");
    assert_eq!(lab.say("cat groups/linstor-default/options"), "on-no-quorum=suspend-io");
    lab.ok("POST RG/default/spawn {'resource_definition_name':'image','volume_sizes':[65536,8192],'select_filter':{},'definitions_only':true}");
    lab.ok("PUT RD/image {'override_props':{'Aux/Incus/name':'a','Aux/Incus/type':'t','DrbdOptions/Net/allow-two-primaries':'yes'}}");
    lab.ok("PUT RD/image {'override_props':{'DrbdOptions/ExactSize':'true'}}");
    lab.ok("POST RD/image/autoplace {'select_filter':{}}");
    mount(lab, "image", "box4");
    lab.ok("POST RD/image/clone {'name':'vm','resource_group':'default','override_props':{'Aux/Incus/name':'b c/d'},
        'volume_sizes':[131072,0],'delete_props':['DrbdOptions/ExactSize']}");
    for (name, found) in [("a", "image"), ("b+c%2Fd", "vm")] {
        let list = lab.ok(&format!("GET RD?props=Aux%2FIncus%2Fname%3D{name}&props=Aux%2FIncus%2Ftype%3Dt"));
        assert_eq!([column(&list, "name"), column(&list, "resource_group_name")], [found, "default"]);
    }
    until_cloned(lab, "RD/image/clone/vm");
    assert_eq!(lab.ok("GET RD/vm/volume-definitions/0")["size_kib"], 131_072);
    lab.ok("DELETE RD/image");
    for on in ["box1", "box3", "box3", "box4", "box4"] {
        mount(lab, "vm", on);
    }
    lab.ok("POST RD/vm/snapshots {'name':'z','resource_name':'vm'}");
    lab.ok("POST RD/vm/snapshots {'name':'a','resource_name':'vm'}");
    let all = lab.ok("GET RD/vm/snapshots");
    assert_eq!(column(&all, "name"), "z a");
    assert_ne!(all[0]["snapshots"][0]["create_timestamp"], all[1]["snapshots"][0]["create_timestamp"]);
    lab.ok("PUT RD/vm {'delete_props':['DrbdOptions/ExactSize']}");
    lab.ok("PUT RD/vm/volume-definitions/1 {'size_kib':16384}");
    lab.ok("DELETE RD/vm/snapshots/a");
    lab.ok("POST RD/vm/snapshot-rollback/z");
    mount(lab, "vm", "box4");
    lab.ok("DELETE RD/vm/snapshots/z");
    lab.ok("DELETE RD/vm");
    lab.ok("DELETE RG/default");
}

/// The `linstor` command, without a group.
fn command(lab: &mut Lab, drbd: u8) {
    lab.ok("POST RD {'resource_definition':{'name':'db'}}");
    lab.ok(
        "POST RD/db/volume-definitions {'volume_definition':{'volume_number':0,'size_kib':65536,'flags':[]}}",
    );
    lab.ok("POST RD/db/resources [{'resource':{'node_name':'box2','props':{'StorPoolName':'thin'}}}]");
    assert_eq!([lab.copies("db"), lab.say("cat volumes/db/pool")], ["box2", "thin"]);
    lab.ok("POST RD/db/resources/box4 {'resource':{}}");
    lab.ok("POST RD/db/resources/box2/make-available {'diskful':false}");
    lab.write("db", "box2");
    lab.ok("PUT RD/db/resources/box3/migrate-disk/box2/thin");
    lab.run("quiet");
    assert_eq!(lab.copies("db"), "box3 box4");
    if drbd == 9 {
        lab.ok("POST RD/db/resources [{'resource':{'node_name':'box1','flags':['DRBD_DISKLESS']}}]");
        lab.write("db", "box1");
        lab.ok("PUT RD/db/resources/box1/toggle-disk/diskful/thin");
        lab.ok("PUT RD/db/resources/box3/toggle-disk/diskless");
        lab.run("quiet");
        assert_eq!(lab.copies("db"), "box1 box4");
        lab.ok("DELETE RD/db/resources/box1");
        lab.run("quiet");
        assert_eq!(lab.say("ls volumes/db/on"), "box3\nbox4");
        assert!(lab.refuses("DELETE RD/db/resources/box4", 997).contains("last copy"));
    }
    assert_eq!(lab.ok("GET RD/db/sync-status")["synced_on_all"], true);
    lab.ok("DELETE RD/db");
}

fn run(client: fn(&mut Lab, u8), drbd: u8, fault: Fault) {
    let mut lab = Lab::new(4, drbd);
    lab.fault = fault;
    client(&mut lab, drbd);
    assert_eq!(lab.crashes > 0, fault == Fault::LeaderCrash);
    lab.run("quiet; ls volumes");
    assert_eq!([lab.say("ls groups"), lab.say("cat health")], ["default\ng", "ok"]);
}

macro_rules! with_each_fault {
    ($($module:ident: $client:ident on $drbd:literal),*) => {$(
        mod $module {
            use super::*;

            #[test]
            fn works() { run($client, $drbd, Fault::None) }
            #[test]
            fn may_repeat_each_call() { run($client, $drbd, Fault::Repeat) }
            #[test]
            fn may_be_cut_off_after_each_commit() { run($client, $drbd, Fault::CutOff) }
            #[test]
            fn does_not_notice_lost_answers() { run($client, $drbd, Fault::LostAnswer) }
            #[test]
            fn does_not_notice_leader_crashes() { run($client, $drbd, Fault::LeaderCrash) }
        }
    )*};
}

with_each_fault!(
    proxmox_9: proxmox on 9, proxmox_84: proxmox on 8, csi_9: csi on 9, csi_84: csi on 8,
    csi_1_11_9: csi_1_11 on 9, csi_1_11_84: csi_1_11 on 8, incus_9: incus on 9, command_9: command on 9, command_84: command on 8
);

use std::os::unix::fs::PermissionsExt;

use holdfast_model::drbd::res_file::{self, ConfFile};

use super::{paths::strayed, *};

/// Files in a folder of their own; programs that do not matter here.
fn drbd() -> Option<(Drbd, tempfile::TempDir)> {
    let programs = match Programs::resolve() {
        Ok(programs) => Arc::new(programs),
        Err(missing) => {
            holdfast_testkit::skip::skip(&missing.to_string());
            return None;
        }
    };
    let temp = tempfile::tempdir().unwrap();
    let folder = temp.path().to_owned();
    let [notes, devices, sys_block, dev] = ["notes", "devices", "block", "dev"].map(|name| folder.join(name));
    Some((Drbd { folder, notes, devices, sys_block, dev, ..Drbd::new(programs) }, temp))
}

fn device(nr: u16, minor: u32) -> String {
    format!("    volume {nr} {{\n        device minor {minor};\n    }}\n")
}

#[test]
fn udev_is_told_a_volumes_name_as_long_as_it_has_a_file() {
    let Some((drbd, _temp)) = drbd() else { return };
    for name in ["db", "web"] {
        let text =
            format!("{} for volume {name} (id x)\n{}{}", res_file::MARK, device(0, 1000), device(2, 3000));
        drbd.write_conf("db", &text).unwrap();
        drbd.name_devices("db", &text);
        for (minor, link) in [(1000, name.to_owned()), (3000, format!("{name}@2"))] {
            let told = fs::read_to_string(drbd.device_file(minor)).unwrap();
            assert!(
                told.starts_with(&format!("HOLDFAST_VOLUME={link}\nHOLDFAST_BY_RES=drbd/by-res/{name}/"))
            );
            assert_eq!(told.contains("HOLDFAST_RENAMED=1"), name != "db");
        }
    }
    drbd.name_devices(
        "db",
        &format!("{} for the cluster's own store (id x)\n{}", res_file::MARK, device(0, 999)),
    );
    drbd.remove_conf("db").unwrap();
    for minor in [999, 1000, 3000] {
        assert!(!drbd.device_file(minor).exists());
    }
}

#[test]
fn the_device_from_before_a_rollback_loses_the_name_for_good() {
    let Some((drbd, _temp)) = drbd() else { return };
    let conf = |minor| format!("{} for volume db (id x)\n{}", res_file::MARK, device(0, minor));
    let has_name = |minor| fs::read_to_string(drbd.device_file(minor)).unwrap().contains("by-res/db/0");
    drbd.name_devices("db", &conf(1000));
    fs::create_dir_all(drbd.dev.join("drbd/by-res/db")).unwrap();
    std::os::unix::fs::symlink("../../../drbd1000", drbd.dev.join("drbd/by-res/db/0")).unwrap();
    assert!(has_name(1000));
    drbd.name_devices("db.2", &conf(1001));
    drbd.name_devices("db", &conf(1000));
    assert_eq!([1000, 1001].map(has_name), [false, true]);
}

#[test]
fn no_first_file_is_written_for_a_minor_that_somebody_else_has() {
    let (drbd, _temp) = drbd().expect("DRBD's and LVM's programs are installed");
    let text = format!("{} for volume db (id x)\n{}{}", res_file::MARK, device(0, 1000), device(2, 3000));
    fs::create_dir_all(drbd.sys_block.join("drbd3000")).unwrap();
    let error = drbd.write_conf("not-in-the-kernel", &text).unwrap_err();
    assert!(error.text.starts_with("/dev/drbd3000 is used by another resource"), "{error}");
    assert!(drbd.files().unwrap().is_empty());
    // A device of ours, whose file was lost.
    drbd.name_devices("db", &text);
    drbd.write_conf("not-in-the-kernel", &text).unwrap();
}

#[test]
fn a_file_is_replaced_whole_listed_and_removed() {
    let Some((drbd, _temp)) = drbd() else { return };
    let one = format!("{} for volume db\n    device minor 1000;\n", res_file::MARK);
    let two = format!("{one}more\n");
    for text in [&one, &two, &two] {
        drbd.write_conf("db", text).unwrap();
        assert_eq!(fs::read_to_string(drbd.path("db")).unwrap(), *text);
    }
    assert_eq!(fs::metadata(drbd.path("db")).unwrap().permissions().mode() & 0o777, 0o600);
    let Known::Known(files) = drbd.conf() else { panic!("it is known") };
    let file = ConfFile::of(&two, false);
    assert_eq!(files, BTreeMap::from([("db".to_owned(), file)]));
    for _ in 0..2 {
        drbd.remove_conf("db").unwrap();
    }
    assert_eq!(drbd.conf(), Known::Known(BTreeMap::new()));
}

#[test]
fn a_file_of_someone_else_is_neither_listed_nor_replaced_nor_removed_nor_adjusted_to() {
    let Some((drbd, _temp)) = drbd() else { return };
    fs::write(drbd.path("web"), "resource web {}\n").unwrap();
    assert_eq!(
        drbd.write_conf("web", &format!("{} x\n", res_file::MARK)).unwrap_err().class,
        StepClass::Refused
    );
    drbd.remove_conf("web").unwrap();
    assert_eq!(fs::read_to_string(drbd.path("web")).unwrap(), "resource web {}\n");
    assert_eq!(drbd.conf(), Known::Known(BTreeMap::new()));
    assert_eq!(drbd.adjust("web", &[], false).unwrap_err().class, StepClass::Gone);
}

#[test]
fn a_folder_that_cannot_be_read_is_unknown_not_empty() {
    let Some((mut drbd, _temp)) = drbd() else { return };
    drbd.folder.push("none");
    assert!(drbd.conf().known().is_none());
}

#[test]
fn minors_are_read_from_the_file() {
    let text = format!("on \"a\" {{\n{}{}", device(0, 1007), device(2, 3007));
    assert_eq!(ResFile(&text).minors(), [(0, 1007), (2, 3007)].into());
    for text in ["volume 0 {\ndevice minor x;", "device minor 1007;", ""] {
        assert!(ResFile(text).minors().is_empty());
    }
}

#[test]
fn only_a_secondary_attaches_apart_from_all_good_peers_but_one() {
    let peer = |connection, disk| drbd::Peer {
        connection,
        devices: BTreeMap::from([(0, drbd::PeerDevice { disk, ..drbd::PeerDevice::default() })]),
        ..drbd::Peer::default()
    };
    let with = |role, mine, others: [DiskState; 2]| Resource {
        role,
        devices: BTreeMap::from([(0, drbd::Device { disk: mine, ..drbd::Device::default() })]),
        peers: (1..).zip(others.map(|disk| peer(ConnectionState::Connected, disk))).collect(),
        ..Resource::default()
    };
    use DiskState::{Diskless, UpToDate};
    assert_eq!(late_at_attach(&with(Role::Secondary, Diskless, [UpToDate; 2])), [2].into());
    assert!(late_at_attach(&with(Role::Primary, Diskless, [UpToDate; 2])).is_empty());
    assert!(late_at_attach(&with(Role::Secondary, Diskless, [UpToDate, Diskless])).is_empty());
    let mut used = with(Role::Secondary, Diskless, [UpToDate; 2]);
    used.peers.get_mut(&2).unwrap().role = Role::Primary;
    assert_eq!(late_at_attach(&used), [1].into());
    let mut tie_breaker = with(Role::Secondary, Diskless, [UpToDate, Diskless]);
    tie_breaker.peers.get_mut(&2).unwrap().devices.get_mut(&0).unwrap().client = true;
    assert_eq!(late_at_attach(&tie_breaker), [2].into());
    assert!(late_at_attach(&with(Role::Secondary, UpToDate, [UpToDate; 2])).is_empty());
    let text = "    on \"a\" {\n        disk none;\n    }\n    on \"b\" {\n        disk \"/dev/x\";\n    }\n";
    assert!(["a", "b", "c"].map(|host| ResFile(text).has_disk_on(host)) == [false, true, false]);
    assert_eq!(ResFile(&text.replace("none", "\"/dev/y\"")).disks_on("a"), ["/dev/y"].into());
}

#[test]
fn paths_that_the_file_has_no_more_are_found() {
    let events =
        include_str!("../../../tests/fixtures/drbd/9.2.18/20-added-third-replica-syncing.n2.events2-now.txt");
    let text = "address ipv4 10.77.0.1:7100;\naddress ipv4 10.77.0.2:7100;\naddress ipv4 10.77.0.3:7100;\n";
    assert!(strayed(events, text).is_empty() && strayed(events, "").is_empty(), "there is one path to each");
    let idle = events.replace("10.77.", "10.78.").replace("established:yes", "established:no");
    let both = format!("{events}{idle}");
    assert!(strayed(&both, text).is_empty(), "the paths in use stay");
    let ended = both.replace("established:yes", "established:no");
    assert_eq!(strayed(&ended, text), [1, 2].into(), "the peers have ended the links");
    assert_eq!(strayed(&both, &text.replace("10.77.", "10.78.")), [1, 2].into());
    let one = text.replace("0.3:", "0.4:") + &text.replace("10.77.", "10.78.");
    assert_eq!(strayed(&both, &one), [1].into(), "one end is enough");
    assert!(strayed(&both, &(text.to_owned() + &text.replace("10.77.", "10.78."))).is_empty());
}

#[test]
fn metadata_of_any_size_are_written_in_time() {
    for (drbd, peers) in [("9.2.18", "7"), ("9.2.18", "31"), ("8.4.11", "7")] {
        let drbd = DrbdVersion::parse_proc_drbd(&format!("version: {drbd}")).unwrap();
        let peers = Peers::parse(peers).unwrap();
        for shift in 30..50 {
            let device = holdfast_model::values::size::Size(1 << shift);
            let lv = holdfast_model::storage::lv::lv_size_for(device, drbd, peers).bytes();
            let mib = (lv - device.bytes()) >> 20;
            let deadline = patience::for_bytes(lv, Some(drbd), peers);
            assert!(deadline.as_secs() + 8 >= 60 + mib, "{mib} MiB in {deadline:?}, 1 MiB/s");
            assert!(deadline.as_secs() <= 62 + mib, "{mib} MiB in {deadline:?}");
        }
    }
}

#[test]
fn a_resources_disks_are_found_by_its_file() {
    let text = include_str!("../../../tests/conf/volume-two-devices-9.res");
    assert_eq!(
        ResFile(text).disks().into_iter().collect::<Vec<_>>(),
        ["/dev/holdfast-main/db.0", "/dev/holdfast-main/db.1"]
    );
    // Whatever /dev has here: only the name at the end of the path counts.
    let temp = tempfile::tempdir().unwrap();
    let folder = temp.path();
    let size_of = |name: std::ffi::OsString| {
        fs::write(folder.join(&name), "").unwrap();
        patience::bytes_of(&folder.join(&name).display().to_string())
    };
    let all = fs::read_dir("/sys/class/block").unwrap().map(|entry| size_of(entry.unwrap().file_name()));
    assert!(all.max() > Some(0), "this machine has a disk");
    assert_eq!(patience::bytes_of("/dev/holdfast-none/db.0"), 0);
}

//! What follows from what boxes tell of the system around them: warnings, and numbers that are not given out.

use std::sync::Arc;

use holdfast_core::{leader::admit::admit, world::view::View};
use holdfast_model::{
    drbd::{
        DrbdVersion,
        res_file::{self, ResFile},
    },
    refusal::{Errno, Refusal},
    report::{
        Known,
        setup::{Kernel, Setup},
    },
    values::size::Size,
    wish::Request,
};
use holdfast_sim::{Command, Session, version};
use holdfast_tree::{self as tree};

use crate::support::sample_cluster as world;

const DAY_S: u64 = 86_400;

fn tell(view: &mut View, on: &str, change: impl FnOnce(&mut Setup)) {
    world::change_report(view, on, |report| change(Arc::make_mut(report.setup.as_mut().unwrap())));
}

fn read(view: &View, path: &str) -> String {
    String::from_utf8(tree::read(view, path).unwrap()).unwrap()
}

/// Three boxes with 100G each, and the volume db without a size.
fn cluster() -> View {
    let mut session = Session::new();
    for line in ["cluster 3 9 100G", "mkdir volumes/db", "quiet"] {
        assert!(session.command(&Command::parse(line).unwrap()).is_empty());
    }
    let view = session.world.boxes[0].node().unwrap().view();
    assert_eq!(read(&view, "health"), "ok\n");
    view
}

/// Granted by box1 on this day since 1970.
fn write(view: &mut View, path: &str, value: &str, day: u64) -> Result<(), Refusal> {
    let wish = tree::write(view, path, value.as_bytes(), 0)?;
    let txn =
        admit(&view.world(), &world::on("box1"), &Request { at_s: day * DAY_S, seed: "5".repeat(64), wish })?;
    world::change_intent(view, |intent| intent.apply(&txn));
    Ok(())
}

#[test]
fn another_host_name_is_a_problem() {
    let mut view = cluster();
    tell(&mut view, "box2", |setup| setup.host_name = "box2".to_owned());
    tell(&mut view, "box3", |setup| setup.host_name = "boxc".to_owned());
    for file in ["health", "nodes/box3/health"] {
        assert!(read(&view, file).starts_with("box3: its host name is \"boxc\" now"), "{file}");
    }
}

#[test]
fn a_kernel_without_the_same_drbd_is_said_before_the_reboot() {
    let mut view = cluster();
    for (drbd, said) in
        [(Some(9), "ok\n"), (Some(8), "6.12 has DRBD 8, but 9."), (None, "6.12 has no DRBD module")]
    {
        tell(&mut view, "box2", |setup| {
            setup.next_kernel = Some(Kernel { release: "6.12".to_owned(), drbd })
        });
        assert!(
            read(&view, "nodes/box2/health").contains(said) && read(&view, "health").contains(said),
            "{drbd:?}"
        );
    }
}

#[test]
fn clocks_may_differ_by_the_time_between_two_looks() {
    let mut view = cluster();
    tell(&mut view, "box1", |setup| setup.at_s = 1_000);
    tell(&mut view, "box2", |setup| setup.at_s = 1_100);
    assert_eq!(read(&view, "health"), "ok\n");
    tell(&mut view, "box3", |setup| setup.at_s = 1_610);
    assert!(
        read(&view, "health").starts_with("ok\nadvice: the clock of box3 is about 10m ahead of that of box1")
    );
}

#[test]
fn a_hypervisor_is_told_the_filter_that_it_lacks() {
    let mut view = cluster();
    tell(&mut view, "box2", |setup| setup.lvm_sees_guests = true);
    let health = read(&view, "health");
    assert!(health.starts_with("ok\nadvice: box2: ") && health.contains("\"r|^/dev/drbd|\""), "{health}");
}

#[test]
fn a_size_whose_bitmaps_do_not_fit_into_memory_is_refused() {
    let mut view = cluster();
    // On DRBD 9, each 1G takes 224K.
    for on in ["box1", "box2", "box3"] {
        tell(&mut view, on, |setup| setup.memory = Some(Size(16 << 20)));
    }
    let is_refused = |view: &mut View| {
        let refusal = write(view, "volumes/db/size", "60G", 0).unwrap_err();
        assert!(refusal.errno == Errno::NoSpace && refusal.text.contains("has 16M of memory"), "{refusal}");
    };
    is_refused(&mut view);
    write(&mut view, "volumes/db/size", "50G", 0).unwrap();
    is_refused(&mut view);
}

#[test]
fn a_kernel_that_damages_thin_pools_is_named_where_there_is_one() {
    let mut view = cluster();
    tell(&mut view, "box2", |setup| setup.has_thin_fault = true);
    assert_eq!(read(&view, "health"), "ok\n");
    world::change_report(&mut view, "box2", |report| {
        let Known::Known(vgs) = &mut report.vgs else { panic!("its pools are known") };
        vgs.get_mut("main").unwrap().thin = Some(Default::default());
    });
    assert!(read(&view, "health").contains("advice: box2 runs a kernel in which a large discard"));
}

#[test]
fn a_drbd_with_a_data_fault_is_named() {
    for (minor, patch, fault) in [
        (2, 18, Some("mistake a stale copy")),
        (3, 0, Some("leave UpToDate copies different")),
        (2, 20, Some("acknowledge writes")),
        (2, 21, None),
        (3, 5, Some("write stale memory")),
        (3, 6, None),
    ] {
        let mut view = cluster();
        let drbd = DrbdVersion { major: 9, minor, patch };
        world::change_report(&mut view, "box2", |report| report.drbd_version = Some(drbd));

        let health = read(&view, "health");
        let advice = format!("ok\nadvice: box2 runs DRBD {drbd}, which can {}", fault.unwrap_or_default());
        assert_eq!(
            health.starts_with(&advice) && health.contains("install 9.2.21"),
            fault.is_some(),
            "{health}"
        );
    }
}

#[test]
fn a_large_mtu_is_named_when_a_box_is_not_heard() {
    let mut view = cluster();
    tell(&mut view, "box1", |setup| setup.large_mtus = [("10.77.0.1".parse().unwrap(), 9_000)].into());
    assert_eq!(read(&view, "health"), "ok\n");
    view.alive.remove("box3");
    assert!(read(&view, "health").contains("ping -M do -s 8972 10.77.0.3"));
}

#[test]
fn a_pool_will_be_full_by_the_last_weeks_growth() {
    let mut view = cluster();
    let health_on = |view: &mut View, day| {
        tell(view, "box1", |setup| setup.at_s = day * DAY_S);
        read(view, "health")
    };
    write(&mut view, "volumes/db/spec", "size=50G place=box1", 100).unwrap();
    assert_eq!(health_on(&mut view, 100), "ok\n", "one day is no trend");
    write(&mut view, "volumes/db/size", "70G", 103).unwrap();
    assert!(
        health_on(&mut view, 104).contains("box1: pool main will be full within 3d: its volumes grew by 70G")
    );
    assert_eq!(health_on(&mut view, 108), "ok\n");
}

#[test]
fn what_somebody_else_has_on_any_box_is_not_given_out() {
    let mut view = cluster();
    tell(&mut view, "box3", |setup| {
        setup.foreign.read("resource db { device minor 1000; address 10.0.0.1:7001; }")
    });
    write(&mut view, "volumes/db/spec", "size=1G place=box1", 1).unwrap();
    let a = &view.intent.assignments[&view.intent.volumes["db"].id];
    assert_eq!((a.resource.as_str(), a.minor, a.port), ("db.2", 1002, 7002));

    // It comes later.
    tell(&mut view, "box2", |setup| setup.foreign.ports = [7002].into());
    assert_eq!(read(&view, "health"), "ok\n");
    let refusal = write(&mut view, "volumes/db/place", "box2", 1).unwrap_err();
    assert!(refusal.text.contains("something else on box2 uses its port 7002"), "{refusal}");
    tell(&mut view, "box1", |setup| setup.foreign.minors = [1002].into());
    assert!(read(&view, "health").starts_with("box1: something else there has the minor 1002 that db needs"));
}

#[test]
fn without_a_free_port_no_smaller_size_is_advised() {
    let mut view = cluster();
    tell(&mut view, "box3", |setup| setup.foreign.ports = (7_000..=u16::MAX).collect());
    let text = write(&mut view, "volumes/db/size", "1G", 1).unwrap_err().text;
    assert!(text.contains("all ports") && text.contains("rmdir") && !text.contains("smaller"), "{text}");
}

#[test]
fn the_thousandth_volume_has_a_port_of_the_second_range() {
    let mut view = cluster();
    tell(&mut view, "box3", |setup| setup.foreign.ports = (7_000..8_000).collect());
    write(&mut view, "volumes/db/size", "1G", 1).unwrap();
    let a = &view.intent.assignments[&view.intent.volumes["db"].id];
    assert_eq!((a.minor, a.port), (20_000, 20_000));
}

#[test]
fn a_target_of_an_older_version_only_gets_advice_to_read_all() {
    let mut view = cluster();
    let stored = Some(holdfast_model::backup::Plan::parse("to=/backup").unwrap().into());
    Arc::make_mut(&mut view.intent).groups.get_mut("default").unwrap().backup = stored;
    write(&mut view, "groups/default/backup-secrets", "RESTIC_PASSWORD=hush", 1).unwrap();
    write(&mut view, "groups/default/backup", "to=/backup keep=365d", 1).unwrap();
    assert!(read(&view, "health").contains("add read-all=1y"));
    write(&mut view, "groups/default/backup", "to=/backup read-all=never", 1).unwrap();
    assert!(!read(&view, "health").contains("read-all"));
}

/// The volume db has its only copy in box1's shared group vg0. box1 and box2 each have an unused group.
fn with_shared_group() -> View {
    let mut session = Session::new();
    let script = "cluster 3 9; plug box1 sdc 4G vg=vg0; plug box1 sdd 1G vg=san; plug box2 sdc 1G vg=vg1; mkdir pools/old; \
                  mkdir pools/new; quiet; write nodes/box1/use old=vg0; quiet; mkdir volumes/db; \
                  write volumes/db/spec size=4M pool=old replicas=1; quiet";
    for line in script.split("; ") {
        assert_eq!(session.command(&Command::parse(line).unwrap()), [""; 0]);
    }
    session.world.boxes[0].node().unwrap().view()
}

#[test]
fn a_group_that_two_boxes_report_is_not_used() {
    let mut view = with_shared_group();
    write(&mut view.clone(), "nodes/box1/use", "new=san", 1).unwrap();

    let seen = view.reports["box1"].candidates.clone();
    world::change_report(&mut view, "box2", |report| report.candidates = seen);
    assert!(write(&mut view, "nodes/box1/use", "new=san", 1).is_err_and(|it| it.text.contains("same UUID")));
}

#[test]
fn snapshots_leave_a_reserve_in_a_shared_groups_metadata_area() {
    let mut view = with_shared_group();
    for (percent, refusal) in [(79, None), (80, Some(Errno::NoSpace))] {
        world::change_report(&mut view, "box1", |report| {
            let mut vgs = report.vgs.known().unwrap().clone();
            vgs.get_mut("old").unwrap().metadata_percent = Some(percent);
            report.vgs = Known::Known(vgs);
        });
        assert_eq!(
            write(&mut view.clone(), "snapshot-together", "s db", 1).err().map(|it| it.errno),
            refusal
        );
    }
}

#[test]
fn an_address_that_a_box_does_not_have_is_not_changed_with_others() {
    let mut view = cluster();
    world::change_report(&mut view, "box2", |report| {
        report.addresses = ["10.78.0.2".parse().unwrap()].into()
    });
    for (path, value) in [("addresses", "box1=10.78.0.1 box2=10.78.0.22"), ("nodes/box2/address", "fd00::2")]
    {
        assert!(write(&mut view, path, value, 1).unwrap_err().text.contains("is not configured on box2"));
    }
    write(&mut view, "addresses", "box1=10.78.0.1 box2=10.78.0.2", 1).unwrap();
}

#[test]
fn lost_large_packets_are_a_problem() {
    let mut view = cluster();
    world::change_report(&mut view, "box2", |report| {
        report.only_small = ["10.77.0.3".parse().unwrap()].into()
    });
    assert!(
        read(&view, "health")
            .starts_with("box2: small packets reach box3 at 10.77.0.3 but large ones do not")
    );
}

/// box1 and box2 have links of so many Mbit/s; a disk of box2 rotates or not.
fn with_hardware(mbit: [u32; 2], rotational: bool) -> View {
    let mut view = cluster();
    for (on, mbit) in ["box1", "box2"].into_iter().zip(mbit) {
        let address = view.intent.members[on].address;
        tell(&mut view, on, |setup| setup.links_mbit.extend((mbit > 0).then_some((address, mbit))));
    }
    world::change_report(&mut view, "box2", |report| {
        let Known::Known(disks) = &mut report.disks else { panic!("they are seen") };
        disks.values_mut().for_each(|disk| disk.rotational = rotational);
    });
    view
}

fn file_of_db(view: &View, major: u8) -> String {
    let a = &view.intent.assignments[&view.intent.volumes["db"].id];
    res_file::render(a, &view.intent.members, version(major))
}

#[test]
fn defaults_follow_the_slowest_link_and_disk_of_a_new_volume() {
    let fast = "al-extents=6433 c-fill-target=1M max-buffers=8000 max-epoch-size=8000";
    for (mbit, rotational, tuned) in [
        ([0, 100_000], false, "none"),
        ([1_000, 100_000], false, "none"),
        ([25_000, 25_000], true, "al-extents=3389"),
        ([10_000, 100_000], false, fast),
        ([25_000, 40_000], false, &fast.replace("1M", "1M c-max-rate=2G")),
    ] {
        let mut view = with_hardware(mbit, rotational);
        write(&mut view, "volumes/db/spec", "size=1G place=box1,box2", 1).unwrap();
        assert_eq!(read(&view, "volumes/db/options"), "none\n");
        for text in [8, 9].map(|major| file_of_db(&view, major)) {
            let found = ResFile(&text).content("db").unwrap();
            assert_eq!((found.tuned.to_string().as_str(), found.options.is_none()), (tuned, true));
            for (name, value) in tuned.split(' ').filter_map(|word| word.split_once('=')) {
                let lines = text.lines().map(str::trim).filter(|line| line.starts_with(name));
                assert_eq!(lines.collect::<Vec<_>>(), [format!("{name} {value};")]);
            }
        }
    }
}

#[test]
fn what_somebody_set_goes_over_defaults_and_a_volume_that_is_there_keeps_its_own() {
    let mut view = with_hardware([10_000, 10_000], false);
    write(&mut view, "groups/default/options", "max-buffers=4000", 1).unwrap();
    write(&mut view, "volumes/db/spec", "size=1G place=box1,box2", 1).unwrap();
    tell(&mut view, "box2", |setup| setup.links_mbit.clear());
    write(&mut view, "volumes/db/options", "al-extents=67", 1).unwrap();
    let text = file_of_db(&view, 9);
    for (line, is_there) in [
        ("al-extents 67;", true),
        ("max-buffers 4000;", true),
        ("max-epoch-size 8000;", true),
        ("al-extents 6433;", false),
        ("max-buffers 8000;", false),
    ] {
        assert_eq!(text.contains(line), is_there, "{line} {text}");
    }
}

#[test]
fn drbd_84_gets_enough_buffers_to_resync_at_the_speed_of_the_link() {
    for (mbit, rotational, buffers) in
        [(0, true, 8000), (1_000, false, 8000), (10_000, true, 52000), (25_000, false, 52000)]
    {
        let mut view = with_hardware([mbit; 2], rotational);
        for on in ["box1", "box2", "box3"] {
            world::change_report(&mut view, on, |report| report.drbd_version = Some(version(8)));
        }
        write(&mut view, "volumes/db/spec", "size=1G place=box1,box2", 1).unwrap();
        assert!(file_of_db(&view, 8).contains(&format!("max-buffers {buffers};")), "{mbit}");
    }
}

#[test]
fn a_metadata_area_that_fills_is_advice_first_and_then_a_problem() {
    let mut view = cluster();
    let mut health_at = |percent| {
        world::change_report(&mut view, "box2", |report| {
            let Known::Known(vgs) = &mut report.vgs else { panic!("they are seen") };
            vgs.values_mut().for_each(|vg| vg.metadata_percent = Some(percent));
        });
        read(&view, "health")
    };
    assert_eq!(health_at(49), "ok\n");
    assert!(health_at(50).starts_with("ok\nadvice: box2: LVM's metadata area of pool main is 50% used"));
    assert!(health_at(80).starts_with("box2: LVM's metadata area of pool main is 80% used"));
    assert_eq!(health_at(100).lines().count(), 1);
}

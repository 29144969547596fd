//! Snapshots on DRBD 8.4 of volumes that are written meanwhile.

use holdfast_core::{leader::rounds, status, world::view::View};
use holdfast_model::{
    activity::{Activity, Hung, Sample},
    drbd::DiskState,
    intent::{Change, Record, Snapshot},
    values::names::BoxName,
};
use holdfast_sim::{Command, Session};
use serde_json::{Value, json};

use crate::support::sample_cluster::change_resource;

/// Three boxes. box1 leads; box2 and box3 have the copies of each volume, and box2 uses them.
struct Site(Session, Vec<&'static str>);

impl Site {
    fn new(kind: &str, volumes: &[&'static str]) -> Self {
        let mut site = Self(Session::new(), volumes.to_vec());
        site.tell(&format!(
            "cluster 3 8; mkdir pools/fast; write pools/fast/kind {kind}; write pools/main/claim none; \
             write pools/fast/claim blank; plug box2 sdc 4G; plug box3 sdc 4G; quiet; write groups/default/pool fast"
        ));
        for name in volumes {
            site.tell(&format!(
                "mkdir volumes/{name}; write volumes/{name}/spec size=4M place=box2,box3; quiet; \
                 write volumes/{name}/on/box2/role primary; quiet; use {name} box2"
            ));
        }
        site
    }

    /// Commands with `; ` between them. None may print anything.
    fn tell(&mut self, lines: &str) {
        lines.split("; ").for_each(|line| assert_eq!(self.see(line), "", "{line}"));
    }

    fn see(&mut self, line: &str) -> String {
        let said = self.0.command(&Command::parse(line).unwrap()).join("\n");
        assert_eq!(self.0.world.check.broken, None, "{line}");
        said
    }

    /// Takes the snapshot s of a volume or group while all volumes get this request, and returns its state.
    fn snapshot_under(&mut self, request: &str, whose: &str) -> String {
        self.tell(&format!("mkdir {whose}/snapshots/s"));
        for _ in 0..200 {
            self.1.clone().iter().for_each(|name| drop(self.see(&format!("{request} {name} box2"))));
            self.tell("run 20ms");
        }
        self.tell("quiet");
        self.see(&format!("cat {whose}/snapshots/s/state"))
    }

    fn record(&self) -> Snapshot {
        self.0.world.view(0).unwrap().intent.snapshots.values().next().unwrap().clone()
    }

    fn has_checksums(&self, at: usize, resource: &str) -> bool {
        self.0.world.boxes[at].conf.get(resource).is_some_and(|text| text.contains("csums-alg sha256;"))
    }
}

#[test]
fn a_reader_leaves_the_copies_identical() {
    let mut site = Site::new("thin", &["db"]);
    assert_eq!(site.snapshot_under("get", "volumes/db"), "ready");
    assert_eq!(site.see("cat volumes/db/snapshots/s/identical"), "1");
}

#[test]
fn a_snapshot_that_meets_a_fault_is_taken_again() {
    for (fault, boxes) in [
        ("crash box2; run 2s; start box2", "box2 box3"),
        ("crash box1; run 2s; start box1", "box2 box3"),
        ("cut box2 box3", "box2"),
        ("cut box2 box3; run 24s; mend", "box2 box3"),
        ("cut box2 box3; run 60s; mend", "box2 box3"),
        ("power-off box3", "box2"),
    ] {
        for step in ["Prepare", "Hold", "Take"] {
            let mut site = Site::new("thin", &["db", "log"]);
            site.tell(&format!(
                "mkdir groups/default/snapshots/s; until step box2 snapshots {step}; {fault}; run 200s"
            ));

            assert_eq!(site.see("cat groups/default/snapshots/s/state"), "ready", "{fault} at {step}");
            assert_eq!(site.see("cat volumes/db/snapshots/s/on"), boxes, "{fault} at {step}");
        }
    }
}

#[test]
fn a_snapshot_waits_for_a_connected_copy_that_has_not_begun_its_resync() {
    let mut site = Site::new("thin", &["db"]);
    let mut view = site.0.world.view(0).unwrap();
    site.tell("mkdir volumes/db/snapshots/s; until step box2 snapshots Prepare");
    let snapshot = site.record();
    let is_queued = |view: &View| {
        let txn = rounds::in_turn(&view.world(), vec![snapshot.clone()]);
        matches!(&txn[..], [Change::Put(Record::Snapshot(stored))] if stored.is_queued())
    };
    assert!(!is_queued(&view));

    change_resource(&mut view, "box3", "db", |db| db.devices.get_mut(&0).unwrap().disk = DiskState::Outdated);
    assert!(is_queued(&view));
}

#[test]
fn a_snapshot_fails_if_a_daemon_stays_down() {
    let mut site = Site::new("thin", &["db"]);
    site.tell("mkdir volumes/db/snapshots/s; until step box2 snapshots Hold; crash box3; run 120s");

    let state = site.see("cat volumes/db/snapshots/s/state");
    assert!(state.starts_with("failed: box3 may be writing"), "{state}");
}

#[test]
fn a_clone_of_differing_copies_is_resynced_by_checksum() {
    let mut site = Site::new("thin", &["db"]);
    assert_eq!(site.snapshot_under("put", "volumes/db"), "ready");
    assert_eq!(site.see("cat volumes/db/snapshots/s/identical"), "0");
    assert_eq!(site.see("cat volumes/db/snapshots/s/on"), "box2 box3");

    site.tell("mkdir volumes/copy; write volumes/copy/from db@s");
    while !(site.has_checksums(1, "copy") && site.has_checksums(2, "copy")) {
        assert!(site.0.world.step(600_000));
    }
    site.tell("quiet");
    assert_eq!(site.see("cat health"), "ok");
    assert!(!site.has_checksums(1, "copy") && !site.has_checksums(2, "copy"));
}

#[test]
fn the_record_of_differing_copies_keeps_its_stored_form() {
    let mut site = Site::new("thin", &["db"]);
    site.snapshot_under("put", "volumes/db");
    let snapshot = site.record();

    let stored: Value = serde_json::to_value(&snapshot).unwrap();
    assert_eq!([&stored["on"], &stored["also_on"]], [&json!({"box2": "fast"}), &json!({"box3": "fast"})]);

    let alone = Snapshot { on: snapshot.on.clone().into_iter().take(1).collect(), ..snapshot.clone() };
    for record in [snapshot, alone].map(Record::Snapshot) {
        assert_eq!(serde_json::from_str::<Record>(&serde_json::to_string(&record).unwrap()).unwrap(), record);
    }
}

#[test]
fn a_hung_request_gets_only_a_command_that_keeps_the_data() {
    let mut site = Site::new("thin", &["db"]);
    let command = |site: &Site, hung| {
        let sample = Sample { hung: [(1000, hung)].into(), ..Sample::default() };
        let activity = Activity {
            samples: [(BoxName::new("box2").unwrap(), sample.into())].into(),
            ..Activity::default()
        };
        let view = View { activity: activity.into(), ..site.0.world.view(0).unwrap() };
        status::problems(&view).into_iter().find(|it| it.code == "request-hung").unwrap().command
    };
    assert_eq!(command(&site, Hung::Stranded), "ssh box2 drbdadm disconnect db");
    assert_eq!(command(&site, Hung::StrandedFlush), "ssh box2 reboot");
    assert_eq!(command(&site, Hung::Disk), "ssh box2 drbdadm detach --force db");

    site.tell("power-off box3; run 60s");
    assert_eq!(command(&site, Hung::Disk), "ssh box2 dmesg");
}

#[test]
fn a_group_keeps_the_order_of_writes_or_fails() {
    for kind in ["thin", "thick"] {
        assert_eq!(
            Site::new(kind, &["data", "log"]).snapshot_under("put", "groups/default"),
            "ready",
            "{kind}"
        );
    }
    let state = Site::new("zfs", &["data", "log"]).snapshot_under("put", "groups/default");
    assert!(state.starts_with("failed: several devices were written meanwhile"), "{state}");
}

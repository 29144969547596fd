//! Wiping in the model, on hard disks that cannot zero faster than they write.
//! vm-tests/cases/disks/wipe.sh checks the bytes.

use holdfast_sim::{Command, Session};

/// Two boxes with one disk each.
struct Site(Session);

impl Site {
    /// A volume of size `old` has just been removed, and is in the trash.
    fn new(disk: &str, old: &str) -> Self {
        let mut site = Self(Session::new());
        site.tell(&format!("cluster 2 9 {disk}; write trash-keep 1d"));
        site.0.world.boxes.iter_mut().for_each(|machine| machine.zeroes = false);
        site.create("old", old);
        site.tell("quiet; rmdir volumes/old; quiet");
        site
    }

    fn ask(&mut self, line: &str) -> String {
        let answer = self.0.command(&Command::parse(line).unwrap()).join("\n");
        assert_eq!(self.0.world.check.broken, None);
        answer
    }

    /// Commands with `; ` between them. None may print anything.
    fn tell(&mut self, lines: &str) {
        lines.split("; ").for_each(|line| assert_eq!(self.ask(line), "", "{line}"));
    }

    fn create(&mut self, name: &str, size: &str) {
        self.tell(&format!(
            "mkdir volumes/{name}; write volumes/{name}/spec size={size} replicas=1 place=box2"
        ));
    }

    fn shows(&mut self, path: &str, part: &str) {
        let text = self.ask(&format!("cat {path}"));
        assert!(text.contains(part), "{path} lacks {part:?}: {text}");
    }

    fn is_wiping(&mut self) -> bool {
        self.ask("cat status").contains("wiping:")
    }
}

const WAITS: &str = "box2 waits for freed space in pool main to be wiped";

#[test]
fn a_volume_that_fits_beside_ten_unwiped_tebibytes_is_created_at_once() {
    let mut site = Site::new("12T", "10T");
    site.tell("rmdir trash/old@*; run 5s");
    site.create("large", "8T");
    site.tell("run 5s");
    site.create("old", "1T");
    site.tell("run 5s");
    site.shows("volumes/old/state", "ready");
    site.shows("volumes/large/state", WAITS);
    assert!(site.is_wiping());
    assert!(site.ask("cat health").starts_with("ok"));
}

#[test]
fn a_volume_waits_only_for_the_space_that_it_needs_also_across_a_power_cut() {
    let mut site = Site::new("10250G", "10T");
    site.create("new", "20G");
    site.tell("run 30s");
    site.shows("volumes/new/state", WAITS);
    site.shows("status", "a request waits for it");
    site.tell("power-off box2; run 5s; power-on box2; until file box1 volumes/new/state ready");
    assert!(site.is_wiping());
}

#[test]
fn growth_and_a_thick_snapshot_wait() {
    for (request, path) in [
        ("write volumes/db/size 40G", "volumes/db/state"),
        ("mkdir volumes/db/snapshots/s", "volumes/db/snapshots/s/state"),
    ] {
        let mut site = Site::new("61G", "40G");
        site.create("db", "20G");
        site.tell(&format!("quiet; rmdir trash/old@*; run 5s; {request}; run 10s"));
        site.shows(path, WAITS);
        site.tell("run 600s");
        site.shows(path, "ready");
        assert!(!site.is_wiping());
    }
}

#[test]
fn after_wiping_was_off_a_new_volume_is_zeroed_until_all_is_wiped() {
    let mut site = Site::new("12G", "10G");
    site.create("new", "8G");
    site.tell("run 5s; write pools/main/wipe OFF; run 15s");
    site.shows("volumes/new/state", "ready");
    assert!(!site.is_wiping());

    site.tell("write pools/main/wipe freed; quiet");
    site.create("later", "2G");
    site.tell("run 8s");
    site.shows("volumes/later/state", "left to zero");

    site.tell("run 20s; write pools/main/wipe all; run 5s");
    assert!(site.is_wiping());
    site.tell("run 200s; write pools/main/wipe freed; quiet");
    assert!(!site.is_wiping());
}

#[test]
fn a_disk_leaves_without_waiting_for_its_wipe_and_is_wiped_when_it_returns() {
    let mut site = Site::new("12T", "10T");
    site.tell("plug box2 sdc 4G; quiet; rmdir trash/old@*; run 5s");
    site.tell(
        "write nodes/box2/disks/sdb/pool none; until file box1 nodes/box2/disks/sdb/state blank; quiet",
    );
    assert!(!site.is_wiping());
    site.tell("write nodes/box2/disks/sdb/pool main; run 10s");
    assert!(site.is_wiping());
}

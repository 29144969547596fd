//! Growth in the model, at real sizes: 10 TiB on hard disks that write 150 MB/s and cannot zero faster.

use holdfast_model::drbd::DiskState;
use holdfast_sim::{Command, Session, simulate::finish};

const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// Four boxes. box1 leads, box2 uses the volume db, and box3 has its other copy.
struct Site(Session);

impl Site {
    fn new(major: u8) -> Self {
        Self::created_with(major, "quiet")
    }

    /// `then`: the commands that follow the request for the volume.
    fn created_with(major: u8, then: &str) -> Self {
        let mut site = Self(Session::new());
        site.tell(&format!("cluster 4 {major} 18T"));
        site.0.world.boxes.iter_mut().for_each(|machine| machine.zeroes = true);
        site.tell("mkdir volumes/db; write volumes/db/spec size=10T place=box2,box3");
        site.tell(then);
        site.0.world.boxes.iter_mut().for_each(|machine| machine.zeroes = false);
        site.open("box2");
        site
    }

    /// Commands with `; ` between them. None may print anything.
    fn tell(&mut self, lines: &str) {
        for line in lines.split("; ") {
            assert_eq!(self.ask(line), [""; 0], "{line}");
        }
    }

    fn ask(&mut self, line: &str) -> Vec<String> {
        self.0.command(&Command::parse(line).unwrap())
    }

    fn open(&mut self, on: &str) {
        if !self.0.world.version.is_9() {
            self.tell("write volumes/db/on/box2/role secondary");
            self.tell(&format!("write volumes/db/on/{on}/role primary; run 10s"));
        }
        self.tell(&format!("use db {on}; get db {on}; put db {on}"));
    }

    /// Of both copies, in bytes.
    fn sizes(&self) -> [u64; 2] {
        [1, 2].map(|at| self.0.world.kernels.counters(at)[&1000].size_kib << 10)
    }

    /// Runs until both copies have this size. Returns for how many milliseconds one was not UpToDate.
    fn until_size(&mut self, bytes: u64, within_s: u64) -> u64 {
        let (limit_ms, mut exposed_ms) = (self.0.world.now_ms + within_s * 1_000, 0);
        while self.sizes().iter().any(|size| *size < bytes) {
            let world = &mut self.0.world;
            let is_good = |at| world.kernels.look(at, "db").unwrap().disk() == Some(DiskState::UpToDate);
            let (was_redundant, before_ms) = (is_good(1) && is_good(2), world.now_ms);
            assert!(world.step(limit_ms), "not {bytes} bytes within {within_s} s: {:?}", world.plans());
            exposed_ms += if was_redundant { 0 } else { world.now_ms - before_ms };
        }
        assert_eq!(self.0.world.check.broken, None);
        exposed_ms
    }
}

#[test]
fn a_terabyte_is_added_in_stages_while_both_copies_stay_up_to_date() {
    for major in [8, 9] {
        let mut site = Site::new(major);
        assert_eq!(site.sizes(), [10 * TIB; 2]);
        site.tell("write volumes/db/size 11T");
        assert_eq!(site.until_size(10 * TIB + GIB, 60), 0, "the first stage");
        assert_eq!(site.until_size(10 * TIB + 500 * GIB, 5_400), 0);
        assert_eq!(site.ask("cat volumes/db/pending"), ["size"]);
        assert_eq!(site.ask("cat health")[0], "ok");
        assert_eq!(site.until_size(11 * TIB, 5_400), 0);
        assert!(site.0.world.now_ms > 2 * 3_600_000, "the model's disks are too fast");
        assert_eq!(site.sizes(), [11 * TIB; 2]);
    }
}

#[test]
fn a_volume_of_an_older_version_keeps_its_size_and_resyncs_one_page_once() {
    for major in [8, 9] {
        let mut site = Site::created_with(
            major,
            "unpin db; run 30s; quiet; write preferred-leader box1; run 10s; quiet",
        );
        let before = site.sizes();
        assert!(before[0] > 10 * TIB + 4096);
        site.tell(&format!("write volumes/db/size {}; quiet", 10 * TIB + 4096));
        assert_eq!(site.sizes(), before);
        site.tell("write volumes/db/size 10250G");
        assert!(site.until_size(10_250 * GIB, 300) < 1_000);
        site.tell("write volumes/db/size 10252G");
        assert_eq!(site.until_size(10_252 * GIB, 300), 0);
        assert_eq!(site.sizes(), [10_252 * GIB; 2]);
    }
}

#[test]
fn sizes_that_follow_each_other_at_any_moment_end_at_the_last() {
    for (major, after_ms) in [8, 9].into_iter().flat_map(|major| (0..12).map(move |n| (major, n * n * 150))) {
        let mut site = Site::new(major);
        site.tell(&format!("write volumes/db/size 10242G; run {after_ms}ms; write volumes/db/size 10244G"));
        assert_eq!(site.until_size(10_244 * GIB, 120), 0);
        assert_eq!(site.sizes(), [10_244 * GIB; 2]);
    }
}

#[test]
fn one_failure_after_any_step_of_a_growth_loses_nothing_and_it_finishes_later() {
    let faults = ["power-off box2", "power-off box3", "power-off box1", "crash box2", "cut box2 box3"];
    for (major, fault) in [8, 9].into_iter().flat_map(|major| faults.map(|fault| (major, fault))) {
        for steps in 0.. {
            println!("DRBD {major}: {fault} after {steps} steps");
            let mut site = Site::new(major);
            site.tell("write volumes/db/size 10241G");
            let until = site.0.world.steps_taken + steps;
            while site.0.world.steps_taken < until && site.0.world.step(600_000) {}
            let is_last = site.sizes() == [10_241 * GIB; 2];
            site.tell(&format!("{fault}; run 20s"));
            if fault == "power-off box2" {
                site.open("box3");
            } else {
                site.tell("get db box2; put db box2");
            }
            finish(&mut site.0);
            assert_eq!(site.0.world.check.broken, None);
            assert_eq!(site.sizes(), [10_241 * GIB; 2]);
            if is_last {
                break;
            }
            assert!(steps < 40, "it does not end");
        }
    }
}

//! A model cluster with monitors, and the faults that every kind of monitoring has to show.

use std::sync::Arc;

use holdfast_core::world::view::View;
use holdfast_model::{
    activity::{Io, News, Sample},
    report::Known,
};
use holdfast_sim::{Command, Session, monitors::Monitors};
use holdfast_tree::{self as tree, inventory::Inventory};

/// Text that would break out of a JSON string, a label, a shell word or a terminal.
pub const HOSTILE: &str = "a\"b\\c\u{1b}[2J\u{7f}\u{9b} $(id) \u{e4}\u{1f4be}";
/// Everything is seen from box2.
const OBSERVER: usize = 1;

pub const THIN: &str = "cluster 3 9; write pools/main/claim none; mkdir pools/fast; write pools/fast/kind thin; write pools/fast/claim blank; \
    plug box1 sdc 4G; plug box2 sdc 4G; plug box3 sdc 4G; quiet; write groups/default/pool fast";

pub struct Fault {
    /// The code of the problem that names the cause.
    pub code: &'static str,
    pub cluster: &'static str,
    pub script: &'static str,
    pub command: &'static str,
    /// All that fire within ten minutes.
    pub alerts: &'static [&'static str],
}

pub const FAULTS: [Fault; 6] = [
    Fault {
        code: "box-away",
        cluster: "cluster 3 9",
        script: "use db box1; run 2s; power-off box1; run 20s; use db box2; put db box2",
        command: "ssh box1 systemctl status holdfast",
        alerts: &["BoxDown"],
    },
    Fault {
        code: "pool-full",
        cluster: THIN,
        script: "write volumes/db/size 5G; quiet; use db box1; overflow box1 fast; put db box1; run 5s; overflow box1 fast",
        command: "grep . volumes/*/snapshots/*/size",
        alerts: &["PoolFull"],
    },
    Fault {
        code: "disk-failing",
        cluster: "cluster 3 9",
        script: "write volumes/db/place auto; use db box1; put db box1; weaken box2 sdb; run 60s",
        command: "echo none > nodes/box2/disks/sdb/pool",
        alerts: &["DiskFailing"],
    },
    Fault {
        code: "schedule-missed",
        cluster: THIN,
        script: "plug box1 sdd 4T; plug box2 sdd 4T; plug box3 sdd 4T; quiet; write volumes/db/size 3T; quiet; \
            write groups/default/snapshot-every 1h; run 1m; write volumes/db/spec replicas=3 place=auto; run 75m",
        command: "cat volumes/db/status",
        alerts: &["SnapshotMissed"],
    },
    Fault {
        code: "split-brain",
        cluster: "cluster 2 9",
        script: "write fencing external; quiet; cut box1 box2; run 20s; use db box1; put db box1; use db box2; put db box2; unuse db box1; mend",
        command: "echo only BOX_TO_KEEP > volumes/db/check",
        alerts: &["SplitBrain"],
    },
    Fault {
        code: "service-down",
        cluster: "cluster 3 9",
        script: "service box1 fails; service box2 fails; write volumes/db/serve mount=/srv/db",
        command: "cat volumes/db/serving",
        alerts: &["VolumeDown"],
    },
];

impl Fault {
    pub fn happen(&self) -> Site {
        let mut site = Site::new(self.cluster);
        site.session.world.check.off = self.code == "split-brain";
        site.run(self.script);
        site.run("run 30s");
        site
    }
}

pub struct Site {
    pub session: Session,
    monitors: Monitors,
}

impl Site {
    /// That cluster, with the volume db on box1 and box2.
    pub fn new(cluster: &str) -> Self {
        let mut site = Self { session: Session::new(), monitors: Monitors::default() };
        site.run(cluster);
        site.run("mkdir volumes/db; write volumes/db/spec size=1G place=box1,box2; quiet; run 10s");
        site
    }

    /// One in which every field and metric has a value: a snapshot, a verification, a service, I/O and a slow resync.
    pub fn busy() -> Self {
        let mut site = Self::new(&THIN.replace("4G", "4T"));
        site.run(
            "mkdir volumes/db/snapshots/nightly; quiet; write volumes/db/check verify; run 5m; write volumes/db/serve mount=/srv/db; write volumes/db/serve-on box1",
        );
        site.run("mkdir volumes/archive; write volumes/archive/spec size=500G replicas=1; run 70s; write volumes/archive/replicas 2; run 5m");
        site.run("write volumes/archive/properties Aux/pm/vmid=100; run 1s");
        let world = &site.session.world;
        let io = Io {
            reads: 7,
            writes: 9,
            read_bytes: 1 << 30,
            written_bytes: 2 << 30,
            read_bytes_per_second: 3 << 20,
            written_bytes_per_second: 40 << 20,
        };
        let sample = Sample { io: [(1000, io)].into(), ..Sample::default() };
        site.monitors.announce(world, 0, &News::Sample(world.boxes[0].name.clone(), sample.into()));
        site.monitors.of(world, OBSERVER).count_step("CreateLv".to_owned(), 250, false);
        site
    }

    /// Sandbox commands, separated by semicolons.
    pub fn run(&mut self, script: &str) {
        for command in script.split("; ").map(|line| Command::parse(line).unwrap()) {
            if let Command::Run(ms) = command {
                self.monitors.run(&mut self.session.world, ms);
            } else {
                assert_eq!(self.session.command(&command), [""; 0], "{command}");
            }
            assert_eq!(self.session.world.check.broken, None);
        }
    }

    /// With the two things that the model lacks: foreign text, and LVM's metadata area.
    pub fn view(&mut self) -> View {
        let mut view = self.monitors.view(&self.session.world, OBSERVER).unwrap();
        let report = Arc::make_mut(view.reports.get_mut("box2").unwrap());
        if let (Known::Known(disks), Known::Known(vgs)) = (&mut report.disks, &mut report.vgs) {
            disks.values_mut().for_each(|disk| disk.model = HOSTILE.to_owned());
            vgs.values_mut().for_each(|vg| vg.metadata_percent = Some(1));
        }
        view
    }

    pub fn read(&mut self, path: &str) -> String {
        String::from_utf8(tree::read(&self.view(), path).unwrap()).unwrap()
    }

    pub fn status(&mut self) -> Inventory {
        serde_json::from_str(&self.read("status.json")).unwrap()
    }
}

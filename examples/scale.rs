//! `make bench`: what one operation costs one daemon with few volumes and with many, as a ratio.
//!
//! A cluster of three model boxes with DRBD 9 makes one volume. Its records and reports are multiplied, and
//! given to one real node, which leads.
//!
//! Messages go through JSON and a view is made after each input, as in the daemon. No
//! store, LVM or DRBD is in it. Each figure is the median of many tries.

#[path = "support/multiplied.rs"]
mod multiplied;

use std::{sync::Arc, time::Instant};

use holdfast_core::{
    node::{Facts, Input, Node, Outbox, Output},
    world::view::View,
};
use holdfast_model::{
    drbd::{Resource, Role},
    message::Message,
    report::{Report, changes::ReportChanges},
    values::names::{BoxName, VolumeName},
    wish::{Request, Wish},
};
use holdfast_tree::{self as tree};

use multiplied::{cluster, known};

const VOLUMES: [usize; 3] = [100, 1_000, 10_000];
const TRIES: usize = 201;
/// Fewer of what stays unfinished here, and is looked at again after each input.
const FEW_TRIES: usize = 15;

/// One try, by its number.
type Operation = fn(&mut Daemon, usize);

const OPERATIONS: [(&str, usize, Operation); 8] = [
    ("an event of DRBD, and the report", TRIES, |daemon, nr| {
        let resource = used(&daemon.view.reports["box1"], nr);
        daemon.take(Input::Facts(Facts::Resource(resource.name.clone(), Some(resource))));
    }),
    ("a peer's report", TRIES, |daemon, nr| {
        let old = &daemon.view.reports["box2"];
        let (mut new, resource) = (Report::clone(old), used(old, nr));
        known(&mut new.drbd).insert(resource.name.clone(), resource);
        let message = wired(&Message::Changes(Box::new(ReportChanges::between(old, &new))));
        daemon.take(Input::Message(BoxName::new("box2").expect("a name"), message));
    }),
    ("a commit", TRIES, |daemon, nr| daemon.write("volumes/v2/hold", &(nr % 2).to_string())),
    ("a read of `state`", TRIES, |daemon, _| {
        drop(tree::read(&daemon.view, "volumes/v3/state").expect("a file"))
    }),
    ("a read of `metrics`", FEW_TRIES, |daemon, _| {
        drop(tree::read(&daemon.view, "metrics").expect("a file"))
    }),
    ("a read of `status.json`", FEW_TRIES, |daemon, _| {
        drop(tree::read(&daemon.view, "status.json").expect("a file"))
    }),
    ("a grow", TRIES, |daemon, nr| daemon.write("volumes/v4/size", &format!("{}M", 68 + 4 * nr))),
    ("a new volume: `mkdir` and `size`", FEW_TRIES, |daemon, nr| {
        let wish = Wish::MakeVolume(VolumeName::new(format!("new{nr}")).expect("a name"));
        daemon.ask("volumes", wish);
        daemon.write(&format!("volumes/new{nr}/size"), "64M");
    }),
];

/// A volume is opened and closed in turns.
fn used(report: &Report, nr: usize) -> Resource {
    Resource {
        role: [Role::Secondary, Role::Primary][nr % 2],
        ..report.resource("v1").expect("it is up").clone()
    }
}

fn wired(message: &Message) -> Message {
    serde_json::from_slice(&serde_json::to_vec(message).expect("JSON")).expect("JSON")
}

struct Daemon {
    node: Node,
    outbox: Outbox,
    view: View,
    now_ms: u64,
    granted: u64,
}

impl Daemon {
    fn new(volumes: usize) -> Self {
        let (intent, mut reports) = cluster(volumes);
        let (me, mine) = reports.pop_first().expect("box1");
        let node = Node::new(me, intent, false, Report { leader: None, ..mine }, 0);
        let mut daemon =
            Self { node, outbox: Outbox::default(), view: View::default(), now_ms: 0, granted: 0 };
        for (name, report) in reports {
            daemon.take(Input::LinkUp(name.clone()));
            daemon.take(Input::Message(name, wired(&Message::Report(Arc::new(report)))));
        }
        assert!(daemon.node.leads() && daemon.node.has_no_plan(), "{:?}", daemon.view.plan.first());
        daemon
    }

    fn take(&mut self, input: Input) {
        // Long enough for each change to be reported.
        self.now_ms += 200;
        self.outbox.note(&input);
        for output in self.node.take(self.now_ms, 1 << 31, input) {
            #[allow(clippy::wildcard_enum_match_arm)] // the machine is left out
            match output {
                Output::Send(to, message) => drop(self.outbox.write(&to, message).expect("JSON")),
                Output::OpenStore { .. } => self.take(Input::StoreOpened(Ok(self.node.intent().records()))),
                Output::Commit { seq, .. } => self.take(Input::Committed { seq, result: Ok(()) }),
                Output::Answer { result, .. } => {
                    result.expect("granted");
                    self.granted += 1;
                }
                _ => {}
            }
        }
        self.view = self.node.view();
    }

    fn write(&mut self, path: &str, value: &str) {
        let wish: Wish = tree::write(&self.view, path, value.as_bytes(), 0).expect("a wish");
        self.ask(path, wish);
    }

    fn ask(&mut self, path: &str, wish: Wish) {
        let ticket = self.granted;
        let request = Request { seed: format!("{:016x}", ticket + 1).repeat(4), at_s: 0, wish };
        self.take(Input::Wish { ticket, about: tree::about(path), request });
        assert_eq!(self.granted, ticket + 1);
    }
}

/// KiB that this process has in memory, without its program.
fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("RssAnon");
    line.trim_end_matches("kB").trim().parse().expect("a number")
}

/// MiB that a leader with so many volumes holds, seen in a process of its own.
fn memory_mib(volumes: usize) -> f64 {
    let me = std::env::current_exe().expect("this program");
    let said = std::process::Command::new(me).arg(volumes.to_string()).output().expect("it runs");
    String::from_utf8_lossy(&said.stdout).trim().parse::<f64>().expect("a number") / 1024.0
}

fn main() {
    if let Some(volumes) = std::env::args().nth(1) {
        let volumes = volumes.parse().expect("a number of volumes");
        // Making up the first leaves free memory behind, and as much is free after the second.
        let (_first, before_kib) = (Daemon::new(volumes), resident_kib());
        let _second = Daemon::new(volumes);
        return println!("{}", resident_kib().saturating_sub(before_kib));
    }
    let mut daemons = VOLUMES.map(Daemon::new);
    println!(
        "| µs on the leader, with so many volumes | {} | most / fewest | most / middle |",
        VOLUMES.map(|n| n.to_string()).join(" | ")
    );
    println!("|---|---|---|---|---|---|");
    for (name, tries, operation) in OPERATIONS {
        let mut times = VOLUMES.map(|_| Vec::new());
        // In turns, so that a busy moment hits all sizes.
        for nr in 0..tries {
            for (daemon, times) in daemons.iter_mut().zip(&mut times) {
                let began = Instant::now();
                operation(daemon, nr);
                times.push(began.elapsed());
            }
        }
        let [few, more, most] =
            times.map(|mut times| times.select_nth_unstable(tries / 2).1.as_secs_f64() * 1e6);
        println!("| {name} | {few:.0} | {more:.0} | {most:.0} | {:.1} | {:.1} |", most / few, most / more);
    }
    let [few, more, most] = VOLUMES.map(memory_mib);
    println!("| MiB of memory that it holds | {few:.1} | {more:.1} | {most:.1} | | |");
}

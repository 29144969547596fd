//! Aged clusters lose each box and each room in turn. What stops is exactly what `health` predicted.

use std::collections::BTreeSet;

use holdfast_core::{
    leader::{
        passed::Cause,
        place::{Wanted, labels_forbid},
        replicas::find_places,
    },
    world::view::View,
};
use holdfast_model::{
    intent::{Assignment, Volume},
    service::Phase,
    values::names::BoxName,
};
use holdfast_sim::{Command, Rng, Session, version};

const VOLUMES: u64 = 5;

/// A cluster, and the commands that made it.
struct Aged {
    session: Session,
    script: Vec<String>,
    boxes: u64,
    is_9: bool,
}

impl Aged {
    /// Even seeds have DRBD 9. The last box may have no disk, and joins late.
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let (boxes, is_9) = (rng.within(4, 6), seed.is_multiple_of(2));
        let mut it = Self { session: Session::new(), script: Vec::new(), boxes, is_9 };
        it.run(&format!("boxes {boxes} {} {seed}", if is_9 { 9 } else { 8 }));
        for nr in 1..boxes + u64::from(rng.percent(40)) {
            it.run(&format!("plug box{nr} sdb {}G", rng.within(2, 4)));
        }

        it.run("init box1 sdb; quiet");
        if rng.percent(50) {
            it.run("write pools/main/kind thin");
        }
        (2..boxes).for_each(|nr| it.run(&format!("join box{nr}; quiet")));
        for step in 0..24 {
            match step {
                6 => {
                    (1..boxes).for_each(|nr| it.run(&format!("write nodes/box{nr}/labels room=r{}", nr % 2)))
                }
                12 => it.run(&format!(
                    "join box{boxes}; write nodes/box{boxes}/labels room=r{}",
                    rng.within(1, 2)
                )),
                _ => it.age(&mut rng),
            }
            it.run("quiet");
        }

        // Another group names the label, whatever the default group has. Thin pools report their usage once a minute.
        it.run("mkdir groups/rooms; write groups/rooms/spread room; run 70s; quiet");
        it
    }

    /// Refusals are part of a cluster's life.
    fn age(&mut self, rng: &mut Rng) {
        let (volume, on) = (format!("v{}", rng.below(VOLUMES)), format!("box{}", rng.within(1, self.boxes)));
        let (dir, other) = (format!("volumes/{volume}"), format!("v{}", rng.below(VOLUMES)));
        self.run(&match rng.below(13) {
            0..4 => format!(
                "mkdir {dir}; write {dir}/spec size={}M replicas={}",
                rng.within(1, 4) * 256,
                2 + rng.below(5) / 4
            ),
            4 => format!("mkdir {dir}; write {dir}/from {other}@"),
            5 => format!("occupy {volume} 128M"),
            6 => format!("mkdir {dir}/on/{on}"),
            7 => format!("mkdir {dir}/on/{on}; quiet; rmdir {dir}/on/{on}"),
            8 => format!("power-off {on}; run 30s; power-on {on}"),
            9 => format!(
                "write heal-after 20s; power-off {on}; run 90s; power-on {on}; quiet; write heal-after 1h"
            ),
            10 => format!("write nodes/{on}/labels room=r{}", rng.below(3)),
            11 => "write groups/default/spread room".to_owned(),
            _ => format!("write {dir}/serve mount=/srv/{volume}"),
        });
    }

    fn run(&mut self, lines: &str) {
        lines.split("; ").for_each(|line| drop(self.say(line)));
    }

    fn say(&mut self, line: &str) -> String {
        self.script.push(format!("> {line}"));
        let said = self.session.command(&Command::parse(line).unwrap()).join("\n");
        assert_eq!(self.session.world.check.broken, None, "{}", self.script.join("\n"));
        said
    }

    fn view(&self) -> View {
        self.session.world.view(self.session.world.leader().unwrap()).unwrap()
    }

    /// Each box and each room, with its boxes.
    fn domains(&self) -> Vec<(String, Vec<String>)> {
        let members = self.view().intent.members.clone();
        let rooms = BTreeSet::from_iter(members.values().map(|it| it.labels.to_string()));
        let inside = |room: &String| {
            members
                .values()
                .filter(|it| &it.labels.to_string() == room)
                .map(|it| it.name.to_string())
                .collect()
        };
        let boxes = members.keys().map(|name| (name.to_string(), vec![name.to_string()]));
        boxes.chain(rooms.iter().map(|room| (room.clone(), inside(room)))).collect()
    }

    /// The words in the advice about this domain that is `about` that.
    fn predicted(&mut self, domain: &str, about: &str) -> BTreeSet<String> {
        let (health, start) = (self.say("cat health"), format!("advice: if {domain} were lost, "));
        let lines = health.lines().filter_map(|line| line.strip_prefix(&start)?.split(": ").next());
        let words = lines.filter(|line| line.contains(about)).flat_map(|line| line.split([' ', ',']));
        let is_name = |word: &&str| *word == "leader" || word.starts_with('v') && word.len() == 2;
        words.filter(is_name).map(str::to_owned).collect()
    }

    /// Opens each volume that has no service on a copy that will remain, and returns its box. None: it has no such copy.
    fn open_outside(&mut self, lost: &[String]) -> Vec<(String, Option<String>)> {
        let intent = self.view().intent;
        let built = intent.volumes.values().filter_map(|it| Some((it, intent.assignments.get(&it.id)?)));
        let open = |(volume, a): (&Volume, &Assignment)| {
            let (name, on) = (
                volume.name.to_string(),
                a.replicas().map(ToString::to_string).find(|on| !lost.contains(on)),
            );
            if let Some(on) = on.as_ref().filter(|_| volume.service.is_none()) {
                if !self.is_9 {
                    self.run(&format!("write volumes/{name}/on/{on}/role primary; quiet"));
                }
                assert_eq!(self.say(&format!("use {name} {on}")), "");
            }
            (name, on)
        };
        built.map(open).collect()
    }

    /// Powers these boxes off, and returns what has stopped.
    fn lose(&mut self, lost: &[String]) -> BTreeSet<String> {
        let (users, intent) = (self.open_outside(lost), self.view().intent);
        self.run("quiet");
        lost.iter().for_each(|on| self.run(&format!("power-off {on}")));
        self.run("run 60s");

        let mut stopped = BTreeSet::new();
        if !self.say("mkdir groups/probe").is_empty() {
            stopped.insert("leader".to_owned());
        }
        for (name, on) in users {
            let works = match intent.volumes[name.as_str()].service {
                Some(_) => self.writing_services().contains(&name),
                None => on.is_some_and(|on| self.say(&format!("put {name} {on}")).is_empty()),
            };
            stopped.extend((!works).then_some(name));
        }
        stopped
    }

    /// The volumes whose service runs on a box that can write to them.
    fn writing_services(&self) -> BTreeSet<String> {
        let world = &self.session.world;
        let views = Vec::from_iter((0..self.boxes as usize).filter_map(|at| world.view(at)));
        let running = views.iter().flat_map(|view| {
            let own = view.current(view.me.as_ref().unwrap()).unwrap();
            let writes = |it: &&Assignment| {
                own.unit(&it.resource).is_some_and(|unit| unit.phase == Phase::Running)
                    && own
                        .resource(&it.resource)
                        .is_some_and(|it| it.is_used() && !it.is_frozen() && !it.lacks_quorum())
            };
            view.intent.assignments.values().filter(writes).map(|it| it.name().to_owned())
        });
        running.collect()
    }

    /// After the eviction: whether a volume lacks a copy only because no box has space for it.
    fn lacks_space(&mut self) -> bool {
        self.run("write heal-after 20s; run 5m");
        let view = self.view();
        let (world, intent) = (view.world(), &view.intent);
        intent.volumes.values().any(|volume| {
            let (Some(a), Some(pool)) = (intent.assignments.get(&volume.id), intent.pool_of(volume)) else {
                return false;
            };
            let wanted = Wanted::of(intent, volume, &pool, version(if self.is_9 { 9 } else { 8 }));
            let left = Vec::from_iter(a.replicas().filter(|on| view.alive.contains(*on)));
            let lacks_copy = left.len() < wanted.replicas;
            let fits_labels =
                |on: &BoxName| labels_forbid(intent, volume, on, left.iter().copied()).is_none();
            lacks_copy
                && find_places(&world, a, &wanted, 1)
                    .1
                    .iter()
                    .any(|it| it.cause == Cause::Room && fits_labels(&it.on))
        })
    }
}

/// How many domains were survived, were fatal, and left no space to heal.
fn check(seed: u64) -> [usize; 3] {
    let mut counts = [0; 3];
    for (domain, boxes) in Aged::new(seed).domains() {
        let mut aged = Aged::new(seed);
        let (stops, lacks_space) =
            (aged.predicted(&domain, "would stop"), aged.predicted(&domain, "would have space"));

        let stopped = aged.lose(&boxes);
        assert_eq!(stopped, stops, "seed {seed}, without {domain}:\n{}", aged.script.join("\n"));
        counts[usize::from(!stopped.is_empty())] += 1;

        if stopped.is_empty() {
            let is_stuck = aged.lacks_space();
            assert_eq!(
                is_stuck,
                !lacks_space.is_empty(),
                "seed {seed}, space without {domain}:\n{}",
                aged.script.join("\n")
            );
            counts[2] += usize::from(is_stuck);
        }
    }
    counts
}

/// `SURVIVAL_SEEDS` sets how many clusters there are.
#[test]
fn what_stops_without_a_box_or_a_room_is_what_health_predicted() {
    let seeds = std::env::var("SURVIVAL_SEEDS").map_or(16, |count| count.parse().unwrap());
    let counts = (0..seeds).map(check).fold([0; 3], |sum, one| [0, 1, 2].map(|at| sum[at] + one[at]));
    println!("{seeds} clusters: {counts:?} domains survived, fatal, and without space to heal");
    assert!(counts.iter().all(|count| *count > 0), "an outcome never occurred: {counts:?}");
}

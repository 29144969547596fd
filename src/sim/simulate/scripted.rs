//! An operator who is a shell script: valid requests back to back, on any box, with no faults and no `sleep`. It
//! waits only with `holdfast wait`, and only where the manual says so.
//!
//! The run fails if a request or a wait fails, if an accepted snapshot or rollback fails, if a device cannot be
//! written after its wait or is the one from before a rollback, or if `health` is silent on a missed schedule.

use holdfast_model::{
    intent::{Record, Rollback, SnapshotState},
    values::size::Size,
};

use crate::{command::Command, rng::Rng, session::Session};

/// The invariant that this operator checks.
pub(super) const INVARIANT: u8 = 15;
/// Actions of a run, each of a few commands.
const ACTIONS: usize = 25;
const VOLUMES_MAX: usize = 3;

/// The error says what went wrong.
type Checked<T = ()> = Result<T, String>;

/// What the script knows of a volume.
#[derive(Default)]
struct Volume {
    name: String,
    snapshots: Vec<String>,
    /// The wait that has to come before a snapshot: its option.
    owes: Option<&'static str>,
    /// Where it is open.
    user: Option<String>,
}

struct Script<'a> {
    session: &'a mut Session,
    rng: Rng,
    commands: Vec<Command>,
    nine: bool,
    thin: bool,
    /// The box that it runs on now.
    at: String,
    volumes: Vec<Volume>,
}

/// Runs one script on a new cluster, and returns its commands.
pub(super) fn run(session: &mut Session, mut rng: Rng, nine: bool) -> Vec<Command> {
    let kind = rng.pick(&["thin", "thin", "zfs", "thick"]).copied().unwrap_or_default();
    let mut script = Script {
        session,
        rng,
        commands: Vec::new(),
        nine,
        thin: kind != "thick",
        at: String::new(),
        volumes: Vec::new(),
    };
    if let Err(text) = script.all(kind) {
        script.session.world.check.fail(INVARIANT, text);
    }
    script.commands
}

impl Script<'_> {
    fn all(&mut self, kind: &str) -> Checked {
        let boxes = self.see("ls nodes")?;
        self.at = self.one_of(&boxes)?;
        self.ask("mkdir pools/fast")?;
        self.ask(&format!("write pools/fast/kind {kind}"))?;
        for setting in ["pools/main/claim none", "pools/fast/claim blank", "groups/default/pool fast"] {
            self.ask(&format!("write {setting}"))?;
        }
        boxes.iter().try_for_each(|on| self.must(&format!("plug {on} sde 16G")))?;
        self.must("quiet")?;
        let is_scheduled = self.rng.percent(40);
        if is_scheduled {
            self.ask("write groups/default/snapshot-every 1m")?;
        }
        if self.rng.percent(50) {
            self.ask("write trash-keep 1d")?;
        }
        self.create(None)?;
        (0..ACTIONS).try_for_each(|_| self.act(&boxes))?;
        for v in 0..self.volumes.len() {
            self.wait(v, "--synced")?;
            for name in self.volumes[v].snapshots.clone() {
                self.must(&format!("wait {} {}@{name}", self.at, self.volumes[v].name))?;
            }
        }
        if is_scheduled { self.check_schedule() } else { Ok(()) }
    }

    fn act(&mut self, boxes: &[String]) -> Checked {
        let v = self.rng.below(self.volumes.len() as u64) as usize;
        let dir = format!("volumes/{}", self.volumes[v].name);
        let has_snapshot = !self.volumes[v].snapshots.is_empty();
        let has_room = self.volumes.len() < VOLUMES_MAX;
        match self.rng.below(26) {
            0 if has_room => self.create(None),
            1 | 2 if has_room && has_snapshot => self.create(Some(v)),
            3..6 if self.thin && has_snapshot => self.roll_back(v),
            6 | 7 => self.open(v),
            8 | 20..23 => self.aside(v),
            9 if self.thin => self.snapshot("groups/default", 0..self.volumes.len()),
            10 if has_snapshot => self.remove_snapshot(v),
            // In a thick pool a snapshot rules out all that follows.
            _ if has_snapshot && !self.thin => self.remove_snapshot(v),
            11 | 12 => {
                self.volumes[v].owes = Some("--synced");
                self.ask(&format!("write {dir}/size {}M", 64 + 8 * self.commands.len()))
            }
            13..16 => self.change_legs(v, boxes),
            23 | 24 => self.snapshot_early(v),
            _ => self.snapshot(&dir, v..v + 1),
        }
    }

    /// An empty volume, or a clone of a snapshot of another.
    fn create(&mut self, of: Option<usize>) -> Checked {
        let name = format!("v{}", self.volumes.len() + 1);
        let write = match of {
            Some(of) => format!("from {1}@{0}", self.ready_snapshot(of)?, self.volumes[of].name),
            None => "size 64M".to_owned(),
        };
        self.ask(&format!("mkdir volumes/{name}"))?;
        self.ask(&format!("write volumes/{name}/{write}"))?;
        // A clone that starts with all its copies needs no sync.
        let is_whole = of.is_some() && self.copies(&name)?.len() == 2;
        self.volumes.push(Volume {
            name,
            owes: Some(if is_whole { "" } else { "--synced" }),
            ..Volume::default()
        });
        Ok(())
    }

    fn snapshot(&mut self, dir: &str, volumes: std::ops::Range<usize>) -> Checked {
        volumes.clone().try_for_each(|v| self.settle(v))?;
        let name = format!("s{}", self.commands.len());
        self.volumes[volumes].iter_mut().for_each(|volume| volume.snapshots.push(name.clone()));
        self.ask(&format!("mkdir {dir}/snapshots/{name}"))
    }

    /// Without the wait that is owed. It may be refused as busy, but must not fail once it is accepted.
    fn snapshot_early(&mut self, v: usize) -> Checked {
        let name = format!("s{}", self.commands.len());
        let line = format!("on {} mkdir volumes/{}/snapshots/{name}", self.at, self.volumes[v].name);
        match self.see(&line)?.first() {
            None => self.volumes[v].snapshots.push(name),
            Some(why) if why.starts_with("EBUSY") && self.volumes[v].owes.is_some() => {}
            Some(why) => return Err(format!("`{line}` fails: {why}")),
        }
        Ok(())
    }

    /// Requests that nothing has to wait for.
    fn aside(&mut self, v: usize) -> Checked {
        let name = self.volumes[v].name.clone();
        let is_settled = self.volumes[v].owes.is_none();
        match self.rng.below(4) {
            0 if is_settled && self.copies(&name)?.len() > 1 => {
                self.ask(&format!("write volumes/{name}/check verify"))
            }
            1 if is_settled && self.thin => ["mkdir", "rmdir"]
                .iter()
                .try_for_each(|verb| self.ask(&format!("{verb} volumes/{name}/snapshots/typo"))),
            2 => {
                self.volumes[v].name = format!("w{}", self.commands.len());
                self.ask(&format!("mv volumes/{name} volumes/{}", self.volumes[v].name))
            }
            _ => self.ask(&format!("write volumes/{name}/options c-max-rate={}M", 100 + self.commands.len())),
        }
    }

    fn ready_snapshot(&mut self, v: usize) -> Checked<String> {
        let name = self.one_of(&self.volumes[v].snapshots.clone())?;
        self.must(&format!("wait {} {}@{name}", self.at, self.volumes[v].name)).map(|()| name)
    }

    fn remove_snapshot(&mut self, v: usize) -> Checked {
        // Any of them may still be being made of it.
        (0..self.volumes.len()).try_for_each(|v| self.settle(v))?;
        let name = self.ready_snapshot(v)?;
        self.volumes[v].snapshots.retain(|other| *other != name);
        self.ask(&format!("rmdir volumes/{}/snapshots/{name}", self.volumes[v].name))
    }

    fn roll_back(&mut self, v: usize) -> Checked {
        self.settle(v)?;
        let (to, name) = (self.ready_snapshot(v)?, self.volumes[v].name.clone());
        let copies = self.copies(&name)?;
        let stays = self.text(&format!("volumes/{name}/snapshots/{to}/on"))? == copies.join(" ");
        let opens = stays && self.rng.percent(50);
        if opens {
            self.go_to(&copies)?;
        }
        self.close(v)?;
        self.ask(&format!("write volumes/{name}/from {to}"))?;
        let length = self.text(&format!("volumes/{name}/snapshots/{to}/length"))?.parse().ok();
        let size = Size::parse(&self.text(&format!("volumes/{name}/size"))?).ok().map(Size::bytes);
        self.volumes[v].owes = Some(if stays && length >= size { "" } else { "--synced" });
        if opens { self.open_here(v) } else { Ok(()) }
    }

    /// A move, another number of copies, or a client that is used at once.
    fn change_legs(&mut self, v: usize, boxes: &[String]) -> Checked {
        self.settle(v)?;
        self.close(v)?;
        let name = self.volumes[v].name.clone();
        let (copies, legs) =
            (self.copies(&name)?, self.see(&format!("on {} ls volumes/{name}/on", self.at))?);
        let outside = |of: &[String]| boxes.iter().filter(|on| !of.contains(on)).cloned().collect::<Vec<_>>();
        self.volumes[v].owes = Some("--synced");
        match self.rng.below(3) {
            0 if self.nine && legs.len() < boxes.len() => {
                self.go_to(&outside(&legs))?;
                self.ask(&format!("mkdir volumes/{name}/on/{}", self.at))?;
                self.open_here(v)
            }
            0 | 1 if copies.len() < boxes.len() => {
                let (from, to) = (self.one_of(&copies)?, self.one_of(&outside(&copies))?);
                self.ask(&format!("write volumes/{name}/on/{from}/move-to {to} one-copy=yes"))
            }
            _ => {
                let replicas = self.rng.within(1, if self.nine { 3 } else { 2 });
                self.ask(&format!("write volumes/{name}/replicas {replicas}"))
            }
        }
    }

    fn open(&mut self, v: usize) -> Checked {
        if self.volumes[v].user.is_some() {
            return self.close(v);
        }
        self.wait(v, "")?;
        let copies = self.copies(&self.volumes[v].name.clone())?;
        self.go_to(&copies)?;
        self.open_here(v)
    }

    fn open_here(&mut self, v: usize) -> Checked {
        let option =
            self.rng.pick(&["--primary", "--here", ""]).copied().filter(|_| self.nine).unwrap_or("--primary");
        self.wait(v, option)?;
        let (name, at) = (self.volumes[v].name.clone(), self.at.clone());
        if self.text(&format!("volumes/{name}/from"))? != "none" {
            return Err(format!("wait {option} ends before {name} is rolled back"));
        }
        self.must(&format!("use {name} {at}"))?;
        self.must(&format!("get {name} {at}"))?;
        // A real write waits for the end of a snapshot's hold.
        let failed = self.see(&format!("put {name} {at}"))?.into_iter().find(|line| line != "write: held");
        self.volumes[v].user = Some(at);
        failed.map_or(Ok(()), |why| Err(format!("{name} cannot be written after wait {option}: {why}")))
    }

    fn close(&mut self, v: usize) -> Checked {
        let Some(on) = self.volumes[v].user.take() else { return Ok(()) };
        let name = self.volumes[v].name.clone();
        self.must(&format!("unuse {name} {on}"))?;
        if self.nine { Ok(()) } else { self.ask(&format!("write volumes/{name}/on/{on}/role secondary")) }
    }

    /// After some spans each volume has a new snapshot, or its `health` says why not; never both.
    fn check_schedule(&mut self) -> Checked {
        let names: Vec<_> = self.volumes.iter().map(|volume| volume.name.clone()).collect();
        let list = |script: &mut Self, name| script.see(&format!("ls volumes/{name}/snapshots"));
        let before = names.iter().map(|name| list(self, name)).collect::<Checked<Vec<_>>>()?;
        self.must("run 150s")?;
        for (name, before) in names.iter().zip(before) {
            let has_new = list(self, name)?.iter().any(|snapshot| !before.contains(snapshot));
            let health = self.text(&format!("volumes/{name}/health"))?;
            if has_new == health.contains("schedule") {
                let does = if has_new { "keeps" } else { "misses" };
                return Err(format!("{name} {does} its schedule, and its health is: {health}"));
            }
        }
        Ok(())
    }

    fn settle(&mut self, v: usize) -> Checked {
        self.volumes[v].owes.take().map_or(Ok(()), |option| self.wait(v, option))
    }

    fn wait(&mut self, v: usize, option: &str) -> Checked {
        self.must(&format!("wait {} {option} {}", self.at, self.volumes[v].name))
    }

    /// As by ssh. A write that changes nothing brings that box up to the last commit, as the login's delay would.
    fn go_to(&mut self, boxes: &[String]) -> Checked {
        self.at = self.one_of(boxes)?;
        self.ask("write groups/default/pool fast")
    }

    fn copies(&mut self, name: &str) -> Checked<Vec<String>> {
        let mut legs = self.see(&format!("on {} ls volumes/{name}/on", self.at))?;
        legs.retain(|on| {
            self.text(&format!("volumes/{name}/on/{on}/kind")).is_ok_and(|kind| kind == "replica")
        });
        Ok(legs)
    }

    fn one_of(&mut self, words: &[String]) -> Checked<String> {
        Ok(self.rng.pick(words).ok_or("there is nothing to choose from")?.clone())
    }

    fn text(&self, path: &str) -> Checked<String> {
        let world = &self.session.world;
        world.text(world.find(&self.at).unwrap_or_default(), path)
    }

    fn ask(&mut self, verb: &str) -> Checked {
        self.must(&format!("on {} {verb}", self.at))
    }

    fn must(&mut self, line: &str) -> Checked {
        self.see(line)?.first().map_or(Ok(()), |why| Err(format!("`{line}` fails: {why}")))
    }

    /// What a command prints. Fails if anything that was accepted has failed by then.
    fn see(&mut self, line: &str) -> Checked<Vec<String>> {
        let command = Command::parse(line)?;
        let seen = self.session.command(&command);
        self.commands.push(command);
        for record in self.session.world.check.durable.values() {
            if let Record::Snapshot(s) = record
                && let SnapshotState::Failed(why) = &s.state
            {
                return Err(format!("snapshot {} was accepted, and has failed: {why}", s.name));
            }
            if let Record::Volume(volume) = record
                && let Some(Rollback::Failed(why)) = volume.rollback.as_deref()
            {
                return Err(format!("the rollback of {} was accepted, and has failed: {why}", volume.name));
            }
        }
        Ok(seen)
    }
}

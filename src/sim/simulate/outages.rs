//! The three site outages of docs/guarantees.md, under an open volume and a service.

use crate::{check::assignments, command::Command, rng::Rng, session::Session};

/// The invariant that an I/O error or a stopped volume breaks here.
pub(super) const INVARIANT: u8 = 18;

struct Site<'a> {
    session: &'a mut Session,
    rng: Rng,
    nine: bool,
    commands: Vec<Command>,
    /// The box that has `db` open.
    user: Option<String>,
}

/// Runs each outage once, in any order. Returns the commands.
pub(super) fn run(session: &mut Session, rng: Rng, nine: bool) -> Vec<Command> {
    let mut site = Site { session, rng, nine, commands: Vec::new(), user: None };
    site.must("mkdir volumes/db; write volumes/db/size 64M; mkdir volumes/web; write volumes/web/size 64M");
    if nine {
        site.must("write volumes/db/options on-no-quorum=suspend-io");
    }
    site.say("quiet; write volumes/web/serve mount=/srv/web; quiet");
    let outages: Vec<fn(&mut Site<'_>)> = vec![network_outage, power_failure, dead_box];
    for outage in site.shuffled(outages) {
        let copies = site.copies();
        let user = site.pick(&copies);
        site.open(&user, true);
        site.say("run 2s");
        outage(&mut site);
        site.say("run 20s; quiet");
        site.close();
    }
    site.commands
}

/// All ports are down for two minutes, and return one by one.
fn network_outage(site: &mut Site<'_>) {
    let (all, user) = (site.boxes(), site.user.clone().unwrap_or_default());
    let is_busy = site.rng.percent(50);
    for up in 0..=all.len() {
        site.say("mend");
        for (at, down) in all.iter().enumerate().skip(up) {
            all[..at].iter().for_each(|other| drop(site.say(&format!("cut {down} {other}"))));
        }
        if is_busy || up > 0 {
            let said = site.say(&format!("put db {user}; get db {user}"));
            site.expect(
                said.iter().all(|line| !line.contains(": Io")),
                &format!("I/O fails on {user}: {said:?}"),
            );
        }
        let pause_ms = if up == 0 { 120_000 } else { site.rng.within(1, 15_000) };
        site.say(&format!("run {pause_ms}ms"));
    }
    site.must(&format!("run 30s; put db {user}"));
}

/// All boxes lose power, at once or as their batteries run out. One stays off.
fn power_failure(site: &mut Site<'_>) {
    let (user, copies) = (site.user.take().unwrap_or_default(), site.copies());
    let gap_ms = site.pick(&[20, 3_000, 15_000]);
    for at in site.boxes() {
        let pause_ms = site.rng.within(1, gap_ms);
        site.say(&format!("put db {user}; power-off {at}; put db {user}; run {pause_ms}ms"));
    }
    let dead = site.pick(&copies);
    for at in site.boxes().into_iter().filter(|at| *at != dead) {
        let pause_ms = site.rng.within(1, 10_000);
        site.say(&format!("power-on {at}; run {pause_ms}ms"));
    }
    site.say("run 45s");
    let survivor = copies.into_iter().find(|at| *at != dead).unwrap_or_default();
    site.open(&survivor, gap_ms == 20 && (survivor == user || !site.nine));
    site.say(&format!("power-on {dead}"));
}

/// A copy's box dies. Then the other copy's box reboots.
fn dead_box(site: &mut Site<'_>) {
    let copies = site.copies();
    let [dead, survivor] = &site.shuffled(copies)[..] else { return };
    site.say(&format!("power-off {dead}; run 30s"));
    site.close();
    if site.rng.percent(70) {
        site.open(survivor, true);
    }
    let pause_ms = site.rng.within(1, 30_000);
    site.say(&format!("power-off {survivor}; run {pause_ms}ms; power-on {survivor}; run 45s"));
    site.open(survivor, true);
    site.say(&format!("power-on {dead}"));
}

impl Site<'_> {
    /// Runs commands that are separated by `;`, and returns their output.
    fn say(&mut self, lines: &str) -> Vec<String> {
        let mut said = Vec::new();
        for line in lines.split(';') {
            match Command::parse(line) {
                _ if self.session.world.check.broken.is_some() => {}
                Ok(command) => {
                    said.extend(self.session.command(&command));
                    self.commands.push(command);
                }
                Err(why) => self.expect(false, &why),
            }
        }
        said
    }

    fn must(&mut self, lines: &str) {
        let said = self.say(lines);
        self.expect(said.is_empty(), &format!("{lines}: {said:?}"));
    }

    fn expect(&mut self, holds: bool, otherwise: &str) {
        if !holds {
            self.session.world.check.fail(INVARIANT, otherwise.to_owned());
        }
    }

    /// Opens, reads and writes `db`. Stale data breaks invariant 8, whether or not success `is_promised`.
    fn open(&mut self, at: &str, is_promised: bool) {
        if !self.nine {
            for other in self.copies().into_iter().filter(|other| other != at) {
                self.say(&format!("write volumes/db/on/{other}/role secondary; run 3s"));
            }
            self.say(&format!("write volumes/db/on/{at}/role primary; run 10s"));
        }
        let said = self.say(&format!("use db {at}"));
        self.expect(said.is_empty() || !is_promised, &format!("db does not continue on {at}: {said:?}"));
        if said.is_empty() {
            self.say(&format!("get db {at}"));
            self.must(&format!("put db {at}"));
            self.user = Some(at.to_owned());
        }
    }

    fn close(&mut self) {
        if let Some(at) = self.user.take() {
            self.say(&format!("unuse db {at}; run 2s"));
        }
    }

    fn copies(&self) -> Vec<String> {
        let db = assignments(&self.session.world.check.durable).filter(|a| a.name() == "db");
        db.flat_map(|a| a.replicas().map(ToString::to_string)).collect()
    }

    /// In random order.
    fn boxes(&mut self) -> Vec<String> {
        self.shuffled(self.session.world.boxes.iter().map(|it| it.name.to_string()).collect())
    }

    fn shuffled<T>(&mut self, mut all: Vec<T>) -> Vec<T> {
        all.sort_by_cached_key(|_| self.rng.below(1 << 32));
        all
    }

    fn pick<T: Clone + Default>(&mut self, all: &[T]) -> T {
        self.rng.pick(all).cloned().unwrap_or_default()
    }
}

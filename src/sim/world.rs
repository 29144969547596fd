//! The model world: boxes, wires and DRBD kernels in one thread, moved by one queue of events.
//!
//! Nothing in here decides what holdfast does: each box's daemon is the real `core::node::Node`, and
//! everything it puts out is carried out on the model. The same seed and the same commands give the same
//! world, to the last event.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque},
    sync::Arc,
};

use holdfast_core::node::{Facts, Input, Node, Outbox};
use holdfast_model::{
    drbd::{DrbdVersion, fence::FenceCode, res_file::ResFile, versions::SILENT_CLIENTS},
    intent::{Intent, Member, Record},
    refusal::Refusal,
    report::{Known, Report, Source},
    service::Phase,
    step::Job,
    values::names::BoxName,
    wish::{Request, Wish},
};

use super::{
    check::Checker,
    condition::Condition,
    drbd::{BoxId, HelperCall, Kernels, Version},
    machine::{Eye, Machine, MetaStore, Mind, Records, Unsaved},
    net::{Net, Pair},
    rng::Rng,
    storage::Drive,
    streams::Streams,
};

/// The model's clock starts here, in seconds since 1970: 2026-01-01.
const EPOCH_S: u64 = 1_767_225_600;

/// A daemon that is asked to stop ends in that time.
const STOP_WITHIN_MS: u64 = 5_000;
/// A weak disk gives errors so often.
const ERROR_EVERY_MS: u64 = 12_000;

/// Something that will happen.
pub(super) enum Ev {
    /// The daemon wants to be woken.
    Tick(BoxId, u64),
    /// The daemon is told something.
    Tell(BoxId, u64, Box<Input>),
    /// A source is looked at.
    Look(BoxId, u64, Source),
    /// The look at LVM that a daemon takes once a minute. The model has it only where it would find something.
    Poll(BoxId),
    /// What was seen is told.
    Seen(BoxId, u64, Source, u64, Box<Facts>),
    /// DRBD's events are told.
    Drbd(BoxId, u64),
    /// DRBD's events begin anew.
    AllDrbd(BoxId, u64),
    /// A step ends: of a job of this life of the daemon and this boot of the box.
    Step {
        at: BoxId,
        life: u64,
        boot: u64,
        job: Arc<Job>,
        index: usize,
    },
    /// The box's store's oldest write is durable.
    Saved(BoxId, u64),
    VouchesSaved(BoxId, u64),
    /// The daemon is told which keys are on its disk.
    Kept(BoxId, u64),
    /// The meta resource is mounted and its store opened.
    StoreOpen(BoxId, u64, bool),
    /// A batch of commits reaches the meta resource.
    StoreWrite(BoxId, u64),
    /// A link is made, if it still can be.
    Rise(Pair, u64),
    /// A link is found dead, if it still is.
    Fall(Pair, u64),
    /// A box is told by another that it is not let in, if it still is not.
    Refuse(BoxId, BoxId, u64),
    /// The next message of a link arrives at this box.
    Deliver(BoxId, BoxId, u64),
    /// A handler that the kernel of a box in this boot runs asks the daemon.
    FencePeer(HelperCall, u64),
    /// A handler gives up, if it has no answer.
    FenceLate(u64),
    /// Something on a weak disk fails.
    Error(BoxId, usize),
    /// The unit of this resource acts, in this boot of the box.
    Serve(BoxId, u64, String),
    /// A box's daemon starts.
    Start(BoxId, u64),
    /// It was asked to end, and does.
    End(BoxId, u64),
}

struct Entry {
    at_ms: u64,
    number: u64,
    event: Ev,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}
impl Eq for Entry {}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Entry {
    /// The earliest is the greatest: `BinaryHeap` gives that first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at_ms, other.number).cmp(&(self.at_ms, self.number))
    }
}

/// See the module.
pub struct World {
    /// Milliseconds since it began.
    pub now_ms: u64,
    /// By number.
    pub boxes: Vec<Machine>,
    /// All boxes' DRBD.
    pub kernels: Kernels,
    /// The wires.
    pub net: Net,
    /// What the meta resource holds, by the version of its content.
    pub contents: BTreeMap<Version, Records>,
    /// Answers to wishes, by ticket.
    pub answers: BTreeMap<u64, Result<(), Refusal>>,
    /// Every step that was taken: `box1: create LV ...`, with its failure.
    pub steps: Vec<String>,
    /// Counts steps, also where they are not written down.
    pub steps_taken: u64,
    /// A checksum of those steps, with their boxes and times.
    pub digest: u32,
    /// Counts events.
    pub events: u64,
    /// Write the steps down.
    pub verbose: bool,
    /// The command `exact-names` is in effect.
    pub exact_names: bool,
    /// Looks for broken invariants.
    pub check: Checker,
    /// The DRBD that daemons find when they start.
    pub version: DrbdVersion,
    pub(super) streams: Streams,
    /// What the running `until` still waits for.
    pub(super) awaited: Vec<Condition>,
    pub(super) wires_changed: bool,
    pub(super) next_ticket: u64,
    /// Newcomers that wait for an answer, and from whom.
    pub(super) joining: BTreeMap<u64, (BoxId, BoxId)>,
    /// The secret of the token that somebody read last.
    pub(super) token: String,
    pub(super) drives_made: u64,
    /// Handlers that wait for the daemon of their box.
    pub(super) fences: BTreeMap<u64, BoxId>,
    boots: Vec<u64>,
    queue: BinaryHeap<Entry>,
    next: u64,
}

impl World {
    /// `n` boxes with power, without disks, nothing set up on them.
    pub fn new(n: usize, version: DrbdVersion, seed: u64) -> Self {
        let mut hardware = Rng::new(seed);
        let name = |at: usize| BoxName::new(format!("box{}", at + 1)).ok();
        // Every third box or so has disks that do not give zeroes cheaply.
        let boxes: Vec<_> =
            (0..n).filter_map(name).map(|name| Machine::new(name, hardware.percent(70))).collect();
        Self {
            now_ms: 0,
            boots: vec![0; boxes.len()],
            boxes,
            kernels: Kernels::new(version),
            net: Net::default(),
            contents: BTreeMap::new(),
            answers: BTreeMap::new(),
            steps: Vec::new(),
            steps_taken: 0,
            digest: 0,
            events: 0,
            verbose: true,
            exact_names: false,
            check: Checker::default(),
            version,
            streams: Streams::new(seed),
            awaited: Vec::new(),
            wires_changed: true,
            next_ticket: 1,
            joining: BTreeMap::new(),
            token: String::new(),
            drives_made: 0,
            fences: BTreeMap::new(),
            queue: BinaryHeap::new(),
            next: 0,
        }
    }

    /// Seconds since 1970 by the clock of a box.
    pub fn now_s(&self, at: BoxId) -> u64 {
        (EPOCH_S + self.now_ms / 1_000).saturating_add_signed(self.boxes.get(at).map_or(0, |m| m.clock_s))
    }

    /// The box of that name.
    pub fn find(&self, name: &str) -> Option<BoxId> {
        let at = name.strip_prefix("box")?.parse::<usize>().ok()?.checked_sub(1)?;
        self.boxes.get(at).filter(|m| m.name.as_str() == name).map(|_| at)
    }

    pub(super) fn after(&mut self, delay_ms: u64, event: Ev) {
        self.next += 1;
        self.queue.push(Entry { at_ms: self.now_ms + delay_ms, number: self.next, event });
    }

    pub(super) fn life(&self, at: BoxId) -> u64 {
        self.boxes.get(at).map_or(0, |m| m.life)
    }

    pub(super) fn boot(&self, at: BoxId) -> u64 {
        self.boots.get(at).copied().unwrap_or(0)
    }

    // ---- time

    /// When the next event comes by itself.
    pub fn next_ms(&mut self) -> Option<u64> {
        self.settle_wires();
        self.take_fallbacks();
        self.spread_helpers();
        let queued = self.queue.peek().map(|entry| entry.at_ms);
        queued.into_iter().chain(self.kernels.next_wake_ms()).min()
    }

    /// The next event, if it comes before `limit_ms`. False: time has gone on to the limit.
    pub fn step(&mut self, limit_ms: u64) -> bool {
        let Some(at_ms) = self.next_ms().filter(|at| *at <= limit_ms) else {
            self.now_ms = self.now_ms.max(limit_ms);
            return false;
        };
        let kernels = self.kernels.next_wake_ms();
        self.now_ms = self.now_ms.max(at_ms);
        self.events += 1;
        if kernels.is_some_and(|at| at <= self.now_ms) {
            self.kernels.tick(self.now_ms);
        } else if let Some(entry) = self.queue.pop() {
            self.kernels.set_clock(self.now_ms);
            self.happen(entry.event);
        }
        self.end_lingering();
        self.spread_drbd();
        self.check_world();
        true
    }

    /// So much time goes by, or less if an invariant breaks.
    pub fn run(&mut self, ms: u64) {
        let limit = self.now_ms + ms;
        while self.check.broken.is_none() && self.step(limit) {}
    }

    /// Time goes by until for three seconds nothing was done and nothing is planned. False: not within `ms`.
    pub fn run_until_quiet(&mut self, ms: u64) -> bool {
        let limit = self.now_ms + ms;
        let mut quiet_since = self.now_ms;
        let mut steps = self.steps_taken;
        while self.now_ms < limit && self.check.broken.is_none() {
            self.run(250);
            if steps != self.steps_taken || !self.is_quiet() {
                steps = self.steps_taken;
                quiet_since = self.now_ms;
            } else if self.now_ms >= quiet_since + 3_000 {
                return true;
            }
        }
        false
    }

    /// No job runs, none is planned, no sync or migration goes on, and nobody is to make a key.
    pub fn is_quiet(&self) -> bool {
        let makes_key = |m: &Machine| {
            let member = self.check.durable.get(&format!("member/{}", m.name));
            m.mind.is_some() && matches!(member, Some(Record::Member(member)) if member.new_key)
        };
        let migrates = |m: &Machine| {
            let runs = |name| m.units.get(name).is_some_and(|unit| unit.phase == Phase::Running);
            m.on && m.guests.iter().any(|(name, guest)| guest.is_copied() && runs(name))
        };
        if self.boxes.iter().any(|m| makes_key(m) || migrates(m)) {
            return false;
        }
        let members = self.boxes.iter().enumerate().filter(|(at, _)| !self.is_stranger(*at));
        let minds = members.filter_map(|(_, m)| m.mind.as_ref());
        let idle = |mind: &Mind| mind.jobs.is_empty() && mind.node.has_no_plan();
        self.joining.is_empty() && minds.clone().all(idle) && !self.kernels.is_syncing()
    }

    /// What the daemons still plan, for a message.
    pub fn plans(&self) -> Vec<String> {
        let minds = self.boxes.iter().filter_map(|m| Some((&m.name, m.mind.as_ref()?)));
        minds
            .flat_map(|(name, mind)| {
                mind.node.view().plan.into_iter().map(move |step| format!("{name}: {step}"))
            })
            .collect()
    }

    fn happen(&mut self, event: Ev) {
        match event {
            Ev::Tick(at, life) => {
                if self.life(at) == life && self.wake_is_due(at) {
                    self.take(at, Input::Tick);
                }
            }
            Ev::Error(at, drive) => self.give_error(at, drive),
            Ev::VouchesSaved(at, life) => {
                if self.life(at) == life {
                    self.boxes[at].vouches = self.boxes[at].unsaved_vouches.pop_front().unwrap_or_default();
                }
            }
            Ev::End(at, life) => {
                if self.life(at) == life {
                    self.store_close(at);
                    self.crash(at);
                }
            }
            Ev::Tell(at, life, input) => {
                if self.life(at) == life {
                    self.take(at, *input);
                }
            }
            Ev::Look(at, life, source) => self.look(at, life, source),
            Ev::Poll(at) => self.ask_to_look(at, Source::Vgs, 0),
            Ev::Seen(at, life, source, upto, facts) => self.seen(at, life, source, upto, *facts),
            Ev::Drbd(at, life) => self.tell_drbd(at, life),
            Ev::AllDrbd(at, life) => {
                if self.life(at) == life {
                    self.all_drbd(at);
                }
            }
            Ev::Step { at, life, boot, job, index } => self.step_ends(at, life, boot, &job, index),
            Ev::Saved(at, life) => {
                if self.life(at) == life {
                    let of_keys = self.boxes[at].unsaved.front().is_some_and(Unsaved::has_keys);
                    let vote = self.boxes[at].save_one();
                    if of_keys {
                        self.tell_kept(at);
                    }
                    if let Some(seq) = vote {
                        self.take(at, Input::VoteKept { seq, durable: true });
                    }
                }
            }
            Ev::Kept(at, life) => {
                if self.life(at) == life {
                    let (own, known) = self.boxes[at].kept();
                    self.take(at, Input::Kept { own, known });
                }
            }
            Ev::StoreOpen(at, life, found) => {
                if self.life(at) == life {
                    self.store_open(at, found);
                }
            }
            Ev::StoreWrite(at, life) => {
                if self.life(at) == life {
                    self.store_write(at);
                }
            }
            Ev::Rise(pair, number) => self.link_rises(pair, number),
            Ev::Fall(pair, number) => self.link_falls(pair, number),
            Ev::Refuse(at, by, life) => {
                if self.life(at) == life {
                    self.refuse(at, by);
                }
            }
            Ev::Deliver(from, to, number) => self.deliver(from, to, number),
            Ev::FencePeer(call, boot) => self.fence_peer(call, boot),
            Ev::FenceLate(id) => self.fence_answered(id, FenceCode::NotKnown),
            Ev::Serve(at, boot, resource) => {
                if self.boot(at) == boot {
                    self.serve(at, resource);
                }
            }
            Ev::Start(at, boot) => {
                if self.boot(at) == boot {
                    self.start(at);
                }
            }
        }
    }

    fn wake_is_due(&mut self, at: BoxId) -> bool {
        let now = self.now_ms;
        let Some(mind) = self.boxes[at].mind.as_mut() else { return false };
        let due = mind.wake_ms <= now;
        if due {
            mind.wake_ms = u64::MAX;
        }
        due
    }

    /// The daemon takes an input, and what it wants is carried out.
    pub(super) fn take(&mut self, at: BoxId, input: Input) {
        let (now_ms, now_s) = (self.now_ms, self.now_s(at));
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let before = mind.node.intent().stamp;
        if mind.node.needs_secret() {
            mind.node.keep_secret(format!("{at:032x}{now_ms:032x}"));
        }
        mind.outbox.note(&input);
        let outputs = mind.node.take(now_ms, now_s, input);
        let wake = mind.node.next_wake_ms();
        let after = mind.node.intent().stamp;
        let (life, earlier) = (self.boxes[at].life, wake < self.wake_of(at));
        if earlier {
            if let Some(mind) = self.boxes[at].mind.as_mut() {
                mind.wake_ms = wake;
            }
            self.after(wake.saturating_sub(now_ms), Ev::Tick(at, life));
        }
        self.check.stamp(&self.boxes[at].name, before, after);
        for output in outputs {
            self.carry(at, output);
        }
    }

    fn wake_of(&self, at: BoxId) -> u64 {
        self.boxes[at].mind.as_ref().map_or(0, |mind| mind.wake_ms)
    }

    // ---- boxes

    /// The box that operators ask, and everyone else, what is asked; the answer comes into `answers`.
    pub fn wish(&mut self, at: BoxId, about: &str, wish: Wish) -> u64 {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let ids = self.streams.of(at, &["id"]);
        let (a, b) = (ids.any(), ids.any());
        // 64 digits: the ticket makes it differ from all others, also where a shrunken run draws other
        // numbers.
        let seed = format!("{ticket:08x}{:08x}{a:016x}{b:016x}{a:016x}", a >> 32);
        let request = Request { seed, at_s: self.now_s(at), wish };
        if self.boxes[at].mind.is_none() {
            return ticket;
        }
        self.check.asked(ticket, at, self.boxes[at].life, &request);
        if let Wish::WipeDisk(on, disk, _, order) = request.wish.asked() {
            let drives = self.find(on.as_str()).map(|on| &self.boxes[on].storage.drives);
            let meant = |d: &&Drive| d.slot.as_ref() == Some(disk) && d.ident.to_string() == order.serial;
            let meant = drives.into_iter().flatten().find(meant).map(|d| d.ident.clone());
            self.check.wipes.extend(meant.map(|ident| (ident, self.now_ms)));
        }
        self.take(at, Input::Wish { ticket, about: about.to_owned(), request });
        ticket
    }

    /// A write that the tree refused by itself: kept for `errors`.
    pub fn refused(&mut self, at: BoxId, about: String, refusal: Refusal) {
        self.take(at, Input::Refused { about, refusal });
    }

    /// A line for `health` of a box while its daemon lives.
    pub fn note(&mut self, at: BoxId, line: &str) {
        if let Some(mind) = self.boxes.get_mut(at).and_then(|m| m.mind.as_mut()) {
            mind.node.note(line.to_owned());
        }
    }

    /// A newcomer's address and key.
    pub fn member(&self, at: BoxId) -> Option<Member> {
        let machine = self.boxes.get(at)?;
        let key = machine.keys.last()?.clone();
        Some(Member::new(machine.name.clone(), key, format!("10.77.0.{}", at + 1).parse().ok()?))
    }

    /// It is no member, as far as is committed: a newcomer, or it was removed.
    pub fn is_stranger(&self, at: BoxId) -> bool {
        let Some(me) = self.boxes.get(at).filter(|_| !self.check.durable.is_empty()) else { return false };
        match self.check.durable.get(&["member/", me.name.as_str()].concat()) {
            Some(Record::Member(member)) => !me.made_keys.contains(&member.public_key),
            Some(_) | None => true,
        }
    }

    /// `systemctl stop holdfast; holdfast leave`, with --yes on one that was removed
    pub fn leave(&mut self, at: BoxId) -> Result<(), String> {
        if !self.boxes[at].on {
            return Err("it has no power".to_owned());
        }
        if self.boxes[at].named_leader() && !self.is_stranger(at) {
            return Err("it led last: all wishes are kept here".to_owned());
        }
        self.crash(at);
        for (resource, found) in self.kernels.look_all(at) {
            let minor = found.devices.values().next().map_or(0, |device| device.minor);
            self.kernels.down(at, &resource, minor).map_err(|error| error.text)?;
        }
        let machine = &mut self.boxes[at];
        machine.conf.retain(|_, text| !ResFile(text).is_ours());
        machine.adjusted.clear();
        machine.strict.clear();
        machine.fenced.clear();
        (machine.saved, machine.founding, machine.has_past) = (None, false, true);
        machine.votes.clear();
        machine.missed_writes.clear();
        machine.alone.clear();
        machine.be_new();
        Ok(())
    }

    /// Another machine comes in its place.
    pub fn replace(&mut self, at: BoxId) {
        self.power_off(at);
        let (old, zeroes) = (&self.boxes[at], self.streams.of(at, &["hardware"]).percent(70));
        let mut new = Machine::new(old.name.clone(), zeroes);
        (new.life, new.keys_made) = (old.life + 1, old.keys_made);
        new.be_new();
        self.boxes[at] = new;
        self.wires_changed = true;
    }

    /// The newcomer shows a token to `via`, which asks the leader; when it is granted its daemon starts. The
    /// token is read there now, or it is the one that was read last (`again`). The error is what `holdfast
    /// join` says by itself.
    pub fn join(&mut self, at: BoxId, via: BoxId, again: bool) -> Result<u64, String> {
        let machine = &self.boxes[at];
        if machine.saved.is_some() {
            return Err("this box belongs to a cluster already".to_owned());
        }
        if !machine.on || !self.net.whole(at, via) {
            return Err("no member took this box in".to_owned());
        }
        let intent = self.boxes[via].node().map(|node| Arc::clone(node.intent()));
        let intent = intent.ok_or("no member took this box in")?;
        if !again {
            self.token = intent.cluster.as_ref().map(|c| c.join_secret.clone()).unwrap_or_default();
        }
        let shown = self.token.clone();
        if !intent.join_secrets().any(|(secret, _)| secret == shown) {
            return Err("the token is not the present one".to_owned());
        }
        let wish = self.join_wish(at, via, shown).ok_or("there is no such box")?;
        let about = format!("nodes/{}", self.boxes[at].name);
        let ticket = self.wish(via, &about, wish);
        self.joining.insert(ticket, (at, via));
        self.joined(ticket, via);
        Ok(ticket)
    }

    /// Whether that answer was what a newcomer waits for.
    pub(super) fn joined(&mut self, ticket: u64, via: BoxId) {
        if !self.answers.contains_key(&ticket) && self.boxes[via].mind.is_some() {
            return;
        }
        let Some((at, _)) = self.joining.remove(&ticket) else { return };
        let welcome = self.answers.get(&ticket).is_some_and(Result::is_ok);
        let records = self.boxes[via].node().map(|node| node.intent().records());
        if let (true, Some(records)) = (welcome, records) {
            self.boxes[at].saved = Some(records.into_iter().map(|r| (r.key(), r)).collect());
            let boot = self.boot(at);
            self.after(200, Ev::Start(at, boot));
        }
    }

    /// The daemon starts from what its box's own store says.
    pub fn start(&mut self, at: BoxId) {
        if let Some(ends_ms) = self.boxes[at].mind.as_ref().and_then(|mind| mind.ends_ms) {
            return self.after(ends_ms + 1 - self.now_ms, Ev::Start(at, self.boot(at)));
        }
        let machine = &self.boxes[at];
        let (true, None, Some(saved)) = (machine.on, &machine.mind, &machine.saved) else { return };
        if machine.busy_until_ms > self.now_ms {
            let delay = machine.busy_until_ms - self.now_ms + 1;
            return self.after(delay, Ev::Start(at, self.boot(at)));
        }
        let intent = Intent::from_records(saved.values().cloned());
        let report = Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: machine.level,
            kernel: "model".to_owned(),
            drbd_version: Some(self.version),
            setup: Some(Default::default()),
            silent_clients: self.version.has(&SILENT_CLIENTS),
            since_s: self.now_s(at),
            services: if machine.units.is_empty() {
                Known::Known(Default::default())
            } else {
                Known::default()
            },
            ..Report::default()
        };
        let mut node = Node::new(machine.name.clone(), intent, machine.founding, report, self.now_ms);
        node.remember_votes(machine.votes.clone());
        node.remember_missed_writes(machine.missed_writes.clone());
        node.remember_alone(machine.alone.clone());
        node.remember_vouches(machine.vouches.clone());
        let machine = &mut self.boxes[at];
        machine.life += 1;
        machine.mind = Some(Mind {
            permits: BTreeSet::new(),
            node,
            outbox: Outbox::default(),
            jobs: BTreeSet::new(),
            looking: BTreeMap::new(),
            asked: BTreeMap::new(),
            drbd_events: VecDeque::new(),
            wake_ms: u64::MAX,
            store: MetaStore::Closed,
            ends_ms: None,
            members: BTreeMap::new(),
            keys: machine.keys.clone(),
            kept: (Vec::new(), 0),
        });
        self.wires_changed = true;
        self.take(at, Input::Tick);
        for source in [Source::Vgs, Source::Disks, Source::Conf] {
            self.ask_to_look(at, source, 0);
        }
        if !self.boxes[at].mounts.is_empty() {
            self.ask_to_look(at, Source::Mounts, 0);
        }
        if !self.boxes[at].units.is_empty() {
            self.ask_to_look(at, Source::Services, 0);
        }
        self.tell_all_drbd(at);
        self.tell_kept(at);
    }

    /// DRBD's events begin with everything there is, or are lost.
    pub(super) fn tell_all_drbd(&mut self, at: BoxId) {
        let (life, delay) = (self.life(at), self.streams.of(at, &["all drbd events"]).within(20, 100));
        self.after(delay, Ev::AllDrbd(at, life));
    }

    fn all_drbd(&mut self, at: BoxId) {
        let facts = if self.boxes[at].blind.contains(&Eye::Drbd) {
            Known::Unknown("the model's events are lost".to_owned())
        } else {
            Known::Known(self.kernels.look_all(at))
        };
        if let Some(mind) = self.boxes[at].mind.as_mut() {
            mind.drbd_events.clear();
        }
        self.take(at, Input::Facts(Facts::Drbd(facts)));
    }

    /// The daemon is killed. What it was about to save is lost from some point on; commands under way may
    /// still end.
    pub fn crash(&mut self, at: BoxId) {
        let machine = &mut self.boxes[at];
        if machine.mind.take().is_none() {
            return;
        }
        machine.life += 1;
        machine.holds.end_all();
        machine.vouches.clear();
        machine.unsaved_vouches.clear();
        let kept = self.streams.of(at, &["lost saves"]).below(machine.unsaved.len() as u64 + 1);
        for _ in 0..kept {
            let _ = machine.save_one(); // nobody is left to be told
        }
        machine.unsaved.clear();
        self.break_links(at);
        self.fences_end(at);
        self.wires_changed = true;
        self.joining.retain(|_, (newcomer, via)| *newcomer != at && *via != at);
    }

    /// The daemon is asked to end.
    pub fn stop(&mut self, at: BoxId) {
        let ends_ms = self.now_ms + STOP_WITHIN_MS;
        if let Some(mind) = self.boxes[at].mind.as_mut() {
            mind.ends_ms = Some(ends_ms);
            self.after(STOP_WITHIN_MS, Ev::End(at, self.life(at)));
            self.take(at, Input::Stop);
        }
    }

    /// As systemd ends a box.
    pub fn shut_down(&mut self, at: BoxId) {
        self.stop(at);
        self.run(STOP_WITHIN_MS);
        for (resource, _) in self.boxes[at].conf.clone().iter().filter(|(_, text)| ResFile(text).is_guarded())
        {
            drop(self.kernels.leave(at, resource)); // it is in use
        }
        self.run(1_000);
        self.power_off(at);
    }

    /// Something on a weak disk fails, again and again; nothing that only this disk has, or that a leader
    /// needs.
    pub(super) fn give_error(&mut self, at: BoxId, drive: usize) {
        let storage = &self.boxes[at].storage;
        if !storage.drives.get(drive).is_some_and(|drive| drive.weak) {
            return;
        }
        if self.boxes[at].on && !self.leads_alone(at) && self.can_spare(at, drive) {
            self.note_pulled(at);
            self.boxes[at].storage.give_error(drive, &mut self.kernels);
        }
        self.after(ERROR_EVERY_MS, Ev::Error(at, drive));
    }

    /// The plug is pulled.
    pub fn power_off(&mut self, at: BoxId) {
        if !self.boxes[at].on {
            return;
        }
        self.tear_store(at);
        let vouches = self.boxes[at].vouches.clone();
        self.crash(at);
        self.boxes[at].vouches = vouches;
        self.boxes[at].on = false;
        (self.boxes[at].mounted, self.boxes[at].lingers) = (false, false);
        self.boxes[at].readers.clear();
        self.boxes[at].units.clear();
        self.boxes[at].guests.clear();
        self.boxes[at].mounts.stopped.clear();
        self.boxes[at].adjusted.clear();
        self.boxes[at].strict.clear();
        self.boxes[at].fenced.clear();
        self.boxes[at].busy_until_ms = 0;
        self.boots[at] += 1;
        self.kernels.power_off(at);
        self.wires_changed = true;
    }

    /// Power is back; the daemon starts a moment later, if the box belongs to a cluster.
    pub fn power_on(&mut self, at: BoxId) {
        self.boot_up(at, true);
    }

    /// The same. `activates`: LVM activates the groups that are whole by itself.
    pub(super) fn boot_up(&mut self, at: BoxId, activates: bool) {
        if self.boxes[at].on {
            return;
        }
        self.boxes[at].on = true;
        self.boxes[at].storage.boot(activates, &mut self.kernels);
        self.wires_changed = true;
        let (boot, delay) = (self.boot(at), self.streams.of(at, &["boot"]).within(300, 1_500));
        self.after(delay, Ev::Start(at, boot));
    }

    /// A source cannot be looked at, or can again.
    pub fn blind(&mut self, at: BoxId, eye: Eye, blind: bool) {
        let changed =
            if blind { self.boxes[at].blind.insert(eye) } else { self.boxes[at].blind.remove(&eye) };
        if !changed || self.boxes[at].mind.is_none() {
            return;
        }
        match eye {
            Eye::Vgs => self.ask_to_look(at, Source::Vgs, 0),
            Eye::Disks => self.ask_to_look(at, Source::Disks, 0),
            Eye::Conf => self.ask_to_look(at, Source::Conf, 0),
            Eye::Drbd => self.tell_all_drbd(at),
        }
    }

    /// The leader, as the boxes that run see it: the one that has committed its epoch.
    pub fn leader(&self) -> Option<BoxId> {
        self.boxes.iter().position(|m| m.node().is_some_and(Node::leads))
    }
}

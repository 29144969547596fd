//! Commands carried out on a world, with what a person would see.

#![allow(clippy::wildcard_enum_match_arm)] // one command at a time is told apart

use holdfast_core::{
    leader::assign::found_meta,
    node::Input,
    world::{shown::Shown, view::View},
};
use holdfast_model::{
    drbd::{DrbdVersion, Role, numbers::META_NAME},
    fstab::{Entry, Surroundings, findings::findings},
    intent::{Cluster, DiskWish, Group, Pool, Record},
    refusal::Refusal,
    report::{Source, mounts::Stopped},
    storage::{claim_policy::Policy, disk::Standing, fallback},
    values::{
        names::{DiskIdent, DiskName, GroupName, PoolName},
        size::Size,
    },
    wish::Wish,
};
use holdfast_tree::{self as tree};

use super::{
    command::{Command, Verb},
    drbd::BoxId,
    machine::{Machine, MetaStore, Records},
    storage::Content,
    world::World,
};

/// An answer is waited for so long.
const ANSWER_MS: u64 = 15_000;
/// Quiet is waited for so long.
const QUIET_MS: u64 = 600_000;
/// See "Two Primaries" in docs/guarantees.md: so long, a client may read from a copy that the other Primary has lost.
const CLIENT_WINDOW_MS: u64 = 1_000;

/// A world and where a person is in it.
pub struct Session {
    /// The world.
    pub world: World,
    /// The error of the first `until` that failed. Whoever runs a script must check it.
    pub unmet: Option<String>,
    steps_shown: usize,
}

type Lines = Vec<String>;

/// A version of each generation. The model has none of DRBD 9's data faults, so it claims a release without them. Unlike that
/// release, it never lets a client wait for its copies.
pub fn version(major: u8) -> DrbdVersion {
    if major >= 9 {
        DrbdVersion { major: 9, minor: 2, patch: 21 }
    } else {
        DrbdVersion { major: 8, minor: 4, patch: 11 }
    }
}

fn no(text: impl Into<String>) -> Lines {
    vec![text.into()]
}

impl Session {
    /// Three boxes of DRBD 9 until a command says otherwise.
    pub fn new() -> Self {
        Self { world: World::new(3, version(9), 1), unmet: None, steps_shown: 0 }
    }

    /// Carries it out; what there is to be seen.
    pub fn command(&mut self, command: &Command) -> Lines {
        // DRBD tells in which order disks went, and whether a volume was in use then.
        if matches!(
            command,
            Command::Unuse(..) | Command::Weaken(..) | Command::BreakDisk(..) | Command::Pull(..)
        ) {
            self.world.spread_drbd();
        }
        match command {
            Command::Boxes(n, major, seed) => {
                if !(1..=16).contains(n) {
                    return no("there are too few or too many boxes: use 1 to 16");
                }
                (self.world, self.steps_shown) = (World::new(*n, version(*major), *seed), 0);
                Lines::new()
            }
            Command::Cluster(n, major, size, seed) => self.cluster(*n, *major, *size, *seed),
            Command::Run(ms) => {
                self.world.run(*ms);
                self.world.check_advice();
                Lines::new()
            }
            Command::Until(conditions) => {
                let error = self.world.until(conditions).err();
                self.world.check_advice();
                self.unmet = self.unmet.take().or_else(|| error.clone());
                Lines::from_iter(error)
            }
            Command::Quiet => {
                let seen = self.quiet();
                self.world.check_advice();
                seen
            }
            Command::PutMany(volume, at, size) => {
                let one = Command::Put(volume.clone(), at.clone());
                let pages = 0..size.bytes().div_ceil(Size::PAGE.bytes());
                pages.map(|_| self.command(&one)).find(|said| !said.is_empty()).unwrap_or_default()
            }
            Command::Show(what) => self.show(what),
            Command::Do(at, verb) => self.in_tree(at.as_deref(), verb),
            Command::Join(at, via, again) => self.join(at, via.as_deref(), *again),
            Command::Mend => {
                self.world.mend();
                Lines::new()
            }
            other => match self.world.one(other) {
                Ok(lines) => lines,
                Err(why) => no(why),
            },
        }
    }

    fn cluster(&mut self, n: usize, major: u8, size: Size, seed: u64) -> Lines {
        let mut seen = self.command(&Command::Boxes(n, major, seed));
        let Ok(slot) = DiskName::new("sdb") else { return seen };
        let names: Vec<String> = self.world.boxes.iter().map(|m| m.name.to_string()).collect();
        for name in &names {
            seen.extend(self.command(&Command::Plug(name.clone(), slot.clone(), size, None)));
        }
        let Some((first, others)) = names.split_first() else { return seen };
        seen.extend(self.command(&Command::Init(first.clone(), slot.clone())));
        seen.extend(self.quiet());
        for name in others {
            seen.extend(self.command(&Command::Join(name.clone(), None, false)));
        }
        seen.extend(self.quiet());
        for name in others {
            let path = format!("nodes/{name}/disks/{slot}/pool");
            seen.extend(self.in_tree(None, &Verb::Write(path, "main".to_owned())));
        }
        seen.extend(self.quiet());
        self.steps_shown = self.world.steps.len();
        seen
    }

    fn quiet(&mut self) -> Lines {
        if self.world.run_until_quiet(QUIET_MS) {
            self.world.streams.restart();
            return Lines::new();
        }
        match &self.world.check.broken {
            Some(broken) => no(format!("invariant {} is broken: {}", broken.invariant, broken.text)),
            None => {
                let mut seen = no("it does not become idle; pending operations:");
                seen.extend(self.world.plans());
                seen
            }
        }
    }

    fn in_tree(&mut self, at: Option<&str>, verb: &Verb) -> Lines {
        let at = match at {
            None => self.world.anybody(),
            Some(name) => match self.world.find(name) {
                Some(at) => at,
                None => return no(format!("there is no box {name}")),
            },
        };
        let Some(view) = self.world.view(at) else { return no("its daemon does not run") };
        match &expand(&view, verb) {
            Verb::Cat(path) => return cat(&view, path),
            Verb::Ls(path) => return ls(&view, path),
            Verb::Mkdir(_) | Verb::Rmdir(_) | Verb::Write(..) | Verb::Mv(..) => {}
        }
        let ticket = match self.world.ask(at, verb) {
            Ok(ticket) => ticket,
            Err(refusal) => return no(refusal_line(&refusal)),
        };
        self.answer(ticket)
    }

    fn join(&mut self, at: &str, via: Option<&str>, again: bool) -> Lines {
        let world = &mut self.world;
        let named = |name: &str| world.find(name).ok_or_else(|| format!("there is no box {name}"));
        let via = via.map_or_else(|| Ok(world.anybody()), named);
        let ends = named(at).and_then(|at| Ok((at, via?)));
        match ends.and_then(|(at, via)| world.join(at, via, again)) {
            Ok(ticket) => self.answer(ticket),
            Err(why) => no(why),
        }
    }

    /// Waits for it.
    fn answer(&mut self, ticket: u64) -> Lines {
        let limit = self.world.now_ms + ANSWER_MS;
        while !self.world.answers.contains_key(&ticket)
            && self.world.check.broken.is_none()
            && self.world.step(limit)
        {}
        match self.world.answers.get(&ticket) {
            Some(Ok(())) => Lines::new(),
            Some(Err(refusal)) => no(refusal_line(refusal)),
            None => no("no answer came"),
        }
    }

    fn show(&mut self, what: &str) -> Lines {
        match what {
            "volumes" => self.in_tree(None, &Verb::Cat("status".to_owned())),
            "health" => self.in_tree(None, &Verb::Cat("health".to_owned())),
            "plan" => self.world.plans(),
            "boxes" => self.world.boxes.iter().map(|m| box_line(m, &self.world)).collect(),
            "drbd" => self.world.drbd_lines(),
            "disks" => self.world.disk_lines(),
            "steps" => {
                let steps = self.world.steps.get(self.steps_shown..).unwrap_or_default().to_vec();
                self.steps_shown = self.world.steps.len();
                steps
            }
            _ => no("there is no such list: show takes volumes, boxes, health, plan, steps, disks or drbd"),
        }
    }
}

impl Default for Session {
    fn default() -> Self {
        Self::new()
    }
}

fn refusal_line(refusal: &Refusal) -> String {
    format!("{}: {}", refusal.errno.name(), refusal.text)
}

/// Expands `NAME@*`, since a label in the trash contains the time of the removal.
fn expand(view: &View, verb: &Verb) -> Verb {
    let newest = |path: &str| {
        let name = path.split_once("@*")?.0.rsplit('/').next()?;
        let labels = ls(view, "trash").into_iter().filter(|label| label.starts_with(&format!("{name}@")));
        Some(path.replace(&format!("{name}@*"), &labels.max()?))
    };
    let full = |path: &String| newest(path).unwrap_or_else(|| path.clone());
    match verb {
        Verb::Mkdir(path) => Verb::Mkdir(full(path)),
        Verb::Rmdir(path) => Verb::Rmdir(full(path)),
        Verb::Write(path, value) => Verb::Write(full(path), value.clone()),
        Verb::Mv(from, to) => Verb::Mv(full(from), full(to)),
        Verb::Cat(path) => Verb::Cat(full(path)),
        Verb::Ls(path) => Verb::Ls(full(path)),
    }
}

fn cat(view: &View, path: &str) -> Lines {
    match tree::read(view, path) {
        Some(bytes) => String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect(),
        None => no(format!("{path}: no such file")),
    }
}

fn ls(view: &View, path: &str) -> Lines {
    match tree::list(view, path) {
        Some(entries) => entries.into_iter().map(|entry| entry.name).collect(),
        None => no(format!("{path}: no such directory")),
    }
}

fn box_line(machine: &Machine, world: &World) -> String {
    let power = if machine.on { "on" } else { "off" };
    let daemon = match &machine.mind {
        None => "no daemon".to_owned(),
        Some(mind) if mind.node.leads() => "leads".to_owned(),
        Some(mind) => match mind.node.view().leader {
            Some(leader) => format!("follows {leader}"),
            None => "has no leader".to_owned(),
        },
    };
    let at = world.find(machine.name.as_str()).unwrap_or(0);
    let used: Vec<String> = world
        .kernels
        .uses()
        .filter(|(on, _, used)| *on == at && used.role == Role::Primary)
        .map(|(_, resource, _)| resource.to_owned())
        .collect();
    let primary = if used.is_empty() { String::new() } else { format!(", Primary of {}", used.join(" ")) };
    format!("{}: {power}, {daemon}{primary}", machine.name)
}

impl World {
    /// The leader, or else a box whose daemon runs.
    fn anybody(&self) -> BoxId {
        let lives = || self.boxes.iter().position(|m| m.mind.is_some());
        self.leader().or_else(lives).unwrap_or(0)
    }

    /// What a box can show now.
    pub fn view(&self, at: BoxId) -> Option<View> {
        Some(Shown::default().of(self.boxes.get(at)?.node()?.view()))
    }

    /// A verb in the tree of a box: its ticket, or the tree's refusal.
    pub fn ask(&mut self, at: BoxId, verb: &Verb) -> Result<u64, Refusal> {
        let Some(view) = self.view(at) else { return Ok(self.wish(at, "", Wish::SetToken(None))) };
        let verb = expand(&view, verb);
        let (path, wish) = match &verb {
            Verb::Mkdir(path) => (path, tree::mkdir(&view, path)),
            Verb::Rmdir(path) => (path, tree::rmdir(&view, path)),
            Verb::Write(path, value) => (path, tree::write(&view, path, format!("{value}\n").as_bytes(), 0)),
            Verb::Mv(from, to) => (from, tree::rename(&view, from, to)),
            Verb::Cat(path) | Verb::Ls(path) => (path, Err(tree::fixed(path, "asked for"))),
        };
        let about = tree::about(path);
        match wish {
            Ok(mut wish) => {
                if let Wish::ChangeVolume(_, change) = &mut wish {
                    change.exact_name |= self.exact_names;
                }
                Ok(self.wish(at, &about, wish))
            }
            Err(refusal) => {
                self.take(at, Input::Refused { about, refusal: refusal.clone() });
                Err(refusal)
            }
        }
    }

    fn named(&self, name: &str) -> Result<BoxId, String> {
        self.find(name).ok_or_else(|| format!("there is no box {name}"))
    }

    /// A command that is about boxes.
    pub(super) fn one(&mut self, command: &Command) -> Result<Lines, String> {
        match command {
            Command::Plug(at, slot, size, what) => {
                let at = self.named(at)?;
                let content = what.as_deref().map_or(Content::Blank, Content::somebodys);
                return self.plug(at, slot, *size, content);
            }
            Command::Init(at, slot) => return self.init(at, slot),
            Command::Leave(at) => self.leave(self.named(at)?)?,
            Command::Replace(at) => self.replace(self.named(at)?),
            Command::AskJoin(at, via, again) => drop(self.join(self.named(at)?, self.named(via)?, *again)?),
            Command::Ask(at, verb) => {
                let at = self.named(at)?;
                // Nobody waits for the answer; the checks see it.
                drop(self.ask(at, verb));
            }
            Command::Use(volume, at)
            | Command::Unuse(volume, at)
            | Command::Put(volume, at)
            | Command::Get(volume, at)
            | Command::Abort(volume, at, _) => {
                let at = self.named(at)?;
                return self.data(command, volume, at);
            }
            Command::Fstab(at, line) => {
                let at = self.named(at)?;
                let tagged =
                    |entry: &Entry| Some(format!("/dev/drbd{}", entry.line.source.strip_prefix("UUID=")?));
                let found =
                    findings(&line.replace(" ; ", "\n"), &Surroundings::default(), &|_| None, &tagged);
                let mounts = &mut self.boxes[at].mounts;
                (mounts.lines, mounts.faults, mounts.reliances) =
                    (found.lines, found.faults, found.reliances);
                self.ask_to_look(at, Source::Mounts, 0);
            }
            Command::Crash(at) => self.crash(self.named(at)?),
            Command::Stop(at) => self.stop(self.named(at)?),
            Command::Start(at) => self.start(self.named(at)?),
            Command::ShutDown(at) => self.shut_down(self.named(at)?),
            Command::PowerOff(at) => self.power_off(self.named(at)?),
            Command::PowerOn(at) => self.power_on(self.named(at)?),
            Command::PowerOnInactive(at) => self.boot_up(self.named(at)?, false),
            Command::Cut(a, b) => {
                let (a, b) = (self.named(a)?, self.named(b)?);
                self.net.cut.extend([(a, b), (b, a)]);
                self.wires_changed = true;
            }
            Command::CutFrom(a, b) => {
                let (a, b) = (self.named(a)?, self.named(b)?);
                self.net.cut.insert((a, b));
                self.wires_changed = true;
            }
            Command::BreakDisk(at, slot) | Command::Pull(at, slot) | Command::Wipe(at, slot) => {
                let (at, slot) = (self.named(at)?, slot.clone());
                if matches!(command, Command::Pull(..)) {
                    self.note_pulled(at);
                }
                if !matches!(command, Command::Wipe(..)) {
                    self.check.may_return.insert(at);
                }
                let now = self.now_ms;
                let storage = &mut self.boxes[at].storage;
                storage.now_ms = now;
                let drive = storage.in_slot(&slot).ok_or_else(|| format!("there is no disk {slot}"))?;
                match command {
                    Command::BreakDisk(..) => storage.drives[drive].failed = true,
                    Command::Pull(..) => storage.drives[drive].slot = None,
                    _ => storage.wipe(drive, &mut self.kernels),
                }
                self.drives_changed(at);
                if matches!(command, Command::Wipe(..)) {
                    self.excuse(at);
                }
            }
            Command::PullIdle(at, slot) => {
                let number = self.named(at)?;
                self.boxes[number].storage.overlook_loss(slot, &mut self.kernels);
                self.one(&Command::Pull(at.clone(), slot.clone()))?;
            }
            Command::Rot(volume, at, spot) => {
                let at = self.named(at)?;
                self.kernels.rot(at, volume, *spot);
            }
            Command::Occupy(volume, more) => self.occupy(volume, *more),
            Command::Overflow(at, pool) => {
                let (at, pool) =
                    (self.named(at)?, PoolName::new(pool.as_str()).map_err(|refusal| refusal.text)?);
                let storage = &mut self.boxes[at].storage;
                let filled =
                    storage.fill_thin(&pool, &mut self.kernels).or_else(|| storage.fill_snapshots(&pool));
                filled.ok_or_else(|| format!("there is no thin pool or snapshot to fill in pool {pool}"))?;
            }
            Command::ThinCheck(at, pool, runs) => {
                let (at, pool) =
                    (self.named(at)?, PoolName::new(pool.as_str()).map_err(|refusal| refusal.text)?);
                let storage = &mut self.boxes[at].storage;
                storage.check_thin(&pool, *runs).ok_or_else(|| format!("pool {pool} has no thin pool"))?;
                self.drives_changed(at);
            }
            Command::Weaken(at, slot) => {
                let at = self.named(at)?;
                self.check.weakened.insert(at);
                let storage = &mut self.boxes[at].storage;
                let drive = storage.in_slot(slot).ok_or_else(|| format!("there is no disk {slot}"))?;
                if !std::mem::replace(&mut storage.drives[drive].weak, true) {
                    self.give_error(at, drive);
                }
            }
            Command::Fill(at, slot, text) | Command::Steer(at, slot, text) => {
                let (at, now) = (self.named(at)?, self.now_ms);
                let storage = &mut self.boxes[at].storage;
                storage.now_ms = now;
                let drive = storage.in_slot(slot).ok_or_else(|| format!("there is no disk {slot}"))?;
                if matches!(command, Command::Steer(..)) {
                    storage.drives[drive].steer = Some(text.clone());
                } else if !storage.fill(drive, text) {
                    return Err(format!("{slot} is in a pool"));
                }
                self.drives_changed(at);
            }
            Command::Blocks(at, slot, _) | Command::Hide(at, slot, _) => {
                let at = self.named(at)?;
                let storage = &mut self.boxes[at].storage;
                let drive = storage.in_slot(slot).ok_or_else(|| format!("there is no disk {slot}"))?;
                match command {
                    Command::Blocks(_, _, bytes) => storage.drives[drive].block_bytes = *bytes,
                    _ => storage.drives[drive].hidden = matches!(command, Command::Hide(_, _, true)),
                }
                self.drives_changed(at);
            }
            Command::Replug(at, serial, slot) => {
                let at = self.named(at)?;
                let storage = &mut self.boxes[at].storage;
                if storage.in_slot(slot).is_some() {
                    return Err(format!("{slot} is taken"));
                }
                let ident = DiskIdent::new(serial);
                let drive = storage.drives.iter_mut().find(|d| d.ident == ident && d.slot.is_none());
                let drive = drive.ok_or_else(|| format!("there is no unplugged disk {serial}"))?;
                (drive.slot, drive.failed, drive.weak) = (Some(slot.clone()), false, false);
                self.drives_changed(at);
            }
            Command::FailStep(at, fault) => {
                let at = self.named(at)?;
                self.boxes[at].fault = Some(*fault);
            }
            Command::Service(at, fault) => self.set_service_fault(self.named(at)?, Some(*fault)),
            Command::Blind(at, eye) => self.blind(self.named(at)?, *eye, true),
            Command::Stale(at, ms) => {
                let at = self.named(at)?;
                self.boxes[at].stale_ms = *ms;
            }
            Command::LoseStores => self.lose_stores(),
            Command::Rebuild(at) => return self.rebuild(self.named(at)?),
            Command::Clock(at, seconds) => {
                let at = self.named(at)?;
                self.boxes[at].clock_s = self.boxes[at].clock_s.saturating_add(*seconds);
            }
            Command::Spoil(at) => {
                let at = self.named(at)?;
                self.crash(at);
                self.boxes[at].votes.clear();
            }
            Command::Wait(at, until, what) => self.wait(self.named(at)?, *until, what)?,
            Command::Level(level) => self.boxes.iter_mut().for_each(|machine| machine.level = *level),
            Command::Unpin(volume) => self.unpin(volume),
            Command::ExactNames => self.exact_names = self.version.is_9(),
            Command::Usurp(at) => self.usurp(self.named(at)?),
            Command::Boxes(..)
            | Command::Cluster(..)
            | Command::Do(..)
            | Command::Mend
            | Command::Join(..) => {}
            Command::Run(_)
            | Command::Until(_)
            | Command::Quiet
            | Command::Show(_)
            | Command::PutMany(..) => {}
        }
        Ok(Lines::new())
    }

    pub(super) fn plug(
        &mut self,
        at: BoxId,
        slot: &DiskName,
        size: Size,
        content: Content,
    ) -> Result<Lines, String> {
        self.drives_made += 1;
        let ident = DiskIdent::new(&format!("disk{}", self.drives_made));
        let now = self.now_ms;
        let storage = &mut self.boxes[at].storage;
        storage.now_ms = now;
        if !storage.plug(slot, ident, size, content) {
            return Err(format!("{slot} is taken"));
        }
        self.drives_changed(at);
        Ok(Lines::new())
    }

    /// What lies on them works or does not, and udev says that something changed.
    fn drives_changed(&mut self, at: BoxId) {
        // A look may have begun a moment ago.
        self.boxes[at].disks_seen_ms = self.now_ms + 2 * self.boxes[at].stale_ms;
        self.boxes[at].storage.drives_changed(&mut self.kernels);
        for source in [Source::Disks, Source::Vgs] {
            self.ask_to_look(at, source, 0);
        }
    }

    /// Every disk of the box works again and is in a slot.
    pub(super) fn plug_back(&mut self, at: BoxId) {
        let slots = ["sdb", "sdc", "sdd", "sde", "sdf", "sdg", "sdh"];
        let storage = &mut self.boxes[at].storage;
        for drive in 0..storage.drives.len() {
            let free =
                slots.iter().filter_map(|s| DiskName::new(*s).ok()).find(|s| storage.in_slot(s).is_none());
            let drive = &mut storage.drives[drive];
            (drive.failed, drive.weak) = (false, false);
            drive.slot = drive.slot.take().or(free);
        }
        self.drives_changed(at);
    }

    /// `holdfast init`: the same records, and the daemon starts. Without a blank disk it is `--use`.
    fn init(&mut self, name: &str, slot: &DiskName) -> Result<Lines, String> {
        let at = self.named(name)?;
        let disks = self.boxes[at].storage.look_disks();
        let disk = disks.get(slot).filter(|d| d.standing == Standing::Blank);
        let mut member = self.member(at).ok_or("there is no such box")?;
        let invalid = |refusal: Refusal| refusal.text;
        let pool = PoolName::new("main").map_err(invalid)?;
        let wish = disk.map(|disk| DiskWish::of(member.name.clone(), slot.clone(), disk, Some(pool.clone())));
        let mut main = Pool { claim: Policy::BLANK, ..Pool::new(pool.clone()) };
        if wish.is_none() {
            let found = self.boxes[at].storage.candidates().pop();
            let backing = found.ok_or_else(|| format!("{slot} of {name} is missing or not blank"))?.backing;
            (main.kind, main.claim) = (main.kind.within(backing.form), Policy::None);
            member.uses.insert(pool.clone(), backing);
        }
        let records = [
            // What is removed goes at once: who wants a trash writes trash-keep.
            Record::Cluster(Cluster {
                trash_keep_s: 0,
                ..Cluster::new(
                    "c0ffee0000000001".to_owned(),
                    "model".to_owned(),
                    "1".repeat(64),
                    "2".repeat(64),
                    member.name.clone(),
                )
            }),
            Record::Pool(main),
            // A script that wants scheduled verification asks for it.
            Record::Group(Group {
                check_every_s: Some(0),
                ..Group::new(GroupName::new("default").map_err(invalid)?, 2, pool.clone())
            }),
            Record::Assignment(found_meta(&member.name, &pool, "5".repeat(32))),
            Record::Member(member),
        ];
        let machine = &mut self.boxes[at];
        machine.saved =
            Some(records.into_iter().chain(wish.map(Record::Disk)).map(|r| (r.key(), r)).collect());
        machine.founding = true;
        self.start(at);
        Ok(Lines::new())
    }

    /// All wires are whole, all sources can be seen, at once, and no fault waits.
    pub fn mend(&mut self) {
        self.net.cut.clear();
        self.wires_changed = true;
        for at in 0..self.boxes.len() {
            (self.boxes[at].fault, self.boxes[at].stale_ms) = (None, 0);
            self.set_service_fault(at, None);
            for eye in std::mem::take(&mut self.boxes[at].blind) {
                self.boxes[at].blind.insert(eye);
                self.blind(at, eye, false);
            }
        }
    }

    /// A box takes itself for the leader, though DRBD does not let it write: it begins from what it knows
    /// itself.
    fn usurp(&mut self, at: BoxId) {
        if self.kernels.used(at, META_NAME).is_some_and(|used| used.role == Role::Primary) {
            return;
        }
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        if !matches!(mind.store, MetaStore::Closed) {
            return;
        }
        let saved = mind.node.intent().records();
        let records: Records = saved.iter().map(|r| (r.key(), r.clone())).collect();
        self.check.begins(at, &records);
        let (queue, batch) = Default::default();
        mind.store = MetaStore::Open { records, queue, batch, writing: false, dead: false };
        self.take(at, Input::StoreOpened(Ok(saved)));
    }

    // ---- the operator's data

    fn data(&mut self, command: &Command, volume: &str, at: BoxId) -> Result<Lines, String> {
        if volume == META_NAME {
            return Err("that resource is the cluster store, not a volume".to_owned());
        }
        let called = super::check::assignments(&self.check.durable).find(|a| a.name() == volume);
        let resource = called.map_or(volume.to_owned(), |a| a.resource.clone());
        let volume = resource.as_str();
        // A removed volume's device may still have the name.
        let minor = self.kernels.look(at, volume).and_then(|r| r.devices.get(&0).map(|d| d.minor));
        // And its minor, on a box that was removed, too.
        let file = self.boxes[at].conf.get(volume);
        let is_of_other = |id| file.is_some_and(|text| !text.contains(&format!("(id {id})")));
        let id = super::check::assignments(&self.check.durable)
            .find(|a| a.resource == volume && Some(a.minor) == minor && !is_of_other(&a.id))
            .map(|a| a.id.clone());
        let Some(id) = id else { return Err(format!("there is no device of {volume} on that box")) };
        let is_write = matches!(command, Command::Put(..));
        let is_held = matches!(command, Command::Put(..) | Command::Get(..))
            && !self.admit_request(at, volume, is_write);
        match command {
            Command::Use(..) => match self.kernels.open(at, volume) {
                Ok(()) => {}
                Err(error) => return Err(format!("open: {error:?}")),
            },
            Command::Unuse(..) => {
                self.kernels.close(at, volume);
                self.stopped(at, minor, None);
            }
            Command::Abort(_, _, place) => self.stopped(at, minor, Some(place)),
            Command::Put(..) if is_held => return Err("write: held".to_owned()),
            Command::Put(..) => match self.kernels.write(at, volume) {
                Ok(content) => self.note_written(at, id, content),
                Err(error) => return Err(format!("write: {error:?}")),
            },
            _ => {
                let content = self.kernels.read(at, volume).map_err(|error| format!("read: {error:?}"))?;
                let written = self.check.written.get(&id).copied().unwrap_or_default();
                let is_in_window = self.kernels.reads_bypassed_copy(
                    at,
                    volume,
                    self.now_ms.saturating_sub(CLIENT_WINDOW_MS),
                );
                if !self.kernels.descends(content, written) && !is_in_window {
                    let text = format!(
                        "{volume} on {} returned stale data: an earlier write is missing",
                        self.boxes[at].name
                    );
                    self.check.fail(8, text.clone());
                    return Err(text);
                }
            }
        }
        Ok(Lines::new())
    }

    /// A file system that stopped is mounted there, or nowhere any more.
    fn stopped(&mut self, at: BoxId, minor: Option<u32>, place: Option<&String>) {
        let stopped = &mut self.boxes[at].mounts.stopped;
        let before = stopped.len();
        stopped.retain(|found| Some(found.minor) != minor);
        let found = minor.zip(place.cloned());
        stopped.extend(found.map(|(minor, place)| Stopped { minor, place, kind: "ext4".to_owned() }));
        if before + stopped.len() > 0 {
            self.ask_to_look(at, Source::Mounts, 0);
        }
    }

    /// What each kernel has, also where no daemon tells of it.
    fn drbd_lines(&self) -> Lines {
        let line = |(at, name, _)| {
            let found = self.kernels.look(at, name)?;
            let device = found.device()?;
            let stop = match device.quorum {
                _ if found.is_frozen() => " frozen",
                Some(false) => " without quorum",
                _ => "",
            };
            let peers = found.peers.values().map(|peer| {
                format!(
                    "; {} {} {}",
                    peer.name.as_deref().unwrap_or_default(),
                    peer.connection,
                    peer.disk().unwrap_or_default()
                )
            });
            Some(format!(
                "{name} on {}: {} {}{stop}{}",
                self.boxes[at].name,
                found.role,
                device.disk,
                peers.collect::<String>()
            ))
        };
        self.kernels.uses().filter_map(line).collect()
    }

    fn disk_lines(&self) -> Lines {
        let mut lines = Lines::new();
        for machine in &self.boxes {
            for (slot, disk) in machine.storage.look_disks() {
                lines.push(format!(
                    "{} {slot} {} {}: {}",
                    machine.name,
                    disk.serial,
                    disk.size.about(),
                    disk.standing
                ));
            }
            for (pool, vg) in machine.storage.look_vgs() {
                let fallbacks = vg.snapshots.keys().filter(|name| fallback::round_in(name).is_some());
                lines.extend(
                    fallbacks.map(|_| format!("{} {pool}: a snapshot from before a resync", machine.name)),
                );
                for lv in vg.lvs.iter() {
                    let fresh = if lv.fresh { ", fresh" } else { "" };
                    let active = if lv.active { "" } else { ", its disk is unavailable" };
                    lines.push(format!(
                        "{} {pool}/{} {}{fresh}{active}",
                        machine.name,
                        lv.name,
                        lv.size.about()
                    ));
                }
            }
        }
        lines
    }
}

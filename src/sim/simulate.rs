//! Whole clusters under generated operators and faults, and what is left of a run that breaks an invariant.
//!
//! The fault model. What can happen to a box, a disk, a wire or a daemon, at any moment and mixed at will:
//!
//! - A step fails before its effect, or is done and said to have failed.
//! - The daemon is killed between any two events and comes back from its own store alone, of whose last
//!   writes any number may be lost; a command that it had begun may end with it or come to its own end, for
//!   which the new daemon waits.
//! - Power is cut: what was not synced is lost, on the box's store and on the meta resource, where a write
//!   that was on its way may have reached any of the replicas. All boxes may lose it, one after the other.
//! - What is seen is told late, after the world has changed again; DRBD's events come in order but late.
//! - A source cannot be looked at for a time: LVM, disks, .res files, DRBD's events.
//! - A disk fails, is pulled, comes back in another slot, or is blank all of a sudden; new ones come, blank
//!   or not, while pools take blank ones by themselves; somebody puts something of his own on one that is no
//!   pool's, also on one that is about to be taken.
//! - A wire is cut in one direction or both. What is on its way waits, and arrives late, or is lost with its
//!   link when the ends find it dead, each at its own time; a new link starts from nothing.
//! - The leader dies in any phase of a commit.
//! - Boxes are removed, with power or without, while all other copies of what is on them are good; they are
//!   replaced or cleared, and join again, with tokens that are used up or not.
//! - Boxes are to make new keys, all at once and again and again; each part of that may be cut off.
//! - The wall clock of a box jumps by a year, or to 1970: nothing but what is shown depends on it.
//! - Another box takes itself for the leader, with what it knows as the store; DRBD refuses its first commit.
//!
//! What does not happen, since this version does not claim to survive it (docs/testing.md): the leader's own
//! disks do not die, and others only while all other copies of what is on them are good; with DRBD 8.4 not
//! below a Primary, and roles are changed by hand only while every box and wire is there; bits do not rot; no
//! box lies.
//!
//! With 8.4 a frozen Primary that meets a peer that has restarted begins a generation that nobody granted
//! (sim/drbd/fence.rs). Nothing is lost by it; but if the two part again at once, an operator has to say
//! which one to keep. So the faults stop there.
//!
//! When the faults stop, everything is mended, and then the cluster has to come to rest, be the same on every
//! box, and hold everything that was acknowledged.

mod advice;
mod disks;
mod finish;
mod generate;
mod hurry;
mod migrations;
mod moves;
mod outages;
mod removals;
mod scripted;
mod serving;
mod thin;

pub use finish::finish;

use holdfast_model::values::size::Size;

use super::{
    check::Broken,
    command::{Command, Verb},
    rng::Rng,
    session::Session,
    world::World,
};

/// Commands of a run: a seed names a run only together with it.
pub const LENGTH: usize = 300;
/// With 8.4 a copy whose peer loses its disk has the votes of the others in that time, and nothing else fails
/// before that.
const VOTED_WITHIN_MS: u64 = 4_000;
/// Events that are spent on making a failure shorter: some 600 runs, or a few of one that never comes to rest.
const SHRINK_EVENTS: u64 = 2_000_000;

/// How a run ended.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed it was made from.
    pub seed: u64,
    /// What broke.
    pub broken: Broken,
    /// What was done up to there.
    pub commands: Vec<Command>,
}

impl Failure {
    /// The DRBD that its boxes have.
    pub fn drbd(&self) -> &'static str {
        let is_9 =
            matches!(self.commands.first(), Some(Command::Cluster(_, 9, ..) | Command::Boxes(_, 9, _)));
        if is_9 { "9" } else { "8.4" }
    }

    /// As a file that `holdfast replay` takes.
    pub fn script(&self) -> String {
        let head = format!(
            "# seed {}: invariant {} is broken: {}\n",
            self.seed, self.broken.invariant, self.broken.text
        );
        self.commands.iter().fold(head, |text, command| format!("{text}> {command}\n"))
    }
}

/// What a run did, for those who want to know that it did something.
#[derive(Clone, Copy, Debug, Default)]
pub struct Done {
    /// Things that happened in the world.
    pub events: u64,
    /// Steps that were taken.
    pub steps: u64,
    /// The sum of the runs' [digests](World::digest). A change that keeps all decisions keeps this.
    pub digest: u64,
    /// Wishes that were granted.
    pub granted: u64,
    /// Wishes that were refused.
    pub refused: u64,
    /// Runs in which a takeover forked the cluster's store: see [`Checker::forked`](super::check::Checker).
    pub forked: u64,
    /// Runs that ended in a split brain which DRBD 8.4 cannot rule out.
    pub split: u64,
    /// Runs that needed an operator's order when the faults had stopped.
    pub helped: u64,
    /// Snapshots that became ready.
    pub snapshots: u64,
}

impl Done {
    /// What both did.
    pub fn add(&mut self, other: Self) {
        self.events += other.events;
        self.steps += other.steps;
        self.digest += other.digest;
        self.granted += other.granted;
        self.refused += other.refused;
        self.forked += other.forked;
        self.split += other.split;
        self.helped += other.helped;
        self.snapshots += other.snapshots;
    }
}

/// Who works on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// Makes any wish at any time, and does what the manual says about faults.
    Calm,
    /// Also does what is in `hurry`.
    Hurried,
    /// Is calm, and also does what is in `thin`.
    Thin,
    /// The same after `exact-names`.
    Exact,
    /// Does only what is in `moves`.
    Moving,
    /// Does only what is in `removals`.
    Removing,
    /// Does only what is in `disks`.
    Pulling,
    /// Does only what is in `serving`.
    Serving,
    /// Does only what is in `migrations`.
    Migrating,
    /// Meets no fault, and never sleeps: see `scripted`.
    Scripted,
    /// Meets only what is in `outages`.
    Outages,
}

/// One whole run of [`LENGTH`] generated commands. Even seeds have DRBD 9, odd ones 8.4.
pub fn run(seed: u64, operator: Operator) -> Result<Done, Failure> {
    let mut rng = Rng::new(seed);
    let boxes = rng.within(3, 7);
    let major = if seed.is_multiple_of(2) { 9 } else { 8 };
    let size = Size(rng.within(1, 4) << 30);
    let first = Command::Cluster(usize::try_from(boxes).unwrap_or(3), major, size, seed);
    let mut session = Session::new();
    let mut commands = vec![first.clone()];
    session.command(&first);
    session.world.verbose = false;
    let over = |world: &World| world.check.broken.is_some() || world.kernels.is_ungranted();
    let mut next = match operator {
        Operator::Calm => Vec::new(),
        Operator::Scripted | Operator::Outages => {
            let run = if operator == Operator::Outages { outages::run } else { scripted::run };
            commands.extend(run(&mut session, rng, major >= 9));
            finish(&mut session);
            return outcome(seed, commands, session.world);
        }
        Operator::Hurried | Operator::Moving | Operator::Removing | Operator::Pulling => {
            hurry::first_volume(major >= 9)
        }
        Operator::Serving => serving::first_volume(major >= 9),
        Operator::Migrating => migrations::first_volume(major >= 9, &mut rng),
        Operator::Thin => thin::first_volume(&session.world, major >= 9, &mut rng),
        Operator::Exact => {
            [vec![Command::ExactNames], thin::first_volume(&session.world, major >= 9, &mut rng)].concat()
        }
    };
    loop {
        for command in next.into_iter().map(|it| if major == 8 { accepting_one_copy(it) } else { it }) {
            session.command(&command);
            commands.push(command);
        }
        if commands.len() > LENGTH || over(&session.world) {
            break;
        }
        let world = &session.world;
        let own = match operator {
            Operator::Hurried if rng.percent(8) => hurry::hurry(world, &mut rng, &commands),
            Operator::Thin | Operator::Exact if rng.percent(15) => thin::next(world, &mut rng),
            Operator::Moving => Some(moves::next(world, &mut rng)),
            Operator::Removing => Some(removals::next(world, &mut rng)),
            Operator::Serving => Some(serving::next(world, &mut rng)),
            Operator::Migrating => Some(migrations::next(world, &mut rng)),
            Operator::Pulling => Some(disks::next(world, &mut rng)),
            Operator::Calm
            | Operator::Hurried
            | Operator::Thin
            | Operator::Exact
            | Operator::Scripted
            | Operator::Outages => None,
        };
        next = own.unwrap_or_else(|| {
            let command = generate::generate(world, &mut rng, major);
            let disk = matches!(command, Command::BreakDisk(..) | Command::Pull(..) | Command::Wipe(..));
            [command]
                .into_iter()
                .chain((disk && major < 9).then_some(Command::Run(VOTED_WITHIN_MS)))
                .collect()
        });
    }
    finish(&mut session);
    outcome(seed, commands, session.world)
}

fn outcome(seed: u64, commands: Vec<Command>, mut world: World) -> Result<Done, Failure> {
    match world.check.broken.take() {
        Some(broken) => Err(Failure { seed, broken, commands }),
        None => Ok(done(&world)),
    }
}

fn done(world: &World) -> Done {
    let granted = world.answers.values().filter(|a| a.is_ok()).count() as u64;
    let refused = world.answers.len() as u64 - granted;
    Done {
        events: world.events,
        steps: world.steps_taken,
        digest: world.digest.into(),
        granted,
        refused,
        forked: world.check.forked.into(),
        split: world.check.split.into(),
        helped: world.check.helped.into(),
        snapshots: world.check.snapshots,
    }
}

/// The same commands again; what breaks.
pub fn repeat(commands: &[Command]) -> Option<Broken> {
    play(commands, false).1.world.check.broken
}

/// Replays a regression seed with one [timing](Command::with_timing). If no invariant breaks, returns the error of the
/// first `until` that failed: then this timing misses the seed's situation.
pub fn replay(commands: &[Command], timing: u64) -> Result<Option<String>, Failure> {
    let commands: Vec<_> = commands.iter().map(|command| command.clone().with_timing(timing)).collect();
    let seed = match commands.first() {
        Some(Command::Cluster(.., seed) | Command::Boxes(.., seed)) => *seed,
        Some(_) | None => 0,
    };
    let (played, session) = play(&commands, timing != 0);
    let untils = |all: &[Command]| all.iter().filter(|it| matches!(it, Command::Until(_))).count();
    let skipped = (untils(&played) < untils(&commands)).then(|| "the run ended before an `until`".to_owned());
    outcome(seed, played, session.world).map(|_| session.unmet.or(skipped))
}

/// A script once more, with the delays of another seed. What broke once is near what still can, and a script that
/// hangs on milliseconds tests little after any change of timing.
pub fn retime(commands: &[Command], seed: u64) -> Result<Done, Failure> {
    let mut commands = commands.to_vec();
    if let Some(Command::Cluster(.., own) | Command::Boxes(.., own)) = commands.first_mut() {
        *own = seed;
    }
    let (commands, session) = play(&commands, true);
    outcome(seed, commands, session.world)
}

/// Carries out those that may be, `in_model`: that the fault model has; with the session after them. An
/// `until` that fails ends them.
fn play(commands: &[Command], in_model: bool) -> (Vec<Command>, Session) {
    let mut session = Session::new();
    session.world.verbose = false;
    let mut played = Vec::new();
    for command in commands {
        if !is_told(&session.world, command) || in_model && !is_in_model(&session.world, command) {
            continue;
        }
        let command = with_label_of_now(&session.world, command.clone());
        session.command(&command);
        played.push(command);
        session.world.verbose = false;
        if session.unmet.is_some()
            || session.world.check.broken.is_some()
            || session.world.kernels.is_ungranted()
        {
            break;
        }
    }
    finish(&mut session);
    (played, session)
}

/// On DRBD 8.4 the random operator accepts the risk of a move, which is where faults matter most.
fn accepting_one_copy(mut command: Command) -> Command {
    let (Command::Do(_, verb) | Command::Ask(_, verb)) = &mut command else { return command };
    if let Verb::Mv(from, to) = verb
        && let Some((_, to)) = to.split_once("/on/")
    {
        *verb = Verb::Write(format!("{from}/move-to"), format!("{to} one-copy=yes"));
    } else if let Verb::Write(path, value) = verb
        && path.ends_with("/duty")
        && value == "drain"
    {
        value.push_str(" one-copy=yes");
    }
    command
}

/// A label in the trash has the second of the `rmdir` in it, which other delays change.
fn with_label_of_now(world: &World, mut command: Command) -> Command {
    if let Command::Do(_, verb) | Command::Ask(_, verb) = &mut command
        && let Verb::Mv(path, _) | Verb::Rmdir(path) = verb
        && let Some(at) =
            path.find('@').filter(|_| !path.ends_with('*') && !world.check.durable.contains_key(&*path))
        && let Some(now) = world.check.durable.keys().find(|key| key.starts_with(&path[..=at]))
    {
        path.clone_from(now);
    }
    command
}

/// What an operator is told not to do is not done where a run was made shorter, either: only a box that was
/// removed is cleared or replaced, and see [`World::may_open`].
fn is_told(world: &World, command: &Command) -> bool {
    if let Command::Use(volume, at) = command {
        return world.find(at).is_none_or(|at| world.may_open(at, volume));
    }
    let (Command::Leave(at) | Command::Replace(at)) = command else { return true };
    world.find(at).is_none_or(|at| world.is_stranger(at))
}

/// A disk is lost only where the fault model has that. One that is pulled comes back. A volume is read only
/// where it may be opened.
fn is_in_model(world: &World, command: &Command) -> bool {
    if let Command::Get(volume, at) = command {
        return is_told(world, &Command::Use(volume.clone(), at.clone()));
    }
    let (Command::Weaken(at, slot) | Command::BreakDisk(at, slot) | Command::Wipe(at, slot)) = command else {
        return true;
    };
    let drive = world.find(at).and_then(|at| Some((at, world.boxes[at].storage.in_slot(slot)?)));
    drive.is_none_or(|(at, drive)| !world.leads_alone(at) && world.can_spare(at, drive))
}

/// How the sentence about it begins, without names and numbers.
fn words(broken: &Broken) -> impl Iterator<Item = &str> {
    broken.text.split(' ').filter(|word| word.chars().all(char::is_alphabetic)).take(3)
}

/// Takes away what is not needed to break the same thing.
pub fn shrink(mut failure: Failure) -> Failure {
    if [scripted::INVARIANT, outages::INVARIANT].contains(&failure.broken.invariant) {
        return failure; // without the requests before it, one is not valid any more
    }
    let mut events = 0;
    let mut chunk = failure.commands.len() / 2;
    while chunk > 0 && events < SHRINK_EVENTS {
        let mut at = 1;
        while at < failure.commands.len() && events < SHRINK_EVENTS {
            let end = (at + chunk).min(failure.commands.len());
            let shorter = [&failure.commands[..at], &failure.commands[end..]].concat();
            let (commands, Session { world, .. }) = play(&shorter, true);
            events += world.events;
            match world.check.broken {
                Some(broken) if words(&broken).eq(words(&failure.broken)) => {
                    failure = Failure { broken, commands, ..failure };
                }
                Some(_) | None => at = end,
            }
        }
        chunk /= 2;
    }
    failure
}

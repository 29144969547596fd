//! The language of plan scripts, replays and the sandbox's control file: one command a line.
//!
//! Commands of an operator are those of a shell in the tree; the others are what happens to boxes.

use std::fmt;

use holdfast_model::{
    refusal::quote,
    values::{date::span, names::DiskName, size::Size},
};

use super::{
    condition::{self, Condition},
    drbd::Spot,
    machine::{Eye, ServiceFault, StepFault},
};

/// What an operator does in the tree. In a path, `trash/NAME@*` is the newest entry of that name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verb {
    /// `mkdir PATH`
    Mkdir(String),
    /// `rmdir PATH`
    Rmdir(String),
    /// `write PATH VALUE...`
    Write(String, String),
    /// `mv FROM TO`
    Mv(String, String),
    /// `cat PATH`
    Cat(String),
    /// `ls PATH`
    Ls(String),
}

/// An option of `holdfast wait`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// None.
    Usable,
    /// `--synced`
    Synced,
    /// `--here`
    Here,
    /// `--primary`
    Primary,
}

/// One line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// `boxes N 8|9 [SEED]`: a new world.
    Boxes(usize, u8, u64),
    /// `cluster N 8|9 [SIZE] [SEED]`: a new world with a disk in each box, all in one cluster, quiet.
    Cluster(usize, u8, Size, u64),
    /// `plug BOX SLOT SIZE [WHAT]`: a new disk, blank or with this on it.
    Plug(String, DiskName, Size, Option<String>),
    /// `init BOX SLOT`
    Init(String, DiskName),
    /// `join BOX [VIA [again]]`: with a token that is read there now, or with the one that was read last;
    /// answered.
    Join(String, Option<String>, bool),
    /// `ask-join BOX VIA [again]`: the same, and nobody waits for the answer.
    AskJoin(String, String, bool),
    /// `leave BOX`: `holdfast leave`, after its daemon was ended: it belongs to no cluster, and keeps its
    /// disks.
    Leave(String),
    /// `replace BOX`: another machine of that name, with no disk.
    Replace(String),
    /// `[on BOX] VERB ...`: done in the tree of a box (the leader's, or else one whose daemon runs), and
    /// answered.
    Do(Option<String>, Verb),
    /// `ask BOX VERB ...`: the same, and nobody waits for the answer.
    Ask(String, Verb),
    /// `use VOL BOX`: opened for writing there.
    Use(String, String),
    /// `unuse VOL BOX`
    Unuse(String, String),
    /// `put VOL BOX`: something is written and synced.
    Put(String, String),
    /// `put VOL BOX SIZE`: the same with that much data.
    PutMany(String, String, Size),
    /// `get VOL BOX`: what is read there is compared with what was written last.
    Get(String, String),
    /// `abort VOL BOX PLACE`: the ext4 on it, which is mounted there, has stopped after an error, until
    /// `unuse`.
    Abort(String, String, String),
    /// `fstab BOX [LINE [; LINE]...]`: that is all there is in its /etc/fstab. `UUID=1000` stands for what is on the
    /// device with that minor.
    Fstab(String, String),
    /// `crash BOX`: its daemon is killed.
    Crash(String),
    /// `stop BOX`: its daemon is asked to end.
    Stop(String),
    /// `start BOX`: its daemon starts.
    Start(String),
    /// `shut-down BOX`: its daemon ends, its unused guarded volumes go down, and it is off.
    ShutDown(String),
    /// `power-off BOX`
    PowerOff(String),
    /// `power-on BOX`
    PowerOn(String),
    /// `power-on BOX inactive`: its initramfs has seen the disks and activated no LV, and nothing does later.
    PowerOnInactive(String),
    /// `cut A B`: nothing passes between them.
    Cut(String, String),
    /// `cut-from A B`: nothing passes from A to B.
    CutFrom(String, String),
    /// `mend`: all wires are whole, all sources can be seen, at once.
    Mend,
    /// `break-disk BOX SLOT`: everything on it fails.
    BreakDisk(String, DiskName),
    /// `rot VOL BOX`: some blocks of that copy change, and nobody notices. They are at its end, unless `start` follows.
    Rot(String, String, Spot),
    /// `weaken BOX SLOT`: every 12 s something on it fails.
    Weaken(String, DiskName),
    /// `overflow BOX POOL`: its thin pool there runs full, or its thick snapshots do.
    Overflow(String, String),
    /// `thin-check BOX POOL begins`, or `ends`: no LV in its thin pool can be activated in between.
    ThinCheck(String, String, bool),
    /// `occupy VOLUME SIZE`: its thin copies take that much more space, or fail.
    Occupy(String, Size),
    /// `pull BOX SLOT`
    Pull(String, DiskName),
    /// `pull-idle BOX SLOT`: like `pull`, but DRBD notices it for each volume only when that is next used.
    PullIdle(String, DiskName),
    /// `replug BOX SERIAL SLOT`: a disk that was pulled comes back in this slot, and works.
    Replug(String, String, DiskName),
    /// `wipe BOX SLOT`: the disk is blank.
    Wipe(String, DiskName),
    /// `fill BOX SLOT WHAT`: somebody puts this on a disk that is not a pool's.
    Fill(String, DiskName, String),
    /// `steer BOX SLOT POOL`: a udev rule says `HOLDFAST_POOL=POOL` of the disk.
    Steer(String, DiskName, String),
    /// `blocks BOX SLOT BYTES`: the disk's logical blocks have so many.
    Blocks(String, DiskName, u32),
    /// `hide BOX SLOT`, `unhide BOX SLOT`: lvm.conf hides the disk from LVM, or does not.
    Hide(String, DiskName, bool),
    /// `fail-step BOX before|after|wedged`: the next step there fails before, or after, it is done, or never
    /// ends.
    FailStep(String, StepFault),
    /// `service BOX lacks|fails|hangs|stops`: until `mend`.
    Service(String, ServiceFault),
    /// `blind BOX lvm|disks|conf|drbd`: that cannot be looked at.
    Blind(String, Eye),
    /// `stale BOX MS`: what is seen is told so much later.
    Stale(String, u64),
    /// `lose-stores`: all daemons are killed, and every store is gone.
    LoseStores,
    /// `rebuild BOX`: the cluster is made again from what is on that box; the others join.
    Rebuild(String),
    /// `clock BOX SECONDS`: its wall clock jumps by so much, back with a minus.
    Clock(String, i64),
    /// `spoil BOX`: its daemon is killed and its own store damaged: it is rebuilt from an export, which has
    /// no votes.
    Spoil(String),
    /// `usurp BOX`: it takes itself for the leader.
    Usurp(String),
    /// `wait BOX [--synced|--here|--primary] WHAT`: `holdfast wait` there, for a volume, `VOL@SNAP` or the path of
    /// a snapshot.
    Wait(String, Until, String),
    /// `until CONDITION [and CONDITION]...`: the script fails if that does not occur.
    Until(Vec<Condition>),
    /// `run MS`
    Run(u64),
    /// `level N`: daemons report this level from their next start on.
    Level(u32),
    /// `unpin VOLUME`: while all daemons restart, the new volume loses its pins, as if a release before 0.2.0 had created it.
    Unpin(String),
    /// `exact-names`: from now on, a change to a volume also sets its `exact_name`, as the API does on DRBD 9.
    ExactNames,
    /// `quiet`: until nothing is done any more.
    Quiet,
    /// `show [volumes|boxes|health|plan|steps|disks]`
    Show(String),
}

fn eye(word: &str) -> Option<Eye> {
    Some(match word {
        "lvm" => Eye::Vgs,
        "disks" => Eye::Disks,
        "conf" => Eye::Conf,
        "drbd" => Eye::Drbd,
        _ => return None,
    })
}

fn eye_word(eye: Eye) -> &'static str {
    match eye {
        Eye::Vgs => "lvm",
        Eye::Disks => "disks",
        Eye::Conf => "conf",
        Eye::Drbd => "drbd",
    }
}

fn verb(words: &[&str]) -> Option<Verb> {
    let owned = |word: &&str| (*word).to_owned();
    Some(match words {
        ["mkdir", path] => Verb::Mkdir(owned(path)),
        ["rmdir", path] => Verb::Rmdir(owned(path)),
        ["write", path, value @ ..] => Verb::Write(owned(path), value.join(" ")),
        ["mv", from, to] => Verb::Mv(owned(from), owned(to)),
        ["cat", path] => Verb::Cat(owned(path)),
        ["ls", path] => Verb::Ls(owned(path)),
        ["ls"] => Verb::Ls(String::new()),
        _ => return None,
    })
}

/// `500ms`, a span like `3s` or `2h`, or milliseconds.
fn time(word: &str) -> Option<u64> {
    word.strip_suffix("ms").unwrap_or(word).parse().ok().or_else(|| span(word).ok()?.checked_mul(1_000))
}

impl Command {
    /// Reads one line. The error is a sentence.
    pub fn parse(line: &str) -> Result<Self, String> {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        Self::from_words(&words).ok_or_else(|| {
            format!("{} is not a command: `help` in `holdfast sandbox` lists the commands", quote(line))
        })
    }

    /// The same command with other delays, if it makes a world. Timing 0 is the script's own.
    #[must_use]
    pub fn with_timing(mut self, timing: u64) -> Self {
        if let Self::Cluster(.., seed) | Self::Boxes(.., seed) = &mut self {
            *seed = seed.wrapping_add(timing);
        }
        self
    }

    fn from_words(words: &[&str]) -> Option<Self> {
        let owned = |word: &&str| (*word).to_owned();
        let slot = |word: &&str| DiskName::new(*word).ok();
        let size = |word: &&str| Size::parse(word).ok();
        Some(match words {
            ["boxes", n, major] => Self::Boxes(n.parse().ok()?, major.parse().ok()?, 1),
            ["boxes", n, major, seed] => {
                Self::Boxes(n.parse().ok()?, major.parse().ok()?, seed.parse().ok()?)
            }
            ["cluster", n, major] => Self::Cluster(n.parse().ok()?, major.parse().ok()?, Size(4 << 30), 1),
            ["cluster", n, major, bytes] => {
                Self::Cluster(n.parse().ok()?, major.parse().ok()?, size(bytes)?, 1)
            }
            ["cluster", n, major, bytes, seed] => {
                Self::Cluster(n.parse().ok()?, major.parse().ok()?, size(bytes)?, seed.parse().ok()?)
            }
            ["plug", at, in_slot, bytes] => Self::Plug(owned(at), slot(in_slot)?, size(bytes)?, None),
            ["plug", at, in_slot, bytes, what] => {
                Self::Plug(owned(at), slot(in_slot)?, size(bytes)?, Some(owned(what)))
            }
            ["init", at, in_slot] => Self::Init(owned(at), slot(in_slot)?),
            ["join", at] => Self::Join(owned(at), None, false),
            ["join", at, via] => Self::Join(owned(at), Some(owned(via)), false),
            ["join", at, via, "again"] => Self::Join(owned(at), Some(owned(via)), true),
            ["leave", at] => Self::Leave(owned(at)),
            ["replace", at] => Self::Replace(owned(at)),
            ["ask-join", at, via] => Self::AskJoin(owned(at), owned(via), false),
            ["ask-join", at, via, "again"] => Self::AskJoin(owned(at), owned(via), true),
            ["on", at, rest @ ..] => Self::Do(Some(owned(at)), verb(rest)?),
            ["ask", at, rest @ ..] => Self::Ask(owned(at), verb(rest)?),
            ["use", volume, at] => Self::Use(owned(volume), owned(at)),
            ["unuse", volume, at] => Self::Unuse(owned(volume), owned(at)),
            ["put", volume, at] => Self::Put(owned(volume), owned(at)),
            ["put", volume, at, bytes] => Self::PutMany(owned(volume), owned(at), size(bytes)?),
            ["get", volume, at] => Self::Get(owned(volume), owned(at)),
            ["abort", volume, at, place] => Self::Abort(owned(volume), owned(at), owned(place)),
            ["fstab", at, line @ ..] => Self::Fstab(owned(at), line.join(" ")),
            ["crash", at] => Self::Crash(owned(at)),
            ["stop", at] => Self::Stop(owned(at)),
            ["start", at] => Self::Start(owned(at)),
            ["shut-down", at] => Self::ShutDown(owned(at)),
            ["power-off", at] => Self::PowerOff(owned(at)),
            ["power-on", at, "inactive"] => Self::PowerOnInactive(owned(at)),
            ["power-on", at] => Self::PowerOn(owned(at)),
            ["cut", a, b] => Self::Cut(owned(a), owned(b)),
            ["cut-from", a, b] => Self::CutFrom(owned(a), owned(b)),
            ["service", at, word] => {
                Self::Service(owned(at), ServiceFault::ALL.iter().find(|(_, it)| it == word)?.0)
            }
            ["mend"] => Self::Mend,
            ["break-disk", at, in_slot] => Self::BreakDisk(owned(at), slot(in_slot)?),
            ["rot", volume, at] => Self::Rot(owned(volume), owned(at), Spot::End),
            ["rot", volume, at, "start"] => Self::Rot(owned(volume), owned(at), Spot::Start),
            ["weaken", at, in_slot] => Self::Weaken(owned(at), slot(in_slot)?),
            ["occupy", volume, more] => Self::Occupy(owned(volume), size(more)?),
            ["overflow", at, pool] => Self::Overflow(owned(at), owned(pool)),
            ["thin-check", at, pool, "begins"] => Self::ThinCheck(owned(at), owned(pool), true),
            ["thin-check", at, pool, "ends"] => Self::ThinCheck(owned(at), owned(pool), false),
            ["pull", at, in_slot] => Self::Pull(owned(at), slot(in_slot)?),
            ["pull-idle", at, in_slot] => Self::PullIdle(owned(at), slot(in_slot)?),
            ["replug", at, serial, in_slot] => Self::Replug(owned(at), owned(serial), slot(in_slot)?),
            ["wipe", at, in_slot] => Self::Wipe(owned(at), slot(in_slot)?),
            ["fill", at, in_slot, what] => Self::Fill(owned(at), slot(in_slot)?, owned(what)),
            ["steer", at, in_slot, pool] => Self::Steer(owned(at), slot(in_slot)?, owned(pool)),
            ["blocks", at, in_slot, bytes] => Self::Blocks(owned(at), slot(in_slot)?, bytes.parse().ok()?),
            ["hide", at, in_slot] => Self::Hide(owned(at), slot(in_slot)?, true),
            ["unhide", at, in_slot] => Self::Hide(owned(at), slot(in_slot)?, false),
            ["fail-step", at, "before"] => Self::FailStep(owned(at), StepFault::Before),
            ["fail-step", at, "after"] => Self::FailStep(owned(at), StepFault::After),
            ["fail-step", at, "wedged"] => Self::FailStep(owned(at), StepFault::Wedged),
            ["blind", at, what] => Self::Blind(owned(at), eye(what)?),
            ["stale", at, ms] => Self::Stale(owned(at), time(ms)?),
            ["lose-stores"] => Self::LoseStores,
            ["rebuild", at] => Self::Rebuild(owned(at)),
            ["clock", at, seconds] => Self::Clock(owned(at), seconds.parse().ok()?),
            ["spoil", at] => Self::Spoil(owned(at)),
            ["usurp", at] => Self::Usurp(owned(at)),
            ["wait", at, what] => Self::Wait(owned(at), Until::Usable, owned(what)),
            ["wait", at, "--synced", what] => Self::Wait(owned(at), Until::Synced, owned(what)),
            ["wait", at, "--here", what] => Self::Wait(owned(at), Until::Here, owned(what)),
            ["wait", at, "--primary", what] => Self::Wait(owned(at), Until::Primary, owned(what)),
            ["until", rest @ ..] => Self::Until(
                rest.split(|word| *word == "and").map(Condition::from_words).collect::<Option<_>>()?,
            ),
            ["run", ms] => Self::Run(time(ms)?),
            ["unpin", volume] => Self::Unpin((*volume).to_owned()),
            ["level", level] => Self::Level(level.parse().ok()?),
            ["exact-names"] => Self::ExactNames,
            ["quiet"] => Self::Quiet,
            ["show"] => Self::Show("volumes".to_owned()),
            ["show", what] => Self::Show(owned(what)),
            _ => Self::Do(None, verb(words)?),
        })
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mkdir(path) => write!(f, "mkdir {path}"),
            Self::Rmdir(path) => write!(f, "rmdir {path}"),
            Self::Write(path, value) => write!(f, "write {path} {value}"),
            Self::Mv(from, to) => write!(f, "mv {from} {to}"),
            Self::Cat(path) => write!(f, "cat {path}"),
            Self::Ls(path) => write!(f, "ls {path}"),
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boxes(n, major, seed) => write!(f, "boxes {n} {major} {seed}"),
            Self::Cluster(n, major, size, seed) => write!(f, "cluster {n} {major} {size} {seed}"),
            Self::Plug(at, slot, size, None) => write!(f, "plug {at} {slot} {size}"),
            Self::Plug(at, slot, size, Some(what)) => write!(f, "plug {at} {slot} {size} {what}"),
            Self::Init(at, slot) => write!(f, "init {at} {slot}"),
            Self::Join(at, via, again) => {
                let via = via.iter().map(|via| format!(" {via}")).collect::<String>();
                write!(f, "join {at}{via}{}", if *again { " again" } else { "" })
            }
            Self::Leave(at) => write!(f, "leave {at}"),
            Self::Replace(at) => write!(f, "replace {at}"),
            Self::AskJoin(at, via, again) => {
                write!(f, "ask-join {at} {via}{}", if *again { " again" } else { "" })
            }
            Self::Do(None, verb) => write!(f, "{verb}"),
            Self::Do(Some(at), verb) => write!(f, "on {at} {verb}"),
            Self::Ask(at, verb) => write!(f, "ask {at} {verb}"),
            Self::Use(volume, at) => write!(f, "use {volume} {at}"),
            Self::Unuse(volume, at) => write!(f, "unuse {volume} {at}"),
            Self::Put(volume, at) => write!(f, "put {volume} {at}"),
            Self::PutMany(volume, at, size) => write!(f, "put {volume} {at} {size}"),
            Self::Get(volume, at) => write!(f, "get {volume} {at}"),
            Self::Abort(volume, at, place) => write!(f, "abort {volume} {at} {place}"),
            Self::Fstab(at, line) => write!(f, "fstab {at} {line}"),
            Self::Crash(at) => write!(f, "crash {at}"),
            Self::Stop(at) => write!(f, "stop {at}"),
            Self::Start(at) => write!(f, "start {at}"),
            Self::ShutDown(at) => write!(f, "shut-down {at}"),
            Self::PowerOff(at) => write!(f, "power-off {at}"),
            Self::PowerOnInactive(at) => write!(f, "power-on {at} inactive"),
            Self::PowerOn(at) => write!(f, "power-on {at}"),
            Self::Cut(a, b) => write!(f, "cut {a} {b}"),
            Self::CutFrom(a, b) => write!(f, "cut-from {a} {b}"),
            Self::Service(at, fault) => write!(f, "service {at} {}", ServiceFault::ALL[*fault as usize].1),
            Self::Mend => write!(f, "mend"),
            Self::BreakDisk(at, slot) => write!(f, "break-disk {at} {slot}"),
            Self::Rot(volume, at, Spot::End) => write!(f, "rot {volume} {at}"),
            Self::Rot(volume, at, Spot::Start) => write!(f, "rot {volume} {at} start"),
            Self::Weaken(at, slot) => write!(f, "weaken {at} {slot}"),
            Self::Occupy(volume, more) => write!(f, "occupy {volume} {more}"),
            Self::Overflow(at, pool) => write!(f, "overflow {at} {pool}"),
            Self::ThinCheck(at, pool, true) => write!(f, "thin-check {at} {pool} begins"),
            Self::ThinCheck(at, pool, false) => write!(f, "thin-check {at} {pool} ends"),
            Self::Pull(at, slot) => write!(f, "pull {at} {slot}"),
            Self::PullIdle(at, slot) => write!(f, "pull-idle {at} {slot}"),
            Self::Replug(at, serial, slot) => write!(f, "replug {at} {serial} {slot}"),
            Self::Wipe(at, slot) => write!(f, "wipe {at} {slot}"),
            Self::Fill(at, slot, what) => write!(f, "fill {at} {slot} {what}"),
            Self::Steer(at, slot, pool) => write!(f, "steer {at} {slot} {pool}"),
            Self::Blocks(at, slot, bytes) => write!(f, "blocks {at} {slot} {bytes}"),
            Self::Hide(at, slot, true) => write!(f, "hide {at} {slot}"),
            Self::Hide(at, slot, false) => write!(f, "unhide {at} {slot}"),
            Self::FailStep(at, StepFault::Before) => write!(f, "fail-step {at} before"),
            Self::FailStep(at, StepFault::After) => write!(f, "fail-step {at} after"),
            Self::FailStep(at, StepFault::Wedged) => write!(f, "fail-step {at} wedged"),
            Self::Blind(at, eye) => write!(f, "blind {at} {}", eye_word(*eye)),
            Self::Stale(at, ms) => write!(f, "stale {at} {ms}ms"),
            Self::LoseStores => f.write_str("lose-stores"),
            Self::Rebuild(at) => write!(f, "rebuild {at}"),
            Self::Clock(at, seconds) => write!(f, "clock {at} {seconds}"),
            Self::Spoil(at) => write!(f, "spoil {at}"),
            Self::Usurp(at) => write!(f, "usurp {at}"),
            Self::Wait(at, Until::Usable, what) => write!(f, "wait {at} {what}"),
            Self::Wait(at, Until::Synced, what) => write!(f, "wait {at} --synced {what}"),
            Self::Wait(at, Until::Here, what) => write!(f, "wait {at} --here {what}"),
            Self::Wait(at, Until::Primary, what) => write!(f, "wait {at} --primary {what}"),
            Self::Until(conditions) => write!(f, "until {}", condition::joined(conditions)),
            Self::Run(ms) => write!(f, "run {ms}ms"),
            Self::Unpin(volume) => write!(f, "unpin {volume}"),
            Self::Level(level) => write!(f, "level {level}"),
            Self::ExactNames => write!(f, "exact-names"),
            Self::Quiet => write!(f, "quiet"),
            Self::Show(what) => write!(f, "show {what}"),
        }
    }
}

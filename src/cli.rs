//! The commands. What can be done through the tree is done there; these are what the tree cannot do.

mod backup;
mod before_resync;
mod daemon;
mod fence_peer;
mod generator;
mod hold;
mod init;
mod join;
mod leave;
mod meta_store;
mod network;
mod probe;
mod readdress;
mod rebuild;
mod receive;
mod replay;
mod sandbox;
mod send;
mod spec;
mod status;
mod takeover;
mod wait;

use std::{
    fmt, fs,
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::OnceLock,
    thread::sleep,
    time::{Duration, Instant},
};

use lexopt::prelude::*;

use crate::{
    core::model::values::date::span,
    edge::run::{Cmd, run},
    own_store::STATE_DIR,
};

const HELP: &str = "\
holdfast turns a few Linux boxes with disks into one pool of replicated block devices.

  holdfast init --disk DEVICE [--name NAME] [--address IP]
        found a cluster on this box; DEVICE has to be blank and is the first disk of pool main
  holdfast join TOKEN [--address IP] [--rebuild]
        make this box a member; TOKEN is what `cat /cluster/token` prints on a member, and lets one box in; with - for
        TOKEN it is read from standard input, where other users of this box cannot see it; with --rebuild it also tells
        the cluster, made again by `holdfast rebuild`, which volumes it has
  holdfast leave [--yes]
        on a box that was removed (rmdir /cluster/nodes/BOX) and whose daemon is stopped: forget the cluster, so that it
        can join again; what its disks hold stays. --yes: also where this box led last and knows of no other that can
  holdfast daemon [--detach] [--debug] [--record DIR]
        run this box's part (under systemd: systemctl enable --now holdfast); --record keeps what LVM's and DRBD's programs
        say as files in DIR, 64 MiB at most
  holdfast rebuild [--name NAME] [--yes]
        when the stores of all boxes are lost: make the cluster again from this box's .res files and LVs, with --yes;
        without, only show what there is. No data is touched, and what runs goes on
  holdfast takeover [--yes=BOX]
        on a box that is left, when the leader of two boxes, or most of more, are gone for good: it says what that risks,
        asks, and makes this box the leader; without a terminal BOX, this box's name, has to be spelled out
  holdfast readdress BOX=IP...
        on any one box, when the boxes have come up with new addresses and do not find each other
  holdfast wait VOLUME... [--synced] [--primary] [--timeout SECONDS]
        until every VOLUME can be used, has the size that was asked, and has ended a move; with --synced until it has all
        its replicas and votes; --primary gives this box the role (DRBD 8.4) and waits only until the device can be opened
        here. It fails if a VOLUME has no size, if a write to it was just refused, or when it has been failed for 30 s;
        without --timeout, or with 0, there is no other limit
  holdfast wait VOLUME@SNAPSHOT... [--timeout SECONDS]
        until the snapshot is taken and can be read; it fails if the snapshot does. Its directory will do, also in a group
  holdfast wait --here [VOLUME...] [--timeout SECONDS]
        until this box's own replicas are up, whether other boxes are there or not; or until every VOLUME can be opened on
        this box, which with DRBD 8.4 takes the role primary here. For units that mount at boot
  holdfast wait --shutdown [--timeout SECONDS]
        for holdfast.service, when it is stopped: if the box is going down, until no copy is being made of one that is good
        on this box only
  holdfast status
        boxes and volumes as a table; the same as cat /cluster/status
  holdfast backup [FILE]
        save or print the settings of the cluster, its pools, groups and volumes; no data and no secrets
  holdfast restore FILE [--dry-run]
        write these settings back; volumes that are missing are made, empty, unless they are in the trash; --dry-run only
        shows what differs
  holdfast send VOLUME@SNAPSHOT [--since SNAPSHOT]
        on a box that has the snapshot: write it to standard output, without its zeroes and with checksums; with --since only
        what differs from that one
  holdfast receive VOLUME [KEY=VALUE...]
        make VOLUME of such a stream on standard input, with these words of its spec; or fill an empty VOLUME; or bring it up
        to date by the changes. In a thin pool it keeps a snapshot for the next changes, and prints its name
  holdfast sandbox [DIR] [--boxes N] [--drbd 8|9]
        a cluster of model boxes to play with: nothing is real but the trees, DIR/box1, DIR/box2 and so on; no root
        needed; `help` at its prompt lists what can be done to boxes
  holdfast replay FILE
        walk through a script of model boxes, or what a failed test wrote down: a line `> COMMAND` each, which are those
        of the sandbox (`help` there lists them)
  holdfast probe DEVICE
        whether anything is on a disk, also without a signature that blkid knows: `nothing`, or where the first of it is.
        It reads both ends and samples between them, 64 MiB at most, and writes nothing
  holdfast meta-store DIR
        for the daemon to call: keeps the cluster's store in DIR open, in a process of its own, since that may hang
  holdfast hold SECONDS RESOURCE...
        for the daemon to call: holds the I/O while a snapshot is taken, and lets it go on whatever becomes of the daemon
  holdfast generator DIR DIR DIR
        for systemd to call: what lines of /etc/fstab need that mount volumes, see systemd.generator(7)
  holdfast before-resync ID SECONDS
        for DRBD's kernel to call, with DRBD_RESOURCE in the environment: snapshots a thin copy before a long resync
  holdfast fence-peer
        for DRBD 8.4's kernel to call, with DRBD_RESOURCE in the environment: asks this box's daemon whether the other
        replica may be taken for outdated; ends with 4 if it may, 6 if it is the one that counts, 1 if nothing is known
  holdfast --help | --version

Everything else is done in the tree, see /cluster/README:
  mkdir /cluster/volumes/db && echo 20G > /cluster/volumes/db/size

Options, after the command:
  --state-dir DIR   where this box keeps who it is (/var/lib/holdfast), for every command
  --mount DIR       where the tree is (/cluster), for daemon, wait, status, backup, restore, send, receive, readdress and takeover
  --socket PATH     where the daemon listens (/run/holdfast/fence), for fence-peer
Exit codes: 0 done, 1 failed (one sentence on standard error says why), 2 used wrongly.
";

/// A box that has just started has a leader by then, also a slow one.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
/// Longer than systemd itself waits for it.
const START_WITHIN: Duration = Duration::from_secs(100);

/// Where the tree is.
const MOUNT: &str = "/cluster";

/// One sentence for the person who typed it.
#[derive(Debug)]
struct Failure {
    text: String,
    code: u8,
}

impl Failure {
    fn used_wrongly(text: impl fmt::Display) -> Self {
        Self { text: format!("{text}; holdfast --help says how"), code: 2 }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { text: error.to_string(), code: 1 }
    }
}

/// The tree, or a part of it, that is not there.
fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    let path = path.display();
    let sandbox = if Path::new(MOUNT).exists() { "" } else { "; in a sandbox, add --mount DIR/BOX" };
    let text =
        format!("{path} cannot be read ({error}): is the daemon running? systemctl status holdfast{sandbox}");
    Failure { text, code: 1 }
}

type Outcome = Result<(), Failure>;

fn fail<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure { text: text.into(), code: 1 })
}

/// The first line that could not be said, and why.
static UNSAID: OnceLock<std::io::Error> = OnceLock::new();

/// A line for the person; a closed pipe is no error, and any other is one when the command ends.
fn say(text: impl fmt::Display) {
    match writeln!(std::io::stdout().lock(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => drop(UNSAID.set(error)),
        Ok(()) | Err(_) => {}
    }
}

/// A line on standard error.
fn warn(text: impl fmt::Display) {
    drop(writeln!(std::io::stderr().lock(), "holdfast: {text}"));
}

/// The last step of a new member: its daemon. It is started where its unit is enabled, as the Debian package
/// leaves it; elsewhere `how` is said.
fn start(args: &Args, how: &str) -> Outcome {
    let systemctl =
        |words: &[&str]| run(&Cmd::new("/usr/bin/systemctl", START_WITHIN).args(words.iter().copied()));
    let booted = Path::new("/run/systemd/system").is_dir();
    if args.state_dir.is_some() || !booted || systemctl(&["is-enabled", "holdfast"]).is_err() {
        say(how);
        return Ok(());
    }
    match systemctl(&["start", "holdfast"]) {
        Ok(_) => say("the daemon runs, and will after each boot"),
        Err(error) => return fail(format!("the daemon does not start: {error}; see journalctl -u holdfast")),
    }
    // No box can join before one leads, and until then `status` looks alarming. If none does, `health` says why.
    let (begun, leader) = (Instant::now(), args.mount().join("leader"));
    while fs::read_to_string(&leader).is_ok_and(|name| name.trim() == "-") && begun.elapsed() < LEADS_WITHIN {
        sleep(Duration::from_millis(250));
    }
    Ok(())
}

/// What was given on the command line, for all commands.
#[derive(Debug, Default)]
pub(crate) struct Args {
    state_dir: Option<PathBuf>,
    mount: Option<PathBuf>,
    name: Option<String>,
    address: Option<String>,
    disk: Option<String>,
    since: Option<String>,
    record: Option<PathBuf>,
    socket: Option<PathBuf>,
    timeout: Option<u64>,
    boxes: Option<usize>,
    drbd: Option<u8>,
    synced: bool,
    primary: bool,
    here: bool,
    shutdown: bool,
    dry_run: bool,
    detach: bool,
    debug: bool,
    yes: bool,
    sure: Option<String>,
    rebuild: bool,
    words: Vec<String>,
}

impl Args {
    fn state_dir(&self) -> &Path {
        self.state_dir.as_deref().unwrap_or(Path::new(STATE_DIR))
    }

    fn mount(&self) -> &Path {
        self.mount.as_deref().unwrap_or(Path::new(MOUNT))
    }

    /// Refuses words where the command takes options only.
    fn no_words(&self, command: &str) -> Outcome {
        match self.words.first() {
            None => Ok(()),
            Some(word) => Err(Failure::used_wrongly(format_args!("holdfast {command} takes no {word:?}"))),
        }
    }
}

type Run = fn(&Args) -> Outcome;

/// The commands, each with its options; all of them know `--state-dir`, too.
const COMMANDS: [(&str, Run, &[&str]); 21] = [
    ("init", init::run, &["disk", "name", "address"]),
    ("join", join::run, &["address", "rebuild"]),
    ("rebuild", rebuild::run, &["name", "yes"]),
    ("leave", leave::run, &["yes"]),
    ("probe", probe::run, &[]),
    ("daemon", daemon::run, &["detach", "debug", "mount", "record"]),
    ("wait", wait::run, &["synced", "primary", "here", "shutdown", "timeout", "mount"]),
    ("status", status::run, &["mount"]),
    ("backup", backup::backup, &["mount"]),
    ("restore", backup::restore, &["dry-run", "mount"]),
    ("send", send::run, &["since", "mount"]),
    ("receive", receive::run, &["mount"]),
    ("meta-store", meta_store::run, &[]),
    ("hold", hold::run, &[]),
    ("before-resync", before_resync::run, &[]),
    ("generator", generator::run, &[]),
    ("fence-peer", fence_peer::run, &["socket"]),
    ("takeover", takeover::run, &["yes", "mount"]),
    ("readdress", readdress::run, &["mount"]),
    ("sandbox", sandbox::run, &["boxes", "drbd"]),
    ("replay", replay::run, &[]),
];

/// Runs what was asked for.
pub fn main() -> ExitCode {
    let said = |()| UNSAID.get().map_or(Ok(()), |why| fail(format!("standard output: {why}")));
    match dispatch(lexopt::Parser::from_env()).and_then(said) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            warn(failure.text);
            ExitCode::from(failure.code)
        }
    }
}

fn dispatch(mut parser: lexopt::Parser) -> Outcome {
    let command = match parser.next().map_err(Failure::used_wrongly)? {
        Some(Value(word)) => word.string().map_err(Failure::used_wrongly)?,
        Some(Long("help") | Short('h')) | None => {
            say(HELP.trim_end());
            return Ok(());
        }
        Some(Long("version") | Short('V')) => {
            say(format_args!("holdfast {}", env!("CARGO_PKG_VERSION")));
            return Ok(());
        }
        Some(other) => return Err(Failure::used_wrongly(other.unexpected())),
    };
    if command == "help" {
        say(HELP.trim_end());
        return Ok(());
    }
    let Some((_, run, allowed)) = COMMANDS.iter().find(|(name, ..)| *name == command) else {
        return Err(Failure::used_wrongly(format_args!("{command:?} is not a command")));
    };
    run(&parse(&mut parser, &command, allowed)?)
}

fn parse(parser: &mut lexopt::Parser, command: &str, allowed: &[&str]) -> Result<Args, Failure> {
    let mut args = Args::default();
    while let Some(arg) = parser.next().map_err(Failure::used_wrongly)? {
        let option = match &arg {
            Value(word) => {
                args.words.push(word.clone().string().map_err(Failure::used_wrongly)?);
                continue;
            }
            Long("help") | Short('h') => {
                say(HELP.trim_end());
                std::process::exit(0);
            }
            Long(option) => (*option).to_owned(),
            Short(_) => return Err(Failure::used_wrongly(arg.unexpected())),
        };
        let unknown = || Err(Failure::used_wrongly(format_args!("holdfast {command} knows no --{option}")));
        if option != "state-dir" && !allowed.contains(&option.as_str()) {
            return unknown();
        }
        let mut text = || parser.value().and_then(|v| v.string()).map_err(Failure::used_wrongly);
        match option.as_str() {
            "state-dir" => args.state_dir = Some(text()?.into()),
            "mount" => args.mount = Some(text()?.into()),
            "record" => args.record = Some(text()?.into()),
            "socket" => args.socket = Some(text()?.into()),
            "name" => args.name = Some(text()?),
            "address" => args.address = Some(text()?),
            "since" => args.since = Some(text()?),
            "disk" => args.disk = Some(text()?),
            "timeout" => {
                let given = text()?;
                let seconds = given.parse().or_else(|_| span(&given));
                args.timeout = Some(seconds.map_err(|_| {
                    Failure::used_wrongly(format_args!(
                        "--timeout {given:?} is not a number of seconds, nor like 10m"
                    ))
                })?);
            }
            "boxes" => {
                let given = text()?;
                let boxes = given.parse().ok().filter(|n| (1..=16).contains(n));
                args.boxes = Some(boxes.ok_or_else(|| {
                    Failure::used_wrongly(format_args!("--boxes {given:?} is not a number from 1 to 16"))
                })?);
            }
            "drbd" => {
                let given = text()?;
                let major = given.parse().ok().filter(|n| [8, 9].contains(n));
                args.drbd = Some(major.ok_or_else(|| {
                    Failure::used_wrongly(format_args!("--drbd {given:?} is neither 8 nor 9"))
                })?);
            }
            "synced" => args.synced = true,
            "primary" => args.primary = true,
            "here" => args.here = true,
            "shutdown" => args.shutdown = true,
            "dry-run" => args.dry_run = true,
            "detach" => args.detach = true,
            "debug" => args.debug = true,
            "yes" if command == "takeover" => args.sure = Some(text()?),
            "yes" => args.yes = true,
            "rebuild" => args.rebuild = true,
            _ => return unknown(),
        }
    }
    Ok(args)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The manual page and the completion of shells are made from it.
    #[test]
    fn the_help_has_every_command_and_option() {
        for (name, _, options) in COMMANDS {
            assert!(HELP.lines().any(|line| line.split(' ').nth(3) == Some(name)), "{name}");
            for option in options {
                assert!(HELP.contains(&format!("--{option}")), "{name} --{option}");
            }
        }
    }
}

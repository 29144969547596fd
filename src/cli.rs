//! The command line. It covers only what cannot be done through the tree.

mod api;
mod backup;
mod before_resync;
mod continue_without;
mod convert;
mod daemon;
mod events;
mod fence_peer;
mod generator;
mod grammar;
mod health;
mod hold;
mod hooks;
mod import;
mod import_linstor;
mod init;
mod join;
mod leave;
mod manuals;
mod meta_store;
mod mount;
mod network;
mod offsite;
mod probe;
mod progress;
mod readdress;
mod rebuild;
mod receive;
mod replay;
mod report;
mod sandbox;
mod send;
mod serve;
mod space;
mod spec;
mod status;
mod storage;
mod takeover;
mod target;
mod top;
mod unfinished;
mod usage;
mod wait;

use std::{
    fmt, fs,
    io::{ErrorKind, IsTerminal, Write, stdin},
    path::Path,
    process::ExitCode,
    sync::OnceLock,
    thread::sleep,
    time::{Duration, Instant},
};

use grammar::{Command, Global, Internal};

use crate::edge::{
    drbd,
    run::{Cmd, run},
};

/// A box that has just started has a leader by then, also a slow one.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
/// Longer than systemd itself waits for it.
const START_WITHIN: Duration = Duration::from_secs(100);

/// One sentence for the person who typed it.
#[derive(Debug)]
struct Failure {
    text: String,
    code: u8,
}

impl Failure {
    fn used_wrongly(text: impl fmt::Display) -> Self {
        Self { text: format!("{text}; see holdfast --help"), code: 2 }
    }

    /// The same, followed by what to do next.
    fn advise(self, next: &str) -> Self {
        Self { text: format!("{}; {next}", self.text), ..self }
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
    let sandbox = if Path::new(mount::DEFAULT).exists() { "" } else { "; in a sandbox, add --mount DIR/BOX" };
    let why = drbd::module_version()
        .and_then(|loaded| drbd::generation::mismatch(loaded).ok()?)
        .unwrap_or_else(|| format!("is the daemon running? systemctl status holdfast{sandbox}"));
    Failure { text: format!("{path} cannot be read ({error}): {why}"), code: 1 }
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

/// Asks on the terminal before `action`. `unattended` is the command that does not ask.
fn confirm(action: &str, unattended: &str) -> Outcome {
    if !stdin().is_terminal() {
        return fail(format!("nobody can confirm without a terminal; to proceed: {unattended}"));
    }
    let mut out = std::io::stdout().lock();
    write!(out, "type yes to {action}: ")?;
    out.flush()?;
    let mut typed = String::new();
    stdin().read_line(&mut typed)?;
    if typed.trim().eq_ignore_ascii_case("yes") { Ok(()) } else { fail("nothing was changed") }
}

/// The last step of a new member: its daemon. It is started where its unit is enabled, as the Debian package
/// leaves it; elsewhere `how` is said.
fn start(args: &Global, how: &str) -> Outcome {
    let systemctl =
        |words: &[&str]| run(&Cmd::new("/usr/bin/systemctl", START_WITHIN).args(words.iter().copied()));
    let booted = Path::new("/run/systemd/system").is_dir();
    if args.state_dir.is_some() || !booted || systemctl(&["is-enabled", "holdfast"]).is_err() {
        say(how);
        return Ok(());
    }
    match systemctl(&["start", "holdfast"]) {
        Ok(_) => say("the daemon runs and is enabled at boot"),
        Err(error) => return fail(format!("the daemon does not start: {error}; see journalctl -u holdfast")),
    }
    // No box can join before one leads, and until then `status` looks alarming. If none does, `health` says why.
    let (begun, leader) = (Instant::now(), args.own_mount().join("leader"));
    while fs::read_to_string(&leader).is_ok_and(|name| name.trim() == "-") && begun.elapsed() < LEADS_WITHIN {
        sleep(Duration::from_millis(250));
    }
    Ok(())
}

/// Runs what was asked for.
pub fn main() -> ExitCode {
    manuals::complete();
    let said = |code| UNSAID.get().map_or(Ok(code), |why| fail(format!("standard output: {why}")));
    let code = usage::parse(&Vec::from_iter(std::env::args_os()))
        .and_then(|cli| cli.map_or(Ok(0), |cli| dispatch(&cli.global, &cli.command)));
    ExitCode::from(code.and_then(said).unwrap_or_else(|failure| {
        warn(failure.text);
        failure.code
    }))
}

/// Returns the exit code.
fn dispatch(args: &Global, command: &Command) -> Result<u8, Failure> {
    match command {
        Command::Status { json } => status::run(args, *json),
        Command::Health => return Ok(health::run(args)),
        Command::Top { once } => top::run(args, *once),
        Command::Events { follow, after } => events::run(args, *follow, *after),
        Command::Wait(wait) => wait::run(args.mount(), wait),
        Command::Init { disk, storage, thin, name, address } => {
            init::run(args, disk.as_deref(), storage.as_deref(), *thin, name, address.as_deref())
        }
        Command::Join { token, address, storage, rebuild } => {
            join::run(args, token, address.as_deref(), storage.as_deref(), *rebuild)
        }
        Command::Leave { yes } => leave::run(args, *yes),
        Command::Backup { file } => backup::backup(args, file.as_deref()),
        Command::Restore { file, dry_run } => backup::restore(args, file, *dry_run),
        Command::Offsite(verb) => offsite::run(args, verb),
        Command::Send { snapshot, since } => send::run(args, snapshot, since.as_deref()),
        Command::Receive { volume, spec } => receive::run(args, volume, spec),
        Command::Import(import) => import::run(args.mount(), import),
        Command::ImportLinstor(asked) => import_linstor::run(args, asked),
        Command::Takeover { yes } => takeover::run(args, yes.as_deref()),
        Command::ContinueWithout { dead, yes } => continue_without::run(args, dead, *yes),
        Command::Readdress { addresses } => readdress::run(args, addresses),
        Command::Rebuild { name, yes } => rebuild::run(args, name, *yes),
        Command::Convert { dir, yes, lost } => convert::run(args, dir, *yes, lost),
        Command::Report { file } => report::run(args, file.as_deref()),
        Command::Probe { device } => probe::run(device),
        Command::Sandbox { dir, boxes, drbd, api } => sandbox::run(dir.as_deref(), *boxes, *drbd, *api),
        Command::Api(api) => api::run(args, api),
        Command::Replay { file } => replay::run(file),
        Command::Daemon(options) => daemon::run(args, options),
        Command::Hooks { dir, timeout } => hooks::run(args, dir, Duration::from_secs(*timeout)),
        Command::Internal(Internal::MetaStore { dir }) => meta_store::run(dir),
        Command::Internal(Internal::Hold { seconds, resources }) => hold::run(*seconds, resources),
        Command::Internal(Internal::ImportDevice { volume, nr, from, bytes }) => {
            import::copy_device(args.mount(), volume, *nr, from, *bytes)
        }
        Command::Internal(Internal::Serve { resource }) => serve::run(resource),
        Command::Internal(Internal::BeforeResync { id, seconds }) => before_resync::run(id, *seconds),
        Command::Internal(Internal::Generator { early, .. }) => generator::run(early),
        Command::Internal(Internal::FencePeer { socket }) => fence_peer::run(socket),
        Command::Internal(Internal::Manuals { share }) => manuals::install(share),
    }
    .map(|()| 0)
}

//! The command line. It covers only what cannot be done through the tree.

mod api;
mod before_resync;
mod continue_without;
mod daemon;
mod events;
mod fence_peer;
mod generator;
mod grammar;
mod guard;
mod health;
mod hold;
mod hooks;
mod init;
mod join;
mod leave;
mod manuals;
mod meta_store;
mod mount;
mod network;
mod offsite;
mod probe;
mod readdress;
mod rebuild;
mod replay;
mod report;
mod sandbox;
mod serve;
mod storage;
mod takeover;
mod top;
mod transfer;
mod usage;
mod wait;

use std::{
    fs,
    path::Path,
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_edge::run::{Cmd, run};

use crate::{
    backup::{receive, send, settings},
    balance,
    console::{check_all_said, say, warn},
    failure::{Failure, Outcome, fail},
    migrate::{convert, import, linstor},
};
use grammar::{Command, Global, Internal};

/// A box that has just started has a leader by then, also a slow one.
const LEADS_WITHIN: Duration = Duration::from_secs(60);
/// Longer than systemd itself waits for it.
const START_WITHIN: Duration = Duration::from_secs(100);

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
    let said = |code| check_all_said().map(|()| code);
    let code = usage::parse(&Vec::from_iter(std::env::args_os()))
        .and_then(|cli| cli.map_or(Ok(0), |cli| dispatch(&cli.global, &cli.command)));
    ExitCode::from(code.and_then(said).unwrap_or_else(|failure| {
        warn(&failure.text);
        failure.code()
    }))
}

/// Returns the exit code.
fn dispatch(args: &Global, command: &Command) -> Result<u8, Failure> {
    match command {
        Command::Status { json } => args.tree().read(if *json { "status.json" } else { "status" }).map(say),
        Command::Health => return Ok(health::run(args)),
        Command::Top { once } => top::run(args, *once),
        Command::Events { follow, after } => events::run(args, *follow, *after),
        Command::Wait(wait) => wait::run(args.tree(), wait),
        Command::Init { disk, storage, thin, name, address } => {
            init::run(args, disk.as_deref(), storage.as_deref(), *thin, name, address.as_deref())
        }
        Command::Join { token, address, storage, rebuild } => {
            join::run(args, token, address.as_deref(), storage.as_deref(), *rebuild)
        }
        Command::Leave { yes } => leave::run(args, *yes),
        Command::Backup { file } => settings::backup(args.tree(), file.as_deref()),
        Command::Restore { file, dry_run } => settings::restore(args.tree(), file, *dry_run),
        Command::Balance { apply, one_copy } => balance::run(args.tree(), *apply, *one_copy),
        Command::Offsite(verb) => offsite::run(args.tree(), verb),
        Command::Send { snapshot, since } => send::run(args.tree(), snapshot, since.as_deref()),
        Command::Receive { volume, spec } => receive::run(args.tree(), volume, spec),
        Command::Import(import) => import::run(args.tree(), import),
        Command::ImportLinstor(asked) => linstor::run(args.tree(), args.state_dir(), asked),
        Command::Takeover { yes } => takeover::run(args, yes.as_deref()),
        Command::ContinueWithout { dead, yes } => continue_without::run(args, dead, *yes),
        Command::Readdress { addresses } => readdress::run(args, addresses),
        Command::Rebuild { name, yes } => rebuild::run(args, name, *yes),
        Command::Convert { dir, yes, lost } => {
            network::check_root().and_then(|()| convert::run(args.state_dir(), dir, *yes, lost))
        }
        Command::Report { file } => report::run(args, file.as_deref()),
        Command::Probe { device } => probe::run(device),
        Command::Sandbox { dir, boxes, drbd, api } => sandbox::run(dir.as_deref(), *boxes, *drbd, *api),
        Command::Api(api) => api::run(args, api),
        Command::Replay { file } => replay::run(file),
        Command::Daemon(options) => daemon::run(args, options),
        Command::Hooks { dir, timeout } => hooks::run(args, dir, Duration::from_secs(*timeout)),
        Command::Internal(Internal::MetaStore { dir }) => meta_store::run(dir),
        Command::Internal(Internal::Transfer) => transfer::run(),
        Command::Internal(Internal::Hold { seconds, resources }) => hold::run(*seconds, resources),
        Command::Internal(Internal::ImportDevice { volume, nr, from, bytes }) => {
            import::copy_device(args.tree(), volume, *nr, from, *bytes)
        }
        Command::Internal(Internal::Serve { resource, check: true }) => serve::check(resource),
        Command::Internal(Internal::Serve { resource, check: false }) => serve::run(resource),
        Command::Internal(Internal::BeforeResync { id, seconds }) => before_resync::run(id, *seconds),
        Command::Internal(Internal::Generator { early, .. }) => generator::run(early),
        Command::Internal(Internal::FencePeer { socket }) => fence_peer::run(socket),
        Command::Internal(Internal::Guard { shutdown: false }) => guard::answer(),
        Command::Internal(Internal::Guard { shutdown: true }) => guard::shut_down(),
        Command::Internal(Internal::Manuals { share }) => manuals::install(share),
    }
    .map(|()| 0)
}

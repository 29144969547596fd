//! `holdfast serve RESOURCE`: the process that runs one volume's service on this box.
//!
//! It needs nothing of the daemon but the [`files`], and never promotes the volume or starts a run twice. The
//! daemon's end is [`control`]. See docs/internals/service-unit.md.

pub mod access;
pub mod control;
pub mod export;
pub mod files;
pub mod guest;
mod holders;
mod machine;
pub mod mount;
pub mod network;
pub mod supervisor;
pub mod system;
pub mod units;

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
        mpsc,
    },
    thread,
    time::Duration,
};

use holdfast_edge::{
    drbd::{
        self,
        events::{EventStream, StreamEvent},
    },
    run::find,
    system::systemd::Systemd,
};
use holdfast_model::drbd::{DrbdVersion, dual_primary::primary_peers};
use signal_hook::{
    consts::{SIGINT, SIGTERM},
    iterator::Signals,
};

use self::{
    access::Access,
    files::Files,
    guest::Guest,
    machine::RealMachine,
    supervisor::{Event, Machine, Supervisor, Timing},
};

const TIMING: Timing = Timing {
    tick: Duration::from_secs(2),
    // Votes take about a second.
    withdraw_after: Duration::from_secs(5),
    // Users of a busy mount have had SIGKILL for ten seconds by then.
    force_after: Duration::from_secs(15),
};

/// Runs the pending run of this resource until it ends, or undoes what a killed process has left. A failed
/// start is no error here: it is recorded for the daemon.
pub fn run(resource: &str) -> Result<(), String> {
    let files = Files::new(Path::new(files::ROOT), resource);
    let mut systemd = Systemd::at(std::env::var_os("NOTIFY_SOCKET").as_deref());
    if !files.state()?.phase.is_active() {
        log::warn!(
            "{resource:?} is not assigned to this box: to run its service here, write this box's name into \
             the volume's serve-on file"
        );
        systemd.alive();
        return Ok(());
    }
    let version = drbd::module_version().ok_or("the kernel module drbd is not loaded")?;
    let (post, events) = mpsc::channel();
    // Before the claim, which tells the daemon whom to signal.
    let is_alone = Arc::new(AtomicBool::new(false));
    let _stream =
        listen(resource, version, &post, Arc::clone(&is_alone)).map_err(|error| error.to_string())?;
    let _claim = files.claim()?;
    let config = files.config()?;
    let machine: Box<dyn Machine> = match config.spec.vm {
        Some(_) => Box::new(Guest::new(config, files.clone(), version.is_9(), is_alone)),
        None => Box::new(RealMachine::new(config, files.clone(), version.is_9())),
    };
    let supervisor = Supervisor::new(&*machine, &files, TIMING)?;
    systemd.alive();
    let alive = |needs_time| {
        systemd.alive();
        if needs_time {
            systemd.extend_timeout();
        }
    };
    supervisor.map_or(Ok(()), |supervisor| supervisor.run((post, events), alive))
}

/// Notes for the daemon what this box lacks for the guest of this resource.
pub fn check(resource: &str) -> Result<(), String> {
    let files = Files::new(Path::new(files::ROOT), resource);
    files.note_checked(&guest::check::run(&files.config()?))
}

/// Posts signals and DRBD's changes. `is_alone`: there is no other Primary, and I/O is not frozen.
fn listen(
    resource: &str,
    version: DrbdVersion,
    post: &mpsc::Sender<Event>,
    is_alone: Arc<AtomicBool>,
) -> io::Result<EventStream> {
    let (mut signals, stop) = (Signals::new([SIGTERM, SIGINT])?, post.clone());
    thread::Builder::new().spawn(move || signals.forever().try_for_each(|_| stop.send(Event::Stop)))?;
    let drbdsetup = find("drbdsetup").ok_or_else(|| io::Error::other("drbdsetup is not installed"))?;
    let (name, post) = (resource.to_owned(), post.clone());
    EventStream::of_resource(drbdsetup, version, resource, move |event| {
        let found = match &event {
            StreamEvent::Facts(all) => all.get(&name),
            StreamEvent::Changed(changed, found) if *changed == name => found.as_ref(),
            StreamEvent::Changed(..) => return,
            StreamEvent::Lost(why) => return log::warn!("DRBD's events are no longer being received: {why}"),
        };
        is_alone.store(found.is_some_and(|it| primary_peers(it) == 0 && !it.is_frozen()), SeqCst);
        drop(post.send(Event::Drbd(Access::of(found, version.is_9()))));
    })
}

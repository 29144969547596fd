//! The daemon's end of services: writes their files, starts and signals their processes, and reads their state.
//!
//! The work is done by `holdfast serve`, which outlives the daemon and has the privileges for it.

mod guest_checks;
mod launcher;
mod observer;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::{
    report::Known,
    service::{Phase, ServiceStep, Unit},
    step::{StepClass, StepError, errors::refused},
};
use nix::sys::signal::{Signal, kill};

use self::{launcher::Launcher, observer::Observer};
use super::{
    files::{Files, Migration, State},
    guest,
    network::Network,
    supervisor::Stage,
    system::call,
    units::DEADLINE,
};

const START_AGAIN: Duration = Duration::from_millis(50);
const KILLED_WITHIN: Duration = Duration::from_secs(5);

/// What the steps need of DRBD.
pub trait Volumes {
    /// Makes the resource Primary.
    fn promote(&self, resource: &str) -> Result<(), StepError>;
    /// Makes it Secondary.
    fn demote(&self, resource: &str) -> Result<(), StepError>;
    /// Whether its I/O is suspended.
    fn is_frozen(&self, resource: &str) -> Result<bool, StepError>;
}

/// The services of this box.
pub struct Services {
    root: PathBuf,
    observer: Arc<Observer>,
    launcher: Launcher,
}

impl Services {
    /// With their directories in `root`. `changed` is called when it is time for another look.
    pub fn new(root: impl Into<PathBuf>, changed: impl Fn() + Send + Sync + 'static) -> Self {
        let root = root.into();
        Self {
            observer: Arc::new(Observer::new(root.clone(), Box::new(changed))),
            root,
            launcher: Launcher::default(),
        }
    }

    /// By resource. Starts a process only for a configuration that it has not seen before.
    pub fn look(&self) -> Known<BTreeMap<String, Unit>> {
        self.observer.look().map_or_else(Known::Unknown, Known::Known)
    }

    /// Takes a step. Busy if it needs an inactive service.
    pub fn apply(&self, step: &ServiceStep, volumes: &dyn Volumes) -> Result<(), StepError> {
        let files = Files::new(&self.root, step.resource());
        let state = files.state().map_err(refused)?;
        let is_active = state.phase.is_active();
        let start = || start(&self.launcher, &files, step.resource(), volumes);
        match step {
            ServiceStep::Stop { resource } if is_active => stop(&files, resource, volumes).map_err(refused),
            ServiceStep::Stop { .. } => Ok(()),
            ServiceStep::Migrate { run, to, .. } => {
                let order = (Some(Migration { run: *run, to: *to }), Some(*run));
                files
                    .update(|state| (state.migration, state.guest.ordered) = order)
                    .map(drop)
                    .map_err(refused)
            }
            ServiceStep::Start { run, .. } if *run == state.run && state.phase != Phase::Idle => {
                if state.phase == Phase::Pending { start() } else { Ok(()) }
            }
            ServiceStep::Configure(config) if files.config().as_ref() == Ok(config) => Ok(()),
            _ if is_active => Err(StepError { class: StepClass::Busy, text: "its unit is active".into() }),
            ServiceStep::Configure(config) => files.configure(config).map_err(refused),
            ServiceStep::Ping { resource, run } => match volumes.promote(resource) {
                Err(error) if error.class == StepClass::Wedged => Err(error),
                Ok(()) | Err(_) => files.update(|state| state.pinged = Some(*run)).map(drop).map_err(refused),
            },
            ServiceStep::Remove { .. } => files.remove().map_err(refused),
            &ServiceStep::Start { run, probe, incoming, .. } => {
                let pending = State { run, phase: Phase::Pending, probe, incoming, ..State::default() };
                files.clear_marks().and_then(|()| files.update(|state| *state = pending)).map_err(refused)?;
                start()
            }
        }
    }
}

fn unit_of(resource: &str) -> String {
    format!("holdfast-serve@{resource}.service")
}

/// Changes the state unless a process has taken the run on.
fn if_pending(files: &Files, change: impl FnOnce(&mut State)) -> Result<State, String> {
    files.update(|state| {
        if state.phase == Phase::Pending {
            change(state);
        }
    })
}

fn start(launcher: &Launcher, files: &Files, resource: &str, volumes: &dyn Volumes) -> Result<(), StepError> {
    if let Err(error) = volumes.promote(resource) {
        if_pending(files, |state| *state = State::default()).map_err(refused)?;
        return Err(error);
    }
    let Err(error) = launch(launcher, files, &unit_of(resource)) else { return Ok(()) };
    log::warn!("{error}");
    let why = format!("{0} failed to start: see systemctl status {0}", unit_of(resource));
    if_pending(files, |state| (state.phase, state.why) = (Phase::Stopping, Some(why))).map_err(refused)?;
    stop(files, resource, volumes).map_err(refused)
}

/// systemctl returns when the process has recorded Starting, but does nothing while the previous one is exiting.
fn launch(launcher: &Launcher, files: &Files, unit: &str) -> Result<(), String> {
    let begun = Instant::now();
    while begun.elapsed() < DEADLINE {
        let started = launcher.start(unit);
        if files.state()?.phase != Phase::Pending {
            return Ok(());
        }
        started?;
        sleep(START_AGAIN);
    }
    Err(format!("{unit} does not respond to the start request"))
}

fn stop(files: &Files, resource: &str, volumes: &dyn Volumes) -> Result<(), String> {
    // Recorded here, so that the next look sees it, and I/O that fails next does not become the reason.
    let process = files.process();
    files.update(|state| match state.phase {
        Phase::Starting | Phase::Running if process.is_none() => {}
        Phase::Pending | Phase::Starting | Phase::Running => state.phase = Phase::Stopping,
        Phase::Idle | Phase::Stopping | Phase::Ended => {}
    })?;
    let is_signalled = files.process().is_some_and(|pid| kill(pid, Signal::SIGTERM).is_ok());
    let is_frozen = volumes.is_frozen(resource).unwrap_or(true);
    if is_frozen {
        cut_off(files, is_signalled)?;
    }
    if is_signalled || !files.state()?.phase.is_active() {
        Ok(())
    } else if Stage::Mount.is_begun(files) {
        call("systemctl", &["start", "--no-block", &unit_of(resource)], DEADLINE).map(drop)
    } else if is_frozen {
        Ok(())
    } else {
        // Only the promotion is left, and the unit may be what is broken.
        volumes.demote(resource).map_err(|error| error.text)?;
        files.update(|state| state.phase = Phase::Ended).map(drop)
    }
}

/// Makes sure that nobody sees the errors with which frozen I/O may end. A guest is killed by its own process.
fn cut_off(files: &Files, is_signalled: bool) -> Result<(), String> {
    let config = files.config()?;
    if config.spec.vm.is_none() {
        return Network::new(&config, files).cut_off();
    }

    let since = Instant::now();
    while is_signalled && !files.is_marked(guest::KILLED) {
        if since.elapsed() >= KILLED_WITHIN {
            return Err("its guest has not been killed yet".to_owned());
        }
        sleep(START_AGAIN);
    }
    Ok(())
}

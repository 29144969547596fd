//! One run of a service: the order of its start and stop, and the guard.
//!
//! The worker thread starts, checks and stops, and may block on the volume for any time. The guard thread
//! follows DRBD and never touches the volume. How each stage is done is the [`Machine`]'s business.

use std::{
    sync::mpsc::{Receiver, Sender},
    thread,
    time::{Duration, Instant},
};

use holdfast_model::service::Phase;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    access::Access,
    files::{Files, State},
};

/// The reason when a run is found without its process.
pub const KILLED: &str = "its process was killed";
const FIRST_RETRY: Duration = Duration::from_millis(50);

/// A part of the start, which the stop undoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Refuses what is in use, and changes nothing. The daemon has promoted the volume; the stop demotes it.
    Volume,
    /// The file system.
    Mount,
    /// The addresses, with the port blocked. Undoing this cuts clients off, or kills the guest.
    Addresses,
    /// NFS, iSCSI or NVMe/TCP.
    Export,
    /// The listed systemd units, or the guest.
    Units,
    /// Unblocks the port and announces the addresses.
    Open,
}

impl Stage {
    const START: [Self; 6] =
        [Self::Volume, Self::Mount, Self::Addresses, Self::Export, Self::Units, Self::Open];
    /// Units can finish their clients' requests. An export would fail them, so its clients are cut off first.
    const STOP: [Self; 5] = [Self::Units, Self::Addresses, Self::Export, Self::Mount, Self::Volume];

    /// Whether the current run has reached this stage.
    pub fn is_begun(self, files: &Files) -> bool {
        files.is_marked(self.mark())
    }

    fn mark(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::Mount => "mount",
            Self::Addresses => "addresses",
            Self::Export => "export",
            Self::Units => "units",
            Self::Open => "open",
        }
    }
}

/// The box, or a test's stand-in. Errors are sentences.
pub trait Machine: Sync {
    /// Does a stage. One that takes long should give up when `is_stopping` says so.
    fn start(&self, stage: Stage, is_stopping: &dyn Fn() -> bool) -> Result<(), String>;
    /// Undoes whatever exists of a stage, also after another process. Is repeated until it succeeds.
    fn undo(&self, stage: Stage) -> Result<(), String>;
    /// Follows growth, and fails if a part of the running service is gone.
    fn check(&self) -> Result<(), String>;
    /// Writes cached data to the volume, and blocks until it is there.
    fn flush(&self) -> Result<(), String>;
    /// Takes the addresses away, or restores them.
    fn withdraw(&self, on: bool) -> Result<(), String>;
    /// systemd then stops listed units by itself, which is no failure.
    fn is_shutting_down(&self) -> bool;
    /// Demotes although the volume is open, which fails its I/O. Does nothing on 8.4.
    fn force_demotion(&self) -> Result<(), String>;

    /// Whether it waits while DRBD 9 suspends its I/O, until it is told to stop.
    fn waits_when_cut_off(&self) -> bool {
        false
    }

    /// The process got a signal. True if the run goes on for now, and ends by itself once it has moved.
    fn leaves_first(&self) -> bool {
        false
    }
}

/// What the guard hears.
#[derive(Debug)]
pub enum Event {
    /// The daemon or systemd asks for the stop.
    Stop,
    /// DRBD's state, changed or not.
    Drbd(Access),
    /// The worker has undone everything.
    Undone,
}

/// The times of a run.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Between checks, and at most between retries.
    pub tick: Duration,
    /// A freeze on 8.4 that lasts this long withdraws the addresses.
    pub withdraw_after: Duration,
    /// A stop that keeps failing for this long forces the demotion.
    pub force_after: Duration,
}

#[derive(Clone, Copy)]
struct Shared {
    /// As far as the guard has acted on it.
    access: Access,
    is_stopping: bool,
}

/// One run.
pub struct Supervisor<'a> {
    machine: &'a dyn Machine,
    files: &'a Files,
    timing: Timing,
    shared: Mutex<Shared>,
    changed: Condvar,
}

impl<'a> Supervisor<'a> {
    /// Takes a Pending run on, or one that a killed process has left and that is only undone. None if no run
    /// is active.
    pub fn new(machine: &'a dyn Machine, files: &'a Files, timing: Timing) -> Result<Option<Self>, String> {
        let State { phase, .. } = files.update(|state| match state.phase {
            Phase::Pending => state.phase = Phase::Starting,
            Phase::Starting | Phase::Running => {
                (state.phase, state.why) = (Phase::Stopping, Some(KILLED.into()))
            }
            Phase::Idle | Phase::Stopping | Phase::Ended => {}
        })?;
        let shared = Mutex::new(Shared { access: Access::Unknown, is_stopping: phase == Phase::Stopping });
        Ok(phase.is_active().then(|| Self { machine, files, timing, shared, changed: Condvar::new() }))
    }

    /// Returns when the run has ended. The guard calls `alive` at least once a tick: with true during a stop
    /// that is worth waiting for, since it is neither failing nor frozen.
    pub fn run(
        &self,
        (post, events): (Sender<Event>, Receiver<Event>),
        alive: impl FnMut(bool),
    ) -> Result<(), String> {
        thread::scope(|scope| {
            scope.spawn(|| {
                self.stop(self.serve().err().filter(|_| !self.machine.is_shutting_down()));
                log::info!("stopping");
                self.undo();
                post.send(Event::Undone)
            });
            self.guard(&events, alive);
        });
        log::info!("ended");
        self.files.update(|state| (state.phase, state.stuck) = (Phase::Ended, None)).map(drop)
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    /// Whether the condition holds, or comes to hold within a tick.
    fn awaits(&self, condition: impl Fn(&Shared) -> bool) -> bool {
        let mut shared = self.shared();
        self.changed.wait_while_for(&mut shared, |it| !condition(it), self.timing.tick);
        condition(&shared)
    }

    /// A state that cannot be written must not hold the stop up.
    fn record(&self, change: impl FnOnce(&mut State)) {
        warn(self.files.update(change).map(drop));
    }

    /// Records the stop. The first reason counts, also if it is none.
    fn record_stop(&self, why: Option<String>) {
        self.record(|state| {
            if state.phase != Phase::Stopping {
                why.iter().for_each(|why| log::warn!("{why}"));
                (state.phase, state.why) = (Phase::Stopping, why);
            }
        });
    }

    fn record_stuck(&self, why: &str) {
        self.record(|state| {
            if state.stuck.replace(why.to_owned()) != state.stuck {
                log::warn!("{why}");
            }
        });
    }

    fn stop(&self, why: Option<String>) {
        self.record_stop(why);
        self.shared().is_stopping = true;
        self.changed.notify_all();
    }

    fn serve(&self) -> Result<(), String> {
        let is_stopping = || self.shared().is_stopping;
        for stage in Stage::START {
            if is_stopping() {
                return Ok(());
            }
            self.files.mark(stage.mark(), true)?;
            self.machine.start(stage, &is_stopping)?;
        }
        self.files.update(|state| {
            if state.phase == Phase::Starting {
                log::info!("running");
                state.phase = Phase::Running;
            }
        })?;
        while !self.awaits(|shared| shared.is_stopping) {
            self.machine.check()?;
        }
        // Clients are still served, and would otherwise wait while the unmount writes all of it.
        if self.shared().access == Access::Writable {
            warn(self.machine.flush());
        }
        Ok(())
    }

    fn undo(&self) {
        let is_begun = |stage: Stage| stage.is_begun(self.files);
        for stage in Stage::STOP.into_iter().filter(|stage| *stage == Stage::Volume || is_begun(*stage)) {
            let (mut pause, mut first_failure) = (FIRST_RETRY, None);
            while let Err(why) = self.undo_when_thawed(stage) {
                let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
                // udev holds a device for a moment after each close, which is not worth a report.
                if failing_for >= self.timing.tick {
                    self.record_stuck(&why);
                }
                // After a refused start, the volume is held by somebody who had it first.
                let may_force = is_begun(Stage::Mount) && self.shared().access == Access::Writable;
                if may_force && failing_for >= self.timing.force_after {
                    warn(self.cut_off().and_then(|()| {
                        warn(self.machine.flush());
                        self.machine.force_demotion()
                    }));
                }
                thread::sleep(pause);
                pause = self.timing.tick.min(2 * pause);
            }
            self.record(|state| state.stuck = None);
        }
    }

    /// On a frozen volume, a demotion would block the commands with which the daemon releases it.
    fn undo_when_thawed(&self, stage: Stage) -> Result<(), String> {
        let mut has_waited = false;
        while !self.awaits(|shared| !matches!(shared.access, Access::Unknown | Access::Frozen)) {
            let is_frozen = self.shared().access == Access::Frozen;
            self.record_stuck(if is_frozen {
                "the volume's I/O is frozen"
            } else {
                "DRBD's state is unknown"
            });
            has_waited = true;
        }
        if has_waited {
            self.record(|state| state.stuck = None);
        }
        self.machine.undo(stage)
    }

    fn cut_off(&self) -> Result<(), String> {
        self.machine.undo(Stage::Addresses)
    }

    fn guard(&self, events: &Receiver<Event>, mut alive: impl FnMut(bool)) {
        let (mut seen, mut since) = (Access::Unknown, Instant::now());
        let (mut is_withdrawn, mut is_cut_off, mut is_forced, mut is_leaving) = (false, false, false, false);
        loop {
            let is_undoing = (self.shared().is_stopping || is_leaving)
                && matches!(seen, Access::Writable | Access::Paused | Access::Demoted);
            alive(is_undoing && self.files.state().is_ok_and(|state| state.stuck.is_none()));
            match events.recv_timeout(self.timing.tick / 2) {
                Ok(Event::Undone) => return,
                Ok(Event::Stop) if self.machine.leaves_first() => is_leaving = true,
                Ok(Event::Stop) => self.stop(None),
                Ok(Event::Drbd(new)) if new != seen => (seen, since) = (new, Instant::now()),
                Ok(Event::Drbd(_)) | Err(_) => {}
            }
            let waits = self.machine.waits_when_cut_off() && !self.shared().is_stopping;
            let access = if waits && matches!(seen, Access::Lost(_)) { Access::Frozen } else { seen };
            let loss = match access {
                Access::Lost(why) => Some(why),
                Access::Demoted => Some("the volume is no longer Primary"),
                Access::Unknown | Access::Writable | Access::Paused | Access::Frozen => None,
            };
            if loss.is_some() || access == Access::Frozen && self.shared().is_stopping {
                is_cut_off = is_cut_off || warn(self.cut_off());
            }
            if let Some(why) = loss {
                // Before the failed I/O gives the worker a reason of its own.
                self.record_stop(Some(why.to_owned()));
                if is_cut_off && access != Access::Demoted {
                    is_forced = is_forced || warn(self.machine.force_demotion());
                }
                self.shared().is_stopping = true;
            }
            let is_long_freeze = access == Access::Frozen && since.elapsed() >= self.timing.withdraw_after;
            if !is_cut_off && is_long_freeze != is_withdrawn {
                is_withdrawn = is_long_freeze;
                log::warn!(
                    "the volume {}",
                    if is_withdrawn {
                        "is frozen: any IP addresses of the service are removed until I/O resumes"
                    } else {
                        "has thawed"
                    }
                );
                self.machine.withdraw(is_withdrawn).unwrap_or_else(|why| self.stop(Some(why)));
            }
            self.shared().access = access;
            if self.shared().is_stopping {
                self.changed.notify_all();
            }
        }
    }
}

/// Logs an error. True if there was none.
fn warn(result: Result<(), String>) -> bool {
    result.inspect_err(|why| log::warn!("{why}")).is_ok()
}

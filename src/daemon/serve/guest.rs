//! A libvirt guest as a service: its start, its live migration and its stop. See docs/internals/migration.md.

pub mod check;
mod needs;
mod shutdown;
mod virsh;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, sleep},
    time::{Duration, Instant},
};

use holdfast_model::service::{Config, Phase};
use nix::sys::signal::{Signal, kill};
use parking_lot::Mutex;

use self::{
    shutdown::{Listener, Origin},
    virsh::{Domain, DomainState},
};
use super::{
    files::{Files, Migration},
    machine::{RealMachine, size_bytes},
    supervisor::{Machine, Stage},
};

/// The mark that the guest has no process here any more, and so can get no I/O error.
pub const KILLED: &str = "guest-killed";
const POLL: Duration = Duration::from_millis(200);
/// Between two questions to libvirt while something is awaited.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The same on a migration's target, while the source is still Primary.
const ASK_TARGET_EVERY: Duration = Duration::from_secs(20);
/// The guest has this long to power off, before it is killed.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(120);
/// A booting guest ignores its power button.
const PRESS_EVERY: Duration = Duration::from_secs(10);
/// After the source has closed the volume, the guest has this long to run here.
const ARRIVES_WITHIN: Duration = Duration::from_secs(10);
/// libvirt has this long to notice an exit, or to clean up after a migration.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);
/// When its box shuts down, a guest waits this long for the leader to begin a migration.
const ORDERED_WITHIN: Duration = Duration::from_secs(45);

/// One guest on this box.
pub struct Guest {
    /// Promotes and demotes as for any service.
    volume: RealMachine,
    config: Config,
    files: Files,
    is_9: bool,
    /// This box is the only Primary, and is not frozen.
    is_alone: Arc<AtomicBool>,
    leaving_since: Mutex<Option<Instant>>,
    /// By device, as the guest knows them.
    sizes_bytes: Mutex<Vec<u64>>,
    shutdown: Listener,
}

impl Guest {
    /// Changes nothing yet. The caller keeps `is_alone` current.
    pub fn new(config: Config, files: Files, is_9: bool, is_alone: Arc<AtomicBool>) -> Self {
        let volume = RealMachine::new(config.clone(), files.clone(), is_9);
        Self {
            volume,
            config,
            files,
            is_9,
            is_alone,
            leaving_since: Mutex::default(),
            sizes_bytes: Mutex::default(),
            shutdown: Listener::default(),
        }
    }

    fn domain(&self) -> Domain<'_> {
        Domain(self.config.spec.vm.as_ref().map_or("", |name| name.as_str()))
    }

    fn lives(&self) -> bool {
        self.domain().process().is_some()
    }

    /// Refuses a guest that somebody else has started, since the stop would kill it.
    fn check_startable(&self) -> Result<(), String> {
        if self.files.state()?.incoming {
            return Ok(()); // It may have arrived already. libvirt checks the rest.
        }
        if self.lives() {
            return Err(format!("the domain {0} runs here already: virsh shutdown {0}", self.domain().0));
        }
        check::lacks(&self.config, self.domain()).map_or(Ok(()), |clause| Err(format!("the box {clause}")))
    }

    fn boot(&self) -> Result<(), String> {
        *self.sizes_bytes.lock() = self.volume.sizes_bytes();
        self.domain().start()
    }

    /// Waits until the source has resumed the guest here. Until that has given up its role, libvirt is busy and seldom asked.
    ///
    /// A guest that stays paused is never resumed from here, since it may have continued on the source.
    fn receive(&self, is_stopping: &dyn Fn() -> bool) -> Result<(), String> {
        *self.sizes_bytes.lock() = self.volume.sizes_bytes();
        let (mut shared_until, mut asked) = (Instant::now(), Instant::now());
        while !is_stopping() {
            let is_alone = self.is_alone.load(SeqCst);
            if !is_alone {
                shared_until = Instant::now();
            }

            let is_late = shared_until.elapsed() >= ARRIVES_WITHIN;
            if is_alone || asked.elapsed() >= ASK_TARGET_EVERY {
                if self.lives() && self.domain().state() == Ok(DomainState::Present) {
                    break;
                }
                asked = Instant::now();
            }
            if is_late {
                return Err("the guest did not arrive".to_owned());
            }
            sleep(ASK_EVERY);
        }
        Ok(())
    }

    /// Ends the run. The phase is set first, so the returned error is not recorded as a failure.
    fn end(&self, is_off: bool, text: &str) -> Result<(), String> {
        log::info!("{text}");
        self.files.update(|state| {
            if state.phase == Phase::Running {
                (state.phase, state.guest.is_off) = (Phase::Stopping, is_off);
            }
        })?;
        Err(text.to_owned())
    }

    /// Its state, once libvirt has had time to leave the `passing` ones.
    fn settled_state(&self, passing: &[DomainState]) -> Result<DomainState, String> {
        let since = Instant::now();
        loop {
            let state = self.domain().state()?;
            if !passing.contains(&state) || since.elapsed() >= SETTLES_WITHIN {
                return Ok(state);
            }
            sleep(ASK_EVERY);
        }
    }

    /// If libvirt's event was missed, its state decides: a guest must not restart after each power-off.
    fn has_powered_itself_off(&self, state: DomainState) -> bool {
        state == DomainState::PoweredOff
            && !self.is_shutting_down()
            && self.shutdown.origin(SETTLES_WITHIN) != Some(Origin::Host)
    }

    /// The guest's process is gone.
    fn explain_exit(&self) -> Result<(), String> {
        let state = self.settled_state(&[DomainState::Present, DomainState::InTransit])?;
        if self.has_powered_itself_off(state) {
            return self.end(true, "the guest has powered itself off");
        }
        Err(format!(
            "the guest has crashed or was destroyed: see /var/log/libvirt/qemu/{}.log",
            self.domain().0
        ))
    }

    fn is_stopping(&self) -> bool {
        self.files.state().is_ok_and(|state| state.phase != Phase::Running)
    }

    /// Runs `virsh migrate`. It is cancelled if this run stops, or once the target's has given up its role.
    fn send(&self, to: IpAddr) -> Result<(), String> {
        thread::scope(|scope| {
            let migration = scope.spawn(|| self.domain().migrate(to));
            let mut aborted: Option<Instant> = None;
            while !migration.is_finished() {
                sleep(POLL);
                let is_called_off = || self.is_stopping() || self.is_alone.load(SeqCst);
                if aborted.map_or_else(is_called_off, |at| at.elapsed() >= ASK_EVERY) {
                    drop(self.domain().abort_migration());
                    aborted = Some(Instant::now());
                }
            }
            migration.join().unwrap_or_else(|_| Err("the migration's thread has failed".to_owned()))
        })
    }

    fn migrate(&self, order: Migration) -> Result<(), String> {
        log::info!("migrating to {}", order.to);
        let Err(why) = self.send(order.to) else { return self.end(false, "the guest has migrated") };
        log::warn!("the migration has failed: {why}");

        while self.lives() && !self.is_stopping() {
            match self.settled_state(&[DomainState::InTransit]) {
                Ok(DomainState::Present | DomainState::Paused) => {
                    return self.files.update(|state| state.guest.stayed = Some((order.run, why))).map(drop);
                }
                // Its memory here may be older than its disks, so it must never resume.
                Ok(DomainState::InTransit | DomainState::PoweredOff | DomainState::Absent) => {
                    self.kill()?;
                    break;
                }
                Err(_) => sleep(ASK_EVERY),
            }
        }
        self.end(false, "the guest may run on the target")
    }

    /// Another box is Primary too, and a box of 0.4.0 may have left the same guest running there.
    fn may_have_twin(&self) -> bool {
        let has_migrated = self.files.state().is_ok_and(|state| state.incoming || state.migration.is_some());
        has_migrated && !self.is_alone.load(SeqCst)
    }

    /// A failed attempt is repeated at the next check.
    fn follow_growth(&self) {
        let (sizes, mut known) = (self.volume.sizes_bytes(), self.sizes_bytes.lock());
        if sizes == *known {
            return;
        }

        let resize = |disk| {
            let minor = check::minor_of(&self.config, &disk);
            minor.map_or(Ok(()), |minor| self.domain().resize(&disk, size_bytes(minor)))
        };
        match self.domain().disks().and_then(|disks| disks.into_iter().try_for_each(resize)) {
            Ok(()) => *known = sizes,
            Err(why) => log::warn!("the guest cannot be told the size of its disks: {why}"),
        }
    }

    fn shut_down(&self) {
        if !self.lives() || self.may_have_twin() || self.domain().state() != Ok(DomainState::Present) {
            return;
        }

        let (since, mut pressed) = (Instant::now(), None::<Instant>);
        while self.lives() && since.elapsed() < SHUTDOWN_WITHIN {
            if pressed.is_none_or(|at| at.elapsed() >= PRESS_EVERY) {
                self.domain().shut_down().unwrap_or_else(|why| log::warn!("{why}"));
                pressed = Some(Instant::now());
            }
            sleep(POLL);
        }
    }

    /// `virsh destroy` would wait for a process that frozen I/O keeps from exiting.
    fn kill(&self) -> Result<(), String> {
        if let Some(pid) = self.domain().process().filter(|_| Stage::Units.is_begun(&self.files)) {
            log::warn!("killing the guest (pid {pid})");
            kill(pid, Signal::SIGKILL).map_err(|error| format!("the guest cannot be killed: {error}"))?;
        }
        self.files.mark(KILLED, true)
    }
}

impl Machine for Guest {
    fn start(&self, stage: Stage, is_stopping: &dyn Fn() -> bool) -> Result<(), String> {
        match stage {
            Stage::Volume => self.volume.start(stage, is_stopping).and_then(|()| self.check_startable()),
            Stage::Units => {
                self.domain().report_to(&self.shutdown)?;
                if self.files.state()?.incoming { self.receive(is_stopping) } else { self.boot() }
            }
            Stage::Mount | Stage::Addresses | Stage::Export | Stage::Open => Ok(()),
        }
    }

    fn undo(&self, stage: Stage) -> Result<(), String> {
        match stage {
            Stage::Units => self.shut_down(),
            Stage::Addresses | Stage::Open => self.kill()?,
            Stage::Mount | Stage::Export => {}
            // A migration may have started a process since.
            Stage::Volume => self.kill().and_then(|()| self.volume.undo(stage))?,
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        if !self.lives() {
            return self.explain_exit();
        }
        self.follow_growth();

        let state = self.files.state()?;
        let has_failed =
            |order: &Migration| state.guest.stayed.as_ref().is_some_and(|(run, _)| *run == order.run);
        if let Some(order) = state.migration.filter(|order| !has_failed(order)) {
            return self.migrate(order);
        }
        if self.leaving_since.lock().is_some_and(|since| since.elapsed() >= ORDERED_WITHIN) {
            return self.end(false, "no other box has taken the guest");
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), String> {
        Ok(())
    }

    fn withdraw(&self, _: bool) -> Result<(), String> {
        Ok(())
    }

    fn is_shutting_down(&self) -> bool {
        self.volume.is_shutting_down()
    }

    fn force_demotion(&self) -> Result<(), String> {
        self.volume.force_demotion()
    }

    fn waits_when_cut_off(&self) -> bool {
        self.is_9
    }

    fn leaves_first(&self) -> bool {
        let is_running = |phase| phase == Phase::Running;
        let state = self.files.update(|state| state.guest.is_leaving |= is_running(state.phase));
        self.leaving_since.lock().get_or_insert_with(Instant::now);
        state.is_ok_and(|state| is_running(state.phase))
    }
}

//! The stages of a service on a real box.

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    time::{Duration, Instant},
};

use holdfast_edge::{
    run::NO_DEADLINE,
    system::{mountinfo, mounts},
};
use holdfast_model::{
    service::Config,
    step::{StepClass, errors::class_of},
};
use nix::sys::stat::makedev;
use parking_lot::{Mutex, MutexGuard};

use super::{
    export,
    files::Files,
    holders,
    mount::{self, Filesystem, Unmounting},
    network::Network,
    supervisor::{Machine, Stage},
    system::call,
    units::{self, Units},
};

/// Documentation/admin-guide/devices.txt
const DRBD_MAJOR: u64 = 147;
/// Shorter than `WatchdogSec=`, since the guard waits for it.
const FORCE_DEADLINE: Duration = Duration::from_secs(30);
/// Longer than a link takes to renegotiate, or a network manager to reconfigure it.
const LINK_DOWN_MAX: Duration = Duration::from_secs(10);
const GROW_AGAIN: Duration = Duration::from_secs(60);
/// The mark of a forced demotion.
const FORCED: &str = "forced";

/// One service on this box.
pub struct RealMachine {
    config: Config,
    files: Files,
    is_9: bool,
    network: Network,
    /// The export's server is down on purpose, while the addresses are withdrawn.
    is_interrupted: AtomicBool,
    /// It was interrupted since its last start.
    needs_restart: AtomicBool,
    /// Only for the worker, which holds it while it blocks.
    work: Mutex<Work>,
}

struct Work {
    filesystem: Option<Filesystem>,
    unmounting: Unmounting,
    export: Option<export::Running>,
    units: Units,
    /// By device, as the export knows them.
    sizes_bytes: Vec<u64>,
    growth_failed: Option<Instant>,
    link_down_since: Option<Instant>,
}

pub(super) fn path_of(minor: u32) -> PathBuf {
    format!("/dev/drbd{minor}").into()
}

/// 0: unknown.
pub(super) fn size_bytes(minor: u32) -> u64 {
    let sectors = fs::read_to_string(format!("/sys/block/drbd{minor}/size")).ok();
    512 * sectors.and_then(|text| text.trim().parse().ok()).unwrap_or(0_u64)
}

fn number_of(minor: u32) -> u64 {
    makedev(DRBD_MAJOR, minor.into())
}

/// Makes a sentence of what the box lacks.
fn about_box(clause: String) -> String {
    format!("the box {clause}")
}

impl RealMachine {
    /// Changes nothing yet.
    pub fn new(config: Config, files: Files, is_9: bool) -> Self {
        let work = Work {
            filesystem: None,
            unmounting: Unmounting::default(),
            export: None,
            units: Units::new(&config.spec.units),
            sizes_bytes: Vec::new(),
            growth_failed: None,
            link_down_since: None,
        };
        Self {
            network: Network::new(&config, &files),
            is_interrupted: false.into(),
            needs_restart: false.into(),
            work: Mutex::new(work),
            config,
            files,
            is_9,
        }
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock()
    }

    fn minors(&self) -> impl Iterator<Item = u32> {
        self.config.minors.values().copied()
    }

    /// The device that the service mounts.
    fn mounted_minor(&self) -> Option<u32> {
        self.minors().next().filter(|_| self.config.spec.needs_filesystem())
    }

    pub(super) fn sizes_bytes(&self) -> Vec<u64> {
        self.minors().map(size_bytes).collect()
    }

    /// Refuses to start on what somebody else uses, since the stop would take it from them.
    fn check_unused(&self, units: &Units) -> Result<(), String> {
        let is_ours = |device| self.minors().any(|minor| number_of(minor) == device);
        if let Some(mount) = mountinfo::of("self")
            .map_err(|error| error.to_string())?
            .iter()
            .find(|mount| is_ours(mount.device))
        {
            return Err(format!("the volume is mounted on {:?} already: unmount it", mount.place));
        }
        if !units.invocations().is_empty()
            && let Some(clause) = units.lacks()?
        {
            return Err(about_box(clause));
        }
        if self.files.state()?.probe { self.network.probe() } else { Ok(()) }
    }

    fn mount(&self, minor: u32) -> Result<Filesystem, String> {
        let place = match &self.config.spec.mount {
            Some(point) => mount::resolve(point).map_err(about_box)?,
            None => self.files.dir().join("volume"),
        };
        Filesystem::mount(&path_of(minor), &place, &self.config.spec.mount_options())
    }

    /// DRBD 9 clears `force-io-failures` at the last close, so this also waits for that.
    fn demote(&self) -> Result<(), String> {
        // 8.4 has a role for each device.
        let each = || self.minors().map(|minor| minor.to_string()).collect();
        for object in if self.is_9 { vec![self.config.resource.clone()] } else { each() } {
            match call("drbdsetup", &["secondary", &object], NO_DEADLINE) {
                Err(why) if class_of(&why) == StepClass::Busy => return Err(self.still_open()),
                Err(why) if class_of(&why) != StepClass::Gone => return Err(why),
                Ok(_) | Err(_) => {}
            }
        }
        let fails_io = || {
            call("drbdsetup", &["events2", "--now", &self.config.resource], FORCE_DEADLINE)
                .is_ok_and(|state| state.contains("force-io-failures:yes"))
        };
        if self.files.is_marked(FORCED) && fails_io() { Err(self.still_open()) } else { Ok(()) }
    }

    /// Names who has the volume open. Users of the service's mount in other namespaces are signalled.
    fn still_open(&self) -> String {
        let holders = self.minors().flat_map(|minor| holders::of_device(&path_of(minor), number_of(minor)));
        let names = holders::named(&holders.collect::<Vec<_>>());
        if let Some(minor) = self.mounted_minor().filter(|_| Stage::Mount.is_begun(&self.files)) {
            self.work().unmounting.evict(number_of(minor));
        }
        format!("the volume is held open by {names}")
    }

    fn start_export(&self, work: &mut Work) -> Result<(), String> {
        work.sizes_bytes = self.sizes_bytes();
        let place = work.filesystem.as_ref().map(|filesystem| filesystem.place.as_path());
        work.export = Some(export::start(&self.config, self.files.dir(), place)?);
        Ok(())
    }

    /// Restarts an interrupted export once the addresses are back.
    fn check_export(&self, work: &mut Work) -> Result<(), String> {
        let checked = work.export.iter_mut().try_for_each(export::Running::check);
        if self.is_interrupted.load(SeqCst) {
            return Ok(());
        }
        if !self.needs_restart.swap(false, SeqCst) {
            return checked;
        }
        export::stop(&self.config, self.files.dir())?;
        self.start_export(work)?;
        work.export.iter_mut().for_each(export::Running::opened);
        Ok(())
    }

    fn check_link(&self, down_since: &mut Option<Instant>) -> Result<(), String> {
        match self.network.check() {
            Err(why) if down_since.get_or_insert_with(Instant::now).elapsed() >= LINK_DOWN_MAX => {
                return Err(why);
            }
            Ok(()) if down_since.take().is_some() => self.network.announce(),
            Ok(()) | Err(_) => {}
        }
        Ok(())
    }

    /// On the worker's thread, so that no unmount can turn it into an offline resize.
    fn follow_growth(&self, work: &mut Work) {
        let sizes_bytes = self.sizes_bytes();
        if let Some((filesystem, bytes)) = work.filesystem.as_mut().zip(sizes_bytes.first())
            && work.growth_failed.is_none_or(|at| at.elapsed() >= GROW_AGAIN)
            && let Err(why) = filesystem.grow(*bytes)
        {
            log::warn!("the file system cannot grow: {why}");
            work.growth_failed = Some(Instant::now());
        }
        if sizes_bytes != work.sizes_bytes {
            work.sizes_bytes = sizes_bytes;
            work.export.iter_mut().for_each(export::Running::grown);
        }
    }
}

impl Machine for RealMachine {
    fn start(&self, stage: Stage, is_stopping: &dyn Fn() -> bool) -> Result<(), String> {
        let work = &mut *self.work();
        match stage {
            Stage::Volume => self.check_unused(&work.units)?,
            Stage::Mount => {
                work.filesystem = self.mounted_minor().map(|minor| self.mount(minor)).transpose()?
            }
            Stage::Addresses => self.network.raise()?,
            Stage::Export => self.start_export(work)?,
            Stage::Units => work.units.start(is_stopping)?,
            Stage::Open => {
                self.network.open()?;
                work.export.iter_mut().for_each(export::Running::opened);
                work.units.verify()?;
            }
        }
        Ok(())
    }

    fn undo(&self, stage: Stage) -> Result<(), String> {
        match stage {
            Stage::Units => self.work().units.stop(),
            Stage::Open | Stage::Addresses => self.network.cut_off(),
            Stage::Export => export::stop(&self.config, self.files.dir()).map(|()| self.work().export = None),
            Stage::Mount => {
                self.mounted_minor().map_or(Ok(()), |minor| self.work().unmounting.attempt(number_of(minor)))
            }
            Stage::Volume => self.demote(),
        }
    }

    fn check(&self) -> Result<(), String> {
        let work = &mut *self.work();
        self.check_link(&mut work.link_down_since)?;
        self.check_export(work)?;
        work.units.check()?;
        work.filesystem.iter().try_for_each(Filesystem::check)?;
        if self.mounted_minor().is_some_and(mounts::has_stopped_on) {
            return Err("the file system has stopped after an error: see dmesg".to_owned());
        }
        self.follow_growth(work);
        Ok(())
    }

    fn flush(&self) -> Result<(), String> {
        self.minors().try_for_each(|minor| mount::flush(&path_of(minor)))
    }

    fn withdraw(&self, on: bool) -> Result<(), String> {
        self.network.withdraw(on)?;
        if !export::expires_clients(&self.config) {
            return Ok(());
        }
        self.is_interrupted.store(on, SeqCst);
        self.needs_restart.fetch_or(on, SeqCst);
        if on { export::interrupt(self.files.dir()) } else { Ok(()) }
    }

    fn is_shutting_down(&self) -> bool {
        call("systemctl", &["show", "--property=SystemState"], units::DEADLINE)
            .is_ok_and(|state| state.trim() == "SystemState=stopping")
    }

    fn force_demotion(&self) -> Result<(), String> {
        if !self.is_9 {
            return Ok(());
        }
        log::warn!("forcing the demotion");
        self.files.mark(FORCED, true)?;
        call("drbdsetup", &["secondary", &self.config.resource, "--force=yes"], FORCE_DEADLINE).map(drop)
    }
}

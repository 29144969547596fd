//! Reads the state of services, and finds out what this box lacks for them.
//!
//! A look must be quick during a failover, so what is lacking is cached and refreshed in the background. The
//! threads start with the box's first service.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use holdfast_model::service::{Config, Phase, Unit};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use parking_lot::{Mutex, MutexGuard};

use super::guest_checks;
use crate::serve::{
    export,
    files::{Files, State},
    mount,
    network::Network,
    supervisor::KILLED,
    units::Units,
};

const REFRESH_EVERY: Duration = Duration::from_secs(10);
/// For software that was complete, and on a box without a copy, where it may never be.
const RECHECK_EVERY: Duration = Duration::from_secs(60);

/// What is lacking for one configuration.
#[derive(Clone)]
struct Lacks {
    crc: u32,
    is_guest: bool,
    is_candidate: bool,
    software: Option<String>,
    software_checked: Instant,
    place: Option<String>,
}

impl Lacks {
    fn nothing(config: &Config) -> Self {
        Self {
            crc: config.crc(),
            is_guest: config.spec.vm.is_some(),
            is_candidate: config.is_candidate,
            software: None,
            software_checked: Instant::now(),
            place: None,
        }
    }

    fn find(config: &Config, files: &Files, before: Option<&Self>) -> Self {
        let network = Network::new(config, files);
        let place = network.lacks().or_else(|| mount::lacks(config));
        match before {
            Some(it)
                if (it.software.is_none() || it.is_candidate)
                    && it.software_checked.elapsed() < RECHECK_EVERY =>
            {
                Self { place, ..it.clone() }
            }
            _ => Self { software: missing_software(config, &network), place, ..Self::nothing(config) },
        }
    }

    fn clause(&self) -> Option<String> {
        self.software.clone().or_else(|| self.place.clone())
    }
}

fn missing_software(config: &Config, network: &Network) -> Option<String> {
    let has_unit = |dir: &&str| Path::new(dir).join("systemd/system/holdfast-serve@.service").is_file();
    if !Path::new("/run/systemd/system").is_dir() {
        Some("lacks systemd, which runs services: boot that box with systemd".to_owned())
    } else if !["/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"].iter().any(has_unit) {
        Some("lacks the unit holdfast-serve@.service: install holdfast's package".to_owned())
    } else if let Some(module) = network.missing_module() {
        Some(format!("lacks the kernel module {module}: boot a kernel that has it, such as Debian's"))
    } else {
        let unanswered = |why| Some(format!("gets no answer from systemd: {why}"));
        export::lacks(config).or_else(|| Units::new(&config.spec.units).lacks().unwrap_or_else(unanswered))
    }
}

pub(super) struct Observer {
    root: PathBuf,
    changed: Box<dyn Fn() + Send + Sync>,
    lacks: Mutex<BTreeMap<String, Lacks>>,
    /// When a start was last seen pending. A failover needs the CPU more than a refresh does.
    started: Mutex<Option<Instant>>,
    /// None inside if the box has run out of inotify instances.
    inotify: OnceLock<Option<Arc<Inotify>>>,
}

impl Observer {
    pub fn new(root: PathBuf, changed: Box<dyn Fn() + Send + Sync>) -> Self {
        Self { root, changed, lacks: Mutex::default(), started: Mutex::default(), inotify: OnceLock::new() }
    }

    fn lacks(&self) -> MutexGuard<'_, BTreeMap<String, Lacks>> {
        self.lacks.lock()
    }

    pub fn look(self: &Arc<Self>) -> Result<BTreeMap<String, Unit>, String> {
        let entries = match fs::read_dir(&self.root).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| format!("{}: {error}", self.root.display()))?,
        };
        let mut units = BTreeMap::new();
        for entry in entries.iter().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())) {
            if let Some(inotify) = self.inotify.get_or_init(|| self.start_threads())
                && let Err(error) = inotify.add_watch(&entry.path(), AddWatchFlags::IN_MOVED_TO)
                && error != nix::Error::ENOENT
            {
                log::warn!(
                    "changes in {} will be noticed late, since inotify cannot watch that directory: {error}",
                    entry.path().display()
                );
            }
            let resource = entry.file_name().to_string_lossy().into_owned();
            units.insert(resource.clone(), self.unit(&resource)?);
        }
        self.lacks().retain(|resource, _| units.contains_key(resource));
        Ok(units)
    }

    fn unit(&self, resource: &str) -> Result<Unit, String> {
        let files = Files::new(&self.root, resource);
        let mut state = files.state()?;
        // Read twice, since the process may have ended properly in between.
        if matches!(state.phase, Phase::Starting | Phase::Running)
            && files.process().is_none()
            && files.state()? == state
        {
            (state.phase, state.why) = (Phase::Stopping, Some(KILLED.to_owned()));
        }
        let State { run, phase, why, stuck, pinged, guest, .. } = state;
        if phase == Phase::Pending {
            *self.started.lock() = Some(Instant::now());
        }
        let why = why.into_iter().chain(stuck).reduce(|why, stuck| format!("{why}; {stuck}"));
        // Without a checksum, the plan writes the configuration again.
        let Ok(config) = files.config() else { return Ok(Unit { run, phase, why, ..Unit::default() }) };
        let crc = config.crc();
        let cached = self.lacks().get(resource).filter(|it| it.crc == crc && !phase.is_active()).cloned();
        let lacks = cached.unwrap_or_else(|| {
            let found =
                if phase.is_active() { Lacks::nothing(&config) } else { Lacks::find(&config, &files, None) };
            self.lacks().insert(resource.to_owned(), found.clone());
            found
        });
        let checked = guest_checks::result(&files, crc);
        let lacks = lacks.clause().or(checked.lacks.filter(|_| !phase.is_active()));
        let (local_state, unreachable) = (checked.local_state, checked.unreachable);
        Ok(Unit { crc, lacks, run, phase, why, pinged, guest, local_state, unreachable })
    }

    /// Checks an inactive service again. Some if the result differs.
    fn refresh(&self, resource: &str, before: &Lacks) -> Option<()> {
        let is_busy = self.started.lock().is_some_and(|at| at.elapsed() < REFRESH_EVERY);
        if is_busy && before.clause().is_none() && before.software_checked.elapsed() < 2 * RECHECK_EVERY {
            return None;
        }
        let files = Files::new(&self.root, resource);
        let state = files.state().ok().filter(|state| !state.phase.is_active())?;
        let config = files.config().ok().filter(|config| config.crc() == before.crc)?;
        let found = Lacks::find(&config, &files, Some(before));
        // A run that began meanwhile would be taken for a foreign use of its mount point or units.
        files.state().ok().filter(|now| *now == state)?;
        *self.lacks().get_mut(resource).filter(|cached| cached.crc == found.crc)? = found.clone();
        (found.clause() != before.clause()).then_some(())
    }

    fn start_threads(self: &Arc<Self>) -> Option<Arc<Inotify>> {
        let refresh = |observer: &Self| {
            thread::sleep(REFRESH_EVERY);
            let all = observer.lacks().clone();
            all.iter().filter_map(|(resource, before)| observer.refresh(resource, before)).count() > 0
        };
        let check_guests = |observer: &Self| {
            thread::sleep(REFRESH_EVERY);
            let all = observer.lacks().clone().into_iter().filter(|(_, it)| it.is_guest);
            let has_changed = |(resource, it): &(String, Lacks)| {
                guest_checks::refresh(
                    &Files::new(&observer.root, resource),
                    resource,
                    it.crc,
                    it.is_candidate,
                )
            };
            all.filter(has_changed).count() > 0
        };
        let start = || {
            self.repeat(refresh)?;
            self.repeat(check_guests)?;
            let inotify = Arc::new(Inotify::init(InitFlags::IN_CLOEXEC)?);
            let events = Arc::clone(&inotify);
            self.repeat(move |_| events.read_events().is_ok()).map(|()| inotify)
        };
        start()
            .inspect_err(|error| {
                log::warn!(
                    "changes of service state will be noticed late, since the watcher did not start: {error}"
                )
            })
            .ok()
    }

    /// Starts a thread for the rest of the process's life. `wait` blocks, and says whether to look.
    fn repeat(self: &Arc<Self>, wait: impl Fn(&Self) -> bool + Send + 'static) -> io::Result<()> {
        let observer = Arc::clone(self);
        let forever = move || {
            loop {
                if wait(&observer) {
                    (observer.changed)();
                }
            }
        };
        thread::Builder::new().name("services".to_owned()).spawn(forever).map(drop)
    }
}

//! The systemd units that a service lists. Errors are sentences.
//!
//! A unit's *parts* are those that name it in `PartOf=`. Debian's postgresql.service only runs /bin/true: its
//! parts are the servers, and systemctl neither reports their failure nor waits for their stop.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use holdfast_edge::run::NO_DEADLINE;
use holdfast_model::values::service::UnitName;

use super::system::call;

/// For calls of systemctl that wait for no listed unit.
pub const DEADLINE: Duration = Duration::from_secs(60);
const PROPERTIES: &str =
    "--property=Id,LoadState,ActiveState,UnitFileState,Job,Type,RemainAfterExit,ConsistsOf,Wants,Requires";
/// systemd is asked this often even if [`Units::invocations`] shows no change.
const ASK_EVERY: Duration = Duration::from_secs(30);
/// Some scripts restart a unit by stopping and starting it.
const RESTART_WITHIN: Duration = Duration::from_secs(10);
/// Lets a unit that dies at once fail the start, and leaves the CPU to those that are starting. Clients do not
/// wait for this.
const VERIFY_AFTER: Duration = Duration::from_secs(2);
const CANCEL_EVERY: Duration = Duration::from_millis(250);

/// One unit's properties, as in org.freedesktop.systemd1(5).
struct Shown(BTreeMap<String, String>);

impl Shown {
    fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// systemctl quotes a name that has a backslash.
    fn list(&self, key: &str) -> Vec<String> {
        self.get(key).split_whitespace().map(|name| name.trim_matches('"').replace("\\\\", "\\")).collect()
    }

    /// During a restart it has a job.
    fn is_down(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed") && self.get("Job").is_empty()
    }

    fn has_failed(&self) -> bool {
        self.get("ActiveState") == "failed"
    }

    fn is_dead(&self) -> bool {
        let runs_once = self.get("Type") == "oneshot" && self.get("RemainAfterExit") == "no";
        self.is_down() && (self.has_failed() || !runs_once)
    }

    fn death(&self) -> String {
        let (id, what) = (self.get("Id"), if self.has_failed() { "failed" } else { "stopped" });
        format!("{id} has {what}: see journalctl -u {id}")
    }
}

fn systemctl(words: &[&str], names: &[String], deadline: Duration) -> Result<String, String> {
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    if names.is_empty() {
        Ok(String::new())
    } else {
        call("systemctl", &[words, &["--"], &names].concat(), deadline)
    }
}

fn show(names: &[String]) -> Result<Vec<Shown>, String> {
    let pair = |line: &str| line.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    let text = systemctl(&["show", PROPERTIES], names, DEADLINE)?;
    Ok(text.split_terminator("\n\n").map(|unit| Shown(unit.lines().filter_map(pair).collect())).collect())
}

/// The listed units of one service.
pub struct Units {
    listed: Vec<String>,
    /// Those, and the parts that they start.
    watched: Vec<String>,
    /// When all were last seen active, and the invocations before that.
    seen: Option<(Instant, BTreeSet<PathBuf>)>,
    dead_since: Option<Instant>,
}

impl Units {
    /// Without names, no method starts a process.
    pub fn new(names: &[UnitName]) -> Self {
        let listed: Vec<_> = names.iter().map(|name| name.as_str().to_owned()).collect();
        Self { watched: listed.clone(), listed, seen: None, dead_since: None }
    }

    /// The ids of running units with similar names. systemd keeps these links for journald and does not promise
    /// them, so they only tell when asking is worth a process.
    pub fn invocations(&self) -> BTreeSet<PathBuf> {
        let stem = |name: &String| format!("invocation:{}", name.rsplit_once('.').unwrap_or_default().0);
        let stems: Vec<_> = self.watched.iter().map(stem).collect();
        let links = fs::read_dir("/run/systemd/units").into_iter().flatten().flatten();
        links
            .filter(|link| stems.iter().any(|stem| link.file_name().to_string_lossy().starts_with(stem)))
            .filter_map(|link| fs::read_link(link.path()).ok())
            .collect()
    }

    fn with_started_parts(&self) -> Result<Vec<Shown>, String> {
        let mut units = show(&self.listed)?;
        let started = |unit: &Shown| {
            let wanted = [unit.list("Wants"), unit.list("Requires")].concat();
            unit.list("ConsistsOf").into_iter().filter(move |part| wanted.contains(part))
        };
        units.extend(show(&units.iter().flat_map(started).collect::<Vec<_>>())?);
        Ok(units)
    }

    /// Why they cannot follow the volume to this box: a clause that follows its name. Fails if systemd does.
    pub fn lacks(&self) -> Result<Option<String>, String> {
        Ok(self.with_started_parts()?.iter().find_map(|unit| {
            let id = unit.get("Id");
            Some(match unit.get("LoadState") {
                "not-found" => format!("lacks the unit {id}: install it"),
                "masked" => format!("has {id} masked: systemctl unmask {id}"),
                "loaded"
                    if unit.get("UnitFileState") == "enabled" && self.listed.iter().any(|it| it == id) =>
                {
                    format!(
                        "starts {id} at boot, without the volume: systemctl disable --now {id} lets \
                         holdfast control the unit"
                    )
                }
                "loaded" if unit.is_down() => return None,
                "loaded" => format!(
                    "runs {id} without the volume: systemctl disable --now {id} lets holdfast control the \
                     unit"
                ),
                _ => format!("cannot load the unit {id}: see systemctl status {id}"),
            })
        }))
    }

    /// Starts them in order, within their own time limits. A stop cancels that.
    pub fn start(&self, is_stopping: &dyn Fn() -> bool) -> Result<(), String> {
        for name in self.listed.iter().take_while(|_| !is_stopping()) {
            let ((done, result), names) = (mpsc::channel(), [name.clone()]);
            thread::spawn(move || done.send(systemctl(&["start"], &names, NO_DEADLINE)));
            loop {
                match result.recv_timeout(CANCEL_EVERY) {
                    Ok(Ok(_)) => break,
                    Ok(Err(why)) => {
                        log::warn!("{why}");
                        return Err(format!("{name} failed to start: see journalctl -u {name}"));
                    }
                    Err(RecvTimeoutError::Timeout) if is_stopping() => self.stop()?,
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(error) => return Err(error.to_string()),
                }
            }
        }
        Ok(())
    }

    /// After the start: finds their parts, and fails unless all have started.
    pub fn verify(&mut self) -> Result<(), String> {
        if !self.listed.is_empty() {
            thread::sleep(VERIFY_AFTER);
        }
        let invocations = self.invocations();
        let units = self.with_started_parts()?;
        self.watched = units.iter().map(|unit| unit.get("Id").to_owned()).collect();
        self.seen = Some((Instant::now(), invocations));
        units.iter().find(|unit| unit.is_dead()).map_or(Ok(()), |unit| Err(unit.death()))
    }

    /// Fails if one has failed, or stays stopped. A systemd that does not answer is no reason to.
    pub fn check(&mut self) -> Result<(), String> {
        let invocations = self.invocations();
        if self.seen.as_ref().is_some_and(|(at, seen)| at.elapsed() < ASK_EVERY && *seen == invocations) {
            return Ok(());
        }
        let Ok(units) = show(&self.watched).inspect_err(|why| log::warn!("{why}")) else { return Ok(()) };
        let dead = units.iter().filter(|unit| unit.is_dead()).max_by_key(|unit| unit.has_failed());
        self.seen = dead.is_none().then(|| (Instant::now(), invocations));
        self.dead_since = dead.map(|_| self.dead_since.unwrap_or_else(Instant::now));
        let is_late = self.dead_since.is_some_and(|since| since.elapsed() >= RESTART_WITHIN);
        dead.filter(|unit| is_late || unit.has_failed()).map_or(Ok(()), |unit| Err(unit.death()))
    }

    /// Stops them in reverse order, each with all its parts, and waits for that.
    pub fn stop(&self) -> Result<(), String> {
        for unit in show(&self.listed)?.iter().rev() {
            let names = [vec![unit.get("Id").to_owned()], unit.list("ConsistsOf")].concat();
            if let Err(why) = systemctl(&["stop"], &names, NO_DEADLINE)
                && !show(&names)?.iter().all(Shown::is_down)
            {
                return Err(why);
            }
        }
        Ok(())
    }
}

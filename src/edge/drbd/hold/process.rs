//! `holdfast hold`: the process that freezes file systems and suspends I/O for a snapshot.
//!
//! It lets go when it is told, when its time is over, and when its standard input ends, as it does with the daemon.
//! It keeps a locked note of what it holds: if it is killed itself, the daemon, or the next one, finds the note
//! unlocked and lets go in its place.
//!
//! It says `held` or why not, and after that `by order` or why not.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Arc, mpsc},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::{
    drbd::{dual_primary::is_fenced, res_file::ResFile, versions::SUSPEND_FREEZES},
    report::hold::Held,
    step::{
        StepError,
        errors::{is_locked, refused},
    },
    storage::lv::lv_path,
};
use nix::sys::stat::{major, minor};
use serde::{Deserialize, Serialize};

use super::{Places, each};
use crate::{
    drbd::{Drbd, call},
    outcome::system_error,
    run::{NO_DEADLINE, Programs, Tool, run},
};

const NOTES: &str = "/run/holdfast/holds";
pub(super) const HELD: &str = "held";
pub(super) const BY_ORDER: &str = "by order";
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// What is held of one resource, or about to be. A note is a list of these.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Target {
    name: String,
    /// DRBD 8.4: the devices of the LVs to suspend.
    lvs: Vec<String>,
    minors: Vec<u32>,
    /// Mount points.
    frozen: Vec<String>,
}

/// The argument that names one target: `RESOURCE[:LV...]`.
pub(super) fn argument(held: &Held) -> String {
    let lvs = held.pause.lvs().iter().map(|lv| lv_path(&lv.pool, &lv.name));
    lvs.fold(held.resource.clone(), |word, lv| format!("{word}:{lv}"))
}

impl Target {
    fn parse(argument: &str) -> Self {
        let mut parts = argument.split(':').map(str::to_owned);
        Self { name: parts.next().unwrap_or_default(), lvs: parts.collect(), ..Self::default() }
    }

    fn resumed_early(&self) -> StepError {
        refused(format!(
            "something else has resumed the I/O of {} before the snapshot was complete",
            self.name
        ))
    }
}

/// Holds these resources until `order` has a line, or ends, or `limit` is over. Fails if it cannot keep its note.
pub fn hold(
    programs: Programs,
    arguments: &[String],
    limit: Duration,
    order: &mpsc::Receiver<()>,
    places: Places,
    say: impl Fn(&str),
) -> io::Result<()> {
    let (until, pid) = (Instant::now() + limit, std::process::id().to_string());
    let (new, path) = (Path::new(NOTES).with_extension(&pid), Path::new(NOTES).join(&pid));
    fs::create_dir_all(NOTES)?;
    let file = Arc::new(File::create(&new)?);
    file.lock()?;
    // Its commands keep the lock: what they do when it is killed is undone after them.
    let drbd = Drbd::new(Arc::new(programs.holding(Some(Arc::clone(&file)))));

    // A second freeze around DRBD's own is never undone.
    let places = if drbd.freezes_by_itself() == Some(false) { places } else { |_: &[u32]| Vec::new() };
    // Open directories keep a stopping service from unmounting what is frozen, which could not be thawed then.
    let mut busy = Vec::new();
    let mut targets: Vec<_> = arguments.iter().map(|it| Target::parse(it)).collect();
    for target in &mut targets {
        target.minors = drbd.minors_of(&target.name).map_err(io::Error::other)?;
        busy.extend(places(&target.minors).iter().map(File::open));
        target.frozen = places(&target.minors);
    }
    (&*file).write_all(&serde_json::to_vec(&targets)?)?;
    fs::rename(&new, &path)?;

    let late = || {
        format!(
            "it took longer than {} s to take the snapshot, so I/O was resumed; /cluster/snapshot-pause \
             sets this limit",
            limit.as_secs()
        )
    };
    let suspended =
        each(&mut targets, |one| drbd.suspend(one, until).inspect_err(|_| drop(drbd.release(one))));
    let outcome =
        suspended.map_err(|error| if Instant::now() < until { error.text } else { late() }).and_then(|()| {
            say(HELD);
            order.recv_timeout(until.saturating_duration_since(Instant::now())).map_err(|_| late())
        });

    let outcome = outcome.and(each(&mut targets, |one| drbd.release(one)).map_err(|error| error.text));
    say(&outcome.err().unwrap_or_else(|| BY_ORDER.to_owned()).replace('\n', " "));
    fs::remove_file(path)
}

/// Whether device-mapper has this device suspended (sysfs-block-dm in the kernel's ABI documentation). None: unknown.
fn is_suspended(device: &str) -> Option<bool> {
    let number = fs::metadata(device).ok()?.rdev();
    let flag = fs::read_to_string(format!("/sys/dev/block/{}:{}/dm/suspended", major(number), minor(number)));
    Some(flag.ok()?.trim() == "1")
}

impl Drbd {
    pub(super) fn minors_of(&self, resource: &str) -> Result<Vec<u32>, StepError> {
        Ok(ResFile(&self.file(resource)?).minors().into_values().collect())
    }

    /// From 9.3 on `suspend-io` freezes file systems by itself. None: the version is unknown.
    fn freezes_by_itself(&self) -> Option<bool> {
        self.version().map(|drbd| drbd.has(&SUSPEND_FREEZES))
    }

    /// A freeze that has begun cannot be killed, and has to be waited for before it is undone.
    fn fsfreeze(&self, how: &str, place: &str) -> bool {
        self.programs
            .optional("fsfreeze", NO_DEADLINE)
            .is_some_and(|cmd| run(&cmd.args([how, place])).is_ok())
    }

    fn suspend(&self, one: &mut Target, until: Instant) -> Result<(), StepError> {
        // Some file systems cannot be frozen, and one that somebody else has frozen is theirs to thaw.
        one.frozen.retain(|place| self.fsfreeze("--freeze", place));
        let left = until.checked_duration_since(Instant::now()).ok_or_else(|| refused("the time is over"))?;

        if !self.version().ok_or_else(|| refused("the DRBD version is unknown"))?.is_9() {
            let dmsetup = || self.programs.cmd(Tool::Dmsetup, left).args(["suspend", "--nolockfs"]);
            return each(&one.lvs, |lv| call(&dmsetup().arg(lv)));
        }
        // The flag is the resource's. DRBD 9 returns when the writes of all its devices are done everywhere.
        let first = one.minors.iter().take(1).map(u32::to_string);
        call(&self.programs.cmd(Tool::Drbdsetup, left).arg("suspend-io").args(first))
    }

    /// Resumes and thaws. Refused, after that, if it was not held until now.
    ///
    /// On 8.4 `resume-io` would also lift what fencing has frozen, past the votes. So what an older version has
    /// suspended there is left to the operator, whom `health` tells.
    fn release(&self, one: &mut Target) -> Result<(), StepError> {
        let is_84 = !one.lvs.is_empty() || self.version().is_some_and(|drbd| !drbd.is_9());
        let resumed = if is_84 { self.resume_lvs(one) } else { self.resume(one) };
        std::mem::take(&mut one.frozen).iter().for_each(|place| _ = self.fsfreeze("--unfreeze", place));
        resumed
    }

    /// It calls no drbdsetup, which may wait for a command that waits for these LVs.
    fn resume_lvs(&self, one: &Target) -> Result<(), StepError> {
        each(&one.lvs, |lv| {
            let was_held = is_suspended(lv) == Some(true);
            call(&self.programs.cmd(Tool::Dmsetup, NO_DEADLINE).args(["resume", "--noudevsync", lv]))?;
            was_held.then_some(()).ok_or_else(|| one.resumed_early())
        })
    }

    /// 9.3 freezes first and suspends afterwards, even if `suspend-io` was killed in between (`drbd_adm_suspend_io`
    /// in drbd_nl.c). So there `resume-io` also runs if nothing is suspended yet, as soon as that process has let go
    /// of drbdsetup's lock.
    fn resume(&self, one: &Target) -> Result<(), StepError> {
        // `resume-io` would also release one of two Primaries that have lost each other.
        let mut found = self.look(&one.name);
        while found.as_ref().is_ok_and(|found| found.as_ref().is_some_and(is_fenced)) {
            sleep(RETRY_EVERY);
            found = self.look(&one.name);
        }

        let outcome = match found {
            Ok(Some(found)) if found.is_frozen_by("user") => Ok(()),
            Ok(Some(_)) if self.freezes_by_itself() == Some(true) => Err(one.resumed_early()),
            Ok(_) => return Err(one.resumed_early()),
            Err(_) => Ok(()),
        };

        let resume = self.programs.cmd(Tool::Drbdsetup, NO_DEADLINE).arg("resume-io");
        let resume = resume.args(one.minors.iter().take(1).map(u32::to_string));
        loop {
            match call(&resume) {
                Err(error) if is_locked(&error) => sleep(RETRY_EVERY),
                result => return result.and(outcome),
            }
        }
    }

    /// Waits for each note until it is removed, or its lock is free.
    pub(super) fn recover(&self) {
        let paths = fs::read_dir(NOTES).into_iter().flatten().flatten().map(|entry| entry.path());
        drop(each(paths, |path| {
            let Some(file) = File::open(&path).ok().filter(|file| file.lock().is_ok() && path.exists())
            else {
                return Ok(());
            };
            let mut note: Vec<Target> = serde_json::from_reader(&file).unwrap_or_default();
            note.iter().for_each(|one| {
                log::warn!(
                    "the process that suspended the I/O of {} for a snapshot was killed: releasing its hold",
                    one.name
                )
            });
            drop(each(&mut note, |one| self.release(one)));
            fs::remove_file(&path).map_err(|error| system_error(NOTES, &error))
        }));
    }
}

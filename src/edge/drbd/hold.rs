//! Holding I/O for a snapshot, in a way that ends whatever becomes of the daemon.
//!
//! Who holds is a process of its own, `holdfast hold`. It lets go when it is told, when its time is over, and
//! when its standard input ends, as it does with the daemon. It keeps a locked note of what it holds: if it
//! is killed itself, the daemon, or the next one, finds the note unlocked and lets go in its place.
//!
//! It says `held` or why not, and after that `by order` or why not.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead, BufReader, Write},
    path::Path,
    process::ChildStdin,
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use super::{DEADLINE, Drbd, call};
use crate::{
    core::model::{
        drbd::{DrbdVersion, res_file::ResFile},
        intent::Round,
        report::hold::Held,
        step::StepError,
    },
    edge::{
        outcome::{is_locked, refused, system_error},
        run::{NO_DEADLINE, Programs, Tool, run},
    },
};

const NOTES: &str = "/run/holdfast/holds";
const HELD: &str = "held";
const BY_ORDER: &str = "by order";
const DRAINED_EVERY: Duration = Duration::from_millis(5);
const FENCED_EVERY: Duration = Duration::from_millis(250);

/// Where the file systems on these minors are mounted.
type Places = fn(&[u32]) -> Vec<String>;

/// What is held of one resource, or about to be. A note is a list of these.
#[derive(Serialize, Deserialize)]
struct Noted {
    name: String,
    minors: Vec<u32>,
    /// Mount points.
    frozen: Vec<String>,
}

/// The daemon's end of one hold.
struct Holder {
    held: Vec<Held>,
    order: ChildStdin,
    said: mpsc::Receiver<String>,
}

/// The holds of this daemon.
pub struct Holds {
    drbd: Arc<Drbd>,
    on: Mutex<BTreeMap<Round, Holder>>,
}

impl Holds {
    /// None so far.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self { drbd: Arc::new(Drbd::new(programs)), on: Mutex::default() }
    }

    /// Lets go of what a killed `holdfast hold` has left, without waiting for it.
    pub fn recover(&self) {
        let drbd = Arc::clone(&self.drbd);
        drop(thread::Builder::new().name("hold".to_owned()).spawn(move || drbd.recover()));
    }

    /// Writes the dirty pages of file systems on these, so that the freeze has little to do.
    pub fn prepare(&self, held: &[Held], places: Places) -> Result<(), StepError> {
        self.check(held, false)?;
        let note = self.drbd.note_for(held.iter().map(|one| &one.resource), places)?;
        let sync = |place: &String| {
            File::open(place)
                .and_then(|dir| Ok(nix::unistd::syncfs(dir)?))
                .map_err(|e| system_error(place, &e))
        };
        note.iter().flat_map(|one| &one.frozen).try_for_each(sync)
    }

    /// Holds them for `limit_s` seconds at most.
    pub fn hold(&self, round: &Round, held: &[Held], limit_s: u64) -> Result<(), StepError> {
        let args = ["hold".to_owned(), limit_s.to_string()]
            .into_iter()
            .chain(held.iter().map(|one| one.resource.clone()));
        let unstarted = |error: io::Error| system_error("holdfast hold", &error);
        let (mut child, order, output) =
            self.drbd.programs.own(DEADLINE).args(args).start().map_err(unstarted)?;
        let ((tell, said), drbd) = (mpsc::channel(), Arc::clone(&self.drbd));
        let watch = move || {
            BufReader::new(output).lines().map_while(Result::ok).for_each(|line| drop(tell.send(line)));
            drop(child.wait());
            drbd.recover();
        };
        thread::Builder::new().name("hold".to_owned()).spawn(watch).map_err(unstarted)?;
        let holder = Holder { held: held.to_vec(), order, said };
        holder.expect(HELD, Duration::from_secs(limit_s) + DEADLINE)?;
        self.check(held, true)?;
        self.holders().insert(round.clone(), holder);
        Ok(())
    }

    /// Runs `act` on all items during the hold, and ends the hold if one fails. They run in parallel: each ZFS
    /// snapshot waits for a transaction group, and so they share one.
    pub fn within<T: Sync>(
        &self,
        round: &Round,
        items: &[T],
        act: impl Fn(&T) -> Result<(), StepError> + Sync,
    ) -> Result<(), StepError> {
        let ended = self
            .holders()
            .get(round)
            .map_or(Ok("no I/O is suspended for this snapshot".to_owned()), |holder| holder.said.try_recv());
        ended
            .map_or_else(|_| each(items, act), |why| Err(refused(why)))
            .inspect_err(|_| drop(self.holders().remove(round)))
    }

    /// Ends the hold. Refused if it had ended before, or the links are not as they were.
    pub fn let_go(&self, round: &Round, all_taken: bool) -> Result<(), StepError> {
        let holder = self.holders().remove(round);
        let Some(mut holder) = holder.filter(|_| all_taken) else {
            return if all_taken { Err(refused("no I/O is suspended for this snapshot")) } else { Ok(()) };
        };
        // If it is gone, it has said why.
        drop(holder.order.write_all(b"\n"));
        holder.expect(BY_ORDER, DEADLINE).and_then(|()| self.check(&holder.held, true))
    }

    fn check(&self, held: &[Held], begun: bool) -> Result<(), StepError> {
        each(held, |one| one.check(&self.drbd.needed(&one.resource)?, begun).map_err(refused))
    }

    fn holders(&self) -> std::sync::MutexGuard<'_, BTreeMap<Round, Holder>> {
        self.on.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holder {
    fn expect(&self, word: &str, within: Duration) -> Result<(), StepError> {
        match self.said.recv_timeout(within) {
            Ok(said) if said == word => Ok(()),
            Ok(said) => Err(refused(said)),
            Err(_) => Err(refused("the process that suspended the I/O was killed, or does not answer")),
        }
    }
}

/// Does it to all of them side by side; the first error.
fn each<T: Send>(
    all: impl IntoIterator<Item = T>,
    act: impl Fn(T) -> Result<(), StepError> + Sync,
) -> Result<(), StepError> {
    thread::scope(|scope| {
        let threads: Vec<_> = all.into_iter().map(|one| scope.spawn(|| act(one))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|_| Err(refused("a thread has panicked"))))
    })
}

/// 8.4: no write of these minors is on its way, by /proc/drbd. Its `suspend-io` does not wait for that.
///
/// `ua` is ignored, since it can stay above 0 after a disk error. With protocol C, the Primary's `ap` covers the
/// peer's writes.
fn is_drained(proc_drbd: &str, minors: &[u32]) -> bool {
    let is_idle = |minor: &u32| {
        let mut lines =
            proc_drbd.lines().skip_while(|line| !line.trim_start().starts_with(&format!("{minor}: ")));
        let counters: Vec<_> = lines.nth(1).unwrap_or_default().split(' ').collect();
        ["lo:0", "pe:0", "ap:0"].iter().all(|zero| counters.contains(zero))
    };
    minors.iter().all(is_idle)
}

/// `holdfast hold`: holds these resources until `order` has a line, or ends, or `limit` is over.
pub fn hold(
    programs: Programs,
    resources: &[String],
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
    let freezes = drbd.freezes_by_itself() == Some(false);
    let places = if freezes { places } else { |_: &[u32]| Vec::new() };
    let look = || drbd.note_for(resources.iter(), places).map_err(io::Error::other);
    // Open directories keep a stopping service from unmounting what is frozen, which could not be thawed then.
    let _busy: Vec<_> = look()?.iter().flat_map(|one| &one.frozen).map(File::open).collect();
    let mut note = look()?;
    (&*file).write_all(&serde_json::to_vec(&note)?)?;
    fs::rename(&new, &path)?;
    let late = || {
        format!(
            "it took longer than {} s to take the snapshot, so I/O was resumed; /cluster/snapshot-pause \
             sets this limit",
            limit.as_secs()
        )
    };
    let suspended = each(&mut note, |one| drbd.suspend(one, until).inspect_err(|_| drop(drbd.release(one))));
    let outcome =
        suspended.map_err(|error| if Instant::now() < until { error.text } else { late() }).and_then(|()| {
            say(HELD);
            order.recv_timeout(until.saturating_duration_since(Instant::now())).map_err(|_| late())
        });
    let outcome = outcome.and(each(&mut note, |one| drbd.release(one)).map_err(|error| error.text));
    say(&outcome.err().unwrap_or_else(|| BY_ORDER.to_owned()).replace('\n', " "));
    fs::remove_file(path)
}

impl Drbd {
    fn note_for<'a>(
        &self,
        resources: impl Iterator<Item = &'a String>,
        places: Places,
    ) -> Result<Vec<Noted>, StepError> {
        let noted = |name: &String| {
            let minors: Vec<_> = ResFile(&self.file(name)?).minors().into_values().collect();
            Ok(Noted { name: name.clone(), frozen: places(&minors), minors })
        };
        resources.map(noted).collect()
    }

    /// From 9.3 on `suspend-io` freezes file systems by itself. None: the version is unknown.
    fn freezes_by_itself(&self) -> Option<bool> {
        self.version().map(|drbd| drbd >= DrbdVersion { major: 9, minor: 3, patch: 0 })
    }

    /// A freeze that has begun cannot be killed, and has to be waited for before it is undone.
    fn fsfreeze(&self, how: &str, place: &str) -> bool {
        self.programs
            .optional("fsfreeze", NO_DEADLINE)
            .is_some_and(|cmd| run(&cmd.args([how, place])).is_ok())
    }

    fn suspend(&self, one: &mut Noted, until: Instant) -> Result<(), StepError> {
        // Some file systems cannot be frozen, and one that somebody else has frozen is theirs to thaw.
        one.frozen.retain(|place| self.fsfreeze("--freeze", place));
        let left = || {
            until.checked_duration_since(Instant::now()).ok_or_else(|| refused("writes are still in flight"))
        };
        // The flag is the resource's. DRBD 9 returns when the writes of all its devices are done everywhere.
        let first = one.minors.iter().take(1).map(u32::to_string);
        call(&self.programs.cmd(Tool::Drbdsetup, left()?).arg("suspend-io").args(first))?;
        while !self.is_9() && !is_drained(&self.proc_drbd().unwrap_or_default(), &one.minors) {
            sleep(left()?.min(DRAINED_EVERY));
        }
        Ok(())
    }

    /// Resumes and thaws. Refused, after that, if it was not held until now.
    fn release(&self, one: &mut Noted) -> Result<(), StepError> {
        let resumed = self.resume(one);
        std::mem::take(&mut one.frozen).iter().for_each(|place| _ = self.fsfreeze("--unfreeze", place));
        resumed
    }

    /// On 8.4 `resume-io` would also lift what fencing has frozen, past the votes: so it waits until they have.
    ///
    /// 9.3 freezes first and suspends afterwards, even if `suspend-io` was killed in between (`drbd_adm_suspend_io`
    /// in drbd_nl.c). So there `resume-io` also runs if nothing is suspended yet, as soon as that process has let go
    /// of drbdsetup's lock.
    fn resume(&self, Noted { name, minors, .. }: &Noted) -> Result<(), StepError> {
        let mut outcome = Ok(());
        loop {
            match self.look(name) {
                Ok(found) if !found.as_ref().is_some_and(|found| found.is_frozen_by("user")) => {
                    outcome = Err(refused(format!(
                        "something else has resumed the I/O of {name} before the snapshot was complete"
                    )));
                    if found.is_some() && self.freezes_by_itself() == Some(true) {
                        break;
                    }
                    return outcome;
                }
                Ok(Some(found)) if !found.is_frozen_by("fencing") => break,
                Err(_) if self.is_9() => break,
                Ok(_) | Err(_) => {
                    outcome = Err(refused(format!("{name} lost its link to a DRBD peer during the snapshot")))
                }
            }
            sleep(FENCED_EVERY);
        }
        let resume = self.programs.cmd(Tool::Drbdsetup, NO_DEADLINE).arg("resume-io");
        let resume = resume.args(minors.iter().take(1).map(u32::to_string));
        loop {
            match call(&resume) {
                Err(error) if is_locked(&error) => sleep(FENCED_EVERY),
                result => return result.and(outcome),
            }
        }
    }

    /// Waits for each note until it is removed, or its lock is free.
    fn recover(&self) {
        let paths = fs::read_dir(NOTES).into_iter().flatten().flatten().map(|entry| entry.path());
        drop(each(paths, |path| {
            let Some(file) = File::open(&path).ok().filter(|file| file.lock().is_ok() && path.exists())
            else {
                return Ok(());
            };
            let mut note: Vec<Noted> = serde_json::from_reader(&file).unwrap_or_default();
            note.iter().for_each(|one| {
                log::warn!(
                    "the process that suspended the I/O of {} for a snapshot was killed: resuming I/O",
                    one.name
                )
            });
            drop(each(&mut note, |one| self.release(one)));
            fs::remove_file(&path).map_err(|error| system_error(NOTES, &error))
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_on_their_way_are_seen_in_proc_drbd() {
        let idle = include_str!("../../../tests/fixtures/thin/suspended-by-user.proc-drbd.txt");
        assert!(is_drained(idle, &[1101, 1103]));
        let busy = idle.replace("dr:1098 al:2 bm:0 lo:0 pe:0", "dr:1098 al:2 bm:0 lo:0 pe:1");
        assert!(is_drained(&busy, &[1101]) && !is_drained(&busy, &[1101, 1103]));
        assert!(!is_drained(&idle.replace("ap:0", "ap:1"), &[1101]));
        assert!(is_drained(&idle.replace("ua:0", "ua:2"), &[1101]));
        assert!(!is_drained(idle, &[103]) && !is_drained("", &[1101]));
    }
}

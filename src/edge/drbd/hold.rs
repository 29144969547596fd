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
    core::model::{drbd::DrbdVersion, hold::Held, intent::Round, res_file::ResFile, step::StepError},
    edge::{
        outcome::{refused, system_error},
        run::{Programs, Tool, run},
    },
};

const NOTES: &str = "/run/holdfast/holds";
const HELD: &str = "held";
const BY_ORDER: &str = "by order";
/// A freeze that has begun cannot be killed, and has to be waited for before it is undone.
const FOR_EVER: Duration = Duration::from_secs(365 * 86_400);
const DRAINED_EVERY: Duration = Duration::from_millis(5);
const FENCED_EVERY: Duration = Duration::from_millis(250);

/// Where the file systems on these minors are mounted.
type Places = fn(&[u32]) -> Vec<String>;

/// What is held, or about to be.
#[derive(Default, Serialize, Deserialize)]
struct Note {
    /// Resources, each with the minors of its devices.
    resources: BTreeMap<String, Vec<u32>>,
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
        self.check(held)?;
        let note = self.drbd.note_for(held.iter().map(|one| one.resource.as_str()))?;
        let sync = |place: &String| {
            File::open(place)
                .and_then(|dir| Ok(nix::unistd::syncfs(dir)?))
                .map_err(|e| system_error(place, &e))
        };
        places(&note.resources.into_values().flatten().collect::<Vec<_>>()).iter().try_for_each(sync)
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
        self.check(held)?;
        self.holders().insert(round.clone(), holder);
        Ok(())
    }

    /// Does something that needs the hold, and lets go if it fails.
    pub fn within(
        &self,
        round: &Round,
        act: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let ended = self
            .holders()
            .get(round)
            .map_or(Ok("nothing is held".to_owned()), |holder| holder.said.try_recv());
        ended
            .map_or_else(|_| act(), |why| Err(refused(why)))
            .inspect_err(|_| drop(self.holders().remove(round)))
    }

    /// Ends the hold. Refused if it had ended before, or the links are not as they were.
    pub fn let_go(&self, round: &Round, all_taken: bool) -> Result<(), StepError> {
        let holder = self.holders().remove(round);
        let Some(mut holder) = holder.filter(|_| all_taken) else {
            return if all_taken { Err(refused("nothing is held")) } else { Ok(()) };
        };
        // If it is gone, it has said why.
        drop(holder.order.write_all(b"\n"));
        holder.expect(BY_ORDER, DEADLINE).and_then(|()| self.check(&holder.held))
    }

    fn check(&self, held: &[Held]) -> Result<(), StepError> {
        each(held, |one| one.check(&self.drbd.needed(&one.resource)?).map_err(refused))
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
            Err(_) => Err(refused("the process that held the I/O was killed, or does not answer")),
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
fn is_drained(proc_drbd: &str, minors: &[u32]) -> bool {
    let is_idle = |minor: &u32| {
        let mut lines =
            proc_drbd.lines().skip_while(|line| !line.trim_start().starts_with(&format!("{minor}: ")));
        let counters: Vec<_> = lines.nth(1).unwrap_or_default().split(' ').collect();
        ["lo:0", "pe:0", "ua:0", "ap:0"].iter().all(|zero| counters.contains(zero))
    };
    minors.iter().all(is_idle)
}

impl Drbd {
    /// `holdfast hold`: holds these resources until `order` has a line, or ends, or `limit` is over.
    pub fn hold(
        &self,
        resources: &[String],
        limit: Duration,
        order: &mpsc::Receiver<()>,
        places: Places,
        say: impl Fn(&str),
    ) -> io::Result<()> {
        let until = Instant::now() + limit;
        let path = Path::new(NOTES).join(std::process::id().to_string());
        let mut note = self.note_for(resources.iter().map(String::as_str)).map_err(io::Error::other)?;
        // From 9.3 on `suspend-io` freezes by itself, and a second freeze around it is never undone.
        let freezes = self.version().is_some_and(|drbd| drbd < DrbdVersion { major: 9, minor: 3, patch: 0 });
        note.frozen =
            places(&note.resources.values().flatten().copied().filter(|_| freezes).collect::<Vec<_>>());
        fs::create_dir_all(NOTES)?;
        let (new, text) =
            (Path::new(NOTES).with_extension(std::process::id().to_string()), serde_json::to_vec(&note)?);
        let mut file = File::create(&new)?;
        file.lock().and_then(|()| file.write_all(&text)).and_then(|()| fs::rename(&new, &path))?;
        // Some file systems cannot be frozen, and one that somebody else has frozen is theirs to thaw.
        note.frozen.retain(|place| self.fsfreeze("--freeze", place));
        let late =
            || format!("it took longer than {} s, so the I/O went on; see snapshot-pause", limit.as_secs());
        let outcome = self
            .suspend(&note, until)
            .map_err(|error| if Instant::now() < until { error.text } else { late() })
            .and_then(|()| {
                say(HELD);
                order.recv_timeout(until.saturating_duration_since(Instant::now())).map_err(|_| late())
            });
        // Whoever else resumes I/O ends the hold, too.
        let outcome = outcome.and(
            self.release(&note)
                .then_some(())
                .ok_or_else(|| "something else resumed the I/O, or a link was lost".to_owned()),
        );
        say(&outcome.err().unwrap_or_else(|| BY_ORDER.to_owned()).replace('\n', " "));
        fs::remove_file(path)
    }

    fn note_for<'a>(&self, resources: impl Iterator<Item = &'a str>) -> Result<Note, StepError> {
        let minors =
            |name: &str| Ok((name.to_owned(), ResFile(&self.file(name)?).minors().into_values().collect()));
        Ok(Note { resources: resources.map(minors).collect::<Result<_, StepError>>()?, frozen: Vec::new() })
    }

    fn fsfreeze(&self, how: &str, place: &str) -> bool {
        self.programs.optional("fsfreeze", FOR_EVER).is_some_and(|cmd| run(&cmd.args([how, place])).is_ok())
    }

    fn suspend(&self, note: &Note, until: Instant) -> Result<(), StepError> {
        each(note.resources.values(), |minors| {
            let left = || {
                until
                    .checked_duration_since(Instant::now())
                    .ok_or_else(|| refused("writes are still on their way"))
            };
            // The flag is the resource's. DRBD 9 returns when the writes of all its devices are done everywhere.
            let first = minors.iter().take(1).map(u32::to_string);
            call(&self.programs.cmd(Tool::Drbdsetup, left()?).arg("suspend-io").args(first))?;
            while !self.is_9() && !is_drained(&self.proc_drbd().unwrap_or_default(), minors) {
                sleep(left()?.min(DRAINED_EVERY));
            }
            Ok(())
        })
    }

    /// Whether all of it was held until now. On 8.4 `resume-io` would also lift what fencing has frozen, past
    /// the votes: so it waits until they have.
    fn release(&self, note: &Note) -> bool {
        let resumed = each(&note.resources, |(name, minors)| {
            let mut was_held = true;
            loop {
                match self.look(name) {
                    Ok(Some(found)) if !found.is_frozen_by("user") => {
                        return Err(refused("it is not suspended"));
                    }
                    Ok(None) => return Err(refused("it is down")),
                    Ok(Some(found)) if !found.is_frozen_by("fencing") => break,
                    Err(_) if self.is_9() => break,
                    Ok(Some(_)) | Err(_) => was_held = false,
                }
                sleep(FENCED_EVERY);
            }
            call(&self.drbdsetup().arg("resume-io").args(minors.iter().take(1).map(u32::to_string)))?;
            was_held.then_some(()).ok_or_else(|| refused("it was fenced"))
        });
        note.frozen.iter().for_each(|place| _ = self.fsfreeze("--unfreeze", place));
        resumed.is_ok()
    }

    fn recover(&self) {
        for path in fs::read_dir(NOTES).into_iter().flatten().flatten().map(|entry| entry.path()) {
            let Some(file) = File::open(&path).ok().filter(|file| file.try_lock().is_ok() && path.exists())
            else {
                continue;
            };
            let note: Note = serde_json::from_reader(&file).unwrap_or_default();
            log::warn!(
                "who held the I/O for a snapshot was killed: it goes on for {:?}",
                note.resources.keys()
            );
            self.release(&note);
            drop(fs::remove_file(path));
        }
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
        assert!(!is_drained(idle, &[103]) && !is_drained("", &[1101]));
    }
}

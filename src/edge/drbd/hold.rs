//! Holding I/O for a snapshot: the daemon's side.
//!
//! A [process] of its own holds, so that the hold ends whatever becomes of the daemon. Where DRBD is not suspended,
//! a [`Watch`] tells whether applications wrote meanwhile.

pub mod process;
mod watch;

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead, BufReader, Write},
    process::ChildStdin,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use holdfast_model::{
    intent::Round,
    report::hold::{Held, Pause, WrittenResources},
    step::{StepError, errors::refused},
};
use parking_lot::Mutex;

use super::{DEADLINE, Drbd};
use crate::{outcome::system_error, run::Programs};
use process::{BY_ORDER, HELD, argument};
use watch::Watch;

const NOT_HELD: &str = "no I/O is suspended for this snapshot";

/// Where the file systems on these minors are mounted.
type Places = fn(&[u32]) -> Vec<String>;

/// One hold.
struct Holder {
    held: Vec<Held>,
    /// None: there is nothing to freeze or suspend.
    process: Option<Process>,
    watches: Vec<Watch>,
}

/// The daemon's end of `holdfast hold`.
struct Process {
    order: ChildStdin,
    said: mpsc::Receiver<String>,
}

/// The holds of this daemon.
pub struct Holds {
    drbd: Arc<Drbd>,
    on: Mutex<BTreeMap<Round, Holder>>,
    /// Of the holds that have ended, until the daemon has asked.
    written: Mutex<BTreeMap<Round, WrittenResources>>,
}

impl Holds {
    /// None so far.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self { drbd: Arc::new(Drbd::new(programs)), on: Mutex::default(), written: Mutex::default() }
    }

    /// Lets go of what a killed `holdfast hold` has left, without waiting for it.
    pub fn recover(&self) {
        let drbd = Arc::clone(&self.drbd);
        drop(thread::Builder::new().name("hold".to_owned()).spawn(move || drbd.recover()));
    }

    /// Writes the dirty pages of file systems on these, so that the freeze has little to do.
    pub fn prepare(&self, held: &[Held], places: Places) -> Result<(), StepError> {
        self.check(held, false)?;

        let sync = |place: &String| {
            File::open(place)
                .and_then(|dir| Ok(nix::unistd::syncfs(dir)?))
                .map_err(|e| system_error(place, &e))
        };
        self.mount_points(held, places)?.iter().try_for_each(sync)
    }

    /// Holds them for `limit_s` seconds at most.
    pub fn hold(&self, round: &Round, held: &[Held], limit_s: u64, places: Places) -> Result<(), StepError> {
        let unsuspended = held.iter().filter(|one| one.pause != Pause::Drbd);
        let mut watches =
            unsuspended.map(|one| Watch::new(&self.drbd, one)).collect::<Result<Vec<_>, _>>()?;

        let pauses = held.iter().any(|one| one.pause != Pause::None);
        let has_work = pauses || !self.mount_points(held, places)?.is_empty();
        let process = has_work.then(|| self.start(held, limit_s)).transpose()?;

        watches.iter_mut().for_each(Watch::begin);
        self.check(held, true)?;
        self.on.lock().insert(round.clone(), Holder { held: held.to_vec(), process, watches });
        Ok(())
    }

    fn start(&self, held: &[Held], limit_s: u64) -> Result<Process, StepError> {
        let unstarted = |error: io::Error| system_error("holdfast hold", &error);
        let cmd = self
            .drbd
            .programs
            .own(DEADLINE)
            .args(["hold", &limit_s.to_string()])
            .args(held.iter().map(argument));
        let (mut child, order, output) = cmd.start().map_err(unstarted)?;

        let ((tell, said), drbd) = (mpsc::channel(), Arc::clone(&self.drbd));
        let listen = move || {
            BufReader::new(output).lines().map_while(Result::ok).for_each(|line| drop(tell.send(line)));
            drop(child.wait());
            drbd.recover();
        };
        thread::Builder::new().name("hold".to_owned()).spawn(listen).map_err(unstarted)?;

        let process = Process { order, said };
        process.expect(HELD, Duration::from_secs(limit_s) + DEADLINE).map(|()| process)
    }

    /// Runs `act` on all items during the hold, and ends the hold if one fails. It also gets what is held. They run in
    /// parallel: each ZFS snapshot waits for a transaction group, and so they share one.
    pub fn within<T: Sync>(
        &self,
        round: &Round,
        items: &[T],
        act: impl Fn(&T, &[Held]) -> Result<(), StepError> + Sync,
    ) -> Result<(), StepError> {
        let still_held = |holder: &Holder| {
            let why_ended = holder.process.as_ref().and_then(|process| process.said.try_recv().ok());
            why_ended.map_or_else(|| Ok(holder.held.clone()), |why| Err(refused(why)))
        };
        let held = self.on.lock().get(round).map_or_else(|| Err(refused(NOT_HELD)), still_held);

        held.and_then(|held| each(items, |item| act(item, &held)))
            .inspect_err(|_| drop(self.on.lock().remove(round)))
    }

    /// Ends the hold. Refused if it had ended before, or the links are not as they were.
    pub fn let_go(&self, round: &Round, all_taken: bool) -> Result<(), StepError> {
        let holder = self.on.lock().remove(round);
        if !all_taken {
            return Ok(());
        }
        let Holder { held, process, watches } = holder.ok_or_else(|| refused(NOT_HELD))?;

        // Before the thaw, which writes.
        let written: WrittenResources = watches.iter().filter_map(Watch::written).collect();
        process.map_or(Ok(()), Process::release)?;

        self.check(&held, true)?;
        each(&watches, |watch| watch.check_no_resync(&self.drbd))?;
        self.written.lock().extend((!written.is_empty()).then(|| (round.clone(), written)));
        Ok(())
    }

    /// What applications wrote during a hold that has ended in order. None: nothing, or it was asked before.
    pub fn take_written(&self, round: &Round) -> Option<WrittenResources> {
        self.written.lock().remove(round)
    }

    fn mount_points(&self, held: &[Held], places: Places) -> Result<Vec<String>, StepError> {
        let minors = held.iter().map(|one| self.drbd.minors_of(&one.resource));
        Ok(places(&minors.collect::<Result<Vec<_>, _>>()?.concat()))
    }

    fn check(&self, held: &[Held], begun: bool) -> Result<(), StepError> {
        each(held, |one| one.check(&self.drbd.needed(&one.resource)?, begun).map_err(refused))
    }
}

impl Process {
    fn release(mut self) -> Result<(), StepError> {
        // If it is gone, it has said why.
        drop(self.order.write_all(b"\n"));
        self.expect(BY_ORDER, DEADLINE)
    }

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

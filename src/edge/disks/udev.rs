//! The box's disks: udev's record of each, the kernel's facts, and an own probe, put together for
//! `model::storage::disk`.
//!
//! Why: a disk is taken by what several who know say, so all of them are asked: udev's database, sysfs, the
//! mounts, LVM and the device itself. Probing costs two processes and a read from every disk, so the answer
//! is kept as long as udev's record of the disk does not change; before a disk is claimed it is asked again.
//! All disks are asked at once, and one that does not answer holds up nobody: what it says later is a reason
//! to look again. A missed event cannot hurt, since every look is at all disks. What must not go in: whether
//! a disk is blank (model/storage/disk.rs).

mod monitor;
mod record;
mod smart;

pub use monitor::{Heard, Monitor};

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc,
        mpsc::{self, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_model::{
    report::Known,
    step::{StepClass, StepError, errors::refused},
    storage::disk::{Disk, Evidence, Opinion, PvOf, Standing, is_foreign_pv, standing, unfit},
    values::names::{DiskIdent, DiskName},
};
use parking_lot::Mutex;

use super::{blkid, residue};
use crate::{
    outcome::{step_error, system_error},
    run::{Programs, Tool, run},
};
use record::{Record, Uses};

/// The volume group of each device that LVM shows in one.
pub type PvPools = BTreeMap<String, PvOf>;

/// wipefs reads as much as blkid does, and writes some blocks.
const WIPE_DEADLINE: Duration = Duration::from_secs(60);

/// This file exists while udevd has events to work on.
const QUEUE: &str = "/run/udev/queue";

/// How long a look waits for disks when it can be told of their answers later.
const PATIENCE: Duration = Duration::from_secs(2);
/// Longer than any probe takes: each of its two programs has a deadline.
const ALL_ANSWERED: Duration = Duration::from_secs(90);

/// The own probe's last word on a disk.
struct Answer {
    /// udev's record of it when it was asked.
    of: Record,
    opinion: Opinion,
    /// A thread is asking.
    asked: bool,
}

impl Answer {
    /// Whether it has to change its record before the answer can be another. What udev does not see goes
    /// unnoticed.
    fn holds(&self) -> bool {
        match self.opinion {
            Opinion::Clean => true,
            Opinion::Found(_) => matches!(self.of.opinion(), Opinion::Found(_)),
            Opinion::Unsure(_) => false,
        }
    }
}

/// By device node.
type Answers = Mutex<BTreeMap<String, Answer>>;

/// Called when a disk answers that nobody waits for any more.
type Late = Arc<dyn Fn() + Send + Sync>;

/// The disks of this box.
pub struct Disks {
    programs: Arc<Programs>,
    answers: Arc<Answers>,
    late: Option<Late>,
    smart: smart::Verdicts,
}

impl Disks {
    /// With blkid as found at start. A look waits for all disks.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self { programs, answers: Arc::default(), late: None, smart: smart::Verdicts::default() }
    }

    /// A look waits for two seconds; `late` is called when it is time for another, because a disk has
    /// answered after all.
    pub fn telling(self, late: impl Fn() + Send + Sync + 'static) -> Self {
        Self { late: Some(Arc::new(late)), ..self }
    }

    /// All disks. `pvs` is told whether any is a PV: else LVM need not be asked.
    pub fn look(
        &self,
        pvs: impl FnOnce(bool) -> Result<PvPools, StepError>,
    ) -> Known<BTreeMap<DiskName, Disk>> {
        let all = || {
            // Checked before the records are read: the last event could end in between.
            let udev_is_done = !Path::new(QUEUE).exists();
            let records = record::all().map_err(|e| format!("udev's devices cannot be listed: {e}"))?;
            let uses = Uses::read().map_err(|e| format!("the mount table cannot be read: {e}"))?;
            let some_pv = records.iter().any(|record| record.opinion() == Opinion::Found(PV.to_owned()));
            let pvs = pvs(some_pv).map_err(|error| error.text)?;
            let seen: Vec<_> = records.iter().map(|record| (record, evidence(record, &uses, &pvs))).collect();
            // No probe would change the other answers, and a disk that is to be left alone is not read,
            // either.
            let free = |e: &Evidence| {
                e.pv_of.is_none() && e.partition_in_use.is_none() && e.mounted.is_none() && unfit(e).is_none()
            };
            self.ask(seen.iter().filter(|(_, evidence)| free(evidence)).map(|(record, _)| *record));
            let disks = seen.into_iter().map(|(record, mut evidence)| {
                let opinion = self.answers.lock().get(&record.device).map(|answer| answer.opinion.clone());
                if let Some(opinion) = opinion.filter(|_| free(&evidence)) {
                    add(&mut evidence, record, opinion);
                }
                let disk = record.disk(standing(&evidence), udev_is_done);
                let of_use = matches!(disk.standing, Standing::Claimed(_) | Standing::Blank);
                let fails = of_use && self.smart.fails(&self.programs, record, self.late.as_ref());
                let ails = fails.then(|| "SMART reports that it is failing".to_owned());
                (record.name.clone(), Disk { ails, foreign_pv: is_foreign_pv(&evidence), ..disk })
            });
            Ok(disks.collect())
        };
        all().map_or_else(Known::Unknown, Known::Known)
    }

    /// Looks at one disk with nothing remembered: Ok if it is that disk still, and blank.
    pub fn must_be_blank(&self, device: &str, ident: &DiskIdent) -> Result<(), StepError> {
        let disk = self.look_at_one(device, ident, &PvPools::new())?;
        if disk.standing == Standing::Blank {
            return Ok(());
        }
        Err(refused(format!("{device} is not blank: {}", disk.standing)))
    }

    /// Takes all signatures off a disk, and what else the own probe would find, if it is that disk still and
    /// has this on it and nothing else (`Disk::foreign`). Ok also if it is blank.
    pub fn wipe(
        &self,
        device: &str,
        ident: &DiskIdent,
        foreign: &str,
        pvs: impl FnOnce() -> Result<PvPools, StepError>,
    ) -> Result<(), StepError> {
        let disk = self.look_at_one(device, ident, &pvs()?)?;
        if disk.standing == Standing::Blank {
            return Ok(());
        }
        if disk.foreign().as_deref() != Some(foreign) {
            let text = format!(
                "{device} was not wiped: it contained {} when the wipe was requested, but is now {}",
                foreign.trim_end(),
                disk.standing
            );
            return Err(refused(text));
        }
        let wiped = run(&self.programs.cmd(Tool::Wipefs, WIPE_DEADLINE).args(["-a", device]));
        // The next look is at the device, also where udev has not seen yet that it changed.
        self.answers.lock().remove(device);
        wiped.map_err(|error| step_error(&error))?;
        residue::make_blank(Path::new(device)).map_err(|error| system_error(device, &error))
    }

    /// Wipes what is left on a disk that was a PV until now, so that it is found blank: LVM leaves the texts
    /// of its metadata behind.
    pub fn clean(&self, device: &str, ident: &DiskIdent) -> Result<(), StepError> {
        one(device, ident)?;
        self.answers.lock().remove(device);
        residue::make_blank(Path::new(device)).map_err(|error| system_error(device, &error))
    }

    /// One disk, if it is that one still, and no other calls itself so; nothing remembered.
    fn look_at_one(&self, device: &str, ident: &DiskIdent, pvs: &PvPools) -> Result<Disk, StepError> {
        let record = one(device, ident)?;
        let uses = Uses::read().map_err(|e| refused(format!("the mount table cannot be read: {e}")))?;
        let opinion = blkid::blank(&self.programs, device);
        let answer = Answer { of: record.clone(), opinion: opinion.clone(), asked: false };
        self.answers.lock().insert(device.to_owned(), answer);
        let mut evidence = evidence(&record, &uses, pvs);
        add(&mut evidence, &record, opinion);
        Ok(record.disk(standing(&evidence), false))
    }

    /// Asks each of these disks what is on it, unless that is known, and waits for the answers for a while.
    /// Who had none the last time is asked again, but not waited for. The answers of all other disks are forgotten:
    /// a PV that LVM stops listing may have died since.
    fn ask<'a>(&self, records: impl Iterator<Item = &'a Record>) {
        let records = Vec::from_iter(records);
        self.answers.lock().retain(|device, _| records.iter().any(|record| record.device == *device));

        let (done, answered) = mpsc::channel();
        for record in records {
            let mut answers = self.answers.lock();
            let last = answers.get(&record.device).filter(|answer| answer.of == *record);
            if last.is_some_and(|answer| answer.asked || answer.holds()) {
                continue;
            }
            let opinion = last.map(|answer| answer.opinion.clone());
            let done = (!matches!(opinion, Some(Opinion::Unsure(_)))).then(|| done.clone());
            let opinion =
                opinion.unwrap_or_else(|| Opinion::Unsure("the disk has not answered yet".to_owned()));
            answers.insert(record.device.clone(), Answer { of: record.clone(), opinion, asked: true });
            drop(answers);
            if let Err(error) = self.probe(record.clone(), done) {
                log::warn!("{} is not probed: {error}", record.device);
                self.answers.lock().remove(&record.device);
            }
        }
        drop(done);
        let patience = if self.late.is_some() { PATIENCE } else { ALL_ANSWERED };
        let deadline = Instant::now() + patience;
        // It also ends when the last one who could send is gone.
        while answered.recv_timeout(deadline.saturating_duration_since(Instant::now())).is_ok() {}
    }

    /// Starts a thread that puts down the answer of a disk and says so: to `done`, or where nobody listens
    /// there to `late`.
    fn probe(&self, of: Record, done: Option<Sender<()>>) -> io::Result<()> {
        let (programs, answers, late) =
            (Arc::clone(&self.programs), Arc::clone(&self.answers), self.late.clone());
        let probe = move || {
            let opinion = blkid::blank(&programs, &of.device);
            let mut answers = answers.lock();
            // Unless the disk is gone, or changed and was asked again.
            let Some(answer) = answers.get_mut(&of.device).filter(|answer| answer.of == of) else { return };
            let is_new = answer.opinion != opinion;
            (answer.opinion, answer.asked) = (opinion, false);
            drop(answers);
            let heard = done.is_some_and(|done| done.send(()).is_ok());
            if let Some(late) = late.filter(|_| is_new && !heard) {
                late();
            }
        };
        thread::Builder::new().name("probe".to_owned()).spawn(probe).map(drop)
    }
}

/// Everything but what is found on the disk itself.
fn evidence(record: &Record, uses: &Uses, pvs: &PvPools) -> Evidence {
    Evidence {
        size: record.size,
        read_only: record.read_only,
        zoned: record.zoned,
        ignore: record.ignore(),
        udev: record.opinion(),
        probe: Opinion::Unsure("not probed".to_owned()),
        partitions: record.partitions.iter().map(|part| part.name.clone()).collect(),
        partition_in_use: uses.of_partitions(record),
        holders: record.holders.clone(),
        mounted: uses.of(record),
        open_error: None,
        pv_of: pvs.get(&record.device).cloned(),
    }
}

/// Adds what the own probe says, and whether the disk is free.
fn add(evidence: &mut Evidence, record: &Record, probe: Opinion) {
    evidence.probe = probe;
    // Only where it matters: an exclusive open, however short, can be in the way of someone else's.
    if (&evidence.udev, &evidence.probe) == (&Opinion::Clean, &Opinion::Clean) {
        evidence.open_error = blkid::exclusive(&record.device);
    }
}

/// The disk at `device`, if it is `ident` still, and the only one that calls itself so.
pub fn one(device: &str, ident: &DiskIdent) -> Result<Record, StepError> {
    let records = record::all().map_err(|e| refused(format!("udev's devices cannot be listed: {e}")))?;
    let gone = || StepError { class: StepClass::Gone, text: format!("there is no disk {device} any more") };
    let record = records.iter().find(|record| record.device == device).ok_or_else(gone)?;
    if record.ident() != *ident {
        return Err(refused(format!(
            "{device} is now the disk {}, not the expected disk {ident}",
            record.ident()
        )));
    }
    if let Some(twin) = records.iter().find(|other| other.ident() == *ident && other.device != device) {
        return Err(refused(format!("{device} and {} both report the identity {ident}", twin.device)));
    }
    Ok(record.clone())
}

/// udev's and blkid's word for a PV.
const PV: &str = "LVM2_member";

#[cfg(test)]
mod tests {
    use std::{fs, process::Command};

    use super::*;

    #[test]
    fn a_disk_that_does_not_answer_holds_up_nobody_and_is_heard_later() {
        let Ok(programs) = Programs::resolve() else {
            holdfast_testkit::skip::skip("a program is not installed");
            return;
        };
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path();
        // Instead of `holdfast probe`: it answers when somebody opens the gate. Written by a process of its
        // own, since a program that is open for writing, also in another test's child, cannot be run.
        let script = "mkfifo gate; truncate -s 1M disk; printf '#!/bin/sh\nread -r line <%s/gate\necho nothing\n' $PWD >probe
            chmod +x probe";
        assert!(Command::new("sh").args(["-c", script]).current_dir(folder).status().unwrap().success());
        let (to, from) = mpsc::channel();
        let programs = Arc::new(programs.with_own(folder.join("probe")));
        let disks = Disks::new(programs).telling(move || to.send(()).unwrap());
        let device = folder.join("disk").display().to_string();
        let record = Record { device: device.clone(), ..record::tests::record(&[]) };
        let said = || disks.answers.lock()[&device].opinion.clone();

        disks.ask([&record].into_iter());
        assert!(matches!(said(), Opinion::Unsure(_)), "{:?}", said());
        let again = Instant::now();
        disks.ask([&record].into_iter());
        assert!(again.elapsed() < PATIENCE, "it was waited for twice");
        fs::write(folder.join("gate"), "\n").unwrap();
        from.recv_timeout(Duration::from_secs(60)).unwrap();
        assert_eq!(said(), Opinion::Clean);

        disks.ask([].into_iter());
        assert!(disks.answers.lock().is_empty(), "an answer outlived the time in which its disk was free");
    }
}

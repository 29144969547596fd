//! The order of start and stop, and the guard, on a machine that only takes notes.

use std::{
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use holdfast_daemon::serve::{
    access::Access,
    files::Files,
    supervisor::{Event, KILLED, Machine, Stage, Supervisor, Timing},
};
use holdfast_edge::drbd::events::{Model, parse_line};
use holdfast_model::service::Phase;
use holdfast_testkit::poll::until;

use super::isolated::config;

const START: &str = "+Volume +Mount +Addresses +Export +Units +Open";
const STOP: &str = "-Units -Addresses -Export -Mount -Volume";
const PATIENT: Timing =
    Timing { tick: Duration::from_millis(5), withdraw_after: Duration::MAX, force_after: Duration::MAX };
const HASTY: Timing = Timing { withdraw_after: Duration::ZERO, force_after: Duration::ZERO, ..PATIENT };

#[derive(Default)]
struct Fake {
    calls: Mutex<Vec<String>>,
    /// Words like `+Mount:fails` and `-Units:hangs`.
    faults: Mutex<String>,
    needs_time: Mutex<bool>,
}

impl Fake {
    fn has(&self, fault: &str) -> bool {
        self.faults.lock().unwrap().contains(fault)
    }

    fn call(&self, name: &str) -> Result<(), String> {
        self.calls.lock().unwrap().push(name.to_owned());
        until("the call is released", || !self.has(&format!("{name}:hangs")));
        if self.has(&format!("{name}:fails")) { Err(format!("{name} failed")) } else { Ok(()) }
    }
}

impl Machine for Fake {
    fn start(&self, stage: Stage, _: &dyn Fn() -> bool) -> Result<(), String> {
        self.call(&format!("+{stage:?}"))
    }

    fn undo(&self, stage: Stage) -> Result<(), String> {
        self.call(&format!("-{stage:?}"))
    }

    fn check(&self) -> Result<(), String> {
        if self.has("check") { self.call("check") } else { Ok(()) }
    }

    fn flush(&self) -> Result<(), String> {
        self.call("flush")
    }

    fn withdraw(&self, on: bool) -> Result<(), String> {
        self.call(if on { "withdraw" } else { "restore" })
    }

    fn is_shutting_down(&self) -> bool {
        self.has("shutdown")
    }

    fn force_demotion(&self) -> Result<(), String> {
        self.call("force")
    }
}

struct Run {
    fake: Arc<Fake>,
    files: Files,
    post: mpsc::Sender<Event>,
    _root: tempfile::TempDir,
}

impl Run {
    /// `state` and `marks` are written as text, since later versions have to read them.
    fn after(state: &str, marks: &[&str], timing: Timing, faults: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let (files, (post, events)) = (Files::new(root.path(), "db"), mpsc::channel());
        files.configure(&config("mount=/srv/db")).unwrap();
        std::fs::write(files.dir().join("state"), state).unwrap();
        marks.iter().for_each(|mark| std::fs::write(files.dir().join("marks").join(mark), "").unwrap());
        let fake = Arc::new(Fake { faults: faults.to_owned().into(), ..Fake::default() });
        let run = Self { fake: Arc::clone(&fake), files: files.clone(), post: post.clone(), _root: root };
        run.drbd(Access::Writable);
        thread::spawn(move || {
            Supervisor::new(&*fake, &files, timing)?
                .unwrap()
                .run((post, events), |needs| *fake.needs_time.lock().unwrap() = needs)
        });
        run
    }

    fn new(timing: Timing, faults: &str) -> Self {
        Self::after(r#"{"run":7,"phase":"pending"}"#, &[], timing, faults)
    }

    fn running(timing: Timing, faults: &str) -> Self {
        let run = Self::new(timing, faults);
        run.reaches(Phase::Running);
        assert_eq!(run.calls(), START);
        run.fake.calls.lock().unwrap().clear();
        run
    }

    fn drbd(&self, access: Access) {
        self.post.send(Event::Drbd(access)).unwrap();
    }

    fn stop(&self) {
        self.post.send(Event::Stop).unwrap();
    }

    fn set_faults(&self, faults: &str) {
        *self.fake.faults.lock().unwrap() = faults.to_owned();
    }

    /// Without repetitions.
    fn calls(&self) -> String {
        let mut calls = self.fake.calls.lock().unwrap().clone();
        calls.dedup();
        calls.join(" ")
    }

    fn reaches(&self, phase: Phase) {
        until("the phase is reached", || self.files.state().unwrap().phase == phase);
    }

    fn is_stuck(&self, why: &str) {
        until("it is stuck", || self.files.state().unwrap().stuck.as_deref() == Some(why));
        assert_eq!(self.files.state().unwrap().phase, Phase::Stopping);
    }

    /// Returns the calls.
    fn ends(self, why: Option<&str>) -> String {
        self.reaches(Phase::Ended);
        let state = self.files.state().unwrap();
        assert_eq!((state.run, state.why.as_deref(), state.stuck), (7, why, None));
        assert!(Supervisor::new(&*self.fake, &self.files, HASTY).unwrap().is_none(), "no second start");
        self.files.remove().unwrap();
        self.calls()
    }
}

#[test]
fn a_failed_start_undoes_exactly_what_it_began() {
    for (failing, undone) in [
        ("+Volume", "-Volume"),
        ("+Mount", "-Mount -Volume"),
        ("+Addresses", "-Addresses -Mount -Volume"),
        ("+Export", "-Addresses -Export -Mount -Volume"),
        ("+Units", STOP),
        ("+Open", STOP),
    ] {
        let calls = Run::new(PATIENT, &format!("{failing}:fails")).ends(Some(&format!("{failing} failed")));
        assert_eq!(calls, format!("{}{failing} {undone}", START.split(failing).next().unwrap()));
    }
}

#[test]
fn a_part_that_dies_ends_the_run_with_a_reason_except_at_shutdown() {
    for (faults, why) in [("check:fails", Some("check failed")), ("check:fails shutdown", None)] {
        let run = Run::running(PATIENT, "");
        run.set_faults(faults);
        assert_eq!(run.ends(why), format!("check {STOP}"));
    }
}

#[test]
fn the_successor_of_a_killed_process_only_undoes() {
    let marks = ["volume", "mount", "addresses", "export", "units"];
    let run = Run::after(r#"{"run":7,"phase":"running","later":1}"#, &marks, PATIENT, "");
    assert_eq!(run.ends(Some(KILLED)), STOP);
}

#[test]
fn lost_quorum_cuts_clients_off_and_then_fails_the_io_wherever_the_worker_hangs() {
    for hanging in ["+Mount", "+Export", "+Units", "check", "flush", "-Units", "-Mount"] {
        let (run, is_stop) =
            (Run::new(PATIENT, &format!("{hanging}:hangs")), hanging.starts_with('-') || hanging == "flush");
        if is_stop {
            run.reaches(Phase::Running);
            run.stop();
        }
        until("the call hangs", || run.calls().ends_with(hanging));
        run.drbd(Access::Lost("no quorum"));
        until("the stop is forced", || run.calls().ends_with(&format!("{hanging} -Addresses force")));
        run.set_faults("");
        assert!(run.ends((!is_stop).then_some("no quorum")).ends_with("-Volume"));
    }
}

#[test]
fn io_is_not_failed_while_clients_could_see_it() {
    let run = Run::running(HASTY, "-Addresses:fails");
    run.drbd(Access::Lost("no quorum"));
    run.is_stuck("-Addresses failed");
    assert!(!run.calls().contains("force") && !run.calls().contains("-Export"));
    run.set_faults("");
    run.ends(Some("no quorum"));
}

#[test]
fn a_brief_freeze_or_a_snapshot_changes_nothing() {
    for (timing, access) in [(PATIENT, Access::Frozen), (HASTY, Access::Paused)] {
        let run = Run::running(timing, "");
        run.drbd(access);
        run.drbd(Access::Writable);
        run.stop();
        assert_eq!(run.ends(None), format!("flush {STOP}"));
    }
}

#[test]
fn a_long_freeze_withdraws_the_address_until_it_thaws() {
    let run = Run::running(HASTY, "");
    run.drbd(Access::Frozen);
    run.drbd(Access::Writable);
    run.stop();
    assert_eq!(run.ends(None), format!("withdraw restore flush {STOP}"));
}

#[test]
fn a_stop_during_a_freeze_cuts_clients_off_and_waits() {
    let run = Run::running(HASTY, "");
    run.drbd(Access::Frozen);
    run.stop();
    run.is_stuck("the volume's I/O is frozen");
    until("the addresses are withdrawn", || run.calls() == "withdraw -Addresses");
    run.drbd(Access::Writable);
    assert_eq!(run.ends(None), format!("withdraw -Addresses {STOP}"));
}

#[test]
fn a_busy_mount_forces_the_demotion_and_stays_stopping() {
    let run = Run::running(HASTY, "-Mount:fails flush:fails");
    run.stop();
    run.is_stuck("-Mount failed");
    assert!(run.calls().contains("-Mount -Addresses flush force"));
    run.set_faults("");
    run.ends(None);
}

#[test]
fn a_shutdown_waits_for_a_slow_stop_but_not_for_a_frozen_or_failing_one() {
    let run = Run::running(PATIENT, "-Mount:hangs");
    let needs_time =
        |needs| until("the timeout request changes", || *run.fake.needs_time.lock().unwrap() == needs);
    run.stop();
    until("it unmounts", || run.calls().ends_with("-Mount"));
    for access in [Access::Writable, Access::Frozen, Access::Writable] {
        run.drbd(access);
        needs_time(access == Access::Writable);
    }
    run.set_faults("-Mount:fails");
    needs_time(false);
    run.set_faults("");
    run.ends(None);
}

#[test]
fn a_refused_start_does_not_force_out_an_earlier_user() {
    let run = Run::new(HASTY, "+Volume:fails -Volume:fails");
    run.is_stuck("-Volume failed");
    run.set_faults("");
    assert_eq!(run.ends(Some("+Volume failed")), "+Volume -Volume");
}

#[test]
fn drbds_state_tells_a_pause_from_a_loss() {
    let (no_quorum, no_data) =
        (Access::Lost("the volume lost quorum"), Access::Lost("the box reaches no UpToDate copy"));
    for (is_9, suspended, disk, peer, access) in [
        (true, "no", "Diskless", "UpToDate", Access::Writable),
        (true, "user", "UpToDate", "UpToDate", Access::Paused),
        (true, "user,quorum", "UpToDate", "DUnknown", no_quorum),
        (true, "no", "UpToDate quorum:no", "DUnknown", no_quorum),
        (true, "no-data", "Inconsistent", "DUnknown", no_data),
        (false, "no", "UpToDate", "Outdated", Access::Writable),
        (false, "user,fencing", "UpToDate", "DUnknown", Access::Frozen),
        (false, "fencing", "Diskless", "DUnknown", Access::Frozen),
        (false, "no", "Diskless", "DUnknown", no_data),
    ] {
        let lines = format!(
            "exists resource name:db role:Primary suspended:{suspended}
             exists device name:db volume:0 minor:1000 disk:{disk}
             exists connection name:db peer-node-id:0
             exists peer-device name:db peer-node-id:0 volume:0 peer-disk:{peer}"
        );
        let mut model = Model::default();
        lines.lines().for_each(|line| _ = model.apply(&parse_line(line).unwrap()));
        assert_eq!(Access::of(model.resources().get("db"), is_9), access, "{lines}");
    }
    assert_eq!(Access::of(None, true), Access::Demoted);
}

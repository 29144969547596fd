//! Checks of a thin pool's metadata, and what an interrupted one leaves behind.
//!
//! Why: LVM runs `thin_check` whenever it activates or deactivates a pool, and holds the group's lock meanwhile, which
//! also blocks every report. A full check takes minutes for each TiB. So LVM only runs [`QUICK`] for us. If that
//! refuses a pool, the full check runs here, outside LVM and without a lock. Another program's pool is checked as its
//! owner has configured, and is only watched.
//!
//! Sources: `_pool_callback` and `activate_lv` in LVM 2.03.16 and 2.03.31; thin-provisioning-tools 0.9.0 and 1.1.0.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use holdfast_model::step::{StepClass, StepError, errors::refused};
use parking_lot::{Mutex, MutexGuard};

use super::{DEADLINE, Lvm, site::Site};
use crate::{
    outcome::{step_error, system_error},
    run::{Cmd, NO_DEADLINE, Output, Programs, RunError, Tool, run},
};

/// For `sh -c`, with `thin_check` as `$0` and the metadata as `$1`. It fails if the superblock's flags, four bytes at
/// offset 4, are set: the only one is `needs_check`. That comes first because version 1.1 clears the flag after
/// `--skip-mappings`, even without being asked to. LVM takes exit code 2 for a missing program, and continues.
pub(super) const QUICK: &str =
    r#"cmp -s -n 4 -i 4:0 - /dev/zero <"$1" && { [ ! -x "$0" ] || "$0" -q --skip-mappings "$1"; } || exit 1"#;
/// LVM's default options. Version 1.1 also repairs leaked blocks with them.
const FULL: [&str; 2] = ["-q", "--clear-needs-check-flag"];

/// LVM's words if `_tmeta` or `_tdata` is active without its pool.
const PROHIBITED: &str = "is prohibited while logical volume";
/// LVM's words if the check has refused a pool.
const REFUSED: &str = "Check of pool";
/// A full check that left the pool unusable is repeated after this time, in case the cause was a disk that has returned since.
const REPEAT_AFTER: Duration = Duration::from_secs(3_600);
const MAPPER: &str = "/dev/mapper";
const TABLES: &str = "/run/holdfast";

#[derive(Clone, Copy, PartialEq, Eq)]
enum FullCheck {
    Running,
    /// It ran to its end then, at this `vg_seqno`, and the pool has not been activated since.
    Ended(Instant, u64),
}

/// This daemon's full checks, by [`Site::mapped_metadata`].
#[derive(Clone, Default)]
pub(super) struct FullChecks(Arc<Mutex<BTreeMap<String, FullCheck>>>);

impl FullChecks {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, FullCheck>> {
        self.0.lock()
    }

    fn is_ours(&self, metadata: &str) -> bool {
        self.all().get(metadata) == Some(&FullCheck::Running)
    }

    /// Whether anything on this box checks or repairs the site's thin pool.
    pub fn is_running(&self, site: &Site) -> bool {
        let metadata = site.mapped_metadata();
        self.is_ours(&metadata) || is_examined(&metadata)
    }

    /// Whether LVM may be checking any thin pool, with that group's lock. Also true just before the check starts.
    pub fn may_block_lvm(&self) -> bool {
        let names = fs::read_dir(MAPPER).into_iter().flatten().flatten();
        let mut names = names.filter_map(|entry| entry.file_name().into_string().ok());
        names.any(|name| name.ends_with("_tmeta") && !self.is_ours(&name) && is_unheld(&name))
    }

    /// Fails while [`Self::is_running`], so that no worker waits for it.
    pub fn refuse_during(&self, site: &Site) -> Result<(), StepError> {
        if self.is_running(site) { Err(being_checked(site)) } else { Ok(()) }
    }

    /// A repair changes the group's `seqno`, and keeps the flag.
    fn has_just_ended(&self, site: &Site, seqno: u64) -> bool {
        let check = self.all().get(&site.mapped_metadata()).copied();
        matches!(check, Some(FullCheck::Ended(at, then)) if then == seqno && at.elapsed() < REPEAT_AFTER)
    }

    /// Reserves the right to start one. A pool that is refused right after its check is damaged.
    fn reserve(&self, site: &Site, seqno: u64) -> Result<(), StepError> {
        if self.has_just_ended(site, seqno) {
            return Err(damaged(site));
        }
        match self.all().insert(site.mapped_metadata(), FullCheck::Running) {
            Some(FullCheck::Running) => Err(being_checked(site)),
            Some(FullCheck::Ended(..)) | None => Ok(()),
        }
    }

    fn end(&self, site: &Site, seqno: u64) {
        self.all().insert(site.mapped_metadata(), FullCheck::Ended(Instant::now(), seqno));
    }

    fn abort(&self, site: &Site) {
        self.all().remove(&site.mapped_metadata());
    }

    /// The pool works.
    fn forget(&self, site: &Site) {
        let metadata = site.mapped_metadata();
        self.all().retain(|name, check| *name != metadata || *check == FullCheck::Running);
    }
}

impl Lvm {
    /// Runs a command that may activate or deactivate the site's thin pool. In a pool of ours, it removes what an
    /// interrupted activation has left, and starts the full check if that is due.
    ///
    /// # Errors
    /// Busy while a check runs. Otherwise LVM's error, or a sentence with the command that the operator has to run.
    pub(super) fn run_on_thin_pool(&self, cmd: Cmd, site: &Site) -> Result<Output, StepError> {
        self.checks.refuse_during(site)?;
        let says = |error: &StepError, words: &str| error.text.contains(words);
        let is_foreign = site.foreign_thin().is_some();
        // Each attempt would repeat the owner's check, and block the repair.
        if is_foreign && !is_active(site) && self.checks.has_just_ended(site, self.seqno(site)?) {
            return Err(damaged(site));
        }

        let mut result = self.settings.run(cmd.clone(), Some(site));
        if result.as_ref().is_err_and(|error| says(error, PROHIBITED)) {
            self.checks.refuse_during(site)?;
            if is_foreign {
                return Err(half_active(site));
            }
            self.on_components(site, &["-an"], &["_tmeta", "_tdata"])?;
            result = self.settings.run(cmd, Some(site));
        }

        match result {
            Err(error) if says(&error, REFUSED) && is_foreign => {
                self.checks.end(site, self.seqno(site)?);
                Err(damaged(site))
            }
            Err(error) if says(&error, REFUSED) => self.start_full_check(site).and(Err(being_checked(site))),
            result => result.inspect(|_| self.checks.forget(site)),
        }
    }

    /// The version of the group's metadata.
    fn seqno(&self, site: &Site) -> Result<u64, StepError> {
        let said = self.lvm("vgs").args(["--noheadings", "-o", "vg_seqno"]).group(&site.vg).ask()?.stdout;
        said.trim().parse().map_err(|_| refused(format!("vg_seqno {said:?} is not a number")))
    }

    fn on_components(&self, site: &Site, how: &[&str], suffixes: &[&str]) -> Result<(), StepError> {
        let names = suffixes.iter().map(|suffix| format!("{}{suffix}", site.full_thin_pool()));
        let cmd = self.programs.cmd(Tool::Lvm, DEADLINE).arg("lvchange").args(how.iter().copied());
        self.settings.run(cmd.args(names), Some(site)).map(drop)
    }

    /// While the metadata is active by itself, LVM lets nobody activate the pool.
    fn start_full_check(&self, site: &Site) -> Result<(), StepError> {
        let (program, seqno) = (self.settings.thin_check()?, self.seqno(site)?);
        self.checks.reserve(site, seqno)?;

        let (programs, checks, changed) =
            (Arc::clone(&self.programs), self.checks.clone(), self.settings.changed.clone());
        let owned = site.clone();
        let check = move || {
            if run_full_check(&programs, program, &owned) {
                checks.end(&owned, seqno)
            } else {
                checks.abort(&owned)
            }
            changed.inspect(|changed| changed());
        };
        let spawn = || thread::Builder::new().name("thin-check".to_owned()).spawn(check);

        self.on_components(site, &["-ay", "-y"], &["_tmeta"])
            .and_then(|()| make_writable(&self.programs, &site.mapped_metadata()))
            .and_then(|()| spawn().map(drop).map_err(|error| system_error("thin_check", &error)))
            .inspect_err(|_| self.checks.abort(site))
    }
}

/// Runs the full check, and deactivates the metadata. False: it was killed.
fn run_full_check(programs: &Programs, program: PathBuf, site: &Site) -> bool {
    let (pool, metadata) = (site.full_thin_pool(), site.mapped_metadata());
    log::warn!("the thin pool {pool} needs a full check; its copies wait for that");

    // Not through `programs`: the next daemon would wait for it before it starts.
    let result = run(&Cmd::new(program, NO_DEADLINE).args(FULL).arg(format!("{MAPPER}/{metadata}")));
    match &result {
        Ok(_) => log::info!("the thin pool {pool} has passed its check"),
        Err(error) => log::warn!("{error}"),
    }

    if let Err(error) = run(&programs.cmd(Tool::Dmsetup, DEADLINE).args(["remove", "--retry", &metadata])) {
        log::warn!("{error}");
    }
    !matches!(result, Err(RunError::Failed { code: None | Some(128..), .. }))
}

/// LVM activates a component read-only, and the check has to clear the flag.
fn make_writable(programs: &Programs, name: &str) -> Result<(), StepError> {
    let dmsetup = |args: &[&str]| {
        run(&programs.cmd(Tool::Dmsetup, DEADLINE).args(args.iter().copied())).map_err(|it| step_error(&it))
    };
    let (table, file) = (dmsetup(&["table", name])?.stdout, format!("{TABLES}/{name}.table"));
    fs::create_dir_all(TABLES)
        .and_then(|()| fs::write(&file, table))
        .map_err(|it| system_error(&file, &it))?;

    let loaded = dmsetup(&["reload", name, &file]);
    drop(fs::remove_file(file));
    loaded.and_then(|_| dmsetup(&["resume", name])).map(drop)
}

/// The site's thin pool is active, so that no command checks it.
pub(super) fn is_active(site: &Site) -> bool {
    let metadata = site.mapped_metadata();
    Path::new(MAPPER).join(&metadata).exists() && !is_unheld(&metadata)
}

/// This metadata is active without its pool, and a process works on all of it.
fn is_examined(metadata: &str) -> bool {
    let device = format!("{MAPPER}/{metadata}");
    let processes = || fs::read_dir("/proc").into_iter().flatten().flatten();
    let command_line = |process: fs::DirEntry| fs::read(process.path().join("cmdline")).ok();
    is_unheld(metadata)
        && processes().filter_map(command_line).any(|line| examines(&String::from_utf8_lossy(&line), &device))
}

/// The device exists, and no other lies on it.
fn is_unheld(name: &str) -> bool {
    let device = Path::new(MAPPER).join(name);
    let holders = || {
        let sysfs = Path::new("/sys/block").join(fs::canonicalize(&device).ok()?.file_name()?);
        fs::read_dir(sysfs.join("holders")).ok()
    };
    holders().is_some_and(|mut holders| holders.next().is_none())
}

/// `command_line` is as in proc_pid_cmdline(5). The program may be any wrapper that `lvm.conf` names.
fn examines(command_line: &str, device: &str) -> bool {
    let words: BTreeSet<_> = command_line.split('\0').collect();
    words.contains(device) && !command_line.contains("--skip-mappings")
}

fn being_checked(site: &Site) -> StepError {
    StepError {
        class: StepClass::Busy,
        text: format!("the thin pool {} is being checked", site.full_thin_pool()),
    }
}

fn damaged(site: &Site) -> StepError {
    let pool = site.full_thin_pool();
    refused(format!(
        "the thin pool {pool} has failed thin_check, from the package thin-provisioning-tools: run `lvconvert \
         --repair {pool}` there"
    ))
}

fn half_active(site: &Site) -> StepError {
    let pool = site.full_thin_pool();
    refused(format!(
        "the activation of the thin pool {pool} was interrupted, and the pool is not holdfast's: run `lvchange -an \
         {pool}_tmeta {pool}_tdata` there"
    ))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The exit code of [`QUICK`] for a superblock with these flags.
    fn quick(program: &str, flags: u8) -> i32 {
        let metadata = tempfile::NamedTempFile::new().unwrap();
        fs::write(&metadata, [0xaa, 0xbb, 0xcc, 0xdd, flags, 0, 0, 0, 0xee]).unwrap();
        let status = Command::new("/bin/sh").args(["-c", QUICK, program]).arg(metadata.path()).status();
        status.unwrap().code().unwrap()
    }

    #[test]
    fn the_quick_check_refuses_a_flagged_pool_whatever_thin_check_says() {
        for (program, unflagged) in [("/bin/true", 0), ("/bin/false", 1), ("/missing", 0)] {
            assert_eq!([0, 1].map(|flags| quick(program, flags)), [unflagged, 1], "{program}");
        }
    }

    #[test]
    fn only_a_full_check_of_this_device_counts() {
        let device = "/dev/mapper/pve-data_tmeta";
        let counts = |words: &[&str]| examines(&words.join("\0"), device);
        assert!(counts(&["/usr/sbin/thin_check", "-q", "--clear-needs-check-flag", device]));
        assert!(counts(&["/usr/sbin/thin_repair", "-i", device, "-o", "/dev/mapper/pve-lvol0_pmspare"]));
        assert!(!counts(&["/bin/sh", "-c", QUICK, "/usr/sbin/thin_check", device]));
        assert!(!counts(&["/usr/sbin/thin_check", "/dev/mapper/pve-data_tmeta2"]));
    }

    #[test]
    fn one_check_runs_at_a_time_and_a_failed_one_is_not_repeated_at_once() {
        let (checks, site) =
            (FullChecks::default(), Site { vg: "holdfast-main".to_owned(), ..Site::default() });
        checks.reserve(&site, 7).unwrap();
        checks.forget(&site);
        assert_eq!(checks.reserve(&site, 7).unwrap_err().class, StepClass::Busy);

        checks.end(&site, 7);
        assert!(!checks.is_running(&site));
        let advice = checks.reserve(&site, 7).unwrap_err().text;
        assert!(advice.contains("lvconvert --repair holdfast-main/holdfast-thin"), "{advice}");

        checks.reserve(&site, 8).expect("it was repaired");

        checks.end(&site, 8);
        checks.forget(&site);
        checks.reserve(&site, 8).expect("it was activated, and flagged again");
    }
}

//! What every call of LVM is told with `--config`, and what the admin's own settings hide from LVM.
//!
//! Why: /etc/lvm is the admin's. A disk that it hides from LVM stays hidden from holdfast; and whatever it
//! has LVM print, what holdfast reads looks the same. DRBD's devices and zvols are hidden as well: what lies on
//! them belongs to the users, and opening one could promote it. What must not go in: what LVM says of groups and
//! volumes (lvm_report.rs).

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, path::PathBuf, sync::Arc};

use holdfast_model::{
    step::{StepError, errors::refused},
    values::names::DiskIdent,
};
use parking_lot::Mutex;

use super::{DEADLINE, site::Site, thin_check::QUICK};
use crate::{
    outcome::step_error,
    run::{Cmd, Output, Programs, RunError, Tool, run},
};

/// Where LVM's settings are: lvm.conf, lvmlocal.conf, and those by tag.
const FOLDER: &str = "/etc/lvm";

/// For a list of filters without accepting patterns: there one name of a device is enough to keep it out.
const NO_DRBD: &str = r#""r|^/dev/drbd|","r|^/dev/zd|""#;
/// In front of a list that may accept a device by another of its names: all that DRBD's devices have.
const NO_DRBD_BY_ANY_NAME: &str =
    r#""r|^/dev/drbd|","r|^/dev/holdfast/|","r|^/dev/block/147:|","r|^/dev/zd|""#;
/// LVM's own default, and the same as no filter.
const EVERYTHING: &str = r#""a|.*|""#;

/// After the filter. Logical volumes are not scanned, for the same reason as DRBD's devices. Disks have the
/// kernel's names, also where a filter accepts them by another. The rest is LVM's default: the form of a report,
/// warnings on standard error, and no discard of freed extents, after which our zeroes would read as noise above LUKS.
const REST: &str = concat!(
    r#"scan_lvs=0 issue_discards=0 preferred_names=["^/dev/[^/]*$"] } "#,
    r#"log { report_command_log=0 command_names=0 indent=0 prefix="  " silent=0 } "#,
    r#"report { output_format="basic" compact_output=0 compact_output_cols="" binary_values_as_numeric=0 list_item_separator="," "#,
    r#"aligned=1 buffered=1 columns_as_rows=0 headings=1 prefixes=0 quoted=1 separator=" " }"#,
);

/// LVM's backup of a group's metadata in /etc costs an fsync at each change; vgcfgbackup writes it on demand.
const NO_BACKUP: &str = "backup { backup=0 archive=0 }";
/// A shared group's backup stays current. An archive file for each snapshot would fill /etc.
const NO_ARCHIVE: &str = "backup { archive=0 }";

/// Debian's default for `thin_check_executable`.
const THIN_CHECK: &str = "/usr/sbin/thin_check";

/// LVM's words for a device that a filter keeps from it (2.03.16 to 2.03.39).
const REJECTED: &str = "device is rejected by filter config";

/// What LVM is told as long as /etc/lvm is the same.
#[derive(Debug, Default)]
struct Told {
    /// For `--config`.
    config: String,
    /// The admin's `thin_check_executable`. Empty: the check is turned off.
    thin_check: String,
    /// The admin has a filter.
    filters: bool,
    /// The disks that were asked about, and whether it hides them.
    hidden: Mutex<BTreeMap<(String, DiskIdent), bool>>,
}

impl Told {
    /// `said`: the output of lvmconfig. LVM takes a device that passes both `global_filter` and `filter`,
    /// and one on the command line replaces the admin's: ours goes where there is none, or in front of his.
    fn beside(said: &str) -> Result<Self, String> {
        let value =
            |name: &str| said.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
        let list = |name: &str| {
            let list = value(name).ok_or_else(|| format!("lvmconfig does not report {name}"))?;
            let inner = list.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(list);
            Ok::<_, String>(Some(inner).filter(|inner| !["", EVERYTHING].contains(inner)))
        };
        let (global, own) = (list("global_filter")?, list("filter")?);
        let filter = match (global, own) {
            (None, _) => format!("global_filter=[{NO_DRBD}]"),
            (Some(_), None) => format!("filter=[{NO_DRBD}]"),
            (Some(theirs), Some(_)) => format!("global_filter=[{NO_DRBD_BY_ANY_NAME},{theirs}]"),
        };
        let filters = global.or(own).is_some();
        let thin_check = value("thin_check_executable").map_or(THIN_CHECK, |path| path.trim_matches('"'));
        Ok(Self {
            config: format!("devices {{ {filter} {REST}"),
            thin_check: thin_check.to_owned(),
            filters,
            hidden: Mutex::default(),
        })
    }

    /// Makes LVM run [`QUICK`] instead of the full check.
    fn quick_check(&self) -> String {
        // LVM 2.03.31 would drop an empty argument.
        let program = if self.thin_check.is_empty() { "/bin/true" } else { &self.thin_check };
        let options = format!(r#"["-c",'{QUICK}',"{program}"]"#);
        format!(r#"global {{ thin_check_executable="/bin/sh" thin_check_options={options} }}"#)
    }
}

/// Which files there are, and when each changed.
type Stamp = Vec<(PathBuf, u64, i64, i64)>;

fn stamp() -> Stamp {
    let files = fs::read_dir(FOLDER).into_iter().flatten().flatten();
    let files = files.filter(|file| file.path().extension().is_some_and(|kind| kind == "conf"));
    let mut stamp: Vec<_> = files
        .filter_map(|file| {
            let of = fs::metadata(file.path()).ok()?;
            Some((file.path(), of.ino(), of.ctime(), of.ctime_nsec()))
        })
        .collect();
    stamp.sort();
    stamp
}

/// LVM's settings, followed as they change.
pub(super) struct Settings {
    programs: Arc<Programs>,
    last: Mutex<(Stamp, Option<Arc<Told>>)>,
    /// Called when they changed: a disk that LVM does not show any more may only be hidden now.
    pub changed: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl Settings {
    pub fn new(programs: Arc<Programs>) -> Self {
        Self { programs, last: Mutex::default(), changed: None }
    }

    /// Runs a command of LVM. An error also where LVM cannot read its own settings: it would do nothing else,
    /// either. `site`: the pool that it works on.
    pub fn run(&self, cmd: Cmd, site: Option<&Site>) -> Result<Output, StepError> {
        let told = self.now()?;
        let backup = if site.is_some_and(|site| site.backing.is_some()) { NO_ARCHIVE } else { NO_BACKUP };
        let check = site.filter(|site| site.foreign_thin().is_none()).map(|_| told.quick_check());
        let config = format!("{} {backup} {}", told.config, check.unwrap_or_default());
        run(&cmd.unsaid(["--config", config.trim_end()])).map_err(|error| step_error(&error))
    }

    /// The program for a full check of a thin pool. A flagged pool needs it even if the admin has turned checks off.
    pub fn thin_check(&self) -> Result<PathBuf, StepError> {
        let told = self.now()?;
        Ok(PathBuf::from(if told.thin_check.is_empty() { THIN_CHECK } else { &told.thin_check }))
    }

    fn now(&self) -> Result<Arc<Told>, StepError> {
        let mut last = self.last.lock();
        let stamp = stamp();
        if let Some(told) = last.1.as_ref().filter(|_| last.0 == stamp) {
            return Ok(Arc::clone(told));
        }
        let names = ["devices/global_filter", "devices/filter", "global/thin_check_executable"];
        let said =
            run(&self.programs.cmd(Tool::Lvm, DEADLINE).args(["lvmconfig", "--type", "full"]).args(names));
        let said = said.map_err(|error| step_error(&error))?.stdout;
        let told = Arc::new(Told::beside(&said).map_err(refused)?);
        let before = std::mem::replace(&mut *last, (stamp, Some(Arc::clone(&told))));
        drop(last);
        if let Some(changed) = self.changed.as_ref().filter(|_| before.1.is_some()) {
            changed();
        }
        Ok(told)
    }

    /// Whether the admin's filters keep this disk from LVM. `ident`: other words for another disk.
    pub fn hide(&self, device: &str, ident: &DiskIdent) -> Result<bool, StepError> {
        let told = self.now()?;
        if !told.filters {
            return Ok(false);
        }
        let key = (device.to_owned(), ident.clone());
        let known = || told.hidden.lock();
        if let Some(hidden) = known().get(&key) {
            return Ok(*hidden);
        }
        // It fails as well for a disk that is no PV, in other words.
        let hidden = match run(&self
            .programs
            .cmd(Tool::Lvm, DEADLINE)
            .args(["pvs", device])
            .unsaid(["--config", &format!("{} {NO_BACKUP}", told.config)]))
        {
            Ok(_) => false,
            Err(RunError::Failed { stderr, .. }) => stderr.contains(REJECTED),
            Err(error) => return Err(step_error(&error)),
        };
        known().insert(key, hidden);
        Ok(hidden)
    }
}

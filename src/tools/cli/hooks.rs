//! `holdfast hooks`: runs executables when lines appear in `debug/problems` or leave it.
//!
//! It is a process of its own for two reasons. The daemon's unit forbids the changes of user and group that sending mail
//! needs, and the daemon could not report its own death.

mod trust;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{self, Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_core::status::problem::{CLUSTER, Code, Problem};
use holdfast_edge::{
    run::{self, Cmd, NO_DEADLINE},
    system::setup::host_name,
};
use holdfast_model::util::ascii;

use super::{Global, Outcome, fail, say, warn};
use crate::client::Tree;

/// A restart or an upgrade of the daemon takes less.
const DOWN_AFTER: Duration = Duration::from_secs(60);
/// The pause between two reads.
const EVERY: Duration = Duration::from_secs(2);
/// The kernel limits the length of a variable, so each line of `HOLDFAST_TEXT` is cut off here.
const LINE_CHARS: usize = 2_000;
/// The most lines in `HOLDFAST_TEXT`.
const TEXT_LINES: usize = 20;

/// Runs until it is killed. It keeps no state, so it begins by reporting the problems that there are.
pub(super) fn run(args: &Global, dir: &Path, timeout: Duration) -> Outcome {
    let timeout = if timeout.is_zero() { NO_DEADLINE } else { timeout.min(NO_DEADLINE) };
    let hooks = Hooks { mount: args.mount(), dir: path::absolute(dir)?, timeout };
    hooks.executables().or_else(|error| {
        fail(format!(
            "{dir:?} cannot be read ({error}): if this directory for hooks is missing, create it with \
             mkdir -p"
        ))
    })?;
    say(format_args!("following the problems of {}", hooks.mount.display()));
    let (mut reported, mut answered, mut was_leader) = (BTreeSet::new(), Instant::now(), false);
    loop {
        let (text, mut open) = (hooks.read("debug/problems").filter(|text| text != "-"), reported.clone());
        let (me, leader) = (
            hooks.read("debug/box").unwrap_or_else(host_name),
            hooks.read("leader").unwrap_or("-".to_owned()),
        );
        let leads = text.is_some() && me == leader;
        if let Some(text) = text {
            (open, answered) = (text.lines().map(str::to_owned).collect(), Instant::now());
        } else if answered.elapsed() >= DOWN_AFTER {
            open.insert(format!(
                "daemon-down {CLUSTER} the daemon does not answer in {}",
                hooks.mount.display()
            ));
        }
        // Hooks may act on the leader only, and the previous one may have died before it got to a problem.
        let new = if leads && !was_leader { open.clone() } else { &open - &reported };
        for (event, lines) in [("cleared", &reported - &open), ("problem", new)] {
            by_code(&lines).values().for_each(|problems| hooks.call(event, problems, &me, &leader));
        }
        (reported, was_leader) = (open, leads);
        sleep(EVERY);
    }
}

/// One dead box degrades many volumes, which should be one mail.
fn by_code(lines: &BTreeSet<String>) -> BTreeMap<&str, Vec<Problem>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for line in lines {
        let [code, path, text] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { continue };
        // The daemon may be newer than this process.
        let problem = Code::named(code).unwrap_or(Code::DaemonNotice).at(path, text);
        all.entry(code).or_default().push(Problem { code: code.to_owned(), ..problem });
    }
    all
}

struct Hooks<'a> {
    mount: &'a Path,
    dir: PathBuf,
    timeout: Duration,
}

impl Hooks<'_> {
    /// A daemon that hangs blocks this until its watchdog kills it.
    fn read(&self, name: &str) -> Option<String> {
        Tree { mount: self.mount }.read(name).ok()
    }

    /// In the order of their names, without what editors and dpkg leave behind.
    fn executables(&self) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir)?.flatten() {
            let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            if name.starts_with(['.', '#']) || name.ends_with('~') || name.contains(".dpkg-") {
                continue;
            }
            let is_executable =
                || fs::metadata(&path).is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0);
            match trust::weak_point(&path) {
                Ok(None) if is_executable() => found.push(path),
                Ok(Some(weak)) => warn(format_args!(
                    "{path:?} is skipped, since others can change it through {weak:?}: move the hook, or \
                     chown -h root and chmod go-w that path"
                )),
                Ok(None) | Err(_) => {
                    warn(format_args!("{path:?} is skipped, since it is not executable: chmod 755 it"))
                }
            }
        }
        found.sort();
        Ok(found)
    }

    fn call(&self, event: &str, problems: &[Problem], me: &str, leader: &str) {
        let Some(first) = problems.first() else { return };
        let texts: Vec<_> = problems
            .iter()
            .take(TEXT_LINES)
            .map(|problem| format!("{:.LINE_CHARS$}", problem.text))
            .collect();
        let env = [
            ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned()),
            ("HOLDFAST_EVENT", event.to_owned()),
            ("HOLDFAST_CODE", first.code.clone()),
            ("HOLDFAST_SEVERITY", first.severity.as_str().to_owned()),
            ("HOLDFAST_PATH", first.path.clone()),
            ("HOLDFAST_COMMAND", first.command.clone()),
            ("HOLDFAST_TEXT", texts.join("\n")),
            ("HOLDFAST_COUNT", problems.len().to_string()),
            ("HOLDFAST_BOX", me.to_owned()),
            ("HOLDFAST_LEADER", leader.to_owned()),
        ];
        let all = self
            .executables()
            .inspect_err(|error| warn(format_args!("{:?} cannot be read: {error}", self.dir)));
        for path in all.unwrap_or_default() {
            let cmd = Cmd::new(path, self.timeout).env(env.clone());
            match run::run(&cmd) {
                Ok(_) => say(ascii::line(&format!("{event} {}: {}: done", first.code, cmd.text()))),
                Err(error) => warn(ascii::line(&format!("{event} {}: {error}", first.code))),
            }
        }
    }
}

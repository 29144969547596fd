//! The calls of restic, as versions 0.14 and 0.18 take them ("Scripting" in its manual).

use std::{
    env,
    fs::{self, DirBuilder},
    io::{self, PipeReader},
    os::unix::fs::{DirBuilderExt, FileExt},
    path::Path,
    process::{Command, Stdio},
};

use serde::Deserialize;
use serde_json::Value;

use super::child::{Child, OwnTurn, buffer, text_of};
use crate::{
    core::model::{
        backup::{Repository, Secrets},
        values::size::Size,
    },
    failure::{Failure, Outcome, fail},
};

/// What restic's error says if another process has a conflicting lock.
pub(super) const LOCKED: &str = "already locked";
/// Any box may continue another's backups, so none puts its own name on them.
const HOST: &str = "--host=holdfast";

/// The directory for restic's cache and for temporary files.
pub(super) fn work_dir() -> Result<&'static Path, Failure> {
    let dir = Path::new("/var/cache/holdfast");
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir.join("restic"));
    made.map(|()| dir).or_else(|error| fail(format!("{dir:?} cannot be written ({error}): run this as root")))
}

/// A target with all that is needed to open it.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) address: Repository,
    secrets: Secrets,
    pub(super) timeout_s: u64,
    pub(super) limit: Option<Size>,
}

impl Site {
    /// Fails if a secret is missing.
    pub(super) fn new(address: Repository, secrets: Secrets, timeout_s: u64) -> Result<Self, Failure> {
        match secrets.missing(&address) {
            Some(name) => fail(format!("{:?} needs {name}", address.as_str())),
            None => Ok(Self { address, secrets, timeout_s, limit: None }),
        }
    }

    /// The repository in this directory of the target.
    pub(super) fn repository(&self, name: &str) -> Restic {
        Restic { address: format!("{}/{name}", self.address.as_str()), site: self.clone() }
    }
}

/// One of restic's snapshots. That word is taken here.
#[derive(Deserialize)]
pub(super) struct Entry {
    pub(super) id: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Entry {
    /// The value of the tag `KEY=VALUE`.
    pub(super) fn tag(&self, key: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(key)?.strip_prefix('='))
    }

    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.tag(key)?.parse().ok()
    }
}

/// One repository.
#[derive(Clone)]
pub(super) struct Restic {
    pub(super) site: Site,
    pub(super) address: String,
}

impl Restic {
    /// Secrets go into the environment, which only root can read.
    fn command(&self, program: &str, args: &[&str]) -> Result<Command, Failure> {
        let mut command = Command::new(program);
        let is_foreign = |name: &str| ["RESTIC_", "AWS_", "MINIO_"].iter().any(|it| name.starts_with(it));
        command.env_clear().envs(env::vars_os().filter(|(name, _)| !is_foreign(&name.to_string_lossy())));
        command.envs(self.site.secrets.iter()).env("RESTIC_CACHE_DIR", work_dir()?.join("restic"));
        command.args(args).args(["--quiet", "--repo", &self.address]).current_dir("/").stdin(Stdio::null());
        command.args(self.site.limit.map(|rate| format!("--limit-upload={}", rate.bytes() >> 10)));
        Ok(command)
    }

    /// A server may repeat a key in its error, and errors become public.
    pub(super) fn wait(&self, child: Child, own_turn: &OwnTurn) -> Outcome {
        let secrets = self.site.secrets.iter().filter(|(name, _)| !name.ends_with("REGION"));
        child
            .wait(self.site.timeout_s, own_turn)
            .or_else(|it| fail(secrets.fold(it.text, |text, (_, value)| text.replace(value, "..."))))
    }

    fn output(&self, mut command: Command) -> Result<String, Failure> {
        let output = buffer()?;
        command.stdout(output.try_clone()?);
        self.wait(Child::start("restic", "restic", command)?, &OwnTurn::default())?;
        Ok(text_of(&output)?)
    }

    /// Tries once more after removing stale locks, if one is in the way.
    fn run_with(&self, args: &[&str], prepare: impl Fn(&mut Command) -> Outcome) -> Result<String, Failure> {
        let attempt = || {
            let mut command = self.command("restic", args)?;
            prepare(&mut command).and_then(|()| self.output(command))
        };
        attempt().or_else(|it| {
            if it.text.contains(LOCKED) { self.unlock().and_then(|()| attempt()) } else { Err(it) }
        })
    }

    /// Returns its output.
    pub(super) fn run(&self, args: &[&str]) -> Result<String, Failure> {
        self.run_with(args, |_| Ok(()))
    }

    /// restic tests a lock of this host by sending SIGHUP to its PID (`processExists` in lock_unix.go), which after
    /// a reboot may be a guest's. If no restic runs here, an empty PID namespace gives the right answer harmlessly.
    fn unlock(&self) -> Outcome {
        let is_restic = |it: fs::DirEntry| {
            fs::read_to_string(it.path().join("stat"))
                .is_ok_and(|stat| stat.contains("(restic) ") && !stat.contains(") Z"))
        };
        let command = match fs::read_dir("/proc")?.flatten().any(is_restic) {
            true => self.command("restic", &["unlock"]),
            false => self.command("unshare", &["--pid", "--kill-child", "restic", "unlock"]),
        };
        self.output(command?).map(drop)
    }

    pub(super) fn entries(&self) -> Result<Vec<Entry>, Failure> {
        let all: Option<_> = serde_json::from_str(&self.run(&["snapshots", "--json", "--no-lock", HOST])?)?;
        Ok(all.unwrap_or_default())
    }

    /// Adds an entry that consists of its tags, which are separated by commas.
    pub(super) fn note(&self, tags: &str) -> Outcome {
        let feed = |command: &mut Command| {
            let text = buffer()?;
            text.write_all_at(b"See the tags.\n", 0)?;
            command.stdin(text);
            Ok(())
        };
        self.run_with(&["backup", HOST, "--force", "--stdin", "--stdin-filename=note", "--tag", tags], feed)
            .map(drop)
    }

    /// Stores a directory. Files with the same size and mtime as in `parent` are not read. Returns the new entry's
    /// id, or its beginning, and the bytes that were new.
    pub(super) fn store(
        &self,
        dir: &Path,
        parent: Option<&str>,
        tags: &str,
    ) -> Result<(String, u64), Failure> {
        let parent = parent.map_or_else(|| "--force".to_owned(), |id| format!("--parent={id}"));
        // getcwd(2) fails in a detached mount, and Go asks PWD first.
        let enter = |command: &mut Command| {
            command.current_dir(dir).env("PWD", dir);
            Ok(())
        };
        let args =
            ["backup", HOST, "--json", "--cleanup-cache", "--ignore-inode", &parent, "--tag", tags, "."];
        let summary = |line: &str| {
            let json: Value = serde_json::from_str(line).ok()?;
            Some((json["snapshot_id"].as_str()?.to_owned(), json["data_added"].as_u64()?))
        };
        self.run_with(&args, enter)?
            .lines()
            .rev()
            .find_map(summary)
            .map_or_else(|| fail("restic did not name the new backup"), Ok)
    }

    /// Starts a command whose output is read as it comes.
    pub(super) fn stream(&self, args: &[&str]) -> Result<(Child, PipeReader), Failure> {
        let (mut command, (output, writer)) = (self.command("restic", args)?, io::pipe()?);
        command.stdout(writer);
        Ok((Child::start("restic", "restic", command)?, output))
    }
}

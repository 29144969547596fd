//! The calls of restic, as versions 0.14 to 0.20 take them ("Scripting" in its manual).

use std::{
    env, fs,
    os::unix::fs::FileExt,
    path::Path,
    process::{Command, Stdio},
};

use holdfast_model::{
    backup::{Repository, Secrets},
    values::size::Size,
};
use serde_json::Value;

use crate::{
    backup::{
        child::{Child, Control, buffer, text_of, work_dir},
        decide::listing::{Entry, Listing},
    },
    failure::{Failure, Kind, Outcome, fail},
};

/// Any box may continue another's backups, so none puts its own name on them.
const HOST: &str = "--host=holdfast";
/// A command line holds 2 MiB.
pub(super) const IDS_AT_ONCE: usize = 10_000;

/// How a directory, SFTP and S3 say that a repository's `config` does not exist.
const NO_CONFIG: [&str; 3] =
    ["no such file or directory", "file does not exist", "The specified key does not exist"];

/// Version 0.14 has one exit code for all failures, so this reads its errors.
fn classify(errors: &str) -> Kind {
    let says_absent = |line: &str| {
        line.contains("unable to open config file") && NO_CONFIG.iter().any(|it| line.contains(it))
            || line.contains("The specified bucket does not exist")
    };
    if errors.lines().any(says_absent) {
        Kind::Absent
    } else if errors.contains("already locked") {
        Kind::Locked
    } else if errors.contains("Unknown blob") {
        Kind::Unindexed
    } else if errors.contains("Fatal: There were ") {
        Kind::SomeUnread
    } else {
        unread_entry(errors).map_or(Kind::Other, Kind::UnreadEntry)
    }
}

/// The entry that the last such error names (`LoadSnapshot` in snapshot.go).
fn unread_entry(errors: &str) -> Option<u32> {
    short_id(errors.rsplit_once("failed to load snapshot ")?.1)
}

/// The eight hex digits that `text` begins with.
fn short_id(text: &str) -> Option<u32> {
    u32::from_str_radix(text.get(..8)?, 16).ok()
}

/// It passes the filter [`HOST`].
fn is_own(entry: &Entry) -> bool {
    HOST.strip_prefix("--host=") == Some(&entry.hostname)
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
        if let Some(kib) = self.site.limit.map(|rate| rate.bytes() >> 10) {
            command.args([format!("--limit-upload={kib}"), format!("--limit-download={kib}")]);
        }
        Ok(command)
    }

    /// Returns its output and its warnings. A server may repeat a key in its error, and errors become public.
    fn output(&self, mut command: Command, control: &Control) -> Result<(String, String), Failure> {
        let output = buffer()?;
        command.stdout(output.try_clone()?);
        let secrets = self.site.secrets.iter().filter(|(name, _)| !name.ends_with("REGION"));
        let mask = |it: Failure| Failure {
            text: secrets.fold(it.text, |text, (_, value)| text.replace(value, "...")),
            ..it
        };

        let child = Child::start("restic", "restic", command)?;
        let warnings = child.wait(self.site.timeout_s, control, classify).map_err(mask)?;
        Ok((text_of(&output)?, warnings))
    }

    /// Tries once more after removing stale locks, if one is in the way.
    fn run_with(
        &self,
        args: &[&str],
        control: &Control,
        prepare: impl Fn(&mut Command) -> Outcome,
    ) -> Result<String, Failure> {
        let attempt = || {
            let mut command = self.command("restic", args)?;
            prepare(&mut command)?;
            self.output(command, control).map(|(output, _)| output)
        };
        attempt().or_else(|it| {
            if it.kind == Kind::Locked { self.unlock().and_then(|()| attempt()) } else { Err(it) }
        })
    }

    /// Returns its output.
    pub(super) fn run(&self, args: &[&str]) -> Result<String, Failure> {
        self.run_with(args, &Control::default(), |_| Ok(()))
    }

    /// Writes the files of an entry into a directory. `options` choose them.
    pub(super) fn restore(&self, entry: &str, into: &Path, options: &[String], control: &Control) -> Outcome {
        let target = format!("--target={}", into.display());
        let args = ["restore", entry, &target].into_iter().chain(options.iter().map(String::as_str));
        self.run_with(&Vec::from_iter(args), control, |_| Ok(())).map(drop)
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
        self.output(command?, &Control::default()).map(drop)
    }

    /// Leaves out the entries that cannot be read. From version 0.20 on, restic lists none if there is such an entry.
    pub(super) fn list(&self) -> Result<Listing, Failure> {
        match self.list_chosen(&[HOST]) {
            Err(Failure { kind: Kind::UnreadEntry(_), .. }) => self.list_by_id(),
            listed => listed,
        }
    }

    /// Before version 0.20, restic exits with 0 even if it could not list or load them, and only warns (find.go).
    fn list_chosen(&self, filter_or_ids: &[&str]) -> Result<Listing, Failure> {
        let command =
            self.command("restic", &[&["snapshots", "--json", "--no-lock"], filter_or_ids].concat())?;
        let (json, warnings) = self.output(command, &Control::default())?;
        if warnings.contains("could not load snapshots") {
            return fail(format!("restic cannot list {}: see restic snapshots", self.address));
        }

        let entries = serde_json::from_str::<Option<_>>(&json)?.unwrap_or_default();
        let is_whole = !["could not load snapshot", "Ignoring "].iter().any(|it| warnings.contains(it));
        Ok(Listing { entries, is_whole })
    }

    /// Names each entry, and drops those at which restic gives up. restic takes no filter together with ids.
    fn list_by_id(&self) -> Result<Listing, Failure> {
        let ids = self.run(&["list", "snapshots", "--no-lock"])?;
        let mut left = Vec::from_iter(ids.lines());
        let mut all = Listing { entries: Vec::new(), is_whole: true };

        while !left.is_empty() {
            let count = left.len().min(IDS_AT_ONCE);
            match self.list_chosen(&left[..count]) {
                Ok(part) => {
                    all.entries.extend(part.entries.into_iter().filter(is_own));
                    all.is_whole &= part.is_whole;
                    left.drain(..count);
                }
                Err(failure) => {
                    let is_unread = |id: &&str| short_id(id).map(Kind::UnreadEntry) == Some(failure.kind);
                    left.remove(left.iter().position(is_unread).ok_or(failure)?);
                    all.is_whole = false;
                }
            }
        }
        Ok(all)
    }

    /// Only after [`verdict`](crate::backup::decide::init::verdict) has allowed it.
    pub(super) fn init(&self) -> Result<Listing, Failure> {
        // Only a directory can be listed without its `config`.
        if self.address.starts_with('/')
            && fs::read_dir(Path::new(&self.address).join("keys")).is_ok_and(|mut it| it.next().is_some())
        {
            return fail(format!(
                "{} has keys but no config: put that back, or remove the directory",
                self.address
            ));
        }

        let advice = format!("if that persists and {} has only keys, remove them", self.address);
        self.run(&["init"]).map_err(|it| it.advise(&advice))?;
        Ok(Listing { entries: Vec::new(), is_whole: true })
    }

    /// Adds an entry that consists of its tags, which are separated by commas.
    pub(super) fn note(&self, tags: &str) -> Outcome {
        let feed = |command: &mut Command| {
            let text = buffer()?;
            text.write_all_at(b"See the tags.\n", 0)?;
            command.stdin(text);
            Ok(())
        };
        self.run_with(
            &["backup", HOST, "--force", "--stdin", "--stdin-filename=note", "--tag", tags],
            &Control::default(),
            feed,
        )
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
        // Otherwise each directory is stored again if the mount has another device number. Other versions lack the
        // flag, and refuse an unknown one.
        let version = self.run(&["version"])?;
        let has_flag = (17..=20).any(|minor| version.starts_with(&format!("restic 0.{minor}.")));
        // getcwd(2) fails in a detached mount, and Go asks PWD first.
        let enter = |command: &mut Command| {
            command.envs(has_flag.then_some(("RESTIC_FEATURES", "device-id-for-hardlinks")));
            command.current_dir(dir).env("PWD", dir);
            Ok(())
        };
        let args =
            ["backup", HOST, "--json", "--cleanup-cache", "--ignore-inode", &parent, "--tag", tags, "."];
        let summary = |line: &str| {
            let json: Value = serde_json::from_str(line).ok()?;
            Some((json["snapshot_id"].as_str()?.to_owned(), json["data_added"].as_u64()?))
        };
        self.run_with(&args, &Control::default(), enter)?
            .lines()
            .rev()
            .find_map(summary)
            .map_or_else(|| fail("restic did not name the new backup"), Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_answer_is_absence() {
        let kind = |cause| {
            classify(&format!("Fatal: unable to open config file: {cause}\nIs there a repository?\n"))
        };
        for cause in [
            "stat /backup/catalog/config: no such file or directory",
            "Lstat: file does not exist",
            "Stat: The specified key does not exist.",
            "Stat: The specified bucket does not exist",
        ] {
            assert_eq!(kind(cause), Kind::Absent, "{cause}");
        }
        for cause in [
            "Stat: Access Denied.",
            "Stat: 503 Service Unavailable",
            "stat /backup/catalog/config: stale file handle",
            "Stat: dial tcp: lookup host: no such host",
        ] {
            assert_eq!(kind(cause), Kind::Other, "{cause}");
        }
        assert_eq!(
            classify("Load(<data/8a>) returned error: open /backup/data/8a: no such file or directory"),
            Kind::Other
        );
    }
}

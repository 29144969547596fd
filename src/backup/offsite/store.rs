//! One backup of one snapshot, its check, and retention.

use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{
    catalog::{self, Backup},
    check,
    child::STALLED,
    claim::Claim,
    manifest::{MANIFEST, Manifest, SETTINGS},
    restic::{Entry, LOCKED, Restic, Site, work_dir},
    settings::Settings,
};
use crate::{
    backup::send::Source,
    console::{say, warn},
    core::model::{
        backup::Plan,
        values::{schedule::Keep, size::Size},
    },
    edge::fuse::segments::{Device, Segments},
    failure::{Failure, Outcome, fail},
};

/// What the command line adds to the schedule.
#[derive(Clone, Copy)]
pub(crate) struct Extras {
    pub(crate) full: bool,
    pub(crate) check: bool,
}

pub(super) struct Job<'a> {
    pub(super) site: &'a Site,
    pub(super) plan: &'a Plan,
    pub(super) extras: Extras,
    pub(super) new: &'a Source,
    /// When `new` was taken, in seconds since 1970.
    pub(super) at_s: u64,
    /// The previous run's snapshot, if this box has it.
    pub(super) base: Option<Source>,
    pub(super) settings: &'a Settings,
}

impl Job<'_> {
    /// Earlier backups expire only after the new one is complete, recorded and, if that is due, checked.
    pub(super) fn run(&self, claim: &mut Claim<'_>) -> Outcome {
        let (restic, name, before) =
            (self.site.repository(&claim.id), claim.volume.name.clone(), claim.state.clone());
        let entries = self.open(&restic)?;
        let earlier = Backup::among(&entries);
        let checks = self.extras.check
            || earlier.is_empty()
            || self.at_s.abs_diff(before.checked_s) >= self.plan.check_s;
        if checks || earlier.last().is_some_and(|last| last.name != name) {
            catalog::register(self.site, &claim.id, &name)?;
        }
        let (manifest, parent) = self.manifest(&restic, &earlier)?;
        let backup = self.upload(&restic, &name, &manifest, parent)?;
        let sample =
            checks.then(|| check::mismatch(&restic, &backup.entry, &manifest, self.new, before.checked_s));
        if sample.is_some() {
            // Also a check that was not due is repeated until it passes.
            claim.state.checked_s = before.checked_s.min(self.at_s.saturating_sub(self.plan.check_s));
        }
        if let Some(Ok(Some(path))) = &sample {
            claim.state.stored.base = None;
            return fail(format!(
                "{path} differs from the snapshot, so earlier backups may be wrong too; the next run reads \
                 everything; to compare the copies: echo verify > volumes/{name}/check"
            ));
        }
        backup.confirm(&restic)?;
        claim.state.stored.at_s = Some(self.at_s);
        claim.state.stored.base = Some(self.new.named.name.to_string());
        claim.save()?;
        if let Some(sample) = sample {
            sample
                .and_then(|_| restic.run(&["check", "--no-lock"]))
                .or_else(|it| fail(format!("the check of {} did not pass: {}", restic.address, it.text)))?;
            claim.state.checked_s = self.at_s;
            say(format_args!("{name}: the stored data passed its check"));
        }
        let Some(keep) = &self.plan.keep else { return Ok(()) };
        match expire(&restic, &expired(&entries, keep, before.stored.at_s, self.at_s)) {
            // By a restore, or for half an hour by a box that has died.
            Err(it) if it.text.contains(LOCKED) => {
                warn(format_args!("{name}: old backups stay until the next run: {}", it.text))
            }
            result => result.or_else(|it| fail(format!("old backups cannot be removed: {}", it.text)))?,
        }
        Ok(())
    }

    /// Creates the repository only beside a catalog with the same password, never in an empty mount point.
    fn open(&self, restic: &Restic) -> Result<Vec<Entry>, Failure> {
        restic.entries().or_else(|failure| {
            if failure.text.contains(STALLED) {
                return Err(failure);
            }
            catalog::volumes(self.site).map_err(|it| {
                it.advise("if the target or its secrets are new, run holdfast offsite setup")
            })?;
            restic.run(&["init"]).map(|_| Vec::new()).map_err(|it| it.advise(&failure.text))
        })
    }

    /// With the entry whose unchanged segments are reused. That must be the backup of exactly the base snapshot.
    fn manifest<'b>(
        &self,
        restic: &Restic,
        earlier: &'b [Backup],
    ) -> Result<(Manifest, Option<&'b str>), Failure> {
        let build = |parent, changes| {
            Manifest::new(self.new.head(None), self.settings.volumes_of(&self.site.address), parent, &changes)
        };
        if let Some(base) = self.base.as_ref().filter(|_| !self.extras.full)
            && let Some(parent) = earlier.iter().rfind(|it| it.snapshot == base.named.id)
        {
            let changes =
                self.new.devices.iter().map(|(nr, new)| Ok((*nr, new.changes_since(base.device(*nr)?)?)));
            let incremental =
                |changes| Ok(build(Some(Manifest::parse(&parent.text(restic, MANIFEST)?)?), changes));
            match changes.collect::<Result<_, Failure>>().and_then(incremental) {
                Ok(manifest) => return Ok((manifest, Some(&parent.entry))),
                Err(it) => warn(format_args!("{}: all data is read: {}", parent.name, it.text)),
            }
        }
        Ok((build(None, self.new.devices.iter().map(|(nr, new)| (*nr, new.changed(None))).collect()), None))
    }

    fn upload(
        &self,
        restic: &Restic,
        name: &str,
        manifest: &Manifest,
        parent: Option<&str>,
    ) -> Result<Backup, Failure> {
        let devices = self.new.devices.iter().map(|(nr, it)| {
            Ok(Device {
                number: *nr,
                file: it.file.try_clone()?,
                length: it.length,
                mtimes: manifest.segments[nr].clone(),
            })
        });
        let read_bytes = Arc::<AtomicU64>::default();
        let segments = Segments {
            texts: vec![
                (MANIFEST, serde_json::to_string(manifest)?),
                (SETTINGS, format!("{}\n", self.settings.text)),
            ],
            mtime: manifest.generation,
            devices: devices.collect::<io::Result<_>>()?,
            read_bytes: Arc::clone(&read_bytes),
        };
        let backup = Backup {
            entry: String::new(),
            name: name.to_owned(),
            at_s: self.at_s,
            snapshot: self.new.named.id.clone(),
            bytes: manifest.head.devices.values().sum(),
        };
        let mounted = segments.mount(&work_dir()?.join("segments"))?;
        let (entry, added) = restic.store(&mounted.path(), parent, &backup.tags())?;
        let [read, all, added] =
            [read_bytes.load(Ordering::Relaxed), backup.bytes, added].map(|it| Size(it).about());
        say(format_args!(
            "{name}: read {read} of {all}, and added {added} to {}",
            self.site.address.as_str()
        ));
        Ok(Backup { entry, ..backup })
    }
}

/// The entries that go once there is a backup of `now_s`. `recorded_s` is the time of the one before it.
///
/// restic omits an entry that it fails to load, which makes a good backup look unconfirmed. So an unconfirmed one
/// goes only if it was never recorded, or is older than all that stay.
fn expired<'a>(entries: &'a [Entry], keep: &Keep, recorded_s: Option<u64>, now_s: u64) -> Vec<&'a str> {
    let complete: BTreeSet<_> =
        Backup::among(entries).iter().map(|it| it.at_s).filter(|at_s| *at_s < now_s).chain([now_s]).collect();
    let kept = keep.of(&complete);
    let is_superseded = |at_s| complete.first() < kept.first() && Some(&at_s) < kept.first();
    let goes = |at_s: u64| {
        let is_known =
            complete.contains(&at_s) || recorded_s.is_some_and(|it| it < at_s) || is_superseded(at_s);
        at_s < now_s && is_known && !kept.contains(&at_s)
    };
    entries.iter().filter(|it| it.number("time").is_some_and(goes)).map(|it| it.id.as_str()).collect()
}

fn expire(restic: &Restic, ids: &[&str]) -> Outcome {
    // A command line holds 2 MiB.
    ids.chunks(10_000).try_for_each(|ids| restic.run(&[&["forget", "--prune"], ids].concat()).map(drop))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_backups_that_are_known_to_be_spare_expire() -> Outcome {
        let mut all = vec![json!({"id": "foreign"})];
        // 30 was recorded but its confirmation is unreadable, 40 was killed, and 90 is from a wrong clock.
        for (time, is_confirmed) in [(10, true), (20, true), (30, false), (40, false), (90, true)] {
            let (id, tag) = (format!("data--{time}"), format!("time={time}"));
            all.push(json!({"id": id, "tags": [tag, "volume=db", "snapshot=s", "bytes=1"]}));
            all.extend(
                is_confirmed
                    .then(|| json!({"id": format!("note--{time}"), "tags": [tag, format!("complete={id}")]})),
            );
        }
        let entries: Vec<Entry> = serde_json::from_value(all.into())?;
        assert_eq!(expired(&entries, &Keep::parse("2")?, Some(30), 50), ["data--10", "note--10", "data--40"]);
        assert_eq!(expired(&entries, &Keep::parse("3")?, None, 50), [""; 0]);
        Ok(())
    }
}

//! One backup of one snapshot, its check, and retention.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use holdfast_daemon::fuse::segments::{Device, Segments};
use holdfast_model::{
    backup::{Plan, State},
    values::size::Size,
};

use super::{
    catalog::{self, Opening},
    check::Checker,
    expire,
    manifest::{MANIFEST, Manifest, SETTINGS},
    options::Extras,
    restic::{Restic, Site},
    settings::Settings,
};
use crate::{
    backup::{
        child::work_dir,
        claim::Claim,
        decide::{
            checks::{self, Check},
            listing::{Backup, Listing},
            retention::Retention,
        },
        send::Source,
    },
    console::{say, warn},
    failure::{Failure, Outcome, fail},
};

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
    /// The id of the volume's group.
    pub(super) group: String,
    /// The ids of all volumes in its set, if it has one.
    pub(super) set: Vec<String>,
}

impl Job<'_> {
    /// Earlier backups expire only after the new one is complete and recorded, and while no damage is known.
    pub(super) fn run(&self, claim: &mut Claim<'_>) -> Outcome {
        let (id, name, before) = (&claim.id.clone(), &claim.volume.name.clone(), &claim.state.clone());
        let restic = &self.site.repository(id);
        let opening =
            Opening { id, name, is_recorded: before.stored.at_s.is_some(), may_start_over: self.extras.init };
        let listing = opening.open(restic)?;
        let earlier = listing.backups();

        let (manifest, parent) = self.manifest(restic, &earlier)?;
        let new = &self.upload(restic, name, &manifest, parent)?;
        let check = checks::due(self.plan, before, self.at_s, self.extras.check || earlier.is_empty());
        let checker = Checker { restic, new, manifest: &manifest, source: self.new, seed: before.checked_s };
        self.confirm(claim, &checker, check.as_ref(), &earlier)?;

        if self.plan.keep.is_some() && claim.state.stored.damage.is_none() {
            self.expire(claim, restic, &listing, new, before)?;
        }
        let is_renamed = earlier.last().is_some_and(|last| last.name != *name);
        if check.is_some() || is_renamed || before.stored.error.is_some() {
            catalog::register(self.site, &catalog::list(self.site)?, id, name)?;
        }
        Ok(())
    }

    /// Records the new backup, unless it differs from the snapshot, and checks the repository if that is due.
    fn confirm(
        &self,
        claim: &mut Claim<'_>,
        checker: &Checker<'_>,
        check: Option<&Check>,
        earlier: &[Backup],
    ) -> Outcome {
        let (name, state) = (claim.volume.name.clone(), &mut claim.state);
        let was_damaged = state.stored.damage.is_some();
        let sampled = check.map_or(Ok(None), |_| checker.mismatch(state.stored.damage.as_ref()));
        if check.is_some() {
            // Also a check that was not due is repeated until it passes.
            state.checked_s = state.checked_s.min(self.at_s.saturating_sub(self.plan.check_s));
        }
        if let Ok(Some(path)) = &sampled {
            state.stored.base = None;
            return fail(format!(
                "{path} differs from the snapshot, so earlier backups may be wrong too; the next run reads \
                 everything; to compare the copies: echo verify > volumes/{name}/check"
            ));
        }

        checker.restic.note(&checker.new.confirmation())?;
        (state.stored.at_s, state.stored.base) = (Some(self.at_s), Some(self.new.named.name.to_string()));
        claim.save()?;

        let Some(check) = check else { return Ok(()) };
        match (checker.finish(claim, check, sampled.map(drop), earlier), &claim.state.stored.damage) {
            (Ok(()), _) => say(format_args!("{name}: the stored data passed its check")),
            // Known damage is reported apart. As an error, it would cause another run every ten minutes.
            (Err(_), Some(_)) if was_damaged => {}
            (Err(failure), Some(damage)) => return Err(Failure { text: damage.explain(&name), ..failure }),
            (Err(failure), None) => return Err(failure),
        }
        Ok(())
    }

    fn expire(
        &self,
        claim: &mut Claim<'_>,
        restic: &Restic,
        listing: &Listing,
        new: &Backup,
        before: &State,
    ) -> Outcome {
        let groups =
            (!self.extras.expire).then(|| expire::groups_like(claim.volume.tree, self.plan)).transpose()?;
        expire::run(
            restic,
            claim,
            &Retention {
                plan: self.plan,
                listing,
                new,
                recorded_s: before.stored.at_s,
                groups: groups.as_ref(),
            },
            before.stored.error.is_some(),
        )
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
            let dump = || restic.run(&["dump", "--no-lock", &parent.entry, &format!("/{MANIFEST}")]);
            let incremental = |changes| Ok(build(Some(Manifest::parse(&dump()?)?), changes));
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
            group: Some(self.group.clone()),
            set: self.set.clone(),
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

//! Downloads one backup. A single `restic restore` fetches in parallel, and loads the index only once.

use std::{collections::BTreeSet, fs, process, sync::mpsc::sync_channel, thread};

use holdfast_daemon::fuse::{intake::Intake, segments::path_of};
use holdfast_model::backup::{Plan, Segment};

use super::{
    filling::Filling,
    manifest::{MANIFEST, Manifest, SETTINGS},
    restic::Restic,
};
use crate::{
    backup::{
        child::{Control, work_dir},
        decide::{exclusions, listing::Backup},
    },
    failure::{Failure, Kind, Outcome, fail},
};

/// A target that takes longer to lock is read without a lock.
const LOCK_WITHIN_S: u64 = 30;
/// Twice restic's default, since each request waits for the network.
const CONNECTIONS: &str = "--option=s3.connections=10";
/// So many writes of at most 1 MiB wait for the devices.
const QUEUE: usize = 16;
/// Further patterns cost more than the downloads that they save.
const PATTERNS: usize = 200;
/// To isolate damage they must be exact, as far as a command line allows.
const EXACT_PATTERNS: usize = 20_000;

/// A backup whose description has been read.
pub(super) struct Stored {
    restic: Restic,
    pub(super) backup: Backup,
    pub(super) manifest: Manifest,
    /// The output of `holdfast backup` at its time. The data may be readable without it.
    pub(super) settings: Result<String, Failure>,
    /// A lock keeps retention away, but a full or read-only target must be restorable too.
    can_lock: bool,
}

impl Stored {
    pub(super) fn read(restic: &Restic, backup: &Backup) -> Result<Self, Failure> {
        let (dir, mut restic) = (work_dir()?.join(format!("texts-{}", process::id())), restic.clone());
        let download = |restic: &Restic, files: &[&str], can_lock: bool| {
            let options =
                files.iter().map(|it| format!("--include=/{it}")).chain([format!("--no-lock={}", !can_lock)]);
            restic.restore(&backup.entry, &dir, &Vec::from_iter(options), &Control::default())
        };
        let text = |file: &str| Ok(fs::read_to_string(dir.join(file))?);

        restic.site.timeout_s = LOCK_WITHIN_S;
        let can_lock = download(&restic, &[MANIFEST, SETTINGS], true).is_ok();
        restic.site.timeout_s = Plan::TIMEOUT_S;
        let read = |file| {
            if can_lock { text(file) } else { download(&restic, &[file], false).and_then(|()| text(file)) }
        };
        let texts = read(MANIFEST).map(|manifest| (manifest, read(SETTINGS)));
        drop(fs::remove_dir_all(&dir));

        let (manifest, settings) = texts?;
        let settings = settings.map_err(|it| it.within("the settings in the backup cannot be read"));
        Ok(Self { restic, backup: backup.clone(), manifest: Manifest::parse(&manifest)?, settings, can_lock })
    }

    /// Writes all that is missing. With `skips_damage`, what restic has tried twice in vain stays missing.
    pub(super) fn fetch(&self, filling: &mut Filling<'_>, skips_damage: bool) -> Outcome {
        let mut batches = vec![(filling.missing.clone(), PATTERNS)];
        while let Some((mut wanted, patterns)) = batches.pop().filter(|_| !filling.missing.is_empty()) {
            let (before, result) = (wanted.len(), self.pass(filling, &wanted, patterns)?);
            wanted.retain(|it| filling.missing.contains(it));
            let Some((nr, index)) = wanted.first().copied() else { continue };

            let shortened = || {
                Failure::new(format!("{} of the backup is incomplete", path_of(nr, index)))
                    .of(Kind::SomeUnread)
            };
            let failure = result.err().unwrap_or_else(shortened);
            let is_damage = [Kind::SomeUnread, Kind::Unindexed].contains(&failure.kind);
            if is_damage && wanted.len() < before {
                batches.push((wanted, patterns));
            } else if !is_damage {
                return Err(failure);
            } else if !skips_damage {
                return Err(
                    failure.advise("if the backup is damaged, use an earlier --at, or --skip-damaged")
                );
            } else if failure.kind == Kind::Unindexed && (wanted.len() > 1 || patterns == PATTERNS) {
                batches.extend(
                    halves(wanted).into_iter().filter(|it| !it.is_empty()).map(|it| (it, EXACT_PATTERNS)),
                );
            }
        }
        Ok(())
    }

    /// One call of restic, and its result. The outer error is the volume's.
    fn pass(
        &self,
        filling: &mut Filling<'_>,
        wanted: &BTreeSet<Segment>,
        patterns: usize,
    ) -> Result<Outcome, Failure> {
        let stored = self.manifest.those(true).map(|it| (it, self.manifest.range(it).start >> 20));
        let skipped = exclusions::patterns(stored, wanted, patterns)
            .into_iter()
            .chain([MANIFEST, SETTINGS].map(|it| format!("/{it}")));
        let mut options = Vec::from_iter(skipped.map(|it| format!("--exclude={it}")));
        options.extend([CONNECTIONS.to_owned(), format!("--no-lock={}", !self.can_lock)]);

        let ((sender, pieces), control) = (sync_channel(QUEUE), Control::default());
        let at = work_dir()?.join(format!("intake-{}", process::id()));
        let intake = Intake::mount(sender.clone(), &at)?;
        fs::remove_dir(at)?;

        thread::scope(|scope| {
            let restored = scope.spawn(|| {
                let result = self.restic.restore(&self.backup.entry, &intake.path(), &options, &control);
                drop(sender.send(None));
                result
            });
            let written = pieces
                .into_iter()
                .map_while(|it| it)
                .try_for_each(|it| control.during(|| filling.write(&it)));
            written.inspect_err(|_| control.cancel())?;
            restored.join().or_else(|_| fail("restic was lost"))
        })
    }
}

fn halves(mut all: BTreeSet<Segment>) -> [BTreeSet<Segment>; 2] {
    let middle = all.iter().nth(all.len() / 2).copied().unwrap_or_default();
    [all.split_off(&middle), all]
}

//! Checks what is stored. What fails is recorded as damage, until the same data passes.

use std::{fs, os::unix::fs::FileExt, path::Path};

use holdfast_daemon::fuse::segments::path_of;
use holdfast_edge::stream::reads_as_zeroes;
use holdfast_model::{
    backup::{Damage, Segment},
    util::hex,
};

use super::{manifest::Manifest, restic::Restic};
use crate::{
    backup::{
        child::{Control, work_dir},
        claim::Claim,
        decide::{checks::Check, listing::Backup},
        send::Source,
    },
    failure::{Failure, Outcome},
};

/// So many stored segments are downloaded, and as many of those left out are checked for zeroes.
const SAMPLE: usize = 16;

/// The check of one run.
pub(super) struct Checker<'a> {
    pub(super) restic: &'a Restic,
    pub(super) new: &'a Backup,
    pub(super) manifest: &'a Manifest,
    /// The snapshot that `new` was made of.
    pub(super) source: &'a Source,
    /// Chooses the sample. It changes only after a check has passed.
    pub(super) seed: u64,
}

impl Checker<'_> {
    fn sample(&self, stored: bool) -> impl Iterator<Item = Segment> {
        let stride = self.manifest.those(stored).count().div_ceil(SAMPLE).max(1);
        self.manifest.those(stored).skip(hex::crc(&self.seed.to_string()) as usize % stride).step_by(stride)
    }

    /// The stored segments to download: those that have failed, or else a sample.
    fn chosen(&self, damage: Option<&Damage>) -> Vec<Segment> {
        match damage.and_then(|it| it.sample.as_ref()) {
            Some((_, failed)) => {
                failed.iter().copied().filter(|it| self.manifest.has(*it) == Some(true)).collect()
            }
            None => self.sample(true).collect(),
        }
    }

    /// Gives `inspect` a directory with these segments of a backup.
    fn download<T>(
        &self,
        of: &Backup,
        segments: &[Segment],
        inspect: impl Fn(&Path) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let dir = work_dir()?.join("sample");
        let includes = segments.iter().map(|(nr, index)| format!("--include=/{}", path_of(*nr, *index)));
        // Without any --include, restic would download everything.
        let options = Vec::from_iter(includes.chain(["--include=/settings", "--no-lock"].map(str::to_owned)));

        drop(fs::remove_dir_all(&dir));
        let found =
            self.restic.restore(&of.entry, &dir, &options, &Control::default()).and_then(|()| inspect(&dir));
        drop(fs::remove_dir_all(&dir));
        found
    }

    /// The path of a segment of the new backup that differs from the snapshot.
    pub(super) fn mismatch(&self, damage: Option<&Damage>) -> Result<Option<String>, Failure> {
        let stored = self.chosen(damage);
        self.download(self.new, &stored, |dir| {
            for segment @ (nr, index) in stored.iter().copied().chain(self.sample(false)) {
                let (file, range) = (&self.source.device(nr)?.file, self.manifest.range(segment));
                let is_equal = if self.manifest.has(segment) == Some(true) {
                    let mut bytes = vec![0; (range.end - range.start) as usize];
                    file.read_exact_at(&mut bytes, range.start)?;
                    fs::read(dir.join(path_of(nr, index))).is_ok_and(|stored| stored == bytes)
                } else {
                    reads_as_zeroes(file, range)?
                };
                if !is_equal {
                    return Ok(Some(path_of(nr, index)));
                }
            }
            Ok(None)
        })
    }

    /// Does the rest, and records the result. `sampled` is the result of [`Self::mismatch`].
    pub(super) fn finish(
        &self,
        claim: &mut Claim<'_>,
        check: &Check,
        sampled: Outcome,
        earlier: &[Backup],
    ) -> Outcome {
        let before = claim.state.stored.damage.clone();
        let mut damage = before.clone().unwrap_or_default();
        let result = self
            .read_suspects(&mut damage, sampled, earlier)
            .and_then(|()| self.read_slices(claim, check, &mut damage));

        claim.state.stored.damage = result.as_ref().err().map(|failure| Damage {
            why: format!("the check of {} did not pass: {}", self.restic.address, failure.text),
            repeated_s: before.map(|_| self.new.at_s),
            ..damage
        });
        if result.is_ok() {
            claim.state.checked_s = self.new.at_s;
        }
        claim.save().and(result)
    }

    /// The volume may have overwritten a damaged segment since. If the oldest backup that could share it is readable,
    /// none has it any more.
    fn read_suspects(&self, damage: &mut Damage, sampled: Outcome, earlier: &[Backup]) -> Outcome {
        let failed =
            damage.sample.take().or_else(|| sampled.is_err().then(|| (self.new.at_s, self.chosen(None))));
        let Some((at_s, segments)) = failed else { return Ok(()) };

        let oldest = earlier.iter().find(|it| it.at_s >= at_s);
        let result =
            sampled.and_then(|()| oldest.map_or(Ok(()), |it| self.download(it, &segments, |_| Ok(()))));
        result.inspect_err(|_| damage.sample = Some((at_s, segments)))
    }

    /// Each call of restic also checks the repository's structure.
    fn read_slices(&self, claim: &mut Claim<'_>, check: &Check, damage: &mut Damage) -> Outcome {
        if check.slices.is_empty() {
            return self.restic.run(&["check", "--no-lock"]).map(drop);
        }
        for (slice, read_s) in &check.slices {
            damage.slice = Some(*slice);
            self.restic.run(&[
                "check",
                "--no-lock",
                &format!("--read-data-subset={}/{}", slice.number, slice.of),
            ])?;
            claim.state.stored.read_s = Some(*read_s);
        }
        Ok(())
    }
}

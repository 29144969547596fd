//! Compares a sample of a stored backup with the snapshot that it was made of.

use std::{fs, os::unix::fs::FileExt};

use super::{
    manifest::{Manifest, range_of},
    restic::{Restic, work_dir},
};
use crate::{
    backup::send::Source,
    core::model::util::hex,
    edge::{fuse::segments::path_of, stream::reads_as_zeroes},
    failure::Failure,
};

/// So many stored segments are downloaded, and as many of those left out are checked for zeroes.
const SAMPLE: usize = 16;

/// The path of a segment that differs. The same `seed` picks the same sample, so a failure does not pass by chance.
pub(super) fn mismatch(
    restic: &Restic,
    entry: &str,
    manifest: &Manifest,
    source: &Source,
    seed: u64,
) -> Result<Option<String>, Failure> {
    let sample = |stored| {
        let stride = manifest.those(stored).count().div_ceil(SAMPLE).max(1);
        manifest.those(stored).skip(hex::crc(&seed.to_string()) as usize % stride).step_by(stride)
    };
    let dir = work_dir()?.join("sample");
    let compare = || {
        let mut args = vec![format!("--target={}", dir.display())];
        args.extend(sample(true).map(|(nr, index)| format!("--include=/{}", path_of(nr, index))));
        restic.run(&Vec::from_iter(
            ["restore", "--no-lock", entry].into_iter().chain(args.iter().map(String::as_str)),
        ))?;
        for (nr, index) in sample(true).chain(sample(false)) {
            let (device, path) = (source.device(nr)?, path_of(nr, index));
            let range = range_of(index, device.length);
            let is_equal = if manifest.segments[&nr][index] == 0 {
                reads_as_zeroes(&device.file, range)?
            } else {
                let mut bytes = vec![0; (range.end - range.start) as usize];
                device.file.read_exact_at(&mut bytes, range.start)?;
                fs::read(dir.join(&path)).is_ok_and(|stored| stored == bytes)
            };
            if !is_equal {
                return Ok(Some(path));
            }
        }
        Ok(None)
    };
    drop(fs::remove_dir_all(&dir));
    let found = compare();
    drop(fs::remove_dir_all(&dir));
    found
}

//! Stops an import or a restore before it fills a thin pool, which would fail the other volumes in it.
//!
//! How much space a source takes is known only once it has been read.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use holdfast_model::values::size::Size;
use parking_lot::Mutex;

use crate::{
    client::{tree::read, volume::Volume},
    failure::{Failure, Outcome, fail},
};

/// A twentieth of the pool stays free, but no more than this.
const RESERVE_BYTES: u64 = 20 << 30;
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The thin pools under a volume's copies.
pub(crate) struct Space {
    /// Each in words, with its directory in the tree.
    pools: Vec<(String, PathBuf)>,
    next_check: Mutex<Instant>,
}

impl Space {
    /// A thick volume has its space already, so nothing is watched.
    pub(crate) fn of(target: &Volume<'_>) -> Result<Self, Failure> {
        let (pool, is_thin) = (target.pool()?, target.is_thin()?);
        let pools = (target.list("on")?.iter())
            .filter(|on| is_thin && target.read(&format!("on/{on}/kind")).is_ok_and(|kind| kind == "replica"))
            .map(|on| (format!("pool {pool} on {on}"), target.tree.path(format!("nodes/{on}/pools/{pool}"))))
            .collect();
        Ok(Self { pools, next_check: Mutex::new(Instant::now()) })
    }

    /// Fails if a pool is known to be nearly full. Cheap enough to call for each write.
    pub(crate) fn check(&self) -> Outcome {
        let mut next_check = self.next_check.lock();
        if Instant::now() < *next_check {
            return Ok(());
        }
        for (pool, dir) in &self.pools {
            let figure = |file| Size::parse(&read(&dir.join(file)).ok()?).ok();
            if let Some((free, size)) = figure("free").zip(figure("size"))
                && free.0 < RESERVE_BYTES.min(size.0 / 20)
            {
                return fail(format!(
                    "{pool} is nearly full, with {} free: add a disk, or choose another pool=",
                    free.about()
                ));
            }
        }
        *next_check = Instant::now() + CHECK_EVERY;
        Ok(())
    }
}

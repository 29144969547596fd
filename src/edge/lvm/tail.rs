//! The tail of an LV, and the tag that describes it.

use std::{
    fs::File,
    io::{Seek, SeekFrom},
};

use holdfast_model::{
    step::{LvRef, StepError, TailStep},
    storage::lv,
    values::size::Size,
};

use super::{
    Lvm,
    report::{self, Kind},
};
use crate::{outcome::system_error, tags, tail::Backing};

impl Lvm {
    /// See [`TailStep`].
    ///
    /// # Errors
    /// That the LV is not this one, or what LVM or the disk says.
    pub fn on_tail(&self, lv: &LvRef, step: TailStep) -> Result<(), StepError> {
        let found = self.find(lv)?;
        if matches!(step, TailStep::Clear { .. }) {
            self.prepare_to_clear(lv, &found)?;
        }

        let (path, old) = (&lv::lv_path(&lv.pool, &lv.name), tags::tail(&found.tags));
        let backing =
            Backing { path, size: Size(found.size_bytes), tail: old, is_sparse: found.kind == Kind::Thin };
        let new = backing.apply(step)?;
        if new == old {
            return Ok(());
        }
        let lock = self.lock(&lv::vg_name(&lv.pool));
        let _turn = lock.lock();
        self.replace_tag(lv, &found, tags::TAIL, &tags::of_tail(new))
    }
}

/// See [`Backing::erase_foreign_superblock`]. `before`: the LV as it was before `lvextend`.
pub(super) fn clear_new_end(lv: &LvRef, before: &report::Lv) -> Result<(), StepError> {
    let (path, tail) = (&lv::lv_path(&lv.pool, &lv.name), tags::tail(&before.tags));
    if before.kind == Kind::Thin || tail.old_lv != Size(before.size_bytes) {
        return Ok(());
    }
    let size = File::open(path).and_then(|mut file| file.seek(SeekFrom::End(0))).map(Size);
    size.and_then(|size| Backing { path, size, tail, is_sparse: false }.erase_foreign_superblock())
        .map_err(|error| system_error(path, &error))
}

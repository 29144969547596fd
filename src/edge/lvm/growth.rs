//! Growing an LV: into its [headroom](holdfast_model::storage::headroom) by a tag, or else by `lvextend`.

use holdfast_model::{
    report::{Lv, Tail},
    step::{LvRef, StepError},
    storage::lv,
    values::size::Size,
};

use super::{
    Lvm, find_in,
    report::{self, Kind},
    size_arg, tail,
    thin::FROM,
};
use crate::tags::{self, SIZE};

/// The tag that says which part of an LV counts.
pub(super) fn size_tag(size: Size) -> String {
    format!("{SIZE}{}", size.bytes())
}

/// An LV's size without its headroom.
pub(super) fn counted(lv: &report::Lv) -> Size {
    tags::counted_size(&lv.tags, lv.size_bytes)
}

/// Adds the headroom to the facts of a copy whose size is [`counted`].
pub(super) fn with_headroom(copy: Lv, lv: &report::Lv) -> Lv {
    let has = |tag| tags::value(&lv.tags, tag).is_some();
    // It was created empty, and DRBD's metadata has never moved.
    let is_unwritten = has(SIZE) && !has(FROM) && !has(tags::TAIL);
    let tail = if is_unwritten { Tail { zeroed: copy.size, ..copy.tail } } else { copy.tail };
    Lv { headroom: Size(lv.size_bytes).minus(copy.size), tail, ..copy }
}

impl Lvm {
    /// Makes it at least so large. If that takes `lvextend`, it gets `headroom` as well.
    ///
    /// # Errors
    /// The LV is not this one, or LVM fails.
    pub fn grow(&self, lv: &LvRef, size: Size, headroom: Size) -> Result<(), StepError> {
        let vg = lv::vg_name(&lv.pool);
        let lock = self.lock(&vg);
        let _turn = lock.lock();
        let recent = self.recent_report()?;
        let has_headroom = find_in(&recent, lv).is_ok_and(|found| size.bytes() <= found.size_bytes);
        let report = if has_headroom { recent } else { self.report()? };
        let extent = report.vgs.get(&vg).map_or(1, |group| group.extent_bytes.max(1));
        let size = Size(size.bytes().checked_next_multiple_of(extent).unwrap_or(size.bytes()));
        let found = find_in(&report, lv)?;
        if size <= counted(found) {
            return Ok(());
        }

        if let Some(group) = report.vgs.get(&vg).filter(|_| found.kind == Kind::Thin) {
            self.fit(group, size.minus(counted(found)))?;
        }
        // The tag goes first, so that the new headroom never counts.
        if headroom > Size(0) || tags::value(&found.tags, SIZE).is_some() {
            self.replace_tag(lv, found, SIZE, &size_tag(size))?;
        }
        if size.bytes() <= found.size_bytes {
            return Ok(());
        }

        let pvs = if found.kind == Kind::Thin { Vec::new() } else { self.allocatable(&vg, None)? };
        let lvextend = self.lvm("lvextend").args(["-L", &size_arg(size.plus(headroom))]);
        lvextend.copy(lv).args(pvs.iter().map(String::as_str)).run()?;
        tail::clear_new_end(lv, found)
    }

    /// Replaces the tags that begin with `start`. In the group's turn.
    pub(super) fn replace_tag(
        &self,
        lv: &LvRef,
        found: &report::Lv,
        start: &str,
        new: &str,
    ) -> Result<(), StepError> {
        if found.tags.contains(new) {
            return Ok(());
        }
        let stale = found.tags.iter().filter(|tag| tag.starts_with(start));
        let cmd = stale.fold(self.lvm("lvchange"), |cmd, tag| cmd.args(["--deltag", tag]));
        cmd.args(["--addtag", new]).copy(lv).run()
    }
}

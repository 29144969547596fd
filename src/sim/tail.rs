//! The model's side of [`TailStep`]. It has none of the real edge's guards: a wrong range breaks an invariant.

use holdfast_model::{
    report::Tail,
    step::{LvRef, StepError, TailStep},
    values::size::Size,
};

use super::{drbd::BoxId, world::World};

/// A hard disk without write-zeroes: about 150 MB/s.
pub(super) const BYTES_PER_MS: u64 = 148 << 10;

impl World {
    /// How long the disk is busy with this step.
    pub(super) fn zeroing_ms(&mut self, at: BoxId, lv: &LvRef, step: TailStep) -> u64 {
        let bytes = match step {
            TailStep::Clear { left } => left.bytes(),
            TailStep::Zero { from, to, .. } => to.minus(from).bytes(),
            TailStep::Mark { .. } | TailStep::MoveMetadata => return 0,
        };
        let machine = &mut self.boxes[at];
        let is_slow = !machine.zeroes && machine.storage.find(lv).is_ok_and(|found| !found.is_thin());
        if is_slow { (bytes / BYTES_PER_MS).min(TailStep::ZERO_FOR_MS) } else { 0 }
    }

    pub(super) fn tail_step(&mut self, at: BoxId, lv: &LvRef, step: TailStep) -> Result<(), StepError> {
        let is_cut_short = self.zeroing_ms(at, lv, step) == TailStep::ZERO_FOR_MS;
        let storage = &mut self.boxes[at].storage;
        if step != TailStep::MoveMetadata {
            storage.must_be_whole(&lv.pool)?;
        }
        let found = storage.find(lv)?;
        match step {
            TailStep::Clear { .. } if !found.fresh => {
                self.check.fail(1, format!("{}: a copy with metadata is zeroed", lv.name));
            }
            TailStep::Clear { .. } => {
                let most = if is_cut_short { Size(BYTES_PER_MS * TailStep::ZERO_FOR_MS) } else { found.size };
                found.tail.zeroed = found.size.min(found.tail.zeroed.plus(most));
            }
            TailStep::Mark { device } => {
                found.tail =
                    Tail { old_lv: found.size.plus(found.headroom), old_device: device, ..found.tail }
            }
            TailStep::MoveMetadata => self.kernels.move_metadata(found.backing, found.tail.old_lv),
            TailStep::Zero { from, mut to, unwritten_from, .. } => {
                let from = from.max(found.tail.zeroed);
                if is_cut_short && self.kernels.replica(found.backing).is_some_and(|r| r.attached.is_some()) {
                    to = to.min(from.plus(Size(BYTES_PER_MS * TailStep::ZERO_FOR_MS)));
                }
                let end = if found.is_thin() { to.min(unwritten_from) } else { to };
                if !self.kernels.zero(found.backing, from..end) {
                    self.check
                        .fail(1, format!("{}: data or metadata is zeroed, from {from} to {end}", lv.name));
                }
                found.tail.zeroed = found.tail.zeroed.max(to);
            }
        }
        Ok(())
    }
}

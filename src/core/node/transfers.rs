//! What this box reports of its transfers.

use holdfast_model::{
    intent::transfer::volume_in,
    report::transfer::Progress,
    step::{SnapStep, Step, StepClass, StepError, transfer::TransferStep},
    values::size::Size,
};

use super::Node;

impl Node {
    /// A fetch has got so far.
    pub(super) fn note_progress(&mut self, now: Progress) {
        self.change_progress(&now.lv, |it| (it.percent, it.received) = (now.percent, now.received));
    }

    /// A job has ended.
    pub(super) fn note_transfer(&mut self, steps: &[Step], result: &Result<(), (Step, StepError)>) {
        let (lv, room) = match steps {
            [Step::Snap(SnapStep::Transfer(TransferStep::Fetch(fetch)))] => (&fetch.lv.name, fetch.room),
            [Step::Snap(SnapStep::Transfer(TransferStep::Capture { take, .. }))] => (&take.lv.name, Size(0)),
            _ => return,
        };
        self.change_progress(lv, |it| match result {
            Ok(()) => it.failures = 0,
            // A fetch counts what it writes, which is more than compressed or overwritten blocks take.
            Err((_, error)) if error.class == StepClass::NoSpace => {
                it.lacks_space = it.spent.replace(room) == Some(room) || room == Size(0);
            }
            Err(_) => it.failures = it.failures.saturating_add(1),
        });
    }

    fn change_progress(&mut self, lv: &str, change: impl FnOnce(&mut Progress)) {
        let Some(of) = volume_in(lv).filter(|of| self.work.planned.is_transferring(of)) else { return };
        let it = self.change_mine().transfers.entry(of).or_default();
        if it.lv != lv {
            *it = Progress { lv: lv.to_owned(), ..Progress::default() };
        }
        change(it);
    }

    /// Forgets the transfers that are over.
    pub(super) fn forget_transfers(&mut self) {
        let over = self.mine().transfers.keys().filter(|of| !self.work.planned.is_transferring(of));
        for of in Vec::from_iter(over.cloned()) {
            self.change_mine().transfers.remove(&of);
        }
    }
}

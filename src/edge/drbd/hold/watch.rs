//! DRBD 8.4: what happens to a resource that is not suspended while its snapshot is taken.
//!
//! Formats: the kernel's Documentation/block/stat.rst, `inflight` in sysfs-block, and `get-gi` in drbdsetup-8.4(8).

use std::fs;

use holdfast_model::{
    report::hold::Held,
    step::{StepError, errors::refused},
};

use crate::{drbd::Drbd, outcome::step_error, run::run};

/// The fields of `stat` that count written and discarded sectors, from 0.
const CHANGED_SECTORS: [usize; 2] = [6, 13];

pub(super) struct Watch {
    resource: String,
    is_paused: bool,
    minors: Vec<u32>,
    /// Of each device, if this box takes a snapshot.
    histories: Vec<(u32, String)>,
    /// Of each device when the hold began. None: a write was in flight.
    sectors: Option<Vec<u64>>,
}

impl Watch {
    /// Reads what takes a program, so that the pause need not wait for it.
    pub(super) fn new(drbd: &Drbd, held: &Held) -> Result<Self, StepError> {
        let minors = drbd.minors_of(&held.resource)?;
        let taken = minors.iter().filter(|_| held.here);
        let histories = taken.map(|minor| Ok((*minor, history(drbd, *minor)?))).collect::<Result<_, _>>()?;

        let is_paused = !held.pause.lvs().is_empty();
        Ok(Self { resource: held.resource.clone(), is_paused, minors, histories, sectors: None })
    }

    /// Writes count from now on, including those in flight.
    pub(super) fn begin(&mut self) {
        self.sectors = self.sectors_at_rest();
    }

    /// The resource and whether it was paused, unless it is proven not to have been written.
    pub(super) fn written(&self) -> Option<(String, bool)> {
        let is_unchanged = self.sectors.is_some() && self.sectors == self.sectors_at_rest();
        (!is_unchanged).then(|| (self.resource.clone(), self.is_paused))
    }

    /// A sync target is inconsistent, and a short resync can begin and end between two looks at the state.
    pub(super) fn check_no_resync(&self, drbd: &Drbd) -> Result<(), StepError> {
        for (minor, before) in &self.histories {
            if history(drbd, *minor)? != *before {
                return Err(refused(format!(
                    "{} lost its link to a DRBD peer during the snapshot",
                    self.resource
                )));
            }
        }
        Ok(())
    }

    fn sectors_at_rest(&self) -> Option<Vec<u64>> {
        let of_device = |minor: &u32| {
            let read = |file| fs::read_to_string(format!("/sys/block/drbd{minor}/{file}")).ok();
            // Some kernels count a request when it begins, and others when it ends.
            at_rest(&read("stat")?, &read("inflight")?, &read("stat")?)
        };
        self.minors.iter().map(of_device).collect()
    }
}

/// The sectors that were written or discarded so far. None: a write is in flight, or the files cannot be parsed.
fn at_rest(stat_before: &str, inflight: &str, stat_after: &str) -> Option<u64> {
    let field = |text: &str, index: usize| text.split_ascii_whitespace().nth(index)?.parse::<u64>().ok();
    let sectors = |stat| CHANGED_SECTORS.iter().map(|index| field(stat, *index)).sum::<Option<u64>>();

    sectors(stat_before).filter(|sum| field(inflight, 1) == Some(0) && sectors(stat_after) == Some(*sum))
}

/// The history UUIDs, which each resync shifts on both sides.
fn history(drbd: &Drbd, minor: u32) -> Result<String, StepError> {
    let said =
        run(&drbd.drbdsetup().args(["get-gi", &minor.to_string()])).map_err(|error| step_error(&error))?;
    Ok(said.stdout.split(':').skip(2).take(2).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_and_discards_disturb_a_device() {
        let stat = "579 0 4632 1776 1038 0 4968 14168 2 14636 15944 1 0 32 0 0 0";
        assert_eq!(at_rest(stat, "2 0", &stat.replace("4632", "4640")), Some(5000));
        assert_eq!(at_rest(stat, "0 1", stat), None);
        assert_eq!(at_rest(stat, "0 0", &stat.replace("4968", "4976")), None);
        assert_eq!(at_rest(stat, "0 0", &stat.replace(" 32 ", " 40 ")), None);
        assert_eq!(at_rest("", "", ""), None);
    }
}

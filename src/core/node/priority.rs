//! Decides which work goes first on a busy box.

use holdfast_model::{
    drbd::numbers::META_NAME,
    intent::Intent,
    service::ServiceStep,
    step::{Job, SnapStep, Step, lane, transfer::TransferStep},
};

use super::input::Input;

/// The most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Heartbeats, elections, votes and the stores. If these are late, a healthy box counts as lost.
    Cluster,
    /// Readers, and steps that a volume's I/O waits for. There can be many, so they must not outrank DRBD's own threads.
    Normal,
    /// All other steps.
    Bulk,
    /// Zeroing freed space, and transfers. With many disks, these would otherwise occupy all bulk workers for hours.
    Wipe,
}

impl Priority {
    /// The priority with which this job is queued and run.
    pub fn of(job: &Job) -> Self {
        // At boot a strict quorum precedes the attach of every volume with three copies.
        let comes_up =
            matches!(job.steps[..], [.., Step::StrictQuorum { on: true, .. }, Step::Adjust { .. }]);
        if job.lane == lane(META_NAME) {
            Self::Cluster
        } else if job.steps.iter().any(holds_io_up) && !comes_up {
            Self::Normal
        } else if matches!(
            job.steps[..],
            [Step::Wipe { .. } | Step::Snap(SnapStep::Transfer(TransferStep::Fetch(_)))]
        ) {
            Self::Wipe
        } else {
            Self::Bulk
        }
    }
}

fn holds_io_up(step: &Step) -> bool {
    matches!(
        step,
        Step::Service(
            ServiceStep::Configure(_)
                | ServiceStep::Start { .. }
                | ServiceStep::Migrate { .. }
                | ServiceStep::Stop { .. }
                | ServiceStep::Remove { .. }
        ) | Step::Promote { .. }
            | Step::Demote { .. }
            | Step::Disconnect { .. }
            | Step::Connect { .. }
            | Step::Link { .. }
            | Step::LinkAnew { .. }
            | Step::ResyncOverlooked { .. }
            | Step::EndAttach { .. }
            | Step::DetachByForce { .. }
            | Step::ResumeIo { .. }
            | Step::DualPrimary { .. }
            | Step::DropQuorum { .. }
            | Step::RegainQuorum { .. }
            | Step::StrictQuorum { .. }
            | Step::Snap(
                SnapStep::Prepare { .. }
                    | SnapStep::Hold { .. }
                    | SnapStep::Take { .. }
                    | SnapStep::LetGo { .. }
            )
    )
}

/// This ends a create or a removal while other bulk jobs run, so one LVM report can serve several. A volume that may be
/// in use is excluded: its failover would wait for that report. `bulk_jobs` counts the running ones, including this one.
pub fn is_part_of_burst(input: &Input, intent: &Intent, bulk_jobs: usize) -> bool {
    let Input::JobDone { steps, .. } = input else { return false };
    let can_wait = |step: &Step| {
        let (Step::CreateLv { lv, .. } | Step::RemoveLv { lv }) = step else { return false };
        intent.assignments.get(&lv.id).is_none_or(|a| !a.born)
    };
    steps.iter().any(can_wait) && bulk_jobs > 1
}

//! What goes first on a busy box.
//!
//! On Linux each thread has its own nice value, which the threads and programs that it starts inherit (setpriority(2)).

use std::sync::LazyLock;

use rustix::process::{getpriority_process, setpriority_process};

use crate::core::model::{
    drbd::numbers::META_NAME,
    step::{Job, SnapStep, Step, lane},
};

/// The nice value that the daemon was started with.
static BASE: LazyLock<i32> = LazyLock::new(|| getpriority_process(None).unwrap_or(0));

/// The numbers are added to the daemon's nice value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Heartbeats, elections, votes and the stores. If these are late, a healthy box counts as lost.
    Cluster = -10,
    /// Readers, and steps that a volume's I/O waits for. There can be many, so they must not outrank DRBD's own threads.
    Normal = 0,
    /// All other steps.
    Bulk = 5,
}

impl Priority {
    pub(super) fn of(job: &Job) -> Self {
        // At boot a strict quorum precedes the attach of every volume with three copies.
        let comes_up =
            matches!(job.steps[..], [.., Step::StrictQuorum { on: true, .. }, Step::Adjust { .. }]);
        if job.lane == lane(META_NAME) {
            Self::Cluster
        } else if job.steps.iter().any(holds_io_up) && !comes_up {
            Self::Normal
        } else {
            Self::Bulk
        }
    }

    /// Runs `work` in the calling thread with this priority. Without CAP_SYS_NICE a priority can only fall.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let set =
            |nice| setpriority_process(None, nice).unwrap_or_else(|why| log::debug!("nice {nice}: {why}"));
        let before = getpriority_process(None).unwrap_or(*BASE);
        set(*BASE + self as i32);
        let result = work();
        set(before);
        result
    }
}

fn holds_io_up(step: &Step) -> bool {
    matches!(
        step,
        Step::Service(_)
            | Step::Promote { .. }
            | Step::Demote { .. }
            | Step::Disconnect { .. }
            | Step::Connect { .. }
            | Step::Link { .. }
            | Step::LinkAnew { .. }
            | Step::ResyncOverlooked { .. }
            | Step::EndAttach { .. }
            | Step::DetachByForce { .. }
            | Step::ResumeIo { .. }
            | Step::DropQuorum { .. }
            | Step::StrictQuorum { .. }
            | Step::Snap(
                SnapStep::Prepare { .. }
                    | SnapStep::Hold { .. }
                    | SnapStep::Take { .. }
                    | SnapStep::LetGo { .. }
            )
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::{process::Command, thread};

    use super::*;

    #[test]
    fn a_program_has_the_priority_of_the_thread_that_starts_it() {
        let nice = || String::from_utf8(Command::new("nice").output().unwrap().stdout).unwrap();
        let bulk = thread::spawn(move || Priority::Bulk.run(nice)).join().unwrap();
        assert_eq!([bulk, nice()], [(*BASE + 5).min(19), *BASE].map(|nice| format!("{nice}\n")));
    }
}

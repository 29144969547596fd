//! Applies a [`Priority`] to a thread.

use std::sync::LazyLock;

use holdfast_core::node::priority::Priority;
use holdfast_edge::run::with_nice;
use rustix::process::getpriority_process;

/// The nice value that the daemon was started with.
static BASE: LazyLock<i32> = LazyLock::new(|| getpriority_process(None).unwrap_or(0));

/// Runs `work` in the calling thread with this priority.
pub fn run<T>(priority: Priority, work: impl FnOnce() -> T) -> T {
    with_nice(*BASE + nice_offset(priority), work)
}

fn nice_offset(priority: Priority) -> i32 {
    match priority {
        Priority::Cluster => -10,
        Priority::Normal => 0,
        Priority::Bulk | Priority::Wipe => 5,
    }
}

#[cfg(test)]
mod tests {
    use std::{process::Command, thread};

    use super::*;

    #[test]
    fn a_program_has_the_priority_of_the_thread_that_starts_it() {
        let nice = || String::from_utf8(Command::new("nice").output().unwrap().stdout).unwrap();
        let bulk = thread::spawn(move || run(Priority::Bulk, nice)).join().unwrap();
        assert_eq!([bulk, nice()], [(*BASE + 5).min(19), *BASE].map(|nice| format!("{nice}\n")));
    }
}

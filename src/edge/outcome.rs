//! From a command or a system call that failed to the error of its step.

use holdfast_model::step::{StepClass, StepError, errors::class_of};

use super::run::RunError;

/// The step's error for a command's.
pub fn step_error(error: &RunError) -> StepError {
    let class = match error {
        RunError::Failed { stderr, .. } => class_of(stderr),
        RunError::Wedged { .. } => StepClass::Wedged,
        RunError::Start { .. } | RunError::Deadline { .. } | RunError::TooMuchOutput { .. } => {
            StepClass::Refused
        }
    };
    StepError { class, text: error.to_string().replace('\n', "; ") }
}

/// A system call on a path that failed.
pub fn system_error(what: &str, error: &std::io::Error) -> StepError {
    StepError { class: class_of(&error.to_string()), text: format!("{what}: {error}") }
}

#[cfg(test)]
mod tests {
    use holdfast_model::step::errors::{is_in_transit, is_written, needs_primary, too_early};

    use super::*;

    fn failed(stderr: &str) -> RunError {
        RunError::Failed { argv: "drbdadm down db".into(), code: Some(11), stderr: stderr.into() }
    }

    #[test]
    fn the_tools_words_say_what_happens_next() {
        let open =
            "db: State change failed: (-12) Device is held open by someone\nadditional info from kernel:";
        let cases = [
            (open, StepClass::Busy),
            (
                "db: State change failed: (-2) Need access to UpToDate data\ndrbd1003 opened by cat (pid 7) at 2026",
                StepClass::Busy,
            ),
            ("  Logical volume holdfast-main/db.0 in use.", StepClass::Busy),
            ("db: No such resource", StepClass::Gone),
            ("1000: Failure: (127) Device minor not allocated", StepClass::Gone),
            ("modprobe: FATAL: Module drbd not found in directory /lib/modules/6.1.0", StepClass::Refused),
            ("db: State change failed: (-2) Need access to UpToDate data", StepClass::Refused),
            (
                "db: State change failed: (-7) Refusing to be Primary while peer is not outdated",
                StepClass::Refused,
            ),
            ("", StepClass::Refused),
        ];
        for (words, class) in cases {
            assert_eq!(step_error(&failed(words)).class, class, "{words}");
        }
        let wedged = RunError::Wedged { argv: "drbdsetup down db".into(), seconds: 60 };
        assert_eq!(step_error(&wedged).class, StepClass::Wedged);
    }

    #[test]
    fn a_resize_that_wants_a_primary_or_patience_is_told_from_one_that_failed() {
        let words = "1002: Failure: (131) Need one Primary node to resize.\n";
        assert!(needs_primary(&step_error(&failed(words))));
        assert!(!too_early(&step_error(&failed(words))));
        let words = "1000: Failure: (130) Resize not allowed during resync.\n";
        assert!(!needs_primary(&step_error(&failed(words))));
        assert!(too_early(&step_error(&failed(words))));
    }

    #[test]
    fn a_link_in_transit_is_told_from_a_refusal() {
        let words = "db: State change failed: (-18) In transient state, retry after next state change\n";
        assert!(is_in_transit(&step_error(&failed(words))));
        let words = "db: State change failed: (-2) Need access to UpToDate data\n";
        assert!(!is_in_transit(&step_error(&failed(words))));
    }

    #[test]
    fn settings_that_wait_for_a_pause_are_told_from_those_that_fail() {
        // As 9.2.18 and drbd-utils 9.22 said it, of a device that was written.
        let words = "1000: Failure: (122) kmalloc() failed. Out of memory?\nadditional info from kernel:\n\
            Try again without changing current al-extents setting\n\
            Command 'drbdsetup disk-options 1000 --set-defaults --al-extents=6007' terminated with exit code 10\n";
        assert!(is_written(&step_error(&failed(words))));
        assert!(!is_written(&step_error(&failed("1000: Failure: (122) kmalloc() failed. Out of memory?\n"))));
    }

    #[test]
    fn an_error_is_one_line_with_the_command_in_it() {
        let text = step_error(&failed("one\ntwo")).text;
        assert_eq!(text, "drbdadm down db: exit code 11: one; two");
    }
}

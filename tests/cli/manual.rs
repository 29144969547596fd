//! The code blocks of the user pages work as printed. `manual/run` does the work, and can be run alone.

use std::{io::Write, process::Command};

#[test]
fn each_block_of_the_manual_runs_as_printed_or_is_listed_with_a_reason() {
    let run = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/manual/run");
    let output = Command::new("bash").args([run, env!("CARGO_BIN_EXE_holdfast")]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    match output.status.code() {
        // Written past the capture of the test runner.
        Some(77) => write!(std::io::stderr(), "SKIPPED manual: {said}").unwrap(),
        code => assert_eq!(code, Some(0), "{said}"),
    }
}

//! tests/rules.txt, which names for each rule a test that fails without it.

use std::{env, process::Command};

/// Each rule with its test.
pub fn table() -> Vec<(&'static str, &'static str)> {
    include_str!("../rules.txt").lines().filter_map(|line| line.split_once(" | ")).collect()
}

/// Whether that unit test of the running crate fails with this in its environment. The ordinary run shows that it passes without.
pub fn unit_test_fails(test: &str, (variable, value): (&str, &str)) -> bool {
    let mut command = Command::new(env::current_exe().unwrap());
    !command.args(["--exact", test]).env(variable, value).output().unwrap().status.success()
}

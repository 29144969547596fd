//! The commands that watch a cluster, as real processes. monitoring.sh has one function for each test.

use std::process::Stdio;

use super::{Sandbox, skipped};

fn run(function: &str) {
    if !skipped(function) {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/sandbox/monitoring.sh");
        Sandbox::start(&[], Stdio::null())
            .good(&format!("timeout 300 bash {script} {} {function}", env!("CARGO_BIN_EXE_holdfast")));
    }
}

#[test]
fn health_exits_like_a_monitoring_plugin() {
    run("health");
}

#[test]
fn events_name_the_user_and_are_followed_across_a_restart() {
    run("events");
}

#[test]
fn the_mail_hook_runs_even_after_one_that_hangs() {
    run("hooks");
}

#[test]
fn a_hook_that_others_can_replace_does_not_run() {
    run("writable_hooks");
}

#[test]
fn a_hook_behind_another_users_symlink_or_directory_does_not_run() {
    if !nix::unistd::geteuid().is_root() {
        return holdfast_testkit::skip::skip("only root can give files to another user");
    }
    run("foreign_hooks");
}

#[test]
fn top_takes_keys_and_survives_a_restart() {
    run("screen");
}

#[test]
fn a_report_has_no_secret() {
    run("report");
}

//! `holdfast offsite` with the real restic. The scenes are in tests/offsite.

use std::process::Command;

use super::{skip, skipped};

fn scene(name: &str) {
    if skipped(name) {
        return;
    }
    if !Command::new("unshare").args(["-npf", "--mount-proc", "true"]).status().is_ok_and(|end| end.success())
    {
        return skip(name, "needs root and namespaces");
    }
    let run = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/offsite/run");
    let output = Command::new("timeout")
        .args(["-k10", "1200", run, env!("CARGO_BIN_EXE_holdfast"), name])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn every_kept_backup_of_a_random_history_restores_exactly() {
    scene("history");
}

#[test]
fn another_box_continues_and_reads_only_the_changes() {
    scene("schedule");
}

#[test]
fn faults_are_reported_and_keep_earlier_backups() {
    scene("faults");
}

#[test]
fn an_unreachable_target_fails_and_no_secret_shows() {
    scene("unreachable");
}

#[test]
fn a_new_cluster_is_restored_from_the_target_and_its_secrets() {
    scene("total_loss");
}

#[test]
fn a_standby_survives_broken_transfers_and_keeps_its_own_writes() {
    scene("standby");
}

#[test]
fn the_backups_of_each_release_restore() {
    scene("released");
}

#[test]
fn backups_are_found_in_a_copy_and_without_the_catalog() {
    scene("lost_catalog");
}

#[test]
fn damage_stays_reported_and_a_restore_resumes_and_skips_it() {
    scene("damage");
}

#[test]
fn a_check_reads_all_data_and_a_repaired_backup_restores() {
    scene("repair");
}

#[test]
fn another_group_or_a_namesake_changes_neither_retention_nor_a_restore() {
    scene("groups");
}

#[test]
fn a_set_is_backed_up_and_restored_from_one_instant() {
    scene("sets");
}

#[test]
fn a_set_is_restored_although_a_later_backup_was_made_outside_it() {
    scene("left_set");
}

#[test]
fn with_defaults_a_guest_is_backed_up_keeps_its_nightly_backup_and_returns_to_its_owner() {
    scene("defaults");
}

#[test]
fn an_unreadable_entry_hides_no_other_backup() {
    scene("unreadable_entries");
}

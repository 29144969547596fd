//! Fencing on 8.4, row by row as it was tried out on 8.4.11: each test says what a kernel did there.

use super::*;

/// Connected and UpToDate, `fencing resource-and-stonith` on both.
fn fenced() -> Lab {
    let mut lab = Lab::new(EIGHT, 2, 0);
    lab.fencing = true;
    lab.made_ready()
}

/// The same, box1 Primary and in use, and then its link is lost.
fn frozen() -> (Lab, HelperCall) {
    let mut lab = fenced();
    lab.primary(1);
    lab.wire(1, 2, false);
    lab.run(8000);
    let call = lab.called(1);
    (lab, call)
}

impl Lab {
    /// The one call that the kernels have made since, which is this box's.
    fn called(&mut self, n: BoxId) -> HelperCall {
        let calls = self.k.helper_calls();
        assert_eq!(calls.len(), 1, "{calls:?}");
        assert_eq!((calls[0].at, calls[0].resource.as_str()), (n, DB));
        calls[0].clone()
    }

    fn not_called(&mut self) {
        assert_eq!(self.k.helper_calls(), []);
    }

    fn answer(&mut self, call: &HelperCall, code: u8) {
        self.k.helper_answered(call.id, code);
    }

    /// `drbdadm primary`, with a handler that always ends with this code: the outcome, and how often it was
    /// called.
    fn promote_asking(&mut self, n: BoxId, code: u8) -> (Result<(), StepError>, usize) {
        let mut calls = 0;
        while self.k.promotion_waits(n, DB) {
            let call = self.called(n);
            self.answer(&call, code);
            calls += 1;
        }
        (self.k.promote(n, DB), calls)
    }

    fn suspended(&self, n: BoxId) -> String {
        self.look(n).suspended
    }

    /// What box `n` knows of the data of its peer; None: the link is not told of, it stands alone.
    fn peer_disk(&self, n: BoxId) -> Option<DiskState> {
        self.look(n).peers.values().next().map(|peer| peer.devices[&0].disk)
    }

    fn generation(&self, n: BoxId) -> u64 {
        self.k.world.disks.md(Some(self.disks[&n])).unwrap().current
    }

    fn freezes(&mut self, n: BoxId) {
        assert_eq!(self.suspended(n), "fencing");
        assert_eq!(self.k.write(n, DB), Err(IoError::Frozen), "neither answered nor failed");
        assert_eq!(self.k.read(n, DB), Err(IoError::Frozen), "reads hang too");
    }

    fn goes_on(&mut self, n: BoxId) -> Version {
        assert_eq!(self.suspended(n), "no");
        let version = self.k.write(n, DB).unwrap();
        assert_eq!(self.k.read(n, DB), Ok(version));
        version
    }
}

// ---- 1a. A running Primary

#[test]
fn freeze_is_atomic_with_the_detection_of_the_loss_and_not_earlier() {
    let mut lab = fenced();
    let before = lab.primary(1);
    lab.wire(1, 2, false);
    assert_eq!((lab.link(1, 2), lab.suspended(1).as_str()), (ConnectionState::Connected, "no"));
    assert_eq!(lab.k.write(1, DB), Err(IoError::Frozen), "it waits for the peer");
    assert_eq!(lab.k.read(1, DB), Ok(lab.content(1)), "reads need no peer");
    assert_ne!(lab.content(1), before);
    lab.not_called();
    let old = lab.generation(1);
    while lab.link(1, 2) == ConnectionState::Connected {
        lab.run(10);
    }
    lab.freezes(1);
    assert_eq!(lab.volume(1, 2).disk, DiskState::DUnknown);
    assert_eq!(lab.disk(1), DiskState::UpToDate);
    assert_eq!(lab.generation(1), old, "a new one comes with the release");
    assert!(lab.k.used(1, DB).unwrap().suspended_since_ms.unwrap() + 10 > lab.now);
    lab.called(1);
    assert_eq!(lab.suspended(2), "no", "a Secondary has nothing to freeze");
}

#[test]
fn a_peer_that_was_inconsistent_is_lost_without_freeze_and_without_call() {
    let mut lab = Lab::new(EIGHT, 2, 0);
    lab.fencing = true;
    (1..=2).for_each(|n| lab.up(n).unwrap());
    lab.run(1000);
    lab.k.seed(1, DB, SeedHow::Force).unwrap();
    lab.primary(1);
    assert_eq!(lab.disk(2), DiskState::Inconsistent);
    lab.wire(1, 2, false);
    lab.run(8000);
    lab.not_called();
    assert_eq!(lab.volume(1, 2).disk, DiskState::Inconsistent);
    lab.k.write(1, DB).unwrap();
    lab.goes_on(1);
}

#[test]
fn primary_exit_4_5_7_outdates_the_peer_and_io_resumes_without_error() {
    for code in [4, 5, 7] {
        let mut lab = fenced();
        lab.primary(1);
        lab.wire(1, 2, false);
        assert_eq!(lab.k.write(1, DB), Err(IoError::Frozen));
        let pending = lab.content(1);
        lab.run(8000);
        let call = lab.called(1);
        let old = lab.generation(1);
        lab.answer(&call, code);
        assert_eq!(lab.volume(1, 2).disk, DiskState::Outdated, "exit {code}");
        assert_ne!(lab.generation(1), old);
        assert_eq!(lab.k.write(1, DB), Ok(pending), "the write that was frozen is answered");
        let newest = lab.goes_on(1);
        lab.wire(1, 2, true);
        lab.run(8000);
        lab.all_equal(&[1, 2]);
        assert_eq!(lab.content(2), newest);
        assert_eq!(lab.volume(1, 2).disk, DiskState::UpToDate, "cleared by the reconnect");
        lab.not_called();
    }
}

#[test]
fn primary_exit_1_and_any_other_stays_frozen() {
    for code in [1, 0, 2, 127] {
        let (mut lab, call) = frozen();
        lab.answer(&call, code);
        lab.freezes(1);
        assert_eq!(lab.volume(1, 2).disk, DiskState::DUnknown);
        lab.run(134_000);
        lab.freezes(1);
        lab.not_called();
    }
}

#[test]
fn primary_exit_6_is_exit_1() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 6);
    lab.freezes(1);
    assert_eq!((lab.disk(1), lab.role(1)), (DiskState::UpToDate, Role::Primary));
    assert_eq!(lab.volume(1, 2).disk, DiskState::DUnknown);
}

#[test]
fn primary_slow_handler_keeps_it_frozen_and_counts_at_the_end() {
    let (mut lab, call) = frozen();
    lab.run(20_000);
    lab.freezes(1);
    lab.answer(&call, 4);
    lab.goes_on(1);
}

#[test]
fn a_handler_that_never_ends_is_given_up_as_exit_1() {
    let (mut lab, call) = frozen();
    lab.run(60_000);
    lab.freezes(1);
    lab.answer(&call, 4);
    lab.freezes(1);
    lab.not_called();
}

#[test]
fn the_commands_that_do_not_help_a_frozen_primary() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    assert!(!lab.k.promotion_waits(1, DB));
    lab.k.promote(1, DB).unwrap();
    assert_eq!(class(lab.k.demote(1, DB)), StepClass::Busy, "held open");
    assert_eq!(class(lab.k.down(1, DB, 1000)), StepClass::Busy);
    lab.not_called();
    lab.freezes(1);
}

#[test]
fn disconnect_calls_the_handler_again_and_is_the_safe_release() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    lab.k.disconnect(1, DB).unwrap();
    assert!(lab.look(1).peers.is_empty(), "8.4 does not tell of a link that stands alone");
    let call = lab.called(1);
    lab.answer(&call, 1);
    lab.freezes(1);
    lab.k.disconnect(1, DB).unwrap();
    lab.not_called();
    lab.k.connect(1, DB).unwrap();
    assert_eq!(lab.link(1, 2), ConnectionState::Connecting);
    lab.not_called();
    lab.k.disconnect(1, DB).unwrap();
    let call = lab.called(1);
    lab.answer(&call, 4);
    lab.goes_on(1);
    lab.k.connect(1, DB).unwrap();
    assert_eq!(lab.volume(1, 2).disk, DiskState::Outdated);
    lab.wire(1, 2, true);
    lab.run(8000);
    lab.all_equal(&[1, 2]);
}

#[test]
fn resume_io_releases_whatever_the_peer_has_and_a_late_answer_still_counts() {
    for late in [4, 1] {
        let (mut lab, call) = frozen();
        let old = lab.generation(1);
        lab.k.resume_io(1, DB).unwrap();
        assert_ne!(lab.generation(1), old);
        assert_eq!(lab.volume(1, 2).disk, DiskState::DUnknown);
        lab.goes_on(1);
        lab.answer(&call, late);
        let peer = if late == 4 { DiskState::Outdated } else { DiskState::DUnknown };
        assert_eq!(lab.volume(1, 2).disk, peer, "exit {late}");
        let generation = lab.generation(1);
        lab.k.resume_io(1, DB).unwrap();
        assert_eq!(lab.generation(1), generation, "nothing is frozen, nothing is done");
        lab.goes_on(1);
    }
}

#[test]
fn reconnect_releases_if_the_peer_was_not_promoted() {
    let mut lab = fenced();
    lab.primary(1);
    lab.wire(1, 2, false);
    assert_eq!(lab.k.write(1, DB), Err(IoError::Frozen));
    let pending = lab.content(1);
    lab.run(8000);
    let call = lab.called(1);
    let old = lab.generation(1);
    lab.answer(&call, 1);
    lab.wire(1, 2, true);
    lab.run(3000);
    assert_eq!(lab.link(1, 2), ConnectionState::Connected);
    assert_eq!(lab.generation(1), old, "no resync");
    assert_eq!(lab.k.write(1, DB), Ok(pending), "frozen writes complete");
    assert_eq!(lab.content(2), pending);
    lab.goes_on(1);
    lab.not_called();
}

#[test]
fn reconnect_while_the_handler_runs_resumes_and_its_answer_is_ignored() {
    let (mut lab, call) = frozen();
    lab.wire(1, 2, true);
    lab.run(3000);
    lab.goes_on(1);
    lab.answer(&call, 4);
    assert_eq!(lab.volume(1, 2).disk, DiskState::UpToDate);
    // Also if the link is lost again before it comes: it was asked about another loss.
    let (mut lab, call) = frozen();
    lab.wire(1, 2, true);
    lab.run(3000);
    lab.wire(1, 2, false);
    lab.run(8000);
    let second = lab.called(1);
    lab.answer(&call, 4);
    lab.freezes(1);
    lab.answer(&second, 4);
    lab.goes_on(1);
}

#[test]
fn reconnect_to_a_peer_that_was_promoted_leaves_both_alone_and_asks_again() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    assert_eq!(lab.promote_asking(2, 4), (Ok(()), 1));
    lab.k.open(2, DB).unwrap();
    let good = lab.k.write(2, DB).unwrap();
    lab.wire(1, 2, true);
    lab.run(8000);
    assert!(lab.look(1).peers.is_empty() && lab.look(2).peers.is_empty(), "both stand alone");
    let call = lab.called(1);
    lab.answer(&call, 6);
    lab.freezes(1);
    assert_eq!(lab.goes_on(2), lab.content(2));
    assert!(lab.k.descends(lab.content(2), good));
}

#[test]
fn a_frozen_primary_does_not_thaw_with_a_peer_that_restarted_before_it_has_a_new_generation() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    let old = lab.generation(1);
    lab.k.power_off(2);
    lab.up(2).unwrap();
    assert_eq!(lab.disk(2), DiskState::Consistent);
    lab.wire(1, 2, true);
    lab.run(8000);
    assert_ne!(lab.generation(1), old);
    lab.called(1);
    lab.all_equal(&[1, 2]);
    lab.goes_on(1);
}

#[test]
fn a_graceful_disconnect_outdates_the_peer_without_asking() {
    for leaves in [1, 2] {
        let mut lab = fenced();
        lab.primary(1);
        let old = lab.generation(1);
        lab.k.disconnect(leaves, DB).unwrap();
        lab.not_called();
        lab.goes_on(1);
        assert_eq!(lab.disk(2), DiskState::Outdated);
        assert_ne!(lab.generation(1), old, "box{leaves}");
        lab.k.connect(leaves, DB).unwrap();
        lab.run(8000);
        lab.all_equal(&[1, 2]);
    }
    let mut lab = fenced();
    lab.primary(1);
    lab.k.down(2, DB, 1000).unwrap();
    lab.not_called();
    lab.goes_on(1);
}

// ---- 1b. A lone Secondary promotes

/// Both Secondary, box2 alone.
fn alone() -> Lab {
    let mut lab = fenced();
    lab.wire(1, 2, false);
    lab.run(8000);
    lab.not_called();
    assert_eq!(lab.disk(2), DiskState::UpToDate);
    assert_eq!(lab.volume(2, 1).disk, DiskState::DUnknown);
    lab
}

#[test]
fn secondary_exit_4_5_7_is_promoted_and_the_peers_being_outdated_is_stored() {
    for code in [4, 5, 7] {
        let mut lab = alone();
        let old = lab.generation(2);
        assert_eq!(lab.promote_asking(2, code), (Ok(()), 1), "exit {code}");
        assert_eq!((lab.role(2), lab.volume(2, 1).disk), (Role::Primary, DiskState::Outdated));
        assert_ne!(lab.generation(2), old, "even without a write");
        lab.k.demote(2, DB).unwrap();
        lab.k.down(2, DB, 1000).unwrap();
        lab.up(2).unwrap();
        assert_eq!((lab.disk(2), lab.peer_disk(2)), (DiskState::UpToDate, Some(DiskState::Outdated)));
        lab.k.promote(2, DB).unwrap();
        lab.not_called();
        lab.wire(1, 2, true);
        lab.run(8000);
        lab.all_equal(&[1, 2]);
    }
}

#[test]
fn secondary_exit_3_takes_the_peer_for_inconsistent_and_is_promoted() {
    let mut lab = alone();
    assert_eq!(lab.promote_asking(2, 3), (Ok(()), 1));
    assert_eq!(lab.volume(2, 1).disk, DiskState::Inconsistent);
}

#[test]
fn secondary_exit_1_is_refused_after_four_calls() {
    for code in [1, 0] {
        let mut lab = alone();
        let (result, calls) = lab.promote_asking(2, code);
        assert_eq!(calls, 4, "exit {code}");
        assert!(result.unwrap_err().text.contains("(-7) Refusing to be Primary while peer is not outdated"));
        assert_eq!((lab.role(2), lab.disk(2)), (Role::Secondary, DiskState::UpToDate));
        assert_eq!(lab.promote_asking(2, 4), (Ok(()), 1), "asked anew each time");
    }
}

#[test]
fn secondary_exit_6_outdates_itself_for_good() {
    let mut lab = alone();
    let (result, calls) = lab.promote_asking(2, 6);
    assert_eq!(calls, 1);
    assert!(result.unwrap_err().text.contains("exit code 17: State change failed: (-2)"));
    assert_eq!(lab.disk(2), DiskState::Outdated);
    let (result, calls) = lab.promote_asking(2, 4);
    assert_eq!(calls, 0, "without asking");
    assert!(result.unwrap_err().text.contains("(-2) Need access to UpToDate data"));
    lab.k.power_off(2);
    lab.up(2).unwrap();
    assert_eq!(lab.disk(2), DiskState::Outdated, "survives a reboot");
    assert_eq!(lab.promote_asking(2, 4).1, 0);
    let generations = (lab.generation(1), lab.generation(2));
    lab.wire(1, 2, true);
    lab.run(3000);
    lab.all_equal(&[1, 2]);
    assert_eq!((lab.generation(1), lab.generation(2)), generations, "without a resync");
}

#[test]
fn secondary_slow_handler_makes_the_promotion_wait() {
    let mut lab = alone();
    assert!(lab.k.promotion_waits(2, DB));
    let call = lab.called(2);
    lab.run(20_000);
    assert!(lab.k.promotion_waits(2, DB));
    assert!(lab.k.promote(2, DB).is_err(), "no outcome yet");
    lab.not_called();
    assert_eq!(lab.role(2), Role::Secondary);
    lab.answer(&call, 4);
    assert!(!lab.k.promotion_waits(2, DB));
    lab.k.promote(2, DB).unwrap();
    assert_eq!(lab.role(2), Role::Primary);
}

#[test]
fn secondary_whose_handler_never_ends_is_refused_after_four_calls() {
    let mut lab = alone();
    assert!(lab.k.promotion_waits(2, DB));
    lab.run(200_000);
    assert_eq!(lab.k.helper_calls().len(), 4);
    assert!(!lab.k.promotion_waits(2, DB));
    assert!(lab.k.promote(2, DB).unwrap_err().text.contains("(-7)"));
}

#[test]
fn a_promotion_whose_peer_comes_back_meanwhile_needs_no_answer() {
    let mut lab = alone();
    assert!(lab.k.promotion_waits(2, DB));
    let call = lab.called(2);
    lab.wire(1, 2, true);
    lab.run(3000);
    lab.answer(&call, 1);
    assert!(!lab.k.promotion_waits(2, DB));
    lab.k.promote(2, DB).unwrap();
    assert_eq!(lab.link(2, 1), ConnectionState::Connected);
}

#[test]
fn an_outcome_that_nobody_waits_for_any_more_is_forgotten() {
    let mut lab = alone();
    assert!(lab.k.promotion_waits(2, DB));
    lab.k.unheard(2);
    for _ in 0..4 {
        let call = lab.called(2);
        lab.answer(&call, 1);
    }
    assert!(lab.k.promotion_waits(2, DB), "it begins anew");
    lab.called(2);
}

// ---- 1c. Three parties

/// What is to be done with the loser, in that order; nothing of what it wrote alone is left.
fn clean_up(lab: &mut Lab, n: BoxId) {
    lab.k.disconnect(n, DB).unwrap();
    let call = lab.called(n);
    lab.answer(&call, 6);
    lab.freezes(n);
    lab.k.detach_by_force(n, DB).unwrap();
    assert_eq!(lab.disk(n), DiskState::Diskless);
    assert_eq!(lab.k.write(n, DB), Err(IoError::Frozen), "still frozen");
    assert_eq!(class(lab.k.demote(n, DB)), StepClass::Busy);
    lab.k.resume_io(n, DB).unwrap();
    assert_eq!(lab.suspended(n), "no");
    assert_eq!(lab.k.write(n, DB), Err(IoError::Io));
    assert_eq!(lab.k.write(n, DB), Err(IoError::Io));
    assert_eq!(lab.k.read(n, DB), Err(IoError::Io));
    assert_eq!(class(lab.k.demote(n, DB)), StepClass::Busy, "until it is closed");
    lab.k.close(n, DB);
    lab.k.demote(n, DB).unwrap();
    lab.up(n).unwrap();
    assert_eq!(lab.disk(n), DiskState::Consistent, "attached again");
    lab.not_called();
}

#[test]
fn c1_the_primary_that_asks_first_goes_on_and_the_other_is_outdated_until_it_resyncs() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 4);
    let newest = lab.goes_on(1);
    let (refused, calls) = lab.promote_asking(2, 6);
    assert!(refused.is_err() && calls == 1);
    assert_eq!(lab.disk(2), DiskState::Outdated);
    lab.wire(1, 2, true);
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    assert_eq!(lab.content(1), newest);
    lab.not_called();
}

#[test]
fn c2_the_isolated_primary_loses_and_is_taken_apart_before_the_link_heals() {
    let mut lab = fenced();
    lab.primary(1);
    lab.wire(1, 2, false);
    assert_eq!(lab.k.write(1, DB), Err(IoError::Frozen));
    let lost = lab.content(1);
    lab.run(8000);
    let call = lab.called(1);
    lab.answer(&call, 1);
    assert_eq!(lab.promote_asking(2, 4), (Ok(()), 1));
    lab.k.open(2, DB).unwrap();
    let good = lab.k.write(2, DB).unwrap();
    clean_up(&mut lab, 1);
    lab.wire(1, 2, true);
    while lab.link(1, 2) == ConnectionState::Connecting {
        lab.run(10);
    }
    assert_eq!(lab.volume(1, 2).replication, ReplicationState::SyncTarget);
    let marked = lab.k.counters(1)[&1000].out_of_sync_kib.unwrap();
    assert!(marked > (11 << 10), "the activity log's extents: {marked} KiB");
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    assert_eq!(lab.content(1), good);
    assert!(!lab.k.descends(good, lost), "what was never answered is gone");
    lab.goes_on(2);
}

#[test]
fn c2_healed_before_the_clean_up_both_stand_alone_and_connect_by_command() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    lab.promote_asking(2, 4).0.unwrap();
    lab.k.open(2, DB).unwrap();
    lab.k.write(2, DB).unwrap();
    lab.wire(1, 2, true);
    lab.run(8000);
    let call = lab.called(1);
    lab.answer(&call, 6);
    lab.k.connect(1, DB).unwrap();
    lab.run(1000);
    lab.not_called();
    clean_up(&mut lab, 1);
    lab.run(8000);
    assert_eq!(lab.disk(1), DiskState::Consistent, "the winner stands alone");
    lab.k.connect(2, DB).unwrap();
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    lab.goes_on(2);
}

#[test]
fn c3_the_winner_was_demoted_again_and_the_cleaned_up_loser_syncs_from_it() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    lab.promote_asking(2, 4).0.unwrap();
    lab.k.open(2, DB).unwrap();
    let good = lab.k.write(2, DB).unwrap();
    lab.k.close(2, DB);
    lab.k.demote(2, DB).unwrap();
    assert_eq!((lab.disk(2), lab.volume(2, 1).disk), (DiskState::UpToDate, DiskState::Outdated));
    clean_up(&mut lab, 1);
    lab.wire(1, 2, true);
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    assert_eq!(lab.content(1), good);
}

#[test]
fn resume_io_before_the_detach_lets_stale_data_be_written() {
    let (mut lab, call) = frozen();
    lab.answer(&call, 1);
    lab.promote_asking(2, 4).0.unwrap();
    lab.k.open(2, DB).unwrap();
    let good = lab.k.write(2, DB).unwrap();
    lab.k.resume_io(1, DB).unwrap();
    let stale = lab.goes_on(1);
    assert!(!lab.k.descends(stale, good) && !lab.k.descends(good, stale), "two truths: never do that");
}

// ---- 1d. The power is cut everywhere

/// box1 was killed as Primary, box2 was granted, promoted, wrote, and was killed.
fn stale_and_good() -> (Lab, Version) {
    let mut lab = fenced();
    lab.primary(1);
    lab.k.power_off(1);
    lab.run(8000);
    assert_eq!(lab.promote_asking(2, 4), (Ok(()), 1));
    lab.k.open(2, DB).unwrap();
    let good = lab.k.write(2, DB).unwrap();
    lab.k.power_off(2);
    lab.run(8000);
    (lab, good)
}

#[test]
fn the_stale_node_alone_is_consistent_and_is_not_promoted_on_exit_1() {
    let (mut lab, _) = stale_and_good();
    lab.up(1).unwrap();
    assert_eq!((lab.disk(1), lab.peer_disk(1)), (DiskState::Consistent, Some(DiskState::DUnknown)));
    let (result, calls) = lab.promote_asking(1, 1);
    assert!(result.unwrap_err().text.contains("exit code 17: State change failed: (-2)"));
    assert_eq!((calls, lab.disk(1), lab.role(1)), (4, DiskState::Consistent, Role::Secondary));
}

#[test]
fn the_stale_node_alone_is_outdated_on_exit_6_over_another_reboot() {
    let (mut lab, _) = stale_and_good();
    lab.up(1).unwrap();
    assert_eq!(lab.promote_asking(1, 6).1, 1);
    lab.k.power_off(1);
    lab.up(1).unwrap();
    assert_eq!(lab.disk(1), DiskState::Outdated);
    let (result, calls) = lab.promote_asking(1, 4);
    assert!(result.is_err() && calls == 0);
}

#[test]
fn the_good_node_returns_to_the_stale_one_and_the_stale_one_is_the_target() {
    let (mut lab, good) = stale_and_good();
    lab.up(1).unwrap();
    lab.run(1000);
    lab.up(2).unwrap();
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    assert_eq!((lab.content(1), lab.content(2)), (good, good));
}

#[test]
fn the_good_node_alone_is_promoted_without_handler() {
    let (mut lab, good) = stale_and_good();
    lab.up(2).unwrap();
    assert_eq!((lab.disk(2), lab.peer_disk(2)), (DiskState::UpToDate, Some(DiskState::Outdated)));
    lab.k.promote(2, DB).unwrap();
    lab.not_called();
    assert_eq!(lab.k.read(2, DB), Ok(good));
    lab.up(1).unwrap();
    lab.run(8000);
    lab.all_equal(&[1, 2]);
    assert_eq!(lab.content(1), good);
}

#[test]
fn a_consistent_node_that_is_granted_becomes_uptodate_and_primary() {
    // From drbd_set_role of 8.4; not tried out.
    for code in [3, 4, 7] {
        let mut lab = fenced();
        lab.k.power_off(1);
        lab.k.power_off(2);
        lab.up(1).unwrap();
        assert_eq!(lab.disk(1), DiskState::Consistent);
        assert_eq!(lab.promote_asking(1, code), (Ok(()), 1), "exit {code}");
        assert_eq!(lab.disk(1), DiskState::UpToDate);
    }
    // "doing nothing since disk != UpToDate"
    let mut lab = fenced();
    lab.k.power_off(1);
    lab.k.power_off(2);
    lab.up(1).unwrap();
    let (result, calls) = lab.promote_asking(1, 5);
    assert!(result.is_err() && calls == 4);
}

#[test]
fn two_that_are_consistent_meet_and_are_uptodate() {
    let mut lab = fenced();
    lab.k.power_off(1);
    lab.k.power_off(2);
    (1..=2).for_each(|n| lab.up(n).unwrap());
    assert_eq!((lab.disk(1), lab.disk(2)), (DiskState::Consistent, DiskState::Consistent));
    lab.run(3000);
    lab.all_equal(&[1, 2]);
    lab.k.promote(1, DB).unwrap();
    lab.not_called();
}

// ---- The file

#[test]
fn fencing_taken_on_while_in_use_and_nothing_else_is_changed() {
    let mut lab = Lab::ready(EIGHT, 2, 0);
    lab.primary(1);
    lab.fencing = true;
    (1..=2).for_each(|n| lab.up(n).unwrap());
    lab.goes_on(1);
    lab.not_called();
    lab.wire(1, 2, false);
    lab.run(8000);
    lab.called(1);
    lab.freezes(1);
}

#[test]
fn nine_takes_none_of_these_words() {
    let mut lab = Lab::new(NINE, 2, 0);
    let text = lab.text();
    for words in ["        fencing resource-and-stonith;\n", "        fencing dont-care;\n"] {
        let text = text.replace("    disk {\n", &format!("    disk {{\n{words}"));
        assert_eq!(class(lab.up_with(1, &text)), StepClass::Refused, "{text}");
    }
}

#[test]
fn frozen_looks_like_what_was_written_down_of_8_4() {
    let (lab, _) = frozen();
    // tests/fixtures has no dump of it: these are the fields as they were noted, in the form of the dumps.
    let lines = "exists resource name:db role:Primary suspended:fencing write-ordering:flush\n\
         exists connection name:db peer-node-id:0 conn-name:peer connection:Connecting role:Unknown\n\
         exists device name:db volume:0 minor:1000 disk:UpToDate size:1048576 blocked:upper\n\
         exists peer-device name:db peer-node-id:0 conn-name:peer volume:0 replication:Off peer-disk:DUnknown resync-suspended:no\n\
         exists -\n";
    let mut model = holdfast_edge::drbd::events::Model::default();
    for line in lines.lines() {
        model.apply(&holdfast_edge::drbd::events::parse_line(line).unwrap());
    }
    assert_eq!(recorded::shape(&lab.look(1)), recorded::shape(&model.resources()[DB]));
}

//! DRBD 8.4: a Primary that loses its peer freezes its I/O (`fencing resource-and-stonith`) until the boxes have voted on
//! which copy continues. These rules carry out the result.

use holdfast_model::{
    drbd::{Device, DiskState, Peer, Resource, Role, fence, res_file, vote::Verdict},
    report::TroubleKind,
    rule::{self, Named},
    step::{Step, lane},
};

use crate::plan::here::Own;

/// This box's copy, which is Primary.
struct Primary<'a> {
    own: &'a Own<'a>,
    resource: &'a Resource,
    device: &'a Device,
    verdict: Option<Verdict>,
    is_frozen: bool,
    /// It is frozen with a disk, and the boxes' votes or a takeover decide whether it continues.
    awaits_verdict: bool,
}

type Rule = fn(&Primary<'_>) -> Option<Vec<Step>>;

/// The first that applies wins.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (fail_without_disk,   "a frozen Primary without a disk fails its I/O"),
    (end_without_votes,   "a freeze ends when votes about the volume have ended"),
    (fail_partial_copy,   "a frozen Primary with part of a copy fails its I/O"),
    (resume_winner,       "a frozen Primary that has won the vote resumes"),
    (fail_loser,          "a frozen Primary that has lost the vote fails its I/O"),
    (await_verdict,       "a frozen Primary waits for the vote or its peer"),
    (demote_without_data, "a Primary that reaches no data is demoted"),
];

/// None: the other rules of the plan apply. No steps: the copy waits for the vote.
pub(super) fn next(own: &Own<'_>) -> Option<Vec<Step>> {
    let Own { here, a, leg, drbd, .. } = *own;
    let (resource, device) = own.own_running()?;
    if drbd.is_9() || resource.role != Role::Primary || leg.pool.is_none() {
        return None;
    }

    let (intent, verdict) = (here.world.intent, here.verdicts.get(&a.id).copied());
    let is_frozen = resource.is_frozen_by("fencing");
    let is_taken_over = a.is_meta() && verdict == Some(Verdict::Won);
    let awaits_verdict = is_frozen
        && !device.is_diskless()
        && (is_taken_over || res_file::fences(&intent.with_leaving(a), &intent.members, drbd));

    let primary = Primary { own, resource, device, verdict, is_frozen, awaits_verdict };
    rule::all(RULES).find_map(|rule| rule(&primary))
}

impl Primary<'_> {
    fn resume(&self) -> Vec<Step> {
        vec![Step::ResumeIo { resource: self.own.name() }]
    }

    /// Without a link or a disk, the frozen requests fail instead of being written.
    fn fail_io(&self) -> Vec<Step> {
        let name = self.own.name();
        vec![
            Step::Disconnect { resource: name.clone() },
            Step::DetachByForce { resource: name.clone() },
            Step::ResumeIo { resource: name },
        ]
    }
}

/// A frozen Primary that has no disk resumes at once, whatever the vote says. Its requests can only fail.
///
/// Prevents: the Primary loses its disk and then its peer. Its programs hang, and the device can never be closed.
fn fail_without_disk(it: &Primary<'_>) -> Option<Vec<Step>> {
    (it.is_frozen && it.device.is_diskless()).then(|| it.resume())
}

/// A Primary is still frozen although nobody votes about the volume, and its kernel has loaded a file without
/// fencing. It resumes, or fails its I/O if the operator has moved the role. A volume needs a leader to know that.
///
/// Prevents: the peer is lost after fencing was enabled but before voting began, or is dropped meanwhile. No vote ever ends the
/// freeze. Or the old Primary resumes beside the new one.
fn end_without_votes(it: &Primary<'_>) -> Option<Vec<Step>> {
    let Own { here, a, file, .. } = *it.own;
    let volume = here.world.intent.volume_of(a);
    let is_unfenced = file.is_some_and(|file| file.adjusted && !file.majority);
    if !it.is_frozen || it.awaits_verdict || !is_unfenced || volume.is_some() && !here.current {
        return None;
    }

    let has_lost_role = volume.and_then(|volume| volume.primary.as_ref()).is_some_and(|on| on != here.me);
    Some(if has_lost_role { it.fail_io() } else { it.resume() })
}

/// A frozen Primary of which only some devices have good data fails its I/O.
///
/// Prevents: one of its disks fails, and then the link. Nobody votes for an incomplete copy, so it stays frozen for good.
fn fail_partial_copy(it: &Primary<'_>) -> Option<Vec<Step>> {
    (it.awaits_verdict && it.device.is_partial()).then(|| it.fail_io())
}

/// The vote, or a takeover, was for this copy. Disconnecting makes the kernel call its fence handler again, which now lets
/// it resume.
///
/// Prevents: the peer dies, and the handler gives up before the votes arrive. The surviving Primary stays frozen.
fn resume_winner(it: &Primary<'_>) -> Option<Vec<Step>> {
    (it.awaits_verdict && it.verdict == Some(Verdict::Won)).then(|| {
        vec![Step::Disconnect { resource: it.own.name() }, Step::Connect { resource: it.own.name() }]
    })
}

/// The vote was for the other copy, so this one fails its I/O without writing it.
///
/// Prevents: A is partitioned, and B becomes Primary. A's frozen writes reach its disk and cause a split brain, or its
/// programs hang and A never rejoins.
fn fail_loser(it: &Primary<'_>) -> Option<Vec<Step>> {
    (it.awaits_verdict && it.verdict == Some(Verdict::Lost)).then(|| it.fail_io())
}

/// While the vote is open, a frozen Primary only keeps trying to connect, and no other rule changes it.
///
/// Prevents: its link is StandAlone, so it stays frozen even after its peer is back.
fn await_verdict(it: &Primary<'_>) -> Option<Vec<Step>> {
    let connect = fence::stands_alone(it.resource).then(|| Step::Connect { resource: it.own.name() });
    it.awaits_verdict.then(|| Vec::from_iter(connect))
}

/// A Primary that is not frozen, and has neither a disk nor a peer, is demoted. Where nobody votes, that happens only after
/// an attach has failed, and never to the cluster store.
///
/// Prevents: a disconnected Primary loses its disk, and begins a new data generation without it. The disk returns, but
/// DRBD refuses to attach an older generation to a Primary, so the copy never resyncs.
fn demote_without_data(it: &Primary<'_>) -> Option<Vec<Step>> {
    let Own { here, a, .. } = *it.own;
    let has_data =
        it.device.disk != DiskState::Diskless || it.resource.peers.values().any(Peer::is_connected);
    let was_refused = here.report.trouble_kind(&lane(&a.resource)) == Some(TroubleKind::Adjust);

    (!it.is_frozen && !has_data && (a.is_fenced() || was_refused && !a.is_meta()))
        .then(|| vec![Step::Demote { resource: it.own.name() }])
}

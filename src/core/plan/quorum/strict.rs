//! DRBD 9: *strict* quorum (`quorum-minimum-redundancy majority`) counts only UpToDate copies. Beside enough of those, a strict
//! copy needs no daemon.

use holdfast_model::{
    drbd::{DiskState, Peer, Resource, res_file::ConfFile},
    intent::{Assignment, Leg},
    rule,
    step::Step,
};

use crate::{plan::here::Here, stale::untrusted_votes::doubted};

/// A copy that [may be stale](may_be_stale) is strict while it is down or without quorum, until the daemon has seen that the
/// other votes can be trusted. Adds the step that begins or ends this. `own` is this box's leg, unless that is being removed.
///
/// Prevents: a stale A connects to B, which has lost its disk. The kernel counts B's vote at once, and a program opens A
/// before `refuse_vote` can drop the quorum.
pub(in crate::plan) fn switch(
    here: &Here<'_>,
    name: &str,
    own: Option<(&Assignment, &Leg)>,
    steps: &mut Vec<Step>,
) {
    let file = here.report.conf.known().and_then(|files| files.get(name));
    let (Some(file), Some(resources)) = (file, here.report.drbd.known()) else { return };
    let resource = resources.get(name);
    let on = own.is_some_and(|(a, leg)| may_be_stale(here, a, leg, file))
        && resource.is_none_or(|it| it.lacks_quorum() && !has_trusted_vote(here, file, it))
        && rule::is_on("a copy that may be stale counts only UpToDate votes");

    let place = match resource {
        _ if on == file.strict => None,
        Some(_) if !on || steps.is_empty() => Some(0),
        Some(_) | None => steps.iter().position(|step| matches!(step, Step::Adjust { .. })),
    };
    if let Some(place) = place {
        steps.insert(place, Step::StrictQuorum { resource: name.to_owned(), on });
    }
}

/// A complete copy of a volume that is one of three or more, or one of two and was used without its disk.
fn may_be_stale(here: &Here<'_>, a: &Assignment, leg: &Leg, file: &ConfFile) -> bool {
    let has_copy = a.born && !a.is_meta() && leg.pool.is_some() && file.has_disk(leg.node_id);
    let resource = here.report.resource(&a.resource);
    let is_complete =
        resource.is_none_or(|it| it.disk_of(a.minor).is_some_and(|disk| disk != DiskState::Inconsistent));

    let has_missed_writes = here.report.missed_writes.get(&a.id).is_some_and(|record| record.used);
    // It was one of three until just now.
    let still_doubts = file.strict && here.stale.votes.voter(&here.world, here.me, &a.resource).is_some();
    let copies = file.disks.count_ones();
    has_copy
        && is_complete
        && (copies > 2 || copies == 2 && file.majority && (has_missed_writes || still_doubts))
}

/// A connected peer's vote would count only without strict quorum, and no vote is in doubt.
fn has_trusted_vote(here: &Here<'_>, file: &ConfFile, resource: &Resource) -> bool {
    let mut voters = resource.peers.iter().filter(|(id, peer)| file.has_disk(**id) && peer.is_connected());
    let is_doubted = |(id, peer): (&u8, &Peer)| {
        peer.has_lost_disk() && doubted(&here.world, here.me, &resource.name, *id).is_some()
    };
    // Of more than three copies, two can be stale together, and `UntrustedVotes` ends when they meet.
    let is_in_doubt = match file.disks.count_ones() {
        ..=3 => here.stale.votes.voter(&here.world, here.me, &resource.name).is_some(),
        _ => voters.clone().any(is_doubted),
    };

    !is_in_doubt && voters.any(|(_, peer)| peer.disk().is_some_and(|disk| is_held_back(resource, disk)))
}

/// Strict quorum holds back the vote of a peer in this state, and the daemon can judge it now.
fn is_held_back(resource: &Resource, peer_disk: DiskState) -> bool {
    match peer_disk {
        DiskState::UpToDate => resource.disk() != Some(DiskState::UpToDate),
        DiskState::Consistent | DiskState::Outdated | DiskState::Inconsistent => true,
        // Doubts begin when the copy here is attached.
        DiskState::Diskless => resource.disk() != Some(DiskState::Diskless),
        DiskState::Attaching | DiskState::Negotiating | DiskState::Detaching | DiskState::Failed => false,
        DiskState::DUnknown | DiskState::Other => false,
    }
}

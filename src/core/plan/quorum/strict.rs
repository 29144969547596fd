//! DRBD 9: a copy that may be old and has no quorum gets it back only from UpToDate copies. That is one of three or
//! more, or one of two that was used without its disk.
//!
//! `untrusted_votes` can refuse the vote of a lost disk only after the kernel has counted it. In that moment a program can
//! open the old copy. So the kernel is told beforehand, and counts other votes when the daemon has seen whose
//! they are. Beside enough good copies it needs no daemon.

use crate::core::{
    model::{
        drbd::{DiskState, Peer, Resource, res_file::ConfFile},
        intent::{Assignment, Leg},
        step::Step,
    },
    plan::here::Here,
    stale::untrusted_votes::doubted,
};

/// Adds the step that begins or ends it, where one is due. `own`: this box's leg, unless that leaves.
pub(in crate::core::plan) fn switch(
    here: &Here<'_>,
    name: &str,
    own: Option<(&Assignment, &Leg)>,
    steps: &mut Vec<Step>,
) {
    let file = here.report.conf.known().and_then(|files| files.get(name));
    let (Some(file), Some(resources)) = (file, here.report.drbd.known()) else { return };
    let resource = resources.get(name);
    let may_be_old = |(a, leg): (&Assignment, &Leg)| {
        let is_behind = here.report.missed_writes.get(&a.id).is_some_and(|known| known.used);
        // It was one of three a moment ago.
        let doubts = || file.strict && here.stale.votes.voter(&here.world, here.me, name).is_some();
        let copies = file.disks.count_ones();
        a.born
            && !a.is_meta()
            && leg.pool.is_some()
            && file.has_disk(leg.node_id)
            && (copies > 2 || copies == 2 && file.majority && (is_behind || doubts()))
            && resource
                .is_none_or(|it| it.disk_of(a.minor).is_some_and(|disk| disk != DiskState::Inconsistent))
    };
    let on = own.is_some_and(may_be_old)
        && resource.is_none_or(|it| it.lacks_quorum() && !may_count_all(here, file, it));
    let place = match resource {
        _ if on == file.strict => None,
        Some(_) if !on || steps.is_empty() => Some(0),
        Some(_) | None => steps.iter().position(|step| matches!(step, Step::Adjust { .. })),
    };
    if let Some(place) = place {
        steps.insert(place, Step::StrictQuorum { resource: name.to_owned(), on });
    }
}

/// A link stands whose vote would count only without the strict quorum, and no vote is in doubt.
fn may_count_all(here: &Here<'_>, file: &ConfFile, resource: &Resource) -> bool {
    let adds = |disk| match disk {
        DiskState::UpToDate => resource.disk() != Some(DiskState::UpToDate),
        DiskState::Consistent | DiskState::Outdated | DiskState::Inconsistent => true,
        // Doubts begin when the copy here is attached.
        DiskState::Diskless => resource.disk() != Some(DiskState::Diskless),
        DiskState::Attaching | DiskState::Negotiating | DiskState::Detaching | DiskState::Failed => false,
        DiskState::DUnknown | DiskState::Other => false,
    };
    let mut voters = resource.peers.iter().filter(|(id, peer)| file.has_disk(**id) && peer.is_connected());
    let is_doubted = |(id, peer): (&u8, &Peer)| {
        peer.has_lost_disk() && doubted(&here.world, here.me, &resource.name, *id).is_some()
    };
    // Of more than three copies two can be old together. `UntrustedVotes` ends where they meet.
    let is_in_doubt = match file.disks.count_ones() {
        ..=3 => here.stale.votes.voter(&here.world, here.me, &resource.name).is_some(),
        _ => voters.clone().any(is_doubted),
    };
    !is_in_doubt && voters.any(|(_, peer)| peer.disk().is_some_and(adds))
}

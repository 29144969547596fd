//! The few changes that a box makes without a leader, mostly so that one can be elected.

use holdfast_model::{
    drbd::{Role, res_file},
    intent::Assignment,
    step::Step,
};

use super::{frozen, joining::has_short_file};
use crate::plan::{
    bring_up::{is_unadjusted, needs_no_leader},
    here::{Here, Own, can_attach, forgotten, needs_new_file},
    lvs::by_old_file,
    waits::{Next, WaitsFor},
};

/// DRBD 8.4: a Primary that is frozen or has lost its data follows the rules in [`frozen`], before all others and also
/// without a leader.
///
/// Prevents: a Primary loses its peer and freezes. Another rule waits for a disk, a file or a leader, so I/O never resumes
/// although the vote is decided.
pub(in crate::plan) fn thaw(own: &Own<'_>) -> Option<Next> {
    let steps = frozen::next(own)?;
    let steps = if steps.is_empty() { readdress(own) } else { Some(steps) };
    Some(steps.map_or(Next::Wait(WaitsFor::Votes), Next::Do))
}

/// DRBD 9: an unused copy that has come up, and has met neither a peer nor a leader, drops the quorum that it has because its
/// metadata call all other copies Outdated. `adjust` restores it under a leader.
///
/// Prevents: A outdates B, and dies. The operator continues with B. A boots without a network, and serves stale data.
pub(in crate::plan) fn distrust_metadata(own: &Own<'_>) -> Option<Next> {
    let is_unconfirmed = !own.here.current && own.here.stale.unmet.contains(&own.a.resource);
    own.file
        .filter(|file| is_unconfirmed && !own.a.is_meta() && file.majority && file.disks.count_ones() > 1)?;
    own.own_running()?.0.has_quorum_alone().then(|| Next::Do(vec![Step::DropQuorum { resource: own.name() }]))
}

/// Without a leader, a running resource keeps its `.res` file even if the box's records ask for another. It is only
/// brought to the file that it has. Exempt are a [short file](has_short_file), and what an [election needs](readdress).
///
/// Prevents: a daemon restarts with a local store that is older than its running resource. It restores a former set of
/// voters, and has quorum apart from the others.
pub(in crate::plan) fn keep_old_file(own: &Own<'_>) -> Option<Next> {
    if !needs_new_file(own) || own.resource.is_none() || own.here.current || has_short_file(own) {
        return None;
    }

    let needs_adjust = is_unadjusted(own) && needs_no_leader(own) || own.a.is_meta() && can_attach(own);
    let steps = readdress(own).or_else(|| needs_adjust.then(|| by_old_file(own)));
    Some(steps.map_or(Next::Wait(WaitsFor::Leader), Next::Do))
}

/// Rewrites the cluster store's file after a while without a leader, since an election needs its links. The file may be
/// newer than this box's records. So only addresses change, unless those records are known to be the newest.
fn readdress(own: &Own<'_>) -> Option<Vec<Step>> {
    let Own { here, a, drbd, .. } = *own;
    let file = own.file.filter(|file| here.adrift && a.is_meta() && file.crc != own.crc)?;
    let text = here.conf(a, drbd);

    let is_idle = own.resource.is_some_and(|it| it.role == Role::Secondary || it.is_frozen_by("fencing"));
    let have_shared_records = a.legs.len() > 1 && a.legs.keys().all(|on| here.world.alive.contains(on));
    // 8.4: the file is ahead of the local store, but where boxes vote no copy leads without fencing. A reboot would
    // rewrite it too.
    let lacks_fencing = a.is_fenced() && !file.majority;
    let may_replace = stands_alone(here, a) || is_idle && (have_shared_records || lacks_fencing);

    let forget = if may_replace { forgotten(own) } else { Vec::new() };
    (may_replace || res_file::crc_but_addresses(&text) == file.crc_but_addresses)
        .then(|| vec![Step::WriteConf { resource: own.name(), text }, Step::adjust(own.name(), forget)])
}

/// The cluster store continues with only this box's copy, for example after a takeover.
pub(in crate::plan) fn stands_alone(here: &Here<'_>, a: &Assignment) -> bool {
    a.is_meta() && !a.gone.is_empty() && a.legs.keys().eq([here.me])
}

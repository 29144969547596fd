//! Of many large resyncs only a few run at a time on a box: which wait, and which go on. And when
//! the snapshot that was taken before a resync is removed.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DiskState, Peer, PeerDevice, ReplicationState, Resource, Role, versions::HELD_DISCARDS},
    intent::Round,
    report::{Report, Vg},
    step::{Job, SnapRef, SnapStep, Step},
    storage::{evidence, fallback},
    values::names::VolumeId,
};

use super::here::Here;
use crate::world::replica::AT_ONCE;

/// A resync that has less left is done before others would be told to wait.
const LARGE_KIB: u64 = 256 << 10;

fn peer_devices(resource: &Resource) -> impl Iterator<Item = &PeerDevice> {
    resource.peers.values().flat_map(|peer| peer.devices.values())
}

/// A resync was told to wait. A pause towards a peer without a disk is none: it only has that peer count its quorum anew.
fn is_held(resource: &Resource) -> bool {
    peer_devices(resource).any(|device| device.is_held() && device.disk != DiskState::Diskless)
}

/// Whether other resources' resyncs may have to wait for this one, or it for them: much of this box's copy is
/// being brought up to date, or would be.
pub fn takes_part(resource: &Resource) -> bool {
    let is_large =
        |d: &PeerDevice| d.replication == ReplicationState::SyncTarget && d.out_of_sync_kib >= LARGE_KIB;
    is_held(resource) || peer_devices(resource).any(is_large)
}

/// A paused resync keeps the discards that it has collected. Writes to those blocks wait for them, unless they come from
/// that resync's source (`drbd_should_defer_to_resync` in drbd_int.h, 9.2.21).
fn pause_could_block_writes(resource: &Resource) -> bool {
    let sources =
        [ReplicationState::SyncTarget, ReplicationState::PausedSyncT].map(|it| resource.peers_in(it));
    let is_writer = |id| resource.peers.get(&id).is_some_and(|peer| peer.role == Role::Primary);
    resource.has_primary() && !sources.into_iter().flatten().all(is_writer)
}

/// What a box does about the resyncs of its copies, which DRBD begins by itself: the resources of which they
/// are to wait (true) or to go on. Of many large ones a few go on; then those of which there are the fewest
/// good copies. One whose pause could block writes always goes on. That needs no leader. `names`: those that take part.
pub fn of_resyncs<'a>(
    report: &'a Report,
    names: &'a BTreeSet<String>,
) -> impl Iterator<Item = (&'a String, bool)> {
    let holds_discards = report.drbd_version.is_some_and(|it| it.has(&HELD_DISCARDS));
    let all = names.iter().filter_map(|name| Some((name, report.resource(name)?)));
    let (urgent, mut all): (Vec<_>, Vec<_>) =
        all.partition(|(_, found)| holds_discards && pause_could_block_writes(found));

    let good = |found: &Resource| peer_devices(found).filter(|d| d.disk == DiskState::UpToDate).count();
    all.sort_by_key(|(name, found)| (good(found), *name));
    let (held, running): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, found)| is_held(found));
    let waits =
        |found: &Resource| peer_devices(found).any(|d| d.replication == ReplicationState::PausedSyncT);
    let (waiting, idle): (Vec<_>, Vec<_>) = held.into_iter().partition(|(_, found)| waits(found));

    let free = AT_ONCE.saturating_sub(running.len());
    let urgent = urgent.into_iter().filter(|(_, found)| is_held(found));
    let go_on = urgent.chain(idle).chain(waiting.into_iter().take(free)).map(|(name, _)| (name, false));
    running.into_iter().skip(AT_ONCE).map(|(name, _)| (name, true)).chain(go_on)
}

/// A job for each LV of a [fallback] or of [evidence] on this box, without steps while it is needed. One that
/// has a record is treated like any other snapshot.
pub(super) fn of_fallbacks(here: &Here<'_>) -> Vec<Job> {
    let mut jobs = Vec::new();
    for (pool, vg) in here.report.vgs.known().into_iter().flatten() {
        for (name, round) in vg.snapshots.keys().filter_map(|name| Some((name, round_in(name)?))) {
            let mut recorded = here.world.intent.snapshots.values();
            if recorded.any(|snapshot| snapshot.round == round && snapshot.may_be_on(here.me)) {
                continue;
            }
            let goes = here.current
                && evidence::named(name)
                    .map_or_else(|| is_spare(here, vg, &round), |(of, _)| is_stray(here, vg, &of));
            let remove =
                Step::Snap(SnapStep::Remove(SnapRef { pool: pool.clone(), name: name.clone(), round }));
            jobs.push(Job {
                lane: format!("snapshots/{name}"),
                steps: Vec::from_iter(goes.then_some(remove)),
            });
        }
    }
    jobs
}

/// The round of a snapshot that DRBD's handler has taken.
fn round_in(lv_name: &str) -> Option<Round> {
    fallback::round_in(lv_name).or_else(|| Some(evidence::named(lv_name)?.1))
}

/// The leader will not record this volume's evidence: it has no copy here any more, or the pool needs the room.
fn is_stray(here: &Here<'_>, vg: &Vg, of: &VolumeId) -> bool {
    let intent = here.world.intent;
    let a = intent.volume_with(of).and_then(|volume| intent.assignments.get(&volume.id));
    !a.is_some_and(|a| a.replicas().any(|on| on == here.me)) || !fallback::has_room(vg, 0)
}

/// Its copy is UpToDate or was removed; or the resync needs the room, and has a source.
fn is_spare(here: &Here<'_>, vg: &Vg, round: &Round) -> bool {
    let Some(lv) = vg.lvs.iter().find(|lv| fallback::round(&lv.id, lv.life).as_ref() == Some(round)) else {
        return true;
    };
    let found = here.world.intent.assignments.get(&lv.id).and_then(|a| here.report.resource(&a.resource));
    found.is_some_and(|found| {
        found.disk() == Some(DiskState::UpToDate)
            || !fallback::has_room(vg, 0) && found.peers.values().any(Peer::has_good_copy)
    })
}

#[cfg(test)]
mod tests {
    use holdfast_model::{drbd::DrbdVersion, report::Known};

    use super::*;

    /// What a box is told about the third of three large resyncs, whose Primary has this node id. The source has 1, a client 2.
    fn third(version: &str, is_paused: bool, primary: Option<u8>) -> Option<bool> {
        let target = |name: &str| {
            let is_third = name == "c";
            let role = |id| if is_third && primary == Some(id) { Role::Primary } else { Role::Secondary };
            let (replication, held_by) = match is_third && is_paused {
                true => (ReplicationState::PausedSyncT, "user"),
                false => (ReplicationState::SyncTarget, "no"),
            };
            let (disk, resync_suspended) = (DiskState::UpToDate, held_by.to_owned());
            let source = PeerDevice { replication, disk, resync_suspended, ..PeerDevice::default() };
            let source = Peer { role: role(1), devices: [(0, source)].into(), ..Peer::default() };
            let peers = [(1, source), (2, Peer { role: role(2), ..Peer::default() })].into();
            (name.to_owned(), Resource { role: role(0), peers, ..Resource::default() })
        };
        let report = Report {
            drbd_version: DrbdVersion::parse_proc_drbd(&format!("version: {version}")),
            drbd: Known::Known(["a", "b", "c"].map(target).into_iter().collect()),
            ..Report::default()
        };
        let names = ["a", "b", "c"].map(str::to_owned).into();
        of_resyncs(&report, &names).find(|(name, _)| *name == "c").map(|(_, waits)| waits)
    }

    #[test]
    fn a_resync_does_not_wait_if_writes_could_wait_for_it() {
        for (version, primary, may_wait) in [
            ("9.2.21", None, true),
            ("9.2.21", Some(1), true),
            ("9.2.21", Some(0), false),
            ("9.2.21", Some(2), false),
            ("9.2.22", Some(2), true),
            ("8.4.11", Some(0), true),
        ] {
            assert_eq!(third(version, false, primary), may_wait.then_some(true), "{version} {primary:?}");
            assert_eq!(third(version, true, primary), (!may_wait).then_some(false), "{version} {primary:?}");
        }
    }
}

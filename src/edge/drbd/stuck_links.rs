//! Two defects of DRBD 9 leave requests on a link for ever. A disconnect completes them.
//!
//! - A peer loses its disk (9.3). The sender closes an epoch only once it has seen the newest write (`wait_for_sender_todo`
//!   in drbd_sender.c), and sees none that skip its peer. All later requests then pin the activity log, until writes stall.
//! - A resync is paused for one from another source. It has collected discards, which only its next reply would submit
//!   (`receive_rs_deallocated` in drbd_receiver.c). The other resync and writes wait for them.

use std::{collections::BTreeSet, thread::sleep, time::Duration};

use holdfast_model::{
    drbd::{DiskState, ReplicationState, Resource, Role},
    step::{StepError, errors::refused},
};

use super::{
    Drbd, call,
    events::{Event, Model, parse_line},
};
use crate::{outcome::step_error, run::run};

/// The requests of a sound link have been answered by then.
const DRAINED_WITHIN: Duration = Duration::from_secs(3);

const OPEN_EPOCH: &str = "has lost its disk";
const HELD_DISCARDS: &str = "is no longer the source of the resync";

impl Drbd {
    /// Disconnects each peer of these resources whose requests are stuck. The planner reconnects it.
    ///
    /// # Errors
    /// The first error of drbdsetup, which refuses to give up the quorum. The other peers are disconnected all the same.
    pub fn drop_stuck_links(&self, resources: &BTreeSet<String>) -> Result<(), StepError> {
        sleep(DRAINED_WITHIN);
        let dump = self.drbdsetup().args(["events2", "--now", "--statistics"]);
        let dump = run(&dump).map_err(|error| step_error(&error))?.stdout;

        let disconnect = |(resource, node_id, why): (String, u8, &str)| {
            log::warn!("{resource}: DRBD still waits for peer {node_id}, which {why}: reconnecting to it");
            call(&self.drbdsetup().args(["disconnect", &resource, &node_id.to_string()]))
        };
        let links = stuck_links(&dump).map_err(refused)?;
        links
            .into_iter()
            .filter(|(name, ..)| resources.contains(name))
            .map(disconnect)
            .fold(Ok(()), Result::and)
    }
}

/// The resource, node id and cause of each such link.
fn stuck_links(dump: &str) -> Result<Vec<(String, u8, &'static str)>, String> {
    let events = dump.lines().map(parse_line).collect::<Result<Vec<_>, _>>()?;
    let mut model = Model::default();
    for event in &events {
        model.apply(event);
    }

    let mut stuck = Vec::new();
    for event in events {
        if let Event::Connection(_, name, id, says) = &event
            && says.in_flight_sectors > Some(0)
            && model.resources().get(name).is_some_and(|it| has_lost_disk(it, *id))
        {
            stuck.push((name.clone(), *id, OPEN_EPOCH));
        }
        if let Event::PeerDevice(_, name, id, device, says) = event
            // A Primary's writes cannot be told from held discards, so it may be reconnected without need.
            && says.unacked > Some(0)
            && says.replication == Some(ReplicationState::PausedSyncT)
            && model.resources().get(&name).is_some_and(|it| is_sync_target(it, device))
        {
            stuck.push((name, id, HELD_DISCARDS));
        }
    }

    // Several devices can have one link.
    stuck.sort();
    stuck.dedup();
    Ok(stuck)
}

/// A diskless Primary is left out, since it reads through that link.
fn has_lost_disk(resource: &Resource, node_id: u8) -> bool {
    let peer = resource.peers.get(&node_id);
    peer.is_some_and(|it| {
        it.role == Role::Secondary && it.devices.values().any(|device| device.disk == DiskState::Diskless)
    })
}

fn is_sync_target(resource: &Resource, device: u16) -> bool {
    let mut sources = resource.peers.values().filter_map(|peer| peer.devices.get(&device));
    sources.any(|it| it.replication == ReplicationState::SyncTarget)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_diskless_secondary_with_writes_in_flight_has_an_open_epoch() {
        let dump = include_str!("../../../tests/fixtures/requests/open-epoch.9.3.txt");
        assert_eq!(stuck_links(dump), Ok(vec![("db".to_owned(), 2, OPEN_EPOCH)]));
        for (from, to) in [
            ("ap-in-flight:98304", "ap-in-flight:0"),
            ("peer-disk:Diskless", "peer-disk:Inconsistent"),
            ("role:Secondary", "role:Primary"),
        ] {
            assert_eq!(stuck_links(&dump.replace(from, to)), Ok(Vec::new()), "{to}");
        }
    }

    #[test]
    fn a_second_device_counts_too() {
        let device = |id, replication, disk| {
            format!(
                "exists peer-device name:db peer-node-id:{id} volume:1 replication:{replication} peer-disk:{disk} unacked:1\n"
            )
        };
        let sound = include_str!("../../../tests/fixtures/requests/open-epoch.9.3.txt")
            .replace("Diskless", "UpToDate")
            .replace("exists -\n", "");

        let lost = sound.clone() + &device(2, "Established", "Diskless");
        assert_eq!(stuck_links(&lost), Ok(vec![("db".to_owned(), 2, OPEN_EPOCH)]));
        let paused = sound + &device(1, "PausedSyncT", "UpToDate") + &device(2, "SyncTarget", "UpToDate");
        assert_eq!(stuck_links(&paused), Ok(vec![("db".to_owned(), 1, HELD_DISCARDS)]));
    }

    #[test]
    fn only_a_resync_that_is_paused_for_another_holds_discards() {
        let dump = include_str!("../../../tests/fixtures/requests/held-discards.9.2.txt");
        assert_eq!(stuck_links(dump), Ok(vec![("db".to_owned(), 0, HELD_DISCARDS)]));
        for (from, to) in
            [("unacked:", "other:"), ("PausedSyncT", "Established"), ("SyncTarget", "PausedSyncT")]
        {
            assert_eq!(stuck_links(&dump.replace(from, to)), Ok(Vec::new()), "{to}");
        }
    }
}

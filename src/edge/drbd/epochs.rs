//! DRBD 9.3 can leave a write epoch open for ever when a peer loses its disk.
//!
//! The sender closes an epoch only once it has seen the newest write (`wait_for_sender_todo` in drbd_sender.c), and sees none
//! that skip its peer. All later requests then stay in memory and pin the activity log, until writes stall.

use std::{collections::BTreeSet, thread::sleep, time::Duration};

use holdfast_model::{
    drbd::{DiskState, Peer, Role},
    step::{StepError, errors::refused},
};

use super::{
    Drbd, call,
    events::{Event, Model, parse_line},
};
use crate::{outcome::step_error, run::run};

/// The writes that were on their way to the lost disk have been answered by then.
const DRAINED_WITHIN: Duration = Duration::from_secs(3);

impl Drbd {
    /// Disconnects each diskless peer of these resources to which writes are still in flight. The planner reconnects it.
    ///
    /// # Errors
    /// The first error of drbdsetup, which refuses to give up the quorum. The other peers are disconnected all the same.
    pub fn close_epochs(&self, resources: &BTreeSet<String>) -> Result<(), StepError> {
        sleep(DRAINED_WITHIN);
        let dump = self.drbdsetup().args(["events2", "--now", "--statistics"]);
        let dump = run(&dump).map_err(|error| step_error(&error))?.stdout;

        let disconnect = |(resource, node_id): (String, u8)| {
            log::warn!(
                "{resource}: DRBD still waits for peer {node_id}, which has lost its disk: reconnecting to it"
            );
            call(&self.drbdsetup().args(["disconnect", &resource, &node_id.to_string()]))
        };
        let links = open_epochs(&dump).map_err(refused)?;
        links
            .into_iter()
            .filter(|(name, _)| resources.contains(name))
            .map(disconnect)
            .fold(Ok(()), Result::and)
    }
}

/// The resource and node id of each such link. A diskless Primary is left out, since it reads through that link.
fn open_epochs(dump: &str) -> Result<Vec<(String, u8)>, String> {
    let (mut model, mut busy) = (Model::default(), Vec::new());
    for line in dump.lines() {
        let event = parse_line(line)?;
        model.apply(&event);
        if let Event::Connection(_, resource, node_id, says) = event
            && says.in_flight_sectors > Some(0)
        {
            busy.push((resource, node_id));
        }
    }

    let has_lost_disk = |peer: &Peer| {
        peer.role == Role::Secondary && peer.devices.values().any(|device| device.disk == DiskState::Diskless)
    };
    busy.retain(|(name, id)| {
        model.resources().get(name).and_then(|it| it.peers.get(id)).is_some_and(has_lost_disk)
    });
    Ok(busy)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALLED: &str = include_str!("../../../tests/fixtures/requests/open-epoch.9.3.txt");

    #[test]
    fn only_a_diskless_secondary_with_writes_in_flight_has_an_open_epoch() {
        assert_eq!(open_epochs(STALLED), Ok(vec![("db".to_owned(), 2)]));
        for (from, to) in [
            ("ap-in-flight:98304", "ap-in-flight:0"),
            ("peer-disk:Diskless", "peer-disk:Inconsistent"),
            ("role:Secondary", "role:Primary"),
        ] {
            assert_eq!(open_epochs(&STALLED.replace(from, to)), Ok(Vec::new()), "{to}");
        }
    }
}

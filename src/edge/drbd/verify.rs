//! Starts and stops DRBD's online verification.

use holdfast_model::{
    drbd::{DiskState, PeerDevice, ReplicationState},
    intent::VerifyRange,
    step::StepError,
};

use super::{Drbd, call};

const SECTOR_BYTES: u64 = 512;
/// The largest sector number that drbdsetup accepts.
const BEYOND_END: u64 = 1 << 41;

impl Drbd {
    /// See [`Step::Verify`](holdfast_model::step::Step::Verify).
    ///
    /// # Errors
    /// What drbdsetup says.
    pub fn verify(&self, resource: &str, range: Option<VerifyRange>) -> Result<(), StepError> {
        let found = self.needed_each(resource)?;
        let (start, stop) = match range {
            // Without a start, DRBD would continue where it last stopped.
            Some(VerifyRange { from, to }) => {
                (from.bytes() / SECTOR_BYTES, to.map_or(BEYOND_END, |to| to.bytes() / SECTOR_BYTES))
            }
            // The next reply ends the run. With this start DRBD 9 still asks for one (`make_ov_request`).
            None => (BEYOND_END, 0),
        };
        let is_due = |device: &PeerDevice| match range {
            Some(_) => device.disk == DiskState::UpToDate,
            None => device.replication == ReplicationState::VerifyS,
        };
        for (id, peer) in &found.peers {
            for (nr, device) in
                found.devices.iter().filter(|(nr, _)| peer.devices.get(nr).is_some_and(is_due))
            {
                let cmd = self.drbdsetup().arg("verify");
                let cmd = if self.is_9() {
                    cmd.args([resource, &id.to_string(), &nr.to_string()])
                } else {
                    cmd.arg(device.minor.to_string())
                };
                call(&cmd.arg(format!("--start={start}")).arg(format!("--stop={stop}")))?;
            }
        }
        Ok(())
    }
}

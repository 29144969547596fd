//! DRBD 9: fencing between two Primaries, which the .res file does not have. A note in /run says which links have it.
//!
//! There is no fence handler. Its exit code 4 would mark the peer Outdated, which takes that out of the quorum count
//! (`calc_quorum` in drbd_state.c), so an isolated Primary would continue. The daemon ends a freeze instead.

use std::{fs, io::ErrorKind, path::PathBuf};

use holdfast_model::{
    drbd::{
        Resource,
        dual_primary::{DualStep, bit, can_continue, has_stale_freeze, is_fenced},
    },
    step::StepError,
};

use super::{Drbd, FENCING_ON, call};
use crate::outcome::system_error;

/// The note while links are being changed: any of them may have fencing.
const UNKNOWN: u32 = u32::MAX;

impl Drbd {
    /// Takes a [`DualStep`], unless the kernel's state has made it needless.
    ///
    /// # Errors
    /// What drbdsetup says, or the system of the note.
    pub fn dual_primary(&self, resource: &str, act: DualStep) -> Result<(), StepError> {
        let found = self.look(resource)?.unwrap_or_default();
        match act {
            DualStep::Fence(node_ids) if has_stale_freeze(&found) => {
                self.lift_freeze(&found).and_then(|()| self.fence(resource, &found, node_ids))
            }
            DualStep::Fence(node_ids) => self.fence(resource, &found, node_ids),
            DualStep::Resume if can_continue(&found) => self.lift_freeze(&found),
            DualStep::Yield if is_fenced(&found) => {
                call(&self.drbdsetup().args(["secondary", resource, "--force=yes"]))
            }
            DualStep::Resume | DualStep::Yield => Ok(()),
            DualStep::Reconnect(node_id) => {
                let id = node_id.to_string();
                call(&self.drbdsetup().args(["disconnect", "--force", resource, &id]))?;
                call(&self.drbdsetup().args(["connect", resource, &id]))
            }
        }
    }

    /// The suspension is the resource's, so one device is enough.
    fn lift_freeze(&self, found: &Resource) -> Result<(), StepError> {
        let minor = found.device().map(|device| device.minor.to_string());
        call(&self.drbdsetup().arg("resume-io").args(minor))
    }

    fn fence(&self, resource: &str, found: &Resource, node_ids: u32) -> Result<(), StepError> {
        let before = self.fenced(resource);
        self.note_fenced(resource, UNKNOWN)?;

        for (id, peer) in found.peers.iter().filter(|(id, _)| (before | node_ids) & bit(**id) != 0) {
            let (is_on, id) = (node_ids & bit(*id) != 0, id.to_string());
            let policy = if is_on { FENCING_ON } else { "--fencing=dont-care" };
            call(&self.drbdsetup().args(["net-options", resource, &id, policy]))?;

            // The metadata records the policy at the next state change (`finish_state_change`). With the old one, this copy
            // would come up Consistent after a power failure, and wait for that peer.
            if !is_on && peer.device().is_some_and(|device| !device.is_held()) {
                let sync = |verb| call(&self.drbdsetup().args([verb, resource, &id, "0"]));
                sync("pause-sync").and(sync("resume-sync"))?;
            }
        }
        self.note_fenced(resource, node_ids)
    }

    /// Restores the fencing that `adjust` has turned off. After a failure the note differs from the plan, which repeats it.
    pub(super) fn fence_again(&self, resource: &str) -> Result<(), StepError> {
        match self.fenced(resource) {
            0 | UNKNOWN => Ok(()),
            node_ids => self.dual_primary(resource, DualStep::Fence(node_ids)),
        }
    }

    /// See [`ConfFile::fenced`](holdfast_model::drbd::res_file::ConfFile::fenced).
    pub(super) fn fenced(&self, resource: &str) -> u32 {
        fs::read_to_string(self.fenced_path(resource)).map_or(0, |text| text.parse().unwrap_or(UNKNOWN))
    }

    pub(super) fn note_fenced(&self, resource: &str, node_ids: u32) -> Result<(), StepError> {
        let path = self.fenced_path(resource);
        let noted = match node_ids {
            0 => fs::remove_file(&path)
                .or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) }),
            _ => path
                .parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::write(&path, node_ids.to_string())),
        };
        noted.map_err(|error| system_error(&path.display().to_string(), &error))
    }

    fn fenced_path(&self, resource: &str) -> PathBuf {
        self.notes.with_file_name("fenced").join(resource)
    }
}

//! DRBD 9 deadlocks if `al-extents` changes on a copy that a peer writes to. `drbd_al_shrink` locks the activity log, and
//! waits for the peer's earlier writes. Those end only with a packet that is queued behind a write that needs the lock.

use holdfast_model::{
    drbd::{Resource, Role},
    step::StepError,
};

use super::Drbd;
use crate::{outcome::step_error, run::run};

/// `DRBD_AL_EXTENTS_DEF` in drbd_limits.h.
const DEFAULT_EXTENTS: &str = "1237";

impl Drbd {
    /// Whether `adjust` by the file `text` has to leave the disk options for later.
    pub(super) fn must_keep_activity_log(
        &self,
        resource: &str,
        text: &str,
        found: &Resource,
    ) -> Result<bool, StepError> {
        let has_writer = found.peers.values().any(|peer| peer.role == Role::Primary);
        if !self.is_9() || !has_writer || found.devices.values().all(|device| device.is_diskless()) {
            return Ok(false);
        }

        // Its output has the links' secret.
        let show = self.drbdsetup().recorded_by(None).args(["show", "--show-defaults", resource]);
        Ok(differs(&run(&show).map_err(|error| step_error(&error))?.stdout, text))
    }
}

fn differs(shown: &str, file: &str) -> bool {
    let wanted = extents(file).next().unwrap_or(DEFAULT_EXTENTS);
    extents(shown).any(|running| running != wanted)
}

/// The values in drbd.conf(5) syntax.
fn extents(conf: &str) -> impl Iterator<Item = &str> {
    conf.split("al-extents").skip(1).filter_map(|rest| Some(rest.split_once(';')?.0.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_device_with_another_size_counts() {
        let (usual, small) = ("al-extents      \t1237; # default\n", "al-extents      \t997;\n");
        assert!(!differs(usual, "disk { c-max-rate 200M; }"));
        assert!(!differs(small, "disk { al-extents 997; }"));
        assert!(differs(small, ""));
        assert!(differs(&format!("{small}{usual}"), "disk { al-extents 997; }"));
    }
}

//! Whether a copy can be given up, because a connected peer has all its data.

use super::{Device, DiskState, Peer, Resource};

/// A connected peer has all the data of this box's copy.
pub fn is_covered(resource: &Resource) -> bool {
    let Some(device) = resource.device() else { return false };
    if device.torn || device.disk == DiskState::Inconsistent {
        return resource.has_up_to_date_peer();
    }
    device.disk == DiskState::UpToDate && resource.peers.values().any(Peer::has_same)
}

/// Whether a copy on a missing disk has to be detached. False: it already is.
///
/// # Errors
/// A sentence, if it is not covered and has to stay.
pub fn is_to_be_detached(resource: &Resource) -> Result<bool, String> {
    if resource.devices.values().all(Device::is_diskless) {
        return Ok(false);
    }
    if is_covered(resource) {
        return Ok(true);
    }
    Err(format!(
        "no other copy of {} is known to have all of this copy's data, so this copy is kept",
        resource.name
    ))
}

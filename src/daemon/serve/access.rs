//! What DRBD's state means for a service.

use holdfast_model::drbd::{Device, DiskState, Resource, Role};

/// Whether this box can write to the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// DRBD has not said so far.
    Unknown,
    /// It can.
    Writable,
    /// A snapshot or an operator holds the I/O.
    Paused,
    /// 8.4 holds the I/O until the votes decide. A guest waits like this on DRBD 9 too.
    Frozen,
    /// It is Primary, but must give up for this reason.
    Lost(&'static str),
    /// It is not Primary.
    Demoted,
}

impl Access {
    /// `resource`: None if the kernel does not have it.
    pub fn of(resource: Option<&Resource>, is_9: bool) -> Self {
        let Some(resource) = resource.filter(|it| it.role == Role::Primary) else { return Self::Demoted };
        let is_held = resource.is_frozen() && resource.suspended != "user";
        let has_no_data = |(number, device): (&u16, &Device)| {
            let mut copies = resource.peers.values().filter_map(|peer| peer.devices.get(number));
            device.disk == DiskState::Diskless && copies.all(|copy| copy.disk != DiskState::UpToDate)
        };
        let lacks_quorum = resource.devices.values().any(|device| device.quorum == Some(false));
        if is_held && !is_9 {
            Self::Frozen
        } else if lacks_quorum || resource.is_frozen_by("quorum") {
            Self::Lost("the volume lost quorum")
        } else if is_held || resource.devices.iter().any(has_no_data) {
            Self::Lost("the box reaches no UpToDate copy")
        } else if resource.is_frozen() {
            Self::Paused
        } else {
            Self::Writable
        }
    }
}

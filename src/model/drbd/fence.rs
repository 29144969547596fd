//! PURE: what 8.4's kernel can be told when it asks whether the other replica of a resource may be taken for
//! outdated.
//!
//! The kernel runs `holdfast fence-peer` when a Primary has lost its peer (its I/O is frozen meanwhile) and
//! before it lets a lone Secondary become Primary. What each code then does was tried out on 8.4.11; the
//! model's tests have it row by row. What must not go in: who is granted what (core/node), sockets and
//! processes.

use super::{ConnectionState, Device, DiskState, Peer, Resource, Role};

/// Whether no link of it is up or looked for. 8.4 tells of a link that stands alone in a dump, and nothing of
/// it in events.
pub fn stands_alone(resource: &Resource) -> bool {
    resource.peers.values().all(|peer| peer.connection == ConnectionState::StandAlone)
}

/// The other copy's disk, while it is connected (8.4).
pub fn linked_disk(resource: &Resource) -> Option<DiskState> {
    let linked = resource.peers.values().find(|peer| peer.connection == ConnectionState::Connected)?;
    Some(linked.disk().unwrap_or_default())
}

/// The other copy's disk by the `ds:` of `minor` in 8.4's `/proc/drbd`. None if that is not there.
pub fn parse_peer_disk(proc_drbd: &str, minor: u32) -> Option<DiskState> {
    let start = format!("{minor}: ");
    let line = proc_drbd.lines().find(|line| line.trim_start().starts_with(&start))?;
    let (_, peer) = line.split(' ').find_map(|word| word.strip_prefix("ds:"))?.split_once('/')?;
    peer.parse().ok()
}

/// Whether a copy with this disk may lack what its Primary has just written, and not know it.
pub fn may_miss_write(disk: Option<DiskState>) -> bool {
    !matches!(disk, Some(DiskState::UpToDate | DiskState::Inconsistent | DiskState::Outdated))
}

/// Whether both copies are UpToDate and connected: then neither is older than the other, whatever was granted
/// before.
pub fn has_met(resource: &Resource) -> bool {
    let good = |peer: &Peer| {
        let disks = peer.devices.values();
        peer.connection == ConnectionState::Connected
            && disks.clone().count() > 0
            && disks.into_iter().all(|device| device.disk == DiskState::UpToDate)
    };
    let mut devices = resource.devices.values();
    devices.len() > 0
        && devices.all(|device| device.disk == DiskState::UpToDate)
        && resource.peers.len() == 1
        && resource.peers.values().all(good)
}

/// Whether the links are to be let go so that the kernel asks again: only where that has a use, and they may
/// be up again.
pub fn is_to_be_disconnected(resource: &Resource) -> bool {
    resource.is_frozen_by("fencing") && !stands_alone(resource)
}

/// Whether the copy is to be let go of by force; false: it was. The error says why it stays: only what is
/// frozen, and so is written by nobody, may be taken from under its users.
pub fn is_to_be_detached(resource: &Resource) -> Result<bool, String> {
    let name = &resource.name;
    if resource.devices.values().all(Device::is_diskless) {
        return Ok(false);
    }
    if resource.role != Role::Primary || !resource.is_frozen_by("fencing") {
        return Err(format!("{name} is {} and not frozen: its copy stays attached", resource.role));
    }
    Ok(true)
}

/// Whether frozen I/O is to be let go on; false: nothing is frozen. The error says why it stays frozen: with
/// a copy it would not fail but write, while another box may have been granted the volume. `asks`: its file
/// has fencing. One without is of a resource that nobody votes about any more, and its only copy goes on.
pub fn is_to_be_resumed(resource: &Resource, asks: bool) -> Result<bool, String> {
    let name = &resource.name;
    if !resource.is_frozen_by("fencing") {
        return Ok(false);
    }
    if !asks {
        return Ok(true);
    }
    match resource.devices.values().find(|device| !device.is_diskless()) {
        Some(device) if device.torn => {
            Err(format!("{name} has some devices still attached here: its I/O stays frozen"))
        }
        Some(device) => Err(format!("{name} is {} here, not Diskless: its I/O stays frozen", device.disk)),
        None => Ok(true),
    }
}

/// What `holdfast fence-peer` ends with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FenceCode {
    /// Nothing is known: a Primary stays frozen, and asks again when it comes to stand alone; a Secondary is
    /// not promoted, after four calls.
    NotKnown,
    /// The other replica is outdated, and will not be used before it has met this one: I/O goes on, a
    /// Secondary is promoted.
    PeerOutdated,
    /// The other replica is the one that counts: a Secondary outdates its own, for good, until it has met the
    /// other. Only to be said where the other really was granted that. To a Primary it is the same as
    /// `NotKnown`.
    PeerActive,
}

impl FenceCode {
    /// The handler's exit code, as drbd.conf(5) has them.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::NotKnown => 1,
            Self::PeerOutdated => 4,
            Self::PeerActive => 6,
        }
    }

    /// The one with this exit code. Any other number is none of ours.
    pub fn from_exit_code(code: u8) -> Option<Self> {
        [Self::NotKnown, Self::PeerOutdated, Self::PeerActive].into_iter().find(|c| c.exit_code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drbd::Device;

    fn resource(role: Role, suspended: &str, disk: DiskState) -> Resource {
        let devices = [(0, Device { disk, ..Device::default() })].into();
        Resource {
            name: "db".to_owned(),
            role,
            suspended: suspended.to_owned(),
            devices,
            ..Resource::default()
        }
    }

    #[test]
    fn a_write_is_on_the_other_copy_only_if_the_kernel_shows_its_disk() {
        let text = "version: 8.4.11 (api:1/proto:86-101)\n\n\
            999: cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----\n    ns:32780 oos:0\n\
            1000: cs:Connected ro:Secondary/Primary ds:Diskless/UpToDate C r-----\n    ns:0 oos:0\n\
            1001: cs:Unconfigured\n";
        let misses = |minor| may_miss_write(parse_peer_disk(text, minor));
        assert_eq!(parse_peer_disk(text, 999), Some(DiskState::Diskless));
        assert_eq!([999, 1000, 1001, 100].map(misses), [true, false, true, true]);
        let whole = text.find("/UpToDate").unwrap_or_default() + "/UpToDate".len();
        assert!((0..whole).all(|cut| may_miss_write(parse_peer_disk(&text[..cut], 1000))));
    }

    #[test]
    fn a_copy_is_torn_off_only_from_a_frozen_primary_and_io_fails_only_without_one() {
        use DiskState::{Consistent, Diskless, UpToDate};
        use Role::{Primary, Secondary};
        let cases = [
            (Primary, "fencing", UpToDate, Ok(true), Err(())),
            (Primary, "fencing", Diskless, Ok(false), Ok(true)),
            (Primary, "no", Diskless, Ok(false), Ok(false)),
            (Primary, "no", UpToDate, Err(()), Ok(false)),
            (Primary, "user", UpToDate, Err(()), Ok(false)),
            (Primary, "quorum", UpToDate, Err(()), Ok(false)),
            (Secondary, "fencing", UpToDate, Err(()), Err(())),
            (Secondary, "no", Consistent, Err(()), Ok(false)),
        ];
        for (role, suspended, disk, detached, resumed) in cases {
            let found = resource(role, suspended, disk);
            assert_eq!(is_to_be_detached(&found).map_err(drop), detached, "{found:?}");
            assert_eq!(is_to_be_resumed(&found, true).map_err(drop), resumed, "{found:?}");
            let frozen = suspended == "fencing";
            assert_eq!(is_to_be_resumed(&found, false), Ok(frozen), "nobody votes about it: {found:?}");
        }
    }

    #[test]
    fn a_code_reads_back_and_nothing_else_is_one() {
        let known: Vec<u8> = (0..=255).filter(|code| FenceCode::from_exit_code(*code).is_some()).collect();
        assert_eq!(known, [1, 4, 6]);
        for code in known {
            assert_eq!(FenceCode::from_exit_code(code).map(FenceCode::exit_code), Some(code));
        }
    }
}

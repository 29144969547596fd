//! How long DRBD's commands may take.
//!
//! Why: metadata has a bit for each 4 KiB of the device and each peer slot, 224 MiB for 1 TiB with DRBD 9.
//! `create-md` writes all of it, attaching reads it, and a first copy or a larger size writes it again. A
//! command that is killed in the middle of that is begun anew, and never ends if its time does not follow
//! from the size.

use std::{fs, time::Duration};

use holdfast_model::drbd::{DrbdVersion, bitmaps::Peers};

/// A change of state that all peers have to agree to takes as long as the slowest (twopc-timeout: 30 s), and
/// adjust is many processes.
pub(super) const DEADLINE: Duration = Duration::from_secs(60);
/// So much of the metadata is read or written in a second at least, also by an old disk that others keep
/// busy.
const SLOWEST_BYTES_PER_S: u64 = 1 << 20;

/// For a command that may read or write all metadata of devices that have so many bytes on disk together.
pub(super) fn for_bytes(bytes: u64, drbd: Option<DrbdVersion>, peers: Peers) -> Duration {
    let slots = drbd.map_or(u8::from(peers).into(), |drbd| peers.slots(drbd));
    let bitmap = (bytes / (8 * 4096)).saturating_mul(slots);
    DEADLINE + Duration::from_secs(bitmap / SLOWEST_BYTES_PER_S)
}

/// What the kernel says of a block device, without opening it; 0 where there is none.
pub(super) fn bytes_of(device: &str) -> u64 {
    let name = fs::canonicalize(device).ok().and_then(|path| Some(path.file_name()?.to_str()?.to_owned()));
    let sectors = name.and_then(|name| fs::read_to_string(format!("/sys/class/block/{name}/size")).ok());
    sectors.and_then(|text| text.trim().parse::<u64>().ok()).map_or(0, |sectors| sectors.saturating_mul(512))
}

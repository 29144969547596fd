//! Minors, ports and names that are given out or kept for the meta resource.

use std::ops::Range;

use crate::values::size::Size;

/// The first minor and port given to volumes: see [`Numbers`].
pub const MINOR_FIRST: u32 = 1000;

/// See [`MINOR_FIRST`].
pub const PORT_FIRST: u16 = 7000;

/// So many further devices a volume can have: each takes a thousand minors.
pub const DEVICES_MAX: u16 = 9;

/// The first minor and the port of a volume. They are the same on every box, and each is given out once in the
/// cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// Of its first device.
    pub minor: u32,
    /// TCP.
    pub port: u16,
}

/// Ports of the first 999 volumes.
pub const PORTS: Range<u16> = PORT_FIRST..META_PORT;

/// Ports of further ones. Those from 8000 on are left to the many programs that expect them; Kubernetes begins
/// at 30000, and the kernel's own choices at 32768.
pub const MORE_PORTS: Range<u16> = 20_000..30_000;

/// The minor that goes with the first of [`MORE_PORTS`]. After each thousand volumes 9000 are left out, for
/// their further devices.
const MORE_MINOR_FIRST: u32 = 20_000;

/// How many of [`PORTS`] there are.
const FIRST_ONES: u16 = PORTS.end - PORTS.start;

impl Numbers {
    /// Those that are given out at this place, counted from 0. None: there are not so many.
    pub fn at(place: usize) -> Option<Self> {
        let nr = u16::try_from(place).ok()?;
        let Some(more) = nr.checked_sub(FIRST_ONES) else {
            return Some(Self { minor: MINOR_FIRST + u32::from(nr), port: PORT_FIRST + nr });
        };
        let port = MORE_PORTS.start.checked_add(more).filter(|port| MORE_PORTS.contains(port))?;
        let more = u32::from(more);
        Some(Self { minor: MORE_MINOR_FIRST + more / 1_000 * 10_000 + more % 1_000, port })
    }

    /// The reverse of [`Numbers::at`]. None: no volume gets this minor for its first device.
    pub fn place_of(minor: u32) -> Option<usize> {
        let place = match minor.checked_sub(MORE_MINOR_FIRST) {
            Some(more) => u32::from(FIRST_ONES) + more / 10_000 * 1_000 + more % 10_000,
            None => minor.checked_sub(MINOR_FIRST)?,
        };
        usize::try_from(place).ok().filter(|place| Self::at(*place).is_some_and(|it| it.minor == minor))
    }

    /// A volume can get these two together.
    pub fn are_given_out(self) -> bool {
        Self::place_of(self.minor).and_then(Self::at) == Some(self)
    }
}

/// Where peers listen.
pub const PEER_PORT: u16 = 6999;

/// The port of the meta resource; volumes have the ones below.
pub const META_PORT: u16 = 7999;

/// The minor of the meta resource; volumes have the ones above.
pub const META_MINOR: u32 = 999;

/// The meta resource's name, as DRBD and LVM see it.
pub const META_NAME: &str = "holdfast-meta";

/// The meta resource's size in bytes.
pub const META_SIZE: Size = Size(128 << 20);

/// From so many bytes of records on, nothing further is made. On the meta resource they take ten times as
/// much: five in the store, and the rest in four exports. What is left is for records that grow, and for building
/// a damaged store anew.
pub const RECORDS_MAX: Size = Size(9 << 20);

/// With fewer boxes in the meta resource there is no majority that could lose one.
pub(crate) const VOTERS_MIN: usize = 3;

/// For `skip_serializing_if`.
pub fn is_zero<T: Default + PartialEq>(n: &T) -> bool {
    *n == T::default()
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde calls it so
pub(crate) fn is_none_s(seconds: &u64) -> bool {
    *seconds == 0
}

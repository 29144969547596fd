//! Minors, ports and names that are given out or kept for the meta resource.

use super::size::Size;

/// The first minor and port given to volumes, and how many there can be: DRBD uses 7000 to 7998, meta has
/// 7999.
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

impl Numbers {
    /// Those that are given out at this place, counted from 0. None: there are not so many.
    pub fn at(place: usize) -> Option<Self> {
        let nr = u16::try_from(place).ok().filter(|nr| *nr < META_PORT - PORT_FIRST)?;
        Some(Self { minor: MINOR_FIRST + u32::from(nr), port: PORT_FIRST + nr })
    }

    /// The reverse of [`Numbers::at`]. None: no volume gets this minor for its first device.
    pub fn place_of(minor: u32) -> Option<usize> {
        let place = usize::try_from(minor.checked_sub(MINOR_FIRST)?).ok()?;
        Self::at(place).map(|_| place)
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

/// With fewer boxes in the meta resource there is no majority that could lose one.
pub(crate) const VOTERS_MIN: usize = 3;

/// For `skip_serializing_if`.
#[allow(clippy::trivially_copy_pass_by_ref)] // serde calls it so
pub(crate) fn is_zero(n: &u32) -> bool {
    *n == 0
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde calls it so
pub(crate) fn is_none_s(seconds: &u64) -> bool {
    *seconds == 0
}

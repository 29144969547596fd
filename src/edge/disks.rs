//! Block devices: finding, probing and zeroing them.

pub mod blkid;
pub mod residue;
pub mod udev;
pub mod zero;

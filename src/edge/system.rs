//! The operating system around holdfast.

pub mod address;
pub mod fstab;
pub mod mountinfo;
pub mod mounts;
pub mod netlink;
pub mod setup;
pub mod sockets;
pub mod systemd;
pub mod users;

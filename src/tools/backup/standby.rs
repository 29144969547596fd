//! A volume's newest state in a second cluster.

pub(crate) mod accept;
mod link;
pub(super) mod send;

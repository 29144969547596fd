//! Tools that save and restore. They run outside the daemon, over [`client`](crate::client).

mod child;
mod claim;
mod decide;
pub(crate) mod offsite;
pub(crate) mod receive;
pub(crate) mod send;
pub(crate) mod settings;
pub(crate) mod standby;

//! Tools that move data in from elsewhere. They run outside the daemon.

pub(crate) mod convert;
pub(crate) mod import;
pub(crate) mod linstor;

//! The tree as tools outside the daemon use it.

mod space;
mod spec;
mod tree;
pub(crate) mod unfinished;
mod volume;
pub(crate) mod wait;

pub(crate) use self::{
    space::Space,
    spec::Spec,
    tree::{DEFAULT_MOUNT, Tree, read, unreadable},
    volume::{Volume, settled},
};

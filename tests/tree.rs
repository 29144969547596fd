//! The files of /cluster.

mod mount;
mod pure;
mod renamed;
mod states;
mod typed;
mod warnings;

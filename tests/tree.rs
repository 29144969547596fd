//! The files of /cluster.

mod access;
mod mount;
mod pure;
mod renamed;
mod states;
mod typed;
mod typed_files;
mod warnings;

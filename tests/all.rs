//! What holdfast promises, tested from outside, as one program: what these have in common is compiled once.
#![allow(clippy::unwrap_used)]

mod cluster;
mod contract;
mod edge;
mod fuzz;
mod monitoring;
mod small_worlds;
mod store;
mod structure;
mod support;
mod tree;

//! `holdfast api`: LINSTOR's REST API, `/metrics` and a web page, in a process without root or state.
//!
//! One thread serves all connections (`server`, `tls`, `lobby`). It checks each request (`access`, `body`), and `routes` gives
//! it a thread that blocks on the daemon's socket (`link`). `memory` bounds what all requests take together.
//! This is the only module with async code.

mod access;
mod body;
pub mod credentials;
mod link;
pub mod linstor;
mod lobby;
mod memory;
mod owner;
mod routes;
pub mod server;
mod tls;

pub use link::Local;

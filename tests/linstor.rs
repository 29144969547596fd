//! LINSTOR's REST API over the simulator, and python-linstor against the sandbox.
#![allow(clippy::unwrap_used)]

#[path = "linstor/bad_input.rs"]
mod bad_input;
#[path = "linstor/clients.rs"]
mod clients;
#[path = "linstor/deletion.rs"]
mod deletion;
#[path = "linstor/lab.rs"]
mod lab;
#[path = "linstor/placement.rs"]
mod placement;
#[path = "linstor/published.rs"]
mod published;
#[path = "linstor/python.rs"]
mod python;
#[path = "linstor/replay.rs"]
mod replay;
#[path = "linstor/retries.rs"]
mod retries;
#[path = "linstor/roles.rs"]
mod roles;
#[path = "linstor/semantics.rs"]
mod semantics;

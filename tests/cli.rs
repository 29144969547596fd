//! The built program, run as users run it.

mod commands;
mod fence_peer;
mod manual;
mod replay;
mod sandbox;

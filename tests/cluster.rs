//! Decisions, on clusters of model boxes.

mod adopt;
mod balance;
mod frozen;
mod growth;
mod many;
mod matrix;
mod members;
mod plan;
mod properties;
mod raw_snapshots;
mod recount;
mod replacement;
mod restart;
mod services;
mod sets;
mod simulation;
mod snapshots;
mod staging;
mod stale_store;
mod survival;
mod takeover;
mod transactions;
mod votes_begin;
mod wipe;

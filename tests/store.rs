//! Stored state survives power cuts, damage and upgrades.

mod capacity;
mod copies;
mod damage;
mod power_cut;
mod rebuild;
mod released;

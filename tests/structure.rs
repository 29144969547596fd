//! The repository itself: layering, references in the manual, installed files.

mod purity;
mod rooms;
mod units;

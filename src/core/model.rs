//! Nouns: what is wanted, what a box says, what DRBD says, and the texts that they are read from. Names no
//! other room.

pub mod activity;
pub mod backup;
pub mod boot_units;
pub mod drbd;
pub mod fstab;
pub mod intent;
pub mod layout;
pub mod message;
mod older;
pub mod refusal;
pub mod report;
pub mod rule;
pub mod service;
pub mod step;
pub mod storage;
pub mod util;
pub mod values;
pub mod wish;

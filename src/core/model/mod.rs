//! Nouns: what is wanted, what a box says, what DRBD says, and the texts that they are read from. Names no
//! other room.

pub mod addresses;
pub mod aliases;
pub mod boot_units;
pub mod claim_policy;
pub mod date;
pub mod disk;
pub mod drbd;
pub mod fence;
pub mod foreign;
pub mod growth;
pub mod hex;
pub mod intent;
pub mod labels;
pub mod lv;
pub mod lvs;
pub mod memo;
pub mod message;
pub mod mounts;
pub mod names;
pub mod numbers;
pub mod options;
pub mod refusal;
pub mod report;
pub mod report_changes;
pub mod res_file;
pub mod setup;
pub mod shared;
pub mod size;
pub mod step;
mod text;
pub mod token;
pub mod typed;
pub mod vote;
pub mod wish;

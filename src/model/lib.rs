//! The data types: what is requested, what a box and DRBD report, and the texts that these are read from. Pure.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod activity;
pub mod backup;
pub mod boot_units;
pub mod drbd;
pub mod fstab;
pub mod intent;
pub mod layout;
pub mod level;
pub mod message;
pub mod mutant;
pub mod refusal;
pub mod report;
pub mod rule;
pub mod service;
pub mod step;
pub mod storage;
pub mod util;
pub mod values;
pub mod wish;

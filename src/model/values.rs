//! Values that operators type and read, each checked once when it is parsed.

pub mod addresses;
pub mod date;
pub mod filesystem;
pub mod labels;
pub mod names;
pub mod properties;
pub mod schedule;
pub mod sector_size;
pub mod service;
pub mod size;
pub mod token;
pub mod typed;

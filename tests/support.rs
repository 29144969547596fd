//! Builders and helpers that the tests share.

pub mod builders;
pub mod golden;
pub mod mounted_tree;
pub mod poll;
pub mod recording;
pub mod sample_cluster;
pub mod skip;

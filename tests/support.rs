//! Builders and helpers that the tests share.

pub mod builders;
pub mod mounted_tree;
pub mod recording;
pub mod sample_cluster;

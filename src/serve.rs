//! `holdfast serve RESOURCE`: the process that runs one volume's service on this box.

pub mod export;
pub mod system;

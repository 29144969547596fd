//! `holdfast api`: HTTP in a process of its own.

pub mod linstor;

//! Containers and encodings that know nothing of holdfast.

pub mod ascii;
pub(super) mod edits;
pub mod hex;
pub mod memo;
pub mod shared;
pub(super) mod text;

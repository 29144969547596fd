//! DRBD 9: a box's record of the copies that were written while its own had no disk. `core::stale` maintains it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What a box knows of a volume from when its copy lost its disk until that is in step again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MissedWrites {
    /// The node ids of the copies that have all that was written with this box's vote.
    pub copies: BTreeSet<u8>,
    /// The copy here was whole when it was seen last: an operator may choose it.
    pub whole: bool,
    /// Some of these copies may have been away: no daemon saw the loss and all that came after it, or a box without
    /// a copy was writing then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unwitnessed: bool,
    /// The volume may have been in use since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub used: bool,
    /// No good copy was linked at the loss, which is then unwitnessed. Some other had all that was here.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// Those of `copies` that have the kernel's vote now, if another is away. They may be written a moment before the
    /// daemon hears of that, so after a boot only they count.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub voted_for: BTreeSet<u8>,
    /// The node id of the last Primary that was seen at the loss or since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<u8>,
}

//! Disks, volume groups, LVs and thin pools.

pub mod backing;
pub mod claim_policy;
pub mod disk;
pub mod evidence;
pub mod extent;
pub mod fallback;
pub mod headroom;
pub mod lv;
pub mod lv_sizes;
pub mod lvs;
pub mod tail;
pub mod thin;
pub mod wipe;

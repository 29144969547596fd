//! A request that is granted and durable, but not in force yet, since its writer may send another line.
//!
//! bash writes a value line by line, and ignores the errors of close(2). So each line must be answered as if it were the
//! last, and yet have no effect if it is not. While a request is staged, the leader commits nothing else. What was decided
//! for it therefore stays valid, whatever the boxes report meanwhile.

use serde::{Deserialize, Serialize};

use super::{Change, Record, Txn};
use crate::values::names::{BoxName, VolumeName};

/// See the module. There is at most one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staged {
    /// A random number by which its writer names it.
    pub token: u64,
    /// The writer's box.
    pub by: BoxName,
    /// The leadership that granted it.
    pub epoch: u64,
    /// What puts it in force.
    pub txn: Txn,
}

impl Staged {
    /// Its key in the store.
    pub const KEY: &str = "staged";

    /// Whether it is a request about this volume.
    pub fn changes(&self, name: &VolumeName) -> bool {
        self.txn.iter().any(|change| matches!(change, Change::Put(Record::Volume(it)) if it.name == *name))
    }
}

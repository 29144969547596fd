//! The closed lists of words that files and JSON show. Tools decide by these, and never by the sentences beside them.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal),+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name { $(#[doc = concat!("`", $word, "`.")] #[serde(rename = $word)] $variant),+ }

        impl $name {
            /// As it is shown.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

words! {
    /// The kind of a volume's [`State`](super::state::State).
    VolumeState {
        Unsized = "unsized", Undeployed = "undeployed", Creating = "creating", Ready = "ready", Syncing = "syncing",
        Moving = "moving", Growing = "growing", Degraded = "degraded", Stopped = "stopped", Wedged = "wedged",
        Failed = "failed"
    }
}
words! {
    /// A requested change of a volume that is not complete.
    Pending {
        Size = "size", Move = "move", Vote = "vote", From = "from", Link = "link", Filesystem = "filesystem",
        Serve = "serve"
    }
}
words! {
    /// The state of a volume's service.
    ServiceState {
        Stopped = "stopped", Waiting = "waiting", Starting = "starting", Running = "running", Migrating = "migrating",
        Stopping = "stopping", Failed = "failed"
    }
}
words! {
    /// How close a snapshot is to being readable, in ascending order. Only a group's can be partial.
    Readiness { Partial = "partial", Failed = "failed", Away = "away", Taking = "taking", Ready = "ready" }
}
words! {
    /// The state of a box.
    BoxState { Up = "up", Draining = "draining", Drained = "drained", Away = "away", Leaving = "leaving" }
}
words! {
    /// What a box does for a volume.
    LegKind { Replica = "replica", Client = "client", TieBreaker = "tie-breaker" }
}

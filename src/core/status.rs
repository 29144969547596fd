//! What a volume's facts come to in words: the closed list of states that `state`, `status` and `holdfast
//! wait` use.
//!
//! Why here: the same words are needed by the tree, the command line and the log, and they have to mean the
//! same. A state is decided from the assignment and the reports of boxes that are alive; what is not known
//! never says `ready`. What must not go in: deciding what to do about a state (plan), or reading anything.

mod advised;
mod backings;
pub mod backups;
pub mod cause;
mod copies;
mod differences;
mod disks;
mod grouping;
mod healing;
mod health;
mod here;
mod history;
mod hung;
mod initial_sync;
mod last_copy;
mod leg;
mod mounts;
mod network;
mod orphan_lvs;
mod pending;
mod placing;
pub mod problem;
pub mod redundancy;
mod room;
pub mod services;
mod setup;
pub mod snapshots;
pub mod state;
mod stop;
mod store;
mod survival;
mod table;
mod wipe;
pub mod words;

pub use disks::waits_for;
pub use grouping::grouped;
pub use health::{advice, health, problems, problems_with, volume_health};
pub use here::{
    awaited_here, checking_here, closed_here, down_here, is_checked_here, is_open_here, open_here,
};
pub use leg::{check_words, disk_word, kind_word, links_words, sync_done_hundredths};
pub use pending::pending;
pub use stop::{copied_from_here, stopping_costs};
pub use table::{columns, copies_on, status, sync_word, volume_status};

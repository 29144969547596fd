//! PURE: what is wanted, what is, and what to do about the difference.
//!
//! No clock, file, process, thread, socket or random number in here; a test keeps it so (tests/structure/purity.rs).
//! You know your room by one question, and what each may name is kept by tests/structure/rooms.rs:
//!
//! | room | question |
//! |---|---|
//! | `model` | is it a noun? |
//! | `world` | is it a fact about now? |
//! | `stale` | is it evidence that a copy may lack writes? |
//! | `leader` | does only the box that leads decide it? |
//! | `plan` | does each box decide it for itself? |
//! | `status` | is it what users read? |
//! | `monitor` | is it an event or a rate, which only shows over time? |
//! | `rebuild` | is it found out from what lies on the disks? |
//! | `node` | does it turn events into calls of all these? |
//!
//! Words, each for one thing:
//!
//! - *leg*: a volume's part on one box. Its *life* counts: an LV of an earlier life is never taken for it.
//! - *replica*: a leg with data. What users read calls it a copy.
//! - *tie-breaker*: a leg without data, for DRBD 9's quorum. A *client* is one that is there to be opened.
//! - *removal*: the order to a box to take its leg down. Only boxes *leave*.
//! - *meta resource*: DRBD under the *cluster's own store*. A *box's own store* is on its system disk.
//! - *voter*: a box that gives its vote to one replica of a fenced volume on DRBD 8.4, which has no quorum.
//! - *first copy*, `seed` in code: the replica that is declared UpToDate when a volume is made.
//! - *lane*: what a job is about, like `volumes/db`. One job of a lane runs at a time.
//! - *settled*: udev's word, said of a disk that has stopped changing.
//! - *generation*: which DRBD, *nine* (9) or *eight* (8.4).

pub mod leader;
pub mod model;
pub mod monitor;
pub(crate) mod mutant;
pub mod node;
pub mod plan;
pub mod rebuild;
pub mod stale;
pub mod status;
pub mod world;

//! Limits the number of connections, each of which has buffers, and the time until their first authorised request.
//!
//! One too many closes a connection of the source that has the most, so silent callers cannot lock others out.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::task::{AbortHandle, Id};

/// For connections that have not made an authorised request yet.
const SEATS: usize = 512;
/// For those that have.
const ADMITTED: usize = 1_024;
const STAY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    User(u32),
    Address(IpAddr),
}

struct Seat {
    source: Source,
    since: Instant,
    task: AbortHandle,
}

#[derive(Default)]
pub(super) struct Lobby {
    /// The oldest first.
    waiting: Mutex<Vec<Seat>>,
    /// In the order of their last requests.
    admitted: Mutex<Vec<Seat>>,
}

fn add(seats: &mut Vec<Seat>, seat: Seat, limit: usize) {
    seats.retain(|seat| !seat.task.is_finished());
    seats.push(seat);
    if seats.len() > limit {
        let mut counts = BTreeMap::<_, usize>::new();
        seats.iter().for_each(|seat| *counts.entry(seat.source).or_default() += 1);
        let most = counts.values().max();
        let oldest = seats.iter().position(|seat| counts.get(&seat.source) == most).unwrap_or(0);
        seats.remove(oldest).task.abort();
    }
}

impl Lobby {
    pub fn enter(&self, source: Source, task: AbortHandle) {
        add(&mut self.waiting.lock(), Seat { source, since: Instant::now(), task }, SEATS);
    }

    /// For each authorised request.
    pub fn admit(&self, task: Id) {
        let take =
            |seats: &Mutex<Vec<Seat>>| seats.lock().extract_if(.., |seat| seat.task.id() == task).next();
        if let Some(seat) = take(&self.waiting).or_else(|| take(&self.admitted)) {
            add(&mut self.admitted.lock(), seat, ADMITTED);
        }
    }

    /// Closes connections whose time is up. Returns the time until the next one's is.
    pub fn expire(&self) -> Duration {
        let mut seats = self.waiting.lock();
        seats.extract_if(.., |seat| seat.since.elapsed() >= STAY).for_each(|seat| seat.task.abort());
        seats.first().map_or(STAY, |seat| STAY.saturating_sub(seat.since.elapsed()))
    }
}

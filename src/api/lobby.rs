//! Connections that have not made an authorised request yet. They are limited in number and time.
//!
//! A full lobby closes a connection of the source that has the most, so silent callers cannot lock others out.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::task::{AbortHandle, Id};

const SEATS: usize = 512;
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

/// The oldest first.
#[derive(Default)]
pub(super) struct Lobby(Mutex<Vec<Seat>>);

impl Lobby {
    fn seats(&self) -> MutexGuard<'_, Vec<Seat>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn enter(&self, source: Source, task: AbortHandle) {
        let mut seats = self.seats();
        seats.retain(|seat| !seat.task.is_finished());
        seats.push(Seat { source, since: Instant::now(), task });
        if seats.len() > SEATS {
            let mut counts = BTreeMap::<_, usize>::new();
            seats.iter().for_each(|seat| *counts.entry(seat.source).or_default() += 1);
            let most = counts.values().max();
            let oldest = seats.iter().position(|seat| counts.get(&seat.source) == most).unwrap_or(0);
            seats.remove(oldest).task.abort();
        }
    }

    pub fn leave(&self, task: Id) {
        self.seats().retain(|seat| seat.task.id() != task);
    }

    /// Closes connections whose time is up. Returns the time until the next one's is.
    pub fn expire(&self) -> Duration {
        let mut seats = self.seats();
        seats.extract_if(.., |seat| seat.since.elapsed() >= STAY).for_each(|seat| seat.task.abort());
        seats.first().map_or(STAY, |seat| STAY.saturating_sub(seat.since.elapsed()))
    }
}

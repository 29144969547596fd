//! Carries the requests of the tree and the local socket to the loop.

use std::sync::mpsc::SyncSender;

use holdfast_edge::sink::{self, Answer, Caller};
use holdfast_model::{refusal::Refusal, wish::Wish};

use super::{
    event::Event,
    monitor::{Note, Notes},
};

/// The loop's queue, and the monitor's.
#[derive(Clone)]
pub struct Sink(pub SyncSender<Event>, pub Notes);

impl sink::Sink for Sink {
    fn wish(&self, about: String, wish: Wish, answer: Answer) {
        self.post(Event::Wish { about, wish, answer });
    }

    fn refused(&self, about: String, refusal: Refusal, answer: Answer) {
        self.post(Event::Refused { about, refusal, answer });
    }

    fn accepted(&self, caller: Caller, about: String, command: String) {
        self.1.post(Note::Accepted(caller, about, command));
    }
}

impl Sink {
    /// Never waits: a write that finds the channel full is dropped, which answers EIO.
    fn post(&self, event: Event) {
        if self.0.try_send(event).is_err() {
            log::error!(
                "a write was not accepted: the daemon's event queue is full; retry the change in /cluster"
            );
        }
    }
}

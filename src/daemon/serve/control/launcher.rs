//! Starts units in batches. systemd sends every change to every waiting systemctl, so ten calls side by side
//! cost more than twice as much as one call for ten units.

use std::sync::mpsc;

use parking_lot::Mutex;

use crate::serve::{system::call, units::DEADLINE};

type Outcome = Result<(), String>;

#[derive(Default)]
pub(super) struct Launcher {
    waiting: Mutex<Vec<(String, mpsc::Sender<Outcome>)>>,
    turn: Mutex<()>,
}

impl Launcher {
    /// Starts it together with those that other threads wait for. An error may concern any of them.
    pub fn start(&self, unit: &str) -> Outcome {
        let waiting = || self.waiting.lock();
        let (tell, told) = mpsc::channel();
        waiting().push((unit.to_owned(), tell));
        let _turn = self.turn.lock();
        told.try_recv().unwrap_or_else(|_| {
            let batch = std::mem::take(&mut *waiting());
            let args: Vec<_> =
                ["start"].into_iter().chain(batch.iter().map(|(unit, _)| unit.as_str())).collect();
            let outcome = call("systemctl", &args, DEADLINE).map(drop);
            batch.iter().for_each(|(_, tell)| drop(tell.send(outcome.clone())));
            outcome
        })
    }
}

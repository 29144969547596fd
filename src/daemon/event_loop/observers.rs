//! Threads that look at the machine when told to, one for each source: a request that comes while one looks
//! is not lost, and many of them are one. Where only events or a burst ask, it rests three times as long as a look took,
//! unless a disk came or went: each LV that is made causes a handful of them, and LVM's report is a good part
//! of what a slow box can do.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    time::{Duration, Instant},
};

use holdfast_core::node::{Facts, Input};
use holdfast_model::report::{Known, Source, mounts::Mounts};
use parking_lot::Mutex;

use super::event::Event;
use crate::host::Host;

/// For so long at most it does not look: on a box that is slow for a moment a look may take half a minute.
const REST_MOST: Duration = Duration::from_secs(10);

/// One thread: how to wake it, the number and time of the newest request, and whether it may rest.
struct Observer {
    wake: SyncSender<()>,
    newest: Arc<Mutex<(u64, Instant)>>,
    at_once: Arc<AtomicBool>,
}

/// The threads; they end when this is dropped.
pub struct Observers {
    disks: Observer,
    vgs: Observer,
    conf: Observer,
    counters: Observer,
    links: Observer,
    addresses: Observer,
    mounts: Observer,
    services: Observer,
}

impl Observers {
    /// Starts them; what they see is posted to `events`.
    pub fn start(host: &Arc<dyn Host>, events: &SyncSender<Event>) -> std::io::Result<Self> {
        let start = |source: Source| {
            // One waiting request is enough: it is looked at after it was made.
            let (wake, woken) = sync_channel(1);
            let newest = Arc::new(Mutex::new((0, Instant::now())));
            let at_once = Arc::new(AtomicBool::new(false));
            let (requests, hurry) = (Arc::clone(&newest), Arc::clone(&at_once));
            let (host, events) = (Arc::clone(host), events.clone());
            std::thread::Builder::new().name("observer".to_owned()).spawn(move || {
                let mut rests_until = Instant::now();
                while woken.recv().is_ok() {
                    while !hurry.swap(false, Ordering::SeqCst) {
                        match woken.recv_timeout(rests_until.saturating_duration_since(Instant::now())) {
                            Ok(()) => {}
                            Err(RecvTimeoutError::Timeout) => break,
                            Err(RecvTimeoutError::Disconnected) => return,
                        }
                    }
                    let (upto, asked) = *requests.lock();
                    let begun = Instant::now();
                    // Steps wait for what is seen; a bug in looking must not let them wait for ever.
                    let seen = catch_unwind(AssertUnwindSafe(|| host.observe_since(source, asked)));
                    let facts = seen.unwrap_or_else(|_| unknown(source));
                    rests_until = Instant::now() + (3 * begun.elapsed()).min(REST_MOST);
                    for input in [Input::Facts(facts), Input::Looked(source, upto)] {
                        if events.send(Event::Node(input)).is_err() {
                            return;
                        }
                    }
                }
            })?;
            Ok::<_, std::io::Error>(Observer { wake, newest, at_once })
        };
        Ok(Self {
            disks: start(Source::Disks)?,
            vgs: start(Source::Vgs)?,
            conf: start(Source::Conf)?,
            counters: start(Source::Counters)?,
            links: start(Source::Links)?,
            addresses: start(Source::Addresses)?,
            mounts: start(Source::Mounts)?,
            services: start(Source::Services)?,
        })
    }

    /// Look at this. `request`: a number that is answered by [`Input::Looked`] and ends a rest, or 0.
    pub fn look(&self, source: Source, request: u64) {
        self.ask(source, request, request > 0);
    }

    /// The same, but after the rest: more requests are about to come.
    pub fn look_later(&self, source: Source, request: u64) {
        self.ask(source, request, false);
    }

    /// As [`Observers::look`], without a rest before: there is something new to be seen.
    pub fn look_now(&self, source: Source) {
        self.ask(source, 0, true);
    }

    fn ask(&self, source: Source, request: u64, at_once: bool) {
        let observer = self.of(source);
        let mut newest = observer.newest.lock();
        *newest = (newest.0.max(request), Instant::now());
        drop(newest);
        observer.at_once.fetch_or(at_once, Ordering::SeqCst);
        // Full: it will be looked at anyway. Gone: the daemon ends.
        let _ = observer.wake.try_send(());
    }

    fn of(&self, source: Source) -> &Observer {
        match source {
            Source::Disks => &self.disks,
            Source::Vgs => &self.vgs,
            Source::Conf => &self.conf,
            Source::Counters => &self.counters,
            Source::Links => &self.links,
            Source::Addresses => &self.addresses,
            Source::Mounts => &self.mounts,
            Source::Services => &self.services,
        }
    }
}

fn unknown(source: Source) -> Facts {
    let why =
        "a bug in holdfast aborted the query of this box's state; see journalctl -u holdfast".to_owned();
    match source {
        Source::Disks => Facts::Disks(Known::Unknown(why)),
        Source::Vgs => Facts::Vgs(Known::Unknown(why), Vec::new()),
        Source::Conf => Facts::Conf(Known::Unknown(why)),
        Source::Services => Facts::Services(Known::Unknown(why)),
        Source::Counters => Facts::Counters(BTreeMap::new()),
        Source::Links => Facts::Links(BTreeSet::new()),
        Source::Addresses => Facts::Addresses(BTreeSet::new()),
        Source::Mounts => Facts::Mounts(Mounts::default()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::Receiver;

    use holdfast_model::step::{Step, StepError};

    use super::*;

    /// Each look takes a moment, so that a rest follows.
    struct Slow;

    impl Host for Slow {
        fn observe(&self, source: Source) -> Facts {
            std::thread::sleep(Duration::from_millis(20));
            unknown(source)
        }

        fn apply(&self, _: &Step) -> Result<(), StepError> {
            Ok(())
        }
    }

    fn looked(events: &Receiver<Event>) -> u64 {
        loop {
            if let Event::Node(Input::Looked(_, upto)) = events.recv_timeout(Duration::from_secs(20)).unwrap()
            {
                return upto;
            }
        }
    }

    #[test]
    fn what_is_asked_while_it_rests_is_looked_at() {
        let (to, events) = sync_channel(64);
        let host: Arc<dyn Host> = Arc::new(Slow);
        let observers = Observers::start(&host, &to).unwrap();
        observers.look(Source::Vgs, 0);
        assert_eq!(looked(&events), 0);
        observers.look(Source::Vgs, 0);
        observers.look(Source::Vgs, 7);
        while looked(&events) != 7 {}
        observers.look(Source::Vgs, 0);
        assert_eq!(looked(&events), 7);
        observers.look_later(Source::Vgs, 8);
        while looked(&events) != 8 {}
    }
}

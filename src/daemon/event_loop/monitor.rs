//! The thread that runs the [`Monitor`]. It may wait for the system disk, `drbdsetup` and the user database; nothing waits for it.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_core::{monitor::Monitor, world::view::View};
use holdfast_edge::{drbd::sampler::Sampler, log::Seldom, sink::Caller, system::users};
use holdfast_model::{
    activity::{Accepted, Activity, News, Sample},
    step::Step,
};

use super::{
    clock::{millis, now_s},
    event::Event,
    event_files::EventFiles,
};

/// The time between two observations, unless one takes more than a tenth of it.
const EVERY: Duration = Duration::from_secs(1);
/// An unchanged sample is repeated this often, for boxes that have reconnected.
const REPEAT_SAMPLE: Duration = Duration::from_secs(15);
/// How many notes may wait.
const NOTES: usize = 2_048;

/// What other threads tell the monitor.
pub enum Note {
    /// A request on this box was granted: the caller, the object and the command.
    Accepted(Caller, String, String),
    /// Another box's monitor sent this.
    News(News),
    /// A step ended: its kind, its duration and whether it failed.
    Step(String, Duration, bool),
    /// The sender is dropped once all earlier notes are saved.
    Flush(SyncSender<()>),
}

impl Note {
    /// A step's kind is the name of its variant.
    pub fn step(step: &Step, took: Duration, failed: bool) -> Self {
        Self::Step(format!("{step:?}").chars().take_while(char::is_ascii_alphabetic).collect(), took, failed)
    }
}

/// The way to the thread.
#[derive(Clone)]
pub struct Notes(SyncSender<Box<Note>>, Arc<Seldom>);

impl Notes {
    /// The receiver is for [`start`].
    pub fn channel() -> (Self, Receiver<Box<Note>>) {
        let (sender, receiver) = sync_channel(NOTES);
        (Self(sender, Arc::default()), receiver)
    }

    /// Never waits: a note that finds the queue full is lost, with a warning.
    pub fn post(&self, note: Note) {
        if self.0.try_send(Box::new(note)).is_err() {
            self.1.warn("events and metrics are incomplete: their thread is stalled");
        }
    }

    /// Waits a moment for the last events to be saved.
    pub fn flush(&self) {
        let (saved, wait) = sync_channel(0);
        self.post(Note::Flush(saved));
        let _ = wait.recv_timeout(EVERY);
    }
}

/// Starts the thread, which posts its results to `events` and ends with the process. Fails if there can be no more threads.
pub fn start(
    state_dir: PathBuf,
    view: impl Fn() -> Arc<View> + Send + 'static,
    sampler: Sampler,
    notes: Receiver<Box<Note>>,
    events: SyncSender<Event>,
) -> io::Result<()> {
    let run = move || {
        let ((mut files, monitor), now, unsaved) =
            (EventFiles::open(state_dir), Instant::now(), Seldom::default());
        let mut worker = Worker { monitor, sampler, started: now, sent: None, news: Vec::new() };
        let (mut flush, mut posted) = (None, None);
        loop {
            let rest = worker.observe(&view());
            if let Err(error) = files.save(&worker.monitor) {
                unsaved.warn(&format!("events cannot be saved: {error}"));
            }
            drop(flush.take());
            // The loop adds the time, and need not wake for that. A full queue only delays this until the next round.
            let activity = Arc::new(Activity { now_s: 0, ..Arc::unwrap_or_clone(worker.monitor.activity()) });
            if posted.as_ref() != Some(&activity) {
                posted = events.try_send(Event::Activity(Arc::clone(&activity))).ok().map(|()| activity);
            }
            let due = Instant::now() + rest;
            while flush.is_none()
                && let Some(left) = due.checked_duration_since(Instant::now())
            {
                for news in worker.news.drain(..) {
                    drop(events.send(Event::Broadcast(news)));
                    // A backlog must not fill the loop's queue or the links'.
                    thread::sleep(Duration::from_micros(200));
                }
                flush = notes.recv_timeout(left).ok().and_then(|note| worker.take(*note, &view()));
            }
        }
    };
    thread::Builder::new().name("monitor".to_owned()).spawn(run).map(drop)
}

struct Worker {
    monitor: Monitor,
    sampler: Sampler,
    started: Instant,
    /// The sample that the other boxes have, and when it was sent.
    sent: Option<(Arc<Sample>, Instant)>,
    /// For the other boxes.
    news: Vec<News>,
}

impl Worker {
    /// Returns the time until the next observation.
    fn observe(&mut self, view: &View) -> Duration {
        let begun = Instant::now();
        self.monitor.observe(view, millis(self.started.elapsed()), now_s());
        let rest = EVERY.max(10 * begun.elapsed());
        let Some(me) = &view.me else { return rest };
        let resources = || view.current(me).and_then(|report| report.drbd.known()).into_iter().flatten();
        let lacks_peer = resources().any(|(_, it)| it.peers.values().any(|peer| !peer.is_connected()));
        let suspended = resources().filter(|(_, it)| it.is_frozen()).flat_map(|(_, it)| it.devices.values());
        let sample = self.sampler.sample(lacks_peer, &suspended.map(|device| device.minor).collect());
        if self.sent.as_ref().is_none_or(|(sent, at)| **sent != *sample || at.elapsed() >= REPEAT_SAMPLE) {
            let sample = Arc::new(sample.clone());
            self.sent = Some((Arc::clone(&sample), Instant::now()));
            self.announce(News::Sample(me.clone(), sample));
        }
        rest
    }

    /// Returns the sender of a [`Note::Flush`].
    fn take(&mut self, note: Note, view: &View) -> Option<SyncSender<()>> {
        match note {
            Note::Accepted(caller, path, command) => self.announce(News::Accepted(
                view.me.clone()?,
                Accepted { user: users::name(caller), path, command },
            )),
            Note::News(news) => self.monitor.hear(news, now_s()),
            Note::Step(kind, took, failed) => self.monitor.count_step(kind, millis(took), failed),
            Note::Flush(saved) => return Some(saved),
        }
        None
    }

    fn announce(&mut self, news: News) {
        self.monitor.hear(news.clone(), now_s());
        self.news.push(news);
    }
}

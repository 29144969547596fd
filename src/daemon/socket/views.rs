//! The newest view, and limits on the processor time that connections spend on it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_core::world::view::View;
use parking_lot::{Condvar, Mutex};

/// What a look costs besides rendering: system calls, and the API's own work.
const OVERHEAD: Duration = Duration::from_micros(250);
/// No waiting connection lags further behind the newest view.
const LONGEST_REST: Duration = Duration::from_secs(2);

pub(super) struct Views {
    /// The view and its number, from 1. None: the socket is closed.
    newest: Mutex<Option<(u64, Arc<View>)>>,
    published: Condvar,
    waiting: AtomicU32,
    rendering: Mutex<()>,
}

/// A connection's last look.
#[derive(Default)]
pub(super) struct Seen {
    number: u64,
    cost: Duration,
}

/// With this rest between their looks, all waiting connections together use a quarter of a core.
fn rest(cost: Duration, waiting: u32) -> Duration {
    ((cost + OVERHEAD) * 4 * waiting).min(LONGEST_REST)
}

impl Views {
    pub fn new(view: Arc<View>) -> Self {
        let (published, waiting, rendering) = Default::default();
        Self { newest: Mutex::new(Some((1, view))), published, waiting, rendering }
    }

    /// Wakes one waiting thread, which wakes the others.
    pub fn publish(&self, view: Option<Arc<View>>) {
        let mut newest = self.newest.lock();
        *newest = newest.as_ref().map(|(number, _)| number + 1).zip(view);
        self.published.notify_one();
    }

    pub fn newest(&self) -> Option<(u64, Arc<View>)> {
        self.newest.lock().clone()
    }

    /// One at a time, so that any number of connections leave the other cores to the loop.
    pub fn render<T>(&self, seen: &mut Seen, render: impl FnOnce(&View) -> T) -> Option<T> {
        let _turn = self.rendering.lock();
        let ((number, view), begun) = (self.newest()?, Instant::now());
        let rendered = render(&view);
        *seen = Seen { number, cost: begun.elapsed() };
        Some(rendered)
    }

    pub fn wait(&self, seen: &mut Seen, at_most: Duration) {
        let rest = rest(seen.cost, self.waiting.fetch_add(1, Ordering::Relaxed) + 1).min(at_most);
        thread::sleep(rest);
        let is_seen = |newest: &mut Option<(u64, _)>| newest.as_ref().is_some_and(|it| it.0 == seen.number);
        let mut newest = self.newest.lock();
        self.published.wait_while_for(&mut newest, is_seen, at_most - rest);
        let number = newest.as_ref().map_or(0, |it| it.0);
        drop(newest);
        if std::mem::replace(&mut seen.number, number) != number {
            self.published.notify_all();
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_view_wakes_all_who_wait() {
        let views = Views::new(Arc::default());
        thread::scope(|scope| {
            for _ in 0..200 {
                scope.spawn(|| {
                    let mut seen = Seen { number: 1, ..Seen::default() };
                    views.wait(&mut seen, Duration::MAX);
                    assert_eq!(seen.number, 2);
                });
            }
            while views.waiting.load(Ordering::Relaxed) < 200 {
                thread::yield_now();
            }
            thread::sleep(rest(Duration::ZERO, 200));
            views.publish(Some(Arc::default()));
        });
    }

    #[test]
    fn many_who_wait_rest_even_if_there_is_a_newer_view() {
        let (views, begun, cost) = (Views::new(Arc::default()), Instant::now(), Duration::from_micros(100));
        views.waiting.store(199, Ordering::Relaxed);
        views.wait(&mut Seen { number: 0, cost }, Duration::MAX);
        assert!(begun.elapsed() >= 4 * 200 * cost);
    }
}

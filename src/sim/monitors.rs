//! The model boxes' monitors, for the sandbox and for tests. A simulation runs without them, since they decide nothing.

use std::collections::BTreeMap;

use holdfast_core::{monitor::Monitor, world::view::View};
use holdfast_model::activity::News;

use super::{drbd::BoxId, world::World};

/// As often as the daemon observes.
const EVERY_MS: u64 = 1_000;
/// A long jump in time has at most this many observations.
const OBSERVATIONS: u64 = 300;

/// Each box's monitor, with the life of the daemon that runs it.
#[derive(Default)]
pub struct Monitors {
    all: BTreeMap<BoxId, (u64, Monitor)>,
    due_ms: u64,
}

impl Monitors {
    /// Lets each running daemon observe its view, if that is due.
    pub fn follow(&mut self, world: &World) {
        if world.now_ms < self.due_ms {
            return;
        }
        self.due_ms = world.now_ms + EVERY_MS;
        for (at, view) in (0..world.boxes.len()).filter_map(|at| Some((at, world.view(at)?))) {
            self.of(world, at).observe(&view, world.now_ms, world.now_s(at));
        }
    }

    /// Advances the world by `ms`, and observes it on the way.
    pub fn run(&mut self, world: &mut World, ms: u64) {
        let (end_ms, step_ms) = (world.now_ms.saturating_add(ms), EVERY_MS.max(ms / OBSERVATIONS));
        while world.now_ms < end_ms && world.check.broken.is_none() {
            world.run(step_ms.min(end_ms - world.now_ms));
            self.follow(world);
        }
    }

    /// The monitor of a box. A restarted daemon's resumes from what the previous one had.
    pub fn of(&mut self, world: &World, at: BoxId) -> &mut Monitor {
        let (life, monitor) = self.all.entry(at).or_default();
        if std::mem::replace(life, world.boxes[at].life) != *life {
            let open = monitor.open_problems().cloned().collect();
            *monitor = Monitor::resume(monitor.activity().events.values().map(AsRef::as_ref), open);
        }
        monitor
    }

    /// Gives news from one box to all that it reaches, itself included.
    pub fn announce(&mut self, world: &World, from: BoxId, news: &News) {
        let reached = world.boxes[from].node().into_iter().flat_map(|node| node.world().alive);
        for at in reached.filter_map(|name| world.find(name.as_str())) {
            self.of(world, at).hear(news.clone(), world.now_s(at));
        }
    }

    /// What the tree of a box shows. None: its daemon does not run.
    pub fn view(&mut self, world: &World, at: BoxId) -> Option<View> {
        world.view(at).map(|view| View { activity: self.of(world, at).activity(), ..view })
    }
}

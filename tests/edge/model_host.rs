//! A model box behind the same seam as a real one: observe, apply.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_core::node::Facts;
use holdfast_daemon::host::Host;
use holdfast_model::{
    report::Source,
    step::{Step, StepError},
};
use holdfast_sim::{World, drbd::BoxId};

/// One box of a world that several look at.
#[derive(Clone)]
pub struct ModelHost {
    world: Arc<Mutex<World>>,
    at: BoxId,
}

impl ModelHost {
    /// The box of that number.
    pub fn new(world: Arc<Mutex<World>>, at: BoxId) -> Self {
        Self { world, at }
    }

    /// A kernel that asks about a lost peer is done with that in bounded time.
    fn wait_for_kernel(&self, resource: &str) {
        let mut world = self.world();
        while world.kernels.promotion_waits(self.at, resource) {
            let limit = world.now_ms + 50;
            while world.step(limit) {}
        }
    }

    /// The world, for what is not behind the seam.
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Host for ModelHost {
    fn observe(&self, source: Source) -> Facts {
        self.world().see(self.at, source)
    }

    fn apply(&self, step: &Step) -> Result<(), StepError> {
        if let Some(resource) = step.promotes() {
            self.wait_for_kernel(resource);
        }
        self.world().act(self.at, "contract", step)
    }
}

//! `holdfast before-resync` on a model box. It takes no time here, and needs no daemon.

use holdfast_model::storage::{fallback, thin::LAST_RANK};

use super::world::World;

impl World {
    /// Runs the handler for each resync that has just begun to overwrite a consistent copy.
    pub(super) fn take_fallbacks(&mut self) {
        for (at, resource, kib) in self.kernels.take_resyncs() {
            let (machine, kernels) = (&mut self.boxes[at], &mut self.kernels);
            let Some(text) = machine.conf.get(&resource) else { continue };
            let Some(of) = fallback::handled(text).filter(|_| fallback::is_due(text, kib)) else { continue };
            let storage = &mut machine.storage;
            for (pool, vg) in storage.look_vgs() {
                // The resync starts whether or not this works.
                drop(fallback::takes(text, &of, &pool, &vg, kib).iter().try_for_each(|take| {
                    storage
                        .fit(&pool, take.size, LAST_RANK, kernels)
                        .and_then(|()| storage.take(take, kernels))
                }));
            }
        }
    }
}

//! What thin snapshots cost. That takes a read of all of a pool's metadata, so it is found out beside the
//! looks at LVM, and each look is told what was found last.

use std::{
    collections::BTreeMap,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use holdfast_model::{report::Vg, values::size::Size};
use parking_lot::Mutex;

use super::{report, site::Site, thin::is_snapshot, thin_tools};
use crate::run::Programs;

/// After a read comes a rest so many times as long, and at least [`REST`].
const RESTS: u32 = 100;
const REST: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Found {
    /// By the names of the LVs.
    costs: BTreeMap<String, Size>,
    reads: bool,
    not_before: Option<Instant>,
}

/// By volume group.
#[derive(Default)]
pub(super) struct Costs(Arc<Mutex<BTreeMap<String, Found>>>);

impl Costs {
    /// Puts into `facts` what is known, and begins a new read where one is due.
    pub(super) fn tell(&self, programs: &Arc<Programs>, vg: &report::Vg, facts: &mut Vg) {
        let snapshots = vg.lvs.iter().filter(|lv| is_snapshot(lv) && lv.active && !lv.partial);
        let ids: Vec<_> = snapshots.filter_map(|lv| Some((lv.name.clone(), lv.thin_id?))).collect();
        let site = Site::of(vg);
        // A pool has one metadata snapshot, and its owner may need it.
        if ids.is_empty() || site.foreign_thin().is_some() {
            return;
        }
        let mut all = self.0.lock();
        let found = all.entry(vg.name.clone()).or_default();
        facts
            .snapshots
            .iter_mut()
            .for_each(|(name, lv)| lv.cost = lv.cost.or(found.costs.get(name).copied()));
        if found.reads || found.not_before.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let (all, programs, vg) = (Arc::clone(&self.0), Arc::clone(programs), vg.name.clone());
        let read = move || {
            let begun = Instant::now();
            let by_id = thin_tools::exclusive(&programs, &site);
            let mut all = all.lock();
            let found = all.entry(vg).or_default();
            found.reads = false;
            found.not_before = Some(Instant::now() + REST.max(begun.elapsed() * RESTS));
            match by_id {
                Ok(by_id) => {
                    found.costs =
                        ids.into_iter().filter_map(|(name, id)| Some((name, *by_id.get(&id)?))).collect()
                }
                Err(why) => log::debug!("the sizes of snapshots were not updated: {why}"),
            }
        };
        found.reads = thread::Builder::new().name("costs".to_owned()).spawn(read).is_ok();
    }
}

//! The leader's decisions: from the requests and the boxes' reports, one transaction for all resources.

mod meta;
mod removals;
mod store_boxes;
mod tip;
mod volume;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use meta::{META_REPLICAS, found_meta, meta_awaits_copy, meta_has_place};
pub use tip::Tip;
pub use volume::assign_volume;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Intent, Txn, Volume},
    report::Report,
    values::{
        names::{BoxName, VolumeName},
        size::Size,
    },
};

use super::{
    clones, disks, exact_names, live_clones, moves, overwritten, rounds, sync_turns::SyncTurns, trash,
    verify, voting::votes_over,
};
use crate::world::{World, replica::Replica};

/// The transaction so far. Each decision sees the changes of those before it.
struct Draft<'a> {
    intent: &'a mut Intent,
    reports: &'a BTreeMap<BoxName, Arc<Report>>,
    alive: &'a BTreeSet<BoxName>,
    txn: Txn,
    /// Why a volume cannot be placed, by its path.
    refusals: BTreeMap<String, String>,
}

impl Draft<'_> {
    fn world(&self) -> World<'_> {
        World { intent: self.intent, reports: self.reports, alive: self.alive }
    }

    fn decide(&mut self, decision: impl FnOnce(&World<'_>) -> Txn) {
        let changes = decision(&self.world());
        self.intent.apply(&changes);
        self.txn.extend(changes);
    }

    fn decide_volume(
        &mut self,
        name: &VolumeName,
        me: &BoxName,
        drbd: DrbdVersion,
        turns: &mut Option<SyncTurns>,
    ) {
        let mut refused = None;
        self.decide(|world| {
            let Some(volume) = world.intent.volumes.get(name).filter(|it| owns_its_id(world.intent, it))
            else {
                return Txn::new();
            };
            let cloning =
                clones::roll_back(world, volume, drbd).or_else(|| live_clones::next(world, me, volume));
            cloning.map_or_else(|| assign_volume(world, volume, drbd, turns), Ok).unwrap_or_else(|refusal| {
                refused = Some(refusal.text);
                volume::assign_votes(world, volume, drbd)
            })
        });
        self.refusals.extend(refused.map(|why| (format!("volumes/{name}"), why)));
    }
}

/// Decides all that is due now, for all resources, and applies it to `tip`. Returns those changes, and by path why a volume
/// cannot be placed. Such a volume stays as it is.
pub fn assign(
    tip: &mut Tip,
    reports: &BTreeMap<BoxName, Arc<Report>>,
    alive: &BTreeSet<BoxName>,
    me: &BoxName,
) -> (Txn, BTreeMap<String, String>) {
    let Tip { intent, open, last } = tip;
    let mut draft = Draft { intent, reports, alive, txn: Txn::new(), refusals: BTreeMap::new() };
    let Some(drbd) = draft.world().drbd(me) else { return (draft.txn, draft.refusals) };

    draft.decide(removals::review);
    draft.decide(disks::emptied_boxes);
    let touched = last.touched(&draft.world());
    draft.decide(|world| removals::for_leftovers(world, &touched));
    draft.decide(disks::new_keys);
    draft.decide(disks::disks);
    draft.decide(|world| votes_over(world, &touched));
    draft.decide(|world| moves::ended(world, open.iter(), drbd));
    draft.decide(rounds::decide);
    draft.decide(verify::note_interrupted);
    draft.decide(overwritten::note);

    tip::update_open(open, &draft.world(), drbd);
    let mut turns = None;
    for name in most_exposed_first(&draft.world(), open) {
        draft.decide_volume(&name, me, drbd, &mut turns);
    }

    draft.decide(|world| live_clones::clean_up(world.intent));
    draft.decide(|world| meta::assign_meta(world, drbd));
    if !draft.intent.trash.is_empty() {
        draft.decide(|world| exact_names::next(world).unwrap_or_else(|| trash::tidy(world)));
    }
    (draft.txn, draft.refusals)
}

/// Two volumes with one id would undo each other's assignment forever. The one that it names counts.
fn owns_its_id(intent: &Intent, volume: &Volume) -> bool {
    let named = intent.assignments.get(&volume.id).and_then(|a| intent.volume_of(a));
    named.is_none_or(|named| named.name == volume.name)
}

/// The order in which volumes get a further copy: fewest UpToDate copies first, and then the smallest, so that many are
/// safe soon.
fn most_exposed_first(world: &World<'_>, names: &BTreeSet<VolumeName>) -> Vec<VolumeName> {
    let mut volumes = Vec::from_iter(names.iter().filter_map(|name| world.intent.volumes.get(name)));
    volumes.sort_by_cached_key(|volume| match world.intent.assignments.get(&volume.id).filter(|a| a.born) {
        Some(a) => (Replica::copies(world, a).filter(Replica::is_up_to_date).count(), a.size),
        None => (0, Size(0)),
    });
    volumes.into_iter().map(|volume| volume.name.clone()).collect()
}

/// Skipping the volumes that `tip` takes for decided changes no result.
pub fn is_right(
    tip: &Tip,
    reports: &BTreeMap<BoxName, Arc<Report>>,
    alive: &BTreeSet<BoxName>,
    me: &BoxName,
) -> bool {
    let (mut tip, mut fresh) = (tip.clone(), Tip::new(tip.intent.clone()));
    assign(&mut tip, reports, alive, me) == assign(&mut fresh, reports, alive, me)
}

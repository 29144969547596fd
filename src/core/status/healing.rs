//! Whether the copies of a lost box or room would find space elsewhere, and whether moving copies would make space.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Duty, Intent, Volume},
    layout::{Domain, EVEN, Usage},
    storage::lv_sizes::lvs_size_for,
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use crate::{
    leader::{
        place::{Wanted, labels_forbid},
        replicas::could_take,
    },
    world::{layouts::site, services::Fitness, view::View},
};

/// The most names in one line.
const NAMED: usize = 5;

/// The first few of these names, with commas.
pub(super) fn listed(names: &[&str]) -> String {
    let more = (names.len() > NAMED).then_some("...");
    Vec::from_iter(names.iter().copied().take(NAMED).chain(more)).join(", ")
}

/// The pools that could take copies, and the replicated volumes, smallest first.
pub(super) struct Unhealed<'a> {
    view: &'a View,
    drbd: DrbdVersion,
    parts: BTreeMap<(&'a PoolName, &'a BoxName), (Size, Usage)>,
    volumes: Vec<(&'a Volume, &'a Assignment)>,
}

impl<'a> Unhealed<'a> {
    pub(super) fn new(view: &'a View, drbd: DrbdVersion) -> Self {
        let (intent, world) = (&*view.intent, view.world());
        let heals = intent.cluster.as_ref().is_some_and(|cluster| cluster.heal_after_s.is_some());
        let pools = intent.pools.values().filter(|pool| heals && pool.warn_percent != Some(0));
        let parts = pools.flat_map(|pool| active_boxes(view).map(move |on| (&pool.name, on)));
        let parts = parts
            .filter_map(|(pool, on)| Some(((pool, on), world.room(on, pool).zip(world.usage(on, pool))?)));

        let built = intent.volumes.values().filter_map(|it| Some((it, intent.assignments.get(&it.id)?)));
        let mut volumes = Vec::from_iter(built.filter(|(_, a)| heals && a.replicas().count() > 1));
        volumes.sort_by_key(|(_, a)| a.size);
        Self { view, drbd, parts: parts.collect(), volumes }
    }

    /// Places the lost copies as the leader would. A volume that has no other box to go to at all is the operator's own
    /// choice, and is not named.
    pub(super) fn after(&self, lost: Domain<'_>) -> Option<String> {
        let (intent, world) = (&*self.view.intent, self.view.world());
        let is_lost = |on: &BoxName| site(intent, on).is_some_and(|site| lost.has(site));
        let mut parts = self.parts.clone();
        parts.retain(|(_, on), _| !is_lost(on));

        let mut stuck = Vec::new();
        for (volume, a) in self.volumes.iter().filter(|(_, a)| a.replicas().any(is_lost)) {
            let mut beside = Vec::from_iter(a.replicas().filter(|on| !is_lost(on)));
            if beside.is_empty() {
                continue;
            }

            let lost_legs = a.legs.iter().filter(|(on, _)| is_lost(on));
            for pool in lost_legs.filter_map(|(_, leg)| leg.pool.as_ref()) {
                let size = lvs_size_for(a, self.drbd);
                let data = world.space_for(a, pool, size);
                let allowed = parts
                    .iter_mut()
                    .filter(|((it, on), _)| *it == pool && may_take(intent, volume, &beside, on));
                let mut allowed = allowed.peekable();
                if allowed.peek().is_none() {
                    continue;
                }

                let wanted = Wanted::of(intent, volume, pool, self.drbd);
                let mut fitting = Vec::from_iter(
                    allowed.filter(|(_, (room, usage))| *room >= size && usage.used.plus(data) <= usage.size),
                );
                fitting.sort_by_cached_key(|((_, on), (_, usage))| {
                    (world.fitness(wanted.served, on), usage.with_copy(size, data).load())
                });
                let Some(((_, on), part)) =
                    fitting.into_iter().find(|((_, on), _)| could_take(&world, a, &wanted, on))
                else {
                    stuck.push(volume.name.as_str());
                    break;
                };
                *part = (part.0.minus(size), part.1.with_copy(size, data));
                beside.push(on);
            }
        }

        (!stuck.is_empty()).then(|| {
            format!(
                "if {lost} were lost, no other box would have space for its copies of {}: plug more disks into \
                 the others",
                listed(&stuck)
            )
        })
    }
}

fn active_boxes(view: &View) -> impl Iterator<Item = &BoxName> {
    view.alive.iter().filter(|on| view.world().duty(on) == Duty::Active)
}

/// The volume's settings allow a copy on this box, with those `beside` it.
fn may_take(intent: &Intent, volume: &Volume, beside: &[&BoxName], on: &BoxName) -> bool {
    !beside.contains(&on)
        && volume.place.boxes().is_none_or(|named| named.contains(on))
        && labels_forbid(intent, volume, on, beside.iter().copied()).is_none()
}

/// The first remedy for a box's full pool, if a much emptier box could take one of its copies. Otherwise empty.
pub(super) fn balance_first(view: &View, full: &BoxName, pool: &PoolName) -> &'static str {
    let (intent, world) = (&*view.intent, view.world());
    let Some(drbd) = world.drbd(full) else { return "" };
    let share = |on| world.usage(on, pool).map(Usage::share);
    let limit = share(full).unwrap_or_default().saturating_sub(EVEN);
    let emptier = Vec::from_iter(active_boxes(view).filter(|on| share(on).is_some_and(|it| it < limit)));

    let can_move = |volume: &Volume| {
        let is_there = |a: &&Assignment| a.legs.get(full).is_some_and(|leg| leg.pool.as_ref() == Some(pool));
        intent.assignments.get(&volume.id).filter(is_there).is_some_and(|a| {
            let beside = Vec::from_iter(a.replicas().filter(|on| *on != full));
            let wanted = Wanted::of(intent, volume, pool, drbd);
            let is_target = |on: &&BoxName| {
                may_take(intent, volume, &beside, on)
                    && could_take(&world, a, &wanted, on)
                    && world.fitness(wanted.served, on) == Fitness::Fit
            };
            volume.place.boxes().is_none() && emptier.iter().any(is_target)
        })
    };
    if !emptier.is_empty() && intent.volumes.values().any(can_move) { "run holdfast balance, " } else { "" }
}

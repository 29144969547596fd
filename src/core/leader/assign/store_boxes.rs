//! Which boxes the cluster store belongs on, if the default group has a `spread` label.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::Assignment,
    values::names::{BoxName, LabelName},
};

use crate::{
    leader::{
        place::Wanted,
        replicas::{find_places, staying},
    },
    world::{World, layouts::by_domains},
};

/// Two in each of two rooms, with a tie-breaker in a third. One in each would need a takeover after a power failure with
/// one dead box.
const COPIES_MAX: usize = 4;

/// The safest boxes for at least the `usual` number of copies. None: no label counts, or too few boxes can have one.
pub(super) fn safest(world: &World<'_>, a: &Assignment, usual: &Wanted<'_>) -> Option<BTreeSet<BoxName>> {
    let label = usual.rooms?;
    let most = if usual.drbd.is_9() { COPIES_MAX } else { usual.replicas };

    let boxes = in_order(world, a, usual, label);
    let layouts = (usual.replicas..=most).filter_map(|count| boxes.get(..count));
    layouts.min_by_key(|copies| fatal_domains(world, label, copies)).map(|it| it.iter().cloned().collect())
}

/// The boxes that could have a copy, each as far as possible from those before it. Among equals, one that has a copy is
/// first. The leader's copy stays, since DRBD 8.4 could not remove it.
fn in_order(world: &World<'_>, a: &Assignment, usual: &Wanted<'_>, label: &LabelName) -> Vec<BoxName> {
    let intent = world.intent;
    let leads =
        |on: &BoxName| intent.cluster.iter().any(|it| &it.leader == on || it.preferred.as_ref() == Some(on));
    let mut left = Vec::from_iter(staying(world, a, usual));
    left.extend(find_places(world, a, usual, usize::MAX).0);

    let mut boxes = Vec::new();
    let rank = |boxes: &[BoxName], on: &BoxName| {
        let near = by_domains(intent, &[label], boxes.iter().chain([on]), []).rate().near;
        (!(leads(on) && a.replicas().any(|it| it == on)), intent.label(on, label).is_none(), near)
    };
    while let Some(next) = (0..left.len()).min_by_key(|at| rank(&boxes, &left[*at])) {
        boxes.push(left.remove(next));
    }
    boxes
}

/// With the best tie-breaker. A box that is away for a while still counts, so that its reboot moves no copy.
fn fatal_domains(world: &World<'_>, label: &LabelName, copies: &[BoxName]) -> usize {
    let others = world.intent.staying().map(|it| &it.name).filter(|on| !copies.contains(on));
    let voters = others.filter(|on| !world.is_evicted(on) && world.drbd(on).is_none_or(DrbdVersion::is_9));
    let with = |voter| by_domains(world.intent, &[label], copies, voter).rate().fatal;
    voters.map(Some).chain([None]).map(with).min().unwrap_or_default()
}

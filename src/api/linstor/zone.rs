//! `replicas_on_same`: a volume gets one value of the label in its `place`, so that healing keeps the rule too.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use holdfast_model::{
    intent::{Group, Place},
    refusal::quote,
    values::{
        labels::Zones,
        names::{BoxName, PoolName, VolumeName},
        properties::Owner,
        size::Size,
    },
};
use holdfast_tree::inventory::{Inventory, Volume};

use super::{
    call::Plan,
    failure::{Code, Note, Result},
    filter::{Filter, same_label},
};

/// On a group: its rule. On a volume: the rule that its `place` comes from.
pub const SAME: &str = "linstor/same";

/// The group as it applies to a volume that may have its own pool.
pub fn in_pool(group: &Group, pool: Option<&PoolName>) -> Group {
    Group { pool: pool.unwrap_or(&group.pool).clone(), ..group.clone() }
}

/// Plans the zone with the most space for `count` copies, among them those `on` these boxes. Does nothing without a rule.
pub fn choose(
    storage: &Inventory,
    plan: &mut Plan,
    name: &VolumeName,
    group: &Group,
    filter: &Filter,
    on: &BTreeSet<BoxName>,
    count: u8,
) -> Result<()> {
    let rule = filter.same.as_deref().filter(|rule| !rule.is_empty()).or(group.properties.get(SAME));
    let Some(rule) = rule else { return Ok(()) };
    let (label, fixed) = same_label(rule)?;
    let pool = filter.pool(storage)?.unwrap_or_else(|| group.pool.clone());
    let spread = filter.spread.as_ref().and_then(|it| it.label()).or(group.spread.label());
    let mut zones = BTreeMap::<_, BTreeMap<_, Size>>::new();
    for member in &storage.boxes {
        let domain = spread.map_or(Some(member.name.as_str()), |it| Some(member.labels.get(it)?.as_str()));
        let is_allowed =
            on.contains(&member.name) || member.is_active() && filter.allows(member.name.as_str());
        if let Some((zone, domain)) = member.labels.get(&label).zip(domain).filter(|_| is_allowed) {
            let room = zones.entry(zone).or_default().entry(domain).or_default();
            *room = member.space.get(&pool).map_or(*room, |space| space.largest.max(*room));
        }
    }
    zones.retain(|zone, _| {
        let mut given = storage.boxes.iter().filter(|it| on.contains(&it.name));
        fixed.is_none_or(|it| it == zone.as_str()) && given.all(|it| it.labels.get(&label) == Some(*zone))
    });
    let by_room = zones.into_iter().filter_map(|(zone, domains)| {
        let mut rooms = Vec::from_iter(domains.into_values().map(Reverse));
        rooms.sort();
        Some((*rooms.get(usize::from(count).saturating_sub(1))?, zone))
    });
    let Some((_, zone)) = by_room.min() else {
        return Err(Code::NotEnoughNodes.because(format!(
            "Not enough available nodes: fewer than {count} of the boxes that may hold {name} share {}; see linstor \
             node list --show-aux-props",
            quote(rule)
        )));
    };
    let zones = Zones { label, values: [(zone.clone(), None)].into() };
    plan.change(name, |it| (it.place, it.zones) = (Some(Place::Auto), Some(zones.into())));
    plan.set(Owner::Volume(name.clone()), SAME, rule);
    Ok(())
}

/// For a volume whose copies are or start `on` these boxes. As in LINSTOR, they stay there if they break the group's rule.
pub fn keep(
    seen: &Inventory,
    plan: &mut Plan,
    name: &VolumeName,
    group: &Group,
    on: &BTreeSet<BoxName>,
    count: u8,
) {
    if choose(seen, plan, name, group, &Filter::default(), on, count).is_err() {
        warn(plan, name, group, "whose boxes cannot meet it");
    }
}

fn warn(plan: &mut Plan, name: &VolumeName, group: &Group, why: &str) {
    let Some(rule) = group.properties.get(SAME) else { return };
    let text = format!(
        "{} has no effect on {name}, {why}: to move it, write LABEL:VALUE into /cluster/volumes/{name}/place",
        quote(rule)
    );
    plan.notes.push((Note::NoEffect, text));
}

/// Its `place` names boxes, or a zone that no rule has chosen.
pub fn is_placed_by_hand(volume: &Volume) -> bool {
    volume.place != Place::Auto || volume.has_zones && volume.properties.get(SAME).is_none()
}

/// Plans to drop the zone that a rule has chosen.
pub fn forget(plan: &mut Plan, volume: &Volume) {
    plan.change(&volume.name, |it| it.place = Some(Place::Auto));
    plan.forget(Owner::Volume(volume.name.clone()), &volume.properties, SAME);
}

/// Applies the rule of the group that a volume moves to. A volume without copies gets its zone when it is deployed.
pub fn regroup(seen: &Inventory, plan: &mut Plan, volume: &Volume, group: &Group) {
    if group.properties.get(SAME).is_none() {
        return;
    }

    if is_placed_by_hand(volume) {
        warn(plan, &volume.name, group, "which has a place of its own");
    } else if volume.is_deployed() {
        let count = group.replicas.max(volume.wanted_copies);
        keep(seen, plan, &volume.name, group, &volume.holders(), count);
    } else {
        forget(plan, volume);
    }
}

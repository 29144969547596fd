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
use holdfast_tree::inventory::Inventory;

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

/// For a clone, which starts `on` its source's boxes. As in LINSTOR, it stays there if they break the group's rule.
pub fn keep(
    seen: &Inventory,
    plan: &mut Plan,
    name: &VolumeName,
    group: &Group,
    on: &BTreeSet<BoxName>,
    count: u8,
) {
    if choose(seen, plan, name, group, &Filter::default(), on, count).is_err() {
        let text = format!(
            "{} has no effect on {name}, whose source's boxes cannot meet it: to move it, write LABEL:VALUE into \
             /cluster/volumes/{name}/place",
            quote(group.properties.get(SAME).unwrap_or_default())
        );
        plan.notes.push((Note::NoEffect, text));
    }
}

//! Storage pools, blank disks, and how much a group can still hold.

use std::{cmp::Reverse, collections::BTreeMap};

use holdfast_model::{
    intent::{Group, PoolKind},
    storage::thin::THIN_LV,
    values::size::Size,
};
use holdfast_tree::inventory::{Inventory, Member, Pool, Scope, Space};
use serde_json::{Value, json};

use super::{
    Response,
    call::{Call, respond},
    failure::Result,
    filter::Filter,
    names::{self, DISKLESS_POOL, Find, uuid},
    properties::Props,
    sizes::kib,
};

/// Proxmox does not write zeroes to the two thin kinds.
pub fn provider(pool: Option<&Pool>) -> &'static str {
    match pool.map(|pool| pool.kind) {
        None => "DISKLESS",
        Some(PoolKind::Lvm) => "LVM",
        Some(PoolKind::Thin) => "LVM_THIN",
        Some(PoolKind::Zfs) => "ZFS_THIN",
    }
}

fn props(seen: &Inventory, member: &Member, pool: &str) -> Props {
    let own =
        |it: &Pool| if it.kind == PoolKind::Thin { format!("{}/{THIN_LV}", it.vg) } else { it.vg.clone() };
    let name = member.uses.get(pool).cloned().or_else(|| seen.pools.get(pool).map(own));
    name.map(|name| ("StorDriver/StorPoolName".to_owned(), name)).into_iter().collect()
}

fn show(seen: &Inventory, member: &Member, name: &str) -> Value {
    let (pool, space) = (seen.pools.get(name), member.space.get(name));
    json!({
        "storage_pool_name": name,
        "node_name": member.name,
        "provider_kind": provider(pool),
        "props": props(seen, member, name),
        "static_traits": {
            "Provisioning": pool.map(|pool| if pool.kind.is_thin() { "Thin" } else { "Fat" }),
            "SupportsSnapshots": pool.is_some().to_string(),
        },
        "free_capacity": space.filter(|_| member.is_active()).map_or(0, |space| kib(space.free)),
        "total_capacity": space.map_or(0, |space| kib(space.size)),
        "free_space_mgr_name": format!("{};{name}", member.name),
        "uuid": uuid(&format!("{}/pool/{}/{name}", seen.id, member.name)),
        "supports_snapshots": pool.is_some(),
        "external_locking": false,
    })
}

pub fn pools(call: &mut Call<'_>) -> Result<Response> {
    let (seen, node) = (call.look(&Scope::Storage)?, call.arg("Node"));
    let members = if node.is_empty() { &seen.boxes } else { std::slice::from_ref(seen.member(&node)?) };
    let (is_node, is_pool) = (call.query.names("nodes"), call.query.names("storage_pools"));
    let mut all = Vec::new();
    for member in members.iter().filter(|member| is_node(member.name.as_str())) {
        let real =
            member.space.keys().map(|name| name.as_str()).filter(|name| seen.pools.contains_key(*name));
        let names = [DISKLESS_POOL].into_iter().chain(real);
        let names = names.filter(|name| is_pool(name) && call.query.admits(&props(&seen, member, name)));
        all.extend(names.map(|name| show(&seen, member, name)));
    }
    call.query.list(all)
}

pub fn blank_disks(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&Scope::Storage)?;
    let mut kinds = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for member in &seen.boxes {
        for disk in &member.blank_disks {
            let nodes = kinds.entry((disk.size.bytes(), disk.rotational)).or_default();
            nodes.entry(member.name.as_str()).or_default().push(json!({"device": disk.device}));
        }
    }
    let show = |((size, rotational), nodes)| json!({"size": size, "rotational": rotational, "nodes": nodes});
    call.query.list(kinds.into_iter().map(show))
}

pub fn blank_disks_of_node(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&Scope::Storage)?;
    let disks = seen.member(&call.arg("Node"))?.blank_disks.iter();
    call.query.list(
        disks.map(|it| json!({"device": it.device, "size": it.size.bytes(), "rotational": it.rotational})),
    )
}

pub fn of_group(call: &mut Call<'_>) -> Result<Response> {
    let filter = Filter::read(call.body.object("select_filter ignore_cache_older_than_sec", "")?)?;
    let seen = call.look(&Scope::Storage)?;
    Ok(respond(200, size_info(&seen, seen.group(&call.arg("RscGrp"))?, &filter)?))
}

pub fn of_all_groups(call: &mut Call<'_>) -> Result<Response> {
    let filter = Filter::read(call.body.object("select_filter ignore_cache_older_than_sec", "")?)?;
    let seen = call.look(&Scope::Storage)?;
    let all = seen.groups.iter().map(|it| Ok((names::of_group(&it.name), size_info(&seen, it, &filter)?)));
    Ok(respond(200, json!({"result": all.collect::<Result<BTreeMap<_, _>>>()?})))
}

fn size_info(seen: &Inventory, group: &Group, filter: &Filter) -> Result<Value> {
    filter.check(seen)?;
    let pool = filter.pool(seen)?.unwrap_or_else(|| group.pool.clone());
    let copies = usize::from(filter.count.unwrap_or(group.replicas));
    let spread = filter.spread.as_ref().unwrap_or(&group.spread).label();
    // Each failure domain holds at most one copy of a volume.
    let mut domains = BTreeMap::<_, Vec<_>>::new();
    for member in seen.boxes.iter().filter(|member| filter.allows(member.name.as_str())) {
        let domain =
            spread.map_or(Some(member.name.as_str()), |label| Some(member.labels.get(label)?.as_str()));
        if let Some((domain, space)) = domain.zip(member.space.get(&pool)) {
            let closed = Space { free: Size(0), largest: Size(0), ..*space };
            domains
                .entry(domain)
                .or_default()
                .push((&member.name, if member.is_active() { *space } else { closed }));
        }
    }
    let total = |of: fn(&Space) -> Size| {
        let sums = domains.values().map(|boxes| boxes.iter().map(|(_, space)| kib(of(space))).sum());
        replicated(sums.collect(), copies)
    };
    let mut best: Vec<_> =
        domains.values().filter_map(|boxes| boxes.iter().max_by_key(|(_, space)| space.largest)).collect();
    best.sort_by_key(|(_, space)| Reverse(space.largest));
    best.retain(|(_, space)| space.largest > Size(0));
    let best = best.get(..copies).unwrap_or_default();
    let ratio = seen.pools.get(&pool).map(|pool| f64::from(pool.overcommit_percent) / 100.0);
    let next = best.iter().map(
        |(on, _)| json!({"node_name": on, "stor_pool_name": pool, "stor_pool_oversubscription_ratio": ratio}),
    );
    Ok(json!({"space_info": {
        "max_vlm_size_in_kib": best.last().map_or(0, |(_, space)| kib(space.largest)),
        "available_size_in_kib": total(|space| space.free),
        "capacity_in_kib": total(|space| space.size),
        "default_max_oversubscription_ratio": ratio,
        "next_spawn_result": Vec::from_iter(next),
    }}))
}

/// How much data fits with each of its copies in another domain: beside the k largest, the rest hold all but k copies.
fn replicated(mut domains: Vec<u64>, copies: usize) -> u64 {
    domains.sort_by_key(|size| Reverse(*size));
    (0..copies).map(|k| domains.iter().skip(k).sum::<u64>() / (copies - k) as u64).min().unwrap_or(0)
}

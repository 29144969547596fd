//! Nodes: boxes. The property `Aux/rack` is the label `rack`.

use holdfast_model::{
    drbd::numbers::PEER_PORT,
    intent::Duty,
    values::{labels::Labels, names::LabelName, properties::Owner},
    wish::Wish,
};
use holdfast_tree::inventory::{Inventory, Member, Scope};
use serde_json::{Value, json};

use super::{
    Response,
    call::{Call, respond},
    failure::{Note, Result},
    names::{self, Find, label_of, uuid},
    properties::{EDIT, Edit, Props, under},
    property_rules::Level,
    space::provider,
};

fn labels(member: &Member) -> Props {
    let text = member.labels.to_string();
    text.split(' ')
        .filter_map(|word| word.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

fn props(member: &Member) -> Props {
    let (mut props, mut labels) = (under(&member.properties, ""), labels(member));
    for (key, value) in &mut props {
        if let Some(label) = label_of(key).and_then(|label| labels.remove(label.as_str())) {
            *value = label;
        }
    }
    props.extend(labels.into_iter().map(|(label, value)| (format!("Aux/{label}"), value)));
    props
}

fn show(seen: &Inventory, member: &Member) -> Value {
    let flags = [member.is_evacuated().then_some("EVACUATE"), member.evicted.then_some("EVICTED")];
    let providers = seen.pools.values().map(|pool| provider(Some(pool))).chain([provider(None)]);
    json!({
        "name": member.name,
        "type": "COMBINED",
        "flags": Vec::from_iter(flags.into_iter().flatten()),
        "props": props(member),
        "net_interfaces": [{
            "name": "default",
            "address": member.address,
            "satellite_port": PEER_PORT,
            "satellite_encryption_type": "PLAIN",
            "is_active": true,
            "uuid": uuid(&format!("{}/interface/{}", seen.id, member.name)),
        }],
        "connection_status": if member.reachable { "ONLINE" } else { "OFFLINE" },
        "uuid": uuid(&format!("{}/node/{}", seen.id, member.name)),
        "storage_providers": std::collections::BTreeSet::from_iter(providers),
        "resource_layers": ["DRBD", "STORAGE"],
    })
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let (seen, is_named) = (call.look(&Scope::Cluster)?, call.query.names("nodes"));
    let members = seen.boxes.iter().filter(|it| is_named(it.name.as_str()) && call.query.admits(&props(it)));
    call.query.list(members.map(|member| show(&seen, member)))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&Scope::Cluster)?;
    Ok(respond(200, show(&seen, seen.member(&call.arg("Node"))?)))
}

pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    let (name, edit) = (call.arg("Node"), Edit::read(call.body.object(EDIT, "node_type")?)?);
    call.change(&Scope::Cluster, |seen, plan| {
        let member = seen.member(&name)?;
        let (mut changes, mut new) =
            (edit.resolve(seen, plan, Level::Other, &props(member))?, labels(member));
        if changes.keys().any(|key| label_of(key).is_some()) {
            plan.guard_settings(seen);
        }
        for (key, value) in &mut changes {
            let Some(label) = label_of(key) else { continue };
            new.remove(label.as_str());
            if LabelName::new(value.as_str()).is_ok() {
                // A property is needed only to remember a key that the label spells differently.
                let value = if key.ends_with(label.as_str()) { std::mem::take(value) } else { value.clone() };
                new.insert(label.into(), value);
            }
        }
        if new != labels(member) {
            let words: Vec<_> = new.iter().map(|(label, value)| format!("{label}={value}")).collect();
            let new = if words.is_empty() { Labels::default() } else { Labels::parse(&words.join(" "))? };
            plan.wishes.push(Wish::SetLabels(member.name.clone(), new));
        }
        plan.store(Owner::Member(member.name.clone()), "", changes);
        Ok(())
    })?;
    call.done(200, Note::Modified, &format!("Node '{name}' modified."))
}

/// Properties of a node's pool or connection. Those that tuning guides set there are harmless.
pub fn modify_part(call: &mut Call<'_>) -> Result<Response> {
    let (refs, edit) = (call.refs.clone(), Edit::read(call.body.object(EDIT, "")?)?);
    call.change(&names::scope(&call.arg("RscDfn")), |seen, plan| {
        refs.iter().try_for_each(|(kind, name)| match *kind {
            "RscDfn" => seen.volume(name).map(drop),
            "StorPool" => seen.pool(name).map(drop),
            _ => seen.member(name).map(drop),
        })?;
        edit.resolve(seen, plan, Level::Other, &Props::new())
    })?;
    call.done(200, Note::NoEffect, "holdfast stores no properties of storage pools and connections.")
}

pub fn evacuate(call: &mut Call<'_>) -> Result<Response> {
    call.body.object("", "target do_not_target")?;
    set_duty(call, Duty::Drain)
}

pub fn restore(call: &mut Call<'_>) -> Result<Response> {
    call.body.object("", "delete_resources delete_snapshots")?;
    set_duty(call, Duty::Active)
}

fn set_duty(call: &mut Call<'_>, duty: Duty) -> Result<Response> {
    let name = call.arg("Node");
    call.change(&Scope::Cluster, |seen, plan| {
        plan.wishes.push(Wish::SetDuty(seen.member(&name)?.name.clone(), duty));
        Ok(())
    })?;
    call.done(200, Note::Modified, &format!("Node '{name}' now has its duty file set to {}.", duty.as_str()))
}

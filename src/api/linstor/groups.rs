//! Resource groups, which are holdfast's groups, and their volume groups, which are only stored.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Group, GroupChange},
    values::properties::{Owner, Properties},
    wish::Wish,
};
use holdfast_tree::inventory::{Inventory, Scope};
use serde_json::{Value, json};

use super::{
    Response,
    body::Field,
    call::{Call, Plan, respond},
    failure::{Code, Note, Result, both},
    filter::Filter,
    group_options,
    names::{self, DEFAULT_GROUP, Find, label_of, missing, uuid},
    properties::{EDIT, Edit, of_device, under},
    property_rules::{Level, POOL},
    sizes,
    zone::SAME,
};

const DESCRIPTION: &str = "linstor/description";
/// CSI rewrites a group until these two read back as it wrote them.
const LAYERS: &str = "linstor/layers";
const SPREAD_KEY: &str = "linstor/spread";
/// With a number, the key that says that this volume group exists.
const VOLUME_GROUP: &str = "linstor/volume-group/";

fn show(seen: &Inventory, group: &Group) -> Value {
    let spread = group.spread.label().map(|label| {
        let written = group.properties.get(SPREAD_KEY).filter(|key| label_of(key).as_ref() == Some(label));
        [written.map_or_else(|| format!("Aux/{label}"), str::to_owned)]
    });
    json!({
        "name": names::of_group(&group.name),
        "description": group.properties.get(DESCRIPTION),
        "props": group_options::props(seen, group),
        "select_filter": {
            "place_count": group.replicas,
            "storage_pool": group.pool,
            "storage_pool_list": [group.pool],
            "replicas_on_different": spread,
            "replicas_on_same": group.properties.get(SAME).map(|rule| [rule]),
            "layer_stack": group.properties.get(LAYERS).map(|_| ["DRBD", "STORAGE"]),
        },
        "uuid": uuid(&format!("{}/group/{}", seen.id, group.name)),
    })
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let (seen, is_named) = (call.look(&Scope::Cluster)?, call.query.names("resource_groups"));
    let groups = seen.groups.iter().filter(|it| {
        is_named(names::of_group(&it.name)) && call.query.admits(&group_options::props(&seen, it))
    });
    call.query.list(groups.map(|group| show(&seen, group)))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&Scope::Cluster)?;
    Ok(respond(200, show(&seen, seen.group(&call.arg("RscGrp"))?)))
}

fn configure(seen: &Inventory, plan: &mut Plan, old: &Group, body: Field<'_>, edit: &Edit) -> Result<()> {
    let mut filter = Filter::read(body)?;
    let changes = edit.resolve(seen, plan, Level::Group, &group_options::props(seen, old));
    let (_, mut changes) = both(both(filter.check(seen), filter.check_lasting()), changes)?;
    filter.pool = filter.pool.or(changes.remove(POOL).filter(|pool| !pool.is_empty()));
    let (pool, options) = (filter.pool(seen)?, group_options::take(seen, old, edit, &mut changes)?);
    if options.is_some() {
        plan.guard_settings(seen);
    }
    changes.extend(filter.same.map(|rule| (SAME.into(), rule)));
    if body.get("description").is_present() {
        changes.insert(DESCRIPTION.into(), body.get("description").text()?);
    }
    changes.extend(filter.names_layers.then(|| (LAYERS.into(), "drbd,storage".into())));
    changes.extend(filter.spread.is_some().then(|| (SPREAD_KEY.into(), filter.spread_key)));
    let change = GroupChange {
        replicas: filter.count,
        pool,
        options,
        spread: filter.spread,
        local_after_s: group_options::take_local_after(seen, &mut changes),
        keeps_copies: true,
        ..GroupChange::default()
    };
    plan.wishes.push(Wish::ChangeGroup(old.name.clone(), change));
    plan.store(Owner::Group(old.name.clone()), "", changes);
    Ok(())
}

pub fn create(call: &mut Call<'_>) -> Result<Response> {
    let body = call.body.object("name description props select_filter uuid", "peer_slots")?;
    let (name, edit) = (body.get("name").text()?, Edit::setting(body.get("props").map()?));
    let new = names::new_group(&name)?;
    call.refs.insert("RscGrp", name.clone());
    call.change(&Scope::Cluster, |seen, plan| {
        if seen.group(&name).is_ok() {
            return Err(
                Code::GroupExists.because(format!("Resource group \"{name}\" exists: use another name"))
            );
        }
        plan.wishes.push(Wish::MakeGroup(new.clone()));
        let fresh = Group {
            name: new.clone(),
            properties: Properties::default(),
            ..seen.group(DEFAULT_GROUP)?.clone()
        };
        configure(seen, plan, &fresh, body, &edit)
    })?;
    call.done(201, Note::Created, &format!("Resource group '{name}' created."))
}

pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    let body = call.body.object(&format!("{EDIT} description select_filter"), "peer_slots")?;
    let (name, edit) = (call.arg("RscGrp"), Edit::read(body)?);
    call.change(&Scope::Cluster, |seen, plan| configure(seen, plan, seen.group(&name)?, body, &edit))?;
    call.done(200, Note::Modified, &format!("Resource group '{name}' modified."))
}

/// CSI tries this after each volume that it deletes, and expects a prompt refusal with code 501.
pub fn delete(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscGrp");
    call.change(&Scope::OnePerGroup, |seen, plan| {
        let Some(group) = plan.if_found(seen.group(&name)) else { return Ok(()) };
        if let Some(user) = seen.volumes.iter().find(|volume| volume.group == group.name) {
            let text = format!(
                "Resource group \"{name}\" is used by {}: delete that resource definition first",
                user.name
            );
            return Err(Code::DefinitionExists.because(text));
        }
        if names::of_group(&group.name) == DEFAULT_GROUP {
            return Err(Code::InvalidRequest
                .because(format!("\"{name}\" is the default group and cannot be deleted")));
        }
        plan.wishes.push(Wish::RemoveGroup(group.name.clone()));
        Ok(())
    })?;
    call.done(200, Note::Deleted, &format!("Resource group '{name}' deleted."))
}

pub fn volume_groups(group: &Group) -> BTreeSet<u16> {
    under(&group.properties, VOLUME_GROUP).keys().filter_map(|nr| nr.parse().ok()).collect()
}

fn find_volume_group<'a>(seen: &'a Inventory, name: &str, nr: &str) -> Result<(&'a Group, u16)> {
    let group = seen.group(name)?;
    let found = nr.parse().ok().filter(|nr| volume_groups(group).contains(nr));
    Ok((group, found.ok_or_else(|| missing(Code::NoVolumeGroup, "Volume group", nr))?))
}

pub fn list_volume_groups(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&Scope::Cluster)?;
    let group = seen.group(&call.arg("RscGrp"))?;
    call.query.list(volume_groups(group).into_iter().map(|nr| {
        json!({
            "volume_number": nr,
            "props": under(&group.properties, &of_device(nr)),
            "uuid": uuid(&format!("{}/group/{}/{nr}", seen.id, group.name)),
        })
    }))
}

pub fn create_volume_group(call: &mut Call<'_>) -> Result<Response> {
    let body = call.body.object("volume_number props uuid", "flags")?;
    let (name, edit) = (call.arg("RscGrp"), Edit::setting(body.get("props").map()?));
    let mut wanted = body.get("volume_number").number()?;
    let nr = call.change(&Scope::Cluster, |seen, plan| {
        let group = seen.group(&name)?;
        let nr = sizes::new_number(&mut wanted, &volume_groups(group), Code::VolumeGroupExists)?;
        let owner = Owner::Group(group.name.clone());
        plan.set(owner.clone(), &format!("{VOLUME_GROUP}{nr}"), "yes");
        edit.store(seen, plan, Level::Device(nr), owner, &group.properties, &of_device(nr)).map(|()| nr)
    })?;
    call.refs.insert("VlmNr", nr.to_string());
    call.done(201, Note::Created, &format!("Volume group {nr} of '{name}' created."))
}

pub fn modify_volume_group(call: &mut Call<'_>) -> Result<Response> {
    let (name, nr, edit) =
        (call.arg("RscGrp"), call.arg("VlmNr"), Edit::read(call.body.object(EDIT, "flags")?)?);
    call.change(&Scope::Cluster, |seen, plan| {
        let (group, nr) = find_volume_group(seen, &name, &nr)?;
        let owner = Owner::Group(group.name.clone());
        edit.store(seen, plan, Level::Device(nr), owner, &group.properties, &of_device(nr))
    })?;
    call.done(200, Note::Modified, &format!("Volume group {nr} of '{name}' modified."))
}

pub fn delete_volume_group(call: &mut Call<'_>) -> Result<Response> {
    let (name, nr) = (call.arg("RscGrp"), call.arg("VlmNr"));
    call.change(&Scope::Cluster, |seen, plan| {
        if let Some((group, nr)) = plan.if_found(find_volume_group(seen, &name, &nr)) {
            plan.set(Owner::Group(group.name.clone()), &format!("{VOLUME_GROUP}{nr}"), "");
            plan.forget(Owner::Group(group.name.clone()), &group.properties, &of_device(nr));
        }
        Ok(())
    })?;
    call.done(200, Note::Deleted, &format!("Volume group {nr} of '{name}' deleted."))
}

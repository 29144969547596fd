//! Resource definitions: volumes. One that has no resources is an undeployed volume.

use holdfast_model::{
    intent::{Group, Place},
    values::properties::Owner,
    wish::{Or, SnapWish, Whose, Wish},
};
use holdfast_tree::inventory::{Inventory, Pending, Scope, Volume, VolumeState};
use serde_json::{Value, json};

use super::{
    Response,
    call::{Call, Plan, expect, respond},
    failure::{Code, Note, Result, both},
    filter::Filter,
    groups::volume_groups,
    leftovers,
    names::{self, DEFAULT_GROUP, Find, NewName, uuid},
    placement,
    properties::{self, EDIT, EXTERNAL_NAME, Edit},
    property_rules::{POOL, TWO_PRIMARIES},
    roles, sizes, zone,
};

/// The switch that has a definition go with its last resource or snapshot.
const DELETE_EMPTY: &str = "delete_empty_resource_definition";

/// LINSTOR also shows DRBD's shared secret here.
pub fn drbd_data(volume: &Volume) -> Value {
    json!({"port": volume.port, "transport_type": "IP", "al_stripes": 1, "al_stripe_size_kib": 32, "down": false})
}

fn show(volume: &Volume, with_sizes: bool) -> Value {
    json!({
        "name": volume.name,
        "external_name": volume.properties.get(EXTERNAL_NAME),
        "props": properties::of_definition(volume),
        "flags": volume.awaits(Pending::From).then_some(["CLONING"]),
        "layer_data": volume.port.map(|_| json!([{"type": "DRBD", "data": drbd_data(volume)}, {"type": "STORAGE"}])),
        "uuid": uuid(&volume.id),
        "resource_group_name": names::of_group(&volume.group),
        "volume_definitions": with_sizes.then(|| Vec::from_iter(sizes::show_all(volume))),
    })
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let mut scope = call.query.scope("resource_definitions");
    if scope == Scope::All {
        // Incus searches like this before each of its steps.
        let stored =
            call.query.all("props").filter(|it| it.starts_with("Aux/")).filter_map(|it| it.split_once('='));
        scope = Scope::Having(stored.map(|(key, value)| (key.into(), value.into())).collect());
    }
    let seen = call.look(&scope)?;
    let with_sizes = call.query.is_on("with_volume_definitions");
    let volumes = seen.volumes.iter().filter(|it| call.query.admits(&properties::of_definition(it)));
    call.query.list(volumes.map(|volume| show(volume, with_sizes)))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    Ok(respond(200, show(call.look(&names::scope(&name))?.volume(&name)?, false)))
}

pub fn sync_status(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    let volume = seen.volume(&name)?;
    Ok(respond(200, json!({"synced_on_all": !volume.is_deployed() || volume.state == VolumeState::Ready})))
}

/// Plans a new volume without a size.
pub fn make(seen: &Inventory, plan: &mut Plan, new: &NewName, group: &Group) -> Result<()> {
    let NewName { name, external } = new;
    if let Some(other) = seen.volumes.iter().find(|it| it.name.as_str().eq_ignore_ascii_case(name.as_str())) {
        let text = format!("Resource definition \"{}\" exists: use another name", other.name);
        return Err(Code::DefinitionExists.because(text));
    }
    plan.wishes.push(Wish::MakeVolume(name.clone()));
    plan.change(name, |it| (it.group, it.exact_name) = (Some(group.name.clone()), !seen.manual_roles));
    if !external.is_empty() {
        plan.set(Owner::Volume(name.clone()), EXTERNAL_NAME, external);
    }
    Ok(())
}

fn make_or_reuse(
    seen: &Inventory,
    plan: &mut Plan,
    new: &NewName,
    group: &Group,
    old: Option<&Volume>,
) -> Result<()> {
    let Some(old) = old else {
        return make(seen, plan, new, group);
    };
    plan.guard(old);
    plan.notes.push((
        Note::AlreadyExists,
        format!("Resource definition '{}' exists from an earlier attempt.", old.name),
    ));
    Ok(())
}

pub fn create(call: &mut Call<'_>) -> Result<Response> {
    let unsupported = "drbd_port drbd_secret drbd_peer_slots drbd_transport_type";
    let body = call.body.object("resource_definition layer_list", unsupported)?;
    body.get("layer_list").check_layers()?;
    let known = "name external_name props layer_data uuid resource_group_name";
    let body = body.get("resource_definition").object(known, "flags volume_definitions")?;
    body.get("layer_data").check_layers()?;
    let new = NewName::read(body.get("name"), body.get("external_name"))?;
    let (group, edit) = (body.get("resource_group_name").name()?, Edit::setting(body.get("props").map()?));
    call.refs.insert("RscDfn", new.name.to_string());
    let identity = call.identity();
    call.change(&names::scope(new.name.as_str()), |seen, plan| {
        let group = seen.group(group.as_deref().unwrap_or(DEFAULT_GROUP))?;
        let old = leftovers::definition(seen, &new.name, group, &edit, &identity);
        make_or_reuse(seen, plan, &new, group, old)?;
        plan.set(Owner::Volume(new.name.clone()), leftovers::CREATOR, &identity);
        edit.apply(seen, plan, &new.name, old)
    })?;
    call.done(201, Note::Created, &format!("Resource definition '{}' created.", new.name))
}

pub fn spawn(call: &mut Call<'_>) -> Result<Response> {
    let known = "resource_definition_name resource_definition_external_name resource_definition_props volume_sizes \
                 select_filter partial definitions_only";
    let body = call.body.object(known, "peer_slots volume_passphrases")?;
    let new =
        NewName::read(body.get("resource_definition_name"), body.get("resource_definition_external_name"))?;
    let (name, group, filter) = (&new.name, call.arg("RscGrp"), Filter::read(body)?);
    let edit = Edit::setting(body.get("resource_definition_props").map()?);
    let sizes: Vec<_> = body.get("volume_sizes").items()?.map(sizes::read).collect::<Result<_>>()?;
    let (is_partial, deploys) =
        (body.get("partial").flag()?, !body.get("definitions_only").flag()? && !sizes.is_empty());
    if !deploys {
        filter.check_lasting()?;
    }
    call.refs.insert("RscDfn", name.to_string());
    let needs_zone = deploys || filter.same.as_ref().is_some_and(|rule| !rule.is_empty());
    let (identity, storage) = (call.identity(), needs_zone.then(|| call.storage()).transpose()?);
    call.change(&names::scope(name.as_str()), |seen, plan| {
        if seen.volume(name.as_str()).is_ok_and(|old| leftovers::resumes(plan, old, &identity)) {
            return Ok(());
        }
        let group = seen.group(&group)?;
        let mut numbers = volume_groups(group);
        if !numbers.is_empty() && numbers.len() != sizes.len() && !is_partial {
            let (given, wanted) = (sizes.len(), numbers.len());
            let text = format!(
                "\"{given}\" sizes do not match the {wanted} volume groups of the resource group: give \
                 {wanted}, or use --partial"
            );
            return Err(Code::InvalidSizes.because(text));
        }
        while numbers.len() < sizes.len() {
            numbers.insert(sizes::new_number(&mut None, &numbers, Code::VolumeDefinitionExists)?);
        }
        let old = leftovers::definition(seen, name, group, &edit, &identity);
        let old = old.filter(|old| {
            leftovers::is_empty(old)
                && old.devices.values().map(|it| it.size.in_pages()).eq(sizes.iter().map(|it| it.in_pages()))
        });
        make_or_reuse(seen, plan, &new, group, old)?;
        both(filter.check(seen), edit.apply(seen, plan, name, old))?;
        let devices = numbers.into_iter().zip(sizes.iter().copied()).collect();
        sizes::define(plan, name, &devices);
        let count = filter.count.unwrap_or(group.replicas);
        let mut change = placement::constraints(seen, &filter)?;
        change.replicas = (count != group.replicas).then_some(Or::Set(count));
        if let Some(storage) = &storage {
            let pool = edit.changes.get(POOL).and_then(|it| seen.pool(it).ok());
            zone::choose(storage, plan, name, &zone::in_pool(group, pool), &filter, &[].into(), count)?;
        }
        if deploys {
            let own = edit.changes.clone().into_iter().collect();
            placement::deploy(&mut change, name, devices.into_keys(), &own, group)?;
            let boxes = placement::candidates(seen, &filter, &[].into(), count)?;
            if !filter.nodes.is_empty() {
                (change.place, change.once) = (Some(Place::Boxes(boxes)), true);
            }
        } else {
            plan.set(Owner::Volume(name.clone()), leftovers::CREATOR, &identity);
        }
        plan.change(name, |it| *it = change);
        Ok(())
    })?;
    if deploys {
        let waited = call.until_usable(name.as_str(), None);
        leftovers::note(call, name.as_str(), &identity, waited)?;
    }
    call.done(201, Note::Created, &format!("Resource definition '{name}' created."))
}

pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    let body =
        call.body.object(&format!("{EDIT} resource_group layer_stack"), "drbd_port drbd_peer_slots")?;
    body.get("layer_stack").check_layers()?;
    let (name, group, edit) = (call.arg("RscDfn"), body.get("resource_group").name()?, Edit::read(body)?);
    call.change(&names::scope(&name), |seen, plan| {
        let volume = seen.volume(&name)?;
        let group = group.as_ref().map(|group| seen.group(group)).transpose()?;
        if let Some(group) = group.filter(|group| group.name != volume.group) {
            let keeps_count = volume.is_deployed() && group.replicas < volume.wanted_copies;
            plan.guard(volume);
            plan.change(&volume.name, |it| {
                (it.group, it.replicas) =
                    (Some(group.name.clone()), keeps_count.then_some(Or::Set(volume.wanted_copies)));
            });
            zone::regroup(seen, plan, volume, group);
        }
        leftovers::claim(plan, volume);
        edit.apply(seen, plan, &volume.name, Some(volume))
    })?;
    if edit.changes.contains_key(TWO_PRIMARIES) {
        roles::until_shared(call, &name)?;
    }
    call.done(200, Note::Modified, &format!("Resource definition '{name}' modified."))
}

/// Plans to remove a volume with the snapshots that clients do not see, and so could never remove.
fn remove(plan: &mut Plan, volume: &Volume) {
    let hidden = volume.snapshots.iter().filter(|snapshot| snapshot.automatic);
    plan.wishes.extend(
        hidden.map(|it| Wish::Snap(SnapWish::Remove(Whose::Volume(volume.name.clone()), it.name.clone()))),
    );
    plan.wishes.push(Wish::RemoveVolume(volume.name.clone()));
}

fn shows_snapshots(volume: &Volume) -> bool {
    volume.snapshots.iter().any(|snapshot| !snapshot.automatic)
}

pub fn delete(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    roles::while_closed(call, &name, None, |seen, plan| {
        let Some(volume) = plan.if_found(seen.volume(&name)) else { return Ok(()) };
        if let Some(snapshot) = volume.snapshots.iter().find(|snapshot| !snapshot.automatic) {
            let text = format!(
                "\"{name}\" has snapshots: run linstor snapshot delete {name} {}, and likewise for any \
                     others, then try again",
                snapshot.name
            );
            return Err(Code::SnapshotExists.because(text));
        }
        placement::check_not_held(volume)?;
        remove(plan, volume);
        Ok(())
    })?;
    call.done(200, Note::Deleted, &format!("Resource definition '{name}' deleted."))
}

/// Deletes all resources in one transaction.
pub fn truncate(call: &mut Call<'_>) -> Result<Response> {
    let (name, deletes_empty) = (call.arg("RscDfn"), call.query.is_on(DELETE_EMPTY));
    roles::while_closed(call, &name, None, |seen, plan| {
        let Some(volume) = plan.if_found(seen.volume(&name)) else { return Ok(()) };
        if deletes_empty && !shows_snapshots(volume) {
            placement::check_not_held(volume)?;
            remove(plan, volume);
        } else if volume.is_deployed() {
            placement::check_not_held(volume)?;
            placement::check_no_thick_snapshot(volume, None, "lose its copies")?;
            // A clone that still waits for its snapshot would get its copies afterwards.
            expect(volume, volume.port.is_some(), "cloned")?;
            placement::undeploy(plan, volume);
        }
        Ok(())
    })?;

    delete_if_empty(call)?;
    call.done(200, Note::Deleted, &format!("Resources of '{name}' deleted."))
}

/// Deletes the call's definition if it has neither resources nor snapshots, and the client has asked for that. This follows
/// the call's own commit, so that of two calls which each delete one of the last parts, the later sees that nothing is left.
pub fn delete_if_empty(call: &mut Call<'_>) -> Result<()> {
    if !call.query.is_on(DELETE_EMPTY) {
        return Ok(());
    }

    let name = call.arg("RscDfn");
    call.change(&names::scope(&name), |seen, plan| {
        let Ok(volume) = seen.volume(&name) else { return Ok(()) };
        if volume.is_deployed() || shows_snapshots(volume) {
            return Ok(());
        }

        match placement::check_not_held(volume) {
            Ok(()) => {
                plan.guard(volume);
                remove(plan, volume);
            }
            Err(held) => plan.notes.push((Note::NoEffect, held.message)),
        }
        Ok(())
    })
}

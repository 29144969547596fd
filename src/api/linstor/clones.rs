//! New volumes with the data of a live volume or of a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::Place,
    values::{names::BoxName, properties::Owner, size::Size},
    wish::{Or, SnapWish, Wish},
};
use holdfast_tree::inventory::{Pending, Scope, Snapshot, Volume, VolumeState};
use serde_json::json;

use super::{
    Response,
    body::Field,
    call::{Call, expect, is_usable, respond},
    definitions,
    failure::{Code, Note, Result},
    leftovers,
    names::{self, DEFAULT_GROUP, Find, NewName, missing},
    placement::group_of,
    properties::{DEVICES, EDIT, Edit, MIGRATING, under},
    sizes, snapshots, zone,
};

const SOURCE: &str = "linstor/clone-of";
/// Only CSI deletes this from a clone.
const CSI_DONE: &str = "Aux/csi-provisioning-completed-by";

/// It failed before it had any copy. The boxes retry what fails later.
fn has_failed(clone: &Volume) -> bool {
    clone.state == VolumeState::Failed && clone.port.is_none()
}

/// It is usable, and has the sizes that it was asked for.
fn is_made(clone: &Volume) -> bool {
    is_usable(clone, None) && !clone.awaits(Pending::Size)
}

/// The devices that are to be larger than the source's. `wanted` lists KiB by volume number, and 0 keeps a size.
fn larger_sizes(source: &Volume, wanted: Field<'_>) -> Result<BTreeMap<u16, Size>> {
    let mut larger = BTreeMap::new();
    for (nr, field) in wanted.items()?.enumerate() {
        if field.number()?.unwrap_or(0) == 0 {
            continue;
        }

        let (size, (nr, device)) = (sizes::read(field)?, sizes::find(source, &nr.to_string())?);
        if size < device.size {
            return Err(Code::InvalidSize.because(format!(
                "\"{size}\" is smaller than volume {nr} of {}: give at least {}, or 0 to keep that size",
                source.name, device.size
            )));
        }
        larger.extend((size > device.size).then_some((nr, size)));
    }
    Ok(larger)
}

/// The clone has its final properties from the start, because Incus finds volumes by them.
pub fn start(call: &mut Call<'_>) -> Result<Response> {
    let known = format!("{EDIT} name external_name resource_group layer_list use_zfs_clone volume_sizes");
    let body = call.body.object(&known, "volume_passphrases")?;
    body.get("layer_list").check_layers()?;
    let (new, edit) = (NewName::read(body.get("name"), body.get("external_name"))?, Edit::read(body)?);
    let (name, of, group) = (&new.name, call.arg("RscDfn"), body.get("resource_group").name()?);
    call.change(&Scope::Named(vec![of.clone(), name.to_string()]), |seen, plan| {
        let source = seen.volume(&of)?;
        snapshots::check_deployed(source)?;
        let group = group.as_ref().map_or_else(|| group_of(seen, source), |group| seen.group(group))?;
        definitions::make(seen, plan, &new, group)?;
        sizes::define(plan, name, &larger_sizes(source, body.get("volume_sizes"))?);
        plan.change(name, |it| {
            it.options = Some(source.options.clone());
            it.two_primaries_always =
                Some(source.two_primaries && source.properties.get(MIGRATING).is_none());
            if group.name != source.group {
                it.pool = Some(Or::Set(group.pool.clone()));
            } else if source.wanted_copies != group.replicas {
                it.replicas = Some(Or::Set(source.wanted_copies));
            }
        });
        // CSI resizes the clone, which would wait for the resync of a further copy, and then adds such copies itself.
        if edit.changes.contains_key(CSI_DONE) && source.wanted_copies < group.replicas {
            plan.change(name, |it| it.replicas = Some(Or::Set(source.wanted_copies)));
        }
        zone::keep(seen, plan, name, group, &source.holders(), group.replicas);
        for prefix in ["", DEVICES] {
            plan.store(Owner::Volume(name.clone()), prefix, under(&source.properties, prefix));
        }
        plan.set(Owner::Volume(name.clone()), SOURCE, source.name.as_str());
        edit.apply(seen, plan, name, Some(source))?;
        plan.wishes.push(Wish::Snap(SnapWish::Clone(name.clone(), source.name.clone())));
        Ok(())
    })?;
    call.linger(name.as_str(), "cloned", |clone| is_made(clone) && clone.is_synced() || has_failed(clone));
    let failed = call.change(&names::scope(name.as_str()), |seen, plan| {
        let clone = seen.volume(name.as_str())?;
        Ok(has_failed(clone).then(|| {
            plan.guard(clone);
            plan.wishes.push(Wish::RemoveVolume(name.clone()));
            clone.detail.clone()
        }))
    })?;
    if let Some(state) = failed {
        return Err(Code::Unknown.because(format!("The clone \"{name}\" {state}")));
    }
    call.refs.insert("RscDfn", name.to_string());
    let messages = call.entries(Note::Created, &format!("Resource definition '{name}' created from '{of}'."));
    let location = format!("/v1/resource-definitions/{of}/clone/{name}");
    Ok(respond(
        201,
        json!({"location": location, "source_name": of, "clone_name": name, "messages": messages}),
    ))
}

/// A failure is an error, because CSI would poll the status FAILED forever.
pub fn status(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("Clone");
    let seen = call.look(&names::scope(&name))?;
    let clone = seen.volume(&name)?;
    if !clone.properties.get(SOURCE).is_some_and(|of| of.eq_ignore_ascii_case(&call.arg("RscDfn"))) {
        return Err(missing(Code::NoDefinition, "Resource definition", &name));
    }
    if has_failed(clone) || !clone.is_deployed() {
        return Err(Code::Unknown.because(format!(
            "The clone \"{name}\" has no data ({}): run linstor resource-definition delete {name}, then clone again",
            clone.detail
        )));
    }
    // Incus and CSI resize a complete clone at once, which needs synced copies. An offline one may never get there.
    let is_stuck = clone.holders().iter().any(|on| seen.online(on.as_str()).is_err());
    let is_complete = is_made(clone) && (clone.is_synced() || is_stuck);
    Ok(respond(200, json!({"status": if is_complete { "COMPLETE" } else { "CLONING" }})))
}

/// The source volume, its snapshot, and the volume to restore into.
fn read_restore(call: &Call<'_>) -> Result<(String, String, String)> {
    let body = call.body.object("to_resource nodes", "stor_pool_rename")?;
    Ok((call.arg("RscDfn"), call.arg("Snapshot"), body.get("to_resource").text()?))
}

pub fn restore_sizes(call: &mut Call<'_>) -> Result<Response> {
    let (of, name, to) = read_restore(call)?;
    call.change(&Scope::Named(vec![of.clone(), to.clone()]), |seen, plan| {
        let ((_, snapshot), target) = (snapshots::find(seen, &of, &name)?, seen.volume(&to)?);
        if leftovers::is_unfinished(target) {
            return Ok(());
        }
        let is_retry = leftovers::is_empty(target)
            && target.devices.keys().eq(snapshot.devices.keys())
            && target.devices.values().zip(snapshot.devices.values()).all(|(old, new)| old.size <= *new);
        if !target.devices.is_empty() && !is_retry {
            let text = format!("\"{to}\" has volume definitions: restore into a new resource definition");
            return Err(Code::VolumeDefinitionExists.because(text));
        }
        sizes::guard_undeployed(plan, target)?;
        sizes::define(plan, &target.name, &snapshot.devices);
        Ok(())
    })?;
    call.done(200, Note::Created, &format!("Volume definitions of '{to}' restored from '{name}'."))
}

pub fn restore(call: &mut Call<'_>) -> Result<Response> {
    let ((of, name, to), nodes) = (read_restore(call)?, call.body.get("nodes").names()?);
    let (request, scope) = (call.identity(), Scope::Named(vec![of.clone(), to.clone()]));
    // Proxmox uses one snapshot name for all backups.
    let identity_of = |snapshot: &Snapshot| format!("{request}-{}", snapshot.created);
    call.change(&scope, |seen, plan| {
        let identity = identity_of(snapshots::find(seen, &of, &name)?.1);
        leftovers::set_aside(seen, plan, seen.volume(&to)?, &request, &identity)
    })?;
    let identity = call.change(&scope, |seen, plan| {
        let ((source, snapshot), target) = (snapshots::find(seen, &of, &name)?, seen.volume(&to)?);
        let identity = identity_of(snapshot);
        if leftovers::resumes(plan, target, &identity) {
            return Ok(identity);
        }
        if target.is_deployed() {
            let text = format!("\"{to}\" has resources: restore into a new resource definition");
            return Err(Code::ResourceExists.because(text));
        }
        let mut boxes: BTreeSet<_> =
            nodes.iter().map(|node| seen.online(node).cloned()).collect::<Result<_>>()?;
        // Proxmox names no group for the temporary volume of a backup.
        let usual = if names::of_group(&target.group) == DEFAULT_GROUP {
            source.wanted_copies
        } else {
            target.wanted_copies
        };
        let mut count = usual.max(u8::try_from(boxes.len()).unwrap_or(u8::MAX));
        // CSI names one box and adds the others later. Now they need no resync.
        let is_active =
            |on: &&BoxName| seen.boxes.iter().any(|member| &&member.name == on && member.is_active());
        let others: Vec<_> = snapshot.boxes.difference(&boxes).filter(is_active).cloned().collect();
        if let Some(on) = boxes.difference(&snapshot.boxes).next() {
            return Err(Code::InvalidRequest
                .because(format!("\"{on}\" does not have {name}: see linstor snapshot list")));
        }
        boxes.extend(others.into_iter().take(usize::from(count).saturating_sub(boxes.len())));
        // Before that it resizes the volume, which would wait for the resync to a box without the snapshot.
        if !nodes.is_empty() {
            count = u8::try_from(boxes.len()).unwrap_or(count);
        }
        if target.place == Place::Auto && !target.has_zones {
            zone::keep(seen, plan, &target.name, group_of(seen, target)?, &boxes, count);
        }
        plan.guard(target);
        plan.change(&target.name, |it| {
            it.replicas = (count != target.wanted_copies).then_some(Or::Set(count));
            if !nodes.is_empty() {
                (it.place, it.once) = (Some(Place::Boxes(boxes)), true);
            }
        });
        let from = Some((source.name.clone(), snapshot.name.clone()));
        plan.wishes.push(Wish::Snap(SnapWish::SetFrom(target.name.clone(), from)));
        Ok(identity)
    })?;
    let waited = call.until(&to, |it| expect(it, is_made(it), "restored"));
    leftovers::note(call, &to, &identity, waited)?;
    call.refs.insert("RscDfn", to.clone());
    call.done(200, Note::Created, &format!("Resource '{to}' restored from '{name}'."))
}

//! Snapshots and rollbacks. Clients do not see the snapshots that holdfast takes by itself.

use std::{collections::BTreeSet, time::Duration};

use holdfast_model::{
    values::names::SnapshotName,
    wish::{SnapWish, Whose, Wish},
};
use holdfast_tree::inventory::{
    Inventory, Pending, Readiness, Scope, Snapshot, Volume, VolumeState, is_undo,
};
use serde_json::{Value, json};

use super::{
    Response,
    body::Field,
    call::{Call, expect, is_usable, respond},
    definitions,
    failure::{Code, Note, Result},
    names::{self, Find, missing, pick, uuid},
    placement, roles,
    sizes::kib,
};

/// The leader's limit, checked before any volume is looked up.
const TOGETHER_MAX: usize = 16;

fn visible(volume: &Volume) -> impl Iterator<Item = &Snapshot> {
    volume.snapshots.iter().filter(|snapshot| !snapshot.automatic)
}

fn of<'a>(volume: &'a Volume, name: &str, code: Code) -> Result<&'a Snapshot> {
    pick(visible(volume), name, |it| it.name.as_str()).ok_or_else(|| missing(code, "Snapshot", name))
}

pub fn find<'a>(seen: &'a Inventory, volume: &str, name: &str) -> Result<(&'a Volume, &'a Snapshot)> {
    let volume = seen.volume(volume)?;
    Ok((volume, of(volume, name, Code::NoSnapshotDefinition)?))
}

fn show(volume: &Volume, snapshot: &Snapshot) -> Value {
    let id = format!("{}@{}/{}", volume.id, snapshot.name, snapshot.created);
    let flag = match snapshot.state {
        Readiness::Ready | Readiness::Away => Some("SUCCESSFUL"),
        Readiness::Failed => Some("FAILED_DEPLOYMENT"),
        Readiness::Taking | Readiness::Partial => None,
    };
    // Incus and CSI read the time from the first entry, also if no box has the snapshot any more.
    let boxes = snapshot.boxes.iter().map(|on| on.as_str()).chain(snapshot.boxes.is_empty().then_some(""));
    let parts = boxes.map(|on| {
        let volumes =
            snapshot.devices.keys().map(|nr| json!({"vlm_nr": nr, "uuid": uuid(&format!("{id}/{on}/{nr}"))}));
        json!({
            "snapshot_name": snapshot.name,
            "node_name": on,
            "create_timestamp": snapshot.created.saturating_mul(1000),
            "uuid": uuid(&format!("{id}/{on}")),
            "snapshot_volumes": Vec::from_iter(volumes),
        })
    });
    let sizes =
        snapshot.devices.iter().map(|(nr, size)| json!({"volume_number": nr, "size_kib": kib(*size)}));
    json!({
        "name": snapshot.name,
        "resource_name": volume.name,
        "nodes": snapshot.boxes,
        "props": {},
        "flags": flag.as_slice(),
        "volume_definitions": Vec::from_iter(sizes),
        "uuid": uuid(&id),
        "snapshots": Vec::from_iter(parts),
    })
}

pub fn all(call: &mut Call<'_>) -> Result<Response> {
    let (seen, is_node) = (call.look(&call.query.scope("resources"))?, call.query.names("nodes"));
    let all = seen.volumes.iter().flat_map(|volume| visible(volume).map(move |snapshot| (volume, snapshot)));
    let chosen = all.filter(|(_, it)| it.boxes.is_empty() || it.boxes.iter().any(|on| is_node(on.as_str())));
    call.query.list(chosen.map(|(volume, snapshot)| show(volume, snapshot)))
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    let volume = seen.volume(&name)?;
    call.query.list(visible(volume).map(|snapshot| show(volume, snapshot)))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    let volume = seen.volume(&name)?;
    Ok(respond(200, show(volume, of(volume, &call.arg("Snapshot"), Code::NoSnapshot)?)))
}

fn read_name(body: Field<'_>) -> Result<SnapshotName> {
    let unsupported =
        "nodes props snapshot_definition_props resource_definition_props flags volume_definitions snapshots";
    let name = body.object("name resource_name uuid", unsupported)?.get("name").text()?;
    let name = SnapshotName::new(name).map_err(|refusal| Code::InvalidSnapshotName.because(refusal))?;
    if is_undo(&name) || name.as_str().eq_ignore_ascii_case("none") {
        return Err(Code::InvalidSnapshotName.because(format!("\"{name}\" is reserved: use another name")));
    }
    Ok(name)
}

pub fn create(call: &mut Call<'_>) -> Result<Response> {
    take(call, &[call.arg("RscDfn")], &read_name(call.body)?)
}

pub fn create_many(call: &mut Call<'_>) -> Result<Response> {
    let entries = call.body.object("snapshots", "")?.get("snapshots");
    let names: BTreeSet<_> = entries.items()?.map(read_name).collect::<Result<_>>()?;
    let volumes: Vec<_> = entries.items()?.map(|it| it.get("resource_name").text()).collect::<Result<_>>()?;
    match names.first().filter(|_| names.len() == 1) {
        Some(name) => take(call, &volumes, name),
        None => {
            Err(Code::InvalidSnapshotName.because("\"snapshots\" of one request must all have the same name"))
        }
    }
}

fn take(call: &mut Call<'_>, volumes: &[String], name: &SnapshotName) -> Result<Response> {
    call.refs.insert("Snapshot", name.to_string());
    if volumes.len() > TOGETHER_MAX {
        return Err(Code::InvalidRequest.because(format!(
            "\"{name}\" is for more than {TOGETHER_MAX} volumes, the limit for one snapshot: name fewer"
        )));
    }
    let scope = Scope::Named(volumes.to_vec());
    // Incus orders snapshots by their times, and deletes the later ones for a rollback. Times are whole seconds.
    let is_recent = |seen: Inventory| seen.volumes.iter().flat_map(visible).any(|it| it.created >= seen.time);
    if call.look(&scope).is_ok_and(is_recent) {
        call.sleep(Duration::from_secs(1));
    }
    let whose = call.change(&scope, |seen, plan| {
        let mut all = BTreeSet::new();
        for volume in volumes {
            let volume = seen.volume(volume)?;
            if volume.snapshots.iter().any(|it| it.name.as_str().eq_ignore_ascii_case(name.as_str())) {
                let text = format!("Snapshot \"{name}\" of {} exists: use another name", volume.name);
                return Err(Code::SnapshotExists.because(text));
            }
            check_deployed(volume)?;
            let is_busy =
                matches!(volume.state, VolumeState::Creating | VolumeState::Syncing | VolumeState::Growing)
                    || volume.snapshots.iter().any(|it| it.automatic && it.thick);
            expect(volume, !is_busy, "ready for a snapshot")?;
            all.insert(volume.name.clone());
        }
        let whose = Whose::Volumes(all.into_iter().collect());
        plan.wishes.push(Wish::Snap(SnapWish::Make(whose.clone(), name.clone())));
        Ok(whose)
    })?;
    let taken = volumes.iter().try_for_each(|volume| {
        call.until(volume, |volume| match of(volume, name.as_str(), Code::Unknown)? {
            Snapshot { failure: Some(why), .. } => {
                Err(Code::Unknown.because(format!("Snapshot \"{name}\" failed: {why}")))
            }
            it => expect(volume, it.state != Readiness::Taking, "done with its snapshot"),
        })
    });
    if let Err(mut failure) = taken {
        // The client will not know of it, and it would block the volume's deletion.
        if let Err(refusal) = call.cluster.commit(vec![Wish::Snap(SnapWish::Remove(whose, name.clone()))]) {
            failure.message += &format!("; the snapshot could not be removed: {refusal}");
        }
        return Err(failure);
    }
    call.done(201, Note::Created, &format!("Snapshot '{name}' created."))
}

pub fn check_deployed(volume: &Volume) -> Result<()> {
    let text =
        format!("\"{0}\" has no copies: run linstor resource-definition auto-place {0} first", volume.name);
    if volume.is_deployed() { Ok(()) } else { Err(Code::InvalidRequest.because(text)) }
}

pub fn delete(call: &mut Call<'_>) -> Result<Response> {
    let (volume, name) = (call.arg("RscDfn"), call.arg("Snapshot"));
    if call.query.all("nodes").next().is_some() {
        return Err(
            Code::InvalidRequest.because("holdfast deletes a snapshot on all its boxes: leave \"nodes\" out")
        );
    }
    call.change(&names::scope(&volume), |seen, plan| {
        if let Some((volume, snapshot)) = plan.if_found(find(seen, &volume, &name)) {
            plan.wishes.push(Wish::Snap(SnapWish::Remove(
                Whose::Volume(volume.name.clone()),
                snapshot.name.clone(),
            )));
        }
        Ok(())
    })?;
    definitions::delete_if_empty(call)?;
    call.done(200, Note::Deleted, &format!("Snapshot '{name}' of '{volume}' deleted."))
}

/// Without an undo snapshot, which no client would ever delete. The old copies go to the trash.
pub fn roll_back(call: &mut Call<'_>) -> Result<Response> {
    call.body.object("zfs_rollback_strategy", "")?;
    let (volume, name) = (call.arg("RscDfn"), call.arg("Snapshot"));
    roles::while_closed(call, &volume, None, |seen, plan| {
        let (volume, snapshot) = find(seen, &volume, &name)?;
        placement::check_not_held(volume)?;
        check_deployed(volume)?;
        plan.change(&volume.name, |it| it.exact_name = !seen.manual_roles);
        plan.wishes
            .push(Wish::Snap(SnapWish::RollBackWithoutUndo(volume.name.clone(), snapshot.name.clone())));
        Ok(())
    })?;
    call.until(&volume, |it| expect(it, is_usable(it, None) && !it.awaits(Pending::Size), "rolled back"))?;
    call.done(200, Note::Modified, &format!("Resource '{volume}' rolled back to '{name}'."))
}

//! What a failed attempt leaves behind, and how the next attempt continues with it. Proxmox never cleans up.

use holdfast_model::{
    intent::Group,
    values::{names::VolumeName, properties::Owner},
    wish::Wish,
};
use holdfast_tree::inventory::{Inventory, Volume};

use super::{
    call::{Call, Plan},
    failure::Result,
    names::{self, Find},
    properties::{Edit, of_definition, under},
};

/// The [identity](Call::identity) of the call that deployed the volume, and then gave up waiting for it.
const UNFINISHED: &str = "linstor/unfinished";
/// The identity of the call that created the definition without deploying it.
pub const CREATOR: &str = "linstor/created-by";

/// The call that deployed this definition gave up waiting, and no client has claimed it since.
pub fn is_unfinished(volume: &Volume) -> bool {
    volume.is_deployed() && [CREATOR, UNFINISHED].iter().all(|key| volume.properties.get(key).is_some())
}

/// It has no data.
pub fn is_empty(volume: &Volume) -> bool {
    !volume.is_deployed() && volume.snapshots.is_empty() && !volume.hold
}

/// The empty or unfinished definition that the same request has created, if no client has marked it as its own since.
pub fn definition<'a>(
    seen: &'a Inventory,
    name: &VolumeName,
    group: &Group,
    edit: &Edit,
    identity: &str,
) -> Option<&'a Volume> {
    seen.volumes.iter().find(|it| {
        let props = under(&it.properties, "");
        &it.name == name
            && it.group == group.name
            && it.properties.get(CREATOR) == Some(identity)
            && (is_empty(it) || is_unfinished(it))
            && props
                .iter()
                .all(|(key, value)| !key.starts_with("Aux/") || edit.changes.get(key) == Some(value))
    })
}

/// The volume is in use now, or a retry has taken it over.
pub fn claim(plan: &mut Plan, volume: &Volume) {
    plan.forget(Owner::Volume(volume.name.clone()), &volume.properties, UNFINISHED);
}

/// Whether the call with this identity only has to wait again.
pub fn resumes(plan: &mut Plan, volume: &Volume, identity: &str) -> bool {
    let is_retry = volume.is_deployed() && volume.properties.get(UNFINISHED) == Some(identity);
    if is_retry {
        plan.guard(volume);
        claim(plan, volume);
    }
    is_retry
}

/// Plans an empty definition in place of a target that `request` left unfinished, if its snapshot was replaced since, so
/// that its `identity` differs. The old volume may have been written, so it is only renamed. One with properties stays,
/// because clients find volumes by them.
pub fn set_aside(
    seen: &Inventory,
    plan: &mut Plan,
    old: &Volume,
    request: &str,
    identity: &str,
) -> Result<()> {
    let is_stale = old.properties.get(UNFINISHED).is_some_and(|it| it.starts_with(request) && it != identity);
    let is_used = old.hold || old.copies.iter().any(|leg| leg.promoted) || !of_definition(old).is_empty();
    if is_stale && is_unfinished(old) && !is_used {
        let (name, aside) = (&old.name, VolumeName::new(format!("unfinished-{}", old.id))?);
        plan.guard(old);
        plan.wishes.extend([Wish::RenameVolume(name.clone(), aside), Wish::MakeVolume(name.clone())]);
        plan.change(name, |it| (it.group, it.exact_name) = (Some(old.group.clone()), !seen.manual_roles));
        plan.set(Owner::Volume(name.clone()), CREATOR, old.properties.get(CREATOR).unwrap_or_default());
    }
    Ok(())
}

/// Passes on the result of waiting for a new volume. After a failure, the same call [`resumes`].
pub fn note(call: &mut Call<'_>, name: &str, identity: &str, waited: Result<()>) -> Result<()> {
    waited.map_err(|mut failure| {
        let noted = call.change(&names::scope(name), |seen, plan| {
            seen.volume(name)
                .iter()
                .for_each(|it| plan.set(Owner::Volume(it.name.clone()), UNFINISHED, identity));
            Ok(())
        });
        if noted.is_err() {
            failure.message += &format!("; if that says that it exists, use {name} or delete it");
        }
        failure
    })
}

//! What a failed attempt leaves behind, and how the next attempt continues with it. Proxmox never cleans up.

use super::{
    call::{Call, Plan},
    failure::Result,
    names::{self, Find},
    properties::{Edit, under},
};
use crate::{
    core::model::{
        intent::Group,
        values::{names::VolumeName, properties::Owner},
    },
    tree::inventory::{Inventory, Volume},
};

/// The [identity](Call::identity) of the call that deployed the volume, and then gave up waiting for it.
const UNFINISHED: &str = "linstor/unfinished";

/// It has no data.
pub fn is_empty(volume: &Volume) -> bool {
    !volume.is_deployed() && volume.snapshots.is_empty() && !volume.hold
}

/// The empty definition that the same request would have created, if no client has marked it as its own since.
pub fn definition<'a>(
    seen: &'a Inventory,
    name: &VolumeName,
    group: &Group,
    edit: &Edit,
) -> Option<&'a Volume> {
    seen.volumes.iter().find(|it| {
        let props = under(&it.properties, "");
        &it.name == name
            && it.group == group.name
            && is_empty(it)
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

/// Passes on the result of waiting for a new volume. After a failure, the same call [`resumes`].
pub fn note(call: &mut Call<'_>, name: &str, waited: Result<()>) -> Result<()> {
    waited.map_err(|mut failure| {
        let identity = call.identity();
        let noted = call.change(&names::scope(name), |seen, plan| {
            seen.volume(name)
                .iter()
                .for_each(|it| plan.set(Owner::Volume(it.name.clone()), UNFINISHED, &identity));
            Ok(())
        });
        if noted.is_err() {
            failure.message += &format!("; if that says that it exists, use {name} or delete it");
        }
        failure
    })
}

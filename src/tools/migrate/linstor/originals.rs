//! PURE: which of LINSTOR's LVs and zvols may be deleted.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_tree::inventory::{Volume, VolumeState};

use super::{
    answers::{Answers, Definition},
    facts::Facts,
    plan::Planner,
    storage::{Kind, Original, Place},
};

/// With its box. None for one that is gone.
pub type Located = Option<(String, Original)>;

/// Each LV or zvol that LINSTOR had for a definition's devices.
pub fn of_devices(answers: &Answers, planner: &Planner<'_>, of: &Definition) -> Vec<Located> {
    let mut all = Vec::new();
    for resource in answers.resources.iter().filter(|it| it.name == of.name) {
        let on = &resource.node_name;
        for volume in resource.volumes.iter().filter(|it| it.provider_kind != "DISKLESS") {
            let found =
                planner.locate(on, Some(&volume.storage_pool_name), &of.name, volume.volume_number, None);
            all.push(found.map(|it| (on.clone(), it)));
        }
    }
    all
}

/// The same for its snapshots.
pub fn of_snapshots(answers: &Answers, planner: &Planner<'_>, of: &Definition) -> Vec<Located> {
    let mut all = Vec::new();
    for snapshot in answers.snapshots.iter().filter(|it| it.resource_name == of.name) {
        for on in snapshot.snapshots.iter().map(|it| &it.node_name) {
            for device in &snapshot.volume_definitions {
                let found = planner.locate(on, None, &of.name, device.volume_number, Some(&snapshot.name));
                all.push(found.map(|it| (on.clone(), it)));
            }
        }
    }
    all
}

/// Why an imported definition's originals stay. `had_copies`: it had more than snapshots. `is_named`: by the operator.
pub fn why_kept(volume: Option<&Volume>, had_copies: bool, is_named: bool) -> Option<String> {
    let only_copy =
        |what: &str| (!is_named).then(|| format!("its volume {what}; name it to delete the original too"));
    match volume {
        None => only_copy("was deleted"),
        Some(it) if !it.is_deployed() => only_copy("has no copies").filter(|_| had_copies),
        Some(it) => (it.state != VolumeState::Ready).then(|| format!("volume {} is {}", it.name, it.detail)),
    }
}

/// An original that only LINSTOR can decrypt, since its database has the keys.
pub fn encrypted(answers: &Answers, planner: &Planner<'_>, moved: &BTreeSet<String>) -> Located {
    let has_luks = |of: &&Definition| {
        answers.resources.iter().any(|it| it.name == of.name && it.layer_object.kinds().contains(&"LUKS"))
    };
    let left = answers.definitions.iter().filter(|it| !moved.contains(&it.name)).filter(has_luks);
    left.flat_map(|of| of_devices(answers, planner, of)).flatten().next()
}

/// The zvols that LINSTOR has deleted but kept under another name for their clones, with their boxes.
pub fn renamed_zvols<'a>(
    answers: &'a Answers,
    facts: &'a BTreeMap<String, Facts>,
) -> BTreeSet<(&'a str, &'a str)> {
    let mut all = BTreeSet::new();
    for pool in &answers.pools {
        let Some(place) = Place::of(pool).filter(|it| it.kind == Kind::Zfs) else { continue };
        let prefix = format!("{}/_deleted_", place.backing);
        let paths = facts.get(&pool.node_name).into_iter().flat_map(|it| it.devices.keys());
        let zvols = paths.filter(|path| path.starts_with(&prefix) && !path.contains('@'));
        all.extend(zvols.map(|path| (pool.node_name.as_str(), path.as_str())));
    }
    all
}

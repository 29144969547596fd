//! What each backup stores about the whole cluster.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use holdfast_model::backup::Repository;

use crate::{backup::settings, client::Tree, failure::Failure};

/// Collecting them takes time for each volume, so successive backups share them for this long.
const FRESH: Duration = Duration::from_secs(300);

pub(super) struct Settings {
    read: Instant,
    /// The output of `holdfast backup`.
    pub(super) text: String,
    /// The target and id of each volume that has a target, by name.
    volumes: BTreeMap<String, (Repository, String)>,
}

impl Settings {
    pub(super) fn read(tree: Tree<'_>) -> Result<Self, Failure> {
        let mut volumes = BTreeMap::new();
        for name in tree.names("volumes")? {
            let volume = tree.volume(name);
            match volume.plan().and_then(|plan| Ok((plan.and_then(|it| it.to), volume.read("id")?))) {
                Ok((to, id)) => volumes.extend(to.map(|to| (volume.name, (to, id)))),
                Err(_) if !volume.exists()? => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(Self { read: Instant::now(), text: settings::text(tree)?, volumes })
    }

    /// Whether they are recent, and know this volume as it is now.
    pub(super) fn suit(&self, name: &str, id: &str, to: &Repository) -> bool {
        self.read.elapsed() < FRESH && self.volumes.get(name) == Some(&(to.clone(), id.to_owned()))
    }

    /// The ids of the volumes with this target, by name.
    pub(super) fn volumes_of(&self, target: &Repository) -> BTreeMap<String, String> {
        self.volumes
            .iter()
            .filter(|(_, (to, _))| to == target)
            .map(|(name, (_, id))| (name.clone(), id.clone()))
            .collect()
    }
}

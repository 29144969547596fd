//! A group: its settings, and how a request changes them.

use serde::{Deserialize, Serialize};

use super::volume::{Place, Volume};
use crate::{
    backup::{Plan, Secrets},
    drbd::options::Options,
    values::{
        labels::Spread,
        names::{GroupName, PoolName, UnixGroup},
        properties::Properties,
        schedule::{Keep, Schedule},
    },
};

/// `check-every` in a new cluster: 30 days.
const CHECK_EVERY_S: u64 = 30 * 86_400;

/// Defaults for the volumes that name it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its name.
    pub name: GroupName,
    /// See [`Group::id`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// How many replicas.
    pub replicas: u8,
    /// Which pool.
    pub pool: PoolName,
    /// DRBD's options.
    #[serde(default, skip_serializing_if = "Options::is_none")]
    pub options: Options,
    /// What no two copies have in common.
    #[serde(default, skip_serializing_if = "Spread::is_box")]
    pub spread: Spread,
    /// The copies are compared so often; 0: only when somebody asks for it. None: the same, but as the default of an
    /// older version rather than by choice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_every_s: Option<u64>,
    /// A box that has used one of its volumes without a copy for this many seconds gets one. None: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_after_s: Option<u64>,
    /// The Unix group that may change its volumes, in place of the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operators: Option<UnixGroup>,
    /// Snapshots that its volumes get by themselves.
    #[serde(default, skip_serializing_if = "Schedule::is_none")]
    pub schedule: Schedule,
    /// Where and when its volumes are backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<Plan>>,
    /// `none` was written into `backup`. Version 0.4.0 did not record that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declines_backup: bool,
    /// What restic needs for that.
    #[serde(default, skip_serializing_if = "Secrets::is_empty")]
    pub backup_secrets: Secrets,
    /// What scripts and platforms attached to it.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub properties: Properties,
}

impl Group {
    /// What backups know it by, since operators can rename it. For `default` and older groups, it is the first name.
    pub fn id(&self) -> &str {
        self.id.as_deref().unwrap_or(self.name.as_str())
    }

    /// One that asks for nothing special.
    pub fn new(name: GroupName, replicas: u8, pool: PoolName) -> Self {
        let (options, spread) = (Options::default(), Spread::default());
        Self {
            name,
            id: None,
            replicas,
            pool,
            options,
            spread,
            check_every_s: Some(CHECK_EVERY_S),
            local_after_s: None,
            operators: None,
            schedule: Schedule::default(),
            backup: None,
            declines_backup: false,
            backup_secrets: Secrets::default(),
            properties: Properties::default(),
        }
    }
}

/// Defaults of a group that one write changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupChange {
    /// `replicas`
    pub replicas: Option<u8>,
    /// `pool`
    pub pool: Option<PoolName>,
    /// `options`
    pub options: Option<Options>,
    /// `spread`
    pub spread: Option<Spread>,
    /// `check-every`, in seconds; 0: never.
    pub check_every_s: Option<u64>,
    /// `local-after`, in seconds; 0: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_after_s: Option<u64>,
    /// `snapshot-every`, in seconds; 0: never.
    pub snapshot_every_s: Option<u64>,
    /// `snapshot-keep`
    pub snapshot_keep: Option<Keep>,
    /// `snapshot-yield`
    pub snapshot_yields: Option<bool>,
    /// No existing copy is removed or moved: see [`GroupChange::spare`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_copies: bool,
}

impl GroupChange {
    /// Makes the group what is asked.
    pub fn apply(&self, to: &mut Group) {
        to.replicas = self.replicas.unwrap_or(to.replicas);
        self.pool.iter().for_each(|pool| to.pool.clone_from(pool));
        self.options.iter().for_each(|options| to.options.clone_from(options));
        self.spread.iter().for_each(|spread| to.spread.clone_from(spread));
        to.check_every_s = self.check_every_s.or(to.check_every_s);
        to.local_after_s = self.local_after_s.or(to.local_after_s).filter(|after_s| *after_s > 0);
        to.schedule.every_s = self.snapshot_every_s.unwrap_or(to.schedule.every_s);
        self.snapshot_keep.iter().for_each(|keep| to.schedule.keep.clone_from(keep));
        to.schedule.yields = self.snapshot_yields.unwrap_or(to.schedule.yields);
    }

    /// The volume with its own value for each setting of `old`, its group, whose change could cost it a copy.
    pub fn spare(&self, old: &Group, volume: &Volume) -> Volume {
        let mut new = volume.clone();
        if self.replicas.is_some_and(|count| count < old.replicas) && volume.place == Place::Auto {
            new.replicas.get_or_insert(old.replicas);
        }
        if self.pool.as_ref().is_some_and(|pool| *pool != old.pool) {
            new.pool.get_or_insert_with(|| old.pool.clone());
        }
        if self.spread.as_ref().is_some_and(|spread| *spread != old.spread) {
            new.spread.get_or_insert_with(|| old.spread.clone());
        }
        new
    }
}

//! What a target holds: a repository for each volume id, and one that lists those.

use std::collections::BTreeSet;

use super::restic::{Entry, Restic, Site};
use crate::{
    core::model::values::names::{VolumeId, VolumeName},
    failure::{Failure, Outcome},
};

pub(super) const CATALOG: &str = "catalog";

/// Each volume's id with each name that it has had.
pub(super) fn volumes(site: &Site) -> Result<BTreeSet<(String, String)>, Failure> {
    let pair = |it: &Entry| {
        Some((VolumeId::parse(it.tag("id")?)?.to_string(), VolumeName::new(it.tag("volume")?).ok()?.into()))
    };
    Ok(site.repository(CATALOG).entries()?.iter().filter_map(pair).collect())
}

/// Lists the volume in the catalog, unless it is there.
pub(super) fn register(site: &Site, id: &str, name: &str) -> Outcome {
    if volumes(site)?.contains(&(id.to_owned(), name.to_owned())) {
        return Ok(());
    }
    site.repository(CATALOG).note(&format!("id={id},volume={name}"))
}

/// A complete backup of one volume.
pub(super) struct Backup {
    /// The id of restic's entry with its data.
    pub(super) entry: String,
    /// The volume's name at the time.
    pub(super) name: String,
    /// When its snapshot was taken, in seconds since 1970.
    pub(super) at_s: u64,
    /// That snapshot's id.
    pub(super) snapshot: String,
    /// The size of all its devices.
    pub(super) bytes: u64,
}

impl Backup {
    /// Oldest first. restic also saves an entry after it failed to read some files, so only confirmed ones count.
    pub(super) fn among(entries: &[Entry]) -> Vec<Self> {
        let confirmed = BTreeSet::from_iter(entries.iter().filter_map(|it| it.tag("complete")));
        let complete = |it: &Entry| {
            confirmed.get(it.id.get(..8)?)?;
            Some(Self {
                entry: it.id.clone(),
                name: VolumeName::new(it.tag("volume")?).ok()?.into(),
                at_s: it.number("time")?,
                snapshot: it.tag("snapshot")?.to_owned(),
                bytes: it.number("bytes")?,
            })
        };
        let mut all = Vec::from_iter(entries.iter().filter_map(complete));
        all.sort_by_key(|it| it.at_s);
        all
    }

    pub(super) fn tags(&self) -> String {
        format!("volume={},time={},snapshot={},bytes={}", self.name, self.at_s, self.snapshot, self.bytes)
    }

    /// Makes it count.
    pub(super) fn confirm(&self, restic: &Restic) -> Outcome {
        restic.note(&format!("complete={:.8},time={}", self.entry, self.at_s))
    }

    /// One of the files beside its data.
    pub(super) fn text(&self, restic: &Restic, file: &str) -> Result<String, Failure> {
        restic.run(&["dump", "--no-lock", &self.entry, &format!("/{file}")])
    }
}

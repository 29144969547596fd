//! The entries of a repository, and the backups among them. docs/internals/offsite.md has their tags.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::values::names::{VolumeId, VolumeName};
use serde::Deserialize;

/// One of restic's snapshots. That word is taken here.
#[derive(Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: String,
    #[serde(default)]
    pub(crate) hostname: String,
    /// Its id before `restic copy` or `restic repair snapshots`.
    original: Option<String>,
    #[serde(default)]
    tags: Vec<String>,
}

impl Entry {
    /// The value of the tag `KEY=VALUE`.
    fn tag(&self, key: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(key)?.strip_prefix('='))
    }

    /// When the snapshot of its run was taken, in seconds since 1970.
    pub(crate) fn at_s(&self) -> Option<u64> {
        self.tag("time")?.parse().ok()
    }

    fn backup(&self) -> Option<Backup> {
        let set = self.tag("set").into_iter().flat_map(|ids| ids.split('+'));
        Some(Backup {
            entry: self.id.clone(),
            name: VolumeName::new(self.tag("volume")?).ok()?.into(),
            at_s: self.at_s()?,
            snapshot: self.tag("snapshot")?.to_owned(),
            bytes: self.tag("bytes")?.parse().ok()?,
            group: self.tag("group").map(str::to_owned),
            set: set.filter_map(|id| Some(VolumeId::parse(id)?.to_string())).collect(),
        })
    }
}

/// What a repository has.
pub(crate) struct Listing {
    pub(crate) entries: Vec<Entry>,
    /// restic omits an entry that it fails to load.
    pub(crate) is_whole: bool,
}

/// Why an entry counts as complete, the weakest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Proof {
    /// It was rewritten twice, and only its time is that of a confirmation.
    Time,
    FormerId,
    Id,
}

impl Listing {
    /// Oldest first, and one for each time. restic also saves an entry after it failed to read some files, so only
    /// confirmed ones count.
    pub(crate) fn backups(&self) -> Vec<Backup> {
        let notes = self.entries.iter().filter_map(|it| Some((it.tag("complete")?, it.at_s()?)));
        let (ids, times): (BTreeSet<_>, BTreeSet<_>) = notes.unzip();
        let is_confirmed = |id: &str| id.get(..8).is_some_and(|start| ids.contains(start));
        let proof = |it: &Entry| match &it.original {
            _ if is_confirmed(&it.id) => Some(Proof::Id),
            Some(original) if is_confirmed(original) => Some(Proof::FormerId),
            Some(_) => times.contains(&it.at_s()?).then_some(Proof::Time),
            None => None,
        };

        let mut all = Vec::from_iter(self.entries.iter().filter_map(|it| Some((proof(it)?, it.backup()?))));
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        BTreeMap::from_iter(all.into_iter().map(|(_, it)| (it.at_s, it))).into_values().collect()
    }

    /// For a catalog: each volume's id with each name that it has had.
    pub(crate) fn volumes(&self) -> BTreeSet<(String, String)> {
        let pair = |it: &Entry| {
            Some((
                VolumeId::parse(it.tag("id")?)?.to_string(),
                VolumeName::new(it.tag("volume")?).ok()?.into(),
            ))
        };
        self.entries.iter().filter_map(pair).collect()
    }
}

/// A complete backup of one volume.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backup {
    /// The id of restic's entry with its data.
    pub(crate) entry: String,
    /// The volume's name at the time.
    pub(crate) name: String,
    /// When its snapshot was taken, in seconds since 1970.
    pub(crate) at_s: u64,
    /// That snapshot's id: `VOLUME_ID+ROUND`, perhaps with `@BOX`.
    pub(crate) snapshot: String,
    /// The size of all its devices.
    pub(crate) bytes: u64,
    /// The id of the volume's group. Version 0.3.0 recorded none.
    pub(crate) group: Option<String>,
    /// The ids of all volumes in its set, if it had one.
    pub(crate) set: Vec<String>,
}

impl Backup {
    /// The same for backups whose snapshots were taken together.
    pub(crate) fn instant(&self) -> &str {
        self.snapshot.split(['+', '@']).nth(1).unwrap_or(&self.snapshot)
    }

    /// Those of its data's entry.
    pub(crate) fn tags(&self) -> String {
        let Self { name, at_s, snapshot, bytes, .. } = self;
        let group = self.group.as_ref().map(|id| format!(",group={id}")).unwrap_or_default();
        let set = if self.set.is_empty() { String::new() } else { format!(",set={}", self.set.join("+")) };
        format!("volume={name},time={at_s},snapshot={snapshot},bytes={bytes}{group}{set}")
    }

    /// The tags of the entry that confirms it.
    pub(crate) fn confirmation(&self) -> String {
        format!("complete={:.8},time={}", self.entry, self.at_s)
    }
}

/// Those of `own` that were taken together with a backup of each of the `others`.
pub(crate) fn shared<'a>(own: &'a [Backup], others: &[Vec<Backup>]) -> Vec<&'a Backup> {
    let instants =
        Vec::from_iter(others.iter().map(|all| BTreeSet::from_iter(all.iter().map(Backup::instant))));
    own.iter().filter(|it| instants.iter().all(|all| all.contains(it.instant()))).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A backup whose entry and instant are named after its time.
    pub(crate) fn backup(at_s: u64) -> Backup {
        let (entry, snapshot) = (format!("data--{at_s:02}"), format!("id+{at_s}"));
        Backup { entry, name: "db".into(), at_s, snapshot, ..Backup::default() }
    }

    pub(crate) fn entry(id: &str, original: Option<&str>, tags: &str) -> Entry {
        Entry {
            id: id.into(),
            hostname: "holdfast".into(),
            original: original.map(Into::into),
            tags: tags.split(',').map(Into::into).collect(),
        }
    }

    #[test]
    fn a_backup_counts_once_if_it_is_confirmed_under_any_of_its_ids() {
        let mut entries =
            Vec::from_iter([10, 20, 30].map(|at_s| entry("note", None, &backup(at_s).confirmation())));
        for (id, original, at_s) in [
            ("data--10", None, 10),
            ("repaired", Some("data--10"), 10),
            ("copied", Some("data--20"), 20),
            ("copied attempt", Some("attempt"), 20),
            ("copied and repaired", Some("copied"), 30),
            ("killed", None, 40),
            ("copied after a kill", Some("killed"), 40),
        ] {
            entries.push(entry(id, original, &backup(at_s).tags()));
        }

        let found = Listing { entries, is_whole: true }.backups();
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| &it.entry)),
            ["data--10", "copied", "copied and repaired"]
        );
    }
}

//! Finds backups, also without a catalog, and `holdfast offsite list`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use holdfast_model::{
    backup::Repository,
    values::{date::utc, names::VolumeId, size::Size},
};

use super::{
    catalog,
    fetch::Stored,
    options::Choice,
    restic::{Restic, Site},
    targets::sites,
};
use crate::{
    backup::decide::{
        choice::{self, Backups},
        listing::{Backup, Listing},
    },
    client::Tree,
    console::{say, warn},
    failure::{Failure, Kind, Outcome, fail},
};

/// What was found.
#[derive(Default)]
pub(super) struct Search {
    /// Those up to `--at`. A volume without any is left out.
    pub(super) backups: Backups,
    /// Where each is, by its entry.
    repositories: BTreeMap<String, Restic>,
    /// The targets that could not be searched at all.
    pub(super) unread_targets: Vec<(Repository, Failure)>,
    /// A volume's repository could not be read.
    has_unread_volume: bool,
    /// A repository could be read, but not all of its entries.
    has_unread_entry: bool,
}

/// Which volumes are meant.
struct Wanted<'a> {
    /// A name or an id. None means all.
    word: Option<&'a str>,
    /// The id of the volume that has that name now.
    present_id: Option<String>,
    choice: &'a Choice,
}

impl Wanted<'_> {
    fn includes(&self, id: &str, name: &str) -> bool {
        self.word.is_none_or(|it| it == id || it == name) || self.present_id.as_deref() == Some(id)
    }
}

impl Search {
    /// Warns of what cannot be read.
    pub(super) fn run(tree: Tree<'_>, word: Option<&str>, choice: &Choice) -> Result<Self, Failure> {
        let wanted =
            Wanted { word, present_id: word.and_then(|name| tree.volume(name).read("id").ok()), choice };
        let mut search = Self::default();
        for (address, site) in sites(tree, choice)? {
            if let Err(failure) = site.and_then(|site| search.add_site(tree, &site, &wanted)) {
                search.unread_targets.push((address, failure));
            }
        }

        if search.backups.is_empty()
            && let Some((_, failure)) = search.unread_targets.pop()
        {
            return Err(failure);
        }
        for (address, failure) in &search.unread_targets {
            warn(format_args!("{} was not searched: {}", address.as_str(), failure.text));
        }
        Ok(search)
    }

    fn add_site(&mut self, tree: Tree<'_>, site: &Site, wanted: &Wanted<'_>) -> Outcome {
        let catalog = catalog::list(site).map(|it| it.volumes());
        if let Err(failure) = &catalog
            && failure.kind == Kind::Stalled
        {
            return Err(failure.clone());
        }
        let listed = catalog.as_ref().into_iter().flatten();
        for id in BTreeSet::from_iter(
            listed.clone().filter(|(id, name)| wanted.includes(id, name)).map(|(id, _)| id),
        ) {
            self.add_volume(site, id, wanted);
        }

        let mut tried = BTreeSet::from_iter(listed.map(|(id, _)| id.clone()));
        let named = wanted.word.and_then(VolumeId::parse).map(|id| id.to_string());
        let mut guesses = Vec::from_iter(
            named.clone().into_iter().chain(wanted.choice.ids.clone()).chain(directories(site)),
        );
        guesses.extend(catalog.is_err().then(|| present_ids(tree, wanted)).into_iter().flatten());

        let mut is_readable = false;
        while let Some(id) = guesses.pop() {
            if !tried.insert(id.clone()) {
                continue;
            }
            match self.add_guess(site, &id, wanted, &mut guesses) {
                Ok(has_repository) => is_readable |= has_repository,
                Err(failure) if failure.kind == Kind::Stalled => return Err(failure),
                Err(failure) => {
                    warn(format_args!("{}: {}", site.repository(&id).address, failure.text));
                    self.has_unread_volume |= named.as_ref().is_none_or(|it| *it == id);
                }
            }
        }
        match catalog {
            Err(failure) if is_readable => warn(failure.text),
            Err(failure) if failure.kind == Kind::Absent => {
                return Err(
                    failure.advise("to restore without it, name one of the target's directories with --id")
                );
            }
            result => drop(result?),
        }
        Ok(())
    }

    /// For an id that the catalog lacks. Returns whether it has a repository. Its newest backup names further ids.
    fn add_guess(
        &mut self,
        site: &Site,
        id: &str,
        wanted: &Wanted<'_>,
        guesses: &mut Vec<String>,
    ) -> Result<bool, Failure> {
        let restic = site.repository(id);
        let listing = match restic.list() {
            Err(failure) if failure.kind == Kind::Absent => return Ok(false),
            listing => listing?,
        };
        self.insert(&restic, id, &listing, wanted);

        if let Some(newest) = listing.backups().last().filter(|_| wanted.choice.ids.iter().any(|it| it == id))
        {
            let volumes = Stored::read(&restic, newest)?.manifest.volumes;
            guesses.extend(volumes.into_values().filter(|id| VolumeId::parse(id).is_some()));
        }
        Ok(true)
    }

    fn add_volume(&mut self, site: &Site, id: &str, wanted: &Wanted<'_>) {
        let restic = site.repository(id);
        match restic.list() {
            Ok(listing) => self.insert(&restic, id, &listing, wanted),
            Err(failure) => {
                warn(format_args!("{}: {}", restic.address, failure.text));
                self.has_unread_volume = true;
            }
        }
    }

    /// Adds the other volumes of a backup's set.
    pub(super) fn add_set(&mut self, of: &Backup, choice: &Choice) {
        let site = self.restic(of).site.clone();
        for id in &of.set {
            self.backups.remove(id);
            self.add_volume(&site, id, &Wanted { word: None, present_id: None, choice });
        }
    }

    fn insert(&mut self, restic: &Restic, id: &str, listing: &Listing, wanted: &Wanted<'_>) {
        let mut all = listing.backups();
        let may_be_meant = all.is_empty() || all.iter().any(|it| wanted.includes(id, &it.name));
        if may_be_meant && !listing.is_whole {
            warn(format_args!("{}: some entries cannot be read, so a backup may be missing", restic.address));
            self.has_unread_entry = true;
        }

        all.retain(|it| wanted.includes(id, &it.name) && wanted.choice.at.is_none_or(|at_s| it.at_s <= at_s));
        for backup in all {
            self.repositories.insert(backup.entry.clone(), restic.clone());
            self.backups.entry(id.to_owned()).or_default().push(backup);
        }
        self.backups.get_mut(id).into_iter().for_each(|all| all.sort_by_key(|it| it.at_s));
    }

    /// The repository of one of its backups.
    pub(super) fn restic(&self, of: &Backup) -> &Restic {
        &self.repositories[&of.entry]
    }

    /// Fails if a repository could have a newer backup.
    pub(super) fn check_volumes(&self) -> Outcome {
        if self.has_unread_volume {
            return fail("some backups cannot be read, as said above; to use only one volume's, name its id");
        }
        Ok(())
    }

    /// Fails if an unreadable entry could be a newer backup, unless the operator accepts damage.
    pub(super) fn check_entries(&self, skips_damage: bool) -> Outcome {
        if self.has_unread_entry && !skips_damage {
            return fail(
                "the newest backup is unknown, as said above; to use the newest readable one, add --skip-damaged",
            );
        }
        Ok(())
    }

    /// The newest of all, with its volume's id.
    pub(super) fn newest(&self) -> Option<(&String, &Backup)> {
        choice::newest(&self.backups)
    }
}

/// The ids in a target that is a directory.
fn directories(site: &Site) -> Vec<String> {
    let path = Some(site.address.as_str()).filter(|it| it.starts_with('/'));
    let entries = path.and_then(|it| fs::read_dir(it).ok()).into_iter().flatten().flatten();
    entries.filter_map(|it| Some(VolumeId::parse(it.file_name().to_str()?)?.to_string())).collect()
}

/// Of this cluster's volumes, if there is a cluster.
fn present_ids(tree: Tree<'_>, wanted: &Wanted<'_>) -> Vec<String> {
    let names =
        wanted.word.map_or_else(|| tree.names("volumes").unwrap_or_default(), |name| vec![name.to_owned()]);
    names.iter().filter_map(|name| tree.volume(name).read("id").ok()).collect()
}

pub(super) fn none_found<T>(of: &str, choice: &Choice) -> Result<T, Failure> {
    let until = choice.at.map_or_else(String::new, |at_s| format!(" up to {}", utc(at_s)));
    fail(format!("there is no backup of {of}{until}: holdfast offsite list shows all"))
}

pub(crate) fn list(tree: Tree<'_>, volume: Option<&str>, choice: &Choice) -> Outcome {
    let search = Search::run(tree, volume, choice)?;
    let mut rows =
        Vec::from_iter(search.backups.iter().flat_map(|(id, all)| all.iter().map(move |it| (id, it))));
    if let Some(volume) = volume.filter(|_| rows.is_empty()) {
        return search.check_volumes().and(none_found(&format!("{volume:?}"), choice));
    }

    rows.sort_by_key(|(_, it)| (&it.name, it.at_s));
    let width = rows.iter().map(|(_, it)| it.name.len()).fold(6, usize::max);
    let row = |[name, time, size, id, entry]: [&str; 5]| {
        say(format_args!("{name:width$}  {time:20}  {size:>6}  {id:16}  {entry:.8}"))
    };
    row(["VOLUME", "TIME", "SIZE", "ID", "RESTIC"]);
    for (id, backup) in rows {
        row([&backup.name, &utc(backup.at_s), &Size(backup.bytes).about(), id, &backup.entry]);
    }

    search.check_volumes()?;
    if search.unread_targets.is_empty() { Ok(()) } else { fail("some backups cannot be read, as said above") }
}

//! What a target holds: a repository for each volume id, and one that lists those.

use super::restic::{Restic, Site};
use crate::{
    backup::decide::{
        init::{self, Verdict},
        listing::Listing,
    },
    failure::{Failure, Kind, Outcome},
};

pub(super) const CATALOG: &str = "catalog";

/// Why a target that should have a catalog has none.
pub(super) fn lacking(site: &Site) -> Failure {
    let address = site.address.as_str();
    let check =
        if address.starts_with('/') { "mount the target there on this box" } else { "check the address" };
    let text = format!(
        "{address} has no catalog: {check}; if the target is new, run holdfast offsite setup, and if its catalog is \
         lost, remove all that is left of it, and add --init"
    );
    Failure::new(text).of(Kind::Absent)
}

pub(super) fn list(site: &Site) -> Result<Listing, Failure> {
    site.repository(CATALOG).list().map_err(|it| if it.kind == Kind::Absent { lacking(site) } else { it })
}

/// Lists the volume in the catalog, unless it is there.
pub(super) fn register(site: &Site, catalog: &Listing, id: &str, name: &str) -> Outcome {
    if catalog.volumes().contains(&(id.to_owned(), name.to_owned())) {
        return Ok(());
    }
    site.repository(CATALOG).note(&format!("id={id},volume={name}"))
}

/// A volume that is about to be backed up.
pub(super) struct Opening<'a> {
    pub(super) id: &'a str,
    pub(super) name: &'a str,
    /// The cluster has recorded a backup of it at this target.
    pub(super) is_recorded: bool,
    /// The operator says that its repository is lost.
    pub(super) may_start_over: bool,
}

impl Opening<'_> {
    /// A new repository is created only beside a catalog with the same password, so never in an empty mount point.
    pub(super) fn open(&self, restic: &Restic) -> Result<Listing, Failure> {
        let listed = restic.list();
        if matches!(init::verdict(&listed, false, false), Verdict::Open | Verdict::Unknown) {
            return listed;
        }

        let catalog = list(&restic.site)?;
        let is_known = self.is_recorded || init::may_list(&catalog, self.id);
        if init::verdict(&listed, is_known, self.may_start_over) != Verdict::Initialise {
            return Err(Failure::new(format!(
                "{} has vanished, or at least its file config: put it back, or remove all that is left there, and run holdfast offsite run --init {}",
                restic.address, self.name
            )));
        }

        let empty = restic.init()?;
        register(&restic.site, &catalog, self.id, self.name).map(|()| empty)
    }
}

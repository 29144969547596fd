//! The first storage of a box, for `init` and `join`: a blank disk, or existing storage.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use holdfast_core::node::Facts;
use holdfast_daemon::host::{Host, RealHost};
use holdfast_edge::run::Programs;
use holdfast_model::{
    report::{Known, Source, Vg},
    storage::{
        backing::{self, Backing, Candidate, REPORTED_MAX, STORE_POOL},
        disk::{Disk, Standing},
    },
    values::names::DiskName,
};

use super::{Failure, fail, say};

/// What this box has.
pub(super) struct Survey {
    disks: BTreeMap<DiskName, Disk>,
    /// What an earlier cluster left of pool main.
    main: Known<Option<Vg>>,
    candidates: Vec<Candidate>,
}

impl Survey {
    pub(super) fn take() -> Result<Self, Failure> {
        let host = RealHost::new(Arc::new(Programs::resolve()?));
        match (host.observe(Source::Disks), host.observe(Source::Vgs)) {
            (Facts::Disks(Known::Known(disks)), Facts::Vgs(vgs, mut candidates)) => {
                candidates.truncate(REPORTED_MAX);
                Ok(Self { disks, main: vgs.map(|mut vgs| vgs.remove(STORE_POOL)), candidates })
            }
            (Facts::Disks(Known::Unknown(why)), _) => {
                fail(format!("this box's disks cannot be listed: {why}"))
            }
            _ => fail("this box's disks cannot be listed: unexpected response"),
        }
    }

    fn blank_disks(&self) -> impl Iterator<Item = &Disk> {
        self.disks.values().filter(|disk| disk.standing == Standing::Blank)
    }

    fn blank(&self) -> String {
        match Vec::from_iter(self.blank_disks().map(|disk| disk.device.as_str())).join(" ") {
            none if none.is_empty() => "no disk of this box is blank".to_owned(),
            some => format!("blank disks: {some}"),
        }
    }

    /// Prints the options that `init` could be given, and returns the request for one.
    pub(super) fn list(&self) -> Failure {
        for disk in self.blank_disks() {
            say(format_args!("--disk {} (blank disk, {})", disk.device, disk.size.about()));
        }
        for candidate in &self.candidates {
            say(candidate.check(true).map_or_else(|refusal| refusal.text, |()| format!("--use {candidate}")));
        }
        Failure::used_wrongly(format_args!(
            "say which disk to use for pool main with --disk DEVICE, or which existing storage with --use NAME; {}",
            self.blank()
        ))
    }

    /// The disk at this path, if it is blank.
    pub(super) fn disk(&self, given: &str) -> Result<(DiskName, Disk), Failure> {
        let blank = self.blank();
        let device = match Path::new(given).canonicalize() {
            Ok(path) => path.to_string_lossy().into_owned(),
            Err(error) => return fail(format!("{given:?}: {error}; {blank}")),
        };
        if let Some(Some(main @ Vg { shared: Some(_), .. })) = self.main.known() {
            return left_over(given, main);
        }
        let other = "for a volume group on a partition, RAID or LUKS device: --use NAME";
        match self.disks.iter().find(|(_, disk)| disk.device == device) {
            None => fail(format!("{given:?} is not a whole disk of this box; {blank}; {other}")),
            Some((name, disk)) if disk.standing == Standing::Blank => Ok((name.clone(), disk.clone())),
            Some((_, disk)) => fail(format!("{given:?} is not blank: {}; {blank}", disk.standing)),
        }
    }

    /// The storage of this name, if pool main can live in it. `joins`: copies from an earlier membership may be there.
    pub(super) fn backing(&self, given: &str, joins: bool) -> Result<Backing, Failure> {
        let main = match &self.main {
            Known::Known(main) => main.as_ref(),
            Known::Unknown(why) => return fail(format!("this box's storage cannot be listed: {why}")),
        };
        let found = backing::find(&self.candidates, given)?;
        let is_reusable = |main: &Vg| {
            main.shared.as_ref().is_some_and(|it| it.backing == found.backing)
                && (joins || main.lvs.is_empty())
        };
        match main {
            Some(main) if !is_reusable(main) => return left_over(given, main),
            Some(_) => {}
            None => found.check(true)?,
        }
        Ok(found.backing.clone())
    }
}

fn left_over<T>(given: &str, main: &Vg) -> Result<T, Failure> {
    let place = main.shared.as_ref().map_or_else(|| "holdfast-main".to_owned(), |it| it.backing.to_string());
    fail(format!(
        "{given:?} cannot be used: this box already has a pool main, in {place}; recover its volumes with holdfast \
         rebuild, or remove it as docs/storage.md describes"
    ))
}

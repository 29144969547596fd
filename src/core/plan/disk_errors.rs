//! Finds failing disks: those below a copy that DRBD detaches again and again while the disk is present.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DiskState, Resource},
    storage::disk::Disk,
    util::shared::Shared,
    values::names::{DiskIdent, DiskName},
};

use crate::stale::lost_copies::is_attached;

/// A disk is failing once errors have detached a copy on it this many times within [`ERRORS_MS`].
const ERRORS: usize = 3;
/// A day.
const ERRORS_MS: u64 = 24 * 3_600_000;

/// The I/O errors that this daemon has seen since it started.
#[derive(Clone, Debug, Default)]
pub struct DiskErrors {
    /// How often DRBD has detached a copy because its disk failed or vanished.
    pub detached: u64,
    /// Resources whose thin copy was detached since LVM was last read. Their pool may be full.
    pub unexplained: BTreeSet<String>,
    /// Resources whose copy was detached, with the number of the worst device. The disk may have been pulled out.
    cut_off: BTreeMap<String, u16>,
    /// When those copies were attached again although no disk had come or gone, with the same number.
    errors: BTreeMap<String, Vec<(u64, u16)>>,
    /// The failing disks, with the resources that had the errors.
    failing: BTreeMap<DiskIdent, BTreeSet<String>>,
}

impl DiskErrors {
    /// The kernel has `new` in place of `old`.
    pub fn resource_changes(
        &mut self,
        name: &str,
        old: Option<&Resource>,
        new: Option<&Resource>,
        now_ms: u64,
    ) {
        if is_cut_off(old, new) {
            self.detached += 1;
            let worst = new.and_then(|new| new.devices.get(&0)).map_or(0, |device| device.worst);
            self.cut_off.insert(name.to_owned(), worst);
        } else if new.is_some_and(is_attached)
            && let Some(worst) = self.cut_off.remove(name)
        {
            let errors = self.errors.entry(name.to_owned()).or_default();
            errors.retain(|(at_ms, _)| now_ms < at_ms + ERRORS_MS);
            errors.push((now_ms, worst));
        } else if new.is_none() {
            self.cut_off.remove(name);
            self.errors.remove(name);
        }
    }

    /// Errors cut this box's copy of the resource off again and again.
    pub fn has_errors(&self, resource: &str) -> bool {
        self.device_with_errors(resource).is_some()
    }

    /// The number of the device that had the last of them.
    pub fn device_with_errors(&self, resource: &str) -> Option<u16> {
        let errors = self.errors.get(resource).filter(|errors| errors.len() >= ERRORS)?;
        errors.last().map(|(_, nr)| *nr)
    }

    /// That is because of this disk.
    pub fn blame(&mut self, resource: &str, disk: DiskIdent) {
        self.failing.entry(disk).or_default().insert(resource.to_owned());
    }

    /// Says of each disk whether it gives errors. One that was pulled out has another chance when it is back,
    /// and copies that were cut off before that may have been on it.
    pub fn mark(&mut self, old: &Shared<DiskName, Disk>, disks: &mut Shared<DiskName, Disk>) {
        let is_gone =
            |(name, old): (&DiskName, &Disk)| disks.get(name).is_none_or(|disk| disk.ident != old.ident);
        if old.iter().any(is_gone) || disks.len() > old.len() {
            self.cut_off.clear();
        }
        let (there, gone): (BTreeMap<_, _>, _) = std::mem::take(&mut self.failing)
            .into_iter()
            .partition(|(ident, _)| disks.values().any(|disk| &disk.ident == ident));
        self.failing = there;
        gone.values().flatten().for_each(|resource| self.forget_errors(resource));
        for disk in disks.values_mut().filter(|disk| self.failing.contains_key(&disk.ident)) {
            disk.ails = Some("it returned repeated I/O errors".to_owned());
        }
    }

    /// The copy is another now: the one before was removed, or somebody wiped the disk.
    pub fn forget_errors(&mut self, resource: &str) {
        self.cut_off.remove(resource);
        self.errors.remove(resource);
    }
}

/// The copy was there and is not any more, and nobody let go of it by force: that is done to one whose I/O is
/// frozen.
pub fn is_cut_off(old: Option<&Resource>, new: Option<&Resource>) -> bool {
    let had = |old: &Resource| is_attached(old) && !old.is_frozen_by("fencing");
    let gone = |new: &Resource| {
        let disk = new.devices.get(&0).map(|device| device.disk);
        matches!(disk, Some(DiskState::Failed | DiskState::Diskless))
    };
    old.is_some_and(had) && new.is_some_and(gone)
}

#[cfg(test)]
mod tests {
    use holdfast_model::drbd::ConnectionState;

    use super::*;
    use crate::stale::lost_copies::tests::resource;

    #[test]
    fn a_copy_that_is_attached_again_the_third_time_within_a_day_had_errors() {
        use ConnectionState::Connected;
        use DiskState::{Detaching, Diskless, Failed, UpToDate};
        let with = |mine| resource(mine, Connected, UpToDate);
        let mut errors = DiskErrors::default();
        let mut fails = |between: &[Option<Resource>], at_ms| {
            let good = Some(with(UpToDate));
            let all: Vec<_> = [&good].into_iter().chain(between).chain([&good]).collect();
            for two in all.windows(2) {
                errors.resource_changes("db", two[0].as_ref(), two[1].as_ref(), at_ms);
            }
            errors.has_errors("db")
        };
        let error = [Some(with(Failed)), Some(with(Diskless))];
        assert!(!fails(&error, 0) && !fails(&error, 1));
        assert!(!fails(&[Some(with(Detaching)), Some(with(Diskless))], 2), "somebody detached it");
        assert!(!fails(&error, ERRORS_MS), "the first was a day ago");
        assert!(fails(&error, ERRORS_MS));
        assert!(
            !fails(&[Some(with(Diskless)), None], ERRORS_MS),
            "it was taken down: another may have the name"
        );
    }

    #[test]
    fn a_disk_that_was_pulled_out_gave_no_error() {
        use ConnectionState::Connected;
        use DiskState::{Diskless, UpToDate};
        let (good, gone) = (resource(UpToDate, Connected, UpToDate), resource(Diskless, Connected, UpToDate));
        let disk = Disk::blank(DiskIdent::new("a"));
        let there = Shared::from([(DiskName::new("sdb").unwrap(), disk)]);
        let mut errors = DiskErrors::default();
        for at_ms in 0..5 {
            errors.resource_changes("db", Some(&good), Some(&gone), at_ms);
            errors.mark(&there, &mut Shared::new());
            errors.resource_changes("db", Some(&gone), Some(&good), at_ms);
            assert!(!errors.has_errors("db"));
        }
        for at_ms in 5..10 {
            errors.mark(&there, &mut Shared::new());
            errors.resource_changes("db", Some(&good), Some(&gone), at_ms);
            errors.mark(&Shared::new(), &mut there.clone());
            errors.resource_changes("db", Some(&gone), Some(&good), at_ms);
            assert!(!errors.has_errors("db"), "DRBD noticed it after udev");
        }
        errors.blame("db", DiskIdent::new("a"));
        let mut now = there.clone();
        errors.mark(&there, &mut now);
        assert!(now.values().all(|disk| disk.ails.is_some()));
        errors.mark(&there, &mut Shared::new());
        let mut back = there.clone();
        errors.mark(&Shared::new(), &mut back);
        assert_eq!(back, there, "it has another chance");
    }
}

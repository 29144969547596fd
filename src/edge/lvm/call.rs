//! One LVM command. Groups and LVs are given by the pool's names, which differ from LVM's in a shared group. The
//! translation always adds the pool's prefix, so a command cannot name another program's LV.

use std::{collections::BTreeSet, fs::File, thread, time::Instant};

use holdfast_model::{
    step::{LvRef, StepClass, StepError, errors::refused},
    storage::lv,
};

use super::{
    Lvm,
    report::{Kind, Vg},
    site::Site,
};
use crate::run::{Cmd, Output};

pub(super) struct Call<'a> {
    cmd: Cmd,
    lvm: &'a Lvm,
    /// Of the LVs that it may activate or deactivate.
    kind: Kind,
    /// The group that it works on, once one is named.
    site: Option<Site>,
    /// Disks that it writes, which may not be in a pool yet.
    devices: BTreeSet<String>,
    /// LVM's names of the existing LVs that it names.
    lvs: Vec<String>,
}

/// Flushes the write caches of these disks. LVM never does, so a power cut could undo a change of its metadata, or tear it.
/// The change has been made by then, so an error is only logged.
pub(super) fn flush(devices: BTreeSet<String>) {
    thread::scope(|scope| {
        for device in &devices {
            // Read-only, because udev probes a device after it was open for writing.
            scope.spawn(move || {
                if let Err(error) = File::open(device).and_then(|it| it.sync_data()) {
                    log::warn!("{device}: LVM's metadata could not be flushed: {error}");
                }
            });
        }
    });
}

impl<'a> Call<'a> {
    pub fn new(lvm: &'a Lvm, kind: Kind, cmd: Cmd) -> Self {
        Self { cmd, lvm, kind, site: None, devices: BTreeSet::new(), lvs: Vec::new() }
    }

    pub fn arg(mut self, arg: &str) -> Self {
        self.devices.extend(arg.starts_with("/dev/").then(|| arg.to_owned()));
        Self { cmd: self.cmd.arg(arg), ..self }
    }

    pub fn args<'w>(self, args: impl IntoIterator<Item = &'w str>) -> Self {
        args.into_iter().fold(self, Self::arg)
    }

    fn translated(mut self, vg: &str, word: impl FnOnce(&Site) -> String) -> Self {
        let word = word(self.site.get_or_insert_with(|| self.lvm.site(vg)));
        self.arg(&word)
    }

    /// Adds `VG`.
    pub fn group(self, vg: &str) -> Self {
        self.translated(vg, |site| site.group().to_owned())
    }

    /// Says that it writes to a group that is not a pool's yet.
    pub fn adopting(mut self, vg: &Vg) -> Self {
        self.devices.extend(Site::of(vg).devices);
        self
    }

    /// Adds `LV`.
    pub fn name(self, vg: &str, name: &str) -> Self {
        self.translated(vg, |site| site.name(name))
    }

    /// Adds `VG/LV`.
    pub fn lv(self, vg: &str, name: &str) -> Self {
        let mut call = self.translated(vg, |site| format!("{}/{}", site.group(), site.name(name)));
        call.lvs.extend(call.site.as_ref().map(|site| site.name(name)));
        call
    }

    /// The same for a copy.
    pub fn copy(self, lv: &LvRef) -> Self {
        self.lv(&lv::vg_name(&lv.pool), &lv.name)
    }

    /// Adds the thin pool for a new LV.
    pub fn in_thin_pool(self, vg: &str) -> Self {
        self.arg("--thinpool").translated(vg, Site::thin_pool)
    }

    /// Runs a command that writes the group's metadata. LVM would record an absent device as missing, and the owner of
    /// a shared group would have to repair that.
    pub fn run(self) -> Result<(), StepError> {
        match self.site.as_ref().filter(|site| site.backing.is_some() && site.is_partial) {
            Some(site) => {
                Err(refused(format!("the volume group {} is missing a device: left unchanged", site.group())))
            }
            None => {
                let written = self.written();
                let result = self.run_in_kernel();
                // A failed command may have written too. A disk on which LVM hangs would block this thread as well.
                if !result.as_ref().is_err_and(|error| error.class == StepClass::Wedged) {
                    flush(written);
                }
                result
            }
        }
    }

    /// The disks whose metadata it may write. Without a named group, those of all pools.
    fn written(&self) -> BTreeSet<String> {
        let ours = self.lvm.ours.lock();
        let sites = ours.values().map(|it| &it.site);
        let sites = sites.filter(|it| self.site.as_ref().is_none_or(|named| named.vg == it.vg));
        sites.flat_map(|it| &it.devices).chain(&self.devices).cloned().collect()
    }

    /// Runs a command that only changes the kernel's mappings.
    pub fn run_in_kernel(self) -> Result<(), StepError> {
        let (lvm, kind, site, lvs) = (self.lvm, self.kind, self.site.clone(), self.lvs.clone());
        let result = self.ask().map(drop);
        // A wedged command still runs.
        if let (Err(error), Some(site)) = (&result, &site)
            && error.class != StepClass::Wedged
        {
            lvm.resume_after(error, site, &lvs);
            if kind == Kind::Thin {
                lvm.complete_after(error, site);
            }
        }
        *lvm.changed.lock() = Instant::now();
        result
    }

    /// Runs a command that only reads.
    pub fn ask(self) -> Result<Output, StepError> {
        match &self.site {
            Some(site) if self.kind != Kind::Thick => self.lvm.run_on_thin_pool(self.cmd, site),
            site => self.lvm.settings.run(self.cmd, site.as_ref()),
        }
    }
}

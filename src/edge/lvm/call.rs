//! One LVM command. Groups and LVs are given by the pool's names, which differ from LVM's in a shared group. The
//! translation always adds the pool's prefix, so a command cannot name another program's LV.

use super::{Lvm, site::Site};
use crate::{
    core::model::{
        step::{LvRef, StepError},
        storage::lv,
    },
    edge::{
        outcome::refused,
        run::{Cmd, Output},
    },
};

pub(super) struct Call<'a> {
    cmd: Cmd,
    lvm: &'a Lvm,
    /// The group that it works on, once one is named.
    site: Option<Site>,
}

impl<'a> Call<'a> {
    pub fn new(lvm: &'a Lvm, cmd: Cmd) -> Self {
        Self { cmd, lvm, site: None }
    }

    pub fn arg(self, arg: &str) -> Self {
        Self { cmd: self.cmd.arg(arg), ..self }
    }

    pub fn args<'w>(self, args: impl IntoIterator<Item = &'w str>) -> Self {
        Self { cmd: self.cmd.args(args), ..self }
    }

    fn translated(mut self, vg: &str, word: impl FnOnce(&Site) -> String) -> Self {
        let word = word(self.site.get_or_insert_with(|| self.lvm.site(vg)));
        self.arg(&word)
    }

    /// Adds `VG`.
    pub fn group(self, vg: &str) -> Self {
        self.translated(vg, |site| site.group().to_owned())
    }

    /// Adds `LV`.
    pub fn name(self, vg: &str, name: &str) -> Self {
        self.translated(vg, |site| site.name(name))
    }

    /// Adds `VG/LV`.
    pub fn lv(self, vg: &str, name: &str) -> Self {
        self.translated(vg, |site| format!("{}/{}", site.group(), site.name(name)))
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
            None => self.run_in_kernel(),
        }
    }

    /// Runs a command that only changes the kernel's mappings.
    pub fn run_in_kernel(self) -> Result<(), StepError> {
        self.ask().map(drop)
    }

    /// Runs a command that only reads.
    pub fn ask(self) -> Result<Output, StepError> {
        self.lvm.settings.run(self.cmd, self.site.is_some_and(|site| site.backing.is_some()))
    }
}

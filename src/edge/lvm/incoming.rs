//! The LV that a transfer writes into: a thin snapshot of its base. The received snapshot is taken of it in one
//! command, so it never exists incomplete.

use holdfast_model::{
    intent::transfer::pass_in,
    step::{
        StepError,
        errors::refused,
        transfer::{Fetch, Incoming},
    },
    values::{names::PoolName, size::Size},
};

use super::{
    Lvm,
    activation::{IGNORE_SKIP, SKIP},
    growth::size_tag,
    lv_facts,
    report::{self, Kind},
    size_arg,
    thin::is_snapshot,
};
use crate::tags::{self, INCOMING};

fn find<'v>(vg: &'v report::Vg, name: &str) -> Option<&'v report::Lv> {
    vg.lvs.iter().find(|lv| lv.name == name && lv.tags.contains(INCOMING))
}

impl Lvm {
    /// Creates the incoming LV of a fetch with at least `size`, or finds it, and activates it.
    ///
    /// # Errors
    /// Its base is gone, LVM fails, or a pass cannot have exactly that size.
    pub fn prepare_incoming(&self, fetch: &Fetch, size: Size) -> Result<Incoming, StepError> {
        let (pool, name) = (&fetch.lv.pool, &fetch.incoming);
        self.on_group(pool, |vg| {
            let bytes = match find(vg, name) {
                Some(found) if found.active => found.size_bytes,
                Some(found) => self
                    .lvchange_ay(Kind::Thin)
                    .lv(&vg.name, name)
                    .run_in_kernel()
                    .map(|()| found.size_bytes)?,
                None => self.create_incoming(vg, fetch, size)?,
            };
            // DRBD looks for its metadata at the very end.
            let is_exact = bytes <= size.bytes() && size.bytes().is_multiple_of(vg.extent_bytes);
            if pass_in(&fetch.lv.name).is_some() && !is_exact {
                return Err(refused(format!("an LV in pool {pool} cannot have exactly {size} here")));
            }
            match bytes < size.bytes() {
                true => self.lvm("lvextend").args(["-L", &size_arg(size)]).lv(&vg.name, name).run(),
                false => Ok(()),
            }
        })?;
        self.link(pool, name)?;
        Ok(Incoming { since: fetch.base.same().map(str::to_owned), is_zvol: false })
    }

    /// Returns its size in bytes.
    fn create_incoming(&self, vg: &report::Vg, fetch: &Fetch, size: Size) -> Result<u64, StepError> {
        let is_ours = |lv: &&report::Lv| lv.kind == Kind::Thin && (is_snapshot(lv) || lv_facts(lv).is_some());
        let named = |name| {
            let found = vg.lvs.iter().filter(is_ours).find(|lv| lv.name == name);
            found.ok_or_else(|| refused(format!("there is no LV {name}")))
        };
        let base = fetch.base.name().map(named).transpose()?;
        self.fit(vg, size)?;

        let cmd = self.lvm_on(Kind::Thin, "lvcreate").args(["-y", SKIP, IGNORE_SKIP, "--addtag", INCOMING]);
        let cmd = match base {
            Some(base) => cmd.args(["-s", "-ay", "-prw"]).lv(&vg.name, &base.name),
            None => cmd.args(["-Wn", "-V", &size_arg(size)]).in_thin_pool(&vg.name).group(&vg.name),
        };
        cmd.arg("-n").name(&vg.name, &fetch.incoming).run()?;
        Ok(base.map_or(size.bytes(), |base| base.size_bytes))
    }

    /// Takes the received snapshot of the incoming LV.
    ///
    /// # Errors
    /// LVM fails.
    pub fn keep_incoming(&self, fetch: &Fetch) -> Result<(), StepError> {
        self.on_group_by(Self::recent_report, &fetch.lv.pool, |vg| {
            let [round, called] = tags::of_snapshot(&fetch.lv, &fetch.called);
            let tags = [round, called, size_tag(fetch.size)];
            let cmd = self.lvm("lvcreate").args(["-s", "-pr", SKIP, "-an"]);
            let cmd = tags.iter().fold(cmd, |cmd, tag| cmd.args(["--addtag", tag]));
            cmd.arg("-n").name(&vg.name, &fetch.lv.name).lv(&vg.name, &fetch.incoming).run()
        })
    }

    /// Removes an incoming LV, if it is there.
    ///
    /// # Errors
    /// LVM fails.
    pub fn discard_incoming(&self, pool: &PoolName, name: &str) -> Result<(), StepError> {
        self.on_group(pool, |vg| {
            let Some(found) = find(vg, name) else { return Ok(()) };
            // Only an activation proves that the kernel has taken the snapshot: see interrupted.rs.
            let mut unproven = vg.lvs.iter().filter(|lv| lv.origin == name && is_snapshot(lv) && !lv.active);
            unproven.try_for_each(|lv| self.activate_thin_snapshot(vg, lv))?;
            self.remove_lv(&vg.name, found)
        })
    }
}

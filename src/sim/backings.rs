//! Existing storage on a model box. A drive plugged in with `vg=NAME` is in a volume group, and with `vg=VG/NAME` mostly
//! in a thin pool. Other programs' LVs, datasets, and two pools in one backing are not modelled.

use std::collections::BTreeSet;

use holdfast_model::{
    step::StepError,
    storage::{
        backing::{Backing, Candidate, Form},
        thin::{THIN_LV, Thin},
    },
    values::{names::PoolName, size::Size},
};

use super::{
    drbd::Kernels,
    storage::{Content, Drive, LogicalVolume, Part, Storage, refused},
};

/// The bytes of each drive that a thin pool leaves free.
const BESIDE_THIN: u64 = 256 << 20;

fn group_of(drive: &Drive) -> Option<&str> {
    if let Content::Group(name) = &drive.content { Some(name) } else { drive.shared.as_deref() }
}

impl Storage {
    fn drives_of(&self, name: &str) -> Vec<usize> {
        // A drive that is plugged in after a pool's were lost is in another group of that name.
        let is_used =
            self.drives.iter().any(|drive| drive.is_shown() && drive.shared.as_deref() == Some(name));
        let is_in = |drive: &Drive| group_of(drive) == Some(name) && drive.shared.is_some() == is_used;
        (0..self.drives.len()).filter(|at| is_in(&self.drives[*at])).collect()
    }

    pub(super) fn candidates(&self) -> Vec<Candidate> {
        BTreeSet::from_iter(self.drives.iter().filter_map(group_of))
            .into_iter()
            .filter_map(|name| self.candidate(name))
            .collect()
    }

    pub(super) fn candidate(&self, name: &str) -> Option<Candidate> {
        let all = self.drives_of(name);
        let shown = Vec::from_iter(all.iter().copied().filter(|at| self.drives[*at].is_shown()));
        let (first, free) =
            (&self.drives[*all.first()?], Size(shown.iter().map(|at| self.free_on(*at)).sum()));
        let form = if name.contains('/') { Form::ThinPool } else { Form::Group };
        (!shown.is_empty()).then(|| Candidate {
            backing: Backing {
                name: name.to_owned(),
                id: format!("{}-{}", first.ident, first.since_ms),
                form,
            },
            free,
            thick_free: free,
            block_bytes: first.block_bytes,
            unfit: (shown != all).then(|| "a device is missing: connect it".to_owned()),
        })
    }

    /// See [`Step::Share`](holdfast_model::step::Step::Share).
    pub(super) fn share(
        &mut self,
        pool: &PoolName,
        backing: &Backing,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        if self.there(pool) {
            return Ok(());
        }
        let drives = self.drives_of(&backing.name);
        let is_fit =
            self.candidate(&backing.name).is_some_and(|it| it.backing == *backing && it.unfit.is_none());
        if drives.iter().any(|at| self.drives[*at].shared.is_some()) {
            return refused(format!("the simulator cannot put two pools into {backing}"));
        }
        if !is_fit {
            return refused(format!("{backing} cannot be used"));
        }
        self.forget_pool(pool, kernels);
        for at in &drives {
            let drive = &mut self.drives[*at];
            (drive.content, drive.shared) = (Content::Pv(pool.clone()), Some(backing.name.clone()));
        }
        let thin_pool = (backing.form == Form::ThinPool).then(|| {
            let on =
                Vec::from_iter(drives.iter().map(|at| (*at, self.free_on(*at).saturating_sub(BESIDE_THIN))));
            let part =
                Part::Pool(Thin { data: Size(on.iter().map(|(_, bytes)| bytes).sum()), ..Thin::default() });
            LogicalVolume {
                on,
                part,
                ..LogicalVolume::new(THIN_LV, Size(0), kernels.new_backing(Size(0)), self.now_ms)
            }
        });
        self.lvs(pool).extend(thin_pool);
        self.unknown.insert(pool.clone());
        Ok(())
    }

    pub(super) fn unshare(&mut self, pool: &PoolName, kernels: &mut Kernels) -> Result<(), StepError> {
        if self.lvs(pool).iter().any(|lv| lv.name != THIN_LV) {
            return refused(format!("pool {pool} is not empty"));
        }
        self.forget_pool(pool, kernels);
        Ok(())
    }

    fn forget_pool(&mut self, pool: &PoolName, kernels: &mut Kernels) {
        for drive in self.drives.iter_mut().filter(|drive| drive.content == Content::Pv(pool.clone())) {
            drive.content = Content::Group(
                drive.shared.take().filter(|_| drive.is_shown()).unwrap_or_else(|| "old".to_owned()),
            );
        }
        self.groups.remove(pool).into_iter().flatten().for_each(|lv| kernels.drop_backing(lv.backing));
    }
}

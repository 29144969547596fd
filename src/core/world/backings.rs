//! Pools that live in existing storage, and space for the cluster store beside a thin pool.

use holdfast_model::{
    report::{Report, Vg},
    storage::backing::Backing,
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::World;

impl<'a> World<'a> {
    /// The backing that a pool has on a box, or is to have. No disk can be added to the pool there.
    pub fn backing(&self, on: &BoxName, pool: &PoolName) -> Option<&'a Backing> {
        let seen = || Some(&self.reports.get(on)?.vgs.known()?.get(pool)?.shared.as_ref()?.backing);
        self.intent.backing(on, pool).or_else(seen)
    }

    /// Whether the pool was found in shared storage that the box's `use` does not name.
    pub fn is_stray(&self, on: &BoxName, pool: &PoolName, vg: &Vg) -> bool {
        let wanted = || self.intent.backing(on, pool).map(|backing| &backing.id);
        vg.shared.as_ref().is_some_and(|shared| wanted() != Some(&shared.backing.id))
    }

    /// Why the pool's shared storage on this box gets no new copies.
    pub fn why_closed(&self, on: &BoxName, pool: &PoolName, vg: &Vg) -> Option<String> {
        let shared = vg.shared.as_ref()?;
        let stray = || {
            format!(
                "it is not configured; to keep using it: echo {pool}={} > nodes/{on}/use",
                shared.backing.name
            )
        };
        let why = shared.unfit.clone().or_else(|| self.is_stray(on, pool, vg).then(stray))?;
        Some(format!("{on}: pool {pool} creates no copies in {}, because {why}", shared.backing))
    }

    /// The space for a copy of the cluster store beside a thin pool. None: it is a volume, or the pool is thick.
    pub fn store_room(&self, on: &BoxName, report: &Report, pool: &PoolName, id: &VolumeId) -> Option<Size> {
        let vg =
            report.vgs.known()?.get(pool).filter(|_| self.intent.is_thin(pool) && *id == VolumeId::meta())?;
        let avoided = self.avoided(on, report, pool);
        Some(
            avoided
                .iter()
                .filter_map(|device| vg.pvs.get(*device).copied())
                .fold(vg.thick_free(), Size::minus),
        )
    }
}

//! The passes of a preload, and the new copy that is made from them.

use holdfast_model::{
    drbd::{minor_of, res_file::max_rate},
    intent::{
        Assignment, Volume,
        transfer::{Preload, Stage, incoming_name},
    },
    report::Vg,
    step::{
        LvFrom, LvRef, SnapRef, SnapStep, Step, Take,
        transfer::{Base, Fetch, Permit, TransferStep},
    },
    values::{names::PoolName, size::Size},
};

use super::{Work, offered, own_vg};
use crate::plan::here::Here;

/// Either end of a preload.
pub(super) struct Preloading<'a> {
    pub here: &'a Here<'a>,
    pub volume: &'a Volume,
    pub a: &'a Assignment,
    pub it: &'a Preload,
}

impl Preloading<'_> {
    pub(super) fn plan(&self, work: &mut Work) {
        let Self { here, volume, a, it } = *self;
        work.is_involved = true;
        for (nr, _) in a.devices() {
            work.kept.extend((&it.to == here.me).then(|| it.zvol_name(volume.first_id(), nr)));
            if matches!(it.stage, Stage::Ended | Stage::Resync) {
                continue;
            }

            work.kept.extend(
                [it.pass, it.pass.saturating_sub(1)].into_iter().filter_map(|pass| self.lv_name(pass, nr)),
            );
            if matches!(it.stage, Stage::Pass | Stage::LastPass | Stage::Exact) {
                let step = if &it.to == here.me { self.receive(nr, work) } else { self.send(nr, work) };
                work.steps.extend(step.filter(|_| it.stage != Stage::Exact));
            }
        }
    }

    fn lv_name(&self, pass: u32, nr: u16) -> Option<String> {
        self.it.lv_name(self.volume.first_id(), pass, nr)
    }

    fn snap_ref(&self, pool: &PoolName, nr: u16) -> Option<SnapRef> {
        Some(SnapRef {
            pool: pool.clone(),
            name: self.lv_name(self.it.pass, nr)?,
            round: self.it.round(self.it.pass)?,
        })
    }

    fn called(&self) -> String {
        format!("{}/pass-{}", self.volume.name, self.it.pass)
    }

    /// The pool of the old copy. For the last pass that is released, and no kernel has a link for it.
    fn old_pool(&self) -> Option<&PoolName> {
        let Self { here, a, it, .. } = *self;
        let mut removals = here.world.intent.removals_of(&a.id).map(|(_, old)| old);
        let leg = match it.stage {
            Stage::Pass => a.legs.get(&it.from),
            Stage::LastPass => removals.find(|old| old.on == it.from && !old.is_linked()).map(|old| &old.leg),
            Stage::History | Stage::Ended | Stage::Exact | Stage::Resync => None,
        };
        leg.filter(|leg| leg.life == it.life)?.pool.as_ref()
    }

    fn send(&self, nr: u16, work: &mut Work) -> Option<Step> {
        let Self { here, a, it, .. } = *self;
        let lv = self.snap_ref(self.old_pool()?, nr)?;
        work.permits.push(Permit {
            peer: it.to.clone(),
            pool: lv.pool.clone(),
            lv: lv.name.clone(),
            is_source: true,
        });
        if let Some(taken) = own_vg(here, &lv.pool)?.snapshots.get(&lv.name) {
            return (!taken.active).then_some(Step::Snap(SnapStep::Activate(lv)));
        }

        let is_last = it.stage == Stage::LastPass;
        let is_down = here.report.drbd.known().is_some_and(|all| !all.contains_key(&a.resource));
        // A second snapshot under that name would pass for the one that the target has.
        let is_new = here.world.vg(&it.to, &it.pool).is_some_and(|vg| !vg.snapshots.contains_key(&lv.name));
        let copy = here.report.lvs(&lv.pool, &a.id, it.life).find(|lv| lv.device_nr == nr);
        let copy = copy.filter(|_| is_new && (is_down || !is_last))?;
        let of = LvRef::of(&lv.pool, copy);
        if !copy.active {
            return Some(Step::ActivateLv { lv: of });
        }

        let take = Take { of, lv, called: self.called(), size: copy.size, room: None };
        Some(Step::transfer(TransferStep::Capture { take, outdates: is_last.then(|| minor_of(a.minor, nr)) }))
    }

    fn receive(&self, nr: u16, work: &mut Work) -> Option<Step> {
        let Self { here, volume, a, it } = *self;
        let lv = self.snap_ref(&it.pool, nr)?;
        work.permits.push(Permit {
            peer: it.from.clone(),
            pool: it.pool.clone(),
            lv: lv.name.clone(),
            is_source: false,
        });

        let vg = own_vg(here, &it.pool)?;
        let before =
            self.lv_name(it.pass.saturating_sub(1), nr).filter(|name| vg.snapshots.contains_key(name));
        let incoming = match vg.zpool {
            true => it.zvol_name(volume.first_id(), nr),
            false => incoming_name(volume.first_id(), &format!("{} {before:?}", lv.name), nr),
        };
        work.kept.insert(incoming.clone());

        let size = offered(here, &it.from, self.old_pool()?, &lv.name)
            .filter(|_| !vg.snapshots.contains_key(&lv.name))?;
        let (base, room) = (before.map_or(Base::None, Base::Same), vg.room_below(vg.thin_room()));
        let fetch = Fetch {
            from: it.from.clone(),
            lv,
            called: self.called(),
            size,
            length: None,
            incoming,
            base,
            room,
            rate: max_rate(a),
        };
        Some(Step::transfer(TransferStep::Fetch(Box::new(fetch))))
    }
}

/// What a preload has brought for one device of this box's new leg.
pub(in crate::plan) struct Preloaded {
    /// What its LV is made from, unless it exists.
    pub from: LvFrom,
    /// It has the old copy's metadata, at the end of this size.
    pub exact: Option<Size>,
}

/// None: nothing, so the LV begins empty.
pub(in crate::plan) fn preloaded(here: &Here<'_>, a: &Assignment, vg: &Vg, nr: u16) -> Option<Preloaded> {
    let it = a.preload.as_deref().filter(|it| it.is_placed() && &it.to == here.me)?;
    let preloading = Preloading { here, volume: here.world.intent.volume_of(a)?, a, it };
    let last = preloading.snap_ref(&it.pool, nr).filter(|_| it.stage == Stage::Exact);
    let exact = last.as_ref().and_then(|lv| vg.snapshots.get(&lv.name)).map(|lv| lv.size);

    let zvol = it.zvol_name(preloading.volume.first_id(), nr);
    match (vg.zpool, exact) {
        (true, _) => (exact.is_some() || vg.incoming.contains_key(&zvol))
            .then_some(Preloaded { from: LvFrom::Incoming(zvol), exact }),
        (false, Some(_)) => Some(Preloaded { from: LvFrom::Snapshot(last?), exact }),
        (false, None) => None,
    }
}

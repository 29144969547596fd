//! Transfers between model boxes. One takes effect when its step ends, if both ends are still permitted and linked.

use holdfast_model::{
    report::transfer::Progress,
    step::{
        LvRef, StepClass, StepError,
        transfer::{Base, Fetch, TransferStep},
    },
    storage::thin::LAST_RANK,
    values::{names::PoolName, size::Size},
};

use super::{
    drbd::{BoxId, Kernels, Version},
    net::pair,
    storage::{LogicalVolume, Part, Storage, failed, refused},
    world::World,
};

/// A snapshot needs this part of the space that the source's copies have taken.
const SHARE: u64 = 4;

impl Storage {
    /// Makes the incoming zvol a fresh copy.
    pub(super) fn adopt_incoming(
        &mut self,
        name: &str,
        lv: &LvRef,
        size: Size,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        if self.named(&lv.pool, &lv.name).is_some() {
            return self.activate(lv);
        }
        let Some(found) =
            self.lvs(&lv.pool).iter_mut().find(|it| it.name == name && it.part == Part::Incoming)
        else {
            return Err(failed(StepClass::Gone, format!("there is no zvol {name}")));
        };

        (found.name, found.tags, found.size) = (lv.name.clone(), Some(lv.clone()), size.max(found.size));
        (found.part, found.fresh, found.active) = (Part::Thin, true, true);
        kernels.grow_backing(found.backing, size);
        Ok(())
    }

    /// Puts an LV with the content of `source` into the thin pool, in place of any of that name.
    fn put_like(
        &mut self,
        pool: &PoolName,
        name: &str,
        source: &LogicalVolume,
        part: Part,
        kernels: &mut Kernels,
    ) -> Option<()> {
        let backing = kernels.copy_backing(source.backing)?;
        let made = LogicalVolume::new(name, source.size, backing, self.now_ms);
        self.retire(pool, |there| there.name == name, false, kernels);
        self.lvs(pool).push(LogicalVolume {
            headroom: source.headroom,
            active: part == Part::Incoming,
            part,
            ..made
        });
        self.follow_thin(pool);
        Some(())
    }
}

impl World {
    pub(super) fn transfer_step(&mut self, at: BoxId, step: &TransferStep) -> Result<(), StepError> {
        let (storage, kernels) = (&mut self.boxes[at].storage, &mut self.kernels);
        match step {
            TransferStep::Capture { take, outdates } => {
                let copy = storage.find(&take.of)?.backing;
                outdates.map_or(Ok(()), |_| kernels.outdate_md(copy))?;
                storage.fit(&take.lv.pool, take.size, LAST_RANK, kernels)?;
                storage.take(take, kernels)
            }
            TransferStep::Fetch(fetch) => self.fetch(at, fetch),
            TransferStep::Discard(pool, name) => {
                storage.retire(
                    pool,
                    |there| there.name == *name && there.part == Part::Incoming,
                    false,
                    kernels,
                );
                Ok(())
            }
            TransferStep::KeepMd { lv, .. } => {
                storage.must_be_whole(&lv.pool)?;
                let found = storage.find(lv)?;
                if found.fresh {
                    kernels.outdate_md(found.backing)?;
                    (found.fresh, found.active) = (false, true);
                }
                Ok(())
            }
        }
    }

    /// The source's box and pool, if it would answer.
    fn source_of(&self, at: BoxId, fetch: &Fetch) -> Option<(BoxId, PoolName)> {
        let from = self.find(fetch.from.as_str())?;
        let is_linked =
            from == at || self.net.links.get(&pair(at, from)).is_some_and(|link| link.up && !link.broken);
        let mut permits = self.boxes[from].mind.as_ref().filter(|_| is_linked)?.permits.iter();
        let permit =
            permits.find(|it| it.is_source && it.peer == self.boxes[at].name && it.lv == fetch.lv.name)?;
        Some((from, permit.pool.clone()))
    }

    fn content_of(&self, at: BoxId, pool: &PoolName, name: &str) -> Option<Version> {
        Some(self.kernels.replica(self.boxes[at].storage.named(pool, name)?.backing)?.content)
    }

    fn fetch(&mut self, at: BoxId, fetch: &Fetch) -> Result<(), StepError> {
        if !self.boxes[at].mind.as_ref().is_some_and(|mind| mind.permits.contains(&fetch.permit())) {
            return Ok(());
        }
        let Some((from, its_pool)) = self.source_of(at, fetch) else {
            return refused("the source does not send it");
        };
        let theirs = &self.boxes[from].storage;
        let Some(source) =
            theirs.named(&its_pool, &fetch.lv.name).filter(|lv| lv.active && theirs.usable(lv))
        else {
            return refused("the source cannot read it");
        };
        let written = theirs.groups[&its_pool].iter().map(|lv| lv.written).max().unwrap_or_default();
        if Size(written.bytes() / SHARE) > fetch.room {
            return Err(failed(StepClass::NoSpace, "the pool would become too full"));
        }

        // Only the difference is sent. What the two bases differ in stays.
        let (pool, ours) = (&fetch.lv.pool, &self.boxes[at].storage);
        let base = fetch.base.same().filter(|_| !ours.zpools.contains(pool));
        let differs = |name: &&str| {
            self.content_of(from, &its_pool, name)
                .is_some_and(|it| Some(it) != self.content_of(at, pool, name))
        };
        let source = base.filter(differs).and_then(|name| ours.named(pool, name)).unwrap_or(source).clone();

        let (storage, kernels) = (&mut self.boxes[at].storage, &mut self.kernels);
        storage.fit(pool, fetch.size, LAST_RANK, kernels)?;
        if storage.named(pool, &fetch.lv.name).is_some() {
            return refused(format!("LV {} is there already", fetch.lv.name));
        }
        storage.put_like(pool, &fetch.incoming, &source, Part::Incoming, kernels);
        storage.put_like(
            pool,
            &fetch.lv.name,
            &source,
            Part::Snapshot(fetch.lv.round.clone(), None),
            kernels,
        );
        Ok(())
    }

    /// What a finished fetch reports. It was large if it had no base, or the volume was written since that.
    pub(super) fn fetched(&self, at: BoxId, fetch: &Fetch) -> Progress {
        let content = |name: &str| self.content_of(at, &fetch.lv.pool, name);
        let is_small =
            fetch.base != Base::None && fetch.base.name().and_then(content) == content(&fetch.lv.name);
        let received = if is_small { Size(0) } else { fetch.size };
        Progress { lv: fetch.lv.name.clone(), percent: 100, received, ..Progress::default() }
    }
}

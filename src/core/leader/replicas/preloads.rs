//! A planned move fills its target before that gets a leg: with the snapshots in ZFS, and on DRBD 8.4 with the old copy
//! itself, so that the volume has one copy only for the last difference.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{
        Assignment, Duty, PoolKind,
        transfer::{Preload, Stage},
    },
    level,
    report::transfer::Progress,
    storage::fallback::has_room,
    util::hex,
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::places::{is_stray, staying};
use crate::{
    leader::place::Wanted,
    world::{
        World,
        history::{Gap, is_history},
        links::is_whole,
        replica::Replica,
    },
};

/// After a pass that brought no more, the next is the last.
const SMALL: Size = Size(64 << 20);
/// A busy writer can keep the passes large.
const PASSES: u32 = 5;

/// What the legs have to do for a preload.
pub(super) enum Next {
    Wait,
    /// The old copy makes way, since DRBD 8.4 has no third slot.
    Release,
    /// The target gets its leg.
    Place,
}

/// DRBD 8.4: this copy can be sent byte for byte into that pool of another box.
pub fn can_pass(copy: &Replica<'_>, to: &BoxName, pool: &PoolName, drbd: DrbdVersion) -> bool {
    let Replica { world, a, leg, .. } = copy;
    let is_same_kind = leg.pool.as_ref().is_some_and(|own| world.kind(own) == world.kind(pool));
    // The metadata lies at the end of the LV, so both need the same size.
    let fits = copy
        .vg()
        .zip(world.vg(to, pool))
        .is_some_and(|(own, its)| own.extent == its.extent && has_room(own, 0));
    !drbd.is_9() && a.replicas().count() == 2 && world.intent.is_thin(pool) && is_same_kind && fits
}

/// The preload for this move, if it needs one.
pub(super) fn plan(copy: &Replica<'_>, to: &BoxName, wanted: &Wanted<'_>) -> Option<Preload> {
    let Replica { world, a, .. } = copy;
    let (intent, volume) = (world.intent, world.intent.volume_of(a).filter(|_| !a.is_meta())?);
    let is_in_zfs = |pool: &PoolName| world.kind(pool) == PoolKind::Zfs;
    let has_history = is_in_zfs(wanted.pool)
        && intent.snapshots_of(volume).any(|it| is_history(intent, it) && it.on.values().any(is_in_zfs));

    let is_due =
        intent.level() >= level::CURRENT && (has_history || can_pass(copy, to, wanted.pool, wanted.drbd));
    is_due.then(|| Preload {
        from: copy.on.clone(),
        life: copy.leg.life,
        to: to.clone(),
        pool: wanted.pool.clone(),
        number: hex::crc(&format!("{} {}", intent.stamp.epoch, intent.stamp.revision)).into(),
        stage: Stage::History,
        pass: 0,
        is_stale: false,
        has_history,
    })
}

fn keeps_failing(world: &World<'_>, it: &Preload, of: &VolumeId) -> bool {
    [&it.from, &it.to].into_iter().filter_map(|on| world.progress(on, of)).any(Progress::keeps_failing)
}

/// Another volume's preload is getting on, on one of this one's boxes.
pub(super) fn must_queue(world: &World<'_>, new: &Preload) -> bool {
    world.intent.assignments.values().any(|a| {
        let Some(it) = a.preload.as_deref().filter(|it| !it.is_placed()) else { return false };
        let ends = [&it.from, &it.to];
        ends.iter().any(|on| [&new.from, &new.to].contains(on))
            && ends.iter().all(|on| world.alive.contains(*on))
            && !world.intent.volume_of(a).is_some_and(|volume| keeps_failing(world, it, volume.first_id()))
    })
}

/// One preload, and what the boxes report of it.
struct Seen<'a> {
    world: &'a World<'a>,
    a: &'a Assignment,
    it: &'a Preload,
    wanted: &'a Wanted<'a>,
    /// The volume's first id.
    of: &'a VolumeId,
}

impl<'a> Seen<'a> {
    fn new(world: &'a World<'a>, a: &'a Assignment, wanted: &'a Wanted<'a>) -> Option<Self> {
        Some(Self { world, a, it: a.preload.as_deref()?, wanted, of: world.intent.volume_of(a)?.first_id() })
    }

    fn copy_on(&self, on: &BoxName) -> Option<Replica<'a>> {
        Replica::of(self.world, self.a, on).filter(Replica::has_copy)
    }

    /// The target's leg has yet to make its LVs from what was sent.
    fn awaits_lvs(&self) -> bool {
        let has_all =
            |copy: &Replica<'_>| copy.lvs().filter(|lv| !lv.fresh).count() == self.a.devices().count();
        self.copy_on(&self.it.to).is_some_and(|copy| !has_all(&copy))
    }

    /// The volume still lacks a copy, and the target may still take it. Its space is not asked for again: the preload has
    /// taken that.
    fn has_target(&self) -> bool {
        let Self { world, a, it, wanted, .. } = *self;
        let is_allowed = wanted.only.is_none_or(|only| only.contains(&it.to)) && *wanted.pool == it.pool;
        is_allowed
            && world.duty(&it.to) != Duty::Drain
            && !world.is_leaving(&it.to)
            && self.copy_on(&it.to).is_none()
            && staying(world, a, wanted).len() < wanted.replicas
    }

    /// The old copy is still to move, and no copy needs healing instead.
    fn is_planned(&self, old: &Replica<'_>) -> bool {
        let is_lost = |it: Replica<'_>| it.world.is_evicted(it.on) || it.is_on_lost_disk() || it.has_no_lv();
        let stays_put = self.needs_slot() && old.is_in_use();
        old.leg.life == self.it.life
            && is_stray(old, self.wanted)
            && self.a.replicas().count() >= self.wanted.replicas
            && !stays_put
            && !Replica::copies(self.world, self.a).any(is_lost)
    }

    fn is_wanted(&self) -> bool {
        let Self { world, it, .. } = *self;
        let has_source = match (it.stage, self.copy_on(&it.from)) {
            (Stage::History | Stage::Pass | Stage::Ended, Some(old)) => self.is_planned(&old),
            (Stage::LastPass | Stage::Ended, None) => true,
            (_, _) => false,
        };
        world.intent.level() >= level::CURRENT
            && world.intent.members.contains_key(&it.to)
            && !world.is_evicted(&it.to)
            && !world.is_pool_broken(&it.to, &it.pool)
            && if it.is_placed() { self.awaits_lvs() } else { has_source && self.has_target() }
    }

    fn needs_slot(&self) -> bool {
        !self.wanted.drbd.is_9() && self.a.replicas().count() > 1
    }

    fn keeps_failing(&self) -> bool {
        keeps_failing(self.world, self.it, self.of)
    }

    /// A full resync is safer than waiting: the released copy is out of reach, the old disk is failing, or the snapshots of
    /// the passes would fill the old pool.
    fn must_end(&self) -> bool {
        let Self { world, a, it, .. } = *self;
        if let Some(old) = self.copy_on(&it.from) {
            return old.is_homeless() && self.keeps_failing()
                || it.pass > 0 && old.vg().is_some_and(|vg| !has_room(vg, 0));
        }

        let mut reserves =
            world.intent.removals_of(&a.id).filter(|(_, old)| old.on == it.from && old.leg.life == it.life);
        let is_lost = |old: Replica<'_>| old.is_on_lost_disk() || old.has_no_lv();
        let is_gone =
            reserves.next().is_none_or(|(_, old)| is_lost(Replica::new(world, a, &old.on, &old.leg)));
        !self.has_arrived() && (is_gone || world.is_evicted(&it.from) || self.keeps_failing())
    }

    /// The old copy could not be released now.
    fn is_held_up(&self) -> bool {
        let Self { world, a, it, wanted, .. } = *self;
        let is_unfit = |old: Replica<'_>| {
            old.blocker().is_some() || old.lvs().any(|lv| lv.tail.may_hide_metadata(lv.size))
        };
        !is_whole(world, a, wanted.drbd)
            || a.is_growing()
            // The new copy would inherit the missing blocks, and nobody would know.
            || !a.unverified.is_empty()
            || !world.knows_lvs(&it.to)
            || self.copy_on(&it.from).is_none_or(is_unfit)
    }

    fn pass_lvs(&self) -> impl Iterator<Item = String> {
        self.a.devices().filter_map(|(nr, _)| self.it.lv_name(self.of, self.it.pass, nr))
    }

    fn has_arrived(&self) -> bool {
        let vg = self.world.vg(&self.it.to, &self.it.pool);
        vg.is_some_and(|vg| self.pass_lvs().all(|name| vg.snapshots.contains_key(&name)))
    }

    /// The target reports only the last of several devices, so those take all passes.
    fn was_small(&self) -> bool {
        let now = self.world.progress(&self.it.to, self.of);
        now.is_some_and(|now| self.pass_lvs().all(|name| name == now.lv) && now.received <= SMALL)
    }

    /// The reasons why the target lacks snapshots that some box can send.
    fn gaps(&self) -> impl Iterator<Item = Gap> {
        let Self { world, a, it, .. } = *self;
        let all = world.intent.volume_of(a).into_iter().flat_map(|volume| world.intent.snapshots_of(volume));
        let sendable =
            all.filter(move |snapshot| it.has_history && !world.senders(snapshot, &it.pool).is_empty());
        sendable.filter_map(move |snapshot| world.gap(a, snapshot, &it.to, &it.pool))
    }

    /// The target has yet to drop the part of a history that did not fit.
    fn awaits_drop(&self) -> bool {
        let Self { world, a, it, wanted, .. } = *self;
        let mut all =
            world.intent.volume_of(a).into_iter().flat_map(|volume| world.intent.snapshots_of(volume));
        world.kind(&it.pool) == PoolKind::Zfs
            && all.any(|one| {
                one.may_be_on(&it.to) && !one.on.contains_key(&it.to)
                    || world.surplus_holders(a, one, wanted.replicas).contains(&&it.to)
            })
    }

    /// The preload after what has gone wrong. None: it is over.
    fn reviewed(&self) -> Option<Preload> {
        let it = self.is_wanted().then(|| self.it.clone())?;
        let too_large = self.world.progress(&it.to, self.of).filter(|now| now.lacks_space);
        let lacks_space = too_large.is_some() || self.gaps().any(|gap| gap == Gap::NoSpace);

        match it.stage {
            Stage::Ended | Stage::Exact | Stage::Resync => Some(it),
            // A part of the history could leave too little space for the resync.
            Stage::History | Stage::Pass if it.has_history && lacks_space => Some(Preload {
                has_history: false,
                number: it.number + 1,
                stage: Stage::History,
                pass: 0,
                ..it
            }),
            _ if too_large.is_some_and(|now| self.pass_lvs().any(|name| name == now.lv)) => None,
            _ if self.must_end() => Some(Preload { stage: Stage::Ended, ..it }),
            Stage::Pass => Some(Preload { is_stale: it.is_stale || self.is_held_up(), ..it }),
            Stage::History | Stage::LastPass => Some(it),
        }
    }

    /// Its next stage while all legs are connected and UpToDate, and what that takes.
    fn advanced(&self) -> (Preload, Next) {
        let it = self.it.clone();
        let next_pass = |stage| Preload { stage, pass: it.pass + 1, is_stale: false, ..it.clone() };
        let in_stage = |stage| Preload { stage, ..it.clone() };
        let has_passes =
            || self.copy_on(&it.from).is_some_and(|old| can_pass(&old, &it.to, &it.pool, self.wanted.drbd));
        let awaits_history = || self.gaps().any(|gap| gap == Gap::Due);
        let keeps_unverified = || self.a.unverified.iter().any(|on| *on != self.it.from);
        let may_repeat = it.pass < PASSES;

        match it.stage {
            _ if !self.world.knows_lvs(&it.to) => (it, Next::Wait),
            Stage::History if awaits_history() || self.awaits_drop() || !self.world.knows_lvs(&it.from) => {
                (it, Next::Wait)
            }
            Stage::History if has_passes() => (next_pass(Stage::Pass), Next::Wait),
            Stage::Pass if !self.has_arrived() || self.is_held_up() => (it, Next::Wait),
            Stage::Pass if may_repeat && awaits_history() => (in_stage(Stage::History), Next::Wait),
            Stage::Pass if it.is_stale || may_repeat && !self.was_small() => {
                (next_pass(Stage::Pass), Next::Wait)
            }
            Stage::Pass => (next_pass(Stage::LastPass), Next::Release),
            Stage::LastPass if self.has_arrived() => (in_stage(Stage::Exact), Next::Place),
            Stage::History | Stage::Ended if self.needs_slot() && keeps_unverified() => (it, Next::Wait),
            Stage::History | Stage::Ended if self.needs_slot() => (in_stage(Stage::Ended), Next::Release),
            Stage::History | Stage::Ended => (in_stage(Stage::Resync), Next::Place),
            Stage::LastPass | Stage::Exact | Stage::Resync => (it, Next::Wait),
        }
    }
}

/// Cancels or ends the preload of `a` after a failure or another request, and forgets one that is done.
pub(super) fn review(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) {
    a.preload = Seen::new(world, a, wanted).and_then(|seen| seen.reviewed()).map(Box::new);
}

/// See [`Seen::advanced`]. None: `a` has no preload.
pub(super) fn advance(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> Option<(Preload, Next)> {
    Some(Seen::new(world, a, wanted)?.advanced())
}

//! How a box carries out a [`Removal`]: it takes its leg down, removes its file, and deletes its LVs last.
//!
//! **A linked copy of a volume that continues is deleted only when another is known to have all its data.** An unlinked one was
//! given up by the leader or the operator, and waits until all others are usable. [`redundancy`] has the evidence, and
//! [`needed`] the rules for a copy that has to stay.

mod needed;
pub(super) mod redundancy;

use holdfast_model::{
    drbd::{
        Device, DrbdVersion, Peer, Resource, Role, dual_primary::DualStep, numbers::META_NAME,
        res_file::ConfFile, vote::Verdict,
    },
    intent::{Assignment, Leg, Removal},
    mutant,
    report::Lv,
    rule::{self, Named},
    step::{Only, Step},
    values::names::PoolName,
};

use super::{
    here::{Here, are_all_good_elsewhere, has_good_elsewhere, primary_peer, split_from_leader},
    lvs::dispose,
    waits::{Next, WaitsFor},
};
use crate::world::replica::Replica;
use needed::keep_reachable;
use redundancy::{is_outlived, is_redundant};

/// One removal on this box.
struct Leaving<'a> {
    here: &'a Here<'a>,
    removal: &'a Removal,
    /// The volume's assignment. None: the whole volume was removed.
    a: Option<&'a Assignment>,
    /// This box's present leg of a resource with the same name.
    own: Option<(&'a Assignment, &'a Leg)>,
    /// What the kernel has under that name, if it has the removed leg's minor.
    up: Option<&'a Resource>,
    /// The kernel has another volume under that name.
    is_name_taken: bool,
    /// The `.res` file of that name.
    file: Option<&'a ConfFile>,
    lvs: Vec<(&'a PoolName, &'a Lv)>,
    /// None of the LVs has ever held data.
    is_empty: bool,
}

type Rule = fn(&Leaving<'_>) -> Option<Next>;

/// The first that applies wins. If none does, the leg is taken down and deleted in one job.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (delete_superseded_store, "only the LV of a superseded copy of the store is removed"),
    (delete_other_pools_copy, "of two copies on one box, only the removed one is deleted"),
    (delete_released_copy,    "a box that stays diskless deletes only its LV"),
    (wait_until_closed,       "a removed volume stays up while it is open"),
    (fail_frozen_io,          "a removed Primary that is frozen fails its I/O"),
    (keep_for_trash,          "the trash keeps a copy that is better than its own"),
    (await_trash_source,      "an Inconsistent copy stays up until the trash drops it"),
    (keep_needed_copy,        "a removed copy stays until it is redundant"),
    (confirm_after_down,      "a copy is deleted only after another has outlived it"),
    (keep_lv,                 "the LV of a trashed or reserve copy stays"),
];

/// What is left to do; no steps if nothing is. None: the rules for this box's present leg, `own`, have to act first.
pub(super) fn carry_out(
    here: &Here<'_>,
    removal: &Removal,
    own: Option<(&Assignment, &Leg)>,
) -> Option<Next> {
    if let Some(what) = here.unseen() {
        return Some(Next::Wait(WaitsFor::Sight(what)));
    }

    let named = here.report.resource(&removal.resource);
    let up = named.filter(|it| it.devices.values().any(|device| device.minor == removal.minor));
    let lvs = here.lvs_of(&removal.id, removal.leg.life);
    let it = Leaving {
        here,
        removal,
        a: here.world.intent.assignments.get(&removal.id),
        own,
        up,
        is_name_taken: named.is_some() && up.is_none(),
        file: here.report.conf.known()?.get(&removal.resource),
        is_empty: lvs.iter().all(|(_, lv)| lv.fresh),
        lvs,
    };
    if it.awaits_detach() {
        return None;
    }

    let delete = || Next::Do([it.take_down(), it.delete_lvs()].concat());
    Some(rule::all(RULES).find_map(|rule| rule(&it)).unwrap_or_else(delete))
}

impl Leaving<'_> {
    /// The assignment of the cluster store, if the running resource belongs to a newer copy on this box. That is so if the
    /// old LV is gone, or if this box is Primary when the old disk returns.
    fn superseding_store(&self) -> Option<&Assignment> {
        let (a, leg) = self.own?;
        let has_new_copy = a.is_meta() && !self.here.lvs_of(&a.id, leg.life).is_empty();
        let leads = !self.removal.is_linked() && self.up.is_some_and(|up| up.role == Role::Primary);
        (has_new_copy && (self.lvs.is_empty() || leads)).then_some(a)
    }

    /// This box's leg, if it stays in the same volume without a copy.
    fn diskless_leg(&self) -> Option<(&Assignment, &Leg)> {
        self.own.filter(|(a, leg)| a.id == self.removal.id && leg.pool.is_none())
    }

    /// That leg's kernel or file still has the copy. `last_copy::keep_copy` decides when it is detached.
    fn awaits_detach(&self) -> bool {
        let is_attached = self.up.is_some_and(|up| !up.devices.values().all(Device::is_diskless));
        let has_copy = |leg: &Leg| is_attached || self.file.is_some_and(|file| file.has_disk(leg.node_id));
        self.diskless_leg().is_some_and(|(_, leg)| has_copy(leg)) && self.superseding_store().is_none()
    }

    /// The file is the removed leg's. While it exists, the resource may have come up since it was last seen.
    fn has_file(&self) -> bool {
        self.file.is_some() && self.own.is_none()
    }

    /// The node id of the leader, if DRBD has found a split brain between its copy of the cluster store and this one. They
    /// will never be compared, and this box has offered its records from its local store.
    fn split_from_leader(&self) -> Option<u8> {
        split_from_leader(self.here, self.a?, self.up?)
    }

    /// The assignment, if the volume continues and this copy may have some of its data.
    fn with_data(&self) -> Option<&Assignment> {
        self.a.filter(|a| a.born && !self.is_empty)
    }

    /// Takes the resource down and removes its file, as far as that is still to do.
    fn take_down(&self) -> Vec<Step> {
        let Removal { resource, minor, .. } = self.removal;
        let may_be_up = self.up.is_some() || self.has_file() && !self.is_name_taken;
        let down = may_be_up.then(|| Step::Down {
            resource: resource.clone(),
            minor: *minor,
            only: self.condition(),
        });
        let remove = (self.has_file() && !mutant::is("leave the file behind"))
            .then(|| Step::RemoveConf { resource: resource.clone() });
        down.into_iter().chain(remove).collect()
    }

    /// What the step checks in the kernel just before it takes the resource down, since reports may be old.
    fn condition(&self) -> Only {
        let (world, removal) = (&self.here.world, self.removal);
        if let Some(node_id) = self.split_from_leader() {
            return Only::ApartFrom(node_id);
        }
        match self.a {
            None if world.kept_beside(removal).is_some() => Only::Whole,
            None => world.kept_instead(removal).map_or(Only::Unused, |(_, kept)| Only::NoBetterThan(kept)),
            Some(a) if a.born && removal.is_linked() && !mutant::is("drop a leg that is needed") => {
                Only::Spare
            }
            Some(a) if a.born && !removal.is_linked() => Only::NoSource,
            Some(_) => Only::Closed,
        }
    }

    fn delete_lvs(&self) -> Vec<Step> {
        dispose(self.here, self.removal, self.lvs.clone())
    }

    fn delete_lvs_if(&self, is_redundant: bool) -> Next {
        if self.is_empty || is_redundant {
            Next::Do(self.delete_lvs())
        } else {
            Next::Wait(WaitsFor::Replacement)
        }
    }
}

fn steps_or_wait(steps: Vec<Step>) -> Next {
    if steps.is_empty() { Next::Wait(WaitsFor::Replacement) } else { Next::Do(steps) }
}

/// If this box has a [newer copy](Leaving::superseding_store) of the cluster store, the resource stays up. Only the old LV is deleted, once it
/// is empty or all other copies are usable.
///
/// Prevents: the box loses its disk, and gets a new copy in a takeover. The old copy's removal then takes down the new one,
/// and with it the leader.
fn delete_superseded_store(it: &Leaving<'_>) -> Option<Next> {
    let a = it.superseding_store()?;
    Some(it.delete_lvs_if(are_all_good_elsewhere(it.here, a)))
}

/// A box that changes pools in place has two copies. The old one is deleted once all copies are usable, and the resource stays
/// up. If the operator chooses the old one instead, the new one is taken down and deleted first.
///
/// Prevents: the old copy's removal takes down the new one. Or the fallback is deleted during the sync.
fn delete_other_pools_copy(it: &Leaving<'_>) -> Option<Next> {
    let Leaving { here, removal, .. } = *it;
    let is_other_pool =
        |leg: &Leg| leg.pool.as_ref().zip(removal.leg.pool.as_ref()).is_some_and(|(own, old)| own != old);
    let (a, leg) = it.own.filter(|(a, leg)| a.id == removal.id && !a.is_meta() && is_other_pool(leg))?;
    if a.goes_on_with() == Some(here.me) && !it.lvs.is_empty() {
        let down =
            Step::Down { resource: removal.resource.clone(), minor: removal.minor, only: Only::Closed };
        return Some(Next::Do([vec![down], it.delete_lvs()].concat()));
    }

    let is_synced = Replica::new(&here.world, a, here.me, leg).is_up_to_date();
    Some(it.delete_lvs_if(is_synced && (a.replicas().count() == 1 || are_all_good_elsewhere(here, a))))
}

/// A box that stays as a diskless leg keeps the resource up. Its detached LV is deleted once all other copies are usable,
/// and one has [outlived](is_outlived) it. A reserve stays: the leader unlinks it, and adds the new copy.
///
/// Prevents: the copy is detached, and another copy's disk dies before its box reports that. The deleted LV had the last data.
fn delete_released_copy(it: &Leaving<'_>) -> Option<Next> {
    let (a, _) = it.diskless_leg()?;
    let is_redundant = are_all_good_elsewhere(it.here, a) && is_outlived(it.here, a, it.removal);
    if is_redundant && it.removal.is_reserve_of(a) && !it.is_empty {
        return Some(if it.removal.is_linked() {
            Next::Do(Vec::new())
        } else {
            Next::Wait(WaitsFor::Replacement)
        });
    }
    Some(it.delete_lvs_if(is_redundant))
}

/// All legs of a removed volume stay up while a peer is Primary.
///
/// Prevents: a program opens the volume just before `rmdir` is committed. The other legs go down, and it loses its quorum or
/// leaves their copies stale.
fn wait_until_closed(it: &Leaving<'_>) -> Option<Next> {
    let up = it.up.filter(|_| it.a.is_none())?;
    Some(Next::Wait(WaitsFor::Closed(primary_peer(it.here, &it.removal.id, up)?)))
}

/// A Primary that fencing has frozen fails its I/O, if its volume was removed, or if it was
/// evicted or outvoted and another copy is usable.
///
/// Prevents: a partitioned Primary freezes, and is evicted. Its programs never return, so the device is never closed or removed.
fn fail_frozen_io(it: &Leaving<'_>) -> Option<Next> {
    fail_frozen(it.here, it.removal).map(Next::Do)
}

fn fail_frozen(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    let is_frozen = |up: &&Resource| up.role == Role::Primary && up.is_frozen_by("fencing");
    let device = here.report.resource(&removal.resource).filter(is_frozen)?.device_of(removal.minor)?;

    // An outvoted copy is never compared, since a Primary never becomes the target of a resync.
    let is_outvoted = here.verdicts.get(&removal.id) == Some(&Verdict::Lost);
    let is_spare = match here.world.intent.assignments.get(&removal.id) {
        // The commit that evicted this copy is on another one, even if that is unreachable.
        Some(a) if a.is_meta() && !removal.is_linked() => true,
        Some(a) => (!removal.is_linked() || is_outvoted) && has_good_elsewhere(here, a),
        // Only a leader knows that the volume was not restored.
        None => here.current,
    };

    let resource = &removal.resource;
    if here.report.drbd_version.is_some_and(DrbdVersion::is_9) {
        return is_spare
            .then(|| vec![Step::DualPrimary { resource: resource.clone(), act: DualStep::Yield }]);
    }
    let detach = (!device.is_diskless()).then(|| Step::DetachByForce { resource: resource.clone() });
    is_spare.then(|| detach.into_iter().chain([Step::ResumeIo { resource: resource.clone() }]).collect())
}

/// A copy that the trash was not to keep stays, if it is UpToDate and either has quorum, or DRBD calls all kept copies worse.
/// The leader then adds it to the trash.
///
/// Prevents: the leader chooses the kept copies from old reports. The only current copy is deleted, and a restore has stale data.
fn keep_for_trash(it: &Leaving<'_>) -> Option<Next> {
    it.here.world.trash_that_needs(it.removal).map(|_| Next::Wait(WaitsFor::Replacement))
}

/// A copy that the trash was to keep, but that has become Inconsistent since, stays up until the leader has dropped it.
///
/// Prevents: a volume is removed while it grows. Once that copy is down, nothing tells it from a good one, and a restore
/// relies on it.
fn await_trash_source(it: &Leaving<'_>) -> Option<Next> {
    it.here.world.trash_that_spares(it.removal).map(|_| Next::Wait(WaitsFor::GoodCopy))
}

/// A copy with data stays while it is not known to be [redundant](is_redundant), and is kept [reachable](needed).
///
/// Prevents: the copy is written after the leader chose to remove it, or the others fail meanwhile. It is deleted with the
/// only current data.
fn keep_needed_copy(it: &Leaving<'_>) -> Option<Next> {
    if it.is_empty
        || it.split_from_leader().is_some()
        || is_redundant(it.here, it.removal, it.up, it.has_file())
    {
        return None;
    }

    let owns_name = it.own.is_none() && !it.is_name_taken;
    Some(steps_or_wait(if owns_name { keep_reachable(it.here, it.removal, it.up) } else { Vec::new() }))
}

/// A linked copy with data is taken down first, and deleted in a later job, after another copy has [outlived](is_outlived) it.
/// So is a copy of a removed volume, after the trash's own copies have been seen again.
///
/// Prevents: the other copy's disk dies in a partition that neither end has noticed yet. This copy still shows it UpToDate,
/// and is deleted.
fn confirm_after_down(it: &Leaving<'_>) -> Option<Next> {
    let Leaving { here, removal, .. } = *it;
    let steps = it.take_down();
    let is_up = !steps.is_empty();

    let may_be_last =
        it.with_data().is_some_and(|a| removal.is_linked() && is_up || !is_outlived(here, a, removal));
    let may_serve_trash = is_up && here.world.kept_instead(removal).is_some()
        || here.world.trash_out_of_sight(removal).is_some();
    (may_be_last || may_serve_trash).then(|| steps_or_wait(steps))
}

/// A copy that the trash keeps, or that is the [reserve](Removal::reserve) of a move, is only taken down. The leader unlinks
/// a reserve next, and [`keep_needed_copy`] then holds it until the new copy is UpToDate.
///
/// Prevents: a removed volume cannot be restored. Or, on DRBD 8.4, the only remaining copy fails during the move.
fn keep_lv(it: &Leaving<'_>) -> Option<Next> {
    let is_reserve = it.removal.reserve && it.removal.is_linked() && it.with_data().is_some();
    (it.removal.keep || is_reserve).then(|| Next::Do(it.take_down()))
}

/// The steps for a removed copy on a box that has had no leader for a while.
pub(super) fn without_leader(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    here.adrift.then(|| fail_frozen(here, removal).or_else(|| enable_election(here, removal)))?
}

/// Without a leader, a removed copy of the cluster store that is linked and isolated comes up again, with the others' new
/// addresses. An unlinked leg goes down. Both go by this box's cached records.
///
/// Prevents: the leader fails while a copy of the store is being removed. The others wait to meet that copy, or for it to be
/// down, so none is ever elected.
fn enable_election(here: &Here<'_>, removal: &Removal) -> Option<Vec<Step>> {
    if removal.resource != META_NAME || !rule::is_on("a removed copy of the store does not block an election")
    {
        return None;
    }

    let up = here.report.drbd.known()?.get(META_NAME);
    if !removal.is_linked() {
        let down =
            Step::Down { resource: removal.resource.clone(), minor: removal.minor, only: Only::Closed };
        return up.filter(|up| up.role == Role::Secondary).map(|_| vec![down]);
    }

    let is_isolated =
        up.is_none_or(|up| up.role == Role::Secondary && !up.peers.values().any(Peer::is_connected));
    let has_data = here.lvs_of(&removal.id, removal.leg.life).iter().any(|(_, lv)| !lv.fresh);
    (is_isolated && has_data).then(|| keep_reachable(here, removal, up)).filter(|steps| !steps.is_empty())
}

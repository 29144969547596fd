//! How long each pool has been missing a disk, and when the box stops waiting for it.
//!
//! A volume group that misses a disk takes no change, so nothing can be made or grown in it. What lay on the
//! disk is removed from it as soon as that is nobody's last copy, the group goes on without the disk, and the
//! copies are made anew where there is room. A disk that was pulled out by mistake has a while to come back.
//! A last copy stays until the operator releases the disk, and the other copies then go to other boxes.
//! What must not go in: how a copy is made (`plan`), and what LVM and DRBD are told (edge).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    report::{Known, Vg},
    util::shared::Shared,
    values::names::PoolName,
};

/// How long a disk that is gone is waited for.
pub const WAIT_MS: u64 = 30_000;
/// A group that still misses it after so long is not about to be repaired.
const STUCK_MS: u64 = 2 * WAIT_MS;

/// What a box remembers of disks that went away while its daemon runs.
#[derive(Clone, Debug, Default)]
pub struct MissingDisks {
    /// The pools whose volume groups were there, or should be.
    seen: BTreeSet<PoolName>,
    /// Since when pools miss disks.
    since_ms: BTreeMap<PoolName, u64>,
    /// Those that have for so long that the disks are given up.
    given_up: BTreeSet<PoolName>,
    /// Those of these that could have been repaired by now.
    stuck: BTreeSet<PoolName>,
    /// Those that have for as long as a box that is away is waited for.
    overdue: BTreeSet<PoolName>,
}

impl MissingDisks {
    /// Time went on, or groups were looked at. Whether more or fewer disks are given up now. `expected`: the
    /// pools that this box has disks for; a disk may have gone while it was off. `hidden`: those of which LVM
    /// is kept from a disk that is there, which is not gone. `heal_after_ms`: how long a box that is away is
    /// waited for. So are the `shared` pools, whose storage may only be locked or late.
    pub fn look<'a>(
        &mut self,
        vgs: &'a Known<Shared<PoolName, Vg>>,
        expected: impl Iterator<Item = &'a PoolName>,
        hidden: &BTreeSet<&PoolName>,
        shared: &BTreeSet<&'a PoolName>,
        heal_after_ms: Option<u64>,
        now_ms: u64,
    ) -> bool {
        let Some(vgs) = vgs.known() else { return false };
        // One that has missing all its disks is not there any more.
        let misses =
            |pool: &PoolName| !hidden.contains(pool) && vgs.get(pool).is_none_or(|vg| vg.missing_pvs > 0);
        let all = vgs.keys().chain(expected).chain(shared.iter().copied());
        self.seen.extend(all.filter(|pool| !self.seen.contains(*pool)).cloned().collect::<Vec<_>>());
        self.since_ms.retain(|pool, _| misses(pool));
        for pool in self.seen.iter().filter(|pool| misses(pool)) {
            self.since_ms.entry(pool.clone()).or_insert(now_ms);
        }
        let missed_for = |ms: u64| -> BTreeSet<PoolName> {
            let for_long = self.since_ms.iter().filter(|(_, since_ms)| now_ms >= since_ms.saturating_add(ms));
            for_long.map(|(pool, _)| pool.clone()).collect()
        };
        let overdue = heal_after_ms.map(|ms| missed_for(ms.max(WAIT_MS))).unwrap_or_default();
        let mut given_up = missed_for(WAIT_MS);
        given_up.retain(|pool| !shared.contains(pool) || overdue.contains(pool));
        let stuck = &missed_for(STUCK_MS) & &given_up;

        let changed = (&given_up, &stuck, &overdue) != (&self.given_up, &self.stuck, &self.overdue);
        (self.given_up, self.stuck, self.overdue) = (given_up, stuck, overdue);
        changed
    }

    /// Some pool misses a disk.
    pub fn misses_any(&self) -> bool {
        !self.since_ms.is_empty()
    }

    /// The pool's missing disks are not waited for any more.
    pub fn is_given_up(&self, pool: &PoolName) -> bool {
        self.given_up.contains(pool)
    }

    /// Something keeps the pool's group from going on without them, such as a last copy.
    pub fn is_stuck(&self, pool: &PoolName) -> bool {
        self.stuck.contains(pool)
    }

    /// They have been missing for as long as a box that is away is waited for.
    pub fn is_overdue(&self, pool: &PoolName) -> bool {
        self.overdue.contains(pool)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_disk_is_waited_for_and_one_that_is_back_is_not_given_up() {
        let pool = PoolName::new("main").unwrap();
        let vgs =
            |missing_pvs| Known::Known(Shared::from([(pool.clone(), Vg { missing_pvs, ..Vg::default() })]));
        let mut missing = MissingDisks::default();
        let look = |missing: &mut MissingDisks, vgs, now_ms| {
            let changed = missing.look(
                &vgs,
                [&pool].into_iter(),
                &BTreeSet::new(),
                &BTreeSet::new(),
                Some(2 * WAIT_MS),
                now_ms,
            );
            (changed, missing.is_given_up(&pool), missing.is_overdue(&pool))
        };
        assert_eq!(look(&mut missing, vgs(1), 5), (false, false, false));
        assert_eq!(look(&mut missing, vgs(1), WAIT_MS + 4), (false, false, false));
        assert!(!look(&mut missing, Known::default(), WAIT_MS + 5).0, "what cannot be seen says nothing");
        assert_eq!(look(&mut missing, vgs(1), WAIT_MS + 5), (true, true, false));
        assert_eq!(look(&mut missing, vgs(1), 2 * WAIT_MS + 5), (true, true, true));
        assert_eq!(look(&mut missing, vgs(0), 2 * WAIT_MS + 6), (true, false, false));
        let gone = || Known::Known(Shared::new());
        assert_eq!(look(&mut missing, gone(), 2 * WAIT_MS + 7), (false, false, false), "it begins anew");
        assert!(!look(&mut MissingDisks::default(), gone(), 0).0);
        assert_eq!(look(&mut missing, gone(), 4 * WAIT_MS + 7), (true, true, true));
    }

    #[test]
    fn a_disk_that_lvm_is_kept_from_is_not_given_up() {
        let pool = PoolName::new("main").unwrap();
        let mut missing = MissingDisks::default();
        let mut look = |hidden: &[&PoolName], now_ms| {
            let (vgs, hidden) = (Known::Known(Shared::new()), hidden.iter().copied().collect());
            missing.look(&vgs, [&pool].into_iter(), &hidden, &BTreeSet::new(), Some(WAIT_MS), now_ms);
            missing.is_given_up(&pool) || missing.is_overdue(&pool)
        };
        assert!(!look(&[&pool], 0) && !look(&[&pool], 2 * WAIT_MS));
        assert!(!look(&[], 2 * WAIT_MS), "it is waited for from when it is gone");
        assert!(look(&[], 3 * WAIT_MS));
        assert!(!look(&[&pool], 3 * WAIT_MS));
    }
}

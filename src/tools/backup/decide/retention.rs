//! Which entries are deleted after a successful run.

use std::collections::BTreeSet;

use holdfast_model::backup::Plan;

use super::listing::{Backup, Listing, shared};

/// What retention knows.
pub(crate) struct Retention<'a> {
    pub(crate) plan: &'a Plan,
    /// From before the run.
    pub(crate) listing: &'a Listing,
    /// The run's backup.
    pub(crate) new: &'a Backup,
    /// The time of the backup that the cluster had recorded before it.
    pub(crate) recorded_s: Option<u64>,
    /// The ids of the groups to whose backups `keep` applies; None for all. Operators can move a volume to another
    /// group, and that must not shorten its retention.
    pub(crate) groups: Option<&'a BTreeSet<String>>,
}

impl Retention<'_> {
    /// The times of the backups that stay because they were made in other groups. Those that name no group count as
    /// made in the first one that is named.
    pub(crate) fn foreign(&self) -> BTreeSet<u64> {
        let all = self.listing.backups();
        let first = all.iter().chain([self.new]).find_map(|it| it.group.as_ref());
        let is_foreign = |it: &&Backup| {
            it.group.as_ref().or(first).zip(self.groups).is_some_and(|(group, own)| !own.contains(group))
        };
        all.iter().filter(is_foreign).map(|it| it.at_s).collect()
    }

    /// The times of the runs whose entries are deleted. `partners` are the backups of the set's other volumes: `keep`
    /// also applies to the instants that all of them have, so that one volume's failures cannot end those.
    pub(crate) fn expired(&self, partners: &[Vec<Backup>]) -> BTreeSet<u64> {
        if !self.listing.is_whole {
            return BTreeSet::new();
        }

        let (foreign, now_s) = (self.foreign(), self.new.at_s);
        let earlier =
            self.listing.backups().into_iter().filter(|it| it.at_s < now_s && !foreign.contains(&it.at_s));
        let own = Vec::from_iter(earlier.chain([self.new.clone()]));
        let complete = BTreeSet::from_iter(own.iter().map(|it| it.at_s));
        let mut kept = self.plan.kept(&complete);
        kept.extend(self.plan.kept(&shared(&own, partners).iter().map(|it| it.at_s).collect()));

        // An unconfirmed entry may be a good backup whose confirmation was lost.
        let was_never_recorded = |at_s| self.recorded_s.is_some_and(|recorded_s| recorded_s < at_s);
        let is_superseded = |at_s| complete.first() < kept.first() && Some(&at_s) < kept.first();
        let is_spare =
            |at_s: &u64| complete.contains(at_s) || was_never_recorded(*at_s) || is_superseded(*at_s);

        let times = self.listing.entries.iter().filter_map(|it| it.at_s());
        times
            .filter(|at_s| *at_s < now_s && !kept.contains(at_s) && !foreign.contains(at_s))
            .filter(is_spare)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::listing::tests::{backup, entry},
        *,
    };

    fn listing(confirmed: &[Backup], unconfirmed: &[u64]) -> Listing {
        let data = confirmed.iter().cloned().chain(unconfirmed.iter().copied().map(backup));
        let notes = confirmed.iter().map(|it| entry("note", None, &it.confirmation()));
        let entries = data.map(|it| entry(&it.entry, None, &it.tags())).chain(notes);
        Listing { entries: entries.chain([entry("foreign", None, "")]).collect(), is_whole: true }
    }

    /// After a backup at 50 in the group `own`.
    fn expired(keep: &str, listing: &Listing, recorded_s: Option<u64>, partners: &[Vec<Backup>]) -> Vec<u64> {
        let (plan, groups) =
            (&Plan::parse(&format!("to=/backup keep={keep}")).unwrap(), &["own".to_owned()].into());
        let new = &Backup { group: Some("own".into()), ..backup(50) };
        Vec::from_iter(Retention { plan, listing, new, recorded_s, groups: Some(groups) }.expired(partners))
    }

    #[test]
    fn only_backups_that_are_known_to_be_spare_expire() {
        // 30 was recorded but has lost its confirmation, 40 was killed, and 90 is from a wrong clock.
        let listing = listing(&[10, 20, 90].map(backup), &[30, 40]);
        assert_eq!(expired("2", &listing, Some(30), &[]), [10, 40]);
        assert_eq!(expired("3", &listing, None, &[]), [0; 0]);
        assert_eq!(expired("1", &Listing { is_whole: false, ..listing }, Some(30), &[]), [0; 0]);
    }

    #[test]
    fn backups_of_another_group_stay() {
        let made_in = |at_s, group: &str| Backup { group: Some(group.into()), ..backup(at_s) };
        let listing = listing(&[backup(10), made_in(20, "archive"), made_in(30, "own")], &[]);
        assert_eq!(expired("1", &listing, Some(30), &[]), [30]);
    }

    #[test]
    fn a_set_keeps_the_instants_that_all_its_volumes_have() {
        let listing = listing(&[10, 20, 30, 40].map(backup), &[]);
        assert_eq!(expired("1", &listing, Some(40), &[[10, 20].map(backup).into()]), [10, 30, 40]);
    }
}

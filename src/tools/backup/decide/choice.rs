//! Which backups a restore uses.

use std::collections::BTreeMap;

use super::listing::{Backup, shared};

/// The backups up to the requested time, oldest first, by volume id.
pub(crate) type Backups = BTreeMap<String, Vec<Backup>>;

fn all(backups: &Backups) -> impl Iterator<Item = (&String, &Backup)> {
    backups.iter().flat_map(|(id, all)| all.iter().map(move |it| (id, it)))
}

/// The newest of all, with its volume's id.
pub(crate) fn newest(backups: &Backups) -> Option<(&String, &Backup)> {
    all(backups).max_by_key(|(_, it)| it.at_s)
}

/// The newest that was made under this name, or else the newest.
pub(crate) fn named<'a>(backups: &'a Backups, name: &str) -> Option<(&'a String, &'a Backup)> {
    all(backups).max_by_key(|(_, it)| (it.name == name, it.at_s))
}

/// The newest backups of these volumes that are from one instant, in the same order.
pub(crate) fn of_set<'a>(backups: &'a Backups, ids: &[String]) -> Option<Vec<&'a Backup>> {
    let members = ids.iter().map(|id| backups.get(id).cloned()).collect::<Option<Vec<_>>>()?;
    let instant = shared(members.first()?, &members).last()?.instant();
    ids.iter().map(|id| backups.get(id)?.iter().rfind(|it| it.instant() == instant)).collect()
}

/// What `restore-all` takes of one volume.
pub(crate) enum Chosen<'a> {
    /// Its newest, or that of its set.
    Consistent(&'a Backup),
    /// Its newest, since each volume of its set has a later one than any that they share. That could be very old.
    Apart(&'a Backup),
}

/// For one volume. `existed` tells the volumes that are restored with it.
pub(crate) fn among_all<'a>(
    backups: &'a Backups,
    id: &str,
    existed: impl Fn(&str) -> bool,
) -> Option<Chosen<'a>> {
    let newest = backups.get(id)?.last()?;
    let ids =
        Vec::from_iter(newest.set.iter().filter(|it| existed(it) && backups.contains_key(*it)).cloned());
    let Some(own) = ids.iter().position(|it| it == id) else { return Some(Chosen::Consistent(newest)) };

    let is_newest =
        |(id, backup): (&String, &&Backup)| backups[id].last().is_some_and(|it| it.at_s == backup.at_s);
    Some(match of_set(backups, &ids) {
        Some(set) if ids.iter().zip(&set).any(is_newest) => Chosen::Consistent(set[own]),
        Some(_) | None => Chosen::Apart(newest),
    })
}

#[cfg(test)]
mod tests {
    use super::{super::listing::tests::backup, *};

    #[test]
    fn a_set_is_restored_from_the_newest_backup_of_its_slowest_volume() {
        let set = ["db", "log"].map(String::from);
        let of =
            |times: &[u64]| times.iter().map(|at_s| Backup { set: set.to_vec(), ..backup(*at_s) }).collect();
        let chosen = |db: &[u64], log: &[u64]| {
            let backups = set.clone().into_iter().zip([of(db), of(log)]).collect();
            set.each_ref().map(|id| match among_all(&backups, id, |_| true) {
                Some(Chosen::Consistent(it)) => Ok(it.at_s),
                Some(Chosen::Apart(it)) => Err(it.at_s),
                None => Err(0),
            })
        };
        assert_eq!(chosen(&[10, 20, 30], &[10, 20]), [Ok(20), Ok(20)]);
        assert_eq!(chosen(&[10, 30], &[10, 31]), [Err(30), Err(31)]);
    }
}

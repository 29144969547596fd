//! Deletes the backups that `keep` does not keep.

use std::collections::BTreeSet;

use holdfast_model::{backup::Plan, values::date::utc};

use super::{
    catalog,
    restic::{IDS_AT_ONCE, Restic},
};
use crate::{
    backup::{
        claim::Claim,
        decide::{init, listing::Backup, retention::Retention},
    },
    client::Tree,
    console::{say, warn},
    failure::{Failure, Kind, Outcome, fail},
};

/// At restic's default of 5%, scattered writes make pruning transfer seven times as much as the backups do.
const MAX_UNUSED: &str = "--max-unused=30%";

/// The ids of the groups that keep the same backups as this plan.
pub(super) fn groups_like(tree: Tree<'_>, plan: &Plan) -> Result<BTreeSet<String>, Failure> {
    let mut ids = BTreeSet::new();
    for group in tree.names("groups")? {
        if tree
            .plan(&group)?
            .is_some_and(|it| (&it.to, &it.keep, it.every_s) == (&plan.to, &plan.keep, plan.every_s))
        {
            ids.insert(tree.read(format!("groups/{group}/id"))?);
        }
    }
    Ok(ids)
}

/// `has_failed`: the previous run, which may have left unused data behind.
pub(super) fn run(
    restic: &Restic,
    claim: &mut Claim<'_>,
    retention: &Retention<'_>,
    has_failed: bool,
) -> Outcome {
    let (name, foreign) = (claim.volume.name.clone(), retention.foreign().len());
    if foreign > 0 {
        warn(format_args!(
            "{name}: {foreign} backups stay, because they were made in a group with another keep; to apply this \
             one: holdfast offsite run --expire {name}"
        ));
    }
    let may_have_garbage = has_failed && retention.listing.is_whole;
    if retention.expired(&[]).is_empty() && !may_have_garbage {
        return Ok(());
    }

    let postpone =
        |it: Failure| warn(format_args!("{name}: old backups stay until the next run: {}", it.text));
    let Ok(partners) = partners(restic, &claim.id, retention.new).map_err(postpone) else { return Ok(()) };
    let times = retention.expired(&partners);
    if times.is_empty() && !may_have_garbage {
        return Ok(());
    }

    // `forget --prune` of restic 0.18 would also remove the data of an entry that it failed to delete (its issue 5233).
    match forget(restic, claim, retention, &times).and_then(|()| restic.run(&["prune", MAX_UNUSED]).map(drop))
    {
        // By a restore, or for half an hour by a box that has died.
        Err(it) if it.kind == Kind::Locked => postpone(it),
        result => result.map_err(|it| it.within("old backups cannot be removed"))?,
    }
    Ok(())
}

/// The backups of each other volume in the set that has some.
fn partners(restic: &Restic, own_id: &str, new: &Backup) -> Result<Vec<Vec<Backup>>, Failure> {
    let mut all = Vec::new();
    for id in new.set.iter().filter(|id| *id != own_id) {
        match restic.site.repository(id).list() {
            Ok(listing) if listing.is_whole => {
                all.extend(Some(listing.backups()).filter(|it| !it.is_empty()))
            }
            Ok(_) => return fail(format!("some entries of {id} cannot be read")),
            Err(it) if it.kind == Kind::Absent && !init::may_list(&catalog::list(&restic.site)?, id) => {}
            Err(it) => return Err(it),
        }
    }
    Ok(all)
}

/// Deletes the entries of these times, but not their data.
fn forget(
    restic: &Restic,
    claim: &mut Claim<'_>,
    retention: &Retention<'_>,
    times: &BTreeSet<u64>,
) -> Outcome {
    let is_expired = |at_s: Option<u64>| at_s.is_some_and(|it| times.contains(&it));
    let ids = Vec::from_iter(
        retention.listing.entries.iter().filter(|it| is_expired(it.at_s())).map(|it| it.id.as_str()),
    );
    if ids.is_empty() {
        return Ok(());
    }

    ids.chunks(IDS_AT_ONCE).try_for_each(|ids| restic.run(&[&["forget"], ids].concat()).map(drop))?;
    if restic.list()?.entries.iter().any(|it| is_expired(it.at_s())) {
        return fail("the target has refused to delete them: allow that, or write keep=all");
    }

    let deleted =
        Vec::from_iter(retention.listing.backups().iter().map(|it| it.at_s).filter(|it| times.contains(it)));
    let text = match deleted[..] {
        [] => None,
        [only] => Some(format!("deleted the backup of {}", utc(only))),
        [first, .., last] => {
            Some(format!("deleted {} backups, from {} to {}", deleted.len(), utc(first), utc(last)))
        }
    };
    if let Some(text) = text {
        say(format_args!("{}: {text}", claim.volume.name));
        claim.state.stored.expired = Some(text);
        claim.save()?;
    }
    Ok(())
}

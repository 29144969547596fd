//! Grants a request without putting it in force, and ends that state: see [`Staged`].

use holdfast_model::{
    intent::{Change, Cluster, Intent, Record, Staged, Txn},
    refusal::Refusal,
    values::names::BoxName,
    wish::{Request, Wish},
};

use super::decide;
use crate::world::World;

/// Whether the wish has to wait until the staged request has ended.
pub fn is_held_up(intent: &Intent, wish: &Wish) -> bool {
    let is_repeated = |staged: &Staged| matches!(wish, Wish::Stage(token, _) if *token == staged.token);
    intent.staged.as_ref().is_some_and(|it| !is_repeated(it)) && !matches!(wish, Wish::Unstage { .. })
}

/// Decides `request` now, and stores the result. There is nothing to stage if it is so already.
pub(super) fn stage(
    world: &World<'_>,
    me: &BoxName,
    by: &BoxName,
    token: u64,
    request: &Request,
) -> Result<Txn, Refusal> {
    let txn = decide(world, me, by, request)?;
    if txn.is_empty() {
        return Ok(txn);
    }
    let staged = Staged { token, by: by.clone(), epoch: world.intent.stamp.epoch, txn };
    Ok(vec![Change::Put(Record::Staged(staged))])
}

/// Puts the request in force if `keep`, else drops it. Empty if it is not staged.
pub fn unstage(intent: &Intent, token: u64, keep: bool) -> Txn {
    let Some(staged) = intent.staged.as_ref().filter(|it| it.token == token) else { return Txn::new() };
    let mut txn = if keep { staged.txn.clone() } else { Txn::new() };
    if staged.epoch != intent.stamp.epoch {
        keep_leadership(intent, &mut txn);
    }
    txn.push(Change::Delete(Staged::KEY.to_owned()));
    txn
}

/// A new leader's first commit names it, and after a takeover changes the copies of the store. Both stand.
fn keep_leadership(intent: &Intent, txn: &mut Txn) {
    txn.retain(|change| !change.is_about_meta());
    for change in txn {
        if let (Change::Put(Record::Cluster(new)), Some(now)) = (change, &intent.cluster) {
            *new = Cluster { leader: now.leader.clone(), named: now.named, ..new.clone() };
        }
    }
}

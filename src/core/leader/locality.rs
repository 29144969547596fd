//! PURE: a box that keeps using a volume without a copy gets one, if the group's `local-after` says so.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Intent, Volume},
    layout::POINT,
    storage::lv_sizes::lvs_size_for,
    values::names::BoxName,
};

use super::{
    place::Wanted,
    replicas::{find_places, has_stray},
    snapshots::is_under_way,
};
use crate::world::{World, links::is_whole, snapshots::THIN_WARN_PERCENT, usage::primaries};

/// A box waits this many times longer for each earlier copy.
const BACK_OFF: u64 = 4;

/// The only box that has the volume open, if it has no copy; and after how many seconds of that it is to get one.
pub fn remote_user<'a>(world: &World<'a>, volume: &Volume) -> Option<(&'a BoxName, u64)> {
    let after_s = world.intent.group_of(volume)?.local_after_s?;
    let a = world.intent.assignments.get(&volume.id)?;
    let [user] = primaries(world, a)[..] else { return None };

    let wait_s = after_s.saturating_mul(BACK_OFF.saturating_pow(times_followed(volume, user).into()));
    a.replicas().all(|on| on != user).then_some((user, wait_s))
}

fn times_followed(volume: &Volume, to: &BoxName) -> u8 {
    volume.followed.get(to).copied().unwrap_or_default()
}

/// The volume with a move of one copy to `user`. None: it is busy or unhealthy, or no such move is as safe as its layout.
///
/// The copy of a former user goes last, so a guest that alternates between two boxes ends with a copy on both.
pub fn follow(world: &World<'_>, volume: &Volume, user: &BoxName, drbd: DrbdVersion) -> Option<Volume> {
    let (a, pool) = (world.intent.assignments.get(&volume.id)?, world.intent.pool_of(volume)?);
    let wanted = Wanted::of(world.intent, volume, &pool, drbd);
    let size = lvs_size_for(a, drbd);
    let usage = world.usage(user, &pool)?.with_copy(size, world.space_for(a, &pool, size));
    let has_space = usage.share() < u64::from(THIN_WARN_PERCENT) * POINT;
    if !has_space
        || !is_settled(world, volume, a, &wanted)
        || wanted.only.is_some_and(|it| !it.contains(user))
    {
        return None;
    }

    let risk = wanted.layout(world, a.replicas()).rate().risk();
    let candidate = |from: &BoxName| {
        let aim = BTreeSet::from_iter(a.replicas().filter(|on| *on != from).chain([user]).cloned());
        let rating = wanted.layout(world, &aim).rate();
        let fits = !find_places(world, a, &Wanted { only: Some(&aim), ..wanted }, 1).0.is_empty();
        (fits && rating.risk() <= risk).then_some((times_followed(volume, from), rating, aim))
    };
    let (.., aim) =
        a.replicas().filter(|on| !is_tied(world.intent, volume, on)).filter_map(candidate).min()?;

    let mut new = Volume { aim: Some(aim), aim_is_automatic: true, ..volume.clone() };
    new.followed.insert(user.clone(), times_followed(volume, user).saturating_add(1));
    Some(new)
}

fn is_settled(world: &World<'_>, volume: &Volume, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    volume.aim.is_none()
        && a.replicas().count() == wanted.replicas
        && is_whole(world, a, wanted.drbd)
        && !has_stray(world, a, wanted)
        && !is_under_way(world.intent, volume)
}

/// The box has a snapshot that cannot follow its copy.
fn is_tied(intent: &Intent, volume: &Volume, on: &BoxName) -> bool {
    intent
        .snapshots_of(volume)
        .any(|it| it.is_kept() && it.on.get(on).is_some_and(|pool| !intent.is_thin(pool)))
}

//! A volume without copies starts as a snapshot, or as another volume that may be in use.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Change, Intent, LiveClone, Record, Round, Snapshot, Txn, Volume},
    refusal::{Errno, Refusal},
    values::{
        names::{BoxName, VolumeName},
        size::Size,
    },
};

use super::{
    copies::{check_growth, check_places},
    find_volume,
    limits::{check_legs, check_replicas, check_store},
    put, refuse,
};
use crate::{
    leader::{clones, live_clones},
    world::World,
};

/// Accepts the request. [`live_clones`] carries it out.
pub(super) fn live(
    world: &World<'_>,
    name: &VolumeName,
    of: &VolumeName,
    round: Round,
    at_s: u64,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let (old, source) = (find_volume(intent, name)?, find_volume(intent, of)?);
    if old.live_clone.as_ref().is_some_and(|it| &it.of == source.first_id() && it.failure.is_none()) {
        return Ok(Txn::new());
    }
    let sizes = source.more.iter().chain([(&0, &source.size)]).filter_map(|(nr, size)| Some((*nr, (*size)?)));
    let new = with_sizes(intent, old, &sizes.collect())?;
    let clone = LiveClone { of: source.first_id().clone(), round, at_s, failure: None };
    let mut txn = live_clones::take_snapshot(world, source, &clone)?;
    txn.extend(put(Record::Volume(Volume { undeployed: true, live_clone: Some(clone.into()), ..new })));
    Ok(txn)
}

/// The volume with the devices of its source. It keeps a larger size of its own.
fn with_sizes(intent: &Intent, old: &Volume, source: &BTreeMap<u16, Size>) -> Result<Volume, Refusal> {
    if intent.is_deployed(old) || old.more.keys().any(|nr| !old.undeployed || !source.contains_key(nr)) {
        let text = format!(
            "{0} has a size or devices already, and only a new volume can become a clone: mkdir \
             volumes/NEW, and write volumes/NEW/from before you set its size",
            old.name
        );
        return refuse(Errno::Exists, text);
    }
    let larger = |(nr, size): (&u16, &Size)| (*nr, old.more.get(nr).copied().flatten().max(Some(*size)));
    Ok(Volume {
        size: old.size.max(source.get(&0).copied()),
        more: source.range(1..).map(larger).collect(),
        ..old.clone()
    })
}

/// Deploys a volume with the data of a snapshot.
pub(in crate::leader) fn make_clone(
    world: &World<'_>,
    me: &BoxName,
    old: &Volume,
    snapshot: &Snapshot,
) -> Result<Txn, Refusal> {
    let sized = with_sizes(world.intent, old, &snapshot.resource.devices)?;
    check_store(world.intent, &old.name)?;
    let peers = snapshot.resource.peers;
    if !old.peers.is_usual() && old.peers != peers {
        let text = format!(
            "{0} has \"{1}\" in its peers file, but a clone inherits {peers} from its snapshot; to accept \
             that: echo default > volumes/{0}/peers",
            old.name, old.peers
        );
        return refuse(Errno::NotSupported, text);
    }
    let drbd = check_replicas(world, me, world.intent.replicas_of(old), peers)?;
    let mut new = Volume { peers, undeployed: false, live_clone: None, ..sized };
    let a = clones::assignment(world, &new, snapshot, None, drbd)?;
    // Else it would move to its group's pool at once, and share nothing with the snapshot.
    let there = a.legs.values().find_map(|leg| leg.pool.clone());
    if new.pool.is_none() && world.intent.pool_of(&new) != there {
        new.pool = there;
    }
    check_legs(world.intent, &new)?;
    check_clone_places(world, &a, &new, drbd).map_err(|why| {
        why.reworded(format!("{} cannot be made from \"{}\": {why}", new.name, snapshot.name))
    })?;
    let aim = clones::emptier_boxes(world, &new, &a, drbd);
    let moving = Volume { aim_is_automatic: aim.is_some(), aim, ..new.clone() };
    let txn: Txn = [Record::Volume(moving), Record::Assignment(a.clone())].map(Change::Put).into();
    let (mut intent, mut grown) = (world.intent.clone(), Assignment { from: None, ..a.clone() });
    intent.apply(&put(Record::Assignment(a.clone())));
    grown.grow_to(&new);
    check_growth(&World { intent: &intent, ..*world }, &a, &grown, &new, drbd).map(|()| txn)
}

/// All copies find a place, as those of a new volume must. But a clone is a way to recover: while a box is away it
/// may start with fewer, and is degraded like any other volume.
fn check_clone_places(
    world: &World<'_>,
    a: &Assignment,
    new: &Volume,
    drbd: DrbdVersion,
) -> Result<(), Refusal> {
    let Err(refusal) = check_places(world, a, new, drbd, false) else { return Ok(()) };
    let mut text = refusal.text.replace("it has a copy on", "it would start on");
    let first = u8::try_from(a.replicas().count()).unwrap_or(u8::MAX);
    if check_places(world, a, &Volume { replicas: Some(first), ..new.clone() }, drbd, false).is_ok() {
        if world.intent.members.keys().any(|on| !world.alive.contains(on)) {
            return Ok(());
        }
        text += &format!(", or request fewer copies (echo {first} > volumes/{}/replicas)", new.name);
    }
    Err(refusal.reworded(text))
}

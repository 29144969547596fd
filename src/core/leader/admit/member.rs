//! Who belongs to the cluster: joining and its token, taking a box out.

use holdfast_model::{
    drbd::numbers::Numbers,
    intent::{Assignment, Change, Cluster, Duty, Intent, Member, Pool, PoolKind, Record, Txn, Volume},
    refusal::{Errno, Refusal},
    util::hex,
    values::{labels::Labels, names::BoxName},
    wish::{KEY_LOST, Request},
};

use super::{
    address::{check_addresses, readdress},
    find_box, put, refuse, rename, snapshot, words,
};
use crate::{
    leader::{
        pairs::give_quorum,
        passed::{reasons, remedies},
        place::Wanted,
        replicas::{add_replicas, find_places, leave_out, take_leg},
        trash,
        voting::{left_to_vote, outvoted},
    },
    world::{
        World,
        blocker::Blocker,
        membership::{behind, is_left_alone},
        replica::Replica,
    },
};

/// Each token lets one box in: the commit that takes it makes the next. The same box may ask again with its
/// token, in case that it was not told.
pub(super) fn join(
    intent: &Intent,
    newcomer: &Member,
    shown: &str,
    request: &Request,
) -> Result<Txn, Refusal> {
    let Some(cluster) = &intent.cluster else {
        return refuse(Errno::ReadOnly, "this box belongs to no cluster");
    };
    let name = &newcomer.name;
    if hex::key(&newcomer.public_key).is_none() {
        return refuse(Errno::Invalid, format!("{name} shows no valid public key in its join request"));
    }
    let again = intent.members.get(name).filter(|m| m.public_key == newcomer.public_key);
    let again = again.filter(|m| m.token.as_deref() == Some(shown) && !m.leaving);
    if again.is_none() && shown != cluster.join_secret {
        let mut used = intent.join_secrets().filter(|(secret, _)| *secret == shown);
        let by = used.find_map(|(_, by)| Some(format!("was already used by {}", by?.name)));
        return refuse(
            Errno::NotPermitted,
            format!(
                "the token that {name} presented {}: each token admits one box; run cat /cluster/token on \
                 a member for the current one",
                by.unwrap_or_else(|| "is not the current one".to_owned())
            ),
        );
    }
    // After `rebuild`, or `lost` in its `key`, a member has none: whoever has a token and comes first under that name
    // is it.
    if again.is_none() && intent.members.get(name).is_some_and(|there| !there.public_key.is_empty()) {
        return refuse(
            Errno::Exists,
            format!(
                "a box named {name} belongs to the cluster already; if this is that box with a new system disk, echo \
                 lost > nodes/{name}/key, and join with a new token; to replace it, rmdir nodes/{name}, \
                 wait until it is gone, and join with a new token; otherwise change this box's host name \
                 and reuse the token"
            ),
        );
    }
    if let Some(there) = again {
        return readdress(intent, there, Member { address: newcomer.address, ..there.clone() });
    }
    rename::check_no_alias(intent, name)?;
    let new = Member::new(name.clone(), newcomer.public_key.clone(), newcomer.address);
    let mut member =
        intent.members.get(name).cloned().unwrap_or(Member { rank: Some(intent.free_rank()), ..new });
    (member.public_key, member.address) = (newcomer.public_key.clone(), newcomer.address);
    (member.token, member.level) = (Some(shown.to_owned()), newcomer.level);
    member.second = member.second.filter(|second| *second != newcomer.address);
    member.uses.extend(newcomer.uses.clone());
    check_addresses(intent, &member)?;
    Ok(vec![Change::Put(Record::Member(member)), new_token(cluster, request)])
}

/// From this commit on the present token lets nobody in.
fn new_token(cluster: &Cluster, request: &Request) -> Change {
    let join_secret = request.seed.to_ascii_lowercase();
    Change::Put(Record::Cluster(Cluster { join_secret, ..cluster.clone() }))
}

/// The box makes the key itself, when it hears of this: no other ever has its secret half. Whoever got hold
/// of the old one has the box's store, and with it the token.
pub(super) fn set_key(
    world: &World<'_>,
    name: &BoxName,
    key: Option<&str>,
    request: &Request,
) -> Result<Txn, Refusal> {
    let (intent, old) = (world.intent, find_box(world.intent, name)?);
    let new_key = match key {
        Some(KEY_LOST) => return forget_key(world, old, request),
        Some(key) if key == old.public_key => false,
        Some(_) => {
            return refuse(
                Errno::Invalid,
                format!(
                    "this is not the key of {name}: each box generates its own; write \"new\" to rotate it"
                ),
            );
        }
        None if old.public_key.is_empty() => {
            return refuse(
                Errno::Busy,
                format!("{name} has to join again first, since its key is lost; joining generates a new key"),
            );
        }
        None if old.leaving => {
            return refuse(Errno::Busy, format!("{name} is being removed, so its key cannot be changed"));
        }
        None => true,
    };
    if old.new_key == new_key {
        return Ok(Txn::new());
    }
    let mut txn = put(Record::Member(Member { new_key, ..old.clone() }));
    txn.extend(intent.cluster.iter().filter(|_| new_key).map(|cluster| new_token(cluster, request)));
    Ok(txn)
}

/// The box keeps its copies and settings, and may join again with another key. The token changes, since the old disk has it.
fn forget_key(world: &World<'_>, old: &Member, request: &Request) -> Result<Txn, Refusal> {
    let name = &old.name;
    if world.alive.contains(name) || old.leaving {
        let why = if old.leaving {
            "is being removed: rmdir it again, and join"
        } else {
            "is running: to rotate its key, write new"
        };
        return refuse(Errno::Busy, format!("\"{KEY_LOST}\" is for a reinstalled box, and {name} {why}"));
    }

    let mut txn = put(Record::Member(Member { public_key: String::new(), new_key: false, ..old.clone() }));
    txn.extend(world.intent.cluster.iter().map(|cluster| new_token(cluster, request)));
    Ok(txn)
}

/// A box is only emptied where all that is on it finds room elsewhere.
pub(super) fn set_duty(world: &World<'_>, name: &BoxName, duty: Duty) -> Result<Txn, Refusal> {
    let old = find_box(world.intent, name)?;
    if old.leaving {
        return refuse(Errno::Busy, format!("{name} is being removed, which already moves its copies away"));
    }
    if old.duty == duty {
        return Ok(Txn::new());
    }
    let txn = put(Record::Member(Member { duty, ..old.clone() }));
    if duty == Duty::Drain {
        check_room(world, name, &txn)?;
    }
    Ok(txn)
}

pub(super) fn set_labels(intent: &Intent, name: &BoxName, labels: &Labels) -> Result<Txn, Refusal> {
    let old = find_box(intent, name)?;
    let new = Member { labels: labels.clone(), ..old.clone() };
    Ok(if &new == old { Txn::new() } else { put(Record::Member(new)) })
}

/// Each copy on the box is given a place on another, after the ones before it. `txn`: what keeps the box from
/// getting it back.
fn check_room(world: &World<'_>, name: &BoxName, txn: &Txn) -> Result<(), Refusal> {
    let mut intent = world.intent.clone();
    intent.apply(txn);
    let (mut stuck, mut next) = (Vec::new(), None);
    for a in world.intent.assignments.values() {
        let pool = a.legs.get(name).and_then(|leg| leg.pool.as_ref());
        // The cluster's own state may stay: it is small, and has a copy wherever there can be one.
        let (Some(pool), Some(volume)) = (pool, world.intent.volume_of(a)) else { continue };
        let replicas = usize::from(world.intent.replicas_of(volume));
        let Some(drbd) = world.drbd(name) else { continue };
        if a.replicas().count() > replicas {
            continue;
        }
        let volume = &Volume { aim: None, ..volume.clone() }; // a move does not keep a box from being emptied
        let wanted = Wanted::of(&intent, volume, pool, drbd);
        let (boxes, why) = find_places(&World { intent: &intent, ..*world }, a, &wanted, 1);
        if boxes.is_empty() {
            next.get_or_insert_with(|| remedies(&intent, volume, &why, replicas.saturating_sub(1)));
            stuck.push(format!("{}: {}", a.name(), reasons(&why)));
        }
        let mut moved = a.clone();
        add_replicas(&intent, &mut moved, &boxes, pool);
        intent.apply(&put(Record::Assignment(moved)));
    }
    let Some(next) = next else { return Ok(()) };
    refuse(
        Errno::NoSpace,
        format!("{name} cannot be emptied: no other box has space for {}; {next}", stuck.join(" / ")),
    )
}

/// `rmdir nodes/BOX`. A box that is heard first removes what it has; one that is away is taken out at once,
/// and what it has stays on it, used by nobody. Written again for one that was to remove what it has, and
/// went away: the same.
pub(super) fn remove(
    world: &World<'_>,
    me: &BoxName,
    name: &BoxName,
    request: &Request,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let member = find_box(intent, name)?;
    if name == me {
        return refuse(
            Errno::Busy,
            format!(
                "{name} leads, and the leader cannot be removed: choose another leader first (echo BOX > \
                 /cluster/preferred-leader)"
            ),
        );
    }
    let heard = world.alive.contains(name);
    if member.leaving && heard {
        return Ok(Txn::new());
    }
    // One that is gone for good may be what the other waits for.
    let waits = |m: &&Member| heard || left_to_vote(world, &m.name).is_none();
    if !member.leaving
        && let Some(other) = intent.members.values().filter(|m| m.leaving).find(waits)
    {
        return refuse(
            Errno::Busy,
            format!(
                "{name} cannot be removed while {0} is being removed: wait until nodes/{0} is gone, or see \
                 health",
                other.name
            ),
        );
    }
    check_members(world, name)?;
    if member.leaving {
        check_orders(world, name)?;
    }
    check_legs(world, name)?;
    snapshot::check_none_only_on(world, name)?;
    let kept = intent.trash.values().filter(|removed| removed.assignment.legs.contains_key(name));
    // What a box that is gone has yet to put into the trash goes with it.
    let (never, kept): (Vec<_>, Vec<_>) = kept
        .partition(|removed| removed.unseen && !heard && intent.removal_into(&removed.volume.id).is_some());
    let kept: Vec<_> =
        kept.into_iter().map(|removed| (removed, trash::without(world, removed, name))).collect();
    if let Some((removed, _)) = kept.iter().find(|(_, without)| without.is_none()) {
        return refuse(
            Errno::Busy,
            format!(
                "{name} cannot be removed: no other copy of trash/{0} is reachable; if that volume is not \
                 needed, rmdir trash/{0} first",
                removed.label()
            ),
        );
    }
    let mut txn = if heard {
        put(Record::Member(Member { leaving: true, ..member.clone() }))
    } else {
        take_out(intent, member, request)
    };
    txn.extend(never.into_iter().map(|removed| Change::Delete(Record::Trash(removed.clone()).key())));
    let kept = kept.into_iter().filter_map(|(_, without)| without).flatten();
    txn.extend(kept.filter(|change| heard || matches!(change, Change::Put(Record::Trash(_)))));
    if heard && let Some(cluster) = intent.cluster.as_ref().filter(|c| c.preferred.as_ref() == Some(name)) {
        txn.push(Change::Put(Record::Cluster(Cluster { preferred: None, ..cluster.clone() })));
    }
    let disks = intent.disks.iter().filter(|(_, wish)| &wish.on == name);
    txn.extend(disks.map(|(key, _)| Change::Delete(key.clone())));
    for volume in intent.volumes.values().filter(|volume| volume.clients.contains(name)) {
        let mut volume = volume.clone();
        volume.clients.remove(name);
        txn.push(Change::Put(Record::Volume(volume)));
    }
    Ok(take_legs(world, name, txn))
}

/// `txn`, and each resource without the box. One that is heard is ordered to take its legs down, and votes until then.
/// For one that is not, tie-breakers come at once.
fn take_legs(world: &World<'_>, name: &BoxName, mut txn: Txn) -> Txn {
    let heard = world.alive.contains(name);
    let mut intent = world.intent.clone();
    intent.apply(&txn);
    let has_part = |a: &&Assignment| world.intent.with_leaving(a).legs.contains_key(name);
    for old in world.intent.assignments.values().filter(has_part) {
        let mut a = old.clone();
        let removal = take_leg(&mut a, name).filter(|_| heard);
        txn.extend(removal.map(|removal| Change::Put(Record::Removal(removal))));
        if let Some(volume) = intent.volume_of(old).filter(|_| !heard) {
            world.intent.with_leaving(old).legs.get(name).inspect(|leg| leave_out(world, &mut a, name, leg));
            give_quorum(&World { intent: &intent, ..*world }, &mut a, volume);
        }
        if &a != old {
            let change = put(Record::Assignment(a));
            intent.apply(&change);
            txn.extend(change);
        }
    }
    txn
}

/// The member's record, the orders for it, and what it could join with again. One that is heard goes later,
/// when nothing is left on it.
fn take_out(intent: &Intent, member: &Member, request: &Request) -> Txn {
    let removals = intent.removals.iter().filter(|(_, removal)| removal.on == member.name);
    let mut txn: Txn = removals.map(|(key, _)| Change::Delete(key.clone())).collect();
    txn.push(Change::Delete(Record::Member(member.clone()).key()));
    let preferred = |c: &Cluster| c.preferred.clone().filter(|name| name != &member.name);
    let cluster = intent.cluster.iter().map(|c| Cluster { preferred: preferred(c), ..c.clone() });
    txn.extend(cluster.map(|cluster| new_token(&cluster, request)));
    txn
}

/// Whether those that stay can be counted without it, whatever it has.
fn check_members(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    check_known(world, name)?;
    check_majority(world, name)?;
    check_votes(world, name)?;
    check_met(world, name)
}

/// Of those that stay, most have to be there: what is decided without them could cut off more than one box.
fn check_majority(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let staying = || world.intent.staying().map(|m| &m.name).filter(|n| *n != name);
    let (there, away): (Vec<_>, Vec<_>) =
        staying().partition(|n| world.current(n).is_some_and(|report| report.drbd.known().is_some()));
    if there.len() * 2 > there.len() + away.len() || is_left_alone(world, name) {
        return Ok(());
    }
    refuse(
        Errno::ReadOnly,
        format!(
            "{name} cannot be removed now: at least half of the remaining boxes are unreachable ({}); \
             bring them back first",
            words(away.into_iter())
        ),
    )
}

/// One step at a time: who does not know the last one might be counted with others who do not.
fn check_known(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let behind = behind(world, name);
    if behind.is_empty() {
        return Ok(());
    }
    refuse(
        Errno::Busy,
        format!(
            "{name} cannot be removed yet: the last membership change may not have reached {}, and \
             overlapping changes could cause a split brain; bring back the unreachable boxes or add a box, \
             then try again",
            words(behind.into_iter())
        ),
    )
}

/// What it has granted (8.4) goes with it: who was granted something must not come to be outvoted by that.
fn check_votes(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let others = world.intent.members.keys().filter(|other| *other != name).collect();
    let Some(a) = outvoted(world, &others) else { return Ok(()) };
    let what = if a.is_meta() { "the cluster store" } else { a.name() };
    refuse(
        Errno::Busy,
        format!(
            "{name} cannot be removed now: without {name}, there might be no majority to decide which copy \
             of {what} is current; reconnect {} first",
            words(a.replicas())
        ),
    )
}

/// Two boxes have no majority that can lose one: votes have to end with the third box.
fn check_met(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let Some(a) = left_to_vote(world, name) else { return Ok(()) };
    let what = if a.is_meta() { "the cluster store" } else { a.name() };
    refuse(
        Errno::Busy,
        format!(
            "{name} cannot be removed now: only two boxes would remain, so the copies of {what} on {} must \
             both be UpToDate and connected; bring them back first, or remove the box that is permanently \
             lost",
            words(a.replicas())
        ),
    )
}

/// The copies that a box was to remove when it went away.
fn check_orders(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let intent = world.intent;
    let of = intent.removals.values().filter(|l| &l.on == name && l.is_linked());
    let left = of.filter_map(|l| Some(Replica::new(world, intent.assignments.get(&l.id)?, name, &l.leg)));
    let lost = left.filter_map(|copy| match copy.a.born && !copy.is_redundant() {
        _ if copy.runs_without_daemon() => Some((Blocker::RunsOn, copy.a)),
        true => Some((Blocker::Last, copy.a)),
        false => copy.may_have_votes().then_some((Blocker::Voted, copy.a)),
    });
    refuse_held(world, name, &lost.collect::<Vec<_>>())
}

fn check_legs(world: &World<'_>, name: &BoxName) -> Result<(), Refusal> {
    let legs = world.intent.assignments.values().filter_map(|a| Replica::of(world, a, name));
    let held: Vec<_> = legs.filter_map(|leg| Some((leg.blocker()?, leg.a))).collect();
    refuse_held(world, name, &held)
}

fn refuse_held(world: &World<'_>, name: &BoxName, held: &[(Blocker, &Assignment)]) -> Result<(), Refusal> {
    let Some(first) = held.iter().map(|(blocker, _)| *blocker).min() else { return Ok(()) };
    let of = held.iter().filter(|(blocker, _)| *blocker == first).map(|(_, a)| *a);
    let what = of.map(|a| if a.is_meta() { "the cluster store" } else { a.name() });
    let what = what.collect::<Vec<_>>().join(", ");
    let why = match first {
        Blocker::InUse => format!(
            "in use there: {what}; unmount it, then repeat rmdir nodes/{name}. DRBD 8.4 also needs a \
             demotion, once the volume is unmounted or {name} is off: echo secondary > \
             volumes/VOL/on/{name}/role"
        ),
        Blocker::RunsOn => format!(
            "holdfast is stopped there, but DRBD still runs {what}; start holdfast there, power {name} \
             off, or run drbdadm down all there"
        ),
        Blocker::Unborn => {
            format!("still being created: {what}; wait until that volume is ready, or rmdir the volume")
        }
        Blocker::Last => {
            let without = match world.alive.contains(name) {
                true => String::new(),
                false => format!(
                    "; if only its system disk is lost, echo lost > nodes/{name}/key, and join it again; if {name} \
                     is permanently lost, recover from another copy (echo only BOX > \
                     volumes/VOL/check); if there is none, rmdir volumes/VOL"
                ),
            };
            format!(
                "it has the last known UpToDate copy of {what}; bring the other copies back, or move this \
                 one (mv volumes/VOL/on/{name} volumes/VOL/on/BOX), and wait until the volume is \
                 ready{without}"
            )
        }
        Blocker::Voted => format!(
            "its copy of {what} may be the newest, according to the other boxes; bring the box back first"
        ),
        Blocker::Broken => format!(
            "{what} might stop without that box, because the other boxes are not all connected and \
             UpToDate; bring them back first, or wait for the resync"
        ),
    };
    refuse(Errno::Busy, format!("{name} cannot be removed: {why}"))
}

/// A member that tells what it found on itself. What the cluster knows already stays as it is; what does not
/// fit to that is left out, whole, and so stays as it is on that box.
pub(super) fn bring(
    intent: &Intent,
    member: &Member,
    shown: &str,
    records: &[Record],
    request: &Request,
) -> Result<Txn, Refusal> {
    let mut txn = join(intent, member, shown, request)?;
    let mut tip = intent.clone();
    tip.apply(&txn);
    let mut take = |tip: &mut Intent, record: Record| {
        let change = Change::Put(record);
        tip.apply(std::slice::from_ref(&change));
        txn.push(change);
    };
    for record in records {
        let is_new = match record {
            Record::Member(m) => {
                m.public_key.is_empty()
                    && !tip.members.contains_key(&m.name)
                    && rename::check_no_alias(&tip, &m.name).is_ok()
                    && tip
                        .members
                        .values()
                        .all(|there| there.addresses().all(|a| m.addresses().all(|b| a != b)))
            }
            Record::Pool(pool) => rename::check_pool_name(&tip, &pool.name).is_ok(),
            Record::Disk(wish) => wish.on == member.name && !tip.disks.contains_key(&record.key()),
            Record::Cluster(_)
            | Record::Group(_)
            | Record::Volume(_)
            | Record::Assignment(_)
            | Record::Removal(_)
            | Record::Trash(_)
            | Record::Snapshot(_)
            | Record::Stamp(_)
            | Record::Done(_)
            | Record::Staged(_) => false,
        };
        if is_new {
            take(&mut tip, record.clone());
        }
        // Only a box with a copy in it can tell that a pool is thin; a rebuild has found the names of those.
        if let Record::Pool(Pool { name, kind, .. }) = record
            && kind.is_thin()
            && let Some(known) = tip.pools.get(name).filter(|known| known.kind == PoolKind::Lvm).cloned()
            && intent.members.contains_key(&member.name)
        {
            take(&mut tip, Record::Pool(Pool { kind: *kind, ..known }));
        }
    }
    let theirs = Intent::from_records(records.iter().cloned());
    for a in theirs.assignments.values() {
        let volume = theirs.volume_of(a);
        if let Some(volume) = volume.filter(|volume| may_be_brought(&tip, member, volume, a)) {
            take(&mut tip, Record::Volume(volume.clone()));
            // Whoever says otherwise: no copy of what was found is declared the first.
            take(&mut tip, Record::Assignment(Assignment { born: true, ..a.clone() }));
        }
    }
    Ok(txn)
}

/// Nothing that the cluster knows, or still removes, has its name or one of its numbers, and all that it
/// names is known.
fn may_be_brought(tip: &Intent, member: &Member, volume: &Volume, a: &Assignment) -> bool {
    let taken = tip.assignments.values().any(|other| {
        other.id == a.id || other.resource == a.resource || other.minor == a.minor || other.port == a.port
    });
    let leaving = tip.removals.values().any(|l| l.id == a.id || l.minor == a.minor || l.port == a.port);
    let known = a.legs.iter().all(|(name, leg)| {
        tip.members.contains_key(name) && leg.pool.as_ref().is_none_or(|pool| tip.pools.contains_key(pool))
    });
    let numbers = Numbers { minor: a.minor, port: a.port }.are_given_out();
    let is_its = volume.name.as_str() == a.name()
        && volume.size == Some(a.size)
        && volume.more == a.more.iter().map(|(nr, size)| (*nr, Some(*size))).collect();
    let is_there = a.legs.contains_key(&member.name) && tip.groups.contains_key(&volume.group);
    let other = tip.volumes.contains_key(&volume.name) || tip.volumes.values().any(|v| v.id == volume.id);
    !a.is_meta() && !taken && !leaving && known && numbers && is_its && is_there && !other
}

//! Volumes: made, changed, renamed, removed.

use holdfast_model::{
    drbd::{DrbdVersion, bitmaps::Peers, numbers::DEVICES_MAX, options::Options},
    intent::{Assignment, Change, Intent, Place, Record, Txn, Volume, is_majority_of_use},
    mutant,
    refusal::{Errno, Refusal, quote},
    values::{
        labels::Spread,
        names::{BoxName, GroupName, VolumeId, VolumeName},
        size::Size,
        typed::check_is_no_word,
    },
    wish::{DeviceChange, Or, Request, VolumeChange},
};

use super::{
    copies::{asks_for_places, check_growth, check_place, check_places, check_zones},
    deploy, find_group, find_pool, find_staying, find_volume,
    limits::{check_legs, check_replicas, check_store},
    one_copy, put, refuse, snapshot, words,
};
use crate::{
    leader::{
        assign::assign_volume, dropped, dual_primary::can_share, new_resource::first_assignment,
        place::replicas_max, sectors, trash,
    },
    world::{World, links::newest_is_lost, replica::Replica, usage::opener},
};

/// One LVM extent. A smaller size has to be whole pages: any other is most likely a number without its unit.
const VOLUME_MIN: Size = Size(4 << 20);
/// Clients of a volume: DRBD 9 has 32 node ids, and replicas, tie-breakers and those that leave need some,
/// too.
const CLIENTS_MAX: usize = 16;

pub(super) fn make(intent: &Intent, name: &VolumeName, request: &Request) -> Result<Txn, Refusal> {
    let Some(id) = VolumeId::parse(request.id_digits()) else {
        return refuse(Errno::Invalid, "the request carries no id");
    };
    match intent.volumes.get(name) {
        Some(there) if there.id == id => return Ok(Txn::new()),
        Some(_) => return refuse(Errno::Exists, format!("volume {name} exists")),
        None => check_name(name)?,
    }
    check_store(intent, name)?;
    let secret = request.secret_digits().chars().take(32).collect();
    let mut volume = Volume::new(name.clone(), id, secret, GroupName::new("default")?);
    if intent.check_every_s(&volume).is_some() {
        volume.check_from_s = request.at_s;
    }
    Ok(put(Record::Volume(volume)))
}

fn check_name(name: &VolumeName) -> Result<(), Refusal> {
    name.check_new().and_then(|()| check_is_no_word("volume", name.as_str()))
}

/// The same for `mv`, which would explain EINVAL as a move of a directory into itself.
pub(super) fn check_other_name(name: &VolumeName) -> Result<(), Refusal> {
    check_name(name).map_err(|refusal| Refusal::new(Errno::NotPermitted, refusal.text))
}

pub(super) fn remove(world: &World<'_>, name: &VolumeName, request: &Request) -> Result<Txn, Refusal> {
    let volume = find_volume(world.intent, name)?;
    if volume.hold {
        return refuse(
            Errno::Busy,
            format!(
                "{name} is held (protected from removal): to remove it, echo 0 > volumes/{name}/hold, then \
                 rmdir again"
            ),
        );
    }
    let mut txn = snapshot::remove_with(world.intent, volume)?;
    txn.push(Change::Delete(Record::Volume(volume.clone()).key()));
    if let Some(a) = world.intent.assignments.get(&volume.id) {
        txn.extend(remove_copies(world, volume, a, request)?);
    }
    Ok(txn)
}

/// Puts all copies into the trash, unless the volume may be in use.
pub(super) fn remove_copies(
    world: &World<'_>,
    volume: &Volume,
    a: &Assignment,
    request: &Request,
) -> Result<Txn, Refusal> {
    let name = &volume.name;
    if let Some((on, why)) = a.legs.keys().find_map(|on| Some((on, world.current(on)?.drbd.why()?))) {
        return refuse(
            Errno::Busy,
            format!("whether {name} is in use is unknown: {on} cannot read DRBD's state ({why}); try again"),
        );
    }
    // An evicted box is not waited for. If it does have the device open, it keeps its copy up until that is closed.
    let seen = || Replica::all(world, a).find(Replica::is_seen_in_use).map(|leg| leg.on);
    if let Some(on) = opener(world, a, volume).filter(|on| !world.is_evicted(on)).or_else(seen) {
        let evict = format!("if {on} is dead, rmdir again once it is evicted (see heal-after)");
        let text = match (world.drbd(on).is_some_and(DrbdVersion::is_9), &volume.primary) {
            (true, _) if seen().is_none() => {
                format!("{name} is in use on {on}: unmount it there, then rmdir again; {evict}")
            }
            (true, _) => format!("{name} is in use on {on}: unmount it there, then rmdir again"),
            (false, Some(_)) => format!(
                "{name} is in use on {on}: unmount it there, or make sure that {on} is off; then echo \
                 secondary > volumes/{name}/on/{on}/role, and rmdir again"
            ),
            (false, None) if !world.alive.contains(on) => {
                format!(
                    "{name} may be in use on {on}, which is away: bring {on} back, then rmdir again; {evict}"
                )
            }
            (false, None) => format!("{name} is still being closed on {on}: try again in a few seconds"),
        };
        return refuse(Errno::Busy, text);
    }
    if trash::is_kept(world.intent, a) && !trash::keeps_a_copy(world, a) {
        let mut begun = Replica::copies(world, a).filter(|copy| !copy.is_awaited()).peekable();
        if begun.peek().is_some() && begun.all(|copy| copy.has_disk()) {
            return refuse(
                Errno::Busy,
                format!(
                    "{name} cannot go to the trash now: no copy is known to be UpToDate; wait until its \
                     copies have connected, or follow volumes/{name}/health, then rmdir again"
                ),
            );
        }
        // A copy that goes to the trash by itself needs a port.
        first_assignment(world, volume, a.size)?;
    }
    let mut txn = vec![Change::Delete(Record::Assignment(a.clone()).key())];
    txn.extend(trash::put_away(world, volume, a, request.at_s));
    if a.born {
        txn.extend(dropped::keep_apart(world, volume, a, request));
    }
    Ok(txn)
}

/// In the tree, and in /dev/holdfast. DRBD and LVM keep the name that they know it by, so it may be in use.
pub(super) fn rename(intent: &Intent, name: &VolumeName, to: &VolumeName) -> Result<Txn, Refusal> {
    let volume = find_volume(intent, name)?;
    if intent.volumes.contains_key(to) {
        return refuse(Errno::Exists, format!("volume {to} exists: choose another name"));
    }
    check_other_name(to)?;
    let mut txn = vec![Change::Delete(Record::Volume(volume.clone()).key())];
    txn.push(Change::Put(Record::Volume(Volume { name: to.clone(), ..volume.clone() })));
    if let Some(a) = intent.assignments.get(&volume.id) {
        let mut a = a.clone();
        a.rename(to);
        txn.push(Change::Put(Record::Assignment(a)));
    }
    Ok(txn)
}

/// The same for a volume, whose number of replicas may be nobody's word but that of its place.
fn check_replicas_of(world: &World<'_>, me: &BoxName, new: &Volume) -> Result<DrbdVersion, Refusal> {
    if let (Place::Boxes(boxes), None, Some(drbd)) = (&new.place, new.replicas, world.drbd(me))
        && boxes.len() > replicas_max(drbd, new.peers)
    {
        return refuse(
            Errno::NotSupported,
            format!(
                "place \"{}\" names {} boxes, but DRBD {drbd} supports at most {max} replicas here; name \
                 {max} or fewer, or write {max} into replicas first",
                words(boxes.iter()),
                boxes.len(),
                max = replicas_max(drbd, new.peers)
            ),
        );
    }
    check_replicas(world, me, world.intent.replicas_of(new), new.peers)
}

/// Metadata are made once, and only DRBD 9's have room for several peers.
fn check_peers(world: &World<'_>, me: &BoxName, old: &Volume, peers: Peers) -> Result<(), Refusal> {
    let name = &old.name;
    match world.drbd(me) {
        _ if peers == old.peers => Ok(()),
        Some(drbd) if !drbd.is_9() && !peers.is_usual() => refuse(
            Errno::NotSupported,
            format!("\"{peers}\" peers require DRBD 9, and this is {drbd}; leave peers at its default"),
        ),
        _ if world.intent.is_deployed(old) => refuse(
            Errno::NotSupported,
            format!(
                "\"{peers}\" peers can no longer be set: the metadata of {name} was created for {} peers; \
                 mkdir another volume, and set peers before you set its size",
                old.peers
            ),
        ),
        Some(_) | None => Ok(()),
    }
}

pub(super) fn change(
    world: &World<'_>,
    me: &BoxName,
    name: &VolumeName,
    change: &VolumeChange,
    at_s: u64,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let old = find_volume(intent, name)?;
    if let Some(group) = &change.group {
        find_group(intent, group)?;
    }
    if let Some(Or::Set(pool)) = &change.pool {
        find_pool(intent, pool)?;
    }
    if let Some(Place::Boxes(boxes)) = &change.place {
        // A box that was named before may have been removed since: what is read may be written back.
        let was_named = |b: &BoxName| old.named().is_some_and(|old| old.contains(b));
        let new = boxes.iter().filter(|b| !was_named(b));
        new.map(|b| find_staying(intent, b)).try_for_each(|found| found.map(drop))?;
    }
    if let Some(options) = &change.options {
        check_options(world, me, options)?;
    }
    if let Some(peers) = change.peers {
        check_peers(world, me, old, peers)?;
    }
    if let Some(size) = change.size {
        check_size(name.as_str(), old.size.filter(|_| intent.is_deployed(old)), size)?;
    }
    for (nr, change) in &change.devices {
        check_device(intent, old, *nr, change)?;
    }
    if let Some(Or::Set(spread)) = &change.spread
        && old.spread.as_ref() != Some(spread)
    {
        check_spread(intent, spread)?;
    }
    if let Some((on, wanted)) = &change.client {
        check_client(world, me, old, on, *wanted)?;
    }
    if change.two_primaries_s.is_some_and(|for_s| for_s > 0) || change.two_primaries_always == Some(true) {
        check_two_primaries(world, me, name)?;
    }
    let mut new = old.clone();
    change.apply(&mut new);
    if let Some(asked) = change.sector_size {
        new.sector_size = sectors::admit(world, old, asked)?;
    }
    if change.two_primaries_s.is_some_and(|for_s| for_s > 0) {
        new.two_primaries_at_s = at_s;
    }
    if &new == old {
        return Ok(Txn::new());
    }
    deploy::check(intent, old, &new)?;
    if let Some((nr, _)) = new.more.iter().find(|(_, size)| intent.is_deployed(&new) && size.is_none()) {
        return refuse(
            Errno::Invalid,
            format!(
                "{name} is built with all its devices at once, and device {nr} has no size yet: write \
                 volumes/{name}/devices/{nr}/size first, or rmdir volumes/{name}/devices/{nr}"
            ),
        );
    }
    let drbd = check_replicas_of(world, me, &new)?;
    check_legs(intent, &new)?;
    let built = intent.assignments.get(&new.id);
    if built.is_none() && intent.is_deployed(&new) || new.clients.len() > old.clients.len() {
        check_store(intent, name)?;
    }
    check_zones(intent, old, &new)?;
    check_place(intent, old, &new, built)?;
    if let Some(a) = built {
        // A clone grows only once it is made, and needs the room all the same.
        let a = &Assignment { from: None, ..a.clone() };
        let mut later = a.clone();
        later.grow_to(&new);
        if &later != a {
            snapshot::check_may_grow(intent, old)?;
        }
        check_growth(world, a, &later, &new, drbd)?;
        if asks_for_places(intent, old, intent, &new) {
            check_places(world, &later, &new, drbd, change.once)?;
        }
        if change.stays_redundant {
            one_copy::check_move(world, &new)?;
        }
    }
    let more = match change.near.as_ref().filter(|_| built.is_none()) {
        Some(near) => deploy::assign_near(world, &new, near, drbd)?,
        None => assign_volume(world, &new, drbd, &mut None)?,
    };
    let bytes = |v: &Volume| {
        v.size.iter().chain(v.more.values().flatten()).map(|size| size.bytes()).fold(0, u64::saturating_add)
    };
    // 0: the request tells no time.
    if bytes(&new) > bytes(old) && at_s > 0 {
        let added = Size(bytes(&new) - bytes(old));
        new.growth.add(at_s, added);
    }
    let mut txn = put(Record::Volume(new));
    txn.extend(more);
    Ok(txn)
}

pub(super) fn check_options(world: &World<'_>, me: &BoxName, options: &Options) -> Result<(), Refusal> {
    match (options.only_9(), world.drbd(me)) {
        (Some(option), Some(drbd)) if !drbd.is_9() => refuse(
            Errno::NotSupported,
            format!(
                "{} takes effect only on DRBD 9, and this is {drbd}; leave that option out",
                quote(&option)
            ),
        ),
        (_, _) => Ok(()),
    }
}

/// A label that no box has is a slip of the pen.
pub(super) fn check_spread(intent: &Intent, spread: &Spread) -> Result<(), Refusal> {
    match spread.label() {
        Some(label) if !intent.members.keys().any(|name| intent.label(name, label).is_some()) => refuse(
            Errno::Invalid,
            format!(
                "no box has the label {label}: echo {label}=VALUE > nodes/BOX/labels for each box first; \
                 to ignore labels, write the word box into the spread file"
            ),
        ),
        Some(_) | None => Ok(()),
    }
}

/// DRBD 8.4 has two Primaries only where a third box can vote between them.
fn check_two_primaries(world: &World<'_>, me: &BoxName, name: &VolumeName) -> Result<(), Refusal> {
    match world.drbd(me) {
        Some(drbd) if !drbd.is_9() && !is_majority_of_use(&world.intent.members) => refuse(
            Errno::NotSupported,
            format!(
                "{name} cannot be open on two boxes at once: on DRBD {drbd} that requires a third box; \
                 close it on one box, then open it on the other"
            ),
        ),
        Some(_) | None => Ok(()),
    }
}

/// A client has a leg until it is taken back: only while nobody uses the device there.
fn check_client(
    world: &World<'_>,
    me: &BoxName,
    old: &Volume,
    on: &BoxName,
    wanted: bool,
) -> Result<(), Refusal> {
    let name = &old.name;
    let leg = world.intent.assignments.get(&old.id).and_then(|a| Replica::of(world, a, on));
    if wanted {
        find_staying(world.intent, on)?;
        if let Some(drbd) = [me, on].into_iter().filter_map(|on| world.drbd(on)).find(|drbd| !drbd.is_9()) {
            return refuse(
                Errno::NotSupported,
                format!(
                    "{on} cannot use {name} without a copy: DRBD {drbd} does not support diskless clients; \
                     move a copy there (mv)"
                ),
            );
        }
        if old.clients.len() >= CLIENTS_MAX && !old.clients.contains(on) {
            return refuse(
                Errno::NotSupported,
                format!(
                    "{name} has {CLIENTS_MAX} clients, which is the maximum: rmdir one of them in the \
                     volume's on/ directory first"
                ),
            );
        }
        return Ok(());
    }
    // A client may go while its former copy is still being removed.
    let is_client = old.clients.contains(on) && !world.intent.holders_of(old).contains(on);
    match leg {
        Some(leg) if leg.has_copy() && !is_client => refuse(
            Errno::NotSupported,
            format!(
                "{on} has a copy of {name}, which rmdir does not remove: lower replicas, remove that box \
                 from the `place` file, or mv the copy to another box"
            ),
        ),
        _ if !old.clients.contains(on) => refuse(
            Errno::NotSupported,
            format!(
                "{on} only votes as a tie-breaker for {name}: tie-breakers are added and removed \
                 automatically"
            ),
        ),
        Some(leg) if leg.is_in_use() => {
            refuse(Errno::Busy, format!("{name} is in use on {on}: unmount it there, then rmdir again"))
        }
        Some(_) if world.current(on).is_some_and(|report| report.drbd.known().is_none()) => refuse(
            Errno::Busy,
            format!("whether {name} is in use on {on} is unknown: {on} cannot read DRBD's state; try again"),
        ),
        Some(_) | None => Ok(()),
    }
}

/// A volume is made with all its devices at once: one that comes later would have nothing in it where others
/// have data.
fn check_device(intent: &Intent, old: &Volume, nr: u16, change: &DeviceChange) -> Result<(), Refusal> {
    let (name, there) = (&old.name, old.more.get(&nr));
    let built = intent.assignments.contains_key(&old.id);
    match (change, there) {
        _ if !(1..=DEVICES_MAX).contains(&nr) => {
            refuse(Errno::Invalid, format!("\"{nr}\" is not a valid device number: use 1 to {DEVICES_MAX}"))
        }
        (DeviceChange::Size(size), Some(now)) if built => {
            check_size(&format!("device {nr} of {name}"), *now, *size)
        }
        _ if built => refuse(
            Errno::NotSupported,
            format!(
                "{name} is built already, and devices can only be added or removed before a volume's size \
                 is set; create another volume"
            ),
        ),
        (DeviceChange::Size(size), _) => check_size(name.as_str(), None, *size),
        (DeviceChange::Make | DeviceChange::Remove, _) => Ok(()),
    }
}

fn check_size(name: &str, old: Option<Size>, size: Size) -> Result<(), Refusal> {
    match old {
        Some(now) if size < now && !mutant::is("shrink") => refuse(
            Errno::Invalid,
            format!(
                "\"{size}\" is smaller than {name} is now ({now}){}; volumes cannot shrink",
                as_bytes(size)
            ),
        ),
        _ if size == Size(0) || size < VOLUME_MIN && size != size.in_pages() => refuse(
            Errno::Invalid,
            format!(
                "\"{size}\" is too small: use at least {VOLUME_MIN}, or a multiple of 4K{}",
                as_bytes(size)
            ),
        ),
        _ => Ok(()),
    }
}

/// A hint for who left the unit out.
fn as_bytes(size: Size) -> String {
    let number = size.to_string();
    match number.parse::<u64>() {
        Ok(1..) if size < VOLUME_MIN => {
            format!(", and the number was read as bytes: for GiB, write {number}G")
        }
        Ok(_) | Err(_) => String::new(),
    }
}

pub(super) fn set_role(
    world: &World<'_>,
    name: &VolumeName,
    on: &BoxName,
    primary: bool,
) -> Result<Txn, Refusal> {
    let volume = find_volume(world.intent, name)?;
    let leg = world.intent.assignments.get(&volume.id).and_then(|a| a.legs.get(on));
    if leg.is_none() {
        return refuse(Errno::NotFound, format!("{name} has no replica on {on}"));
    }
    if !primary && volume.primary.as_ref() == Some(on) {
        return Ok(put(Record::Volume(Volume { primary: None, ..volume.clone() })));
    }
    match world.drbd(on) {
        Some(v) if v.is_9() => {
            return refuse(
                Errno::NotSupported,
                format!(
                    "{on} runs DRBD {v}, which promotes a box automatically when it opens the device: \
                     there is no role to set"
                ),
            );
        }
        Some(_) => {}
        None => {
            return refuse(
                Errno::NotSupported,
                format!("{on} has no DRBD module loaded: modprobe drbd there"),
            );
        }
    }
    let mut new = volume.clone();
    if primary {
        let a = world.intent.assignments.get(&volume.id);
        let may_share = a.is_some_and(|a| a.two_primaries || volume.permits_two_primaries() && can_share(a));
        if let Some(now) = volume.primary.as_ref().filter(|now| *now != on && !may_share) {
            return refuse(
                Errno::Busy,
                format!(
                    "{now} was made Primary for {name}; make sure that nothing uses the volume there, or \
                     that {now} is switched off, then demote it: echo secondary > \
                     volumes/{name}/on/{now}/role"
                ),
            );
        }
        let lost = a.and_then(|a| newest_is_lost(world, a));
        if let Some(lost) = lost.filter(|lost| *lost != on) {
            return refuse(
                Errno::Busy,
                format!(
                    "the copy of {name} on {lost} may be the newest, and its disk is missing: reconnect \
                     the disk"
                ),
            );
        }
        new.primary = Some(on.clone());
    }
    Ok(if &new == volume { Txn::new() } else { put(Record::Volume(new)) })
}

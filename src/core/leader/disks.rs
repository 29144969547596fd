//! Which disks go into which pool: the pools' policies, udev's word, and orders that are done.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::{Change, DiskWish, Member, Record, Txn},
    refusal::quote,
    storage::{
        claim_policy::Policy,
        disk::{Disk, Standing},
    },
    util::hex,
    values::names::{BoxName, DiskName, PoolName},
};

use super::voting::{left_to_vote, outvoted};
use crate::world::{World, blocks::other_blocks, membership::behind};

/// The pool that takes a blank disk of box `on` by itself, or why none does. The first by name, unless a udev
/// rule names one.
pub fn pool_for(world: &World<'_>, on: &BoxName, name: &DiskName, disk: &Disk) -> Result<PoolName, String> {
    let by_hand = "to add it: echo POOL > pool in this disk's directory";
    let intent = world.intent;
    let is_it = |wish: &&DiskWish| wish.ident == disk.ident && (&wish.on == on || !disk.ident.is_place());
    if intent.disks.values().filter(is_it).any(|wish| wish.pool.is_none()) {
        return Err(format!("it was released from its pool; {by_hand}"));
    }
    if disk.ident.is_unknown() {
        return Err(format!(
            "it reports no serial, WWN or slot, so it cannot be identified later; {by_hand}"
        ));
    }
    if let Some(ails) = &disk.ails {
        return Err(ails.clone());
    }
    if let Some(twin) = twin(world, on, name, disk) {
        return Err(format!("{twin} reports the same identity: {}", disk.ident));
    }
    if intent.members.get(on).is_none_or(|member| member.leaving) {
        return Err(format!("{on} is being removed"));
    }
    let report = world.current(on);
    let fits = |pool: &PoolName| {
        if let Some(backing) = world.backing(on, pool) {
            return Err(format!("the pool lives in {backing} on this box"));
        }
        report.and_then(|report| other_blocks(world, on, report, pool, disk)).map_or(Ok(()), Err)
    };
    if let Some(steer) = &disk.steer {
        let mut pools = intent.pools.values();
        let pool =
            pools.find(|pool| pool.alias.iter().chain([&pool.name]).any(|name| name.as_str() == steer));
        let pool = pool.map(|pool| pool.name.clone());
        let rule = format!("a udev rule says HOLDFAST_POOL={}, but", quote(steer));
        let pool = pool.ok_or_else(|| format!("{rule} there is no such pool; {by_hand}"))?;
        return fits(&pool).map(|()| pool).map_err(|why| format!("{rule} {why}"));
    }
    let mut refusals = Vec::new();
    for pool in intent.pools.values() {
        match pool.claim.takes(disk).and_then(|()| fits(&pool.name)) {
            Ok(()) => return Ok(pool.name.clone()),
            Err(why) if pool.claim != Policy::None => refusals.push(format!("{}: {why}", pool.name)),
            Err(_) => {}
        }
    }
    let why = if refusals.is_empty() { String::new() } else { format!(" ({})", refusals.join("; ")) };
    Err(format!("no pool claims it{why}; {by_hand}"))
}

/// Another disk, of any box, that calls itself the same: its maker gave a number twice, or it is the same one
/// by another way.
pub fn twin(world: &World<'_>, on: &BoxName, name: &DiskName, disk: &Disk) -> Option<String> {
    let disks = world.reports.iter().flat_map(|(other, report)| {
        report.disks.known().into_iter().flatten().map(move |(there, found)| (other, there, found))
    });
    let mut same = disks
        .filter(|(other, _, found)| found.ident == disk.ident && (*other == on || !disk.ident.is_place()));
    same.find(|(other, there, _)| (*other, *there) != (on, name))
        .map(|(other, there, _)| format!("{there} of {other}"))
}

/// Boxes that the operator takes out and that have nothing left.
pub(crate) fn emptied_boxes(world: &World<'_>) -> Txn {
    let intent = world.intent;
    let empty = |m: &&Member| {
        let others: BTreeSet<&BoxName> = intent.members.keys().filter(|name| *name != &m.name).collect();
        m.leaving
            && !intent.removals.values().any(|l| l.on == m.name)
            // An operator may have chosen the copy that was to go.
            && !intent.assignments.values().any(|a| a.legs.contains_key(&m.name))
            // Or that copy came to the trash: it is the good one, or may have writes of its own.
            && !intent.trash.values().any(|removed| removed.assignment.legs.contains_key(&m.name))
            && behind(world, &m.name).is_empty()
            && left_to_vote(world, &m.name).is_none()
            && outvoted(world, &others).is_none()
    };
    let empty = intent.members.values().filter(empty);
    empty.map(|m| Change::Delete(Record::Member(m.clone()).key())).collect()
}

/// Boxes that are to have another key, and have told one. From this commit on the one before is worth
/// nothing.
pub(crate) fn new_keys(world: &World<'_>) -> Txn {
    let is_taken = |key: &str| world.intent.members.values().any(|m| m.public_key == key);
    let wanted = world.intent.members.values().filter(|m| m.new_key);
    let told = wanted.filter_map(|m| Some((m, &world.current(&m.name)?.key)));
    let good = told.filter(|(_, key)| hex::key(key).is_some() && !is_taken(key));
    let new = good.map(|(m, key)| Member { public_key: key.clone(), new_key: false, ..m.clone() });
    new.map(|m| Change::Put(Record::Member(m))).collect()
}

/// Blank disks that a pool takes by itself, once they have been there for some seconds. And orders to wipe or
/// adopt one that are carried out, or were given for what is not on it any more: they are for nothing that
/// comes later.
pub(crate) fn disks(world: &World<'_>) -> Txn {
    let mut txn = Txn::new();
    // The first that begins a pool on a box says what blocks the others have there: see
    // `blocks::other_blocks`.
    let mut begun: BTreeMap<(&BoxName, PoolName), u32> = BTreeMap::new();
    for on in world.intent.members.keys() {
        let disks = world.current(on).and_then(|report| report.disks.known());
        for (name, disk) in disks.into_iter().flatten() {
            let there = world.intent.disks.get(&DiskWish::key(on, &disk.ident));
            let wish = match there {
                Some(wish) if !is_order_over(wish, disk) => as_seen(world, on, name, disk, wish),
                // Its group was never adopted, and is another now.
                Some(wish) if wish.adopt.is_some() && !matches!(disk.standing, Standing::Claimed(_)) => {
                    txn.push(Change::Delete(DiskWish::key(on, &disk.ident)));
                    None
                }
                Some(wish) => Some(DiskWish { wipe: None, adopt: None, ..wish.clone() }),
                None if disk.settled && disk.standing == Standing::Blank => {
                    let pool = pool_for(world, on, name, disk).ok().filter(|pool| {
                        *begun.entry((on, pool.clone())).or_insert(disk.block_bytes) == disk.block_bytes
                    });
                    pool.map(|pool| DiskWish::of(on.clone(), name.clone(), disk, Some(pool)))
                }
                None => brought_along(world, on, name, disk),
            };
            txn.extend(wish.map(|wish| Change::Put(Record::Disk(wish))));
        }
    }
    txn
}

/// A box that joins again has its disks in their pools still. Without a record nobody would wait for one that
/// is missing. LVM may know a disk a moment before udev has read its serial: one that was recorded then would
/// be missed for ever.
fn brought_along(world: &World<'_>, on: &BoxName, name: &DiskName, disk: &Disk) -> Option<DiskWish> {
    let Standing::Claimed(pool) = &disk.standing else { return None };
    let stays = world.intent.members.get(on).is_some_and(|member| !member.leaving);
    let is_named = !disk.ident.is_unknown();
    (stays && is_named && world.intent.pools.contains_key(pool) && twin(world, on, name, disk).is_none())
        .then(|| DiskWish::of(on.clone(), name.clone(), disk, Some(pool.clone())))
}

/// The record with the disk's current name, which any boot can change, and with its serial and slot while it is in the
/// pool. None if those are recorded, or if two disks have its identity.
fn as_seen(
    world: &World<'_>,
    on: &BoxName,
    name: &DiskName,
    disk: &Disk,
    wish: &DiskWish,
) -> Option<DiskWish> {
    let mut seen = DiskWish { name: name.clone(), ..wish.clone() };
    if matches!(disk.standing, Standing::Claimed(_)) && !disk.path.is_empty() {
        (seen.serial, seen.path) = (disk.serial.clone(), disk.path.clone());
    }
    (&seen != wish && twin(world, on, name, disk).is_none()).then_some(seen)
}

fn is_order_over(wish: &DiskWish, disk: &Disk) -> bool {
    if wish.wipe.is_none() && wish.adopt.is_none() {
        return false;
    }
    match &disk.standing {
        Standing::Foreign(_) => disk.foreign() != wish.wipe,
        Standing::InUse(_)
            if wish.adopt.as_deref().map(Standing::in_group).as_ref() == Some(&disk.standing) =>
        {
            false
        }
        // What is on it cannot be told now.
        Standing::Unfit(_) => false,
        Standing::Claimed(_) | Standing::Blank | Standing::InUse(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use holdfast_model::{
        intent::{Change, DiskWish, Intent, Member, Pool, Record},
        report::{Known, Report},
        values::names::DiskIdent,
    };

    use super::*;

    /// What becomes of the first disk, sdb, in a box with all these.
    fn taken_by(disks: &[Disk], more: &[Record]) -> Result<String, String> {
        let on = BoxName::new("box1").unwrap();
        let pool = |name: &str, claim: &str| {
            Record::Pool(Pool {
                claim: Policy::parse(claim).unwrap(),
                ..Pool::new(PoolName::new(name).unwrap())
            })
        };
        let member = Member::new(on.clone(), String::new(), [192, 0, 2, 1].into());
        let mut intent = Intent::default();
        let records = [
            Record::Member(member),
            pool("fast", "blank rotational=0"),
            pool("main", "blank"),
            pool("usb", "none"),
        ];
        let records = records.into_iter().chain(more.iter().cloned());
        intent.apply(&records.map(Change::Put).collect::<Vec<_>>());
        let named = disks
            .iter()
            .zip(["sdb", "sdc", "sdd"])
            .map(|(disk, name)| (DiskName::new(name).unwrap(), disk.clone()));
        let report = Report { disks: Known::Known(named.collect()), ..Report::default() };
        let reports = BTreeMap::from([(on.clone(), report.into())]);
        let world = World { intent: &intent, reports: &reports, alive: &BTreeSet::from([on.clone()]) };
        pool_for(&world, &on, &DiskName::new("sdb").unwrap(), &disks[0]).map(|pool| pool.to_string())
    }

    #[test]
    fn a_disk_of_a_pool_is_recorded_only_once_udev_has_named_it() {
        let (on, sdb) = (BoxName::new("box1").unwrap(), DiskName::new("sdb").unwrap());
        let pool = PoolName::new("main").unwrap();
        let member = Member::new(on.clone(), String::new(), [192, 0, 2, 1].into());
        let intent = Intent::from_records([Record::Member(member), Record::Pool(Pool::new(pool.clone()))]);
        let recorded = |ident| {
            let disk = Disk { standing: Standing::Claimed(pool.clone()), ..Disk::blank(ident) };
            let report = Report { disks: Known::Known([(sdb.clone(), disk)].into()), ..Report::default() };
            let reports = BTreeMap::from([(on.clone(), report.into())]);
            disks(&World { intent: &intent, reports: &reports, alive: &BTreeSet::from([on.clone()]) }).len()
        };
        assert_eq!((recorded(DiskIdent::unknown(&sdb)), recorded(DiskIdent::new("wwn-1"))), (0, 1));
    }

    #[test]
    fn the_first_pool_that_wants_it_takes_it_and_nobody_one_that_could_be_mistaken() {
        let disk = Disk::blank(DiskIdent::new("wwn-1"));
        let refused = |disks: &[Disk], more: &[Record], why: &str| {
            let said = taken_by(disks, more).unwrap_err();
            assert!(said.contains(why), "{said}");
        };
        assert_eq!(taken_by(std::slice::from_ref(&disk), &[]).unwrap(), "fast");
        assert_eq!(taken_by(&[Disk { rotational: true, ..disk.clone() }], &[]).unwrap(), "main");
        refused(&[Disk { removable: true, ..disk.clone() }], &[], "removable");
        let removable = Pool {
            claim: Policy::parse("blank removable").unwrap(),
            ..Pool::new(PoolName::new("usb").unwrap())
        };
        assert_eq!(
            taken_by(&[Disk { removable: true, ..disk.clone() }], &[Record::Pool(removable)]).unwrap(),
            "usb"
        );
        refused(&[disk.clone(), disk.clone()], &[], "sdc of box1 reports the same identity");
        refused(&[Disk::blank(DiskIdent::unknown(&DiskName::new("sdb").unwrap()))], &[], "reports no serial");
        let (on, name) = (BoxName::new("box1").unwrap(), DiskName::new("sdx").unwrap());
        refused(
            std::slice::from_ref(&disk),
            &[Record::Disk(DiskWish::of(on, name, &disk, None))],
            "released from its pool;",
        );
        let large = Disk { block_bytes: 4096, ..disk.clone() };
        let claimed = |pool: &str, block_bytes| Disk {
            standing: Standing::Claimed(PoolName::new(pool).unwrap()),
            block_bytes,
            ..Disk::blank(DiskIdent::new(&format!("wwn-{block_bytes}")))
        };
        assert_eq!(taken_by(&[large.clone(), claimed("fast", 4096)], &[]).unwrap(), "fast");
        assert_eq!(taken_by(&[large.clone(), claimed("fast", 512)], &[]).unwrap(), "main", "the next one");
        assert_eq!(taken_by(&[disk.clone(), claimed("fast", 4096)], &[]).unwrap(), "main");
        let turns = Disk { rotational: true, ..large };
        refused(
            &[turns.clone(), claimed("main", 512)],
            &[],
            "have 4096 bytes, but the pool's disks here have 512",
        );
        assert_eq!(
            taken_by(&[turns.clone(), claimed("main", 0)], &[]).unwrap(),
            "main",
            "an older version tells none"
        );
        assert_eq!(taken_by(&[turns, claimed("main", 512), claimed("main", 4096)], &[]).unwrap(), "main");
        let steered = |pool: &str| Disk { steer: Some(pool.to_owned()), ..disk.clone() };
        assert_eq!(taken_by(&[steered("usb")], &[]).unwrap(), "usb");
        refused(&[steered("nowhere")], &[], "no such pool");
    }

    #[test]
    fn machines_that_are_alike_do_not_keep_out_each_others_disks() {
        let mut intent = Intent::default();
        intent.apply(&[Change::Put(Record::Pool(Pool {
            claim: Policy::BLANK,
            ..Pool::new(PoolName::new("main").unwrap())
        }))]);
        let boxes = ["box1", "box2"].map(|name| BoxName::new(name).unwrap());
        for on in &boxes {
            intent.apply(&[Change::Put(Record::Member(Member::new(
                on.clone(),
                String::new(),
                [192, 0, 2, 1].into(),
            )))]);
        }
        let sdb = DiskName::new("sdb").unwrap();
        let taken = |ident: DiskIdent, handed_back: bool| {
            let disk = Disk::blank(ident);
            let mut intent = intent.clone();
            if handed_back {
                let wish = DiskWish::of(boxes[1].clone(), sdb.clone(), &disk, None);
                intent.apply(&[Change::Put(Record::Disk(wish))]);
            }
            let report =
                || Report { disks: Known::Known([(sdb.clone(), disk.clone())].into()), ..Report::default() };
            let reports = boxes.iter().map(|on| (on.clone(), report().into())).collect();
            let world = World { intent: &intent, reports: &reports, alive: &boxes.iter().cloned().collect() };
            pool_for(&world, &boxes[0], &sdb, &disk)
        };
        let alike = ["0QEMU_QEMU_HARDDISK_drive-scsi1", "QEMU_HARDDISK_QM00003"].map(DiskIdent::new);
        for ident in alike.into_iter().chain([DiskIdent::place("pci-0000:00:05.0")]) {
            assert!(taken(ident.clone(), false).is_ok() && taken(ident.clone(), true).is_ok(), "{ident}");
        }
        let shared = DiskIdent::new("0x5000c500a1b2c3d4");
        assert!(taken(shared.clone(), false).unwrap_err().contains("sdb of box2 reports the same identity"));
        assert!(taken(shared, true).unwrap_err().contains("released from its pool;"));
    }
}

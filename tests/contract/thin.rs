//! What a thin pool and a zpool both promise: one volume's life with a snapshot and a clone.

use holdfast_model::{
    intent::Round,
    report::hold::{Held, Pause},
    step::{LvFrom, LvRef, SeedHow, SnapRef, SnapStep, Step, StepClass, Take},
    storage::disk::Standing,
    values::{names::VolumeId, size::Size},
};

use super::{
    Bench,
    help::{
        DB, MIB, MINOR, SIZE, adjust, create_md, db_lv, demote, disk, down, grow, lone, lv, lv_ref, lv_size,
        pool, promote, refused, remove, remove_conf, standing, take, text, twice_when_closed, until, vg,
        vg_of, write_conf,
    },
};

const HEADROOM: Size = Size(16 * MIB);

/// It is well both times. What is seen may differ: a thin pool counts its room late.
fn twice(b: &dyn Bench, step: Step) {
    (0..2).for_each(|_| take(b, &step).unwrap());
}

fn snapshot(round: &str) -> SnapRef {
    SnapRef { pool: pool(), name: "db+1.0".into(), round: Round::parse(round).unwrap() }
}

fn ours() -> SnapRef {
    snapshot("0000000000000001")
}

fn create(b: &dyn Bench, lv: &LvRef, from: LvFrom) -> Step {
    Step::CreateLv { lv: lv.clone(), volume: DB.into(), size: lv_size(b, SIZE), from }
}

/// Makes `db`'s LV, and has it Primary.
fn bring_up(b: &dyn Bench, from: LvFrom) {
    twice(b, create(b, &db_lv(), from));
    assert!(lv(b, "db.0").is_some_and(|lv| lv.fresh && lv.active && lv.size == lv_size(b, SIZE)));
    format_and_promote(b);
}

fn format_and_promote(b: &dyn Bench) {
    twice_when_closed(b, create_md(&db_lv()));
    assert!(lv(b, "db.0").is_some_and(|lv| !lv.fresh && lv.zeroed));
    let seed = Step::Seed { resource: DB.into(), how: SeedHow::Force };
    [write_conf(DB, text(b, &lone(b))), adjust(DB), seed, promote(DB)]
        .into_iter()
        .for_each(|step| twice(b, step));
}

fn take_down(b: &dyn Bench) {
    [demote(DB), down(DB, MINOR), remove_conf(DB)].into_iter().for_each(|step| twice_when_closed(b, step));
}

pub fn disks_become_the_pools(b: &dyn Bench, zpool: bool) {
    let mut size = Size(0);
    for device in b.disks() {
        let ident = disk(b, &device).ident;
        twice(
            b,
            Step::ClaimDisk {
                pool: pool(),
                device: device.clone(),
                ident,
                zpool,
                released: Default::default(),
            },
        );
        until(b, "claimed", || standing(b, &device) == Standing::Claimed(pool()));
        let vg = vg(b);
        assert!(vg.size > size && vg.zpool == zpool && vg.pvs.contains_key(&device), "{vg:?}");
        size = vg.size;
    }
}

pub fn a_snapshot_outlives_its_copy(b: &dyn Bench) {
    bring_up(b, LvFrom::Thin { headroom: if vg(b).zpool { Size(0) } else { HEADROOM } });
    b.write(MINOR, 1);
    let (round, size) = (ours().round, lv_size(b, SIZE));
    let takes = vec![Take { of: db_lv(), lv: ours(), called: "db/one".into(), size, room: None }];
    let pause = match (b.drbd().is_9(), vg(b).zpool) {
        (true, _) => Pause::Drbd,
        (false, true) => Pause::None,
        (false, false) => Pause::Lvs(vec![db_lv()]),
    };
    let held = vec![Held {
        resource: DB.into(),
        minor: MINOR,
        peers: [].into(),
        copies: [].into(),
        here: true,
        pause,
    }];
    for step in [
        SnapStep::Prepare { round: round.clone(), held: held.clone(), takes: takes.clone() },
        SnapStep::Hold { round: round.clone(), held, limit_s: 60 },
        SnapStep::Take { round: round.clone(), takes, holds: 0 },
        SnapStep::LetGo { round, all_taken: false },
    ] {
        take(b, &Step::Snap(step)).unwrap();
    }
    twice(b, Step::Snap(SnapStep::Activate(ours())));
    b.write(MINOR, 2);
    refused(b, remove(&db_lv()), StepClass::Busy);
    take_down(b);
    twice_when_closed(b, remove(&db_lv()));
    let vg = vg(b);
    assert!(vg.lvs.is_empty() && vg.thin.is_some_and(|thin| !thin.full), "{vg:?}");
    assert!(vg.snapshots.values().map(|lv| (lv.size, lv.active)).eq([(size, true)]), "{vg:?}");
}

pub fn a_clone_outlives_its_snapshot(b: &dyn Bench) {
    assert!(take(b, &create(b, &db_lv(), LvFrom::Snapshot(snapshot("0000000000000002")))).is_err());
    // As in a job: the metadata follows at once, and the data must survive that.
    take(b, &create(b, &db_lv(), LvFrom::Snapshot(ours()))).unwrap();
    format_and_promote(b);
    assert_eq!(b.read(MINOR), 1);
    take_down(b);
    twice_when_closed(b, remove(&db_lv()));
    bring_up(b, LvFrom::Snapshot(ours()));
    twice_when_closed(b, Step::Snap(SnapStep::Remove(ours())));
    assert!(vg(b).snapshots.is_empty());
    assert_eq!(b.read(MINOR), 1);
    take_down(b);
}

pub fn it_grows_gets_another_name_and_goes(b: &dyn Bench) {
    refused(b, grow(&LvRef { life: 2, ..db_lv() }, Size(128 * MIB)), StepClass::Refused);
    // A clone has the headroom of its origin, but no promise that it reads as zeroes.
    let sizes = || lv(b, "db.0").map(|lv| (lv.size, lv.headroom, lv.tail.zeroed));
    let (size, more) = (lv_size(b, SIZE), Size(8 * MIB));
    if !vg(b).zpool {
        assert_eq!(sizes(), Some((size, HEADROOM, Size(0))));
        twice(b, grow(&db_lv(), size.plus(more)));
        assert_eq!(sizes(), Some((size.plus(more), HEADROOM.minus(more), Size(0))));
    }

    twice(b, grow(&db_lv(), Size(128 * MIB - 512)));
    let other = LvRef { id: VolumeId::parse("ffffffffffffffff").unwrap(), ..lv_ref("other.0") };
    twice_when_closed(b, Step::RelabelLv { lv: db_lv(), name: other.name.clone(), id: other.id.clone() });
    let all: Vec<_> =
        vg(b).lvs.iter().map(|lv| (lv.name.clone(), lv.id.clone(), lv.size, lv.active)).collect();
    assert_eq!(all, [(other.name.clone(), other.id.clone(), Size(128 * MIB), true)]);
    twice_when_closed(b, remove(&other));
}

pub fn the_disks_of_an_empty_pool_are_blank_again(b: &dyn Bench) {
    if !vg(b).zpool {
        twice(b, Step::Snap(SnapStep::RemoveThin(pool())));
    }
    assert!(vg(b).used.is_empty(), "{:?}", vg(b));
    for device in b.disks() {
        let ident = disk(b, &device).ident;
        take(b, &Step::ReleaseDisk { pool: pool(), device: device.clone(), ident }).unwrap();
        until(b, "blank", || standing(b, &device) == Standing::Blank);
    }
    assert_eq!(vg_of(b, &pool()), None);
}

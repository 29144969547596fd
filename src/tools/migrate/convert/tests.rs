//! The metadata against drbdmeta on plain files, and the plan on constructed surveys.

use std::{fs, os::unix::fs::FileExt, process::Command};

use holdfast_core::leader::assign::found_meta;
use holdfast_model::{
    drbd::bitmaps::Peers,
    intent::{Assignment, Fencing, Leg, Member, Record, Removed, Stamp, Volume},
    report::{Lv, SnapLv, Vg},
    step::{LvRef, SnapStep, Step},
    storage::{lv, lv_sizes::lv_sizes, thin::Thin, wipe::WipeStep},
    values::{
        names::{BoxName, GroupName, PoolName, VolumeId, VolumeName},
        size::Size,
    },
};
use tempfile::NamedTempFile;

use super::{
    lost::Losses,
    metadata::{EIGHT, Metadata, NINE},
    plan::Plan,
    survey::{DeviceCopy, Survey, Surveys},
};

const MIB: u64 = 1 << 20;
const TIB: u64 = 1 << 40;
const CLEAN: &str = "AA:0:BB:CC:1:1";

fn drbdmeta(image: &NamedTempFile, format: &str, words: &str) {
    let mut command = Command::new("/sbin/drbdmeta");
    command.args(["--force", "-", format]).arg(image.path()).arg("internal").args(words.split(' '));
    let output = command.output().expect("drbd-utils is installed");
    assert!(output.status.success(), "{output:?}");
}

/// The device that fills an LV of 4 MiB on 8.4.
fn device() -> u64 {
    lv::data_in(Size(4 * MIB), EIGHT, Peers::USUAL).0
}

/// An LV with that device's data, drbdmeta's metadata, and the size that the kernel would add.
fn image(size: u64, format: &str, commands: [&str; 2]) -> NamedTempFile {
    let image = NamedTempFile::new().unwrap();
    image.as_file().set_len(size).unwrap();
    commands.iter().for_each(|words| drbdmeta(&image, format, words));
    image.as_file().write_all_at(&vec![0x5a; device() as usize], 0).unwrap();
    image.as_file().write_all_at(&(device() / 512).to_be_bytes(), size - 4096).unwrap();
    image
}

fn image_84(gi: &str) -> NamedTempFile {
    image(4 * MIB, "v08", ["create-md", &format!("set-gi {gi}")])
}

fn read(image: &NamedTempFile) -> Metadata {
    Metadata::read_84(image.as_file()).unwrap().unwrap()
}

#[test]
fn the_result_equals_drbdmetas_whatever_an_interruption_left() {
    let wanted = image(8 * MIB, "v09", ["create-md 7", &format!("set-gi --node-id 1 {CLEAN}")]);
    let (wanted, lv) = (fs::read(wanted.path()).unwrap(), image_84(CLEAN));
    let metadata = read(&lv);
    lv.as_file().set_len(8 * MIB).unwrap();
    // Only extended, already converted, and torn.
    for garbage in [0, 0, 8 * MIB - device()] {
        lv.as_file().write_all_at(&vec![0xff; garbage as usize], device()).unwrap();
        metadata.write_9(lv.as_file(), Size(u64::MAX), Peers::USUAL).unwrap();
        assert!(fs::read(lv.path()).unwrap() == wanted);
    }
    assert_eq!(Metadata::read_84(lv.as_file()).unwrap(), None);
}

#[test]
fn metadata_that_would_overlap_data_is_not_written() {
    let lv = image_84(CLEAN);
    let (before, metadata) =
        (fs::read(lv.path()).unwrap(), Metadata { device: Size(device() + 4096), ..read(&lv) });
    assert!(metadata.write_9(lv.as_file(), Size(u64::MAX), Peers::USUAL).is_err());
    assert!(fs::read(lv.path()).unwrap() == before);
}

#[test]
fn flags_and_bitmap_show_a_copy_that_is_not_in_sync() {
    for flags in ["0:0", "1:0"] {
        assert!(!read(&image_84(&format!("AA:0:0:0:{flags}"))).up_to_date);
    }
    for flags in ["1", "0:0:1", "0:0:0:0:1"] {
        assert!(read(&image_84(&format!("{CLEAN}:{flags}"))).needs_resync, "{flags}");
    }
    let bits = device() / 4096;
    for (bit, counts) in [(0, true), (bits - 1, true), (bits, false)] {
        let lv = image_84(CLEAN);
        lv.as_file().write_all_at(&[1 << (bit % 8)], device() + bit / 8).unwrap();
        assert_eq!(read(&lv).needs_resync, counts, "{bit}");
    }
}

fn name(number: u8) -> BoxName {
    BoxName::new(format!("box{number}")).unwrap()
}

/// box1 and box2 have the store, `db` with 10 TiB and an unpinned second device, and `old` in the trash.
fn cluster() -> Surveys {
    let pool = PoolName::new("main").unwrap();
    let mut meta =
        Assignment { born: true, fencing: Fencing::Voted, ..found_meta(&name(1), &pool, "5".into()) };
    meta.legs = [1, 2].map(|n| (name(n), Leg::new(n, Some(pool.clone()), 1))).into();
    let volume = |called: &str, digit: &str, size| {
        let id = VolumeId::parse(&digit.repeat(16)).unwrap();
        let group = GroupName::new("default").unwrap();
        let volume = Volume::new(VolumeName::new(called).unwrap(), id.clone(), "5".into(), group);
        let a = Assignment { id, resource: called.into(), size, pins: [(0, size)].into(), ..meta.clone() };
        (Volume { primary: Some(name(1)), ..volume }, a)
    };
    let ((db, mut a), (old, trashed)) =
        (volume("db", "a", Size(10 * TIB)), volume("old", "b", Size(8 * MIB)));
    a.more.insert(1, Size(64 * MIB));
    let mut copies = Vec::new();
    for a in [&a, &meta, &trashed] {
        for (device_nr, size) in lv_sizes(a, EIGHT) {
            let device = a.pins.get(&device_nr).copied().unwrap_or(lv::data_in(size, EIGHT, a.peers));
            let name = lv::lv_name(&a.resource, device_nr);
            let lv = LvRef { pool: pool.clone(), name, id: a.id.clone(), device_nr, life: 1 };
            let metadata =
                Metadata { device, current: 0xaa, history: [0; 2], up_to_date: true, needs_resync: false };
            copies.push(DeviceCopy { lv, size, metadata });
        }
    }
    let trash = Removed { volume: old, assignment: trashed, at_s: 0, kept_s: 0, unseen: false };
    let mut records =
        vec![Record::Assignment(meta), Record::Assignment(a), Record::Volume(db), Record::Trash(trash)];
    records
        .extend((1..=3).map(|n| Record::Member(Member::new(name(n), "3".repeat(64), [10, 0, 0, n].into()))));
    let vg = Vg { free: Size(1928 * MIB), extent: Size(4 * MIB), ..Vg::default() };
    let survey = |n: u8| Survey {
        on: name(n),
        at_s: 5000,
        records: [&records[..], &[Record::Stamp(Stamp { epoch: 1, revision: n.into() })]].concat(),
        pools: [(pool.clone(), vg.clone())].into(),
        copies: if n < 3 { copies.clone() } else { Vec::new() },
    };
    (1..=3).map(|n| (name(n), survey(n))).collect()
}

#[test]
fn every_device_keeps_its_size_and_fits_a_further_copy() {
    let journal = serde_json::to_string(&cluster()).unwrap();
    let Plan { intent, jobs, obstacles, missing } = Plan::new(&serde_json::from_str(&journal).unwrap());
    assert_eq!((obstacles, missing, jobs.len()), ([].into(), vec![], 8));
    assert_eq!(intent.stamp, Stamp { epoch: 6000, revision: 1003 });
    assert!(intent.volumes.values().all(|volume| volume.primary.is_none()));
    for job in jobs {
        let DeviceCopy { lv, metadata, .. } = job.copy;
        let mut all = intent.assignments.values().chain(intent.trash.values().map(|it| &it.assignment));
        let a = all.find(|a| a.id == lv.id).unwrap();
        assert!(!a.asks() && !a.is_fenced() && !a.is_growing());
        assert_eq!(a.pins[&lv.device_nr], metadata.device);
        assert!(lv_sizes(a, NINE).any(|new| new == (lv.device_nr, job.lv_size)));
        assert!(lv::data_in(job.lv_size, NINE, job.peers) > metadata.device);
    }
}

#[test]
fn a_box_without_copies_is_needed_too() {
    let mut surveys = cluster();
    surveys.remove(&name(3));
    assert_eq!(Plan::new(&surveys).missing, [name(3)]);
}

#[test]
fn a_problem_on_one_box_stops_all() {
    fn pool(survey: &mut Survey) -> &mut Vg {
        survey.pools.values_mut().next().unwrap()
    }
    let refuses = |words: &str, spoil: fn(&mut Survey)| {
        let mut surveys = cluster();
        spoil(surveys.get_mut(&name(2)).unwrap());
        let found = Vec::from_iter(Plan::new(&surveys).obstacles);
        assert!(matches!(&found[..], [only] if only.contains(words)), "{words}: {found:?}");
    };
    refuses("db: the copies on box1 and box2 differ", |it| it.copies[1].metadata.current = 2);
    refuses("db: the copies on box1 and box2 differ", |it| it.copies[0].metadata.device = Size(TIB));
    refuses("holdfast-meta: the copy on box2 is not UpToDate", |it| it.copies[2].metadata.up_to_date = false);
    refuses("pending; restore it, or rmdir /cluster/trash/old@", |it| {
        it.copies[3].metadata.needs_resync = true
    });
    refuses("db: box2 has no LV", |it| it.copies[0].lv.life = 2);
    refuses("box2: pool main lacks 4M", |it| pool(it).free = Size(1924 * MIB));
    refuses("box2: pool main lacks", |it| pool(it).thin = Some(Thin::default()));
    refuses("is missing a disk", |it| pool(it).missing_pvs = 1);
    refuses("thick snapshots", |it| pool(it).snapshots = [("s".to_owned(), SnapLv::default())].into());
    refuses("db: it has not finished growing", |it| {
        let Record::Assignment(a) = &mut it.records[1] else { panic!("it is db's") };
        a.size = Size(11 * TIB);
        it.records.push(Record::Stamp(Stamp { epoch: 2, revision: 9 }));
    });
}

const DB: [&str; 2] = ["/dev/holdfast-main/db.0", "/dev/holdfast-main/db.1"];

/// box2's pool, after the disk under these LVs has died.
fn without_disk(partial: &[&str]) -> Vg {
    let survey = cluster().remove(&name(2)).unwrap();
    let found = |DeviceCopy { lv, size, .. }: DeviceCopy| Lv {
        name: lv.name,
        id: lv.id,
        device_nr: lv.device_nr,
        life: lv.life,
        size,
        fresh: false,
        zeroed: false,
        active: true,
        tail: Default::default(),
        unwritten: 0,
        headroom: Default::default(),
    };
    Vg {
        extent: Size(4 * MIB),
        pvs: [("/dev/sdb".to_owned(), Size(4096 * MIB))].into(),
        missing_pvs: 1,
        partial: partial.iter().map(|name| (*name).to_owned()).collect(),
        lvs: survey.copies.into_iter().map(found).collect(),
        ..Vg::default()
    }
}

/// What box2 does next with that pool.
fn next_in(plan: &Plan, vg: &Vg, named: &[&str]) -> Result<Option<Step>, String> {
    let pools = [(PoolName::new("main").unwrap(), vg.clone())].into();
    let named = Vec::from_iter(named.iter().map(|path| (*path).to_owned()));
    let losses = Losses { plan, me: &name(2), named: &named, pools: &pools };
    losses.check().map(|()| losses.next_step())
}

#[test]
fn no_copy_is_given_up_unless_all_its_lvs_are_named() {
    let (mut plan, vg) = (Plan::new(&cluster()), without_disk(&["db.1"]));
    let advice = format!("for good: holdfast convert --yes --lost {} --lost {}", DB[0], DB[1]);
    for named in [&DB[..0], &DB[..1]] {
        assert!(next_in(&plan, &vg, named).unwrap_err().ends_with(&advice));
    }

    plan.jobs.retain(|job| job.on == name(2));
    assert!(next_in(&plan, &vg, &[]).unwrap_err().contains("NO OTHER BOX HAS A COPY"));
}

#[test]
fn a_group_is_repaired_and_wiped_until_the_surviving_copies_can_grow() {
    let (plan, mut vg) = (Plan::new(&cluster()), without_disk(&["db.0"]));
    let pool = PoolName::new("main").unwrap();
    let next = |vg: &Vg| next_in(&plan, vg, &DB).unwrap();
    for expected in ["db.1", "db.0"] {
        let Some(Step::RemoveLv { lv }) = next(&vg) else { panic!("{expected} stays") };
        assert_eq!(lv.name, expected);
        vg.lvs.retain(|it| it.name != expected);
        vg.partial.remove(expected);
    }
    assert_eq!(next(&vg), Some(Step::RepairVg { pool: pool.clone() }));

    vg.missing_pvs = 0;
    vg.unwiped.dirty.insert("/dev/sdb".to_owned());
    assert_eq!(next(&vg), Some(Step::Wipe { pool, act: WipeStep::Collect("/dev/sdb".to_owned()) }));

    vg.unwiped.dirty.clear();
    vg.unwiped.lvs.insert("freed".to_owned(), vg.pvs.clone());
    assert!(matches!(next(&vg), Some(Step::Wipe { act: WipeStep::Zero { .. }, .. })));

    vg.unwiped.lvs.insert("freed".to_owned(), [("/dev/sdb".to_owned(), Size(4000 * MIB))].into());
    assert_eq!(next(&vg), None);
}

#[test]
fn a_dead_thin_pool_makes_way_for_the_cluster_store() {
    let mut vg = Vg { thin: Some(Thin::default()), ..without_disk(&["holdfast-thin"]) };
    vg.lvs.retain(|lv| lv.id == VolumeId::meta());
    let next = next_in(&Plan::new(&cluster()), &vg, &[DB[0], DB[1], "/dev/holdfast-main/old.0"]);
    assert!(matches!(next, Ok(Some(Step::Snap(SnapStep::RemoveThin(_))))), "{next:?}");
}

#[test]
fn nothing_is_removed_where_no_copy_has_to_grow() {
    let mut vg = without_disk(&["db.0"]);
    vg.lvs.iter_mut().for_each(|lv| lv.size = Size(TIB));
    assert_eq!(next_in(&Plan::new(&cluster()), &vg, &DB), Ok(None));
}

#[test]
fn a_disk_that_dies_after_the_dry_run_does_not_change_the_survey() {
    let old = cluster().remove(&name(2)).unwrap();
    let mut now = old.clone();
    now.copies.retain(|copy| copy.lv.name != "db.0");
    now.complete_from(&old, &[]);
    assert_eq!(now.copies.len(), 3, "in a whole pool, an LV that is gone makes the survey stale");

    now.pools.values_mut().for_each(|vg| *vg = without_disk(&["db.0"]));
    now.complete_from(&old, &[]);
    assert_eq!((now.copies.len(), now.pools), (4, old.pools));
}

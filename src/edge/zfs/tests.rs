//! What ZFS 2.1.11 said in vm-tests/cases/snapshots/zfs-snapshots.sh.

use holdfast_model::{storage::extent::Extent, values::size::Size};
use holdfast_testkit::runs::damaged;

use super::{
    changed,
    listing::{Leaf, Listing, REMOVED, leaves},
    shared::Datasets,
};

const DATASETS: &str = include_str!("../../../tests/fixtures/zfs/zfs-list.txt");
const DISKS: &str = include_str!("../../../tests/fixtures/zfs/zpool-list.txt");
const DUMP: &str = include_str!("../../../tests/fixtures/zfs/zstream-dump.txt");

fn listing(text: &str) -> Result<Listing, String> {
    Listing::parse("holdfast-fast", text)
}

#[test]
fn a_zpool_is_a_group_with_a_thin_pool() {
    let vg = listing(DATASETS).unwrap().facts(&leaves(DISKS), |_| true);
    let mut names: Vec<_> = vg.lvs.iter().map(|lv| lv.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["copy.0", "copy.2.0", "db.0", "db.2.0", "db.3.0", "test.0"]);
    assert!(vg.lvs.iter().all(|lv| lv.size == Size(68 << 20) && lv.zeroed && !lv.fresh));
    assert_eq!(vg.snapshots.len(), 7);
    assert_eq!(vg.snapshots["741aa0517bc6fdff+ce1c2d7cb12c3d57.0"].cost, Some(Size(8_232_960)));
    assert_eq!((vg.size, vg.thin_room(), vg.unused()), (Size(832 << 20), Size(832 << 20), Size(804 << 20)));
    assert!(vg.pvs.keys().eq(["/dev/vdd1"]) && vg.thin.is_some_and(|thin| !thin.full));
    let full = listing(&DATASETS.replace("841527296", "0")).unwrap().facts(&[], |_| true);
    assert!(full.thin.is_some_and(|thin| thin.full));
}

#[test]
fn a_released_versions_zvol_and_snapshot_are_found() {
    let listing =
        Listing::parse("holdfast-zfs", include_str!("../../../tests/released/14cf50a/zfs-list.txt"));
    let vg = listing.unwrap().facts(&[], |_| true);
    assert_eq!((vg.lvs[0].name.as_str(), vg.snapshots.len()), ("in-zfs.0", 1));
}

#[test]
fn what_was_removed_goes_only_with_its_last_snapshot() {
    let line = |name: &str, deferred: &str, tags: &str| {
        format!("holdfast-fast/{name}\t1\t1\t4096\t{deferred}\t{tags}\n")
    };
    let more = [
        line("alone", "-", REMOVED),
        line("needed", "-", REMOVED),
        line("needed@cloned", "on", "holdfast.round=1,holdfast.name=a+1.0"),
        line("snapped", "-", REMOVED),
        // Somebody's own have the tags of what they lie in.
        line("snapped@mine", "off", REMOVED),
        line("db.0:297b84eb@mine", "off", "holdfast.name=db.0"),
        line("theirs", "-", "holdfast"),
    ];
    let listing = listing(&(DATASETS.to_owned() + &more.concat())).unwrap();
    assert!(listing.waste().map(|one| &one.path).eq(["holdfast-fast/alone"]));
    let vg = listing.facts(&[], |_| true);
    assert_eq!((vg.lvs.len(), vg.snapshots.len()), (6, 7));
}

#[test]
fn a_listing_that_is_not_whole_or_has_a_name_twice_is_no_answer() {
    let (root, rest) = DATASETS.split_once('\n').unwrap();
    let twin = rest.lines().next().unwrap().replace("297b84eb", "copy");
    for text in ["", rest, &DATASETS.replace("71303168", "68M"), &format!("{DATASETS}{twin}\n")] {
        assert!(listing(text).is_err(), "{text}");
    }
    assert!(!listing(&root.replace("\tholdfast", "\t-")).unwrap().is_ours);
}

#[test]
fn the_disks_of_a_mirror_are_those_that_work() {
    let said = "m\t67108864\t371712\t66737152\t-\t-\t4\t0\t1.00\tDEGRADED\t-
\tmirror-0\t67108864\t371712\t66737152\t-\t-\t4\t0\t-\tDEGRADED
\t/dev/vdc1\t83886080\t-\t-\t-\t-\t-\t-\t-\tONLINE
\t/dev/vdd1\t83886080\t-\t-\t-\t-\t-\t-\t-\tUNAVAIL\n";
    assert_eq!(leaves(said), [Leaf { device: "/dev/vdc1".into(), allocated: 0, free: 0 }]);
}

#[test]
fn what_was_written_or_freed_has_changed() {
    let parse = |text: &str| changed::parse(text.lines().map(str::to_owned));
    let ranges = vec![
        Extent::data(32_768..65_536),
        Extent::hole(98_304..114_688),
        Extent::hole(131_072..1_638_400),
        Extent::data(1_638_400..1_654_784),
        Extent::hole(1_654_784..u64::MAX),
    ];
    assert_eq!(parse(DUMP), Some(ranges));
    assert_eq!(parse(&DUMP.replace("offset = 98304", "offset = 49152")), None);
    assert_eq!(parse(DUMP.split("END checksum").next().unwrap()), None);
    assert_eq!(parse(&DUMP.replace("WRITE object", "WRITE_EMBEDDED object")), None);
}

#[test]
fn a_damaged_listing_is_read_whole_or_not_at_all() {
    damaged(&[DATASETS], |text| {
        let Ok(read) = Listing::parse("holdfast-fast", text) else { return };
        assert_eq!(read.all.len(), text.lines().filter(|line| !line.starts_with("holdfast-fast\t")).count());
        assert!(read.facts(&leaves(DISKS), |_| true).lvs.iter().all(|lv| text.contains(&lv.name)));
    });
}

#[test]
fn a_damaged_list_of_disks_gives_no_more_room_than_the_zpool_has() {
    let read = Listing::parse("holdfast-fast", DATASETS).unwrap();
    damaged(&[DISKS, &DISKS.replace("31223808", &u64::MAX.to_string())], |text| {
        let vg = read.facts(&leaves(text), |_| true);
        assert!(vg.pvs.values().map(|free| free.bytes()).sum::<u64>() <= vg.size.bytes());
    });
}

#[test]
fn a_damaged_dump_has_ranges_only_if_it_has_an_end() {
    damaged(&[DUMP], |text| {
        let Some(ranges) = changed::parse(text.lines().map(str::to_owned)) else { return };
        assert!(text.lines().any(|line| line.starts_with("END")));
        assert!(
            ranges.is_sorted_by_key(|extent| extent.range.start)
                && ranges.iter().all(|extent| extent.range.start <= extent.range.end)
        );
    });
}

#[test]
fn only_an_unlocked_dataset_with_a_local_tag_is_a_shared_pool() {
    let dataset = |name: &str, more: &[&str]| -> String {
        let rows = ["guid\t7\t-", "available\t841527296\t-"];
        rows.iter().chain(more).flat_map(|row| [name, "\t", row, "\n"]).collect()
    };
    let (tag, locked) = ("holdfast:tags\tholdfast\tlocal", "keystatus\tunavailable\t-");
    let said = [
        dataset("tank", &["holdfast:tags\t-\t-"]),
        dataset("tank/holdfast-main", &[tag]),
        dataset("tank/copy", &["sync\tdisabled\tlocal"]),
        dataset("tank/copy/holdfast-main", &["holdfast:tags\tholdfast\treceived"]),
        dataset("tank/safe", &[locked]),
        dataset("tank/safe/holdfast-fast", &[tag, locked]),
    ];
    let found = Datasets::parse(&said.concat());
    let pools = found.pools.iter().map(|(pool, it)| format!("{pool}={it}"));
    assert_eq!(Vec::from_iter(pools), ["main=tank (ZFS dataset, 800M free)"]);
    let fixes = found.candidates.iter().filter_map(|it| it.unfit.as_ref()?.split(": ").nth(1));
    assert_eq!(Vec::from_iter(fixes), ["zfs set sync=standard tank/copy", "zfs load-key tank/safe"]);
}

//! Real LVM, whatever /etc/lvm says: reports are read, the admin's filters stay in force, and DRBD's devices
//! are hidden.
//!
//! Each test runs in a mount namespace of its own, with an /etc/lvm and a /dev where nothing is but its loop
//! devices. Needs root and loop devices; says SKIPPED otherwise. No LV is ever active, so that no
//! device-mapper is needed.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::{Arc, mpsc::channel},
};

use holdfast_edge::{disks::zero, lvm::Lvm, run::Programs};
use holdfast_model::{
    report::{Known, Vg},
    step::{LvRef, StepError},
    storage::wipe::WipeStep,
    values::{
        names::{DiskIdent, PoolName, VolumeId},
        size::Size,
    },
};

/// Set in the namespace: the loop devices, and a folder of the test's own.
const DISKS: &str = "HOLDFAST_LVM_DISKS";

/// Takes its loop devices away.
struct Loops(Vec<String>);

impl Drop for Loops {
    fn drop(&mut self) {
        for device in &self.0 {
            let _ = Command::new("losetup").args(["--detach", device]).status();
        }
    }
}

fn sh(script: &str) -> Result<String, String> {
    let output = Command::new("sh").args(["-euc", script]).env("LVM_SUPPRESS_FD_WARNINGS", "1").output();
    let output = output.map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let why = || format!("{script}: {said} {}", String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(said) } else { Err(why()) }
}

/// Runs the test of this name once more, in a namespace with three disks; true: this is that run.
fn inside(test: &str) -> bool {
    if std::env::var_os(DISKS).is_some() {
        return true;
    }
    if let Err(missing) = Programs::resolve() {
        holdfast_testkit::skip::skip(&missing.to_string());
        return false;
    }
    let temp = tempfile::tempdir().unwrap();
    let folder = temp.path();
    let mut loops = Loops(Vec::new());
    let made = (0..3).try_for_each(|nr| {
        let file = folder.join(nr.to_string()).display().to_string();
        loops.0.push(sh(&format!("truncate -s 300M {file}; losetup --find --show {file}"))?);
        Ok::<_, String>(())
    });
    // The nodes are made anew, since /dev is empty then.
    let script = "
        numbers=$(stat -c '%n %t %T' $HOLDFAST_LVM_DISKS)
        mount -t tmpfs none /run; mkdir -p /run/lvm /run/lock/lvm /run/etc
        cp -r /etc/lvm/. /run/etc; mount --bind /run/etc /etc/lvm
        mount -t tmpfs none /dev
        mknod /dev/null c 1 3; mknod /dev/zero c 1 5; mknod /dev/urandom c 1 9
        echo \"$numbers\" | while read -r name major minor; do mknod $name b 0x$major 0x$minor; done
        exec \"$0\" --exact \"$1\" --nocapture";
    let output = made.and_then(|()| {
        let words = ["--mount", "--propagation", "private", "sh", "-euc", script];
        let own = std::env::current_exe().unwrap();
        let mut command = Command::new("unshare");
        command.args(words).arg(own).arg(format!("edge::lvm_settings::{test}")).env(DISKS, loops.0.join(" "));
        command.output().map_err(|error| error.to_string())
    });
    drop(loops);
    match output {
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stdout);
            let why = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() && said.contains("1 passed"), "{said}\n{why}");
        }
        Err(why) => holdfast_testkit::skip::skip(&why.to_string()),
    }
    false
}

fn disks() -> [String; 3] {
    let disks = std::env::var(DISKS).unwrap();
    disks.split(' ').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap()
}

/// What lvm.conf says from now on, beside Debian's own.
fn settings(more: &str) {
    let text = format!("global/activation=0\n{more}\n");
    fs::write("/etc/lvm/lvm.conf", text).unwrap();
}

fn lvm() -> Lvm {
    Lvm::new(Arc::new(Programs::resolve().unwrap()))
}

fn group(lvm: &Lvm) -> Vg {
    let Known::Known(mut vgs) = lvm.vgs() else { panic!("{:?}", lvm.vgs()) };
    vgs.remove("main").expect("the pool's group is there")
}

/// Each of these changes what LVM prints.
const PRINTS: [&str; 16] = [
    "report/binary_values_as_numeric=1",
    "report/compact_output=1",
    "report/compact_output_cols=\"lv_health_status,pv_missing,lv_tags\"",
    "report/list_item_separator=\";\"",
    "report/output_format=\"json_std\"",
    "report/prefixes=1",
    "report/columns_as_rows=1",
    "report/headings=0",
    "report/aligned=0",
    "report/buffered=0",
    "report/two_word_unknown_device=1",
    "global/units=\"m\"",
    "global/suffix=1",
    "log/prefix=\"lvm: \"",
    "log/verbose=1",
    "log/report_command_log=1",
];

#[test]
fn a_report_is_the_same_whatever_lvm_is_to_print() {
    if !inside("a_report_is_the_same_whatever_lvm_is_to_print") {
        return;
    }
    let [first, second, third] = disks();
    settings("");
    // The third comes back after the group went on without it, and then the second goes.
    sh(&format!(
        "vgcreate --addtag holdfast --addtag other holdfast-main {first} {second} {third}
         lvcreate -an -Wn -Zn --addtag holdfast.id=0123456789abcdef --addtag holdfast.device=0 --addtag holdfast.generation=1 \
             -n db.0 -L 400M holdfast-main {first} {second}
         mv {third} /run/third; vgreduce --removemissing holdfast-main; mv /run/third {third}; rm {second}"
    ))
    .unwrap();
    let lvm = lvm();
    let plain = group(&lvm);
    assert_eq!((plain.lvs.len(), plain.pvs.len(), plain.missing_pvs), (1, 1, 1));
    assert_eq!((&plain.partial, &plain.returned), (&["db.0".to_owned()].into(), &[third].into()));
    for print in PRINTS.into_iter().chain([&*PRINTS.join("\n")]) {
        settings(print);
        assert_eq!(group(&lvm), plain, "{print}");
    }
}

#[test]
fn a_disk_that_its_group_went_on_without_is_taken_back() {
    if !inside("a_disk_that_its_group_went_on_without_is_taken_back") {
        return;
    }
    let [first, second, third] = disks();
    settings("");
    sh(&format!(
        "vgcreate --addtag holdfast holdfast-main {first} {second} {third}
         mv {second} {third} /run; vgreduce --removemissing holdfast-main; mv /run/loop* /dev"
    ))
    .unwrap();
    let (lvm, pool) = (lvm(), PoolName::new("main").unwrap());
    assert_eq!(group(&lvm).returned, [second.clone(), third.clone()].into());
    let wipe = |disk: &str, more: &[u64]| {
        let areas = |size| more.iter().map(|beyond| (size + beyond, 1)).collect::<Vec<_>>();
        zero::at(Path::new(disk), |size| [vec![(0, 16 << 20)], areas(size)].concat())
    };
    wipe(&second, &[0]).unwrap_err();
    assert_eq!(group(&lvm).returned.len(), 2, "a wipe that is cut short leaves it known");
    for disk in [&second, &third] {
        lvm.take_back(&pool, disk, || wipe(disk, &[]).map_err(|error| panic!("{error}"))).unwrap();
    }
    let after = group(&lvm);
    assert!(after.returned.is_empty() && after.pvs.len() == 3, "{after:?}");
}

#[test]
fn what_the_admin_hides_from_lvm_stays_hidden_and_so_do_drbds_devices() {
    if !inside("what_the_admin_hides_from_lvm_stays_hidden_and_so_do_drbds_devices") {
        return;
    }
    let [first, second, third] = disks();
    settings("");
    // A volume with somebody's group on it, under all names that its device has.
    sh(&format!(
        "vgcreate --addtag holdfast holdfast-main {first}; vgcreate --addtag holdfast holdfast-inside {third}
         mv {third} /dev/drbd1000; mkdir -p /dev/drbd/by-res/db /dev/holdfast /dev/block /dev/disk/by-id
         for name in drbd/by-res/db/0 holdfast/db block/147:1000; do ln -s /dev/drbd1000 /dev/$name; done
         ln -s {first} /dev/disk/by-id/first; ln -s {second} /dev/disk/by-id/second"
    ))
    .unwrap();
    let (told, changes) = channel();
    let (lvm, ident) = (lvm().telling(move || told.send(()).unwrap()), DiskIdent::new("a"));
    let no_second = format!(r#"["r|^{second}$|","r|/second$|","a|.*|"]"#);
    let only_first = r#"["a|^/dev/disk/by-id/first$|","r|.*|"]"#;
    let all = r#"["a|.*|"]"#;
    let cases = [
        (String::new(), false),
        (format!("devices {{ filter={all} global_filter={all} }}"), false),
        (format!("devices {{ global_filter={no_second} }}"), true),
        (format!("devices {{ filter={no_second} }}"), true),
        (format!("devices {{ global_filter={only_first} }}"), true),
        (format!("devices {{ filter={only_first} }}"), true),
        (format!("devices {{ filter={only_first} global_filter={no_second} }}"), true),
        (format!(r#"devices {{ filter={no_second} global_filter=["r|nothing|","a|.*|"] }}"#), true),
    ];
    for (filters, hides) in cases {
        settings(&filters);
        let Known::Known(vgs) = lvm.vgs() else { panic!("{filters}") };
        let names: Vec<_> = vgs.keys().map(PoolName::as_str).collect();
        assert_eq!(names, ["main"], "{filters}");
        assert!(vgs["main"].pvs.contains_key(&first), "by the kernel's name: {filters}");
        assert_eq!(lvm.hides(&second, &ident), Ok(hides), "{filters}");
        assert_eq!(lvm.hides(&first, &ident), Ok(false), "{filters}");
        let wiped = |_: &str, _: &DiskIdent| -> Result<(), StepError> { panic!("{filters}") };
        let claimed = lvm.claim(
            &PoolName::new("main").unwrap(),
            &second,
            &ident,
            &Default::default(),
            |_, _| Ok(()),
            wiped,
        );
        assert_eq!(claimed.is_err(), hides, "{filters}: {claimed:?}");
        if !hides {
            sh(&format!("vgreduce holdfast-main {second}; pvremove {second}")).unwrap();
        }
    }
    assert_eq!(changes.try_iter().count(), 7, "the first settings are no change");
}

#[test]
fn what_lvm_cannot_read_is_said_in_its_own_words() {
    if !inside("what_lvm_cannot_read_is_said_in_its_own_words") {
        return;
    }
    let [first, ..] = disks();
    settings("");
    sh(&format!("vgcreate --addtag holdfast holdfast-main {first}")).unwrap();
    settings("global/wait_for_locks=0");
    let lock = fs::File::create("/run/lock/lvm/V_holdfast-main").unwrap();
    lock.lock().unwrap();
    let Known::Unknown(why) = lvm().vgs() else { panic!("it reports nonetheless") };
    assert!(
        why.starts_with("lvm fullreport: exit code 5: /run/lock/lvm/V_holdfast-main: flock failed"),
        "{why}"
    );
    assert!(why.contains("Can't get lock for holdfast-main") && !why.contains('{'), "{why}");
    drop(lock);
    settings("devices { filter=[");
    let Known::Unknown(why) = lvm().vgs() else { panic!("it reports nonetheless") };
    assert!(why.contains("Parse error"), "{why}");
}

#[test]
fn a_small_metadata_area_is_reported_and_grows_when_its_disk_is_added_again() {
    if !inside("a_small_metadata_area_is_reported_and_grows_when_its_disk_is_added_again") {
        return;
    }
    let [first, second, third] = disks();
    settings("");
    let (lvm, main) = (lvm(), PoolName::new("main").unwrap());
    let claim = |pool: &PoolName, disk: &str| {
        lvm.claim(pool, disk, &DiskIdent::new(disk), &Default::default(), |_, _| Ok(()), |_, _| Ok(()))
            .unwrap()
    };
    // These tags take as much room as 1,000 snapshots.
    let fill =
        |vg: &str, prefix: &str| sh(&format!("vgchange $(seq -f '--addtag {prefix}%01000g' 440) {vg}"));
    sh(&format!("vgcreate --addtag holdfast holdfast-main {first}")).unwrap();
    fill("holdfast-main", "a").unwrap();
    fill("holdfast-main", "b").unwrap_err();
    claim(&main, &second);
    assert!(matches!(group(&lvm).metadata_percent, Some(84..=86)), "{:?}", group(&lvm));

    assert!(lvm.release(&main, &first, || Ok(())).unwrap());
    claim(&main, &first);
    assert_eq!(group(&lvm).metadata_percent, Some(5));
    fill("holdfast-main", "b").unwrap();

    claim(&PoolName::new("new").unwrap(), &third);
    fill("holdfast-new", "a").and_then(|_| fill("holdfast-new", "b")).unwrap();
    assert_eq!(sh(&format!("pvs --noheadings -o pe_start {third}")).unwrap(), "16.00m");
}

#[test]
fn a_shared_group_is_changed_only_in_our_own_lvs() {
    if !inside("a_shared_group_is_changed_only_in_our_own_lvs") {
        return;
    }
    let [first, second, third] = disks();
    settings("");
    sh(&format!("vgcreate vg0 {first} {second}; lvcreate -Zn -n db.0 -L 8m vg0")).unwrap();
    let state =
        || sh("vgs -o vg_name,vg_tags,pv_count; pvs -o pv_attr; lvs -o lv_name,lv_size,lv_tags").unwrap();
    let (lvm, pool, before) = (lvm(), PoolName::new("main").unwrap(), state());
    assert!(lvm.vgs().known().unwrap().is_empty());
    let found = lvm.candidates().remove(0);
    assert_eq!((found.to_string().as_str(), found.block_bytes), ("vg0 (volume group, 584M free)", 512));
    (0..2).for_each(|_| lvm.share(&pool, &found.backing).unwrap());

    let id = VolumeId::parse("0123456789abcdef").unwrap();
    let lv = LvRef { pool: pool.clone(), name: "db.0".to_owned(), id, device_nr: 0, life: 1 };
    lvm.create(&lv, "db", Size(16 << 20), None).unwrap();
    lvm.grow(&lv, Size(32 << 20), Size(0)).unwrap();
    lvm.wipe(&pool, &WipeStep::MarkAll).unwrap();
    let vg = group(&lvm);
    assert_eq!((vg.lvs.len(), vg.lvs[0].size, vg.unwiped.dirty.len()), (1, Size(32 << 20), 2));
    assert_eq!(fs::read_link("/dev/holdfast-main/db.0").unwrap(), Path::new("/dev/vg0/holdfast-main+db.0"));
    assert!(fs::read_to_string("/etc/lvm/backup/vg0").unwrap().contains("holdfast.dirty"));

    let sequence = || sh("vgs -o vg_seqno vg0").unwrap();
    let (unchanged, ident) = (sequence(), DiskIdent::new("third"));
    lvm.unshare(&pool).unwrap_err();
    lvm.claim(&pool, &third, &ident, &Default::default(), |_, _| Ok(()), |_, _| Ok(())).unwrap_err();
    lvm.empty(&pool, &first, || Ok(())).unwrap_err();
    lvm.release(&pool, &second, || Ok(())).unwrap_err();
    sh(&format!("mv {second} /run")).unwrap();
    lvm.repair(&pool).unwrap_err();
    assert!(lvm.wipe(&pool, &WipeStep::Forget).unwrap_err().text.contains("missing a device"));
    sh("mv /run/loop* /dev").unwrap();
    assert_eq!(sequence(), unchanged);

    sh("lvremove -y vg0/holdfast-main+db.0").unwrap();
    (0..2).for_each(|_| lvm.unshare(&pool).unwrap());
    assert_eq!(state(), before);
}

//! `backup`, `restore`, `send` and `receive` in a sandbox whose devices are plain files. Incremental streams and
//! discards need real pools: vm-tests/cases/snapshots/disaster-drill.sh.

use std::{fs, path::Path};

use super::{lab::Lab, until};

/// The length of the device in /old.stream. 14cf50a sent it from a volume whose `size` was 4M.
const OLD_BYTES: u64 = 8_347_648;

impl Lab {
    /// With a released version's backup, and devices of its size.
    fn start(test: &str, drbd: &str) -> Option<Self> {
        let lab = Self::empty(test, drbd)?;
        lab.copy_backup_of("14cf50a");
        lab.good(&format!(
            "truncate -s {OLD_BYTES} /nonexistent/drbd100{{0..9}}; head -c -10 /old.stream >/cut"
        ));
        Some(lab)
    }

    fn copy_backup_of(&self, release: &str) {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{release}/backup"));
        for file in ["settings", "old.stream", "old.cksum"] {
            fs::copy(fixtures.join(file), self.root.join(file)).unwrap();
        }
    }

    fn has_old_data(&self, volume: &str) {
        assert_eq!(self.good(&format!("cksum <volumes/{volume}/device")), self.good("cat /old.cksum"));
    }
}

#[test]
fn settings_never_take_the_place_of_data() {
    let Some(lab) = Lab::start("settings_never", "9") else { return };
    lab.good("mkdir volumes/db; echo size=8M devices=1:8M >volumes/db/spec; holdfast wait --synced db; holdfast backup /f");
    lab.refused("cd /; holdfast backup db@s", "holdfast send VOLUME@SNAPSHOT");
    lab.refused("holdfast backup /old.stream", "contains a stream");
    lab.refused("gzip -k /old.stream; holdfast backup /old.stream.gz", "binary data");
    lab.refused("holdfast restore /old.stream", "holdfast receive");
    lab.refused("echo volumes/bd/hold:1 | holdfast restore -", "there is no volume bd");
    lab.good("cd /; holdfast backup f; holdfast backup lab@monday; [ ! -e db@s ]");

    let shown =
        lab.good("sed 's/hold:0/hold:1/; $a volumes/new/spec:size=8M' /f | holdfast restore --dry-run -");
    assert_eq!(shown, "volumes/new/spec:size=8M\nvolumes/db/hold:1\n2 would be written\n");
    assert_eq!(lab.good("ls volumes; cat volumes/db/hold"), "db\n0\n");

    let said =
        lab.good("echo 16M >volumes/db/devices/1/size; holdfast wait --synced db; holdfast restore /f");
    assert_eq!(
        said,
        "volumes/db/spec keeps its size of 16M for device 1: volumes cannot shrink\n0 written\n"
    );

    let said = lab.refused("rmdir volumes/db; holdfast restore /f", "db is in the trash");
    assert_eq!(lab.good("ls volumes"), "");
    let advice = said.lines().next().unwrap().rsplit(": ").next().unwrap();
    until(advice, || lab.shell(advice).0 == Some(0));
    lab.good("holdfast restore /f");
}

#[test]
fn a_released_stream_becomes_a_new_volume() {
    for drbd in ["8", "9"] {
        let Some(lab) = Lab::start("a_released_stream_becomes", drbd) else { return };
        lab.refused("holdfast receive x </dev/null", "it is empty");
        lab.refused("holdfast receive x </settings", "holdfast restore");
        lab.refused("holdfast receive x place=nobox </old.stream", "nobox");
        assert_eq!(lab.good("ls volumes trash"), "trash:\n\nvolumes:\n");
        lab.good(&format!("for lv in /nonexistent/drbd*; do yes | head -c {OLD_BYTES} >$lv; done"));
        for (name, words, spec) in [
            ("a", "", "size=8152K replicas=default place=auto"),
            ("b", "SIZE=16M Place=box2,box3", "size=16M replicas=default place=box2,box3"),
            ("c", "$(sed -n s,^volumes/old/spec:,,p /settings)", "size=8152K replicas=default place=auto"),
        ] {
            let found =
                lab.good(&format!("holdfast receive {name} {words} </old.stream; cat volumes/{name}/spec"));
            assert!(found.starts_with(spec), "{found}");
            lab.has_old_data(name);
        }
        lab.refused("holdfast receive b </old.stream", "b is there already");
    }
}

#[test]
fn a_released_stream_fills_only_an_empty_volume() {
    for drbd in ["8", "9"] {
        let Some(lab) = Lab::start("a_released_stream_fills", drbd) else { return };
        lab.good("sed s/place=auto/place=box1,box2/ /settings | holdfast restore -");
        lab.refused("holdfast receive old </cut", "it is truncated; old is empty, as before");
        lab.refused(
            "sed s/last/lost/ /old.stream | holdfast receive old",
            "a checksum is wrong; old is empty",
        );
        lab.refused("holdfast receive old place=nobox </old.stream", "old is there already");
        assert_eq!(
            lab.good("holdfast receive old </old.stream; cat volumes/old/{size,used-by}"),
            "8152K\n-\n"
        );
        let said = lab.refused("holdfast receive old </cut", "is not empty");
        lab.has_old_data("old");
        let advice = said.trim().rsplit(": ").next().unwrap().replace(", then", ";");
        assert_eq!(lab.good(&format!("{advice} </old.stream; cat volumes/old/place")), "box1 box2\n");
        lab.has_old_data("old");
        if drbd == "8" {
            lab.sandbox.control("power-off box2");
            until("it is missed", || lab.sandbox.reads("box1/volumes/old/state").starts_with("degraded"));
            lab.refused("holdfast receive old </old.stream", "old is there already, and is degraded");
        }
    }
}

#[test]
fn a_released_backup_with_services_and_properties_is_restored_whole() {
    let Some(lab) = Lab::start("a_released_backup", "8") else { return };
    lab.copy_backup_of("7107538");
    restores_whole(&lab, &["/serve:export=", "/properties:"]);
}

#[test]
fn a_released_backup_with_shared_pools_and_an_offsite_target_is_restored_whole() {
    restores_with_shared_pools("57e2fa4d", &["/use:vg-data=vg0/data", "/wipe:all", "/backup:to=s3:"]);
}

#[test]
fn a_released_backup_with_a_set_and_a_guest_is_restored_whole() {
    restores_with_shared_pools("b02d74eb", &["shop", "/serve:vm=web"]);
}

fn restores_with_shared_pools(release: &str, parts: &[&str]) {
    let Some(lab) = Lab::start(&format!("a_released_backup_of_{release}"), "8") else { return };
    lab.copy_backup_of(release);
    // The model has one pool in each group.
    lab.good("sed -i s/vg-thin=vg0/vg-thin=vg1/ /settings");
    for (disk, storage) in [("sdd", "vg0"), ("sde", "vg0/data"), ("sdf", "vg1")] {
        lab.sandbox.control(&format!("plug box1 {disk} 4G vg={storage}"));
        until(storage, || lab.sandbox.reads("box1/nodes/box1/storage").contains(storage));
    }
    // The volumes' turn comes before box1 has reported their pools.
    lab.sandbox.control("stale box1 2s");
    restores_whole(&lab, parts);
}

/// The released settings, which have these `parts`, are saved again as they were, and the released stream has its data.
fn restores_whole(lab: &Lab, parts: &[&str]) {
    lab.good("echo none >pools/main/claim; mkdir pools/thin; echo thin >pools/thin/kind; echo blank >pools/thin/claim");
    lab.sandbox.control("plug box1 sdc 4G");
    until("the pool has a disk", || lab.sandbox.reads("box1/nodes/box1/disks/sdc/state") == "claimed\n");
    let restored = lab.good("holdfast restore /settings >/dev/null; holdfast backup /again; cat /again");
    let saved = lab.good("cat /settings");
    assert!(parts.iter().all(|part| saved.contains(part)));
    // A mount that allowed setuid programs and devices says so now.
    assert_eq!(restored.contains("noatime,suid,dev"), saved.contains("mount="));
    let restored = restored.replace("noatime,suid,dev", "noatime");
    for line in saved.lines() {
        assert!(restored.lines().any(|again| again == line), "{line} is missing from:\n{restored}");
    }
    lab.good("truncate -s 4M /nonexistent/drbd10{00..19}; holdfast receive old </old.stream");
    lab.has_old_data("old");
}

#[test]
fn an_interrupted_receive_starts_over_and_touches_no_other() {
    let Some(lab) = Lab::start("an_interrupted_receive", "8") else { return };
    lab.add_thin_pool();
    lab.refused("holdfast receive new pool=fast </cut", "it is truncated");
    // As after a kill.
    lab.good("holdfast wait --primary new.receiving");
    lab.good("echo 5 >groups/default/snapshot-keep; echo 1m >groups/default/snapshot-every");
    lab.sandbox.control("run 3m");
    until("it has snapshots", || lab.good("ls volumes/new.receiving/snapshots").lines().count() > 1);
    assert!(lab.good("holdfast receive new pool=fast </old.stream").starts_with("new@s."));
    assert_eq!(lab.good("ls volumes"), "new\n");
    lab.has_old_data("new");

    for end in ["a", "b"] {
        lab.refused(&format!("holdfast receive {}{end} </cut", "x".repeat(38)), "it is truncated");
    }
    assert_eq!(lab.good("ls -d volumes/*.receiving").lines().count(), 2);
}

#[test]
fn send_writes_the_released_format_or_says_why_not() {
    let Some(lab) = Lab::start("send_writes", "9") else { return };
    lab.good(
        "holdfast receive db replicas=1 </old.stream; mkdir volumes/far; echo size=8M place=box3 >volumes/far/spec
         holdfast wait --synced far; mkdir groups/default/snapshots/s; holdfast wait db@s far@s
         lv=$(readlink volumes/db/snapshots/s/device); cp volumes/db/device $lv; truncate -s 12M $lv
         holdfast send db@s >/again; head -n 1 /again | grep -x 'holdfast stream 1'; holdfast receive copy </again",
    );
    lab.has_old_data("copy");
    for command in
        ["send db@s >/again", "receive file </again", "send db@s 2>/dev/null | holdfast receive pipe"]
    {
        let shown = lab.good(&format!("TERM=xterm SHELL=/bin/sh script -qec 'holdfast {command}' /dev/null"));
        assert!(["% of ", "/s, ", " left"].iter().all(|part| shown.contains(part)), "{command}: {shown:?}");
    }
    lab.refused("holdfast send groups/default/snapshots/s", "name one volume");
    lab.sandbox.control("power-off box3");
    until("it is missed", || lab.sandbox.reads("box1/volumes/far/snapshots/s/state").starts_with("away"));
    lab.refused("holdfast send far@s", "far@s is not on box1");
}

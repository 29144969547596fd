//! `import` with the real qemu-img, in a sandbox whose devices are plain files. Block devices and real pools:
//! vm-tests/cases/volumes/import.sh.

use std::path::Path;

use super::{lab::Lab, skip, until};

/// /disk has data, a hole, written zeroes, and data that ends within a page. /padded is the same in 4M.
const IMAGES: &str = "cd /; seq 30000 >disk; truncate -s 2M disk; head -c 1M /dev/zero >>disk
    seq 30000 | head -c 70144 >>disk; cp disk padded; truncate -s 4M padded nonexistent/drbd10{00..19}
    qemu-img convert -O qcow2 disk disk.qcow2; qemu-img convert -O vmdk disk disk.vmdk";

fn start(test: &str, drbd: &str) -> Option<Lab> {
    if !Path::new("/usr/bin/qemu-img").exists() {
        skip(test, "needs qemu-img");
        return None;
    }
    Lab::empty(test, drbd).inspect(|lab| drop(lab.good(IMAGES)))
}

#[test]
fn each_kind_of_source_replaces_what_a_thick_device_had() {
    let Some(lab) = start("each_kind_of_source", "8") else { return };
    lab.good(
        "for lv in /nonexistent/drbd100?; do yes | head -c 4M >$lv; done
         qemu-img convert -O vmdk -o subformat=streamOptimized /disk '/-a: b,c'",
    );
    let before = lab.good("cksum /disk*");
    for (name, command, size) in [
        ("a", "holdfast import a /disk", "3144K"),
        ("b", "holdfast import b - size=4M </disk.qcow2", "4M"),
        ("c", "holdfast import c /disk.vmdk", "3144K"),
        ("d", "(cd /; holdfast import d -- '-a: b,c')", "3144K"),
        ("e", "cat /disk | holdfast import e - size=$(stat -c %s /disk)", "3144K"),
        ("f", "cat /disk | holdfast import f - size=4M --pad", "4M"),
    ] {
        let found = lab.good(&format!(
            "{command} >&2; cd volumes/{name}; cmp -n 3144K device /padded; cat size sector-size state used-by"
        ));
        assert_eq!(found, format!("{size}\n512\nready\n-\n"), "{command}");
    }
    assert_eq!(lab.good("cksum /disk*"), before);
    lab.refused("holdfast import a /disk", "\"a\" exists");
    lab.refused("holdfast import x /disk place=box2,box3", "on a box that gets a copy");
    let shown = lab
        .good("TERM=xterm SHELL=/bin/sh script -qec 'holdfast import g /disk.qcow2 --format raw' /dev/null");
    assert!(shown.contains("% of ") && shown.contains("imported g"), "{shown:?}");
    lab.good("cmp -n $(stat -c %s /disk.qcow2) /disk.qcow2 volumes/g/device");
}

#[test]
fn a_thin_volume_gets_only_the_data_and_a_full_pool_stops_the_import() {
    let Some(lab) = start("a_thin_volume", "9") else { return };
    lab.add_thin_pool();
    lab.good(
        "truncate -s 100G /disk /nonexistent/drbd*; echo -n end >>/disk; truncate -s +4K /nonexistent/drbd*",
    );
    for (name, words) in [("raw", "/disk"), ("far", "/disk.qcow2 place=box2,box3")] {
        let kib = lab.good(&format!(
            "holdfast import {name} {words} pool=fast >&2; cd volumes/{name}; cmp -n 4M device /padded; du -Lk device | cut -f 1"
        ));
        assert!(kib.trim().parse::<u32>().unwrap() < 400, "{name} takes {kib}");
    }
    assert!(lab.good("tail -c 4096 volumes/raw/device").starts_with("end\0"));
    assert!(!lab.good("cat volumes/far/on/*/kind").contains("client"));

    lab.good(
        "while head -c 1M /dev/zero; do sleep 0.1; done 2>/dev/null |
         holdfast import x - size=1G pool=fast place=box1,box2 >/said 2>&1 &",
    );
    until("it has begun", || lab.shell("grep ready volumes/x.importing/state").0 == Some(0));
    lab.sandbox.control("overflow box2 fast");
    until("it stops", || lab.good("cat /said").contains("pool fast on box2 is nearly full"));
    assert_eq!(lab.good("ls volumes"), "far\nraw\n");
}

#[test]
fn an_unsuitable_source_is_refused_before_anything_is_created() {
    let Some(lab) = start("an_unsuitable_source", "9") else { return };
    lab.good(
        "cd /; for f in qcow2 vmdk; do qemu-img create -f $f -b disk.$f -F $f child.$f; head -c -150000 disk.$f >cut.$f; done
         qemu-img create -f qcow2 -o data_file=data split.qcow2 4M; rm data
         qemu-img create -f vmdk -o subformat=monolithicFlat flat.vmdk 4M
         qemu-img create -f vmdk -o subformat=twoGbMaxExtentSparse parts.vmdk 4M
         qemu-img create -f qcow2 --object secret,id=k,data=k -o encrypt.format=aes,encrypt.key-secret=k secret 4M
         qemu-img create -f vdi vbox 4M; tar -cf vm.ova disk.vmdk; cp disk.qcow2 guest.raw; echo 404 >page.qcow2
         for f in qcow2 vmdk; do qemu-img convert -O $f padded last.$f; truncate -s -30000 last.$f; done
         qemu-img create -f parallels disk.hds 4M; xz -F lzma <disk >disk.img.lzma; echo 404 >page.vhdx
         echo '<?xml version=\"1.0\"?>' >vm.ovf; echo '<!DOCTYPE html>' >page.img",
    );
    for (words, why) in [
        ("child.qcow2", "its backing file \"disk.qcow2\""),
        ("child.vmdk", "its backing file \"disk.vmdk\""),
        ("split.qcow2", "its data file"),
        ("flat.vmdk", "refers to other files"),
        ("parts-s001.vmdk", "one of several extents"),
        ("cut.qcow2", "damaged or truncated"),
        ("cut.vmdk", "damaged or truncated"),
        ("last.qcow2", "damaged or truncated"),
        ("last.vmdk", "damaged or truncated"),
        ("disk.hds", "a Parallels image"),
        ("disk.img.lzma", "lzcat"),
        ("page.vhdx", "is named like a .vhdx file"),
        ("vm.ovf", "an XML document"),
        ("page.img", "is a web page"),
        ("secret", "is encrypted"),
        ("vbox", "a VDI image"),
        ("vm.ova", "tar -xf"),
        ("guest.raw", "but looks like qcow2"),
        ("page.qcow2", "but looks like raw"),
        ("disk --format vmdk", "is not a vmdk image"),
        ("missing", "\"missing\" cannot be read"),
        ("usr", "is not a file"),
        ("disk size=1M", "\"size=1M\" is too small"),
        ("disk pool=nopool", "nopool"),
        ("disk 3>>disk", "is in use by process"),
    ] {
        lab.refused(&format!("cd /; holdfast import x {words}"), why);
    }
    for (producer, why) in [
        ("false", "is empty"),
        ("cat /disk", "its length is unknown"),
        ("cat /disk.qcow2", "save it to a file"),
        ("gzip </disk", "decompress it with zcat"),
    ] {
        lab.refused(&format!("{producer} | holdfast import x -"), why);
    }
    for (words, why) in
        [("filesystem=ext4", "does not apply"), ("--format vdi", "not one of raw, qcow2, vmdk")]
    {
        let (code, _, said) = lab.shell(&format!("holdfast import x /disk {words}"));
        assert!(code == Some(2) && said.contains(why), "{said}");
    }
    assert_eq!(lab.good("ls volumes trash"), "trash:\n\nvolumes:\n");
}

#[test]
fn an_interrupted_import_never_has_the_name_and_starts_over() {
    let Some(lab) = start("an_interrupted_import", "8") else { return };
    lab.refused("head -c 1M /disk | holdfast import x - size=4M", "ended after 1048576 bytes of 4M");
    lab.refused("cat /disk | holdfast import x - size=2M", "is longer than \"size=2M\"");
    assert_eq!(lab.good("ls volumes; ls trash"), "");
    lab.refused(
        "mkfifo /pipe; holdfast import x /pipe size=4M & trap \"kill -9 $!\" EXIT
         exec 3>/pipe; yes | head -c 3M >&3; holdfast import x /disk",
        "x.importing is being written by another command",
    );
    assert_eq!(lab.good("ls volumes"), "x.importing\n");
    assert_eq!(lab.good("holdfast import x /disk >&2; cmp volumes/x/device /padded; ls volumes"), "x\n");
}

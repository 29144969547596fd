//! Real file systems on loop devices.

use std::{
    fs::{self, File},
    os::unix::{fs::MetadataExt, process::ExitStatusExt},
    path::Path,
    process::Command,
};

use holdfast_daemon::serve::mount::{Filesystem, Unmounting, flush, resolve};
use holdfast_model::values::service::MountPoint;
use holdfast_testkit::{poll::until, skip::skip};

use super::isolated::{isolated, says, sh};

/// A loop device on /run/NAME, which the kernel detaches at its last close.
struct Disk {
    path: String,
    open: File,
}

impl Disk {
    fn new(name: &str, fill: &str) -> Self {
        let path = sh(&format!("cd /run; truncate -s 320M {name}; {fill} {name}; losetup -f --show {name}"));
        let open = File::open(&path).unwrap();
        sh(&format!("losetup -d {path}"));
        Self { path, open }
    }

    fn mount(&self, place: &str, options: &[&str]) -> Result<Filesystem, String> {
        Filesystem::mount(Path::new(&self.path), Path::new(place), options)
    }

    fn number(&self) -> u64 {
        self.open.metadata().unwrap().rdev()
    }
}

fn with_disks(test: impl FnOnce()) {
    if Path::new("/dev/loop-control").exists() { isolated(test) } else { skip("no loop devices") }
}

#[test]
fn a_mount_point_must_be_free_and_outside_the_system() {
    isolated(|| {
        sh("cd /srv; mkdir -p real a/used; mount -t tmpfs x a/used; touch file
            ln -s /etc system; ln -s real link; ln -s a/used used; ln -s /etc/absent dangling");
        let resolved = |name| resolve(&MountPoint::parse(&format!("/srv/{name}")).unwrap());
        assert_eq!(resolved("link/new/db"), Ok("/srv/real/new/db".into()));
        for (names, why) in [
            ("system system/new", "not allowed"),
            ("a a/used used", "mounted already"),
            ("file file/a dangling", "not a directory"),
        ] {
            names.split(' ').for_each(|name| says(resolved(name).err(), why));
        }
    });
}

#[test]
fn a_blank_volume_stays_blank() {
    with_disks(|| {
        says(Disk::new("blank", "true").mount("/srv/db", &[]).err(), "no ext4 or XFS");
        assert_eq!(fs::metadata("/run/blank").unwrap().blocks(), 0);
    });
}

fn mounts_beside_its_clone_and_grows(kind: &str) {
    let (origin, clone) = (Disk::new("a", &format!("mkfs.{kind} -q")), Disk::new("b", "cp a"));
    says(origin.mount("/srv/a", &["nonsense"]).err(), "cannot be mounted");
    let mut mounted = origin.mount("/srv/a", &["dirsync", "nosuid", "nodev", "suid", "noatime"]).unwrap();
    says(Some(sh("grep /srv/a /proc/mounts")), &format!("{kind} rw,dirsync,nodev,noatime"));
    says(Some(sh("grep /srv/a /proc/mounts")), if kind == "xfs" { "wsync" } else { "commit=1" });
    let cloned = clone.mount("/srv/b", &[]).unwrap();
    sh(&format!("truncate -s 640M /run/a; losetup -c {}", origin.path));
    let size_mib = || sh("df -m --output=size /srv/a | tail -1").parse::<u32>().unwrap();
    mounted.grow(320 << 20).unwrap();
    assert!(size_mib() < 320, "no program runs for the size that the superblock has");
    match mounted.grow(640 << 20) {
        Err(why) if why.contains("Permission denied to resize") => {
            skip("growing ext4 needs CAP_SYS_RESOURCE")
        }
        result => assert!(result.is_ok() && size_mib() > 500, "{result:?}"),
    }
    Unmounting::default().attempt(origin.number()).unwrap();
    says(mounted.check().err(), "unmounted");
    assert_eq!(cloned.check(), Ok(()));
}

#[test]
fn ext4_mounts_beside_its_clone_and_grows() {
    with_disks(|| mounts_beside_its_clone_and_grows("ext4"));
}

#[test]
fn xfs_mounts_beside_its_clone_and_grows() {
    with_disks(|| mounts_beside_its_clone_and_grows("xfs"));
}

#[test]
fn only_the_users_of_a_busy_mount_are_killed() {
    with_disks(|| {
        let disk = Disk::new("a", "mkfs.ext4 -q");
        disk.mount("/srv/db", &[]).unwrap();
        sh("cd /srv; mkdir db2 bound; mount --bind db bound; cp /bin/sleep db");
        let scripts = ["cd /srv/db2", "cd /srv/bound", "PATH=/srv/db", "trap '' TERM; exec 3>/srv/db/file"];
        let [mut bystander, users @ ..] = scripts.map(|script| {
            let child =
                Command::new("sh").args(["-c", &format!("{script}; exec sleep 999")]).spawn().unwrap();
            until("the holder runs", || sh(&format!("cat /proc/{}/comm", child.id())) == "sleep");
            child
        });
        let mut unmounting = Unmounting::default();
        says(unmounting.attempt(disk.number()).err(), &format!("busy by sleep (pid {})", users[0].id()));
        until("it is unmounted", || unmounting.attempt(disk.number()).is_ok());
        assert_eq!(users.map(|mut user| user.wait().unwrap().signal().unwrap()), [15, 15, 9]);
        assert_eq!(bystander.try_wait().unwrap(), None);
    });
}

#[test]
fn a_holder_that_must_stay_is_named() {
    with_disks(|| {
        let disk = Disk::new("a", "mkfs.ext4 -q");
        let mounted = disk.mount("/srv/db", &[]).unwrap();
        let _of_init = File::open("/srv/db").unwrap();
        says(Unmounting::default().attempt(disk.number()).err(), "(pid 1)");
        sh("mount -t tmpfs other /srv/db; touch /srv/db/other");
        says(Unmounting::default().attempt(disk.number()).err(), "the mount on \"/srv/db\"");
        assert!(mounted.check().is_ok() && Path::new("/srv/db/other").exists());
    });
}

#[test]
fn a_flush_reaches_a_file_system_that_only_a_container_has() {
    with_disks(|| {
        for kind in ["ext4", "xfs"] {
            let disk = Disk::new(kind, &format!("mkfs.{kind} -q"));
            disk.mount("/srv/db", &[]).unwrap();
            let mut container = Command::new("unshare").args(["--mount", "sleep", "999"]).spawn().unwrap();
            until("the container runs", || sh(&format!("cat /proc/{}/comm", container.id())) == "sleep");
            fs::write("/srv/db/file", "cached").unwrap();
            Unmounting::default().attempt(disk.number()).unwrap();
            flush(Path::new(&disk.path)).unwrap();
            let peer = Disk::new(&format!("{kind}-peer"), &format!("cp {kind}"));
            peer.mount(&format!("/srv/{kind}"), &[]).unwrap();
            assert_eq!(sh(&format!("cat /srv/{kind}/file")), "cached");
            container.kill().unwrap();
            container.wait().unwrap();
        }
    });
}

//! Reads /etc/fstab and what decides the meaning of its lines, and keeps the file of tags for the generator.
//!
//! What must not go in: what follows from a line (model/fstab.rs), and anything that touches a volume or a
//! server, which could block.

use std::{
    collections::BTreeMap,
    fs,
    io::{self},
    path::Path,
};

use holdfast_model::{
    fstab::{
        Entry, Surroundings, Table,
        devices::{Device, Resources},
        findings::findings,
        line::Line,
        paths::{Links, is_within},
        tags::{self, Tags},
    },
    report::mounts::Mounts,
};

use super::{mountinfo::Mount, mounts::drbd_minor, setup::foreign};
use crate::replace;

/// Not in /var, which may be unmounted when generators run.
const TAGS: &str = "etc/drbd.d/holdfast-fstab-tags";
const BLKID_CACHE: &str = "run/blkid/blkid.tab";
const UNIT_DIRECTORIES: [&str; 2] = ["run/systemd/system", "etc/systemd/system"];

/// File systems that answer from a local disk or from memory.
const LOCAL_KINDS: [&str; 12] =
    ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "vfat", "tmpfs", "devtmpfs", "ramfs", "squashfs"];

/// The classification of an fstab file, for the generator. Other files are read below `root`.
pub fn table(fstab: &Path, root: &Path) -> Table {
    let text = read(fstab);
    let mounts = super::mountinfo::of("self").unwrap_or_default();
    let links = |path: &str| link(&mounts, path);
    Table::read(&text, &surroundings(root, &text, &links), &links)
}

/// What a box reports of the fstab below `root`. It first brings the file of tags up to date.
pub fn look(root: &Path, mounts: &[Mount]) -> Mounts {
    let text = read(&root.join("etc/fstab"));
    if let Err(error) = update_tags(root, &text, mounts) {
        log::warn!("cannot write {}: {error}", root.join(TAGS).display());
    }

    let links = |path: &str| link(mounts, path);
    let mounted_in_its_place = |entry: &Entry| {
        let mount = mounts.iter().rfind(|mount| mount.place == Path::new(&entry.place))?;
        let minor = drbd_minor(mount).filter(|_| !has_link(root, &entry.line.node()))?;
        Some(format!("/dev/drbd{minor}"))
    };
    findings(&text, &surroundings(root, &text, &links), &links, &mounted_in_its_place)
}

/// A file that cannot be read counts as empty.
fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// The target of a symbolic link, unless reading it could block or trigger an automount.
fn link(mounts: &[Mount], path: &str) -> Option<String> {
    let holders =
        mounts.iter().filter(|mount| mount.place.to_str().is_some_and(|place| is_within(path, place)));
    let holder = holders.max_by_key(|mount| mount.place.as_os_str().len());
    if holder.is_some_and(may_block) {
        return None;
    }
    Some(fs::read_link(path).ok()?.to_string_lossy().into_owned())
}

fn may_block(mount: &Mount) -> bool {
    let is_local = LOCAL_KINDS.contains(&mount.kind.as_str()) && !mount.source.starts_with("/dev/loop");
    mount.place != Path::new("/") && (!is_local || drbd_minor(mount).is_some())
}

fn surroundings(root: &Path, fstab: &str, links: Links<'_>) -> Surroundings {
    let tags = Tags::parse(&read(&root.join(TAGS)));
    let mut around = Surroundings { resources: Resources::default(), tags, own_units: own_units(root) };

    // A box may have thousands of `.res` files, and most lines mean the same without them.
    let is_drbd_path = |path: &String| path.starts_with("/dev/drbd") || path.starts_with("/dev/block/147:");
    let names_drbd =
        |entry: &Entry| entry.paths.iter().any(is_drbd_path) || entry.line.options.contains("/dev/");
    if Table::read(fstab, &around, links).entries.iter().any(names_drbd) {
        around.resources = resources(root);
    }
    around
}

fn resources(root: &Path) -> Resources {
    let mut resources = Resources::default();
    resources.foreign = foreign::in_files(root).1;
    let files =
        fs::read_dir(root.join("etc/drbd.d")).into_iter().flatten().flatten().map(|entry| entry.path());
    files
        .filter(|path| path.extension().is_some_and(|it| it == "res"))
        .for_each(|path| resources.add(&read(&path)));
    resources
}

fn own_units(root: &Path) -> BTreeMap<String, String> {
    let entries = UNIT_DIRECTORIES.iter().flat_map(|dir| fs::read_dir(root.join(dir))).flatten().flatten();
    let named = entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
    let units = named.filter(|(name, _)| name.ends_with(".mount") || name.ends_with(".swap"));
    units.map(|(name, path)| (name, read(&path))).collect()
}

/// An ordinary disk has the tag of this link.
fn has_link(root: &Path, link: &str) -> bool {
    root.join(link.trim_start_matches('/')).is_symlink()
}

/// A tag is kept for as long as a line has it and no ordinary disk does: libblkid's cache is lost at each boot.
fn update_tags(root: &Path, fstab: &str, mounts: &[Mount]) -> io::Result<()> {
    let path = root.join(TAGS);
    let (old, cache) = (Tags::parse(&read(&path)), read(&root.join(BLKID_CACHE)));

    let nodes = fstab.lines().filter_map(Line::parse).map(|line| (line.node(), line));
    let mut new = Tags::default();
    for (link, line) in nodes.filter(|(node, _)| tags::is_link(node) && !has_link(root, node)) {
        let known = old.device(&link).map(str::to_owned);
        // A line with `nofail` may be for an unplugged disk that has the same label as a volume.
        let needs_mount = known.is_some() || line.says("nofail", "fail");
        let found = tagged_volume(root, &tags::cached(&cache, &link), &line.place, needs_mount, mounts);
        new.0.extend(found.or(known).map(|device| (link, device)));
    }

    if new == old {
        Ok(())
    } else if new.0.is_empty() {
        fs::remove_file(path)
    } else {
        replace::durably(&path, new.text(), replace::PUBLIC)
    }
}

/// The volume among the devices that have a tag. A clone has its origin's tags, so only the device that is mounted
/// in the line's place can settle a tie. `needs_mount`: no other counts, even if it is the only one.
fn tagged_volume(
    root: &Path,
    devices: &[&str],
    place: &str,
    needs_mount: bool,
    mounts: &[Mount],
) -> Option<String> {
    let mounted = mounts.iter().rfind(|mount| mount.place == Path::new(place)).and_then(drbd_minor);
    let mounted = mounted.map(|minor| format!("/dev/drbd{minor}"));
    let drbd: Vec<_> = devices.iter().copied().filter(|device| device.starts_with("/dev/drbd")).collect();

    let only = drbd.first().filter(|_| drbd.len() == 1 && !needs_mount);
    let chosen = drbd.iter().find(|device| mounted.as_deref() == Some(**device)).or(only)?;
    resources(root)
        .device(chosen)
        .filter(|device| matches!(device, Device::Volume(..)))
        .map(|device| device.link())
}

#[cfg(test)]
mod tests {
    use holdfast_model::report::mounts::Cause;

    use super::*;
    use crate::system::mountinfo;

    const DB: &str =
        "# Made by holdfast for volume db (id 1).\nresource \"db\" {\n volume 0 {\n device minor 1000;\n";
    const MOUNTED: &str = "27 21 147:1000 / /srv/db rw - ext4 /dev/drbd1000 rw\n";

    fn put(root: &Path, path: &str, text: &str) {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), text).unwrap();
    }

    /// The device and the tag of each reported line.
    fn reported(root: &Path, mountinfo: &str) -> Vec<String> {
        let lines = look(root, &mountinfo::parse(mountinfo)).lines;
        lines.iter().map(|line| format!("{}|{}", line.device, line.tag)).collect()
    }

    #[test]
    fn a_tag_is_remembered_once_blkid_has_seen_it_and_until_a_disk_has_it() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        put(root, "etc/drbd.d/db.res", DB);
        put(
            root,
            "etc/fstab",
            "UUID=77 / ext4 defaults 0 1\nLABEL=\"my\\040db\" /srv/db/ ext4 defaults 0 2\n",
        );
        assert_eq!(reported(root, ""), [""; 0]);
        assert_eq!(reported(root, MOUNTED), ["/dev/drbd1000|LABEL=\"my\\040db\""], "only a guess");
        assert!(!root.join(TAGS).exists());

        put(
            root,
            BLKID_CACHE,
            "<device DEVNO=\"0x3093e8\" LABEL=\"my db\" UUID=\"1d\" TYPE=\"ext4\">/dev/drbd1000</device>\n",
        );
        assert_eq!(reported(root, ""), ["/dev/holdfast/db|"]);

        put(root, BLKID_CACHE, "");
        assert_eq!(reported(root, ""), ["/dev/holdfast/db|"], "after a boot");
        assert!(table(&root.join("etc/fstab"), root).entries[1].is_late());

        fs::create_dir_all(root.join("dev/disk/by-label")).unwrap();
        std::os::unix::fs::symlink("../../sdb", root.join("dev/disk/by-label/my\\x20db")).unwrap();
        assert_eq!(reported(root, ""), [""; 0]);
        assert!(!root.join(TAGS).exists());
    }

    #[test]
    fn a_link_that_no_generator_can_see_is_a_fault_and_none_is_read_on_a_volume() {
        let temp = tempfile::tempdir().unwrap();
        let (root, dir) = (temp.path(), temp.path().to_str().unwrap());
        std::os::unix::fs::symlink("/srv/db/pg", root.join("pg")).unwrap();
        let causes = |more: &str| {
            put(
                root,
                "etc/fstab",
                &format!("/dev/holdfast/db /srv/db ext4\n{dir}/pg /var/lib/pg none bind\n{more}"),
            );
            Vec::from_iter(look(root, &[]).faults.iter().map(|fault| fault.cause))
        };
        assert_eq!(causes(""), []);
        assert_eq!(causes(&format!("/dev/sdb {dir} ext4")), [Cause::HiddenLink]);

        let path = format!("{dir}/pg");
        assert_eq!(link(&[], &path).unwrap(), "/srv/db/pg");
        assert_eq!(link(&mountinfo::parse(&MOUNTED.replace("/srv/db", dir)), &path), None);
    }
}

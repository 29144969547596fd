//! One disk as udev and the kernel have it, owned and plain: udev's own objects belong to one thread.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use holdfast_model::{
    storage::disk::{Disk, NvmeIdents, Opinion, Standing},
    values::{
        names::{DiskIdent, DiskName},
        size::Size,
    },
};
use nix::libc;

use crate::system::mountinfo::{self, Mount};

/// Whole devices that are no disks: virtual, or on top of others, or with media that come and go.
const NO_DISKS: [&str; 12] =
    ["dm-", "drbd", "loop", "ram", "zram", "sr", "fd", "md", "nbd", "zd", "mtdblock", "rbd"];

/// How `ID_SERIAL` begins for the NVMe disks of some hypervisors. All these disks have the same serial, and
/// the number behind it can move to another disk with a reboot. Their WWNs are reliable.
const ALIKE: [&str; 4] = ["VMware_Virtual_NVMe", "MSFT_NVMe", "nvme_card", "ORCL-VBOX-NVME"];

/// Lists that udev has in another order each time it is asked.
const UNORDERED: [&str; 3] = ["DEVLINKS", "TAGS", "CURRENT_TAGS"];

/// Whether the kernel's name is one of a device that is never taken.
pub fn is_no_disk(name: &str) -> bool {
    NO_DISKS.iter().any(|start| {
        // `md0` is one, `mdisk` would be none; `dm-0` has the hyphen in the name.
        name.strip_prefix(start).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    })
}

/// A disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub name: DiskName,
    pub device: String,
    /// `MAJOR:MINOR`
    pub number: String,
    pub size: Size,
    /// 0: the kernel does not say.
    pub block_bytes: u32,
    pub read_only: bool,
    pub removable: bool,
    pub rotational: bool,
    /// `queue/zoned` says more than `none`.
    pub zoned: bool,
    pub model: String,
    pub partitions: Vec<Partition>,
    pub holders: Vec<String>,
    /// udevd has run its rules on it.
    pub initialized: bool,
    /// What udev's database says of it, but for [`UNORDERED`]: two looks at an unchanged disk have to be the
    /// same.
    pub properties: BTreeMap<String, String>,
}

/// A partition of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub name: String,
    /// `MAJOR:MINOR`
    pub number: String,
    pub holders: Vec<String>,
}

/// All disks, in order of name. udev's own enumerator would read each LV and each device of DRBD, too.
pub fn all() -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    for entry in fs::read_dir("/sys/block")? {
        let entry = entry?;
        if is_no_disk(&entry.file_name().to_string_lossy()) {
            continue;
        }
        match udev::Device::from_syspath(&entry.path()) {
            Ok(device) => records.extend(Record::of(&device)),
            // It is going.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENODEV | libc::ENOENT)) => {}
            Err(error) => return Err(error),
        }
    }
    records.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(records)
}

impl Record {
    /// None: it has no device node, or is gone meanwhile.
    fn of(device: &udev::Device) -> Option<Self> {
        let name = device.sysname().to_str()?;
        let text = |attribute: &str| {
            let value = device.attribute_value(attribute)?.to_str()?;
            Some(value.trim().to_owned())
        };
        let flag = |attribute| text(attribute).is_some_and(|value| value == "1");
        let number = device.devnum()?;
        // sysfs counts in 512 bytes, whatever the disk's own sectors are.
        let size = Size(text("size")?.parse::<u64>().ok()?.checked_mul(512)?);
        let properties = device.properties().map(|property| {
            let value = property.value().to_string_lossy().into_owned();
            (property.name().to_string_lossy().into_owned(), value)
        });
        let properties = properties.filter(|(name, _)| !UNORDERED.contains(&name.as_str()));
        Some(Self {
            name: DiskName::new(name).ok()?,
            device: device.devnode()?.to_str()?.to_owned(),
            number: format!("{}:{}", nix::sys::stat::major(number), nix::sys::stat::minor(number)),
            size,
            block_bytes: text("queue/logical_block_size").and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
            // Unknown counts as read-only.
            read_only: text("ro").is_none_or(|value| value != "0"),
            removable: flag("removable")
                || text("device/type").is_some_and(|kind| kind == "SD")
                || is_outside(device.syspath()),
            rotational: flag("queue/rotational"),
            // Kernels without such disks have no such file.
            zoned: text("queue/zoned").is_some_and(|value| value != "none"),
            model: text("device/model").unwrap_or_default(),
            partitions: partitions(device.syspath()),
            holders: children(&device.syspath().join("holders"), None),
            initialized: device.is_initialized(),
            properties: properties.collect(),
        })
    }

    fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn serial(&self) -> Option<&str> {
        self.property("ID_SERIAL_SHORT").or_else(|| self.property("ID_SERIAL"))
    }

    /// What stays the same of it: what the disk says of itself, or with neither its slot.
    pub fn ident(&self) -> DiskIdent {
        if let Some(nvme) = self.nvme() {
            return nvme.serial;
        }
        // All virtual disks of a RAID controller or a SAN begin with the same ID_WWN.
        let words = ["ID_WWN_WITH_EXTENSION", "ID_WWN", "ID_SERIAL"];
        let own = words.into_iter().find_map(|word| self.property(word)).map(DiskIdent::new);
        let slot = || self.property("ID_PATH").map(DiskIdent::place);
        own.or_else(slot).unwrap_or_else(|| DiskIdent::unknown(&self.name))
    }

    /// NVMe disks are named by their serial, because the WWN of a cheap one can change. If two disks have the
    /// same WWN, the kernel hides it for the one that it finds last. And it ignores the WWNs of a list of
    /// models that grows with each release (drivers/nvme/host: `nvme_init_ns_head`, `NVME_QUIRK_BOGUS_NID`).
    /// None for other disks, and where several disks share the serial.
    fn nvme(&self) -> Option<NvmeIdents> {
        let serial = self.property("ID_SERIAL").filter(|_| self.name.as_str().starts_with("nvme"))?;
        let serial = DiskIdent::new(serial);
        let is_alike = ALIKE.iter().any(|model| serial.to_string().starts_with(model));
        let is_own = self.property("ID_NSID") == Some("1") && !is_alike;
        is_own.then(|| NvmeIdents { serial, wwn: self.property("ID_WWN").map(DiskIdent::new) })
    }

    /// What an admin's rule says of leaving it alone: anything but `0` is a yes.
    pub fn ignore(&self) -> Option<String> {
        self.property("HOLDFAST_IGNORE").filter(|value| *value != "0").map(short)
    }

    /// udev's view of its content.
    pub fn opinion(&self) -> Opinion {
        if !self.initialized {
            return Opinion::Unsure("udev has no record of this disk".to_owned());
        }
        if self.property("ID_FS_AMBIVALENT").is_some() {
            return Opinion::Found("ambiguous".to_owned());
        }
        match self.property("ID_FS_TYPE").or_else(|| self.property("ID_PART_TABLE_TYPE")) {
            Some(what) => Opinion::Found(what.to_owned()),
            None if self.property("DM_MULTIPATH_DEVICE_PATH") == Some("1") => {
                Opinion::Found("a path of a multipath device".to_owned())
            }
            None => Opinion::Clean,
        }
    }

    /// The fact about it. `udev_is_done`: udev had no events left to work on when the record was read.
    pub fn disk(&self, standing: Standing, udev_is_done: bool) -> Disk {
        let model = self.property("ID_MODEL").map(str::to_owned);
        let content = self.property("ID_FS_UUID").or_else(|| self.property("ID_PART_TABLE_UUID"));
        Disk {
            device: self.device.clone(),
            ident: self.ident(),
            nvme: self.nvme(),
            size: self.size,
            block_bytes: self.block_bytes,
            model: model.unwrap_or_else(|| self.model.clone()),
            serial: self.serial().unwrap_or_default().to_owned(),
            path: self.property("ID_PATH").unwrap_or_default().to_owned(),
            rotational: self.rotational,
            removable: self.removable,
            content: content.unwrap_or_default().to_owned(),
            steer: self.property("HOLDFAST_POOL").map(short),
            ails: None,
            settled: udev_is_done,
            foreign_pv: false,
            standing,
        }
    }
}

/// Whoever wrote the rule: no more than what a sentence quotes, and still no name where it was none.
fn short(value: &str) -> String {
    value.chars().take(100).collect()
}

/// Buses to disks outside of the box. The kernel's own `removable` is about the medium and 0 for them, and
/// udev's `ID_BUS` is `ata` for a disk in a USB enclosure.
const OUTSIDE: [&str; 4] = ["usb", "firewire", "pcmcia", "memstick"];
/// What sysfs says in `transport` for NVMe disks that are reached over a network.
const NETWORK: [&str; 4] = ["tcp", "rdma", "fc", "loop"];

/// Whether a device in sysfs is outside of the box: on an external port, or reached over a network.
fn is_outside(device: &Path) -> bool {
    let link =
        |folder: &Path, name| fs::read_link(folder.join(name)).ok()?.file_name()?.to_str().map(str::to_owned);
    let is_one_of = |all: &[&str], word: Option<String>| word.is_some_and(|word| all.contains(&word.trim()));
    device.ancestors().any(|folder| {
        let text = |name| fs::read_to_string(folder.join(name)).ok();
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let subsystem = link(folder, "subsystem");
        // An NVMe disk that can have several controllers: they are listed here, and the way leads through
        // them.
        if subsystem.as_deref() == Some("nvme-subsystem") {
            let ways = children(folder, Some("transport")).into_iter();
            return ways.filter_map(|way| folder.join(way).canonicalize().ok()).any(|way| is_outside(&way));
        }
        is_one_of(&OUTSIDE, subsystem)
            // PCI devices behind a Thunderbolt port.
            || is_one_of(&["removable"], text("removable"))
            || is_one_of(&NETWORK, text("transport"))
            // iSCSI and Fibre Channel, recognised as udev's path_id does it.
            || ["session", "rport-"].iter().any(|way| name.starts_with(way))
    })
}

fn partitions(disk: &Path) -> Vec<Partition> {
    let partition = |name: String| {
        let folder = disk.join(&name);
        let number = fs::read_to_string(folder.join("dev")).unwrap_or_default().trim().to_owned();
        Partition { number, holders: children(&folder.join("holders"), None), name }
    };
    children(disk, Some("partition")).into_iter().map(partition).collect()
}

/// Names in a folder of sysfs, of those that have the file `with`.
fn children(folder: &Path, with: Option<&str>) -> Vec<String> {
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let paths = paths.filter(|path: &PathBuf| with.is_none_or(|file| path.join(file).exists()));
    let mut names: Vec<_> = paths.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect();
    names.sort();
    names
}

/// Those that have a folder for each device in use: ext4, xfs, erofs, f2fs and others; btrfs has one for each
/// file system, with its devices in it.
fn file_systems(all: &Path) -> BTreeMap<String, String> {
    let devices = |kind: String| {
        let names = children(&all.join(&kind), None);
        let below = names.iter().flat_map(|name| children(&all.join(&kind).join(name).join("devices"), None));
        let devices: Vec<_> = below.chain(names.iter().cloned()).collect();
        devices.into_iter().map(move |name| (name, kind.clone()))
    };
    children(all, None).into_iter().flat_map(devices).collect()
}

/// What is mounted or swapped on.
pub struct Uses {
    mounts: Vec<Mount>,
    swaps: String,
    /// `/sys/fs/TYPE/NAME` by name: what the kernel's file systems run on, also where no mount point shows
    /// it, as below an overlay or in another mount namespace.
    file_systems: BTreeMap<String, String>,
}

impl Uses {
    /// As it is now.
    pub fn read() -> io::Result<Self> {
        Ok(Self {
            mounts: mountinfo::of("self")?,
            swaps: fs::read_to_string("/proc/swaps")?,
            file_systems: file_systems(Path::new("/sys/fs")),
        })
    }

    /// Where the disk itself (not a partition) is mounted, or `swap`.
    pub fn of(&self, record: &Record) -> Option<String> {
        self.of_device(record.name.as_str(), &record.number, &record.device)
    }

    /// The first of its partitions that is mounted, swap or held, and how.
    pub fn of_partitions(&self, record: &Record) -> Option<String> {
        record.partitions.iter().find_map(|part| {
            let held = || part.holders.first().map(|holder| format!("held by {holder}"));
            let how =
                self.of_device(&part.name, &part.number, &format!("/dev/{}", part.name)).or_else(held)?;
            Some(format!("{} is {how}", part.name))
        })
    }

    fn of_device(&self, name: &str, number: &str, device: &str) -> Option<String> {
        let swap = || {
            let mut swaps = self.swaps.lines().filter_map(|line| line.split_whitespace().next());
            swaps.any(|swap| swap == device).then(|| "swap".to_owned())
        };
        self.mounts
            .iter()
            .find(|mount| mount.number() == number)
            .map(|mount| format!("mounted on {}", mount.escaped_place))
            .or_else(swap)
            .or_else(|| {
                self.file_systems
                    .get(name)
                    .map(|kind| format!("mounted as {kind}, at an unknown mount point"))
            })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn record(properties: &[(&str, &str)]) -> Record {
        Record {
            name: DiskName::new("vdb").unwrap(),
            device: "/dev/vdb".into(),
            number: "254:16".into(),
            size: Size(1 << 30),
            block_bytes: 512,
            read_only: false,
            removable: false,
            rotational: true,
            zoned: false,
            model: String::new(),
            partitions: Vec::new(),
            holders: Vec::new(),
            initialized: true,
            properties: properties.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        }
    }

    #[test]
    fn a_disk_is_told_by_what_it_says_of_itself_else_by_its_slot() {
        let all = [("ID_WWN", "0x5"), ("ID_SERIAL", "S"), ("ID_PATH", "pci-1"), ("ID_SERIAL_SHORT", "s")];
        let idents: Vec<_> = (0..4).map(|n| record(&all[n..3]).ident().to_string()).collect();
        assert_eq!(idents, ["0x5", "S", "path:pci-1", "name:vdb"]);
        let long = [("ID_WWN", "0x6"), ("ID_WWN_WITH_EXTENSION", "0x61")];
        assert_eq!(record(&long).ident().to_string(), "0x61");
        assert_eq!(record(&all).disk(Standing::Blank, true).serial, "s");
        assert_eq!(record(&[("ID_SERIAL", "")]).ident().to_string(), "name:vdb");
    }

    #[test]
    fn an_nvme_disk_is_told_by_its_serial_whatever_wwn_it_has() {
        let disk = |serial, namespace| {
            let all = [("ID_SERIAL", serial), ("ID_NSID", namespace), ("ID_WWN", "eui.0001")];
            Record { name: DiskName::new("nvme0n1").unwrap(), ..record(&all) }.disk(Standing::Blank, true)
        };
        let cheap = disk("Cheap_SSD_S_1", "1");
        assert_eq!(cheap.ident.to_string(), "Cheap_SSD_S_1");
        assert_eq!(cheap.nvme.unwrap().wwn, Some(DiskIdent::new("eui.0001")));
        // Others have the same serial.
        for (serial, namespace) in [
            ("", "1"),
            ("Large_SSD_S_2", "2"),
            ("VMware_Virtual_NVMe_Disk_VMware_NVME_0000_1", "1"),
            ("MSFT NVMe Accelerator v1.0_SN: 000001", "1"),
        ] {
            assert_eq!(disk(serial, namespace).ident.to_string(), "eui.0001", "{serial}");
        }
    }

    /// USB, NVMe and virtio as seen with Debian 12's kernel; the others as udev's path_id expects them.
    #[test]
    fn what_is_plugged_in_from_outside_or_on_a_network_is_told_by_its_way() {
        let temp = tempfile::tempdir().unwrap();
        let sys = temp.path();
        let pci = "devices/pci0000:00/0000:00:07.0";
        let device = |path: &str, subsystem: &str, files: &[(&str, &str)]| {
            let folder = sys.join(path);
            fs::create_dir_all(&folder).unwrap();
            let link = std::os::unix::fs::symlink(format!("/sys/bus/{subsystem}"), folder.join("subsystem"));
            assert!(subsystem.is_empty() || link.is_ok(), "{path}");
            files.iter().for_each(|(name, text)| fs::write(folder.join(name), text).unwrap());
            folder
        };
        let outside = |path: &str| is_outside(&device(path, "block", &[("removable", "0\n")]));
        device(pci, "pci", &[]);
        device(&format!("{pci}/usb2/2-2"), "usb", &[]);
        assert!(outside(&format!("{pci}/usb2/2-2/2-2:1.0/host7/target7:0:0/7:0:0:0/block/sda")), "USB");
        device(&format!("{pci}/fw1/fw1.0"), "firewire", &[]);
        assert!(outside(&format!("{pci}/fw1/fw1.0/host8/target8:0:0/8:0:0:0/block/sdb")), "FireWire");
        device("devices/pci0000:00/0000:3c:00.0", "pci", &[("removable", "removable\n")]);
        assert!(outside("devices/pci0000:00/0000:3c:00.0/nvme/nvme1/nvme1n1"), "Thunderbolt");
        assert!(outside("devices/platform/host9/session1/target9:0:0/9:0:0:1/block/sdc"), "iSCSI");
        assert!(outside(&format!("{pci}/host1/rport-1:0-2/target1:0:0/1:0:0:1/block/sdd")), "Fibre Channel");
        let far = device("devices/virtual/nvme-fabrics/ctl/nvme4", "nvme", &[("transport", "tcp\n")]);
        let together = device("devices/virtual/nvme-subsystem/nvme-subsys4", "nvme-subsystem", &[]);
        std::os::unix::fs::symlink(far, together.join("nvme4")).unwrap();
        assert!(outside("devices/virtual/nvme-subsystem/nvme-subsys4/nvme4n1"), "NVMe over TCP");

        assert!(!outside(&format!("{pci}/ata1/host0/target0:0:0/0:0:0:0/block/sde")), "SATA");
        let near = device(&format!("{pci}/nvme/nvme0"), "nvme", &[("transport", "pcie\n")]);
        assert!(!outside(&format!("{pci}/nvme/nvme0/nvme0n1")), "NVMe");
        let together = device("devices/virtual/nvme-subsystem/nvme-subsys0", "nvme-subsystem", &[]);
        std::os::unix::fs::symlink(near, together.join("nvme0")).unwrap();
        assert!(!outside("devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1"), "NVMe with two ports");
        device(&format!("{pci}/virtio1"), "virtio", &[]);
        assert!(!outside(&format!("{pci}/virtio1/block/vda")), "virtio");
    }

    #[test]
    fn udev_says_clean_only_of_what_it_has_looked_at() {
        assert_eq!(record(&[("ID_SERIAL", "S")]).opinion(), Opinion::Clean);
        let found = |what: &str| Opinion::Found(what.into());
        assert_eq!(record(&[("ID_FS_TYPE", "ext4")]).opinion(), found("ext4"));
        assert_eq!(record(&[("ID_PART_TABLE_TYPE", "gpt")]).opinion(), found("gpt"));
        assert_eq!(record(&[("ID_FS_AMBIVALENT", "a b")]).opinion(), found("ambiguous"));
        assert_eq!(record(&[("ID_FS_TYPE", "mpath_member")]).opinion(), found("mpath_member"));
        let path = record(&[("DM_MULTIPATH_DEVICE_PATH", "1")]);
        assert_eq!(path.opinion(), found("a path of a multipath device"));
        let mut early = record(&[]);
        early.initialized = false;
        assert!(matches!(early.opinion(), Opinion::Unsure(_)));
    }

    #[test]
    fn file_systems_name_their_devices() {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path();
        for device in ["ext4/sda1", "btrfs/features", "btrfs/8f3a/devices/sdb", "btrfs/8f3a/devices/sdc"] {
            fs::create_dir_all(folder.join(device)).unwrap();
        }
        let found = file_systems(folder);
        let kinds = ["sda1", "sdb", "sdc", "sdd"].map(|name| found.get(name).map(String::as_str));
        assert_eq!(kinds, [Some("ext4"), Some("btrfs"), Some("btrfs"), None]);
    }

    #[test]
    fn mounts_and_swap_are_seen() {
        let uses = |mountinfo: &str, swaps: &str| Uses {
            mounts: mountinfo::parse(mountinfo),
            swaps: swaps.into(),
            file_systems: BTreeMap::from([("vdz".into(), "erofs".into())]),
        };
        let mount = "36 35 254:16 / /mnt rw,noatime master:1 - ext3 /dev/root rw\nbroken\n";
        let swap = "Filename\tType\tSize\n/dev/vdb partition 1 0 -2\n";
        assert_eq!(uses(mount, "").of(&record(&[])), Some("mounted on /mnt".into()));
        assert_eq!(uses("", swap).of(&record(&[])), Some("swap".into()));
        assert_eq!(uses("36 35 254:17 / /mnt rw", "/dev/vdb1 x").of(&record(&[])), None);
        let root = Record { name: DiskName::new("vdz").unwrap(), ..record(&[]) };
        assert_eq!(uses("", "").of(&root), Some("mounted as erofs, at an unknown mount point".into()));
        let part = |name: &str, number: &str, holders: &[&str]| Partition {
            name: name.into(),
            number: number.into(),
            holders: holders.iter().map(|holder| (*holder).to_owned()).collect(),
        };
        let parts = |parts: &[Partition]| Record { partitions: parts.to_vec(), ..record(&[]) };
        let idle = part("vdb2", "254:18", &[]);
        let of = |uses: Uses, last| uses.of_partitions(&parts(&[idle.clone(), last]));
        assert_eq!(of(uses(mount, swap), idle.clone()), None);
        assert_eq!(of(uses(mount, ""), part("vdb3", "254:16", &[])), Some("vdb3 is mounted on /mnt".into()));
        assert_eq!(of(uses("", "/dev/vdb3 x"), part("vdb3", "", &[])), Some("vdb3 is swap".into()));
        assert_eq!(of(uses("", ""), part("vdb3", "", &["dm-0"])), Some("vdb3 is held by dm-0".into()));
    }

    #[test]
    fn a_rule_of_the_admin_is_read_as_it_is_written() {
        let ignore = |value: &str| record(&[("HOLDFAST_IGNORE", value)]).ignore();
        assert_eq!((ignore(""), ignore("0"), ignore("1")), (None, None, Some("1".into())));
        assert_eq!(ignore("no\\x20\n"), Some("no\\x20\n".into()), "what is not understood is a yes");
        let steer = |value: &str| record(&[("HOLDFAST_POOL", value)]).disk(Standing::Blank, true).steer;
        assert_eq!((steer(""), steer("ssd")), (None, Some("ssd".into())));
        assert_eq!(steer(&"x".repeat(5_000)).unwrap().len(), 100);
    }

    #[test]
    fn virtual_devices_are_no_disks() {
        for name in ["dm-0", "drbd1000", "loop7", "md127", "sr0", "zram0"] {
            assert!(is_no_disk(name), "{name}");
        }
        for name in ["sda", "vdb", "nvme0n1", "mmcblk0", "srx", "fdisk"] {
            assert!(!is_no_disk(name), "{name}");
        }
    }

    #[test]
    fn listing_this_machines_disks_changes_nothing_and_does_not_fail() {
        for record in all().unwrap() {
            assert!(record.device.starts_with("/dev/"), "{record:?}");
        }
    }
}

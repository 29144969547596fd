//! Finds LINSTOR's LVs and zvols, and writes the shell commands that clone, inspect and remove them.
//!
//! Names: `LvmProvider` and `ZfsProvider` of LINSTOR 1.33. Ours: docs/internals/snapshots.md.

use holdfast_edge::tags::ROUND;
use holdfast_model::{
    drbd::{DrbdVersion, bitmaps::Peers},
    intent::Round,
    storage::lv::{lv_size_for, shared_name},
    values::size::Size,
};

use super::{answers::Pool, boxes::word, facts::Facts};

const DRBD_9: DrbdVersion = DrbdVersion { major: 9, minor: 0, patch: 0 };

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Thick,
    Thin,
    Zfs,
}

/// One node's storage pool.
#[derive(Clone)]
pub struct Place {
    pub pool: String,
    pub kind: Kind,
    /// `VG`, `VG/THINPOOL` or a dataset.
    pub backing: String,
}

/// An LV, a zvol, or a snapshot of one.
#[derive(Clone)]
pub struct Original {
    pub place: Place,
    /// `VG/LV` or the dataset's name.
    pub path: String,
    /// With DRBD's metadata.
    pub size: Size,
}

impl Place {
    /// None for other providers, and for diskless pools.
    pub fn of(pool: &Pool) -> Option<Self> {
        let kind = match pool.provider_kind.as_str() {
            "LVM" => Kind::Thick,
            "LVM_THIN" => Kind::Thin,
            "ZFS" | "ZFS_THIN" => Kind::Zfs,
            _ => return None,
        };
        let backing = pool.props.get("StorDriver/StorPoolName")?.clone();
        Some(Self { pool: pool.storage_pool_name.clone(), kind, backing })
    }

    /// The volume group or the dataset.
    fn parent(&self) -> &str {
        self.backing.split_once('/').filter(|_| self.kind == Kind::Thin).map_or(&self.backing, |(vg, _)| vg)
    }

    /// One device of a resource, or of its snapshot.
    pub fn find(&self, facts: &Facts, resource: &str, nr: u16, snapshot: Option<&str>) -> Option<Original> {
        let (parent, name) = (self.parent(), format!("{resource}_{nr:05}"));
        let mark = if self.kind == Kind::Zfs { '@' } else { '_' };
        let end = snapshot.map(|it| format!("{mark}{it}")).unwrap_or_default();
        // After a deletion or a rollback, LINSTOR renames a zvol that still has snapshots.
        let renamed = format!("{parent}/_deleted_{name}_");
        let former =
            facts.devices.range(renamed.clone()..).take_while(|(path, _)| path.starts_with(&renamed));
        let former = Vec::from_iter(former.filter(|(path, _)| end.starts_with('@') && path.ends_with(&end)));
        let former = former.first().copied().filter(|_| former.len() == 1);
        let (path, (size, thin_pool)) =
            facts.devices.get_key_value(&format!("{parent}/{name}{end}")).or(former)?;
        let backing = thin_pool.as_ref().map_or(parent.to_owned(), |pool| format!("{parent}/{pool}"));
        (backing == self.backing).then(|| Original { place: self.clone(), path: path.clone(), size: *size })
    }

    /// Removes the clones that were staged for a volume. `vg` is `holdfast-POOL`.
    pub fn sweep(&self, vg: &str, id: &str) -> String {
        let (parent, ours) = (word(self.parent()), word(&format!("{}/{vg}", self.parent())));
        match self.kind {
            Kind::Thick => String::new(),
            Kind::Thin => format!("lvm lvremove -y -S 'lv_tags={{holdfast.import={id}}}' {parent}\n"),
            Kind::Zfs => format!(
                "for zvol in $(zfs list -H -d 1 -t volume -o name {ours} | grep /import:{id}); do zfs destroy -r \"$zvol\"; done\n"
            ),
        }
    }
}

/// The start of DRBD 9's superblock: `struct meta_data_on_disk_9` in drbd_meta_data.h.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Superblock {
    /// The device's size, which is usually more than LINSTOR was asked for.
    pub size: Size,
    generation: u64,
}

impl Superblock {
    /// From the output of [`Original::inspect`]. None unless the data is consistent.
    pub fn parse(line: &str) -> Option<Self> {
        const MAGIC: u64 = 0x8374_026d;
        const CONSISTENT: u64 = 1 << 32;
        let words: Vec<_> =
            line.split_whitespace().map(|it| u64::from_str_radix(it, 16).ok()).collect::<Option<_>>()?;
        let [sectors, uuid, .., last] = <[u64; 8]>::try_from(words).ok()?;
        // The UUID's lowest bit only tells the role.
        let found = Self { size: Size(sectors.checked_mul(512)?), generation: uuid & !1 };
        (last & 0xffff_ffff == MAGIC && last & CONSISTENT != 0 && sectors > 0).then_some(found)
    }
}

impl Original {
    pub fn node(&self) -> String {
        self.node_of(&self.path)
    }

    fn node_of(&self, path: &str) -> String {
        word(&format!("/dev/{}{path}", if self.place.kind == Kind::Zfs { "zvol/" } else { "" }))
    }

    /// LVM does not activate LINSTOR's clones at boot.
    pub fn activate(&self) -> String {
        match self.place.kind {
            Kind::Zfs => String::new(),
            Kind::Thin | Kind::Thick => {
                format!("[ -e {} ] || lvm lvchange -ay -K {}\n", self.node(), word(&self.path))
            }
        }
    }

    /// Prints the superblock in one line. `node` is this device or its clone.
    pub fn inspect(&self, node: &str) -> String {
        let last = (self.size.bytes() / Size::PAGE.0).saturating_sub(1);
        format!(
            "echo $(dd if={node} bs=4096 skip={last} count=1 iflag=direct status=none | od -An -v -N64 -tx8 --endian=big)\n"
        )
    }

    /// Removes it. A zvol first hands the snapshots that holdfast's clones need to the newest of those clones.
    pub fn remove(&self) -> String {
        if self.place.kind != Kind::Zfs {
            return format!("lvm lvremove -y {}\n", word(&self.path));
        }
        let zvol = word(self.path.split('@').next().unwrap_or_default());
        format!(
            r#"for snapshot in $(zfs list -H -t snapshot -o name {zvol}); do zfs destroy -d "$snapshot"; done
            heir=$(zfs list -H -t snapshot -s createtxg -o clones {zvol} | tail -n 1 | tr , '\n' | grep -m 1 /import: || true)
            [ -z "$heir" ] || zfs promote "$heir"
            zfs destroy {zvol}
            "#
        )
    }
}

/// The clone of an original that becomes one device of a holdfast snapshot.
pub struct Staged<'a> {
    pub of: &'a Original,
    /// `holdfast-POOL`
    pub vg: &'a str,
    pub id: &'a str,
    pub round: &'a Round,
    pub nr: u16,
}

impl Staged<'_> {
    fn name(&self) -> String {
        format!("{}+{}.{}", self.id, self.round, self.nr)
    }

    fn path(&self) -> String {
        let (Self { vg, id, round, nr, .. }, parent) = (self, self.of.place.parent());
        match self.of.place.kind {
            Kind::Zfs => format!("{parent}/{vg}/import:{id}:{round}.{nr}"),
            Kind::Thin | Kind::Thick => format!("{parent}/{}", shared_name(vg, &self.name())),
        }
    }

    /// Creates it, and prints its superblock.
    pub fn create(&self) -> String {
        let (from, path, node) = (word(&self.of.path), word(&self.path()), self.of.node_of(&self.path()));
        let clone = |from: &str| format!("zfs clone -o volmode=dev -o snapdev=visible {from} {path}");
        let create = if self.of.place.kind != Kind::Zfs {
            format!("lvm lvcreate -s -kn -ay -prw --addtag holdfast.import={} -n {path} {from} >&2", self.id)
        } else if self.of.path.contains('@') {
            clone(&from)
        } else {
            let now = format!("{from}@holdfast-{}", self.round);
            format!("zfs snapshot {now}\n{}\nzfs destroy -d {now}", clone(&now))
        };
        format!(
            "{create}\nfor _ in $(seq 300); do [ ! -e {node} ] || break; sleep 0.2; done\n{}",
            self.of.inspect(&node)
        )
    }

    /// Makes room for new metadata behind a device of this size, and turns the clone into a snapshot of holdfast.
    pub fn complete(&self, device: Size) -> String {
        let (path, node, round) = (word(&self.path()), self.of.node_of(&self.path()), self.round);
        let (now, needed) =
            (self.of.size.bytes(), lv_size_for(device.plus(Size::PAGE), DRBD_9, Peers::USUAL).bytes());
        let is_zfs = self.of.place.kind == Kind::Zfs;
        let resize = match now.cmp(&needed) {
            // A growth assumes that nothing was ever written there.
            std::cmp::Ordering::Greater => format!("blkdiscard -f -z -o {needed} {node}\nsync {node}"),
            std::cmp::Ordering::Equal => String::new(),
            std::cmp::Ordering::Less if is_zfs => format!("zfs set volsize={needed} {path}"),
            std::cmp::Ordering::Less => format!("lvm lvextend -L {needed}b {path}"),
        };
        if !is_zfs {
            return format!("{resize}\nlvm lvchange -pr --addtag {ROUND}{round} {path}\n");
        }
        // The daemon destroys a zvol with this tag after its last snapshot.
        format!(
            "{resize}
            zfs snapshot -o holdfast:tags={ROUND}{round},holdfast.name={} {path}@{round}
            zfs set holdfast:tags=holdfast.removed {path}\n",
            self.name()
        )
    }
}

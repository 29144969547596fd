//! What there is to make volumes of: the cluster, its boxes, disks, pools and groups.

use std::{borrow::Cow, collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{fencing::FencedBy, growth_history::Growth};
use crate::{
    level,
    storage::{
        backing::{Backing, Form},
        claim_policy::Policy,
        disk::{Disk, NvmeIdents},
        thin::OVERCOMMIT_PERCENT,
        wipe::Wipe,
    },
    values::{
        addresses::Addresses,
        labels::Labels,
        names::{BoxName, DiskIdent, DiskName, PoolName, UnixGroup},
        properties::Properties,
    },
};

/// For so long I/O is held at most where nobody has said otherwise, in seconds.
pub const PAUSE_S: u64 = 8;
/// And where somebody has: file systems and clusters above give up after a minute.
pub const PAUSE_MAX_S: u64 = 60;

/// The cluster as a whole. One record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Random, 16 hexadecimal digits; never changes.
    pub id: String,
    /// What the operator calls it.
    pub name: String,
    /// The key that all links between members mix in: 64 hexadecimal digits.
    pub link_key: String,
    /// What a newcomer has to show: 64 hexadecimal digits, part of the token. It lets one box in: the commit
    /// that takes that one in makes another.
    pub join_secret: String,
    /// Who led last, or is to lead next. Where no majority can be asked, it alone leads.
    pub leader: BoxName,
    /// It was named by the one before it, and has not led since.
    #[serde(default)]
    pub named: bool,
    /// Who is to lead while it can; None: whoever does.
    #[serde(default)]
    pub preferred: Option<BoxName>,
    /// A box that has been away for so long is evicted: its copies are made anew elsewhere. None: never.
    #[serde(default = "heal_after")]
    pub heal_after_s: Option<u64>,
    /// For so long a removed volume can be restored. 0: it is gone at once.
    #[serde(default = "trash_keep")]
    pub trash_keep_s: u64,
    /// What keeps two boxes from using a stale copy.
    #[serde(default, skip_serializing_if = "FencedBy::is_none")]
    pub fencing: FencedBy,
    /// The Unix group that may manage volumes and groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operators: Option<UnixGroup>,
    /// See [`Cluster::pause_s`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_pause_s: Option<u64>,
    /// Even those snapshots [follow](super::transfer::Following) their volumes that lacked copies before the upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_snapshots_follow: bool,
    /// What scripts and platforms attached to it.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub properties: Properties,
    /// The same for secrets that services need on every box.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub credentials: Properties,
}

/// A day.
fn trash_keep() -> u64 {
    86_400
}

/// An hour: longer than a restart, shorter than a night.
#[allow(clippy::unnecessary_wraps)] // serde wants the field's type
fn heal_after() -> Option<u64> {
    Some(3_600)
}

impl Cluster {
    /// One that `leader` begins, with two keys of 64 hexadecimal digits.
    pub fn new(id: String, name: String, link_key: String, join_secret: String, leader: BoxName) -> Self {
        let (named, preferred) = (false, None);
        let (heal_after_s, trash_keep_s) = (heal_after(), trash_keep());
        Self {
            id,
            name,
            link_key,
            join_secret,
            leader,
            named,
            preferred,
            heal_after_s,
            trash_keep_s,
            fencing: FencedBy::Internal,
            operators: None,
            snapshot_pause_s: None,
            all_snapshots_follow: false,
            properties: Properties::default(),
            credentials: Properties::default(),
        }
    }

    /// For so many seconds a snapshot holds I/O at most.
    pub fn pause_s(&self) -> u64 {
        self.snapshot_pause_s.unwrap_or(PAUSE_S).min(PAUSE_MAX_S)
    }
}

/// What the operator has a box do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Duty {
    /// Its part.
    #[default]
    Active,
    /// It is to be empty: it gets nothing new, and its copies move to other boxes.
    Drain,
    /// It will be off for a while: it gets nothing new, and its copies are waited for however long that
    /// takes.
    Away,
}

impl Duty {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Active, Self::Drain, Self::Away];

    /// As it is written and read.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Drain => "drain",
            Self::Away => "away",
        }
    }

    #[allow(clippy::trivially_copy_pass_by_ref)] // serde calls it so
    fn is_active(&self) -> bool {
        *self == Self::Active
    }
}

/// A box that belongs to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its host name when it joined.
    pub name: BoxName,
    /// Its other name after `mv`: see [`aliases`](super::aliases).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<BoxName>,
    /// Its static public key: 64 hexadecimal digits. Empty: `holdfast rebuild` found its name, and it has to
    /// join again.
    pub public_key: String,
    /// Where it is reached: peers on port 6999, DRBD on 7000 to 7999.
    pub address: IpAddr,
    /// One of the other IP family. It takes the place of `address` when all boxes have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_address: Option<IpAddr>,
    /// The same over another network, for when the first does not work: DRBD 9 has a second path there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second: Option<IpAddr>,
    /// The secret of the token that it joined with: it lets nobody else in, and who shows it again can be
    /// told so. None: it founded the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The operator takes it out: it gets nothing new, and goes when nothing is left on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// The operator wants it to have another key: it makes one and tells it, and the leader puts that here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_key: bool,
    /// What the operator has it do.
    #[serde(default, skip_serializing_if = "Duty::is_active")]
    pub duty: Duty,
    /// It has been away for so long that the others do without it, until it is heard again.
    #[serde(default, rename = "given_up", skip_serializing_if = "std::ops::Not::not")]
    pub evicted: bool,
    /// The [`level`] that it last reported. None: a release before 0.4.0 stored it, and it has not reported since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// See [`Intent::rank`](super::Intent::rank). None: it founded the cluster, or joined under an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<u8>,
    /// Where it stands, or what else it has in common with others.
    #[serde(default, skip_serializing_if = "Labels::is_none")]
    pub labels: Labels,
    /// The existing storage that pools live in on this box, in place of disks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<PoolName, Backing>,
    /// What scripts and platforms attached to it.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub properties: Properties,
}

impl Member {
    /// A box that is to stay, and runs this version.
    pub fn new(name: BoxName, public_key: String, address: IpAddr) -> Self {
        let (duty, evicted, labels) = (Duty::Active, false, Labels::default());
        Self {
            name,
            alias: None,
            public_key,
            address,
            next_address: None,
            second: None,
            token: None,
            leaving: false,
            new_key: false,
            duty,
            evicted,
            level: Some(level::CURRENT),
            rank: None,
            labels,
            uses: BTreeMap::new(),
            properties: Properties::default(),
        }
    }

    /// All addresses that it has.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        [self.address].into_iter().chain(self.second)
    }

    /// What it has stays there.
    pub fn is_in_service(&self) -> bool {
        self.duty != Duty::Drain && !self.evicted
    }
}

/// The members as they would be at these addresses.
pub fn moved<'a>(
    members: &'a BTreeMap<BoxName, Member>,
    to: &Addresses,
) -> Cow<'a, BTreeMap<BoxName, Member>> {
    let mut members = Cow::Borrowed(members);
    for (name, address) in to {
        if let Some(member) = members.to_mut().get_mut(name).filter(|member| member.address != *address) {
            (member.address, member.next_address) = (*address, None);
        }
    }
    members
}

/// How a pool keeps its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PoolKind {
    /// A volume group of linear LVs.
    Lvm,
    /// A volume group with a thin pool, in which all LVs lie.
    Thin,
    /// A zpool, with a sparse zvol for each LV.
    Zfs,
}

impl PoolKind {
    /// The kind that a pool of this kind must have to live in such storage.
    #[must_use]
    pub fn within(self, form: Form) -> Self {
        match form {
            Form::Group if self == Self::Zfs => Self::Lvm,
            Form::Group => self,
            Form::ThinPool => Self::Thin,
            Form::Dataset => Self::Zfs,
        }
    }

    /// A copy takes the room that is written, and snapshots are cheap.
    pub fn is_thin(self) -> bool {
        self != Self::Lvm
    }

    /// As it is written and read.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Lvm => "lvm",
            Self::Thin => "thin",
            Self::Zfs => "zfs",
        }
    }
}

/// A pool of disks, on each box a volume group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// Its name.
    pub name: PoolName,
    /// Its other name after `mv`: see [`aliases`](super::aliases).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<PoolName>,
    /// How it keeps data.
    pub kind: PoolKind,
    /// Which disks it takes by itself. None, where an older version or `holdfast rebuild` made it.
    #[serde(default, skip_serializing_if = "is_none")]
    pub claim: Policy,
    /// A box's part that is so full, in percent, is a problem; 0: nothing is said of room. None: only advice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warn_percent: Option<u8>,
    /// See [`Pool::overcommit`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overcommit_percent: Option<u16>,
    /// Which free space is zeroed, if the pool is thick.
    #[serde(default, skip_serializing_if = "Wipe::is_default")]
    pub wipe: Wipe,
    /// Of a thin one: what was written into each box's part in the last week.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub filled: BTreeMap<BoxName, Growth>,
    /// The last entries of the trash that were purged for its space, oldest first. Each box logs them as events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub purged: Vec<String>,
}

impl Pool {
    /// One that takes no disk by itself.
    pub fn new(name: PoolName) -> Self {
        Self {
            name,
            alias: None,
            kind: PoolKind::Lvm,
            claim: Policy::None,
            warn_percent: None,
            overcommit_percent: None,
            wipe: Wipe::default(),
            filled: BTreeMap::new(),
            purged: Vec::new(),
        }
    }

    /// How much may be promised on a box, in percent of the room there.
    pub fn overcommit(&self) -> u16 {
        match self.kind {
            PoolKind::Lvm => 100,
            PoolKind::Thin | PoolKind::Zfs => self.overcommit_percent.unwrap_or(OVERCOMMIT_PERCENT),
        }
    }
}

fn is_none(policy: &Policy) -> bool {
    *policy == Policy::None
}

/// A disk was handed to a pool, by the operator or by the pool's own policy; or it is to be in none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskWish {
    /// The box that it is in.
    pub on: BoxName,
    /// Which disk.
    pub ident: DiskIdent,
    /// What the box's kernel called it last; for people.
    pub name: DiskName,
    /// The serial that is printed on it, and the slot that it was in when it was seen in the pool last: so
    /// that it is found when it is dead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub serial: String,
    /// The same as `nodes/BOX/disks/DISK/path`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// The pool; None: no policy takes it either.
    pub pool: Option<PoolName>,
    /// The operator ordered to wipe this off it ([`Disk::foreign`](super::claim::Disk::foreign)), and nothing
    /// else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wipe: Option<String>,
    /// The operator ordered to make the volume group of this name, in which it is, the pool's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt: Option<String>,
}

impl DiskWish {
    /// One that orders nothing to be done with what is on it.
    pub fn new(on: BoxName, ident: DiskIdent, name: DiskName, pool: Option<PoolName>) -> Self {
        Self { on, ident, name, serial: String::new(), path: String::new(), pool, wipe: None, adopt: None }
    }

    /// The same of a disk that is seen.
    pub fn of(on: BoxName, name: DiskName, disk: &Disk, pool: Option<PoolName>) -> Self {
        let (serial, path) = (disk.serial.clone(), disk.path.clone());
        Self { serial, path, ..Self::new(on, disk.ident.clone(), name, pool) }
    }

    /// Which disk it is, for who goes and looks for it.
    pub fn which(&self) -> String {
        let mut text = self.ident.to_string();
        if !self.serial.is_empty() && !text.contains(&self.serial) {
            text = format!("{text}, serial {}", self.serial);
        }
        if self.path.is_empty() { text } else { format!("{text}, slot {}", self.path) }
    }

    /// The name under which the cluster knows this disk of box `on`. The first release stored wishes about
    /// NVMe disks under their WWNs, and these wishes still count.
    pub fn ident_of<'a>(wishes: impl Iterator<Item = &'a Self>, on: &BoxName, disk: &Disk) -> DiskIdent {
        let Some(nvme) = &disk.nvme else { return disk.ident.clone() };
        let about = wishes.filter(|wish| wish.ident == nvme.serial || wish.was_said_of(on, disk, nvme));
        let best = about.min_by_key(|wish| (&wish.on != on, wish.ident != nvme.serial));
        best.map_or(&nvme.serial, |wish| &wish.ident).clone()
    }

    /// Whether this wish was stored for this NVMe disk under its WWN. The serial has to be the same, and with
    /// it the WWN or, in case that has changed, the slot.
    fn was_said_of(&self, on: &BoxName, disk: &Disk, nvme: &NvmeIdents) -> bool {
        let by_wwn = nvme.wwn.as_ref() == Some(&self.ident);
        if self.serial.is_empty() {
            return by_wwn;
        }
        let same_slot = &self.on == on && !self.path.is_empty() && self.path == disk.path;
        self.serial == disk.serial && (by_wwn || same_slot)
    }

    /// The key that one about this disk is kept under.
    pub fn key(on: &BoxName, ident: &DiskIdent) -> String {
        ["disk/", on.as_str(), "/", ident.as_str()].concat()
    }
}

/// The loss of any one box leaves a majority.
pub fn is_majority_of_use(members: &BTreeMap<BoxName, Member>) -> bool {
    members.len() >= FENCING_MEMBERS
}

/// So many boxes have a majority that outlives one of them.
pub(crate) const FENCING_MEMBERS: usize = 3;

//! A wish: one write, mkdir, rmdir or rename in the tree, parsed. Whether it is granted is for `admit` to
//! say.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use serde::{Deserialize, Serialize};

use super::{
    backup::BackupWish,
    drbd::{bitmaps::Peers, options::Options},
    intent::{Checking, Duty, FencedBy, GroupChange, Member, Place, PoolKind, Record, Round, Volume},
    level,
    storage::wipe::Wipe,
    values::{
        addresses::Addresses,
        filesystem::Filesystem,
        labels::{Labels, Spread, Zones},
        names::{BoxName, DiskName, GroupName, PoolName, SnapshotName, UnixGroup, VolumeName},
        properties::{Owner, Properties},
        sector_size::SectorSize,
        service::{Chap, Spec},
        size::Size,
    },
};

/// A value that can be handed back to the default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Or<T> {
    /// As the group says.
    Default,
    /// This.
    Set(T),
}

impl<T: Clone> Or<T> {
    /// None stands for the default.
    fn value(&self) -> Option<T> {
        match self {
            Self::Default => None,
            Self::Set(value) => Some(value.clone()),
        }
    }
}

/// Attributes of a volume that one write changes, all or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeChange {
    /// `size`
    pub size: Option<Size>,
    /// `replicas`
    pub replicas: Option<Or<u8>>,
    /// `place`
    pub place: Option<Place>,
    /// With `place` auto: the label that was written there.
    pub zones: Option<Box<Zones>>,
    /// The boxes in `place` are only where the copies move now.
    pub once: bool,
    /// It is refused if that move would leave the volume in use with one copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stays_redundant: bool,
    /// `pool`
    pub pool: Option<Or<PoolName>>,
    /// With `pool`: sets [`Volume::in_place`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
    /// `group`
    pub group: Option<GroupName>,
    /// `options`
    pub options: Option<Options>,
    /// This box becomes a client, or is none any more. Each by a wish of its own: several may ask at once.
    pub client: Option<(BoxName, bool)>,
    /// `spread`
    pub spread: Option<Or<Spread>>,
    /// `peers`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peers: Option<Peers>,
    /// `sector-size`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sector_size: Option<SectorSize>,
    /// `hold`
    pub hold: Option<bool>,
    /// `two-primaries`, in seconds.
    pub two_primaries_s: Option<u64>,
    /// `devices/N`, from 1 on, by number.
    pub devices: BTreeMap<u16, DeviceChange>,
    /// `two-primaries` is `always`, or not any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub two_primaries_always: Option<bool>,
    /// `deployed`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployed: Option<bool>,
    /// If this change places the first copies, one is on this box.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub near: Option<BoxName>,
    /// `size` of an undeployed volume becomes `none`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_size: bool,
    /// `filesystem`; the default is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filesystem: Option<Or<Filesystem>>,
    /// Sets [`Volume::exact_name`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exact_name: bool,
}

/// What is asked of a volume's further device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeviceChange {
    /// `mkdir`
    Make,
    /// `rmdir`
    Remove,
    /// `size`
    Size(Size),
}

impl VolumeChange {
    /// Makes the volume what is asked.
    pub fn apply(&self, to: &mut Volume) {
        let lies =
            |v: &Volume| (v.replicas, v.place_text(" "), v.pool.clone(), v.group.clone(), v.spread.clone());
        let before = lies(to);
        to.size = self.size.or(to.size.filter(|_| !self.no_size));
        to.undeployed = self.deployed.map_or(to.undeployed, |deployed| !deployed);
        self.filesystem.iter().for_each(|filesystem| to.filesystem = filesystem.value());
        to.two_primaries_always = self.two_primaries_always.unwrap_or(to.two_primaries_always);
        self.replicas.iter().for_each(|replicas| to.replicas = replicas.value());
        if let Some(place) = self.place.as_ref().filter(|_| !self.once) {
            (to.place, to.zones) = (place.clone(), self.zones.clone().filter(|_| *place == Place::Auto));
        }
        to.in_place =
            self.in_place || to.in_place && self.pool.as_ref().is_none_or(|it| it.value() == to.pool);
        self.pool.iter().for_each(|pool| to.pool = pool.value());
        self.group.iter().for_each(|group| to.group.clone_from(group));
        self.options.iter().for_each(|options| to.options.clone_from(options));
        self.spread.iter().for_each(|spread| to.spread = spread.value());
        if self.once {
            (to.aim, to.aim_is_automatic) = (self.place.as_ref().and_then(Place::boxes).cloned(), false);
        } else if lies(to) != before {
            to.aim = None; // the newer word counts
        }
        to.peers = self.peers.unwrap_or(to.peers);
        to.sector_size = self.sector_size.unwrap_or(to.sector_size);
        to.exact_name |= self.exact_name;
        to.hold = self.hold.unwrap_or(to.hold);
        to.two_primaries_s = self.two_primaries_s.unwrap_or(to.two_primaries_s);
        for (nr, change) in &self.devices {
            match change {
                DeviceChange::Make => drop(to.more.entry(*nr).or_default()),
                DeviceChange::Remove => drop(to.more.remove(nr)),
                DeviceChange::Size(size) => drop(to.more.insert(*nr, Some(*size))),
            }
        }
        match &self.client {
            Some((on, true)) => drop(to.clients.insert(on.clone())),
            Some((on, false)) => drop(to.clients.remove(on)),
            None => {}
        }
    }
}

/// Whose snapshot it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Whose {
    /// One volume's.
    Volume(VolumeName),
    /// Each volume of the group has one, all of one instant.
    Group(GroupName),
    /// The same for these volumes.
    Volumes(Vec<VolumeName>),
}

/// What is asked about thin pools and snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SnapWish {
    /// A write into `pools/POOL/kind`.
    SetKind(PoolName, PoolKind),
    /// A write into `pools/POOL/overcommit`, in percent.
    SetOvercommit(PoolName, u16),
    /// A write into `snapshot-pause`, in seconds.
    SetPause(u64),
    /// `echo all > snapshots-follow` (true), or `new`.
    SetAllFollow(bool),
    /// `mkdir .../snapshots/SNAP`
    Make(Whose, SnapshotName),
    /// `rmdir .../snapshots/SNAP`
    Remove(Whose, SnapshotName),
    /// `echo VOLUME@SNAP > volumes/VOL/from`, or `none`.
    SetFrom(VolumeName, Option<(VolumeName, SnapshotName)>),
    /// `echo SNAP undo=no > volumes/VOL/from`
    RollBackWithoutUndo(VolumeName, SnapshotName),
    /// `echo OTHER@ > volumes/VOL/from`: VOL, then OTHER.
    Clone(VolumeName, VolumeName),
    /// `holdfast import-linstor`: these become the snapshots of a new volume.
    Adopt(VolumeName, Vec<Prepared>),
}

/// A snapshot whose LVs were created outside the daemon, with the names and tags that the daemon would give them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepared {
    /// Its name.
    pub name: SnapshotName,
    /// The part of the LVs' names after the volume's id.
    pub round: Round,
    /// When it was taken, in seconds since 1970.
    pub at_s: u64,
    /// The exact sizes of its devices, by number.
    pub devices: BTreeMap<u16, Size>,
    /// How many boxes have the LVs.
    pub copies: usize,
    /// It is removed as soon as no volume is being created from it.
    pub temporary: bool,
}

/// What is asked about a volume's service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServeWish {
    /// A write into `serve`; `none` is None.
    Line(Option<Box<Spec>>),
    /// A write into `serve-chap`; `none` is None.
    Chap(Option<Box<Chap>>),
    /// `echo auto > serve-on`
    Auto,
    /// `echo none > serve-on`
    Stop,
    /// `echo BOX > serve-on`
    Move(BoxName),
}

/// What is to be wiped: nothing that came there after it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WipeOrder {
    /// The disk's serial, spelled out.
    pub serial: String,
    /// What the writer's box knew to be on it: [`Disk::foreign`](super::storage::disk::Disk::foreign).
    pub foreign: Option<String>,
}

/// What an operator, or a newcomer, asks of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wish {
    /// `mkdir volumes/VOL`
    MakeVolume(VolumeName),
    /// `rmdir volumes/VOL`
    RemoveVolume(VolumeName),
    /// `mv volumes/VOL volumes/NAME`
    RenameVolume(VolumeName, VolumeName),
    /// `mv trash/VOL@TIME volumes/NAME`
    BringBack(String, VolumeName),
    /// `rmdir trash/VOL@TIME`
    Purge(String),
    /// A write into one of a volume's files, or several by `spec`.
    ChangeVolume(VolumeName, VolumeChange),
    /// A write into `volumes/VOL/check`.
    Check(VolumeName, Checking),
    /// `echo primary > volumes/VOL/on/BOX/role` (true), or `secondary` (false).
    SetRole(VolumeName, BoxName, bool),
    /// `echo POOL > nodes/BOX/disks/DISK/pool`, or `none`.
    SetDiskPool(BoxName, DiskName, Option<PoolName>),
    /// `echo none lose=NAME,... > nodes/BOX/disks/DISK/pool`: releases a lost disk, and gives up these last copies.
    LoseDisk(BoxName, DiskName, BTreeSet<String>),
    /// `echo "POOL wipe=SERIAL" > nodes/BOX/disks/DISK/pool`: what is on it goes first.
    WipeDisk(BoxName, DiskName, PoolName, WipeOrder),
    /// `echo "POOL adopt=VG" > nodes/BOX/disks/DISK/pool`: the volume group that it is in becomes the pool's.
    AdoptGroup(BoxName, DiskName, PoolName, String),
    /// `echo POOL=STORAGE > nodes/BOX/use`: the pools that change; `none` is None.
    Use(BoxName, BTreeMap<PoolName, Option<String>>),
    /// `mkdir pools/POOL`
    MakePool(PoolName),
    /// `rmdir pools/POOL`
    RemovePool(PoolName),
    /// A write into `pools/POOL/claim`: see [`Policy`](super::storage::claim_policy::Policy).
    SetPoolClaim(PoolName, String),
    /// A write into `pools/POOL/warn`: see [`Pool::warn_percent`](super::intent::Pool::warn_percent).
    SetPoolWarn(PoolName, Option<u8>),
    /// A write into `pools/POOL/wipe`.
    SetPoolWipe(PoolName, Wipe),
    /// A write into the `operators` of a group, or of the cluster (None); `none` is None.
    SetOperators(Option<GroupName>, Option<UnixGroup>),
    /// `mv groups/GROUP groups/NAME`
    RenameGroup(GroupName, GroupName),
    /// `mv pools/POOL pools/NAME`
    RenamePool(PoolName, PoolName),
    /// `mv nodes/BOX nodes/NAME`
    RenameBox(BoxName, BoxName),
    /// `mkdir groups/GROUP`
    MakeGroup(GroupName),
    /// `rmdir groups/GROUP`
    RemoveGroup(GroupName),
    /// A write into one of a group's files.
    ChangeGroup(GroupName, GroupChange),
    /// `echo BOX > preferred-leader`, or `auto` (None).
    SetPreferredLeader(Option<BoxName>),
    /// `echo 1h > heal-after`, in seconds, or `never` (None).
    SetHealAfter(Option<u64>),
    /// `echo 7d > trash-keep`, in seconds.
    SetTrashKeep(u64),
    /// `echo external > fencing`
    SetFencing(FencedBy),
    /// `echo BOX > continue-without`: that box is off, so the copies on this one open. It needs no leader, and is never sent.
    ContinueWithout(BoxName),
    /// `echo drain > nodes/BOX/duty`
    SetDuty(BoxName, Duty),
    /// `echo drain one-copy=yes > nodes/BOX/duty`
    DrainWithOneCopy(BoxName),
    /// `echo NAME=VALUE ... > nodes/BOX/labels`
    SetLabels(BoxName, Labels),
    /// `echo BOX > takeover`: where nobody is elected and the leader is gone, that box is to lead. Carried
    /// out by that box itself.
    TakeOver(BoxName),
    /// `echo NAME > name`
    SetClusterName(String),
    /// `echo new > token` (None): a new secret, the old token is worth nothing any more. The secret of the
    /// token that was written back: it is so already.
    SetToken(Option<String>),
    /// `echo IP > nodes/BOX/address`
    SetAddress(BoxName, IpAddr),
    /// The same with an address of the other IP family.
    SetNextAddress(BoxName, IpAddr),
    /// `echo BOX=IP ... > addresses`
    SetAddresses(Addresses),
    /// `echo IP > nodes/BOX/second-address`, or `none` (None)
    SetSecondAddress(BoxName, Option<IpAddr>),
    /// `echo new > nodes/BOX/key` (None): the box is to make another key pair. The public key that was
    /// written back: it is to keep that one. [`KEY_LOST`]: it may join again with another, and keeps its copies.
    SetKey(BoxName, Option<String>),
    /// `rmdir nodes/BOX`
    RemoveBox(BoxName),
    /// A newcomer, with the secret of the token that it showed.
    Join(Member, String),
    /// The same by a box that also knows of volumes that the cluster may not know: after `holdfast rebuild`
    /// elsewhere.
    Bring(Member, String, Vec<Record>),
    /// Something about thin pools and snapshots.
    Snap(SnapWish),
    /// Something about off-site backups.
    Backup(BackupWish),
    /// Something about a volume's service.
    Serve(VolumeName, ServeWish),
    /// A write into `properties` or `credentials`: the keys that change.
    SetProperties(Owner, Properties),
    /// One transaction: each is decided on the result of those before it, and one refusal refuses all.
    All(Vec<Wish>),
    /// A condition in a transaction: EBUSY unless the volume still has this [`Volume::fingerprint`].
    Unchanged(VolumeName, u32),
    /// The same for [`Intent::settings_fingerprint`](super::intent::Intent::settings_fingerprint).
    SettingsUnchanged(u32),
    /// Lines that more may follow: the request is granted or refused now, but only [staged](super::intent::Staged) under this token.
    Stage(u64, Box<Wish>),
    /// Ends that. Always granted.
    Unstage {
        /// As in [`Wish::Stage`].
        token: u64,
        /// The value has ended, and comes into force. Otherwise it is dropped.
        keep: bool,
    },
}

/// In place of the key of a box whose system disk is lost.
pub const KEY_LOST: &str = "lost";

impl Wish {
    /// The lowest [level](crate::level) of a box that knows it.
    pub fn level(&self) -> u32 {
        let is_new = matches!(
            self,
            Self::LoseDisk(..)
                | Self::Stage(..)
                | Self::SetFencing(_)
                | Self::DrainWithOneCopy(_)
                | Self::Snap(SnapWish::SetAllFollow(_))
        );
        if is_new { level::CURRENT } else { level::PREVIOUS }
    }

    /// What is asked for, be it staged or not.
    pub fn asked(&self) -> &Self {
        if let Self::Stage(_, wish) = self { wish } else { self }
    }
}

/// A wish on its way to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// 64 random hexadecimal digits: names the request, and ids and secrets of what it makes are taken from
    /// it, so that granting it twice makes the same thing.
    pub seed: String,
    /// When it was made, in seconds since 1970, by the clock of the box where it was.
    #[serde(default)]
    pub at_s: u64,
    /// The wish.
    pub wish: Wish,
}

impl Request {
    /// The seed for the wish at this place in a transaction. Each gets an id and a secret of its own.
    pub fn part_seed(seed: &str, at: usize) -> String {
        let word = |start: usize| {
            let number = u32::from_str_radix(seed.get(start..start + 8)?, 16).ok()?;
            Some(format!("{:08x}", number.wrapping_add(at.try_into().ok()?)))
        };
        (0..seed.len()).step_by(8).map_while(word).collect()
    }

    /// The first 16 digits: the id of what is made.
    pub fn id_digits(&self) -> &str {
        self.seed.get(..16).unwrap_or_default()
    }

    /// The other 48 digits: the secret of what is made.
    pub fn secret_digits(&self) -> &str {
        self.seed.get(16..).unwrap_or_default()
    }
}

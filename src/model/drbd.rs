//! DRBD's words and what one box's kernel says with them.
//!
//! Why: every decision about replicas is made from these facts, so they are closed enums in DRBD's own
//! spelling, the same for the module in stock kernels (8.4) and LINBIT's (9). A word that is not known here
//! becomes `Other`: a newer kernel must neither stop the daemon nor be mistaken for a state that allows
//! something. Facts travel between boxes of different versions, so every field has a default, and the default
//! claims nothing. What must not go in: running or reading anything (edge/), and deciding what to do about a
//! state.

pub mod bitmaps;
pub mod covered;
pub mod dual_primary;
pub mod fence;
pub mod foreign;
pub mod guard;
pub mod numbers;
pub mod options;
pub mod res_file;
pub mod versions;
pub mod vote;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
};

use serde::{Deserialize, Serialize};
pub use versions::DrbdVersion;

/// One enum of words in DRBD's spelling; `Other` is any word not listed, and never an error.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident, default $default:ident { $($variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $(#[doc = concat!("DRBD's `", $word, "`.")] $variant,)+
            /// A word this version of holdfast does not know: nothing may be concluded from it.
            Other,
        }

        impl $name {
            /// DRBD's spelling.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                    Self::Other => "Other",
                }
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::$default
            }
        }

        impl FromStr for $name {
            type Err = std::convert::Infallible;
            fn from_str(word: &str) -> Result<Self, Self::Err> {
                Ok(match word {
                    $($word => Self::$variant,)+
                    _ => Self::Other,
                })
            }
        }

        impl From<String> for $name {
            fn from(word: String) -> Self {
                let Ok(known) = word.parse();
                known
            }
        }

        impl From<$name> for String {
            fn from(word: $name) -> Self {
                word.as_str().to_string()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                String::deserialize(from).map(Self::from)
            }
        }
    };
}

words! {
    /// Who may write. `Unknown` is what the kernel says of a peer that is not connected.
    Role, default Unknown {
        Unknown = "Unknown",
        Primary = "Primary",
        Secondary = "Secondary",
    }
}

words! {
    /// How good the data of one replica is. `DUnknown` is only ever said of a peer.
    DiskState, default DUnknown {
        Diskless = "Diskless",
        Attaching = "Attaching",
        Detaching = "Detaching",
        Failed = "Failed",
        Negotiating = "Negotiating",
        Inconsistent = "Inconsistent",
        Outdated = "Outdated",
        DUnknown = "DUnknown",
        Consistent = "Consistent",
        UpToDate = "UpToDate",
    }
}

words! {
    /// How far a link has come. (8.4's `WFConnection` appears only in /proc/drbd; its drbdsetup says
    /// `Connecting` too.)
    ConnectionState, default Other {
        StandAlone = "StandAlone",
        Disconnecting = "Disconnecting",
        Unconnected = "Unconnected",
        Timeout = "Timeout",
        BrokenPipe = "BrokenPipe",
        NetworkFailure = "NetworkFailure",
        ProtocolError = "ProtocolError",
        TearDown = "TearDown",
        Connecting = "Connecting",
        Connected = "Connected",
    }
}

words! {
    /// What goes over the link for one volume. `S` is the side that sends, `T` the side that is written.
    ReplicationState, default Other {
        Off = "Off",
        Established = "Established",
        StartingSyncS = "StartingSyncS",
        StartingSyncT = "StartingSyncT",
        WFBitMapS = "WFBitMapS",
        WFBitMapT = "WFBitMapT",
        WFSyncUUID = "WFSyncUUID",
        SyncSource = "SyncSource",
        SyncTarget = "SyncTarget",
        VerifyS = "VerifyS",
        VerifyT = "VerifyT",
        PausedSyncS = "PausedSyncS",
        PausedSyncT = "PausedSyncT",
        Ahead = "Ahead",
        Behind = "Behind",
    }
}

impl DiskState {
    /// Whether a replica in this state may hold what someone wrote.
    pub fn has_data(self) -> bool {
        match self {
            Self::UpToDate | Self::Consistent | Self::Outdated => true,
            Self::Diskless | Self::Attaching | Self::Detaching | Self::Failed => false,
            Self::Negotiating | Self::Inconsistent | Self::DUnknown | Self::Other => false,
        }
    }
}

impl ReplicationState {
    /// Each write goes to both replicas, and nothing is missing on either; also while they are compared.
    pub fn is_in_step(self) -> bool {
        self == Self::Established || self.is_comparing()
    }

    /// The replicas are being compared.
    pub fn is_comparing(self) -> bool {
        matches!(self, Self::VerifyS | Self::VerifyT)
    }

    /// Whether a sync or a verification is under way or paused: only then is there a progress.
    pub fn has_progress(self) -> bool {
        match self {
            Self::StartingSyncS | Self::StartingSyncT | Self::WFSyncUUID => true,
            Self::SyncSource | Self::SyncTarget | Self::PausedSyncS | Self::PausedSyncT => true,
            Self::VerifyS | Self::VerifyT => true,
            Self::Off | Self::Established | Self::WFBitMapS | Self::WFBitMapT => false,
            Self::Ahead | Self::Behind | Self::Other => false,
        }
    }
}

/// What DRBD sends no events for, of one device; looked at while it changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The device's size: growing it makes no event on 8.4 or 9.
    pub size_kib: u64,
    /// What is not in sync with the peer yet: 8.4 tells its progress in `/proc/drbd` only.
    pub out_of_sync_kib: Option<u64>,
    /// A number that changes when an application on this box begins a write.
    pub writes: u64,
}

/// Reads the `oos:` of each minor in 8.4's `/proc/drbd`, in KiB; DRBD 9 has no such lines. What is broken is
/// left out.
pub fn parse_out_of_sync(text: &str) -> BTreeMap<u32, u64> {
    let mut found = BTreeMap::new();
    let mut minor = None;
    // A last line without its end is a piece of one: what it says may be a piece of a number.
    for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let mut words = line.split_ascii_whitespace();
        let first = words.next().unwrap_or_default();
        if let Some(number) = first.strip_suffix(':') {
            minor = number.parse::<u32>().ok();
        }
        let left = words.find_map(|word| word.strip_prefix("oos:")?.parse::<u64>().ok());
        if let (Some(minor), Some(left)) = (minor, left) {
            found.insert(minor, left);
        }
    }
    found
}

/// What one box's kernel says of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resource {
    /// DRBD's name of it.
    pub name: String,
    /// This box's role.
    pub role: Role,
    /// It is Primary for a moment, since its daemon makes a first copy or a larger size of it: nobody uses
    /// it. Not DRBD's word.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_by_daemon: bool,
    /// `no`, or why I/O is frozen: `user`, `no-data`, `fencing`, `quorum`, separated by commas.
    pub suspended: String,
    /// After a forced step down: every opener gets errors until it closes (DRBD 9 only).
    pub force_io_failures: bool,
    /// By volume number.
    pub devices: BTreeMap<u16, Device>,
    /// By node id; on 8.4 the only peer is 0.
    pub peers: BTreeMap<u8, Peer>,
    /// Peers that DRBD met, found a split brain with, and has not been linked to since. Not in what a first
    /// look tells.
    pub split: BTreeSet<u8>,
}

/// One volume of a resource, on this box.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Device {
    /// The N of /dev/drbdN.
    pub minor: u32,
    /// State of this box's replica.
    pub disk: DiskState,
    /// Diskless by intention. A replica that lost its disk is `Diskless` with `client` false.
    pub client: bool,
    /// Whether this box sees enough of the others; None where the kernel has no quorum (8.4).
    pub quorum: Option<bool>,
    /// Usable size in KiB as last told; 0 while unknown. Neither module tells when a device grows:
    /// /sys/block/drbdN/size does.
    pub size_kib: u64,
    /// The device below; None if there is none, and always on 8.4, which does not say.
    pub backing: Option<String>,
    /// Whether something holds it open; None where drbd-utils does not say (9.22 and older).
    pub open: Option<bool>,
    /// Usable sizes in KiB of the resource's further devices, where this stands for all of them: see
    /// [`Resource::as_one`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<u16, u64>,
    /// Of those some have lost their disk, and others have it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub torn: bool,
    /// The number of the one that `disk` is said of.
    #[serde(skip_serializing_if = "is_zero")]
    pub worst: u16,
}

/// One link of a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// The peer's name as configured; 8.4 says `peer`, or nothing while StandAlone.
    pub name: Option<String>,
    /// State of the link.
    pub connection: ConnectionState,
    /// The peer's role.
    pub role: Role,
    /// By volume number.
    pub devices: BTreeMap<u16, PeerDevice>,
}

impl Peer {
    /// What this box sees of its device; with [`Resource::as_one`] it stands for all of them.
    pub fn device(&self) -> Option<&PeerDevice> {
        self.devices.get(&0)
    }

    /// State of the peer's copy.
    pub fn disk(&self) -> Option<DiskState> {
        self.device().map(|device| device.disk)
    }

    /// The link stands.
    pub fn is_connected(&self) -> bool {
        self.connection == ConnectionState::Connected
    }

    /// The link is closed, and stays so until it is opened.
    pub fn is_standalone(&self) -> bool {
        self.connection == ConnectionState::StandAlone
    }

    /// The link is open, and waits for the peer.
    pub fn is_connecting(&self) -> bool {
        self.connection == ConnectionState::Connecting
    }

    /// The peer is diskless by configuration: a client or a tie-breaker.
    pub fn is_client(&self) -> bool {
        self.device().is_some_and(|device| device.client)
    }

    /// The link is closed and is to be open (`on`), or waits for the peer and is to be closed.
    pub fn is_to_be_switched(&self, on: bool) -> bool {
        self.connection == if on { ConnectionState::StandAlone } else { ConnectionState::Connecting }
    }

    /// The link stands, and the peer's copy is UpToDate.
    pub fn has_good_copy(&self) -> bool {
        self.is_connected() && self.disk() == Some(DiskState::UpToDate)
    }

    /// The link stands, and the peer has no disk though it should have one. DRBD 9 counts it for a quorum.
    pub fn has_lost_disk(&self) -> bool {
        self.is_connected() && self.device().is_some_and(|d| d.disk == DiskState::Diskless && !d.client)
    }

    /// The link stands, and a sync to the peer's copy goes over it, or is about to.
    pub fn is_sync_target(&self) -> bool {
        let is_target = |d: &PeerDevice| {
            d.disk == DiskState::Inconsistent && d.replication != ReplicationState::Established
        };
        self.is_connected() && self.device().is_some_and(is_target)
    }

    /// It has a good copy, and all that is here.
    pub fn has_same(&self) -> bool {
        self.has_good_copy() && self.device().is_some_and(|d| d.replication.is_in_step())
    }

    /// DRBD 9: the link was made while the disk here was Negotiating, and the state of the peer's was never taken
    /// in. No write goes over it (`drbd_should_do_remote` in drbd_req.c).
    pub fn is_half_made(&self) -> bool {
        let is_unknown =
            |d: &PeerDevice| d.replication == ReplicationState::Established && d.disk == DiskState::DUnknown;
        self.is_connected() && self.devices.values().any(is_unknown)
    }

    /// DRBD 9: the link stands and no resync is due, yet the peer's copy counts as stale. It gets no writes.
    pub fn is_overlooked(&self) -> bool {
        self.is_connected() && self.devices.values().any(PeerDevice::is_overlooked)
    }

    /// The link stands and no resync is due, yet the peer's copy is Inconsistent.
    pub fn lacks_resync(&self) -> bool {
        let is_left = |d: &PeerDevice| {
            d.replication == ReplicationState::Established && d.disk == DiskState::Inconsistent
        };
        self.is_connected() && self.devices.values().any(is_left)
    }

    /// DRBD 9: this box waits for the bitmap of a copy that claims to be UpToDate. The kernel shows it as Consistent.
    pub fn reconciles(&self) -> bool {
        self.lacks_bitmap() && self.devices.values().any(|d| d.disk == DiskState::Consistent)
    }

    /// This box is to be the target of a resync, and waits for the peer to begin it.
    pub fn awaits_source(&self) -> bool {
        self.devices.values().any(|d| d.replication == ReplicationState::WFBitMapT)
    }

    /// This box waits for the peer's bitmap of some volume, as it does for a moment before each resync.
    pub fn lacks_bitmap(&self) -> bool {
        self.devices.values().any(|d| d.replication == ReplicationState::WFBitMapS)
    }
}

/// One volume at one peer, as this box sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerDevice {
    /// State of the peer's replica.
    pub disk: DiskState,
    /// Diskless by intention.
    pub client: bool,
    /// What goes over the link.
    pub replication: ReplicationState,
    /// `no`, or why a resync waits: `user`, `peer`, `dependency`, separated by commas.
    pub resync_suspended: String,
    /// How much is known to differ, in KiB.
    pub out_of_sync_kib: u64,
    /// Progress of a sync or verification in hundredths of a percent; None when there is none, and always on
    /// 8.4.
    pub done_hundredths: Option<u16>,
}

/// The minor of a volume's device with this number: its first one's, and a thousand for each further one.
pub fn minor_of(first: u32, device_nr: u16) -> u32 {
    first.saturating_add(1000 * u32::from(device_nr))
}

impl Resource {
    /// A verification that this box began is running.
    pub fn is_verify_source(&self) -> bool {
        let mut devices = self.peers.values().flat_map(|peer| peer.devices.values());
        devices.any(|device| device.replication == ReplicationState::VerifyS)
    }

    /// The same with its further devices in the first one, which then is as bad as the worst: a copy is good
    /// when all of it is. One with another minor than it would have here ([`minor_of`]) stays by itself.
    #[must_use]
    pub fn as_one(mut self) -> Self {
        let Some(first) = self.device().map(|device| device.minor) else { return self };
        let numbers = self.devices.iter().filter(|(nr, d)| **nr > 0 && d.minor == minor_of(first, **nr));
        let numbers: Vec<u16> = numbers.map(|(nr, _)| *nr).collect();
        for nr in numbers {
            let Some(other) = self.devices.remove(&nr) else { continue };
            self.devices.entry(0).and_modify(|device| device.take_in(nr, &other));
            for peer in self.peers.values_mut() {
                let Some(other) = peer.devices.remove(&nr) else { continue };
                peer.devices.entry(0).and_modify(|device| device.take_in(&other)).or_insert(other);
            }
        }
        self
    }

    /// Its device here; with [`Resource::as_one`] it stands for all of them. An older resource of the same
    /// name may have it: see [`Resource::device_of`].
    pub fn device(&self) -> Option<&Device> {
        self.devices.get(&0)
    }

    /// The same, if it has the minor that it should have.
    pub fn device_of(&self, minor: u32) -> Option<&Device> {
        self.device().filter(|device| device.minor == minor)
    }

    /// State of this box's copy, if it has the minor that it should have.
    pub fn disk_of(&self, minor: u32) -> Option<DiskState> {
        self.device_of(minor).map(|device| device.disk)
    }

    /// State of this box's copy, whatever its minor.
    pub fn disk(&self) -> Option<DiskState> {
        self.device().map(|device| device.disk)
    }

    /// Somebody may write here, and for longer than this daemon does something with it.
    pub fn is_used(&self) -> bool {
        self.role == Role::Primary && !self.only_by_daemon
    }

    /// A connected peer's copy is UpToDate.
    pub fn has_up_to_date_peer(&self) -> bool {
        self.peers.values().any(Peer::has_good_copy)
    }

    /// It is Primary here, or at a peer.
    pub fn has_primary(&self) -> bool {
        self.role == Role::Primary || self.peers.values().any(|peer| peer.role == Role::Primary)
    }

    /// DRBD 9: nobody uses it, and the copy here and those of all peers are Outdated. They are connected without a
    /// resync, so DRBD has found them to be of one generation.
    pub fn is_outdated_everywhere(&self) -> bool {
        let is_alike = |it: &PeerDevice| {
            it.client || (it.disk, it.replication) == (DiskState::Outdated, ReplicationState::Established)
        };
        self.disk() == Some(DiskState::Outdated)
            && !self.has_primary()
            && self.peers.values().all(|peer| peer.device().is_some_and(is_alike))
    }

    /// Nobody uses the copy here, and it has a quorum with no other good copy.
    pub fn has_quorum_alone(&self) -> bool {
        let is_idle = self.disk() == Some(DiskState::UpToDate) && !self.has_primary();
        (is_idle || self.disk() == Some(DiskState::Consistent) && self.role != Role::Primary)
            && self.device().is_some_and(|device| device.quorum == Some(true))
            && !self.peers.values().any(Peer::has_good_copy)
    }

    /// DRBD 9: the copy here is UpToDate and unused, reaches only diskless boxes, and has no quorum.
    pub fn is_stranded(&self) -> bool {
        let linked = || self.peers.values().filter(|peer| peer.is_connected());
        self.lacks_quorum()
            && self.disk() == Some(DiskState::UpToDate)
            && !self.has_primary()
            && linked().count() > 0
            && linked().all(|peer| peer.device().is_some_and(|device| device.client))
    }

    /// The connected peers that have no disk, with their node ids.
    pub fn diskless_peers(&self) -> impl Iterator<Item = (&u8, &PeerDevice)> {
        let linked = self.peers.iter().filter(|(_, peer)| peer.is_connected());
        let devices = linked.filter_map(|(id, peer)| Some((id, peer.device()?)));
        devices.filter(|(_, device)| device.disk == DiskState::Diskless)
    }

    /// The node ids of the peers to which replication is in that state.
    pub fn peers_in(&self, state: ReplicationState) -> impl Iterator<Item = u8> {
        let is_in = move |peer: &Peer| peer.device().is_some_and(|device| device.replication == state);
        self.peers.iter().filter(move |(_, peer)| is_in(peer)).map(|(id, _)| *id)
    }

    /// DRBD 9 says that it has no quorum here.
    pub fn lacks_quorum(&self) -> bool {
        self.device().is_some_and(|device| device.quorum == Some(false))
    }

    /// The copy here is UpToDate, and DRBD calls all peers with these node ids, as bits, worse. 8.4's one peer
    /// has 0.
    pub fn is_better_than(&self, node_ids: u32) -> bool {
        let is_bad = |disk| matches!(disk, DiskState::Outdated | DiskState::Inconsistent);
        let is_worse = |id: u8| self.peers.get(&id).and_then(Peer::disk).is_some_and(is_bad);
        self.disk() == Some(DiskState::UpToDate) && (0..32).filter(|id| node_ids >> id & 1 == 1).all(is_worse)
    }

    /// I/O is frozen: neither answered nor failed.
    pub fn is_frozen(&self) -> bool {
        !matches!(self.suspended.as_str(), "no" | "")
    }

    /// I/O is frozen for this reason, perhaps among others: `user`, `no-data`, `fencing`, `quorum`.
    pub fn is_frozen_by(&self, why: &str) -> bool {
        self.suspended.split(',').any(|word| word == why)
    }
}

impl Device {
    /// Its minor, and those of the further devices in it.
    pub fn minors(&self) -> impl Iterator<Item = u32> {
        [0].into_iter().chain(self.more.keys().copied()).map(|nr| minor_of(self.minor, nr))
    }

    /// The usable size in KiB of the one with this number.
    pub fn size_kib_of(&self, nr: u16) -> Option<u64> {
        if nr == 0 { Some(self.size_kib) } else { self.more.get(&nr).copied() }
    }

    /// The minors, and the usable sizes in KiB, of all that are in it.
    pub fn sizes_mut(&mut self) -> impl Iterator<Item = (u32, &mut u64)> {
        let first = self.minor;
        let more = self.more.iter_mut().map(move |(nr, kib)| (minor_of(first, *nr), kib));
        [(first, &mut self.size_kib)].into_iter().chain(more)
    }

    /// None of it has a disk.
    pub fn is_diskless(&self) -> bool {
        self.disk == DiskState::Diskless && !self.torn
    }

    /// It has several devices, of which one is not good, while there is something of the others.
    pub fn is_partial(&self) -> bool {
        let good = matches!(self.disk, DiskState::UpToDate | DiskState::Consistent);
        !self.more.is_empty() && !good && !self.is_diskless()
    }

    fn take_in(&mut self, nr: u16, other: &Device) {
        self.torn |= (self.disk == DiskState::Diskless) != (other.disk == DiskState::Diskless);
        if other.disk < self.disk {
            (self.disk, self.worst) = (other.disk, nr);
        }
        self.client &= other.client;
        self.quorum = self.quorum.min(other.quorum);
        self.open = self.open.max(other.open);
        self.more.insert(nr, other.size_kib);
    }
}

fn is_zero(nr: &u16) -> bool {
    *nr == 0
}

impl PeerDevice {
    /// See [`Peer::is_overlooked`].
    pub fn is_overlooked(&self) -> bool {
        self.replication == ReplicationState::Established
            && matches!(self.disk, DiskState::Outdated | DiskState::Consistent)
    }

    fn take_in(&mut self, other: &PeerDevice) {
        let is_idle = |device: &Self| device.replication == ReplicationState::Established;
        let kib = self.out_of_sync_kib.saturating_add(other.out_of_sync_kib);
        let disk = self.disk.min(other.disk);
        let client = self.client && other.client;
        // What goes on with one of them goes on; of two that sync, the one that has more to do tells how far
        // it is.
        if is_idle(self) || !is_idle(other) && other.done_hundredths < self.done_hundredths {
            *self = other.clone();
        }
        (self.disk, self.client, self.out_of_sync_kib) = (disk, client, kib);
    }

    /// Its resync was told to wait (`pause-sync`), whether or not there is one now.
    pub fn is_held(&self) -> bool {
        self.resync_suspended.split(',').any(|word| word == "user")
    }
}

impl Default for Resource {
    fn default() -> Self {
        Resource {
            name: String::new(),
            role: Role::default(),
            only_by_daemon: false,
            suspended: "no".to_string(),
            force_io_failures: false,
            devices: BTreeMap::new(),
            peers: BTreeMap::new(),
            split: BTreeSet::new(),
        }
    }
}

impl Default for PeerDevice {
    fn default() -> Self {
        PeerDevice {
            disk: DiskState::default(),
            client: false,
            replication: ReplicationState::default(),
            resync_suspended: "no".to_string(),
            out_of_sync_kib: 0,
            done_hundredths: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_reads_back_as_it_prints() {
        for word in ["Unknown", "Primary", "Secondary"] {
            assert_eq!(Role::from(word.to_string()).to_string(), word);
        }
        for word in ["StandAlone", "Connecting", "Connected", "TearDown", "Timeout"] {
            assert_eq!(ConnectionState::from(word.to_string()).to_string(), word);
        }
        for word in ["Off", "Established", "WFBitMapS", "WFSyncUUID", "PausedSyncT", "Behind"] {
            assert_eq!(ReplicationState::from(word.to_string()).to_string(), word);
        }
        for word in ["Diskless", "DUnknown", "UpToDate", "Negotiating"] {
            assert_eq!(DiskState::from(word.to_string()).to_string(), word);
        }
    }

    #[test]
    fn a_word_of_a_newer_kernel_is_other_and_no_error() {
        assert_eq!("Sparkling".parse(), Ok(DiskState::Other));
        assert_eq!(serde_json::from_str::<Role>("\"Tertiary\"").ok(), Some(Role::Other));
        assert_eq!(serde_json::to_string(&DiskState::UpToDate).ok().as_deref(), Some("\"UpToDate\""));
    }

    #[test]
    fn progress_is_read_from_proc_drbd_of_8_4() {
        let text = include_str!("../../tests/fixtures/drbd/8.4.11/05-syncing.n4.proc.txt");
        assert_eq!(parse_out_of_sync(text), BTreeMap::from([(1000, 11880)]));
        // Found by tests/fuzz: 11880 that was cut off is not 118.
        let cut = &text[..text.find("oos:11880").unwrap() + "oos:118".len()];
        assert_eq!(parse_out_of_sync(cut), BTreeMap::new());
        for broken in [
            "",
            "oos:5\n",
            "x: oos:5\n",
            "1000: cs\n oos:x\n",
            "99999999999: oos:1\n",
            "version: 9.2.18 oos:3\n",
        ] {
            assert_eq!(parse_out_of_sync(broken), BTreeMap::new(), "{broken:?}");
        }
    }

    #[test]
    fn why_io_is_frozen_is_told_from_that_it_is() {
        let of = |words: &str| Resource { suspended: words.to_owned(), ..Resource::default() };
        for running in ["no", ""] {
            assert!(!of(running).is_frozen() && !of(running).is_frozen_by("fencing"), "{running:?}");
        }
        let both = of("user,fencing");
        assert!(both.is_frozen() && both.is_frozen_by("fencing") && both.is_frozen_by("user"));
        assert!(!both.is_frozen_by("quorum") && of("what-comes-next").is_frozen());
    }

    #[test]
    fn facts_of_an_older_box_get_defaults_that_claim_nothing() {
        let text = r#"{"name":"db","devices":{"0":{"minor":1000}},"peers":{"1":{"devices":{"0":{}}}},"new-field":1}"#;
        let resource: Resource = serde_json::from_str(text).unwrap();
        assert_eq!((resource.role, resource.suspended.as_str()), (Role::Unknown, "no"));
        assert_eq!(resource.devices[&0], Device { minor: 1000, ..Device::default() });
        assert_eq!(resource.devices[&0].disk, DiskState::DUnknown);
        assert_eq!(resource.peers[&1].connection, ConnectionState::Other);
        let again: Resource = serde_json::from_str(&serde_json::to_string(&resource).unwrap()).unwrap();
        assert_eq!(again, resource);
    }

    #[test]
    fn several_devices_are_as_good_as_the_worst() {
        let device = |minor, disk, size_kib| Device { minor, disk, size_kib, ..Device::default() };
        let link = |disk, replication, out_of_sync_kib, done_hundredths| PeerDevice {
            disk,
            replication,
            out_of_sync_kib,
            done_hundredths,
            ..PeerDevice::default()
        };
        let of = |own: [Device; 2], theirs: [PeerDevice; 2]| {
            let by_nr = |nr: u16| nr * 2;
            let devices = own.into_iter().enumerate().map(|(nr, d)| (by_nr(nr as u16), d)).collect();
            let peers = theirs.into_iter().enumerate().map(|(nr, d)| (by_nr(nr as u16), d)).collect();
            let peer = Peer { devices: peers, ..Peer::default() };
            Resource { devices, peers: [(1, peer)].into(), ..Resource::default() }.as_one()
        };
        let (good, bad) = (DiskState::UpToDate, DiskState::Inconsistent);
        let (idle, target) = (ReplicationState::Established, ReplicationState::SyncTarget);

        let syncing = of(
            [device(1000, good, 64), device(3000, bad, 32)],
            [link(good, idle, 0, None), link(good, target, 7, Some(50))],
        );
        assert_eq!(syncing.devices.len(), 1);
        let own = &syncing.devices[&0];
        assert_eq!((own.disk, own.size_kib, &own.more, own.torn), (bad, 64, &[(2, 32)].into(), false));
        assert_eq!(own.minors().collect::<Vec<_>>(), [1000, 3000]);
        assert_eq!(syncing.peers[&1].devices[&0], link(good, target, 7, Some(50)));
        assert_eq!(syncing.clone().as_one(), syncing);

        let both = of(
            [device(1000, bad, 0), device(3000, bad, 0)],
            [link(good, target, 3, Some(20)), link(bad, target, 7, Some(50))],
        );
        assert_eq!(both.peers[&1].devices[&0], link(bad, target, 10, Some(20)));

        let torn = of(
            [device(1000, good, 0), device(3000, DiskState::Diskless, 0)],
            [link(good, idle, 0, None), link(good, idle, 0, None)],
        );
        assert!(torn.devices[&0].torn && !torn.devices[&0].is_diskless());
        assert_eq!((torn.devices[&0].disk, torn.devices[&0].worst), (DiskState::Diskless, 2));

        // Somebody else's, or an older volume's of the same name.
        let other = of(
            [device(1000, good, 0), device(5, bad, 0)],
            [link(good, idle, 0, None), link(bad, idle, 0, None)],
        );
        assert_eq!((other.devices.len(), other.devices[&0].disk), (2, good));
    }
}

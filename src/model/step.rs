//! A step: one idempotent act on this box's LVM or DRBD. `plan` makes them, the host takes them.

pub mod errors;
mod growth;
mod snapshot;
pub mod transfer;

use std::{collections::BTreeSet, fmt};

use super::{
    drbd::{DiskState, Peer, Resource, Role, bitmaps::Peers, dual_primary::DualStep},
    intent::VerifyRange,
    report::Lv,
    service::ServiceStep,
    storage::{backing::Backing, wipe::WipeStep},
    values::{
        filesystem::Filesystem,
        names::{DiskIdent, PoolName, VolumeId},
        size::Size,
    },
};

pub use crate::storage::lv::LvRef;
pub use growth::{NewSize, TailStep};
pub use snapshot::{SnapRef, SnapStep, Take};

impl LvRef {
    /// An LV as it was reported in that pool.
    pub fn of(pool: &PoolName, lv: &Lv) -> Self {
        Self {
            pool: pool.clone(),
            name: lv.name.clone(),
            id: lv.id.clone(),
            device_nr: lv.device_nr,
            life: lv.life,
        }
    }
}

/// Where a new LV comes to lie, and what is in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LvFrom {
    /// On the group's disks; on the PV with this device node, where it fits on one.
    Disks(Option<String>),
    /// In the group's thin pool, which is made or grows for it. It reads as zeroes.
    Thin {
        /// See [`headroom`](super::storage::headroom).
        headroom: Size,
    },
    /// It has what this snapshot has: shared with it in a thin pool, else copied.
    Snapshot(SnapRef),
    /// ZFS: it is the incoming zvol of this name, with the snapshots that a preload has brought.
    Incoming(String),
}

/// How the first UpToDate copy comes to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeedHow {
    /// All replicas are connected, just created and read as zeroes: declare them equal (`new-current-uuid
    /// --clear-bitmap`).
    ClearBitmap,
    /// This box's copy counts; the others sync from it while it is in use (`primary --force`, `secondary`).
    Force,
    /// The same with a copy that has data, perhaps old data: by the operator's order.
    Only,
    /// DRBD 9: all copies are Outdated and of one generation. The others are resynced from this one in full
    /// (`invalidate-remote`), and it becomes UpToDate as with `Force`.
    Outdated,
    /// The peer of a [closed](crate::drbd::guard::is_closed) copy is recorded as outdated, by a brief promotion. It gets only
    /// the changed blocks when it returns.
    Survivor,
}

/// One act. Doing it again when it was done does nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Zeroes freed space.
    Wipe {
        /// Whose volume group.
        pool: PoolName,
        /// What to do.
        act: WipeStep,
    },
    /// Make the disk a PV of the pool's VG, which is made if there is none. Both probes are asked again right
    /// before.
    ClaimDisk {
        /// Whose.
        pool: PoolName,
        /// `/dev/NAME` as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
        /// The pool is a zpool, and no VG.
        zpool: bool,
        /// The device nodes of the box's disks that are to be in no pool. A new VG replaces what the kernel still maps
        /// of its predecessor, but only if that leads to no other disk than these.
        released: BTreeSet<String>,
    },
    /// Wipe the signatures off a disk that is somebody else's, as the operator ordered. Looked at again right
    /// before.
    WipeDisk {
        /// `/dev/NAME` as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
        /// And this has to be on it still: [`Disk::foreign`](super::storage::disk::Disk::foreign).
        foreign: String,
    },
    /// Take a disk back into the pool's VG, which went on without it. LVM knows it as such, or it is refused.
    TakeBack {
        /// Whose.
        pool: PoolName,
        /// `/dev/NAME` as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
    },
    /// Have what lies on a disk of the pool's VG moved to the VG's others, while it is used (`pvmove`). That
    /// takes its time, and goes on by itself.
    EmptyDisk {
        /// Whose.
        pool: PoolName,
        /// `/dev/NAME` as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
    },
    /// Take an empty disk out of the pool's VG, and wipe LVM off it.
    ReleaseDisk {
        /// Whose.
        pool: PoolName,
        /// `/dev/NAME` as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
    },
    /// Make somebody's volume group the pool's, under its name, with all that is in it. Refused while an LV
    /// of it is open.
    AdoptVg {
        /// Whose it becomes.
        pool: PoolName,
        /// Its name so far.
        group: String,
        /// `/dev/NAME` of one of its PVs as last seen.
        device: String,
        /// It has to be this disk still.
        ident: DiskIdent,
    },
    /// Create the pool's marker in existing storage, or remove the marker of an empty pool.
    Share {
        /// Which pool.
        pool: PoolName,
        /// Where it lives from now on. None: nowhere.
        backing: Option<Backing>,
    },
    /// Have the pool's VG go on without the PVs that are missing; refused by LVM while an LV lies on one.
    RepairVg {
        /// Whose.
        pool: PoolName,
    },
    /// Make an LV, tagged, marked fresh.
    CreateLv {
        /// What to make.
        lv: LvRef,
        /// The volume's name, for a tag that people read.
        volume: String,
        /// At least so large; rounded up to extents.
        size: Size,
        /// Where, and of what.
        from: LvFrom,
    },
    /// Zero a fresh LV where the disk does that by itself, write DRBD metadata, take the fresh mark off.
    CreateMd {
        /// A fresh one; anything else is refused.
        lv: LvRef,
        /// The minor that it will have.
        minor: u32,
        /// For so many it gets bitmaps.
        peers: Peers,
    },
    /// Make an LV larger.
    GrowLv {
        /// Which.
        lv: LvRef,
        /// At least so large; rounded up to extents.
        size: Size,
        /// Its new [`headroom`](super::storage::headroom), if the present one is too small.
        headroom: Size,
    },
    /// Prepare the part of an LV into which its device grows.
    Tail {
        /// Which.
        lv: LvRef,
        /// How.
        act: TailStep,
    },
    /// Give an LV its device node, which a boot may leave out: LVM activates by itself only groups that miss
    /// no disk.
    ActivateLv {
        /// Which.
        lv: LvRef,
    },
    /// Have the kernel look for the disks of an LV again: one that was pulled out and is back is another
    /// device to it.
    RefreshLv {
        /// Which.
        lv: LvRef,
    },
    /// Write `/etc/drbd.d/RESOURCE.res`, renamed into place.
    WriteConf {
        /// The resource.
        resource: String,
        /// The whole file.
        text: String,
    },
    /// Like `drbdadm adjust`: bring the kernel from what it has to what the .res file says. Then `drbdsetup
    /// forget-peer`. A copy that the file no longer names is let go of [`Only::Spare`]; and see
    /// [`check_forgotten`].
    Adjust {
        /// The resource.
        resource: String,
        /// DRBD 9's node ids of peers that are in the file no more; of some it may never have heard.
        forget: Vec<u8>,
        /// It attaches a copy that lacks writes: see [`check_source`].
        needs_source: bool,
    },
    /// Make the first copy UpToDate.
    Seed {
        /// The resource.
        resource: String,
        /// How.
        how: SeedHow,
    },
    /// Make the file system on the first device, as Primary for that time. Refused if something else is on it.
    Format {
        /// The resource.
        resource: String,
        /// Its volume: another may have the name by the time that this ends.
        id: VolumeId,
        /// What to make.
        filesystem: Filesystem,
    },
    /// `drbdadm primary`
    Promote {
        /// The resource.
        resource: String,
    },
    /// `drbdadm secondary`
    Demote {
        /// The resource.
        resource: String,
    },
    /// `drbdadm disconnect` of a Primary of 8.4 whose I/O is frozen: it stands alone then, and its kernel
    /// asks again, which is how it is released once it may go on. Nothing is done to one that is not frozen.
    Disconnect {
        /// The resource.
        resource: String,
    },
    /// `drbdadm connect`: what stands alone looks for its peers again.
    Connect {
        /// The resource.
        resource: String,
    },
    /// DRBD 9: detach a copy that stays Negotiating. Its data stay, and it can be attached again. The link to
    /// a peer with newer data can end for some seconds.
    EndAttach {
        /// The resource.
        resource: String,
    },
    /// DRBD 9: take down the link to a peer whose resync does not begin, and have it come up again.
    /// I/O that has no majority meanwhile waits, and does not fail.
    LinkAnew {
        /// The resource.
        resource: String,
        /// The peer's.
        node_id: u8,
        /// The node id of another peer, which must stay Primary and UpToDate until then. Otherwise this box may have
        /// written, and the reconnect would clear the marks of those writes.
        under: Option<u8>,
    },
    /// DRBD 9: the link to a peer that is away is closed, so that it gets no vote from here when it is back;
    /// or it is opened again. One that is connected stays.
    Link {
        /// The resource.
        resource: String,
        /// The peer's.
        node_id: u8,
        /// It is to be open.
        on: bool,
    },
    /// DRBD 9: the kernel asks for more votes than there can be, until it is adjusted. Only if it
    /// [has its quorum alone](Resource::has_quorum_alone).
    DropQuorum {
        /// The resource.
        resource: String,
    },
    /// DRBD 9: the kernel asks for one vote, and at once for a majority again, which the tie-breaker then keeps. Only if it
    /// [is stranded](Resource::is_stranded).
    RegainQuorum {
        /// The resource.
        resource: String,
    },
    /// DRBD 9: only UpToDate copies make a quorum, also after `adjust`; or all votes count again. It ends with a
    /// reboot, and does not begin where there is a quorum.
    StrictQuorum {
        /// The resource.
        resource: String,
        /// It is to be strict.
        on: bool,
    },
    /// DRBD 9: something about one of two Primaries.
    DualPrimary {
        /// The resource.
        resource: String,
        /// What to do.
        act: DualStep,
    },
    /// `drbdadm detach`: let go of a copy whose disk is gone, which DRBD has not noticed yet. Refused unless
    /// another has all of it.
    Detach {
        /// The resource.
        resource: String,
    },
    /// `drbdadm detach --force`: let go of the copy of a frozen Primary, which is older than what another box
    /// was granted. Refused unless it is frozen.
    DetachByForce {
        /// The resource.
        resource: String,
    },
    /// `pause-sync`, or `resume-sync`: the resyncs of this box's copy wait, or go on.
    PauseSync {
        /// The resource.
        resource: String,
        /// They wait.
        on: bool,
    },
    /// `drbdadm resume-io`, so that what is frozen fails. Refused while there is a copy that would be written
    /// instead, unless nobody votes about the resource any more: then it goes on.
    ResumeIo {
        /// The resource.
        resource: String,
    },
    /// Make devices larger, on one box for all that are connected.
    Resize {
        /// The resource.
        resource: String,
        /// One for each device that grows.
        sizes: Vec<NewSize>,
    },
    /// `drbdsetup verify`: compare all replicas with this one, block by block. That takes its time, and goes on
    /// by itself.
    Verify {
        /// The resource.
        resource: String,
        /// None: stop the verification that is running.
        range: Option<VerifyRange>,
    },
    /// DRBD 9: resyncs the marked blocks to a peer, if it is still
    /// [overlooked](super::drbd::Peer::is_overlooked), or has not [joined](super::drbd::Peer::reconciles) its resync.
    ResyncOverlooked {
        /// The resource.
        resource: String,
        /// The peer's.
        node_id: u8,
        /// If each copy takes the other for stale, the peer becomes the source. True on exactly one of the two.
        yields: bool,
    },
    /// One other replica gets this one's blocks where they are known to differ.
    InvalidateRemote {
        /// The resource.
        resource: String,
        /// DRBD 9: also while another box uses the volume, since the other replica is known to be the wrong one.
        while_used: bool,
    },
    /// Take the resource out of the kernel; refused by DRBD while it is open here.
    Down {
        /// The resource.
        resource: String,
        /// Only if it has this minor: another resource may have the name by now.
        minor: u32,
        /// And only if the kernel, asked right before, says this.
        only: Only,
    },
    /// Remove `/etc/drbd.d/RESOURCE.res`.
    RemoveConf {
        /// The resource.
        resource: String,
    },
    /// Give an LV the name and the tags of another volume, if all its tags match and nothing has it open.
    RelabelLv {
        /// Which.
        lv: LvRef,
        /// Its new name.
        name: String,
        /// Whose it becomes.
        id: VolumeId,
    },
    /// Wipe the DRBD metadata and remove the LV, if all its tags match and nothing has it open.
    RemoveLv {
        /// Which.
        lv: LvRef,
    },
    /// Something about a thin pool or a snapshot.
    Snap(SnapStep),
    /// Something about a volume's service.
    Service(ServiceStep),
}

/// What has to be so when a copy is let go of. A plan is made from DRBD's events, which come late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Only {
    /// Nothing more than that it is not open here.
    Closed,
    /// No peer is being synced from here, either: a resize begins that with a copy that was good.
    NoSource,
    /// No peer is Primary, either: this copy would be outdated.
    Unused,
    /// As `Unused`, and this copy is not [better](Resource::is_better_than) than those that are kept in the
    /// trash: their node ids, as bits.
    NoBetterThan(u32),
    /// As `Unused`, and this copy is not Inconsistent: it is kept in the trash as a good one.
    Whole,
    /// If this copy is UpToDate, another is connected and in step.
    Spare,
    /// As `Unused`, and the peer with this node id is not connected: the two copies are still apart.
    ApartFrom(u8),
}

impl Only {
    /// Whether that is so of what the kernel has now; Busy, with the reason, if it is not.
    pub fn check(self, found: &Resource) -> Result<(), StepError> {
        let mut peers = found.peers.values();
        let why = match self {
            Self::Unused | Self::NoBetterThan(_) | Self::Whole | Self::ApartFrom(_)
                if peers.any(|peer| peer.role == Role::Primary) =>
            {
                "it is in use on another box"
            }
            Self::NoSource
                if found.disk() == Some(DiskState::UpToDate) && peers.any(Peer::is_sync_target) =>
            {
                "another copy is being synced from this copy"
            }
            Self::NoBetterThan(kept) if found.is_better_than(kept) => {
                "the copies to be kept in the trash are not UpToDate"
            }
            Self::Whole if found.disk() == Some(DiskState::Inconsistent) => {
                "the copy to be kept in the trash is incomplete"
            }
            Self::ApartFrom(id) if found.peers.get(&id).is_some_and(Peer::is_connected) => {
                "this copy has reconnected to the other copy"
            }
            Self::Spare if found.disk() == Some(DiskState::UpToDate) && !peers.any(Peer::has_same) => {
                "no other copy is known to have all of this copy's data"
            }
            Self::Closed
            | Self::NoSource
            | Self::Unused
            | Self::NoBetterThan(_)
            | Self::Whole
            | Self::Spare
            | Self::ApartFrom(_) => {
                return Ok(());
            }
        };
        Err(StepError { class: StepClass::Busy, text: format!("{} stays: {why}", found.name) })
    }
}

/// Busy, if one of the peers that are to be forgotten is Primary: it was opened as its leg was taken away, and
/// a copy that cuts the link to it is outdated.
pub fn check_forgotten(found: &Resource, forget: &[u8]) -> Result<(), StepError> {
    if !forget.iter().filter_map(|id| found.peers.get(id)).any(|peer| peer.role == Role::Primary) {
        return Ok(());
    }
    let text =
        format!("{} keeps its connections: it is in use on a box that is leaving the resource", found.name);
    Err(StepError { class: StepClass::Busy, text })
}

/// Busy, if no good copy is connected any more. The old one here would be attached as UpToDate, and could be opened.
pub fn check_source(found: &Resource) -> Result<(), StepError> {
    if found.peers.values().any(Peer::has_good_copy) {
        return Ok(());
    }
    let text = format!("{} stays detached: no newer copy is connected", found.name);
    Err(StepError { class: StepClass::Busy, text })
}

/// What happens next after a step failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepClass {
    /// Somebody uses it: try again later.
    Busy,
    /// The kernel or a tool refused: try again when something changed, or later.
    Refused,
    /// What it was about is not there.
    Gone,
    /// A transfer has used up the space that it may take.
    NoSpace,
    /// The command did not end within its limit and cannot be ended: the box needs a reboot for this volume.
    Wedged,
}

/// A step that was not taken, or whose outcome is not known. The next observation tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepError {
    /// What follows from it.
    pub class: StepClass,
    /// One sentence, with the command's own words.
    pub text: String,
}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for StepError {}

impl Step {
    /// An [`Adjust`](Self::Adjust) that needs no other copy.
    pub fn adjust(resource: String, forget: Vec<u8>) -> Self {
        Self::Adjust { resource, forget, needs_source: false }
    }

    /// The resource that it makes Primary for a user.
    pub fn promotes(&self) -> Option<&String> {
        let (Self::Promote { resource }
        | Self::Service(ServiceStep::Start { resource, .. } | ServiceStep::Ping { resource, .. })) = self
        else {
            return None;
        };
        Some(resource)
    }

    /// A step of a transfer.
    pub fn transfer(step: transfer::TransferStep) -> Self {
        Self::Snap(SnapStep::Transfer(step))
    }

    /// The LV that it is about.
    pub fn lv(&self) -> Option<&LvRef> {
        match self {
            Step::CreateLv { lv, .. }
            | Step::CreateMd { lv, .. }
            | Step::GrowLv { lv, .. }
            | Step::Tail { lv, .. }
            | Step::ActivateLv { lv }
            | Step::RefreshLv { lv }
            | Step::RelabelLv { lv, .. }
            | Step::RemoveLv { lv } => Some(lv),
            Step::ClaimDisk { .. }
            | Step::WipeDisk { .. }
            | Step::TakeBack { .. }
            | Step::EmptyDisk { .. }
            | Step::ReleaseDisk { .. }
            | Step::AdoptVg { .. }
            | Step::Wipe { .. }
            | Step::Share { .. }
            | Step::RepairVg { .. } => None,
            Step::WriteConf { .. } | Step::Adjust { .. } | Step::Seed { .. } | Step::Format { .. } => None,
            Step::Promote { .. } | Step::Demote { .. } | Step::Resize { .. } => None,
            Step::Disconnect { .. }
            | Step::Connect { .. }
            | Step::LinkAnew { .. }
            | Step::ResyncOverlooked { .. } => None,
            Step::Link { .. }
            | Step::DropQuorum { .. }
            | Step::RegainQuorum { .. }
            | Step::DualPrimary { .. }
            | Step::StrictQuorum { .. } => None,
            Step::Verify { .. } | Step::InvalidateRemote { .. } | Step::PauseSync { .. } => None,
            Step::Detach { .. } | Step::DetachByForce { .. } | Step::ResumeIo { .. } => None,
            Step::EndAttach { .. }
            | Step::Down { .. }
            | Step::RemoveConf { .. }
            | Step::Snap(_)
            | Step::Service(_) => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::ClaimDisk { pool, device, .. } => write!(f, "claim disk {device} for pool {pool}"),
            Step::WipeDisk { device, foreign, .. } => {
                write!(f, "wipe {} off disk {device}", foreign.trim_end())
            }
            Step::TakeBack { pool, device, .. } => write!(f, "take disk {device} back into pool {pool}"),
            Step::EmptyDisk { pool, device, .. } => {
                write!(f, "move the data on disk {device} to other disks of pool {pool}")
            }
            Step::ReleaseDisk { pool, device, .. } => write!(f, "take disk {device} out of pool {pool}"),
            Step::AdoptVg { pool, group, .. } => {
                write!(f, "make volume group {group} the storage of pool {pool}")
            }
            Step::Wipe { pool, act } => write!(f, "{act} in pool {pool}"),
            Step::Share { pool, backing: Some(backing) } => write!(f, "set up pool {pool} in {backing}"),
            Step::Share { pool, backing: None } => {
                write!(f, "remove the empty pool {pool} from its shared storage")
            }
            Step::RepairVg { pool } => write!(f, "remove the missing disks from pool {pool}"),
            Step::CreateLv { lv, size, from, .. } => {
                write!(f, "create LV {}/{} of {}", lv.pool, lv.name, size.about())?;
                match from {
                    LvFrom::Disks(pv) => pv.iter().try_for_each(|pv| write!(f, " on {pv}")),
                    LvFrom::Thin { .. } => f.write_str(" in the thin pool"),
                    LvFrom::Snapshot(snapshot) => write!(f, " from snapshot {}", snapshot.name),
                    LvFrom::Incoming(name) => write!(f, " from the incoming LV {name}"),
                }
            }
            Step::CreateMd { lv, .. } => write!(f, "create metadata on {}/{}", lv.pool, lv.name),
            Step::GrowLv { lv, size, .. } => write!(f, "grow LV {}/{} to {}", lv.pool, lv.name, size.about()),
            Step::Tail { lv, act } => write!(f, "{act} LV {}/{}", lv.pool, lv.name),
            Step::ActivateLv { lv } => write!(f, "activate LV {}/{}", lv.pool, lv.name),
            Step::RefreshLv { lv } => {
                write!(f, "look for the disks of LV {}/{} again (lvchange --refresh)", lv.pool, lv.name)
            }
            Step::WriteConf { resource, .. } => write!(f, "write {resource}.res"),
            Step::Adjust { resource, .. } => write!(f, "adjust {resource}"),
            Step::Seed { resource, how: SeedHow::ClearBitmap } => {
                write!(f, "declare {resource}'s zeroed replicas in sync")
            }
            Step::Seed { resource, how: SeedHow::Survivor } => {
                write!(f, "continue {resource} without its other copy")
            }
            Step::Seed { resource, how: SeedHow::Only } => {
                write!(f, "recover {resource} from this copy alone")
            }
            Step::Seed { resource, how: SeedHow::Outdated } => {
                write!(f, "resync the Outdated copies of {resource} from this one")
            }
            Step::Seed { resource, how: SeedHow::Force } => {
                write!(f, "make this copy of {resource} the initial sync source")
            }
            Step::Format { resource, filesystem, .. } => {
                write!(f, "make {} on {resource}", filesystem.kind().name)
            }
            Step::Promote { resource } => write!(f, "make {resource} Primary"),
            Step::Demote { resource } => write!(f, "make {resource} Secondary"),
            Step::Disconnect { resource } => write!(f, "disconnect {resource}"),
            Step::Connect { resource } => write!(f, "connect {resource}"),
            Step::Detach { resource } => {
                write!(f, "detach the copy of {resource}, whose disk is missing or full")
            }
            Step::DetachByForce { resource } => write!(f, "detach the frozen copy of {resource} by force"),
            Step::ResumeIo { resource } => write!(f, "let the frozen I/O of {resource} finish or fail"),
            Step::Resize { resource, .. } => write!(f, "resize {resource}"),
            Step::EndAttach { resource } => {
                write!(f, "detach the copy of {resource} if it stays Negotiating")
            }
            Step::ResyncOverlooked { resource, node_id, .. } => {
                write!(f, "send peer {node_id} the writes to {resource} that it missed")
            }
            Step::LinkAnew { resource, node_id, .. } => write!(f, "reconnect {resource} to peer {node_id}"),
            Step::Link { resource, node_id, on } => {
                write!(f, "{} the link of {resource} to peer {node_id}", if *on { "open" } else { "close" })
            }
            Step::StrictQuorum { resource, on } => {
                write!(
                    f,
                    "count {} for the quorum of {resource}",
                    if *on { "only UpToDate copies" } else { "all votes" }
                )
            }
            Step::DualPrimary { resource, act } => write!(f, "{act} {resource}"),
            Step::RegainQuorum { resource } => write!(f, "restore the quorum of {resource}"),
            Step::DropQuorum { resource } => write!(f, "give up the quorum of {resource}"),
            Step::PauseSync { resource, on: true } => {
                write!(f, "pause the resync of {resource}")
            }
            Step::PauseSync { resource, on: false } => write!(f, "resume the resync of {resource}"),
            Step::Verify { resource, range } => match range {
                None => write!(f, "stop comparing the replicas of {resource}"),
                Some(VerifyRange::ALL) => write!(f, "compare the replicas of {resource}"),
                Some(range) => write!(f, "compare the replicas of {resource} from {}", range.from),
            },
            Step::InvalidateRemote { resource, .. } => {
                write!(f, "repair the other replicas of {resource} from this copy")
            }
            Step::Down { resource, .. } => write!(f, "take {resource} down"),
            Step::RemoveConf { resource } => write!(f, "remove {resource}.res"),
            Step::RelabelLv { lv, name, .. } => write!(f, "keep LV {}/{} as {name}", lv.pool, lv.name),
            Step::RemoveLv { lv } => write!(f, "remove LV {}/{}", lv.pool, lv.name),
            Step::Snap(step) => step.fmt(f),
            Step::Service(step) => step.fmt(f),
        }
    }
}

/// Steps that belong together, in order: the first that fails ends them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// What it is about: one job of a lane at a time. `volumes/db`, `meta`, `nodes/box1/disks/vdb`.
    pub lane: String,
    /// In order.
    pub steps: Vec<Step>,
}

/// The lane of a resource.
pub fn lane(resource: &str) -> String {
    ["volumes/", resource].concat()
}

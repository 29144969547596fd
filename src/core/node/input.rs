//! What a node is told and what it answers with: the whole of its interface to the loop.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_model::{
    drbd::{Counters, Resource, fence::FenceCode, res_file::ConfFile, vote::Vote},
    intent::{Member, Record, Round, Txn},
    message::Message,
    refusal::Refusal,
    report::{
        Known, Source, Vg, hold::WrittenResources, missed_writes::MissedWrites, mounts::Mounts, setup::Setup,
        transfer::Progress, vouch::Vouches,
    },
    service::Unit,
    step::{Job, Step, StepError, transfer::Permit},
    storage::{backing::Candidate, disk::Disk},
    values::names::{BoxName, DiskName, PoolName, VolumeId},
    wish::Request,
};

/// What was seen.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant)] // one at a time
pub enum Facts {
    /// [`Source::Disks`]
    Disks(Known<BTreeMap<DiskName, Disk>>),
    /// [`Source::Vgs`]: the pools, and the existing storage that one could live in.
    Vgs(Known<BTreeMap<PoolName, Vg>>, Vec<Candidate>),
    /// [`Source::Conf`]
    Conf(Known<BTreeMap<String, ConfFile>>),
    /// [`Source::Counters`], by minor; what cannot be looked at stays as it was.
    Counters(BTreeMap<u32, Counters>),
    /// [`Source::Links`]: the resources that are connected, with both copies UpToDate. What cannot be looked at is not there.
    Links(BTreeSet<String>),
    /// [`Source::Addresses`]; what cannot be looked at stays as it was.
    Addresses(BTreeSet<IpAddr>),
    /// [`Source::Mounts`]; what cannot be looked at is not told.
    Mounts(Mounts),
    /// [`Source::Services`], by DRBD resource.
    Services(Known<BTreeMap<String, Unit>>),
    /// The system around holdfast; it comes by itself, once a minute.
    Setup(Setup),
    /// Addresses of other boxes that only small packets reach; likewise.
    OnlySmall(BTreeSet<IpAddr>),
    /// All of DRBD, or that its events were lost.
    Drbd(Known<BTreeMap<String, Resource>>),
    /// One resource; None: it is gone.
    Resource(String, Option<Resource>),
}

/// What happens to a box.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant)] // one at a time
pub enum Input {
    /// Time went on.
    Tick,
    /// The daemon is to end; answered with [`Output::Stopped`].
    Stop,
    /// Somebody wrote here; answered once, with this ticket.
    Wish {
        /// Names the waiting writer.
        ticket: u64,
        /// The object in the tree that it is about.
        about: String,
        /// What is asked.
        request: Request,
    },
    /// A write was refused before it became a wish: kept for `errors`.
    Refused {
        /// The object in the tree.
        about: String,
        /// Why.
        refusal: Refusal,
    },
    /// Something was observed.
    Facts(Facts),
    /// What this box will know of keys also after a loss of power: they are in its own store and in the
    /// exports beside it.
    Kept {
        /// The public keys of its own pairs, the oldest first.
        own: Vec<String>,
        /// Of the members' keys: [`Intent::keys_crc`](holdfast_model::intent::Intent::keys_crc).
        known: u32,
    },
    /// All requests to look at it up to this number are answered: the look began after they were made.
    Looked(Source, u64),
    /// A link to another member is up.
    LinkUp(BoxName),
    /// It is down.
    LinkDown(BoxName),
    /// A box that is linked to another as a member is not let in there: why.
    Unwelcome(BoxName, String),
    /// A member said something.
    Message(BoxName, Message),
    /// The store on the meta resource was opened: all its records. Or it could not be.
    StoreOpened(Result<Vec<Record>, String>),
    /// 8.4: after the store was written, the kernel did not show the other copy's disk. This comes before the
    /// commits of that write.
    WrittenAlone,
    /// A commit is durable, or the store failed.
    Committed {
        /// As given with [`Output::Commit`].
        seq: u64,
        /// The sentence of the failure.
        result: Result<(), String>,
    },
    /// This box's kernel (8.4) asks whether the peer of a resource may be taken for outdated: answered once,
    /// with this ticket, by [`Output::FenceAnswer`].
    FencePeer {
        /// Names the kernel that waits.
        ticket: u64,
        /// The resource, as DRBD names it; there may be none of that name.
        resource: String,
    },
    /// A change of a vote is durable in the box's own store, or the store failed.
    VoteKept {
        /// As given with [`Output::KeepVote`].
        seq: u64,
        /// It is durable.
        durable: bool,
    },
    /// DRBD 8.4: applications wrote to these resources during a hold. This comes before the end of the job that
    /// released it.
    WrittenDuring(Round, WrittenResources),
    /// A fetch has got so far. The last of these comes before the end of its job.
    Fetching(Progress),
    /// A job ended: at which step it failed, if it did.
    JobDone {
        /// Its lane.
        lane: String,
        /// What it was.
        steps: Vec<Step>,
        /// The first step that failed.
        result: Result<(), (Step, StepError)>,
    },
}

/// What a box has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // short-lived
pub enum Output {
    /// Answer a waiting writer.
    Answer {
        /// Who.
        ticket: u64,
        /// What.
        result: Result<(), Refusal>,
    },
    /// Say something to a member, if the link is up.
    Send(BoxName, Message),
    /// Make this durable on the meta resource, in order.
    Commit {
        /// Comes back with [`Input::Committed`].
        seq: u64,
        /// The changes.
        txn: Txn,
    },
    /// Make the meta resource Primary, mount it and open the store. `found`: make the file system if there is
    /// none.
    OpenStore {
        /// The cluster is being founded.
        found: bool,
    },
    /// Close it again.
    CloseStore,
    /// Keep this in the box's own store, as all there is or on top of what is there.
    Save {
        /// Forget everything else first.
        whole: bool,
        /// The changes.
        txn: Txn,
    },
    /// Keep this in the box's own store under `vote/ID`, and say when it is durable. In order with
    /// [`Output::Save`].
    KeepVote {
        /// Comes back with [`Input::VoteKept`].
        seq: u64,
        /// The resource.
        id: VolumeId,
        /// None: forget it.
        vote: Option<Vote>,
    },
    /// Keep this in the box's own store under `went-on/ID`. In order with [`Output::Save`].
    KeepMissedWrites {
        /// The volume.
        id: VolumeId,
        /// None: forget it.
        missed_writes: Option<MissedWrites>,
    },
    /// Keep in the box's own store under `alone/RESOURCE` whether its lost copy here may be the newest. In order
    /// with [`Output::Save`].
    KeepAlone {
        /// The DRBD resource.
        resource: String,
        /// False: forget it.
        alone: bool,
    },
    /// Replace the stored [vouches](crate::stale::vouching). They must not outlive the daemon, except in a power cut.
    KeepVouches(Vouches),
    /// The cluster is founded: it never will be again.
    Founded,
    /// Make another key pair, if the newest is still this one, and tell of it with [`Input::Kept`].
    NewKey {
        /// The public key of the pair that all know.
        than: String,
        /// Those before it are not needed any more.
        forget_older: bool,
    },
    /// The daemon may end: this box does not lead, or no other can.
    Stopped,
    /// From now on exactly these transfers may run. This comes before a job that needs one.
    Permits(BTreeSet<Permit>),
    /// Take these steps.
    Run(Job),
    /// DRBD 9: have the peers of this resource that have no disk count their quorum anew. It changes no data and no
    /// link, so it waits for no job.
    Recount(String),
    /// DRBD 9: a peer in this resource has lost its disk, or its resync was paused for another. Disconnect it if its
    /// requests remain, whatever job runs.
    CheckLinks(String),
    /// Look at this again. The number is larger than in any request before.
    Observe(Source, u64),
    /// The members, whole.
    Members(Vec<Member>),
    /// Answer a kernel that asked about a peer. It may have given up meanwhile.
    FenceAnswer {
        /// Who.
        ticket: u64,
        /// What.
        code: FenceCode,
    },
    /// What newcomers have to show, whole: the valid secret first, then those that are used up.
    JoinSecrets(Vec<String>),
}

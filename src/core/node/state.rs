//! The parts of a node, each with what one file here keeps between events.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    sync::Arc,
};

use holdfast_model::{
    drbd::Counters,
    intent::{Intent, Member, Round, Stamp, Txn, VerifyRange},
    service::Service,
    values::{
        addresses::Addresses,
        names::{BoxName, DiskName, PoolName, VolumeId},
        size::Size,
    },
    wish::Request,
};

use super::{jobs::temporary_primary::TemporaryPrimaries, observe::missed_schedules::Missed};
use crate::{
    leader::assign::Tip,
    plan::{cache::PlanCache, disk_errors::DiskErrors, missing_disks::MissingDisks, queue::JobQueues},
    stale::Evidence,
};

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) seq: u64,
    pub(super) txn: Arc<Txn>,
    pub(super) askers: Vec<Asker>,
    /// What `health` is to say once it is durable, and only then: one that leads no longer must not say it.
    pub(super) note: Option<String>,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // one a box
pub(super) enum Lead {
    /// Another box leads, or none.
    No,
    /// The store is being opened. `by_order`: for a takeover.
    Opening { by_order: bool },
    /// It did not open: why, and when it is tried again.
    Failed { why: String, again_ms: u64 },
    /// This box leads, once the epoch's first commit is durable.
    Yes {
        tip: Tip,
        queue: VecDeque<Pending>,
        durable: bool,
        begun: Begun,
        /// Who leads next: nothing more is granted.
        heir: Option<BoxName>,
    },
}

/// Whom an answer is for: a waiting writer on this box, or another box's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Asker {
    Here { ticket: u64 },
    There { name: BoxName, seed: String },
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) ticket: u64,
    pub(super) about: String,
    pub(super) request: Request,
    pub(super) since_ms: u64,
    /// The leader was asked.
    pub(super) sent: bool,
    /// The newest revision here when a leader was asked first.
    pub(super) asked_at: Option<u64>,
    /// Its writer is answered, and it waits on: see `readdress`.
    pub(super) seeks: bool,
}

/// What a leadership began with.
#[derive(Debug)]
pub(super) struct Begun {
    /// The newest commit that it has of others' epochs.
    pub(super) base: Stamp,
    /// The epochs that it began.
    pub(super) epochs: BTreeSet<u64>,
    /// It has granted wishes: what it has must not be replaced any more.
    pub(super) granted: bool,
    /// By an operator's order: which copies of the store there are is its own word.
    pub(super) by_order: bool,
}

impl Begun {
    pub(super) fn lacks(&self, stamp: Stamp) -> bool {
        !self.epochs.contains(&stamp.epoch) && stamp > self.base
    }
}

/// What is counted on the clock of this box. Kept by `timers`.
#[derive(Debug)]
pub(super) struct Timers {
    /// How long removed volumes have been kept is counted up to then.
    pub(super) trash_ms: u64,
    /// The volumes that two boxes may have open at once, with when that was asked, and since when it has been
    /// counted.
    pub(super) two_primaries: BTreeMap<(VolumeId, u64), u64>,
    /// DRBD 8.4: since when each box has stayed Primary of a volume whose role has moved.
    pub(super) handovers: BTreeMap<(VolumeId, BoxName), u64>,
    /// Since when each box has used a volume without a copy, and when that is looked at next.
    pub(super) remote_users: BTreeMap<(VolumeId, BoxName), u64>,
    pub(super) users_ms: u64,
    /// When this box last heard no majority of the members.
    pub(super) cut_off_ms: u64,
    /// When it is looked at next which volumes are to be compared.
    pub(super) checks_ms: u64,
    /// Each service's record, and since when it has been so.
    pub(super) services: BTreeMap<VolumeId, (Service, u64)>,
    /// When they are looked at next.
    pub(super) services_ms: u64,
    pub(super) snapshots: SnapshotLooks,
    pub(super) missed: Missed,
}

impl Timers {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            trash_ms: now_ms,
            two_primaries: Default::default(),
            remote_users: Default::default(),
            users_ms: now_ms,
            handovers: BTreeMap::new(),
            cut_off_ms: now_ms,
            checks_ms: Default::default(),
            services: BTreeMap::new(),
            services_ms: 0,
            snapshots: Default::default(),
            missed: Default::default(),
        }
    }
}

/// What the leader remembers between two looks at snapshots. A new one begins anew.
#[derive(Debug, Default)]
pub(super) struct SnapshotLooks {
    pub(super) look_ms: u64,
    pub(super) tidy_ms: u64,
    /// Since when each round has been seen to go on.
    pub(super) rounds: BTreeMap<Round, u64>,
    /// Since when each queued round has had no other before it.
    pub(super) next: BTreeMap<Round, u64>,
    /// Snapshots, by key, that a box lacked at the last look: a report can be older than a snapshot.
    pub(super) lacking: BTreeSet<(String, BoxName)>,
    /// The most that was seen in each thin pool since its growth was noted last, and when that was.
    pub(super) used: BTreeMap<(PoolName, BoxName), (Size, u64)>,
}

/// What the last looks at this box found that is no part of its report. Kept by `observe`.
#[derive(Debug)]
pub(super) struct Looks {
    /// Comparisons of copies that this box makes: by their numbers, with the peers that it is through with.
    pub(super) compared: BTreeMap<VolumeId, (u32, BTreeSet<u8>)>,
    /// By resource, the range that this daemon last told DRBD to verify. None: it was stopped, or failed to start.
    pub(super) verifying: BTreeMap<String, Option<VerifyRange>>,
    /// This box's own, at the last look.
    pub(super) addresses: BTreeSet<IpAddr>,
    /// Blank disks of this box that came or changed a moment ago, and when they will have been there for long
    /// enough.
    pub(super) settling: BTreeMap<DiskName, u64>,
    /// At the last look at them udev had no events left to work on.
    pub(super) udev_is_done: bool,
    pub(super) counters: BTreeMap<u32, Counters>,
    /// What was counted last, until it is known when.
    pub(super) counted: BTreeMap<u32, Counters>,
    /// Looks that were asked for up to then may have counted a device that is gone.
    pub(super) count_after: u64,
    pub(super) counted_ms: u64,
    /// Until then another box may resize a device at any moment.
    pub(super) resize_until_ms: u64,
    /// When it was last decided whether to look at the thin pools' usage, and when that was last done.
    pub(super) usage_ms: (u64, u64),
}

impl Default for Looks {
    fn default() -> Self {
        Self {
            compared: Default::default(),
            verifying: Default::default(),
            addresses: Default::default(),
            settling: Default::default(),
            udev_is_done: true,
            counters: Default::default(),
            counted: Default::default(),
            count_after: Default::default(),
            counted_ms: Default::default(),
            resize_until_ms: Default::default(),
            usage_ms: Default::default(),
        }
    }
}

/// Writes on their way. Kept by `requests`.
#[derive(Debug)]
pub(super) struct Writes {
    /// Requests that wait for room among the commits in flight.
    pub(super) backlog: VecDeque<(Asker, Request, Option<u64>)>,
    /// Requests that the leader tries again before it refuses them, each with the time of the first try.
    pub(super) retried: Vec<(Asker, Request, u64)>,
    pub(super) waiting: Vec<Waiting>,
    /// No write has waited too long before then.
    pub(super) expire_ms: u64,
}

impl Default for Writes {
    fn default() -> Self {
        Self {
            backlog: Default::default(),
            retried: Vec::new(),
            waiting: Default::default(),
            expire_ms: u64::MAX,
        }
    }
}

/// Who led, and what the lead hangs on. Kept by `leadership`.
#[derive(Debug)]
pub(super) struct Leadership {
    /// Since when no leader is known.
    pub(super) leaderless_ms: Option<u64>,
    /// When a meta resource that this box keeps from others is given back again.
    pub(super) give_back_ms: u64,
    /// To whom this box handed the lead over, and when, for some time.
    pub(super) handed_over: Option<(BoxName, u64)>,
    /// The daemon is to end.
    pub(super) stopping: bool,
    pub(super) next_seq: u64,
    /// Since when the meta resource here has waited for votes (8.4).
    pub(super) unvoted_ms: Option<u64>,
    /// The other copy may lack a commit (8.4): the numbers of those that are written, and count with the votes.
    pub(super) held: Option<Vec<u64>>,
}

impl Default for Leadership {
    fn default() -> Self {
        Self {
            leaderless_ms: Default::default(),
            give_back_ms: Default::default(),
            handed_over: Default::default(),
            stopping: Default::default(),
            next_seq: 1,
            unvoted_ms: Default::default(),
            held: Default::default(),
        }
    }
}

/// What is known for an operator who lets this box lead alone. Kept by `takeover`.
#[derive(Debug, Default)]
pub(super) struct Takeover {
    /// By order it goes on with its own copy of the cluster's state alone, as `intent` says, and does not
    /// lead yet: what it knew before that, which is what others are shown.
    pub(super) before_order: Option<Arc<Intent>>,
    /// When this box's copy of the store was last connected to all others, in seconds since 1970.
    pub(super) met_s: Option<u64>,
    /// Since when boxes that were linked are not, likewise.
    pub(super) gone_s: BTreeMap<BoxName, u64>,
}

/// This box's own keys. Kept by `keys`.
#[derive(Debug, Default)]
pub(super) struct Pairs {
    /// The public keys of the pairs that this box has and will not lose, the oldest first.
    pub(super) keys: Vec<String>,
    /// A new pair is not asked for before then.
    pub(super) new_key_ms: u64,
}

/// The other boxes, as they can be spoken to. Kept by `peers`.
#[derive(Debug)]
pub(super) struct Links {
    pub(super) offer: Option<Offer>,
    /// The boxes that can be spoken to.
    pub(super) linked: BTreeSet<BoxName>,
    /// Who does not let this box in, and why, since they were last linked.
    pub(super) unwelcome: BTreeMap<BoxName, String>,
    /// The newest commit that each linked box said it knew when it was linked.
    pub(super) known: BTreeMap<BoxName, Stamp>,
    /// Linked members that know a commit which removes them, with its stamp. Until a newer one, they do not lead.
    pub(super) out: BTreeMap<BoxName, Stamp>,
    pub(super) report_dirty: bool,
    pub(super) report_sent_ms: u64,
    /// What [`Output::Members`] and [`Output::JoinSecrets`] said last.
    pub(super) told: (Vec<Member>, Vec<String>),
    /// Where boxes are looked for in place of their addresses: see `readdress`.
    pub(super) sought: Addresses,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            offer: None,
            linked: Default::default(),
            unwelcome: Default::default(),
            known: Default::default(),
            out: Default::default(),
            report_dirty: true,
            report_sent_ms: Default::default(),
            sought: Default::default(),
            told: Default::default(),
        }
    }
}

/// What this box has to do, and does. Kept by `jobs`.
#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) missing: MissingDisks,
    pub(super) errors: DiskErrors,
    pub(super) stale: Evidence,
    pub(super) lanes: JobQueues,
    pub(super) temporary: TemporaryPrimaries,
    pub(super) planned: PlanCache,
}

/// A leader was shown commits that its store lacks.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) to: BoxName,
    /// In which it led then.
    pub(super) epoch: u64,
    /// It is not followed before, in that epoch. None: that is over.
    pub(super) until_ms: Option<u64>,
}

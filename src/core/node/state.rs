//! The parts of a node, each with what one file here keeps between events.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
};

use holdfast_model::{
    drbd::Counters,
    intent::{Member, Stamp, VerifyRange},
    values::{
        addresses::Addresses,
        names::{BoxName, DiskName, VolumeId},
    },
    wish::Request,
};

use super::{jobs::temporary_primary::TemporaryPrimaries, observe::missed_schedules::Missed};
use crate::{
    plan::{cache::PlanCache, disk_errors::DiskErrors, missing_disks::MissingDisks, queue::JobQueues},
    stale::Evidence,
};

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

/// What the last looks at this box found that is no part of its report. Kept by `observe`.
#[derive(Debug, Default)]
pub(super) struct Looks {
    /// Comparisons of copies that this box makes: by their numbers, with the peers that it is through with.
    pub(super) compared: BTreeMap<VolumeId, (u32, BTreeSet<u8>)>,
    /// By resource, the range that this daemon last told DRBD to verify. None: it was stopped, or failed to start.
    pub(super) verifying: BTreeMap<String, Option<VerifyRange>>,
    /// What the verifications that this box takes part in have marked.
    pub(super) marks: BTreeMap<VolumeId, super::observe::resyncs::Marks>,
    /// The detached copies that are new, or were complete when they were detached.
    pub(super) not_syncing: BTreeSet<VolumeId>,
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
    pub(super) missed: Missed,
}

/// Writes on their way. Kept by `requests`.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// Requests that wait for room among the commits in flight.
    pub(super) backlog: VecDeque<(Asker, Request, Option<u64>)>,
    /// Requests that the leader tries again before it refuses them, each with the time of the first try.
    pub(super) retried: Vec<(Asker, Request, u64)>,
    pub(super) waiting: Vec<Waiting>,
    /// No write has waited too long before then.
    pub(super) expire_ms: u64,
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
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The boxes that can be spoken to.
    pub(super) linked: BTreeSet<BoxName>,
    /// Who does not let this box in, and why, since they were last linked.
    pub(super) unwelcome: BTreeMap<BoxName, String>,
    /// The newest commit that each linked box said it knew when it was linked.
    pub(super) known: BTreeMap<BoxName, Stamp>,
    /// Linked members that know a commit which removes them, with its stamp. Until a newer one, they do not lead.
    pub(super) out: BTreeMap<BoxName, Stamp>,
    /// Since when boxes that were linked are not, in seconds since 1970.
    pub(super) gone_s: BTreeMap<BoxName, u64>,
    pub(super) report_dirty: bool,
    pub(super) report_sent_ms: u64,
    /// What [`Output::Members`] and [`Output::JoinSecrets`] said last.
    pub(super) told: (Vec<Member>, Vec<String>),
    /// Where boxes are looked for in place of their addresses: see `readdress`.
    pub(super) sought: Addresses,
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

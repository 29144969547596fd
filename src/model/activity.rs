//! Events, rates and counters: what a box has seen over time. No decision depends on them.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    util::shared::Shared,
    values::names::{BoxName, VolumeId},
};

/// What `core::monitor` has collected.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Activity {
    /// This box's clock at the last observation, in seconds since 1970.
    pub now_s: u64,
    /// The lines of `events`, by sequence number.
    pub events: Shared<u64, Box<str>>,
    /// The text of `debug/problems`. None during startup.
    pub problems: Option<Arc<str>>,
    /// The newest sample of each reachable box.
    pub samples: BTreeMap<BoxName, Arc<Sample>>,
    /// Bytes per second of each running resync, by volume and target.
    pub resync_rates: BTreeMap<(VolumeId, BoxName), u64>,
    /// The durations of this box's steps, by kind.
    pub steps: BTreeMap<String, Latency>,
    /// How often this daemon has seen another box become leader.
    pub leader_changes: u64,
}

impl Activity {
    /// Only the hung requests: unlike counters and rates, they rarely change.
    #[must_use]
    pub fn only_hung(&self) -> Self {
        let affected = self.samples.iter().filter(|(_, sample)| !sample.hung.is_empty());
        let reduced = |sample: &Sample| Arc::new(Sample { hung: sample.hung.clone(), ..Sample::default() });
        Self {
            samples: affected.map(|(on, sample)| (on.clone(), reduced(sample))).collect(),
            ..Self::default()
        }
    }
}

/// One box's kernel counters, for which DRBD sends no events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// By minor, for the devices that have had I/O.
    pub io: BTreeMap<u32, Io>,
    /// What disconnected peers lack, by resource and node id.
    pub out_of_sync_kib: BTreeMap<String, BTreeMap<u8, u64>>,
    /// By minor, the devices with a request that has been pending for a minute although they are not suspended.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub hung: BTreeMap<u32, Hung>,
}

/// What an application's request waits for. The names are the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hung {
    /// It is a flush that was in flight when DRBD 8.4 suspended I/O. It is not in the transfer log, so nothing
    /// releases it, and it blocks the next handshake.
    StrandedFlush,
    /// A read or write in the same situation. Closing the link releases it.
    Stranded,
    /// The local disk has not completed it.
    Disk,
    /// A peer has not.
    Peer,
    /// debugfs cannot be read, so the cause is not known.
    #[serde(other)]
    Unknown,
}

/// Applications' I/O on one box since the device came up. Replication and resync do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Io {
    /// Read requests.
    pub reads: u64,
    /// Write requests.
    pub writes: u64,
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Between the last two samples.
    pub read_bytes_per_second: u64,
    /// Between the last two samples.
    pub written_bytes_per_second: u64,
}

impl Io {
    /// The sum for two devices or boxes.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        let sum = |field: fn(&Self) -> u64| field(&self).saturating_add(field(&other));
        Self {
            reads: sum(|io| io.reads),
            writes: sum(|io| io.writes),
            read_bytes: sum(|io| io.read_bytes),
            written_bytes: sum(|io| io.written_bytes),
            read_bytes_per_second: sum(|io| io.read_bytes_per_second),
            written_bytes_per_second: sum(|io| io.written_bytes_per_second),
        }
    }
}

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// How many took at most each of [`Latency::BOUNDS_MS`].
    pub within: [u64; 7],
    /// How many there were.
    pub count: u64,
    /// How many of them failed.
    pub failed: u64,
    /// Their total duration.
    pub sum_ms: u64,
}

impl Latency {
    /// The upper bounds of the buckets.
    pub const BOUNDS_MS: [u64; 7] = [30, 100, 300, 1_000, 3_000, 10_000, 60_000];
}

/// A request that the cluster has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// The login name, or the uid if it has none.
    pub user: String,
    /// The directory of the object, such as `volumes/db`.
    pub path: String,
    /// The request as a shell command, without secrets.
    pub command: String,
}

/// A message from one box's monitor to the others, with the sender's current name. The names are the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum News {
    /// A request was made there.
    Accepted(BoxName, Accepted),
    /// Its counters have changed.
    Sample(BoxName, Arc<Sample>),
}

/// One line of `events`: six words, then free text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// Its sequence number on this box.
    pub number: u64,
    /// UTC, like `2026-03-01T12:00:00Z`.
    pub time: &'a str,
    /// The box that took the request or saw the change.
    pub on: &'a str,
    /// Who made the request, or `-`.
    pub user: &'a str,
    /// `request`, `daemon`, `leader`, `state`, `used-by`, `redundancy`, `problem` or `cleared`.
    pub kind: &'a str,
    /// The directory of the object, or `.` for the cluster.
    pub path: &'a str,
    /// The rest. For `problem` and `cleared` it is `CODE: TEXT`.
    pub text: &'a str,
}

impl<'a> Event<'a> {
    /// None: the line has another form.
    pub fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.splitn(7, ' ');
        let mut next = || words.next();
        Some(Self {
            number: next()?.parse().ok()?,
            time: next()?,
            on: next()?,
            user: next()?,
            kind: next()?,
            path: next()?,
            text: next()?,
        })
    }
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, time, on, user, kind, path, text } = self;
        write!(f, "{number} {time} {on} {user} {kind} {path} {text}")
    }
}

//! LINSTOR's return codes (`ApiConsts`), and why a call fails.

use std::time::Duration;

use holdfast_model::refusal::{Errno, Refusal};

/// The type bits of a `ret_code`. A success has none.
pub const ERROR: i64 = -1 << 62;
pub const WARNING: i64 = i64::MIN;
pub const INFO: i64 = 1 << 62;

/// A leader that has just started may not know the other boxes' DRBD and free space for this long.
const FIRST_REPORTS: Duration = Duration::from_secs(3);
/// A client may know of an unmount or a new object this long before the box that answers does.
pub const LAG: Duration = Duration::from_secs(5);
/// How long an obstacle is waited out that may or may not pass.
pub const A_WHILE: Duration = Duration::from_secs(15);
/// A call ends by then: Proxmox allows 60 seconds under its cluster lock.
pub const DEADLINE: Duration = Duration::from_secs(50);

/// A message of this length gets no further causes.
const CAUSES_MAX_BYTES: usize = 8 << 10;

/// The low bits of an error's `ret_code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i64)]
pub enum Code {
    InvalidName = 202,
    InvalidVolumeNumber = 205,
    InvalidSize = 206,
    InvalidProperty = 213,
    InvalidSnapshotName = 218,
    InvalidPlaceCount = 219,
    InvalidLayers = 225,
    InvalidSizes = 228,
    InvalidRequest = 234,
    InvalidGroupName = 237,
    NoNode = 300,
    NoDefinition = 301,
    NoResource = 302,
    NoVolumeDefinition = 303,
    NoPool = 310,
    NoSnapshotDefinition = 313,
    NoSnapshot = 315,
    NoStore = 316,
    NoGroup = 317,
    NoVolumeGroup = 318,
    DefinitionExists = 501,
    ResourceExists = 502,
    VolumeDefinitionExists = 503,
    SnapshotExists = 514,
    GroupExists = 522,
    VolumeGroupExists = 523,
    NotConnected = 995,
    NotEnoughNodes = 996,
    InUse = 997,
    Unknown = 998,
    /// It covers the bits of the operation and the object, too.
    Unparsable = 0x0FFF_FFFF_FFFF_FFFD,
}

/// The type and low bits of an entry that is no failure.
#[derive(Clone, Copy, Debug)]
#[repr(i64)]
pub enum Note {
    Done = 0,
    Created = 1,
    Deleted = 2,
    Modified = 3,
    Unfinished = WARNING | 1003,
    AlreadyDeployed = WARNING | 1006,
    NoEffect = WARNING | 1015,
    NotFound = WARNING | 3000,
    TieBreakerStays = INFO | 10006,
    AlreadyExists = INFO | 10008,
}

pub type Result<T> = std::result::Result<T, Failure>;

#[derive(Clone, Debug)]
pub struct Failure {
    pub status: u16,
    pub code: Code,
    pub message: String,
    /// How long the call tries again before it reports this.
    pub patience: Duration,
}

impl Code {
    pub fn because(self, message: impl ToString) -> Failure {
        let status = match self as i64 {
            _ if self == Self::Unparsable => 400,
            300..=399 => 404,
            _ => 500,
        };
        Failure { status, code: self, message: message.to_string(), patience: Duration::ZERO }
    }
}

impl Failure {
    /// The same, if it lasts that long.
    pub fn after(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }
}

/// Fails with the causes of both, under the code of the first. CSI shows its user one message for each attempt.
pub fn both<A, B>(first: Result<A>, second: Result<B>) -> Result<(A, B)> {
    match (first, second) {
        (Err(mut first), Err(second)) => {
            if first.message.len() < CAUSES_MAX_BYTES {
                first.message += &format!(". Also, {}", second.message);
            }
            Err(first)
        }
        (first, second) => Ok((first?, second?)),
    }
}

/// The same for any number.
pub fn all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let mut sum = Ok(());
    for result in results {
        sum = both(sum, result).map(drop);
    }
    sum
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal.errno {
            Errno::Invalid => Code::InvalidRequest.because(refusal),
            Errno::NotSupported => Code::InvalidRequest.because(refusal).after(FIRST_REPORTS),
            Errno::NotPermitted => Self { status: 403, ..Code::InvalidRequest.because(refusal) },
            Errno::NoSpace => Code::NotEnoughNodes.because(refusal).after(FIRST_REPORTS),
            Errno::Busy => Code::InUse.because(refusal).after(A_WHILE),
            // The leader knows more than the last look did. The next look gives the precise code.
            Errno::Exists | Errno::NotFound | Errno::Failed => Code::Unknown.because(refusal).after(LAG),
            Errno::ReadOnly | Errno::TimedOut => {
                Self { status: 503, ..Code::Unknown.because(refusal).after(DEADLINE) }
            }
        }
    }
}

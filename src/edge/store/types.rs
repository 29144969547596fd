//! What a store takes and gives: records, changes and errors.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::record::{self, MAX_KEY_BYTES, MAX_PAYLOAD_BYTES};

/// All records of a store, by key.
pub type Records = BTreeMap<String, Vec<u8>>;

/// One change of a commit. Keys are printable ASCII without spaces, up to [`MAX_KEY_BYTES`], like
/// `volume/db`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// This key has this payload from now on; up to [`MAX_PAYLOAD_BYTES`].
    Put(String, Vec<u8>),
    /// This key has none; it need not have had one.
    Delete(String),
}

impl Op {
    fn key(&self) -> &str {
        match self {
            Op::Put(key, _) | Op::Delete(key) => key,
        }
    }

    /// Whether it may be committed at all.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        record::check_key(self.key())?;
        match self {
            Op::Put(key, payload) => record::check_payload(key, payload),
            Op::Delete(_) => Ok(()),
        }
    }
}

/// Why something could not be done with a store. Cloneable, because one failed commit may answer several
/// requests.
#[derive(Debug, Clone, thiserror::Error)]
#[allow(missing_docs)] // The sentences say it.
pub enum StoreError {
    #[error("cannot {doing} {}: {cause}", path.display())]
    Io { doing: &'static str, path: PathBuf, cause: Arc<io::Error> },
    #[error("the store in {} is damaged: {what}", path.display())]
    Damaged { path: PathBuf, what: String },
    #[error("the record {key} in the store is damaged: {what}")]
    BadRecord { key: String, what: String },
    #[error("the export (store backup) {} is not usable: {what}", path.display())]
    BadExport { path: PathBuf, what: String },
    #[error(
        "{key:?} is not a valid record key: use 1 to {MAX_KEY_BYTES} printable ASCII characters without \
         spaces"
    )]
    BadKey { key: String },
    #[error("the record {key} has {size_bytes} bytes, and the limit is {MAX_PAYLOAD_BYTES}")]
    TooLong { key: String, size_bytes: usize },
    #[error("the store is disabled after an error: {since}")]
    Dead { since: String },
    #[error("the store was stopped before this was committed")]
    Stopped,
    #[error("the store does not answer: its thread still hangs after {after_ms} ms")]
    Stuck { after_ms: u64 },
    #[error("{0}")]
    Apart(String),
}

impl StoreError {
    /// Whether what lies on disk is wrong, as opposed to a disk that cannot be read now: only then is a
    /// rebuild right.
    pub fn is_damage(&self) -> bool {
        match self {
            StoreError::Damaged { .. } | StoreError::BadRecord { .. } => true,
            StoreError::Io { .. }
            | StoreError::BadExport { .. }
            | StoreError::BadKey { .. }
            | StoreError::TooLong { .. }
            | StoreError::Dead { .. }
            | StoreError::Stopped
            | StoreError::Stuck { .. }
            | StoreError::Apart(_) => false,
        }
    }

    /// Whether another process has it open.
    pub fn is_locked(&self) -> bool {
        matches!(self, StoreError::Io { doing: "lock", cause, .. } if cause.kind() == io::ErrorKind::WouldBlock)
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, StoreError::Io { cause, .. } if cause.kind() == io::ErrorKind::StorageFull)
    }
}

/// Records to begin with, and the file that they were read from, if there is one.
pub type Kept = (Records, Option<PathBuf>);

/// What the owner of a store knows of it, and the store does not.
#[derive(Debug, Clone, Copy)]
pub struct Care {
    /// How new records are: what was committed later is greater. Only ever compared.
    pub age: fn(&Records) -> (u64, u64),
    /// What it is begun with where neither it nor an export is good, and where that is kept: called with the
    /// store's directory. None: nothing; then it is left as it is. No records: its owner knows them from
    /// elsewhere.
    pub last_resort: fn(&Path) -> Option<Kept>,
    /// Whether the record under this key counts only as it was last: it is not taken over into a store that
    /// is built anew.
    pub only_newest: fn(&str) -> bool,
}

/// What a rebuild did, for the log and for `health`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebuilt {
    /// Why it was needed: the sentence of the error that opening gave.
    pub why: String,
    /// The file that the records were taken from; None if the store was begun empty.
    pub from: Option<PathBuf>,
    /// Where the damaged store lies now; None if there was none left.
    pub broken: Option<PathBuf>,
    /// How many records there are now.
    pub records: usize,
}

/// An open store, all its records, and what was rebuilt if it was damaged.
pub(crate) type Opened<S> = (S, Records, Option<Rebuilt>);

pub(crate) fn io_error(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.to_owned();
    move |cause| StoreError::Io { doing, path, cause: Arc::new(cause) }
}

//! The local store on a box's system disk: its identity, its votes, and a cache of the cluster store.
//!
//! The cache lets a box serve reads and bring up its resources without a leader. It is also the first source
//! for restoring a lost cluster store.
//!
//! Votes (`vote/ID`, model/drbd/vote.rs) are never exported, because an export may be stale. After a
//! rebuild, the box does not vote until its peers have supplied the current state. To detect lost commits, the
//! commit count is written beside the store before a vote is acknowledged.
//!
//! Exports also omit which peers accepted writes while a copy here had no disk (`went-on/ID`), and which lost
//! copies may be the newest (`alone/RESOURCE`).
//!
//! The identity exists only on this box, so it is also saved in the exports and, with the peers' addresses, in
//! the directory `identity`, which is rewritten only when they change.

mod identity;
mod ledger;

pub use identity::{Identity, KeyPair};
pub use ledger::Ledger;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use holdfast_edge::store::{
    db::Store,
    export_paths, read_export,
    types::{Care, Kept, Op, Rebuilt, Records, StoreError},
    write_export,
};
use holdfast_model::{
    drbd::vote::Vote,
    intent::{Change, Intent, Record, Stamp, Txn},
    report::missed_writes::MissedWrites,
    values::names::VolumeId,
};
use serde::{Deserialize, Serialize};

const IDENTITY: &str = "identity";
const FOUNDING: &str = "founding";
/// The id of the cluster that `holdfast rebuild` founded from here.
const REBUILT: &str = "rebuilt";
const INTENT: &str = "intent/";
const VOTE: &str = "vote/";
const MISSED_WRITES: &str = "went-on/";
const ALONE: &str = "alone/";
/// How many commits there were: an export with more of them says that the store lost some.
const SAVED: &str = "saved";

/// Why the box's store says nothing useful.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)] // the sentences say it
pub enum LocalError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the record {key} of this box's local store cannot be parsed: {why}")]
    Record { key: String, why: String },
    #[error("this box belongs to no cluster yet: holdfast init creates one, holdfast join TOKEN joins one")]
    NoCluster,
    #[error(
        "this box belongs to the cluster {0} already; if the box was removed from that cluster: systemctl \
         stop holdfast, holdfast leave, then join again"
    )]
    Member(String),
    #[error(
        "holdfast runs on this box already, and the box belongs to a cluster: see systemctl status holdfast"
    )]
    Runs,
    #[error(
        "who this box is (its name and keys) is no longer known: {cause}, and neither a backup of its \
         store nor {} can be read; to rejoin as a new box: unmount its volumes, run `drbdadm down all`, \
         run `rmdir /cluster/nodes/BOX` on another box, then move {} away here and run `holdfast join \
         TOKEN`; to keep its copies, run `echo lost > /cluster/nodes/BOX/key` instead of the rmdir",
        identity_dir(state_dir).display(), state_dir.display()
    )]
    Lost { state_dir: PathBuf, cause: StoreError },
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
}

/// What the box's store said at start.
#[derive(Debug)]
pub struct Local {
    /// Who this box is.
    pub identity: Identity,
    /// The last that it knew.
    pub intent: Intent,
    /// It founded the cluster, and the meta resource was never opened yet.
    pub founding: bool,
    /// Commits to the box's store so far.
    pub saved: u64,
    /// What it has granted and asked for.
    pub votes: BTreeMap<VolumeId, Vote>,
    /// Who went on while copies here were without their disks.
    pub missed_writes: BTreeMap<VolumeId, MissedWrites>,
    /// The resources whose copies here were lost, and may be the newest.
    pub alone: BTreeSet<String>,
    /// It made the cluster with this id anew: a store of another one on the meta resource is to be put aside.
    pub rebuilt: Option<String>,
}

impl Local {
    /// Of a box that has voted about nothing and did not found its cluster.
    pub fn new(identity: Identity, intent: Intent) -> Self {
        Self {
            identity,
            intent,
            founding: false,
            saved: 0,
            votes: BTreeMap::new(),
            missed_writes: BTreeMap::new(),
            alone: BTreeSet::new(),
            rebuilt: None,
        }
    }
}

/// Where a box keeps who it is, unless told otherwise.
pub const STATE_DIR: &str = "/var/lib/holdfast";

/// Where the box's store lies in the state directory.
pub fn store_dir(state_dir: &Path) -> PathBuf {
    state_dir.join("store")
}

/// Where who it is lies once more, as exports.
pub fn identity_dir(state_dir: &Path) -> PathBuf {
    state_dir.join("identity")
}

/// The meta resource's store. Where it is lost, the boxes' own copies have what was in it.
pub const META_CARE: Care = Care {
    age: |records| age(records, "stamp"),
    last_resort: |_| Some((Records::new(), None)),
    only_newest: |_| false,
};

/// A box's own store. Where it is lost, the box begins with who it is, and the leader tells it the rest.
/// Where its end is lost, it does not know what it has granted.
pub const OWN_CARE: Care = Care {
    age: |records| (saved(records), 0),
    last_resort: |dir| kept_identity(dir.parent()?),
    only_newest: |key| key.starts_with(VOTE),
};

fn age(records: &Records, key: &str) -> (u64, u64) {
    let record = records.get(key).and_then(|payload| serde_json::from_slice(payload).ok());
    match record {
        Some(Record::Stamp(Stamp { epoch, revision })) => (epoch, revision),
        Some(_) | None => (0, 0),
    }
}

fn saved(records: &Records) -> u64 {
    records.get(SAVED).and_then(|payload| serde_json::from_slice(payload).ok()).unwrap_or(0)
}

fn kept_identity(state_dir: &Path) -> Option<Kept> {
    let kept = export_paths(&identity_dir(state_dir)).into_iter();
    let mut good = kept.filter_map(|path| Some((read_export(&path).ok()?, path)));
    good.find(|(records, _)| read(records).is_ok()).map(|(records, path)| (records, Some(path)))
}

/// What `health` says of a rebuilt own store.
pub fn rebuilt_line(rebuilt: &Rebuilt) -> String {
    let from = rebuilt.from.as_ref().map_or_else(String::new, |from| format!(" from {}", from.display()));
    let aside = rebuilt
        .broken
        .as_ref()
        .map_or_else(String::new, |path| format!("; the damaged store was moved to {}", path.display()));
    format!(
        "this box's local store was damaged ({}) and is rebuilt{from}; newer changes are fetched from the \
         leader{aside}",
        rebuilt.why
    )
}

fn parse<T: for<'a> Deserialize<'a>>(key: &str, payload: &[u8]) -> Result<T, LocalError> {
    serde_json::from_slice(payload)
        .map_err(|e| LocalError::Record { key: key.to_owned(), why: e.to_string() })
}

/// The JSON of a record. Only maps with keys that are no strings could fail, and there are none.
fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// Makes sense of the store's records.
pub fn read(records: &Records) -> Result<Local, LocalError> {
    let identity = parse(IDENTITY, records.get(IDENTITY).ok_or(LocalError::NoCluster)?)?;
    let kept = records.iter().filter(|(key, _)| key.starts_with(INTENT));
    let intent: Vec<Record> = kept.map(|(key, payload)| parse(key, payload)).collect::<Result<_, _>>()?;
    // One that cannot be understood is one that is not known: see `Vote::known`.
    let (votes, missed_writes, saved) =
        (by_volume(records, VOTE), by_volume(records, MISSED_WRITES), saved(records));
    let rebuilt = records.get(REBUILT).map(|payload| parse(REBUILT, payload)).transpose()?;
    let founding = records.contains_key(FOUNDING);
    let alone = records.keys().filter_map(|key| key.strip_prefix(ALONE)).map(str::to_owned).collect();
    Ok(Local {
        identity,
        intent: Intent::from_records(intent),
        founding,
        saved,
        votes,
        missed_writes,
        alone,
        rebuilt,
    })
}

/// The records under this prefix that can be understood.
fn by_volume<T: for<'a> Deserialize<'a>>(records: &Records, prefix: &str) -> BTreeMap<VolumeId, T> {
    let one = |(key, payload): (&String, &Vec<u8>)| {
        Some((VolumeId::parse(key.strip_prefix(prefix)?)?, serde_json::from_slice(payload).ok()?))
    };
    records.iter().filter_map(one).collect()
}

/// What the daemon starts from: its store, and the key pairs that only the folder beside it has. A store that
/// lost the end of its log opens as if nothing had been there, and other boxes may know this one by the
/// newest pair.
pub fn read_own(state_dir: &Path, records: &Records) -> Result<Local, LocalError> {
    let mut local = read(records)?;
    let kept = kept_identity(state_dir).and_then(|(records, _)| read(&records).ok());
    if let Some(kept) =
        kept.filter(|kept| is_same_cluster(kept, &local) && kept.identity.name == local.identity.name)
    {
        local.identity.merge(&kept.identity);
    }
    Ok(local)
}

fn is_same_cluster(a: &Local, b: &Local) -> bool {
    let id = |local: &Local| local.intent.cluster.as_ref().map(|cluster| cluster.id.clone());
    id(a) == id(b)
}

/// Records of the meta resource's store.
pub fn read_records(records: &Records) -> Result<Vec<Record>, LocalError> {
    records.iter().map(|(key, payload)| parse(key, payload)).collect()
}

/// A transaction as changes of the meta resource's store.
pub fn ops(txn: &Txn) -> Vec<Op> {
    txn.iter()
        .map(|change| match change {
            Change::Put(record) => Op::Put(record.key(), json(record)),
            Change::Delete(key) => Op::Delete(key.clone()),
        })
        .collect()
}

/// All records as the meta resource's store keeps them, for its export.
pub fn as_records(intent: &Intent) -> Records {
    intent.records().iter().map(|record| (record.key(), json(record))).collect()
}

/// What the box's store, or what is left of it, says while no daemon runs; None: this box belongs to no
/// cluster.
pub fn whose(state_dir: &Path) -> Result<Option<Local>, LocalError> {
    let dir = store_dir(state_dir);
    // Opening makes one where there is none, and an empty one would be taken for all that there is.
    let known = match Store::look(&dir) {
        Ok(Some(records)) => read(&records),
        Ok(None) => Err(LocalError::NoCluster),
        Err(error) => Err(lost(state_dir, error)),
    };
    let kept = || kept_identity(state_dir).and_then(|(records, _)| read(&records).ok());
    match (known, kept()) {
        (Ok(local), _) => Ok(Some(local)),
        (Err(LocalError::NoCluster | LocalError::Lost { .. }), Some(kept)) => Ok(Some(kept)),
        (Err(LocalError::NoCluster), None) => Ok(None),
        (Err(other), _) => Err(other),
    }
}

/// Refuses where the box's store already says that this box belongs to a cluster.
pub fn check_new(state_dir: &Path) -> Result<(), LocalError> {
    match whose(state_dir)? {
        None => Ok(()),
        Some(local) => Err(LocalError::Member(local.intent.cluster.map_or_else(String::new, |c| c.name))),
    }
}

/// What a store that cannot be opened means for this box.
pub fn lost(state_dir: &Path, cause: StoreError) -> LocalError {
    if cause.is_damage() { LocalError::Lost { state_dir: state_dir.to_owned(), cause } } else { runs(cause) }
}

/// Only a daemon keeps the box's store open.
pub fn runs(error: StoreError) -> LocalError {
    if error.is_locked() { LocalError::Runs } else { error.into() }
}

fn joining_path(state_dir: &Path) -> PathBuf {
    state_dir.join("joining")
}

/// Who this box says that it is when it joins: `fresh`, or what an earlier try said. That one may have been
/// taken in and its answer lost; with other keys it would be another box of the same name.
pub fn begin_join(state_dir: &Path, fresh: Identity) -> Result<Identity, LocalError> {
    let path = joining_path(state_dir);
    let failed = |cause| LocalError::File { path: path.clone(), cause };
    match fs::read(&path) {
        Ok(bytes) => match serde_json::from_slice::<Identity>(&bytes) {
            Ok(kept) if kept.name == fresh.name => return Ok(kept),
            Ok(_) | Err(_) => {}
        },
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(state_dir).map_err(failed)?;
    let write = || {
        let mut file =
            fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        file.write_all(&json(&fresh))?;
        file.sync_all()?;
        fs::File::open(state_dir)?.sync_all()
    };
    write().map_err(failed)?;
    Ok(fresh)
}

/// It belongs to the cluster, and its store says so.
pub fn end_join(state_dir: &Path) -> Result<(), LocalError> {
    let path = joining_path(state_dir);
    fs::remove_file(&path).map_err(|cause| LocalError::File { path, cause })
}

/// This box belongs to no cluster any more: its store goes, and what says once more who it is. Cut off in
/// between, it is a member still, and this can be done again.
pub fn forget(state_dir: &Path) -> Result<(), LocalError> {
    let joining = joining_path(state_dir);
    absent(fs::remove_file(&joining)).map_err(|cause| LocalError::File { path: joining, cause })?;
    for path in [store_dir(state_dir), identity_dir(state_dir)] {
        absent(fs::remove_dir_all(&path)).map_err(|cause| LocalError::File { path, cause })?;
    }
    Ok(())
}

/// That it is gone already is as good.
fn absent(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Makes this box a member: one durable commit. That it did so is known also without the store.
pub fn create(state_dir: &Path, local: &Local) -> Result<(), LocalError> {
    let dir = store_dir(state_dir);
    let (mut store, _) = Store::open(&dir)?;
    let keeper = Ledger::new(local);
    let put = |(key, payload)| Op::Put(key, payload);
    store.commit(&keeper.whole(&local.intent).into_iter().map(put).collect::<Vec<_>>())?;
    store.close()?;
    write_export(&dir, &keeper.whole(&local.intent))?;
    Ok(write_export(&identity_dir(state_dir), &keeper.who(&local.intent))?)
}

/// Puts what is left of a lost store aside; returns where to.
pub fn put_aside(state_dir: &Path) -> Result<Vec<PathBuf>, LocalError> {
    let aside = [store_dir(state_dir), identity_dir(state_dir)].map(|dir| Store::put_all_aside(&dir));
    let aside: Vec<Option<PathBuf>> = aside.into_iter().collect::<Result<_, _>>()?;
    Ok(aside.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests;

//! A box's own store, on its system disk: who it is, and the last wishes and assignments it saw.
//!
//! From it a box serves reads and brings up its resources before any leader is heard. The meta resource's
//! store is the truth; this is a copy, and the first to be asked when that one is lost.
//!
//! What it has granted is nowhere else (`vote/ID`, core/model/vote.rs), and is in no export: these may be
//! older. A store that was rebuilt knows nothing of it, and the box grants nothing until others have said
//! what it needs to know. So that the loss of the newest commits is noticed, their count is written beside
//! the store before a vote is said to be kept.
//!
//! Who went on while a copy here had no disk (`went-on/ID`) is in no export either.
//!
//! What only this box knows, who it is, is kept once more: in exports beside the store, and, with what it
//! takes to find the others again, in a folder of its own (`identity`), which is written only when that
//! changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs,
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::{
    core::model::{
        hex,
        intent::{Change, Intent, Record, Stamp, Txn},
        names::{BoxName, VolumeId},
        numbers,
        vote::Vote,
        went_on::WentOn,
    },
    edge::{
        peer,
        store::{
            db::Store,
            export_paths, read_export,
            types::{Care, Kept, Op, Rebuilt, Records, StoreError},
            write_export,
        },
    },
};

const IDENTITY: &str = "identity";
const FOUNDING: &str = "founding";
/// The id of the cluster that `holdfast rebuild` founded from here.
const REBUILT: &str = "rebuilt";
const INTENT: &str = "intent/";
const VOTE: &str = "vote/";
const WENT_ON: &str = "went-on/";
const ALONE: &str = "alone/";
/// How many commits there were: an export with more of them says that the store lost some.
const SAVED: &str = "saved";

/// Why the box's store says nothing useful.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)] // the sentences say it
pub enum LocalError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the record {key} of this box's own store cannot be understood: {why}")]
    Record { key: String, why: String },
    #[error("this box belongs to no cluster yet: holdfast init founds one, holdfast join TOKEN joins one")]
    NoCluster,
    #[error(
        "this box belongs to the cluster {0} already; if it was removed from it: systemctl stop holdfast, holdfast leave, then \
         join again"
    )]
    Member(String),
    #[error(
        "holdfast runs on this box already, and the box belongs to a cluster: see systemctl status holdfast"
    )]
    Runs,
    #[error(
        "who this box is is lost: {cause}, and neither an export nor {} can be read; move {} away and join anew \
         (holdfast join TOKEN), under another host name while the cluster still has a box of this one",
        identity_dir(state_dir).display(), state_dir.display()
    )]
    Lost { state_dir: PathBuf, cause: StoreError },
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
}

/// A key pair.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPair {
    /// 64 hexadecimal digits; it never leaves the box.
    pub secret_key: String,
    /// 64 hexadecimal digits.
    pub public_key: String,
    /// Counts the pairs that this box made.
    #[serde(default, skip_serializing_if = "numbers::is_zero")]
    pub number: u32,
}

/// Without the secret key, so that no log has it.
impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").field("public_key", &self.public_key).finish_non_exhaustive()
    }
}

impl KeyPair {
    fn new(keys: &peer::Identity, number: u32) -> Self {
        Self { secret_key: hex::text(&keys.secret_key), public_key: hex::text(&keys.public_key), number }
    }

    /// The keys; None where they are damaged.
    pub fn keys(&self) -> Option<peer::Identity> {
        Some(peer::Identity {
            secret_key: hex::key(&self.secret_key)?,
            public_key: hex::key(&self.public_key)?,
        })
    }
}

/// Who this box is.
///
/// It may have several key pairs: which of them another box knows depends on what that one has heard. The
/// members' records say which is the one that counts (see `core::node`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Its host name when it joined.
    pub name: BoxName,
    /// The oldest pair.
    #[serde(flatten)]
    pub first: KeyPair,
    /// Those that it made since, the newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<KeyPair>,
}

impl Identity {
    /// A box of that name with these keys.
    pub fn new(name: BoxName, keys: &peer::Identity) -> Self {
        Self { name, first: KeyPair::new(keys, 0), later: Vec::new() }
    }

    /// All pairs, the newest last.
    pub fn pairs(&self) -> impl DoubleEndedIterator<Item = &KeyPair> {
        std::iter::once(&self.first).chain(&self.later)
    }

    /// The public keys of all pairs, the newest last.
    pub fn public_keys(&self) -> Vec<String> {
        self.pairs().map(|pair| pair.public_key.clone()).collect()
    }

    /// The newest pair.
    pub fn newest(&self) -> &KeyPair {
        self.later.last().unwrap_or(&self.first)
    }

    /// All pairs that are not damaged: first the one that is known under `public_key`, then the newest ones.
    pub fn keys(&self, public_key: Option<&str>) -> Vec<peer::Identity> {
        let (known, others): (Vec<_>, Vec<_>) =
            self.pairs().rev().partition(|pair| Some(pair.public_key.as_str()) == public_key);
        known.into_iter().chain(others).filter_map(KeyPair::keys).collect()
    }

    /// With another pair.
    pub fn add(&mut self, keys: &peer::Identity) {
        let number = self.newest().number.saturating_add(1);
        self.later.push(KeyPair::new(keys, number));
    }

    /// Without the pairs that are older than the one with this public key.
    pub fn forget_before(&mut self, public_key: &str) {
        while let Some(next) = self.later.first()
            && self.pairs().any(|pair| pair.public_key == public_key)
            && self.first.public_key != public_key
        {
            self.first = next.clone();
            self.later.remove(0);
        }
    }

    /// With the pairs of another copy of who this box is.
    fn merge(&mut self, other: &Identity) {
        let known: BTreeSet<&str> = self.pairs().map(|pair| pair.public_key.as_str()).collect();
        let new = other.pairs().filter(|pair| !known.contains(pair.public_key.as_str()));
        let mut all: Vec<KeyPair> = self.pairs().chain(new).cloned().collect();
        all.sort_by_key(|pair| pair.number);
        let mut all = all.into_iter();
        if let Some(first) = all.next() {
            (self.first, self.later) = (first, all.collect());
        }
    }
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
    pub went_on: BTreeMap<VolumeId, WentOn>,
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
            went_on: BTreeMap::new(),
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
    let aside =
        rebuilt.broken.as_ref().map_or_else(String::new, |path| format!("; it lies in {}", path.display()));
    format!(
        "this box's own store was damaged ({}) and is rebuilt{from}; the leader tells what is newer{aside}",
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
    let (votes, went_on, saved) = (by_volume(records, VOTE), by_volume(records, WENT_ON), saved(records));
    let rebuilt = records.get(REBUILT).map(|payload| parse(REBUILT, payload)).transpose()?;
    let founding = records.contains_key(FOUNDING);
    let alone = records.keys().filter_map(|key| key.strip_prefix(ALONE)).map(str::to_owned).collect();
    Ok(Local {
        identity,
        intent: Intent::from_records(intent),
        founding,
        saved,
        votes,
        went_on,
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

/// Turns what a node wants kept into changes of the box's store, and knows which keys are there.
#[derive(Debug)]
pub struct Ledger {
    identity: Vec<u8>,
    founding: bool,
    rebuilt: Option<String>,
    saved: u64,
    keys: BTreeSet<String>,
}

impl Ledger {
    /// Knows what is there already.
    pub fn new(local: &Local) -> Self {
        Self {
            identity: json(&local.identity),
            founding: local.founding,
            rebuilt: local.rebuilt.clone(),
            saved: local.saved,
            keys: local.intent.records().iter().map(Record::key).collect(),
        }
    }

    /// All that the box's store holds with this intent, for its export, but for votes.
    pub fn whole(&self, intent: &Intent) -> Records {
        let mut all = Records::from([(IDENTITY.to_owned(), self.identity.clone())]);
        all.extend(self.count());
        if self.founding {
            all.insert(FOUNDING.to_owned(), b"true".to_vec());
        }
        all.extend(self.rebuilt.iter().map(|id| (REBUILT.to_owned(), json(id))));
        all.extend(intent.records().iter().map(|record| (format!("{INTENT}{}", record.key()), json(record))));
        all
    }

    /// What of it is needed to be this box again and to find the others, and the meta resource: without a
    /// stamp, so that all else is newer.
    pub fn who(&self, intent: &Intent) -> Records {
        let (meta, intent) = (intent.meta(), self.whole(intent));
        let meta = meta.map(|a| format!("{INTENT}{}", Record::Assignment(a.clone()).key()));
        let needed = |key: &str| {
            !key.starts_with(INTENT) && key != SAVED
                || key == "intent/cluster"
                || key.starts_with("intent/member/")
                || Some(key) == meta.as_deref()
        };
        intent.into_iter().filter(|(key, _)| needed(key)).collect()
    }

    /// `whole`: what `txn` does not put goes away.
    pub fn ops(&mut self, whole: bool, txn: &Txn) -> Vec<Op> {
        let mut ops = Vec::new();
        if whole {
            ops.push(Op::Put(IDENTITY.to_owned(), self.identity.clone()));
            let put: BTreeSet<String> = txn
                .iter()
                .filter_map(|change| match change {
                    Change::Put(record) => Some(record.key()),
                    Change::Delete(_) => None,
                })
                .collect();
            let stale: Vec<String> = self.keys.difference(&put).cloned().collect();
            ops.extend(stale.iter().map(|key| Op::Delete(format!("{INTENT}{key}"))));
            self.keys = put;
        }
        for op in crate::own_store::ops(txn) {
            match op {
                Op::Put(key, payload) => {
                    ops.push(Op::Put(format!("{INTENT}{key}"), payload));
                    self.keys.insert(key);
                }
                Op::Delete(key) => {
                    ops.push(Op::Delete(format!("{INTENT}{key}")));
                    self.keys.remove(&key);
                }
            }
        }
        ops
    }

    /// What the store did not take of `ops`' removals may still be there: the next whole state removes it.
    pub fn not_taken(&mut self, removed: Vec<String>) {
        self.keys.extend(removed);
    }

    /// The keys that `ops` removes.
    pub fn removed(ops: &[Op]) -> Vec<String> {
        let key = |op: &Op| match op {
            Op::Delete(key) => key.strip_prefix(INTENT).map(str::to_owned),
            Op::Put(..) => None,
        };
        ops.iter().filter_map(key).collect()
    }

    /// A vote, or that there is none any more.
    pub fn vote(id: &VolumeId, vote: Option<&Vote>) -> Vec<Op> {
        let key = format!("{VOTE}{id}");
        vec![vote.map_or_else(|| Op::Delete(key.clone()), |vote| Op::Put(key.clone(), json(vote)))]
    }

    /// Who went on without the copy here, or that nobody did.
    pub fn went_on(id: &VolumeId, went_on: Option<&WentOn>) -> Vec<Op> {
        let key = format!("{WENT_ON}{id}");
        vec![went_on.map_or_else(|| Op::Delete(key.clone()), |went_on| Op::Put(key.clone(), json(went_on)))]
    }

    /// Whether the lost copy here may be the newest.
    pub fn alone(resource: &str, alone: bool) -> Vec<Op> {
        let key = format!("{ALONE}{resource}");
        vec![if alone { Op::Put(key, json(&true)) } else { Op::Delete(key) }]
    }

    /// This box has other key pairs: they are part of all that it holds, and of the next whole state.
    pub fn set_identity(&mut self, identity: &Identity) {
        self.identity = json(identity);
    }

    /// The operations of one commit, which is counted.
    pub fn counted(&mut self, mut ops: Vec<Op>) -> Vec<Op> {
        self.saved = self.saved.saturating_add(1);
        ops.push(Op::Put(SAVED.to_owned(), json(&self.saved)));
        ops
    }

    /// How many there are with the newest that was counted, as the store has it.
    pub fn count(&self) -> Records {
        Records::from([(SAVED.to_owned(), json(&self.saved))])
    }

    /// The newest one that was counted is not made.
    pub fn not_counted(&mut self) {
        self.saved = self.saved.saturating_sub(1);
    }

    /// The cluster is founded.
    pub fn founded(&mut self) -> Vec<Op> {
        self.founding = false;
        vec![Op::Delete(FOUNDING.to_owned())]
    }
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
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::core::model::{
        intent::{Cluster, Member, Pool, Stamp},
        names::PoolName,
    };

    fn pool(name: &str) -> Change {
        Change::Put(Record::Pool(Pool::new(PoolName::new(name).unwrap())))
    }

    fn applied(records: &mut Records, ops: Vec<Op>) {
        for op in ops {
            match op {
                Op::Put(key, payload) => drop(records.insert(key, payload)),
                Op::Delete(key) => drop(records.remove(&key)),
            }
        }
    }

    fn identity(name: &str, key: &str) -> Identity {
        let first = KeyPair { secret_key: key.to_owned(), public_key: key.to_owned(), number: 0 };
        Identity { name: BoxName::new(name).unwrap(), first, later: Vec::new() }
    }

    /// What a box knows that knows no more than who it is.
    fn nothing(identity: Identity) -> Local {
        Local::new(identity, Intent::default())
    }

    /// A box with a store, its exports and a wish; and what it holds.
    fn box_with_a_store(name: &str) -> (PathBuf, Intent) {
        let dir = std::env::temp_dir().join(format!("holdfast-{name}-{}", std::process::id()));
        drop(fs::remove_dir_all(&dir));
        let cluster = Cluster::new(
            "c".repeat(16),
            "home".to_owned(),
            "1".repeat(64),
            "2".repeat(64),
            BoxName::new("box1").unwrap(),
        );
        let member = Member::new(BoxName::new("box1").unwrap(), "3".repeat(64), "10.0.0.1".parse().unwrap());
        let main = PoolName::new("main").unwrap();
        let meta = crate::core::leader::assign::found_meta(&member.name, &main, "4".repeat(32));
        let mut intent = Intent::from_records([
            Record::Stamp(Stamp { epoch: 2, revision: 7 }),
            Record::Cluster(cluster),
            Record::Member(member),
            Record::Assignment(meta),
        ]);
        intent.apply(&[pool("main")]);
        let identity = identity("box1", &"5".repeat(64));
        let local = Local { rebuilt: Some("id".to_owned()), ..Local::new(identity, intent.clone()) };
        create(&dir, &local).unwrap();
        (dir, intent)
    }

    fn spoil(paths: &[PathBuf]) {
        for path in paths.iter().filter(|path| path.exists()) {
            let mut bytes = fs::read(path).unwrap();
            let at = bytes.len() / 2;
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }

    /// What the daemon starts from, and whether it was rebuilt.
    fn start(dir: &Path) -> Result<(Local, bool), LocalError> {
        let opened = Store::open_or_rebuild(&store_dir(dir), OWN_CARE);
        let (store, records, rebuilt) = opened.map_err(|error| lost(dir, error))?;
        store.close().unwrap();
        Ok((read(&records)?, rebuilt.is_some()))
    }

    #[test]
    fn a_box_whose_store_is_lost_is_itself_again_and_has_as_much_as_is_left() {
        let (dir, intent) = box_with_a_store("own");
        let (store, exports) = (store_dir(&dir), export_paths(&store_dir(&dir)));
        assert_eq!(fs::metadata(&exports[0]).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::metadata(identity_dir(&dir)).unwrap().permissions().mode() & 0o777, 0o700);
        let (local, rebuilt) = start(&dir).unwrap();
        assert_eq!((&local.intent, rebuilt), (&intent, false));
        let identity = local.identity;
        fs::write(store.join("db/db"), "gone").unwrap();
        let (local, rebuilt) = start(&dir).unwrap();
        assert_eq!((&local.identity, local.intent, rebuilt), (&identity, intent.clone(), true), "the export");
        let member = |error| matches!(error, LocalError::Member(name) if name == "home");
        for all in [false, true] {
            spoil(&exports);
            fs::write(store.join("db/db"), "gone").unwrap();
            if all {
                fs::remove_dir_all(&store).unwrap();
            }
            assert!(check_new(&dir).is_err_and(member), "it is a member all the same");
            let (local, rebuilt) = start(&dir).unwrap();
            assert_eq!((&local.identity, rebuilt), (&identity, true), "who it is");
            assert_eq!(local.rebuilt.as_deref(), Some("id"));
            assert_eq!(local.intent.members, intent.members);
            assert_eq!(
                (local.intent.cluster, &local.intent.assignments),
                (intent.cluster.clone(), &intent.assignments)
            );
            assert_eq!(
                (local.intent.pools.len(), local.intent.stamp),
                (0, Stamp::default()),
                "all else is newer"
            );
        }
        fs::remove_dir_all(dir).unwrap();
    }

    /// All files and directories below, and how large they are.
    fn listed(dir: &Path) -> Vec<(PathBuf, u64)> {
        let mut all = Vec::new();
        for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let meta = entry.metadata().unwrap();
            all.push((entry.path(), if meta.is_dir() { 0 } else { meta.len() }));
            if meta.is_dir() {
                all.extend(listed(&entry.path()));
            }
        }
        all.sort();
        all
    }

    #[test]
    fn looking_makes_no_store() {
        let (dir, intent) = box_with_a_store("look");
        let member = |error| matches!(error, LocalError::Member(name) if name == "home");
        // Only its exports are left, then only its directory, then not even that.
        fs::remove_dir_all(store_dir(&dir).join("db")).unwrap();
        for left in ["exports", "its directory", "nothing"] {
            let before = listed(&dir);
            assert!(check_new(&dir).is_err_and(member), "{left}");
            let whole = whose(&dir).unwrap().unwrap().intent == intent;
            assert_eq!(whole, left == "exports", "{left}");
            assert_eq!(listed(&dir), before, "{left}");
            if left == "exports" {
                export_paths(&store_dir(&dir)).iter().for_each(|path| drop(fs::remove_file(path)));
            } else {
                drop(fs::remove_dir_all(store_dir(&dir)));
            }
        }
        assert_eq!(start(&dir).unwrap().0.intent.members, intent.members, "nothing hides who it is");
        let nobody = dir.join("nobody");
        assert!(whose(&nobody).unwrap().is_none() && !nobody.exists());
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_box_that_left_is_new() {
        let (dir, _) = box_with_a_store("left");
        begin_join(&dir, identity("box1", "a")).unwrap();
        forget(&dir).unwrap();
        check_new(&dir).unwrap();
        assert!(listed(&dir).is_empty(), "no key is left behind");
        // Its store was lost before.
        let (dir, _) = box_with_a_store("left");
        fs::remove_dir_all(store_dir(&dir)).unwrap();
        assert!(check_new(&dir).is_err());
        forget(&dir).unwrap();
        check_new(&dir).unwrap();
        forget(&dir).unwrap();
        fs::remove_dir_all(dir).unwrap();
    }

    fn pair(digit: char) -> peer::Identity {
        let key = hex::key(&digit.to_string().repeat(64)).unwrap();
        peer::Identity { secret_key: key, public_key: key }
    }

    fn firsts(identity: &Identity) -> String {
        identity.public_keys().iter().filter_map(|key| key.chars().next()).collect()
    }

    #[test]
    fn pairs_are_added_and_forgotten_and_none_is_lost_with_a_store() {
        let mut identity = Identity::new(BoxName::new("box1").unwrap(), &pair('a'));
        let old = json(&identity);
        assert!(!String::from_utf8(old.clone()).unwrap().contains("later"), "as it always was");
        identity.add(&pair('b'));
        identity.add(&pair('c'));
        assert_eq!((firsts(&identity), &identity.newest().public_key[..1]), ("abc".to_owned(), "c"));
        let known = |digit: char| identity.keys(Some(&digit.to_string().repeat(64)));
        assert_eq!(known('b'), [pair('b'), pair('c'), pair('a')]);
        assert_eq!(known('d'), [pair('c'), pair('b'), pair('a')]);
        let read: Identity = serde_json::from_slice(&json(&identity)).unwrap();
        assert_eq!(read, identity);
        let mut rolled_back: Identity = serde_json::from_slice(&old).unwrap();
        rolled_back.merge(&identity);
        assert_eq!(rolled_back, identity);
        identity.forget_before(&"d".repeat(64));
        assert_eq!(firsts(&identity), "abc", "there is no such pair");
        identity.forget_before(&"b".repeat(64));
        assert_eq!(firsts(&identity), "bc");
        identity.merge(&rolled_back);
        assert_eq!(firsts(&identity), "abc", "in order");
        assert!(!format!("{identity:?}").contains("secret_key: \""));
    }

    #[test]
    fn a_store_without_the_newest_pair_has_it_from_the_folder_beside_it() {
        let (dir, intent) = box_with_a_store("pairs");
        let (mut local, _) = start(&dir).unwrap();
        local.identity.add(&pair('b'));
        let keeper = Ledger::new(&local);
        write_export(&identity_dir(&dir), &keeper.who(&intent)).unwrap();
        let (store, records) = Store::open(&store_dir(&dir)).unwrap();
        store.close().unwrap();
        assert_eq!(read(&records).unwrap().identity.pairs().count(), 1);
        assert_eq!(read_own(&dir, &records).unwrap().identity, local.identity);
        // Who it was in another cluster is not who it is.
        let mut other = intent.clone();
        other.cluster.as_mut().unwrap().id = "d".repeat(16);
        write_export(&identity_dir(&dir), &keeper.who(&other)).unwrap();
        assert_eq!(read_own(&dir, &records).unwrap().identity.pairs().count(), 1);
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_box_that_does_not_know_who_it_is_says_what_to_do() {
        let (dir, _) = box_with_a_store("nobody");
        spoil(&export_paths(&store_dir(&dir)));
        spoil(&export_paths(&identity_dir(&dir)));
        fs::write(store_dir(&dir).join("db/db"), "gone").unwrap();
        for error in [start(&dir).map(drop).unwrap_err(), check_new(&dir).unwrap_err()] {
            assert!(matches!(error, LocalError::Lost { .. }), "{error}");
            assert!(error.to_string().contains("holdfast join TOKEN"), "{error}");
        }
        assert!(store_dir(&dir).join("db/db").exists(), "it is left as it is");
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_join_that_is_tried_again_shows_the_same_keys() {
        let dir = std::env::temp_dir().join(format!("holdfast-joining-{}", std::process::id()));
        assert_eq!(begin_join(&dir, identity("box2", "a")).unwrap(), identity("box2", "a"));
        assert_eq!(begin_join(&dir, identity("box2", "b")).unwrap(), identity("box2", "a"));
        assert_eq!(begin_join(&dir, identity("box3", "c")).unwrap(), identity("box3", "c"));
        end_join(&dir).unwrap();
        assert_eq!(begin_join(&dir, identity("box3", "d")).unwrap(), identity("box3", "d"));
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn votes_are_kept_beside_the_intent_and_outlast_a_whole_new_one() {
        use crate::core::model::vote::Grant;
        let id = VolumeId::parse("0123456789abcdef").unwrap();
        let side = BoxName::new("box2").unwrap();
        let vote = Vote { grant: Some(Grant { side, round: 7 }), asked: 3, known: true, behind: true };
        let mut records = Records::new();
        let identity = identity("box1", "");
        records.insert(IDENTITY.to_owned(), json(&identity));
        let mut keeper = Ledger::new(&nothing(identity));
        applied(&mut records, keeper.ops(false, &vec![pool("main")]));
        applied(&mut records, Ledger::vote(&id, Some(&vote)));
        let went_on = WentOn { copies: [2].into(), whole: true, unwitnessed: true };
        applied(&mut records, Ledger::went_on(&id, Some(&went_on)));
        for (resource, alone) in [("db", true), ("web", true), ("web", false)] {
            applied(&mut records, Ledger::alone(resource, alone));
        }
        applied(&mut records, keeper.ops(true, &vec![pool("ssd")]));
        let local = read(&records).unwrap();
        assert_eq!(local.alone, BTreeSet::from(["db".to_owned()]));
        assert_eq!(local.went_on, BTreeMap::from([(id.clone(), went_on)]));
        assert_eq!(local.intent.pools.len(), 1);
        assert_eq!(local.votes, BTreeMap::from([(id.clone(), vote)]));
        records.insert(format!("{VOTE}{id}"), b"{".to_vec());
        assert_eq!(read(&records).unwrap().votes, BTreeMap::new(), "what cannot be understood is not known");
        applied(&mut records, Ledger::vote(&id, None));
        assert_eq!(read(&records).unwrap().votes, BTreeMap::new());
    }

    #[test]
    fn a_store_that_lost_a_vote_is_rebuilt_and_knows_of_none() {
        use crate::core::model::vote::Grant;
        let (dir, intent) = box_with_a_store("votes");
        let id = VolumeId::parse("0123456789abcdef").unwrap();
        let grant = Some(Grant { side: BoxName::new("box2").unwrap(), round: 7 });
        let vote = |grant| Vote { grant, asked: 0, known: true, behind: false };
        let (mut store, records, _) = Store::open_or_rebuild(&store_dir(&dir), OWN_CARE).unwrap();
        let mut keeper = Ledger::new(&read(&records).unwrap());
        store.commit(&keeper.counted(Ledger::vote(&id, Some(&vote(None))))).unwrap();
        write_export(&store_dir(&dir), &keeper.whole(&intent)).unwrap();
        store.close().unwrap();
        let (local, rebuilt) = start(&dir).unwrap();
        assert_eq!((local.votes, rebuilt), (BTreeMap::from([(id.clone(), vote(None))]), false));
        // The next one is in the export's count, and not in the store.
        keeper.counted(Ledger::vote(&id, Some(&vote(grant))));
        write_export(&store_dir(&dir), &keeper.whole(&intent)).unwrap();
        let (local, rebuilt) = start(&dir).unwrap();
        assert_eq!((local.votes, local.intent, rebuilt), (BTreeMap::new(), intent, true));
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn where_a_daemon_runs_it_is_said_so_and_nothing_of_locks() {
        let dir = std::env::temp_dir().join(format!("holdfast-runs-{}", std::process::id()));
        let (store, _) = Store::open(&store_dir(&dir)).unwrap();
        let error = check_new(&dir).unwrap_err();
        assert!(matches!(error, LocalError::Runs), "{error}");
        assert!(error.to_string().contains("runs on this box already"), "{error}");
        store.close().unwrap();
        check_new(&dir).unwrap();
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn the_copy_follows_commits_and_whole_states() {
        let mut records = Records::new();
        let identity = identity("box1", "");
        let mut keeper = Ledger::new(&nothing(identity.clone()));
        records.insert(IDENTITY.to_owned(), json(&identity));
        applied(&mut records, keeper.ops(false, &vec![pool("a"), pool("b")]));
        applied(&mut records, keeper.ops(false, &vec![Change::Delete("pool/a".to_owned())]));
        assert_eq!(read(&records).unwrap().intent.pools.len(), 1);
        let stamp = Change::Put(Record::Stamp(Stamp { epoch: 1, revision: 2 }));
        applied(&mut records, keeper.ops(true, &vec![stamp, pool("c")]));
        let local = read(&records).unwrap();
        assert_eq!(local.identity, identity);
        assert_eq!(local.intent.pools.keys().map(PoolName::as_str).collect::<Vec<_>>(), ["c"]);
        assert_eq!(local.intent.stamp.revision, 2);
        assert!(!local.founding);
        let lost = keeper.ops(false, &vec![Change::Delete("pool/c".to_owned())]);
        keeper.not_taken(Ledger::removed(&lost));
        applied(&mut records, keeper.ops(true, &vec![pool("d")]));
        let pools = read(&records).unwrap().intent.pools;
        assert_eq!(pools.keys().map(PoolName::as_str).collect::<Vec<_>>(), ["d"]);
    }
}

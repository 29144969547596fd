//! What is written to a box's own store, and to its exports.

use std::collections::BTreeSet;

use holdfast_edge::store::types::{Op, Records};
use holdfast_model::{
    drbd::vote::Vote,
    intent::{Change, Intent, Record, Txn},
    report::missed_writes::MissedWrites,
    values::names::VolumeId,
};

use super::{ALONE, FOUNDING, IDENTITY, INTENT, Identity, Local, MISSED_WRITES, REBUILT, SAVED, VOTE, json};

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
        for op in super::ops(txn) {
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
    pub fn missed_writes(id: &VolumeId, missed_writes: Option<&MissedWrites>) -> Vec<Op> {
        let key = format!("{MISSED_WRITES}{id}");
        vec![missed_writes.map_or_else(
            || Op::Delete(key.clone()),
            |missed_writes| Op::Put(key.clone(), json(missed_writes)),
        )]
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

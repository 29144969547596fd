//! Who a box is: its name and its key pairs.

use std::{collections::BTreeSet, fmt};

use holdfast_edge::peer;
use holdfast_model::{drbd::numbers, util::hex, values::names::BoxName};
use serde::{Deserialize, Serialize};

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
        Self { secret_key: hex::encode(keys.secret_key), public_key: hex::encode(keys.public_key), number }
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
    pub(super) fn merge(&mut self, other: &Identity) {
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

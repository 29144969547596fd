//! What names are made of: a text that is cheap to copy and to compare. Most of what a decision does is to
//! look names up.

use std::{cmp::Ordering, fmt, hash, ops::Deref, sync::Arc};

use serde::{Serialize, Serializer};

const HEAD_BYTES: usize = size_of::<u64>();

/// In the same order as its `str`.
#[derive(Clone)]
pub(crate) struct Text {
    /// Its first bytes as one number, filled up with zeroes.
    head: u64,
    all: Arc<str>,
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        let mut head = [0; HEAD_BYTES];
        head.iter_mut().zip(text.bytes()).for_each(|(to, byte)| *to = byte);
        Self { head: u64::from_be_bytes(head), all: text.into() }
    }
}

impl Deref for Text {
    type Target = str;
    #[inline]
    fn deref(&self) -> &str {
        &self.all
    }
}

impl Ord for Text {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.head.cmp(&other.head).then_with(|| {
            let head_tells = self.len() <= HEAD_BYTES || Arc::ptr_eq(&self.all, &other.all);
            if head_tells { self.len().cmp(&other.len()) } else { self.all.cmp(&other.all) }
        })
    }
}

impl PartialOrd for Text {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Text {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Text {}

impl hash::Hash for Text {
    fn hash<H: hash::Hasher>(&self, state: &mut H) {
        self.all.hash(state);
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.all.fmt(f)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Maps with names as keys are asked with plain texts, too.
    #[test]
    fn texts_are_in_the_order_of_their_strs() {
        let all = ["", "a", "a\0", "b", "ä", "storage", "storage1", "storage10", "storage11", "storage2"];
        for (one, other) in all.iter().flat_map(|one| all.map(|other| (*one, other))) {
            assert_eq!(Text::from(one).cmp(&Text::from(other)), one.cmp(other), "{one:?} {other:?}");
        }
    }
}

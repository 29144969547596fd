//! A sorted map whose copies share all that is the same in them.
//!
//! Each view and each report that is sent is a copy of the state. With this map a copy costs one pointer, a
//! change to it a few hundred, and [`Shared::changes`] finds what differs without reading what is shared.
//! Its other methods are `BTreeMap`'s. It is no library's: `rpds` cannot tell what differs, and `imbl` is
//! under another licence than holdfast.

use std::{borrow::Borrow, cmp::Ordering, collections::BTreeMap, fmt, ops::Index, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A run with more entries is cut in two.
const RUN_MAX: usize = 128;

/// Neighbouring entries, in order; never none.
type Run<K, V> = Arc<Vec<Arc<(K, V)>>>;

/// See the module. Its JSON is that of a `BTreeMap`.
pub struct Shared<K, V>(Arc<Vec<Run<K, V>>>);

impl<K, V> Shared<K, V> {
    /// An empty one.
    pub fn new() -> Self {
        Self(Arc::default())
    }

    /// How many entries it has.
    pub fn len(&self) -> usize {
        self.0.iter().map(|run| run.len()).sum()
    }

    /// It has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes all.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// All entries, in order of their keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { run: &[], rest: &self.0 }
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// All values, in order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The run in which the key is or would be, and where in that.
    #[inline]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let Some((_, later)) = self.0.split_first() else { return (0, Err(0)) };
        let run = later.partition_point(|run| run[0].0.borrow() <= key);
        // Unlike `binary_search`, this ends at the first match: comparing keys is what costs.
        let (entries, mut from) = (&self.0[run], 0);
        let mut to = entries.len();
        while from < to {
            let at = from.midpoint(to);
            match entries[at].0.borrow().cmp(key) {
                Ordering::Less => from = at + 1,
                Ordering::Equal => return (run, Ok(at)),
                Ordering::Greater => to = at,
            }
        }
        (run, Err(from))
    }

    /// The entries from this key on.
    pub fn iter_from<Q: Ord + ?Sized>(&self, key: &Q) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (run, Ok(at) | Err(at)) = self.find(key);
        self.0[run..].split_first().map_or(self.iter(), |(run, rest)| Iter { run: &run[at..], rest })
    }

    /// The entry with this key.
    #[inline]
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (run, Ok(at)) = self.find(key) else { return None };
        let (key, value) = &*self.0[run][at];
        Some((key, value))
    }

    /// Its value.
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// There is one.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    fn run_mut(&mut self, run: usize) -> &mut Vec<Arc<(K, V)>> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.0)[run])
    }

    /// Its value, to be changed: it is not shared from then on.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q> + Clone,
        V: Clone,
    {
        let (run, Ok(at)) = self.find(key) else { return None };
        Some(&mut Arc::make_mut(&mut self.run_mut(run)[at]).1)
    }

    /// All entries, likewise.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)>
    where
        K: Clone,
        V: Clone,
    {
        let entries = Arc::make_mut(&mut self.0).iter_mut().flat_map(Arc::make_mut);
        entries.map(Arc::make_mut).map(|(key, value)| (&*key, value))
    }

    /// All values, likewise.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V>
    where
        K: Clone,
        V: Clone,
    {
        self.iter_mut().map(|(_, value)| value)
    }

    /// Removes the entry with this key, if there is one.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let (run, Ok(at)) = self.find(key) else { return };
        if self.0[run].len() == 1 {
            Arc::make_mut(&mut self.0).remove(run);
        } else {
            self.run_mut(run).remove(at);
        }
    }
}

impl<K: Ord, V> Shared<K, V> {
    /// Adds an entry, or replaces it.
    pub fn insert(&mut self, key: K, value: V) {
        let (run, at) = self.find(&key);
        if self.is_empty() {
            Arc::make_mut(&mut self.0).push(Arc::default());
        }
        let (entries, entry) = (self.run_mut(run), Arc::new((key, value)));
        match at {
            Ok(at) => entries[at] = entry,
            Err(at) => entries.insert(at, entry),
        }
        if entries.len() > RUN_MAX {
            let later = entries.split_off(RUN_MAX / 2);
            entries.shrink_to_fit();
            Arc::make_mut(&mut self.0).insert(run + 1, Arc::new(later));
        }
    }

    /// [`Shared::insert`], or with None [`Shared::remove`].
    pub fn set(&mut self, key: K, value: Option<V>) {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }

    /// The keys under which `new` has something else, in order, each with its value here and there.
    pub fn changes<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)>
    where
        V: PartialEq,
    {
        let (mut old, mut new) = (self.iter(), new.iter());
        std::iter::from_fn(move || {
            loop {
                let order = match (old.ahead(), new.ahead()) {
                    ([], []) => return None,
                    (one, other) if std::ptr::eq(one, other) => {
                        (old.run, new.run) = (&[], &[]);
                        continue;
                    }
                    ([one, rest @ ..], [other, others @ ..]) if Arc::ptr_eq(one, other) || one == other => {
                        (old.run, new.run) = (rest, others);
                        continue;
                    }
                    ([one, ..], [other, ..]) => one.0.cmp(&other.0),
                    (_, []) => Ordering::Less,
                    ([], _) => Ordering::Greater,
                };
                let was = if order.is_le() { old.next() } else { None };
                let is = if order.is_ge() { new.next() } else { None };
                return Some((was.or(is)?.0, was.map(|(_, value)| value), is.map(|(_, value)| value)));
            }
        })
    }
}

impl<V> Shared<String, V> {
    /// The entries whose keys begin so.
    pub fn under<P: AsRef<str> + Clone>(&self, prefix: P) -> impl Iterator<Item = (&String, &V)> + Clone {
        self.iter_from(prefix.as_ref()).take_while(move |(key, _)| key.starts_with(prefix.as_ref()))
    }
}

/// See [`Shared::iter`].
pub struct Iter<'a, K, V> {
    run: &'a [Arc<(K, V)>],
    rest: &'a [Run<K, V>],
}

impl<'a, K, V> Iter<'a, K, V> {
    /// What is left of the run that the next entry is in.
    #[inline]
    fn ahead(&mut self) -> &'a [Arc<(K, V)>] {
        if let ([], [run, rest @ ..]) = (self.run, self.rest) {
            (self.run, self.rest) = (run, rest);
        }
        self.run
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);
    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (entry, run) = self.ahead().split_first()?;
        self.run = run;
        Some((&entry.0, &entry.1))
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> IntoIterator for &'a Shared<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Shared<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut all = Self::new();
        all.extend(entries);
        all
    }
}

impl<K: Ord, V> Extend<(K, V)> for Shared<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| self.insert(key, value));
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for Shared<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for Shared<K, V> {
    type Output = V;
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("no entry has this key")
    }
}

impl<K, V> Clone for Shared<K, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, V> Default for Shared<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V: PartialEq> PartialEq for Shared<K, V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.changes(other).next().is_none()
    }
}

impl<K: Ord, V: Eq> Eq for Shared<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Shared<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for Shared<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self)
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Shared<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(from).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_testkit::random::Random;

    use super::*;

    #[test]
    fn it_does_what_a_btree_map_does_and_a_copy_stays_as_it_was() {
        const KEYS: usize = 5 * RUN_MAX;
        let mut rng = Random::new(1);
        let (mut shared, mut plain) = (Shared::new(), BTreeMap::new());
        // It fills up, and then runs empty.
        for adds in [[90; 200], [0; 200], [0; 200]].concat() {
            let (shared_was, plain_was) = (shared.clone(), plain.clone());
            for _ in 0..rng.below(40) {
                let (key, value) = (rng.below(KEYS), (rng.below(100) < adds).then(|| rng.below(3)));
                shared.set(key, value);
                plain.remove(&key);
                plain.extend(value.map(|value| (key, value)));
            }
            let key = rng.below(KEYS);
            shared.get_mut(&key).into_iter().chain(plain.get_mut(&key)).for_each(|value| *value += 1);
            assert!(shared.iter().eq(&plain) && shared_was.iter().eq(&plain_was));
            assert!(shared.iter_from(&key).eq(plain.range(key..)));
            assert_eq!((shared.len(), shared.get(&key)), (plain.len(), plain.get(&key)));
            let differ = (0..KEYS).map(|key| (key, plain_was.get(&key), plain.get(&key)));
            let changes = shared_was.changes(&shared).map(|(key, was, is)| (*key, was, is));
            assert!(changes.eq(differ.filter(|(_, was, is)| was != is)));
            assert_eq!(shared, plain.clone().into_iter().collect(), "however it is cut into runs");
        }
        assert!(shared.is_empty());
    }
}

//! What makes one long list of another, without what both have.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// See the module. Names are the format: they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edits<T> {
    /// Places in the old list, in order.
    gone: Vec<usize>,
    /// Places in the new list, in order, with what is there.
    come: Vec<(usize, T)>,
}

impl<T: Clone + PartialEq> Edits<T> {
    /// What makes `new` of `old`. It is short if `name` tells the entries apart, and they keep their order.
    pub fn between(old: &[T], new: &[T], name: impl Fn(&T) -> &str) -> Self {
        let places: BTreeMap<&str, usize> = old.iter().enumerate().map(|(at, one)| (name(one), at)).collect();
        let (mut gone, mut come, mut next) = (Vec::new(), Vec::new(), 0);
        for (at, one) in new.iter().enumerate() {
            match places.get(name(one)).filter(|was| **was >= next && old[**was] == *one) {
                Some(was) => gone.extend(std::mem::replace(&mut next, was + 1)..*was),
                None => come.push((at, one.clone())),
            }
        }
        gone.extend(next..old.len());
        Self { gone, come }
    }

    /// The new list.
    pub fn onto(self, old: impl IntoIterator<Item = T>) -> Vec<T> {
        let kept = old.into_iter().enumerate().filter(|(at, _)| self.gone.binary_search(at).is_err());
        let (mut kept, mut new) = (kept.map(|(_, one)| one), Vec::new());
        for (at, one) in self.come {
            new.extend(kept.by_ref().take(at.saturating_sub(new.len())));
            new.push(one);
        }
        new.extend(kept);
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_list_is_made_of_any_other() {
        // All lists of up to four of these; the last two have one name.
        let words = ["a", "b", "c", "c2"];
        let list = |length: u32, nr: usize| (0..length).map(|at| words[nr >> (2 * at) & 3]).collect();
        let of_length = |length| (0..4_usize.pow(length)).map(move |nr| list(length, nr));
        let lists: Vec<Vec<&str>> = (0..=4).flat_map(of_length).collect();
        for old in &lists {
            for new in &lists {
                assert_eq!(&Edits::between(old, new, |word| &word[..1]).onto(old.clone()), new, "of {old:?}");
            }
        }
    }
}

//! Inode numbers: a path has the same one for as long as anybody knows it, and again when it comes back.
//!
//! The kernel marks a directory that was removed as dead, and keeps it while a shell is in it. If the path
//! comes back, the new directory needs another generation, or the kernel takes it for the dead one.

use std::collections::HashMap;

/// /cluster itself, by FUSE's own rule.
pub const ROOT: u64 = 1;

struct Known {
    path: String,
    generation: u64,
    /// How often the kernel was told this number and has not forgotten it yet.
    lookups: u64,
}

/// The paths that the kernel knows, by number.
#[derive(Default)]
pub struct Inodes {
    known: HashMap<u64, Known>,
    /// The generation of everything that the kernel gets to know from now on. Goes up with each removal.
    generation: u64,
}

impl Inodes {
    /// The path of a number that was given out.
    pub fn path(&self, ino: u64) -> Option<String> {
        if ino == ROOT {
            return Some(String::new());
        }
        self.known.get(&ino).map(|known| known.path.clone())
    }

    /// The number that the path has or would have: a listing names numbers without giving them out.
    pub fn number(&self, path: &str) -> u64 {
        if path.is_empty() {
            return ROOT;
        }
        let mut ino = hash(path);
        while ino <= ROOT || self.known.get(&ino).is_some_and(|known| known.path != path) {
            ino = ino.wrapping_add(1);
        }
        ino
    }

    /// Gives the path's number and generation to the kernel once more. Both stay the same for as long as the
    /// kernel knows them.
    pub fn give(&mut self, path: &str) -> (u64, u64) {
        let (ino, generation) = (self.number(path), self.generation);
        if ino == ROOT {
            return (ino, 0);
        }
        let new = || Known { path: path.to_owned(), generation, lookups: 0 };
        let known = self.known.entry(ino).or_insert_with(new);
        known.lookups += 1;
        (ino, known.generation)
    }

    /// A directory was removed through this mount, with everything in it.
    pub fn removed(&mut self, path: &str) {
        self.generation += 1;
        let is_below =
            |of: &str| of.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        for known in self.known.values_mut().filter(|known| is_below(&known.path)) {
            known.generation = self.generation;
        }
    }

    /// The kernel gives `count` back.
    pub fn forget(&mut self, ino: u64, count: u64) {
        if let Some(known) = self.known.get_mut(&ino) {
            known.lookups = known.lookups.saturating_sub(count);
            if known.lookups == 0 {
                self.known.remove(&ino);
            }
        }
    }
}

/// FNV-1a: the same number for the same path on every box and after every restart.
fn hash(path: &str) -> u64 {
    path.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_stays_until_it_is_given_back_as_often_as_it_was_given() {
        let mut inodes = Inodes::default();
        let (ino, generation) = inodes.give("volumes/db");
        assert_eq!(inodes.give("volumes/db"), (ino, generation));
        assert_ne!(inodes.give("volumes/web").0, ino);
        inodes.forget(ino, 1);
        assert_eq!(inodes.path(ino).as_deref(), Some("volumes/db"));
        inodes.forget(ino, 1);
        assert_eq!(inodes.path(ino), None);
        assert_eq!(inodes.number("volumes/db"), ino);
        inodes.forget(ROOT, 5);
        assert_eq!(inodes.path(ROOT).as_deref(), Some(""));
    }

    #[test]
    fn two_paths_never_share_a_number() {
        let mut inodes = Inodes::default();
        let taken = hash("volumes/db");
        inodes.known.insert(taken, Known { path: "another".to_owned(), generation: 0, lookups: 1 });
        assert_eq!(inodes.give("volumes/db").0, taken.wrapping_add(1));
    }

    #[test]
    fn what_comes_back_after_a_removal_has_another_generation_and_keeps_it() {
        let mut inodes = Inodes::default();
        let paths = ["volumes/db", "volumes/db/on", "volumes/db2"];
        let before = paths.map(|path| inodes.give(path));
        inodes.removed("volumes/db");
        let after = paths.map(|path| inodes.give(path));
        assert_eq!(before.map(|(ino, _)| ino), after.map(|(ino, _)| ino));
        let is_new: Vec<_> = (0..3).map(|n| before[n].1 != after[n].1).collect();
        assert_eq!(is_new, [true, true, false]);
        inodes.removed("volumes/other");
        assert_eq!(paths.map(|path| inodes.give(path)), after);
    }
}

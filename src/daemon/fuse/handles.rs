//! What is open: one snapshot per open file or directory, and who waits for a file to change.

use std::collections::HashMap;

use fuser::{Errno, ReplyData};

use super::writer::Writing;

/// A read(2) that waits for its answer.
pub struct Read {
    pub handle: u64,
    pub offset: u64,
    pub size: u32,
    pub reply: ReplyData,
}

impl Read {
    /// Answers with its part of the file's text. None: the file is gone.
    pub fn answer(self, text: Option<&[u8]>) {
        let Some(text) = text else { return self.reply.error(Errno::ENOENT) };
        let begin = usize::try_from(self.offset).unwrap_or(usize::MAX).min(text.len());
        let end = begin.saturating_add(self.size as usize).min(text.len());
        self.reply.data(&text[begin..end]);
    }
}

/// An open file. `W` is what wakes a waiter.
pub struct OpenFile<W> {
    /// Which.
    pub path: String,
    /// If it is open for writing.
    pub(super) writing: Option<Writing>,
    /// What was last read through it; None before the first read, and where the file was gone.
    pub text: Option<Vec<u8>>,
    /// Somebody polls and is told when the text changes.
    pub waiter: Option<W>,
}

/// What users other than the owner may have open, all together: each thing that is open keeps its text.
pub const OTHERS_MAX: usize = 1_024;

/// Things that are open, by the number that the kernel has for them.
pub struct Handles<T> {
    next: u64,
    /// Each with what it counts towards [`OTHERS_MAX`].
    open: HashMap<u64, (T, usize)>,
    others: usize,
}

impl<T> Default for Handles<T> {
    fn default() -> Self {
        Self { next: 1, open: HashMap::new(), others: 0 }
    }
}

impl<T> Handles<T> {
    /// Keeps it and gives its number. None: its weight would exceed [`OTHERS_MAX`].
    pub fn add(&mut self, what: T, weight: usize, by_owner: bool) -> Option<u64> {
        let weight = if by_owner { 0 } else { weight };
        if self.others + weight > OTHERS_MAX {
            return None;
        }
        let handle = self.next;
        self.next += 1;
        self.others += weight;
        self.open.insert(handle, (what, weight));
        Some(handle)
    }

    /// What has that number.
    pub fn get(&mut self, handle: u64) -> Option<&mut T> {
        self.open.get_mut(&handle).map(|(what, _)| what)
    }

    /// It was closed.
    pub fn remove(&mut self, handle: u64) {
        if let Some((_, weight)) = self.open.remove(&handle) {
            self.others -= weight;
        }
    }

    /// All.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.open.values_mut().map(|(what, _)| what)
    }
}

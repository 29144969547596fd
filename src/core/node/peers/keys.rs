//! Another key for this box, while it runs.
//!
//! The operator's wish is in this box's record (`Member::new_key`). This box has a pair made, and when it
//! cannot lose it any more it tells the public half in its report; the leader puts that into the record.
//! Whoever knows the record then believes nothing but the new key. Nobody is told to change over at a moment:
//! a box has all its pairs at hand, and links under whichever the other side knows (`edge::peer`). So a box
//! that was away meanwhile, or a leader that died in between, changes nothing, and each part of it is done
//! again until it is so.
//!
//! The pair before stays until the next one is made: a box whose store was restored may know that one again.
//! What is older goes then, if every member is known to have kept the record that made it worthless.

use holdfast_model::mutant;

use crate::node::{Node, Output};

/// A pair that was asked for and did not come is asked for again after so long.
const NEW_KEY_AGAIN_MS: u64 = 10_000;

impl Node {
    /// What is on this box's disk now, more than once.
    pub(in crate::node) fn kept(&mut self, own: Vec<String>, known: u32) {
        let newest = own.last().cloned().unwrap_or_default();
        self.pairs.keys = own;
        if (&self.mine().key, self.mine().known_keys) == (&newest, known) {
            return;
        }
        let mine = self.change_mine();
        (mine.key, mine.known_keys) = (newest, known);
        self.facts_changed = true;
    }

    /// The operator wants another pair, and there is none yet that is newer than the one that all know.
    pub(in crate::node) fn check_key(&mut self) {
        let Some(me) = self.intent.members.get(&self.me).filter(|member| member.new_key) else { return };
        if self.pairs.keys.last() != Some(&me.public_key) || self.now_ms < self.pairs.new_key_ms {
            return;
        }
        let forget_older = self.all_know_my_key() || mutant::is("forget keys that are needed");
        self.out.push(Output::NewKey { than: me.public_key.clone(), forget_older });
        self.pairs.new_key_ms = self.now_ms + NEW_KEY_AGAIN_MS;
    }

    /// Every member is heard, and says that it keeps the same keys as this box.
    fn all_know_my_key(&self) -> bool {
        let known = self.intent.keys_crc();
        let mut members = self.intent.members.keys();
        members.all(|name| {
            self.alive.contains(name) && self.reports.get(name).is_some_and(|r| r.known_keys == known)
        })
    }
}

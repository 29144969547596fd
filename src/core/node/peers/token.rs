//! A box that is taken out knows the present token: the commit that takes it out makes another.
//!
//! One that was heard goes by the leader's own decision, and a decision has no random digits: the daemon
//! leaves some here beforehand.

use std::sync::Arc;

use holdfast_model::{
    intent::{Change, Record, Stamp, Txn},
    message::Message,
    values::names::BoxName,
};

use crate::node::{Node, Output};

impl Node {
    /// [`Node::keep_secret`] is to be called.
    pub fn needs_secret(&self) -> bool {
        self.leadership.needs_secret()
    }

    /// What the token after the next removal is made of: 64 random hexadecimal digits, known to nobody else.
    pub fn keep_secret(&mut self, secret: String) {
        self.leadership.keep_secret(secret);
    }

    /// Who was taken out a moment ago may still be linked.
    fn is_out(&self, name: &BoxName) -> bool {
        !self.intent.members.contains_key(name)
    }

    /// Everything that is wanted, for all members.
    pub(in crate::node) fn tell_state(&mut self) {
        let state = self.state();
        let members = self.links.linked.iter().filter(|name| !self.is_out(name));
        let sent: Vec<_> = members.map(|name| Output::Send(name.clone(), state.clone())).collect();
        self.out.extend(sent);
    }

    /// A commit, for all who are linked. Who is out by it hears of that, and not of the next token, which may
    /// also be made of the request's digits.
    pub(in crate::node) fn tell_commit(&mut self, from: Stamp, txn: &Arc<Txn>) {
        let is_secret = |change: &&Change| {
            matches!(change, Change::Put(Record::Cluster(_) | Record::Done(_) | Record::Staged(_)))
        };
        let told = |name: &BoxName| match self.is_out(name) {
            true => Arc::new(txn.iter().filter(|change| !is_secret(change)).cloned().collect()),
            false => Arc::clone(txn),
        };
        let commit = |name: &BoxName| Output::Send(name.clone(), Message::Commit { from, txn: told(name) });
        let sent: Vec<_> = self.links.linked.iter().map(commit).collect();
        self.out.extend(sent);
    }
}

//! A box that is taken out knows the present token: the commit that takes it out makes another.
//!
//! One that was heard goes by the leader's own decision, and a decision has no random digits: the daemon
//! leaves some here beforehand.

use std::sync::Arc;

use holdfast_model::{
    intent::{Change, Cluster, Record, Stamp, Txn},
    message::Message,
    values::names::BoxName,
};

use crate::node::{Lead, Node, Output};

impl Node {
    /// [`Node::keep_secret`] is to be called.
    pub fn needs_secret(&self) -> bool {
        self.next_secret.is_none()
    }

    /// What the token after the next removal is made of: 64 random hexadecimal digits, known to nobody else.
    pub fn keep_secret(&mut self, secret: String) {
        self.next_secret = Some(secret);
    }

    /// To a commit of this leader that takes boxes out, adds that their token is worth nothing.
    pub(in crate::node) fn renew_token(&mut self, txn: &mut Txn) {
        let is_removal =
            |change: &Change| matches!(change, Change::Delete(key) if key.starts_with("member/"));
        let Lead::Yes { tip, .. } = &self.lead else { return };
        if let Some(cluster) = tip.intent.cluster.as_ref().filter(|_| txn.iter().any(is_removal))
            && let Some(join_secret) = self.next_secret.take()
        {
            txn.push(Change::Put(Record::Cluster(Cluster { join_secret, ..cluster.clone() })));
        }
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
        let is_secret =
            |change: &&Change| matches!(change, Change::Put(Record::Cluster(_) | Record::Done(_)));
        let told = |name: &BoxName| match self.is_out(name) {
            true => Arc::new(txn.iter().filter(|change| !is_secret(change)).cloned().collect()),
            false => Arc::clone(txn),
        };
        let commit = |name: &BoxName| Output::Send(name.clone(), Message::Commit { from, txn: told(name) });
        let sent: Vec<_> = self.links.linked.iter().map(commit).collect();
        self.out.extend(sent);
    }
}

//! A node's messages as they go over a link: of a report, only what has changed since the last one there.

use std::{collections::BTreeMap, sync::Arc};

use super::{Input, Node};
use crate::core::model::{message::Message, names::BoxName, report::Report, report_changes::ReportChanges};

/// The last report that went to each box, on the link that there is now.
#[derive(Debug, Default)]
pub struct Outbox(BTreeMap<BoxName, Arc<Report>>);

impl Outbox {
    /// To be shown each input before the node takes it.
    pub fn note(&mut self, input: &Input) {
        if let Input::LinkUp(name) | Input::LinkDown(name) = input {
            self.lost(name);
        }
    }

    /// Something may not have arrived there: the next report is whole.
    pub fn lost(&mut self, to: &BoxName) {
        self.0.remove(to);
    }

    /// What to send in place of a message that `node` has put out.
    pub fn shorten(&mut self, node: &Node, to: &BoxName, message: Message) -> Message {
        let Message::Report(new) = &message else { return message };
        let old = self.0.insert(to.clone(), Arc::clone(new));
        match old.filter(|_| node.world().current(to).is_some_and(|there| there.takes_changes)) {
            Some(old) => Message::Changes(Box::new(ReportChanges::between(&old, new))),
            None => message,
        }
    }
}

//! A node's messages as they go over a link: of a report, only what has changed since the last one there.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_model::{
    intent::Record,
    message::Message,
    report::{Report, changes::ReportChanges},
    values::names::BoxName,
};

use crate::node::Input;

/// See the module.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The last report that went to each box, on the link that there is now.
    reports: BTreeMap<BoxName, Arc<Report>>,
    /// The whole state as it was written since the last input: a new leader sends the same to all.
    state: Option<(Arc<Vec<Record>>, Bytes)>,
}

/// A message as JSON.
type Bytes = Arc<Vec<u8>>;

impl Outbox {
    /// To be shown each input before the node takes it.
    pub fn note(&mut self, input: &Input) {
        self.state = None;
        if let Input::LinkUp(name) | Input::LinkDown(name) = input {
            self.lost(name);
        }
    }

    /// Something may not have arrived there: the next report is whole.
    pub fn lost(&mut self, to: &BoxName) {
        self.reports.remove(to);
    }

    /// The bytes to send for a message that the node has put out.
    ///
    /// # Errors
    /// It cannot be written as JSON.
    pub fn write(&mut self, to: &BoxName, message: Message) -> serde_json::Result<Bytes> {
        let message = self.shorten(to, message);
        let Message::State(records) = &message else { return serde_json::to_vec(&message).map(Arc::new) };
        let bytes = match self.state.take().filter(|(last, _)| Arc::ptr_eq(last, records)) {
            Some((_, bytes)) => bytes,
            None => Arc::new(serde_json::to_vec(&message)?),
        };
        self.state = Some((Arc::clone(records), Arc::clone(&bytes)));
        Ok(bytes)
    }

    /// What to send in place of a message that the node has put out.
    pub fn shorten(&mut self, to: &BoxName, message: Message) -> Message {
        let Message::Report(new) = &message else { return message };
        let Some(old) = self.reports.insert(to.clone(), Arc::clone(new)) else { return message };
        Message::Changes(Box::new(ReportChanges::between(&old, new).shorter(&old)))
    }
}

//! Keeps boxes of releases before the previous one away from the node.
//!
//! Their handshake is the same as ours. The level is in the report that follows the greeting on each link, so that
//! greeting waits for it: the node would follow a leader on its greeting alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use holdfast_core::node::Input;
use holdfast_model::{intent::Intent, level, message::Message, values::names::BoxName};

/// Such a box gets its next chance after this long, since it may have been upgraded.
pub(super) const PAUSE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct TooOld {
    /// Their last report had too low a level.
    boxes: BTreeSet<BoxName>,
    /// The links on which no acceptable report has come yet, each with the message that waits for one.
    unproven: BTreeMap<BoxName, Option<Input>>,
}

impl TooOld {
    /// What the node may take now, in order.
    ///
    /// # Errors
    /// The box that has to be turned away.
    pub(super) fn pass(&mut self, input: Input) -> Result<[Option<Input>; 2], BoxName> {
        if let Input::LinkUp(name) = &input {
            self.unproven.insert(name.clone(), None);
        }
        let Input::Message(from, message) = &input else { return Ok([None, Some(input)]) };
        let Some(waiting) = self.unproven.get_mut(from) else { return Ok([None, Some(input)]) };
        let Message::Report(report) = message else {
            waiting.get_or_insert(input);
            return Ok([None, None]);
        };

        if report.level < level::PREVIOUS {
            self.boxes.insert(from.clone());
            return Err(from.clone());
        }
        self.boxes.remove(from);
        Ok([self.unproven.remove(from).flatten(), Some(input)])
    }

    /// Lines for `health`, about those that are still members.
    pub(super) fn notes(&self, intent: &Intent) -> Vec<String> {
        let members = self.boxes.iter().filter(|name| intent.members.contains_key(*name));
        members.map(|name| level::too_old(name.as_str())).collect()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_model::{
        intent::{Member, Record},
        report::Report,
    };

    use super::*;

    #[test]
    fn a_box_is_refused_with_the_way_out_until_it_reports_the_previous_release() {
        let name = BoxName::new("box2").unwrap();
        let intent = Intent::from_records([Record::Member(Member::new(
            name.clone(),
            String::new(),
            [10, 0, 0, 2].into(),
        ))]);
        let says = |message| Input::Message(name.clone(), message);
        let reports = |level| says(Message::Report(Report { level, ..Report::default() }.into()));
        let mut door = TooOld::default();
        let mut link = |level| {
            let inputs =
                [Input::LinkUp(name.clone()), says(Message::Resigned), reports(level), says(Message::Recall)];
            let passed = inputs.map(|input| door.pass(input).map(|all| all.iter().flatten().count()));
            (passed, door.notes(&intent).concat())
        };

        let (passed, notes) = link(level::PREVIOUS - 1);
        assert_eq!(passed, [Ok(1), Ok(0), Err(name.clone()), Ok(0)]);
        assert!(notes.contains("upgrade all boxes to 0.4.0 first"), "{notes}");
        assert_eq!(link(level::PREVIOUS), ([Ok(1), Ok(0), Ok(2), Ok(1)], String::new()));
    }
}

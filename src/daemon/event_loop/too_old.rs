//! Keeps boxes of releases before the previous one away from the node.
//!
//! Their handshake is the same as ours. The level is in the report that follows the greeting on each link.

use std::{collections::BTreeSet, time::Duration};

use holdfast_core::node::Input;
use holdfast_model::{intent::Intent, level, message::Message, values::names::BoxName};

/// Such a box gets its next chance after this long, since it may have been upgraded.
pub(super) const PAUSE: Duration = Duration::from_secs(15);

/// What to do with an input.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Take,
    /// It was on its way when its link was cut.
    Ignore,
    TurnAway(BoxName),
}

#[derive(Default)]
pub(super) struct TooOld {
    /// Their last report had too low a level.
    boxes: BTreeSet<BoxName>,
    /// Those whose link is not down yet.
    closing: BTreeSet<BoxName>,
}

impl TooOld {
    pub(super) fn judge(&mut self, input: &Input) -> Verdict {
        if let Input::LinkDown(name) = input {
            self.closing.remove(name);
        }
        let Input::Message(from, message) = input else { return Verdict::Take };
        if self.closing.contains(from) {
            return Verdict::Ignore;
        }

        let Message::Report(report) = message else { return Verdict::Take };
        if report.level >= level::PREVIOUS {
            self.boxes.remove(from);
            return Verdict::Take;
        }
        self.boxes.insert(from.clone());
        self.closing.insert(from.clone());
        Verdict::TurnAway(from.clone())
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

        assert_eq!(door.judge(&reports(level::PREVIOUS - 1)), Verdict::TurnAway(name.clone()));
        assert_eq!(door.judge(&says(Message::Recall)), Verdict::Ignore);
        assert_eq!(door.judge(&Input::LinkDown(name.clone())), Verdict::Take);
        assert!(door.notes(&intent).concat().contains("upgrade all boxes to 0.4.0 first"));
        assert_eq!(door.notes(&Intent::default()), [""; 0]);

        assert_eq!(door.judge(&reports(level::PREVIOUS)), Verdict::Take);
        assert_eq!(door.notes(&intent), [""; 0]);
    }
}

//! How far this box is with the snapshots that are being taken.

use holdfast_model::{
    drbd::Resource,
    intent::Round,
    report::hold::{Hold, Written, WrittenResources},
    step::{SnapStep, Step, StepError},
    util::hex,
};

use super::Node;
use crate::world::World;

impl Node {
    /// What a job has made of this box's part in a round. The others wait for it, so they are told at once.
    pub(super) fn note_hold(&mut self, steps: &[Step], result: &Result<(), (Step, StepError)>) {
        let [Step::Snap(step)] = steps else { return };
        let (round, hold) = match step {
            SnapStep::Prepare { round, .. } => (round, Hold::Prepared),
            SnapStep::Hold { round, .. } => {
                (round, Hold::Holds(hex::crc(&format!("{} {}", self.mine().since_s, self.now_ms))))
            }
            SnapStep::Take { round, holds, .. } => match self.mine().holds.get(round) {
                Some(Hold::Holds(own)) => (round, Hold::Taken(*own, *holds)),
                Some(_) | None => return,
            },
            SnapStep::LetGo { round, all_taken } => match self.mine().holds.get(round) {
                Some(Hold::Taken(_, holds)) if *all_taken || self.mine().written.contains_key(round) => {
                    (round, Hold::Done(*holds))
                }
                // Another box, or the leader, says why.
                Some(_) | None => (round, Hold::Failed(String::new())),
            },
            SnapStep::FitThin(..)
            | SnapStep::RemoveThin(_)
            | SnapStep::Activate(_)
            | SnapStep::Remove(_)
            | SnapStep::Transfer(_) => {
                return;
            }
        };
        let hold = result.as_ref().map_or_else(|(_, error)| Hold::Failed(error.text.clone()), |()| hold);
        let mine = self.change_mine();
        mine.holds.insert(round.clone(), hold);
        mine.end_trouble(|lane| lane.ends_with(round.as_str()));
        self.work.planned.snapshots_changed();
        self.send_report();
    }

    /// Writes are reported only where they matter: in a round of several LVs.
    pub(super) fn note_written(&mut self, round: Round, resources: WrittenResources) {
        let snapshots = self.intent.taking().filter(|s| s.round == round);
        let lvs: usize = snapshots.map(|s| s.on.len() * s.resource.devices.len()).sum();
        if let Some(&Hold::Taken(_, holds)) = self.mine().holds.get(&round).filter(|_| lvs != 1) {
            self.change_mine().written.insert(round, Written { holds, resources });
        }
    }

    /// That this box holds I/O for a moment is nothing to be told or planned for.
    pub(super) fn overlook_hold(&self, resource: &mut Resource) {
        let is_held = |id| self.intent.assignments.get(id).is_some_and(|a| a.resource == resource.name);
        if resource.suspended == "user" && self.intent.taking().any(|s| is_held(&s.resource.id)) {
            "no".clone_into(&mut resource.suspended);
        }
    }

    /// Notes missed schedules, and forgets the rounds that are over.
    pub(super) fn review_snapshots(&mut self) {
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.looks.missed.look(&world, self.now_ms, self.now_s);
        let goes_on = |round: &Round| self.intent.taking().any(|s| &s.round == round);
        let over = self.mine().holds.iter().find(|(round, hold)| !hold.is_on() && !goes_on(round));
        if let Some(round) = over.map(|(round, _)| round.clone()) {
            self.change_mine().holds.remove(&round);
            self.change_mine().written.remove(&round);
            self.work.planned.snapshots_changed();
        }
    }
}

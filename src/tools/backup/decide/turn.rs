//! Whether this box backs a volume up now.

use holdfast_model::backup::{Destination, Plan, State, snapshot_time};
use holdfast_tree::inventory::{Inventory, Readiness, Snapshot, Volume, VolumeState};

/// Another box retries a failed run after so long, and the same box after twice that.
const RETRY_S: u64 = 600;
/// The clocks of two boxes may differ by so much.
pub(crate) const SKEW_S: u64 = 60;

/// What a box knows of one volume.
pub(crate) struct Facts<'a> {
    pub(crate) me: &'a str,
    /// Seconds since 1970.
    pub(crate) now_s: u64,
    /// The operator has named the volume, so it is due.
    pub(crate) is_manual: bool,
    pub(crate) status: &'a Inventory,
    pub(crate) volume: &'a Volume,
    pub(crate) plan: Option<&'a Plan>,
    pub(crate) state: &'a State,
    /// The target has its secrets.
    pub(crate) is_set_up: bool,
    /// If the copies of the base differ, only the box of the last run has what was sent.
    pub(crate) is_base_identical: bool,
}

/// The destinations that a run serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) target: bool,
    pub(crate) standby: bool,
}

/// What this box does. A reason is shown only to an operator who has named the volume.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Idle,
    Skip(String),
    /// The volume has no plan any more: drop its state and snapshots.
    Reset,
    /// Record the reason, and release the claim and snapshot of an interrupted run.
    Postpone(String),
    Run(Due),
}

/// Why a snapshot would be refused for now. Asking anyway would make a user's `holdfast wait` fail.
pub(crate) fn obstacle(volume: &Volume) -> Option<String> {
    let is_settled = matches!(volume.state, VolumeState::Ready | VolumeState::Degraded | VolumeState::Moving)
        && volume.copies.iter().all(|it| it.resync.is_none());
    (!is_settled && !volume.replaces_copy).then(|| format!("the volume is {}", volume.detail))
}

/// The snapshot that the next run builds on.
pub(crate) fn base_of(state: &State) -> Option<&String> {
    state.standby.base.as_ref().or(state.stored.base.as_ref())
}

/// The newest snapshot that was taken for a volume's whole set, and is yet to be stored, with its time. One from the future is from a wrong clock.
pub(crate) fn pending<'a>(volume: &'a Volume, state: &State, now_s: u64) -> Option<(&'a Snapshot, u64)> {
    let is_for_standby =
        |it: &Snapshot| [&state.standby.base, &state.offered].contains(&&Some(it.name.to_string()));
    let usable =
        volume.snapshots.iter().filter(|it| matches!(it.state, Readiness::Ready | Readiness::Taking));
    let own =
        usable.filter(|it| !is_for_standby(it)).filter_map(|it| Some((it, snapshot_time(it.name.as_str())?)));

    let newest = own.filter(|(_, at_s)| *at_s <= now_s + SKEW_S).max_by_key(|(_, at_s)| *at_s);
    newest.filter(|(_, at_s)| volume.set.is_some() && Some(*at_s) > state.stored.at_s)
}

impl Facts<'_> {
    pub(crate) fn turn(&self) -> Turn {
        let Self { me, state, volume, .. } = *self;
        if self.status.leader.is_none() {
            return Turn::Skip("no box leads: see holdfast health".to_owned());
        }
        if state.running && state.by != me && self.is_up(&state.by) {
            return Turn::Skip(format!(
                "{} is backing it up: see volumes/{}/backed-up",
                state.by, volume.name
            ));
        }
        let Some(plan) = self.plan else { return Turn::Reset };

        let (due, able) = (self.due(plan), self.able());
        let is_any_due = due.target || due.standby;
        let lacks_copy = || {
            (!able.contains(&me))
                .then(|| format!("{me} has no UpToDate copy: see volumes/{}/status", volume.name))
        };
        if let Some(why) = obstacle(volume).or_else(lacks_copy) {
            let is_news = able.first() == Some(&me) && is_any_due && state.postponed.is_none();
            let was_interrupted = state.running && state.by == me;
            return if is_news || was_interrupted { Turn::Postpone(why) } else { Turn::Skip(why) };
        }

        if is_any_due && (self.is_manual || self.goes_first(plan, &able)) {
            Turn::Run(due)
        } else {
            Turn::Idle
        }
    }

    fn is_up(&self, name: &str) -> bool {
        self.status.boxes.iter().any(|it| it.name.as_str() == name && it.reachable)
    }

    /// The boxes that could run it.
    fn able(&self) -> Vec<&str> {
        let current = self.volume.copies.iter().filter(|it| it.is_up_to_date());
        current.map(|it| it.on.as_str()).filter(|on| self.is_up(on)).collect()
    }

    fn due(&self, plan: &Plan) -> Due {
        let state = self.state;
        let is_due = |it: &Destination| self.is_manual || state.running || plan.is_due(it.at_s, self.now_s);
        let has_target = plan.to.is_some() && (self.is_set_up || self.is_manual);
        Due {
            target: has_target
                && (is_due(&state.stored) || pending(self.volume, state, self.now_s).is_some()),
            standby: plan.standby.is_some() && is_due(&state.standby),
        }
    }

    /// Whether this box's timer starts a run that is due.
    fn goes_first(&self, plan: &Plan, able: &[&str]) -> bool {
        let (state, pending) = (self.state, pending(self.volume, self.state, self.now_s).map(|(it, _)| it));
        let waited_s = self.now_s.abs_diff(state.tried_s);
        if pending.is_some_and(|it| it.state == Readiness::Taking) {
            return false;
        }
        if !state.running && (state.stored.error.is_some() || state.standby.error.is_some()) {
            return waited_s >= plan.every_s.min(RETRY_S) * (1 + u64::from(state.by == self.me));
        }

        let base = self
            .volume
            .snapshots
            .iter()
            .find(|it| base_of(state).is_some_and(|base| base == it.name.as_str()));
        let has = |snapshot: Option<&Snapshot>, on: &str| snapshot.is_some_and(|it| it.boxes.contains(on));
        let rank = |on: &str| (has(pending, on), has(base, on) && (self.is_base_identical || on == state.by));
        able.iter().all(|other| rank(other) <= rank(self.me)) || waited_s > plan.stale_after_s()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_model::backup::snapshot_name;
    use serde_json::{Value, json};

    use super::*;

    const BOXES: [&str; 2] = ["one", "two"];
    const NOW_S: u64 = 1_000 * 86_400;

    fn snapshot(name: &str, boxes: &[&str]) -> Value {
        json!({"name": name, "state": "ready", "created": 0, "manual": false, "identical": true, "boxes": boxes})
    }

    /// After a run on the first box.
    fn state(waited_s: u64, error: Option<&str>) -> State {
        let stored =
            Destination { base: Some("base".into()), error: error.map(Into::into), ..Destination::default() };
        State { by: "one".into(), tried_s: NOW_S - waited_s, stored, ..State::default() }
    }

    /// Whether each box starts a run.
    fn runs(state: &State, snapshots: &[Value], is_base_identical: bool) -> [bool; 2] {
        let copies = BOXES.map(
            |on| json!({"box": on, "kind": "replica", "primary": false, "disk": "UpToDate", "healthy": true}),
        );
        let volume = json!({
            "name": "db", "state": "ready", "detail": "ready", "group": "default", "place": "auto", "set": "shop",
            "replaces_copy": false, "wanted_copies": 2, "usable_copies": 2, "service_boxes": [], "backups": [],
            "copies": copies, "snapshots": snapshots,
        });
        let boxes = BOXES.map(|name| {
            json!({
                "name": name, "state": "up", "reachable": true, "duty": "active", "address": "192.0.2.1",
                "labels": "none", "disks": [], "pools": [],
            })
        });
        let status = &serde_json::from_value(json!({"leader": "one", "boxes": boxes})).unwrap();
        let volume = &serde_json::from_value(volume).unwrap();

        let plan = &Plan::parse("to=/backup").unwrap();
        BOXES.map(|me| {
            let facts = Facts {
                me,
                now_s: NOW_S,
                is_manual: false,
                status,
                volume,
                plan: Some(plan),
                state,
                is_set_up: true,
                is_base_identical,
            };
            matches!(facts.turn(), Turn::Run(_))
        })
    }

    #[test]
    fn a_base_whose_copies_differ_is_of_use_only_where_it_was_sent_from() {
        let runs = |is_identical| runs(&state(86_400, None), &[snapshot("base", &BOXES)], is_identical);
        assert_eq!([runs(true), runs(false)], [[true, true], [true, false]]);
    }

    #[test]
    fn the_box_with_the_base_goes_first_unless_it_has_failed_or_never_starts() {
        for (waited_s, error, expected) in [
            (86_400, None, [true, false]),
            (2 * 86_400, None, [true, true]),
            (0, Some("full"), [false, false]),
            (RETRY_S, Some("full"), [false, true]),
            (2 * RETRY_S, Some("full"), [true, true]),
        ] {
            assert_eq!(
                runs(&state(waited_s, error), &[snapshot("base", &["one"])], true),
                expected,
                "{waited_s} {error:?}"
            );
        }
    }

    #[test]
    fn a_snapshot_of_the_set_is_due_on_the_box_that_has_it() {
        let mut state = state(0, None);
        state.stored.at_s = Some(NOW_S);
        assert_eq!(runs(&state, &[snapshot(&snapshot_name(NOW_S), &["two"])], true), [false, false]);
        assert_eq!(runs(&state, &[snapshot(&snapshot_name(NOW_S + 1), &["two"])], true), [false, true]);
        assert_eq!(runs(&state, &[snapshot(&snapshot_name(2 * NOW_S), &["two"])], true), [false, false]);
    }
}

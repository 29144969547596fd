//! DRBD 9: where a tie-breaker belongs.

use holdfast_model::{
    intent::{Assignment, Duty, Intent},
    values::names::{BoxName, LabelName},
};

use crate::world::layouts::by_domains;

/// The [risk](holdfast_model::layout::Rating::risk) of the copies with their tie-breaker on this box.
pub fn risk_with_vote(
    intent: &Intent,
    a: &Assignment,
    labels: &[&LabelName],
    on: &BoxName,
) -> (usize, usize) {
    by_domains(intent, labels, a.replicas(), [on]).rate().risk()
}

/// Whether an active box without a leg would be a safer place for the tie-breaker than `now`.
pub fn has_safer_place(intent: &Intent, a: &Assignment, labels: &[&LabelName], now: &BoxName) -> bool {
    if labels.is_empty() {
        return false;
    }

    let risk = risk_with_vote(intent, a, labels, now);
    let mut free = intent.staying().filter(|it| it.duty == Duty::Active && !a.legs.contains_key(&it.name));
    free.any(|it| risk_with_vote(intent, a, labels, &it.name) < risk)
}

//! A new volume that is still getting its copies has lost nothing, so that is advice and raises no alert.

use holdfast_model::{intent::Volume, step::lane};

use super::{
    last_copy::single,
    placing::no_place,
    problem::{CLUSTER, Code, Problem},
    state::{State, resource_state, volume_state},
};
use crate::world::view::View;

/// The advice names this many volumes.
const NAMED: usize = 5;

/// The volume is new, and its missing copies are syncing or wait for their turn.
pub(super) fn is_running(view: &View, volume: &Volume, state: &State) -> bool {
    let a = view.new.get(&volume.id).and_then(|_| view.intent.assignments.get(&volume.id));
    a.is_some_and(|a| {
        let existing = resource_state(view, a, &lane(&a.resource));
        matches!(existing, State::Creating | State::Syncing(_) | State::Growing)
            || existing == State::Ready && *state != State::Ready && no_place(view, volume, a).is_none()
    })
}

/// One line for all of them that depend on a single copy.
pub(super) fn advice(view: &View) -> Option<Problem> {
    let name = |id| {
        let a = view.intent.assignments.get(id)?;
        let volume = view.intent.volume_of(a)?;
        let state = volume_state(view, volume);
        single(view, volume, a, &state)
            .filter(|_| is_running(view, volume, &state))
            .map(|_| volume.name.as_str())
    };
    let mut names: Vec<_> = view.new.keys().filter_map(name).collect();
    names.sort_unstable();
    let first = *names.first()?;
    let more = if names.len() > NAMED { format!(" and {} more", names.len() - NAMED) } else { String::new() };
    names.truncate(NAMED);
    let text = format!(
        "new volumes have only one usable copy until their initial sync ends ({}{more}): to wait for that, \
         holdfast wait --synced {first}",
        names.join(", ")
    );
    Some(Code::SyncAdvice.at(CLUSTER, text))
}

//! A new volume that is still getting its copies has lost nothing, so its problem has a code that raises no alert.

use holdfast_model::{intent::Volume, step::lane};

use super::{
    placing::no_place,
    problem::{Code, Problem},
    redundancy::usable_copies,
    state::{State, resource_state},
};
use crate::world::view::View;

/// The volume is new, and its missing copies are syncing or wait for their turn.
pub(super) fn is_running(view: &View, volume: &Volume, state: &State) -> bool {
    let a = view.new.get(&volume.id).and_then(|_| view.intent.assignments.get(&volume.id));
    a.is_some_and(|a| {
        let existing = resource_state(view, a, &lane(&a.resource));
        matches!(existing, State::Creating | State::Syncing(_) | State::Growing)
            || existing == State::Ready && *state != State::Ready && no_place(view, volume, a).is_none()
    })
}

/// The one line of such a volume, in place of those about its missing copies.
pub(super) fn problem(view: &View, volume: &Volume, about: &str) -> Problem {
    let usable = view.intent.assignments.get(&volume.id).map_or(0, |a| usable_copies(view, a).len());
    let text = format!(
        "{about}: is new, and {usable} of its {} copies can be used until the initial sync ends: to wait for that, \
         holdfast wait --synced {}",
        view.intent.replicas_of(volume),
        volume.name
    );
    Code::InitialSync.at(about, text)
}

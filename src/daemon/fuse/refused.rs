//! Keeps [`View::refused_writes`], by which `holdfast wait` knows that what it would wait for was refused.

use std::{sync::Arc, time::UNIX_EPOCH};

use holdfast_core::world::view::View;
use holdfast_model::refusal::{Errno, Refusal};
use holdfast_tree::wait::is_just_now;

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

/// A write about this object was answered.
pub(super) fn note(shown: &mut Arc<View>, about: String, result: &Result<(), Refusal>) {
    // One that timed out may still be made.
    if result.as_ref().is_err_and(|refusal| refusal.errno != Errno::TimedOut) {
        Arc::make_mut(shown).refused_writes.insert(about, now_ms());
    } else if shown.refused_writes.contains_key(&about) {
        Arc::make_mut(shown).refused_writes.remove(&about);
    }
}

/// Passes the recent ones on to the next view.
pub(super) fn carry_over(before: &View, shown: &mut Arc<View>) {
    for (about, at_ms) in before.refused_writes.iter().filter(|(_, at_ms)| is_just_now(**at_ms, now_ms())) {
        Arc::make_mut(shown).refused_writes.insert(about.clone(), *at_ms);
    }
}

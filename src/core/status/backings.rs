//! What `health` says of pools that live in existing storage.

use holdfast_model::{
    report::Report,
    storage::backing::{Backing, Form},
    values::names::{BoxName, PoolName},
    wish::Wish,
};

use super::{
    advised::{advised, refusal},
    cause::Cause,
    problem::{Code, Problem},
};
use crate::world::view::View;

pub(super) fn problems(view: &View) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (on, report) in view.all_current() {
        let Some((vgs, member)) = report.vgs.known().zip(view.intent.members.get(on)) else { continue };
        let absent = member.uses.iter().filter(|(pool, _)| !vgs.contains_key(*pool));
        problems.extend(absent.map(|(pool, backing)| awaited(view, on, report, pool, backing)));
        let closed = vgs.iter().filter_map(|(pool, vg)| view.world().why_closed(on, pool, vg));
        problems.extend(Code::StorageUnusable.each(format!("nodes/{on}"), closed));
    }
    problems
}

fn awaited(view: &View, on: &BoxName, report: &Report, pool: &PoolName, backing: &Backing) -> Problem {
    let mut cause = None;
    let why = match report.candidates.iter().find(|it| it.backing.id == backing.id) {
        Some(found) => found.unfit.clone().unwrap_or_else(|| "it is being set up".to_owned()),
        None => {
            let fix = match backing.form {
                _ if report.candidates.iter().any(|it| it.backing.name == backing.name) => {
                    "the one with that name has another UUID, so connect the original"
                }
                Form::Group | Form::ThinPool => "connect, assemble or unlock its devices",
                Form::Dataset => "import its zpool",
            };
            let release = Wish::Use(on.clone(), [(pool.clone(), None)].into());
            cause = refusal(view, release.clone())
                .is_none()
                .then(|| Cause::AbsentStorage(on.clone(), pool.clone()));
            let release = advised(view, release, format!("echo {pool}=none > nodes/{on}/use"));
            format!("{fix}; if it is permanently lost: {release}")
        }
    };
    Code::StorageUnusable
        .at(format!("nodes/{on}"), format!("{on}: pool {pool} waits for {backing}: {why}"))
        .because(cause)
}

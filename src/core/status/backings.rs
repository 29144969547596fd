//! What `health` says of pools that live in existing storage.

use super::{
    advised::advised,
    problem::{Code, Problem},
};
use crate::core::{
    model::{
        report::Report,
        storage::backing::{Backing, Form},
        values::names::{BoxName, PoolName},
        wish::Wish,
    },
    world::view::View,
};

pub(super) fn problems(view: &View) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (on, report) in view.all_current() {
        let Some((vgs, member)) = report.vgs.known().zip(view.intent.members.get(on)) else { continue };
        let absent = member.uses.iter().filter(|(pool, _)| !vgs.contains_key(*pool));
        let absent = absent.map(|(pool, backing)| awaited(view, on, report, pool, backing));
        let closed = vgs.iter().filter_map(|(pool, vg)| view.world().why_closed(on, pool, vg));
        problems
            .extend(absent.chain(closed).map(|text| Code::StorageUnusable.at(format!("nodes/{on}"), text)));
    }
    problems
}

fn awaited(view: &View, on: &BoxName, report: &Report, pool: &PoolName, backing: &Backing) -> String {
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
            let release = advised(view, release, format!("echo {pool}=none > nodes/{on}/use"));
            format!("{fix}; if it is permanently lost: {release}")
        }
    };
    format!("{on}: pool {pool} waits for {backing}: {why}")
}

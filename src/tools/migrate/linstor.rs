//! `holdfast import-linstor`: takes over a LINSTOR cluster on the same boxes. The manual is docs/from-linstor.md.
//!
//! It reads LINSTOR's `answers` and each box's `facts`, makes a `plan`, and runs a `transfer` for each volume. LINSTOR's LVs and
//! zvols are only cloned or read until `finish` removes them.

mod answers;
mod boxes;
mod facts;
mod finish;
mod job;
pub(crate) mod options;
mod originals;
mod plan;
mod settings;
mod storage;
mod transfer;

use std::{collections::BTreeSet, path::Path};

use holdfast_model::refusal::quote;

use crate::{
    client::Tree,
    console::say,
    failure::{Failure, Outcome, fail},
    migrate::linstor::options::ImportLinstor,
};
use job::{Job, Stage};
use plan::Move;
use settings::Settings;

pub(crate) fn run(tree: Tree<'_>, state_dir: &Path, asked: &ImportLinstor) -> Outcome {
    let mut job = Job::open(tree, state_dir, asked)?;
    let find = |name: &String| {
        let found = job.journal.answers.definitions.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        let unknown = || {
            fail(format!("LINSTOR has no resource {}: list them with holdfast import-linstor", quote(name)))
        };
        found.map_or_else(unknown, |it| Ok(it.name.clone()))
    };
    let names = asked.names.iter().map(find).collect::<Result<BTreeSet<_>, Failure>>()?;
    if asked.undo {
        finish::undo(&mut job, asked.yes)?;
    } else if job.journal.stage == Stage::Undoing {
        return fail(
            "the return to LINSTOR was interrupted: finish it with holdfast import-linstor --undo --yes",
        );
    } else if asked.remove_originals {
        finish::remove_originals(&mut job, &names, asked.yes)?;
    } else {
        import(&mut job, &names, asked.yes)?;
    }
    if !asked.yes {
        say("nothing was changed; to proceed, add --yes");
    }
    Ok(())
}

/// How many volumes are left out of this run.
#[derive(Default)]
struct Left {
    blocked: usize,
    waiting: usize,
}

/// Prints the plan for each volume, and returns those that can move now.
fn review(job: &Job, names: &BTreeSet<String>) -> (Vec<Move>, Left) {
    let (mut ready, mut left) = (Vec::new(), Left::default());
    let mut planner = plan::Planner::new(&job.journal.answers, &job.facts, &job.seen);
    for definition in
        job.journal.answers.definitions.iter().filter(|it| names.is_empty() || names.contains(&it.name))
    {
        let name = &definition.name;
        if job.journal.moved.contains(name) {
            say(format_args!("{name}: imported"));
            continue;
        }
        if name == plan::DATABASE {
            say(format_args!("{name}: stays, because it is LINSTOR's own database"));
            continue;
        }
        match planner.plan(definition, job.journal.stage >= Stage::Importing) {
            Err(causes) => {
                say(format_args!("{name}: cannot move"));
                causes.iter().for_each(|why| say(format_args!("  {why}")));
                left.blocked += 1;
            }
            Ok(it) => {
                say(format_args!("{name}: {it}"));
                it.settings.dropped.iter().for_each(|what| say(format_args!("  left behind: {what}")));
                match it.obstacle(&job.facts) {
                    Some(why) => {
                        say(format_args!("  not now: {why}"));
                        left.waiting += 1;
                    }
                    None => ready.push(it),
                }
            }
        }
    }
    (ready, left)
}

fn import(job: &mut Job, names: &BTreeSet<String>, yes: bool) -> Outcome {
    let first =
        (job.journal.stage < Stage::Importing).then(|| Settings::of_cluster(&job.journal.answers, &job.seen));
    if let Some(settings) = &first {
        let groups = Vec::from_iter(job.journal.answers.groups.iter().map(|it| it.name.as_str()));
        say(format_args!("resource groups: {}", groups.join(" ")));
        settings.dropped.iter().for_each(|what| say(format_args!("  left behind: {what}")));
        for (on, facts) in &job.facts {
            say(format_args!(
                "{on}: stop and mask {}",
                Vec::from_iter(facts.units.keys().cloned()).join(" ")
            ));
            if facts.has_token() {
                say(format_args!("{on}: set aside {}, whose token holdfast would refuse", facts::TOKEN));
            }
        }
    }
    let (ready, Left { blocked, waiting }) = review(job, names);
    if blocked > 0 {
        return fail(format!(
            "{blocked} of the volumes cannot move, so nothing was changed: fix the causes, or name the others"
        ));
    }
    if !yes {
        return Ok(());
    }
    if !ready.is_empty() || waiting == 0 {
        first.iter().try_for_each(|settings| settings.apply(&mut job.cluster))?;
        job.stop_linstor()?;
        ready.iter().try_for_each(|it| transfer::run(job, it))?;
    }
    if waiting > 0 {
        return fail(format!(
            "{waiting} of the volumes could not move now: see above, then repeat this command"
        ));
    }
    say(
        "LINSTOR is stopped, and its copies remain as the way back; next, point its clients at holdfast's API",
    );
    Ok(())
}

//! `holdfast convert`: converts a stopped cluster from DRBD 8.4 to 9 in place. docs/internals/conversion.md has the design.
//!
//! Each box writes a [`survey`], and the operator copies them to all boxes. From these, each derives the same
//! [`plan`], and carries out its own part.

mod apply;
mod lost;
mod metadata;
mod plan;
mod survey;

use std::{fs, path::Path, sync::Arc};

use holdfast_daemon::{
    host::RealHost,
    own_store::{self, Local, LocalError},
};
use holdfast_edge::{
    drbd::{Drbd, generation::JOURNAL},
    replace,
    run::Programs,
    store::{db::Store, types::Records},
};
use holdfast_model::{drbd::res_file::ResFile, values::names::BoxName};

use self::{
    lost::Losses,
    plan::Plan,
    survey::{Surveys, about},
};
use crate::{
    console::say,
    failure::{Failure, Outcome, fail},
};

/// Checks the cluster; with `yes`, converts this box.
pub(crate) fn run(state_dir: &Path, dir: &Path, yes: bool, lost: &[String]) -> Outcome {
    let (mut store, stored) = lock_store(state_dir)?;
    let local = own_store::read_own(state_dir, &stored)?;
    let programs = Arc::new(Programs::resolve()?);
    let (host, drbd) = (RealHost::new(Arc::clone(&programs)), Drbd::new(programs));
    let (me, journal) = (local.identity.name.clone(), Path::new(JOURNAL));
    let is_begun = journal.try_exists()?;
    if is_begun && !yes {
        return fail("this box's conversion was interrupted: finish it with holdfast convert --yes");
    }
    if !is_begun && is_converted(&drbd, &local)? {
        say(format_args!("{me} is already set up for DRBD 9: nothing was changed"));
        return Ok(());
    }
    let surveys: Surveys =
        if is_begun { survey::load(journal)? } else { survey::collect(dir, &host, &local, yes, lost)? };
    let plan = Plan::new(&surveys);
    check(&plan)?;
    if !plan.missing.is_empty() {
        let names = Vec::from_iter(plan.missing.iter().map(BoxName::as_str)).join(" ");
        let next = format!(
            "{} has no survey of {names} yet: run holdfast convert there, and copy all surveys to every box",
            dir.display()
        );
        if yes {
            return fail(next);
        }
        say(next);
        return Ok(());
    }
    if !yes {
        show(&plan);
        return Ok(());
    }

    // Before the journal: until that exists, the box can still go back to DRBD 8.4.
    Losses { plan: &plan, me: &me, named: lost, pools: &survey::pools(&host)? }.check().or_else(fail)?;

    replace::durably(journal, serde_json::to_string(&surveys)?, replace::PRIVATE).map_err(about(journal))?;
    apply::copies(&plan, &me, lost, &host, &drbd)
        .and_then(|()| apply::records(&plan, local, &mut store, stored, state_dir))
        .and_then(|()| apply::res_files(&plan, &me, &drbd))
        .or_else(|failure| fail(format!("{}; fix that, then repeat this command", failure.text)))?;
    fs::remove_file(journal).map_err(about(journal))?;
    // If the journal came back after DRBD 9 has run, a repetition would reset the generation UUIDs.
    journal.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.sync_all())?;
    say(format_args!("{me} is converted; once all boxes are, load DRBD 9 and start holdfast"));
    Ok(store.close()?)
}

/// While the store is open, neither the daemon nor a second conversion can start.
fn lock_store(state_dir: &Path) -> Result<(Store, Records), Failure> {
    let dir = own_store::store_dir(state_dir);
    if !dir.exists() {
        return Err(LocalError::NoCluster.into());
    }
    match Store::open_or_rebuild(&dir, own_store::OWN_CARE).map_err(|error| own_store::lost(state_dir, error))
    {
        Ok((store, records, _)) => Ok((store, records)),
        Err(LocalError::Runs) => {
            fail("holdfast is running on this box: stop the whole cluster first, see holdfast convert --help")
        }
        Err(error) => Err(error.into()),
    }
}

/// A box without copies has no `.res` files, but only a conversion pins the cluster store.
fn is_converted(drbd: &Drbd, local: &Local) -> Result<bool, Failure> {
    let files = drbd.files()?;
    let is_pinned = local.intent.meta().is_some_and(|meta| !meta.pins.is_empty());
    Ok(files.values().all(|text| ResFile(text).is_for_9()) && (is_pinned || !files.is_empty()))
}

fn check(plan: &Plan) -> Outcome {
    if plan.obstacles.is_empty() {
        return Ok(());
    }
    plan.obstacles.iter().for_each(say);
    fail(
        "the cluster cannot be converted yet: start it on DRBD 8.4, fix what is listed, and begin again; but if \
         any box has run with --yes, start nothing, keep the surveys, fix this box and repeat",
    )
}

fn show(plan: &Plan) {
    for job in &plan.jobs {
        let growth = job.lv_size.minus(job.copy.size);
        say(format_args!("{}: {} gets new metadata, and grows by {growth}", job.on, job.copy.path()));
    }
    for snapshot in plan.intent.snapshots.values().filter(|snapshot| snapshot.is_kept()) {
        let volume = plan.intent.volume_with(&snapshot.of).map_or("-", |volume| volume.name.as_str());
        say(format_args!(
            "note: snapshot {} of {volume} can still be read and sent, but not cloned or rolled back to",
            snapshot.name
        ));
    }
    say("all checks passed, and nothing was changed. To convert, run on every box: holdfast convert --yes");
}

#[cfg(test)]
mod tests;

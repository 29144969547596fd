//! The two ends of an import: back to LINSTOR, or without its copies.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    answers::Definition,
    facts::{CONTROLLER, SATELLITE, files_of},
    job::{Job, Stage},
    plan::{Planner, temporary_name},
    storage::Original,
    transfer,
};
use crate::{
    console::say,
    failure::{Outcome, fail},
};

/// All or nothing: a satellite would reconfigure any volume of holdfast that has the name of one of its resources.
pub fn undo(job: &mut Job, yes: bool) -> Outcome {
    if job.journal.stage == Stage::Final {
        return fail(
            "there is no way back, because originals were removed: copy the volumes into a new LINSTOR cluster",
        );
    }
    let (mut removals, mut causes) = (Vec::new(), obstacles(job)?);
    let planner = Planner::new(&job.journal.answers, &job.facts, &job.seen);
    for definition @ Definition { name, uuid, .. } in &job.journal.answers.definitions {
        let volume = job.volume_of(uuid);
        if job
            .seen
            .volumes
            .iter()
            .any(|it| it.name.as_str() == name && volume.is_none_or(|own| own.id != it.id))
        {
            causes.push(format!("a new volume is called {name} (rmdir volumes/{name})"));
        }
        if job.journal.moved.contains(name)
            && originals(job, &planner, definition, false).iter().any(Option::is_none)
        {
            causes.push(format!("an original of {name} is missing (see lvs or zfs list)"));
        }
        let Some(volume) = volume else { continue };
        say(format_args!(
            "{name}: return to the original; move volume {} to the trash, and delete its snapshots",
            volume.name
        ));
        let users = volume.legs.iter().filter(|(_, leg)| leg.primary || leg.open);
        causes.extend(users.map(|(on, _)| format!("{} is in use on {on} (stop its guest)", volume.name)));
        causes.extend(volume.hold.then(|| format!("{0} is held (echo 0 > volumes/{0}/hold)", volume.name)));
        removals.push(transfer::removal(volume));
    }
    say("LINSTOR will not have the writes, snapshots and volumes made since the import");
    if !causes.is_empty() {
        return fail(format!("nothing was changed, because {}", causes.join(", and ")));
    }
    if !yes {
        return Ok(());
    }
    job.journal.stage = Stage::Undoing;
    job.save()?;
    removals.iter().try_for_each(|wishes| job.commit(wishes))?;
    let all = Vec::from_iter(
        job.journal.answers.definitions.iter().map(|it| (it.name.clone(), temporary_name(it))),
    );
    for (name, temporary) in all {
        transfer::discard(job, &temporary)?;
        if job.facts.values().any(|it| it.is_set_aside(&name)) {
            transfer::restore_files(job, &name)?;
        }
    }
    job.restart_linstor()?;
    say("LINSTOR is starting: check it with linstor resource list, and point its clients at it");
    Ok(())
}

/// What would keep LINSTOR from starting.
fn obstacles(job: &Job) -> Result<Vec<String>, crate::failure::Failure> {
    let script = |units: &BTreeMap<String, bool>| {
        let mut script = String::new();
        if units.contains_key(CONTROLLER) {
            script += "! systemctl is-active -q holdfast-api || \
                       echo 'holdfast-api has the port of the controller (systemctl disable --now holdfast-api)'\n";
        }
        if units.contains_key(SATELLITE) {
            script += &format!(
                "ls /lib/systemd/system /usr/local/lib/systemd/system | grep -q {SATELLITE} || \
                 echo 'LINSTOR is not installed (apt install {SATELLITE})'"
            );
        }
        script
    };
    let found = job.boxes.run_all(job.journal.units.iter().map(|(on, units)| (on, script(units))))?;
    Ok(found.iter().flat_map(|(on, text)| text.lines().map(move |why| format!("on {on} {why}"))).collect())
}

/// Each LV or zvol that LINSTOR had for a definition, with its box. None for one that is gone.
fn originals(
    job: &Job,
    planner: &Planner<'_>,
    of: &Definition,
    with_snapshots: bool,
) -> Vec<Option<(String, Original)>> {
    let (answers, mut all) = (&job.journal.answers, Vec::new());
    let mut add = |on: &String, pool, nr, snapshot| {
        all.push(planner.locate(on, pool, &of.name, nr, snapshot).map(|it| (on.clone(), it)));
    };
    for resource in answers.resources.iter().filter(|it| it.name == of.name) {
        for volume in resource.volumes.iter().filter(|it| it.provider_kind != "DISKLESS") {
            add(&resource.node_name, Some(volume.storage_pool_name.as_str()), volume.volume_number, None);
        }
    }
    for snapshot in answers.snapshots.iter().filter(|it| with_snapshots && it.resource_name == of.name) {
        for copy in &snapshot.snapshots {
            snapshot
                .volume_definitions
                .iter()
                .for_each(|it| add(&copy.node_name, None, it.volume_number, Some(snapshot.name.as_str())));
        }
    }
    all
}

pub fn remove_originals(job: &mut Job, names: &BTreeSet<String>, yes: bool) -> Outcome {
    if let Some(name) = names.difference(&job.journal.moved).next() {
        return fail(format!(
            "{name:?} is not imported, so its original stays: run holdfast import-linstor {name}"
        ));
    }
    if let Some((on, _)) = job.facts.iter().find(|(_, it)| it.units.get(SATELLITE) == Some(&true)) {
        return fail(format!(
            "a satellite runs on {on}, so the originals may be in use: systemctl mask --now {SATELLITE}"
        ));
    }
    let planner = Planner::new(&job.journal.answers, &job.facts, &job.seen);
    let chosen = if names.is_empty() { &job.journal.moved } else { names };
    let (mut scripts, mut files, mut kept) = (BTreeSet::new(), String::new(), 0);
    for definition @ Definition { name, uuid, .. } in
        job.journal.answers.definitions.iter().filter(|it| chosen.contains(&it.name))
    {
        let found = Vec::from_iter(originals(job, &planner, definition, true).into_iter().flatten());
        let why = match job.volume_of(uuid) {
            _ if found.is_empty() => None,
            Some(it) => (it.is_deployed() && it.state_word() != "ready")
                .then(|| format!("volume {} is {}", it.name, it.state)),
            None => names
                .is_empty()
                .then(|| "its volume was deleted; name it to delete the original too".to_owned()),
        };
        if let Some(why) = why {
            say(format_args!("{name}: keep, because {why}"));
            kept += 1;
            continue;
        }
        for (on, original) in found {
            say(format_args!("{name}: delete {} on {on}", original.path));
            scripts.insert((on, original.remove()));
        }
        files += &format!("rm -f {}\n", files_of(name)[1]);
    }
    if !yes {
        return Ok(());
    }
    if !scripts.is_empty() {
        job.journal.stage = Stage::Final;
        job.save()?;
    }
    // A zvol can be destroyed only after those that LINSTOR has cloned from it.
    while !scripts.is_empty() {
        let (before, mut last) = (scripts.len(), None);
        scripts.retain(|(on, script)| {
            job.boxes.run(on, script).map_err(|failure| last = Some(failure)).is_err()
        });
        last.filter(|_| scripts.len() == before).map_or(Ok(()), Err)?;
    }
    job.boxes.everywhere(&files)?;
    if kept > 0 {
        return fail(format!("{kept} of the originals were kept: see above, then repeat this command"));
    }
    say("the originals are removed; LINSTOR must never run again with its old database");
    Ok(())
}

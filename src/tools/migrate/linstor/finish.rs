//! The two ends of an import: back to LINSTOR, or without its copies.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    answers::Definition,
    facts::{CONTROLLER, SATELLITE, files_of},
    job::{Job, Stage},
    originals,
    plan::{Planner, temporary_name},
    transfer,
};
use crate::{
    console::{say, warn},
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
            && originals::of_devices(&job.journal.answers, &planner, definition).iter().any(Option::is_none)
        {
            causes.push(format!("an original of {name} is missing (see lvs or zfs list)"));
        }
        let Some(volume) = volume else { continue };
        say(format_args!(
            "{name}: return to the original; move volume {} to the trash, and delete its snapshots",
            volume.name
        ));
        let users = volume.copies.iter().filter(|leg| leg.promoted || leg.open);
        causes.extend(users.map(|leg| format!("{} is in use on {} (stop its guest)", volume.name, leg.on)));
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

/// Fails unless LINSTOR can be given up.
fn check_is_spare(job: &Job, planner: &Planner<'_>, names: &BTreeSet<String>) -> Outcome {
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
    match originals::encrypted(&job.journal.answers, planner, &job.journal.moved) {
        Some((on, original)) => fail(format!(
            "{} on {on} is encrypted, and LINSTOR, which has its key, could never run again: copy each such \
             volume's open device with holdfast import, then remove its LVs or zvols",
            original.path
        )),
        None => Ok(()),
    }
}

/// What `--remove-originals` does.
#[derive(Default)]
struct Removal {
    /// Each with its box.
    scripts: BTreeSet<(String, String)>,
    /// The script for every box, which removes the `.res` files.
    files: String,
    /// How many definitions keep their originals.
    kept: usize,
}

/// Prints it.
fn review(job: &Job, planner: &Planner<'_>, names: &BTreeSet<String>) -> Removal {
    let (answers, mut removal) = (&job.journal.answers, Removal::default());
    let chosen = if names.is_empty() { &job.journal.moved } else { names };
    for definition @ Definition { name, uuid, .. } in
        answers.definitions.iter().filter(|it| chosen.contains(&it.name))
    {
        let mut all = originals::of_devices(answers, planner, definition);
        let why = originals::why_kept(job.volume_of(uuid), !all.is_empty(), !names.is_empty());
        all.extend(originals::of_snapshots(answers, planner, definition));

        if let Some(why) = why.filter(|_| all.iter().any(Option::is_some)) {
            say(format_args!("{name}: keep, because {why}"));
            removal.kept += 1;
            continue;
        }
        for (on, original) in all.into_iter().flatten() {
            say(format_args!("{name}: delete {} on {on}", original.path));
            removal.scripts.insert((on, original.remove()));
        }
        removal.files += &format!("rm -f {}\n", files_of(name)[1]);
    }
    removal
}

pub fn remove_originals(job: &mut Job, names: &BTreeSet<String>, yes: bool) -> Outcome {
    let planner = Planner::new(&job.journal.answers, &job.facts, &job.seen);
    check_is_spare(job, &planner, names)?;
    let Removal { mut scripts, files, kept } = review(job, &planner, names);
    for (on, zvol) in originals::renamed_zvols(&job.journal.answers, &job.facts) {
        warn(format_args!(
            "{zvol} on {on} may stay as the origin of imported data: never destroy it with -R, which destroys \
             that data; once zfs list -o origin names it no more, zfs destroy -r removes it"
        ));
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

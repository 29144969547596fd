//! `holdfast offsite setup`, and where the other commands get targets and secrets from.

use std::{
    env,
    fs::{self, File},
    io::{self, ErrorKind, Read},
    path::Path,
};

use super::{
    catalog::{self, CATALOG},
    child::STALLED,
    restic::Site,
};
use crate::{
    backup::offsite::options::Choice,
    client::{Tree, unreadable},
    console::{say, warn},
    core::model::{
        backup::{Plan, Repository, Secrets},
        values::names::GroupName,
    },
    failure::{Failure, Outcome, fail},
};

/// Somebody is waiting for the answer.
const INTERACTIVE_TIMEOUT_S: u64 = 120;
const FILE_MAX_BYTES: u64 = 64 << 10;
const HOW_TO_GIVE: &str = "export it, or name a file that sets it with --secrets";

pub(super) fn plan_of(tree: Tree<'_>, group: &str) -> Result<Option<Plan>, Failure> {
    let line = tree.read(format!("groups/{group}/backup"))?;
    Ok((line != "none").then(|| Plan::parse(&line)).transpose()?)
}

pub(super) fn secrets_of(tree: Tree<'_>, group: &str) -> Result<Secrets, Failure> {
    let (mut secrets, path) = (Secrets::default(), tree.path(format!("groups/{group}/backup-secrets")));
    match fs::read_to_string(&path) {
        Ok(text) if text.trim() == "none" => {}
        Ok(text) => secrets.assign(&text)?,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return fail(format!("{path:?} is only for root: run this as root"));
        }
        Err(error) => return Err(unreadable(&path, &error)),
    }
    Ok(secrets)
}

/// `secrets`, overridden by the file, or without one by the environment.
fn given(mut secrets: Secrets, file: Option<&Path>) -> Result<Secrets, Failure> {
    let Some(file) = file else {
        for name in Secrets::NAMES {
            env::var(name)
                .ok()
                .filter(|it| !it.is_empty())
                .map_or(Ok(()), |value| secrets.set(name, &value))?;
        }
        return Ok(secrets);
    };
    let mut load = || -> Outcome {
        let opened = File::open(if file == Path::new("-") { Path::new("/dev/stdin") } else { file })?;
        let text = io::read_to_string(opened.take(FILE_MAX_BYTES))?;
        if text.len() as u64 == FILE_MAX_BYTES {
            return fail("it is too large");
        }
        Ok(secrets.assign(&text)?)
    };
    load().or_else(|it| fail(format!("{file:?} cannot be read as a file of secrets: {}", it.text)))?;
    Ok(secrets)
}

/// The targets that a command reads. With `--from` and its secrets, it needs no cluster.
pub(super) fn sites(tree: Tree<'_>, choice: &Choice) -> Result<Vec<Site>, Failure> {
    let from = choice.from.as_deref().map(Repository::parse).transpose()?;
    let mut found: Vec<(Repository, Secrets)> =
        Vec::from_iter(from.clone().map(|it| (it, Secrets::default())));
    let groups = tree.names("groups").or_else(|it| if from.is_some() { Ok(Vec::new()) } else { Err(it) })?;
    for group in groups {
        let Some(to) = plan_of(tree, &group)?.and_then(|plan| plan.to) else { continue };
        match found.iter_mut().find(|(known, _)| *known == to) {
            Some((_, secrets)) if secrets.is_empty() => *secrets = secrets_of(tree, &group)?,
            None if from.is_none() => found.push((to, secrets_of(tree, &group)?)),
            Some(_) | None => {}
        }
    }
    if found.is_empty() {
        return fail("no group of this cluster has a backup target: name one with --from TARGET");
    }
    let site = |(to, secrets): (Repository, Secrets)| {
        let is_complete = choice.secrets.is_none() && secrets.missing(&to).is_none();
        let secrets = if is_complete { secrets } else { given(secrets, choice.secrets.as_deref())? };
        Site::new(to, secrets, INTERACTIVE_TIMEOUT_S).map_err(|it| it.advise(HOW_TO_GIVE))
    };
    found.into_iter().map(site).collect()
}

/// Stores the secrets only if they open the target, in all groups that have it.
pub(crate) fn run(tree: Tree<'_>, group: &str, file: Option<&Path>) -> Outcome {
    let (group, mut groups) = (String::from(GroupName::new(group)?), tree.names("groups")?);
    if !groups.contains(&group) {
        return fail(format!("there is no group {group:?}: the groups are {}", groups.join(" ")));
    }
    let Some(Plan { to: Some(to), timeout_s, .. }) = plan_of(tree, &group)? else {
        return fail(format!("group {group:?} has no target: echo to=TARGET > groups/{group}/backup"));
    };
    groups.retain(|other| {
        plan_of(tree, other).is_ok_and(|plan| plan.and_then(|it| it.to).as_ref() == Some(&to))
    });
    groups.sort_by_key(|other| *other != group);
    let known = groups.iter().map(|it| secrets_of(tree, it)).collect::<Result<Vec<_>, _>>()?;
    let mut secrets = given(known.into_iter().find(|it| !it.is_empty()).unwrap_or_default(), file)?;
    if secrets.missing(&to) == Some(Secrets::PASSWORD) {
        secrets.set(Secrets::PASSWORD, &crate::random::key().or_else(|it| fail(it.to_string()))?[..32])?;
    }
    if to.as_str().starts_with('/') && !Path::new(to.as_str()).is_dir() {
        return fail(format!(
            "{:?} is not a directory: mount the same outside storage there on every box",
            to.as_str()
        ));
    }
    let site = Site::new(to, secrets.clone(), timeout_s.min(INTERACTIVE_TIMEOUT_S))
        .map_err(|it| it.advise(HOW_TO_GIVE))?;
    // First, because only `init` creates a missing bucket. It never replaces a repository.
    match site.repository(CATALOG).run(&["init"]) {
        Err(it) if it.text.contains("already") && !it.text.contains(STALLED) => {
            catalog::volumes(&site).map_err(|it| it.advise("the target has backups: give their password with --secrets FILE, or choose another target"))?;
        }
        result => drop(result?),
    }
    secrets.iter().for_each(|(name, value)| say(format_args!("{name}='{value}'")));
    for group in &groups {
        fs::write(tree.path(format!("groups/{group}/backup-secrets")), secrets.to_string()).or_else(
            |error| {
                fail(format!(
                    "the secrets were not stored ({error}): save them, and repeat this with --secrets FILE"
                ))
            },
        )?;
    }
    warn(format_args!(
        "{} is ready. Keep its address and these secrets OUTSIDE the cluster: without the password, nobody can restore the backups",
        site.address.as_str()
    ));
    Ok(())
}

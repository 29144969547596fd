//! Where the commands get targets and secrets from.

use std::{
    env,
    fs::{self, File},
    io::{self, ErrorKind, Read},
    path::Path,
};

use holdfast_model::backup::{Repository, Secrets};

use super::{options::Choice, restic::Site};
use crate::{
    client::{Tree, unreadable},
    failure::{Failure, Outcome, fail},
};

/// Somebody is waiting for the answer.
pub(super) const INTERACTIVE_TIMEOUT_S: u64 = 120;
pub(super) const HOW_TO_GIVE: &str = "export it, or name a file that sets it with --secrets";
const FILE_MAX_BYTES: u64 = 64 << 10;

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
pub(super) fn given(mut secrets: Secrets, file: Option<&Path>) -> Result<Secrets, Failure> {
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
        Ok(secrets.assign_file(&text)?)
    };
    load().or_else(|it| fail(format!("{file:?} cannot be read as a file of secrets: {}", it.text)))?;
    Ok(secrets)
}

/// A target that a command reads, unless it lacks a secret.
pub(super) type Target = (Repository, Result<Site, Failure>);

/// With `--from` and its secrets, it needs no cluster.
pub(super) fn sites(tree: Tree<'_>, choice: &Choice) -> Result<Vec<Target>, Failure> {
    let from = choice.from.as_deref().map(Repository::parse).transpose()?;
    let groups = tree.names("groups").or_else(|it| if from.is_some() { Ok(Vec::new()) } else { Err(it) })?;

    let mut found = Vec::from_iter(from.clone().map(|it| (it, Secrets::default())));
    for group in groups {
        let Some(to) = tree.plan(&group)?.and_then(|plan| plan.to) else { continue };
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
        Ok((to.clone(), Site::new(to, secrets, INTERACTIVE_TIMEOUT_S).map_err(|it| it.advise(HOW_TO_GIVE))))
    };
    found.into_iter().map(site).collect()
}

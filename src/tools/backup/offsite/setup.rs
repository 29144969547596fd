//! `holdfast offsite setup`.

use std::{fs, path::Path};

use holdfast_edge::random;
use holdfast_model::{
    backup::{Plan, Repository, Secrets},
    values::{names::GroupName, size::Size},
};
use holdfast_tree::inventory::Volume;

use super::{
    catalog::{self, CATALOG},
    restic::Site,
    targets::{HOW_TO_GIVE, INTERACTIVE_TIMEOUT_S, given, secrets_of},
};
use crate::{
    backup::decide::init::{self, Verdict},
    client::Tree,
    console::{say, warn},
    failure::{Failure, Outcome, fail},
};

const MONTH_S: u128 = 30 * 86_400;

/// Stores the secrets only if they open the target, in all groups that have it. `may_start_over`: its catalog is lost.
pub(crate) fn run(tree: Tree<'_>, group: &str, file: Option<&Path>, may_start_over: bool) -> Outcome {
    let (group, names) = (String::from(GroupName::new(group)?), tree.names("groups")?);
    if !names.contains(&group) {
        return fail(format!("there is no group {group:?}: the groups are {}", names.join(" ")));
    }
    let Some(ref own @ Plan { to: Some(ref to), timeout_s, .. }) = tree.plan(&group)? else {
        return fail(format!("group {group:?} has no target: echo to=TARGET > groups/{group}/backup"));
    };
    if to.as_str().starts_with('/') && !Path::new(to.as_str()).is_dir() {
        return fail(format!(
            "{:?} is not a directory: mount the same outside storage there on every box",
            to.as_str()
        ));
    }

    let mut groups = groups_with(tree, to)?;
    groups.sort_by_key(|(other, _)| *other != group);
    let secrets = choose_secrets(tree, &groups, to, file)?;
    let site = Site::new(to.clone(), secrets.clone(), timeout_s.min(INTERACTIVE_TIMEOUT_S))
        .map_err(|it| it.advise(HOW_TO_GIVE))?;
    let is_new = open_catalog(tree, &site, &volumes_in(tree, &groups)?, may_start_over)? && !may_start_over;

    // Later, a group without a line may be one that version 0.4.0 was told to leave out.
    if group == "default" && secrets_of(tree, &group)?.is_empty() {
        groups.extend(cover_undecided(tree, own)?);
    }
    let volumes = volumes_in(tree, &groups)?;

    secrets.iter().for_each(|(name, value)| say(format_args!("{name}='{value}'")));
    for (group, plan) in &groups {
        fs::write(tree.path(format!("groups/{group}/backup-secrets")), secrets.to_string()).or_else(
            |error| {
                fail(format!(
                    "the secrets were not stored ({error}): save them, and repeat this with --secrets FILE"
                ))
            },
        )?;
        if is_new {
            fs::write(tree.path(format!("groups/{group}/backup")), plan.clone().for_new_target().to_string())
                .or_else(|error| {
                    fail(format!("{group}: read-all was not added: {error}; see the file errors"))
                })?;
        }
        tree.plan(group)?.iter().for_each(|plan| explain(group, plan, &volumes));
    }
    warn(format_args!(
        "{} is ready. Keep its address and these secrets OUTSIDE the cluster: without the password, nobody can restore the backups",
        site.address.as_str()
    ));
    Ok(())
}

fn groups_with(tree: Tree<'_>, target: &Repository) -> Result<Vec<(String, Plan)>, Failure> {
    let mut found = Vec::new();
    for group in tree.names("groups")? {
        let plan = tree.plan(&group)?.filter(|plan| plan.to.as_ref() == Some(target));
        found.extend(plan.map(|plan| (group, plan)));
    }
    Ok(found)
}

/// Those that have a plan.
fn volumes_in(tree: Tree<'_>, groups: &[(String, Plan)]) -> Result<Vec<Volume>, Failure> {
    let mut volumes = tree.status()?.volumes;
    volumes.retain(|it| !it.backups.is_empty() && groups.iter().any(|(name, _)| name == it.group.as_str()));
    Ok(volumes)
}

/// Gives the plan to the groups that would have copied it, had they been created later. Returns them.
fn cover_undecided(tree: Tree<'_>, plan: &Plan) -> Result<Vec<(String, Plan)>, Failure> {
    let mut covered = Vec::new();
    for group in tree.names("groups")? {
        let file = format!("groups/{group}/backup");
        if tree.typed(&file)? {
            fs::write(tree.path(&file), plan.to_string())
                .or_else(|error| fail(format!("{file} was not written: {error}; see the file errors")))?;
            warn(format_args!("{group}: its volumes are backed up too; to exclude them: echo none > {file}"));
            covered.push((group, plan.clone()));
        }
    }
    Ok(covered)
}

/// The operator's, or else the groups', or else a new password.
fn choose_secrets(
    tree: Tree<'_>,
    groups: &[(String, Plan)],
    to: &Repository,
    file: Option<&Path>,
) -> Result<Secrets, Failure> {
    let known = groups.iter().map(|(name, _)| secrets_of(tree, name)).collect::<Result<Vec<_>, _>>()?;
    let mut secrets = given(known.into_iter().find(|it| !it.is_empty()).unwrap_or_default(), file)?;
    if secrets.missing(to) == Some(Secrets::PASSWORD) {
        secrets.set(Secrets::PASSWORD, &random::key()?[..32])?;
    }
    Ok(secrets)
}

/// Returns whether it had to create the catalog. After its loss, it lists the volumes that have backups again.
fn open_catalog(
    tree: Tree<'_>,
    site: &Site,
    volumes: &[Volume],
    may_start_over: bool,
) -> Result<bool, Failure> {
    let has_backup = |it: &&Volume| it.backups.iter().any(|it| it.kind == "backup" && it.time.is_some());
    let backed_up = Vec::from_iter(volumes.iter().filter(has_backup));
    let restic = site.repository(CATALOG);

    let listed = restic.list();
    let verdict = init::verdict(&listed, !backed_up.is_empty(), may_start_over);
    let catalog = match verdict {
        Verdict::Open | Verdict::Unknown => listed.map_err(|it| {
            it.advise(
                "nothing was changed; if the target has backups, give their password with --secrets FILE",
            )
        })?,
        Verdict::Initialise => restic.init()?,
        Verdict::Vanished => return Err(catalog::lacking(site)),
    };

    for Volume { name, .. } in backed_up.into_iter().filter(|_| may_start_over) {
        catalog::register(site, &catalog, &tree.volume(name.as_str()).read("id")?, name.as_str())?;
    }
    Ok(verdict == Verdict::Initialise)
}

/// What the group's checks download, and what its `keep` may not be meant to do.
fn explain(group: &str, plan: &Plan, volumes: &[Volume]) {
    let bytes: u128 = volumes
        .iter()
        .filter(|it| it.group.as_str() == group)
        .filter_map(|it| it.size_bytes)
        .map(u128::from)
        .sum();
    match plan.read_all_s {
        None => warn(format_args!(
            "{group}: checks read only a sample; to read all data, add read-all=1y to its line"
        )),
        Some(0) => {}
        Some(period_s) => {
            let monthly = |bytes| {
                Size(u64::try_from(bytes * MONTH_S / u128::from(period_s)).unwrap_or(u64::MAX)).about()
            };
            warn(format_args!(
                "{group}: checks download {} a month for each 1T stored, or {} for one backup of its volumes if they \
                 are full; read-all changes that",
                monthly(1 << 40),
                monthly(bytes)
            ));
        }
    }
    plan.sparse_retention().iter().for_each(|advice| warn(format_args!("{group}: {advice}")));
}

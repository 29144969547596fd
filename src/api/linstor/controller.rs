//! Calls about the cluster as a whole: version, health, properties, key-value stores and counts.

use std::collections::BTreeSet;

use holdfast_model::{refusal::quote, values::properties::Owner};
use holdfast_tree::inventory::{Inventory, Scope};
use serde_json::json;

use super::{
    Response,
    call::{Call, respond},
    error,
    failure::{Code, Note, Result},
    group_options,
    names::{missing, pick},
    properties::{EDIT, Edit, under},
    property_rules::Level,
    routes::unserved,
};

const STORES: &str = "linstor/store/";

/// Proxmox uses the first box that answers 200.
pub fn health(call: &mut Call<'_>) -> Result<Response> {
    Ok(match call.look(&Scope::Cluster)?.leader {
        Some(_) => respond(200, json!("")),
        None => error(503, "this box reaches no leader: see /cluster/health"),
    })
}

/// Clients choose their calls by these: python-linstor and CSI by the API's version, Incus by the controller's. From
/// REST 1.30 on, the `linstor` command would ask for error reports in another way.
pub fn version(_: &mut Call<'_>) -> Result<Response> {
    let build = concat!("holdfast-", env!("CARGO_PKG_VERSION"));
    Ok(respond(
        200,
        json!({"version": "1.35.0", "git_hash": build, "build_time": "<Unknown>", "rest_api_version": "1.29.1"}),
    ))
}

pub fn no_error_reports(call: &mut Call<'_>) -> Result<Response> {
    call.query.list([])
}

pub fn no_remotes(_: &mut Call<'_>) -> Result<Response> {
    Ok(respond(200, json!({"s3_remotes": [], "linstor_remotes": [], "ebs_remotes": []})))
}

pub fn count(call: &mut Call<'_>) -> Result<Response> {
    let count = match call.arg("Kind").as_str() {
        "nodes" => call.look(&Scope::Cluster)?.boxes.len(),
        "resource-groups" => call.look(&Scope::Cluster)?.groups.len(),
        "storage-pools" => call.look(&Scope::Storage)?.boxes.iter().map(|it| it.space.len() + 1).sum(),
        "resource-definitions" => call.look(&Scope::All)?.volumes.len(),
        "resources" => call.look(&Scope::All)?.volumes.iter().map(|it| it.copies.len()).sum(),
        "error-reports" => 0,
        other => return Ok(unserved(&format!("GET /v1/stats/{other}"))),
    };
    Ok(respond(200, json!({"count": count})))
}

pub fn properties(call: &mut Call<'_>) -> Result<Response> {
    Ok(respond(200, json!(under(&call.look(&Scope::Cluster)?.properties, ""))))
}

fn edit(call: &mut Call<'_>, edit: &Edit) -> Result<()> {
    call.change(&Scope::Cluster, |seen, plan| {
        let changes = edit.resolve(seen, plan, Level::Controller, &under(&seen.properties, ""))?;
        group_options::pass_on(seen, plan, &changes)?;
        plan.store(Owner::Cluster, "", changes);
        Ok(())
    })
}

pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    edit(call, &Edit::read(call.body.object(EDIT, "")?)?)?;
    call.done(201, Note::Modified, "Controller properties modified.")
}

pub fn delete_property(call: &mut Call<'_>) -> Result<Response> {
    edit(call, &Edit::setting([(call.arg("Key"), String::new())].into()))?;
    call.done(200, Note::Deleted, "Controller property deleted.")
}

fn store_names(seen: &Inventory) -> BTreeSet<String> {
    let keys = seen.properties.iter().filter_map(|(key, _)| key.strip_prefix(STORES)?.split_once('/'));
    keys.map(|(name, _)| name.to_owned()).collect()
}

fn find_store(seen: &Inventory, name: &str) -> Result<String> {
    pick(&store_names(seen), name, String::as_str)
        .cloned()
        .ok_or_else(|| missing(Code::NoStore, "Key value store", name))
}

/// A single store is a list, too.
pub fn stores(call: &mut Call<'_>) -> Result<Response> {
    let (seen, name) = (call.look(&Scope::Cluster)?, call.arg("KeyValueStore"));
    let names = if name.is_empty() { store_names(&seen) } else { [find_store(&seen, &name)?].into() };
    let show = |name| json!({"name": name, "props": under(&seen.properties, &format!("{STORES}{name}/"))});
    call.query.list(names.iter().map(show))
}

pub fn modify_store(call: &mut Call<'_>) -> Result<Response> {
    let (name, edit) = (call.arg("KeyValueStore"), Edit::read(call.body.object(EDIT, "")?)?);
    if name.contains('/') {
        return Err(Code::InvalidRequest.because(format!("{} has a slash: use another name", quote(&name))));
    }
    call.change(&Scope::Cluster, |seen, plan| {
        let prefix = format!("{STORES}{}/", find_store(seen, &name).as_ref().unwrap_or(&name));
        edit.store(seen, plan, Level::Store, Owner::Cluster, &seen.properties, &prefix)
    })?;
    call.done(200, Note::Modified, "Key value store modified.")
}

pub fn delete_store(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("KeyValueStore");
    call.change(&Scope::Cluster, |seen, plan| {
        if let Some(name) = plan.if_found(find_store(seen, &name)) {
            plan.forget(Owner::Cluster, &seen.properties, &format!("{STORES}{name}/"));
        }
        Ok(())
    })?;
    call.done(200, Note::Deleted, "Key value store deleted.")
}

//! The table of calls. Any other gets 501, because CSI reads a 404 as "already deleted".

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::refusal::quote;
use percent_encoding::percent_decode_str;

use super::{
    Cluster, Request, Response,
    body::{self, Field},
    call::{Call, Query},
    clones, controller, definitions, error,
    failure::{Note, Result},
    filter, groups, nodes, resources, sizes, snapshots, space, views,
};

// The operation and object bits of a `ret_code`.
const CREATE: i64 = 0x100_0000;
const MODIFY: i64 = 0x200_0000;
const DELETE: i64 = 0x300_0000;
const SNAPSHOT: i64 = 0x0c_0000;
const CONTROLLER: i64 = 0x10_0000;
const VOLUME: i64 = 0x2c_0000;
const SIZE: i64 = 0x30_0000;
const RESOURCE: i64 = 0x34_0000;
const DEFINITION: i64 = 0x38_0000;
const NODE: i64 = 0x3c_0000;
const STORE: i64 = 0x40_0000;
const GROUP: i64 = 0x44_0000;
const VOLUME_GROUP: i64 = 0x48_0000;

/// Method, rest of the path, bits and handler. `:KEY` in a path stands for a name, and `*KEY` for all that follows.
type Route = (&'static str, &'static str, i64, fn(&mut Call<'_>) -> Result<Response>);

#[rustfmt::skip]
const ROUTES: &[(&str, &[Route])] = &[
    ("health", &[("GET", "", 0, controller::health)]),
    ("v1", &[
        ("GET",    "controller/version", 0, controller::version),
        ("GET",    "controller/properties", 0, controller::properties),
        ("POST",   "controller/properties", CREATE | CONTROLLER, controller::modify),
        ("DELETE", "controller/properties/*Key", DELETE | CONTROLLER, controller::delete_property),
        ("GET",    "key-value-store", 0, controller::stores),
        ("GET",    "key-value-store/:KeyValueStore", 0, controller::stores),
        ("PUT",    "key-value-store/:KeyValueStore", MODIFY | STORE, controller::modify_store),
        ("DELETE", "key-value-store/:KeyValueStore", DELETE | STORE, controller::delete_store),
        ("GET",    "stats/:Kind", 0, controller::count),
        ("GET",    "error-reports", 0, controller::no_error_reports),
        ("GET",    "remotes", 0, controller::no_remotes),
        ("GET",    "physical-storage", 0, space::blank_disks),
        ("GET",    "physical-storage/:Node", 0, space::blank_disks_of_node),
        ("GET",    "view/storage-pools", 0, space::pools),
        ("GET",    "view/resources", 0, views::all),
        ("GET",    "view/snapshots", 0, snapshots::all),
        ("PUT",    "node-connections/:Node/:Peer", MODIFY | NODE, nodes::modify_part),
        ("POST",   "actions/snapshot/multi", CREATE | SNAPSHOT, snapshots::create_many),
        ("POST",   "queries/resource-groups/query-all-size-info", 0, space::of_all_groups),
    ]),
    ("v1/nodes", &[
        ("GET",    "", 0, nodes::list),
        ("GET",    ":Node", 0, nodes::get),
        ("PUT",    ":Node", MODIFY | NODE, nodes::modify),
        ("PUT",    ":Node/evacuate", MODIFY | NODE, nodes::evacuate),
        ("PUT",    ":Node/restore", MODIFY | NODE, nodes::restore),
        ("GET",    ":Node/storage-pools", 0, space::pools),
        ("PUT",    ":Node/storage-pools/:StorPool", MODIFY | NODE, nodes::modify_part),
    ]),
    ("v1/resource-groups", &[
        ("GET",    "", 0, groups::list),
        ("POST",   "", CREATE | GROUP, groups::create),
        ("GET",    ":RscGrp", 0, groups::get),
        ("PUT",    ":RscGrp", MODIFY | GROUP, groups::modify),
        // LINSTOR has the bits of a creation here.
        ("DELETE", ":RscGrp", CREATE | GROUP, groups::delete),
        ("POST",   ":RscGrp/spawn", CREATE | GROUP, definitions::spawn),
        ("POST",   ":RscGrp/query-size-info", 0, space::of_group),
        ("GET",    ":RscGrp/volume-groups", 0, groups::list_volume_groups),
        ("POST",   ":RscGrp/volume-groups", CREATE | VOLUME_GROUP, groups::create_volume_group),
        ("PUT",    ":RscGrp/volume-groups/:VlmNr", MODIFY | VOLUME_GROUP, groups::modify_volume_group),
        ("DELETE", ":RscGrp/volume-groups/:VlmNr", DELETE | VOLUME_GROUP, groups::delete_volume_group),
    ]),
    ("v1/resource-definitions", &[
        ("GET",    "", 0, definitions::list),
        ("POST",   "", CREATE | DEFINITION, definitions::create),
    ]),
    ("v1/resource-definitions/:RscDfn", &[
        ("GET",    "", 0, definitions::get),
        ("PUT",    "", MODIFY | DEFINITION, definitions::modify),
        ("DELETE", "", DELETE | DEFINITION, definitions::delete),
        ("GET",    "sync-status", 0, definitions::sync_status),
        ("GET",    "volume-definitions", 0, sizes::list),
        ("POST",   "volume-definitions", CREATE | SIZE, sizes::create),
        ("GET",    "volume-definitions/:VlmNr", 0, sizes::get),
        ("PUT",    "volume-definitions/:VlmNr", MODIFY | SIZE, sizes::modify),
        ("DELETE", "volume-definitions/:VlmNr", DELETE | SIZE, sizes::delete),
        ("POST",   "autoplace", CREATE | RESOURCE, resources::autoplace),
        ("GET",    "resources", 0, views::list),
        ("POST",   "resources", CREATE | RESOURCE, resources::create),
        ("DELETE", "resources", DELETE | DEFINITION, definitions::truncate),
        ("PUT",    "resource-connections/:Node/:Peer", MODIFY | RESOURCE, nodes::modify_part),
        ("GET",    "snapshots", 0, snapshots::list),
        ("POST",   "snapshots", CREATE | SNAPSHOT, snapshots::create),
        ("GET",    "snapshots/:Snapshot", 0, snapshots::get),
        ("DELETE", "snapshots/:Snapshot", DELETE | SNAPSHOT, snapshots::delete),
        ("POST",   "snapshot-rollback/:Snapshot", MODIFY | SNAPSHOT, snapshots::roll_back),
        ("POST",   "snapshot-restore-volume-definition/:Snapshot", CREATE | SNAPSHOT, clones::restore_sizes),
        ("POST",   "snapshot-restore-resource/:Snapshot", CREATE | RESOURCE, clones::restore),
        ("POST",   "clone", CREATE | DEFINITION, clones::start),
        ("GET",    "clone/:Clone", 0, clones::status),
    ]),
    ("v1/resource-definitions/:RscDfn/resources/:Node", &[
        ("GET",    "", 0, views::get),
        ("POST",   "", CREATE | RESOURCE, resources::create),
        ("PUT",    "", MODIFY | RESOURCE, resources::modify),
        ("DELETE", "", DELETE | RESOURCE, resources::delete),
        ("GET",    "volumes", 0, views::list_volumes),
        ("GET",    "volumes/:VlmNr", 0, views::get_volume),
        ("PUT",    "volumes/:VlmNr", MODIFY | VOLUME, resources::modify),
        ("POST",   "make-available", CREATE | RESOURCE, resources::make_available),
        ("POST",   "unmake-available", DELETE | RESOURCE, resources::unmake_available),
        ("PUT",    "toggle-disk", MODIFY | RESOURCE, resources::toggle_disk),
        ("PUT",    "toggle-disk/diskful", MODIFY | RESOURCE, resources::add_disk),
        ("PUT",    "toggle-disk/diskful/:StorPool", MODIFY | RESOURCE, resources::add_disk),
        ("PUT",    "toggle-disk/diskless", MODIFY | RESOURCE, resources::remove_disk),
        ("PUT",    "toggle-disk/diskless/:StorPool", MODIFY | RESOURCE, resources::remove_disk),
        ("PUT",    "migrate-disk/:From", MODIFY | RESOURCE, resources::add_disk),
        ("PUT",    "migrate-disk/:From/:StorPool", MODIFY | RESOURCE, resources::add_disk),
    ]),
];

/// Without its last slash, this path means all resources of a definition.
fn names_empty_node(path: &str) -> bool {
    let parts = Vec::from_iter(path.trim_start_matches('/').split('/'));
    matches!(parts[..], ["v1", "resource-definitions", _, "resources", "", ..])
}

/// The names in the path, and the route.
fn find(method: &str, path: &str) -> Option<(BTreeMap<&'static str, String>, Route)> {
    // An empty name must not turn one call into another.
    if method == "DELETE" && names_empty_node(path) {
        return None;
    }

    let path: Vec<_> = path.trim_matches('/').split('/').map(decode).collect();
    let routes = ROUTES.iter().flat_map(|(base, routes)| routes.iter().map(move |route| (base, route)));
    routes.filter(|(_, route)| route.0 == method).find_map(|(base, route)| {
        Some((arguments(base.split('/').chain(route.1.split_terminator('/')), &path)?, *route))
    })
}

/// Each call that changes something has the bits of an operation.
pub fn only_reads(method: &str, path: &str) -> bool {
    find(method, path).is_some_and(|(_, (_, _, mask, _))| mask == 0)
}

pub fn dispatch(cluster: &mut dyn Cluster, request: &Request) -> Response {
    let Some((refs, (_, _, mask, handler))) = find(&request.method, &request.path) else {
        return unserved(&format!("{} {}", request.method, request.path));
    };
    let parsed = body::parse(&request.body);
    let body = Field::body(parsed.as_ref().unwrap_or(&serde_json::Value::Null));
    let notes = filter::warnings(body).into_iter().map(|text| (Note::NoEffect, text)).collect();
    let mut call = Call { cluster, query: query(&request.query), body, mask, refs, notes };
    match &parsed {
        Ok(_) => handler(&mut call).unwrap_or_else(|failure| call.failed(&failure)),
        Err(failure) => call.failed(failure),
    }
}

pub fn unserved(call: &str) -> Response {
    let next = "add boxes with holdfast join, and manage disks and all else in /cluster";
    error(501, &format!("holdfast does not serve {}: {next}", quote(call)))
}

fn arguments(
    pattern: impl Iterator<Item = &'static str>,
    mut path: &[String],
) -> Option<BTreeMap<&'static str, String>> {
    let mut found = BTreeMap::new();
    for part in pattern {
        let (next, rest) = path.split_first().filter(|(next, _)| !next.is_empty())?;
        if let Some(key) = part.strip_prefix('*') {
            found.insert(key, path.join("/"));
            return Some(found);
        } else if let Some(key) = part.strip_prefix(':') {
            found.insert(key, next.clone());
        } else if part != next {
            return None;
        }
        path = rest;
    }
    path.is_empty().then_some(found)
}

fn query(text: &str) -> Query {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    let text = text.replace('+', " ");
    for (key, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
        all.entry(decode(key)).or_default().insert(decode(value));
    }
    Query(all)
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

//! LINSTOR's REST API, version 1, in terms of holdfast's volumes, groups and boxes. The manual is docs/linstor.md.
//!
//! A call looks at an [`Inventory`], derives one transaction from it with a pure function, commits that, and waits until
//! the boxes have done the work. It keeps no state, so it may be repeated or cut off. Shapes and codes are those of
//! LINSTOR 1.33.3, as recorded in tests/linstor/answers.jsonl. Later calls follow rest_v1_openapi.yaml of LINSTOR 1.35.
//!
//! What must not go in: sockets, clocks and authentication.

mod body;
mod call;
mod clones;
mod controller;
mod definitions;
mod failure;
mod filter;
mod group_options;
mod groups;
mod leftovers;
mod names;
mod nodes;
mod placement;
mod properties;
mod property_lists;
mod property_rules;
mod resources;
mod roles;
mod routes;
mod sizes;
mod snapshots;
mod space;
mod views;
mod zone;

use std::time::Duration;

use holdfast_model::{refusal::Refusal, wish::Wish};
use holdfast_tree::inventory::{Inventory, Scope};

/// One call's connection to the daemon.
pub trait Cluster {
    /// The newest state that this box knows. Fails if the daemon does not answer.
    /// Its memory is accounted for only until the next look or wait, so drop it before then.
    fn look(&mut self, scope: &Scope) -> Result<Inventory, Refusal>;
    /// Commits all of these or none. The next [`look`](Self::look) shows the result.
    fn commit(&mut self, wishes: Vec<Wish>) -> Result<(), Refusal>;
    /// Returns early once there is a newer state than that of the last [`look`](Self::look).
    fn wait(&mut self, at_most: Duration);
    /// The time since the request arrived.
    fn elapsed(&self) -> Duration;
}

/// An HTTP request.
#[derive(Clone, Debug)]
pub struct Request {
    /// In upper case.
    pub method: String,
    /// Percent-encoded.
    pub path: String,
    /// Percent-encoded, without the `?`.
    pub query: String,
    /// JSON, or empty.
    pub body: Vec<u8>,
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// JSON.
    pub body: Vec<u8>,
}

/// Answers one request. A GET never waits; other calls take about 50 seconds at most.
pub fn serve(cluster: &mut dyn Cluster, request: &Request) -> Response {
    routes::dispatch(cluster, request)
}

/// Whether this call only reads, although its method is POST.
pub fn is_query(method: &str, path: &str) -> bool {
    method == "POST" && routes::only_reads(method, path)
}

/// LINSTOR's error array with one entry.
pub fn error(status: u16, message: &str) -> Response {
    let body =
        serde_json::json!([{"ret_code": failure::ERROR | failure::Code::Unknown as i64, "message": message}]);
    Response { status, body: body.to_string().into_bytes() }
}

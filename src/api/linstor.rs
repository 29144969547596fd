//! LINSTOR's REST API, version 1.

use std::time::Duration;

use serde_json::json;

use crate::{
    core::model::{refusal::Refusal, wish::Wish},
    tree::inventory::{Inventory, Scope},
};

/// One call's connection to the daemon.
pub trait Cluster {
    /// The newest state that this box knows. Fails if the daemon does not answer.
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

/// Answers one request.
pub fn serve(cluster: &mut dyn Cluster, request: &Request) -> Response {
    let body = match request.path.as_str() {
        "/health" if cluster.look(&Scope::Cluster).is_ok_and(|seen| seen.leader.is_some()) => json!(""),
        "/health" => return error(503, "this box reaches no leader: see /cluster/health"),
        "/v1/controller/version" => json!({"rest_api_version": "1.27.0"}),
        _ => return error(501, "holdfast does not serve this call"),
    };
    Response { status: 200, body: body.to_string().into_bytes() }
}

/// LINSTOR's error array with one entry.
pub fn error(status: u16, message: &str) -> Response {
    let body = json!([{"ret_code": (-1_i64 << 62) | 998, "message": message}]);
    Response { status, body: body.to_string().into_bytes() }
}

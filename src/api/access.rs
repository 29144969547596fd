//! Who may make a request. The daemon is asked each time, so a revocation also applies to open connections.

use std::{net::IpAddr, path::Path, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use holdfast_daemon::socket::protocol::{Access, Query};
use holdfast_edge::{sink::Caller, system::users};
use holdfast_model::refusal::quote;
use hyper::http::{request::Parts, uri::Authority};
use nix::unistd::geteuid;
use tokio::{
    sync::{Mutex, Semaphore},
    task::spawn_blocking,
    time::timeout,
};

use super::{
    credentials::{clients, digest_of},
    link::Link,
    linstor::{Response, error, is_query},
};

const UNAVAILABLE: &str = "the service is unavailable";
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// Threads that may wait for a directory service.
static LOOKUPS: Semaphore = Semaphore::const_new(4);

/// What the connection proves.
pub(super) enum Peer {
    /// HTTP on loopback, from this uid.
    Local(u32),
    /// HTTPS, with the digest of the client's certificate if it has one.
    Network(Option<String>),
}

/// All checks share one connection, so strangers occupy one of the daemon's threads at most.
pub(super) struct Gate(Arc<Mutex<Link>>);

impl Gate {
    pub fn new(socket: &Path) -> Self {
        Self(Arc::new(Mutex::new(Link::to(socket))))
    }

    /// The error may be shown to strangers.
    pub async fn access(&self) -> Result<Access, &'static str> {
        let mut link = timeout(ANSWER_WITHIN, Arc::clone(&self.0).lock_owned()).await.or(Err(UNAVAILABLE))?;
        spawn_blocking(move || link.ask(&Query::Access).ok()).await.ok().flatten().ok_or(UNAVAILABLE)
    }

    /// The caller, or the refusal. A stranger gets the same one whatever the request is.
    pub async fn admit(&self, peer: &Peer, request: &Parts) -> Result<Caller, Response> {
        let (caller, scheme) = match peer {
            Peer::Local(uid) => (self.user(*uid).await?, check_host(request).map(|()| "http")?),
            Peer::Network(certificate) => (self.client(certificate.as_deref(), request).await?, "https"),
        };
        check_origin(scheme, request).map(|()| caller)
    }

    async fn user(&self, uid: u32) -> Result<Caller, Response> {
        // The process's own user is the owner of a sandbox.
        if uid == 0 || uid == geteuid().as_raw() {
            return Ok(Caller::User(uid));
        }
        let operators = self.access().await.map_err(|text| error(503, text))?.operators;
        let permit = LOOKUPS.acquire().await;
        let is_operator = spawn_blocking(move || {
            let _permit = permit;
            operators.is_some_and(|group| users::is_member(uid, group.as_str()))
        });
        match is_operator.await {
            Ok(true) => Ok(Caller::User(uid)),
            Ok(false) | Err(_) => {
                Err(error(403, "only root and the group in /cluster/operators may use this port"))
            }
        }
    }

    async fn client(&self, certificate: Option<&str>, request: &Parts) -> Result<Caller, Response> {
        let credentials = self.access().await.map_err(|text| error(503, text))?.credentials;
        // A browser might show its certificate to any name that resolves to this box. It keeps passwords by origin.
        let is_browser = ["origin", "sec-fetch-site"].iter().any(|name| request.headers.contains_key(*name));
        let certificate = certificate.filter(|_| !is_browser);
        let token = token(request).map(|token| digest_of(token.as_bytes()));
        let client = clients(&credentials)
            .find(|client| token.as_deref() == Some(client.token_digest))
            .or_else(|| clients(&credentials).find(|client| certificate == Some(client.certificate_digest)))
            .ok_or_else(|| error(401, "a valid token or client certificate is required"))?;
        if !client.may_write()
            && !request.method.is_safe()
            && !is_query(request.method.as_str(), request.uri.path())
        {
            let name = quote(client.name);
            return Err(error(
                403,
                &format!(
                    "the credentials {name} are read-only: to get credentials that can write, run holdfast \
                     api issue NAME DIR"
                ),
            ));
        }
        Ok(Caller::Client(client.name.to_owned()))
    }
}

/// A value that is not ASCII counts as empty, not as missing.
pub(super) fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// A bearer token (RFC 6750), or the password of any user name (RFC 7617).
fn token(request: &Parts) -> Option<String> {
    let (scheme, value) = header(request, "authorization")?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(value.trim().to_owned()),
        "basic" => {
            Some(str::from_utf8(&STANDARD.decode(value.trim()).ok()?).ok()?.split_once(':')?.1.to_owned())
        }
        _ => None,
    }
}

/// Against DNS rebinding. Any port will do, for `ssh -L`.
fn check_host(request: &Parts) -> Result<(), Response> {
    let host = header(request, "host").unwrap_or_default();
    let is_loopback = |name: &str| {
        name.eq_ignore_ascii_case("localhost")
            || name.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback())
    };
    if host.parse().is_ok_and(|host: Authority| is_loopback(host.host())) {
        return Ok(());
    }
    Err(error(403, &format!("the host {} is not served on this port: use localhost", quote(host))))
}

/// Other sites may link to the page, and do nothing else.
fn check_origin(scheme: &str, request: &Parts) -> Result<(), Response> {
    let own = format!("{scheme}://{}", header(request, "host").unwrap_or_default());
    let is_page = request.method.is_safe() && request.uri.path() == "/";
    let origin = header(request, "origin").filter(|origin| !origin.eq_ignore_ascii_case(&own));
    let site =
        header(request, "sec-fetch-site").filter(|site| !is_page && !["same-origin", "none"].contains(site));
    origin.or(site).map_or(Ok(()), |foreign| {
        Err(error(
            403,
            &format!("requests from another web site ({}) are refused: open {own}/", quote(foreign)),
        ))
    })
}

//! Answers authorised requests: the page and its data here, everything else in `linstor`.

use std::{io::Read, path::Path, time::Instant};

use flate2::{Compression, bufread::GzEncoder};
use holdfast_daemon::socket::{
    CONNECTIONS,
    protocol::{File, Query},
};
use holdfast_edge::sink::Caller;
use http_body_util::Full;
use hyper::{
    Method, StatusCode,
    body::{Bytes, Incoming},
    http::{HeaderValue, request::Parts},
};
use tokio::{runtime::Handle, sync::Semaphore, task::spawn_blocking};

use super::{
    access::header,
    body,
    link::{Call, Link},
    linstor::{self, Request, Response, error},
    memory::{self, SEEN_BY_CHANGES, SEEN_BY_READS},
};

/// Reads never wait for the cluster, but a long list takes much memory.
static READS: Semaphore = Semaphore::const_new(8);
/// Changes mostly wait. The other connections are for reads, and for those that are closing.
static CHANGES: Semaphore = Semaphore::const_new(CONNECTIONS - 64);

const JSON: &str = "application/json";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(super) type Reply = hyper::Response<Full<Bytes>>;

pub(super) async fn answer(
    socket: &Path,
    caller: Caller,
    head: Parts,
    body: Incoming,
) -> Result<Reply, Response> {
    let (arrived, link) = (Instant::now(), Link::to(socket));
    let (body, lease) = body::read(&head, body).await?;
    // hyper leaves the body out.
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    match (method, head.uri.path()) {
        ("GET", "/") => Ok(reply("text/html; charset=utf-8", include_str!("page/index.html"))),
        ("GET", "/page.css") => Ok(reply("text/css; charset=utf-8", include_str!("page/page.css"))),
        ("GET", "/page.js") => Ok(reply(SCRIPT, include_str!("page/page.js"))),
        ("GET", "/parts.js") => Ok(reply(SCRIPT, include_str!("page/parts.js"))),
        ("GET", "/dom.js") => Ok(reply(SCRIPT, include_str!("page/dom.js"))),
        ("GET", "/icon.svg") => Ok(reply("image/svg+xml", include_str!("page/icon.svg"))),
        ("GET", "/status.json") => file(link, &head, File::Status, JSON).await,
        ("GET", "/events") => file(link, &head, File::Events, "text/plain; charset=utf-8").await,
        ("GET", "/metrics") => {
            file(link, &head, File::Metrics, "text/plain; version=0.0.4; charset=utf-8").await
        }
        (_, path) => {
            let query = head.uri.query().unwrap_or_default().to_owned();
            let request = Request { method: method.to_owned(), path: path.to_owned(), query, body };
            let (limit, budget) = if head.method.is_safe() || linstor::is_query(method, path) {
                (&READS, &SEEN_BY_READS)
            } else {
                (&CHANGES, &SEEN_BY_CHANGES)
            };
            let command = format!("{method} {path:.500}");
            let mut call = Call { link, caller, command, arrived, budget, lease: None };
            let serve = move || {
                let Response { status, body } = linstor::serve(&mut call, &request);
                drop((call, request));
                let body = counted(body);
                drop(lease);
                Ok(with_status(reply(JSON, body?), status))
            };
            in_thread(limit, serve).await
        }
    }
}

/// Blocks the call's thread, so that further calls do not pile up more answers.
fn counted(answer: Vec<u8>) -> Result<Bytes, Response> {
    Handle::current().block_on(memory::until_sent(answer))
}

/// Once begun, the work finishes even if the client hangs up.
async fn in_thread(
    limit: &'static Semaphore,
    work: impl FnOnce() -> Result<Reply, Response> + Send + 'static,
) -> Result<Reply, Response> {
    let permit = limit.acquire().await;
    let done = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await
        .map_err(|_| error(500, "the request failed on a bug in holdfast: see journalctl -u holdfast-api"))?
}

async fn file(mut link: Link, head: &Parts, file: File, kind: &'static str) -> Result<Reply, Response> {
    let takes_gzip =
        header(head, "accept-encoding").is_some_and(|all| all.split(',').any(|it| it.trim() == "gzip"));
    let read = move || {
        let text: String = link.ask(&Query::Read(file)).map_err(|refusal| error(503, &refusal.text))?;
        let mut packed = Vec::new();
        if takes_gzip && GzEncoder::new(text.as_bytes(), Compression::fast()).read_to_end(&mut packed).is_ok()
        {
            return Ok(with(reply(kind, counted(packed)?), ("content-encoding", "gzip")));
        }
        Ok(reply(kind, counted(text.into())?))
    };
    in_thread(&READS, read).await
}

pub(super) fn json(response: Response) -> Reply {
    with_status(reply(JSON, response.body), response.status)
}

fn with_status(mut reply: Reply, status: u16) -> Reply {
    *reply.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    // This makes a browser ask for the token.
    if status == 401 { with(reply, ("www-authenticate", "Basic realm=\"API\"")) } else { reply }
}

fn reply(kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let headers = [
        ("content-type", kind),
        ("cache-control", "no-store"),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
    ];
    headers.into_iter().fold(Reply::new(Full::new(body.into())), with)
}

pub(super) fn with(mut reply: Reply, (name, value): (&'static str, &'static str)) -> Reply {
    reply.headers_mut().insert(name, HeaderValue::from_static(value));
    reply
}

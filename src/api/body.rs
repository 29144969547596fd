//! Reads a request's body, within limits.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::{
    Uri,
    body::{Body, Incoming},
    http::request::Parts,
};
use tokio::time::timeout;

use super::{
    linstor::{Response, error},
    memory::{ARRIVING, Lease, PARSED, SMALL_BYTES},
};

const MAX_BYTES: usize = 1 << 20;
const MAX_DEPTH: usize = 32;
const WITHIN: Duration = Duration::from_secs(30);
/// A call holds its text several times: raw, parsed, as an edit, as a wish, and encoded for the daemon.
const COPIES: usize = 8;
/// The most that one value adds: nodes of maps in these forms, and a remark in the answer.
const VALUE_BYTES: usize = 2 << 10;
/// A call of about 100 values needs no lease, so large requests cannot lock the platforms out.
const SMALL_CALL_BYTES: usize = 256 << 10;

/// The body, and the lease that its call has to keep. The body of a read is dropped as it arrives.
pub(super) async fn read(head: &Parts, mut body: Incoming) -> Result<(Vec<u8>, Option<Lease>), Response> {
    let is_change = !head.method.is_safe();
    let (bytes, _arriving) = timeout(WITHIN, receive(&mut body, is_change))
        .await
        .map_err(|_| error(408, &format!("the body took over {WITHIN:?} to arrive: send it again")))?
        .inspect_err(|_| discard(body))?;
    let Shape { depth, values } = Shape::of(&bytes);
    if depth > MAX_DEPTH {
        return Err(error(
            400,
            &format!("the body is nested deeper than {MAX_DEPTH} levels: send flatter JSON"),
        ));
    }
    match call_bytes(&head.uri, bytes.len(), values) {
        // Only a few reads run at once.
        needed if needed <= SMALL_CALL_BYTES || !is_change => Ok((bytes, None)),
        needed if needed <= PARSED.bytes => Ok((bytes, Some(PARSED.admit(needed).await?))),
        _ => Err(error(
            413,
            "the body and the URL have too many values for the API's memory: split the request",
        )),
    }
}

async fn receive(body: &mut Incoming, keeps: bool) -> Result<(Vec<u8>, Option<Lease>), Response> {
    let too_large =
        || error(413, &format!("the body is larger than {} MiB: split the request", MAX_BYTES >> 20));
    let most = body.size_hint().exact().unwrap_or(MAX_BYTES as u64);
    let most = usize::try_from(most).ok().filter(|most| *most <= MAX_BYTES).ok_or_else(too_large)?;
    let (mut bytes, mut length, mut lease) = (Vec::new(), 0, None);
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|why| error(400, &format!("the body is incomplete ({why}): send it again")))?;
        let data = frame.into_data().unwrap_or_default();
        length += data.len();
        if length > most {
            return Err(too_large());
        }
        if keeps {
            if length > SMALL_BYTES && lease.is_none() {
                lease = Some(ARRIVING.admit(most).await?);
                bytes.reserve_exact(most - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
    }
    bytes.shrink_to_fit();
    Ok((bytes, lease))
}

/// An upper estimate of the memory that a call derives from its request.
fn call_bytes(url: &Uri, body_bytes: usize, values: usize) -> usize {
    let (path, query) = (url.path(), url.query().unwrap_or_default());
    let url_parts = path.matches('/').count() + query.matches('&').count();
    // A name in the path may become the prefix of each key in the body.
    let name_bytes = path.split('/').map(str::len).max().unwrap_or(0);
    let plain = COPIES * (body_bytes + path.len() + query.len()) + url_parts * VALUE_BYTES;
    values.saturating_mul(VALUE_BYTES + COPIES * name_bytes).saturating_add(plain)
}

/// Closing a socket with unread data resets it, and a client that writes before it reads would miss the refusal.
pub(super) fn discard(mut body: Incoming) {
    tokio::spawn(timeout(WITHIN, async move { while let Some(Ok(_)) = body.frame().await {} }));
}

/// What JSON text would become, measured without parsing it.
struct Shape {
    /// The deepest nesting of arrays and objects. serde_json has no limit for fields that it skips.
    depth: usize,
    /// The items and fields. An empty array or object counts as if it had one.
    values: usize,
}

impl Shape {
    fn of(json: &[u8]) -> Self {
        let (mut bytes, mut quoted, mut open, mut depth, mut values) = (json.iter(), false, 0_usize, 0, 0);
        while let Some(byte) = bytes.next() {
            match (byte, quoted) {
                (b'"', _) => quoted = !quoted,
                (b'\\', true) => drop(bytes.next()),
                (b'[' | b'{', false) => (open, values) = (open + 1, values + 1),
                (b']' | b'}', false) => open = open.saturating_sub(1),
                (b',', false) => values += 1,
                _ => {}
            }
            depth = depth.max(open);
        }
        Self { depth, values }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn brackets_in_strings_are_no_nesting() {
        assert_eq!(super::Shape::of(br#"{"a":"[[[\"[[\\","b":[{}],"c":[]}"#).depth, 3);
    }
}

//! Reads a request's body, within limits.

use std::time::Duration;

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use tokio::time::timeout;

use super::linstor::{Response, error};

const MAX_BYTES: usize = 1 << 20;
const MAX_DEPTH: usize = 32;
const WITHIN: Duration = Duration::from_secs(30);

pub(super) async fn read(mut body: Incoming) -> Result<Vec<u8>, Response> {
    if body.size_hint().lower() > MAX_BYTES as u64 {
        return Err(too_large(body));
    }
    let bytes = match timeout(WITHIN, Limited::new(&mut body, MAX_BYTES).collect()).await {
        Ok(Ok(all)) => all.to_bytes(),
        Ok(Err(why)) if why.is::<LengthLimitError>() => return Err(too_large(body)),
        Ok(Err(why)) => return Err(error(400, &format!("the body is incomplete ({why}): send it again"))),
        Err(_) => return Err(error(408, &format!("the body took over {WITHIN:?} to arrive: send it again"))),
    };
    if depth(&bytes) > MAX_DEPTH {
        return Err(error(
            400,
            &format!("the body is nested deeper than {MAX_DEPTH} levels: send flatter JSON"),
        ));
    }
    Ok(bytes.into())
}

fn too_large(body: Incoming) -> Response {
    discard(body);
    error(413, &format!("the body is larger than {} MiB: split the request", MAX_BYTES >> 20))
}

/// Closing a socket with unread data resets it, and a client that writes before it reads would miss the refusal.
pub(super) fn discard(mut body: Incoming) {
    tokio::spawn(timeout(WITHIN, async move { while let Some(Ok(_)) = body.frame().await {} }));
}

/// The deepest nesting of arrays and objects. serde_json has no limit for fields that it skips.
fn depth(json: &[u8]) -> usize {
    let (mut bytes, mut quoted, mut depth, mut deepest) = (json.iter(), false, 0_usize, 0);
    while let Some(byte) = bytes.next() {
        match (byte, quoted) {
            (b'"', _) => quoted = !quoted,
            (b'\\', true) => drop(bytes.next()),
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

#[cfg(test)]
mod tests {
    #[test]
    fn brackets_in_strings_are_no_nesting() {
        assert_eq!(super::depth(br#"{"a":"[[[\"[[\\","b":[{}],"c":[]}"#), 3);
    }
}

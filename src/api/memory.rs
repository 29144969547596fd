//! The memory that all requests share. Whatever is large needs a lease, and small requests are bounded by their number.
//!
//! A request takes from the budgets in the order of this file, so no two requests wait for each other.

use std::time::Duration;

use hyper::body::Bytes;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

use super::linstor::{Response, error};

/// Large bodies, until they are complete and measured.
pub(super) static ARRIVING: Budget = Budget::new(16 << 20);
/// Large requests and all that is derived from them, until their calls end.
pub(super) static PARSED: Budget = Budget::new(48 << 20);
/// The inventories that reads work on.
pub(super) static SEEN_BY_READS: Budget = Budget::new(4 * INVENTORY_BYTES);
/// The inventories that changes work on. Long lists do not delay them.
pub(super) static SEEN_BY_CHANGES: Budget = Budget::new(4 * INVENTORY_BYTES);
/// Large answers, until their clients have taken them.
static ANSWERS: Budget = Budget::new(32 << 20);

/// Leased for an inventory until its size is known. A larger one keeps all of it, so only a few of those exist at once.
pub(super) const INVENTORY_BYTES: usize = 8 << 20;
/// A body or an answer of this size needs no lease.
pub(super) const SMALL_BYTES: usize = 32 << 10;
/// Long enough for a burst to pass, but not for calls that wait for the cluster.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns its bytes to the budget when it is dropped.
pub(super) type Lease = SemaphorePermit<'static>;

/// Bytes that are leased in the order of the requests.
pub(super) struct Budget {
    free: Semaphore,
    pub bytes: usize,
}

impl Budget {
    const fn new(bytes: usize) -> Self {
        Self { free: Semaphore::const_new(bytes), bytes }
    }

    /// What exceeds the budget takes all of it. None: the bytes were not free in time.
    pub async fn lease(&'static self, bytes: usize, within: Duration) -> Option<Lease> {
        timeout(within, self.free.acquire_many(bytes.min(self.bytes).try_into().ok()?)).await.ok()?.ok()
    }

    /// The same for a request that has not begun, with its refusal.
    pub async fn admit(&'static self, bytes: usize) -> Result<Lease, Response> {
        let text = "the API's memory is in use by other large requests: try again, or split the request";
        self.lease(bytes, PATIENCE).await.ok_or_else(|| error(503, text))
    }
}

struct Answer {
    bytes: Vec<u8>,
    _lease: Lease,
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// An answer that counts until its last byte is sent, or its connection is closed.
pub(super) async fn until_sent(mut bytes: Vec<u8>) -> Result<Bytes, Response> {
    if bytes.len() <= SMALL_BYTES {
        return Ok(bytes.into());
    }
    bytes.shrink_to_fit();
    let text = "the request was processed, but the API's memory is in use by other large answers: try again";
    // One slow client with a very long list leaves room for others.
    let lease = ANSWERS.lease(bytes.len().min(ANSWERS.bytes / 4), PATIENCE).await;
    Ok(Bytes::from_owner(Answer { bytes, _lease: lease.ok_or_else(|| error(503, text))? }))
}

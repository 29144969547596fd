//! How full the cluster store is.

use holdfast_model::{drbd::numbers::RECORDS_MAX, intent::Intent};

use super::problem::{CLUSTER, Code, Problem};

const WARN_PERCENT: u64 = 80;

pub(super) fn problem(intent: &Intent) -> Option<Problem> {
    match intent.weight().bytes() * 100 / RECORDS_MAX.bytes() {
        0..WARN_PERCENT => None,
        percent @ WARN_PERCENT..100 => Some(Code::StoreNearlyFull.at(
            CLUSTER,
            format!(
                "the cluster's store is {percent}% full, and accepts nothing new at {RECORDS_MAX}: remove \
                 unused properties, or rmdir a snapshot, a group, or a volume in trash"
            ),
        )),
        _ => intent.why_full().map(|why| Code::StoreFull.at(CLUSTER, why)),
    }
}

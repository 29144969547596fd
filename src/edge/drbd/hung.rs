//! Finds applications' requests that have been pending for a minute.
//!
//! Only devices with a request in flight are examined, so an idle box pays nothing. Format: `oldest_requests` in
//! drbd_debugfs.c, version 0, of 8.4.11 and 9.3.

use std::{
    collections::BTreeMap,
    fs,
    time::{Duration, Instant},
};

use holdfast_model::activity::Hung;

/// A request counts as hung from this age on.
const LIMIT: Duration = Duration::from_secs(60);
/// A busy device is examined this often.
const EXAMINE_EVERY: Duration = Duration::from_secs(5);

/// What is known of a device that had a request in flight at each sample.
struct Busy {
    /// Its requests so far, and since when there were no more.
    requests: (u64, Instant),
    examined: Instant,
    hung: Option<Hung>,
}

/// By minor.
#[derive(Default)]
pub(super) struct Finder(BTreeMap<u32, Busy>);

impl Finder {
    /// The hung devices among those that have a request in flight now, and are not suspended. Each comes with its count of requests.
    pub(super) fn look(
        &mut self,
        busy: impl Iterator<Item = (u32, u64)>,
        now: Instant,
    ) -> BTreeMap<u32, Hung> {
        let oldest =
            |minor| fs::read_to_string(format!("/sys/kernel/debug/drbd/minors/{minor}/oldest_requests"));
        self.look_with(busy, now, |minor| oldest(minor).ok())
    }

    fn look_with(
        &mut self,
        busy: impl Iterator<Item = (u32, u64)>,
        now: Instant,
        oldest_requests: impl Fn(u32) -> Option<String>,
    ) -> BTreeMap<u32, Hung> {
        let mut before = std::mem::take(&mut self.0);
        for (minor, count) in busy {
            let requests = (count, now);
            let mut device = before.remove(&minor).unwrap_or(Busy { requests, examined: now, hung: None });
            if device.requests.0 != requests.0 {
                device.requests = requests;
            }

            if now - device.examined >= EXAMINE_EVERY {
                // Without debugfs, a hung request shows only if all others have stopped as well.
                let is_stalled = now - device.requests.1 >= LIMIT;
                let by_counters = is_stalled.then_some(Hung::Unknown);
                device.hung =
                    oldest_requests(minor).map_or(by_counters, |text| text.lines().filter_map(hung).min());
                device.examined = now;
            }
            self.0.insert(minor, device);
        }
        self.0.iter().filter_map(|(minor, device)| Some((*minor, device.hung?))).collect()
    }
}

/// What the request in this line waits for, if it is old enough.
fn hung(line: &str) -> Option<Hung> {
    let fields: Vec<_> = line.split('\t').collect();
    let (sectors, age_ms) = (*fields.get(2)?, fields.get(4)?.parse().ok()?);
    if Duration::from_millis(age_ms) < LIMIT || !fields.contains(&"master: pending") {
        return None;
    }

    let local = fields.iter().find_map(|field| field.strip_prefix("local:"))?;
    let has = |flag| local.split([' ', '|']).any(|word| word == flag);
    Some(match (has("suspended"), sectors) {
        _ if has("pending") => Hung::Disk,
        (true, "0") => Hung::StrandedFlush,
        (true, _) => Hung::Stranded,
        (false, _) if line.split("\tnet").skip(1).any(|peer| peer.contains("pending")) => Hung::Peer,
        // It waits for the activity log, which is on the local disk.
        (false, _) => Hung::Disk,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLUSH: &str = include_str!("../../../tests/fixtures/requests/flush.8.4.txt");

    #[test]
    fn a_request_is_told_by_its_age_and_flags() {
        let found = |text: &str| Vec::from_iter(text.lines().filter_map(hung));
        assert_eq!(found(FLUSH), [Hung::StrandedFlush]);

        let write = |age_ms, local, net| {
            found(&format!(
                "0x114\t44208\t8\tW\t{age_ms}\t-\t0x0\tmaster: pending\tlocal: {local}\tnet: {net} : C"
            ))
        };
        assert_eq!(write(59_999, "in-AL|suspended completed|ok", "sent|done|ok"), []);
        assert_eq!(write(60_000, "in-AL|suspended completed|ok", "sent|done|ok"), [Hung::Stranded]);
        assert_eq!(write(60_000, "in-AL pending", "sent|ok"), [Hung::Disk]);
        assert_eq!(write(60_000, "in-AL completed|ok", "pending|sent"), [Hung::Peer]);
    }

    #[test]
    fn without_debugfs_only_a_stalled_device_counts() {
        let (mut finder, start) = (Finder::default(), Instant::now());
        let mut look = |second, busy: &[(u32, u64)]| {
            Vec::from_iter(finder.look_with(
                busy.iter().copied(),
                start + Duration::from_secs(second),
                |_| None,
            ))
        };
        assert_eq!(look(0, &[(1000, 7), (1001, 7)]), []);
        assert_eq!(look(55, &[(1000, 7), (1001, 8)]), []);
        assert_eq!(look(60, &[(1000, 7), (1001, 8)]), [(1000, Hung::Unknown)]);
        assert_eq!(look(61, &[]), []);
    }
}

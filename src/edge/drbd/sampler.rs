//! Samples the counters for which DRBD sends no events.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::{Duration, Instant},
};

use holdfast_model::{
    activity::{Io, Sample},
    drbd::{Resource, numbers::META_MINOR},
};

use super::{Drbd, hung};

/// Reading the bitmaps' sizes starts a program, so it is done less often than reading the I/O counters.
const BITMAPS_EVERY: Duration = Duration::from_secs(30);
/// /proc/diskstats has a line for every LV. It is read only this often while no volume has I/O.
const IDLE_EVERY: Duration = Duration::from_secs(5);

/// Keeps the previous sample, from which the rates follow.
pub struct Sampler {
    drbd: Drbd,
    last: Sample,
    sampled: Option<Instant>,
    bitmaps_read: Instant,
    hung: hung::Finder,
}

impl Sampler {
    /// One that has no sample yet.
    pub fn new(drbd: Drbd) -> Self {
        Self {
            drbd,
            last: Sample::default(),
            sampled: None,
            bitmaps_read: Instant::now(),
            hung: hung::Finder::default(),
        }
    }

    /// The counters now; what cannot be read is left out. `lacks_peer`: some resource here has a disconnected peer.
    /// `suspended`: the minors whose requests are meant to wait.
    pub fn sample(&mut self, lacks_peer: bool, suspended: &BTreeSet<u32>) -> &Sample {
        let is_busy =
            self.last.io.values().any(|io| io.read_bytes_per_second + io.written_bytes_per_second > 0);
        if is_busy || self.sampled.is_none_or(|at| at.elapsed() >= IDLE_EVERY) {
            let stats = fs::read_to_string("/proc/diskstats").unwrap_or_default();
            let elapsed = self.sampled.replace(Instant::now()).map(|at| at.elapsed());
            self.last.io = stats.lines().filter_map(|line| device(line, &self.last.io, elapsed)).collect();

            let busy = stats.lines().filter_map(busy_device).filter(|(minor, _)| !suspended.contains(minor));
            self.last.hung = self.hung.look(busy, Instant::now());
        }
        if !lacks_peer {
            self.last.out_of_sync_kib.clear();
            self.bitmaps_read = Instant::now();
        } else if self.bitmaps_read.elapsed() >= BITMAPS_EVERY {
            let model =
                self.drbd.dump(&["--statistics"]).inspect_err(|why| log::debug!("no statistics: {why}"));
            let all = model.iter().flat_map(|model| model.resources());
            let all = all.map(|(name, resource)| (name.clone(), out_of_sync_kib(resource)));
            self.last.out_of_sync_kib = all.filter(|(_, peers)| !peers.is_empty()).collect();
            self.bitmaps_read = Instant::now();
        }
        &self.last
    }
}

fn out_of_sync_kib(resource: &Resource) -> BTreeMap<u8, u64> {
    let apart = resource.peers.iter().filter(|(_, peer)| !peer.is_connected());
    apart.map(|(id, peer)| (*id, peer.devices.values().map(|device| device.out_of_sync_kib).sum())).collect()
}

/// A line of /proc/diskstats, if it is that of a volume with I/O. The kernel's admin-guide/iostats.rst has the fields; its
/// sectors always have 512 bytes.
fn device(line: &str, before: &BTreeMap<u32, Io>, elapsed: Option<Duration>) -> Option<(u32, Io)> {
    let (minor, mut words) = volume_in(line)?;
    let mut after = |skipped| words.nth(skipped)?.parse::<u64>().ok();
    let (reads, read_bytes) = (after(0)?, after(1)?.saturating_mul(512));
    let (writes, written_bytes) = (after(1)?, after(1)?.saturating_mul(512));
    let before = before.get(&minor).copied().unwrap_or_default();
    let rate = |now: u64, then| {
        elapsed.map_or(0, |time| (now.saturating_sub(then) as f64 / time.as_secs_f64()) as u64)
    };
    let io = Io {
        reads,
        writes,
        read_bytes,
        written_bytes,
        read_bytes_per_second: rate(read_bytes, before.read_bytes),
        written_bytes_per_second: rate(written_bytes, before.written_bytes),
    };
    (io != Io::default()).then_some((minor, io))
}

/// The same line, if that volume has a request in flight: its minor, and its reads, writes and discards so far.
fn busy_device(line: &str) -> Option<(u32, u64)> {
    let (minor, words) = volume_in(line)?;
    let field = |index| words.clone().nth(index)?.parse::<u64>().ok();
    field(8).filter(|in_flight| *in_flight > 0)?;
    Some((minor, field(0)? + field(4)? + field(11)?))
}

/// By minor: the writes so far, plus those in flight. Some kernels count a write only at its end, which a dead link delays.
pub(super) fn writes() -> BTreeMap<u32, u64> {
    let in_flight = |minor| {
        let counts = fs::read_to_string(format!("/sys/block/drbd{minor}/inflight")).ok()?;
        counts.split_ascii_whitespace().nth(1)?.parse::<u64>().ok()
    };
    let count = |line| {
        let (minor, mut words) = volume_in(line)?;
        let pending = busy_device(line).and_then(|_| in_flight(minor)).unwrap_or(0);
        Some((minor, words.nth(4)?.parse::<u64>().ok()? + pending))
    };
    let stats = fs::read_to_string("/proc/diskstats").unwrap_or_default();
    stats.lines().filter_map(count).collect()
}

/// The minor and the counters, if the line is that of a volume.
fn volume_in(line: &str) -> Option<(u32, impl Iterator<Item = &str> + Clone)> {
    let mut words = line.split_ascii_whitespace().skip(2);
    let minor = words.next()?.strip_prefix("drbd")?.parse().ok().filter(|minor| *minor != META_MINOR)?;
    Some((minor, words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_device_with_a_request_in_flight_is_busy() {
        let line = " 147 1000 drbd1000 579 0 4632 1776 1038 0 4968 14168 2 14636 15944 3 0 96 0 0 0";
        assert_eq!(busy_device(line), Some((1000, 579 + 1038 + 3)));
        assert_eq!(busy_device(&line.replace(" 2 ", " 0 ")), None);
    }

    #[test]
    fn rates_need_two_samples_and_survive_a_reset() {
        let line = " 147 1000 drbd1000 3 0 8 9 5 0 16 9 0 9 9 0 0 0 0 0 0";
        let first = Io { reads: 3, writes: 5, read_bytes: 4096, written_bytes: 8192, ..Io::default() };
        assert_eq!(device(line, &BTreeMap::new(), None), Some((1000, first)));
        let before = [(1000, Io { read_bytes: 1 << 30, written_bytes: 192, ..first })].into();
        assert_eq!(
            device(line, &before, Some(Duration::from_secs(2))),
            Some((1000, Io { written_bytes_per_second: 4000, ..first }))
        );
        assert_eq!(device(&line.replace("drbd", "dm-"), &before, None), None);
    }
}

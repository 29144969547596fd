//! The model's random numbers: one stream per box and purpose, so that an extra draw shifts no other stream.

use std::collections::BTreeMap;

use super::{drbd::BoxId, rng::Rng};

/// All streams of one world.
pub(super) struct Streams {
    seed: u64,
    /// Whether each message has a delay of its own, as with half of all seeds. That gives more interleavings, but a
    /// slow message holds up those behind it. With the other seeds, including the default, a connection has a
    /// constant latency, and no message affects when another arrives.
    pub(super) has_jitter: bool,
    open: BTreeMap<u64, Rng>,
}

impl Streams {
    pub(super) fn new(seed: u64) -> Self {
        // The lowest bit selects the DRBD version of a generated run.
        Self { seed: Rng::new(seed).any(), has_jitter: seed & 2 != 0, open: BTreeMap::new() }
    }

    /// The stream of a box for a purpose, such as `["step", lane, kind]`.
    pub(super) fn of(&mut self, at: BoxId, purpose: &[&str]) -> &mut Rng {
        // FNV-1a, because the standard library's hash may change between compilers.
        let bytes = purpose.iter().flat_map(|part| part.bytes().chain([0]));
        let start = Rng::new(self.seed ^ at as u64).any();
        let key = bytes.fold(start, |key, byte| (key ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        self.open.entry(key).or_insert_with(|| Rng::new(key))
    }

    /// Starts fresh streams, which do not depend on how many numbers were drawn so far.
    pub(super) fn restart(&mut self) {
        self.seed = Rng::new(self.seed).any();
        self.open.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extra_draw_shifts_only_its_own_stream_and_only_until_a_restart() {
        let (mut plain, mut shifted) = (Streams::new(1), Streams::new(1));
        shifted.of(0, &["save"]).any();
        assert_ne!(plain.of(0, &["save"]).any(), shifted.of(0, &["save"]).any());
        assert_eq!(plain.of(1, &["save"]).any(), shifted.of(1, &["save"]).any());
        assert_eq!(plain.of(0, &["boot"]).any(), shifted.of(0, &["boot"]).any());
        plain.restart();
        shifted.restart();
        assert_eq!(plain.of(0, &["save"]).any(), shifted.of(0, &["save"]).any());
    }
}

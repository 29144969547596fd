//! The evidence snapshot: a thin copy as it was before a resync overwrote blocks that a verification may have found to differ.
//!
//! DRBD resyncs such blocks like any other, although it cannot know which version is right. The `.res` file asks the handler of
//! the [fallback](super::fallback) for this snapshot too. The leader then records it as an ordinary one (`leader::overwritten`).

use crate::{
    intent::{Assignment, Round, Volume},
    util::hex,
    values::names::{BoxName, VolumeId},
};

/// The first half of its round.
const MARK: &str = "d1ffe4ed";

/// The number of the snapshot that the copy on this box is to get before its next resync. It changes with each verification,
/// and with its first finding. It stays after a resync is reported, since the source reports that before the handler has run.
/// A guest's disk gets none, since its copies often differ without a fault.
pub fn number(a: &Assignment, volume: &Volume, on: &BoxName) -> Option<u32> {
    let (at_s, life) = (a.marked_since_s()?, a.legs.get(on)?.life);
    let has_found = a.check.as_ref().is_some_and(|check| check.differs());
    let is_wanted = !volume.is_guest_disk() && !a.is_to_be_repaired(on);
    is_wanted.then(|| hex::crc(&format!("{} {on} {life} {at_s} {has_found}", a.id)))
}

/// The round of the snapshot with this number.
pub fn round(number: u32) -> Option<Round> {
    Round::parse(&format!("{MARK}{number:08x}"))
}

/// A snapshot of this round is evidence.
pub fn is_round(round: &Round) -> bool {
    round.as_str().starts_with(MARK)
}

/// The volume's first id and the round in the name of a snapshot's LV; None if it is no evidence.
pub fn named(lv_name: &str) -> Option<(VolumeId, Round)> {
    let (of, rest) = lv_name.split_once('+').filter(|(_, rest)| rest.starts_with(MARK))?;
    VolumeId::parse(of).zip(Round::parse(rest.split_once('.')?.0))
}

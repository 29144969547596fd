//! The tags that say whose an LV or a zvol is. What must not go in: where LVM and ZFS keep them.

use std::collections::BTreeSet;

use holdfast_model::{
    report::{Lv, Tail},
    step::{LvRef, SnapRef, StepError, errors::refused},
    values::{names::VolumeId, size::Size},
};

/// All tags of one thing.
pub type Tags = BTreeSet<String>;

/// On each volume group, thin pool and zpool of ours.
pub const OURS: &str = "holdfast";
/// Before a copy's volume's id.
pub const ID: &str = "holdfast.id=";
/// A copy has no DRBD metadata yet.
pub const FRESH: &str = "holdfast.fresh";
/// See [`Lv::zeroed`].
pub const ZEROED: &str = "holdfast.zeroed";
/// Before a snapshot's round.
pub const ROUND: &str = "holdfast.round=";
/// Before the three offsets of a [`Tail`], in bytes: `ZEROED/OLD_LV/OLD_DEVICE`.
pub const TAIL: &str = "holdfast.tail=";
/// Before the size that counts, in bytes. The rest of the LV is [headroom](holdfast_model::storage::headroom).
pub const SIZE: &str = "holdfast.size=";
/// A transfer writes into it. It is neither a copy nor a snapshot.
pub const INCOMING: &str = "holdfast.incoming";
const VOLUME: &str = "holdfast.volume=";
const DEVICE: &str = "holdfast.device=";
const GENERATION: &str = "holdfast.generation=";
const SNAPSHOT: &str = "holdfast.snapshot=";

/// From a list with commas.
pub fn parse(text: &str) -> Tags {
    text.split(',').filter(|tag| !tag.is_empty()).map(str::to_owned).collect()
}

/// What follows `start` in the tag that begins so.
pub fn value<'t>(tags: &'t Tags, start: &str) -> Option<&'t str> {
    tags.iter().find_map(|tag| tag.strip_prefix(start))
}

fn whose(lv: &LvRef) -> [String; 3] {
    [format!("{ID}{}", lv.id), format!("{DEVICE}{}", lv.device_nr), format!("{GENERATION}{}", lv.life)]
}

/// Those of a copy that is made now. `volume` is for people.
pub fn of_new(lv: &LvRef, volume: &str) -> Vec<String> {
    whose(lv).into_iter().chain([format!("{VOLUME}{volume}"), FRESH.to_owned()]).collect()
}

/// Those of a snapshot. It has none of a copy's, so that nothing takes it for one.
pub fn of_snapshot(lv: &SnapRef, called: &str) -> [String; 2] {
    [format!("{ROUND}{}", lv.round), format!("{SNAPSHOT}{called}")]
}

/// Refuses unless they are this copy's. `what` is its name in the refusal.
pub fn check(tags: &Tags, lv: &LvRef, what: &str) -> Result<(), StepError> {
    let lacking = whose(lv).into_iter().find(|tag| !tags.contains(tag));
    lacking.map_or(Ok(()), |tag| {
        Err(refused(format!("{what} has no tag {tag}, so it is not the expected copy: left unchanged")))
    })
}

/// The copy that has them. None: it is no copy of ours.
pub fn copy(tags: &Tags, name: &str, size: Size, active: bool) -> Option<Lv> {
    Some(Lv {
        name: name.to_owned(),
        id: VolumeId::parse(value(tags, ID)?)?,
        device_nr: value(tags, DEVICE)?.parse().ok()?,
        life: value(tags, GENERATION)?.parse().ok()?,
        size,
        headroom: Size(0),
        fresh: tags.contains(FRESH),
        zeroed: tags.contains(ZEROED),
        active,
        tail: tail(tags),
        unwritten: 0,
    })
}

/// The size of an LV of `size_bytes` without its headroom. The tag is ahead of the LV while that is being extended.
pub fn counted_size(tags: &Tags, size_bytes: u64) -> Size {
    let tagged = value(tags, SIZE).and_then(|bytes| bytes.parse().ok());
    Size(tagged.unwrap_or(u64::MAX).min(size_bytes))
}

/// The tag that says this.
pub fn of_tail(tail: Tail) -> String {
    format!("{TAIL}{}/{}/{}", tail.zeroed.0, tail.old_lv.0, tail.old_device.0)
}

/// What they say of the LV's tail; nothing if that tag is missing or damaged.
pub fn tail(tags: &Tags) -> Tail {
    let read = |text: &str| {
        let mut sizes = text.split('/').map(|bytes| bytes.parse().ok().map(Size));
        Some(Tail { zeroed: sizes.next()??, old_lv: sizes.next()??, old_device: sizes.next()?? })
    };
    value(tags, TAIL).and_then(read).unwrap_or_default()
}

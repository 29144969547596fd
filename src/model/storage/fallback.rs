//! The fallback snapshot: a thin copy as it was before a long resync began to overwrite it.
//!
//! DRBD starts resyncs by itself, so its `before-resync-target` handler takes the snapshot, with or without a
//! daemon. There is no record of it: its name follows from the copy's tags. What must not go in: when it is
//! removed (`plan::resyncs`), and how it is used (`leader::last_copy`).

use super::evidence;
use crate::{
    drbd::{DiskState, Resource, res_file::ResFile},
    intent::Round,
    report::{Lv, Vg},
    step::{LvRef, SnapRef, Take},
    util::hex,
    values::names::{PoolName, VolumeId},
};

const HANDLER: &str = "before-resync-target \"/usr/sbin/holdfast before-resync";
/// The first half of a fallback snapshot's round.
const MARK: &str = "fa11bac0";
/// A resync counts as long from this amount on. In scattered blocks, a hard disk needs a minute for it.
const LONG_KIB: u64 = 32 << 10;

/// The round of the fallback snapshot of one life of a copy.
pub fn round(id: &VolumeId, life: u32) -> Option<Round> {
    Round::parse(&format!("{MARK}{:08x}", hex::crc(&format!("{id} {life}"))))
}

/// The round in the name of a snapshot's LV; None if it is no fallback snapshot.
pub fn round_in(lv_name: &str) -> Option<Round> {
    let (round, _) = lv_name.split_once('+')?.1.split_once('.')?;
    round.starts_with(MARK).then(|| Round::parse(round))?
}

/// Whether a twentieth of the thin pool stays free after `bytes` more are written.
pub fn has_room(vg: &Vg, bytes: u64) -> bool {
    let limit = vg.thin_room().bytes() / 20 * 19;
    vg.thin.is_some_and(|thin| !thin.full && thin.used.bytes().saturating_add(bytes) <= limit)
}

/// Adds the handler to a .res file. `of`: the volume's first id. The resync waits `pause_s` seconds at most.
pub fn with_handler(res_file: &str, of: &VolumeId, pause_s: u64) -> String {
    const SECTION: &str = "    handlers {\n";
    // DRBD drops the link if the handler fails, as it would where holdfast was removed or downgraded.
    let section = format!("{SECTION}        {HANDLER} {of} {pause_s} || true\";\n");
    match res_file.contains(SECTION) {
        true => res_file.replacen(SECTION, &section, 1),
        false => res_file.replacen("    on \"", &format!("{section}    }}\n    on \""), 1),
    }
}

/// The same with the handler that `other` has, if any.
pub fn with_handler_of(res_file: &str, other: &str) -> String {
    let pause_s =
        other.split_once(HANDLER).and_then(|(_, rest)| rest.split_whitespace().nth(1)?.parse().ok());
    handled(other)
        .zip(pause_s)
        .map_or_else(|| res_file.to_owned(), |(of, pause_s)| with_handler(res_file, &of, pause_s))
}

/// The volume's first id, if the file has the handler.
pub fn handled(res_file: &str) -> Option<VolumeId> {
    VolumeId::parse(res_file.split_once(HANDLER)?.1.split_whitespace().next()?)
}

/// No resync has written to any device of this box's copy yet.
pub fn is_intact(found: &Resource) -> bool {
    found.devices.values().map(|device| device.disk).all(DiskState::has_data)
}

/// Whether a resync of so many KiB gets any snapshot.
pub fn is_due(res_file: &str, kib: u64) -> bool {
    is_long(res_file, kib) || ResFile(res_file).evidence().is_some()
}

/// Whether it gets a fallback. DRBD starts the first of several devices before it knows how
/// much the others lack, so such a volume always gets one.
fn is_long(res_file: &str, kib: u64) -> bool {
    kib >= LONG_KIB || ResFile(res_file).minors().len() > 1
}

/// The snapshots to take in this pool before `kib` KiB of the file's resource are resynced: the [evidence] and the fallback,
/// unless they exist. None if the copy is elsewhere, or the pool has no room for the blocks that they would keep.
pub fn takes(res_file: &str, of: &VolumeId, pool: &PoolName, vg: &Vg, kib: u64) -> Vec<Take> {
    let disks = ResFile(res_file).disks();
    let is_named = |lv: &&Lv| disks.contains(&super::lv::lv_path(pool, &lv.name).as_str());
    let lvs = Vec::from_iter(vg.lvs.iter().filter(is_named));
    let Some(first) = lvs.first().filter(|_| has_room(vg, kib.saturating_mul(1024))) else {
        return Vec::new();
    };

    let take = |lv: &Lv, round: &Round| Take {
        called: format!("{}/before-resync", lv.name),
        of: LvRef::of(pool, lv),
        lv: SnapRef {
            pool: pool.clone(),
            name: format!("{of}+{round}.{}", lv.device_nr),
            round: round.clone(),
        },
        size: lv.size,
        room: None,
    };
    let fallback = round(&first.id, first.life).filter(|_| is_long(res_file, kib));
    let rounds = ResFile(res_file).evidence().and_then(evidence::round).into_iter().chain(fallback);
    let snapshots = rounds.map(|round| Vec::from_iter(lvs.iter().map(|lv| take(lv, &round))));
    snapshots
        .filter(|takes| !takes.iter().any(|take| vg.snapshots.contains_key(&take.lv.name)))
        .flatten()
        .collect()
}

//! A volume without copies takes over from another program: it gets snapshots whose LVs `holdfast import-linstor` has prepared.

use holdfast_model::{
    intent::{Copies, Record, Snapshot, SnapshotState, Taken, Txn, Volume, transfer::Following},
    refusal::{Errno, Refusal},
    report::Vg,
    storage::lv::lv_size_for,
    values::{
        names::{BoxName, VolumeName},
        schedule::SNAPSHOTS_MAX,
        sector_size::SectorSize,
        size::Size,
    },
    wish::Prepared,
};

use super::{find_volume, put, refuse};
use crate::{leader::taken, world::World};

/// EBUSY until the boxes report all LVs, and the other program's DRBD resource of this name is gone.
pub(super) fn snapshots(
    world: &World<'_>,
    me: &BoxName,
    name: &VolumeName,
    all: &[Prepared],
) -> Result<Txn, Refusal> {
    let volume = find_volume(world.intent, name)?;
    if volume.was.is_some()
        || world.intent.is_deployed(volume)
        || world.intent.snapshots_of(volume).next().is_some()
    {
        return refuse(Errno::Exists, format!("\"{name}\" is not a new volume: import under another name"));
    }
    let repeats = |(at, it): (usize, &Prepared)| {
        all[..at].iter().any(|other| other.name == it.name || other.round == it.round)
    };
    if all.len() > SNAPSHOTS_MAX || all.iter().enumerate().any(repeats) {
        return refuse(
            Errno::Invalid,
            format!("\"{name}\" can have at most {SNAPSHOTS_MAX} distinct snapshots"),
        );
    }
    if taken::is_name(world, name.as_str()) {
        return refuse(
            Errno::Busy,
            format!("another DRBD resource is called \"{name}\": see drbdadm dump on each box"),
        );
    }
    Ok(all.iter().map(|it| one(world, me, volume, it)).collect::<Result<Vec<_>, _>>()?.concat())
}

fn one(world: &World<'_>, me: &BoxName, volume: &Volume, prepared: &Prepared) -> Result<Txn, Refusal> {
    let Prepared { name, round, at_s, devices, copies, temporary } = prepared.clone();
    let label = format!("\"{}@{name}\"", volume.name);
    let is_sized =
        devices.contains_key(&0) && devices.values().all(|it| it.bytes() > 0 && *it == it.in_pages());
    let Some(drbd) = world.drbd(me).filter(|_| is_sized) else {
        return refuse(Errno::Invalid, format!("{label} needs a device 0, and sizes in multiples of 4K"));
    };
    let mut snapshot = Snapshot {
        of: volume.id.clone(),
        round,
        name,
        at_s,
        scheduled: false,
        temporary,
        retried: false,
        group_size: None,
        copies: Copies::IDENTICAL,
        following: Following::of_new(world.intent.level()),
        state: SnapshotState::Ready,
        resource: Taken {
            id: volume.id.clone(),
            pins: devices.clone(),
            devices,
            block_bytes: volume.sector_size.bytes().unwrap_or_default(),
            forced_blocks: volume.sector_size == SectorSize::Forced,
            drbd,
            peers: volume.peers,
        },
        on: Default::default(),
        holders: Default::default(),
    };
    // In a smaller LV, a clone's metadata would overwrite the end of the data.
    let has_all = |vg: &Vg| {
        snapshot.resource.devices.iter().all(|(nr, size)| {
            let needed = lv_size_for(size.plus(Size::PAGE), drbd, volume.peers);
            vg.snapshots.get(&snapshot.lv_name(*nr)).is_some_and(|lv| lv.size >= needed)
        })
    };
    let place = |on: &BoxName| {
        let (pool, _) = world.current(on)?.vgs.known()?.iter().find(|(_, vg)| has_all(vg))?;
        Some((on.clone(), pool.clone()))
    };
    snapshot.on = world.alive.iter().filter_map(place).collect();
    match snapshot.on.len() {
        found if found >= copies.max(1) => Ok(put(Record::Snapshot(snapshot))),
        found => refuse(
            Errno::Busy,
            format!("only {found} of {copies} boxes report the LVs of {label}: see health"),
        ),
    }
}

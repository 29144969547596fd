//! What the cluster store and DRBD have room for.

use holdfast_model::{
    drbd::{
        DrbdVersion,
        bitmaps::{NODE_IDS, Peers},
    },
    intent::{Intent, Volume},
    refusal::{Errno, Refusal},
    values::names::{BoxName, VolumeName},
};

use super::refuse;
use crate::{leader::place::replicas_max, world::World};

/// The cluster's store has room for further records.
pub(super) fn check_store(intent: &Intent, name: &VolumeName) -> Result<(), Refusal> {
    intent.why_full().map_or(Ok(()), |why| refuse(Errno::NoSpace, format!("\"{name}\" does not fit: {why}")))
}

pub(super) fn check_replicas(
    world: &World<'_>,
    me: &BoxName,
    replicas: u8,
    peers: Peers,
) -> Result<DrbdVersion, Refusal> {
    let Some(drbd) = world.drbd(me) else {
        return refuse(Errno::NotSupported, "no DRBD module is loaded on the leader: modprobe drbd there");
    };
    let max = replicas_max(drbd, peers);
    match replicas {
        0 => refuse(Errno::Invalid, "\"0\" replicas would leave no data; to remove a volume, use rmdir"),
        n if usize::from(n) <= max => Ok(drbd),
        n if drbd.is_9() && n < NODE_IDS => refuse(
            Errno::NotSupported,
            format!(
                "\"{n}\" replicas are more than DRBD {drbd} supports here: at most {max}; for more in a \
                 new volume, echo {n} > volumes/VOL/peers before you set its size"
            ),
        ),
        n => refuse(
            Errno::NotSupported,
            format!("\"{n}\" replicas are more than DRBD {drbd} supports here: at most {max}"),
        ),
    }
}

/// Copies and clients leave two node ids: for a tie-breaker, and for a copy that moves.
pub(super) fn check_legs(intent: &Intent, new: &Volume) -> Result<(), Refusal> {
    let (replicas, clients, most) = (intent.replicas_of(new), new.clients.len(), NODE_IDS - 2);
    if clients == 0 || usize::from(replicas) + clients <= most.into() {
        return Ok(());
    }
    refuse(
        Errno::NotSupported,
        format!(
            "{0} would have {replicas} replicas and {clients} clients, but DRBD supports {most} in total: \
             lower volumes/{0}/replicas, or rmdir a diskless client in the volume's on/ directory",
            new.name
        ),
    )
}

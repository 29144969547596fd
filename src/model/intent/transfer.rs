//! What one box is to send another outside of DRBD: a snapshot, or the preload of a copy that moves.
//!
//! docs/internals/transfers.md has the reasons.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    level,
    util::hex,
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

/// The first half of the round of a pass's snapshot.
const PASS_MARK: &str = "9a55e500";

/// How a snapshot follows its volume's copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Following {
    /// It follows them. One from 0.4.0 does so once it has lost a copy, or its volume has got one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_on: bool,
    /// The box that is getting it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Box<Transfer>>,
    /// For each box that has received it, the box on which those bytes were taken.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<BoxName, BoxName>,
    /// The boxes that have yet to remove its LVs from these pools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dropped: BTreeMap<BoxName, PoolName>,
    /// The boxes on which it did not fit, and the room from which on it is tried again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub needs: BTreeMap<BoxName, Size>,
    /// The source of the last transfer, if that kept failing. Another is tried first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_from: Option<BoxName>,
}

impl Following {
    /// That of a new snapshot in a cluster of this [level].
    pub fn of_new(cluster: u32) -> Self {
        Self { is_on: cluster >= level::CURRENT, ..Self::default() }
    }

    /// Nothing is recorded.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// A box may have LVs of it that [`Snapshot::on`](super::Snapshot::on) does not list.
    pub fn is_busy(&self) -> bool {
        self.transfer.is_some() || !self.dropped.is_empty()
    }

    /// The box on which this box's copy was taken. Copies of one origin have the same data.
    pub fn origin<'a>(&'a self, on: &'a BoxName) -> &'a BoxName {
        self.origins.get(on).unwrap_or(on)
    }

    /// What a box reports when it has removed the [dropped](Self::dropped) LVs of the snapshot with this key.
    pub fn dropped_key(key: &str) -> String {
        format!("{key}/dropped")
    }
}

/// The order to send a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The source.
    pub from: BoxName,
    /// The target.
    pub to: BoxName,
    /// The target's pool.
    pub pool: PoolName,
    /// That pool's [room for snapshots](crate::report::Vg::history_room) when this was ordered.
    pub room: Size,
    /// It waits for a resync on one of the boxes, or for a box to return.
    pub is_paused: bool,
}

/// The target of a planned move is filled before it becomes a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preload {
    /// The box whose copy moves.
    pub from: BoxName,
    /// The life of that copy.
    pub life: u32,
    /// The target.
    pub to: BoxName,
    /// The target's pool.
    pub pool: PoolName,
    /// Tells its LVs from those of other attempts.
    pub number: u64,
    /// How far it is.
    pub stage: Stage,
    /// DRBD 8.4: the number of the present pass, from 1 on.
    pub pass: u32,
    /// The move was held up during this pass, so it takes another.
    pub is_stale: bool,
    /// ZFS: the volume's snapshots go first.
    pub has_history: bool,
}

/// See [`Preload`]. Stages can be skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The target gets the snapshots.
    History,
    /// It gets a snapshot of the old copy, which keeps replicating.
    Pass,
    /// The old copy goes down, is outdated, and is sent once more.
    LastPass,
    /// Nothing more is sent: a full resync follows.
    Ended,
    /// The target's leg is made from the last pass, with its metadata.
    Exact,
    /// It gets new metadata.
    Resync,
}

impl Preload {
    /// The target has its leg.
    pub fn is_placed(&self) -> bool {
        matches!(self.stage, Stage::Exact | Stage::Resync)
    }

    /// The target gets or keeps the volume's snapshots.
    pub fn takes_history(&self, on: &BoxName) -> bool {
        self.has_history && &self.to == on
    }

    /// The round of the snapshot of a pass.
    pub fn round(&self, pass: u32) -> Option<VolumeId> {
        VolumeId::parse(&format!("{PASS_MARK}{:08x}", hex::crc(&format!("{} {pass}", self.number))))
    }

    /// The name of that snapshot's LV. `of`: the volume's first id.
    pub fn lv_name(&self, of: &VolumeId, pass: u32, device_nr: u16) -> Option<String> {
        Some(format!("{of}+{}.{device_nr}", self.round(pass)?))
    }

    /// The zvol that is filled, and then becomes the copy.
    pub fn zvol_name(&self, of: &VolumeId, device_nr: u16) -> String {
        incoming_name(of, &self.number.to_string(), device_nr)
    }
}

/// The name of an LV that a transfer writes into. `content` tells it from others of that volume.
pub fn incoming_name(of: &VolumeId, content: &str, device_nr: u16) -> String {
    format!("{of}+in{:08x}.{device_nr}", hex::crc(content))
}

/// The volume's first id in the name of a snapshot's LV, or of an incoming one.
pub fn volume_in(lv_name: &str) -> Option<VolumeId> {
    VolumeId::parse(lv_name.split_once('+')?.0)
}

/// The round in the name of a snapshot's LV; None unless it is that of a pass.
pub fn pass_in(lv_name: &str) -> Option<VolumeId> {
    let (round, _) = lv_name.split_once('+')?.1.split_once('.')?;
    round.starts_with(PASS_MARK).then(|| VolumeId::parse(round))?
}

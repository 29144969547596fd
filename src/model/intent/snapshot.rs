//! Snapshots as they are wanted, and what has become of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{transfer::Following, volume::Assignment};
use crate::{
    backup::is_own_snapshot,
    drbd::{DrbdVersion, bitmaps::Peers},
    storage::lv,
    values::{
        names::{BoxName, PoolName, SnapshotName, VolumeId},
        size::Size,
    },
};

/// Names the instant at which snapshots are taken, of one volume or of several.
pub type Round = VolumeId;

/// A volume as it was when this was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")] // derives inherent functions, which the impls of the traits below call
pub struct Snapshot {
    /// The volume, by [`Volume::first_id`](super::Volume::first_id).
    pub of: VolumeId,
    /// With `of`, its identity.
    pub round: Round,
    /// What the operator calls it.
    pub name: SnapshotName,
    /// When it was asked for, in seconds since 1970.
    pub at_s: u64,
    /// A schedule made it, and may remove it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scheduled: bool,
    /// It was taken for a [`LiveClone`], and is removed afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub temporary: bool,
    /// It replaces a first attempt that its boxes could not complete. There is no third.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retried: bool,
    /// It was asked of a group, which had so many volumes then. Older versions do not record this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_size: Option<usize>,
    /// What has become of it.
    pub state: SnapshotState,
    /// The resource as it was then. Its sizes say where DRBD's metadata lie in the LVs.
    pub resource: Taken,
    /// The boxes that have it, and in which pool.
    pub on: BTreeMap<BoxName, PoolName>,
    /// The boxes that hold the I/O while it is taken: all that could write. None while it is queued.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub holders: BTreeSet<BoxName>,
    /// Whether its copies are identical.
    #[serde(default, rename = "also_on", skip_serializing_if = "Copies::are_identical")]
    pub copies: Copies,
    /// How it gets to the volume's other copies.
    #[serde(default, skip_serializing_if = "Following::is_default")]
    pub following: Following,
}

/// Whether a snapshot's copies are identical. On DRBD 8.4 they differ by the writes that arrived while it was taken.
///
/// Releases before 0.4.0 took all boxes in `on` for identical. So a record of differing copies is stored with one box in
/// `on`, and the others in this field. In memory, `on` has all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copies(Option<BTreeMap<BoxName, PoolName>>);

impl Copies {
    /// They hold the same bytes.
    pub const IDENTICAL: Self = Self(None);
    /// Each is crash-consistent, and has all writes that were acknowledged before the request.
    pub const DIFFERENT: Self = Self(Some(BTreeMap::new()));

    /// Whether one can stand in for another.
    pub fn are_identical(&self) -> bool {
        self.0.is_none()
    }
}

impl Serialize for Snapshot {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.copies.are_identical() {
            return Self::serialize(self, to);
        }
        let mut others = self.on.clone();
        let on = others.pop_first().into_iter().collect();
        Self::serialize(&Self { on, copies: Copies(Some(others)), ..self.clone() }, to)
    }
}

impl<'de> Deserialize<'de> for Snapshot {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut snapshot = Self::deserialize(from)?;
        snapshot.on.extend(snapshot.copies.0.as_mut().map(std::mem::take).unwrap_or_default());
        Ok(snapshot)
    }
}

/// What a snapshot keeps of the resource that it was taken of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Taken {
    /// Its id.
    pub id: VolumeId,
    /// The sizes of its devices, from number 0 on.
    pub devices: BTreeMap<u16, Size>,
    /// [`Assignment::pins`](super::Assignment::pins)
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pins: BTreeMap<u16, Size>,
    /// [`Assignment::block_bytes`](super::Assignment::block_bytes)
    pub block_bytes: u32,
    /// [`Assignment::forced_blocks`]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced_blocks: bool,
    /// The DRBD that it ran on: the metadata of 9 are larger.
    pub drbd: DrbdVersion,
    /// [`Volume::peers`](super::Volume::peers): more of them make the metadata larger, too.
    #[serde(default, skip_serializing_if = "Peers::is_usual")]
    pub peers: Peers,
}

impl Taken {
    /// The resource as it is assigned now.
    pub fn of(a: &Assignment, drbd: DrbdVersion) -> Self {
        Self {
            id: a.id.clone(),
            devices: a.devices().collect(),
            pins: a.pins.clone(),
            block_bytes: a.block_bytes,
            forced_blocks: a.forced_blocks,
            peers: a.peers,
            drbd,
        }
    }

    /// How much of one of its LVs is the device, and not DRBD's metadata.
    pub fn data_in(&self, device_nr: u16, lv: Size) -> Size {
        self.pins.get(&device_nr).copied().unwrap_or_else(|| lv::data_in(lv, self.drbd, self.peers))
    }
}

/// What has become of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotState {
    /// The boxes are at it.
    Taking,
    /// All of its LVs are taken.
    Ready,
    /// It is of no use, and its LVs are removed: one sentence.
    Failed(String),
    /// It is not shown any more. The record goes with its last LV.
    Removed,
}

impl Snapshot {
    /// The key that it is kept under.
    pub fn key(of: &VolumeId, round: &Round) -> String {
        ["snapshot/", of.as_str(), "/", round.as_str()].concat()
    }

    /// It is there, or is being made.
    pub fn is_kept(&self) -> bool {
        matches!(self.state, SnapshotState::Taking | SnapshotState::Ready)
    }

    /// The box has it, is getting it, or has yet to drop it.
    pub fn may_be_on(&self, on: &BoxName) -> bool {
        let Following { transfer, dropped, .. } = &self.following;
        self.on.contains_key(on)
            || dropped.contains_key(on)
            || transfer.as_ref().is_some_and(|it| &it.to == on)
    }

    /// Neither a schedule nor a backup removes it.
    pub fn is_manual(&self) -> bool {
        !self.scheduled && !is_own_snapshot(self.name.as_str())
    }

    /// It is accepted, and waits for its turn. Boxes of every version do nothing about it meanwhile.
    pub fn is_queued(&self) -> bool {
        self.state == SnapshotState::Taking && self.holders.is_empty()
    }

    /// The LV of one of its devices. No volume's name has a `+`.
    pub fn lv_name(&self, device_nr: u16) -> String {
        format!("{}+{}.{device_nr}", self.of, self.round)
    }

    /// Those of all its devices.
    pub fn lv_names(&self) -> impl Iterator<Item = String> {
        self.resource.devices.keys().map(|nr| self.lv_name(*nr))
    }

    /// The same in another state. Nobody holds I/O for it any more.
    pub fn in_state(&self, state: SnapshotState) -> Self {
        Self { state, holders: BTreeSet::new(), ..self.clone() }
    }
}

/// How a volume goes back to one of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Rollback {
    /// It will, once the snapshot of what is there now is ready.
    Waits {
        /// The snapshot that it goes back to.
        to: Round,
        /// The one that is taken before. It is the volume's next id, too.
        after: Round,
    },
    /// It did not, and stays as it was: one sentence.
    Failed(String),
}

/// A volume is to start as a copy of another that may be in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveClone {
    /// The source, by [`Volume::first_id`](super::Volume::first_id).
    pub of: VolumeId,
    /// Of the temporary snapshot.
    pub round: Round,
    /// When it was requested, in seconds since 1970.
    pub at_s: u64,
    /// Why the leader gave up: one sentence.
    pub failure: Option<String>,
}

//! How far one volume is, as this box sees it. Its cost does not depend on the number of volumes.
//!
//! What must not go in: counters, since each change wakes those who wait, and anything that only root may read.

use holdfast_core::{
    status::{
        self,
        services::{Serving, failed_migration, serving},
        state,
        words::{Pending, VolumeState},
    },
    world::view::View,
};
use holdfast_model::{
    intent::Duty,
    step::lane,
    util::ascii,
    values::names::{BoxName, VolumeName},
};
use serde::{Deserialize, Serialize};

use crate::{args::Args, read_volume, services::ordered_box};

/// What a command decides by while it waits for a volume or fills it. The sentences are ASCII, and are only shown.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// The volume.
    pub name: VolumeName,
    /// The first word of its `state`.
    pub state: VolumeState,
    /// The whole line.
    pub detail: String,
    /// As in `pending`.
    pub pending: Vec<Pending>,
    /// A write to it is accepted, and comes into force when its value has ended.
    #[serde(default)]
    pub staged: bool,
    /// As in `error`.
    pub error: String,
    /// When this box refused the last write to it, if that was a moment ago, in milliseconds since 1970.
    pub refused_at_ms: Option<u64>,
    /// Why its rollback has failed.
    pub rollback_failure: Option<String>,
    /// The first line of `serving`.
    pub service: Option<Serving>,
    /// The box in `serve-on`.
    pub serve_on: Option<BoxName>,
    /// The target of its guest's last migration, if that has failed, and a sentence about it.
    pub failed_migration: Option<(BoxName, String)>,
    /// As in `used-by`.
    pub users: Vec<BoxName>,
    /// Two boxes may have it open.
    pub two_primaries: bool,
    /// A copy is moving, or is on a box that is being emptied. `pending` hides the latter.
    pub may_move: bool,
    /// A copy may lack blocks until it is verified.
    pub unverified: bool,
    /// Whether this box's `role` is primary; None if the volume is not on this box.
    pub primary_here: Option<bool>,
    /// This box runs DRBD 9, which needs no request for that role.
    pub promotes_by_opening: bool,
    /// It can be opened on this box.
    pub opens_here: bool,
    /// This box's copy waits for the check of its thin pool.
    pub checked_here: bool,
}

impl Progress {
    /// None if there is no such volume.
    pub fn of(view: &View, name: &str) -> Option<Self> {
        let args =
            &Args { volume: name, on: view.me.as_ref().map_or("", BoxName::as_str), ..Args::default() };
        let (volume, a) = (args.volume(view)?, args.assignment(view));
        let (state, pending) = (state::volume_state(view, volume), status::pending(view, volume));
        let is_emptied =
            |on| view.intent.members.get(on).is_none_or(|it| it.leaving || it.duty == Duty::Drain);
        let migration = volume.wanted_service().and_then(|it| it.failed.as_ref().zip(failed_migration(it)));

        Some(Self {
            name: volume.name.clone(),
            state: state.kind(),
            detail: ascii::line(&state::line_of(view, volume, &state)),
            staged: view.intent.staged.as_ref().is_some_and(|it| it.changes(&volume.name)),
            error: ascii::line(&read_volume::error(view, args)?),
            refused_at_ms: view.refused_writes.get(&lane(name)).copied(),
            rollback_failure: status::snapshots::rollback_failure(volume).map(|why| ascii::line(&why)),
            service: serving(view, volume)
                .map(|it| Serving { reason: it.reason.as_deref().map(ascii::line), ..it }),
            serve_on: ordered_box(volume).cloned(),
            failed_migration: migration.map(|(failed, why)| (failed.on.clone(), ascii::line(&why))),
            users: a.map(|a| read_volume::users(view, a)).unwrap_or_default(),
            two_primaries: volume.permits_two_primaries(),
            may_move: state.kind() == VolumeState::Moving
                || pending.contains(&Pending::Move)
                || view.intent.boxes_of(volume).into_iter().any(is_emptied),
            unverified: a.is_some_and(|a| !a.unverified.is_empty()),
            primary_here: args.part(view).map(|_| read_volume::is_primary(view, args)),
            promotes_by_opening: read_volume::promotes_by_opening(view, args),
            opens_here: a.is_some_and(|a| status::is_open_here(view, a)),
            checked_here: a.is_some_and(|a| status::is_checked_here(view, a)),
            pending,
        })
    }

    /// Whether the box with this name has it in use.
    pub fn is_used_on(&self, on: &str) -> bool {
        self.users.iter().any(|user| user.as_str() == on)
    }

    /// The text of `used-by`.
    pub fn used_by(&self) -> String {
        read_volume::names_or_dash(&self.users)
    }
}

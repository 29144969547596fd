//! What ends after a time: counted by whoever leads. A new leader begins to count anew, so it lasts longer,
//! never shorter.

mod last_passes;
mod services;
pub(super) mod snapshots;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::{Change, Record, Txn, Volume},
    service::Service,
    values::names::{BoxName, VolumeId},
};

use super::{Context, Leadership, MetaVote};
use crate::leader::{
    admit::staging::unstage, assign::Tip, dual_primary::former_primary, locality, overwritten, recreate,
    trash::grow_older, verify,
};
use snapshots::SnapshotLooks;

/// The age of what is in the trash is counted so often at least.
const COUNT_EVERY_S: u64 = 3_600;
/// And so often in `trash-keep`.
const COUNTS: u64 = 24;

/// Which volumes are to be compared is looked at so often.
const CHECKS_EVERY_MS: u64 = 60_000;

/// How often the leader looks for [evidence](holdfast_model::storage::evidence).
const EVIDENCE_EVERY_MS: u64 = 5_000;

/// How often the leader looks for boxes that use a volume without a copy.
const USERS_EVERY_MS: u64 = 10_000;

/// A new volume waits this long for the box that creates it.
const CREATOR_AWAY_MS: u64 = 60_000;

/// DRBD 8.4: how long the target of a migration has to open the device, and the source to close it.
const HANDOVER_MS: u64 = 60_000;

/// A staged request comes into force after so long if its writer's box is gone. After an election, that box may only seem so.
const WRITER_AWAY_MS: u64 = 1_000;
/// And after so long in any case: its daemon may have restarted.
const STAGED_MAX_MS: u64 = 5_000;

/// What is counted on the clock of this box. Each timer gets the tip while this box decides, and returns what
/// is to be committed.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// How long removed volumes have been kept is counted up to then.
    trash_ms: u64,
    /// The volumes that two boxes may have open at once, with when that was asked, and since when it has been
    /// counted.
    two_primaries: BTreeMap<(VolumeId, u64), u64>,
    /// DRBD 8.4: since when each box has stayed Primary of a volume whose role has moved.
    handovers: BTreeMap<(VolumeId, BoxName), u64>,
    /// Since when each box has used a volume without a copy, and when that is looked at next.
    remote_users: BTreeMap<(VolumeId, BoxName), u64>,
    users_ms: u64,
    /// When this box last heard no majority of the members.
    cut_off_ms: u64,
    /// When it is looked at next which volumes are to be compared.
    checks_ms: u64,
    /// The evidence that had no record at the last look, and when the next one is due.
    evidence: BTreeSet<overwritten::Found>,
    evidence_ms: u64,
    /// Each service's record, and since when it has been so.
    services: BTreeMap<VolumeId, (Service, u64)>,
    /// When they are looked at next.
    services_ms: u64,
    snapshots: SnapshotLooks,
    /// The token of the staged request, and since when it has been seen.
    staged: Option<(u64, u64)>,
}

impl Leadership {
    /// Runs each timer but those of services and snapshots. Each sees the commits of those before it.
    pub(in crate::node) fn run_timers(&mut self, cx: &Context<'_>, vote: MetaVote) {
        self.run(|_, tip| unless_empty(cx.silence.updates(&cx.world_at(tip?), cx.now_ms)));
        if !cx.silence.is_empty() && !self.awaits_copy(cx) && !vote.is_awaited {
            self.run(|_, tip| check_creators(cx, tip?));
        }
        self.run(|timers, tip| timers.check_trash(cx, tip));
        self.run(|timers, tip| timers.check_two_primaries(cx, tip));
        self.run(|timers, tip| timers.check_handovers(cx, tip));
        let has_room = self.has_room(cx, vote);
        self.run(|timers, tip| timers.follow_users(cx, tip, has_room));
        self.run(|timers, tip| timers.schedule_verification(cx, tip?));
        self.run(|_, tip| verify_interrupted(cx, tip?));
        self.run(|timers, tip| timers.check_evidence(cx, tip?));
    }

    /// Moves the services that are due. It goes on counting while the lead is handed over.
    pub(in crate::node) fn place_services(&mut self, cx: &Context<'_>, vote: MetaVote, has_news: bool) {
        let has_room = self.has_room(cx, vote);
        let tip = self.lead.tip().filter(|_| self.leads());
        if let Some(txn) = self.timers.place_services(cx, tip, has_news, has_room) {
            self.commit(txn, Vec::new());
        }
    }

    pub(in crate::node) fn check_snapshots(&mut self, cx: &Context<'_>) {
        self.run(|timers, tip| timers.snapshots.look(cx, tip));
    }

    /// A request is staged, so nothing else may be committed.
    pub(in crate::node) fn has_staged(&self) -> bool {
        self.tip().is_some_and(|tip| tip.intent.staged.is_some())
    }

    /// Puts a staged request in force whose writer's box does not end it.
    pub(in crate::node) fn end_abandoned_value(&mut self, cx: &Context<'_>, vote: MetaVote) {
        let has_room = self.has_room(cx, vote);
        self.run(|timers, tip| timers.check_staged(cx, tip.filter(|_| has_room)));
    }

    fn run(&mut self, timer: impl FnOnce(&mut Timers, Option<&Tip>) -> Option<Txn>) {
        if let Some(txn) = timer(&mut self.timers, self.lead.deciding()) {
            self.commit(txn, Vec::new());
        }
    }
}

fn unless_empty(txn: Txn) -> Option<Txn> {
    (!txn.is_empty()).then_some(txn)
}

/// A volume whose creating box is lost starts over on the others.
fn check_creators(cx: &Context<'_>, tip: &Tip) -> Option<Txn> {
    let (world, drbd) = (cx.world_at(tip), cx.mine.drbd_version?);
    let is_lost = |on: &BoxName| {
        world.is_evicted(on) || cx.silence.since_ms(on).is_some_and(|ms| cx.now_ms >= ms + CREATOR_AWAY_MS)
    };
    tip.open_volumes().find_map(|it| recreate::without_lost_box(&world, it, is_lost, cx.now_s, drbd))
}

/// A copy whose resync was interrupted is verified as soon as it can be.
fn verify_interrupted(cx: &Context<'_>, tip: &Tip) -> Option<Txn> {
    let mut open = tip.open_volumes().filter_map(|volume| tip.intent.assignments.get(&volume.id));
    open.find(|a| !a.unverified.is_empty())?;
    let next = verify::next(&cx.world_at(tip), cx.mine.drbd_version?, cx.now_s, true)?;
    Some(vec![Change::Put(Record::Assignment(next))])
}

impl Timers {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { trash_ms: now_ms, users_ms: now_ms, cut_off_ms: now_ms, ..Self::default() }
    }

    fn check_staged(&mut self, cx: &Context<'_>, tip: Option<&Tip>) -> Option<Txn> {
        let seen = self.staged.take();
        let (intent, staged) = tip.and_then(|tip| Some((&tip.intent, tip.intent.staged.as_ref()?)))?;
        let (token, since_ms) =
            seen.filter(|seen| seen.0 == staged.token).unwrap_or((staged.token, cx.now_ms));
        self.staged = Some((token, since_ms));

        let wait_ms = if cx.world.alive.contains(&staged.by) { STAGED_MAX_MS } else { WRITER_AWAY_MS };
        (cx.now_ms >= since_ms + wait_ms).then(|| unstage(intent, token, true))
    }

    /// Removed volumes that have been kept for long enough go.
    fn check_trash(&mut self, cx: &Context<'_>, tip: Option<&Tip>) -> Option<Txn> {
        let counted_ms = std::mem::replace(&mut self.trash_ms, cx.now_ms);
        let tip = tip?;
        let cluster = tip.intent.cluster.as_ref().filter(|_| !tip.intent.trash.is_empty())?;
        let passed_s = cx.now_ms.saturating_sub(counted_ms) / 1_000;
        if passed_s < (cluster.trash_keep_s / COUNTS).clamp(1, COUNT_EVERY_S) {
            self.trash_ms = counted_ms;
            return None;
        }
        Some(grow_older(&tip.intent, passed_s))
    }

    /// Volumes that two boxes may have open at once are for one again.
    fn check_two_primaries(&mut self, cx: &Context<'_>, tip: Option<&Tip>) -> Option<Txn> {
        let Some(tip) = tip else {
            self.two_primaries.clear();
            return None;
        };
        let asked = tip.open_volumes().filter(|volume| volume.two_primaries_s > 0);
        let counted = std::mem::take(&mut self.two_primaries);
        let mut over = Vec::new();
        for volume in asked {
            let key = (volume.id.clone(), volume.two_primaries_at_s);
            let since_ms = counted.get(&key).copied().unwrap_or(cx.now_ms);
            if cx.now_ms.saturating_sub(since_ms) / 1_000 < volume.two_primaries_s {
                self.two_primaries.insert(key, since_ms);
            } else {
                over.push(Change::Put(Record::Volume(Volume { two_primaries_s: 0, ..volume.clone() })));
            }
        }
        unless_empty(over)
    }

    /// DRBD 8.4: nobody announces the end of a migration, and only a demotion tells whether a device is closed. So a box that
    /// keeps it open gets the role back, and the other one is tried. A permission with a time limit defers that.
    fn check_handovers(&mut self, cx: &Context<'_>, tip: Option<&Tip>) -> Option<Txn> {
        let counted = std::mem::take(&mut self.handovers);
        let tip = tip?;
        let world = cx.world_at(tip);

        let mut returned = Vec::new();
        for volume in tip.open_volumes().filter(|it| it.two_primaries_s == 0 && it.wanted_service().is_none())
        {
            let a = tip.intent.assignments.get(&volume.id).filter(|a| a.two_primaries);
            let Some(former) = a.and_then(|a| former_primary(&world, a, volume)) else { continue };
            let key = (volume.id.clone(), former.clone());
            let since_ms = counted.get(&key).copied().unwrap_or(cx.now_ms);
            if cx.now_ms < since_ms + HANDOVER_MS {
                self.handovers.insert(key, since_ms);
            } else {
                let volume = Volume { primary: Some(former.clone()), ..volume.clone() };
                returned.push(Change::Put(Record::Volume(volume)));
            }
        }
        unless_empty(returned)
    }

    /// The clock for [`locality::follow`]. A box gets one copy at a time, so that the next sees the space that it takes.
    fn follow_users(&mut self, cx: &Context<'_>, tip: Option<&Tip>, has_room: bool) -> Option<Txn> {
        let Some(tip) = tip else {
            self.remote_users.clear();
            return None;
        };
        if cx.now_ms < self.users_ms || !has_room {
            return None;
        }
        self.users_ms = cx.now_ms + USERS_EVERY_MS;
        let (counted, drbd) = (std::mem::take(&mut self.remote_users), cx.mine.drbd_version);
        let is_wanted = tip.intent.groups.values().any(|group| group.local_after_s.is_some());
        let drbd = drbd.filter(|drbd| is_wanted && drbd.is_9())?;

        let world = cx.world_at(tip);
        let busy =
            BTreeSet::from_iter(tip.intent.volumes.values().filter_map(|it| it.automatic_aim()).flatten());
        let mut moved = None;
        for volume in tip.intent.volumes.values() {
            let Some((user, wait_s)) = locality::remote_user(&world, volume) else { continue };
            let key = (volume.id.clone(), user.clone());
            let since_ms = counted.get(&key).copied().unwrap_or(cx.now_ms);
            self.remote_users.insert(key, since_ms);
            let is_due = cx.now_ms.saturating_sub(since_ms) / 1_000 >= wait_s;
            if is_due && moved.is_none() && !busy.contains(user) {
                moved = locality::follow(&world, volume, user, drbd);
            }
        }
        Some(vec![Change::Put(Record::Volume(moved?))])
    }

    /// The clock for [`verify::next`].
    fn schedule_verification(&mut self, cx: &Context<'_>, tip: &Tip) -> Option<Txn> {
        if cx.now_ms < self.checks_ms {
            return None;
        }
        self.checks_ms = cx.now_ms + CHECKS_EVERY_MS;
        let next = verify::next(&cx.world_at(tip), cx.mine.drbd_version?, cx.now_s, false)?;
        Some(vec![Change::Put(Record::Assignment(next))])
    }

    /// Records or removes evidence. A handler that was late removes its snapshot again, so only one that the last
    /// look has seen too is recorded.
    fn check_evidence(&mut self, cx: &Context<'_>, tip: &Tip) -> Option<Txn> {
        if cx.now_ms < self.evidence_ms {
            return None;
        }
        self.evidence_ms = cx.now_ms + EVIDENCE_EVERY_MS;
        let world = cx.world_at(tip);

        let before = std::mem::replace(&mut self.evidence, overwritten::unrecorded(&world));
        let record =
            before.intersection(&self.evidence).find_map(|it| overwritten::record(&world, it, cx.now_s));
        unless_empty(record.into_iter().chain(overwritten::yielding(&world)).collect())
    }
}

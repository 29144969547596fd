//! What ends after a time: counted by whoever leads. A new leader begins to count anew, so it lasts longer,
//! never shorter.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Change, Record, Volume},
    values::names::BoxName,
};

use crate::{
    leader::{dual_primary::former_primary, locality, recreate, trash::grow_older, verify},
    node::{Lead, Node},
    world::World,
};

/// The age of what is in the trash is counted so often at least.
const COUNT_EVERY_S: u64 = 3_600;
/// And so often in `trash-keep`.
const COUNTS: u64 = 24;

/// Which volumes are to be compared is looked at so often.
const CHECKS_EVERY_MS: u64 = 60_000;

/// How often the leader looks for boxes that use a volume without a copy.
const USERS_EVERY_MS: u64 = 10_000;

/// A new volume waits this long for the box that creates it.
const CREATOR_AWAY_MS: u64 = 60_000;

/// DRBD 8.4: how long the target of a migration has to open the device, and the source to close it.
const HANDOVER_MS: u64 = 60_000;

impl Node {
    pub(in crate::node) fn check_silent(&mut self) {
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.silence.look(&world, self.now_ms, self.now_s);
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        let txn = self.silence.updates(&World { intent: &tip.intent, ..world }, self.now_ms);
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
    }

    /// A volume whose creating box is lost starts over on the others.
    pub(in crate::node) fn check_creators(&mut self) {
        if self.silence.is_empty() || self.awaits_copy() || self.awaits_votes() {
            return;
        }
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        let world = World { intent: &tip.intent, ..self.world() };
        let is_lost = |on: &BoxName| {
            let silent = self.silence.since_ms(on);
            world.is_given_up(on) || silent.is_some_and(|since_ms| self.now_ms >= since_ms + CREATOR_AWAY_MS)
        };
        let txn = self.mine().drbd_version.and_then(|drbd| {
            tip.open_volumes()
                .find_map(|it| recreate::without_lost_box(&world, it, is_lost, self.now_s, drbd))
        });
        if let Some(txn) = txn {
            self.commit(txn, Vec::new());
        }
    }

    /// Removed volumes that have been kept for long enough go.
    pub(in crate::node) fn check_trash(&mut self) {
        let counted_ms = std::mem::replace(&mut self.timers.trash_ms, self.now_ms);
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        let Some(cluster) = tip.intent.cluster.as_ref().filter(|_| !tip.intent.trash.is_empty()) else {
            return;
        };
        let passed_s = self.now_ms.saturating_sub(counted_ms) / 1_000;
        if passed_s < (cluster.trash_keep_s / COUNTS).clamp(1, COUNT_EVERY_S) {
            self.timers.trash_ms = counted_ms;
            return;
        }
        let txn = grow_older(&tip.intent, passed_s);
        self.commit(txn, Vec::new());
    }

    /// Volumes that two boxes may have open at once are for one again.
    pub(in crate::node) fn check_two_primaries(&mut self) {
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else {
            return self.timers.two_primaries.clear();
        };
        let asked = tip.open_volumes().filter(|volume| volume.two_primaries_s > 0);
        let counted = std::mem::take(&mut self.timers.two_primaries);
        let mut over = Vec::new();
        for volume in asked {
            let key = (volume.id.clone(), volume.two_primaries_at_s);
            let since_ms = counted.get(&key).copied().unwrap_or(self.now_ms);
            if self.now_ms.saturating_sub(since_ms) / 1_000 < volume.two_primaries_s {
                self.timers.two_primaries.insert(key, since_ms);
            } else {
                over.push(Change::Put(Record::Volume(Volume { two_primaries_s: 0, ..volume.clone() })));
            }
        }
        if !over.is_empty() {
            self.commit(over, Vec::new());
        }
    }

    /// DRBD 8.4: nobody announces the end of a migration, and only a demotion tells whether a device is closed. So a box that
    /// keeps it open gets the role back, and the other one is tried. A permission with a time limit defers that.
    pub(in crate::node) fn check_handovers(&mut self) {
        let counted = std::mem::take(&mut self.timers.handovers);
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        let world = World { intent: &tip.intent, reports: &self.reports, alive: &self.alive };

        let mut returned = Vec::new();
        for volume in tip.open_volumes().filter(|it| it.two_primaries_s == 0 && it.wanted_service().is_none())
        {
            let a = tip.intent.assignments.get(&volume.id).filter(|a| a.two_primaries);
            let Some(former) = a.and_then(|a| former_primary(&world, a, volume)) else { continue };
            let key = (volume.id.clone(), former.clone());
            let since_ms = counted.get(&key).copied().unwrap_or(self.now_ms);
            if self.now_ms < since_ms + HANDOVER_MS {
                self.timers.handovers.insert(key, since_ms);
            } else {
                let volume = Volume { primary: Some(former.clone()), ..volume.clone() };
                returned.push(Change::Put(Record::Volume(volume)));
            }
        }
        if !returned.is_empty() {
            self.commit(returned, Vec::new());
        }
    }

    /// The clock for [`locality::follow`]. A box gets one copy at a time, so that the next sees the space that it takes.
    pub(in crate::node) fn follow_users(&mut self) {
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else {
            return self.timers.remote_users.clear();
        };
        if self.now_ms < self.timers.users_ms || !self.has_room() {
            return;
        }
        self.timers.users_ms = self.now_ms + USERS_EVERY_MS;
        let (counted, drbd) = (std::mem::take(&mut self.timers.remote_users), self.mine().drbd_version);
        let is_wanted = tip.intent.groups.values().any(|group| group.local_after_s.is_some());
        let Some(drbd) = drbd.filter(|drbd| is_wanted && drbd.is_9()) else { return };

        let world = World { intent: &tip.intent, reports: &self.reports, alive: &self.alive };
        let busy =
            BTreeSet::from_iter(tip.intent.volumes.values().filter_map(|it| it.automatic_aim()).flatten());
        let mut moved = None;
        for volume in tip.intent.volumes.values() {
            let Some((user, wait_s)) = locality::remote_user(&world, volume) else { continue };
            let key = (volume.id.clone(), user.clone());
            let since_ms = counted.get(&key).copied().unwrap_or(self.now_ms);
            self.timers.remote_users.insert(key, since_ms);
            let is_due = self.now_ms.saturating_sub(since_ms) / 1_000 >= wait_s;
            if is_due && moved.is_none() && !busy.contains(user) {
                moved = locality::follow(&world, volume, user, drbd);
            }
        }
        if let Some(volume) = moved {
            self.commit(vec![Change::Put(Record::Volume(volume))], Vec::new());
        }
    }

    /// The clock for [`verify::next`].
    pub(in crate::node) fn schedule_verification(&mut self) {
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        if self.now_ms < self.timers.checks_ms {
            return;
        }
        self.timers.checks_ms = self.now_ms + CHECKS_EVERY_MS;
        let world = World { intent: &tip.intent, ..self.world() };
        if let Some(next) = self.mine().drbd_version.and_then(|drbd| verify::next(&world, drbd, self.now_s)) {
            self.commit(vec![Change::Put(Record::Assignment(next))], Vec::new());
        }
    }
}

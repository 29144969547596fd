//! The lead by an operator's order, where no majority can be asked: of two boxes, the one that is left; of
//! more, one that is left when the majority is lost for good.
//!
//! There is no record of the order: the write that gives it waits for its answer, at most ten seconds, and
//! while it waits this box may lead. When it does, its first commit names it, and the write is answered like
//! one of what is so already. Where a majority was lost, or no good copy of the cluster's store is in reach,
//! this box goes on with one copy of it, its own: that is known here only, and given up when a leader is
//! heard, until it leads itself. A copy is forced, or made, only where no good one is in reach: what the
//! boxes know in their own stores is put in.

use std::sync::Arc;

use crate::core::{
    leader::{replicas, voting::voted_for_away},
    model::{
        drbd::{
            ConnectionState, DiskState, Role,
            bitmaps::Peers,
            numbers::{META_NAME, META_SIZE},
        },
        intent::{Assignment, Change, Check, Checking, Intent, Leg, Record},
        refusal::{Errno, Refusal},
        report::Vg,
        storage::lv::lv_size_for,
        values::{
            date::utc,
            names::{BoxName, PoolName, VolumeId},
        },
    },
    node::{Node, state::Lead},
    world::{
        inactive_replicas::asleep,
        links::{can_win, may_win},
        replica::Replica,
    },
};

/// What this box leads with.
#[derive(Debug)]
pub(in crate::core::node) enum Means {
    /// Its copy of the cluster's store, which is good.
    Copy,
    /// Its copy, which is Outdated or was to leave: others went on without it.
    OldCopy,
    /// A new one in this pool.
    NewCopy(PoolName),
}

fn no<T>(errno: Errno, text: String) -> Result<T, Refusal> {
    Err(Refusal::new(errno, text))
}

impl Node {
    /// Whether `name` may lead by order, asked on this box, which does not know a leader.
    pub(in crate::core::node) fn may_take_over(&self, name: &BoxName) -> Result<(), Refusal> {
        if name != &self.me {
            return no(
                Errno::Invalid,
                format!(
                    "this is {0}, not {name}: run `holdfast takeover` on the box that should become \
                     leader; running it here makes {0} the leader",
                    self.me
                ),
            );
        }
        self.takeover().map(drop)
    }

    /// What it means when this box takes over now, in lines of which the first begins with its name; or why
    /// it cannot.
    pub(in crate::core::node) fn takeover(&self) -> Result<(Means, Vec<String>), Refusal> {
        let me = &self.me;
        let (Some(cluster), Some(meta)) = (&self.intent.cluster, self.intent.meta()) else {
            return no(Errno::NotPermitted, format!("{me} knows no cluster yet, so it cannot take over"));
        };
        if let Some(removed) = self.removed() {
            return no(Errno::NotPermitted, removed);
        }
        if let Some(leader) = &self.leader {
            return no(
                Errno::Busy,
                format!(
                    "{leader} leads and is reachable, so no takeover is needed; to change the leader: echo \
                     BOX > preferred-leader; if the leader failed just now, try again in 20 seconds"
                ),
            );
        }
        let heard = self.alive.iter().filter(|name| *name != me);
        let heard = heard.filter_map(|name| Some((name, self.reports.get(name)?.leader.as_ref()?)));
        if let Some((by, leader)) = heard.into_iter().find(|(_, leader)| *leader != me) {
            return no(
                Errno::Busy,
                format!(
                    "{by} hears from the leader, {leader}, so the leader is still running: repair the \
                     network between {leader} and {me}"
                ),
            );
        }
        let no_copy = self.has_lost_copies(meta);
        let lost = no_copy || self.has_lost_majority(meta);
        if self.elects(meta) && !lost {
            // On 8.4 all boxes vote, on 9 those where the cluster's store is.
            let voters =
                if meta.fenced { words(self.intent.members.keys()) } else { words(meta.legs.keys()) };
            if self.lacks_majority(meta) {
                return no(
                    Errno::NotPermitted,
                    format!(
                        "no takeover is possible yet: the voters ({voters}) have just lost their majority, \
                         and may regain it; if the unreachable ones are permanently lost, run holdfast \
                         takeover again in 15 seconds"
                    ),
                );
            }
            return no(
                Errno::NotPermitted,
                format!(
                    "no takeover is needed: a leader is elected automatically once a majority of these \
                     boxes is connected: {voters}"
                ),
            );
        }
        let mut others: Vec<_> = meta.replicas().filter(|name| *name != me).collect();
        if lost && others.is_empty() {
            others = meta.legs.keys().filter(|name| *name != me).collect();
        }
        if others.is_empty() && no_copy {
            others = self.intent.members.keys().filter(|name| *name != me).collect();
        } else if others.is_empty() {
            return no(
                Errno::NotPermitted,
                format!("{me} is the only box that can lead, and becomes leader automatically"),
            );
        }
        if let Some((other, why)) = asleep(&self.world(), meta, Some(me)).into_iter().next() {
            return no(
                Errno::Busy,
                format!(
                    "the copy of the cluster store on {other} still exists, and may be the newest: {why}; \
                     to discard that copy, switch {other} off first"
                ),
            );
        }
        let means = self.means(meta)?;
        let last = &cluster.leader;
        let instead = match last == me {
            true => "without waiting for the other copy".to_owned(),
            false => format!("instead of {last}, the last or designated leader"),
        };
        let mut lines = vec![format!("{me} can lead, {instead}")];
        let one_of = if others.len() > 1 { "one of " } else { "" };
        let others = words(others.into_iter());
        lines.extend(self.away_lines());
        if self.mine().resource(&meta.resource).is_some_and(|r| r.is_frozen_by("fencing")) {
            lines.push(format!(
                "frozen: the cluster store waits for the copy on {others}; a takeover resumes I/O without that copy"
            ));
        }
        let disk = self.meta_disk(meta).unwrap_or_default();
        lines.push(match &means {
            Means::Copy => format!(
                "copy: this box's copy of the cluster store is {disk} as far as this box knows; {}",
                self.met_words(meta, &others)
            ),
            Means::OldCopy => format!(
                "copy: no UpToDate copy of the cluster store is reachable; a takeover uses this box's \
                 {disk} copy, and updates it from the records cached on the reachable boxes"
            ),
            Means::NewCopy(pool) => format!(
                "copy: no UpToDate copy of the cluster store is reachable; in a takeover, a new one is \
                 created here in pool {pool}, from the records cached on the reachable boxes"
            ),
        });
        if let Some((side, voters)) = voted_for_away(&self.world(), meta) {
            lines.push(format!(
                "votes: {} voted to continue with the copy on {side}, which received writes after this \
                 box's copy disconnected",
                words(voters.into_iter())
            ));
        }
        lines.push(format!(
            "risk: requests that {others} acknowledged are lost if they did not reach this box; examples \
             are creating, growing or removing a volume, and adding a box"
        ));
        lines.push(format!(
            "risk: if {one_of}{others} is running but unreachable from here, there will be two leaders \
             (split brain of the cluster store): first make sure that it is off"
        ));
        if let Some(preferred) = cluster.preferred.as_ref().filter(|name| *name != me) {
            lines.push(format!(
                "later: {preferred} is in preferred-leader, so it leads again when it is back"
            ));
        }
        lines.push("what is stored in the volumes is not changed by a takeover".to_owned());
        Ok((means, lines))
    }

    /// Nobody has led for a while, and no box that is there and would lead has a good copy of the cluster's store.
    fn has_lost_copies(&self, meta: &Assignment) -> bool {
        use DiskState::{Diskless, Failed, Inconsistent, Outdated};
        let is_lost = |(name, leg): (&BoxName, &Leg)| {
            let is_out = self.links.out.get(name).is_some_and(|stamp| *stamp > self.intent.stamp);
            let Some(report) = self.world().current(name).filter(|_| !is_out) else { return true };
            let Some(drbd) = report.drbd.known() else { return false };
            if let Some(resource) = drbd.get(&meta.resource) {
                let lost = |disk| matches!(disk, Outdated | Inconsistent | Diskless | Failed);
                return resource.devices.values().all(|device| lost(device.disk));
            }
            // It may only not be up.
            let Some(vgs) = report.vgs.known() else { return false };
            let vg = leg.pool.as_ref().and_then(|pool| Some((pool, vgs.get(pool)?)));
            vg.is_none_or(|(pool, vg)| {
                let lv = report.lv(pool, &meta.id, leg.life);
                lv.is_none_or(|lv| vg.partial.contains(&lv.name))
            })
        };
        self.adrift && meta.legs.iter().filter(|(_, leg)| leg.pool.is_some()).all(is_lost)
    }

    /// With what this box can lead.
    fn means(&self, meta: &Assignment) -> Result<Means, Refusal> {
        let me = &self.me;
        if self.intent.members.get(me).is_none_or(|member| member.leaving) {
            return no(
                Errno::NotPermitted,
                format!("{me} is not a member, or is being removed, so it cannot lead"),
            );
        }
        if self.has_lost_copies(meta) {
            self.means_without_copy(meta)
        } else {
            self.check_copy(meta).map(|()| Means::Copy)
        }
    }

    fn means_without_copy(&self, meta: &Assignment) -> Result<Means, Refusal> {
        let me = &self.me;
        let mut others = self.alive.iter().filter(|name| *name != me);
        let uses = |name: &&BoxName| {
            let resource = self.reports.get(*name).and_then(|report| report.resource(&meta.resource));
            resource.is_some_and(|resource| resource.role == Role::Primary)
        };
        if let Some(name) = others.find(uses) {
            return no(
                Errno::Busy,
                format!("{name} has the cluster store in use: switch that box off before a takeover"),
            );
        }
        let own = meta.legs.get(me).and_then(|leg| leg.pool.as_ref());
        let mut peers = self.mine().resource(&meta.resource).into_iter().flat_map(|r| r.peers.values());
        let has_source =
            peers.any(|peer| peer.is_connected() && peer.disk().is_some_and(DiskState::has_data));
        match (own, self.meta_disk(meta)) {
            (Some(pool), _) if !meta.born => return Ok(Means::NewCopy(pool.clone())),
            (Some(_), Some(DiskState::Outdated)) => return Ok(Means::OldCopy),
            // It is as good as none.
            (Some(pool), Some(DiskState::Inconsistent)) if !has_source => {
                return Ok(Means::NewCopy(pool.clone()));
            }
            (Some(_), disk) => {
                return no(
                    Errno::NotPermitted,
                    format!(
                        "no good copy of the cluster store is reachable, and the copy on {me} is {}: bring \
                         back a box or disk with an UpToDate copy, or take over on another box that has a \
                         disk",
                        disk.unwrap_or_default()
                    ),
                );
            }
            // A new one would take the place of what may be the newest there is.
            (None, Some(disk))
                if disk.has_data() && replicas::leaving_copy(&self.intent, meta, me).is_some() =>
            {
                return Ok(Means::OldCopy);
            }
            (None, _) => {}
        }
        let needed = self.mine().drbd_version.map(|drbd| lv_size_for(META_SIZE, drbd, Peers::USUAL));
        let mut vgs = self.mine().vgs.known().into_iter().flatten();
        let fits = |vg: &Vg| vg.missing_pvs == 0 && needed.is_some_and(|needed| vg.thick_free() >= needed);
        match vgs.find(|(_, vg)| fits(vg)) {
            Some((pool, _)) => Ok(Means::NewCopy(pool.clone())),
            None => no(
                Errno::NoSpace,
                format!(
                    "no good copy of the cluster store is reachable, and {me} has no space for a new one \
                     ({META_SIZE} in a pool): take over on another box that has a disk"
                ),
            ),
        }
    }

    /// This box's copy of the cluster's store is one that DRBD takes for the newest, and no other box uses
    /// its own.
    fn check_copy(&self, meta: &Assignment) -> Result<(), Refusal> {
        let me = &self.me;
        if meta.legs.get(me).is_none_or(|leg| leg.pool.is_none()) {
            return no(
                Errno::NotPermitted,
                format!(
                    "{me} has no copy of the cluster store; boxes with a copy: {}",
                    words(meta.replicas())
                ),
            );
        }
        let resource = self.mine().resource(&meta.resource);
        let device = resource.and_then(|r| r.device_of(meta.minor));
        let (Some(resource), Some(device)) = (resource, device) else {
            let why = Replica::of(&self.world(), meta, me).and_then(|copy| copy.why_asleep());
            let why = why.unwrap_or_else(|| "see health".to_owned());
            return no(
                Errno::Failed,
                format!("{me}'s copy of the cluster store is down, or its state is unknown: {why}"),
            );
        };
        // With fencing a copy that came back alone is UpToDate only once its kernel was told so, which is
        // what is ordered.
        let lost = self.has_lost_majority(meta);
        let alone = (meta.asks || lost) && device.disk == DiskState::Consistent;
        if device.disk != DiskState::UpToDate && !alone {
            return no(
                Errno::NotPermitted,
                format!(
                    "{me}'s copy of the cluster store is {}, and another box has newer data: bring back \
                     that box or its disk",
                    device.disk
                ),
            );
        }
        if device.quorum == Some(false) && !lost {
            return no(
                Errno::NotPermitted,
                format!(
                    "{me} has no quorum for {META_NAME}, the DRBD resource of the cluster store: bring \
                     back the other boxes of that resource"
                ),
            );
        }
        let used = |(name, _): &(&BoxName, u8)| {
            let peer = self.mine().peer(&meta.resource, meta.legs[*name].node_id);
            peer.is_some_and(|p| p.connection == ConnectionState::Connected && p.role == Role::Primary)
        };
        let mut legs =
            meta.legs.iter().filter(|(name, _)| *name != me).map(|(name, leg)| (name, leg.node_id));
        if let (Some((name, _)), true) = (legs.find(used), resource.role != Role::Primary) {
            return no(
                Errno::Busy,
                format!(
                    "{name} is still connected and has the cluster store open: restart holdfast on {name}, \
                     or switch it off"
                ),
            );
        }
        Ok(())
    }

    fn meta_disk(&self, meta: &Assignment) -> Option<DiskState> {
        self.mine().resource(&meta.resource)?.disk()
    }

    /// Where no majority can be had (8.4) only an order says which copy goes on without the other: this box's
    /// copy of the cluster's store, while somebody waits here for it to lead. Its kernel asks when it is
    /// frozen, and before it promotes.
    pub(in crate::core::node) fn goes_on_by_order(&self, id: &VolumeId) -> bool {
        let meta = self.intent.meta().filter(|meta| &meta.id == id && !self.elects(meta));
        meta.is_some() && self.is_ordered() && self.takeover().is_ok()
    }

    /// A majority has to elect, and there has been none for a while: too many boxes are away, or (8.4) have
    /// voted for the other copy, or do not know how they have.
    fn has_lost_majority(&self, meta: &Assignment) -> bool {
        self.adrift && self.lacks_majority(meta)
    }

    /// The same at this moment.
    pub(in crate::core::node) fn lacks_majority(&self, meta: &Assignment) -> bool {
        let elects = self.elects(meta);
        // An order that came to nothing before this daemon started has left a kernel that asks for no
        // majority.
        let file = self.mine().conf.known().and_then(|files| files.get(&meta.resource));
        let alone = elects && !meta.fenced && file.is_some_and(|file| file.adjusted && !file.majority);
        // A box that has just started soon knows how it has voted.
        let wins = if self.adrift { can_win } else { may_win };
        self.meta_quorum() == Some(false)
            || alone
            || elects && meta.fenced && !wins(&self.world(), meta, &self.me)
    }

    /// By order the cluster's store goes on here without what a majority would need, or without a good copy.
    /// Nobody else is told before this box leads.
    fn go_on_alone(&mut self) {
        let idle = matches!(self.lead, Lead::No | Lead::Failed { .. });
        let lost = |meta: &Assignment| self.has_lost_majority(meta) || self.has_lost_copies(meta);
        let due = idle && self.is_ordered() && self.takeover.before_order.is_none();
        let Some(meta) = self.intent.meta().filter(|meta| due && lost(meta)) else { return };
        let Ok((means, _)) = self.takeover() else { return };
        let (mut alone, mut txn) = match &means {
            Means::Copy | Means::OldCopy => replicas::lead_alone(&self.intent, meta, &self.me),
            Means::NewCopy(pool) => {
                replicas::begin_anew(&self.intent, meta, &self.me, pool, self.new_life(meta, pool))
            }
        };
        if matches!(means, Means::OldCopy) {
            let what = Checking::Only(self.me.clone());
            alone.check = Some(Check { what, number: 0, at_s: self.now_s, differs_kib: None, force: false });
        }
        txn.push(Change::Put(Record::Assignment(alone)));
        self.takeover.before_order = Some(Arc::clone(&self.intent));
        self.founding = !matches!(means, Means::Copy);
        self.apply(&txn);
    }

    /// Of a new copy of the store. Another leader may give this box one at the same time, so it is the time in
    /// seconds since 1970; or that of the LV which an order before this one has left, and which has the name.
    fn new_life(&self, meta: &Assignment, pool: &PoolName) -> u32 {
        let vg = self.mine().vgs.known().and_then(|vgs| vgs.get(pool));
        let left = vg.and_then(|vg| vg.lvs.of(&meta.id).find(|lv| lv.life > meta.lives.saturating_add(1)));
        left.map_or(u32::try_from(self.now_s).unwrap_or(u32::MAX / 2), |lv| lv.life)
    }

    /// Another leads, or knows more: what was ordered here counts no more.
    pub(in crate::core::node) fn end_order(&mut self) {
        if let Some(before) = self.takeover.before_order.take() {
            self.founding = false;
            self.replace_intent(Arc::unwrap_or_clone(before));
        }
    }

    /// What this box knows of what was committed.
    pub(in crate::core::node) fn known_intent(&self) -> &Intent {
        self.takeover.before_order.as_ref().unwrap_or(&self.intent)
    }

    /// What is frozen is let go as soon as that is ordered, and no longer.
    pub(in crate::core::node) fn check_order(&mut self) {
        self.go_on_alone();
        if self.nobody_elects() {
            self.judge(&VolumeId::meta());
        }
    }

    /// Since when the other boxes are away, each in a line.
    fn away_lines(&self) -> Vec<String> {
        let others = self.intent.members.keys().filter(|name| *name != &self.me);
        let line = |name: &BoxName| match self.takeover.gone_s.get(name) {
            _ if self.alive.contains(name) => format!("away: {name} is reachable, but is not the leader"),
            Some(at_s) => format!("away: {name} has been unreachable since {}", utc(*at_s)),
            None => {
                format!(
                    "away: {name} has been unreachable since holdfast started here, {}",
                    utc(self.mine().since_s)
                )
            }
        };
        others.map(line).collect()
    }

    /// How new this box's copy is, as far as can be known without the other.
    fn met_words(&self, meta: &Assignment, others: &str) -> String {
        match self.takeover.met_s {
            _ if self.meets_all(meta) => format!("it is connected to the copy on {others}, and in sync"),
            Some(at_s) => {
                format!("it was in sync with the copy on {others} until {}", utc(at_s))
            }
            None => format!(
                "it has not connected to the copy on {others} since holdfast started here, {}: it may be \
                 STALE",
                utc(self.mine().since_s)
            ),
        }
    }

    /// Remembers when this box's copy was last known to be as new as any.
    pub(in crate::core::node) fn note_meeting(&mut self) {
        let Some(meta) = self.intent.meta() else { return };
        if self.meta_disk(meta) == Some(DiskState::UpToDate) && self.meets_all(meta) {
            self.takeover.met_s = Some(self.now_s);
        }
    }

    /// An order that was not carried out in the time that a write has.
    pub(in crate::core::node) fn why_not_taken_over(&self) -> Refusal {
        match (&self.lead, self.takeover()) {
            (Lead::Failed { why, .. }, _) => {
                Refusal::new(Errno::Failed, format!("{} tried to take over and could not: {why}", self.me))
            }
            (Lead::No, Err(refusal)) => refusal,
            (Lead::No | Lead::Opening { .. } | Lead::Yes { .. }, _) => Refusal::new(
                Errno::TimedOut,
                format!(
                    "{} does not lead yet, but the takeover may still succeed; check /cluster/leader \
                     before you retry",
                    self.me
                ),
            ),
        }
    }
}

fn words<'a>(names: impl Iterator<Item = &'a BoxName>) -> String {
    names.map(BoxName::as_str).collect::<Vec<_>>().join(" ")
}

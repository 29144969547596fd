//! What the operator reads about a takeover: why it is refused, or what it risks.

use holdfast_model::{
    drbd::numbers::{META_NAME, META_SIZE},
    intent::Cluster,
    refusal::{
        Errno::{self, Busy, Failed, NotPermitted},
        Refusal,
    },
    values::{date::utc, names::BoxName},
};

use super::eligibility::{Candidate, Means, Obstacle};
use crate::{leader::voting::voted_for_away, world::replica::Replica};

fn words<'a>(names: impl IntoIterator<Item = &'a BoxName>) -> String {
    names.into_iter().map(BoxName::as_str).collect::<Vec<_>>().join(" ")
}

impl Obstacle<'_> {
    fn errno(&self) -> Errno {
        match self {
            Self::Leader(_)
            | Self::RemoteLeader { .. }
            | Self::InactiveCopy(..)
            | Self::InUse(_)
            | Self::OpenOnPeer(_) => Busy,
            Self::NoSpace => Errno::NoSpace,
            Self::CopyDown => Failed,
            Self::Removed(_) | Self::TooSoon | Self::Election | Self::OnlyCandidate | Self::NoMember => {
                NotPermitted
            }
            Self::UnusableCopy(_) | Self::NoCopy | Self::StaleCopy(_) | Self::NoQuorum => NotPermitted,
        }
    }
}

impl Candidate<'_> {
    pub(super) fn refusal(&self, obstacle: Obstacle<'_>) -> Refusal {
        let (me, errno) = (self.cx.me, obstacle.errno());
        let text = match obstacle {
            Obstacle::Removed(sentence) => sentence,
            Obstacle::Leader(leader) => format!(
                "{leader} leads and is reachable, so no takeover is needed; to change the leader: echo BOX > \
                 preferred-leader; if the leader failed just now, try again in 20 seconds"
            ),
            Obstacle::RemoteLeader { leader, heard_by } => format!(
                "{heard_by} hears from the leader, {leader}, so the leader is still running: repair the \
                 network between {leader} and {me}"
            ),
            Obstacle::TooSoon => format!(
                "no takeover is possible yet: the voters ({}) have just lost their majority, and may regain \
                 it; if the unreachable ones are permanently lost, run holdfast takeover again in 15 seconds",
                self.voters()
            ),
            Obstacle::Election => format!(
                "no takeover is needed: a leader is elected automatically once a majority of these boxes is \
                 connected: {}",
                self.voters()
            ),
            Obstacle::OnlyCandidate => {
                format!("{me} is the only box that can lead, and becomes leader automatically")
            }
            Obstacle::InactiveCopy(other, why) => format!(
                "the copy of the cluster store on {other} still exists, and may be the newest: {why}; to \
                 discard that copy, switch {other} off first"
            ),
            Obstacle::NoMember => format!("{me} is not a member, or is being removed, so it cannot lead"),
            Obstacle::InUse(other) => {
                format!("{other} has the cluster store in use: switch that box off before a takeover")
            }
            Obstacle::UnusableCopy(disk) => format!(
                "no good copy of the cluster store is reachable, and the copy on {me} is {disk}: bring back a \
                 box or disk with an UpToDate copy, or take over on another box that has a disk"
            ),
            Obstacle::NoSpace => format!(
                "no good copy of the cluster store is reachable, and {me} has no space for a new one \
                 ({META_SIZE} in a pool): take over on another box that has a disk"
            ),
            Obstacle::NoCopy => format!(
                "{me} has no copy of the cluster store; boxes with a copy: {}",
                words(self.meta.replicas())
            ),
            Obstacle::CopyDown => {
                let why = Replica::of(&self.cx.world, self.meta, me).and_then(|copy| copy.why_inactive());
                let why = why.as_deref().unwrap_or("see health");
                format!("{me}'s copy of the cluster store is down, or its state is unknown: {why}")
            }
            Obstacle::StaleCopy(disk) => format!(
                "{me}'s copy of the cluster store is {disk}, and another box has newer data: bring back that \
                 box or its disk"
            ),
            Obstacle::NoQuorum => format!(
                "{me} has no quorum for {META_NAME}, the DRBD resource of the cluster store: bring back the \
                 other boxes of that resource"
            ),
            Obstacle::OpenOnPeer(other) => format!(
                "{other} is still connected and has the cluster store open: restart holdfast on {other}, or \
                 switch it off"
            ),
        };
        Refusal::new(errno, text)
    }

    /// On DRBD 8.4 all boxes vote, and on 9 the store's legs.
    fn voters(&self) -> String {
        if self.meta.is_fenced() {
            words(self.cx.intent.members.keys())
        } else {
            words(self.meta.legs.keys())
        }
    }

    /// What a takeover means now. The first line begins with this box's name. `met_s`: when its copy was last in sync.
    pub(super) fn consequences(&self, cluster: &Cluster, means: &Means, met_s: Option<u64>) -> Vec<String> {
        let (cx, me, rivals) = (self.cx, self.cx.me, self.rivals());
        let (one_of, others) = (if rivals.len() > 1 { "one of " } else { "" }, words(rivals));
        let mut lines = vec![match &cluster.leader {
            last if last == me => format!("{me} can lead, without waiting for the other copy"),
            last => format!("{me} can lead, instead of {last}, the last or designated leader"),
        }];

        lines.extend(cx.intent.members.keys().filter(|name| *name != me).map(|name| self.away_line(name)));
        if cx.mine.resource(&self.meta.resource).is_some_and(|it| it.is_frozen_by("fencing")) {
            lines.push(format!(
                "frozen: the cluster store waits for the copy on {others}; a takeover resumes I/O without that copy"
            ));
        }
        lines.push(self.copy_line(means, &others, met_s));
        if let Some((side, voters)) = voted_for_away(&cx.world, self.meta) {
            lines.push(format!(
                "votes: {} voted to continue with the copy on {side}, which received writes after this \
                 box's copy disconnected",
                words(voters)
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
        lines
    }

    fn away_line(&self, name: &BoxName) -> String {
        let cx = self.cx;
        match cx.links.gone_s.get(name) {
            _ if cx.world.alive.contains(name) => format!("away: {name} is reachable, but is not the leader"),
            Some(at_s) => format!("away: {name} has been unreachable since {}", utc(*at_s)),
            None => format!(
                "away: {name} has been unreachable since holdfast started here, {}",
                utc(cx.mine.since_s)
            ),
        }
    }

    fn copy_line(&self, means: &Means, others: &str, met_s: Option<u64>) -> String {
        let disk = self.cx.meta_disk(self.meta).unwrap_or_default();
        match means {
            Means::Copy => format!(
                "copy: this box's copy of the cluster store is {disk} as far as this box knows; {}",
                self.last_sync(others, met_s)
            ),
            Means::OldCopy => format!(
                "copy: no UpToDate copy of the cluster store is reachable; a takeover uses this box's \
                 {disk} copy, and updates it from the records cached on the reachable boxes"
            ),
            Means::NewCopy(pool) => format!(
                "copy: no UpToDate copy of the cluster store is reachable; in a takeover, a new one is \
                 created here in pool {pool}, from the records cached on the reachable boxes"
            ),
        }
    }

    fn last_sync(&self, others: &str, met_s: Option<u64>) -> String {
        let cx = self.cx;
        match met_s {
            _ if cx.meets_all(self.meta) => format!("it is connected to the copy on {others}, and in sync"),
            Some(at_s) => format!("it was in sync with the copy on {others} until {}", utc(at_s)),
            None => format!(
                "it has not connected to the copy on {others} since holdfast started here, {}: it may be STALE",
                utc(cx.mine.since_s)
            ),
        }
    }
}

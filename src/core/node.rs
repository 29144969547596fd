//! One box's mind: a state machine without clock, threads or I/O. What happens goes in as [`Input`], what is
//! to be done comes out as [`Output`]; the daemon only carries both.
//!
//! It keeps the five kinds of state apart: wishes and assignments are the [`Intent`], observations the
//! reports, plans are made anew whenever something changed, and the [`View`] is made from all of it.
//!
//! | where | what |
//! |---|---|
//! | `input`, `state` | the interface to the loop; what is kept between events |
//! | `requests` | a write's way to the leader, and its answer |
//! | `leadership`, `leading` | elections, commits, takeovers and the leader's timers |
//! | `peers` | messages, silence, addresses and keys of the other boxes |
//! | `observe` | this box's own facts |
//! | `stale` | evidence about stale copies |
//! | `votes`, `voting` | DRBD 8.4's substitute for quorum |
//! | `jobs`, `snapshots` | the steps that this box takes |
//! | `priority` | which jobs go first |
//!
//! `Votes` and `Leadership` own their state and never see the node. `voting` and `leading` connect them to it.

mod input;
mod jobs;
mod leadership;
mod leading;
mod observe;
mod peers;
pub mod priority;
mod requests;
mod snapshots;
mod stale;
mod state;
#[cfg(feature = "mutants")]
pub mod tamper;
mod transfers;
mod votes;
mod voting;

pub use input::{Facts, Input, Output};
pub use peers::outbox::Outbox;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::{
    intent::{Change, Intent, Member, Record, Txn, moved},
    report::{Report, Source},
    step::lane,
    values::names::BoxName,
};

use super::{
    plan::waits::Standstills,
    world::{
        World,
        view::{Takeover, View},
    },
};
use leadership::Leadership;
use observe::recent::Recent;
use peers::silence::Silence;
use state::{Asker, Links, Looks, Pairs, Waiting, Work, Writes};
use votes::Votes;

/// Reports are sent no faster than this: a sync changes its counters many times a second.
const REPORT_EVERY_MS: u64 = 200;

/// See the module.
#[derive(Debug)]
pub struct Node {
    me: BoxName,
    now_ms: u64,
    now_s: u64,
    intent: Arc<Intent>,
    /// The last report of each box; this box's own is in it.
    reports: BTreeMap<BoxName, Arc<Report>>,
    /// The boxes that have told of themselves since they were linked, and this one: what is known of others
    /// is old.
    alive: BTreeSet<BoxName>,
    /// The box that said that it leads, while its word is current here.
    leader: Option<BoxName>,
    /// See [`Here::adrift`](crate::plan::here::Here::adrift).
    adrift: bool,
    /// The number of the newest request to look at something.
    newest_look: u64,
    /// What is waited for, and since when.
    standstills: Standstills,
    notes: Vec<String>,
    votes: Votes,
    silence: Silence,
    facts_changed: bool,
    out: Vec<Output>,
    recent: Recent,
    looks: Looks,
    writes: Writes,
    leadership: Leadership,
    pairs: Pairs,
    links: Links,
    work: Work,
}

impl Node {
    /// A box that starts with what its own store says.
    pub fn new(me: BoxName, intent: Intent, founding: bool, mine: Report, now_ms: u64) -> Self {
        let now_s = mine.since_s;
        let mine = Report { takes_changes: true, takes_edits: true, ..mine };
        let reports = BTreeMap::from([(me.clone(), Arc::new(mine))]);
        let mut node = Self {
            alive: BTreeSet::from([me.clone()]),
            me,
            now_ms,
            now_s,
            intent: Arc::new(intent),
            reports,
            leader: None,
            adrift: false,
            newest_look: 0,
            standstills: Standstills::default(),
            notes: Vec::new(),
            votes: Votes::default(),
            silence: Silence::default(),
            facts_changed: true,
            out: Vec::new(),
            recent: Recent::new(now_ms),
            looks: Looks { udev_is_done: true, ..Looks::default() },
            writes: Writes { expire_ms: u64::MAX, ..Writes::default() },
            leadership: Leadership::new(founding, now_ms),
            pairs: Pairs::default(),
            links: Links { report_dirty: true, ..Links::default() },
            work: Work::default(),
        };
        node.publish_members();
        node
    }

    /// This box leads and takes writes.
    pub fn leads(&self) -> bool {
        self.leadership.leads()
    }

    /// The newest committed intent here.
    pub fn intent(&self) -> &Arc<Intent> {
        &self.intent
    }

    /// A line for `health` that stays until the daemon ends.
    pub fn note(&mut self, line: String) {
        if !self.notes.contains(&line) {
            self.notes.push(line);
        }
    }

    /// Takes one thing that happened, at `now_ms` of a clock that never goes back and `now_s` seconds since
    /// 1970.
    pub fn take(&mut self, now_ms: u64, now_s: u64, input: Input) -> Vec<Output> {
        (self.now_ms, self.now_s) = (now_ms, now_s);
        match input {
            Input::Tick => {}
            Input::Stop => {
                self.leadership.stop();
                self.facts_changed = true;
            }
            Input::Wish { ticket, about, request } => self.wish(ticket, about, request),
            Input::Refused { about, refusal } => self.keep_refusal(about, &refusal),
            Input::Facts(facts) => self.facts(facts),
            Input::Kept { own, known } => self.kept(own, known),
            Input::Looked(Source::Links, upto) => self.with_votes(|votes, cx| votes.links_looked(cx, upto)),
            Input::Looked(source, upto) => {
                if source == Source::Counters {
                    self.counters_looked(upto);
                }
                self.work.lanes.looked(source, upto);
            }
            Input::LinkUp(name) => self.link_up(name),
            Input::LinkDown(name) => self.link_down(&name),
            Input::Unwelcome(by, why) => {
                if !self.links.linked.contains(&by) {
                    self.links.unwelcome.insert(by, why);
                }
            }
            Input::Message(from, message) => self.message(from, message),
            Input::StoreOpened(result) => self.with_lead(|lead, cx| lead.store_opened(cx, result)),
            Input::WrittenAlone => {
                if self.leadership.has_begun() && self.with_votes(Votes::written_alone) {
                    self.leadership.hold_commits();
                }
            }
            Input::Committed { seq, result } => self.with_lead(|lead, cx| lead.committed(cx, seq, result)),
            Input::FencePeer { ticket, resource } => {
                self.with_votes(|votes, cx| votes.fence_peer(cx, ticket, &resource))
            }
            Input::VoteKept { seq, durable } => {
                self.with_votes(|votes, cx| votes.vote_kept(cx, seq, durable))
            }
            Input::WrittenDuring(round, resources) => self.note_written(round, resources),
            Input::Fetching(progress) => self.note_progress(progress),
            Input::JobDone { lane, steps, result } => self.job_done(&lane, &steps, result),
        }
        self.pump();
        std::mem::take(&mut self.out)
    }

    /// Runs after every input. Each phase uses the results of those before it.
    fn pump(&mut self) {
        self.end_waits();
        self.settle_leadership();
        self.review_evidence();
        self.publish_report();
        self.do_leader_work();
        self.do_local_work();
    }

    /// Ends what was waiting for time to pass: requests, new addresses, new disks and temporary promotions.
    fn end_waits(&mut self) {
        self.expire();
        self.check_sought();
        self.check_settling();
        self.check_temporary_primaries();
    }

    /// Votes come first, since on DRBD 8.4 they are the quorum. A leader that has lost it steps down here, before it can
    /// decide anything.
    fn settle_leadership(&mut self) {
        self.with_votes(Votes::sweep);
        let vote = self.meta_vote();
        self.with_lead(|lead, cx| lead.check_quorum(cx, vote));
        self.with_lead(Leadership::note_meeting);

        // The commits that were released may have changed it.
        let vote = self.meta_vote();
        self.with_lead(|lead, cx| lead.try_lead(cx, vote));
        self.check_adrift();
        self.with_lead(Leadership::check_offer);
        self.facts_changed |= self.leadership.forget_heir(self.now_ms);
    }

    /// Precedes the report, so that no box hears of a copy's state without the doubts about it.
    fn review_evidence(&mut self) {
        self.check_missing_disks();
        self.review_stale_copies();
        self.sweep_contested();
    }

    fn publish_report(&mut self) {
        let is_due = self.links.report_dirty && self.now_ms >= self.links.report_sent_ms + REPORT_EVERY_MS;
        if is_due || self.links.report_sent_ms == 0 {
            self.send_report();
        }
    }

    /// Reacts to new facts first, so that retried requests and timers see the new assignments. Only the leader commits,
    /// and not while a request is staged.
    fn do_leader_work(&mut self) {
        let vote = self.meta_vote();
        self.with_lead(|lead, cx| lead.end_abandoned_value(cx, vote));
        if !self.leadership.has_staged() {
            let has_news = std::mem::take(&mut self.facts_changed);
            self.with_lead(|lead, cx| lead.place_services(cx, vote, has_news));
            if has_news {
                self.with_lead(|lead, cx| lead.decide(cx, vote));
            }
            self.retry();
        }

        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.silence.look(&world, self.now_ms, self.now_s);
        let may_commit = !self.leadership.has_staged();
        if may_commit {
            self.with_lead(|lead, cx| lead.run_timers(cx, vote));
        }
        self.review_snapshots();
        if may_commit {
            self.with_lead(Leadership::check_snapshots);
            // Last, so that a queue of writers cannot keep the leader from its own work.
            self.admit_backlog();
        }
    }

    /// Plans once, from everything that the other phases have changed. Only then may the daemon stop.
    fn do_local_work(&mut self) {
        self.check_key();
        self.check_order();
        self.start_jobs();
        self.look_at_counters();
        self.look_at_usage();
        self.check_stop();
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.recent.forget(&world, self.now_ms);
    }

    /// When [`Input::Tick`] is needed at the latest, on the clock of `now_ms`.
    pub fn next_wake_ms(&self) -> u64 {
        let mut wake = self.now_ms + 1_000;
        if self.links.report_dirty {
            wake = wake.min(self.links.report_sent_ms + REPORT_EVERY_MS);
        }
        let due = [
            self.work.lanes.next_wake_ms(self.now_ms),
            self.leadership.lead_due_ms(&self.lead_context(), self.meta_vote()),
            self.votes.due_ms(&self.vote_context()),
            self.counters_due_ms(),
        ];
        for at in due.into_iter().flatten().chain(self.looks.settling.values().copied()) {
            wake = wake.min(at.max(self.now_ms + 10));
        }
        wake
    }

    /// What decisions are made from here, as it was committed.
    pub fn world(&self) -> World<'_> {
        World { intent: &self.intent, reports: &self.reports, alive: &self.alive }
    }

    fn mine(&self) -> &Report {
        &self.reports[&self.me]
    }

    /// What is changed in it is shown here at once, and told to others soon.
    fn change_mine(&mut self) -> &mut Report {
        self.links.report_dirty = true;
        Arc::make_mut(self.reports.entry(self.me.clone()).or_default())
    }

    fn replace_intent(&mut self, new: Intent) {
        self.intent = Arc::new(new);
        self.work.planned.intent_replaced();
        self.review_all_vouches();
        self.name_disks();
    }

    /// What was tried for a resource counts no more once something else is wanted of it.
    fn apply(&mut self, txn: &Txn) {
        self.work.planned.intent_changes(&self.intent, txn);
        self.recent.note(&self.intent, txn, self.now_ms);
        self.note_changed_legs(txn);
        Arc::make_mut(&mut self.intent).apply(txn);
        for change in txn {
            match change {
                Change::Put(Record::Volume(volume)) => self.work.lanes.renew(&lane(volume.name.as_str())),
                Change::Put(Record::Assignment(a)) => self.work.lanes.renew(&lane(&a.resource)),
                Change::Put(_) | Change::Delete(_) => {}
            }
        }
        if txn.iter().any(|change| matches!(change, Change::Put(Record::Disk(_)) | Change::Delete(_))) {
            self.name_disks();
        }
    }

    fn publish_members(&mut self) {
        let (members, _) = &mut self.links.told;
        let now = moved(&self.intent.members, &self.links.sought);
        if !now.values().eq(members.iter()) {
            let new: Vec<Member> = now.values().cloned().collect();
            let old = std::mem::replace(members, new);
            let stays = |m: &Member| {
                self.intent.members.get(&m.name).is_some_and(|there| there.public_key == m.public_key)
            };
            let gone: BTreeSet<BoxName> = old.into_iter().filter(|m| !stays(m)).map(|m| m.name).collect();
            let known = |name: &BoxName| name == &self.me || self.intent.members.contains_key(name);
            self.reports.retain(|name, _| known(name));
            self.links.unwelcome.retain(|name, _| known(name));
            self.links.gone_s.retain(|name, _| known(name));
            self.out.push(Output::Members(members.clone()));
            self.votes.forget_voters(&gone);
        }
        let (_, secrets) = &mut self.links.told;
        if !self.intent.join_secrets().map(|(secret, _)| secret).eq(secrets.iter()) {
            *secrets = self.intent.join_secrets().map(|(secret, _)| secret.to_owned()).collect();
            self.out.push(Output::JoinSecrets(secrets.clone()));
        }
    }

    /// There is nothing to do on this box, as far as it knows.
    pub fn has_no_plan(&self) -> bool {
        self.work.planned.jobs().next().is_none()
            && !self.leadership.owes_hand_over(&self.lead_context())
            && self.looks.settling.is_empty()
            && self.intent.staged.is_none()
    }

    /// What can be shown now.
    pub fn view(&self) -> View {
        let (cx, mut notes) = (self.lead_context(), self.notes.clone());
        notes.extend(self.leadership.refusals().cloned());
        if let (Some(why), None) = (self.leadership.failure(), &self.leader) {
            notes.push(format!("{} cannot lead: {why}", self.me));
        }
        let steps = self.work.planned.jobs().flat_map(|j| j.steps.iter().map(|s| format!("{}: {s}", j.lane)));
        let waits = self.work.planned.waits().map(|(name, why)| format!("{}: waits for {why}", lane(name)));
        View {
            me: Some(self.me.clone()),
            intent: Arc::clone(&self.intent),
            reports: self.reports.clone(),
            alive: self.alive.clone(),
            leader: self.leader.clone(),
            removed: cx.removed(),
            evicts_s: self.silence.evicts_s(&self.intent),
            takeover: self
                .leadership
                .takeover(&cx)
                .map_or_else(|why| Takeover::Refused(why.text), Takeover::Accepted),
            is_early: self.recent.has_just_started(self.now_ms)
                && self.reports.len() == 1
                && self.intent.members.len() > 1,
            joining: self.recent.joining(),
            new: self.recent.new.clone(),
            linking: self.recent.linking.clone(),
            stale_backups: self.looks.missed.backups.clone(),
            missed: self.looks.missed.volumes.clone(),
            promoting: self.work.temporary.promoting(),
            demoting: self.work.temporary.demoting.clone(),
            notes,
            activity: Arc::default(),
            refused_writes: BTreeMap::new(),
            disk_errors: self.work.errors.detached,
            plan: steps.chain(waits).collect(),
            counters: vec![
                ("revision", self.intent.stamp.revision),
                ("epoch", self.intent.stamp.epoch),
                ("writes-waiting", self.writes.waiting.len() as u64),
                ("jobs-running", self.work.lanes.running() as u64),
            ],
        }
    }

    /// For tests: what was planned and decided as things changed is what would be from nothing.
    pub fn is_right(&self) -> bool {
        self.leadership.is_right(&self.lead_context()) && self.work.planned.is_right(self.here())
    }
}

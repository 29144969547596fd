//! The event loop: passes events to the node, and the node's outputs to the edges. It makes no decisions.
//!
//! One thread runs it and owns all state. All others (FUSE, links, udev, DRBD's events, workers, stores,
//! signals) post [`Event`]s. Nothing here sleeps or runs a command.

pub mod batches;
mod clock;
pub mod cluster_store;
pub mod event;
mod event_files;
mod exports;
pub mod monitor;
pub mod nice;
pub mod observers;
pub mod sink;
mod stores;
mod too_old;
mod udev_debounce;
pub mod vouches;
mod workers;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender},
    },
    time::{Duration, Instant},
};

use holdfast_core::{
    node::{Input, Node, Outbox, Output},
    plan::resyncs,
    world::{shown::Shown, view::View},
};
use holdfast_edge::{
    disks::udev::Heard,
    drbd::fence_socket::FenceRequest,
    peer::{
        self, Links,
        types::{self, JoinRequest},
    },
    random,
    sink::Answer,
    store::StoreThread,
};
use holdfast_model::{
    activity::{Activity, News},
    drbd::numbers::PEER_PORT,
    intent::Member,
    level,
    message::{JoinAnswer, JoinAsk, Message},
    refusal::{Errno, Refusal},
    report::{Source, vouch::Vouches},
    step::{Step, StepClass},
    util::hex,
    values::names::BoxName,
    wish::{Request, Wish},
};

use crate::{
    fuse::Mounted,
    host::Host,
    own_store::{self, Identity, Ledger, Local},
    socket::Socket,
};
use clock::{millis, now_s};
use cluster_store::ClusterStore;
use event::Event;
use exports::Exports;
use monitor::{Note, Notes};
use observers::Observers;
use too_old::TooOld;
use udev_debounce::UdevDebounce;
use workers::Workers;

/// What an event of udev may be about. In this order, both looks share one report of LVM.
const DISKS: [Source; 2] = [Source::Disks, Source::Vgs];
/// Everything is looked at again so often, in case an event was missed.
const LOOK_AGAIN: Duration = Duration::from_secs(60);
/// The box's own addresses, of which no event tells.
const ADDRESSES_AGAIN: Duration = Duration::from_secs(5);
/// A leader that is asked to stop hands over in that time, or not at all.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(5);
/// Events taken in one go before the timers and the view have their turn.
const BATCH: usize = 64;
/// Unless an answer or a commit needs it, the next view waits so many times as long as the last one took.
const VIEW_RESTS: u32 = 30;
const VIEW_REST_MOST: Duration = Duration::from_millis(300);

/// Everything that the loop hands work to.
pub struct Edges {
    /// The machine.
    pub host: Arc<dyn Host>,
    /// Looks at it.
    pub observers: Observers,
    /// See [`batches::recounts`].
    pub recounts: Sender<String>,
    /// See [`batches::link_checks`].
    pub link_checks: Sender<String>,
    /// See [`vouches::start`].
    pub vouches: Sender<Vouches>,
    /// Other boxes.
    pub links: Links,
    /// The tree.
    pub tree: Mounted,
    /// The same views and requests for the API.
    pub socket: Socket,
    /// The meta resource's store.
    pub meta: ClusterStore,
    /// The box's store.
    pub local: StoreThread,
    /// The thread that collects events and rates.
    pub monitor: Notes,
    /// Posts events to the loop.
    pub events: SyncSender<Event>,
}

/// Who waits for what becomes of a wish.
pub(crate) enum Asker {
    Writer(Answer),
    Newcomer(JoinRequest),
}

/// See the module.
pub struct Daemon {
    node: Node,
    outbox: Outbox,
    too_old: TooOld,
    shown: Shown,
    activity: Arc<Activity>,
    edges: Edges,
    keeper: Ledger,
    started: Instant,
    next_ticket: u64,
    next_local: u64,
    askers: BTreeMap<u64, Asker>,
    /// Changes of votes on their way to the box's store: the node's number by the store's.
    votes: BTreeMap<u64, u64>,
    /// Kernels that ask about a peer.
    fences: BTreeMap<u64, FenceRequest>,
    /// Answers that go out once the view that shows them is published.
    due: Vec<(Answer, Result<(), Refusal>)>,
    workers: Workers,
    /// See [`Workers::is_part_of_burst`], for the input that the node has just taken.
    in_burst: bool,
    next_view_ms: u64,
    debounce: UdevDebounce,
    members: Vec<types::Member>,
    looked: Instant,
    addressed: Instant,
    exports: Exports,
    identity: Identity,
    /// The box's store did not take a change: it is given everything, before any other change, from then on.
    save_all: Option<Instant>,
    /// By when the daemon ends, once it was asked to.
    stop_by: Option<Instant>,
    /// Another leads, or none can.
    stopped: bool,
}

impl Daemon {
    /// The loop over a node that starts with what the box's store in `state_dir` said.
    pub fn new(node: Node, edges: Edges, local: &Local, state_dir: &Path) -> Self {
        let now = Instant::now();
        let keeper = Ledger::new(local);
        Self {
            node,
            edges,
            keeper,
            started: now,
            next_ticket: 1,
            next_local: 1,
            askers: BTreeMap::new(),
            votes: BTreeMap::new(),
            fences: BTreeMap::new(),
            due: Vec::new(),
            workers: Workers::default(),
            in_burst: false,
            next_view_ms: 0,
            debounce: UdevDebounce::default(),
            outbox: Outbox::default(),
            too_old: TooOld::default(),
            shown: Shown::default(),
            activity: Arc::default(),
            members: Vec::new(),
            looked: now,
            addressed: now,
            exports: Exports::new(state_dir),
            identity: local.identity.clone(),
            save_all: None,
            stop_by: None,
            stopped: false,
        }
    }

    /// Runs until it is told to stop. `alive` is called when the first view can be read, then at least every
    /// second.
    pub fn run(mut self, events: &Receiver<Event>, mut alive: impl FnMut()) {
        self.node_takes(Input::Tick);
        for source in
            [Source::Vgs, Source::Disks, Source::Conf, Source::Addresses, Source::Mounts, Source::Services]
        {
            self.edges.observers.look(source, 0);
        }
        self.publish();
        alive();
        let mut view_due_ms = None;
        loop {
            let wake_ms = self.node.next_wake_ms().min(view_due_ms.unwrap_or(u64::MAX));
            let wait = wake_ms.saturating_sub(self.now_ms()).clamp(1, 1_000);
            let first = match events.recv_timeout(Duration::from_millis(wait)) {
                Ok(event) => event,
                Err(RecvTimeoutError::Timeout) => Event::Node(Input::Tick),
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let rest: Vec<Event> = events.try_iter().take(BATCH).collect();
            for event in std::iter::once(first).chain(rest) {
                self.take(event);
            }
            // Events that bypass the node must not keep it from its timers.
            if self.now_ms() >= self.node.next_wake_ms() {
                self.node_takes(Input::Tick);
            }
            self.routine();
            view_due_ms = self.publish_or_defer();
            alive();
            if self.stopped || self.stop_by.is_some_and(|by| Instant::now() >= by) {
                break;
            }
        }
        self.stop();
    }

    fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    /// Returns when a deferred view is due.
    fn publish_or_defer(&mut self) -> Option<u64> {
        if self.due.is_empty() && self.now_ms() < self.next_view_ms {
            return Some(self.next_view_ms);
        }
        let begun = Instant::now();
        self.publish();
        self.next_view_ms = self.now_ms() + millis((VIEW_RESTS * begun.elapsed()).min(VIEW_REST_MOST));
        None
    }

    fn publish(&mut self) {
        if self.activity.now_s != now_s() {
            Arc::make_mut(&mut self.activity).now_s = now_s();
        }
        let mut view = View { activity: Arc::clone(&self.activity), ..self.shown.of(self.node.view()) };
        view.notes.extend(self.too_old.notes(self.node.intent()));
        self.edges.tree.publish(Arc::new(view));
        // The tree adds notes of its own.
        self.edges.socket.publish(self.edges.tree.viewer()());
        self.due.drain(..).for_each(|(answer, result)| answer(result));
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Node(input) => match self.too_old.pass(input) {
                Ok(inputs) => inputs.into_iter().flatten().for_each(|input| self.node_takes(input)),
                Err(name) => {
                    self.edges.links.turn_away(name.as_str(), &level::too_old(name.as_str()), too_old::PAUSE);
                }
            },
            Event::Wish { about, wish, answer } => self.wish(about, wish, Asker::Writer(answer)),
            Event::Refused { about, refusal, answer } => {
                self.node_takes(Input::Refused { about, refusal: refusal.clone() });
                self.due.push((answer, Err(refusal)));
            }
            Event::Activity(activity) => self.activity = activity,
            Event::Broadcast(news) => self.broadcast(&news),
            Event::News(news) => self.edges.monitor.post(Note::News(news)),
            Event::Join(request, ask) => self.join(request, ask),
            Event::Meta(event) => self.meta(event),
            Event::Local(event) => self.local(event),
            Event::FencePeer(request) => self.fence_peer(request),
            Event::DisksChanged(Heard::Lvm) => self.debounce.hear(Instant::now()),
            Event::DisksChanged(Heard::Change) => {
                DISKS.into_iter().for_each(|s| self.edges.observers.look(s, 0))
            }
            Event::DisksChanged(Heard::OtherDisks) => {
                DISKS.into_iter().for_each(|s| self.edges.observers.look_now(s))
            }
            Event::ServicesChanged => self.edges.observers.look(Source::Services, 0),
            Event::MountsChanged => self.edges.observers.look(Source::Mounts, 0),
            Event::WorkerFree(priority) => {
                self.workers.free(priority);
                self.start_jobs();
            }
            Event::Stop => {
                log::info!("asked to stop");
                self.stop_by = self.stop_by.or(Some(Instant::now() + HAND_OVER_WITHIN));
                self.node_takes(Input::Stop);
            }
        }
    }

    fn node_takes(&mut self, input: Input) {
        // Without one it goes on; a write that needs random numbers says why there are none.
        if self.node.needs_secret()
            && let Ok(secret) = random::key()
        {
            self.node.keep_secret(secret);
        }
        self.outbox.note(&input);
        self.in_burst = self.workers.is_part_of_burst(&input, self.node.intent());
        for output in self.node.take(self.now_ms(), now_s(), input) {
            self.carry(output);
        }
    }

    fn carry(&mut self, output: Output) {
        match output {
            Output::Answer { ticket, result } => match self.askers.remove(&ticket) {
                Some(Asker::Writer(answer)) => self.due.push((answer, result)),
                Some(Asker::Newcomer(request)) => self.welcome(request, result),
                None => {}
            },
            Output::Send(name, message) => self.send(&name, message),
            Output::Commit { seq, txn } => {
                if !self.edges.meta.commit(seq, own_store::ops(&txn)) {
                    self.post(Event::Node(Input::Committed {
                        seq,
                        result: Err("the store accepts no more commits".to_owned()),
                    }));
                }
            }
            Output::OpenStore { found } => self.edges.meta.open(found),
            Output::CloseStore => self.edges.meta.close(),
            Output::Save { whole, txn } => {
                // Not at `Commit`: what is exported has a commit only once that counts.
                self.exports.meta_due = true;
                self.next_view_ms = 0;
                self.save(whole, &txn);
            }
            Output::KeepVote { seq, id, vote } => {
                if self.save_ops(Ledger::vote(&id, vote.as_ref()), true) {
                    self.votes.insert(self.next_local, seq);
                } else {
                    log::error!(
                        "this box's local store cannot record its vote on {id}, so the vote is not granted"
                    );
                    self.post(Event::Node(Input::VoteKept { seq, durable: false }));
                }
            }
            Output::KeepMissedWrites { id, missed_writes } => {
                if !self.save_ops(Ledger::missed_writes(&id, missed_writes.as_ref()), false) {
                    log::error!(
                        "this box's local store cannot record which copies of {id} may have newer writes"
                    );
                }
            }
            Output::KeepAlone { resource, alone } => {
                if !self.save_ops(Ledger::alone(&resource, alone), false) {
                    log::error!(
                        "this box's local store cannot record whether its lost copy of {resource} may be \
                         the newest"
                    );
                }
            }
            Output::KeepVouches(records) => drop(self.edges.vouches.send(records)),
            Output::Stopped => self.stopped = true,
            Output::Founded => {
                log::info!("the cluster is founded");
                let founded = self.keeper.founded();
                if !self.save_ops(founded, false) {
                    log::error!("this box's local store cannot record the creation of the cluster");
                }
            }
            Output::NewKey { than, forget_older } => self.new_key(&than, forget_older),
            Output::Run(job) => {
                self.workers.add(job);
                self.start_jobs();
            }
            Output::Permits(permits) => self.edges.host.permit(permits),
            Output::Recount(resource) => drop(self.edges.recounts.send(resource)),
            Output::CheckLinks(resource) => drop(self.edges.link_checks.send(resource)),
            Output::Observe(Source::Vgs, request) => {
                self.debounce.cover(Instant::now());
                if self.in_burst {
                    self.edges.observers.look_later(Source::Vgs, request);
                } else {
                    self.edges.observers.look(Source::Vgs, request);
                }
            }
            Output::Observe(source, request) => self.edges.observers.look(source, request),
            Output::Members(members) => {
                self.show_keys();
                self.set_members(&members);
            }
            Output::FenceAnswer { ticket, code } => {
                if let Some(request) = self.fences.remove(&ticket) {
                    log::info!("{}: its fence-peer request was answered: {code:?}", request.resource);
                    request.answer(code);
                }
            }
            Output::JoinSecrets(secrets) => {
                self.edges.links.set_join_secrets(secrets.iter().filter_map(|s| hex::key(s)).collect());
            }
        }
    }

    /// For what the loop has to tell itself; it must not wait for itself, so a full channel is left by a
    /// thread.
    fn post(&self, event: Event) {
        if let Err(back) = self.edges.events.try_send(event) {
            let events = self.edges.events.clone();
            std::thread::spawn(move || {
                let (std::sync::mpsc::TrySendError::Full(event)
                | std::sync::mpsc::TrySendError::Disconnected(event)) = back;
                drop(events.send(event));
            });
        }
    }

    fn send(&mut self, name: &BoxName, message: Message) {
        let bytes = self.outbox.write(name, message);
        let bytes = bytes.inspect_err(|error| log::error!("a message to {name} cannot be encoded: {error}"));
        if !bytes.is_ok_and(|bytes| self.edges.links.send(name.as_str(), bytes)) {
            self.outbox.lost(name);
        }
    }

    fn broadcast(&self, news: &News) {
        let Ok(bytes) = serde_json::to_vec(news).map(Arc::new) else { return };
        for name in self.node.world().reports.keys() {
            self.edges.links.send(name.as_str(), Arc::clone(&bytes));
        }
    }

    fn set_members(&mut self, members: &[Member]) {
        let known = |m: &Member| {
            let public_key = hex::key(&m.public_key)?;
            Some(types::Member {
                name: m.name.to_string(),
                public_key,
                address: SocketAddr::new(m.address, PEER_PORT),
                second: m.second.map(|second| SocketAddr::new(second, PEER_PORT)),
            })
        };
        let members: Vec<_> = members.iter().filter_map(known).collect();
        if members != self.members {
            self.members.clone_from(&members);
            self.edges.links.set_members(members);
        }
    }

    // ---- this box's own keys

    /// Told to the node once it cannot be lost any more: see `export_own`.
    fn new_key(&mut self, than: &str, forget_older: bool) {
        if self.identity.newest().public_key != than {
            return;
        }
        match peer::Identity::generate() {
            Ok(pair) => {
                if forget_older {
                    self.identity.forget_before(than);
                }
                self.identity.add(&pair);
            }
            Err(error) => return log::error!("no new key could be generated: {error}"),
        }
        log::info!("a new key pair was generated: {}", self.identity.newest().public_key);
        self.keeper.set_identity(&self.identity);
        let all = self.node.intent().whole();
        self.save(true, &all);
        self.show_keys();
    }

    /// Links are made under the key that the members know.
    fn show_keys(&mut self) {
        let me = self.node.intent().members.get(&self.identity.name);
        let own = self.identity.keys(me.map(|me| me.public_key.as_str()));
        self.edges.links.set_keys(own);
    }

    // ---- writes

    fn wish(&mut self, about: String, wish: Wish, asker: Asker) {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.askers.insert(ticket, asker);
        match random::key() {
            Ok(seed) => {
                self.node_takes(Input::Wish { ticket, about, request: Request { seed, at_s: now_s(), wish } })
            }
            Err(error) => {
                let refusal = Refusal::new(Errno::Failed, format!("no random numbers: {error}"));
                self.carry(Output::Answer { ticket, result: Err(refusal) });
            }
        }
    }

    fn join(&mut self, request: JoinRequest, ask: JoinAsk) {
        if ask.level < level::PREVIOUS {
            let refusal = Refusal::new(
                Errno::NotSupported,
                format!("{} runs a holdfast before 0.4.0: upgrade it, and join again", ask.name),
            );
            return self.welcome(request, Err(refusal));
        }
        let member = Member {
            uses: ask.uses,
            level: Some(ask.level),
            ..Member::new(ask.name, hex::encode(request.public_key), ask.address)
        };
        log::info!("{} at {} requests to join with a token", member.name, member.address);
        let about = format!("nodes/{}", member.name);
        let shown = hex::encode(request.secret);
        let wish = match ask.found.is_empty() {
            true => Wish::Join(member, shown),
            false => Wish::Bring(member, shown, ask.found),
        };
        self.wish(about, wish, Asker::Newcomer(request));
    }

    fn welcome(&self, request: JoinRequest, result: Result<(), Refusal>) {
        let answer = match result {
            Ok(()) => JoinAnswer::Welcome(self.node.intent().records()),
            Err(refusal) => JoinAnswer::Refused(refusal),
        };
        match serde_json::to_vec(&answer) {
            Ok(bytes) => drop(request.answer(bytes)),
            Err(error) => log::error!("the answer to a join request cannot be encoded: {error}"),
        }
    }

    // ---- 8.4's kernel

    fn fence_peer(&mut self, request: FenceRequest) {
        self.fences.retain(|_, waiting| waiting.is_waited_for());
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let resource = request.resource.clone();
        log::info!("{resource}: its DRBD fence-peer handler asks holdfast to fence the peer");
        self.fences.insert(ticket, request);
        self.node_takes(Input::FencePeer { ticket, resource });
    }

    fn routine(&mut self) {
        if self.debounce.take_due(Instant::now(), self.workers.are_busy()) {
            DISKS.into_iter().for_each(|source| self.edges.observers.look(source, 0));
        }
        if self.addressed.elapsed() >= ADDRESSES_AGAIN {
            self.addressed = Instant::now();
            self.edges.observers.look(Source::Addresses, 0);
        }
        if self.looked.elapsed() >= LOOK_AGAIN {
            self.looked = Instant::now();
            [Source::Disks, Source::Vgs, Source::Conf, Source::Mounts, Source::Services]
                .into_iter()
                .for_each(|s| self.edges.observers.look(s, 0));
        }
        self.retry_save();
        self.export_if_due();
    }

    fn stop(self) {
        let view = self.node.view();
        let Edges { links, tree, meta, local, host, monitor, socket, .. } = self.edges;
        drop(socket);
        meta.stop();
        links.stop();
        monitor.flush();
        // One that was told to wait a moment ago is not seen to wait yet.
        let own = view.me.as_ref().and_then(|me| view.reports.get(me)).and_then(|own| own.drbd.known());
        let syncing = own.into_iter().flatten().filter(|(_, found)| resyncs::takes_part(found));
        for (resource, _) in syncing {
            let step = Step::PauseSync { resource: resource.clone(), on: false };
            if let Err(error) = host.apply(&step) {
                log::warn!("{step}: {error}");
                if error.class != StepClass::Gone {
                    break; // each may take a minute
                }
            }
        }
        if let Err(error) = tree.unmount() {
            log::warn!("{error}");
        }
        if let Err(error) = local.stop() {
            log::warn!("this box's local store: {error}");
        }
    }
}

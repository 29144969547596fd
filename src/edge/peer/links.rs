//! The manager: who is a member, and which connection of a member is the one.
//!
//! All state is under one lock, which is never held over I/O or a callback. The threads that connect, accept,
//! read and write are in `work`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr, TcpListener},
    os::fd::AsRawFd,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    time::{Duration, Instant},
};

use nix::sys::{
    eventfd::{EfdFlags, EventFd},
    socket::{
        AddressFamily, Backlog, SockFlag, SockType, SockaddrIn6, bind, listen, setsockopt, socket,
        sockopt::{Ipv6V6Only, ReuseAddr},
    },
};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    channel::{Channel, Closer, Identity},
    dialer::Dialer,
    door::Door,
    probe::probe_on,
    types::{
        DEAD_AFTER_MS, LinkKeys, MAX_MESSAGE_BYTES, Member, PeerError, PeerEvent, QUEUE_BYTES, QUEUE_MESSAGES,
    },
    work::{accept_all, dial_on, spawn},
};

/// A listener on `[::]` also takes IPv4 connections, even where `net.ipv6.bindv6only` is 1.
fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let SocketAddr::V6(v6) = address else { return TcpListener::bind(address) };
    let socket = socket(AddressFamily::Inet6, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, ReuseAddr, &true)?;
    setsockopt(&socket, Ipv6V6Only, &false)?;
    bind(socket.as_raw_fd(), &SockaddrIn6::from(v6))?;
    listen(&socket, Backlog::MAXCONN)?;
    Ok(TcpListener::from(socket))
}

/// All links of this box. Dropping it ends them, as [`Links::stop`] does, without waiting.
pub struct Links {
    shared: Arc<Shared>,
    address: SocketAddr,
    accept_ended: Receiver<()>,
}

/// What all threads share.
pub(super) struct Shared {
    pub(super) keys: LinkKeys,
    pub(super) me: String,
    on_event: Box<dyn Fn(PeerEvent) + Send + Sync>,
    state: Mutex<State>,
    /// A link was taken out of the state, a dialler is not wanted any more, or all is to end.
    changed: Condvar,
    stopping: AtomicBool,
    /// Readable once all is to end.
    pub(super) stop: EventFd,
    pub(super) door: Arc<Door>,
}

#[derive(Default)]
pub(super) struct State {
    members: BTreeMap<String, Member>,
    /// The one connection of a member, until its Down has been told.
    links: BTreeMap<String, Link>,
    /// Which dialler is the one for a member; another one ends.
    diallers: BTreeMap<String, u64>,
    pub(super) join_secrets: Vec<[u8; 32]>,
    /// This box's own key pairs, the one that counts first.
    own: Vec<Identity>,
    /// Until when a member that was [turned away](Links::turn_away) gets no link.
    barred: BTreeMap<String, Instant>,
    last_id: u64,
}

struct Link {
    id: u64,
    queue: SyncSender<Arc<Vec<u8>>>,
    queued_bytes: Arc<AtomicUsize>,
    closer: Closer,
    /// Why it was cut from this side, if it was.
    why: Option<String>,
}

impl Link {
    fn cut(&mut self, why: &str) {
        self.why.get_or_insert_with(|| why.to_owned());
        self.closer.close();
    }
}

impl Links {
    /// Listens on `listen` (port 0: any free one) as the member `me`. `on_event` is called from many threads;
    /// while it blocks, that link reads no more.
    ///
    /// # Errors
    /// `Listen`, `Thread`.
    pub fn start(
        listen: SocketAddr,
        keys: LinkKeys,
        me: String,
        on_event: impl Fn(PeerEvent) + Send + Sync + 'static,
    ) -> Result<Links, PeerError> {
        let failed = |cause| PeerError::Listen { address: listen, cause };
        let listener = listen_on(listen).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let stop = EventFd::from_flags(EfdFlags::EFD_CLOEXEC).map_err(|errno| failed(errno.into()))?;
        let state = Mutex::new(State { own: vec![keys.me.clone()], ..State::default() });
        let shared = Arc::new(Shared {
            keys,
            me,
            on_event: Box::new(on_event),
            state,
            changed: Condvar::new(),
            stopping: AtomicBool::new(false),
            stop,
            door: Arc::default(),
        });
        let (ending, accept_ended) = sync_channel(0);
        let for_thread = Arc::clone(&shared);
        spawn("peer-accept", move || {
            accept_all(&for_thread, &listener);
            drop((listener, ending));
        })?;
        Ok(Links { shared, address, accept_ended })
    }

    /// From now on tells once a minute which addresses of members only small packets reach.
    ///
    /// # Errors
    /// `Thread`.
    pub fn probe(&self, tell: impl Fn(BTreeSet<IpAddr>) + Send + 'static) -> Result<(), PeerError> {
        let shared = Arc::clone(&self.shared);
        let others = move || {
            let state = shared.lock();
            let others = state.members.values().filter(|member| member.name != shared.me);
            (!shared.is_stopping())
                .then(|| others.flat_map(|m| [Some(m.address), m.second]).flatten().collect())
        };
        spawn("peer-probe", move || probe_on(others, tell))
    }

    /// The way to open connections for transfers.
    pub fn dialer(&self) -> Dialer {
        Dialer { shared: Arc::clone(&self.shared), own_port: self.address.port() }
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// These are the members from now on; this box may be among them. Links of members that are gone, or have
    /// another key, are cut. Who has another address is dialled there; the link to the old one goes when
    /// there is a new one, or when it breaks. Does not wait.
    pub fn set_members(&self, members: Vec<Member>) {
        let members: BTreeMap<String, Member> = members
            .into_iter()
            .filter(|member| member.name != self.shared.me)
            .map(|member| (member.name.clone(), member))
            .collect();
        let mut state = self.shared.lock();
        let State { members: before, links, diallers, last_id, .. } = &mut *state;
        let same = |name: &str| members.get(name).is_some_and(|member| before.get(name) == Some(member));
        for (name, link) in links.iter_mut() {
            match (members.get(name), before.get(name)) {
                (None, _) => link.cut("it is no longer a member"),
                (Some(now), Some(before)) if now.public_key != before.public_key => {
                    link.cut("its key has changed");
                }
                (Some(_), _) => {}
            }
        }
        diallers.retain(|name, _| same(name));
        let mut to_dial = Vec::new();
        for member in members.values() {
            diallers.entry(member.name.clone()).or_insert_with(|| {
                *last_id += 1;
                to_dial.push((member.clone(), *last_id));
                *last_id
            });
        }
        state.members = members;
        drop(state);
        self.shared.changed.notify_all();
        for (member, id) in to_dial {
            let (shared, name) = (Arc::clone(&self.shared), member.name.clone());
            if let Err(error) = spawn("peer-dial", move || dial_on(&shared, &member, id)) {
                self.shared.lock().diallers.remove(&name);
                self.shared.tell(PeerEvent::Refused(error.to_string()));
            }
        }
    }

    /// The secrets of tokens that open the door from now on, of which some may be used up; none: nobody can
    /// join.
    pub fn set_join_secrets(&self, secrets: Vec<[u8; 32]>) {
        self.shared.lock().join_secrets = secrets;
    }

    /// This box's own key pairs from now on, the one that counts first; with none, all stays as it was. What
    /// another box knows of them depends on what it has heard: a link comes about under any of them. Links
    /// that are up stay.
    pub fn set_keys(&self, own: Vec<Identity>) {
        if !own.is_empty() {
            self.shared.lock().own = own;
        }
    }

    /// Queues a message to a member. False if it is not linked, or the message is above
    /// [`MAX_MESSAGE_BYTES`], or too much waits for it already: then it is cut off. True promises nothing:
    /// the link may go down. Does not wait.
    pub fn send(&self, to: &str, message: impl Into<Arc<Vec<u8>>>) -> bool {
        let message = message.into();
        let mut state = self.shared.lock();
        let Some(link) = state.links.get_mut(to).filter(|link| link.why.is_none()) else { return false };
        let size_bytes = message.len();
        if size_bytes > MAX_MESSAGE_BYTES {
            return false;
        }
        let waiting_bytes = link.queued_bytes.fetch_add(size_bytes, Ordering::SeqCst);
        let queued = waiting_bytes + size_bytes <= QUEUE_BYTES && link.queue.try_send(message).is_ok();
        if !queued {
            link.cut("it reads its messages too slowly");
        }
        queued
    }

    /// Cuts this member's link, and closes its connections for that long. It is not told why: a daemon takes any stated
    /// refusal for its removal from the cluster.
    pub fn turn_away(&self, name: &str, why: &str, pause: Duration) {
        let mut state = self.shared.lock();
        state.barred.insert(name.to_owned(), Instant::now() + pause);
        if let Some(link) = state.links.get_mut(name) {
            link.cut(why);
        }
    }

    /// Ends all links and frees the port. No further event begins; one that is being told already may still
    /// arrive.
    pub fn stop(self) {
        self.shared.end();
        // The thread holds the listener; it waits for nothing but a callback in progress.
        let _ = self.accept_ended.recv_timeout(Duration::from_millis(DEAD_AFTER_MS));
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.shared.end();
    }
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// This box's own key pairs, the one that counts first.
    pub(super) fn own(&self) -> Vec<Identity> {
        self.lock().own.clone()
    }

    pub(super) fn member(&self, name: &str) -> Option<Member> {
        self.lock().members.get(name).cloned()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    pub(super) fn tell(&self, event: PeerEvent) {
        if !self.is_stopping() {
            (self.on_event)(event);
        }
    }

    fn end(&self) {
        let mut state = self.lock();
        self.stopping.store(true, Ordering::SeqCst);
        state.diallers.clear();
        state.links.values_mut().for_each(|link| link.cut("this box is stopping"));
        drop(state);
        self.changed.notify_all();
        // Only a counter at its limit of 2^64 would refuse one more.
        let _ = self.stop.write(1);
    }

    /// A member is reached there.
    pub(super) fn is_of_member(&self, ip: IpAddr) -> bool {
        let state = self.lock();
        let mut addresses = state.members.values().flat_map(|m| [Some(m.address), m.second]).flatten();
        addresses.any(|address| address.ip() == ip)
    }

    /// Why a box may not link under this name and key, if it may not.
    pub(super) fn objection(&self, state: &State, name: &str, key: &[u8; 32]) -> Option<&'static str> {
        match state.members.get(name) {
            _ if self.is_stopping() => Some("this box is stopping"),
            None => Some("no member of this name is known here"),
            Some(member) if member.public_key != *key => Some("its key is not the one known for this name"),
            Some(_) => None,
        }
    }

    /// Makes a connection the one of its member, once the one before has told its Down.
    pub(super) fn register(
        &self,
        name: &str,
        channel: &Channel,
        dialler: Option<u64>,
    ) -> Result<Registered, PeerError> {
        let mut state = self.lock();
        loop {
            let outdated = dialler.is_some() && state.diallers.get(name).copied() != dialler;
            let outdated = outdated.then_some("this box no longer connects to it");
            let is_barred = state.barred.get(name).is_some_and(|until| Instant::now() < *until);
            let barred = is_barred.then_some("its last link was turned away");
            if let Some(why) = self.objection(&state, name, &channel.remote_key).or(outdated).or(barred) {
                return Err(PeerError::RefusedHere { name: name.to_owned(), address: channel.address, why });
            }
            let Some(old) = state.links.get_mut(name) else { break };
            old.cut("a new connection replaces the old one");
            self.changed.wait(&mut state);
        }
        state.last_id += 1;
        let id = state.last_id;
        let (queue, queued) = sync_channel(QUEUE_MESSAGES);
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let link = Link {
            id,
            queue,
            queued_bytes: Arc::clone(&queued_bytes),
            closer: channel.closer.clone(),
            why: None,
        };
        state.links.insert(name.to_owned(), link);
        Ok(Registered { id, queued, queued_bytes })
    }

    /// Cuts this very connection, if it is still there.
    pub(super) fn cut(&self, name: &str, id: u64, why: &str) {
        let mut state = self.lock();
        if let Some(link) = state.links.get_mut(name).filter(|link| link.id == id) {
            link.cut(why);
        }
    }

    pub(super) fn unregister(&self, name: &str) {
        self.lock().links.remove(name);
        self.changed.notify_all();
    }

    pub(super) fn cut_from_here(&self, name: &str) -> Option<String> {
        self.lock().links.get(name).and_then(|link| link.why.clone())
    }

    /// There is a connection with this member.
    pub(super) fn is_linked(&self, name: &str) -> bool {
        self.lock().links.contains_key(name)
    }

    /// Waits before dialling again; false if this dialler is not wanted any more.
    pub(super) fn pause(&self, name: &str, dialler: u64, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        let mut state = self.lock();
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let wanted = state.diallers.get(name) == Some(&dialler);
            if !wanted || left.is_zero() {
                return wanted;
            }
            self.changed.wait_for(&mut state, left);
        }
    }
}

/// What the threads of a link need of its place in the state.
pub(super) struct Registered {
    pub id: u64,
    pub queued: Receiver<Arc<Vec<u8>>>,
    pub queued_bytes: Arc<AtomicUsize>,
}

//! The threads of the links: one that accepts, one for each member that this box dials (it also reads that
//! link), one for each accepted connection (it becomes the link's reader, or answers a newcomer), and a
//! writer for each link.

use std::{
    io,
    net::{SocketAddr, TcpListener, TcpStream},
    os::fd::AsFd,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError, sync_channel},
    },
    thread,
    time::Duration,
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{
    channel::{Channel, Closer, Handshake, Identity, Kind, Secrets, Sender},
    connection::Connection,
    door::HandshakeSlot,
    links::{Registered, Shared},
    types::{
        DIAL_AFTER_MS, JOIN_ANSWER_AFTER_MS, JoinRequest, LinkKeys, MAX_JOIN_BYTES, MAX_MESSAGE_BYTES,
        Member, PING_EVERY_MS, PeerError, PeerEvent, REDIAL_MS,
    },
};

/// The first message of the accepting side: the link is on, or a sentence why not.
const WELCOME: u8 = 0;
const NOT_WELCOME: u8 = 1;
/// A box's name, with room to spare.
const MAX_NAME_BYTES: usize = 256;
/// Enough for the handshake's curves in an unoptimized build; there are two threads for each link.
const STACK_BYTES: usize = 512 << 10;
/// Pause after accepting failed, which it does when descriptors run out.
const ACCEPT_AGAIN_MS: u16 = 500;

pub(super) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), PeerError> {
    let spawned = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(work);
    spawned.map(drop).map_err(|cause| PeerError::Thread { cause })
}

/// Dials one member until it is not to be dialled any more.
pub(super) fn dial_on(shared: &Arc<Shared>, member: &Member, dialler: u64) {
    let (shortest, longest) = REDIAL_MS;
    let (mut pause_ms, mut said) = (shortest, String::new());
    let dials_here = member.name < shared.me;
    while shared.pause(&member.name, dialler, Duration::ZERO) {
        if dials_here && !is_lonely(shared, &member.name, dialler) {
            continue;
        }
        match dial(shared, member, Kind::Link)
            .and_then(|channel| run(shared, channel, &member.name, Some(dialler), None))
        {
            Ok(()) => (pause_ms, said) = (shortest, String::new()),
            Err(error) => {
                let sentence = format!("no link with {}: {error}", member.name);
                if let PeerError::RefusedThere { why, .. } = &error {
                    shared.tell(PeerEvent::Unwelcome(member.name.clone(), why.clone()));
                }
                if sentence != said && shared.pause(&member.name, dialler, Duration::ZERO) {
                    shared.tell(PeerEvent::Refused(sentence.clone()));
                    said = sentence;
                }
            }
        }
        if !shared.pause(&member.name, dialler, Duration::from_millis(pause_ms)) {
            return;
        }
        pause_ms = longest.min(pause_ms * 2);
    }
}

/// Waits until for [`DIAL_AFTER_MS`] there was no link with a member that should have dialled; false if this
/// dialler is not wanted any more.
fn is_lonely(shared: &Shared, name: &str, dialler: u64) -> bool {
    const LOOKS: u64 = 3;
    let mut alone = 0;
    while alone < LOOKS {
        if !shared.pause(name, dialler, Duration::from_millis(DIAL_AFTER_MS / LOOKS)) {
            return false;
        }
        alone = if shared.is_linked(name) { 0 } else { alone + 1 };
    }
    true
}

/// At its second address where the first does not work; what is wrong is said of the first.
pub(super) fn dial(shared: &Shared, member: &Member, kind: Kind) -> Result<Channel, PeerError> {
    dial_at(shared, member, kind, member.address).or_else(|error| {
        let second = member.second.and_then(|second| dial_at(shared, member, kind, second).ok());
        second.ok_or(error)
    })
}

/// Under the first of this box's keys that is known there; if none is, the answer to the one that counts.
fn dial_at(shared: &Shared, member: &Member, kind: Kind, address: SocketAddr) -> Result<Channel, PeerError> {
    let mut refused = None;
    for me in shared.own() {
        match dial_as(shared, member, kind, address, &me) {
            Err(error @ PeerError::RefusedThere { .. }) => refused = refused.or(Some(error)),
            other => return other,
        }
    }
    Err(refused.unwrap_or(PeerError::NotOurs { address }))
}

fn dial_as(
    shared: &Shared,
    member: &Member,
    kind: Kind,
    address: SocketAddr,
    me: &Identity,
) -> Result<Channel, PeerError> {
    let LinkKeys { psk, cluster, .. } = &shared.keys;
    let secrets = Secrets { kind, me, psk, cluster };
    let mut channel =
        Handshake::connect(address)?.initiate(&secrets, &member.public_key, shared.me.as_bytes())?;
    let address = channel.address;
    let first = channel.receiver.receive(MAX_JOIN_BYTES).map_err(|error| {
        // A box that cannot read the last message of the handshake cannot report it.
        if matches!(error, PeerError::Closed { .. }) { PeerError::NotOurs { address } } else { error }
    })?;
    match first.split_first() {
        Some((&WELCOME, [])) => Ok(channel),
        Some((&NOT_WELCOME, why)) => {
            Err(PeerError::RefusedThere { address, why: String::from_utf8_lossy(why).into_owned() })
        }
        _ => Err(PeerError::BadFrame { address, what: "it neither accepted nor rejected this box" }),
    }
}

/// Accepts connections until all is to end.
pub(super) fn accept_all(shared: &Arc<Shared>, listener: &TcpListener) {
    let mut said = String::new();
    while !shared.is_stopping() {
        let accepted =
            wait_readable(shared, Some(listener), PollTimeout::NONE).and_then(|()| listener.accept());
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                continue;
            }
            Err(error) => {
                let sentence = format!("no connection can be accepted: {error}");
                if sentence != said {
                    shared.tell(PeerEvent::Refused(sentence.clone()));
                    said = sentence;
                }
                // That it fails, too, changes nothing: it is a pause.
                let _ = wait_readable(shared, None, PollTimeout::from(ACCEPT_AGAIN_MS));
                continue;
            }
        };
        // IPv4 comes as IPv6 where it listens on all addresses.
        let ip = address.ip().to_canonical();
        match shared.door.take(ip, shared.is_of_member(ip)) {
            Ok(slot) => {
                let shared = Arc::clone(shared);
                let spawned = spawn("peer-link", {
                    let shared = Arc::clone(&shared);
                    move || receive_one(&shared, stream, address, slot)
                });
                if let Err(error) = spawned {
                    shared.tell(PeerEvent::Refused(error.to_string()));
                }
            }
            Err(why) => {
                shared.tell(PeerEvent::Refused(format!(
                    "{address} and further incoming connections are refused: {why}"
                )));
            }
        }
    }
}

/// Until something can be accepted, or all is to end, or the time is over.
fn wait_readable(shared: &Shared, listener: Option<&TcpListener>, limit: PollTimeout) -> io::Result<()> {
    let stop = PollFd::new(shared.stop.as_fd(), PollFlags::POLLIN);
    let listener = listener.map(|listener| PollFd::new(listener.as_fd(), PollFlags::POLLIN));
    let mut fds: Vec<PollFd<'_>> = [Some(stop), listener].into_iter().flatten().collect();
    poll(&mut fds, limit)?;
    Ok(())
}

/// An accepted connection, to its end.
fn receive_one(shared: &Arc<Shared>, stream: TcpStream, address: SocketAddr, slot: HandshakeSlot) {
    let received =
        Handshake::accepted(stream, address).and_then(|handshake| match handshake.read_kind()? {
            None => Ok(()),
            Some(Kind::Link) => {
                let (channel, name) = let_in(shared, handshake, Kind::Link)?;
                run(shared, channel, &name, None, Some(slot))
            }
            Some(Kind::Transfer) => {
                let (mut channel, name) = let_in(shared, handshake, Kind::Transfer)?;
                drop(slot);
                channel.sender.send(&[WELCOME])?;
                shared.tell(PeerEvent::Transfer(name, Box::new(Connection(channel))));
                Ok(())
            }
            Some(Kind::Join) => receive_join(shared, handshake, address),
        });
    if let Err(error) = received {
        shared.tell(PeerEvent::Refused(error.to_string()));
    }
}

/// The handshake with somebody who says that it is a member; returns it and its name if it is.
fn let_in(shared: &Shared, handshake: Handshake, kind: Kind) -> Result<(Channel, String), PeerError> {
    let LinkKeys { me, psk, cluster } = &shared.keys;
    let own = shared.own();
    let me = own.first().unwrap_or(me);
    let secrets = Secrets { kind, me, psk, cluster };
    let (mut channel, name, _) = handshake.respond(&secrets, &own, &[])?;
    let address = channel.address;
    let name = String::from_utf8(name).ok().filter(|name| name.len() <= MAX_NAME_BYTES);
    let name = name.ok_or(PeerError::BadFrame { address, what: "its name is invalid" })?;
    let is_own = own.iter().any(|key| key.public_key == channel.remote_key);
    let is_itself = kind == Kind::Transfer && name == shared.me && is_own;
    let objection = shared.objection(&shared.lock(), &name, &channel.remote_key).filter(|_| !is_itself);
    let Some(why) = objection else { return Ok((channel, name)) };
    let mut refusal = vec![NOT_WELCOME];
    refusal.extend(why.as_bytes());
    // A courtesy to who knows the cluster's key; that it was refused is told here in any case.
    if !shared.is_stopping() {
        let _ = channel.sender.send(&refusal);
    }
    Err(PeerError::RefusedHere { name, address, why })
}

fn receive_join(shared: &Shared, handshake: Handshake, address: SocketAddr) -> Result<(), PeerError> {
    let known = shared.lock().join_secrets.clone();
    let (first, others) = known.split_first().ok_or(PeerError::NoToken { address })?;
    let LinkKeys { me, cluster, .. } = &shared.keys;
    let own = shared.own();
    let secrets = Secrets { kind: Kind::Join, me: own.first().unwrap_or(me), psk: first, cluster };
    let (mut channel, _, secret) = handshake.respond(&secrets, &own, others)?;
    let message = channel.receiver.receive(MAX_JOIN_BYTES)?;
    let (answer, answered) = sync_channel(1);
    let public_key = channel.remote_key;
    shared.tell(PeerEvent::Join(JoinRequest { message, public_key, secret, address, answer }));
    let limit = Duration::from_millis(JOIN_ANSWER_AFTER_MS);
    let answer = answered.recv_timeout(limit).map_err(|_| PeerError::NoAnswer { address })?;
    channel.sender.send(&answer)
}

/// The place of a link in the state: its connection is closed and the place free when this is dropped,
/// whatever happens.
struct Place<'a> {
    shared: &'a Shared,
    name: &'a str,
    closer: Closer,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.closer.close();
        self.shared.unregister(self.name);
    }
}

/// Runs a link from its Up to its Down. An error means that it did not come to an Up. `dialler` is who
/// dialled it, if it was dialled; `slot` is held until the link has its place, so that those that wait for
/// one are bounded, too.
fn run(
    shared: &Arc<Shared>,
    channel: Channel,
    name: &str,
    dialler: Option<u64>,
    slot: Option<HandshakeSlot>,
) -> Result<(), PeerError> {
    let Registered { id, queued, queued_bytes } = shared.register(name, &channel, dialler)?;
    drop(slot);
    let Channel { address, mut sender, mut receiver, closer, .. } = channel;
    let place = Place { shared, name, closer };
    if dialler.is_none() {
        sender.send(&[WELCOME])?;
    }
    let (for_thread, its_name) = (Arc::clone(shared), name.to_owned());
    spawn("peer-send", move || {
        if let Err(error) = send_queued(sender, &queued, &queued_bytes) {
            for_thread.cut(&its_name, id, &error.to_string());
        }
    })?;
    shared.tell(PeerEvent::Up(name.to_owned(), address));
    receiver.set_deadline(None);
    let error = loop {
        match receiver.receive(MAX_MESSAGE_BYTES) {
            Ok(message) => shared.tell(PeerEvent::Message(name.to_owned(), message)),
            Err(error) => break error,
        }
    };
    place.closer.close();
    let why = shared.cut_from_here(name).unwrap_or_else(|| error.to_string());
    shared.tell(PeerEvent::Down(name.to_owned(), why));
    Ok(())
}

/// Sends what is queued, and pings when nothing is, until the link is taken out of the state.
fn send_queued(
    mut sender: Sender,
    queued: &Receiver<Arc<Vec<u8>>>,
    queued_bytes: &AtomicUsize,
) -> Result<(), PeerError> {
    loop {
        match queued.recv_timeout(Duration::from_millis(PING_EVERY_MS)) {
            Ok(message) => {
                let sent = sender.send(&message);
                queued_bytes.fetch_sub(message.len(), Ordering::SeqCst);
                sent?;
            }
            Err(RecvTimeoutError::Timeout) => sender.ping()?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

//! What is agreed about links: limits, deadlines, events and errors.

use std::{fmt, io, net::SocketAddr, sync::mpsc::SyncSender};

use super::{channel::Identity, connection::Connection};

/// Longest message between members, in bytes: the whole state with as many volumes as there can be, each
/// with all the copies and clients that it can have.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Longest message of a newcomer, in bytes: it may tell of a thousand volumes that it has.
pub const MAX_JOIN_BYTES: usize = 1 << 20;

/// Messages that may wait for one member; with one more it is cut off.
pub const QUEUE_MESSAGES: usize = 1_024;

/// Bytes that may wait for one member.
pub const QUEUE_BYTES: usize = 2 * MAX_MESSAGE_BYTES;

/// Connections in handshake at a time that do not come from a member's address; one more is closed at once.
pub const MAX_HANDSHAKES: usize = 64;

/// The same from any one address.
pub const MAX_HANDSHAKES_FROM_ONE: usize = 8;

/// A side that has nothing to send sends a ping this often.
pub const PING_EVERY_MS: u64 = 750;

/// A side that is silent for so long, four pings, is dead; so is one that takes nothing.
pub const DEAD_AFTER_MS: u64 = 3_000;

/// For a connection to come about.
pub const CONNECT_AFTER_MS: u64 = 5_000;

/// For the whole handshake: milliseconds on a real machine, seconds on an emulated one under load.
pub const HANDSHAKE_AFTER_MS: u64 = 10_000;

/// For the answer to a newcomer: it is one commit of the leader's, who may have to be elected first.
pub const JOIN_ANSWER_AFTER_MS: u64 = 30_000;

/// A member with a smaller name dials; where no link came of that for so long, it is dialled from here.
pub const DIAL_AFTER_MS: u64 = 15_000;

/// Pause before dialling again, doubling from the one to the other.
pub const REDIAL_MS: (u64, u64) = (200, 5_000);

/// The first byte of a connection that is only to be closed: see `probe`.
pub(super) const PROBE: u8 = b'P';

/// What this box needs to talk to its cluster.
#[derive(Clone)]
pub struct LinkKeys {
    /// This box's own key pair to begin with; see [`Links::set_keys`].
    pub me: Identity,
    /// The cluster's key, known to all members and to nobody else.
    pub psk: [u8; 32],
    /// The cluster's id; links between two clusters fail even under the same key.
    pub cluster: String,
}

/// A box that may link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its name in the cluster.
    pub name: String,
    /// The only key that it is believed under.
    pub public_key: [u8; 32],
    /// Where it listens.
    pub address: SocketAddr,
    /// Where else, if that does not work.
    pub second: Option<SocketAddr>,
}

/// What happens on the links. For each member Up, its messages and Down come in that order, then perhaps Up
/// again.
#[derive(Debug)]
pub enum PeerEvent {
    /// A link with this member is there; the address is the far end's.
    Up(String, SocketAddr),
    /// It is gone; the sentence says why.
    Down(String, String),
    /// This member does not let this box in: why.
    Unwelcome(String, String),
    /// A message from this member.
    Message(String, Vec<u8>),
    /// Somebody with the token wants to join.
    Join(JoinRequest),
    /// This member asks for a transfer. The thread that tells it may stay with that.
    Transfer(String, Box<Connection>),
    /// One sentence for the log: who was refused, or who cannot be reached (once, until the reason changes).
    Refused(String),
}

/// A newcomer that waits for its answer. Dropping this sends it away.
pub struct JoinRequest {
    /// What it said.
    pub message: Vec<u8>,
    /// Its static key; it has proven that it owns it.
    pub public_key: [u8; 32],
    /// The secret of the token that it showed: one of those given by [`Links::set_join_secrets`].
    pub secret: [u8; 32],
    /// Where its connection comes from.
    pub address: SocketAddr,
    /// Takes one answer; see [`JoinRequest::answer`].
    pub answer: SyncSender<Vec<u8>>,
}

impl JoinRequest {
    /// Answers it. False if it has been sent away meanwhile, after [`JOIN_ANSWER_AFTER_MS`]. Does not wait.
    pub fn answer(self, message: Vec<u8>) -> bool {
        self.answer.try_send(message).is_ok()
    }
}

impl fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinRequest").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Why a connection failed, or could not be.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)] // The sentences say it.
pub enum PeerError {
    #[error("cannot listen on {address}: {cause}")]
    Listen { address: SocketAddr, cause: io::Error },
    #[error("cannot start a thread for peers: {cause}")]
    Thread { cause: io::Error },
    #[error("cannot {doing} {address}: {cause}")]
    Io { doing: &'static str, address: SocketAddr, cause: io::Error },
    #[error("encryption does not work here: {what}")]
    Crypto { what: String },
    #[error("{address} closed the connection")]
    Closed { address: SocketAddr },
    #[error("{address} has been silent for {after_ms} ms")]
    Silent { address: SocketAddr, after_ms: u64 },
    #[error("{address} did not answer in time")]
    TooSlow { address: SocketAddr },
    #[error("{address} sent invalid data: {what}")]
    BadFrame { address: SocketAddr, what: &'static str },
    #[error("{address} does not have the same secret as this box, or belongs to another cluster or version")]
    NotOurs { address: SocketAddr },
    #[error("{address} is not the expected box: its key is different")]
    WrongKey { address: SocketAddr },
    #[error(
        "{address} is not the box that issued the token, or its key has changed: run `cat /cluster/token` \
         there for a new token"
    )]
    OtherKey { address: SocketAddr },
    #[error("{address} refuses: {why}")]
    RefusedThere { address: SocketAddr, why: String },
    #[error("{name} at {address} is refused: {why}")]
    RefusedHere { name: String, address: SocketAddr, why: &'static str },
    #[error("{address} wants to join, but no token is valid now")]
    NoToken { address: SocketAddr },
    #[error("{address} wanted to join and was given no answer")]
    NoAnswer { address: SocketAddr },
    #[error(
        "{address} did not let this box join: the token is not the current one; run `cat /cluster/token` \
         there for a new token"
    )]
    JoinRefused { address: SocketAddr },
    #[error("{name} is not a member")]
    NoMember { name: String },
    #[error("a message of {size_bytes} bytes is too long")]
    TooLong { size_bytes: usize },
}

//! Encrypted links between boxes: bytes from member to member, and the door for newcomers.
//!
//! Each box has a static key; the members' public keys and addresses are given by [`Links::set_members`],
//! always the whole set. Of two members the one with the smaller name dials, and the other one only if that
//! does not come about: a box that was removed learns of it so. A connection counts only after both sides
//! have proven their key and the cluster's (see `channel`); who fails that is cut off, with one sentence for
//! the log. A newcomer has no key that is known; it proves that it was given a token, the current one or one
//! that was used, and gets one answer.
//!
//! A link is lossy at its ends: what was queued when it went down is gone, and the far side tells everything
//! anew after the next [`PeerEvent::Up`]. What messages mean, who is a member and who may join is decided
//! elsewhere.

mod channel;
pub mod connection;
pub mod dialer;
mod door;
mod links;
mod probe;
pub mod types;
mod work;

pub use channel::Identity;
pub use links::Links;

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use channel::{Handshake, Kind, Secrets};

use self::types::{JOIN_ANSWER_AFTER_MS, MAX_JOIN_BYTES, MAX_MESSAGE_BYTES, PeerError};

/// The newcomer's side of joining: connects to the box of a token, says `message` (up to [`MAX_JOIN_BYTES`])
/// and returns the answer. Blocks, at most for the sum of the limits above.
///
/// # Errors
/// `OtherKey` if another box answers than the token's, `JoinRefused` if its secret is not valid there, and
/// those of a connection that fails.
pub fn join(
    address: SocketAddr,
    cluster: &str,
    server_key: [u8; 32],
    secret: [u8; 32],
    me: &Identity,
    message: &[u8],
) -> Result<Vec<u8>, PeerError> {
    if message.len() > MAX_JOIN_BYTES {
        return Err(PeerError::TooLong { size_bytes: message.len() });
    }
    let secrets = Secrets { kind: Kind::Join, me, psk: &secret, cluster };
    let handshake = Handshake::connect(address)?;
    let joined = handshake.initiate(&secrets, &server_key, &[]).and_then(|mut channel| {
        channel.sender.send(message)?;
        channel.receiver.set_deadline(Some(Instant::now() + Duration::from_millis(JOIN_ANSWER_AFTER_MS)));
        channel.receiver.receive(MAX_MESSAGE_BYTES)
    });
    joined.map_err(|error| {
        // The far side says nothing to who does not know the secret.
        if matches!(error, PeerError::Closed { .. }) {
            PeerError::JoinRefused { address }
        } else if matches!(error, PeerError::WrongKey { .. }) {
            PeerError::OtherKey { address }
        } else {
            error
        }
    })
}

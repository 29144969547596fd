//! A connection between two members for one transfer, apart from their link.
//!
//! The daemons prove their keys as for a link, and agree on a key pair for this one use. Each then hands the socket to a
//! process of its own. These two shake hands again under that pair, so they never see a box's key.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use super::{
    channel::{Channel, Handshake, Identity, Kind, Secrets},
    types::{MAX_MESSAGE_BYTES, PeerError},
};

/// The other end may be listing the changes of a large pool. If its box dies, the daemon ends the transfer.
pub const PATIENCE: Duration = Duration::from_secs(3_600);

/// See the module.
pub struct Connection(pub(super) Channel);

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Connection").field(&self.0.address).finish()
    }
}

impl Connection {
    /// The second handshake, on a socket that was handed over. Exactly one end `is_caller`.
    ///
    /// # Errors
    /// The other end lacks `key`, or the connection fails.
    pub fn resume(socket: TcpStream, key: &Identity, is_caller: bool) -> Result<Self, PeerError> {
        let address = socket.peer_addr().unwrap_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)));
        let handshake = Handshake::accepted(socket, address)?;
        let secrets = Secrets { kind: Kind::Transfer, me: key, psk: &key.secret_key, cluster: "" };
        let channel = if is_caller {
            handshake.initiate(&secrets, &key.public_key, &[])?
        } else {
            handshake.read_kind()?;
            handshake.respond(&secrets, &[], &[])?.0
        };

        let patient = channel.closer.socket().and_then(|socket| socket.set_write_timeout(Some(PATIENCE)));
        patient.map_err(|cause| PeerError::Io { doing: "set up the connection to", address, cause })?;
        Ok(Self(channel))
    }

    /// Sends one message.
    ///
    /// # Errors
    /// The connection fails.
    pub fn send(&mut self, message: &[u8]) -> Result<(), PeerError> {
        self.0.sender.send(message)
    }

    /// The next message.
    ///
    /// # Errors
    /// The connection fails, or the time is over.
    pub fn receive(&mut self, within: Duration) -> Result<Vec<u8>, PeerError> {
        self.0.receiver.set_deadline(Some(Instant::now() + within));
        self.0.receiver.receive(MAX_MESSAGE_BYTES)
    }

    /// The socket, for the process that continues. Nothing beyond the last message has been read from it.
    ///
    /// # Errors
    /// There is no free descriptor.
    pub fn hand_over(self) -> io::Result<TcpStream> {
        self.0.closer.socket()
    }
}

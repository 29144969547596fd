//! Makes NFS clients reconnect as soon as the next box serves.
//!
//! Linux otherwise waits out TCP's exponential back-off, which can double the pause; no mount option shortens it.
//! So the connections are listed on the volume, and the next box sends a SYN on each. The client answers with an
//! ACK (RFC 5961, 4.2), which the box answers with a reset. Any failure here only costs time.

use std::{
    collections::BTreeSet,
    fs, io,
    net::SocketAddr,
    os::fd::{AsRawFd, OwnedFd},
    path::PathBuf,
    time::{Duration, Instant},
};

use holdfast_edge::system::sockets;
use holdfast_model::values::service::Network;
use nix::{
    errno::Errno,
    sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, sockopt::ReuseAddr},
};

/// Each takes a file descriptor during the start.
const CLIENTS_MAX: usize = 512;
const RECORD_EVERY: Duration = Duration::from_secs(2);

/// The list of one server's connections: an empty directory for each, named after its other end.
pub struct Tickler {
    dir: PathBuf,
    server: SocketAddr,
    allow: Vec<Network>,
    recorded: BTreeSet<SocketAddr>,
    recorded_at: Instant,
    prepared: Vec<(OwnedFd, SocketAddr)>,
}

impl Tickler {
    /// Reads the list. Call it before the server listens: afterwards its port cannot be bound.
    pub fn prepare(dir: PathBuf, server: SocketAddr, allow: &[Network]) -> Self {
        let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
        let recorded = allowed(entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()), allow);
        let prepared: nix::Result<_> = recorded.iter().map(|client| Ok((bound(server)?, *client))).collect();
        let prepared = prepared
            .inspect_err(|errno| {
                log::warn!("cannot wake NFS clients: {errno}; they may be slow to reconnect")
            })
            .unwrap_or_default();
        Self { dir, server, allow: allow.to_vec(), recorded, recorded_at: Instant::now(), prepared }
    }

    /// Sends one SYN to each client of the previous box.
    pub fn tickle(&mut self) {
        for (socket, client) in self.prepared.drain(..) {
            match socket::connect(socket.as_raw_fd(), &SockaddrStorage::from(client)) {
                Ok(()) | Err(Errno::EINPROGRESS) => {
                    log::info!("woke the NFS client {client} so that it reconnects now")
                }
                Err(Errno::EADDRNOTAVAIL) => log::info!("the NFS client {client} has already reconnected"),
                Err(errno) => {
                    log::warn!("cannot wake the NFS client {client}: {errno}; it may be slow to reconnect")
                }
            }
        }
    }

    /// Brings the list up to date. It touches the volume only when there is a new connection, so the list survives
    /// when all clients are cut off.
    pub fn record(&mut self) {
        if self.recorded_at.elapsed() < RECORD_EVERY {
            return;
        }
        self.recorded_at = Instant::now();
        let clients = allowed(sockets::clients(self.server).into_iter(), &self.allow);
        if !clients.is_subset(&self.recorded) {
            if let Err(error) = self.write(&clients) {
                log::warn!(
                    "cannot update the list of NFS clients in {}: {error}; they may be slow to reconnect \
                     after a failover",
                    self.dir.display()
                );
            }
            self.recorded = clients;
        }
    }

    fn write(&self, clients: &BTreeSet<SocketAddr>) -> io::Result<()> {
        let path = |client: &SocketAddr| self.dir.join(client.to_string());
        clients.difference(&self.recorded).map(path).try_for_each(fs::create_dir_all)?;
        self.recorded.difference(clients).map(path).try_for_each(fs::remove_dir)
    }
}

/// A client can edit the list, and anybody can connect.
fn allowed(clients: impl Iterator<Item = SocketAddr>, allow: &[Network]) -> BTreeSet<SocketAddr> {
    clients
        .filter(|client| allow.iter().any(|network| network.contains(client.ip())))
        .take(CLIENTS_MAX)
        .collect()
}

fn bound(server: SocketAddr) -> nix::Result<OwnedFd> {
    let family = if server.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let socket =
        socket::socket(family, SockType::Stream, SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC, None)?;
    socket::setsockopt(&socket, ReuseAddr, &true)?;
    socket::bind(socket.as_raw_fd(), &SockaddrStorage::from(server))?;
    Ok(socket)
}

//! Resets TCP connections, as `ss --kill` does. The formats are those of sock_diag(7).

use std::{io, net::IpAddr};

use holdfast_edge::system::netlink::{decode_ip, field, message, request};
use nix::{libc, sys::socket::SockProtocol::NetlinkSockDiag};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// The states 1 to 11 of net/tcp_states.h, without TIME_WAIT, CLOSE and LISTEN.
const CONNECTED: u32 = 0xffe & !(1 << 6 | 1 << 7 | 1 << 10);

/// `inet_diag_sockid`: two ports, and then the local address.
type SocketId = [u8; 48];

fn ask(kind: u16, flags: i32, family: u8, states: u32, id: &SocketId) -> io::Result<Vec<Vec<u8>>> {
    let header = [family, libc::IPPROTO_TCP as u8, 0, 0];
    request(NetlinkSockDiag, &message(kind, flags, &[&header, &states.to_ne_bytes(), id]))
}

/// An empty listing makes the kernel load tcp_diag, or fails.
pub fn is_available() -> bool {
    ask(SOCK_DIAG_BY_FAMILY, libc::NLM_F_DUMP, libc::AF_INET as u8, 0, &[0; 48]).is_ok()
}

/// Resets the connections whose local address and port are chosen, and discards what they had yet to send.
pub fn reset(is_chosen: impl Fn(IpAddr, u16) -> bool) -> io::Result<()> {
    for family in [libc::AF_INET as u8, libc::AF_INET6 as u8] {
        let sockets = ask(SOCK_DIAG_BY_FAMILY, libc::NLM_F_DUMP, family, CONNECTED, &[0; 48])?;
        for id in sockets.iter().filter_map(|socket| -> Option<SocketId> { field(socket, 4) }) {
            let port = u16::from_be_bytes([id[0], id[1]]);
            if decode_ip(family, &id[4..]).is_some_and(|ip| is_chosen(ip.to_canonical(), port))
                && let Err(error) = ask(SOCK_DESTROY, 0, family, CONNECTED, &id)
                && error.kind() != io::ErrorKind::NotFound
            {
                // It has just reached TIME_WAIT, or the kernel lacks CONFIG_INET_DIAG_DESTROY.
                log::warn!("a connection to port {port} cannot be reset: {error}");
            }
        }
    }
    Ok(())
}

//! Finds the user at the other end of a loopback connection. The formats are those of sock_diag(7) and netlink(7).
//!
//! /proc/net/tcp has the same facts, but lists every socket of the machine, and can skip some while others close.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd,
};

use nix::{
    libc,
    sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket},
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// `nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// With `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// Offsets in `inet_diag_msg`.
const PORTS: usize = 4;
const UID: usize = 64;
const INODE: usize = 68;

/// The uid of the open TCP socket with these addresses. Never blocks. Fails if there is none, or the kernel lacks `tcp_diag`.
pub(super) fn uid(from: SocketAddr, to: SocketAddr) -> io::Result<u32> {
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkSockDiag,
    )?;
    let family = if from.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    let request: [&[u8]; 11] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        &[0; 8], // sequence number and port id
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &[0xff; 4], // all states
        &ports,
        &padded(from.ip()),
        &padded(to.ip()),
        &[0; 4],    // any interface
        &[0xff; 8], // INET_DIAG_NOCOOKIE
    ];
    send(netlink.as_raw_fd(), &request.concat(), MsgFlags::empty())?;
    let mut answer = [0; 512];
    recv(netlink.as_raw_fd(), &mut answer, MsgFlags::MSG_DONTWAIT)?;
    let field = |at: usize| -> [u8; 4] { std::array::from_fn(|byte| answer[HEADER_BYTES + at + byte]) };
    if answer[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(io::Error::from_raw_os_error(-i32::from_ne_bytes(field(0))));
    }
    // The kernel falls back to a listener on the same port, and reports uid 0 for a socket that was closed.
    if ports != field(PORTS) || field(INODE) == [0; 4] {
        return Err(io::ErrorKind::NotConnected.into());
    }
    Ok(u32::from_ne_bytes(field(UID)))
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_an_open_connection_has_an_owner() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let client = TcpStream::connect(listener.local_addr()?)?;
        let (from, to) = (client.local_addr()?, client.peer_addr()?);
        assert_eq!(uid(from, to)?, nix::unistd::geteuid().as_raw());
        assert!(uid(to, SocketAddr::new(to.ip(), 1)).is_err(), "a listener is not the connection");
        drop(client);
        // A child that another test is starting shares the socket until its exec.
        let is_closed = |_| uid(from, to).inspect(|_| std::thread::yield_now()).is_err();
        assert!((0..1_000_000).any(is_closed), "a closed socket is not root's");
        Ok(())
    }
}

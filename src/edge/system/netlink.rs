//! Requests to the kernel as in netlink(7). A failover has no time to start ip, nft and ss for them.

use std::{io, net::IpAddr, os::fd::AsRawFd};

use nix::{
    libc,
    sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket},
};

/// `nlmsghdr`
const HEADER_BYTES: usize = 16;
/// The kernel's largest datagram in a dump.
const DATAGRAM_BYTES: usize = 32 << 10;

/// A request of this kind, with further `NLM_F_*` flags.
pub fn message(kind: u16, flags: i32, parts: &[&[u8]]) -> Vec<u8> {
    let (body, flags) = (parts.concat(), (flags | libc::NLM_F_REQUEST) as u16);
    let length = (HEADER_BYTES + body.len()) as u32;
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat()
}

/// An `nlattr` with its value and padding.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The value of the first attribute of this kind.
pub fn value_of(kind: u16, mut attributes: &[u8]) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(field(attributes, 0)?));
        let value = attributes.get(4..length)?;
        if field(attributes, 2)? == kind.to_ne_bytes() {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

/// The bytes at this offset.
pub fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// `AF_INET` or `AF_INET6`, and the address in network order.
pub fn encode_ip(ip: IpAddr) -> (u8, Vec<u8>) {
    match ip {
        IpAddr::V4(ip) => (libc::AF_INET as u8, ip.octets().into()),
        IpAddr::V6(ip) => (libc::AF_INET6 as u8, ip.octets().into()),
    }
}

/// The reverse of [`encode_ip`].
pub fn decode_ip(family: u8, bytes: &[u8]) -> Option<IpAddr> {
    match family.into() {
        libc::AF_INET => field::<4>(bytes, 0).map(IpAddr::from),
        libc::AF_INET6 => field::<16>(bytes, 0).map(IpAddr::from),
        _ => None,
    }
}

/// Sends messages, and returns the bodies of the answers or the first error. The kernel answers before
/// send(2) and recv(2) return, so there is no waiting.
pub fn request(protocol: SockProtocol, messages: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let socket = socket(AddressFamily::Netlink, SockType::Datagram, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(socket.as_raw_fd(), messages, MsgFlags::empty())?;
    let (mut bodies, mut datagram, mut is_torn) = (Vec::new(), vec![0; DATAGRAM_BYTES], false);
    loop {
        let mut rest = match recv(socket.as_raw_fd(), &mut datagram, MsgFlags::MSG_DONTWAIT) {
            // The list changed during the dump, which may have skipped an entry.
            Err(nix::Error::EAGAIN) if is_torn => return request(protocol, messages),
            Err(nix::Error::EAGAIN) => return Ok(bodies),
            size => &datagram[..size?],
        };
        while let Some(length) = field(rest, 0).map(|bytes| u32::from_ne_bytes(bytes) as usize) {
            let body = rest.get(HEADER_BYTES..length).ok_or(io::ErrorKind::InvalidData)?;
            let [kind, flags] = [4, 6].map(|at| i32::from(u16::from_ne_bytes([rest[at], rest[at + 1]])));
            is_torn |= flags & libc::NLM_F_DUMP_INTR != 0;
            if kind != libc::NLMSG_ERROR && kind != libc::NLMSG_DONE {
                bodies.push(body.to_vec());
            } else if let Some(code @ ..0) = field(body, 0).map(i32::from_ne_bytes) {
                return Err(io::Error::from_raw_os_error(-code));
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

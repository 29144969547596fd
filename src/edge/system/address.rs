//! This box's IP addresses, and those that it holds for services. The formats are those of rtnetlink(7).

use std::{collections::BTreeSet, io, net::IpAddr};

use nix::{libc, sys::socket::SockProtocol::NetlinkRoute};

use super::netlink::{attribute, decode_ip, encode_ip, field, message, request, value_of};

/// linux/if_addr.h; `ip address` calls it the metric.
const IFA_RT_PRIORITY: u16 = 9;
/// A service's address has this metric plus its volume's minor. Without a route the metric is only a mark.
/// Other versions of holdfast read it.
const SERVICE_METRIC: u32 = 147_000_000;
const MINORS: u32 = 1 << 20;

/// An address on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The address.
    pub ip: IpAddr,
    /// The length of its subnet's prefix, in bits.
    pub prefix: u8,
    /// The interface's index.
    pub interface: u32,
    /// The first minor of the volume whose service it belongs to.
    pub service: Option<u32>,
}

/// The addresses of all interfaces.
pub fn all() -> io::Result<Vec<Assigned>> {
    let parse = |body: &Vec<u8>| {
        let value = |kind| value_of(kind, body.get(8..)?);
        let metric = value(IFA_RT_PRIORITY).and_then(|bytes| field(bytes, 0)).map_or(0, u32::from_ne_bytes);
        let [family, prefix] = field(body, 0)?;
        Some(Assigned {
            ip: decode_ip(family, value(libc::IFA_LOCAL).or_else(|| value(libc::IFA_ADDRESS))?)?,
            prefix,
            interface: u32::from_ne_bytes(field(body, 4)?),
            service: metric.checked_sub(SERVICE_METRIC).filter(|minor| *minor < MINORS),
        })
    };
    let bodies = request(NetlinkRoute, &message(libc::RTM_GETADDR, libc::NLM_F_DUMP, &[&[0; 8]]))?;
    Ok(bodies.iter().filter_map(parse).collect())
}

/// Those that others may know this box by: not loopback, link-local or a service's.
pub fn own() -> io::Result<BTreeSet<IpAddr>> {
    Ok(all()?.iter().filter(|one| one.service.is_none()).map(|one| one.ip).filter(is_global).collect())
}

fn is_global(ip: &IpAddr) -> bool {
    let on_one_link = match ip {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !on_one_link && !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()
}

/// Adds a service's address, usable at once. The kernel does not choose it as a source: it has no subnet,
/// and for IPv6 it is deprecated (RFC 6724, rule 3).
pub fn add(ip: IpAddr, interface: u32, minor: u32) -> io::Result<()> {
    let preferred_s = if ip.is_ipv6() { 0 } else { u32::MAX };
    let flags = libc::IFA_F_NOPREFIXROUTE | if ip.is_ipv6() { libc::IFA_F_NODAD } else { 0 };
    let parts: [&[u8]; 4] = [
        &host_address(ip, interface),
        &attribute(libc::IFA_FLAGS, &flags.to_ne_bytes()),
        &attribute(libc::IFA_CACHEINFO, &[preferred_s, u32::MAX, 0, 0].map(u32::to_ne_bytes).concat()),
        &attribute(IFA_RT_PRIORITY, &(SERVICE_METRIC + minor).to_ne_bytes()),
    ];
    request(NetlinkRoute, &message(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_EXCL, &parts))
        .map(drop)
}

/// Undoes [`add`].
pub fn remove(ip: IpAddr, interface: u32) -> io::Result<()> {
    request(NetlinkRoute, &message(libc::RTM_DELADDR, 0, &[&host_address(ip, interface)])).map(drop)
}

/// `ifaddrmsg` and the attributes for a /32 or /128.
fn host_address(ip: IpAddr, interface: u32) -> Vec<u8> {
    let (family, bytes) = encode_ip(ip);
    let [local, address] = [libc::IFA_LOCAL, libc::IFA_ADDRESS].map(|kind| attribute(kind, &bytes));
    [&[family, 8 * bytes.len() as u8, 0, 0][..], &interface.to_ne_bytes(), &local, &address].concat()
}

//! A network interface, and what its neighbours are asked and told about an address: by ARP (RFC 5227) or
//! neighbour discovery (RFC 4861).

use std::{
    io::{self, ErrorKind, Read},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6},
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use nix::{
    libc,
    net::if_::InterfaceFlags,
    sys::socket::{LinkAddr, bind},
};
use socket2::{Domain, Protocol, Socket};

const PROBES: u32 = 3;
const PROBE_WAIT: Duration = Duration::from_millis(300);
const ARP: u16 = libc::ETH_P_ARP as u16;
/// Ethernet, IPv4, the lengths of their addresses, and the operation.
const ARP_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const OVERRIDE: u8 = 0x20;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const SOLICITED_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);

/// An interface as it was when it was found.
#[derive(Clone)]
pub struct Link {
    pub name: String,
    pub index: u32,
    pub is_up: bool,
    address: LinkAddr,
    /// None on other links than Ethernet, such as InfiniBand.
    mac: Option<[u8; 6]>,
}

impl Link {
    /// All interfaces that have a link-layer address.
    pub fn all() -> io::Result<Vec<Self>> {
        let links = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
            let address = *interface.address?.as_link_addr()?;
            Some(Self {
                name: interface.interface_name,
                index: address.ifindex() as u32,
                is_up: interface.flags.contains(InterfaceFlags::IFF_RUNNING),
                address,
                mac: address.addr().filter(|_| address.hatype() == libc::ARPHRD_ETHER),
            })
        });
        Ok(links.collect())
    }

    /// Tells the neighbours once that the address is here now.
    pub fn announce(&self, ip: IpAddr) -> io::Result<()> {
        let Some(mac) = self.mac else { return Ok(()) };
        match ip {
            IpAddr::V4(ip) => self.send_arp(mac, ip, ip),
            IpAddr::V6(ip) => {
                let header = [ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0];
                self.send_icmp(ALL_NODES, &[&header, &ip.octets(), &[2, 1], &mac])
            }
        }
        .map(drop)
    }

    /// Whether another host answers for the address. Takes a second if none does.
    pub fn is_taken(&self, ip: IpAddr) -> io::Result<bool> {
        let Some(mac) = self.mac else { return Ok(false) };
        let is_answer = |packet: &[u8; 64]| match ip {
            IpAddr::V4(ip) => packet[28..32] == ip.octets(),
            IpAddr::V6(ip) => packet[0] == ADVERTISEMENT && packet[8..24] == ip.octets(),
        };
        for _ in 0..PROBES {
            let mut socket = match ip {
                IpAddr::V4(ip) => self.send_arp(mac, Ipv4Addr::UNSPECIFIED, ip)?,
                IpAddr::V6(ip) => {
                    let group = SOLICITED_NODES | (ip & Ipv6Addr::from_bits(0xff_ffff));
                    self.send_icmp(group, &[&[SOLICITATION], &[0; 7], &ip.octets(), &[1, 1], &mac])?
                }
            };
            socket.set_read_timeout(Some(PROBE_WAIT))?;
            let sent = Instant::now();
            while sent.elapsed() < PROBE_WAIT {
                let mut packet = [0; 64];
                match socket.read(&mut packet) {
                    Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                    Err(error) => return Err(error),
                    Ok(size) if size > 0 && is_answer(&packet) => return Ok(true),
                    Ok(_) => {}
                }
            }
        }
        Ok(false)
    }

    fn send_arp(&self, mac: [u8; 6], from: Ipv4Addr, about: Ipv4Addr) -> io::Result<Socket> {
        let protocol = Protocol::from(i32::from(ARP.to_be()));
        let socket = Socket::new(libc::AF_PACKET.into(), libc::SOCK_RAW.into(), Some(protocol))?;
        bind(socket.as_raw_fd(), &self.address)?;
        let ethernet = [&[0xff; 6][..], &mac, &ARP.to_be_bytes()].concat();
        socket
            .send(&[&ethernet[..], &ARP_REQUEST, &mac, &from.octets(), &[0; 6], &about.octets()].concat())?;
        Ok(socket)
    }

    /// The kernel fills the checksum in.
    fn send_icmp(&self, group: Ipv6Addr, parts: &[&[u8]]) -> io::Result<Socket> {
        let socket = Socket::new(Domain::IPV6, libc::SOCK_RAW.into(), Some(Protocol::ICMPV6))?;
        socket.set_multicast_hops_v6(255)?;
        socket.set_multicast_loop_v6(false)?;
        socket.send_to(&parts.concat(), &SocketAddrV6::new(group, 0, 0, self.index).into())?;
        Ok(socket)
    }
}

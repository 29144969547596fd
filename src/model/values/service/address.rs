//! PURE: a service's addresses and its clients' networks, in CIDR notation.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use super::word::invalid;
use crate::{refusal::Refusal, values::addresses};

/// A unicast address that moves with a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The address.
    pub ip: IpAddr,
    /// The length of its subnet's prefix, in bits.
    pub prefix: u8,
}

impl Address {
    /// Like `192.0.2.50/24`. EINVAL without a prefix length, or if no host can be reached at it.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let Some((ip, Some(prefix @ 1..))) = cidr(text) else {
            return Err(invalid(
                text,
                "is not an address with a prefix length: write it like 192.0.2.50/24 or 2001:db8::50/64",
            ));
        };
        let is_special = match ip {
            IpAddr::V4(ip) => matches!(ip.octets()[0], 0 | 127 | 224..) || ip.is_link_local(),
            IpAddr::V6(ip) => matches!(ip.octets()[0], 0 | 0xff) || ip.is_unicast_link_local(),
        };
        if is_special {
            return Err(invalid(
                text,
                "is a loopback, link-local, multicast or reserved address: choose an unused one in a \
                 subnet of the boxes",
            ));
        }
        // Subnets of one or two addresses reserve none (RFC 3021, RFC 6164).
        let hosts = host_mask(ip, prefix);
        if hosts > 1 && (bits(ip) & hosts == 0 || ip.is_ipv4() && bits(ip) & hosts == hosts) {
            return Err(invalid(
                text,
                "is the network or broadcast address of its subnet: choose an unused host address",
            ));
        }
        Ok(Self { ip, prefix })
    }

    /// Its subnet.
    pub fn network(&self) -> Network {
        Network::around(self.ip, self.prefix)
    }
}

/// A range of addresses. Its host bits are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    ip: IpAddr,
    prefix: u8,
}

impl Network {
    /// Like `192.0.2.0/24`, or one address. EINVAL if host bits are set, since either could be meant.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let (ip, prefix) = cidr(text).filter(|(ip, _)| ip.to_canonical() == *ip).ok_or_else(|| {
            invalid(
                text,
                "is not a network: write a network like 192.0.2.0/24, one client's address, or 0.0.0.0/0 \
                 for everybody",
            )
        })?;
        let network = Self::around(ip, prefix.unwrap_or(width(ip)));
        if network.ip != ip {
            return Err(invalid(
                text,
                &format!("is ambiguous: write {network} for the network, or {ip} for one client"),
            ));
        }
        if ip.is_unspecified() && network.prefix != 0 {
            return Err(invalid(
                text,
                &format!("is not a client's address: write {ip}/0 to allow everybody"),
            ));
        }
        if (100..128).contains(&network.prefix) {
            return Err(invalid(
                text,
                "has a prefix length that the NFS server cannot read: use at most /99, or list the clients",
            ));
        }
        Ok(network)
    }

    fn around(ip: IpAddr, prefix: u8) -> Self {
        let first = bits(ip) & !host_mask(ip, prefix);
        let ip =
            if ip.is_ipv4() { Ipv4Addr::from(first as u32).into() } else { Ipv6Addr::from(first).into() };
        Self { ip, prefix }
    }

    /// Whether the address is in it.
    pub fn contains(&self, ip: IpAddr) -> bool {
        Self::around(ip, self.prefix) == *self
    }

    /// False for IPv6.
    pub fn is_ipv4(&self) -> bool {
        self.ip.is_ipv4()
    }

    /// The prefix length, in bits.
    pub fn prefix(&self) -> u8 {
        self.prefix
    }
}

fn cidr(text: &str) -> Option<(IpAddr, Option<u8>)> {
    let Some((ip, digits)) = text.split_once('/') else { return Some((addresses::ip(text).ok()?, None)) };
    let (ip, prefix) = (addresses::ip(ip).ok()?, digits.parse::<u8>().ok()?);
    (prefix <= width(ip) && prefix.to_string() == digits).then_some((ip, Some(prefix)))
}

fn width(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

fn host_mask(ip: IpAddr, prefix: u8) -> u128 {
    !u128::MAX.unbounded_shl(width(ip).saturating_sub(prefix).into())
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.prefix == width(self.ip) { self.ip.fmt(f) } else { write!(f, "{}/{}", self.ip, self.prefix) }
    }
}

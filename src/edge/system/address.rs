//! This box's IP addresses.

use std::{collections::BTreeSet, io, net::IpAddr};

/// Those that others may know: not its loopback, nor those that count on one link only.
pub fn own() -> io::Result<BTreeSet<IpAddr>> {
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|a| IpAddr::from(a.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|a| IpAddr::from(a.ip())))
    });
    Ok(all.filter(is_global).collect())
}

fn is_global(ip: &IpAddr) -> bool {
    let on_one_link = match ip {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !on_one_link && !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()
}

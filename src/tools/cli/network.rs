//! This box's name and address, and what commands require of it.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    path::Path,
};

use holdfast_edge::{
    drbd::{self, Drbd},
    run::Programs,
    system::address,
};
use holdfast_model::{
    drbd::{DrbdVersion, res_file::ResFile},
    values::names::BoxName,
};

use super::{Failure, fail, say};

/// The host name of a box that was never given one (hostname(5)).
const NAMELESS: [&str; 2] = ["localhost", "localhost.localdomain"];

/// The host name, checked.
fn box_name() -> Result<BoxName, Failure> {
    let name = nix::unistd::gethostname()?;
    BoxName::new(name.to_string_lossy()).or_else(|refusal| fail(unnamed(refusal)))
}

/// The name under which this box joined, as its .res files tell: its host name may be another by now.
pub(super) fn first_box_name() -> Result<BoxName, Failure> {
    let host = box_name()?;
    let files = Drbd::new(Programs::resolve()?.into()).files()?;
    let first = files.values().find_map(|text| BoxName::new(ResFile(text).box_of(host.as_str())?).ok());
    Ok(first.unwrap_or(host))
}

/// The host name of a new member, which keeps this name in the cluster.
pub(super) fn new_box_name() -> Result<BoxName, Failure> {
    let name = box_name()?;
    if NAMELESS.contains(&name.as_str()) {
        return fail(unnamed(format_args!("\"{name}\" is a default host name")));
    }
    Ok(name)
}

fn unnamed(why: impl fmt::Display) -> String {
    format!(
        "this box cannot be named after its host name: {why}; to change the host name: hostnamectl \
         set-hostname NAME"
    )
}

/// What was given, if it is this box's; else the address that the kernel would talk to the world from, or,
/// without a way there, the only one there is. Nothing is sent.
pub(super) fn address(given: Option<&str>) -> Result<IpAddr, Failure> {
    let own = address::own()?;
    if let Some(text) = given {
        let Ok(ip) = text.parse::<IpAddr>() else {
            return fail(format!("--address {text:?} is not an IP address"));
        };
        return match own.contains(&ip) {
            true => Ok(ip),
            false => fail(format!(
                "--address {text:?} is not an address of this box that other boxes could reach; {}",
                list(&own)
            )),
        };
    }
    // 192.0.2.1 is for documentation (RFC 5737): connecting a UDP socket only asks the routing table.
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    let found = socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).and_then(|()| socket.local_addr());
    match (found.map(|local| local.ip()), own.first()) {
        (Ok(ip), _) if own.contains(&ip) => Ok(ip),
        (_, Some(only)) if own.len() == 1 => Ok(*only),
        (_, _) => {
            fail(format!("this box's address cannot be determined; give it as --address IP; {}", list(&own)))
        }
    }
}

/// The address that this box had in its cluster; where it has that no more, the one that it is found to have
/// now.
pub(super) fn address_as_before(had: IpAddr) -> Result<IpAddr, Failure> {
    if address::own()?.contains(&had) {
        return Ok(had);
    }
    let now = address(None)?;
    say(format_args!(
        "note: this box had the address {had}, which is no longer configured; the box joins with {now}"
    ));
    Ok(now)
}

fn list(own: &BTreeSet<IpAddr>) -> String {
    let words: Vec<_> = own.iter().map(ToString::to_string).collect();
    if words.is_empty() { "it has none".to_owned() } else { format!("it has: {}", words.join(" ")) }
}

/// Only root can do what holdfast does.
pub(super) fn check_root() -> Result<(), Failure> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    fail("this needs root, because it manages disks, DRBD and mounts")
}

/// A kernel part that has to be there, as a path that exists with it.
pub(super) fn check_kernel(path: &str, module: &str, package: &str) -> Result<(), Failure> {
    if Path::new(path).exists() {
        return Ok(());
    }
    fail(format!("the kernel module {module} is not loaded: modprobe {module} ({package})"))
}

/// The version of the loaded DRBD module. Fails unless this box's resources are known to be of its generation.
pub(super) fn check_drbd() -> Result<DrbdVersion, Failure> {
    let Some(version) = drbd::module_version() else {
        return fail(
            "the kernel module drbd is not loaded: modprobe drbd (8.4 is in Debian's kernel; 9 is LINBIT's module)",
        );
    };
    drbd::generation::mismatch(version)?.map_or(Ok(version), fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_of_this_box_is_taken() {
        for text in ["1.2.3.4", "127.0.0.1", "::1", "0.0.0.0", "ff02::1", "box1", ""] {
            let failure = address(Some(text)).expect_err(text);
            assert!(failure.text.contains(&format!("--address {text:?} is not an ")), "{}", failure.text);
            assert_eq!((failure.code(), failure.text.lines().count()), (1, 1));
        }
        for own in address::own().unwrap_or_default() {
            assert_eq!(address(Some(&own.to_string())).ok(), Some(own));
            assert_eq!(address_as_before(own).ok(), Some(own));
        }
    }
}

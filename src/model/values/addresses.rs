//! PURE: IP addresses as they are typed, and those of several boxes at once.

use std::{collections::BTreeMap, net::IpAddr};

use super::{names::BoxName, typed::pairs};
use crate::refusal::{Errno, Refusal, quote};

/// An address for each of some boxes.
pub type Addresses = BTreeMap<BoxName, IpAddr>;

/// Without a leader, boxes look for each other at new addresses for so long, in seconds.
pub const SEEK_FOR_S: u64 = 600;

/// One address, with or without brackets. EINVAL for anything else.
pub fn ip(value: &str) -> Result<IpAddr, Refusal> {
    let bare = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
    bare.parse().map_err(|_| {
        invalid(value, "is not an IP address: write one like 10.0.0.9, without a port or prefix length")
    })
}

/// A list like `box1=10.0.0.1 box2=10.0.0.2`. EINVAL for anything else.
pub fn parse(text: &str) -> Result<Addresses, Refusal> {
    let mut all = Addresses::new();
    for (name, address) in
        pairs(text).map_err(|part| invalid(part, "is not of the form BOX=IP: write it like box1=10.0.0.9"))?
    {
        if all.insert(BoxName::new(name)?, ip(address)?).is_some() {
            return Err(invalid(name, "gets two addresses: name each box once"));
        }
    }
    Ok(all)
}

fn invalid(typed: &str, why: &str) -> Refusal {
    Refusal::new(Errno::Invalid, format!("{} {why}", quote(typed)))
}

//! Where boxes are reached: one at another address, all at once, or all in the other IP family.

use std::net::IpAddr;

use holdfast_model::{
    intent::{Intent, Member, Record, Txn, Volume, moved},
    refusal::{Errno, Refusal},
    service::Service,
    values::{addresses::Addresses, names::BoxName},
};

use super::{find_box, put, put_changed, refuse};
use crate::world::World;

/// All or none of them. They are checked against each other, so they may change places, or the family.
pub(super) fn set_all(world: &World<'_>, all: &Addresses) -> Result<Txn, Refusal> {
    let after = Intent { members: moved(&world.intent.members, all).into_owned(), ..world.intent.clone() };
    let mut txn = Txn::new();
    for (name, address) in all {
        let old = find_box(world.intent, name)?;
        txn.extend(readdress(&after, old, find_box(&after, name)?.clone())?);
        if old.address != *address {
            check_has(world, name, *address)?;
        }
    }
    Ok(txn)
}

/// A DRBD link has both ends in one family: the address waits until the last box has one, too.
pub(super) fn set_next(world: &World<'_>, name: &BoxName, address: IpAddr) -> Result<Txn, Refusal> {
    let (old, members) = (find_box(world.intent, name)?, &world.intent.members);
    if let Some(Member { name, .. }) = members.values().find(|member| member.second.is_some()) {
        let text = format!(
            "\"{address}\" is of another IP family than the second address of {name}: remove that second \
             address first, with echo none > nodes/{name}/second-address"
        );
        return refuse(Errno::Invalid, text);
    }
    check_usable(world.intent, name, address)?;
    check_has(world, name, address)?;
    let next = |m: &Member| Some((m.name.clone(), if &m.name == name { address } else { m.next_address? }));
    match members.values().map(next).collect() {
        Some(all) => set_all(world, &all),
        None => Ok(put_changed(Record::Member, old, Member { next_address: Some(address), ..old.clone() })),
    }
}

/// As far as the box tells. A slip in several addresses would cost the cluster its leader.
fn check_has(world: &World<'_>, name: &BoxName, address: IpAddr) -> Result<(), Refusal> {
    let has = world.current(name).map(|report| &report.addresses);
    if has.is_none_or(|has| has.is_empty() || has.contains(&address)) {
        return Ok(());
    }
    let text = format!(
        "\"{address}\" is not configured on {name}: add it there with ip address add, and try again in \
             5 seconds"
    );
    refuse(Errno::Invalid, text)
}

/// The links to the box and all its DRBD resources follow.
pub(super) fn set_address(intent: &Intent, name: &BoxName, address: IpAddr) -> Result<Txn, Refusal> {
    let old = find_box(intent, name)?;
    readdress(intent, old, Member { address, next_address: None, ..old.clone() })
}

/// They get a second path wherever both boxes have a second address.
pub(super) fn set_second_address(
    world: &World<'_>,
    me: &BoxName,
    name: &BoxName,
    second: Option<IpAddr>,
) -> Result<Txn, Refusal> {
    let old = find_box(world.intent, name)?;
    match world.drbd(me) {
        Some(drbd) if !drbd.is_9() && second.is_some() => refuse(
            Errno::NotSupported,
            format!(
                "{name} cannot have a second address: that requires DRBD 9, and this is {drbd}; use a \
                 bonded interface instead"
            ),
        ),
        Some(_) | None => readdress(world.intent, old, Member { second, ..old.clone() }),
    }
}

pub(super) fn readdress(intent: &Intent, old: &Member, new: Member) -> Result<Txn, Refusal> {
    if new == *old {
        return Ok(Txn::new());
    }
    if new.second == Some(new.address) {
        return refuse(
            Errno::Exists,
            format!(
                "{} would have {} as both of its addresses; use an address in another network",
                new.name, new.address
            ),
        );
    }
    check_addresses(intent, &new)?;
    Ok(put(Record::Member(new)))
}

/// What other boxes can reach and no other member or service has.
fn check_usable(intent: &Intent, name: &BoxName, address: IpAddr) -> Result<(), Refusal> {
    let mut others = intent.members.values().filter(|m| &m.name != name);
    let useless = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local() || v6.to_ipv4_mapped().is_some(),
    };
    if useless || address.is_loopback() || address.is_unspecified() || address.is_multicast() {
        return refuse(
            Errno::Invalid,
            format!(
                "\"{address}\" is not an address at which other boxes can reach {name}; use one in its \
                 network"
            ),
        );
    }
    if let Some(other) = others.find(|m| m.addresses().chain(m.next_address).any(|there| there == address)) {
        return refuse(
            Errno::Exists,
            format!("\"{address}\" is the address of {} already; give {name} another", other.name),
        );
    }
    let has_it = |service: &Service| service.spec.addresses.iter().any(|it| it.ip == address);
    if let Some(Volume { name: served, .. }) =
        intent.volumes.values().find(|it| it.service.as_deref().is_some_and(has_it))
    {
        return refuse(
            Errno::Exists,
            format!("\"{address}\" is in use by volumes/{served}/serve; give {name} another"),
        );
    }
    Ok(())
}

pub(super) fn check_addresses(intent: &Intent, new: &Member) -> Result<(), Refusal> {
    let name = &new.name;
    let others = || intent.members.values().filter(|m| &m.name != name);
    new.addresses().try_for_each(|address| check_usable(intent, name, address))?;
    // A DRBD link has both ends in one family.
    let all = others().flat_map(|m| m.addresses().map(|there| (&m.name, there))).chain([(name, new.address)]);
    let mut pairs =
        all.flat_map(|(other, there)| new.addresses().map(move |address| (other, there, address)));
    match pairs.find(|(_, there, address)| there.is_ipv4() != address.is_ipv4()) {
        Some((other, there, address)) => {
            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            refuse(
                Errno::Invalid,
                format!(
                    "\"{address}\" is an {family} address, but {other} has {there}: DRBD requires one IP \
                     family; give {name} an address of that family"
                ),
            )
        }
        None => Ok(()),
    }
}

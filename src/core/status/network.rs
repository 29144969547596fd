//! What `health` says of the boxes' addresses, and of the way between them.

use holdfast_model::{
    drbd::{ConnectionState, DiskState},
    intent::Assignment,
    report::Report,
    values::names::BoxName,
};

use crate::world::{replica::Replica, view::View};

/// A line for each address that the box should have, and has not.
pub fn lacking(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    let Some(member) = view.intent.members.get(name) else { return Vec::new() };
    let line = |ip| {
        let how = match (member.address == ip, &view.leader) {
            (true, None) => {
                "if the boxes have new addresses: holdfast readdress BOX=IP BOX=IP ...".to_owned()
            }
            (true, Some(_)) => format!("write a new address into nodes/{name}/address"),
            (false, _) => format!("write a new address into nodes/{name}/second-address"),
        };
        format!("{name}: it does not have its address {ip}: check its network, or {how}")
    };
    report.lacks(member).into_iter().map(line).collect()
}

/// Some boxes have an address of the other IP family, which is not used yet.
pub fn changes_family(view: &View) -> Option<String> {
    let members = || view.intent.members.values();
    let (first, next) = members().find_map(|member| Some((member, member.next_address?)))?;
    let family = if next.is_ipv4() { "IPv4" } else { "IPv6" };
    // Where the last one without has left the cluster, any write ends it.
    let due = &members().find(|member| member.next_address.is_none()).unwrap_or(first).name;
    Some(format!(
        "the boxes change to {family} once every box has an address of that family; keep the old addresses \
         configured until then; to set the next box's address: echo ADDRESS > nodes/{due}/address"
    ))
}

/// A line for each address at which the box's large packets do not arrive.
pub fn only_small(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    let all = view.intent.members.values().flat_map(|member| member.addresses().map(|ip| (&member.name, ip)));
    let line = |(other, ip)| {
        format!(
            "{name}: small packets reach {other} at {ip} but large ones do not, so connections hang: raise \
             the MTU of the network between them, or lower it on both (ip link set DEVICE mtu BYTES)"
        )
    };
    all.filter(|(_, ip)| report.only_small.contains(ip)).map(line).collect()
}

/// Two boxes are heard, and their kernels look for each other in vain: what to do.
pub fn closed_port(view: &View, a: &Assignment) -> Option<String> {
    // A kernel that has lost its disk may decline the link by itself.
    let copies = || Replica::copies(&view.world(), a).filter(|copy| copy.disk() != Some(DiskState::Diskless));
    let seeks = |one: &Replica<'_>, other: &Replica<'_>| {
        one.on != other.on
            && one.peer(other).is_some_and(|peer| peer.connection == ConnectionState::Connecting)
    };
    let (one, other) = copies().find_map(|one| {
        Some((one.on, copies().find(|other| seeks(&one, other) && seeks(other, &one))?.on))
    })?;
    Some(format!("if this persists, check that TCP port {} is open between {one} and {other}", a.port))
}

/// DRBD 9: a tie-breaker or a client runs, and is not connected to a good copy that runs, too. The volume's state
/// is only about its copies.
pub fn without_link(view: &View, a: &Assignment, about: &str) -> Option<String> {
    let world = view.world();
    let mut diskless =
        Replica::all(&world, a).filter(|leg| !leg.has_copy() && a.born && !view.linking.contains_key(&a.id));
    diskless.find_map(|leg| {
        let is_apart = |copy: &Replica<'_>| leg.peer(copy).is_some_and(|peer| !peer.is_connected());
        let copy = Replica::copies(&world, a).find(|copy| is_apart(copy) && copy.is_up_to_date())?;
        Some(format!(
            "{about}: {}, which has no copy, is not connected to {}, so one more fault may stop the \
             volume; if this persists, check that TCP port {} is open between them, and read `dmesg` on \
             both",
            leg.on, copy.on, a.port
        ))
    })
}

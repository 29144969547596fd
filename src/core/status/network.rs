//! What `health` says of the boxes' addresses, and of the way between them.

use crate::core::{
    model::{names::BoxName, report::Report},
    world::view::View,
};

/// A line for each address that the box should have, and has not.
pub fn lacking(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    let Some(member) = view.intent.members.get(name) else { return Vec::new() };
    let line = |ip| {
        let how = match (member.address == ip, &view.leader) {
            (true, None) => "if the boxes have new ones: holdfast readdress BOX=IP BOX=IP ...".to_owned(),
            (true, Some(_)) => format!("write another into nodes/{name}/address"),
            (false, _) => format!("write another into nodes/{name}/second-address"),
        };
        format!("{name}: it does not have its address {ip}: see its network, or {how}")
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
        "the boxes change to {family} when all have such an address, and need their old ones until then; next: echo ADDRESS > nodes/{due}/address"
    ))
}

//! What is written into a `.res` file, in the dialect of either DRBD.
//!
//! drbdadm takes the style of the module that is loaded and nothing of the other, and one file that it cannot
//! parse fails all its commands: hence two dialects, and no word in a file that its module does not know.

use std::{collections::BTreeMap, fmt::Write, net::IpAddr};

use super::{
    BLOCK_SIZE, FENCE_HANDLER, FENCING, GUARD, GUARD_HANDLER, MAJORITY, MARK, NO_QUORUM, NOBODY, PEERS,
    PING_OFTEN, PING_TIMEOUT, STRICT, TWO_PRIMARIES, pins,
};
use crate::{
    drbd::{DrbdVersion, minor_of, options::Section, versions::INHERITED_QUORUM},
    intent::{Assignment, Leg, Member, is_majority_of_use},
    mutant,
    storage::lv::{lv_name_in, lv_path},
    values::{names::BoxName, size::Size},
};

const NOBODY_V4: &str = "ipv4 127.77.77.77";
const NOBODY_V6: &str = "ipv6 [::1]";

/// A leg together with where its box is reached.
struct Host<'a> {
    name: &'a BoxName,
    leg: &'a Leg,
    address: IpAddr,
    second: Option<IpAddr>,
    /// The one of both that the box has now: drbdadm refuses a section of its own box without one.
    there: IpAddr,
}

/// Whether the kernels ask the boxes' daemons before they go on without the other replica: on 8.4, of two
/// replicas that have met, in a cluster in which a majority outlives one box, and wherever boxes vote
/// already. DRBD 9 has its quorum.
pub fn fences(a: &Assignment, members: &BTreeMap<BoxName, Member>, drbd: DrbdVersion) -> bool {
    has_two(a, members, drbd) && (a.is_fenced() || a.asks() && is_majority_of_use(members))
}

/// Boxes could vote about it, now or later.
pub fn may_fence(a: &Assignment, members: &BTreeMap<BoxName, Member>, drbd: DrbdVersion) -> bool {
    has_two(a, members, drbd) && is_majority_of_use(members)
}

fn has_two(a: &Assignment, members: &BTreeMap<BoxName, Member>, drbd: DrbdVersion) -> bool {
    !drbd.is_9() && a.replicas().filter(|name| members.contains_key(*name)).count() == 2
}

/// The whole file for `a`, as most boxes have it. Legs on boxes that are no members are left out; so are
/// diskless ones on 8.4, which knows none. With fencing where it is of use ([`fences`]).
///
/// There is no `unfence-peer`: the kernel calls that after a resync only, and a reconnect without one would
/// leave the other side outdated for ever. That a grant is over is found by looking at both replicas.
pub fn render(a: &Assignment, members: &BTreeMap<BoxName, Member>, drbd: DrbdVersion) -> String {
    render_without(a, members, drbd, &[])
}

/// The same without the paths from the addresses `gone`, as far as there are others: where DRBD 9 cannot
/// listen at one end of a path, it makes no link over the other path either (`dtt_prepare_connect` in
/// drbd_transport_tcp.c).
pub fn render_without(
    a: &Assignment,
    members: &BTreeMap<BoxName, Member>,
    drbd: DrbdVersion,
    gone: &[IpAddr],
) -> String {
    let host = |(name, leg)| {
        let member = members.get(name)?;
        let Member { address, second, .. } = *member;
        let there = member.addresses().find(|ip| !gone.contains(ip)).unwrap_or(address);
        Some(Host { name, leg, address, second, there })
    };
    let hosts = a.legs.iter().filter_map(host);
    let hosts: Vec<_> = hosts.filter(|host| drbd.is_9() || host.leg.pool.is_some()).collect();
    let mut text = head(a, &hosts);
    if drbd.is_9() {
        options_9(&mut text, a, &hosts, drbd);
    }
    let (fencing, is_guarded) = (fences(a, members, drbd), a.is_guarded() && hosts.len() == 2);
    net(&mut text, a, drbd, is_guarded);
    disk(&mut text, a, drbd, fencing, is_guarded);
    if fencing || is_guarded {
        handlers(&mut text, if fencing { FENCE_HANDLER } else { GUARD_HANDLER });
    }
    for host in &hosts {
        on(&mut text, a, host, drbd);
    }
    if drbd.is_9() {
        connections_9(&mut text, a, &hosts, gone);
    } else if let [host] = &hosts[..] {
        nobody_84(&mut text, a, host);
    }
    text.push_str("}\n");
    text
}

/// Adds lines; writing into a String cannot fail.
macro_rules! line {
    ($text:expr, $($format:tt)*) => { let _ = writeln!($text, $($format)*); };
}

/// Node ids (which 8.4's sections have none of), lives, and what was set by hand are for `rebuild`: with
/// every store gone, this file says it all.
fn head(a: &Assignment, hosts: &[Host<'_>]) -> String {
    let what =
        if a.is_meta() { "the cluster's own store".to_owned() } else { format!("volume {}", a.name()) };
    let legs = hosts.iter().map(|h| format!(" {}={}/{}", h.name, h.leg.node_id, h.leg.life));
    let legs: String = legs.collect();
    let noted =
        [("Options", &a.options), ("Tuned", &a.tuned)].into_iter().filter(|(_, some)| !some.is_none());
    let options: String = noted.map(|(word, some)| format!("# {word}: {some}\n")).collect();
    let peers = if a.peers.is_usual() { String::new() } else { format!("{PEERS}{}\n", a.peers) };
    format!(
        "{MARK} for {what} (id {}). Do not edit: it is written again.\n\
         # Without holdfast: `drbdadm up {}` brings it up, `drbdadm down {}` takes it down.\n\
         # Legs:{legs} (node id and life of each)\n\
         {peers}{options}\
         resource \"{}\" {{\n",
        a.id, a.resource, a.resource, a.resource
    )
}

/// Whether the cluster store can count only UpToDate copies. With two, the loss of either would stop it. With four and a
/// tie-breaker, the loss of the leader's room would: the survivors are Consistent for a moment, so they lose their quorum
/// before the second box has timed out, and a tie-breaker restores none (`calc_quorum` in drbd_state.c).
fn can_be_strict(hosts: &[Host<'_>]) -> bool {
    let copies = hosts.iter().filter(|host| host.leg.pool.is_some()).count();
    let has_tie_breaker = hosts.iter().any(|host| host.leg.only_votes() && !host.leg.had_copy);
    copies > 2 && !(copies == 4 && has_tie_breaker)
}

fn options_9(text: &mut String, a: &Assignment, hosts: &[Host<'_>], drbd: DrbdVersion) {
    line!(text, "    options {{");
    line!(text, "        auto-promote {};", if a.is_meta() { "no" } else { "yes" });
    if hosts.len() < 3 {
        if hosts.len() == 2 {
            line!(
                text,
                "        # Two have no majority without each other: with it, the loss of either would stop both."
            );
        }
        // Of one, too: 9.2.18 does not count anew when it is told to forget those that were missing.
        line!(text, "        {NO_QUORUM}");
    } else {
        line!(text, "        {MAJORITY}");
        if a.is_meta() && can_be_strict(hosts) {
            line!(text, "        # What is acknowledged is on a majority: whoever leads next has it.");
            line!(text, "        {STRICT}");
        }
    }
    line!(
        text,
        "        # Unless chosen otherwise, an error is seen and ends; frozen I/O cannot even be killed."
    );
    let on_no_quorum = if mutant::is("freeze without quorum") { "suspend-io" } else { "io-error" };
    if a.served {
        line!(text, "        # Its service cuts the clients off first, and then fails the I/O itself.");
        line!(text, "        on-no-quorum suspend-io;");
    } else {
        chosen(text, a, drbd, Section::Options, &[("on-no-quorum", on_no_quorum)]);
    }
    line!(text, "        on-no-data-accessible {};", if a.served { "suspend-io" } else { "io-error" });
    // What is frozen while others are written gives way by itself.
    if a.is_meta()
        || a.two_primaries
        || !a.served && a.options.of(Section::Options, drbd).any(|(_, value)| value == "suspend-io")
    {
        line!(text, "        on-suspended-primary-outdated force-secondary;");
    }
    line!(text, "    }}");
}

/// What was set by hand, else what suits its disks and links, else `ours`. DRBD has two Primaries with protocol
/// C only: whatever was chosen, it is that for as long as there may be two.
fn chosen(text: &mut String, a: &Assignment, drbd: DrbdVersion, section: Section, ours: &[(&str, &str)]) {
    let is_off = |name: &str| a.two_primaries && name == "protocol";
    let all = a.options.over(&a.tuned);
    let set: Vec<_> = all.of(section, drbd).filter(|(name, _)| !is_off(name)).collect();
    let ours = ours.iter().filter(|(name, _)| !set.iter().any(|(other, _)| other == name));
    for (name, value) in ours.chain(&set) {
        line!(text, "        {name} {value};");
    }
}

fn net(text: &mut String, a: &Assignment, drbd: DrbdVersion, is_guarded: bool) {
    line!(text, "    net {{");
    // A resync on 8.4 requests half of max-buffers pages ten times a second (drbd_rs_number_requests): 40 MiB/s by
    // default, 156 MiB/s with this. DRBD 9 requests more as soon as they have arrived.
    let defaults = [("protocol", "C"), ("verify-alg", "crc32c"), ("max-buffers", "8000")];
    let defaults = if drbd.is_9() || a.is_meta() { &defaults[..2] } else { &defaults };
    chosen(text, a, drbd, Section::Net, defaults);
    if a.checksum_resync {
        line!(text, "        csums-alg sha256;");
    }
    line!(text, "        cram-hmac-alg sha256;");
    line!(text, "        shared-secret \"{}\";", a.secret);
    if drbd.is_9() {
        // 8.4's tools take the word too, but its kernel acts on no policy that it does not know and so
        // becomes a target of a sync while it is Primary: there the default (disconnect) has to stay.
        line!(text, "        rr-conflict retry-connect;");
    }
    if is_guarded && drbd.is_9() {
        guard(text);
    }
    if a.two_primaries {
        line!(text, "        {TWO_PRIMARIES}");
    }
    if a.is_meta() {
        line!(text, "        # Its Primary is the leader: a dead one is found within two seconds.");
        line!(text, "        ping-int 1;");
        line!(text, "        ping-timeout 5;");
    } else {
        line!(
            text,
            "        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority."
        );
        line!(text, "        {PING_TIMEOUT}");
        line!(text, "        # Each new link would wait as long. This is what it waits by default.");
        line!(text, "        socket-check-timeout 5;");
        if drbd.has(&INHERITED_QUORUM) && can_strand_client(a) {
            line!(
                text,
                "        # Copies notice a cut before a box without one does, and tell it who has the quorum."
            );
            line!(text, "        {PING_OFTEN}");
        } else if a.served {
            line!(text, "        # Clients wait while a dead box goes unnoticed.");
            line!(text, "        ping-int 2;");
        }
    }
    line!(text, "    }}");
}

/// A box without a copy can be cut off together with a copy that then loses its quorum. Of three boxes, two keep it.
fn can_strand_client(a: &Assignment) -> bool {
    a.legs.len() > 3 && (2..a.legs.len()).contains(&a.replicas().count())
}

/// See [`disk`].
const MAX_RATE: &str = "1G";

/// The most that a resync of this resource copies in a second.
pub fn max_rate(a: &Assignment) -> Size {
    let all = a.options.over(&a.tuned);
    let rate = all.all().find(|(setting, _)| setting.name == "c-max-rate").map_or(MAX_RATE, |(_, rate)| rate);
    // drbd.conf(5): a bare number is in KiB.
    rate.parse().map_or_else(|_| Size::parse(rate).unwrap_or_default(), |kib: u64| Size(kib << 10))
}

/// drbd.conf(5): the default of c-max-rate, 100 MiB/s, is the speed of a 1 Gbit/s link; the controller
/// measures what the link gives, so the limit only has to be above it. The default of c-min-rate, 250 KiB/s,
/// starves a resync under load. With c-fill-target's, 50 KiB in flight, 8.4 takes 2.5 times as long as with 1
/// MiB; 1.4 times while it is written, and those writes take a tenth less. 9 is no faster with more. (One run
/// each, of 64 MiB, in emulated boxes.)
fn disk(text: &mut String, a: &Assignment, drbd: DrbdVersion, fencing: bool, is_guarded: bool) {
    line!(text, "    disk {{");
    line!(text, "        on-io-error detach;");
    if a.forced_blocks {
        line!(text, "        {BLOCK_SIZE}");
    }
    if fencing {
        ask_first(text);
    }
    if is_guarded && !drbd.is_9() {
        guard(text);
    }
    let rates = [("c-max-rate", MAX_RATE), ("c-min-rate", "4M"), ("c-fill-target", "1M")];
    let rates = if drbd.is_9() { &rates[..2] } else { &rates };
    chosen(text, a, drbd, Section::Disk, rates);
    line!(text, "    }}");
}

/// The [checksum](pins::crc) of the same file without fencing. None: it has none.
pub fn crc_before_fencing(text: &str) -> Option<u32> {
    let (mut option, mut handler) = (String::new(), String::new());
    ask_first(&mut option);
    handlers(&mut handler, FENCE_HANDLER);
    text.contains(&option).then(|| pins::crc(&text.replace(&option, "").replace(&handler, "")))
}

fn ask_first(text: &mut String) {
    line!(text, "        # Without the other replica nothing is written before a majority of boxes agrees.");
    line!(text, "        {FENCING}");
}

fn guard(text: &mut String) {
    line!(
        text,
        "        # Without the other replica this one is promoted only if that is known to be older."
    );
    line!(text, "        {GUARD}");
}

fn handlers(text: &mut String, fence_peer: &str) {
    line!(text, "    handlers {{");
    line!(text, "        fence-peer \"{fence_peer}\";");
    line!(text, "    }}");
}

fn address(address: IpAddr, port: u16) -> String {
    match address {
        IpAddr::V4(v4) => format!("ipv4 {v4}:{port}"),
        IpAddr::V6(v6) => format!("ipv6 [{v6}]:{port}"),
    }
}

fn on(text: &mut String, a: &Assignment, host: &Host<'_>, drbd: DrbdVersion) {
    line!(text, "    on \"{}\" {{", host.name);
    if drbd.is_9() {
        line!(text, "        node-id {};", host.leg.node_id);
    }
    line!(text, "        address {};", address(host.there, a.port));
    volumes(text, a, host.leg);
    line!(text, "    }}");
}

fn volumes(text: &mut String, a: &Assignment, leg: &Leg) {
    for (nr, _) in a.devices() {
        line!(text, "        volume {nr} {{");
        line!(text, "            device minor {};", minor_of(a.minor, nr));
        match &leg.pool {
            Some(pool) => {
                line!(
                    text,
                    "            disk \"{}\";",
                    lv_path(pool, &lv_name_in(pool, &a.id, &a.resource, nr))
                );
                line!(text, "            meta-disk internal;");
                text.extend(a.pins.get(&nr).copied().map(pins::line));
            }
            None => {
                line!(text, "            disk none;");
                if leg.silent {
                    line!(text, "            tiebreaker no;");
                }
            }
        }
        line!(text, "        }}");
    }
}

/// Each pair is named, since a mesh would have links between boxes that have no data for each other. Two that
/// both have a second address have a second path.
fn connections_9(text: &mut String, a: &Assignment, hosts: &[Host<'_>], gone: &[IpAddr]) {
    for (n, one) in hosts.iter().enumerate() {
        for other in &hosts[n + 1..] {
            if one.leg.pool.is_none() && other.leg.pool.is_none() {
                continue;
            }
            let has = |(a, b): &(IpAddr, IpAddr)| !gone.contains(a) && !gone.contains(b);
            let Some(second) = one.second.zip(other.second).filter(has) else {
                line!(text, "    connection {{ host \"{}\"; host \"{}\"; }}", one.name, other.name);
                continue;
            };
            let first = Some((one.address, other.address)).filter(has);
            line!(text, "    connection {{");
            for (mine, theirs) in first.into_iter().chain([second]) {
                let [mine, theirs] = [mine, theirs].map(|ip| address(ip, a.port));
                line!(
                    text,
                    "        path {{ host \"{}\" address {mine}; host \"{}\" address {theirs}; }}",
                    one.name,
                    other.name
                );
            }
            line!(text, "    }}");
        }
    }
}

fn nobody_84(text: &mut String, a: &Assignment, host: &Host<'_>) {
    let address = if host.address.is_ipv4() { NOBODY_V4 } else { NOBODY_V6 };
    line!(
        text,
        "    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there."
    );
    line!(text, "    on \"{NOBODY}\" {{");
    line!(text, "        address {address}:{};", a.port);
    volumes(text, a, host.leg);
    line!(text, "    }}");
}

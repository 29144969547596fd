//! PURE: the .res file of a resource: the one place that knows its text.
//!
//! The file is all that DRBD's own tools need, so that `drbdadm up all` works without holdfast and a person
//! can read what was built. What must not go in: files on disk (edge/drbd.rs); deciding where a replica lies.

mod pins;
mod read;
mod write;

pub use pins::{crc, keep_pins, pins};
pub use read::{Content, Host};
pub use write::{crc_before_fencing, fences, max_rate, may_fence, render, render_without};

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    DrbdVersion,
    bitmaps::Peers,
    versions::{LOST_FROZEN_WRITES, MISSED_CLIENT_WRITES, UTILS_WITH_EAGER_RESYNC},
};
use crate::{
    util::hex,
    values::{names::BoxName, size::Size},
};

/// How every file of ours begins. A file that does not is never replaced or removed.
pub const MARK: &str = "# Made by holdfast";
/// DRBD 8.4's tools want two hosts, so a resource with one gets this second one. Its address is the box's own
/// loopback, where nothing listens: attempts to connect are refused at once and nothing leaves the box.
pub const NOBODY: &str = "holdfast-nobody";
/// What 8.4's kernel runs to ask; it answers with one of `core::fence`'s codes.
pub const FENCE_HANDLER: &str = "/usr/sbin/holdfast fence-peer";
/// What the kernel runs for the [guard](super::guard).
const GUARD_HANDLER: &str = "/usr/sbin/holdfast guard";
/// Begins the line that says for how many peers the metadata are made, where that is not the usual number.
const PEERS: &str = "# Peers: ";
/// With this line the kernel asks for a majority.
const MAJORITY: &str = "quorum majority;";
/// With this line, too, only UpToDate copies make that majority.
const STRICT: &str = "quorum-minimum-redundancy majority;";
/// With this line two boxes may have it open.
const TWO_PRIMARIES: &str = "allow-two-primaries yes;";
/// With this line the devices have 4096-byte sectors on any disk. It needs drbd-utils 9.24.
const BLOCK_SIZE: &str = "block-size 4096;";
/// With this line it asks for nothing.
const NO_QUORUM: &str = "quorum off;";
/// With this line it asks for more votes than there can be. A box without a disk then has a quorum only beside a copy
/// that has one (`quorate_peers` in drbd_state.c).
const INHERITED: &str = "quorum 32;";
/// A link of a volume is given up when a ping is not answered within 2 s.
const PING_TIMEOUT: &str = "ping-timeout 20;";
/// With this line, too, a copy notices a silent peer within 5 s.
const PING_OFTEN: &str = "ping-int 3;";
/// With this line a box without a copy notices one after 8 s at the earliest. By then the copies that it still reaches
/// have said whether they have a quorum.
const NOTICE_LAST: &str = "ping-timeout 80;";
/// With this line 8.4's kernel asks the boxes' daemons.
const FENCING: &str = "fencing resource-and-stonith;";
/// With this line the kernel has the [guard](super::guard).
const GUARD: &str = "fencing resource-only;";

/// The text of such a file, asked line by line. For all of it at once, checked: [`ResFile::content`].
#[derive(Clone, Copy, Debug)]
pub struct ResFile<'a>(pub &'a str);

impl<'a> ResFile<'a> {
    /// Only what holdfast wrote may be replaced or removed.
    pub fn is_ours(self) -> bool {
        self.0.starts_with(MARK)
    }

    /// The volume that it is for; None: the cluster's store.
    pub fn volume(self) -> Option<&'a str> {
        let rest = self.0.strip_prefix(MARK)?.strip_prefix(" for volume ")?;
        rest.split_once(' ').map(|(name, _)| name)
    }

    /// It was written for DRBD 9, which requires node ids. 8.4 rejects them.
    pub fn is_for_9(self) -> bool {
        self.0.lines().any(|line| line.trim_start().starts_with("node-id "))
    }

    /// DRBD 9: a host in it has this node id.
    pub fn has_node_id(self, id: u8) -> bool {
        self.0.contains(&format!(" node-id {id};"))
    }

    /// 8.4's kernel asks the boxes' daemons before it goes on without its peer.
    pub fn asks(self) -> bool {
        self.0.contains(FENCING)
    }

    /// It has the [guard](super::guard).
    pub fn is_guarded(self) -> bool {
        self.0.contains(GUARD)
    }

    /// DRBD 9: it enables quorum by majority.
    pub fn needs_majority(self) -> bool {
        self.0.contains(MAJORITY)
    }

    /// Without a quorum I/O waits, and does not fail.
    pub fn suspends(self) -> bool {
        self.0.contains("on-no-quorum suspend-io;")
    }

    /// For how many peers its metadata are made. None: the line is not as we write it.
    pub fn peers(self) -> Option<Peers> {
        let noted = self.0.lines().find_map(|line| line.trim().strip_prefix(PEERS));
        noted.map_or(Some(Peers::USUAL), |count| Peers::parse(count).ok())
    }

    /// The number of the [evidence](crate::storage::evidence) that the handler is to take.
    pub fn evidence(self) -> Option<u32> {
        self.0.lines().find_map(|line| line.strip_prefix(pins::EVIDENCE)?.parse().ok())
    }

    /// There is no other replica (8.4).
    pub fn is_alone(self) -> bool {
        self.0.contains(NOBODY)
    }

    /// It says where this end of a link is: `ipv4:10.0.0.1:7000`, as `drbdsetup events2` writes it.
    pub fn has_end(self, end: &str) -> bool {
        self.0.contains(&format!(" {};", end.replacen(':', " ", 1)))
    }

    /// The devices' minors by their numbers.
    pub fn minors(self) -> BTreeMap<u16, u32> {
        let value = |line: &str, before: &str, after: &str| -> Option<u32> {
            line.trim().strip_prefix(before)?.strip_suffix(after)?.parse().ok()
        };
        let pairs = self.0.lines().zip(self.0.lines().skip(1)).filter_map(|(line, next)| {
            Some((value(line, "volume ", " {")?.try_into().ok()?, value(next, "device minor ", ";")?))
        });
        pairs.collect()
    }

    /// The block devices below it, of all hosts.
    pub fn disks(self) -> BTreeSet<&'a str> {
        self.0.lines().filter_map(disk).collect()
    }

    /// The box that has this host name, by its first name.
    pub fn box_of(self, host: &str) -> Option<&'a str> {
        hosts(self.0.lines().find(|line| hosts(line).any(|name| name == host))?).next()
    }

    /// The block devices below it on this host.
    pub fn disks_on(self, host: &str) -> BTreeSet<&'a str> {
        let from_own = self.0.lines().skip_while(|line| !hosts(line).any(|name| name == host));
        from_own.skip(1).take_while(|line| hosts(line).next().is_none()).filter_map(disk).collect()
    }

    /// This host has a disk in it.
    pub fn has_disk_on(self, host: &str) -> bool {
        !self.disks_on(host).is_empty()
    }

    /// DRBD 9's node ids of the hosts that have a disk, as bits.
    fn ids_with_disk(self) -> u32 {
        let (mut found, mut host) = (0, 0);
        for line in self.0.lines().map(str::trim) {
            if let Some(id) = line.strip_prefix("node-id ") {
                let id = id.trim_end_matches(';').parse().ok();
                host = id.and_then(|id| 1_u32.checked_shl(id)).unwrap_or_default();
            } else if line.starts_with("disk \"") {
                found |= host;
            }
        }
        found
    }
}

/// The block device that a line names.
fn disk(line: &str) -> Option<&str> {
    line.trim().strip_prefix("disk \"")?.strip_suffix("\";")
}

/// The host names in a line that begins a box's section.
fn hosts(line: &str) -> impl Iterator<Item = &str> {
    line.trim().strip_prefix("on ").unwrap_or_default().split('"').skip(1).step_by(2)
}

/// The same file, in which drbdadm finds the section of box `on` under this host name, too. The kernel calls
/// drbdadm itself, so no argument can tell it.
pub fn with_host_name(text: &str, on: &BoxName, host: &BoxName) -> String {
    if ResFile(text).box_of(host.as_str()).is_some() {
        return text.to_owned();
    }
    text.replacen(&format!(" on \"{on}\" "), &format!(" on \"{on}\" \"{host}\" "), 1)
}

/// The same file, which asks for the [evidence](crate::storage::evidence) with this number.
pub fn with_evidence(text: &str, number: u32) -> String {
    text.replacen('\n', &format!("\n{}{number}\n", pins::EVIDENCE), 1)
}

/// The same file (DRBD 9) without the links to these boxes. Links are the last thing in it.
pub fn without_links(text: &str, to: &[&BoxName]) -> String {
    const BEGIN: &str = "    connection {";
    let mut parts = text.strip_suffix("}\n").unwrap_or(text).split(BEGIN);
    let head = parts.next().unwrap_or_default().to_owned();
    let kept = parts.filter(|link| !to.iter().any(|name| link.contains(&format!("host \"{name}\""))));
    kept.fold(head, |text, link| text + BEGIN + link) + "}\n"
}

/// The same file of a volume (DRBD 9), in which only UpToDate copies make a quorum.
pub fn with_strict_quorum(text: &str) -> String {
    text.replacen(MAJORITY, &format!("{MAJORITY}\n        {STRICT}"), 1)
}

/// The same file of a volume (DRBD 9), for a box that [inherits](crate::intent::Intent::inherits_quorum) its quorum.
/// Where a copy in reach can lose that, the box also notices a cut later than the copies do.
pub fn with_inherited_quorum(text: &str) -> String {
    let why = "# No count of its own: this box has a quorum while it reaches a copy that has one.";
    let line = if text.contains(MAJORITY) { MAJORITY } else { NO_QUORUM };
    let text = text.replacen(line, &format!("{why}\n        {INHERITED}"), 1);
    if text.contains(PING_OFTEN) { text.replacen(PING_TIMEOUT, NOTICE_LAST, 1) } else { text }
}

/// The same file of a volume (DRBD 9), for a box without a copy: if its I/O waits for quorum, it also waits for a copy. DRBD
/// fails a request if either option says so.
pub fn with_waiting_client(text: &str, drbd: DrbdVersion) -> String {
    match drbd.is_9() && !drbd.has(&LOST_FROZEN_WRITES) && ResFile(text).suspends() {
        true => text.replacen("on-no-data-accessible io-error;", "on-no-data-accessible suspend-io;", 1),
        false => text.to_owned(),
    }
}

/// The same file, in which a sync target asks for all writes from the start, where DRBD would otherwise
/// [miss some](MISSED_CLIENT_WRITES) and these drbd-utils know the option.
pub fn with_eager_resync(text: &str, drbd: DrbdVersion, utils: Option<DrbdVersion>) -> String {
    match drbd.has(&MISSED_CLIENT_WRITES) && utils >= Some(UTILS_WITH_EAGER_RESYNC) {
        true => text.replacen("    disk {\n", "    disk {\n        resync-without-replication no;\n", 1),
        false => text.to_owned(),
    }
}

/// CRC-32 of a file's text without what says where boxes are reached, and under which host names.
pub fn crc_but_addresses(text: &str) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    // A connection is longer where boxes have second addresses; who has one follows from the rest.
    let where_reached = ["on ", "address ", "connection ", "path ", "}"];
    let lines =
        text.lines().filter(|line| !where_reached.iter().any(|word| line.trim_start().starts_with(word)));
    lines.for_each(|line| hasher.update(pins::without_value(line).as_bytes()));
    hasher.finalize()
}

/// What a box keeps of a file's text: enough to tell whether it is as wanted. It is a part of the box's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfFile {
    /// The [checksum](crc) of its text.
    pub crc: u32,
    /// The same without the boxes' addresses.
    pub crc_but_addresses: u32,
    /// `drbdadm adjust` brought the kernel to just this text, since the box has power. False as well where
    /// that is not known.
    pub adjusted: bool,
    /// It has DRBD ask for a majority: of the resource's boxes, or on 8.4 of all boxes' daemons.
    pub majority: bool,
    /// DRBD 9's node ids of the hosts that have a disk in it, as bits.
    pub disks: u32,
    /// See [`Step::StrictQuorum`](crate::step::Step::StrictQuorum).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// DRBD 9: the node ids, as bits, whose links have [fencing](super::dual_primary::DualStep::Fence). All bits: unknown.
    #[serde(default, skip_serializing_if = "super::numbers::is_zero")]
    pub fenced: u32,
    /// The sum of its [pins](pins()), if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<Size>,
    /// It allows two Primaries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub two_primaries: bool,
    /// The checksum of its volume's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_crc: Option<u32>,
    /// The number of the [evidence](crate::storage::evidence) that it asks for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<u32>,
}

impl ConfFile {
    /// What counts of a file with this text.
    pub fn of(text: &str, adjusted: bool) -> Self {
        let majority = text.contains(MAJORITY) || text.contains(INHERITED) || ResFile(text).asks();
        let (crc, crc_but_addresses) = (crc(text), crc_but_addresses(text));
        Self {
            crc,
            crc_but_addresses,
            adjusted,
            majority,
            disks: ResFile(text).ids_with_disk(),
            strict: false,
            fenced: 0,
            two_primaries: text.contains(TWO_PRIMARIES),
            name_crc: ResFile(text).volume().map(hex::crc),
            evidence: ResFile(text).evidence(),
            pinned: pins(text).into_values().reduce(Size::plus),
        }
    }

    /// The devices may lack their links for a volume of this name: adjusting makes those.
    pub fn lacks_name(&self, volume: &str) -> bool {
        self.name_crc.is_some_and(|crc| !self.adjusted || crc != hex::crc(volume))
    }

    /// The host with this node id has a disk in it.
    pub fn has_disk(&self, node_id: u8) -> bool {
        self.disks.checked_shr(node_id.into()).is_some_and(|bits| bits & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_are_left_out_of_the_second_checksum() {
        let text = "    on \"a\" {\n        node-id 0;\n        address ipv4 10.0.0.1:7999;\n    }\n";
        let moved = text.replace("10.0.0.1", "10.0.0.2");
        let other = text.replace("node-id 0", "node-id 1");
        assert_ne!(crc(text), crc(&moved));
        assert_eq!(crc_but_addresses(text), crc_but_addresses(&moved));
        assert_ne!(crc_but_addresses(text), crc_but_addresses(&other));
    }

    #[test]
    fn a_client_waits_for_its_copies_only_where_drbd_resumes_it_safely() {
        let waits = |on_no_quorum: &str, minor, patch| {
            let text = format!("on-no-quorum {on_no_quorum};\non-no-data-accessible io-error;\n");
            with_waiting_client(&text, DrbdVersion { major: 9, minor, patch }).ends_with(" suspend-io;\n")
        };
        assert!(waits("suspend-io", 3, 5) && waits("suspend-io", 2, 21));
        assert!(!waits("suspend-io", 3, 4) && !waits("suspend-io", 2, 20) && !waits("io-error", 3, 5));
    }

    #[test]
    fn a_sync_target_asks_for_all_writes_only_where_that_is_needed_and_known() {
        let nine = |minor, patch| DrbdVersion { major: 9, minor, patch };
        let asks =
            |drbd, utils| with_eager_resync("    disk {\n", drbd, Some(utils)).contains("replication no;");
        assert!(asks(nine(3, 0), nine(32, 0)) && asks(nine(3, 3), nine(36, 2)));
        assert!(
            !asks(nine(3, 3), nine(22, 0))
                && !asks(nine(3, 4), nine(36, 2))
                && !asks(nine(2, 21), nine(36, 2))
        );
    }

    #[test]
    fn a_request_for_evidence_needs_no_adjustment() {
        let text = "# Made by holdfast\nresource db {\n}\n";
        let [plain, asking] = [text, &with_evidence(text, 7)].map(|text| ConfFile::of(text, true));
        assert_eq!(asking, ConfFile { evidence: Some(7), ..plain });
    }

    #[test]
    fn links_of_one_path_and_of_two_are_left_out() {
        let kept = "    connection { host \"a\"; host \"bc\"; }\n";
        let short = "    connection { host \"a\"; host \"b\"; }\n";
        let long = "    connection {\n        path { host \"b\" address x; host \"bc\" address y; }\n    }\n";
        let file = |links: &str| format!("resource {{\n    on \"b\" {{\n    }}\n{links}}}\n");
        let left = BoxName::new("b").map(|b| without_links(&file(&[short, kept, long].concat()), &[&b]));
        assert_eq!(left.ok(), Some(file(kept)));
    }

    #[test]
    fn it_is_told_who_has_a_disk() {
        let text = "on \"a\" {\n node-id 0;\n disk none;\n}\n on \"b\" {\n node-id 5;\n disk \"/dev/x\";\n}\n disk {\n";
        assert_eq!(ResFile(text).ids_with_disk(), 1 << 5);
    }
}

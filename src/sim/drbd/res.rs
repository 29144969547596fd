//! The .res file as drbdadm reads it: nested blocks of words, in the dialect of the module that is loaded.
//!
//! Why: what a box does is driven by the text of the file and by nothing else, so a file that says the wrong
//! thing does the wrong thing here too. What must not go in: what is done about it (adjust.rs).

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{options::TABLE, res_file},
    values::size::Size,
};

/// One host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) node_id: u8,
    pub(super) address: String,
    pub(super) minor: u32,
    /// None: `disk none`.
    pub(super) disk: Option<String>,
    /// `tiebreaker no`
    pub(super) silent: bool,
    /// Minor and disk of further volumes, by number.
    pub(super) more: BTreeMap<u16, (u32, Option<String>)>,
}

/// One resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Conf {
    pub(super) resource: String,
    pub(super) auto_promote: bool,
    pub(super) majority: bool,
    /// `quorum 32`
    pub(super) out_of_reach: bool,
    /// `quorum-minimum-redundancy majority`
    pub(super) redundancy: bool,
    pub(super) suspend_io: bool,
    pub(super) force_secondary: bool,
    pub(super) retry_connect: bool,
    pub(super) secret: String,
    /// `protocol`, `verify-alg` and `allow-two-primaries`
    pub(super) same: [String; 4],
    pub(super) ping_int_s: u64,
    pub(super) ping_timeout_ms: u64,
    /// `fencing resource-and-stonith`
    pub(super) fencing: bool,
    /// `fencing resource-only`
    pub(super) guard: bool,
    pub(super) hosts: Vec<Host>,
    /// `size` of each volume that has one.
    pub(super) pins: BTreeMap<u16, Size>,
    /// Pairs of hosts that are linked.
    pub(super) connections: Vec<(String, String)>,
}

struct Statement {
    words: Vec<String>,
    block: Option<Vec<Statement>>,
}

impl Statement {
    fn head(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }
    fn value(&self) -> &str {
        self.words.last().map_or("", String::as_str)
    }
    fn inner(&self) -> &[Statement] {
        self.block.as_deref().unwrap_or_default()
    }
}

fn tokens(text: &str) -> Result<Vec<(bool, String)>, String> {
    let mut found = Vec::new();
    for line in text.lines() {
        let mut rest = line.trim_start();
        while !rest.is_empty() && !rest.starts_with('#') {
            if let Some(quoted) = rest.strip_prefix('"') {
                let end = quoted.find('"').ok_or_else(|| format!("unterminated string: {line}"))?;
                found.push((true, quoted[..end].to_owned()));
                rest = &quoted[end + 1..];
            } else if rest.starts_with(['{', '}', ';']) {
                found.push((false, rest[..1].to_owned()));
                rest = &rest[1..];
            } else {
                let end =
                    rest.find(|c: char| c.is_whitespace() || "{};\"#".contains(c)).unwrap_or(rest.len());
                found.push((true, rest[..end].to_owned()));
                rest = &rest[end..];
            }
            rest = rest.trim_start();
        }
    }
    Ok(found)
}

fn statements(
    tokens: &mut std::vec::IntoIter<(bool, String)>,
    nested: bool,
) -> Result<Vec<Statement>, String> {
    let mut found = Vec::new();
    let mut words = Vec::new();
    while let Some((word, text)) = tokens.next() {
        match (word, text.as_str()) {
            (true, _) => words.push(text),
            (false, "{") => {
                let block = Some(statements(tokens, true)?);
                found.push(Statement { words: std::mem::take(&mut words), block });
            }
            (false, ";") => found.push(Statement { words: std::mem::take(&mut words), block: None }),
            (false, _) if nested && words.is_empty() => return Ok(found),
            (false, _) => return Err(format!("Parse error: unexpected '{text}'")),
        }
    }
    if nested || !words.is_empty() {
        return Err("Parse error: end of file within a section".to_owned());
    }
    Ok(found)
}

const OPTIONS_9: [&str; 6] = [
    "auto-promote",
    "quorum",
    "on-no-quorum",
    "quorum-minimum-redundancy",
    "on-no-data-accessible",
    "on-suspended-primary-outdated",
];
/// `fencing` is a word of `net` with 9 only.
const NET: [&str; 11] = [
    "fencing",
    "csums-alg",
    "protocol",
    "cram-hmac-alg",
    "shared-secret",
    "rr-conflict",
    "ping-int",
    "ping-timeout",
    "socket-check-timeout",
    "timeout",
    "allow-two-primaries",
];
/// `fencing` is a word of `disk` with 8.4 only, and `block-size` with 9 only.
const DISK: [&str; 7] = [
    "block-size",
    "on-io-error",
    "rs-discard-granularity",
    "c-max-rate",
    "c-min-rate",
    "c-fill-target",
    "fencing",
];
const HANDLERS: [&str; 2] = ["fence-peer", "before-resync-target"];

/// Only these words may be in a section; anything else is a parse error as it is for drbdadm.
fn only(section: &Statement, words: &[&str]) -> Result<(), String> {
    let is_known = |name: &str| words.contains(&name) || TABLE.iter().any(|known| known.name == name);
    match section.inner().iter().find(|s| !is_known(s.head()) || s.words.len() < 2 && s.block.is_none()) {
        Some(unknown) => Err(format!("Parse error: '{}' in section {}", unknown.head(), section.head())),
        None => Ok(()),
    }
}

/// Reads a file with one resource. The error is what drbdadm would say, about.
pub(super) fn parse(text: &str, nine: bool) -> Result<Conf, String> {
    let all = statements(&mut tokens(text)?.into_iter(), false)?;
    let [resource] = &all[..] else { return Err("Parse error: one resource expected".to_owned()) };
    if resource.head() != "resource" || resource.words.len() != 2 {
        return Err(format!("Parse error: 'resource' expected, got '{}'", resource.head()));
    }
    let mut conf = Conf {
        resource: resource.value().to_owned(),
        auto_promote: nine,
        majority: false,
        out_of_reach: false,
        redundancy: false,
        suspend_io: false,
        force_secondary: false,
        retry_connect: false,
        secret: String::new(),
        same: Default::default(),
        ping_int_s: 10,
        ping_timeout_ms: 500,
        fencing: false,
        guard: res_file::ResFile(text).is_guarded(),
        hosts: Vec::new(),
        pins: res_file::pins(text),
        connections: Vec::new(),
    };
    for section in resource.inner() {
        match section.head() {
            "options" => {
                only(section, if nine { &OPTIONS_9 } else { &OPTIONS_9[3..4] })?;
                options(&mut conf, section);
            }
            "net" => {
                only(section, if nine { &NET } else { &NET[1..] })?;
                net(&mut conf, section);
            }
            "disk" => {
                only(section, if nine { &DISK[..4] } else { &DISK[1..] })?;
                let fencing = section.inner().iter().rev().find(|option| option.head() == "fencing");
                conf.fencing = fencing.is_some_and(|option| option.value() == "resource-and-stonith");
            }
            "handlers" => only(section, &HANDLERS)?,
            "on" => conf.hosts.push(host(section, nine)?),
            "connection" if nine => {
                let first = section.inner().iter().find(|s| s.head() == "path").unwrap_or(section);
                let hosts: Vec<_> = first.inner().iter().filter(|s| s.head() == "host").collect();
                let [one, other] = &hosts[..] else {
                    return Err("Parse error: a connection has two hosts".to_owned());
                };
                let name = |host: &Statement| host.words.get(1).cloned().unwrap_or_default();
                conf.connections.push((name(one), name(other)));
            }
            unknown => return Err(format!("Parse error: '{unknown}' in section resource")),
        }
    }
    Ok(conf)
}

fn options(conf: &mut Conf, section: &Statement) {
    for option in section.inner() {
        match (option.head(), option.value()) {
            ("auto-promote", value) => conf.auto_promote = value == "yes",
            ("quorum", value) => (conf.majority, conf.out_of_reach) = (value != "off", value == "32"),
            ("quorum-minimum-redundancy", value) => conf.redundancy = value == "majority",
            ("on-no-quorum", value) => conf.suspend_io = value == "suspend-io",
            ("on-suspended-primary-outdated", value) => conf.force_secondary = value == "force-secondary",
            _ => {}
        }
    }
}

fn net(conf: &mut Conf, section: &Statement) {
    for option in section.inner() {
        match (option.head(), option.value()) {
            ("shared-secret", value) => conf.secret = value.to_owned(),
            ("protocol", value) => value.clone_into(&mut conf.same[0]),
            ("verify-alg", value) => value.clone_into(&mut conf.same[1]),
            ("allow-two-primaries", value) => value.clone_into(&mut conf.same[2]),
            ("csums-alg", value) => value.clone_into(&mut conf.same[3]),
            ("rr-conflict", value) => conf.retry_connect = value == "retry-connect",
            ("ping-int", value) => conf.ping_int_s = value.parse().unwrap_or(10),
            ("ping-timeout", value) => conf.ping_timeout_ms = 100 * value.parse().unwrap_or(5),
            _ => {}
        }
    }
}

fn host(section: &Statement, nine: bool) -> Result<Host, String> {
    let name = section.words.get(1).cloned().unwrap_or_default();
    let (mut node_id, mut address, mut more) = (None, None, BTreeMap::new());
    for line in section.inner() {
        match line.head() {
            "node-id" if nine => node_id = line.value().parse().ok(),
            "address" => address = Some(line.words[1..].join(" ")),
            "volume" => {
                let nr = line.value().parse().map_err(|_| "Parse error: a volume has a number")?;
                more.insert(nr, volume(line)?);
            }
            unknown => return Err(format!("Parse error: '{unknown}' in section on {name}")),
        }
    }
    let node_id = if nine { node_id } else { Some(0) };
    let (Some(node_id), Some(address), Some((minor, disk))) = (node_id, address, more.remove(&0)) else {
        return Err(format!("host {name} has no node-id, address or volume"));
    };
    let volumes = section.inner().iter().flat_map(Statement::inner);
    let silent = volumes.into_iter().any(|line| line.head() == "tiebreaker" && line.value() == "no");
    Ok(Host { name, node_id, address, minor, disk, silent, more })
}

fn volume(section: &Statement) -> Result<(u32, Option<String>), String> {
    only(section, &["device", "disk", "meta-disk", "tiebreaker"])?;
    let (mut minor, mut disk) = (None, None);
    for line in section.inner() {
        match line.head() {
            "device" => minor = line.value().parse().ok(),
            "disk" if line.block.is_some() => only(line, &["size"])?,
            "disk" => disk = Some(line.value()).filter(|path| *path != "none").map(str::to_owned),
            _ => {}
        }
    }
    let minor = minor.ok_or_else(|| "Parse error: a volume has a device minor".to_owned())?;
    Ok((minor, disk))
}

//! Our own `.res` files, read back: what `render` wrote, and nothing else.
//!
//! Not a parser of DRBD's language: lines that `render` does not write are passed over, and whoever takes a
//! file at its word compares it with what would be written (`rebuild`). All values become checked types
//! before anybody sees them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use super::{BLOCK_SIZE, MARK, NOBODY, ResFile, pins};
use crate::{
    drbd::{
        bitmaps::Peers,
        minor_of,
        numbers::{DEVICES_MAX, META_NAME},
        options::Options,
    },
    intent::Fencing,
    refusal::quote,
    storage::lv,
    values::{
        names::{BoxName, PoolName, VolumeId, VolumeName},
        size::Size,
    },
};

/// A file longer than this is not one of ours: 31 legs take 20 KiB.
const MAX_BYTES: usize = 256 << 10;

/// One box's section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// DRBD 9's, or what was noted of it; None in a file of an older version for 8.4.
    pub node_id: Option<u8>,
    /// Which life of the leg; None in a file of an older version.
    pub life: Option<u32>,
    /// Where it is reached.
    pub address: IpAddr,
    /// Where else.
    pub second: Option<IpAddr>,
    /// The pool of its LV; None: diskless.
    pub pool: Option<PoolName>,
}

/// All that a file says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// Whose it is.
    pub id: VolumeId,
    /// DRBD's name of it.
    pub resource: String,
    /// The volume's name, where that is another.
    pub called: Option<VolumeName>,
    /// What its links share.
    pub secret: String,
    /// The same in all sections: that of the first device.
    pub minor: u32,
    /// The numbers of further devices.
    pub more: BTreeSet<u16>,
    /// The sizes that devices are pinned at, by number.
    pub pins: BTreeMap<u16, Size>,
    /// The same in all sections.
    pub port: u16,
    /// The fencing that it asks for. Never [`Fencing::Voted`].
    pub fencing: Fencing,
    /// It forces 4096-byte sectors.
    pub forced_blocks: bool,
    /// What was set by hand.
    pub options: Options,
    /// What suited its disks and links.
    pub tuned: Options,
    /// For how many its metadata are made.
    pub peers: Peers,
    /// By box.
    pub hosts: BTreeMap<BoxName, Host>,
}

/// A section as far as it is read.
#[derive(Default)]
struct Part {
    node_id: Option<u8>,
    address: Option<(IpAddr, u16)>,
    second: Option<IpAddr>,
    minor: Option<u32>,
    disk: Option<Option<PoolName>>,
}

fn quoted(word: &str) -> Option<&str> {
    word.strip_prefix('"')?.strip_suffix('"')
}

/// `value` of `WORD value;`.
fn value<'a>(line: &'a str, word: &str) -> Option<&'a str> {
    line.strip_prefix(word)?.strip_prefix(' ')?.strip_suffix(';')
}

fn address(text: &str) -> Option<(IpAddr, u16)> {
    let (family, text) = text.split_once(' ')?;
    let (ip, port) = text.rsplit_once(':')?;
    let ip: IpAddr = match family {
        "ipv4" => IpAddr::V4(ip.parse().ok()?),
        "ipv6" => IpAddr::V6(ip.strip_prefix('[')?.strip_suffix(']')?.parse().ok()?),
        _ => return None,
    };
    Some((ip, port.parse().ok()?))
}

/// `none`, or an LV of this resource in a pool's group.
fn disk(text: &str, id: &VolumeId, resource: &str, device_nr: u16) -> Option<Option<PoolName>> {
    if text == "none" {
        return Some(None);
    }
    let (vg, lv) = quoted(text)?.strip_prefix("/dev/holdfast-")?.split_once('/')?;
    let pool = PoolName::new(vg).ok()?;
    (lv == lv::lv_name_in(&pool, id, resource, device_nr)).then_some(Some(pool))
}

impl ResFile<'_> {
    /// All that the text of `NAME.res` says.
    ///
    /// # Errors
    /// What is wrong with it, without the file's name.
    pub fn content(self, name: &str) -> Result<Content, String> {
        let text = self.0;
        if text.len() > MAX_BYTES {
            return Err(format!("at {} bytes, it is too large for a holdfast file", text.len()));
        }
        let first = text.lines().next().unwrap_or_default();
        let id = first.strip_prefix(MARK).and_then(|rest| rest.split_once("(id ")?.1.split_once(')'));
        let id = id.and_then(|(id, _)| VolumeId::parse(id)).ok_or("its first line has no volume id")?;
        let is_meta = name == META_NAME;
        if !is_meta && VolumeName::new(name).is_err() || is_meta != (id == VolumeId::meta()) {
            return Err(format!("{} with the id {id} is not a resource name", quote(name)));
        }
        let (mut resource, mut secret, mut lives) = (None, None, BTreeMap::new());
        let (mut options, mut tuned) = (Options::default(), Options::default());
        let mut parts: BTreeMap<String, Part> = BTreeMap::new();
        let (mut host, mut device_nr, mut more) = (None, 0, BTreeSet::new());
        for (number, line) in text.lines().enumerate().map(|(at, line)| (at + 1, line.trim())) {
            let bad = || format!("line {number} is not in holdfast's format: {}", quote(line));
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["#", "Legs:", ..] => lives = self::lives(line).ok_or_else(bad)?,
                ["#", "Options:", ..] => options = Options::from(line["# Options:".len()..].to_owned()),
                ["#", "Tuned:", ..] => tuned = Options::from(line["# Tuned:".len()..].to_owned()),
                ["resource", word, "{"] => {
                    let there = resource.replace(quoted(word).ok_or_else(bad)?);
                    there.map_or(Ok(()), |_| Err(bad()))?;
                }
                ["shared-secret", ..] => {
                    let there =
                        secret.replace(value(line, "shared-secret").and_then(quoted).ok_or_else(bad)?);
                    there.map_or(Ok(()), |_| Err(bad()))?;
                }
                ["on", word, .., "{"] => {
                    let box_name = quoted(word).ok_or_else(bad)?.to_owned();
                    let there = parts.insert(box_name.clone(), Part::default());
                    there.map_or(Ok(()), |_| Err(bad()))?;
                    host = Some(box_name);
                }
                ["volume", nr, "{"] => {
                    device_nr = nr.parse().ok().filter(|nr| *nr <= DEVICES_MAX).ok_or_else(bad)?;
                    more.extend((device_nr > 0).then_some(device_nr));
                }
                ["disk", "{", "size", _, "}"] => {}
                // Of a further device all follows from the first.
                ["device" | "disk", ..] if device_nr > 0 => {
                    let part = host.as_ref().and_then(|host| parts.get(host)).ok_or_else(bad)?;
                    let minor = part.minor.map(|first| format!("minor {}", minor_of(first, device_nr)));
                    let follows = match value(line, "device") {
                        Some(text) => Some(text) == minor.as_deref(),
                        None => {
                            value(line, "disk").and_then(|text| disk(text, &id, name, device_nr)) == part.disk
                        }
                    };
                    follows.then_some(()).ok_or_else(bad)?;
                }
                [word @ ("node-id" | "address" | "device" | "disk"), ref rest @ ..] if rest != ["{"] => {
                    let part = host.as_ref().and_then(|host| parts.get_mut(host)).ok_or_else(bad)?;
                    let text = value(line, word).ok_or_else(bad)?;
                    let again = match word {
                        "node-id" => part.node_id.replace(text.parse().map_err(|_| bad())?).is_some(),
                        "address" => part.address.replace(address(text).ok_or_else(bad)?).is_some(),
                        "disk" => part.disk.replace(disk(text, &id, name, 0).ok_or_else(bad)?).is_some(),
                        _ => {
                            let minor = text.strip_prefix("minor ").and_then(|text| text.parse().ok());
                            part.minor.replace(minor.ok_or_else(bad)?).is_some()
                        }
                    };
                    if again {
                        return Err(bad());
                    }
                }
                // All paths are named where there is a second one.
                ["path", "{", "host", ref hosts @ ..] => {
                    for host in hosts.split(|word| *word == "host") {
                        let (word, rest) = host.split_first().ok_or_else(bad)?;
                        let part = quoted(word).and_then(|name| parts.get_mut(name)).ok_or_else(bad)?;
                        let text =
                            rest.strip_prefix(&["address"]).and_then(|rest| rest.get(..2)).ok_or_else(bad)?;
                        let there = address(text.join(" ").trim_end_matches(';')).ok_or_else(bad)?;
                        part.second = Some(there.0).filter(|_| Some(there) != part.address).or(part.second);
                    }
                }
                _ => {}
            }
        }
        if resource != Some(name) {
            return Err(format!("it does not define the resource {name}"));
        }
        let secret =
            secret.filter(|s| !s.is_empty() && s.len() <= 64 && s.bytes().all(|b| b.is_ascii_hexdigit()));
        let secret = secret.ok_or("it has no hexadecimal shared secret")?.to_owned();
        parts.remove(NOBODY);
        whole(
            Content {
                id,
                resource: name.to_owned(),
                called: self
                    .volume()
                    .filter(|called| *called != name)
                    .and_then(|called| VolumeName::new(called).ok()),
                secret,
                minor: 0,
                more,
                pins: pins(text),
                port: 0,
                fencing: match (self.asks(), self.is_guarded()) {
                    (true, _) => Fencing::Requested,
                    (false, true) => Fencing::Guarded,
                    (false, false) => Fencing::Off,
                },
                forced_blocks: text.contains(BLOCK_SIZE),
                options,
                tuned,
                peers: self.peers().ok_or("its peers line is not in holdfast's format")?,
                hosts: BTreeMap::new(),
            },
            parts,
            &lives,
        )
    }
}

fn whole(
    mut file: Content,
    parts: BTreeMap<String, Part>,
    lives: &BTreeMap<String, (u8, u32)>,
) -> Result<Content, String> {
    let mut common = None;
    for (name, part) in parts {
        let Part { node_id, address: Some((address, port)), second, minor: Some(minor), disk: Some(pool) } =
            part
        else {
            return Err(format!("its section on host {} lacks an address, minor or disk line", quote(&name)));
        };
        if *common.get_or_insert((minor, port)) != (minor, port) {
            return Err("its sections have different minors or ports".to_owned());
        }
        let life = lives.get(&name);
        if node_id.is_some_and(|id| life.is_some_and(|life| life.0 != id)) {
            return Err(format!("it has two node ids for {}", quote(&name)));
        }
        let node_id = node_id.or(life.map(|life| life.0));
        let host = Host { node_id, life: life.map(|life| life.1), address, second, pool };
        file.hosts.insert(BoxName::new(name).map_err(|refusal| refusal.text)?, host);
    }
    (file.minor, file.port) = common.ok_or("it names no box")?;
    Ok(file)
}

/// `# Legs: box1=0/1 box2=1/1 (...)`: node id and life of each.
fn lives(line: &str) -> Option<BTreeMap<String, (u8, u32)>> {
    let words = line.strip_prefix("# Legs: ")?.split(" (").next()?.split(' ');
    let life = |word: &str| {
        let (name, numbers) = word.split_once('=')?;
        let (node_id, life) = numbers.split_once('/')?;
        Some((name.to_owned(), (node_id.parse().ok()?, life.parse().ok()?)))
    };
    words.map(life).collect()
}

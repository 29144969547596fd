//! Which volumes `UUID=` and `LABEL=` stand for.
//!
//! Why: udev makes no such links for DRBD devices, and at boot no volume can be probed yet. So the daemon keeps
//! a file of them for the generator. It learns them from libblkid's cache, which `blkid` and `mount` fill:
//! probing a frozen device would block.

use std::collections::BTreeMap;

const DIRECTORIES: [(&str, &str); 4] =
    [("UUID", "by-uuid"), ("LABEL", "by-label"), ("PARTUUID", "by-partuuid"), ("PARTLABEL", "by-partlabel")];

const HEADER: &str = "# Made by holdfast: the volumes that /etc/fstab names by UUID or label.\n";

/// The paths of volumes' devices, by the link that udev would make for a tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tags(pub BTreeMap<String, String>);

impl Tags {
    /// The reverse of [`Tags::text`]. Other lines are skipped.
    pub fn parse(text: &str) -> Self {
        let pairs = text.lines().filter_map(|line| line.split_once(' ')).filter(|(link, _)| is_link(link));
        Self(pairs.map(|(link, device)| (link.to_owned(), device.to_owned())).collect())
    }

    /// The daemon's file.
    pub fn text(&self) -> String {
        self.0.iter().fold(HEADER.to_owned(), |text, (link, device)| text + link + " " + device + "\n")
    }

    /// The device that a link stands for.
    pub fn device(&self, link: &str) -> Option<&str> {
        self.0.get(link).map(String::as_str)
    }
}

/// The path is udev's link for the UUID or label of a file system.
pub fn is_link(path: &str) -> bool {
    path.starts_with("/dev/disk/by-uuid/") || path.starts_with("/dev/disk/by-label/")
}

/// udev's link for a tag like `LABEL="my data"`: systemd's fstab_node_to_udev_node. None: it is no tag.
pub fn link_for(tag: &str) -> Option<String> {
    let (key, value) = tag.split_once('=')?;
    let (_, directory) = DIRECTORIES.iter().find(|(known, _)| *known == key)?;
    let unquoted = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));

    let encoded = |c: char| match c.is_ascii_alphanumeric() || !c.is_ascii() || "#+-.:=@_".contains(c) {
        true => c.to_string(),
        false => format!("\\x{:02x}", u32::from(c)),
    };
    Some(format!(
        "/dev/disk/{directory}/{}",
        unquoted.unwrap_or(value).chars().map(encoded).collect::<String>()
    ))
}

/// The devices that have the tag of this link, by the text of libblkid's cache.
pub fn cached<'a>(cache: &'a str, link: &str) -> Vec<&'a str> {
    let has_tag = |attributes: &str| {
        ["UUID", "LABEL"].iter().any(|key| {
            let value =
                attributes.split_once(&format!(" {key}=\"")).and_then(|(_, rest)| rest.split_once('"'));
            value.is_some_and(|(value, _)| link_for(&format!("{key}={value}")).as_deref() == Some(link))
        })
    };
    let devices = cache.lines().filter_map(|line| line.strip_suffix("</device>")?.rsplit_once('>'));
    devices.filter(|(attributes, _)| has_tag(attributes)).map(|(_, device)| device).collect()
}

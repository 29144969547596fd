//! PURE: DRBD's names, minors and ports that are somebody else's, read from drbd.conf(5) or `drbdsetup show`.
//!
//! Why: where one of them stands in two files, `drbdadm` refuses every command on that box. The texts are only
//! searched for words, so that any version's will do; one number too many costs nothing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::minor_of;
use crate::intent::Assignment;

/// A file that drbdadm would include without this suffix keeps its minors and ports, but not its names.
pub const RESERVED: &str = ".reserved";

/// What is in use on one box.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Foreign {
    /// Of resources, and of `.res` files.
    pub names: BTreeSet<String>,
    /// Of DRBD devices.
    pub minors: BTreeSet<u32>,
    /// TCP ports.
    pub ports: BTreeSet<u16>,
}

/// Each word of such a text with the one before it, without comments and quotation marks.
fn words(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(|line| line.split_once('#').map_or(line, |(before, _)| before));
    let all =
        lines.flat_map(|line| line.split([' ', '\t', ';', '{', '}', '"'])).filter(|word| !word.is_empty());
    all.clone().zip(all.skip(1))
}

/// The patterns of the files that such a text includes.
pub fn includes(text: &str) -> impl Iterator<Item = &str> {
    words(text).filter(|(before, _)| *before == "include").map(|(_, pattern)| pattern)
}

impl Foreign {
    /// Adds all that a text names, for whichever host.
    pub fn read(&mut self, text: &str) {
        for (before, word) in words(text) {
            match before {
                "resource" => drop(self.names.insert(word.to_owned())),
                "minor" | "device" => self.minors.extend(word.trim_start_matches("/dev/drbd").parse::<u32>()),
                "port" => self.ports.extend(word.parse::<u16>()),
                _ => self.ports.extend(word.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok())),
            }
        }
    }

    /// Keeps what the other has too (`shared`), or what it has not.
    pub fn keep(&mut self, other: &Self, shared: bool) {
        self.names.retain(|name| other.names.contains(name) == shared);
        self.minors.retain(|minor| other.minors.contains(minor) == shared);
        self.ports.retain(|port| other.ports.contains(port) == shared);
    }

    /// The first thing of this resource that is in use, like `port 7000`.
    pub fn clash(&self, a: &Assignment) -> Option<String> {
        let name = self.names.get(&a.resource).map(|name| format!("DRBD name {name}"));
        let minor = a.devices().find_map(|(nr, _)| self.minors.get(&minor_of(a.minor, nr)));
        let port = self.ports.get(&a.port).map(|port| format!("port {port}"));
        name.or(minor.map(|minor| format!("minor {minor}"))).or(port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_the_kernels_of_both_generations_are_read() {
        for text in [
            "# resource x, 00:51:01\nresource \"r0\"\n{ on \"a\" { device  minor 1001; }\n host \"a\" address ipv4 10.0.0.1:7001; }",
            "resource r0 { device /dev/drbd1001; on a { address ipv6 [fd00::1]:7001; } }",
            "resource r0{device /dev/drbd_r0 minor 1001;connection{host a port 7001;}}",
            "resource \"r0\" {\n _this_host {\n device\t\tminor 1001;\n }\n _this_host ipv4 10.0.0.1:7001;\n}",
        ] {
            let mut found = Foreign::default();
            found.read(text);
            assert_eq!(
                found,
                Foreign { names: ["r0".to_owned()].into(), minors: [1001].into(), ports: [7001].into() },
                "{text}"
            );
        }
    }
}

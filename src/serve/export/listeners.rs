//! Who listens on a TCP port. The format is in Linux's Documentation/networking/proc_net_tcp.rst.

use std::{
    fs::File,
    io::{BufRead, BufReader},
    net::IpAddr,
};

const LISTENING: &str = "0A";

/// The addresses on which this port is open. IPv4-mapped ones are given as IPv4.
pub fn on(port: u16) -> Vec<IpAddr> {
    let tables = ["tcp", "tcp6"].map(|name| File::open(format!("/proc/thread-self/net/{name}")));
    // Listeners come first, so the connections of a busy box are not read.
    let listeners = |table| BufReader::new(table).lines().skip(1).map_while(|line| listener(&line.ok()?));
    tables.into_iter().flatten().flat_map(listeners).filter(|it| it.1 == port).map(|it| it.0).collect()
}

fn listener(line: &str) -> Option<(IpAddr, u16)> {
    let [_, local, _, LISTENING, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let (words, port) = local.split_once(':')?;
    let word = |at| Some(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let ip = match words.len() {
        8 => IpAddr::from(word(0)?),
        _ => <[u8; 16]>::try_from([word(0)?, word(8)?, word(16)?, word(24)?].as_flattened()).ok()?.into(),
    };
    Some((ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

//! The box's TCP sockets, in the format of Linux's Documentation/networking/proc_net_tcp.rst.
//!
//! IPv4-mapped addresses are given as IPv4.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader},
    net::{IpAddr, SocketAddr},
    path::Path,
};

const ESTABLISHED: u8 = 1;
const LISTENING: u8 = 10;

struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
    state: u8,
}

/// The addresses on which this port is open.
pub fn listeners(port: u16) -> Vec<IpAddr> {
    listening(Path::new("/")).filter(|it| it.port() == port).map(|it| it.ip()).collect()
}

/// All listening sockets, from the `proc` below `root`.
pub fn listening(root: &Path) -> impl Iterator<Item = SocketAddr> {
    // Listeners come first, so the connections of a busy box are not read.
    tables(root).flat_map(|table| table.take_while(|it| it.state == LISTENING)).map(|it| it.local)
}

/// The other ends of a server's connections.
pub fn clients(server: SocketAddr) -> BTreeSet<SocketAddr> {
    tables(Path::new("/"))
        .flatten()
        .filter(|it| it.state == ESTABLISHED && it.local == server)
        .map(|it| it.remote)
        .collect()
}

fn tables(root: &Path) -> impl Iterator<Item = impl Iterator<Item = Socket>> {
    let files = ["proc/net/tcp", "proc/net/tcp6"].into_iter().flat_map(|file| File::open(root.join(file)));
    files.map(|file| BufReader::new(file).lines().map_while(Result::ok).filter_map(|line| socket(&line)))
}

fn socket(line: &str) -> Option<Socket> {
    let mut fields = line.split_whitespace().skip(1);
    let (local, remote) = (address(fields.next()?)?, address(fields.next()?)?);
    Some(Socket { local, remote, state: u8::from_str_radix(fields.next()?, 16).ok()? })
}

fn address(field: &str) -> Option<SocketAddr> {
    let (words, port) = field.split_once(':')?;
    let word = |at| Some(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let ip = match words.len() {
        8 => IpAddr::from(word(0)?),
        _ => <[u8; 16]>::try_from([word(0)?, word(8)?, word(16)?, word(24)?].as_flattened()).ok()?.into(),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

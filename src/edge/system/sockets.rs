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

use procfs_core::{
    ExplicitSystemInfo, FromBufReadSI,
    net::{TcpNetEntries, TcpNetEntry, TcpState},
};

/// The addresses on which this port is open.
pub fn listeners(port: u16) -> Vec<IpAddr> {
    listening(Path::new("/")).filter(|it| it.port() == port).map(|it| it.ip()).collect()
}

/// All listening sockets, from the `proc` below `root`.
pub fn listening(root: &Path) -> impl Iterator<Item = SocketAddr> {
    // Listeners come first, so the connections of a busy box are not read.
    tables(root)
        .flat_map(|table| table.take_while(|it| it.state == TcpState::Listen))
        .map(|it| canonical(it.local_address))
}

/// The other ends of a server's connections.
pub fn clients(server: SocketAddr) -> BTreeSet<SocketAddr> {
    tables(Path::new("/"))
        .flatten()
        .filter(|it| it.state == TcpState::Established && canonical(it.local_address) == server)
        .map(|it| canonical(it.remote_address))
        .collect()
}

fn tables(root: &Path) -> impl Iterator<Item = impl Iterator<Item = TcpNetEntry>> {
    let files = ["proc/net/tcp", "proc/net/tcp6"].into_iter().flat_map(|file| File::open(root.join(file)));
    files.map(|file| BufReader::new(file).lines().map_while(Result::ok).filter_map(|line| socket(&line)))
}

/// The library reads whole tables, so each line becomes one, below an empty header.
fn socket(line: &str) -> Option<TcpNetEntry> {
    let is_little_endian = cfg!(target_endian = "little");
    let machine =
        ExplicitSystemInfo { boot_time_secs: 0, ticks_per_second: 0, page_size: 0, is_little_endian };
    TcpNetEntries::from_buf_read(format!("\n{line}").as_bytes(), &machine).ok()?.0.pop()
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

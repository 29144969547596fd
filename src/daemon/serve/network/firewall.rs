//! Drops what clients send to an export that is not ready, so that they retry.
//!
//! Each service has its own nftables table, `inet holdfast-MINOR`. The numbers of attributes are those of
//! linux/netfilter/nf_tables.h.

use std::{io, net::IpAddr};

use holdfast_edge::system::netlink::{attribute, encode_ip, message, request};
use nix::{libc, sys::socket::SockProtocol::NetlinkNetFilter};

const CHAIN: &str = "input";

/// Adds `ip daddr IP tcp dport PORT drop` for each address.
pub fn block(minor: u32, ips: &[IpAddr], port: u16) -> io::Result<()> {
    let hook = nested(4, &[number(1, libc::NF_INET_LOCAL_IN), number(2, 0)]);
    let mut changes = change(libc::NFT_MSG_NEWTABLE, minor, &[]);
    changes.extend(change(libc::NFT_MSG_NEWCHAIN, minor, &[text(3, CHAIN), hook, text(7, "filter")]));
    for ip in ips {
        let (family, bytes) = encode_ip(*ip);
        let verdict = nested(2, &[nested(2, &[number(1, libc::NF_DROP)])]);
        let rule = [
            meta_is(libc::NFT_META_NFPROTO, family),
            payload_is(libc::NFT_PAYLOAD_NETWORK_HEADER, if ip.is_ipv4() { 16 } else { 24 }, &bytes),
            meta_is(libc::NFT_META_L4PROTO, libc::IPPROTO_TCP as u8),
            payload_is(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 2, &port.to_be_bytes()),
            expression("immediate", &[number(1, libc::NFT_REG_VERDICT), verdict]),
        ];
        changes.extend(change(libc::NFT_MSG_NEWRULE, minor, &[text(2, CHAIN), nested(4, &rule)]));
    }
    commit(&changes)
}

/// Deletes the table, if it exists.
pub fn unblock(minor: u32) -> io::Result<()> {
    match commit(&change(libc::NFT_MSG_DELTABLE, minor, &[])) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// An empty transaction makes the kernel load nf_tables, or fails.
pub fn is_available() -> bool {
    commit(&[]).is_ok()
}

fn commit(changes: &[u8]) -> io::Result<()> {
    let [begin, end] = [libc::NFNL_MSG_BATCH_BEGIN, libc::NFNL_MSG_BATCH_END]
        .map(|kind| message(kind as u16, 0, &[&libc::NFNL_SUBSYS_NFTABLES.to_be_bytes()]));
    request(NetlinkNetFilter, &[&begin, changes, &end].concat()).map(drop)
}

fn change(kind: i32, minor: u32, attributes: &[Vec<u8>]) -> Vec<u8> {
    let flags = if kind == libc::NFT_MSG_DELTABLE { 0 } else { libc::NLM_F_CREATE };
    let (header, table) = ([libc::NFPROTO_INET as u8, 0, 0, 0], text(1, &format!("holdfast-{minor}")));
    message((libc::NFNL_SUBSYS_NFTABLES << 8 | kind) as u16, flags, &[&header, &table, &attributes.concat()])
}

fn meta_is(key: i32, value: u8) -> Vec<u8> {
    [expression("meta", &[number(1, libc::NFT_REG_1), number(2, key)]), equals(&[value])].concat()
}

fn payload_is(header: i32, offset: i32, value: &[u8]) -> Vec<u8> {
    let load =
        [number(1, libc::NFT_REG_1), number(2, header), number(3, offset), number(4, value.len() as i32)];
    [expression("payload", &load), equals(value)].concat()
}

fn equals(value: &[u8]) -> Vec<u8> {
    let data = nested(3, &[attribute(1, value)]);
    expression("cmp", &[number(1, libc::NFT_REG_1), number(2, libc::NFT_CMP_EQ), data])
}

fn expression(name: &str, attributes: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, attributes)])
}

fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | libc::NLA_F_NESTED as u16, &attributes.concat())
}

fn number(kind: u16, value: i32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, format!("{value}\0").as_bytes())
}

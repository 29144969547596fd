//! DRBD 9: the four drbdsetup commands that create a link, as netlink requests. They are eight of the twelve programs
//! that bring a resource up on one of three boxes.
//!
//! The numbers are the kernel's interface, in linux/drbd_genl.h and linux/drbd.h of drbd-headers. Only holdfast's usual
//! options are known here. Commands that may wait for a disk or a peer need a process of their own. So do all on 8.4, where
//! one lock serialises the requests for all resources.

use std::{
    net::SocketAddr,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use holdfast_model::{
    step::{StepClass, StepError},
    values::size::Size,
};
use nix::{libc, sys::socket::SockProtocol::NetlinkGeneric};

use crate::system::netlink::{attribute, encode_ip, field, message, request, value_of};

const VERSION: u8 = 2;
const NO_MINOR: u32 = u32::MAX;
/// `SS_SUCCESS` and `NO_ERROR`
const DONE: [i32; 2] = [1, 101];

/// A command's number, and the attribute that holds its options.
type Command = (u8, u16);
const NEW_PEER: Command = (44, 5);
const NEW_PATH: Command = (45, 28);
const PEER_DEVICE_OPTIONS: Command = (43, 27);
const CONNECT: Command = (10, 29);

/// The attribute that says what a command is about, and its parts.
const CONTEXT: u16 = 2;
const VOLUME: u16 = 1;
const RESOURCE: u16 = 2;
const PEER: u16 = 6;

/// Does what drbdsetup would with these arguments. False: the command is unknown here or was refused, and drbdsetup has to
/// run it or say why not.
///
/// # Errors
/// The kernel has not answered `within` that time.
pub(super) fn try_command(words: &[String], options: &[String], within: Duration) -> Result<bool, StepError> {
    let Some(body) = encode(words, options) else { return Ok(false) };
    let (answer, answered) = channel();
    drop(thread::Builder::new().name("netlink".to_owned()).spawn(move || answer.send(send(&body))));
    match answered.recv_timeout(within) {
        Err(RecvTimeoutError::Timeout) => Err(StepError {
            class: StepClass::Wedged,
            text: format!(
                "{}: not done after {} s: it is blocked in the kernel",
                words.join(" "),
                within.as_secs()
            ),
        }),
        code => {
            log::debug!("{} by netlink: {code:?}", words.join(" "));
            Ok(code.ok().flatten().is_some_and(|code| DONE.contains(&code)))
        }
    }
}

/// Returns DRBD's result code. The family's number changes when the module is reloaded.
fn send(body: &[u8]) -> Option<i32> {
    let ask = |family, parts: &[&[u8]]| request(NetlinkGeneric, &message(family, 0, parts)).ok()?.pop();
    let name = string(libc::CTRL_ATTR_FAMILY_NAME as u16, "drbd");
    let about = ask(libc::GENL_ID_CTRL as u16, &[&[libc::CTRL_CMD_GETFAMILY as u8, 1, 0, 0], &name])?;
    let value = |kind| value_of(kind as u16, about.get(4..)?);
    value(libc::CTRL_ATTR_VERSION).filter(|version| *version == u32::from(VERSION).to_ne_bytes())?;
    let family = u16::from_ne_bytes(field(value(libc::CTRL_ATTR_FAMILY_ID)?, 0)?);
    field(&ask(family, &[body])?, 8).map(i32::from_ne_bytes)
}

/// `genlmsghdr`, `drbd_genlmsghdr` and the attributes.
fn encode(words: &[String], options: &[String]) -> Option<Vec<u8>> {
    let [verb, resource, peer, rest @ ..] = words else { return None };
    let (mut context, mut values) = (vec![string(RESOURCE, resource), number(PEER, peer)?], Vec::new());
    let command = match (verb.as_str(), rest) {
        ("new-peer", []) => NEW_PEER,
        ("new-path", [local, remote]) => {
            values.extend([address(1, local)?, address(2, remote)?]);
            NEW_PATH
        }
        ("peer-device-options", [volume]) => {
            context.push(number(VOLUME, volume)?);
            PEER_DEVICE_OPTIONS
        }
        ("connect", []) => CONNECT,
        _ => return None,
    };
    for word in options {
        values.push(option(command, word)?);
    }
    let header = [[command.0, VERSION, 0, 0], NO_MINOR.to_ne_bytes(), [0; 4]].concat();
    let nested = |kind, parts: Vec<Vec<u8>>| attribute(kind | libc::NLA_F_NESTED as u16, &parts.concat());
    Some([header, nested(CONTEXT, context), nested(command.1, values)].concat())
}

fn option(command: Command, word: &str) -> Option<Vec<u8>> {
    let (name, value) = word.strip_prefix("--")?.split_once('=')?;
    match (command, name, value) {
        (NEW_PEER, "shared-secret", _) => Some(string(1, value)),
        (NEW_PEER, "cram-hmac-alg", _) => Some(string(2, value)),
        (NEW_PEER, "verify-alg", _) => Some(string(4, value)),
        (NEW_PEER, "protocol", "C") => number(6, "3"),
        (NEW_PEER, "ping-int", _) => number(9, value),
        (NEW_PEER, "ping-timeout", _) => number(10, value),
        (NEW_PEER, "rr-conflict", "retry-connect") => number(20, "11"),
        (NEW_PEER, "_name", _) => Some(string(31, value)),
        (NEW_PEER, "socket-check-timeout", _) => number(34, value),
        (PEER_DEVICE_OPTIONS, "c-max-rate", _) => kib(5, value),
        (PEER_DEVICE_OPTIONS, "c-min-rate", _) => kib(6, value),
        (PEER_DEVICE_OPTIONS, "bitmap", "no") => Some(attribute(7, &[0])),
        _ => None,
    }
}

fn string(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

fn number(kind: u16, value: &str) -> Option<Vec<u8>> {
    Some(attribute(kind, &value.parse::<u32>().ok()?.to_ne_bytes()))
}

fn kib(kind: u16, value: &str) -> Option<Vec<u8>> {
    let size = Size::parse(value).ok().filter(|_| value.ends_with(['M', 'G']))?;
    number(kind, &(size.bytes() >> 10).to_string())
}

/// `sockaddr_in` or `sockaddr_in6`, from a word like `ipv4:192.0.2.1:7000`.
fn address(kind: u16, word: &str) -> Option<Vec<u8>> {
    let end: SocketAddr = word.strip_prefix("ipv4:").or(word.strip_prefix("ipv6:"))?.parse().ok()?;
    let (family, ip) = encode_ip(end.ip());
    let rest = match end {
        SocketAddr::V4(_) => [&ip[..], &[0; 8]].concat(),
        SocketAddr::V6(end) => [&[0; 4], &ip[..], &end.scope_id().to_ne_bytes()].concat(),
    };
    Some(attribute(kind, &[&u16::from(family).to_ne_bytes()[..], &end.port().to_be_bytes(), &rest].concat()))
}

// vm-tests/cases/volumes/same-as-drbdadm.sh compares the results on a real kernel.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_with_anything_unknown_is_left_to_drbdsetup() {
        let is_known = |line: &str| {
            let (options, words): (Vec<_>, Vec<_>) =
                line.split(' ').map(String::from).partition(|word| word.starts_with("--"));
            encode(&words, &options).is_some()
        };
        for (known, unknown) in [
            ("new-peer db 1 --protocol=C", "new-peer db 1 --protocol=A"),
            ("new-peer db 1 --ping-int=2", "new-peer db 1 --ping-int=2 --allow-two-primaries=yes"),
            (
                "new-path db 1 ipv6:[fd00::1]:7 ipv6:[fd00::2]:7",
                "new-path db 1 sdp:192.0.2.1:7 sdp:192.0.2.2:7",
            ),
            ("peer-device-options db 1 0 --c-min-rate=4M", "peer-device-options db 1 0 --c-min-rate=4096"),
            ("connect db 1", "connect db 1 --discard-my-data"),
            ("connect db 1", "connect db ipv4:192.0.2.1:7 ipv4:192.0.2.2:7"),
            ("connect db 1", "disconnect db 1"),
        ] {
            assert_eq!([known, unknown].map(is_known), [true, false], "{unknown}");
        }
    }
}

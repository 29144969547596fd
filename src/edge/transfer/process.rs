//! `holdfast transfer`: the process that moves the bytes of one transfer. Its standard input is the socket.

use std::{
    fs::{File, OpenOptions},
    io,
    net::TcpStream,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use holdfast_model::{
    step::{StepClass, StepError},
    storage::extent::Extent,
    values::size::Size,
};
use serde::{Deserialize, Serialize};

use super::blocks::{self, Target, Wire};
use crate::peer::{
    Identity,
    connection::{Connection, PATIENCE},
};

/// The variable that has the order. Unlike its arguments, only root can read a process's environment.
pub const ORDER: &str = "HOLDFAST_TRANSFER";
/// Each line becomes a report to all boxes.
const PROGRESS_EVERY: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    pub key: Identity,
    pub device: PathBuf,
    pub role: Role,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Role {
    Source { since: Option<PathBuf>, length: Option<Size> },
    Target { is_zvol: bool, room: Size, rate: Size },
}

/// What it tells the daemon.
#[derive(Serialize, Deserialize)]
pub(super) enum Line {
    Progress { percent: u8, received: Size },
    Done,
    Failed { text: String, lacks_space: bool },
}

pub(super) fn error(text: String, lacks_space: bool) -> StepError {
    StepError { class: if lacks_space { StepClass::NoSpace } else { StepClass::Refused }, text }
}

impl Wire for Connection {
    fn send(&mut self, message: &[u8]) -> io::Result<()> {
        Connection::send(self, message).map_err(io::Error::other)
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        Connection::receive(self, PATIENCE).map_err(io::Error::other)
    }
}

/// Asks a device's pool where it may differ from another device, or from zeroes.
pub type Changes = fn(&Path, Option<&Path>) -> Result<Vec<Extent>, String>;

/// Carries out the [order](ORDER), and says how far it is and how it has ended, a line each.
pub fn run(changes: Changes, order: &str, socket: TcpStream, say: impl Fn(&str)) {
    let say = |line: Line| say(&serde_json::to_string(&line).unwrap_or_default());
    say(match carry_out(changes, order, socket, &say) {
        Ok(()) => Line::Done,
        Err(error) => {
            Line::Failed { lacks_space: error.kind() == io::ErrorKind::StorageFull, text: error.to_string() }
        }
    });
}

fn carry_out(changes: Changes, order: &str, socket: TcpStream, say: &dyn Fn(Line)) -> io::Result<()> {
    let Order { key, device, role } = serde_json::from_str(order)?;
    let is_target = matches!(role, Role::Target { .. });
    let wire = &mut Connection::resume(socket, &key, is_target).map_err(io::Error::other)?;
    let changed = |since: Option<&Path>| changes(&device, since).map_err(io::Error::other);

    match role {
        Role::Source { since, length } => {
            // The base may have expired here. Comparing everything is slower, but right.
            let delta = since.and_then(|since| changed(Some(&since)).ok());
            let is_delta = delta.is_some();
            blocks::send(
                wire,
                &File::open(&device)?,
                &delta.map_or_else(|| changed(None), Ok)?,
                is_delta,
                length,
            )
        }
        Role::Target { is_zvol, room, rate } => {
            let file = &OpenOptions::new().read(true).write(true).open(&device)?;
            let mapped = &if is_zvol { Extent::everything() } else { changed(None)? };
            let mut told = Instant::now();
            let received = Target { file, discards_reliably: is_zvol, room, rate }.receive(
                wire,
                mapped,
                |percent, received| {
                    if told.elapsed() >= PROGRESS_EVERY {
                        say(Line::Progress { percent, received });
                        told = Instant::now();
                    }
                },
            )?;
            say(Line::Progress { percent: 100, received });
            Ok(())
        }
    }
}

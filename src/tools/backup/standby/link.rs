//! What goes through ssh to a standby: a [`Request`] and the list of snapshots there, each as a line of JSON, and
//! then a stream in packets.
//!
//! A packet is a big-endian length of four bytes, and that much data. Empty ones are heartbeats. Without them the
//! receiver could not tell a slow sender from a dead one, and would hold the volume just when it is needed.

use std::{
    fs::File,
    io::{self, BufRead, ErrorKind, PipeReader, Read, Write},
    os::fd::AsFd,
    time::Duration,
};

use holdfast_model::values::names::{PoolName, VolumeName};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::backup::child::Control;

const HEARTBEAT: Duration = Duration::from_secs(5);
const SILENCE: Duration = Duration::from_secs(120);
const BYTES_MAX: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) volume: VolumeName,
    pub(super) pool: Option<PoolName>,
    /// As in the volume's file.
    pub(super) sector_size: String,
}

pub(super) fn write_line(mut to: impl Write, value: &impl Serialize) -> io::Result<()> {
    writeln!(to, "{}", serde_json::to_string(value)?).and_then(|()| to.flush())
}

pub(super) fn read_line<T: DeserializeOwned>(from: impl BufRead) -> io::Result<T> {
    let mut line = String::new();
    from.take(BYTES_MAX as u64).read_line(&mut line)?;
    serde_json::from_str(&line).map_err(|_| match line.trim() {
        "" => ErrorKind::BrokenPipe.into(),
        line => io::Error::other(format!(
            "\"{:.80}\" is not from holdfast offsite",
            line.escape_debug().to_string()
        )),
    })
}

fn is_readable(file: impl AsFd, within: Duration) -> io::Result<bool> {
    let timeout = PollTimeout::try_from(within).unwrap_or(PollTimeout::MAX);
    Ok(poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLIN)], timeout)? > 0)
}

/// Sends all of `from` in packets.
pub(super) fn pump(mut from: PipeReader, mut to: impl Write, control: &Control) -> io::Result<()> {
    let mut bytes = vec![0; BYTES_MAX];
    loop {
        let has_data = control.during(|| is_readable(&from, HEARTBEAT))?;
        let length = if has_data { from.read(&mut bytes)? } else { 0 };
        if has_data && length == 0 {
            return Ok(());
        }
        to.write_all(&[&(length as u32).to_be_bytes(), &bytes[..length]].concat())?;
    }
}

/// A file whose reads time out.
pub(super) struct Impatient(pub(super) File);

impl Read for Impatient {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if is_readable(&self.0, SILENCE)? { self.0.read(bytes) } else { Err(ErrorKind::TimedOut.into()) }
    }
}

/// The data in packets.
pub(super) struct Unpacked<R>(io::Take<R>);

impl<R: Read> Unpacked<R> {
    pub(super) fn new(from: R) -> Self {
        Self(from.take(0))
    }
}

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.0.limit() == 0 {
            let mut length = [0; 4];
            self.0.get_mut().read_exact(&mut length)?;
            self.0.set_limit(u32::from_be_bytes(length).into());
        }
        self.0.read(bytes)
    }
}

//! The API's end of the daemon's socket. Everything here blocks.

use std::{
    io::{self, BufReader, Read, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use holdfast_daemon::socket::protocol::{Query, encode, receive};
use holdfast_edge::sink::Caller;
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Wish,
};
use holdfast_tree::inventory::{Inventory, Scope};
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::{
    linstor::Cluster,
    memory::{Budget, INVENTORY_BYTES, Lease},
};

/// The daemon gives up on a commit after 10 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The pause between attempts to reach a daemon that is restarting.
const RETRY: Duration = Duration::from_millis(250);
/// A parsed inventory takes about this many times the bytes of its JSON.
const EXPANSION: usize = 8;

/// A connection that is opened when needed.
pub(super) struct Link {
    path: PathBuf,
    open: Option<BufReader<UnixStream>>,
    /// The length of the last answer.
    answer_bytes: usize,
}

fn unreachable(error: io::Error) -> Refusal {
    Refusal::new(Errno::ReadOnly, format!("the daemon does not answer ({error}): systemctl status holdfast"))
}

impl Link {
    pub fn to(path: &Path) -> Self {
        Self { path: path.to_owned(), open: None, answer_bytes: 0 }
    }

    /// For queries that change nothing: they are repeated if the daemon has restarted since the last one.
    pub fn ask<T: DeserializeOwned>(&mut self, query: &Query) -> Result<T, Refusal> {
        let was_open = self.open.is_some();
        match self.send(query).and_then(|stream| self.answer(stream)) {
            Err(error) if was_open && error.kind() != io::ErrorKind::WouldBlock => self.ask(query),
            answer => answer.map_err(unreachable),
        }
    }

    fn commit(&mut self, caller: Caller, command: &str, wishes: Vec<Wish>) -> Result<(), Refusal> {
        let stream =
            self.send(&Query::Commit { caller, command: command.to_owned(), wishes }).map_err(unreachable)?;
        self.answer(stream).map_err(|error| {
            let text =
                format!("the daemon did not answer ({error}), and may have made the change: try again");
            Refusal::new(Errno::TimedOut, text)
        })?
    }

    fn wait(&mut self, at_most: Duration) {
        // The next look reports the error.
        if self.ask::<()>(&Query::Wait(at_most.min(ANSWER_WITHIN / 2))).is_err() {
            thread::sleep(at_most.min(RETRY));
        }
    }

    fn send(&mut self, query: &Query) -> io::Result<BufReader<UnixStream>> {
        let mut stream = self.open.take().map_or_else(|| self.connect(), Ok)?;
        stream.get_mut().write_all(&encode(query)?)?;
        Ok(stream)
    }

    fn connect(&self) -> io::Result<BufReader<UnixStream>> {
        let stream = UnixStream::connect(&self.path)?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        stream.set_write_timeout(Some(ANSWER_WITHIN))?;
        Ok(BufReader::new(stream))
    }

    /// The connection is kept only after a complete answer, so a late one is never taken for the next.
    fn answer<T: DeserializeOwned>(&mut self, mut stream: BufReader<UnixStream>) -> io::Result<T> {
        let mut counted = (&mut stream).take(u64::MAX);
        let answer = receive(&mut counted, u64::MAX)?;
        self.answer_bytes = (u64::MAX - counted.limit()) as usize;
        self.open = Some(stream);
        Ok(answer)
    }
}

/// The cluster for the duration of one HTTP request.
pub(super) struct Call {
    pub link: Link,
    pub caller: Caller,
    /// The method and path.
    pub command: String,
    pub arrived: Instant,
    /// For its inventories.
    pub budget: &'static Budget,
    /// For the last inventory, which a call drops before it waits or looks again.
    pub lease: Option<Lease>,
}

impl Cluster for Call {
    fn look(&mut self, scope: &Scope) -> Result<Inventory, Refusal> {
        self.lease = None;
        let lease = Handle::current().block_on(self.budget.lease(INVENTORY_BYTES, ANSWER_WITHIN));
        let mut lease =
            lease.ok_or_else(|| unreachable(io::Error::other("earlier calls still wait for it")))?;
        let seen = self.link.ask(&Query::Look(scope.clone()))?;
        self.lease = lease.split(self.link.answer_bytes.saturating_mul(EXPANSION).min(INVENTORY_BYTES));
        Ok(seen)
    }

    fn commit(&mut self, wishes: Vec<Wish>) -> Result<(), Refusal> {
        self.link.commit(self.caller.clone(), &self.command, wishes)
    }

    fn wait(&mut self, at_most: Duration) {
        self.lease = None;
        self.link.wait(at_most);
    }

    fn elapsed(&self) -> Duration {
        self.arrived.elapsed()
    }
}

/// The cluster for a command on this box, with the rights of an API client.
pub struct Local {
    link: Link,
    command: &'static str,
    arrived: Instant,
}

impl Local {
    /// Connects to the daemon's `socket` when needed. `events` shows its requests as `command`.
    pub fn new(socket: &Path, command: &'static str) -> Self {
        Self { link: Link::to(socket), command, arrived: Instant::now() }
    }

    /// Restarts the clock by which a call gives up.
    pub fn new_call(&mut self) -> &mut Self {
        self.arrived = Instant::now();
        self
    }
}

impl Cluster for Local {
    fn look(&mut self, scope: &Scope) -> Result<Inventory, Refusal> {
        self.link.ask(&Query::Look(scope.clone()))
    }

    fn commit(&mut self, wishes: Vec<Wish>) -> Result<(), Refusal> {
        self.link.commit(Caller::User(nix::unistd::geteuid().as_raw()), self.command, wishes)
    }

    fn wait(&mut self, at_most: Duration) {
        self.link.wait(at_most);
    }

    fn elapsed(&self) -> Duration {
        self.arrived.elapsed()
    }
}

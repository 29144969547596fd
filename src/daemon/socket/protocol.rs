//! Queries and answers, one line of JSON each. Both ends are the same program, so this is no stable interface.

use std::{
    io::{self, BufRead, Read},
    time::Duration,
};

use holdfast_edge::sink::Caller;
use holdfast_model::{
    values::{names::UnixGroup, properties::Properties},
    wish::Wish,
};
use holdfast_tree::inventory::Scope;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// What the API asks. Each variant names the type of its answer.
#[derive(Serialize, Deserialize)]
pub enum Query {
    /// [`Access`].
    Access,
    /// `String`: the file's text.
    Read(File),
    /// `Inventory`.
    Look(Scope),
    /// `()`: after this time, or once there is a newer view than that of this connection's last look or wait.
    Wait(Duration),
    /// `Result<(), Refusal>`: one transaction.
    Commit {
        /// For `events`.
        caller: Caller,
        /// For `events`: the method and path.
        command: String,
        /// All or none.
        wishes: Vec<Wish>,
    },
}

/// The files of the tree that the API may read.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum File {
    /// `metrics`.
    Metrics,
    /// `status.json`.
    Status,
    /// The last lines of `events`.
    Events,
}

/// Who may use the API.
#[derive(Default, Serialize, Deserialize)]
pub struct Access {
    /// The file `operators`.
    pub operators: Option<UnixGroup>,
    /// The file `credentials`.
    pub credentials: Properties,
}

/// A message with its line end. Fails only for types that JSON cannot express.
pub fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// Reads one message. Fails if it is incomplete after `max_bytes`, or of another type.
pub fn receive<T: DeserializeOwned>(from: &mut impl BufRead, max_bytes: u64) -> io::Result<T> {
    let mut line = Vec::new();
    from.take(max_bytes).read_until(b'\n', &mut line)?;
    if !line.ends_with(b"\n") {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}

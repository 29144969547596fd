//! How a command fails.

use std::{collections::BTreeSet, fmt};

use holdfast_model::refusal;

/// One sentence for the person who typed it.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) text: String,
    pub(crate) kind: Kind,
    /// The kinds of the cluster's refusal, if it is one.
    pub(crate) refused_for: BTreeSet<refusal::Kind>,
}

/// What a caller may decide by. No decision reads the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Nothing may be concluded from it.
    Other,
    /// The command line is wrong.
    Usage,
    /// There is no whole result: a restore has skipped damaged data, or `health` cannot tell.
    Incomplete,
    /// A transfer made no progress within its timeout.
    Stalled,
    /// A target said explicitly that the repository does not exist.
    Absent,
    /// Another restic has a conflicting lock.
    Locked,
    /// restic tried all files, and could not read some.
    SomeUnread,
    /// restic read no file, because its index lacks a part of one.
    Unindexed,
    /// restic gave up at an entry that it cannot load. This has the first eight hex digits of its id.
    UnreadEntry(u32),
}

impl Failure {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), kind: Kind::Other, refused_for: BTreeSet::new() }
    }

    pub(crate) fn used_wrongly(text: impl fmt::Display) -> Self {
        Self::new(format!("{text}; see holdfast --help")).of(Kind::Usage)
    }

    pub(crate) fn of(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// The same, followed by what to do next.
    pub(crate) fn advise(self, next: &str) -> Self {
        Self { text: format!("{}; {next}", self.text), ..self }
    }

    /// The same, after what has failed.
    pub(crate) fn within(self, what: impl fmt::Display) -> Self {
        Self { text: format!("{what}: {}", self.text), ..self }
    }

    /// The exit code.
    pub(crate) fn code(&self) -> u8 {
        match self.kind {
            Kind::Usage => 2,
            Kind::Incomplete => 3,
            Kind::Other
            | Kind::Stalled
            | Kind::Absent
            | Kind::Locked
            | Kind::SomeUnread
            | Kind::Unindexed
            | Kind::UnreadEntry(_) => 1,
        }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(error.to_string())
    }
}

pub(crate) type Outcome = Result<(), Failure>;

pub(crate) fn fail<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::new(text))
}

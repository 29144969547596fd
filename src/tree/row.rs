//! What a row of the tree's table consists of.

use holdfast_core::world::view::View;
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Wish,
};

use super::args::Args;

/// The words in paths that stand for users' names.
pub const SLOTS: [&str; 8] = ["POOL", "GROUP", "BOX", "DISK", "VOL", "VOL@TIME", "N", "SNAP"];

/// What a read prints, without the last newline; None where there is nothing to read now.
pub type Read = fn(&View, &Args<'_>) -> Option<String>;

/// What a write of that value asks for.
pub type Write = fn(&View, &Args<'_>, &str) -> Result<Wish, Refusal>;

/// What a mkdir or rmdir asks for.
pub type Make = fn(&Args<'_>) -> Result<Wish, Refusal>;

/// Where a symlink points.
pub type Target = fn(&View, &Args<'_>) -> Option<String>;

/// What a row is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Mode 0555.
    Dir,
    /// A file of mode 0444: what is.
    Fact,
    /// A file of mode 0644: what was asked.
    Wish,
    /// A file of mode 0600: a wish that lets others in.
    Secret,
    /// A symlink.
    Link,
}

/// The users' names in a directory.
pub struct Names {
    /// All of them, in order.
    pub list: fn(&View, &Args<'_>) -> Vec<String>,
    /// Whether there is the one that the arguments name.
    pub has: fn(&View, &Args<'_>) -> bool,
}

/// Whether mkdir or rmdir can be used on a user's name.
pub enum Verb {
    /// Never: the reason, and the next thing to try.
    Never(Errno, &'static str),
    /// It is a wish.
    Asks(Make),
}

/// What a row does, by kind.
pub enum Act {
    /// A directory of the daemon's, or of users' names (see [`Row::names`]).
    Dir,
    /// Read only.
    Fact(Read),
    /// Read and write.
    Wish(Read, Write),
    /// Read and write, for root alone.
    Secret(Read, Write),
    /// A symlink.
    Link(Target),
}

/// One file or directory, or all of one kind.
pub struct Row {
    /// From /cluster on.
    pub path: &'static str,
    /// One line for the README.
    pub help: &'static str,
    /// What it does.
    pub act: Act,
    /// Where the last segment stands for users' names.
    pub names: Option<Names>,
    /// mkdir of the last segment.
    pub mkdir: Verb,
    /// rmdir of it.
    pub rmdir: Verb,
}

impl Row {
    /// What it is.
    pub fn kind(&self) -> Kind {
        match self.act {
            Act::Dir => Kind::Dir,
            Act::Fact(_) => Kind::Fact,
            Act::Wish(..) => Kind::Wish,
            Act::Secret(..) => Kind::Secret,
            Act::Link(_) => Kind::Link,
        }
    }

    /// The last segment.
    pub fn last(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// Whether a word in a path of the table stands for users' names.
pub(super) fn is_slot(word: &str) -> bool {
    SLOTS.contains(&word)
}

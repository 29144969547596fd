//! From a path to its row and back: lookup, listing, reading.

use std::sync::LazyLock;

use holdfast_core::world::view::View;
use holdfast_model::util::ascii;

use super::{
    args::{Args, DIR_MODE},
    row::{Act, Kind, Row},
    table::TABLE,
};

/// For each row, the rows of what is in it.
static CHILDREN: LazyLock<Vec<Vec<usize>>> = LazyLock::new(|| {
    let mut children = vec![Vec::new(); TABLE.len()];
    for (index, row) in TABLE.iter().enumerate().skip(1) {
        let parent = row.path.rsplit_once('/').map_or("", |(parent, _)| parent);
        if let Some(found) = TABLE.iter().position(|row| row.path == parent) {
            children[found].push(index);
        }
    }
    children
});

/// A path that fits a row of the table; whether there is such an object is another question.
#[derive(Clone, Copy)]
pub(super) struct Fit<'p> {
    index: usize,
    pub args: Args<'p>,
}

impl<'p> Fit<'p> {
    pub(super) fn row(&self) -> &'static Row {
        &TABLE[self.index]
    }

    fn child(&self, name: &'p str) -> Option<Fit<'p>> {
        let rows = &CHILDREN[self.index];
        let index = *rows.iter().find(|index| {
            let row = &TABLE[**index];
            row.names.is_some() || row.last() == name
        })?;
        let mut args = self.args;
        if TABLE[index].names.is_some() {
            args.set(TABLE[index].last(), name);
        }
        Some(Fit { index, args })
    }
}

/// Every row on the way to `path`, from /cluster itself to the last; None where the table has no such path.
pub(super) fn way(path: &str) -> Option<Vec<Fit<'_>>> {
    let mut way = vec![Fit { index: 0, args: Args::default() }];
    if path.is_empty() {
        return Some(way);
    }
    for name in path.split('/') {
        let next = way.last()?.child(name)?;
        way.push(next);
    }
    Some(way)
}

pub(super) fn exists(view: &View, fit: &Fit<'_>) -> bool {
    match (&fit.row().names, &fit.row().act) {
        (Some(names), _) => (names.has)(view, &fit.args),
        (None, Act::Link(target)) => target(view, &fit.args).is_some(),
        (None, Act::Dir | Act::Fact(_) | Act::Wish(..) | Act::Secret(..)) => true,
    }
}

/// The row and arguments of something that is there.
pub(super) fn find<'p>(view: &View, path: &'p str) -> Option<Fit<'p>> {
    let way = way(path)?;
    if way.iter().all(|fit| exists(view, fit)) { way.last().copied() } else { None }
}

/// Something that is in the tree now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeRef {
    /// What it is.
    pub kind: Kind,
    /// Its permission bits.
    pub mode: u16,
    /// The table's line about it.
    pub help: &'static str,
}

fn node(row: &'static Row) -> NodeRef {
    let mode = match row.kind() {
        Kind::Dir => DIR_MODE,
        Kind::Fact => 0o444,
        Kind::Wish => 0o644,
        Kind::Secret => 0o600,
        Kind::Link => 0o777,
    };
    NodeRef { kind: row.kind(), mode, help: row.help }
}

/// What is at `path` now, if anything.
pub fn resolve(view: &View, path: &str) -> Option<NodeRef> {
    find(view, path).map(|fit| node(fit.row()))
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The last segment of its path.
    pub name: String,
    /// What it is.
    pub kind: Kind,
}

/// What is in the directory at `path`; None where there is no such directory.
pub fn list(view: &View, path: &str) -> Option<Vec<Entry>> {
    let fit = find(view, path)?;
    if fit.row().kind() != Kind::Dir {
        return None;
    }
    let mut entries = Vec::new();
    for index in &CHILDREN[fit.index] {
        let (row, child) = (&TABLE[*index], Fit { index: *index, args: fit.args });
        match &row.names {
            Some(names) => entries.extend(
                (names.list)(view, &fit.args).into_iter().map(|name| Entry { name, kind: row.kind() }),
            ),
            None if exists(view, &child) => {
                entries.push(Entry { name: row.last().to_owned(), kind: row.kind() });
            }
            None => {}
        }
    }
    Some(entries)
}

/// The text of the file at `path`: ASCII, whole lines. None where there is no such file.
pub fn read(view: &View, path: &str) -> Option<Vec<u8>> {
    let fit = find(view, path)?;
    match fit.row().act {
        Act::Fact(read) | Act::Wish(read, _) | Act::Secret(read, _) => {
            Some(ascii::lines(read(view, &fit.args)?))
        }
        Act::Dir | Act::Link(_) => None,
    }
}

/// Whether the file can have megabytes, and so must not be rendered where other requests would wait for it.
pub fn is_costly(path: &str) -> bool {
    matches!(path, "status.json" | "metrics")
}

/// Where the symlink at `path` points; None where there is no such symlink.
pub fn target(view: &View, path: &str) -> Option<String> {
    let fit = find(view, path)?;
    match fit.row().act {
        Act::Link(target) => target(view, &fit.args),
        Act::Dir | Act::Fact(_) | Act::Wish(..) | Act::Secret(..) => None,
    }
}

/// The object that a refusal of something at `path` is filed under: `volumes/db`, `nodes/box1/disks/vdb`,
/// `name`.
///
/// Everything of a volume is filed under the volume. A name that nothing can have is left out.
pub fn about(path: &str) -> String {
    let good = |name: &&str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'))
    };
    let names: Vec<&str> = path.split('/').take_while(good).collect();
    let depth = match names[..] {
        ["volumes" | "pools" | "groups", _, ..] => 2,
        ["nodes", _, "disks" | "pools", _, ..] => 4,
        ["nodes", _, ..] => 2,
        _ => names.len(),
    };
    if names.is_empty() { "/".to_owned() } else { names[..depth].join("/") }
}

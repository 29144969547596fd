//! What a box reports of its /etc/fstab, for `health`.

use std::collections::BTreeSet;

use super::{
    Entry, Origin, Surroundings, Table, Verdict,
    devices::Wait,
    line::escaped,
    paths::{Links, ancestors, is_device_path, is_within},
    tags,
};
use crate::report::mounts::{Cause, Fault, FstabLine, Mounts, Reliance};

/// Each list of a report stays short, whatever the file holds.
const LISTED_MAX: usize = 32;

/// Gives the DRBD device that an entry with an unknown `UUID=` or `LABEL=` seems to stand for.
pub type Guess<'a> = &'a dyn Fn(&Entry) -> Option<String>;

/// The parts of [`Mounts`] that follow from the text of an fstab.
pub fn findings(fstab: &str, around: &Surroundings, links: Links<'_>, guess: Guess<'_>) -> Mounts {
    let now = Table::read(fstab, around, links);
    let at_boot =
        Table::read(fstab, around, &|path| if is_hidden_at_boot(&now, path) { None } else { links(path) });

    let mut found = Mounts::default();
    let pairs = now.entries.iter().zip(&at_boot.entries);
    for (entry, booted) in
        pairs.filter(|(entry, _)| matches!(entry.origin, Origin::Fstab | Origin::Duplicate))
    {
        let is_hidden = entry.line.is_automatic() && awaited(&now, entry) != awaited(&at_boot, booted);
        match entry.verdict {
            Verdict::Refused(Cause::Duplicate) if !entry.line.is_automatic() => {}
            Verdict::Refused(cause) => found.faults.push(fault(entry, cause)),
            Verdict::Late if is_hidden => found.faults.push(fault(entry, Cause::HiddenLink)),
            Verdict::Late | Verdict::Unrelated => {
                found.lines.extend(volume_line(entry, guess));
                found.reliances.extend(reliances(&now, entry));
            }
        }
    }
    found.faults.truncate(LISTED_MAX);
    found.reliances.truncate(LISTED_MAX);
    found
}

/// Generators run before udev, with only the root file system and /usr mounted.
fn is_hidden_at_boot(table: &Table, path: &str) -> bool {
    let mounts = table.entries.iter().filter(|entry| !entry.line.is_swap() && !entry.is_root_or_usr());
    let mut places = mounts.map(|entry| entry.place.as_str()).chain(["/dev", "/run"]);
    places.any(|place| path != place && is_within(path, place))
}

/// The units of holdfast and the late entries that an entry waits for.
fn awaited<'a>(table: &Table, entry: &'a Entry) -> (&'a BTreeSet<Wait>, BTreeSet<usize>) {
    let others = entry.bonds.iter().map(|(other, _)| *other);
    (&entry.waits, others.filter(|other| table.entries[*other].is_late()).collect())
}

fn fault(entry: &Entry, cause: Cause) -> Fault {
    Fault { source: escaped(&entry.line.source), place: shown_place(entry), cause }
}

fn shown_place(entry: &Entry) -> String {
    if entry.line.is_swap() { "swap".to_owned() } else { escaped(&entry.line.place) }
}

/// The line, if it mounts the file system of a volume.
fn volume_line(entry: &Entry, guess: Guess<'_>) -> Option<FstabLine> {
    let line = &entry.line;
    if line.is_swap() || line.is_bind() {
        return None;
    }
    let (device, tag) = match &entry.device {
        Some(device) => (device.link(), String::new()),
        None if tags::is_link(&line.node()) => (guess(entry)?, escaped(&line.source)),
        None => return None,
    };
    Some(FstabLine { device, tag, place: escaped(&line.place), options: escaped(&line.options) })
}

/// The paths of an automatic line that no late entry provides. A volume may still be mounted there in another way.
fn reliances(table: &Table, entry: &Entry) -> Vec<Reliance> {
    if !entry.line.is_automatic() {
        return Vec::new();
    }
    let late = entry.bonds.iter().map(|(other, _)| &table.entries[*other]).filter(|other| other.is_late());
    let provided: Vec<_> = late.map(|other| other.place.as_str()).collect();
    let is_open = |path: &&str| {
        !is_device_path(path)
            && !provided.iter().chain(&[super::paths::TREE]).any(|place| is_within(path, place))
    };

    let paths = entry.paths.iter().map(String::as_str).chain(ancestors(&entry.place).nth(1));
    let reliance = |path| Reliance {
        source: escaped(&entry.line.source),
        place: shown_place(entry),
        path: escaped(path),
    };
    paths.filter(is_open).map(reliance).collect()
}

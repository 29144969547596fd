//! Finds what others use of DRBD on this box: in all files that drbdadm reads, in the kernel, and at ports.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use holdfast_model::drbd::{
    foreign::{Foreign, RESERVED, includes},
    numbers::PORT_FIRST,
    res_file::ResFile,
};

use crate::system::sockets;

/// Below `root`. `show`: what `drbdsetup show all` prints; asked only if a device has no file.
pub(super) fn look(root: &Path, show: impl Fn() -> String) -> Foreign {
    let mut found = once(root, &show);
    // One of our own that was made or removed meanwhile is seen without its file, but not twice.
    if found != Foreign::default() {
        found.keep(&once(root, &show), true);
    }
    found
}

fn once(root: &Path, show: &impl Fn() -> String) -> Foreign {
    let devices = matching(root, "sys/block/drbd*");
    let minors =
        devices.iter().filter_map(|path| path.file_name()?.to_str()?.strip_prefix("drbd")?.parse().ok());
    let mut running = Foreign { minors: minors.collect(), ports: listening(root), ..Foreign::default() };
    let (mut ours, mut theirs) = in_files(root);
    if running.minors.iter().any(|minor| !ours.minors.contains(minor) && !theirs.minors.contains(minor)) {
        for resource in format!("\n{}", show()).split("\nresource ").skip(1) {
            let whose = if resource.contains("/dev/holdfast-") { &mut ours } else { &mut running };
            whose.read(&format!("resource {resource}"));
        }
    }
    running.keep(&ours, false);
    theirs.names.extend(running.names);
    theirs.minors.extend(running.minors);
    theirs.ports.extend(running.ports);
    theirs
}

/// What holdfast's own files name, and what others do.
pub(in crate::system) fn in_files(root: &Path) -> (Foreign, Foreign) {
    let (mut ours, mut theirs, mut seen) = (Foreign::default(), Foreign::default(), BTreeSet::new());
    let mut files = [matching(root, "etc/drbd.conf"), matching(root, "etc/drbd.d/*.res")].concat();
    while let Some(path) = files.pop() {
        let is_new = path.is_file() && path.canonicalize().is_ok_and(|real| seen.insert(real));
        let Some(bytes) = is_new.then(|| fs::read(&path).ok()).flatten() else { continue };
        let text = String::from_utf8_lossy(&bytes);
        if ResFile(&text).is_ours() {
            ours.read(&text);
            continue;
        }
        theirs.read(&text);
        // A volume of that name would need this file.
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".res"));
        theirs.names.extend(
            name.filter(|name| root.join(format!("etc/drbd.d/{name}.res")) == path).map(str::to_owned),
        );
        for pattern in includes(&text) {
            let dir = path.parent().filter(|_| !pattern.starts_with('/')).unwrap_or(root);
            files.extend(matching(dir, pattern));
            for file in matching(dir, &format!("{pattern}{RESERVED}")) {
                let mut reserved = Foreign::default();
                reserved.read(&fs::read_to_string(file).unwrap_or_default());
                theirs.minors.extend(reserved.minors);
                theirs.ports.extend(reserved.ports);
            }
        }
    }
    (ours, theirs)
}

/// The paths below `dir` that a pattern may stand for: all from its first wildcard to its last one in a name
/// counts as `*`.
fn matching(dir: &Path, pattern: &str) -> Vec<PathBuf> {
    const WILD: [char; 4] = ['*', '?', '[', ']'];
    pattern.split('/').filter(|part| !part.is_empty()).fold(vec![dir.to_owned()], |dirs, part| {
        let Some(((begin, _), (_, end))) = part.split_once(WILD).zip(part.rsplit_once(WILD)) else {
            return dirs.iter().map(|dir| dir.join(part)).collect();
        };
        let entries = dirs.iter().flat_map(fs::read_dir).flatten().flatten();
        let fits = |name: &str| name.starts_with(begin) && name.ends_with(end) && !name.starts_with('.');
        entries
            .filter(|entry| entry.file_name().to_str().is_some_and(fits))
            .map(|entry| entry.path())
            .collect()
    })
}

fn listening(root: &Path) -> BTreeSet<u16> {
    sockets::listening(root).map(|address| address.port()).filter(|port| *port >= PORT_FIRST).collect()
}

//! Which module may name which within a crate, where Cargo cannot say it: the parts of `core`, the edges, and no long
//! circles of files. Imports are read from the source, tests excepted.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::source::{code_text, paths, sources};

/// What each part of a crate may name besides itself, from those that know least on.
const DOORS: [(&str, &[&str]); 13] = [
    ("core::world", &[]),
    ("core::leader", &["world"]),
    ("core::stale", &["world"]),
    ("core::plan", &["world", "stale"]),
    ("core::rebuild", &["world", "leader"]),
    ("core::status", &["world", "leader", "plan"]),
    ("core::monitor", &["world", "status"]),
    ("core::node", &["world", "leader", "stale", "plan", "status"]),
    // The host brings edges together. These doors are for probing or zeroing a device, netlink, and the mount table.
    ("edge::disks", &["system"]),
    ("edge::drbd", &["system", "disks"]),
    ("edge::lvm", &["disks"]),
    ("edge::zfs", &["disks"]),
    // A transfer reads and writes devices as a stream does, over a connection between members.
    ("edge::transfer", &["peer", "stream"]),
];
/// All edges may name these.
const SHARED_EDGES: [&str; 8] = ["log", "outcome", "random", "replace", "run", "sink", "tags", "tail"];

/// So many files may name each other in a circle: parts that are one thing, and were split to be read.
const CIRCLE_MAX: usize = 3;

/// A module, from its crate on: `["core", "plan", "lvs"]`.
type Module = Vec<String>;

/// The module of a file below src/.
fn module_of(file: &Path) -> Module {
    let parts = file.with_extension("");
    let mut module: Module = parts.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    if ["lib", "main"].contains(&module.last().unwrap().as_str()) {
        module.pop();
    }
    module
}

/// The modules that each one names.
type Arrows = BTreeMap<Module, BTreeSet<Module>>;

/// What these files of src/ name of each other.
fn arrows(files: &[(Module, String)]) -> Arrows {
    let modules: BTreeSet<&Module> = files.iter().map(|(module, _)| module).collect();
    let names = |here: &Module, path: &[String]| {
        let ups = path.iter().take_while(|part| *part == "super").count();
        let from_root = path.first().is_some_and(|part| part == "crate");
        let base = if from_root { &here[..1] } else { &here[..here.len().checked_sub(ups)?] };
        let rest = path.iter().skip(ups).filter(|part| !["crate", "self"].contains(&part.as_str()));
        let mut there: Module = base.iter().chain(rest).cloned().collect();
        while !modules.contains(&there) {
            there.pop()?;
        }
        (&there != here).then_some(there)
    };
    let of = |(module, text): &(Module, String)| {
        // A module that re-exports the items of its own files depends on them.
        let text = &text.replace("pub use ", "pub use self::").replace("self::crate::", "crate::");
        let named = paths(text, &["crate::", "super::", "self::"])
            .into_iter()
            .filter_map(|path| names(module, &path))
            .collect();
        (module.clone(), named)
    };
    files.iter().map(of).collect()
}

/// All of src/ but its tests.
fn source() -> Vec<(Module, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let read = |path: &PathBuf| (module_of(path.strip_prefix(&root).unwrap()), code_text(path));
    let files: Vec<_> = sources(&root).iter().map(read).collect();
    files.into_iter().filter(|(module, _)| !module.iter().any(|part| part == "tests")).collect()
}

/// What goes through a door that is shut.
fn trespasses(arrows: &Arrows) -> Vec<String> {
    let mut found = Vec::new();
    for (from, named) in arrows {
        let [of_crate, own, ..] = &from[..] else { continue };
        let doors = DOORS.iter().find(|(part, _)| *part == format!("{of_crate}::{own}"));
        let open =
            [doors.map_or(&[][..], |(_, open)| open), if of_crate == "edge" { &SHARED_EDGES } else { &[] }]
                .concat();
        let is_shut =
            |to: &&Module| to.get(1).is_some_and(|there| there != own && !open.contains(&there.as_str()));
        if ["core", "edge"].contains(&of_crate.as_str()) {
            found.extend(
                named.iter().filter(is_shut).map(|to| format!("{} names {}", from.join("::"), to.join("::"))),
            );
        }
    }
    found
}

/// What is named from this module on, directly or by way of others.
fn reach<'a>(arrows: &'a Arrows, from: &'a Module) -> BTreeSet<&'a Module> {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        next.extend(arrows.get(module).into_iter().flatten().filter(|to| seen.insert(*to)));
    }
    seen
}

/// Files that name each other, directly or by way of others, where there are more than [`CIRCLE_MAX`] of
/// them.
fn circles(arrows: &Arrows) -> Vec<Vec<String>> {
    let reached: BTreeMap<_, _> = arrows.keys().map(|from| (from, reach(arrows, from))).collect();
    let circle = |one: &Module| -> Vec<String> {
        let both = reached[one].iter().filter(|other| reached[**other].contains(one));
        both.map(|module| module.join("::")).collect()
    };
    let all: BTreeSet<_> = arrows.keys().map(circle).filter(|circle| circle.len() > CIRCLE_MAX).collect();
    all.into_iter().collect()
}

#[test]
fn rooms_name_only_what_they_may() {
    let arrows = arrows(&source());
    assert!(arrows.len() > 100 && arrows.values().map(BTreeSet::len).sum::<usize>() > 400, "all is read");
    let found = trespasses(&arrows);
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn no_long_circles_of_files() {
    let found = circles(&arrows(&source()));
    assert!(found.is_empty(), "these name each other: {found:#?}");
}

#[test]
fn it_would_be_seen() {
    let file = |module: &str, text: &str| (module.split("::").map(str::to_owned).collect(), text.to_owned());
    let doors = [
        file("core::world::size", "use crate::{leader::{place, assign::{self, assign}}, world::names::X};"),
        file("core::leader::place", "fn f() { super::super::plan::lvs::f(); super::assign::f() }"),
        file("core::leader::assign", "use std::fmt;"),
        file("core::plan::lvs", "use super::lvs;"),
        file("edge::peer", "use crate::{run, store};"),
        file("edge::run", ""),
        file("edge::store", ""),
    ];
    assert_eq!(trespasses(&arrows(&doors)).len(), 4);
    let ring = ["a", "b", "c", "d", "a"];
    let ring: Vec<_> = ring
        .windows(2)
        .map(|w| file(&format!("x::{}", w[0]), &format!("use crate::{{{}::X, y}};", w[1])))
        .collect();
    assert_eq!(circles(&arrows(&ring)), [["x::a", "x::b", "x::c", "x::d"]]);
    assert!(circles(&arrows(&ring[..3])).is_empty());
}

//! `core`, `tree` and the tools' planners decide; they do nothing. This test reads their source and names what would let them.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::source::{code, code_text, paths, sources};

/// The pure code, below src/.
const PURE_DIRS: [&str; 3] = ["core", "tree", "backup/decide"];
const PURE_FILES: [&str; 2] = ["migrate/convert/plan.rs", "migrate/linstor/plan.rs"];

/// What pure code must not name, and why.
const FORBIDDEN: [(&str, &str); 19] = [
    ("std::fs", "files"),
    ("std::process", "processes"),
    ("std::thread", "threads"),
    ("std::time", "clocks: `now` is an argument"),
    ("std::env", "the environment"),
    ("std::io", "input and output"),
    ("TcpStream", "sockets"),
    ("UdpSocket", "sockets"),
    ("Instant::", "clocks: `now` is an argument"),
    ("SystemTime", "clocks: `now` is an argument"),
    ("getrandom", "random numbers: they are arguments"),
    ("edge::", "edges: they use it"),
    ("crate::host", "the host: steps are data"),
    ("api::", "protocols of other programs"),
    ("crate::daemon", "the loop"),
    ("crate::own_store", "the box's own store"),
    ("nix::", "system calls"),
    ("log::", "the log: return what is to be said"),
    ("HashMap", "an order that differs from run to run: use BTreeMap"),
];

/// Edges may use these of each other.
const SHARED_EDGES: [&str; 5] = ["run", "outcome", "sink", "tags", "tail"];
/// Besides, these edges (first) use these others: to probe or zero a device, for netlink, for the mount table, or for
/// a user's groups.
const EDGES_ON_EDGES: [(&str, &str); 6] = [
    ("socket", "system"),
    ("disks", "system"),
    ("drbd", "system"),
    ("drbd", "disks"),
    ("lvm", "disks"),
    ("zfs", "disks"),
];

/// What in this code would let it act, each with the reason.
fn impurities(text: &str) -> Vec<String> {
    let imports = paths(text, &["std::", "crate::"]).into_iter().map(|path| path.join("::") + "\n");
    let text = imports.chain([text.to_owned()]).collect::<String>();
    let found = FORBIDDEN.iter().filter(|(word, _)| text.contains(word));
    found.map(|(word, why)| format!("{word}: pure code has no {why}")).collect()
}

#[test]
fn pure_code_does_nothing() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::from_iter(PURE_DIRS.iter().flat_map(|dir| sources(&root.join(dir))));
    files.extend(PURE_FILES.map(|file| root.join(file)));
    assert!(files.len() > 15, "the sources are where this test looks");

    let found_in = |path: &PathBuf| {
        impurities(&code_text(path))
            .into_iter()
            .map(|it| format!("{}: {it}", path.display()))
            .collect::<Vec<_>>()
    };
    let found = Vec::from_iter(files.iter().flat_map(found_in));
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn an_import_in_braces_is_seen() {
    assert_eq!(
        impurities("use std::{fmt, fs, io::{self, Read}};\nuse crate::{core::a, daemon::b};").len(),
        3
    );
    assert!(impurities("use std::{collections::BTreeMap, fmt};").is_empty());
}

#[test]
fn edges_do_not_know_each_other() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/edge");
    let files = sources(&root);
    let edge_of = |path: &Path| {
        let relative = path.strip_prefix(&root).unwrap();
        relative.iter().next().unwrap().to_string_lossy().trim_end_matches(".rs").to_owned()
    };
    let edges: BTreeSet<String> = files.iter().map(|path| edge_of(path)).collect();
    let mut found = BTreeSet::new();
    for path in &files {
        let own = edge_of(path);
        let text = code_text(path);
        let depth = path.strip_prefix(&root).unwrap().iter().count();
        for named in ["edge::", &"super::".repeat(depth)].into_iter().flat_map(|way| named_after(&text, way))
        {
            if named != own && edges.contains(&named) && !SHARED_EDGES.contains(&named.as_str()) {
                found.insert((own.clone(), named));
            }
        }
    }
    let allowed: BTreeSet<_> = EDGES_ON_EDGES.map(|(one, other)| (one.to_owned(), other.to_owned())).into();
    let more: Vec<_> = found.difference(&allowed).collect();
    assert!(more.is_empty(), "(edge, edge that it names): let the host bring them together: {more:?}");
    let fewer: Vec<_> = allowed.difference(&found).collect();
    assert!(fewer.is_empty(), "(edge, edge that it does not name any more): strike them: {fewer:?}");
}

/// The words after each `way`: one, or the first ones of all that is in the braces there.
fn named_after(text: &str, way: &str) -> Vec<String> {
    let word = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect()
    };
    let mut words = Vec::new();
    for rest in text.split(way).skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            words.push(word(rest));
            continue;
        };
        let mut depth = 0;
        words.push(word(list));
        for (at, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => words.push(word(&list[at + 1..])),
                _ => {}
            }
        }
    }
    words
}

#[test]
fn one_file_names_each_pinned_crate() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let pinned = [("fuser::", "edge/fuse"), ("sled::", "edge/store"), ("snow::", "edge/peer")];
    let of_api =
        ["hyper::", "tokio::", "tokio_rustls::", "rcgen::", "ring::", "async "].map(|word| (word, "api"));
    for (word, home) in pinned.into_iter().chain(of_api) {
        let strangers: Vec<_> = sources(&root)
            .into_iter()
            .filter(|path| !path.strip_prefix(&root).unwrap().to_string_lossy().starts_with(home))
            .filter(|path| {
                code(path).iter().any(|(_, line)| {
                    line.match_indices(word).any(|(at, _)| {
                        !line[..at].ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':')
                    })
                })
            })
            .collect();
        assert!(strangers.is_empty(), "{word} is named outside {home}: {strangers:?}");
    }
}

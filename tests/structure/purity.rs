//! `core`, `tree` and the tools' planners decide; they do nothing. This test reads their source and names what would let them.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use holdfast::core::model::drbd::versions::{self, Class, Entry};

use super::source::{code, code_text, paths, sources};

use crate::support::golden::golden;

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

/// The manual: what it names has to exist.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let in_folder =
        |folder: &str| fs::read_dir(root.join(folder)).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = ["docs", "docs/internals"].into_iter().flat_map(in_folder).collect();
    all.retain(|path| path.extension().is_some_and(|e| e == "md"));
    all.extend(["README.md", "CHANGELOG.md"].map(|name| root.join(name)));
    all
}

/// The anchor that a heading gets: small letters, hyphens for blanks, no other signs.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// Whether a relative link on this page leads somewhere, heading included.
fn leads_somewhere(page: &Path, link: &str) -> bool {
    let (file, heading) = link.split_once('#').map_or((link, None), |(file, heading)| (file, Some(heading)));
    let target = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    let Some(heading) = heading else { return target.exists() };
    let text = fs::read_to_string(target).unwrap_or_default();
    text.lines().any(|line| line.starts_with('#') && anchor(line.trim_start_matches('#')) == heading)
}

/// Whether a path from the repository's root is there. A `*` stands for any part of the last name.
fn is_there(path: &str) -> bool {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    let name = path.file_name().unwrap().to_string_lossy().into_owned();
    let Some((begin, end)) = name.split_once('*') else { return path.exists() };
    let fits = |found: &str| found.starts_with(begin) && found.ends_with(end);
    fs::read_dir(path.parent().unwrap())
        .is_ok_and(|mut files| files.any(|file| fits(&file.unwrap().file_name().to_string_lossy())))
}

/// Whether `owner::name` is in the source: `owner` is a file, a folder or a type, and `name` is defined or
/// named there.
fn is_in_source(owner: &str, name: &str) -> bool {
    let has_word = |text: &str, word: &str| {
        text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|found| found == word)
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let is_owner = |path: &Path, text: &str| {
        path.strip_prefix(&root).unwrap().with_extension("").iter().any(|part| part == owner)
            || ["struct", "enum", "trait"].iter().any(|kind| text.contains(&format!("{kind} {owner} ")))
    };
    sources(&root).iter().any(|path| {
        let text = fs::read_to_string(path).unwrap();
        is_owner(path, &text) && has_word(&text, name)
    })
}

/// What a page names and is not there.
fn missing(page: &Path, text: &str) -> Vec<String> {
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let links = links.filter(|link| !link.contains("://") && !leads_somewhere(page, link));
    let words = || text.split(|c: char| c.is_whitespace() || "`|(),;:#\"".contains(c));
    let folders = ["src/", "tests/", "vm-tests/", "docs/", "systemd/", "examples/"];
    let paths = words().map(|word| word.trim_end_matches('.'));
    let paths = paths.filter(|word| folders.iter().any(|folder| word.starts_with(folder)) && !is_there(word));
    let names = text.split('`').skip(1).step_by(2).filter(|code| {
        let parts: Vec<_> = code.split("::").collect();
        let is_name =
            |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        parts.len() > 1
            && parts.iter().all(is_name)
            && !parts.windows(2).all(|pair| is_in_source(pair[0], pair[1]))
    });
    links.chain(paths).chain(names).map(|what| format!("{}: {what}", page.display())).collect()
}

#[test]
fn the_manual_has_the_table_of_drbd_versions() {
    let row = |it: &Entry| {
        let class = match it.class {
            Class::Feature => "feature",
            Class::DataFault => "**data fault**",
            Class::Defect => "defect",
        };
        format!("| {} | {class} | {} | {} |\n", it.versions, it.can, it.holdfast)
    };
    let [newer, older] = versions::RECOMMENDED;
    let section = format!(
        "**On DRBD 9, install {newer} or {older}, or newer.** holdfast itself could be tested only up to {}.\n\n\
         | version | | DRBD can | holdfast |\n|---|---|---|---|\n{}",
        versions::NEWEST_TESTED,
        versions::TABLE.iter().map(row).collect::<String>()
    );

    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/kernels.md")).unwrap();
    let (head, rest) = page.split_once("**On DRBD 9, install").unwrap();
    let (_, tail) = rest.split_once("|\n\n").unwrap();
    golden("docs/kernels.md", &format!("{head}{section}\n{tail}"));
}

#[test]
fn the_manual_names_only_what_exists() {
    let pages = pages();
    assert!(pages.len() > 15, "the pages are where this test looks");
    let found: Vec<_> =
        pages.iter().flat_map(|page| missing(page, &fs::read_to_string(page).unwrap())).collect();
    assert!(found.is_empty(), "not there:\n{}", found.join("\n"));
    // It would be seen.
    let readme = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let broken =
        "[a](none.md) [b](#none) `src/none.rs` tests/none*.rs, `place::no_such_word` `Assignment::none_such`";
    assert_eq!(missing(&readme, broken).len(), 6);
    assert!(missing(&readme, "[a](docs/tree.md#the-tree-cluster) `place::place`, src/lib.rs.").is_empty());
}

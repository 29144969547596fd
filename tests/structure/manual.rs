//! The manual agrees with the source: what it names exists, and its table of DRBD's versions is current.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_model::drbd::versions::{self, Class, Entry};
use holdfast_testkit::golden::golden;

use super::source::sources;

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
    let folders = ["src/", "tests/", "vm-tests/", "docs/", "systemd/", "examples/", "packaging/"];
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
    let section = format!(
        "**On DRBD 9, install {} with drbd-utils {}.**\n\n\
         | version | | DRBD can | holdfast |\n|---|---|---|---|\n{}",
        versions::RECOMMENDED,
        versions::RECOMMENDED_UTILS,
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
    assert!(missing(&readme, "[a](docs/tree.md#the-tree-cluster) `place::place`, src/main.rs.").is_empty());
}

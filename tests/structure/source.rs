//! Reads the product's source: its files, their code without tests, and the paths in it.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The Rust files in and below a directory.
pub fn sources(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
    found
}

/// The numbered lines of a file, without comments and without the items that only tests compile.
pub fn code(path: &Path) -> Vec<(usize, String)> {
    product_lines(&fs::read_to_string(path).unwrap())
}

/// After rustfmt, an item ends with the first `;` or `}` at the end of a line that is indented like its attribute.
fn product_lines(text: &str) -> Vec<(usize, String)> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let (mut lines, mut test_indent) = (Vec::new(), None);
    for (number, line) in (1..).zip(text.lines().map(|line| line.split("//").next().unwrap().trim_end())) {
        match test_indent {
            None if line.trim_start() == "#[cfg(test)]" => test_indent = Some(indent(line)),
            None if !line.is_empty() => lines.push((number, line.to_owned())),
            Some(depth) if indent(line) == depth && line.ends_with([';', '}']) => test_indent = None,
            None | Some(_) => {}
        }
    }
    lines
}

/// The same as one text.
pub fn code_text(path: &Path) -> String {
    code(path).into_iter().map(|(_, line)| line + "\n").collect()
}

/// All paths that a text names below these roots, such as `std::`, including those in braces.
pub fn paths(text: &str, roots: &[&str]) -> BTreeSet<Vec<String>> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut found = BTreeSet::new();
    for root in roots {
        let begins = text.match_indices(root).filter(|(at, _)| {
            let before = &text[..*at];
            !before.ends_with(is_word) && !before.ends_with("::")
        });
        for (at, _) in begins {
            // What stands before each open brace, and the path so far.
            let (mut outer, mut path, mut word) = (Vec::new(), Vec::new(), String::new());
            for c in text[at..].chars() {
                match c {
                    c if is_word(c) || c == '*' => word.push(c),
                    ':' if word.is_empty() => {}
                    ':' => path.push(std::mem::take(&mut word)),
                    '{' if path.is_empty() || !word.is_empty() => break,
                    '{' => outer.push(path.clone()),
                    ',' | '}' if !outer.is_empty() => {
                        if !word.is_empty() {
                            path.push(std::mem::take(&mut word));
                            found.insert(path);
                        }
                        path = outer.last().unwrap().clone();
                        if c == '}' {
                            outer.pop();
                            path = outer.last().cloned().unwrap_or_default();
                        }
                        if outer.is_empty() {
                            break;
                        }
                    }
                    c if c.is_whitespace() && !outer.is_empty() => {}
                    _ => break,
                }
            }
            if !word.is_empty() {
                path.push(word);
                found.insert(path);
            }
        }
    }
    found
}

#[test]
fn code_after_a_test_item_is_read() {
    let text =
        "#[cfg(test)]\nmod tests;\nfn a() {}\n#[cfg(test)]\nimpl A {\n    fn b() {}\n}\nfn c() {} // d";
    assert_eq!(product_lines(text), [(3, "fn a() {}".to_owned()), (8, "fn c() {}".to_owned())]);
}

//! Expected outputs that are kept as files.

use std::{env, fs, path::Path};

/// Panics unless the file holds `text`. With `HOLDFAST_RENEW` set, it rewrites the file instead.
///
/// A relative path starts at the repository's root.
#[track_caller]
pub fn golden(file: impl AsRef<Path>, text: &str) {
    let file = crate::in_repo(file);
    let kept = fs::read_to_string(&file).unwrap_or_default();
    if kept != text {
        assert!(
            env::var_os("HOLDFAST_RENEW").is_some(),
            "{}: {}\nIf the change is intended, run this test with HOLDFAST_RENEW=1 and review the diff.",
            file.display(),
            difference(&kept, text),
        );
        fs::write(&file, text).expect("the golden file is writable");
    }
}

/// The first line that differs, with context.
fn difference(expected: &str, actual: &str) -> String {
    let [expected, actual] = [expected, actual].map(|text| Vec::from_iter(text.lines()));
    let at = expected.iter().zip(&actual).take_while(|(a, b)| a == b).count();
    let part = |lines: &[&str]| lines[at.saturating_sub(3)..(at + 6).min(lines.len())].join("\n    ");
    format!("line {} differs\n  expected:\n    {}\n  actual:\n    {}", at + 1, part(&expected), part(&actual))
}

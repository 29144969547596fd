//! Expected outputs that are kept as files.

use std::{env, fs, path::Path};

/// Compares with the file, or writes it again where HOLDFAST_RENEW is set.
pub fn golden(file: &str, text: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    if env::var_os("HOLDFAST_RENEW").is_some() {
        fs::write(&file, text).unwrap();
    }
    let kept = fs::read_to_string(&file).unwrap_or_default();
    let differs = kept.lines().zip(text.lines()).position(|(a, b)| a != b);
    if kept != text {
        let line = differs.unwrap_or_else(|| kept.lines().count().min(text.lines().count()));
        panic!(
            "{} differs from the current output, first in line {}:\n kept: {:?}\n made: {:?}\n\
             If the change is meant: HOLDFAST_RENEW=1 make check, and look at the diff.",
            file.display(),
            line + 1,
            kept.lines().nth(line).unwrap_or("(ends)"),
            text.lines().nth(line).unwrap_or("(ends)"),
        );
    }
}

//! PURE: what all parts of a `serve` line share: alphabets, lists, and the form of a refusal.

use crate::refusal::{Errno, Refusal, quote};

/// The settings of a line, in the order in which they are printed.
pub(super) const KEYS: [&str; 8] =
    ["mount", "options", "export", "address", "allow", "squash", "units", "vm"];

/// Declares a string that only its module can construct.
macro_rules! checked_word {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name(String);

        impl $name {
            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}
pub(super) use checked_word;

pub(super) fn invalid(typed: &str, why: &str) -> Refusal {
    Refusal::new(Errno::Invalid, format!("{} {why}", quote(typed)))
}

/// Whether it has 1 to `max` ASCII letters, digits and `marks`, and does not look like a command's option.
pub(super) fn is_plain(text: &str, marks: &str, max: usize) -> bool {
    (1..=max).contains(&text.len())
        && !text.starts_with('-')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
}

/// Parses at most `max` words, and drops repetitions.
pub(super) fn list<T: PartialEq>(
    words: &[&str],
    max: usize,
    parse: fn(&str) -> Result<T, Refusal>,
) -> Result<Vec<T>, Refusal> {
    if let Some(extra) = words.get(max) {
        return Err(invalid(extra, &format!("is past the limit of {max} entries: shorten the list")));
    }
    let mut all = Vec::new();
    for word in words {
        let one = parse(word)?;
        if !all.contains(&one) {
            all.push(one);
        }
    }
    Ok(all)
}

pub(super) fn joined<T: ToString>(list: &[T]) -> String {
    list.iter().map(T::to_string).collect::<Vec<_>>().join(",")
}

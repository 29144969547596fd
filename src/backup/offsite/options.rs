//! The options that choose a backup. The comments are for users.

use std::path::PathBuf;

use clap::{Args, ValueHint};

/// Which backups are meant.
#[derive(Args)]
pub(crate) struct Choice {
    /// The target [default: those of this cluster's groups]
    #[arg(long, value_name = "TARGET")]
    pub from: Option<String>,
    /// What `holdfast offsite setup` printed [default: the group's, or the environment]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub secrets: Option<PathBuf>,
    /// Ignore backups after this time in UTC, like 2027-01-31 or 2027-01-31T14:00
    #[arg(long, value_name = "TIME", value_parser = end_of)]
    pub at: Option<String>,
}

/// The last second of a day or minute, in the form in which times sort as text.
fn end_of(given: &str) -> Result<String, &'static str> {
    const LAST: &str = "9999-12-31T23:59:59Z";
    let start = given.trim().to_ascii_uppercase().replace(' ', "T");
    let start = start.trim_end_matches('Z');
    let time = format!("{start}{}", LAST.get(start.len()..).unwrap_or_default());
    let shape = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "0");
    let is_in_range = |at: usize| time[at..at + 2] <= LAST[at..at + 2];
    let fits = [10, 16, 19].contains(&start.len())
        && shape(&time) == shape(LAST)
        && [5, 8, 11, 14, 17].into_iter().all(is_in_range);
    fits.then_some(time).ok_or("is not a time in UTC like 2027-01-31 or 2027-01-31T14:00")
}

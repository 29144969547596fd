//! The options of `holdfast offsite` that reach its work. The comments are for users.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use holdfast_model::values::{date::end_of, names::VolumeId};

/// What a run does besides its schedule.
#[derive(Args, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    /// Read all data, not only what has changed
    #[arg(long)]
    pub full: bool,
    /// Check the stored data, even if that is not due
    #[arg(long)]
    pub check: bool,
    /// Apply keep also to backups that were made in other groups
    #[arg(long)]
    pub expire: bool,
    /// Start over if the volume's backups have vanished from the target
    #[arg(long)]
    pub init: bool,
}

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
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub at: Option<u64>,
    /// Also search this directory of the target, if the catalog is lost
    #[arg(long = "id", value_name = "ID", value_parser = id)]
    pub ids: Vec<String>,
}

/// What both kinds of restore take.
#[derive(Args)]
pub(crate) struct Restoring {
    #[command(flatten)]
    pub choice: Choice,
    /// Write zeroes for data that cannot be read, list it, and exit with 3
    #[arg(long)]
    pub skip_damaged: bool,
    /// Settings that replace those in the spec, like place=auto
    #[arg(value_name = "KEY=VALUE")]
    pub spec: Vec<String>,
}

fn time(given: &str) -> Result<u64, &'static str> {
    end_of(given).ok_or("is not a time in UTC like 2027-01-31 or 2027-01-31T14:00")
}

fn id(given: &str) -> Result<String, &'static str> {
    let id = VolumeId::parse(&given.trim().trim_end_matches('/').to_ascii_lowercase());
    id.map(|it| it.to_string()).ok_or("is not a volume's ID: name a directory of the target, with 16 digits")
}

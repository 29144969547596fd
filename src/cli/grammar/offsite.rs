//! The command line of `holdfast offsite`. Its comments are for users.

use std::path::PathBuf;

use clap::{Subcommand, ValueHint};
use clap_complete::ArgValueCandidates;

use crate::{backup::offsite::options::Choice, cli::mount};

#[derive(Subcommand)]
pub(in crate::cli) enum Offsite {
    /// Prepare a group's target, and print the secrets to keep outside the cluster
    ///
    /// It generates a password unless there is one. S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[command(after_help = examples!("holdfast offsite setup", "holdfast offsite setup shop --secrets s3-keys"))]
    Setup {
        /// The group whose file `backup` names the target
        #[arg(default_value = "default")]
        group: String,
        /// Lines like RESTIC_PASSWORD='...' [default: the environment]
        #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
        secrets: Option<PathBuf>,
    },
    /// Back up what is due on this box (holdfast-offsite.timer)
    #[command(after_help = examples!("holdfast offsite run db", "holdfast offsite run --check db"))]
    Run {
        /// Back these up now, even if they are not due
        #[arg(value_name = "VOLUME", add = ArgValueCandidates::new(mount::volumes))]
        volumes: Vec<String>,
        /// Read all data, not only what has changed
        #[arg(long)]
        full: bool,
        /// Check the stored data, even if that is not due
        #[arg(long)]
        check: bool,
    },
    /// List the complete backups
    #[command(after_help = examples!("holdfast offsite list db", "holdfast offsite list --from /backup --secrets secrets"))]
    List {
        /// Only those of this volume, by name or id
        #[arg(add = ArgValueCandidates::new(mount::volumes))]
        volume: Option<String>,
        #[command(flatten)]
        choice: Choice,
    },
    /// Create a volume from a backup
    #[command(after_help = examples!("holdfast offsite restore db --at 2027-01-31 --as db-old"))]
    Restore {
        /// The volume's name at the time, or its id
        #[arg(add = ArgValueCandidates::new(mount::volumes))]
        volume: String,
        /// The new volume's name [default: the old name]
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        choice: Choice,
        /// Settings of the new volume, as in its spec
        #[arg(value_name = "KEY=VALUE")]
        spec: Vec<String>,
    },
    /// Restore all settings and volumes into a new cluster
    ///
    /// After a failure, repeat it: finished volumes are skipped.
    #[command(after_help = examples!("holdfast offsite restore-all --from /backup --secrets secrets"))]
    RestoreAll {
        #[command(flatten)]
        choice: Choice,
        /// Settings that replace those in each volume's spec, like place=auto
        #[arg(value_name = "KEY=VALUE")]
        spec: Vec<String>,
    },
    /// Receive a standby; another cluster runs this through ssh
    #[command(after_help = examples!("holdfast offsite accept"))]
    Accept,
}

//! The command line of `holdfast offsite`. Its comments are for users.

use std::path::PathBuf;

use clap::{Subcommand, ValueHint};
use clap_complete::ArgValueCandidates;

use crate::{
    backup::offsite::options::{Choice, Extras, Restoring},
    cli::mount,
};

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
        /// Create the catalog again if it has vanished from the target
        #[arg(long)]
        init: bool,
    },
    /// Back up what is due on this box (holdfast-offsite.timer)
    #[command(after_help = examples!("holdfast offsite run db", "holdfast offsite run --check db"))]
    Run {
        /// Back these up now, even if they are not due
        #[arg(value_name = "VOLUME", add = ArgValueCandidates::new(mount::volumes))]
        volumes: Vec<String>,
        #[command(flatten)]
        extras: Extras,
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
    ///
    /// After an interruption, repeat it: it resumes.
    #[command(after_help = examples!("holdfast offsite restore db --at 2027-01-31 --as db-old", "holdfast offsite restore db --set --as %-old"))]
    Restore {
        /// The volume's name at the time, or its id
        #[arg(add = ArgValueCandidates::new(mount::volumes))]
        volume: String,
        /// The new volume's name, in which % is the old name [default: %]
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
        /// Restore all volumes of its set, from one instant
        #[arg(long)]
        set: bool,
        #[command(flatten)]
        options: Restoring,
    },
    /// Restore all settings and volumes into a new cluster
    ///
    /// After a failure, repeat it: finished volumes are skipped.
    #[command(after_help = examples!("holdfast offsite restore-all --from /backup --secrets secrets"))]
    RestoreAll(Restoring),
    /// Receive a standby; another cluster runs this through ssh
    #[command(after_help = examples!("holdfast offsite accept"))]
    Accept,
}

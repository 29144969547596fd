//! The options of `holdfast import-linstor`. The comments are for users.

use std::path::PathBuf;

use clap::Args;
use holdfast_daemon::socket;

#[derive(Args)]
pub(crate) struct ImportLinstor {
    /// LINSTOR's resources [default: all]
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Carry out the plan, instead of only printing it
    #[arg(long)]
    pub yes: bool,
    /// Return to LINSTOR, with the data as of the import
    #[arg(long, conflicts_with_all = ["names", "remove_originals"])]
    pub undo: bool,
    /// Delete LINSTOR's copies of imported volumes
    #[arg(long)]
    pub remove_originals: bool,
    /// LINSTOR's controller
    #[arg(long, value_name = "URL", default_value = "http://localhost:3370")]
    pub controller: String,
    /// Reach boxes with this command instead of ssh
    #[arg(long, value_name = "COMMAND")]
    pub rsh: Option<String>,
    /// The daemon's socket
    #[arg(long, value_name = "PATH", default_value = socket::PATH, hide = true)]
    pub socket: PathBuf,
}

//! The command line of `holdfast api`. Its comments are for users.

use std::{net::SocketAddr, path::PathBuf};

use clap::{Args, Subcommand, ValueHint};
use holdfast_daemon::socket;

#[derive(Args)]
#[command(disable_help_subcommand = true)]
pub(in crate::cli) struct Api {
    /// Serve local users at this loopback address, instead of the default ports; repeatable
    #[arg(long, value_name = "IP:PORT", value_parser = loopback)]
    pub http: Vec<SocketAddr>,
    /// Serve holders of credentials at this address, instead of the default ports; repeatable
    #[arg(long, value_name = "IP:PORT", value_parser = address)]
    pub https: Vec<SocketAddr>,
    /// The daemon's socket
    #[arg(long, value_name = "PATH", default_value = socket::PATH)]
    pub socket: PathBuf,
    #[command(subcommand)]
    pub verb: Option<Verb>,
}

#[derive(Subcommand)]
pub(in crate::cli) enum Verb {
    /// Create a token and a client certificate, valid on all boxes
    #[command(after_help = examples!("holdfast api issue kubernetes /root/kubernetes"))]
    Issue {
        /// Who gets them; `holdfast events` shows it as api:NAME
        name: String,
        /// A new directory for ca.crt, client.crt, client.key and token
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Allow only the web page, metrics and lists
        #[arg(long)]
        read_only: bool,
    },
    /// Invalidate credentials on all boxes, also for open connections
    #[command(after_help = examples!("holdfast api revoke kubernetes"))]
    Revoke {
        /// As given to `holdfast api issue`
        #[arg(required_unless_present = "all")]
        name: Option<String>,
        /// All credentials, and the certificate authority
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
    /// List the valid credentials
    #[command(after_help = examples!("holdfast api list"))]
    List,
}

fn address(given: &str) -> Result<SocketAddr, &'static str> {
    given.parse().map_err(|_| "is not an address and port like 127.0.0.1:3370")
}

pub(super) fn loopback(given: &str) -> Result<SocketAddr, &'static str> {
    Some(address(given)?)
        .filter(|it| it.ip().is_loopback())
        .ok_or("is not a loopback address, which plain HTTP requires")
}

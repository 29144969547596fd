//! The operands of `holdfast import`. The comments are for users.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

#[derive(Args)]
pub(crate) struct Import {
    /// The volume to create
    pub name: String,
    /// An image, a block device, or - for standard input
    pub source: PathBuf,
    /// Settings of the volume, as in its spec; a pipe needs size=
    #[arg(value_name = "KEY=VALUE")]
    pub spec: Vec<String>,
    /// The source's format [default: detected in a file, otherwise raw]
    #[arg(long, ignore_case = true)]
    pub format: Option<Format>,
    /// Accept a pipe that ends before size=, even if its producer failed
    #[arg(long)]
    pub pad: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Raw,
    Qcow2,
    Vmdk,
}

impl Format {
    /// As on the command line, which is also qemu-img's name for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Qcow2 => "qcow2",
            Self::Vmdk => "vmdk",
        }
    }
}

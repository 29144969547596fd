//! A virtual disk: which commands it supports, and the sparse file behind it.

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::process::Command;

/// ext4 holds no file of this size, so such disks are qcow2 images.
const QCOW2_FROM_BYTES: u64 = 16 << 40;

/// What a disk does not support.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
pub struct Lacks {
    /// It cannot free a range, like a hard disk.
    #[arg(long = "no-discard")]
    pub discard: bool,
    /// It cannot zero a range unless it is sent the zeroes, like a hard disk or a SATA SSD.
    #[arg(long = "no-write-zeroes")]
    pub write_zeroes: bool,
    /// Its sectors have 4096 bytes, and it does not emulate smaller ones.
    #[arg(long = "4kn")]
    #[serde(default)]
    pub small_sectors: bool,
}

/// QEMU's name for the file format of a disk of this size.
pub fn format(bytes: u64) -> &'static str {
    if bytes < QCOW2_FROM_BYTES { "raw" } else { "qcow2" }
}

/// Makes the file of a disk as large as asked, as a copy of `from` if that is given. An existing file keeps its
/// data. Fails if the data does not fit, or is in the other [`format`].
pub fn prepare_file(file: &Path, bytes: u64, from: Option<&Path>) -> Result<()> {
    let is_known = file.exists();
    if let Some(from) = from {
        if is_known {
            bail!(
                "a disk with this serial was pulled and keeps its data: choose another serial, or leave --from out"
            );
        }
        run(Command::new("cp").arg("--sparse=always").arg(from).arg(file))?;
    }
    let resized = resize(file, bytes);
    if resized.is_err() && !is_known && file.exists() {
        fs::remove_file(file)?;
    }
    resized
}

fn resize(file: &Path, bytes: u64) -> Result<()> {
    let mut magic = [0; 4];
    let is_qcow2 =
        File::open(file).and_then(|mut file| file.read_exact(&mut magic)).is_ok() && magic == *b"QFI\xfb";
    if bytes >= QCOW2_FROM_BYTES {
        let verb = if file.exists() { "resize" } else { "create" };
        return run(Command::new("qemu-img").args([verb, "-f", "qcow2"]).arg(file).arg(bytes.to_string()))
            .context("qemu-img (package qemu-utils)");
    }
    if is_qcow2 {
        bail!("{} is a qcow2 image: only disks of 16T or more have that format", file.display());
    }
    let has = fs::metadata(file).map_or(0, |metadata| metadata.len());
    if has > bytes {
        bail!("a disk of {bytes} bytes cannot hold the {has} bytes that are to be on it");
    }
    Ok(File::options().create(true).append(true).open(file)?.set_len(bytes)?)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

//! `holdfast generator`: for systemd to call at each boot and `daemon-reload`, see systemd.generator(7).

use std::{
    env, fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use holdfast_edge::system::fstab;
use holdfast_model::boot_units::{UnitFile, boot_units};

use super::{Outcome, fail};

/// As systemd's own generator: another file for tests.
const FSTAB: &str = "SYSTEMD_FSTAB";
/// For tests: the directory that holds `etc` with DRBD's files and the administrator's units.
const ROOT: &str = "HOLDFAST_GENERATOR_ROOT";

/// Writes what [`boot_units`] makes of /etc/fstab into the second of systemd's three directories.
pub(super) fn run(early: &Path) -> Outcome {
    let path =
        |variable, usual: &str| env::var_os(variable).map_or_else(|| PathBuf::from(usual), PathBuf::from);
    let table = fstab::table(&path(FSTAB, "/etc/fstab"), &path(ROOT, "/"));

    // One file that cannot be written must not cost the other lines theirs.
    let mut failures = Vec::new();
    for (name, file) in boot_units(&table) {
        if let Err(error) = write(&early.join(&name), &file) {
            failures.push(format!("{name}: {error}"));
        }
    }
    if failures.is_empty() { Ok(()) } else { fail(format!("cannot write {}", failures.join("; "))) }
}

fn write(path: &Path, file: &UnitFile) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    if path.is_symlink() {
        fs::remove_file(path)?;
    }
    match file {
        UnitFile::Text(text) => fs::write(path, text),
        UnitFile::Link(unit) => symlink(format!("../{unit}"), path),
        UnitFile::Mask => symlink("/dev/null", path),
    }
}

//! `holdfast generator`: for systemd to call at each boot and `daemon-reload`, see systemd.generator(7).

use std::{fs, path::Path};

use super::Outcome;
use crate::core::model::boot_units::boot_units;

/// As systemd's own generator: another file for tests.
const FSTAB: &str = "SYSTEMD_FSTAB";

/// Writes what [`boot_units`] makes of /etc/fstab into the second of systemd's three directories.
pub(super) fn run(early: &Path) -> Outcome {
    let fstab = std::env::var_os(FSTAB).unwrap_or_else(|| "/etc/fstab".into());
    // Without one nothing is mounted.
    let fstab = fs::read(fstab).unwrap_or_default();
    for unit in boot_units(&String::from_utf8_lossy(&fstab)) {
        let path = early.join(unit.path);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, unit.text)?;
    }
    Ok(())
}

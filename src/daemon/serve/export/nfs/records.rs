//! Ganesha's records of the clients that may reclaim their locks after a failover (its recovery_fs.c).
//!
//! Each is a directory on the volume, nested if its name is long. Ganesha syncs none: `dirsync` does.

use std::{
    fs::{self, DirBuilder},
    io,
    net::IpAddr,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use holdfast_model::values::names::VolumeId;

/// In the root of the volume.
const DIR: &str = ".holdfast-nfs";

/// Readies the records for a start, and returns Ganesha's `RecoveryRoot`.
pub fn prepare(root: &Path, id: &VolumeId, ip: IpAddr) -> PathBuf {
    let all = root.join(DIR);
    let own = all.join(format!("{}@{ip}", id.as_str()));
    // A full volume is served nevertheless, so that a client can free some space.
    if let Err(error) = tidy(&all, &own) {
        log::warn!(
            "cannot prepare {}: {error}; NFS clients may lose their locks in a failover",
            own.display()
        );
    }
    own
}

fn tidy(all: &Path, own: &Path) -> io::Result<()> {
    let (current, old) = (own.join("v4recov"), own.join("v4old"));
    for dir in [all, own, &current, &old] {
        if dir.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
            fs::remove_file(dir)?;
        }
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    // Old records remain if the last server ended within its grace period. Ganesha would wait twice for a client
    // that is in both directories, and forget one that is only in `old` at the start after this one.
    merge(&old, &current)?;
    // The clients of a clone's origin, or of an earlier address, will not return.
    let others = fs::read_dir(all)?.flatten().map(|entry| entry.path());
    others.filter(|path| path != own).try_for_each(fs::remove_dir_all)
}

fn merge(from: &Path, into: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), into.join(entry.file_name()));
        if target.is_dir() {
            merge(&source, &target)?;
            fs::remove_dir(source)?;
        } else {
            fs::rename(source, target)?;
        }
    }
    Ok(())
}

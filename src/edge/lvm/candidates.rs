//! The volume groups and thin pools that a pool could share, and why one is unsuitable.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_model::{
    storage::backing::{Backing, Candidate, Form},
    values::size::Size,
};

use super::{
    pool_of,
    report::{Kind, Lv, Vg, VgReport},
    thin::part,
};
use crate::tags::OURS;

/// Parts of the sysfs paths of iSCSI, Fibre Channel and NVMe-oF devices.
const NETWORKED: [&str; 3] = ["/session", "/rport-", "/nvme-fabrics/"];

pub(super) fn all(report: &VgReport) -> Vec<Candidate> {
    let in_group = |vg: &Vg| {
        let pools = vg.lvs.iter().filter(|lv| lv.kind == Kind::ThinPool && !lv.tags.contains(OURS));
        Vec::from_iter([None].into_iter().chain(pools.map(Some)).map(|pool| one(vg, pool)))
    };
    report.vgs.values().filter(|vg| pool_of(vg).is_none()).flat_map(in_group).collect()
}

/// The group, or this thin pool in it.
pub(super) fn one(vg: &Vg, pool: Option<&Lv>) -> Candidate {
    let devices = Vec::from_iter(vg.pvs.iter().filter_map(|pv| sysfs(&pv.device)));
    let group = Candidate {
        backing: Backing { name: vg.name.clone(), id: vg.uuid.clone(), form: Form::Group },
        free: Size(vg.free_bytes),
        thick_free: Size(vg.free_bytes),
        block_bytes: devices.iter().filter_map(|device| block_bytes(device)).max().unwrap_or(0),
        unfit: unfit_group(vg, devices.iter().any(|device| is_networked(device))),
    };
    let Some(pool) = pool else { return group };
    let name = format!("{}/{}", vg.name, pool.name);
    Candidate {
        free: Size(pool.size_bytes).minus(part(pool.size_bytes, pool.data_hundredths)),
        unfit: group.unfit.or_else(|| unfit_thin(&name, pool)),
        backing: Backing { name, id: pool.uuid.clone(), form: Form::ThinPool },
        ..group
    }
}

fn unfit_group(vg: &Vg, is_networked: bool) -> Option<String> {
    let (name, attr) = (&vg.name, vg.attr.as_bytes());
    Some(if vg.missing_pvs > 0 {
        format!("a device of {name} is missing: connect or unlock it, or repair the group; `pvs` shows which")
    } else if attr.get(2) == Some(&b'x') {
        format!("{name} is exported: vgimport {name}")
    } else if matches!(attr.get(5), Some(b'c' | b's')) || is_networked && vg.system_id.is_empty() {
        format!(
            "other boxes may see {name} too: choose local storage, or assign the group to this box with vgchange --systemid"
        )
    } else {
        return None;
    })
}

fn unfit_thin(name: &str, pool: &Lv) -> Option<String> {
    Some(if !pool.zeroes {
        format!("it does not zero new chunks, so copies would differ: lvchange -Zy {name}")
    } else if pool.ignores_discards {
        format!(
            "it ignores discards, so a resync would fill it: deactivate it, then lvchange --discards passdown {name}"
        )
    } else {
        return None;
    })
}

fn sysfs(device: &str) -> Option<PathBuf> {
    let node = fs::canonicalize(device).ok()?;
    let path = fs::canonicalize(Path::new("/sys/class/block").join(node.file_name()?)).ok()?;
    if path.join("partition").exists() { path.parent().map(Path::to_owned) } else { Some(path) }
}

fn block_bytes(sysfs: &Path) -> Option<u32> {
    fs::read_to_string(sysfs.join("queue/logical_block_size")).ok()?.trim().parse().ok()
}

fn is_networked(sysfs: &Path) -> bool {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    // With native multipath, a namespace is below its NVMe subsystem, which has a link to each controller.
    let subsystem =
        sysfs.parent().filter(|dir| dir.parent().is_some_and(|it| it.ends_with("nvme-subsystem")));
    let controllers = subsystem.into_iter().flat_map(entries).filter(|path| path.join("transport").exists());

    let below = entries(&sysfs.join("slaves")).chain(controllers);
    NETWORKED.iter().any(|part| sysfs.to_string_lossy().contains(part))
        || below.filter_map(|path| fs::canonicalize(path).ok()).any(|path| is_networked(&path))
}

#[cfg(test)]
mod tests {
    use std::{io, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn a_namespace_with_native_multipath_is_as_local_as_its_controllers() -> io::Result<()> {
        for (controller, expected) in
            [("virtual/nvme-fabrics/ctl/nvme0", true), ("pci0000:00/nvme/nvme0", false)]
        {
            let devices = tempfile::tempdir()?;
            let controller = devices.path().join(controller);
            let subsystem = devices.path().join("virtual/nvme-subsystem/nvme-subsys0");
            fs::create_dir_all(&controller)?;
            fs::write(controller.join("transport"), "")?;
            fs::create_dir_all(subsystem.join("nvme0n1"))?;
            symlink(&controller, subsystem.join("nvme0"))?;

            assert_eq!(is_networked(&subsystem.join("nvme0n1")), expected);
        }
        Ok(())
    }
}

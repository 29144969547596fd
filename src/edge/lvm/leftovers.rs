//! What device-mapper keeps of a volume group after all its disks are lost.
//!
//! LVM cannot deactivate an LV without its group's metadata, and a new group of the same name cannot create LVs while the
//! old names are taken. Names and UUIDs: `dm_build_dm_name` and `build_dm_uuid` of LVM 2.03.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use holdfast_model::step::{StepClass, StepError, errors::refused};

use super::{DEADLINE, Lvm, report::Vg};
use crate::{
    outcome::{step_error, system_error},
    run::{Tool, run},
};

const SYS_BLOCK: &str = "/sys/block";

/// The mapping of an LV, or of one of its layers.
#[derive(Debug)]
struct Mapping {
    /// Its folder in sysfs.
    folder: PathBuf,
    /// Device-mapper's name.
    name: String,
    /// LVM's name of the LV.
    lv: String,
}

fn attribute(folder: &Path, name: &str) -> Option<String> {
    Some(fs::read_to_string(folder.join("dm").join(name)).ok()?.trim_end().to_owned())
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The group and the LV in `GROUP-LV` or `GROUP-LV-LAYER`. A hyphen within a name is doubled.
fn split(name: &str) -> Option<(String, String)> {
    let name = name.replace("--", "/");
    let mut parts = name.split('-').map(|part| part.replace('/', "-"));
    parts.next().zip(parts.next())
}

impl Mapping {
    /// All that LVM made for a group called `vg`, unless that has the UUID `present`.
    fn all(sys_block: &Path, vg: &str, present: Option<&str>) -> Vec<Self> {
        let present = present.map(|uuid| uuid.replace('-', ""));
        let is_lost = |uuid: &str| present.as_ref().is_none_or(|present| !uuid.starts_with(present));

        let mapping = |folder: PathBuf| {
            attribute(&folder, "uuid")?.strip_prefix("LVM-").filter(|uuid| is_lost(uuid))?;
            let name = attribute(&folder, "name")?;
            let (_, lv) = split(&name).filter(|(group, _)| group == vg)?;
            Some(Self { folder, name, lv })
        };
        entries(sys_block).filter_map(mapping).collect()
    }

    /// The tags are lost with the group, so only the name tells. Copies and snapshots end in a device number.
    fn is_ours(&self) -> bool {
        let is_numbered = self.lv.rsplit_once('.').is_some_and(|(_, number)| number.parse::<u16>().is_ok());
        is_numbered || self.lv.starts_with("holdfast-") || self.lv.starts_with("pvmove")
    }

    /// A device below it that is still there, and is neither one of `lost` nor `released`.
    fn live_disk(&self, lost: &[Self], released: &BTreeSet<String>) -> Option<String> {
        let is_layer = |link: &PathBuf| lost.iter().any(|it| it.folder.file_name() == link.file_name());
        let below = entries(&self.folder.join("slaves")).filter(|link| !is_layer(link));
        let mut present = below.filter(|link| link.try_exists().unwrap_or(true));
        present.find_map(|link| {
            Some(format!("/dev/{}", link.file_name()?.display())).filter(|device| !released.contains(device))
        })
    }

    /// The device that lies on it, by its name in device-mapper or else in the kernel.
    fn holder(&self) -> Option<String> {
        let link = entries(&self.folder.join("holders")).next()?;
        attribute(&link, "name").or_else(|| Some(link.file_name()?.display().to_string()))
    }
}

/// Our mappings of a lost group. Refused if any mapping of that group still leads to a disk.
fn removable(all: Vec<Mapping>, vg: &str, released: &BTreeSet<String>) -> Result<Vec<Mapping>, StepError> {
    if let Some((mapping, disk)) = all.iter().find_map(|it| Some((it, it.live_disk(&all, released)?))) {
        return Err(refused(format!(
            "/dev/mapper/{} still leads to data on {disk}, which LVM no longer shows in {vg}: make LVM see that disk \
             again, or unplug it",
            mapping.name
        )));
    }
    Ok(all.into_iter().filter(Mapping::is_ours).collect())
}

fn in_use(text: String) -> StepError {
    StepError { class: StepClass::Busy, text }
}

impl Lvm {
    /// Prepares the creation of a group: removes our mappings of its lost predecessor, and that group's folder in /dev.
    /// `released`: the device nodes of disks that are still plugged in, and that the operator has given up.
    pub(super) fn clear_away(&self, vg: &str, released: &BTreeSet<String>) -> Result<(), StepError> {
        self.unmap(removable(Mapping::all(Path::new(SYS_BLOCK), vg, None), vg, released)?)?;

        // Only links are left: ours to shared storage, and udev's to other programs' dead LVs.
        let folder = Path::new("/dev").join(vg);
        match fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(system_error(&format!("/dev/{vg}"), &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Removes our mappings of this group's lost predecessor. Version 0.4.0 created a group without doing so.
    pub(super) fn unmap_predecessor(&self, vg: &Vg) -> Result<(), StepError> {
        let all = Mapping::all(Path::new(SYS_BLOCK), &vg.name, Some(&vg.uuid));
        if !all.iter().any(Mapping::is_ours) {
            return Ok(());
        }
        self.unmap(removable(all, &vg.name, &BTreeSet::new())?)
    }

    /// From the top down. The kernel refuses one that is open.
    fn unmap(&self, mut left: Vec<Mapping>) -> Result<(), StepError> {
        while !left.is_empty() {
            let top = Vec::from_iter(left.extract_if(.., |it| it.holder().is_none()));
            if top.is_empty() {
                return Err(held(&left));
            }

            let remove = self.programs.cmd(Tool::Dmsetup, DEADLINE).args(["remove", "--retry"]);
            if let Err(error) = run(&remove.args(top.iter().map(|it| it.name.as_str()))) {
                let error = step_error(&error);
                let open = top.iter().find(|it| it.folder.exists() && error.class != StepClass::Wedged);
                return Err(open.map_or(error, |Mapping { name, .. }| {
                    in_use(format!("/dev/mapper/{name} of the lost disk is open: unmount or close it"))
                }));
            }
        }
        Ok(())
    }
}

/// Names a device that is not ours, and lies on one of these.
fn held(left: &[Mapping]) -> StepError {
    let is_other = |holder: &String| left.iter().all(|it| it.name != *holder);
    let found = left.iter().find_map(|it| Some((&it.name, it.holder().filter(is_other)?)));
    in_use(match found {
        Some((name, holder)) if !holder.starts_with("drbd") => format!(
            "{holder} keeps /dev/mapper/{name} of the lost disk open: close it, and run dmsetup remove {holder}"
        ),
        Some(_) | None => "a copy on the lost disk is not detached yet".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// A sysfs with the disk vdc, and these mappings: name, UUID, and the device below.
    fn sysfs(mappings: &[(&str, &str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("vdc")).unwrap();
        for (number, (name, uuid, below)) in mappings.iter().enumerate() {
            let folder = root.path().join(format!("dm-{number}"));
            ["dm", "slaves"].iter().for_each(|part| fs::create_dir_all(folder.join(part)).unwrap());
            fs::write(folder.join("dm/name"), format!("{name}\n")).unwrap();
            fs::write(folder.join("dm/uuid"), format!("{uuid}\n")).unwrap();
            symlink(root.path().join(below), folder.join("slaves").join(below)).unwrap();
        }
        root
    }

    fn removed(root: &Path, present: Option<&str>, released: &[&str]) -> Result<Vec<String>, String> {
        let released = released.iter().map(|device| (*device).to_owned()).collect();
        let ours = removable(Mapping::all(root, "holdfast-main", present), "holdfast-main", &released);
        let names = ours.map_err(|error| error.text)?.into_iter().map(|it| it.lv);
        Ok(BTreeSet::from_iter(names).into_iter().collect())
    }

    #[test]
    fn only_our_own_mappings_of_the_lost_group_are_removed() {
        let root = sysfs(&[
            ("holdfast--main-holdfast--thin_tdata", "LVM-old1-tdata", "vdb"),
            ("holdfast--main-holdfast--thin-tpool", "LVM-old2-tpool", "dm-0"),
            ("holdfast--main-my--db.0", "LVM-old3", "dm-1"),
            ("holdfast--main-theirs", "LVM-old4", "vdb"),
            ("holdfast--main-secret.0", "CRYPT-LUKS2-1", "vdb"),
            ("holdfast--main--ssd-db.0", "LVM-other1", "vdb"),
            ("holdfast--main-new.0", "LVM-new1", "vdc"),
        ]);
        let ours = removed(root.path(), Some("n-ew"), &[]).unwrap();
        assert_eq!(ours, ["holdfast-thin", "holdfast-thin_tdata", "my-db.0"]);
    }

    #[test]
    fn nothing_is_removed_while_a_mapping_leads_to_a_disk_that_was_not_released() {
        let root =
            sysfs(&[("holdfast--main-db.0", "LVM-old1", "vdb"), ("holdfast--main-web.0", "LVM-old2", "vdc")]);
        assert!(
            removed(root.path(), None, &[]).unwrap_err().contains("web.0 still leads to data on /dev/vdc")
        );
        assert_eq!(removed(root.path(), None, &["/dev/vdc"]).unwrap(), ["db.0", "web.0"]);
    }
}

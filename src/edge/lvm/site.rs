//! Where a pool's LVs are: in its own volume group, or under prefixed names in a shared one.

use std::{
    fs, io,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use holdfast_model::storage::{backing::Backing, lv, thin::THIN_LV};

use super::report::Vg;

#[derive(Clone, Default)]
pub(super) struct Site {
    /// `holdfast-POOL`
    pub vg: String,
    pub backing: Option<Backing>,
    /// A PV is absent.
    pub is_partial: bool,
    /// The PVs that are present.
    pub devices: Vec<String>,
}

impl Site {
    pub fn of(vg: &Vg) -> Self {
        let backing = vg.shared.as_ref().map(|shared| shared.backing.clone());
        let devices = vg.pvs.iter().filter(|pv| !pv.missing).map(|pv| pv.device.clone()).collect();
        Self { vg: vg.name.clone(), backing, is_partial: vg.missing_pvs > 0, devices }
    }

    /// LVM's name of the group.
    pub fn group(&self) -> &str {
        self.backing.as_ref().map_or(&self.vg, Backing::group)
    }

    /// LVM's name of one of our LVs.
    pub fn name(&self, name: &str) -> String {
        if self.backing.is_some() { lv::shared_name(&self.vg, name) } else { name.to_owned() }
    }

    /// The thin pool's name, if it is not ours.
    pub fn foreign_thin(&self) -> Option<&str> {
        Some(self.backing.as_ref()?.name.split_once('/')?.1)
    }

    /// LVM's name of the thin pool.
    pub fn thin_pool(&self) -> String {
        self.foreign_thin().map_or_else(|| self.name(THIN_LV), str::to_owned)
    }

    /// `VG/LV` of the thin pool.
    pub fn full_thin_pool(&self) -> String {
        format!("{}/{}", self.group(), self.thin_pool())
    }

    /// Device-mapper's name of the LV that LVM calls so.
    pub fn mapped(&self, lv: &str) -> String {
        format!("{}-{}", self.group().replace('-', "--"), lv.replace('-', "--"))
    }

    /// The same of the thin pool.
    pub fn mapped_thin_pool(&self) -> String {
        self.mapped(&self.thin_pool())
    }

    /// The same of its metadata.
    pub fn mapped_metadata(&self) -> String {
        format!("{}_tmeta", self.mapped_thin_pool())
    }

    /// `/dev/holdfast-POOL`
    pub fn folder(&self) -> PathBuf {
        Path::new("/dev").join(&self.vg)
    }

    /// Gives an LV in a shared group the path that `.res` files use. The link dangles while the LV is inactive.
    pub fn link(&self, name: &str) -> io::Result<()> {
        let (link, target) =
            (self.folder().join(name), Path::new("/dev").join(self.group()).join(self.name(name)));
        if self.backing.is_none() || fs::read_link(&link).is_ok_and(|now| now == target) {
            return Ok(());
        }
        fs::create_dir_all(self.folder())?;
        fs::set_permissions(self.folder(), fs::Permissions::from_mode(0o755))?;
        drop(fs::remove_file(&link));
        // Another thread may have been faster.
        symlink(target, link)
            .or_else(|error| if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
    }
}

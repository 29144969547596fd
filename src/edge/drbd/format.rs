//! Makes the file system of a new volume, through DRBD, so that every copy gets it.

use std::{fs::File, io::Read, time::Duration};

use holdfast_model::{
    drbd::res_file::ResFile,
    step::{StepError, errors::refused},
    storage::disk::Opinion,
    values::filesystem::{Filesystem, Kind},
};

use super::{Drbd, call, patience};
use crate::{
    disks::{blkid, zero},
    outcome::system_error,
    run::Programs,
};

/// For the journal of up to 2 GiB, on a busy hard disk.
const DEADLINE: Duration = Duration::from_secs(600);
/// One more second for this much of the device: inode tables take a 64th of it, if options ask to write them now.
const BYTES_PER_S: u64 = 1 << 30;
/// The offset of `sb_inprogress`, which mkfs.xfs clears last (xfs_format.h).
const XFS_IN_PROGRESS: usize = 126;
/// mke2fs writes these first bytes last. Data only behind them are from an interrupted run.
const SUPERBLOCK_BYTES: usize = 4096;

impl Drbd {
    /// Formats the first device, unless it has this file system already.
    ///
    /// # Errors
    /// The device has other data or cannot be made Primary, or mkfs is missing or fails.
    pub fn format(&self, resource: &str, filesystem: &Filesystem) -> Result<(), StepError> {
        let minor = ResFile(&self.file(resource)?).minors().remove(&0);
        let device =
            format!("/dev/drbd{}", minor.ok_or_else(|| refused(format!("{resource}.res names no minor")))?);
        if self.is_9() {
            return format(&self.programs, &device, filesystem);
        }
        self.promote(resource)?;
        format(&self.programs, &device, filesystem).and(self.step_down(resource))
    }
}

fn format(programs: &Programs, device: &str, filesystem: &Filesystem) -> Result<(), StepError> {
    let Kind { name, package, .. } = filesystem.kind();
    let deadline = DEADLINE + Duration::from_secs(patience::bytes_of(device) / BYTES_PER_S);
    let mkfs = programs.optional(&format!("mkfs.{name}"), deadline);
    let mkfs =
        mkfs.ok_or_else(|| refused(format!("mkfs.{name} is missing: install the package {package}")))?;
    // On DRBD 9 this box is Primary for as long as the file is open: from the check to the end of mkfs.
    let failed = |error| system_error(device, &error);
    let file = File::options().read(true).write(true).open(device).map_err(failed)?;
    // The start of a new LV is always zeroed. The rest of a thick one has whatever was on the disk, even signatures.
    let mut head = Vec::new();
    (&file).take(zero::END_BYTES).read_to_end(&mut head).map_err(failed)?;
    let first_data = head.iter().position(|byte| *byte != 0);
    let was_interrupted =
        *name == "xfs" && head.starts_with(b"XFSB") && head.get(XFS_IN_PROGRESS) == Some(&1);
    let kept = |what: &str| {
        Err(refused(format!(
            "{device} has {what}, so mkfs was not run: to keep that data, write none into the volume's \
             filesystem file"
        )))
    };
    match blkid::probe(programs, device) {
        Opinion::Unsure(why) => return Err(refused(why)),
        _ if was_interrupted || first_data.is_none() => {}
        Opinion::Found(what) if what == *name => return file.sync_all().map_err(failed),
        Opinion::Found(what) => return kept(&what),
        Opinion::Clean if first_data < Some(SUPERBLOCK_BYTES) => return kept("data"),
        Opinion::Clean => {}
    }
    call(&mkfs.args(filesystem.arguments()).arg(device))?;
    file.sync_all().map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_system_is_made_once_and_never_over_data() {
        let programs = Programs::resolve().expect("DRBD's and LVM's programs are installed");
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let formatted = |image: &[u8]| {
            fs::write(&path, image).unwrap();
            let result =
                format(&programs, path.to_str().unwrap(), &Filesystem::parse("ext4 -L shop").unwrap());
            (result.is_ok(), fs::read(&path).unwrap())
        };
        let (is_ok, ext4) = formatted(&vec![0; 8 << 20]);
        assert!(is_ok && ext4[1024 + 120..].starts_with(b"shop"), "the superblock has the label");
        assert!(formatted(&ext4) == (true, ext4));
        // Raw data, and a signature behind a blank start.
        for (at, data) in [(0, &b"rows"[..]), (32768, b"\x01CD001\x01")] {
            let mut image = vec![0; 8 << 20];
            image[at..][..data.len()].copy_from_slice(data);
            assert!(formatted(&image) == (false, image), "data at {at}");
        }
    }
}

//! LVM names a disk by a link directly in /dev if there is one, like /dev/sdb for /dev/nvme1n1. `preferred_names`
//! cannot tell the two apart, and udev's disks are matched with LVM's by the kernel's name.

use std::{fs, path::Path};

/// LVM's output, with the kernel's names for such links.
pub(super) fn resolved(text: &str) -> String {
    resolved_in(Path::new("/dev"), text)
}

fn resolved_in(dev: &Path, text: &str) -> String {
    let resolve = |rest: &str| {
        let (name, after) = rest.split_at(rest.find(['"', '(', ' '])?);
        let link = Some(dev.join(name)).filter(|link| !name.contains('/') && link.is_symlink())?;
        Some(format!("{}{after}", fs::canonicalize(link).ok()?.strip_prefix(dev).ok()?.to_str()?))
    };
    let mut parts = text.split("/dev/");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |all, rest| all + "/dev/" + resolve(rest).as_deref().unwrap_or(rest))
}

#[cfg(test)]
mod tests {
    use std::{io, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn only_whole_names_of_links_are_replaced() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let dev = dir.path().canonicalize()?;
        fs::write(dev.join("nvme1n1"), "")?;
        symlink("nvme1n1", dev.join("sdb"))?;
        symlink("unplugged", dev.join("sdc"))?;
        let text = |name: &str| {
            format!(r#""/dev/{name}" "/dev/sdb1(0),/dev/{name}(7)" PV /dev/{name} /dev/sdc /dev/mapper/sdb "#)
        };
        assert_eq!(resolved_in(&dev, &text("sdb")), text("nvme1n1"));
        Ok(())
    }
}

//! Detects a box that has booted with the other DRBD generation.
//!
//! 8.4 and 9 differ in their metadata, its size, and their protection against split brain. The `.res` files record
//! which one the box's resources were created with, and `holdfast convert` rewrites them with the metadata.

use std::{io, path::Path};

use holdfast_model::drbd::{DrbdVersion, res_file::ResFile};

use super::{FOLDER, files};

/// Exists from the first change of `holdfast convert` to its last. The box fits neither generation meanwhile.
pub const JOURNAL: &str = "/etc/drbd.d/holdfast-conversion.json";

/// A sentence with cause and remedy, if this box's resources are not all for the `loaded` module's generation.
///
/// # Errors
/// The files cannot be read.
pub fn mismatch(loaded: DrbdVersion) -> io::Result<Option<String>> {
    let texts = files::texts(Path::new(FOLDER)).map_err(|error| {
        io::Error::new(error.kind(), format!("the .res files cannot be read ({error}): see ls -l {FOLDER}"))
    })?;
    if Path::new(JOURNAL).try_exists()? {
        return Ok(Some(
            "unfinished conversion to DRBD 9: holdfast does not start until holdfast convert --yes has completed \
             on this box"
                .to_owned(),
        ));
    }
    let or_convert =
        if loaded.is_9() { "; to move the whole cluster to DRBD 9, see holdfast convert --help" } else { "" };
    let (needed, remedy) = if loaded.is_9() {
        ("8.4", "remove the DRBD 9 module (apt remove drbd-dkms) or choose a kernel with 8.4")
    } else {
        ("9", "install this kernel's headers and build DRBD 9 (dkms autoinstall)")
    };
    let other = texts.into_iter().find(|(_, text)| ResFile(text).is_for_9() != loaded.is_9());
    Ok(other.map(|(resource, _)| {
        format!(
            "wrong DRBD generation: {loaded} is loaded, but {FOLDER}/{resource}.res is for DRBD {needed}, so holdfast \
             does not start and changes nothing; {remedy}, then reboot{or_convert}"
        )
    }))
}

//! Detects a box that has booted with the other DRBD generation.
//!
//! 8.4 and 9 differ in their metadata, its size, and their protection against split brain. The `.res` files record
//! which one the box's resources were created with, so whatever converts the metadata must rewrite them too.

use std::{io, path::Path};

use super::{FOLDER, files};
use crate::core::model::drbd::{DrbdVersion, res_file::ResFile};

/// A sentence with cause and remedy, if one of our `.res` files is not for the `loaded` module's generation.
///
/// # Errors
/// The files cannot be read.
pub fn mismatch(loaded: DrbdVersion) -> io::Result<Option<String>> {
    let texts = files::texts(Path::new(FOLDER)).map_err(|error| {
        io::Error::new(error.kind(), format!("the .res files cannot be read ({error}): see ls -l {FOLDER}"))
    })?;
    let (needed, remedy) = if loaded.is_9() {
        ("8.4", "remove the DRBD 9 module (apt remove drbd-dkms) or choose a kernel with 8.4")
    } else {
        ("9", "install this kernel's headers and build DRBD 9 (dkms autoinstall)")
    };
    let other = texts.into_iter().find(|(_, text)| ResFile(text).is_for_9() != loaded.is_9());
    Ok(other.map(|(resource, _)| {
        format!(
            "wrong DRBD generation: {loaded} is loaded, but {FOLDER}/{resource}.res is for DRBD {needed}, so holdfast \
             does not start and changes nothing; {remedy}, then run update-initramfs -u and reboot"
        )
    }))
}

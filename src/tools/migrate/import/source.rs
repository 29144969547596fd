//! What is imported: opened read-only, and checked before any volume is created.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind, Read, Seek},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, OpenOptionsExt},
    },
    path::Path,
};

use holdfast_edge::stream::length_of;
use holdfast_model::values::size::Size;
use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
};

use super::{format, in_use, qemu};
use crate::{
    failure::{Failure, Outcome, fail},
    migrate::import::options::Format,
};

/// How a source can be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    Device,
    Pipe,
}

/// An open source.
pub(super) struct Source {
    /// For messages.
    pub(super) name: String,
    pub(super) file: File,
    pub(super) kind: Kind,
    pub(super) format: Format,
    /// Its first bytes, which a pipe does not deliver again.
    pub(super) head: Vec<u8>,
    /// The length of the disk in it. None for a pipe.
    pub(super) bytes: Option<u64>,
    /// The sector size that its content is assumed to depend on.
    pub(super) sector_bytes: u32,
    before: Metadata,
}

/// None is standard input.
fn open(path: Option<&Path>) -> io::Result<(File, Kind)> {
    let Some(path) = path else {
        let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let is_whole =
            input.metadata()?.file_type().is_char_device() || input.stream_position().is_ok_and(|at| at == 0);
        return if is_whole { open(Some(&qemu::path_of(&input)?)) } else { Ok((input, Kind::Pipe)) };
    };
    let (kind, flags) = match fs::metadata(path)?.file_type() {
        it if it.is_file() => (Kind::File, 0),
        it if it.is_block_device() => (Kind::Device, libc::O_EXCL),
        it if it.is_fifo() => (Kind::Pipe, 0),
        _ => return Err(io::Error::other("it is not a file, a block device or a pipe")),
    };
    Ok((File::options().read(true).custom_flags(flags).open(path)?, kind))
}

impl Source {
    /// `-` is standard input. Fails if it is unreadable, in use, empty, damaged or not self-contained.
    pub(super) fn open(path: &Path, format: Option<Format>) -> Result<Self, Failure> {
        let path = Some(path).filter(|path| *path != Path::new("-"));
        let name = path.map_or("standard input".to_owned(), |path| format!("{path:?}"));
        let refusal = |why: String| Failure::new(format!("{name} {why}"));
        let unreadable = |error: io::Error| {
            refusal(if error.kind() == ErrorKind::ResourceBusy {
                "is in use: unmount it, or stop the device on top of it; see lsblk".to_owned()
            } else {
                format!("cannot be read ({error}): name a disk image or a block device on this box")
            })
        };
        let (file, kind) = open(path).map_err(unreadable)?;
        let (before, real_path) = (file.metadata()?, fs::read_link(qemu::path_of(&file)?)?);
        if kind == Kind::Pipe {
            // Only for speed.
            let _ = fcntl(&file, FcntlArg::F_SETPIPE_SZ(1 << 20));
        } else if let Some(writer) = in_use::writer(&file, &before, &real_path) {
            return fail(format!("{name} is in use by {writer}: stop that first, or import a snapshot"));
        }
        let mut head = Vec::new();
        if (&file).take(format::HEAD_BYTES).read_to_end(&mut head).map_err(unreadable)? == 0 {
            return fail(format!("{name} is empty: check the command that produced it"));
        }
        let format = match format {
            Some(format) => format,
            // Its guest may have written any header.
            None if kind == Kind::Device => Format::Raw,
            None => format::detect(&head, &real_path.to_string_lossy()).map_err(refusal)?,
        };
        format::check_header(&head, format).map_err(refusal)?;
        let bytes = match (kind, format) {
            (Kind::Pipe, Format::Raw) => None,
            (Kind::Pipe, _) => {
                return fail(format!(
                    "{name} looks like a {} image, which cannot be read from a pipe: save it to a file and \
                     import that, or add --format raw to copy it as it is",
                    format.name()
                ));
            }
            (_, Format::Raw) => Some(length_of(&file)?),
            (_, _) => Some(qemu::Image::new(&file, &name, format)?.checked_length()?),
        };
        let is_disk = kind == Kind::Device && format == Format::Raw;
        // Of the two sizes that volumes have, 512 suits a CD's 2048, too.
        let sector_bytes = if is_disk && rustix::fs::ioctl_blksszget(&file)? >= 4096 { 4096 } else { 512 };
        Ok(Self { name, file, kind, format, head, bytes, sector_bytes, before })
    }

    /// Fails if a pipe has more than was expected, or less: that is the only sign of a producer that failed.
    pub(super) fn check_end(&self, copied: u64, expected: u64, pad: bool) -> Outcome {
        let (name, size) = (&self.name, Size(expected));
        if copied < expected && !pad {
            return fail(format!(
                "{name} ended after {copied} bytes of {size}: check the command that produced it, and if \
                 that is all, use size={} or --pad",
                Size(copied)
            ));
        }
        if self.kind == Kind::Pipe && (self.head.len() as u64 > copied || (&self.file).read(&mut [0])? > 0) {
            return fail(format!("{name} is longer than \"size={size}\": give its full length"));
        }
        Ok(())
    }

    /// Fails if a file was written since it was opened.
    pub(super) fn check_unchanged(&self) -> Outcome {
        let version = |about: &Metadata| (about.len(), about.modified().ok());
        if self.kind == Kind::File && version(&self.file.metadata()?) != version(&self.before) {
            return fail(format!(
                "{} changed during the import: stop what writes to it, and repeat this",
                self.name
            ));
        }
        Ok(())
    }
}

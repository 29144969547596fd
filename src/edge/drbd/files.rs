//! The files of our resources: .res files, and notes of what the kernel was brought to.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    time::Instant,
};

use holdfast_model::{
    drbd::{
        numbers::META_NAME,
        res_file::{self, ConfFile, ResFile},
    },
    report::Known,
    step::{StepClass, StepError, errors::refused},
};

use super::{DEADLINE, Drbd};
use crate::{
    outcome::system_error,
    replace,
    run::{Cmd, Tool, run},
};

impl Drbd {
    /// Our .res files by resource.
    pub fn conf(&self) -> Known<BTreeMap<String, ConfFile>> {
        let read = |path: &Path| Ok(ours(path)?.map(|text| ConfFile::of(&text, false)));
        let files = match self.seen_files.scan(&self.folder, ".res", read) {
            Ok(files) => files,
            Err(error) => return Known::Unknown(format!("{}: {error}", self.folder.display())),
        };
        let notes = self.seen_notes.scan(&self.notes, "", |path| Ok(read_note(path))).unwrap_or_default();
        let known = |(resource, file): (String, Option<ConfFile>)| {
            let file = file?;
            let adjusted = notes.get(&resource) == Some(&Some(file.crc)) || self.is_kept(&resource, file.crc);
            let strict = self.strict_path(&resource).exists();
            let fenced = self.fenced(&resource);
            Some((resource, ConfFile { adjusted, strict, fenced, ..file }))
        };
        Known::Known(files.into_iter().filter_map(known).collect())
    }

    /// The texts of our .res files by resource.
    ///
    /// # Errors
    /// What the system says of the folder or of a file.
    pub fn files(&self) -> io::Result<BTreeMap<String, String>> {
        texts(&self.folder)
    }

    /// Puts the file in place, whole or not at all. A file that is not ours stays.
    pub fn write_conf(&self, resource: &str, text: &str) -> Result<(), StepError> {
        let path = self.path(resource);
        let failed = |error: io::Error| system_error(&path.display().to_string(), &error);
        let there = path.try_exists().map_err(failed)?;
        let old = match ours(&path).map_err(failed)? {
            None if there => {
                return Err(refused(format!(
                    "{} is not managed by holdfast: left unchanged",
                    path.display()
                )));
            }
            Some(old) if old == text => return Ok(()),
            Some(old) => old,
            None => self.check_minor_is_ours(resource, text).map(|()| String::new())?,
        };
        // The note of the old text tells `adjust` when only fencing is left to do.
        let before = res_file::crc(&old);
        if before != res_file::crc(text) && Some(before) != res_file::crc_before_fencing(text) {
            self.forget_note(resource).map_err(failed)?;
        }
        replace::durably(&path, res_file::keep_pins(&old, text), replace::PRIVATE).map_err(failed)
    }

    /// Before a resource gets its first file. With one, `adjust` would change what somebody else runs under the
    /// same name and minor. A device of ours whose file was lost has its note for udev, or one of our LVs.
    fn check_minor_is_ours(&self, resource: &str, text: &str) -> Result<(), StepError> {
        let is_unknown = |minor: &u32| {
            self.sys_block.join(format!("drbd{minor}")).exists() && !self.device_file(*minor).exists()
        };
        let mut minors = ResFile(text).minors().into_values().filter(|_| resource != META_NAME);
        let Some(minor) = minors.find(is_unknown) else { return Ok(()) };
        // Never recorded: it prints secrets.
        let shown = run(&Cmd::new(self.programs.path(Tool::Drbdsetup), DEADLINE).args(["show", resource]));
        if shown.is_ok_and(|shown| shown.stdout.contains("/dev/holdfast-")) {
            return Ok(());
        }
        Err(refused(format!(
            "/dev/drbd{minor} is used by another resource: left unchanged; see drbdsetup status"
        )))
    }

    /// Removes the file, if it is ours.
    pub fn remove_conf(&self, resource: &str) -> Result<(), StepError> {
        let path = self.path(resource);
        let failed = |error: io::Error| system_error(&path.display().to_string(), &error);
        let Some(text) = ours(&path).map_err(failed)? else { return Ok(()) };
        self.forget_note(resource).map_err(failed)?;
        self.forget_strict(resource)?;
        self.note_fenced(resource, 0)?;
        // Its link is gone with the device; the next one of that minor may be somebody else's.
        ResFile(&text)
            .minors()
            .into_values()
            .for_each(|minor| drop(fs::remove_file(self.device_file(minor))));
        fs::remove_file(&path).and_then(|()| sync_folder(&path)).map_err(failed)
    }

    /// A note in memory says that adjust brought the kernel to the text with this checksum.
    fn is_kept(&self, resource: &str, crc: u32) -> bool {
        let kept = self.kept.lock().get(resource).copied();
        let holds = |until: Option<Instant>| until.is_none_or(|until| Instant::now() < until);
        kept.is_some_and(|(of, until)| of == crc && holds(until))
    }

    /// adjust brought the kernel to the text with this checksum, and left no setting to be tried again.
    pub(super) fn is_noted(&self, resource: &str, crc: u32) -> bool {
        read_note(&self.notes.join(resource)) == Some(crc)
    }

    /// The kernel is about to differ from the file.
    pub(super) fn unadjust(&self, resource: &str) -> Result<(), StepError> {
        self.forget_note(resource).map_err(|error| system_error(&self.notes.display().to_string(), &error))
    }

    pub(super) fn note(&self, resource: &str, crc: u32) {
        let path = self.notes.join(resource);
        let written = fs::create_dir_all(&self.notes).and_then(|()| fs::write(&path, crc.to_string()));
        if let Err(error) = written {
            log::warn!("{}: {error}", path.display());
            self.keep_note(resource, crc, None);
        }
    }

    pub(super) fn keep_note(&self, resource: &str, crc: u32, until: Option<Instant>) {
        let mut kept = self.kept.lock();
        kept.insert(resource.to_owned(), (crc, until));
    }

    fn forget_note(&self, resource: &str) -> io::Result<()> {
        self.kept.lock().remove(resource);
        match fs::remove_file(self.notes.join(resource)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// The text of our file for it: without one, a resource of that name is not ours.
    pub(super) fn file(&self, resource: &str) -> Result<String, StepError> {
        let path = self.path(resource);
        let text = ours(&path).map_err(|e| system_error(&path.display().to_string(), &e))?;
        text.ok_or_else(|| StepError {
            class: StepClass::Gone,
            text: format!("{} is not present or not managed by holdfast", path.display()),
        })
    }

    pub(super) fn path(&self, resource: &str) -> PathBuf {
        self.folder.join(format!("{resource}.res"))
    }
}

/// The texts of our .res files in a folder, by resource.
pub(super) fn texts(folder: &Path) -> io::Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let resource = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".res"));
        let Some(resource) = resource else { continue };
        if let Some(text) = ours(&path)? {
            found.insert(resource.to_owned(), text);
        }
    }
    Ok(found)
}

fn read_note(path: &Path) -> Option<u32> {
    fs::read_to_string(path).ok()?.parse().ok()
}

/// The file's text if it begins with our mark; None if there is no file or another's.
fn ours(path: &Path) -> io::Result<Option<String>> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8(bytes).ok().filter(|text| ResFile(text).is_ours())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.sync_all())
}

//! A kernel target as a list of configfs entries, which is created in order and removed in reverse.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
};

use crate::serve::system::load_modules;

const ROOT: &str = "/sys/kernel/config";

/// The full path of something in configfs.
pub fn path(relative: &str) -> PathBuf {
    Path::new(ROOT).join(relative)
}

/// Makes the directory of a kernel subsystem appear.
pub fn prepare(subsystem: &str, modules: &[&str]) -> Result<(), String> {
    load_modules(modules)?;
    if path(subsystem).exists() {
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    match mount(Some("configfs"), ROOT, Some("configfs"), flags, None::<&str>) {
        // systemd or another service was faster.
        Ok(()) | Err(Errno::EBUSY) => Ok(()),
        Err(errno) => Err(format!("cannot mount {ROOT}: {}", errno.desc())),
    }
}

/// Whether an attribute has this value.
pub fn reads(file: &Path, value: &str) -> bool {
    fs::read_to_string(file).is_ok_and(|text| text.trim_end() == value)
}

/// Sets an attribute. No newline is added: LIO would take it as part of a password.
pub fn write(file: &Path, value: &str) -> io::Result<()> {
    File::options().write(true).open(file)?.write_all(value.as_bytes())
}

enum Entry {
    Dir,
    SharedDir,
    Value(String),
    Switch,
    Link(PathBuf),
}

/// Entries in the order of their creation.
#[derive(Default)]
pub struct Layout(Vec<(PathBuf, Entry)>);

impl Layout {
    /// Adds a directory, and sets attributes below it.
    pub fn dir(&mut self, dir: &Path, values: &[(&str, &str)]) {
        self.0.push((dir.to_owned(), Entry::Dir));
        self.0.extend(values.iter().map(|(name, value)| (dir.join(name), Entry::Value((*value).to_owned()))));
    }

    /// Adds a directory that is never removed, since another volume may be about to use it.
    pub fn shared_dir(&mut self, dir: &Path) {
        self.0.push((dir.to_owned(), Entry::SharedDir));
    }

    /// Adds an attribute that is 1 while the target runs.
    pub fn switch(&mut self, file: PathBuf) {
        self.0.push((file, Entry::Switch));
    }

    /// Adds a symbolic link.
    pub fn link(&mut self, link: PathBuf, to: &Path) {
        self.0.push((link, Entry::Link(to.to_owned())));
    }

    /// Stops at the first error, which never quotes a value.
    pub fn create(&self) -> Result<(), String> {
        self.0.iter().try_for_each(|(path, entry)| {
            let done = match entry {
                Entry::Dir | Entry::SharedDir => fs::create_dir_all(path),
                Entry::Value(value) => write(path, value),
                Entry::Switch => write(path, "1"),
                Entry::Link(to) => symlink(to, path),
            };
            done.map_err(|error| {
                format!("the kernel refused to set up {}: {error}; see dmesg", path.display())
            })
        })
    }

    /// Fails if something was removed or switched off, as by `targetctl clear`.
    pub fn check(&self) -> Result<(), String> {
        let gone = self.0.iter().find(|(path, entry)| match entry {
            Entry::Dir | Entry::Link(_) => !path.exists(),
            Entry::Switch => !reads(path, "1"),
            Entry::SharedDir | Entry::Value(_) => false,
        });
        gone.map_or(Ok(()), |(path, _)| {
            Err(format!("another program removed or disabled {}, which the export needs", path.display()))
        })
    }

    /// Removes those entries that exist.
    pub fn remove(&self) -> Result<(), String> {
        self.0.iter().rev().try_for_each(|(path, entry)| {
            let done = match entry {
                Entry::Dir => fs::remove_dir(path),
                Entry::Link(_) => fs::remove_file(path),
                Entry::Switch if reads(path, "1") => write(path, "0"),
                Entry::Switch | Entry::SharedDir | Entry::Value(_) => Ok(()),
            };
            let error = done.err().filter(|error| error.kind() != ErrorKind::NotFound);
            error.map_or(Ok(()), |error| Err(format!("cannot remove {}: {error}", path.display())))
        })
    }
}

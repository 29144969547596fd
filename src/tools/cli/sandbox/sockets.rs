//! The directory with the local socket of each box, and a link to the one that `--api` serves.

use std::{
    cmp::Reverse,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use holdfast_core::world::view::View;
use holdfast_model::values::names::BoxName;

/// Its name in the sandbox's directory.
pub(super) const DIR: &str = "sockets";

pub(super) struct Sockets {
    dir: PathBuf,
    served: Option<BoxName>,
}

impl Sockets {
    pub fn new(sandbox: &Path) -> io::Result<Self> {
        let dir = sandbox.join(DIR);
        fs::create_dir_all(&dir).map(|()| Self { dir, served: None })
    }

    pub fn of(&self, name: &BoxName) -> PathBuf {
        self.dir.join(name.as_str())
    }

    pub fn link(&self) -> PathBuf {
        self.dir.join("any")
    }

    /// Like a client with a list of controllers, the link stays with its box until only others have a leader.
    pub fn follow<'a>(&mut self, running: impl Iterator<Item = (&'a BoxName, &'a View)>) -> io::Result<()> {
        let is_served = |name| self.served.as_ref() == Some(name);
        let best = running.min_by_key(|(name, view)| Reverse((view.leader.is_some(), is_served(name))));
        let Some((name, _)) = best.filter(|(name, _)| !is_served(name)) else { return Ok(()) };
        self.served = Some(name.clone());
        let new = self.link().with_extension("new");
        symlink(name.as_str(), &new).and_then(|()| fs::rename(new, self.link()))
    }
}

impl Drop for Sockets {
    fn drop(&mut self) {
        drop(fs::remove_file(self.link()));
        drop(fs::remove_dir(&self.dir));
    }
}

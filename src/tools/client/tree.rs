//! A mounted tree. What cannot be read is an error, and never counts as absent.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use holdfast_edge::drbd;
use holdfast_model::backup::Plan;
use holdfast_tree::{Refused, inventory::Inventory, typed_file};
use serde::de::DeserializeOwned;

use crate::failure::{Failure, fail};

/// Where the daemon mounts the tree.
pub(crate) const DEFAULT_MOUNT: &str = "/cluster";

/// A mounted tree. Paths are relative to it.
#[derive(Clone, Copy)]
pub(crate) struct Tree<'a> {
    pub(crate) mount: &'a Path,
}

impl<'a> Tree<'a> {
    pub(crate) fn path(self, file: impl AsRef<Path>) -> PathBuf {
        self.mount.join(file)
    }

    /// A file without its newline.
    pub(crate) fn read(self, file: impl AsRef<Path>) -> Result<String, Failure> {
        read(&self.path(file))
    }

    /// The file `events`, whose last line may end with a blank.
    pub(crate) fn events(self) -> Result<String, Failure> {
        let path = self.path("events");
        fs::read_to_string(&path).map_err(|error| unreadable(&path, &error))
    }

    /// The entries of a directory.
    pub(crate) fn names(self, dir: &str) -> Result<Vec<String>, Failure> {
        let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        fs::read_dir(self.path(dir))
            .and_then(|all| all.map(name).collect())
            .map_err(|error| unreadable(self.mount, &error))
    }

    /// Fails without a daemon, when the empty mount point would say that nothing exists.
    pub(crate) fn has(self, file: impl AsRef<Path>) -> Result<bool, Failure> {
        let path = self.path(file);
        let exists = path.try_exists().map_err(|error| unreadable(&path, &error))?;
        if exists { Ok(true) } else { self.me().map(|_| false) }
    }

    /// The name of the box whose tree it is.
    pub(crate) fn me(self) -> Result<String, Failure> {
        self.read("debug/box")
    }

    /// Whether that box runs DRBD 8.4, which has no clients, and promotes only on request.
    pub(crate) fn runs_drbd_8(self, on: &str) -> Result<bool, Failure> {
        Ok(self.read(format!("nodes/{on}/drbd"))?.starts_with('8'))
    }

    pub(crate) fn status(self) -> Result<Inventory, Failure> {
        let path = self.path("status.json");
        serde_json::from_str(&read(&path)?).or_else(|error| {
            fail(format!("{} is not a holdfast status file ({error}): check --mount", path.display()))
        })
    }

    /// The typed form of a file.
    pub(crate) fn typed<T: DeserializeOwned>(self, file: &str) -> Result<T, Failure> {
        let json =
            fs::read(self.path(typed_file(file))).map_err(|error| unreadable(&self.path(file), &error))?;
        Ok(serde_json::from_slice(&json)?)
    }

    /// To be called before a request for `path`. The result looks for the newest refusal about that object since then.
    pub(crate) fn refusal_from_now(
        self,
        path: &str,
    ) -> impl Fn() -> Result<Option<Refused>, Failure> + use<'a> {
        let all = move || self.typed::<Vec<Refused>>("errors");
        let (about, earlier) = (holdfast_tree::about(path), all().unwrap_or_default());
        move || Ok(all()?.into_iter().rfind(|it| it.line.about == about && !earlier.contains(it)))
    }

    /// A group's `backup`.
    pub(crate) fn plan(self, group: &str) -> Result<Option<Plan>, Failure> {
        let line = self.read(format!("groups/{group}/backup"))?;
        Ok((line != "none").then(|| Plan::parse(&line)).transpose()?)
    }
}

/// A file of the tree, without its newline.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    fs::read_to_string(path).map(|text| text.trim_end().to_owned()).map_err(|error| unreadable(path, &error))
}

/// The tree, or a part of it, that is not there.
pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    // What is missing then is its typed form.
    if error.kind() == io::ErrorKind::NotFound && path.is_file() {
        return Failure::new("the daemon is older than this program: systemctl restart holdfast");
    }

    let path = path.display();
    let sandbox = if Path::new(DEFAULT_MOUNT).exists() { "" } else { "; in a sandbox, add --mount DIR/BOX" };
    let why = drbd::module_version()
        .and_then(|loaded| drbd::generation::mismatch(loaded).ok()?)
        .unwrap_or_else(|| format!("is the daemon running? systemctl status holdfast{sandbox}"));
    Failure::new(format!("{path} cannot be read ({error}): {why}"))
}

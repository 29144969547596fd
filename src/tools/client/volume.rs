//! A volume that a command fills, as its directory in the tree. What must not go in: where the data comes from.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    thread::sleep,
    time::Duration,
};

use holdfast_edge::stream::apply::Zeroing;
use holdfast_model::{
    backup::{Plan, is_own_snapshot},
    values::{properties::Properties, size::Size},
};
use holdfast_tree::inventory::Progress;
use nix::fcntl::OFlag;

use crate::{
    client::{
        spec::Spec,
        tree::{Tree, read},
        wait::{Awaited, Snapshot},
    },
    failure::{Failure, Outcome, fail},
};

/// DRBD takes a moment to report that a device is closed: a request is tried so often, with this pause.
const TRIES: (u32, Duration) = (240, Duration::from_millis(250));

/// One volume's directory.
pub(crate) struct Volume<'a> {
    pub(crate) tree: Tree<'a>,
    pub(crate) name: String,
}

/// The first result that is not transient, or the last of [`TRIES`].
pub(crate) fn settled<T, E>(
    attempt: impl Fn() -> Result<T, E>,
    is_transient: impl Fn(Result<&T, &E>) -> bool,
) -> Result<T, E> {
    for _ in 0..TRIES.0 {
        match attempt() {
            result if is_transient(result.as_ref()) => sleep(TRIES.1),
            result => return result,
        }
    }
    attempt()
}

/// Tries again for as long as the result is EBUSY.
fn retry(request: impl Fn() -> io::Result<()>) -> io::Result<()> {
    settled(request, |result| result.is_err_and(|error| error.kind() == ErrorKind::ResourceBusy))
}

impl<'a> Tree<'a> {
    /// The volume of this name, whether it exists or not.
    pub(crate) fn volume(self, name: impl Into<String>) -> Volume<'a> {
        Volume { tree: self, name: name.into() }
    }
}

impl Volume<'_> {
    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.tree.path("volumes").join(&self.name).join(file)
    }

    pub(crate) fn exists(&self) -> Result<bool, Failure> {
        self.tree.has(format!("volumes/{}", self.name))
    }

    pub(crate) fn read(&self, file: &str) -> Result<String, Failure> {
        read(&self.path(file))
    }

    pub(crate) fn progress(&self) -> Result<Progress, Failure> {
        self.tree.typed(&format!("volumes/{}/state", self.name))
    }

    pub(crate) fn spec(&self) -> Result<Spec, Failure> {
        Spec::parse(&self.read("spec")?)
            .or_else(|word| fail(format!("{word:?} in the spec of {} cannot be read", self.name)))
    }

    pub(crate) fn properties(&self) -> Result<Properties, Failure> {
        Ok(Properties::parse(&self.read("properties")?)?)
    }

    /// Its group's, if it is to be backed up.
    pub(crate) fn plan(&self) -> Result<Option<Plan>, Failure> {
        if self.read("backed-up")? == "none" { Ok(None) } else { self.tree.plan(&self.read("group")?) }
    }

    pub(crate) fn list(&self, dir: &str) -> io::Result<BTreeSet<String>> {
        fs::read_dir(self.path(dir))?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    /// A request in the tree; the failure has the cluster's own sentence and kinds.
    pub(crate) fn ask(&self, request: impl Fn() -> io::Result<()>) -> Outcome {
        self.ask_once(|| retry(request))
    }

    /// The same with a single attempt.
    pub(crate) fn ask_once(&self, request: impl FnOnce() -> io::Result<()>) -> Outcome {
        let refusal = self.tree.refusal_from_now(&format!("volumes/{}", self.name));
        request().or_else(|error| match refusal().ok().flatten() {
            Some(it) => Err(Failure { refused_for: it.line.kinds, ..Failure::new(it.line.text) }),
            None => fail(format!("{}: {error}", self.path("").display())),
        })
    }

    pub(crate) fn write(&self, file: &str, value: &str) -> Outcome {
        self.ask(|| fs::write(self.path(file), value))
    }

    pub(crate) fn wait(&self, synced: bool) -> Outcome {
        Awaited::find(self.tree, &self.name)?.wait(synced, None)
    }

    /// Grows the devices that are smaller than this, and waits for that.
    pub(crate) fn grow_to(&self, sizes: &BTreeMap<u16, Size>) -> Outcome {
        let now = self.spec()?.sizes().or_else(fail)?;
        let mut larger = sizes.clone();
        larger.retain(|nr, size| now.get(nr) < Some(size));
        if !larger.is_empty() {
            self.write("spec", &Spec::default().with_sizes(&larger).to_string())?;
        }
        self.wait(false)
    }

    /// Its own pool, or else its group's.
    pub(crate) fn pool(&self) -> Result<String, Failure> {
        let of_group = || read(&self.tree.path("groups").join(self.read("group")?).join("pool"));
        Some(self.read("pool")?).filter(|pool| pool != "default").map_or_else(of_group, Ok)
    }

    pub(crate) fn is_thin(&self) -> Result<bool, Failure> {
        Ok(read(&self.tree.path("pools").join(self.pool()?).join("kind"))? != "lvm")
    }

    /// Whether the boxes' copies of this snapshot are known to differ.
    pub(crate) fn copies_differ(&self, snapshot: &str) -> bool {
        self.read(&format!("snapshots/{snapshot}/identical")).is_ok_and(|it| it == "0")
    }

    /// What is safe for the copies that it has now.
    pub(crate) fn zeroing(&self) -> Zeroing {
        match self.is_thin() {
            Ok(false) => Zeroing::Write,
            Ok(true) if self.progress().is_ok_and(|now| !now.may_move) => Zeroing::Discard,
            Ok(true) | Err(_) => Zeroing::Compare,
        }
    }

    /// Takes a snapshot, and waits for it.
    pub(crate) fn snapshot(&self, name: &str) -> Outcome {
        self.ask(|| fs::create_dir(self.path("snapshots").join(name)))?;
        let made = Snapshot::find(self.tree, &format!("{}@{name}", self.name)).transpose()?;
        made.map_or(Ok(()), |made| made.wait(None))
    }

    /// Succeeds also if there is none of that name.
    pub(crate) fn remove_snapshot(&self, name: &str) -> Outcome {
        let dir = self.path("snapshots").join(name);
        self.ask(|| fs::remove_dir(&dir).or_else(|error| if dir.try_exists()? { Err(error) } else { Ok(()) }))
    }

    /// The snapshots that a schedule took.
    pub(crate) fn scheduled(&self) -> io::Result<BTreeSet<String>> {
        Ok(self.list("snapshots")?.into_iter().filter(|name| name.starts_with("auto-")).collect())
    }

    /// Removes all others that a schedule took.
    pub(crate) fn keep_scheduled(&self, kept: &BTreeSet<String>) -> Outcome {
        self.scheduled()?.difference(kept).try_for_each(|name| self.remove_snapshot(name))
    }

    /// Removes what an interrupted run left, which on DRBD 8.4 may still be Primary.
    pub(crate) fn remove(&self) -> Outcome {
        self.list("on")?.iter().try_for_each(|on| self.demote(on))?;
        let is_automatic =
            |name: &&String| name.starts_with("auto-") || name.split('.').next().is_some_and(is_own_snapshot);
        self.list("snapshots")?
            .iter()
            .filter(is_automatic)
            .try_for_each(|name| self.remove_snapshot(name))?;
        self.ask(|| fs::remove_dir(self.path("")))
    }

    /// Deletes its partial copies from the trash, where they would displace volumes that are worth restoring.
    pub(crate) fn purge(&self) {
        let entries = fs::read_dir(self.tree.path("trash")).into_iter().flatten().flatten();
        for entry in
            entries.filter(|it| it.file_name().to_string_lossy().starts_with(&format!("{}@", self.name)))
        {
            drop(retry(|| fs::remove_dir(entry.path())));
        }
    }

    fn demote(&self, on: &str) -> Outcome {
        let is_manual = self.tree.runs_drbd_8(on)?;
        if is_manual { self.write(&format!("on/{on}/role"), "secondary") } else { Ok(()) }
    }

    /// Runs `work` with all devices open exclusively, by number. This box has its previous role afterwards.
    pub(crate) fn with_devices(&self, work: impl FnOnce(&BTreeMap<u16, File>) -> Outcome) -> Outcome {
        let (volume, me) = (Awaited::find(self.tree, &self.name)?, self.tree.me()?);
        let was_primary = self.progress()?.primary_here == Some(true);
        let open = |nr: String| {
            let path = self.path(&format!("devices/{nr}/device"));
            match File::options().read(true).write(true).custom_flags(OFlag::O_EXCL.bits()).open(&path) {
                Ok(file) => Ok((nr.parse()?, file)),
                Err(error) => fail(format!("{} cannot be opened: {error}", path.display())),
            }
        };
        volume.promote()?;
        let worked = volume
            .openable(false, None)
            .and_then(|()| work(&self.list("devices")?.into_iter().map(open).collect::<Result<_, _>>()?));
        if was_primary {
            return worked;
        }
        // The next command is to find it unused.
        let released =
            |()| settled(|| self.progress(), |now| now.is_ok_and(|it| it.is_used_on(&me))).map(drop);
        worked.and(self.demote(&me).and_then(released))
    }
}

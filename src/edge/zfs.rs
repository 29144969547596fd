//! ZFS: a pool's zpool as a volume group with a thin pool, and zvols in the place of its LVs.
//!
//! A zpool is ours if it is called `holdfast-POOL` and has our tag. A dataset is never renamed, and its name is
//! never used again, so udev's link to it can be late but not wrong. What the cluster calls it is one of its
//! tags, and a link of that name in `/dev/holdfast-POOL` makes it active. ZFS destroys no zvol that has
//! snapshots, and no snapshot that has clones: these lose their names, and go with the last that needs them.
//! What must not go in: what lies on a zvol (edge/drbd.rs), whether a disk is blank (edge/disks/udev.rs).

mod changed;
mod disks;
mod incoming;
mod listing;
mod shared;

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use holdfast_model::{
    report::Vg,
    step::{LvRef, SnapRef, StepClass, StepError, TailStep, Take, errors::refused},
    storage::lv,
    values::{
        names::{PoolName, VolumeId},
        size::Size,
    },
};
use parking_lot::{Mutex, MutexGuard};

use super::{
    disks::blkid,
    outcome::{step_error, system_error},
    run::{Cmd, Programs, run},
    tags::{self, FRESH, ID, OURS, ROUND, Tags, ZEROED},
    tail::Backing,
};
use crate::random;
use listing::{Dataset, EXTENT_BYTES, Listing, NAME, PROPERTY, REMOVED};

/// Each change waits until all that was written before it is on the disks.
const DEADLINE: Duration = Duration::from_secs(120);
/// A folder for each imported zpool. Reading there takes no lock of ZFS's.
const KSTAT: &str = "/proc/spl/kstat/zfs";
/// Where udev links zvols and their snapshots.
const ZVOLS: &str = "/dev/zvol";

/// ZFS on this box; it need not be installed.
pub struct Zfs {
    programs: Arc<Programs>,
    turn: Mutex<()>,
    datasets: Mutex<Arc<shared::Datasets>>,
}

fn zpool_of(dataset: &str) -> &str {
    dataset.split('/').next().unwrap_or_default()
}

/// Of a dataset's zpool, like `ONLINE`. None: there is none, or it is not imported.
fn state(dataset: &str) -> Option<String> {
    let text = fs::read_to_string(Path::new(KSTAT).join(zpool_of(dataset)).join("state")).ok()?;
    Some(text.trim_end().to_owned())
}

/// One that has lost a disk is suspended, and whatever asks about it may never return.
fn works(dataset: &str) -> bool {
    state(dataset).is_some_and(|state| state == "ONLINE" || state == "DEGRADED")
}

fn working() -> impl Iterator<Item = String> {
    let names = fs::read_dir(KSTAT).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.into_string().ok()).filter(|zpool| works(zpool))
}

fn own_pool(name: &str) -> Option<PoolName> {
    PoolName::new(name.strip_prefix("holdfast-")?).ok()
}

fn node(dataset: &str) -> PathBuf {
    Path::new(ZVOLS).join(dataset)
}

fn is_linked(pool: &PoolName, name: &str, dataset: &str) -> bool {
    fs::read_link(lv::lv_path(pool, name)).is_ok_and(|to| to == node(dataset) && to.exists())
}

/// Gives a dataset its name in /dev, once udev has made its own link.
fn link(pool: &PoolName, name: &str, dataset: &str) -> Result<(), StepError> {
    let (begun, link, folder) = (Instant::now(), lv::lv_path(pool, name), lv::lv_path(pool, ""));
    while !node(dataset).exists() {
        if begun.elapsed() > DEADLINE / 2 {
            return Err(refused(format!(
                "udev has not created {}: check the installation of zfsutils-linux",
                node(dataset).display()
            )));
        }
        thread::sleep(Duration::from_millis(20));
    }
    if is_linked(pool, name, dataset) {
        return Ok(());
    }
    drop(fs::remove_file(&link));
    fs::create_dir_all(&folder)
        .and_then(|()| fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)))
        .and_then(|()| symlink(node(dataset), &link))
        .map_err(|error| system_error(&link, &error))
}

fn property(tags: impl IntoIterator<Item = String>) -> String {
    format!("{PROPERTY}={}", tags.into_iter().collect::<Vec<_>>().join(","))
}

fn gone(name: &str) -> StepError {
    StepError { class: StepClass::Gone, text: format!("there is no zvol {name}") }
}

/// The zvol of that name, if its tags are these.
fn find<'l>(listing: &'l Listing, lv: &LvRef) -> Result<&'l Dataset, StepError> {
    let found = listing.named(&lv.name).ok_or_else(|| gone(&lv.name))?;
    tags::check(&found.tags, lv, &format!("zvol {}", found.path)).map(|()| found)
}

fn find_snapshot<'l>(listing: &'l Listing, lv: &SnapRef) -> Result<&'l Dataset, StepError> {
    let (found, tag) =
        (listing.named(&lv.name).ok_or_else(|| gone(&lv.name))?, format!("{ROUND}{}", lv.round));
    let other = || {
        refused(format!(
            "{} has no tag {tag}, so it is not the expected snapshot: left unchanged",
            found.path
        ))
    };
    found.tags.contains(&tag).then_some(found).ok_or_else(other)
}

/// The same, unless DRBD or a file system has it. None: it is not there.
fn find_closed<'l>(listing: &'l Listing, lv: &LvRef) -> Result<Option<&'l Dataset>, StepError> {
    let Some(_) = listing.named(&lv.name) else { return Ok(None) };
    let found = find(listing, lv)?;
    let node = node(&found.path);
    match node.exists().then(|| blkid::exclusive(&node.to_string_lossy())).flatten() {
        Some(why) => Err(StepError { class: StepClass::Busy, text: format!("zvol {}: {why}", found.path) }),
        None => Ok(Some(found)),
    }
}

impl Zfs {
    /// Its programs are looked for when they are needed.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self { programs, turn: Mutex::default(), datasets: Mutex::default() }
    }

    /// The pool is in ZFS on this box. A shared one is known after [`Zfs::vgs`].
    pub fn has(&self, pool: &PoolName) -> bool {
        state(&self.root(pool)).is_some()
    }

    /// The dataset that has the pool's zvols.
    fn root(&self, pool: &PoolName) -> String {
        let datasets = self.datasets();
        let found = datasets.pools.iter().find(|(name, _)| name == pool);
        found.map_or_else(|| lv::vg_name(pool), |(_, it)| shared::child(&it.backing, pool))
    }

    /// The zpools that are ours and work. One that is suspended is as a group whose disks are all gone.
    pub fn vgs(&self) -> Result<BTreeMap<PoolName, Vg>, StepError> {
        let mut vgs = BTreeMap::new();
        self.refresh();
        let own = working().filter_map(|zpool| Some((own_pool(&zpool)?, None)));
        let shared = self.datasets().pools.clone().into_iter().filter(|(_, it)| works(&it.backing.name));
        for (pool, shared) in own.chain(shared.map(|(pool, it)| (pool, Some(it)))) {
            let listing = self.list_any(&pool)?;
            if listing.is_ours {
                let is_active =
                    |one: &Dataset| one.name().is_some_and(|name| is_linked(&pool, name, &one.path));
                let freeing = self.freeing(&pool)?;
                let disks = if shared.is_some() { Vec::new() } else { self.disks(&pool)? };
                let mut vg = listing.facts(&disks, is_active).within(shared);
                vg.thin.iter_mut().for_each(|thin| thin.freeing = freeing);
                if vgs.insert(pool.clone(), vg).is_some() {
                    return Err(refused(format!(
                        "two datasets are called holdfast-{pool}: find them with zfs list, and rename the stale one"
                    )));
                }
            }
        }
        Ok(vgs)
    }

    /// Makes a copy's zvol, empty or as a clone of a snapshot; or finds it made.
    pub fn create(
        &self,
        lv: &LvRef,
        volume: &str,
        size: Size,
        of: Option<&SnapRef>,
    ) -> Result<(), StepError> {
        let turn = self.turn();
        let listing = self.sweep(&lv.pool)?;
        if listing.named(&lv.name).is_some() {
            return link(&lv.pool, &lv.name, &find(&listing, lv)?.path);
        }
        let tags = property(tags::of_new(lv, volume).into_iter().chain([format!("{NAME}{}", lv.name)]));
        let bytes = size.bytes().next_multiple_of(EXTENT_BYTES).to_string();
        let origin = of.map(|of| find_snapshot(&listing, of)).transpose()?;
        let how: &[&str] = match origin {
            // Reserved, so that a full zpool does not stop the cluster store.
            None if lv.id == VolumeId::meta() => &["create", "-b", "16K", "-V", &bytes],
            // The default block is 8K before ZFS 2.2, and 16K since.
            None => &["create", "-s", "-b", "16K", "-V", &bytes],
            Some(_) => &["clone"],
        };
        let path = self.create_zvol(&lv.pool, &lv.name, &tags, how, origin)?;
        drop(turn);
        link(&lv.pool, &lv.name, &path)
    }

    /// Runs `zfs create` or `zfs clone`, and returns the new dataset.
    fn create_zvol(
        &self,
        pool: &PoolName,
        name: &str,
        tags: &str,
        how: &[&str],
        origin: Option<&Dataset>,
    ) -> Result<String, StepError> {
        let unique = random::key().map_err(|error| refused(format!("no random numbers: {error}")))?;
        // ZFS allows no `+` in a name.
        let path = format!("{}/{}:{unique:.8}", self.root(pool), name.replace('+', "."));
        // Partitions in it are the users' business.
        let options = ["-o", "volmode=dev", "-o", "snapdev=visible", "-o", tags];
        let origin = origin.map(|it| it.path.as_str());
        self.tell("zfs", &[how, &options, origin.as_slice()].concat(), &path).map(|()| path)
    }

    /// Gives it its name in /dev. After a boot none has: all that udev is done with get theirs.
    pub fn activate(&self, pool: &PoolName, name: &str) -> Result<(), StepError> {
        let _turn = self.turn();
        let listing = self.list(pool)?;
        listing.named(name).ok_or_else(|| gone(name))?;
        let named = listing.all.iter().filter_map(|one| Some((one.name()?, &one.path)));
        let mut ready = named.filter(|(other, path)| *other == name || node(path).exists());
        ready.try_for_each(|(name, path)| link(pool, name, path))
    }

    /// Lets `make` write metadata on a fresh zvol, and takes the fresh mark off. Any other is left alone.
    pub fn make_md(
        &self,
        lv: &LvRef,
        make: impl FnOnce(&str) -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let listing = self.list(&lv.pool)?;
        let found = find(&listing, lv)?;
        if !found.tags.contains(FRESH) {
            return Ok(());
        }
        link(&lv.pool, &lv.name, &found.path)?;
        find_closed(&listing, lv)?;
        make(&lv::lv_path(&lv.pool, &lv.name))?;
        self.retag(found, |tag| tag != FRESH, [ZEROED.to_owned()])
    }

    /// Makes it at least so large.
    pub fn grow(&self, lv: &LvRef, size: Size) -> Result<(), StepError> {
        let listing = self.list(&lv.pool)?;
        let found = find(&listing, lv)?;
        if found.size >= Some(size) {
            return Ok(());
        }
        let volsize = format!("volsize={}", size.bytes().next_multiple_of(EXTENT_BYTES));
        self.tell("zfs", &["set", &volsize], &found.path)
    }

    /// See [`TailStep`].
    ///
    /// # Errors
    /// That the zvol is not this one, or what ZFS says.
    pub fn on_tail(&self, lv: &LvRef, step: TailStep) -> Result<(), StepError> {
        let listing = self.list(&lv.pool)?;
        let found = find(&listing, lv)?;
        let (path, size) = (&lv::lv_path(&lv.pool, &lv.name), found.size.ok_or_else(|| gone(&lv.name))?);
        let old = tags::tail(&found.tags);
        let new = Backing { path, size, tail: old, is_sparse: true }.apply(step)?;
        if new == old {
            Ok(())
        } else {
            self.retag(found, |tag| !tag.starts_with(tags::TAIL), [tags::of_tail(new)])
        }
    }

    /// Gives it to another volume, if it is not open.
    pub fn relabel(&self, lv: &LvRef, name: &str, id: &VolumeId) -> Result<(), StepError> {
        let _turn = self.turn();
        let listing = self.list(&lv.pool)?;
        let Some(found) = find_closed(&listing, lv)? else { return Ok(()) };
        if let Some(other) = listing.named(name).filter(|other| other.path != found.path) {
            return Err(refused(format!("zvol {} is already tagged with the name {name}", other.path)));
        }
        drop(fs::remove_file(lv::lv_path(&lv.pool, &lv.name)));
        let stays = |tag: &str| !tag.starts_with(ID) && !tag.starts_with(NAME);
        self.retag(found, stays, [format!("{ID}{id}"), format!("{NAME}{name}")])?;
        link(&lv.pool, name, &found.path)
    }

    /// Removes it, if it is not open. One that is not there is removed already.
    pub fn remove(&self, lv: &LvRef) -> Result<(), StepError> {
        let _turn = self.turn();
        let listing = self.list(&lv.pool)?;
        let Some(found) = find_closed(&listing, lv)? else { return Ok(()) };
        self.remove_zvol(&lv.pool, &lv.name, found, &listing)
    }

    fn remove_zvol(
        &self,
        pool: &PoolName,
        name: &str,
        found: &Dataset,
        listing: &Listing,
    ) -> Result<(), StepError> {
        if let Some(last) = listing.last_snapshot(found) {
            self.retag(found, |_| false, [REMOVED.to_owned()])?;
            // It only frees what was written since.
            drop(self.tell("zfs", &["rollback"], &last.path));
        } else {
            self.tell("zfs", &["destroy"], &found.path)?;
        }
        drop(fs::remove_file(lv::lv_path(pool, name)));
        self.sweep(pool).map(drop)
    }

    /// Sees that it is of a copy of ours, and has what was written go to the disks: a snapshot waits for that.
    pub fn prepare_snapshot(&self, take: &Take) -> Result<(), StepError> {
        find(&self.list(&take.of.pool)?, &take.of)?;
        self.tell("zpool", &["sync"], zpool_of(&self.root(&take.of.pool)))
    }

    /// Takes one. I/O is held meanwhile, so this is one command: the copy is where its link says.
    pub fn take_snapshot(&self, take: &Take) -> Result<(), StepError> {
        let of = dataset_of(Path::new(&lv::lv_path(&take.of.pool, &take.of.name)));
        let of = of.ok_or_else(|| gone(&take.of.name))?;
        let tags = property(
            tags::of_snapshot(&take.lv, &take.called).into_iter().chain([format!("{NAME}{}", take.lv.name)]),
        );
        self.tell("zfs", &["snapshot", "-o", &tags], &format!("{of}@{}", take.lv.round))
    }

    /// Removes a snapshot that is not open. One that is not there is removed already.
    pub fn remove_snapshot(&self, lv: &SnapRef) -> Result<(), StepError> {
        let _turn = self.turn();
        match find_snapshot(&self.list(&lv.pool)?, lv) {
            Err(error) if error.class == StepClass::Gone => return Ok(()),
            found => self.tell("zfs", &["destroy", "-d"], &found?.path)?,
        }
        drop(fs::remove_file(lv::lv_path(&lv.pool, &lv.name)));
        self.sweep(&lv.pool).map(drop)
    }

    /// Destroys what was removed and is needed no more; one that is busy is left for the next time. What is
    /// there then.
    fn sweep(&self, pool: &PoolName) -> Result<Listing, StepError> {
        loop {
            let listing = self.list(pool)?;
            if listing.waste().filter(|one| self.tell("zfs", &["destroy"], &one.path).is_ok()).count() == 0 {
                return Ok(listing);
            }
        }
    }

    fn retag(
        &self,
        of: &Dataset,
        stays: impl Fn(&str) -> bool,
        more: impl IntoIterator<Item = String>,
    ) -> Result<(), StepError> {
        let tags: Tags = of.tags.iter().filter(|tag| stays(tag)).cloned().chain(more).collect();
        self.tell("zfs", &["set", &property(tags)], &of.path)
    }

    /// A zpool of ours as it is now.
    fn list(&self, pool: &PoolName) -> Result<Listing, StepError> {
        let root = self.root(pool);
        let zpool = zpool_of(&root);
        if !works(zpool) {
            return Err(refused(format!(
                "the zpool {zpool} has lost a disk: reconnect the disk and run zpool clear {zpool}, or \
                 reboot the box"
            )));
        }
        let other = || {
            refused(format!(
                "the dataset {root} has no property {PROPERTY}={OURS} to mark it as holdfast's: left \
                 unchanged"
            ))
        };
        Some(self.list_any(pool)?).filter(|listing| listing.is_ours).ok_or_else(other)
    }

    fn list_any(&self, pool: &PoolName) -> Result<Listing, StepError> {
        let root = self.root(pool);
        Listing::parse(&root, &self.ask("zfs", &listing::DATASETS, &root)?).map_err(refused)
    }

    fn freeing(&self, pool: &PoolName) -> Result<Size, StepError> {
        let said = self.ask("zpool", &["get", "-Hpo", "value", "freeing"], zpool_of(&self.root(pool)))?;
        said.trim()
            .parse()
            .map(Size)
            .map_err(|_| refused(format!("zpool's freeing {said:?} is not a number")))
    }

    fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    fn cmd(&self, program: &str) -> Result<Cmd, StepError> {
        let cmd = self.programs.optional(program, DEADLINE).filter(|_| Path::new(KSTAT).exists());
        cmd.ok_or_else(|| {
            refused("there is no ZFS here: install zfs-dkms and zfsutils-linux, then modprobe zfs")
        })
    }

    /// What the program prints about `what`, its last argument.
    fn ask(&self, program: &str, args: &[&str], what: &str) -> Result<String, StepError> {
        let cmd = self.cmd(program)?.args(args.iter().copied()).arg(what);
        run(&cmd).map(|output| output.stdout).map_err(|error| step_error(&error))
    }

    fn tell(&self, program: &str, args: &[&str], what: &str) -> Result<(), StepError> {
        self.ask(program, args, what).map(drop)
    }
}

/// What a link of ours names.
fn dataset_of(link: &Path) -> Option<String> {
    Some(fs::read_link(link).ok()?.strip_prefix(ZVOLS).ok()?.to_str()?.to_owned())
}

#[cfg(test)]
mod tests;

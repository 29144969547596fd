//! DRBD on this box: the .res files of our resources, their metadata, and the acts on resources in the
//! kernel.
//!
//! Why: each act looks first, at what is up and in the file, whether the resource is the one that is meant; a
//! name alone may belong to someone else by now. drbdadm is given the one file (`-c`), so that another file
//! that cannot be parsed, or another resource's fault, does not stop this one. What must not go in: which act
//! is due (core), LVs (edge/lvm.rs), the stream of events (edge/drbd/events.rs).

mod activity_log;
mod answers;
mod dry_run;
mod dual_primary;
pub mod events;
pub mod fence_socket;
pub mod files;
mod folder;
mod format;
pub mod generation;
mod guard;
mod hold;
mod hung;
pub mod meta;
mod names;
mod netlink;
mod paths;
mod patience;
mod quorum;
mod resize;
mod resync;
pub mod sampler;
mod stuck_links;
mod verify;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use answers::ANSWER_LOOKS;
use folder::FolderCache;
pub use hold::{Holds, process::hold};
use holdfast_model::{
    drbd::{
        self, ConnectionState, Counters, DiskState, DrbdVersion, Resource, Role,
        bitmaps::Peers,
        covered, fence,
        numbers::META_NAME,
        res_file::{self, ConfFile, ResFile},
    },
    report::Known,
    step::{
        Only, SeedHow, StepClass, StepError, check_forgotten, check_source,
        errors::{cannot_skip_sync, is_in_transit, is_written, lacks_quorum, refused},
    },
};
use parking_lot::Mutex;

use super::{
    outcome::{step_error, system_error},
    run::{Cmd, Programs, RunError, Tool, run, with_nice},
};
use events::{Model, parse_line};
use patience::DEADLINE;

/// Where drbdadm finds files by itself.
const FOLDER: &str = "/etc/drbd.d";
/// By resource: the checksum of the file that adjust brought the kernel to. It goes with the kernel, at a
/// reboot.
const NOTES: &str = "/run/holdfast/adjusted";
/// By device, like `drbd1000`: the volume's name, as our udev rule imports it for the link
/// `/dev/holdfast/VOLUME`.
const DEVICES: &str = "/run/holdfast/devices";
/// udev looks at a device that was just Primary, or just unmounted; then `secondary` is refused for a moment.
const DEMOTE_TRIES: u32 = 10;
const DEMOTE_PAUSE: Duration = Duration::from_millis(300);
/// A link that comes up or goes down is through with it after so many pauses.
const DOWN_TRIES: u32 = 40;
const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// Settings that have to wait for a pause between writes are tried again after so long.
const DISK_AGAIN: Duration = Duration::from_secs(300);
/// An attach that is preempted just after it has told its peers misses their replies: see [`answers`].
const ATTACH_NICE: i32 = -20;
const FENCING_ON: &str = "--fencing=resource-and-stonith";

/// The module that is loaded, if one is.
pub fn module_version() -> Option<DrbdVersion> {
    DrbdVersion::parse_proc_drbd(&fs::read_to_string("/proc/drbd").ok()?)
}

/// 8.4: whether the other copy of `minor` may lack what was just written to it. True if that cannot be told.
pub fn is_written_alone(minor: u32) -> bool {
    let said = fs::read_to_string("/proc/drbd").unwrap_or_default();
    !DrbdVersion::parse_proc_drbd(&said).is_some_and(DrbdVersion::is_9)
        && fence::may_miss_write(fence::parse_peer_disk(&said, minor))
}

/// Sizes from sysfs and, with 8.4, progress from what `/proc/drbd` says, by minor. A device that goes
/// meanwhile is left out.
fn counters(proc_drbd: &str) -> BTreeMap<u32, Counters> {
    let (left, writes) = (drbd::parse_out_of_sync(proc_drbd), sampler::writes());
    let mut found = BTreeMap::new();
    let entries = fs::read_dir("/sys/block").into_iter().flatten().flatten();
    for name in entries.filter_map(|entry| entry.file_name().into_string().ok()) {
        let Some(minor) = name.strip_prefix("drbd").and_then(|n| n.parse().ok()) else { continue };
        let sectors = fs::read_to_string(format!("/sys/block/{name}/size")).ok();
        let Some(sectors) = sectors.and_then(|text| text.trim().parse::<u64>().ok()) else { continue };
        // sysfs counts in 512 bytes, whatever the device's sector is.
        let (out_of_sync_kib, writes) = (left.get(&minor).copied(), writes.get(&minor).copied().unwrap_or(0));
        found.insert(minor, Counters { size_kib: sectors / 2, out_of_sync_kib, writes });
    }
    found
}

/// DRBD on this box.
pub struct Drbd {
    programs: Arc<Programs>,
    folder: PathBuf,
    notes: PathBuf,
    devices: PathBuf,
    /// Where the kernel lists its block devices.
    sys_block: PathBuf,
    /// Where udev makes its links.
    dev: PathBuf,
    /// Notes that could not be written, and those that hold until then.
    kept: Mutex<BTreeMap<String, (u32, Option<Instant>)>>,
    /// Minors whose metadata was created and not attached yet.
    new_metadata: Mutex<BTreeSet<u32>>,
    seen_files: FolderCache<Option<ConfFile>>,
    seen_notes: FolderCache<Option<u32>>,
}

impl Drbd {
    /// With DRBD's programs as found at start, and files where its tools look for them.
    pub fn new(programs: Arc<Programs>) -> Self {
        let [folder, notes, devices] = [FOLDER, NOTES, DEVICES].map(PathBuf::from);
        Self {
            programs,
            folder,
            notes,
            devices,
            sys_block: "/sys/block".into(),
            dev: "/dev".into(),
            kept: Mutex::default(),
            new_metadata: Mutex::default(),
            seen_files: FolderCache::default(),
            seen_notes: FolderCache::default(),
        }
    }

    /// What DRBD sends no events for, by minor.
    pub fn counters(&self) -> BTreeMap<u32, Counters> {
        counters(&self.proc_drbd().unwrap_or_default())
    }

    /// The resources that are connected now, with both copies UpToDate (8.4). None where that cannot be told.
    pub fn met(&self) -> BTreeSet<String> {
        let model = self
            .dump(&[])
            .inspect_err(|why| log::warn!("which replicas are connected could not be read from DRBD: {why}"));
        let all = model.iter().flat_map(|model| model.resources().values());
        all.filter(|resource| fence::has_met(resource)).map(|resource| resource.name.clone()).collect()
    }

    /// The state of all resources, with these further options of `drbdsetup events2`.
    fn dump(&self, options: &[&str]) -> Result<Model, String> {
        let cmd = self.drbdsetup().args(["events2", "--now"]).args(options.iter().copied());
        let mut model = Model::default();
        for line in run(&cmd).map_err(|error| error.to_string())?.stdout.lines() {
            model.apply(&parse_line(line).map_err(|error| error.to_string())?);
        }
        Ok(model)
    }

    fn proc_drbd(&self) -> Option<String> {
        let said = fs::read_to_string("/proc/drbd").ok()?;
        if let Some(recorder) = self.programs.recorder() {
            recorder.proc_drbd(&said);
        }
        Some(said)
    }

    /// The module that is loaded now.
    fn version(&self) -> Option<DrbdVersion> {
        DrbdVersion::parse_proc_drbd(&self.proc_drbd()?)
    }

    fn is_9(&self) -> bool {
        self.version().is_some_and(DrbdVersion::is_9)
    }

    /// What the kernel has under these names, with the sizes of its devices.
    ///
    /// # Errors
    /// What drbdsetup says.
    pub fn running<'a>(
        &self,
        names: impl Iterator<Item = &'a String>,
    ) -> Result<BTreeMap<String, Resource>, StepError> {
        let counters = self.counters();
        let mut found = BTreeMap::new();
        for name in names {
            let Some(mut resource) = self.look(name)? else { continue };
            for device in resource.devices.values_mut() {
                for (minor, size_kib) in device.sizes_mut() {
                    *size_kib = counters.get(&minor).map_or(0, |counters| counters.size_kib).max(*size_kib);
                }
            }
            found.insert(name.clone(), resource);
        }
        Ok(found)
    }

    /// Writes metadata for a just created replica on `device`, whatever was there.
    pub fn create_md(&self, minor: u32, device: &str, peers: Peers) -> Result<(), StepError> {
        let version = self.version().ok_or_else(|| refused("DRBD's module is not loaded: modprobe drbd"))?;
        let deadline = patience::for_bytes(patience::bytes_of(device), Some(version), peers);
        let cmd = self.programs.cmd(Tool::Drbdmeta, deadline);
        let cmd = cmd.args(["--force", &minor.to_string()]);
        let cmd = if version.is_9() {
            cmd.args(["v09", device, "internal", "create-md", &peers.to_string()])
        } else {
            cmd.args(["v08", device, "internal", "create-md"])
        };
        call(&cmd)?;
        self.new_metadata.lock().insert(minor);
        Ok(())
    }

    /// DRBD 8.4: marks the copy on `device` as Outdated, unless it is Inconsistent.
    ///
    /// # Errors
    /// The minor is attached, or the device has no metadata.
    pub fn outdate_md(&self, minor: u32, device: &str) -> Result<(), StepError> {
        /// drbdmeta's exit code for that (`meta_outdate` in drbdmeta.c).
        const INCONSISTENT: i32 = 5;
        let deadline = patience::for_bytes(patience::bytes_of(device), self.version(), Peers::USUAL);
        let args = [&minor.to_string(), "v08", device, "internal", "outdate"];
        match run(&self.programs.cmd(Tool::Drbdmeta, deadline).args(args)) {
            Ok(_) | Err(RunError::Failed { code: Some(INCONSISTENT), .. }) => Ok(()),
            Err(error) => Err(step_error(&error)),
        }
    }

    /// Brings the kernel to what the file says.
    ///
    /// Then what its metadata keeps about the peers `forget` is given up. Where no disk is attached that
    /// cannot be done, and is when one is: attaching is adjusting. `needs_source`: see [`check_source`].
    pub fn adjust(&self, resource: &str, forget: &[u8], needs_source: bool) -> Result<(), StepError> {
        let text = self.file(resource)?;
        let wanted = ResFile(&text)
            .minors()
            .remove(&0)
            .ok_or_else(|| refused(format!("{resource}.res names no minor")))?;
        let running = if self.is_down(resource, &text) { None } else { self.look_at_each(resource)? };
        let host = nix::unistd::gethostname().map_err(|e| system_error("gethostname", &e.into()))?;
        let host = host.to_string_lossy();
        let mut negotiates = false;
        if let Some(each) = running.clone() {
            let each = self.end_half_made_links(resource, each)?;
            let found = each.clone().as_one();
            // adjust would take the old minor away from under its users, who get I/O errors.
            let other = found.devices.values().find(|device| device.minor != wanted);
            if let Some(other) = other {
                let minor = other.minor;
                let text = format!(
                    "{resource} has minor {minor} in the kernel, not {wanted} as in its .res file: \
                         left unchanged"
                );
                return Err(refused(text));
            }
            let attaches = self.is_9() && ResFile(&text).has_disk_on(&host);
            if self.is_9() && !attaches {
                Only::Spare.check(&found)?;
            }
            check_forgotten(&found, forget)?;
            if needs_source {
                check_source(&found)?;
            }
            negotiates = attaches && each.devices.values().any(|device| device.disk == DiskState::Diskless);
            for node_id in late_at_attach(&each).into_iter().filter(|_| negotiates) {
                // Refused to a Primary that would lose its quorum by that; then it is tried as it is.
                let cut = self.drbdsetup().args(["disconnect", resource, &node_id.to_string()]);
                if let Err(error) = call(&cut) {
                    log::info!(
                        "{resource} is attached while still connected to a peer, because disconnecting \
                         failed: {error}"
                    );
                }
            }
            if self.is_9() {
                self.leave_paths(resource, &text)?;
            }
        }
        let named = self.name_devices(resource, &text);
        self.bound_discards(&text);
        let file = self.path_to_adjust(resource, &text)?;
        let is_new = self.take_new_metadata(&text);
        if self.is_9() && !is_new && (running.is_none() || negotiates) {
            quorum::forget_old_quorum(ResFile(&text), &host);
        }
        let keeps_log = running
            .as_ref()
            .map_or(Ok(false), |found| self.must_keep_activity_log(resource, &text, found))?;
        let enables_quorum =
            running.as_ref().map_or(Ok(false), |found| self.enables_quorum_on_primary(found, &text))?;
        let adjusted = match &running {
            None => self.up(resource, &file, &text, is_new),
            Some(found) if self.lacks_only_fencing(found, &text) => {
                found.devices.values().try_for_each(|device| {
                    call(&self.drbdsetup().args(["disk-options", &device.minor.to_string(), FENCING_ON]))
                })
            }
            Some(found) => {
                let adjust = || {
                    if enables_quorum {
                        self.try_quorum(found)?;
                    }
                    self.adjust_running(resource, &file, &text, found, keeps_log)
                };
                if negotiates { with_nice(ATTACH_NICE, adjust) } else { adjust() }
            }
        };
        if let Some(before) = &running
            && enables_quorum
            && adjusted.as_ref().is_err_and(lacks_quorum)
        {
            self.postpone_quorum(before, &file)?;
        }
        let fenced = self.fence_again(resource);
        // Links come after disks, and were not made then.
        let is_written = adjusted.as_ref().is_err_and(is_written);
        let adjusted = if is_written {
            let adjusted = call(&self.drbdadm_by(resource, &file).args(["adjust", "--skip-disk", resource]));
            adjusted.and(self.fence_again(resource))
        } else {
            adjusted.and(fenced)
        };
        // Also if not all was done: who was not forgotten counts for quorum, and that may be why.
        let attached = |found: Resource| {
            found.devices.values().any(|d| !matches!(d.disk, DiskState::Diskless | DiskState::Failed))
        };
        if !forget.is_empty() && self.look(resource)?.is_some_and(attached) {
            for node_id in forget {
                call(&self.drbdsetup().args(["forget-peer", resource, &node_id.to_string()]))?;
            }
        }
        if adjusted.is_err()
            && self.is_9()
            && let Err(error) = self.renew_paths(resource, &text)
        {
            log::warn!(
                "{resource} has a DRBD connection that could not be switched to its new addresses: {error}"
            );
        }
        adjusted?;
        self.await_links(&named);
        if is_written || keeps_log {
            log::info!(
                "{resource} is being written to, so its disk options cannot be changed now: retrying in a \
                 few minutes"
            );
            self.keep_note(resource, res_file::crc(&text), Some(Instant::now() + DISK_AGAIN));
        } else {
            self.note(resource, res_file::crc(&text));
        }
        Ok(())
    }

    /// Whether all devices in this file have got their metadata since the last `adjust`.
    fn take_new_metadata(&self, text: &str) -> bool {
        let mut new = self.new_metadata.lock();
        let minors = BTreeSet::from_iter(ResFile(text).minors().into_values());
        let are_new = minors.is_subset(&new);
        new.retain(|minor| !minors.contains(minor));
        are_new
    }

    /// 8.4: the copies of a new volume have met, and fencing is all that its file has gained.
    fn lacks_only_fencing(&self, found: &Resource, text: &str) -> bool {
        fence::has_met(&found.clone().as_one())
            && res_file::crc_before_fencing(text).is_some_and(|crc| self.is_noted(&found.name, crc))
    }

    /// Linux 6.1 lets a thin LV discard 16 GiB at once. Its DRBD takes that in 32 bits, finds 0, and turns
    /// `rs-discard-granularity` off (`sanitize_disk_conf` in drbd_nl.c): then a sync fills all of the LV.
    fn bound_discards(&self, text: &str) {
        const MOST_BYTES: u64 = 1 << 30;
        let disks = ResFile(text).disks().into_iter().filter(|_| text.contains("rs-discard-granularity"));
        for device in disks.filter_map(|disk| fs::canonicalize(disk).ok()) {
            let limit =
                self.sys_block.join(device.file_name().unwrap_or_default()).join("queue/discard_max_bytes");
            let now = fs::read_to_string(&limit).ok().and_then(|bytes| bytes.trim().parse::<u64>().ok());
            if now > Some(MOST_BYTES)
                && let Err(error) = fs::write(&limit, MOST_BYTES.to_string())
            {
                log::warn!(
                    "a sync may fully allocate the thin LV {}, because {} cannot be set: {error}",
                    device.display(),
                    limit.display()
                );
            }
        }
    }

    /// Makes the first copy UpToDate, if no copy is known that counts more.
    pub fn seed(&self, resource: &str, how: SeedHow) -> Result<(), StepError> {
        let each = self.needed_each(resource)?;
        let found = each.clone().as_one();
        if how == SeedHow::Survivor {
            return self.outlive_peer(&found);
        }
        let mine = found.devices.get(&0).map(|device| device.disk).unwrap_or_default();
        if mine == DiskState::UpToDate {
            return Ok(());
        }
        if how == SeedHow::Outdated {
            self.invalidate_outdated(resource, &each)?;
            return self.force_up_to_date(resource);
        }
        let old = how == SeedHow::Only && matches!(mine, DiskState::Outdated | DiskState::Consistent);
        if mine != DiskState::Inconsistent && !old {
            return Err(refused(format!(
                "{resource} is {mine} here: this copy cannot be the initial sync source"
            )));
        }
        let volumes = found.peers.values().filter_map(|peer| peer.devices.get(&0));
        if let Some(peer) = volumes.map(|volume| volume.disk).find(|disk| disk.has_data()) {
            return Err(refused(format!(
                "{resource} is {peer} on a peer, so this copy cannot be the initial sync source: it \
                 resyncs from there"
            )));
        }
        match how {
            SeedHow::ClearBitmap => {
                // The first one last: it may have ended midway.
                let mut due =
                    each.devices.values().rev().filter(|device| device.disk == DiskState::Inconsistent);
                let cleared = due.try_for_each(|device| {
                    let cmd = self.programs.cmd(Tool::Drbdsetup, self.patience(resource));
                    call(&cmd.args(["new-current-uuid", &device.minor.to_string(), "--clear-bitmap"]))
                });
                if cleared.as_ref().is_err_and(cannot_skip_sync) {
                    self.seed_with_sync(resource)
                } else {
                    cleared
                }
            }
            SeedHow::Force | SeedHow::Only | SeedHow::Outdated | SeedHow::Survivor => {
                self.force_up_to_date(resource)
            }
        }
    }

    /// DRBD skips the initial sync only once, and only over idle links. If no copy has become UpToDate by that, it has to run.
    fn seed_with_sync(&self, resource: &str) -> Result<(), StepError> {
        for _ in 0..ANSWER_LOOKS {
            let found = self.needed(resource)?;
            if found.disk() == Some(DiskState::UpToDate) || found.has_up_to_date_peer() {
                return Ok(());
            }
            sleep(LOOK_PAUSE);
        }
        self.seed(resource, SeedHow::Force)
    }

    fn force_up_to_date(&self, resource: &str) -> Result<(), StepError> {
        call(&self.drbdadm(resource).args(["primary", "--force", resource]))?;
        self.step_down(resource)
    }

    /// After a promotion of our own. That somebody uses it already is no error: then it is Primary rightly.
    /// Who leads opens the cluster's own as soon as it can be opened, and keeps it.
    fn step_down(&self, resource: &str) -> Result<(), StepError> {
        let is_meta = resource == META_NAME;
        match if is_meta { self.demote(resource) } else { self.demote_patiently(resource) } {
            Err(error) if error.class == StepClass::Busy => {
                log::info!("{resource} is in use already and stays Primary here");
                Ok(())
            }
            result => result,
        }
    }

    /// Makes it Primary here. With fencing the kernel asks before, up to four times, each for no longer than
    /// `edge::drbd::fence_socket::ASK_WITHIN`: less than the deadline.
    pub fn promote(&self, resource: &str) -> Result<(), StepError> {
        if self.needed(resource)?.role == Role::Primary {
            return Ok(());
        }
        self.change_role(resource, "primary", "secondary")
    }

    /// The same with one process instead of three, for a failover.
    pub fn promote_directly(&self, resource: &str) -> Result<(), StepError> {
        let minors = Vec::from_iter(ResFile(&self.file(resource)?).minors().into_values());
        let object = match minors[..] {
            _ if self.is_9() => resource.to_owned(),
            [minor] => minor.to_string(),
            _ => return self.promote(resource),
        };
        call(&self.programs.cmd(Tool::Drbdsetup, self.patience(resource)).args(["primary", &object]))
    }

    /// Makes it Secondary here; Busy while it is open.
    pub fn demote(&self, resource: &str) -> Result<(), StepError> {
        self.file(resource)?;
        self.change_role(resource, "secondary", "primary")
    }

    /// On 8.4 each device has a role of its own: where one was refused, those before it go back.
    fn change_role(&self, resource: &str, to: &str, back: &str) -> Result<(), StepError> {
        let changed = call(&self.drbdadm(resource).args([to, resource]));
        let has_more = |found: Resource| found.devices.values().any(|device| !device.more.is_empty());
        if changed.as_ref().is_err_and(|error| error.class != StepClass::Wedged)
            && !self.is_9()
            && self.needed(resource).is_ok_and(has_more)
            && let Err(error) = call(&self.drbdadm(resource).args([back, resource]))
        {
            log::warn!(
                "{resource} is {to} on only some of its devices, and undoing the role change failed: {error}"
            );
        }
        changed
    }

    /// The same where nobody but udev should have it open: Busy only if it still is after some tries.
    pub fn demote_patiently(&self, resource: &str) -> Result<(), StepError> {
        for _ in 1..DEMOTE_TRIES {
            match self.demote(resource) {
                Err(error) if error.class == StepClass::Busy => sleep(DEMOTE_PAUSE),
                result => return result,
            }
        }
        self.demote(resource)
    }

    /// Its I/O is neither answered nor failed here. Whatever may wait for it is not to be called then,
    /// `demote` neither.
    pub fn is_frozen(&self, resource: &str) -> Result<bool, StepError> {
        Ok(self.look(resource)?.is_some_and(|found| found.is_frozen()))
    }

    /// Lets the links of a frozen one go.
    pub fn disconnect(&self, resource: &str) -> Result<(), StepError> {
        if !fence::is_to_be_disconnected(&self.needed(resource)?) {
            return Ok(());
        }
        call(&self.drbdadm(resource).args(["disconnect", resource]))
    }

    /// Lets what stands alone look for its peers again.
    pub fn connect(&self, resource: &str) -> Result<(), StepError> {
        if !fence::stands_alone(&self.needed(resource)?) {
            return Ok(());
        }
        call(&self.drbdadm(resource).args(["connect", resource]))
    }

    /// Closes the link to a peer that is away, or opens it again (9).
    pub fn link(&self, resource: &str, node_id: u8, on: bool) -> Result<(), StepError> {
        if !self.needed(resource)?.peers.get(&node_id).is_some_and(|peer| peer.is_to_be_switched(on)) {
            return Ok(());
        }
        let verb = if on { "connect" } else { "disconnect" };
        call(&self.drbdsetup().args([verb, resource, &node_id.to_string()]))
    }

    /// Lets go of a copy on a disk that is gone.
    pub fn detach(&self, resource: &str) -> Result<(), StepError> {
        if !covered::is_to_be_detached(&self.needed(resource)?).map_err(refused)? {
            return Ok(());
        }
        call(&self.drbdadm(resource).args(["detach", resource]))
    }

    /// Lets go of a frozen Primary's copy, also while I/O to it hangs.
    pub fn detach_by_force(&self, resource: &str) -> Result<(), StepError> {
        if !fence::is_to_be_detached(&self.needed(resource)?).map_err(refused)? {
            return Ok(());
        }
        call(&self.drbdadm(resource).args(["detach", "--force", resource]))
    }

    /// Lets frozen I/O fail where there is no copy any more, and go on where nobody votes any more.
    pub fn resume_io(&self, resource: &str) -> Result<(), StepError> {
        let asks = ResFile(&self.file(resource)?).asks();
        if !fence::is_to_be_resumed(&self.needed(resource)?, asks).map_err(refused)? {
            return Ok(());
        }
        call(&self.drbdadm(resource).args(["resume-io", resource]))
    }

    /// Has the resyncs of the copy here wait, or go on; with all peers, since DRBD 9 would take the next one.
    pub fn pause_sync(&self, resource: &str, on: bool) -> Result<(), StepError> {
        let found = self.needed_each(resource)?;
        let word = if on { "pause-sync" } else { "resume-sync" };
        for (id, peer) in &found.peers {
            for volume in peer.devices.iter().filter(|(_, d)| d.is_held() != on).map(|(volume, _)| volume) {
                let Some(device) = found.devices.get(volume) else { continue };
                let cmd = self.drbdsetup().arg(word);
                call(&if self.is_9() {
                    cmd.args([resource, &id.to_string(), &volume.to_string()])
                } else {
                    cmd.arg(device.minor.to_string())
                })?;
            }
        }
        Ok(())
    }

    /// Takes it out of the kernel, if it has this minor and nothing has it open.
    pub fn down(&self, resource: &str, minor: u32, only: Only) -> Result<(), StepError> {
        let Some(found) = self.look(resource)? else { return Ok(()) };
        if let Some(other) = found.devices.values().find(|device| device.minor != minor) {
            let text =
                format!("{resource} has minor {} now, not the expected {minor}: left unchanged", other.minor);
            return Err(refused(text));
        }
        if self.path(resource).exists() {
            self.file(resource)?;
        }
        only.check(&found)?;
        // First what an opener refuses, so that a device in use keeps its links.
        if found.role == Role::Primary {
            // 8.4 has a role for each device.
            let minors =
                || found.devices.values().flat_map(drbd::Device::minors).map(|minor| minor.to_string());
            let objects = if self.is_9() { vec![resource.to_owned()] } else { minors().collect() };
            objects.iter().try_for_each(|object| call(&self.drbdsetup().args(["secondary", object])))?;
        }
        if self.is_9() {
            // down in the middle of a resync has been seen to hang in the kernel; not without links.
            for node_id in found.peers.keys() {
                if let Err(error) =
                    call(&self.drbdsetup().args(["disconnect", resource, &node_id.to_string()]))
                {
                    log::debug!("{}", error.text);
                }
            }
        }
        call(&self.programs.cmd(Tool::Drbdsetup, self.patience(resource)).args(["down", resource]))
    }

    /// Takes every resource of ours down and removes its file; which they were. Ends at the first that is in
    /// use, or cannot be taken down: the sentence.
    pub fn take_down_all(&self) -> Result<Vec<String>, String> {
        let files = match self.conf() {
            Known::Known(files) => files,
            Known::Unknown(why) => return Err(why),
        };
        let mut done = Vec::new();
        for resource in files.into_keys() {
            let sentence =
                |error: StepError| format!("{resource}: {}; the preceding commands succeeded", error.text);
            let text = self.file(&resource).map_err(sentence)?;
            let minor =
                ResFile(&text).minors().remove(&0).ok_or_else(|| format!("{resource}.res names no minor"))?;
            let mut down = self.down(&resource, minor, Only::Closed);
            for _ in 0..DOWN_TRIES {
                let Err(error) = &down else { break };
                if !is_in_transit(error) {
                    break;
                }
                sleep(LOOK_PAUSE);
                down = self.down(&resource, minor, Only::Closed);
            }
            down.and_then(|()| self.remove_conf(&resource)).map_err(sentence)?;
            done.push(resource);
        }
        Ok(done)
    }

    /// What the kernel has under that name, with all its devices as one.
    fn look(&self, resource: &str) -> Result<Option<Resource>, StepError> {
        Ok(self.look_at_each(resource)?.map(Resource::as_one))
    }

    fn look_at_each(&self, resource: &str) -> Result<Option<Resource>, StepError> {
        self.look_with(resource, &[])
    }

    fn look_with(&self, resource: &str, options: &[&str]) -> Result<Option<Resource>, StepError> {
        let cmd = self.drbdsetup().args(["events2", "--now"]).args(options.iter().copied()).arg(resource);
        let output = match run(&cmd) {
            Ok(output) => output,
            Err(error) => {
                let error = step_error(&error);
                return if error.class == StepClass::Gone { Ok(None) } else { Err(error) };
            }
        };
        let mut model = Model::default();
        for line in output.stdout.lines() {
            model.apply(&parse_line(line).map_err(refused)?);
        }
        Ok(model.resources().get(resource).cloned())
    }

    fn needed(&self, resource: &str) -> Result<Resource, StepError> {
        self.needed_each(resource).map(Resource::as_one)
    }

    fn needed_each(&self, resource: &str) -> Result<Resource, StepError> {
        self.file(resource)?;
        let text = format!("the kernel has no resource {resource}");
        self.look_at_each(resource)?.ok_or(StepError { class: StepClass::Gone, text })
    }

    fn drbdadm(&self, resource: &str) -> Cmd {
        self.drbdadm_by(resource, &self.path(resource))
    }

    fn drbdadm_by(&self, resource: &str, file: &Path) -> Cmd {
        self.programs.cmd(Tool::Drbdadm, self.patience(resource)).args(["-c", &file.display().to_string()])
    }

    /// As long as a command about all of this resource may take.
    fn patience(&self, resource: &str) -> Duration {
        let text = self.file(resource).unwrap_or_default();
        let bytes = ResFile(&text).disks().into_iter().map(patience::bytes_of);
        patience::for_bytes(
            bytes.fold(0, u64::saturating_add),
            self.version(),
            ResFile(&text).peers().unwrap_or_default(),
        )
    }

    fn drbdsetup(&self) -> Cmd {
        self.programs.cmd(Tool::Drbdsetup, DEADLINE)
    }
}

fn call(cmd: &Cmd) -> Result<(), StepError> {
    run(cmd).map(drop).map_err(|error: RunError| step_error(&error))
}

/// The node ids of the peers that connect only after a disk is attached.
///
/// An attach beside two copies is more likely to miss a reply, so a Secondary keeps only one of them. It prefers the Primary,
/// which may need its vote. A Primary keeps all: it would outdate the others, and could then resync from an Outdated one.
/// New metadata counts a diskless peer's vote only after that peer has connected again.
fn late_at_attach(resource: &Resource) -> BTreeSet<u8> {
    let mut late = BTreeSet::new();
    for (nr, _) in resource.devices.iter().filter(|(_, device)| device.disk == DiskState::Diskless) {
        let up = resource.peers.iter().filter(|(_, peer)| peer.connection == ConnectionState::Connected);
        let up: Vec<_> = up.filter_map(|(id, peer)| Some((*id, peer.role, peer.devices.get(nr)?))).collect();
        let mut good: Vec<_> = up.iter().filter(|(_, _, d)| d.disk == DiskState::UpToDate).collect();
        good.retain(|_| resource.role != Role::Primary);
        good.sort_by_key(|(_, role, _)| *role != Role::Primary);
        late.extend(
            good.into_iter().skip(1).chain(up.iter().filter(|(_, _, d)| d.client)).map(|(id, ..)| *id),
        );
    }
    late
}

#[cfg(test)]
mod tests;

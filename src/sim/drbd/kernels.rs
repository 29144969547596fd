//! The model's outside: by box and name, with the errors that `edge/drbd.rs` would give.
//!
//! What must not go in: what DRBD does (the other files).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{ConnectionState, Counters, DiskState, DrbdVersion, Resource, Role, bitmaps::Peers, guard},
    intent::VerifyRange,
    mutant,
    step::{
        NewSize, SeedHow, StepClass, StepError,
        errors::{class_of, needs_primary, refused, too_early},
    },
    values::size::Size,
};

use super::{
    acts::Answer,
    adjust::Wanted,
    cluster::{Cluster, Options, World},
    disk::{Disks, Md},
    res,
    types::{BackingId, BoxId, HelperCall, IoError, OpenError, ReplicaView, Spot, UseView, Version},
    versions::Versions,
};

/// What a resync goes at, unless told otherwise: 200 MiB/s.
const KIB_PER_S: u64 = 200 << 10;

/// DRBD on all boxes.
pub struct Kernels {
    pub(super) world: World,
    names: BTreeMap<String, usize>,
    clusters: Vec<Cluster>,
    /// When time alone changes something, and in which cluster.
    wakes: BTreeSet<(u64, usize)>,
    /// Clusters with something to tell.
    told: Vec<usize>,
    /// What was so for a moment only, while a step was taken: DRBD tells of that, too.
    passing: Vec<(BoxId, Resource)>,
    /// Attached disks whose failure DRBD notices only when their resource does something.
    overlooked: BTreeSet<BackingId>,
}

/// The error of a command that failed with these words.
fn failed(command: &str, resource: &str, code: u8, words: &str) -> StepError {
    let text = format!("{command} {resource}: exit code {code}: {words}");
    StepError { class: class_of(words), text }
}

fn done(command: &str, resource: &str, answer: Answer) -> Result<(), StepError> {
    answer.map_err(|(code, words)| failed(command, resource, code, words))
}

impl Kernels {
    /// All boxes have this version; nothing is configured; all is connected.
    pub fn new(version: DrbdVersion) -> Self {
        let world = World {
            nine: version.is_9(),
            kib_per_s: KIB_PER_S,
            damage: None,
            now_ms: 0,
            disks: Disks::default(),
            versions: Versions::new(),
            cut: BTreeSet::new(),
            last_id: 0x100,
            calls: Vec::new(),
            resyncs: Vec::new(),
            ungranted: false,
        };
        Self {
            world,
            names: BTreeMap::new(),
            clusters: Vec::new(),
            wakes: BTreeSet::new(),
            told: Vec::new(),
            passing: Vec::new(),
            overlooked: BTreeSet::new(),
        }
    }

    /// Sets the speed of resyncs and verifications, while none runs.
    pub fn set_sync_rate(&mut self, kib_per_s: u64) {
        self.world.kib_per_s = kib_per_s;
    }

    /// A new LV: zeroes, no metadata.
    pub fn new_backing(&mut self, size: Size) -> BackingId {
        self.world.disks.add(size.bytes() / 1024)
    }

    /// A new LV with all that this one has, its metadata too.
    pub fn copy_backing(&mut self, id: BackingId) -> Option<BackingId> {
        let (size_kib, content, md) =
            self.world.disks.get(id).map(|of| (of.size_kib, of.content, of.md.clone()))?;
        let new = self.world.disks.add(size_kib);
        let copy = self.world.disks.get_mut(new)?;
        (copy.content, copy.md) = (content, md);
        Some(new)
    }

    /// As `drbdmeta outdate`.
    pub fn outdate_md(&mut self, id: BackingId) -> Result<(), StepError> {
        let backing = self.world.disks.get_mut(id).filter(|it| it.attached.is_none() && !it.failed);
        let md = backing.and_then(|it| (it.md_end_kib == it.size_kib).then_some(it.md.as_mut()?));
        let md = md.ok_or_else(|| refused("it is attached, or has no metadata"))?;
        md.up_to_date &= mutant::is("move a copy without outdating it");
        Ok(())
    }

    /// The LV is larger now; DRBD does not know yet.
    pub fn grow_backing(&mut self, id: BackingId, size: Size) {
        if let Some(backing) = self.world.disks.get_mut(id) {
            backing.size_kib = backing.size_kib.max(size.bytes() / 1024);
        }
    }

    /// The LV was removed. To be asked for only while it is not attached, as LVM does.
    pub fn drop_backing(&mut self, id: BackingId) {
        if self.world.disks.get(id).is_some_and(|backing| backing.attached.is_none()) {
            self.world.disks.remove(id);
        }
    }

    /// The disk died: where it is attached it is let go of, and I/O goes on with the peers' data.
    pub fn fail_backing(&mut self, id: BackingId) {
        let Some(backing) = self.world.disks.get_mut(id) else { return };
        backing.failed = true;
        if let Some((cluster, at)) = backing.attached.filter(|_| !self.overlooked.contains(&id)) {
            self.with(cluster, |cluster, world| cluster.disk_failed(at, world));
        }
    }

    /// The disk is about to fail. If its resource is idle, DRBD does not notice that yet.
    pub fn overlook(&mut self, id: BackingId) {
        let attached = self.world.disks.get(id).and_then(|backing| backing.attached);
        if attached.is_some_and(|(index, _)| self.clusters[index].runs.is_empty()) {
            self.overlooked.insert(id);
        }
    }

    fn notice_failures(&mut self, index: usize) {
        let attached = |id: &BackingId| self.world.disks.get(*id)?.attached.filter(|(of, _)| *of == index);
        let noticed = Vec::from_iter(self.overlooked.iter().copied().filter(|id| attached(id).is_some()));
        self.overlooked.retain(|id| !noticed.contains(id));
        noticed.into_iter().for_each(|id| self.fail_backing(id));
    }

    /// One write finds no space on these copies of a resource. Their metadata can still be written.
    pub fn fail_write(&mut self, ids: &[BackingId]) {
        let attached: Vec<_> = ids.iter().filter_map(|id| self.world.disks.get(*id)?.attached).collect();
        let boxes: Vec<_> = attached.iter().map(|(_, at)| *at).collect();
        let Some(&(index, _)) = attached.first() else { return };
        self.with(index, |cluster, world| cluster.write_failed(&boxes, world));
        let resource = self.clusters[index].name.clone();
        boxes.iter().for_each(|at| self.passes(*at, &resource));
        self.with(index, |cluster, world| boxes.iter().for_each(|at| cluster.disk_failed(*at, world)));
    }

    /// Some resync or comparison goes on, or waits for another.
    pub fn is_syncing(&self) -> bool {
        self.clusters.iter().any(|cluster| !cluster.runs.is_empty() || !cluster.checks.is_empty())
    }

    /// The disk is back with what it held. The next adjust attaches it.
    pub fn mend_backing(&mut self, id: BackingId) {
        if let Some(backing) = self.world.disks.get_mut(id) {
            backing.failed = false;
        }
    }

    /// `drbdmeta create-md`: metadata as if nothing ever was there.
    pub fn create_md(&mut self, id: BackingId, peers: Peers) -> Result<(), StepError> {
        let words = match self.world.disks.get_mut(id) {
            None => "open failed: No such file or directory",
            Some(backing) if backing.attached.is_some() => "Device is configured!",
            Some(backing) if backing.failed => "md write failed: Input/output error",
            Some(backing) => {
                (backing.md, backing.md_end_kib) = (Some(Md::new(peers)), backing.size_kib);
                return Ok(());
            }
        };
        Err(failed("drbdmeta", "create-md", 20, words))
    }

    /// `drbdadm adjust`, with this file. `me` is the box's host name, `names` finds a host's box, `backing` a
    /// device by its path.
    pub fn adjust(
        &mut self,
        at: BoxId,
        res_text: &str,
        names: &dyn Fn(&str) -> Option<BoxId>,
        me: &str,
        backing: &dyn Fn(&str) -> Option<BackingId>,
    ) -> Result<(), StepError> {
        let nine = self.world.nine;
        let adjust = "drbdadm adjust";
        let conf = res::parse(res_text, nine).map_err(|words| failed(adjust, "", 10, &words))?;
        let name = conf.resource.as_str();
        let wanted = match Wanted::read(&conf, at, me, nine, names, backing) {
            Some(wanted) => wanted.map_err(|words| failed(adjust, name, 10, &words))?,
            None => {
                let words = format!("'{name}' not defined in your config (for this host).");
                return Err(failed(adjust, name, 1, &words));
            }
        };
        let minor = wanted.me.minor;
        let taken = |cluster: &Cluster| cluster.nodes.get(&at).is_some_and(|node| node.minor == minor);
        if let Some(node) = self.find(name).and_then(|index| self.clusters.get(index)?.nodes.get(&at)) {
            if node.minor != minor {
                let found = node.minor;
                return Err(refused(format!(
                    "{name} has minor {found} in the kernel, not {minor}: left alone"
                )));
            }
        } else if self.clusters.iter().any(taken) {
            let words = "Failure: (161) Minor or volume exists already (delete it first)";
            return Err(failed(adjust, name, 10, words));
        }
        let index = self.find(name).unwrap_or_else(|| {
            let index = self.clusters.len();
            self.clusters.push(Cluster { index, name: name.to_owned(), ..Cluster::default() });
            self.names.insert(name.to_owned(), index);
            index
        });
        let answer = self.with(index, |cluster, world| cluster.adjust(&wanted, world));
        answer.map_or(Ok(()), |answer| answer.map_err(|words| failed(adjust, name, 1, &words)))
    }

    /// `drbdsetup forget-peer` for each of these, where a disk is attached.
    pub fn forget(&mut self, at: BoxId, resource: &str, node_ids: &[u8]) {
        let Some(index) = self.find(resource).filter(|_| !node_ids.is_empty()) else { return };
        self.with(index, |cluster, world| {
            let backing = cluster.nodes.get(&at).and_then(|node| node.backing);
            if let Some(md) = world.disks.md_mut(backing) {
                md.slots.retain(|slot| !node_ids.contains(&slot.id));
            }
            cluster.settle(world);
        });
    }

    /// Makes the first copy UpToDate, as `edge/drbd.rs` does.
    pub fn seed(&mut self, at: BoxId, resource: &str, how: SeedHow) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let node = self.clusters.get(index).and_then(|cluster| cluster.nodes.get(&at));
        let mine = node.map(|node| node.disk).unwrap_or_default();
        if how == SeedHow::Survivor {
            let is_closed = self.look(at, resource).is_some_and(|found| guard::is_closed(&found.as_one()));
            return if is_closed { self.outdate_peer(index, at, resource) } else { Ok(()) };
        }
        if mine == DiskState::UpToDate {
            return Ok(());
        }
        if how == SeedHow::Outdated {
            if !self.look(at, resource).is_some_and(|found| found.as_one().is_outdated_everywhere()) {
                return Err(refused(format!(
                    "the copies of {resource} are no longer all Outdated and unused"
                )));
            }
            self.with(index, |cluster, world| cluster.invalidate_peers(at, world));
            return self.force_up_to_date(index, at, resource);
        }
        let old = how == SeedHow::Only && matches!(mine, DiskState::Outdated | DiskState::Consistent);
        if mine != DiskState::Inconsistent && !old {
            return Err(refused(format!(
                "{resource} is {mine} here: this copy cannot be the initial sync source"
            )));
        }
        let has_data = |disk: &DiskState| {
            matches!(disk, DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated)
        };
        let told =
            |link: &&super::cluster::Link| self.world.nine || link.state != ConnectionState::StandAlone;
        let mut disks = node.iter().flat_map(|node| &node.links).filter(told).map(|link| link.disk);
        if let Some(peer) = disks.find(has_data) {
            return Err(refused(format!(
                "{resource} is {peer} on a peer, so this copy cannot be the initial sync source: it \
                 resyncs from there"
            )));
        }
        match how {
            SeedHow::ClearBitmap => {
                let answer = self.with(index, |cluster, world| cluster.clear_bitmap(at, world));
                done("drbdadm new-current-uuid --clear-bitmap", resource, answer.unwrap_or(Ok(())))
            }
            SeedHow::Force | SeedHow::Only | SeedHow::Outdated | SeedHow::Survivor => {
                self.force_up_to_date(index, at, resource)
            }
        }
    }

    fn force_up_to_date(&mut self, index: usize, at: BoxId, resource: &str) -> Result<(), StepError> {
        let answer = self.with(index, |cluster, world| cluster.force_primary(at, world));
        done("drbdadm primary --force", resource, answer.unwrap_or(Ok(())))?;
        self.passes(at, resource);
        match self.demote(at, resource) {
            Err(error) if error.class == StepClass::Busy => Ok(()),
            result => result,
        }
    }

    fn outdate_peer(&mut self, index: usize, at: BoxId, resource: &str) -> Result<(), StepError> {
        let answer = self.with(index, |cluster, world| cluster.promote_survivor(at, world));
        done("drbdadm primary", resource, answer.unwrap_or(Ok(())))?;
        self.passes(at, resource);
        self.demote(at, resource)
    }

    /// What `holdfast guard --shutdown` does with a resource. A connected peer's events tell of the end of the link.
    pub fn leave(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let (index, found) =
            (self.needed(at, resource)?, self.look(at, resource).unwrap_or_default().as_one());
        self.demote(at, resource)?;
        let peers = self.clusters.get(index).map(|cluster| cluster.live_peers(at, &self.world));
        for peer in peers.into_iter().flatten() {
            let Some(mut seen) = self.look(peer, resource) else { continue };
            self.passes(peer, resource);
            seen.peers.values_mut().for_each(|link| link.connection = ConnectionState::TearDown);
            self.passing.push((peer, seen));
        }
        if guard::has_only_disk(&found) {
            self.with(index, |cluster, world| cluster.stand_alone(at, world));
            self.outdate_peer(index, at, resource)?;
        }
        self.down(at, resource, found.device().map_or(0, |device| device.minor))
    }

    /// The role changes of `edge/drbd/format.rs`. The model's data have no file systems.
    pub fn format(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        self.promote(at, resource)?;
        self.passes(at, resource);
        self.demote(at, resource)
    }

    /// `drbdadm primary`. Where a peer is silent this refuses at once with a timeout and makes its loss
    /// noticed soon; the real command takes that long (`answers_ms`) and then succeeds. Where 8.4 has to ask
    /// its handler first, see `promotion_waits`.
    pub fn promote(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.promote(at, false, world));
        done("drbdadm primary", resource, answer.unwrap_or(Ok(())))
    }

    /// Whether `drbdadm primary` waits for the handler `fence-peer` (8.4); where it has to ask, it begins to.
    /// `promote` has the outcome once this is false.
    pub fn promotion_waits(&mut self, at: BoxId, resource: &str) -> bool {
        let Ok(index) = self.needed(at, resource) else { return false };
        self.with(index, |cluster, world| cluster.promotion_waits(at, world)).unwrap_or(false)
    }

    /// Whoever waited on this box for a promotion is gone; the kernel goes on with it.
    pub fn unheard(&mut self, at: BoxId) {
        self.clusters.iter_mut().for_each(|cluster| cluster.unheard(at));
    }

    /// A frozen Primary met a peer that had restarted, and began a generation that nobody had granted: if
    /// they part before the resync and the other is granted it, the two differ for good though nothing is
    /// lost.
    pub fn is_ungranted(&self) -> bool {
        self.world.ungranted
    }

    /// The runs of `fence-peer` that the kernels have begun since the last call. One that is never answered
    /// is given up.
    pub fn helper_calls(&mut self) -> Vec<HelperCall> {
        std::mem::take(&mut self.world.calls)
    }

    /// A run of `fence-peer` ended with this exit code. It may be late; one that nobody waits for does
    /// nothing.
    pub fn helper_answered(&mut self, id: u64, code: u8) {
        for index in 0..self.clusters.len() {
            let mine = |node: &super::cluster::Node| node.helpers.iter().any(|helper| helper.id == id);
            if self.clusters.get(index).is_some_and(|cluster| cluster.nodes.values().any(mine)) {
                self.with(index, |cluster, world| cluster.helper_answered(id, code, world));
            }
        }
    }

    /// `drbdadm disconnect`: it stands alone then. On 8.4 a Primary that is not sure of its peer asks its
    /// handler again.
    pub fn disconnect(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.stand_alone(at, world));
        answer.map_or(Ok(()), |answer| {
            answer.map_err(|words| failed("drbdadm disconnect", resource, 11, &words))
        })
    }

    /// `drbdadm connect`, for links that stand alone.
    pub fn connect(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.try_again(at, world));
        done("drbdadm connect", resource, answer.unwrap_or(Ok(())))
    }

    /// `drbdsetup connect` or `disconnect`, for one link that is not connected.
    pub fn link(&mut self, at: BoxId, resource: &str, node_id: u8, on: bool) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        self.with(index, |cluster, world| cluster.switch_link(at, node_id, on, world));
        Ok(())
    }

    /// 9: this box has no disk, and a copy has lost one of two Primaries since then.
    pub fn reads_bypassed_copy(&self, at: BoxId, resource: &str, since_ms: u64) -> bool {
        let Some(cluster) = self.find(resource).map(|index| &self.clusters[index]) else { return false };
        cluster.nodes.get(&at).is_some_and(|node| node.backing.is_none())
            && cluster.nodes.values().any(|node| node.lost_one_of_two_ms >= Some(since_ms))
    }

    /// 9: `drbdsetup disconnect --force` and `connect` of one link.
    pub fn reconnect(&mut self, at: BoxId, resource: &str, node_id: u8) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        self.with(index, |cluster, world| {
            let link =
                cluster.nodes.get(&at).and_then(|node| node.links.iter().find(|link| link.id == node_id));
            if let Some(peer) = link.and_then(|link| link.peer) {
                cluster.disconnect(at, peer, ConnectionState::Connecting, world);
            }
            cluster.settle(world);
        });
        Ok(())
    }

    /// `drbdsetup resource-options --quorum=32`
    pub fn drop_quorum(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        self.set_options(at, resource, |options| options.out_of_reach = true)
    }

    /// `drbdsetup resource-options --quorum=1`, and then `--quorum=majority`
    pub fn regain_quorum(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        self.set_options(at, resource, |options| options.majority = false)?;
        self.set_options(at, resource, |options| options.majority = true)
    }

    /// `drbdsetup resource-options --quorum-minimum-redundancy=majority`, or `off`
    pub fn strict_quorum(&mut self, at: BoxId, resource: &str, on: bool) -> Result<(), StepError> {
        self.set_options(at, resource, |options| options.redundancy = on)
    }

    fn set_options(
        &mut self,
        at: BoxId,
        resource: &str,
        set: impl Fn(&mut Options),
    ) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        self.with(index, |cluster, world| {
            cluster.nodes.entry(at).and_modify(|node| set(&mut node.options));
            cluster.settle(world);
        });
        Ok(())
    }

    /// `drbdadm detach --force`: the replica is let go of, even if it is the last.
    pub fn detach_by_force(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.tear_off(at, world));
        done("drbdadm detach --force", resource, answer.unwrap_or(Ok(())))
    }

    /// `drbdadm resume-io`: frozen I/O goes on, or fails where there is no data. Nothing if it is not frozen.
    pub fn resume_io(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.resume_io(at, world));
        done("drbdadm resume-io", resource, answer.unwrap_or(Ok(())))
    }

    /// 9: `drbdsetup net-options --fencing`, on for the node ids in these bits and off for the others.
    pub fn fence(&mut self, at: BoxId, resource: &str, node_ids: u32) {
        let Some(index) = self.find(resource) else { return };
        self.with(index, |cluster, _| {
            let links = cluster.nodes.get_mut(&at).into_iter().flat_map(|node| &mut node.links);
            links.for_each(|link| link.fenced = node_ids >> link.id & 1 == 1);
        });
    }

    /// `drbdadm secondary`
    pub fn demote(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        self.step_down(at, resource, false)
    }

    /// `drbdadm secondary --force`: openers get errors until they close. Only on 9.
    pub fn force_secondary(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        if !self.world.nine {
            return Err(failed("drbdadm secondary --force", resource, 20, "unrecognized option '--force'"));
        }
        self.step_down(at, resource, true)
    }

    fn step_down(&mut self, at: BoxId, resource: &str, force: bool) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.demote(at, force, world));
        done("drbdadm secondary", resource, answer.unwrap_or(Ok(())))
    }

    /// Takes over larger LVs, as `edge/drbd.rs` does: what 8.4 wants to be Primary for it is Primary for a
    /// moment.
    pub fn resize(&mut self, at: BoxId, resource: &str, size: NewSize) -> Result<(), StepError> {
        self.resize_now(at, resource, size)
            .or_else(|error| if too_early(&error) { Ok(()) } else { Err(error) })
    }

    fn resize_now(&mut self, at: BoxId, resource: &str, size: NewSize) -> Result<(), StepError> {
        let first = self.resize_as_it_is(at, resource, size);
        if !first.as_ref().is_err_and(needs_primary) {
            return first;
        }
        self.promote(at, resource)?;
        self.passes(at, resource);
        let resized = self.resize_as_it_is(at, resource, size);
        match self.demote(at, resource) {
            Err(error) if error.class == StepClass::Busy => resized,
            result => result.and(resized),
        }
    }

    /// `pause-sync` and `resume-sync`, with all peers.
    pub fn pause_sync(&mut self, at: BoxId, resource: &str, on: bool) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        self.with(index, |cluster, world| cluster.pause_sync(at, on, world));
        Ok(())
    }

    /// `drbdsetup verify`
    pub fn verify(&mut self, at: BoxId, resource: &str, range: Option<VerifyRange>) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.verify(at, range, world));
        done("drbdsetup verify", resource, answer.unwrap_or(Ok(())))
    }

    /// `drbdadm invalidate-remote`; 8.4 sends all.
    pub fn invalidate_remote(&mut self, at: BoxId, resource: &str) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.invalidate_remote(at, world));
        done("drbdadm invalidate-remote", resource, answer.unwrap_or(Ok(())))
    }

    /// Some of what the box's replica holds is not what was written, and nothing says so.
    pub fn rot(&mut self, at: BoxId, resource: &str, spot: Spot) {
        let backing = self
            .needed(at, resource)
            .ok()
            .and_then(|index| self.clusters.get(index)?.nodes.get(&at)?.backing);
        if let Some(backing) = backing.and_then(|id| self.world.disks.get_mut(id)) {
            backing.rotten_kib[spot as usize] += 24;
        }
    }

    /// `drbdadm resize`
    pub fn resize_as_it_is(&mut self, at: BoxId, resource: &str, size: NewSize) -> Result<(), StepError> {
        let index = self.needed(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.resize(at, size, world));
        answer
            .map_or(Ok(()), |answer| answer.map_err(|words| failed("drbdsetup resize", resource, 10, &words)))
    }

    /// Whether the last resize of this resource had to expose live metadata, since the device filled its LV as those
    /// of older versions do: one page of it, or all new space if the device is not pinned.
    pub fn resyncs_old_metadata(&self, at: BoxId, resource: Option<&str>) -> bool {
        let cluster = resource.and_then(|name| self.clusters.get(*self.names.get(name)?));
        cluster.is_some_and(|cluster| cluster.ends_in_old_metadata(at, &self.world))
    }

    /// `drbdsetup down`, if it has this minor. Ok if the kernel has no such resource.
    pub fn down(&mut self, at: BoxId, resource: &str, minor: u32) -> Result<(), StepError> {
        let Ok(index) = self.needed(at, resource) else { return Ok(()) };
        let found = self.clusters.get(index).and_then(|c| c.nodes.get(&at)).map(|node| node.minor);
        if let Some(found) = found.filter(|found| *found != minor) {
            return Err(refused(format!("{resource} has minor {found} now, not {minor}: left alone")));
        }
        self.demote(at, resource)?;
        let answer = self.with(index, |cluster, world| cluster.down(at, world));
        answer.map_or(Ok(()), |answer| answer.map_err(|words| failed("drbdsetup down", resource, 11, &words)))
    }

    /// open(O_RDWR). With DRBD 9 and auto-promote it makes the box Primary; as with `promote`, a silent peer
    /// makes it fail at once where it would wait.
    pub fn open(&mut self, at: BoxId, resource: &str) -> Result<(), OpenError> {
        let index = self.find(resource).ok_or(OpenError::Gone)?;
        let answer = self.with(index, |cluster, world| cluster.open(at, world));
        answer.unwrap_or(Err(OpenError::Gone))
    }

    /// close(): what opening made Primary is Secondary again after the last one.
    pub fn close(&mut self, at: BoxId, resource: &str) {
        if let Some(index) = self.find(resource) {
            self.with(index, |cluster, world| cluster.close(at, world));
        }
    }

    /// One synced write: a child of what was there, on all replicas that take writes. Ok only if all of them
    /// have it.
    pub fn write(&mut self, at: BoxId, resource: &str) -> Result<Version, IoError> {
        let index = self.find(resource).ok_or(IoError::Gone)?;
        self.timed(index, |cluster, world| cluster.write(at, world)).ok_or(IoError::Gone)?
    }

    /// One write in whose middle the power of `at` is cut: it reaches only these boxes, and nobody is told.
    /// `power_off` is to follow. None: there was nothing to be written.
    pub fn write_torn(
        &mut self,
        at: BoxId,
        resource: &str,
        reaches: &dyn Fn(BoxId) -> bool,
    ) -> Option<Version> {
        let index = self.find(resource)?;
        self.timed(index, |cluster, world| cluster.write_torn(at, reaches, world))?
    }

    /// One read.
    pub fn read(&self, at: BoxId, resource: &str) -> Result<Version, IoError> {
        let cluster = self.find(resource).and_then(|index| self.clusters.get(index)).ok_or(IoError::Gone)?;
        cluster.read(at, &self.world)
    }

    /// Whether `older` is `newer` or was there before it.
    pub fn descends(&self, newer: Version, older: Version) -> bool {
        self.world.versions.descends(newer, older)
    }

    /// The network between two boxes works, or not.
    pub fn wire(&mut self, a: BoxId, b: BoxId, up: bool, now_ms: u64) {
        self.world.now_ms = self.world.now_ms.max(now_ms);
        let pair = (a.min(b), a.max(b));
        let changed = if up { self.world.cut.remove(&pair) } else { self.world.cut.insert(pair) };
        if changed {
            self.with_all(
                |cluster| cluster.nodes.contains_key(&a) && cluster.nodes.contains_key(&b),
                |cluster, world| {
                    cluster.try_soon(a, b, world);
                    cluster.settle(world);
                },
            );
        }
    }

    /// The power of a box is cut: its kernel forgets all, its disks keep what they hold.
    pub fn power_off(&mut self, at: BoxId) {
        self.with_all(
            |cluster| cluster.nodes.contains_key(&at),
            |cluster, world| {
                cluster.lose_cache(at, world);
                cluster.forget(at, world);
                cluster.settle(world);
            },
        );
    }

    /// It is so late now. What is due by that comes with [`Kernels::tick`].
    pub fn set_clock(&mut self, now_ms: u64) {
        self.world.now_ms = self.world.now_ms.max(now_ms);
    }

    /// Time goes on: losses are noticed, links are made, resyncs end.
    pub fn tick(&mut self, now_ms: u64) {
        self.set_clock(now_ms);
        let due: BTreeSet<usize> =
            self.wakes.range(..=(self.world.now_ms, usize::MAX)).map(|(_, index)| *index).collect();
        for index in due {
            self.with(index, Cluster::tick);
        }
    }

    /// When `tick` has something to do.
    pub fn next_wake_ms(&self) -> Option<u64> {
        self.wakes.first().map(|(at_ms, _)| *at_ms)
    }

    /// When a command that asks all peers would be answered, at the earliest; later than now if a peer is
    /// silent.
    pub fn answers_ms(&self, at: BoxId, resource: &str) -> Option<u64> {
        self.clusters.get(self.find(resource)?)?.answers_ms(at, &self.world)
    }

    /// The resources of which events have told something since the last call.
    pub fn take_changed(&mut self) -> Vec<(BoxId, String)> {
        let mut found = Vec::new();
        for index in std::mem::take(&mut self.told) {
            let Some(cluster) = self.clusters.get_mut(index) else { continue };
            for at in std::mem::take(&mut cluster.changed) {
                if let Some(node) = cluster.nodes.get_mut(&at) {
                    node.changed = false;
                }
                found.push((at, cluster.name.clone()));
            }
        }
        found
    }

    fn passes(&mut self, at: BoxId, resource: &str) {
        let now = self.look(at, resource);
        self.passing.extend(now.map(|now| (at, now)));
    }

    /// What was so for a moment since the last call, and was told before what [`Kernels::take_changed`]
    /// names.
    pub fn take_passing(&mut self) -> Vec<(BoxId, Resource)> {
        std::mem::take(&mut self.passing)
    }

    /// The resyncs that began to overwrite a consistent copy since the last call: box, resource and KiB.
    pub fn take_resyncs(&mut self) -> Vec<(BoxId, String, u64)> {
        std::mem::take(&mut self.world.resyncs)
    }

    /// What the events of one box add up to, of one resource.
    pub fn look(&self, at: BoxId, resource: &str) -> Option<Resource> {
        self.clusters.get(self.find(resource)?)?.look(at, &self.world)
    }

    /// What the events of one box add up to.
    pub fn look_all(&self, at: BoxId) -> BTreeMap<String, Resource> {
        let all = self.clusters.iter().filter_map(|cluster| cluster.look(at, &self.world));
        all.map(|resource| (resource.name.clone(), resource)).collect()
    }

    /// Sizes from sysfs; with 8.4 what is out of sync from /proc/drbd.
    pub fn counters(&self, at: BoxId) -> BTreeMap<u32, Counters> {
        self.clusters.iter().flat_map(|cluster| cluster.counters(at, &self.world)).collect()
    }

    /// One replica; None without metadata.
    pub fn replica(&self, id: BackingId) -> Option<ReplicaView> {
        let backing = self.world.disks.get(id)?;
        let md = backing.md.as_ref()?;
        let cluster = backing.attached.and_then(|(index, at)| Some((self.clusters.get(index)?, at)));
        Some(ReplicaView {
            content: backing.content,
            consistent: md.consistent,
            up_to_date: md.up_to_date,
            attached: cluster.map(|(cluster, at)| (at, cluster.name.clone())),
        })
    }

    /// What an LV holds, with metadata or without.
    pub fn content(&self, id: BackingId) -> Option<Version> {
        self.world.disks.get(id).map(|backing| backing.content)
    }

    /// How a resource is used on a box.
    pub fn used(&self, at: BoxId, resource: &str) -> Option<UseView> {
        self.clusters.get(self.find(resource)?)?.used(at)
    }

    /// All resources on all boxes whose kernels have them.
    pub fn uses(&self) -> impl Iterator<Item = (BoxId, &str, UseView)> {
        self.clusters.iter().flat_map(|cluster| {
            let boxes = cluster.nodes.keys();
            boxes.filter_map(|at| Some((*at, cluster.name.as_str(), cluster.used(*at)?)))
        })
    }

    /// Where a resource is Primary.
    pub fn primaries(&self, resource: &str) -> impl Iterator<Item = BoxId> {
        let cluster = self.find(resource).and_then(|index| self.clusters.get(index));
        let nodes = cluster.into_iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter(|(_, node)| node.role == Role::Primary).map(|(at, _)| *at)
    }

    fn find(&self, resource: &str) -> Option<usize> {
        self.names.get(resource).copied()
    }

    /// The cluster of a resource that this box has.
    fn needed(&self, at: BoxId, resource: &str) -> Result<usize, StepError> {
        let here = |index: &usize| self.clusters.get(*index).is_some_and(|c| c.nodes.contains_key(&at));
        let text = format!("the kernel has no resource {resource}");
        self.find(resource).filter(here).ok_or(StepError { class: StepClass::Gone, text })
    }

    /// Does something to a cluster and keeps in mind that it may have something to tell.
    fn with<T>(&mut self, index: usize, act: impl FnOnce(&mut Cluster, &mut World) -> T) -> Option<T> {
        self.notice_failures(index);
        let quiet = self.clusters.get(index)?.changed.is_empty();
        let result = self.timed(index, act);
        if quiet && !self.clusters[index].changed.is_empty() {
            self.told.push(index);
        }
        result
    }

    /// Does something to a cluster and keeps in mind when it is to be woken.
    fn timed<T>(&mut self, index: usize, act: impl FnOnce(&mut Cluster, &mut World) -> T) -> Option<T> {
        let cluster = self.clusters.get_mut(index)?;
        if let Some(at_ms) = cluster.wake {
            self.wakes.remove(&(at_ms, index));
        }
        let result = act(cluster, &mut self.world);
        self.wakes.extend(cluster.wake.map(|at_ms| (at_ms, index)));
        Some(result)
    }

    fn with_all(&mut self, which: impl Fn(&Cluster) -> bool, act: impl Fn(&mut Cluster, &mut World)) {
        for index in 0..self.clusters.len() {
            if self.clusters.get(index).is_some_and(&which) {
                self.with(index, &act);
            }
        }
    }
}

//! Sizes: what two kernels agree on, `resize`, and the part of an LV behind its device.

use std::ops::Range;

use holdfast_model::{
    drbd::{DiskState, ReplicationState, Role},
    step::NewSize,
    values::size::Size,
};

use super::{
    cluster::{Cluster, Link, World},
    disk::JUST_CREATED,
    kernels::Kernels,
    types::{BackingId, BoxId},
};

fn in_kib(range: Range<Size>) -> Range<u64> {
    range.start.bytes() / 1024..range.end.bytes() / 1024
}

impl Kernels {
    /// This part of an LV holds whatever was on the disk before.
    pub fn soil(&mut self, id: BackingId, range: Range<Size>) {
        if let Some(backing) = self.world.disks.get_mut(id) {
            backing.soiled.push(in_kib(range));
        }
    }

    /// Zeroes a part of an LV, below DRBD. False: that destroyed data or metadata.
    pub fn zero(&mut self, id: BackingId, range: Range<Size>) -> bool {
        let Range { start, end } = in_kib(range);
        let Some(backing) = self.world.disks.get_mut(id).filter(|_| start < end) else { return true };
        let rests = backing
            .soiled
            .iter()
            .flat_map(|old| [old.start..old.end.min(start), old.start.max(end)..old.end]);
        backing.soiled = rests.filter(|rest| !rest.is_empty()).collect();
        backing.md.as_ref().is_none_or(|md| md.size_kib <= start)
            && end <= backing.md_start_kib(backing.md_end_kib, self.world.nine)
    }

    /// Moves the metadata of a detached LV to its end, if it is found at `old_end`.
    pub fn move_metadata(&mut self, id: BackingId, old_end: Size) {
        let detached = self.world.disks.get_mut(id).filter(|backing| backing.attached.is_none());
        if let Some(backing) = detached.filter(|backing| backing.md_end_kib == old_end.bytes() / 1024) {
            backing.move_md(self.world.nine);
        }
    }

    /// The invariant that a command has broken without an error, and how.
    pub fn take_damage(&mut self) -> Option<(u8, &'static str)> {
        self.world.damage.take()
    }
}

impl Cluster {
    /// The largest device that this box's LV and pin allow. None: it has no disk.
    fn usable_kib(&self, at: BoxId, world: &World) -> Option<u64> {
        let node = self.nodes.get(&at)?;
        Some(world.disks.get(node.backing?)?.usable_kib(world.nine).min(node.pin_kib.unwrap_or(u64::MAX)))
    }

    /// See [`Kernels::resyncs_old_metadata`].
    pub(super) fn ends_in_old_metadata(&self, at: BoxId, world: &World) -> bool {
        let Some(node) = self.nodes.get(&at) else { return false };
        let old = node.backing.and_then(|id| world.disks.get(id)?.soiled.last());
        node.pin_kib.is_none() || old.is_some_and(|old| old.start + 4 == node.size_kib)
    }

    /// `adjust` sets a pin that changes no size, and removes one that the file lacks. If DRBD refuses, the edge does
    /// the rest without it.
    pub(super) fn adjust_pin(&mut self, at: BoxId, pin_kib: Option<u64>, world: &mut World) {
        let Some(node) = self.nodes.get(&at).filter(|node| node.pin_kib != pin_kib) else { return };
        if pin_kib.is_none_or(|pin| pin == node.size_kib) {
            let pin = pin_kib.map(|kib| Size(kib * 1024));
            drop(self.resize_anyway(at, NewSize { pin, ..NewSize::default() }, world));
        }
    }

    fn is_fresh(&self, at: BoxId, world: &World) -> bool {
        let md = self.nodes.get(&at).and_then(|node| node.md(&world.disks));
        md.is_none_or(|md| md.current == JUST_CREATED)
    }

    /// Two that connect have one size. False: one's data does not fit on the other.
    pub(super) fn agree_on_size(&mut self, a: BoxId, b: BoxId, world: &mut World) -> bool {
        let size = |at: BoxId| self.nodes.get(&at).map_or(0, |node| node.size_kib);
        let agreed = match (self.usable_kib(a, world), self.usable_kib(b, world)) {
            (None, None) => return true,
            (Some(_), None) => self.through_diskless(a, b, world),
            (None, Some(_)) => self.through_diskless(b, a, world),
            (Some(fits_a), Some(fits_b)) => {
                let agreed = match (self.is_fresh(a, world), self.is_fresh(b, world)) {
                    (true, true) => size(a).min(size(b)),
                    (false, true) => size(a),
                    (true, false) => size(b),
                    (false, false) => size(a).max(size(b)),
                };
                if agreed > fits_a.min(fits_b) {
                    return false;
                }
                let pin_kib = [a, b].iter().filter_map(|at| self.nodes.get(at)?.pin_kib).min();
                self.set_pins(&[a, b], pin_kib);
                agreed
            }
        };
        let shrinks = |at: BoxId| {
            self.nodes
                .get(&at)
                .is_some_and(|n| n.backing.is_none() && n.role == Role::Primary && agreed < n.size_kib)
        };
        if shrinks(a) || shrinks(b) {
            return false;
        }
        let mut all = self.component(a, world);
        all.extend(self.component(b, world));
        let fits: Vec<u64> = all.iter().filter_map(|at| self.usable_kib(*at, world)).collect();
        // Who lost its disk still counts with the size that it had.
        let there = |at: &BoxId| {
            let Some(node) = self.nodes.get(at) else { return true };
            let linked = |link: &Link| link.client || link.peer.is_some_and(|peer| all.contains(&peer));
            (node.client || node.backing.is_some()) && node.links.iter().all(linked)
        };
        let grown = fits.iter().copied().min().filter(|_| world.nine && all.iter().all(there));
        self.set_size(all.into_iter(), grown.unwrap_or(agreed).max(agreed), world);
        true
    }

    /// What replicas agree on that so far only a diskless box connects: what fits on all, while nothing is on
    /// them.
    fn through_diskless(&self, diskful: BoxId, diskless: BoxId, world: &World) -> u64 {
        let size = self.nodes.get(&diskful).map_or(0, |node| node.size_kib);
        if !self.is_fresh(diskful, world) {
            return size;
        }
        let others = self.component(diskless, world);
        others
            .into_iter()
            .filter_map(|at| self.usable_kib(at, world))
            .min()
            .map_or(size, |fits| fits.min(size))
    }

    /// A replica with data never becomes smaller by whom it meets. A diskless box does (receive_sizes of
    /// 9.2.18). None becomes larger than its disk (drbd_new_dev_size).
    fn set_size(&mut self, boxes: impl Iterator<Item = BoxId>, size_kib: u64, world: &mut World) {
        for at in boxes {
            let size_kib = self.usable_kib(at, world).map_or(size_kib, |fits| fits.min(size_kib));
            if let Some(node) = self.nodes.get_mut(&at)
                && (node.disk < DiskState::Outdated || node.size_kib < size_kib)
            {
                node.size_kib = size_kib;
                if let Some(backing) = node.backing.and_then(|id| world.disks.get_mut(id)) {
                    backing.move_md(world.nine);
                }
            }
        }
    }

    fn set_pins(&mut self, boxes: &[BoxId], pin_kib: Option<u64>) {
        for (_, node) in self.nodes.iter_mut().filter(|(at, _)| boxes.contains(at)) {
            node.pin_kib = pin_kib;
        }
    }

    fn size_kib(&self, at: BoxId, nr: u16) -> u64 {
        self.more_kib.get(&nr).copied().or_else(|| Some(self.nodes.get(&at)?.size_kib)).unwrap_or_default()
    }

    /// As the edge does it: a device that has the size is left alone.
    pub(super) fn resize(&mut self, at: BoxId, size: NewSize, world: &mut World) -> Result<(), String> {
        let is_done = size.pin.is_some_and(|pin| pin.bytes() / 1024 <= self.size_kib(at, size.device_nr));
        if is_done { Ok(()) } else { self.resize_anyway(at, size, world) }
    }

    /// `drbdsetup resize`.
    fn resize_anyway(&mut self, at: BoxId, size: NewSize, world: &mut World) -> Result<(), String> {
        let Some(node) = self.nodes.get(&at) else { return Err("(127) Device minor not allocated".into()) };
        if node.backing.is_none() {
            return Err("Failure: (138) Device does not have a disk-config".into());
        }
        let secondary = |link: &Link| link.is_up() && link.role == Role::Secondary;
        if !world.nine && node.role == Role::Secondary && node.links.iter().any(secondary) {
            return Err("Failure: (131) Need one Primary node to resize.".into());
        }
        // DRBD 9 agrees on a size with all that it takes for connected (`change_cluster_wide_device_size`).
        if self.waits(at) {
            return Err("State change failed: (-23) Timeout in operation".into());
        }
        let all: Vec<_> = self.component(at, world).into_iter().collect();
        if self.runs.iter().any(|run| all.contains(&run.source) || all.contains(&run.target)) {
            return Err("Failure: (130) Resize not allowed during resync.".into());
        }
        let (nr, pin_kib) = (size.device_nr, size.pin.map(|pin| pin.bytes() / 1024));
        // 8.4 remembers how much room its peer had, and tells it of the new size afterwards.
        let alone = node.options.nobody || size.alone || !world.nine && pin_kib.is_some();
        let old = self.size_kib(at, nr);
        let missing = all
            .iter()
            .filter_map(|at| self.nodes.get(at))
            .flat_map(|node| &node.links)
            .any(|link| !link.client && link.repl != ReplicationState::Established);
        let nodes = all.iter().filter_map(|at| self.nodes.get(at));
        let below: Vec<_> = nodes.filter_map(|n| n.more.get(&nr).map_or(n.backing, |v| v.backing)).collect();
        let fits = below.iter().filter_map(|id| Some(world.disks.get(*id)?.usable_kib(world.nine)));
        let new = fits.chain(pin_kib).min().unwrap_or(0);
        let diskless =
            all.iter().filter_map(|at| self.nodes.get(at)).any(|n| n.backing.is_none() && !n.client);
        if nr == 0 {
            self.set_pins(&[at], pin_kib);
        }
        if (missing || diskless) && !alone || new <= old {
            return Ok(());
        }
        for id in below {
            let Some(backing) = world.disks.get_mut(id) else { continue };
            backing.move_md(world.nine);
            if size.clean && backing.soiled.iter().any(|range| range.start < new && old < range.end) {
                world.damage = Some((8, "new space that was not zeroed is declared equal"));
            }
        }
        if nr > 0 {
            self.more_kib.insert(nr, new);
            return Ok(());
        }
        self.set_pins(&all, pin_kib);
        self.set_size(all.iter().copied(), new, world);
        if !size.clean {
            self.grow_run(at, new - old, world);
        }
        self.settle(world);
        Ok(())
    }

    /// The new part goes from the Primary, or from where the lowest id is, to all others.
    fn grow_run(&mut self, at: BoxId, new_kib: u64, world: &mut World) {
        let all = self.component(at, world);
        let primary = all.iter().copied().find(|at| {
            self.nodes.get(at).is_some_and(|n| n.role == Role::Primary && n.disk == DiskState::UpToDate)
        });
        let Some(source) = primary.or_else(|| self.good(at, world).into_iter().min()) else { return };
        for target in self.good(source, world).into_iter().filter(|target| *target != source) {
            let id = self.nodes.get(&source).and_then(|node| node.link_to(target)).map_or(0, |link| link.id);
            let backing = self.nodes.get(&source).and_then(|node| node.backing);
            if let Some(md) = world.disks.md_mut(backing) {
                md.slot_mut(id).dirty_kib = new_kib;
            }
            self.start_run(source, target, false, world);
        }
    }
}

//! A replica comes and goes: attach, detach, disks that die.

use holdfast_model::{
    drbd::{DiskState, Role},
    mutant,
};

use super::{
    cluster::{Cluster, World},
    disk::Slot,
    types::{BackingId, BoxId},
};

impl Cluster {
    /// `drbdsetup attach`. The error is the tool's words.
    pub(super) fn attach(
        &mut self,
        at: BoxId,
        id: BackingId,
        path: &str,
        pin_kib: Option<u64>,
        world: &mut World,
    ) -> Result<(), String> {
        let Some(node) = self.nodes.get(&at) else { return Err("(127) Device minor not allocated".into()) };
        let (node_size, me) = (node.size_kib, node.me);
        let links: Vec<(u8, bool)> = node.links.iter().map(|link| (link.id, link.client)).collect();
        let refused = node.links.iter().any(|link| {
            let peer = link.peer.and_then(|peer| self.nodes.get(&peer));
            link.is_up() && peer.and_then(|peer| peer.link_to(at)).is_some_and(|link| link.client)
        });
        if refused {
            return Err(
                "State change failed: (-10) State change was refused by peer node: Probably this node is \
                        marked as intentional diskless on a peer"
                    .into(),
            );
        }
        if self.waits(at) {
            return Err("State change failed: (-23) Timeout in operation".into());
        }
        let current = world.disks.md(Some(id)).map(|md| md.current);
        let stale = node.exposed != 0 && current.is_some_and(|current| current != node.exposed);
        if node.role == Role::Primary && stale && !node.has_data() {
            return Err("Failure: (150) Can only attach to the data we lost last (see kernel log).".into());
        }
        let met = node.links.iter().any(|link| link.is_up());
        let nine = world.nine;
        let Some(backing) = world.disks.get_mut(id) else { return Err(no_such(path)) };
        let usable = backing.usable_kib(nine);
        if pin_kib.is_none() {
            backing.move_md(nine); // older versions rely on drbdmeta for that
        }
        let is_found = !backing.failed && backing.md_end_kib == backing.size_kib;
        let Some(md) = backing.md.as_mut().filter(|_| is_found) else {
            return Err("No valid meta data found".into());
        };
        let size_kib = match (md.size_kib, node_size) {
            (0, 0) => pin_kib.unwrap_or(usable),
            (0, size) | (size, _) => size,
        };
        if md.consistent && pin_kib.is_some_and(|pin| pin < md.size_kib) {
            world.damage = Some((9, "the device is truncated to the size in its file"));
        }
        if usable < size_kib || Some(usable) < pin_kib {
            return Err("(111) Low.dev. smaller than requested DRBD-dev. size.".into());
        }
        backing.attached = Some((self.index, at));
        for (peer, client) in links {
            md.slot_mut(peer).has_bitmap |= !client;
        }
        // `edge::drbd` does this before each attach.
        if !mutant::is("trust the quorum in the metadata") {
            md.members = 0;
        }
        let is_voter = |slot: &&Slot| slot.id != me && (slot.has_bitmap || slot.seen);
        let voters = md.slots.iter().filter(is_voter).fold(0, |bits, slot| bits | 1 << slot.id);
        let ran_alone = md.members & 1 << me != 0 && md.members & voters == 0;
        let restore = md.have_quorum && md.up_to_date && ran_alone && !met;
        let (crashed, lost_quorum) = (md.crashed, md.lost_quorum);
        let Some(node) = self.nodes.get_mut(&at) else { return Ok(()) };
        for link in node.links.iter_mut().filter(|link| !link.is_up()) {
            if md.slot(link.id).is_some_and(|slot| slot.outdated) {
                link.disk = DiskState::Outdated;
            }
        }
        node.restore_quorum = restore;
        node.crashed = crashed && (node.exposed == 0 || !nine); // 8.4 goes by what the metadata says
        node.lost_quorum = lost_quorum && !node.quorum;
        node.backing = Some(id);
        node.path = path.to_owned();
        node.client = false;
        (node.size_kib, node.pin_kib) = (size_kib, pin_kib);
        node.told_kib = size_kib;
        node.disk = DiskState::Negotiating;
        for peer in self.live_peers(at, world) {
            self.agree_on_size(at, peer, world);
        }
        self.settle(world);
        Ok(())
    }

    /// The replica is let go of, in order (`client`) or because its disk died. Its metadata keeps what it
    /// says.
    pub(super) fn detach(&mut self, at: BoxId, client: bool, world: &mut World) {
        if self.drop_disk(at, client, world) {
            self.bump(at, world);
        }
        self.settle(world);
    }

    /// The same before any peer hears of it. True: it is Primary, and goes on with a peer's copy.
    fn drop_disk(&mut self, at: BoxId, client: bool, world: &mut World) -> bool {
        for peer in
            self.nodes.get(&at).map_or(Vec::new(), |n| n.links.iter().filter_map(|l| l.peer).collect())
        {
            self.stop_run(at, peer, world);
        }
        let Some(node) = self.nodes.get_mut(&at) else { return false };
        let Some(backing) = node.release(&mut world.disks).and_then(|id| world.disks.get_mut(id)) else {
            node.client = client;
            return false;
        };
        let primary = node.role == Role::Primary;
        if let Some(md) = backing.md.as_mut() {
            md.crashed = node.crashed || primary && !client;
            md.up_to_date &= !(primary && client);
            node.lost_with = if node.disk == DiskState::UpToDate && !client { md.current } else { 0 };
            // `exposed_data_uuid` follows the metadata, and outlives the disk (`__drbd_uuid_set_current`).
            if world.nine && node.lost_with != 0 {
                node.exposed = node.lost_with;
            }
        }
        node.disk = DiskState::Diskless;
        node.client = client;
        node.path.clear();
        primary && node.links.iter().any(|link| link.disk == DiskState::UpToDate && link.is_up())
    }

    /// One write fails on these boxes, and none has heard of the others. 9: each that sees a Primary and a good peer
    /// notes that it is Outdated (`primary_and_data_present`). A Primary begins a generation, even if no copy is left
    /// to store it (`drbd_uuid_new_current`). [`Cluster::disk_failed`] is to follow.
    pub(super) fn write_failed(&mut self, boxes: &[BoxId], world: &mut World) {
        let mut primaries = Vec::new();
        for &at in boxes {
            let Some(node) = self.nodes.get(&at) else { continue };
            let links = || node.links.iter().filter(|link| link.is_up());
            let is_used = node.role == Role::Primary || links().any(|link| link.role == Role::Primary);
            let is_outdated = world.nine && is_used && links().any(|link| link.disk == DiskState::UpToDate);
            if let Some(md) = world.disks.md_mut(node.backing) {
                md.up_to_date &= !is_outdated;
            }
            primaries.extend(self.drop_disk(at, false, world).then_some(at));
        }
        for at in primaries {
            let is_unheard = world.nine && self.good(at, world).is_empty();
            match self.nodes.get_mut(&at) {
                Some(node) if is_unheard => node.exposed = world.new_id(),
                Some(_) | None => self.bump(at, world),
            }
        }
    }

    /// The disk below failed: DRBD lets go of it, and a Primary that hears of it begins a new generation
    /// elsewhere at once.
    pub(super) fn disk_failed(&mut self, at: BoxId, world: &mut World) {
        self.detach(at, false, world);
        let told = self.live_peers(at, world);
        let primaries: Vec<BoxId> = self
            .nodes
            .iter()
            .filter(|(on, n)| n.role == Role::Primary && n.bump_due && (**on == at || told.contains(on)))
            .map(|(at, _)| *at)
            .collect();
        for primary in primaries {
            self.bump(primary, world);
        }
    }

    /// How long a command that asks all peers takes at least: until the silent ones are noticed.
    pub(super) fn answers_ms(&self, at: BoxId, world: &World) -> Option<u64> {
        let node = self.nodes.get(&at)?;
        let silent = node.links.iter().filter_map(|link| link.lost_at);
        Some(silent.map(|when| when.min(world.now_ms + node.options.hurry_ms)).max().unwrap_or(world.now_ms))
    }
}

pub(super) fn no_such(path: &str) -> String {
    format!("open({path}) failed: No such file or directory")
}

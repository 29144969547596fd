//! `drbdadm adjust`: from what the kernel has to what the file says, in drbdadm's order.
//!
//! The order matters where it fails part-way: what was done stays done, and the next adjust goes on from
//! there.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{ConnectionState, DiskState, ReplicationState, Role, res_file::NOBODY},
    values::size::Size,
};

use super::{
    attach::no_such,
    cluster::{Cluster, Link, Node, Options, Told, Volume, World},
    res::{Conf, Host},
    types::{BackingId, BoxId},
};

const NOT_C: &str = "Failure: (139) Protocol C required";
const VERIFIES: &str = "Failure: (149) Can not change verify-alg while online verify runs";

/// What the file means on this box.
pub(crate) struct Wanted<'a> {
    pub(super) at: BoxId,
    pub(super) me: &'a Host,
    pub(super) peers: Vec<(&'a Host, Option<BoxId>)>,
    pub(super) options: Options,
    /// 8.4 and one host: the links cannot be made.
    pub(super) no_peer: bool,
    /// The backing device of `me.disk`, if it is there.
    pub(super) backing: Option<BackingId>,
    /// The same of further volumes, by number.
    pub(super) more: BTreeMap<u16, Option<BackingId>>,
    pub(super) pins: &'a BTreeMap<u16, Size>,
}

impl<'a> Wanted<'a> {
    /// None: the box is not in the file. An error is drbdadm's words.
    pub(super) fn read(
        conf: &'a Conf,
        at: BoxId,
        me: &str,
        nine: bool,
        names: &dyn Fn(&str) -> Option<BoxId>,
        backing: &dyn Fn(&str) -> Option<BackingId>,
    ) -> Option<Result<Self, String>> {
        let mine = conf.hosts.iter().find(|host| host.name == me)?;
        let linked = |host: &Host| {
            let pair = |(one, other): &(String, String)| {
                (*one == mine.name && *other == host.name) || (*other == mine.name && *one == host.name)
            };
            !nine || conf.connections.iter().any(pair)
        };
        let peers: Vec<_> = conf
            .hosts
            .iter()
            .filter(|host| host.name != me && linked(host))
            .map(|h| (h, names(&h.name)))
            .collect();
        if !nine && peers.len() > 1 {
            return Some(Err(
                "There are multiple host sections for the peer node. Use the --peer option".into()
            ));
        }
        let options = Options {
            auto_promote: conf.auto_promote && nine,
            majority: conf.majority,
            out_of_reach: conf.out_of_reach,
            redundancy: conf.redundancy,
            suspend_io: conf.suspend_io,
            force_secondary: conf.force_secondary,
            retry_connect: conf.retry_connect,
            notice_ms: 500 * conf.ping_int_s + conf.ping_timeout_ms.max(2000) / 2,
            hurry_ms: conf.ping_timeout_ms.max(2000) / 2 - 500,
            secret: conf.secret.clone(),
            two_primaries: conf.same[2] == "yes",
            same: conf.same.clone(),
            nobody: conf.hosts.iter().any(|host| host.name == NOBODY),
            fencing: conf.fencing && !nine,
            guard: conf.guard,
        };
        let no_peer = !nine && peers.is_empty();
        let more = mine.more.iter().map(|(nr, (_, disk))| (*nr, disk.as_deref().and_then(backing))).collect();
        let backing = mine.disk.as_deref().and_then(backing);
        Some(Ok(Wanted { at, me: mine, peers, options, no_peer, backing, more, pins: &conf.pins }))
    }
}

impl Cluster {
    /// Brings one box to what is wanted. The error is what the tools said, of all that failed.
    pub(super) fn adjust(&mut self, wanted: &Wanted<'_>, world: &mut World) -> Result<(), String> {
        let at = wanted.at;
        let mut failed = Vec::new();
        let node = self.nodes.entry(at).or_insert_with(|| new_node(wanted));
        let enables_quorum = node.role == Role::Primary && !node.options.majority && wanted.options.majority;
        let refused = refuses(node, &wanted.options);
        if refused.is_some() {
            let Options { same, two_primaries, .. } = node.options.clone();
            node.options = Options { same, two_primaries, ..wanted.options.clone() };
        } else {
            node.options.clone_from(&wanted.options);
        }
        failed.extend(refused.map(str::to_owned));
        if enables_quorum && self.nodes.get(&at).is_some_and(|node| !self.has_quorum(node, world)) {
            return Err(self.postpone_quorum(wanted, world));
        }
        let Some(node) = self.nodes.get(&at) else { return Ok(()) };
        let has_disk = node.backing.is_some();
        let other_disk = has_disk && wanted.me.disk.as_deref() != Some(node.path.as_str());
        if wanted.me.disk.is_none() && !node.client || other_disk {
            self.let_go(wanted, &mut failed, world);
        }
        let attach = wanted
            .me
            .disk
            .as_deref()
            .filter(|_| self.nodes.get(&at).is_some_and(|node| node.backing.is_none()));
        let further = wanted.me.more.iter().filter(|_| attach.is_some());
        let further =
            further.filter_map(|(nr, (_, disk))| Some((disk.as_deref()?, wanted.more.get(nr).copied()?)));
        let below = attach.map(|path| (path, wanted.backing)).into_iter().chain(further);
        if let Some(words) = below.filter_map(|(path, backing)| usable(path, backing, world).err()).next() {
            // apply-al fails, and then drbdadm does not go on.
            self.settle(world);
            return Err(words);
        }
        self.remove_peers(wanted, &mut failed, world);
        if refused != Some(NOT_C) {
            self.add_peers(wanted);
        }
        let pin_kib = wanted.pins.get(&0).map(|pin| pin.bytes() / 1024);
        self.adjust_pin(at, pin_kib, world);
        if let Some((path, id)) = attach.zip(wanted.backing) {
            match self.attach(at, id, path, pin_kib, world) {
                Ok(()) => self.attach_more(wanted, world),
                Err(words) => failed.push(words),
            }
        }
        self.settle(world);
        self.connect_peers(wanted, |_| true, &mut failed, world);
        if wanted.no_peer {
            failed.push("cannot configure network without knowing my peer.".to_owned());
        }
        self.settle(world);
        if failed.is_empty() { Ok(()) } else { Err(failed.join("; ")) }
    }

    /// The kernel refuses all state changes, so the edge turns quorum off again, and updates only the links that ran.
    fn postpone_quorum(&mut self, wanted: &Wanted<'_>, world: &mut World) -> String {
        let mut failed = vec!["State change failed: (-25) No quorum".to_owned()];
        let mut ran = BTreeSet::new();
        if let Some(node) = self.nodes.get_mut(&wanted.at) {
            node.options.majority = false;
            ran.extend(
                node.links.iter().filter(|it| it.state != ConnectionState::StandAlone).map(|it| it.id),
            );
        }

        self.remove_peers(wanted, &mut failed, world);
        self.add_peers(wanted);
        self.connect_peers(wanted, |id| ran.contains(&id), &mut failed, world);
        self.settle(world);
        failed.join("; ")
    }

    fn attach_more(&mut self, wanted: &Wanted<'_>, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&wanted.at) else { return };
        for (nr, volume) in &mut node.more {
            volume.backing = wanted.more.get(nr).copied().flatten();
            let Some(backing) = volume.backing.and_then(|id| world.disks.get_mut(id)) else { continue };
            backing.attached = Some((self.index, wanted.at));
            let pin_kib = wanted.pins.get(nr).map(|pin| pin.bytes() / 1024);
            self.more_kib.entry(*nr).or_insert(pin_kib.unwrap_or(backing.usable_kib(world.nine)));
        }
    }

    fn let_go(&mut self, wanted: &Wanted<'_>, failed: &mut Vec<String>, world: &mut World) {
        let Some(node) = self.nodes.get(&wanted.at) else { return };
        let others = node.links.iter().any(|link| link.is_up() && link.disk == DiskState::UpToDate);
        if node.role == Role::Primary && node.backing.is_some() && !others {
            return failed.push("State change failed: (-2) Need access to UpToDate data".to_owned());
        }
        self.detach(wanted.at, wanted.me.disk.is_none(), world);
    }

    fn remove_peers(&mut self, wanted: &Wanted<'_>, failed: &mut Vec<String>, world: &mut World) {
        let at = wanted.at;
        let nine = world.nine;
        let id_of = |host: &Host| if nine { host.node_id } else { 0 };
        let mut gone = Vec::new();
        for link in self.nodes.get(&at).map_or(&[][..], |node| &node.links) {
            let same = |(host, peer): &&(&Host, Option<BoxId>)| {
                id_of(host) == link.id
                    && *peer == link.peer
                    && host.name == link.name
                    && host.address == link.theirs
                    && wanted.me.address == link.mine
            };
            if !wanted.peers.iter().any(|peer| same(&peer)) {
                gone.push((link.id, link.peer));
            }
        }
        for (id, peer) in gone {
            if let Some(peer) = peer
                && let Err(words) = self.disconnect_politely(at, peer, world)
            {
                failed.push(words);
                continue;
            }
            if let Some(node) = self.nodes.get_mut(&at) {
                node.links.retain(|link| link.id != id);
            }
            self.settle(world);
        }
    }

    fn add_peers(&mut self, wanted: &Wanted<'_>) {
        let Some(node) = self.nodes.get_mut(&wanted.at) else { return };
        for (host, peer) in &wanted.peers {
            let client = host.disk.is_none();
            let known = node.links.iter_mut().find(|link| link.name == host.name);
            if let Some(link) = known {
                (link.client, link.silent) = (client, host.silent);
                continue;
            }
            node.links.push(Link {
                id: host.node_id,
                name: host.name.clone(),
                peer: *peer,
                mine: wanted.me.address.clone(),
                theirs: host.address.clone(),
                client,
                silent: host.silent,
                state: ConnectionState::StandAlone,
                role: Role::Unknown,
                disk: DiskState::DUnknown,
                repl: ReplicationState::Off,
                paused: "no",
                held: false,
                fenced: false,
                frozen: false,
                reconnect: false,
                connects: 0,
                session: 0,
                lost_at: None,
                retry_at: 0,
                differs_kib: [0; 2],
            });
        }
        node.links.sort_by_key(|link| link.id);
    }

    /// `connect`: a Primary refuses one that would cost it quorum.
    fn connect_peers(
        &mut self,
        wanted: &Wanted<'_>,
        is_due: impl Fn(u8) -> bool,
        failed: &mut Vec<String>,
        world: &mut World,
    ) {
        let at = wanted.at;
        let ids: Vec<(u8, bool)> = self.nodes.get(&at).map_or(Vec::new(), |node| {
            node.links
                .iter()
                .filter(|l| is_due(l.id))
                .map(|l| (l.id, l.state == ConnectionState::StandAlone))
                .collect()
        });
        for (id, alone) in ids {
            let Some(node) = self.nodes.get(&at) else { return };
            let client = node.link(id).is_some_and(|link| link.client);
            let had = node.md(&world.disks).and_then(|md| md.slot(id)).is_some_and(|slot| slot.has_bitmap);
            let backing = node.backing;
            if let Some(md) = world.disks.md_mut(backing) {
                md.slot_mut(id).has_bitmap = !client;
            }
            if node.role == Role::Primary && node.quorum && alone && !self.has_quorum(node, world) {
                if let Some(md) = world.disks.md_mut(backing) {
                    md.slot_mut(id).has_bitmap = had;
                }
                failed.push("State change failed: (-25) No quorum".to_owned());
                continue;
            }
            let Some(node) = self.nodes.get_mut(&at) else { return };
            if let Some(link) = node.links.iter_mut().find(|link| link.id == id && alone) {
                link.state = ConnectionState::Connecting;
                link.retry_at = world.now_ms + 200;
            }
            self.settle(world);
        }
    }

    /// `disconnect`. With quorum a Secondary that leaves a Primary, or is left by it, is outdated; refused
    /// where the Primary would lose quorum, or all data, by that.
    pub(super) fn disconnect_politely(
        &mut self,
        at: BoxId,
        peer: BoxId,
        world: &mut World,
    ) -> Result<(), String> {
        let outdates = self.outdated_by(at, peer, world);
        if let Some((primary, secondary)) = outdates {
            // 9: the Primary is asked again once it has noticed a silent peer. It does not ask itself again.
            if world.nine && at == secondary && self.waits(primary) {
                self.hurry(primary, world);
                self.settle(world);
                return Err("State change failed: (-23) Timeout in operation".to_owned());
            }
            let mut after = self.clone();
            after.outdate(primary, secondary);
            after.drop_quietly(primary, secondary);
            let left = after.nodes.get(&primary);
            let had_data = self.nodes.get(&primary).is_some_and(Node::has_data);
            if had_data && left.is_some_and(|node| !node.has_data()) {
                return Err("State change failed: (-2) Need access to UpToDate data".to_owned());
            }
            if left.is_some_and(|node| node.quorum && !after.has_quorum(node, world)) {
                return Err("State change failed: (-25) No quorum".to_owned());
            }
            self.outdate(primary, secondary);
            self.lost_data(primary, world);
        }
        self.disconnect(at, peer, ConnectionState::StandAlone, world);
        self.settle(world);
        Ok(())
    }

    fn outdated_by(&self, at: BoxId, peer: BoxId, world: &World) -> Option<(BoxId, BoxId)> {
        let (one, other) = (self.nodes.get(&at)?, self.nodes.get(&peer)?);
        let outdates = if world.nine { one.options.majority } else { one.options.fencing };
        if !outdates && !one.options.guard || !self.live(at, peer, world) {
            return None;
        }
        match (one.role == Role::Primary, other.role == Role::Primary) {
            (true, false) if !one.link_to(peer)?.client => Some((at, peer)),
            (false, true) if !one.client => Some((peer, at)),
            (true, _) | (false, _) => None,
        }
    }

    fn outdate(&mut self, primary: BoxId, secondary: BoxId) {
        if let Some(node) = self.nodes.get_mut(&secondary)
            && node.disk > DiskState::Outdated
        {
            node.disk = DiskState::Outdated;
        }
        if let Some(link) = self.nodes.get_mut(&primary).and_then(|node| node.link_to_mut(secondary))
            && link.disk > DiskState::Outdated
        {
            link.disk = DiskState::Outdated;
        }
    }

    /// Only to see what would follow.
    fn drop_quietly(&mut self, at: BoxId, peer: BoxId) {
        if let Some(link) = self.nodes.get_mut(&at).and_then(|node| node.link_to_mut(peer)) {
            (link.state, link.repl) = (ConnectionState::Connecting, ReplicationState::Off);
        }
    }
}

/// `_check_net_options` and `drbd_adm_net_opts` (drbd_nl.c of 9.2.18): what is not taken over from the file
/// for now.
fn refuses(node: &Node, wanted: &Options) -> Option<&'static str> {
    let [protocol, verify_alg, ..] = &wanted.same;
    let compares = |link: &Link| link.repl.is_comparing();
    if wanted.two_primaries && protocol != "C" {
        return Some(NOT_C);
    }
    let is_primary = |link: &Link| link.is_up() && link.role == Role::Primary;
    if !wanted.two_primaries && node.role == Role::Primary && node.links.iter().any(is_primary) {
        return Some(
            "Failure: (147) Can not clear allow_two_primaries as long as there are primaries on both sides",
        );
    }
    (node.links.iter().any(compares) && node.options.same[1] != *verify_alg).then_some(VERIFIES)
}

fn usable(path: &str, backing: Option<BackingId>, world: &World) -> Result<(), String> {
    let backing = backing.and_then(|id| world.disks.get(id)).ok_or_else(|| no_such(path))?;
    if backing.failed {
        return Err(format!("open({path}) failed: Input/output error"));
    }
    if backing.attached.is_some() {
        return Err(format!("Failure: (114) Lower device is already claimed. {path}"));
    }
    if backing.md.is_none() {
        return Err("No valid meta data found".to_owned());
    }
    Ok(())
}

fn new_node(wanted: &Wanted<'_>) -> Node {
    Node {
        me: wanted.me.node_id,
        minor: wanted.me.minor,
        more: {
            let volumes = wanted.me.more.iter();
            volumes.map(|(nr, (minor, _))| (*nr, Volume { minor: *minor, backing: None })).collect()
        },
        options: wanted.options.clone(),
        role: Role::Secondary,
        auto_promoted: false,
        openers: 0,
        lost_one_of_two_ms: None,
        writes: 0,
        fail_io: false,
        suspended_since: None,
        disk: DiskState::Diskless,
        backing: None,
        path: String::new(),
        client: wanted.me.disk.is_none(),
        size_kib: 0,
        pin_kib: None,
        told_kib: 0,
        quorum: false,
        restore_quorum: false,
        unconfirmed: false,
        members: 1 << wanted.me.node_id,
        bump_due: false,
        exposed: 0,
        lost_with: 0,
        crashed: false,
        lost_quorum: false,
        unanswered: None,
        through: false,
        doomed: false,
        helpers: Vec::new(),
        promotion: None,
        promoted: None,
        links: Vec::new(),
        split: BTreeSet::new(),
        told: Told::default(),
        changed: false,
        reach: Vec::new(),
        waits: false,
        lacking: false,
    }
}

//! PURE: how each of LINSTOR's volumes moves, or all reasons why it cannot.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use holdfast_model::{
    drbd::numbers::DEVICES_MAX,
    values::{
        names::{SnapshotName, VolumeName},
        schedule::SNAPSHOTS_MAX,
        size::Size,
        typed::check_is_no_word,
    },
};
use holdfast_tree::inventory::Inventory;

use super::{
    answers::{self, Answers, Definition, Props, Resource},
    facts::Facts,
    settings::Settings,
    storage::{Kind, Original, Place},
};

/// The resource that LINBIT's guide creates for a highly available controller.
pub const DATABASE: &str = "linstor_db";

/// By box, then by device number.
pub type Copies = BTreeMap<String, BTreeMap<u16, Original>>;

pub struct Snapshot {
    pub name: SnapshotName,
    /// Seconds since 1970, increasing within a volume, because clients sort by it.
    pub at_s: u64,
    pub copies: Copies,
}

pub struct Move {
    pub name: VolumeName,
    /// Its name until it is complete.
    pub temporary: VolumeName,
    pub uuid: String,
    pub settings: Settings,
    pub leg_props: Props,
    /// As defined, of all devices together.
    size: Size,
    /// LINSTOR's `block-size` is 4096. This counts only without copies, when no device can be asked.
    pub forces_sectors: bool,
    /// The boxes that run the resource, and whether each is a diskless client.
    pub legs: BTreeMap<String, bool>,
    pub copies: Copies,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
}

pub fn temporary_name(definition: &Definition) -> String {
    format!("{}.importing", definition.uuid)
}

fn originals(copies: &Copies) -> impl Iterator<Item = (&String, &Original)> {
    copies.iter().flat_map(|(on, devices)| devices.values().map(move |it| (on, it)))
}

impl Move {
    pub fn is_thick(&self) -> bool {
        originals(&self.copies).any(|(_, it)| it.place.kind == Kind::Thick)
    }

    fn originals(&self) -> impl Iterator<Item = (&String, &Original)> {
        originals(&self.copies).chain(self.snapshots.iter().flat_map(|it| originals(&it.copies)))
    }

    /// Why it has to wait. A resource that is down, as after an interruption, is started and checked when its turn comes.
    pub fn obstacle(&self, facts: &BTreeMap<String, Facts>) -> Option<String> {
        let name = self.name.as_str();
        let running = Vec::from_iter(facts.iter().filter(|(_, it)| it.is_up(name) && !it.is_set_aside(name)));
        if let Some((on, _)) = running.iter().find(|(_, it)| it.is_in_use(name)) {
            return Some(format!("it is in use on {on}; stop its guest, or unmount it"));
        }
        self.unsynced(facts).filter(|_| running.len() >= self.legs.len())
    }

    /// Why the copies may differ. They are declared equal, so anything unknown counts.
    pub fn unsynced(&self, facts: &BTreeMap<String, Facts>) -> Option<String> {
        let name = self.name.as_str();
        let is_synced = |facts: &Facts, devices: usize| {
            let own = facts.objects(name, "device").filter(|it| it.get("disk") == "UpToDate");
            let peers = facts.objects(name, "peer-device").filter(|it| {
                ["replication", "peer-disk", "out-of-sync"].map(|key| it.get(key))
                    == ["Established", "UpToDate", "0"]
            });
            (own.count(), peers.count()) == (devices, devices * (self.copies.len() - 1))
        };
        let (on, _) = self
            .copies
            .iter()
            .find(|(on, all)| !facts.get(*on).is_some_and(|it| is_synced(it, all.len())))?;
        Some(format!(
            "its copies are not all connected and in sync; see drbdsetup status --statistics {name} on {on}"
        ))
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match originals(&self.copies).next() {
            Some((_, first)) => {
                let verb = if self.is_thick() { "copy" } else { "clone" };
                let boxes = Vec::from_iter(self.copies.keys().cloned()).join(" ");
                write!(f, "{verb} {} in pool {} on {boxes}", self.size.about(), first.place.pool)?;
            }
            None => f.write_str("define without copies")?,
        }
        match self.snapshots.len() {
            0 => Ok(()),
            1 => f.write_str(", with 1 snapshot"),
            count => write!(f, ", with {count} snapshots"),
        }
    }
}

pub struct Planner<'a> {
    answers: &'a Answers,
    facts: &'a BTreeMap<String, Facts>,
    /// Without volumes.
    seen: Inventory,
    /// Those of holdfast's volumes, in lower case.
    names: BTreeSet<String>,
    /// What the volumes that were planned so far need, by box and pool.
    needed: BTreeMap<(String, String), Size>,
    causes: BTreeSet<String>,
}

impl<'a> Planner<'a> {
    pub fn new(answers: &'a Answers, facts: &'a BTreeMap<String, Facts>, seen: &Inventory) -> Self {
        let names = seen.volumes.iter().map(|it| it.name.as_str().to_ascii_lowercase()).collect();
        let seen = Inventory { volumes: Vec::new(), ..seen.clone() };
        Self { answers, facts, seen, names, needed: BTreeMap::new(), causes: BTreeSet::new() }
    }

    /// `is_stopped`: LINSTOR can no longer delete a snapshot, so one whose LVs were removed is left behind.
    pub fn plan(&mut self, definition: &Definition, is_stopped: bool) -> Result<Move, BTreeSet<String>> {
        let valid = |name: &str| {
            let name = VolumeName::new(name)
                .and_then(|it| it.check_new().and(check_is_no_word("volume", name)).map(|()| it));
            name.map_err(|refusal| {
                BTreeSet::from([format!("{refusal}; copy it under another name with holdfast import")])
            })
        };
        let (name, temporary) = (valid(&definition.name)?, valid(&temporary_name(definition))?);
        let resources = Vec::from_iter(self.answers.resources.iter().filter(|it| it.name == definition.name));
        self.check_definition(definition, &resources);
        let copies: Copies =
            resources.iter().filter_map(|it| Some((it.node_name.clone(), self.copy(it)?))).collect();
        let is_client = |it: &Resource| {
            !copies.contains_key(&it.node_name) && !it.flags.iter().any(|it| it == "TIE_BREAKER")
        };
        let devices = || definition.volume_definitions.iter();
        let mut settings = Settings::of_definition(definition, temporary.as_str(), &self.seen);
        let snapshots = self.snapshots(&definition.name, is_stopped.then_some(&mut settings.dropped));
        let planned = Move {
            settings,
            leg_props: Settings::of_resources(&resources),
            uuid: definition.uuid.clone(),
            size: devices().map(|it| Size(it.size_kib.saturating_mul(1024))).fold(Size(0), Size::plus),
            forces_sectors: devices()
                .any(|it| it.props.get("DrbdOptions/Disk/block-size").is_some_and(|it| it == "4096")),
            legs: resources.iter().map(|it| (it.node_name.clone(), is_client(it))).collect(),
            snapshots,
            name,
            temporary,
            copies,
        };
        self.check_storage(&planned);
        if self.causes.is_empty() { Ok(planned) } else { Err(std::mem::take(&mut self.causes)) }
    }

    fn block(&mut self, why: String) {
        self.causes.insert(why);
    }

    fn check_definition(&mut self, definition: &Definition, resources: &[&Resource]) {
        let name = &definition.name;
        if self.names.contains(&name.to_ascii_lowercase()) {
            self.block(format!("holdfast has a volume of this name; remove it: rmdir volumes/{name}"));
        }
        let numbers = BTreeSet::from_iter(definition.volume_definitions.iter().map(|it| it.volume_number));
        if numbers.first() > Some(&0) || numbers.last() > Some(&DEVICES_MAX) {
            self.block(format!("its volume numbers must begin with 0 and end by {DEVICES_MAX}; copy each with holdfast import"));
        }
        let flags = definition.flags.iter().chain(resources.iter().flat_map(|it| &it.flags));
        for flag in flags.filter(|flag| {
            ["DELETE", "CLONING", "FAILED", "INACTIVE", "DISK_"].iter().any(|it| flag.contains(it))
        }) {
            self.block(format!(
                "LINSTOR has flagged it {flag}; finish that first: linstor resource list -r {name}"
            ));
        }
        let defined = Vec::from_iter(definition.layer_data.iter().map(|it| it.kind.as_str()));
        for kinds in
            resources.iter().map(|it| it.layer_object.kinds()).chain(resources.is_empty().then_some(defined))
        {
            match kinds[..] {
                [] | ["DRBD", "STORAGE"] => {}
                ["DRBD", "STORAGE", "STORAGE"] => {
                    self.block("it has external metadata; copy it with holdfast import".into())
                }
                _ => self.block(format!(
                    "its layers are {}, not DRBD,STORAGE; copy it with holdfast import",
                    kinds.join(",")
                )),
            }
        }
        let running = self.facts.values().filter(|it| !it.is_set_aside(name));
        if BTreeSet::from_iter(running.flat_map(|it| it.sectors(name))).len() > 1 {
            self.block("its devices have different sector sizes; copy each with holdfast import".into());
        }
    }

    /// One device on this box, in whichever storage pool has it.
    pub fn locate(
        &self,
        on: &str,
        pool: Option<&str>,
        resource: &str,
        nr: u16,
        snapshot: Option<&str>,
    ) -> Option<Original> {
        let pools = self.answers.pools.iter().filter(|it| it.node_name == on).filter_map(Place::of);
        let mut pools = pools.filter(|it| pool.is_none_or(|pool| it.pool == pool));
        pools.find_map(|place| place.find(self.facts.get(on)?, resource, nr, snapshot))
    }

    /// None for a diskless resource.
    fn copy(&mut self, resource: &Resource) -> Option<BTreeMap<u16, Original>> {
        let (Resource { name, node_name: on, .. }, mut devices) = (resource, BTreeMap::new());
        let has_file = self.facts.get(on).is_some_and(|it| it.has_file(name) || it.is_set_aside(name));
        if !has_file && resource.layer_object.kind == "DRBD" {
            self.block(format!(
                "{on} lacks /var/lib/linstor.d/{name}.res; check: linstor resource list -r {name}"
            ));
        }
        for answers::Volume { volume_number: nr, storage_pool_name: pool, provider_kind } in &resource.volumes
        {
            match self.locate(on, Some(pool), name, *nr, None) {
                Some(found) => drop(devices.insert(*nr, found)),
                None if provider_kind == "DISKLESS" => {}
                None => self.block(format!(
                    "pool {pool} ({provider_kind}) on {on} has no LV or zvol {name}_{nr:05}; copy the device with holdfast import"
                )),
            }
        }
        (!devices.is_empty()).then_some(devices)
    }

    fn snapshots(&mut self, resource: &str, mut dropped: Option<&mut Vec<String>>) -> Vec<Snapshot> {
        let time_ms =
            |it: &answers::Snapshot| it.snapshots.iter().map(|it| it.create_timestamp).max().unwrap_or(0);
        let mut theirs =
            Vec::from_iter(self.answers.snapshots.iter().filter(|it| it.resource_name == resource));
        theirs.sort_by_key(|it| time_ms(it));
        if theirs.len() >= SNAPSHOTS_MAX {
            self.block(format!(
                "it has more than {} snapshots; delete some with linstor snapshot delete",
                SNAPSHOTS_MAX - 1
            ));
        }
        let mut all: Vec<Snapshot> = Vec::new();
        for it in theirs {
            let at_s = (time_ms(it) / 1000).max(all.last().map_or(0, |last| last.at_s + 1));
            match (self.snapshot(it, at_s), &mut dropped) {
                (Ok(snapshot), _) => all.push(snapshot),
                (Err(why), Some(dropped)) => dropped.push(why),
                (Err(why), None) => {
                    self.block(format!("{why}; delete it: linstor snapshot delete {resource} {}", it.name))
                }
            }
        }
        all
    }

    fn snapshot(&self, theirs: &answers::Snapshot, at_s: u64) -> Result<Snapshot, String> {
        let name = SnapshotName::new(&theirs.name).map_err(|refusal| refusal.text)?;
        let copy = |on: &String| {
            let device =
                |nr| Some((nr, self.locate(on, None, &theirs.resource_name, nr, Some(&theirs.name))?));
            Some((
                on.clone(),
                theirs.volume_definitions.iter().map(|it| device(it.volume_number)).collect::<Option<_>>()?,
            ))
        };
        let copies: Copies = theirs.snapshots.iter().filter_map(|it| copy(&it.node_name)).collect();
        if !theirs.flags.iter().any(|it| it == "SUCCESSFUL") || copies.is_empty() {
            Err(format!("its snapshot {name} is not complete on any node"))
        } else if originals(&copies).any(|(_, it)| it.place.kind == Kind::Thick) {
            Err(format!("its snapshot {name} is thick"))
        } else {
            Ok(Snapshot { name, at_s, copies })
        }
    }

    fn check_storage(&mut self, planned: &Move) {
        let pools = BTreeSet::from_iter(originals(&planned.copies).map(|(_, it)| it.place.pool.as_str()));
        if pools.len() > 1 {
            let pools = Vec::from_iter(pools).join(" ");
            self.block(format!(
                "it is in several pools ({pools}); move its copies into one with linstor resource toggle-disk"
            ));
        }
        for (on, Original { place: Place { pool, kind, backing }, .. }) in planned.originals() {
            let member = self.seen.boxes.iter().find(|it| it.name.as_str() == on);
            let uses = member.and_then(|it| it.uses.get(pool.as_str()));
            if member.is_some_and(|it| it.space.contains_key(pool.as_str()))
                && (*kind == Kind::Thick || uses == Some(backing))
            {
                continue;
            }
            let other = member.and_then(|it| it.uses.iter().find(|(_, used)| *used == backing));
            self.block(match other.filter(|_| !self.seen.pools.contains_key(pool.as_str())) {
                Some((other, _)) => format!("holdfast's pool needs LINSTOR's name: mv pools/{other} pools/{pool}"),
                None if uses == Some(backing) => format!("pool {pool} is not available on {on}: see /cluster/health, and repeat the command"),
                None => format!("pool {pool} must use {backing} on {on}: mkdir -p pools/{pool}; echo {pool}={backing} > nodes/{on}/use"),
            });
        }
        // The partial copy of an interrupted run has taken its space already.
        if !self.names.contains(planned.temporary.as_str()) {
            originals(&planned.copies).for_each(|(on, it)| self.reserve(on, it));
        }
    }

    fn reserve(&mut self, on: &str, original: &Original) {
        let pool = original.place.pool.as_str();
        let needed = self.needed.entry((on.to_owned(), pool.to_owned())).or_default();
        *needed = needed.plus(original.size);
        let (needed, member) = (*needed, self.seen.boxes.iter().find(|it| it.name.as_str() == on));
        if let Some(room) =
            member.and_then(|it| it.space.get(pool)).map(|it| it.largest).filter(|it| *it < needed)
        {
            self.block(format!(
                "pool {pool} on {on} has {} available, and the volumes up to this one need {}; enlarge it, or import a few \
                 at a time and remove their originals",
                room.beside(needed),
                needed.beside(room)
            ));
        }
    }
}

//! PURE: wishes and assignments made again, with every store gone, from what a box still has: our .res files,
//! the LVs with their tags, and what the kernel runs.
//!
//! Nothing is guessed that could harm data: a volume comes back as one that has data (`born`), so that no
//! copy of it is ever declared the first; legs have the node ids and lives that the files name; what does not
//! fit together is refused in a sentence, and what no file names is left alone. What must not go in: reading,
//! asking, writing anything (cli/rebuild.rs).

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_model::{
    drbd::{
        DrbdVersion, Resource, Role,
        numbers::{META_MINOR, META_NAME, META_PORT, META_SIZE, MINOR_FIRST, MORE_PORTS, PORTS},
        res_file::{self, Content, ResFile},
    },
    intent::{Assignment, DiskWish, Group, Leg, Member, Pool, PoolKind, Record, Volume},
    report::Vg,
    storage::{
        backing::Backing,
        disk::{Disk, Standing},
        fallback, lv, thin,
    },
    values::{
        names::{BoxName, DiskName, GroupName, PoolName, VolumeId, VolumeName},
        size::Size,
    },
};

use super::leader::replicas::tie_breakers;

/// What a box sees of itself.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Its name.
    pub me: BoxName,
    /// Its module.
    pub drbd: DrbdVersion,
    /// Our .res files: their text by the resource that they are named after.
    pub files: BTreeMap<String, String>,
    /// Its volume groups with our LVs.
    pub vgs: BTreeMap<PoolName, Vg>,
    /// Its disks.
    pub disks: BTreeMap<DiskName, Disk>,
    /// What its kernel runs.
    pub kernel: BTreeMap<String, Resource>,
}

/// What could be made of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Members (without keys), pools, the default group, disks, volumes, assignments: all but cluster and
    /// stamp.
    pub records: Vec<Record>,
    /// The existing storage that this box's pools live in.
    pub uses: BTreeMap<PoolName, Backing>,
    /// Sentences for the person: what is left alone, and what could not be known.
    pub notes: Vec<String>,
}

impl Found {
    /// The address that the files have for a box.
    pub fn address(&self, name: &BoxName) -> Option<IpAddr> {
        let mut members =
            self.records.iter().filter_map(|r| if let Record::Member(m) = r { Some(m) } else { None });
        members.find(|member| &member.name == name).map(|member| member.address)
    }
}

/// Makes records of what is seen. `found` the cluster anew on this box, or only bring what it knows to one
/// that was: then the meta resource is not among them.
///
/// # Errors
/// A sentence: a file that cannot be understood, files that contradict each other, a volume whose size cannot
/// be known, or no replica of the meta resource on a box that is to found.
pub fn rebuild(seen: &Seen, found: bool) -> Result<Found, String> {
    let mut files = Vec::new();
    for (name, text) in &seen.files {
        files.push((ResFile(text).content(name).map_err(|why| format!("{name}.res: {why}"))?, text));
    }
    check_unique(files.iter().map(|(file, _)| file))?;
    let addresses = addresses(files.iter().map(|(file, _)| file))?;
    let member = |(name, address): (&BoxName, &(IpAddr, Option<IpAddr>))| Member {
        second: address.1,
        ..Member::new(name.clone(), String::new(), address.0)
    };
    let members: BTreeMap<BoxName, Member> =
        addresses.iter().map(member).map(|m| (m.name.clone(), m)).collect();
    let mut notes = Vec::new();
    let mut assignments = Vec::new();
    for (file, text) in files {
        let a = assignment(seen, &file, &mut notes)?;
        let usual = res_file::render(&a, &members, seen.drbd);
        let thin = fallback::with_handler_of(&thin::with_discards(&usual), text);
        let client = res_file::with_waiting_client(&res_file::with_inherited_quorum(&usual), seen.drbd);
        if ![client, thin, usual].contains(text) {
            notes.push(format!(
                "{}.res is not in this version's format: it will be rewritten and applied",
                a.resource
            ));
        }
        assignments.push(a);
    }
    if found {
        check_meta(seen, &assignments)?;
    } else {
        assignments.retain(|a| !a.is_meta());
    }
    notes.extend(unknown_lvs(seen, &assignments));
    let mut records: Vec<Record> = members.into_values().map(Record::Member).collect();
    records.extend(pools_and_disks(seen, &assignments)?);
    for a in assignments {
        if !a.is_meta() {
            records.push(Record::Volume(volume(seen, &a)?));
        }
        records.push(Record::Assignment(a));
    }
    let uses =
        seen.vgs.iter().filter_map(|(pool, vg)| Some((pool.clone(), vg.shared.clone()?.backing))).collect();
    Ok(Found { records, uses, notes })
}

/// Two files for one minor, port or id: one of them is a copy or was edited, and nobody can tell which.
fn check_unique<'a>(files: impl Iterator<Item = &'a Content>) -> Result<(), String> {
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    for file in files {
        let (minor, port) = if file.resource == META_NAME {
            (file.minor == META_MINOR, file.port == META_PORT)
        } else {
            (file.minor >= MINOR_FIRST, PORTS.contains(&file.port) || MORE_PORTS.contains(&file.port))
        };
        if !minor || !port {
            return Err(format!(
                "{}.res has the minor {} and the port {}, which holdfast would not assign",
                file.resource, file.minor, file.port
            ));
        }
        let name = file.called.as_ref().map_or(file.resource.as_str(), VolumeName::as_str);
        for what in [
            format!("minor {}", file.minor),
            format!("port {}", file.port),
            format!("id {}", file.id),
            format!("name {name}"),
        ] {
            if let Some(other) = seen.insert(what.clone(), &file.resource) {
                return Err(format!(
                    "{other}.res and {}.res both have the {what}: move the wrong file away",
                    file.resource
                ));
            }
        }
        let ids: Vec<u8> = file.hosts.values().filter_map(|host| host.node_id).collect();
        if ids.iter().collect::<BTreeSet<_>>().len() != ids.len() {
            return Err(format!("{}.res gives one node id to two boxes", file.resource));
        }
    }
    Ok(())
}

/// The address of each box, and its second one where a file has it.
fn addresses<'a>(
    files: impl Iterator<Item = &'a Content>,
) -> Result<BTreeMap<BoxName, (IpAddr, Option<IpAddr>)>, String> {
    let mut all: BTreeMap<BoxName, (IpAddr, Option<IpAddr>)> = BTreeMap::new();
    for file in files {
        for (name, host) in &file.hosts {
            let known = all.entry(name.clone()).or_insert((host.address, None));
            if known.0 != host.address {
                return Err(format!(
                    "{}.res has the address {} for {name}, but another file has {}",
                    file.resource, host.address, known.0
                ));
            }
            known.1 = known.1.or(host.second);
        }
    }
    let mut boxes = BTreeMap::new();
    match all
        .iter()
        .find_map(|(name, (address, _))| boxes.insert(address, name).map(|other| (other, name, address)))
    {
        Some((one, other, address)) => {
            Err(format!("the .res files have the address {address} for {one} and for {other}"))
        }
        None => Ok(all),
    }
}

fn assignment(seen: &Seen, file: &Content, notes: &mut Vec<String>) -> Result<Assignment, String> {
    if !file.hosts.contains_key(&seen.me) {
        return Err(format!("{}.res does not name this box, {}", file.resource, seen.me));
    }
    let given: BTreeSet<u8> = file.hosts.values().filter_map(|host| host.node_id).collect();
    let mut free = (0..u8::MAX).filter(|id| !given.contains(id));
    let legs = file.hosts.iter().map(|(name, host)| {
        let lives = tagged(seen, file, 0).map(|(_, life, _)| life);
        let tag = lives.max().filter(|_| name == &seen.me);
        // 8.4 knows no node ids; one only has to differ from the others.
        let node_id = host.node_id.or_else(|| free.next()).unwrap_or(u8::MAX);
        let leg = Leg::new(node_id, host.pool.clone(), host.life.or(tag).unwrap_or(1));
        (name.clone(), leg)
    });
    let legs: BTreeMap<BoxName, Leg> = legs.collect();
    if file.hosts.values().any(|host| host.life.is_none()) {
        notes.push(format!(
            "{}.res does not record how often the volume's copies were recreated: assuming that they never \
             were",
            file.resource
        ));
    }
    // The file of a box without a copy may be older than its kernel.
    let running = seen.kernel.get(&file.resource).and_then(|r| r.device_of(file.minor));
    let now = |nr| Size(running.and_then(|device| device.size_kib_of(nr)).unwrap_or(0).saturating_mul(1024));
    let pins: BTreeMap<_, _> = file.pins.iter().map(|(nr, pin)| (*nr, now(*nr).max(*pin))).collect();
    let size_of = |nr, notes: &mut _| {
        let estimate = size(seen, file, &legs, nr, notes);
        estimate.map(|size| pins.get(&nr).copied().unwrap_or(size))
    };
    let store_size = pins.get(&0).copied().unwrap_or(META_SIZE);
    let size = if file.resource == META_NAME { store_size } else { size_of(0, notes)? };
    let more = file.more.iter().map(|nr| Ok((*nr, size_of(*nr, notes)?))).collect::<Result<_, String>>()?;
    Ok(Assignment {
        called: file.called.clone(),
        more,
        pins,
        peers: file.peers,
        // Whether or not it ever had data: no copy is declared the first any more.
        born: true,
        // What was voted is lost, too: boxes vote again once both copies are UpToDate.
        fencing: file.fencing,
        seed: legs.iter().find(|(_, leg)| leg.pool.is_some()).map(|(name, _)| name.clone()),
        legs,
        forced_blocks: file.forced_blocks,
        options: file.options.clone(),
        tuned: file.tuned.clone(),
        ..Assignment::new(
            file.id.clone(),
            file.resource.clone(),
            file.secret.clone(),
            file.minor,
            file.port,
            size,
        )
    })
}

/// The LVs that are tagged as those of this device of the volume: pool, life, size.
fn tagged<'a>(
    seen: &'a Seen,
    file: &'a Content,
    device_nr: u16,
) -> impl Iterator<Item = (&'a PoolName, u32, Size)> {
    let all = seen.vgs.iter().flat_map(|(pool, vg)| vg.lvs.iter().map(move |lv| (pool, lv)));
    let its = all.filter(move |(_, lv)| lv.id == file.id && lv.device_nr == device_nr);
    its.map(|(pool, lv)| (pool, lv.life, lv.size))
}

/// From this box's LV; without one, from the device that runs here.
fn size(
    seen: &Seen,
    file: &Content,
    legs: &BTreeMap<BoxName, Leg>,
    device_nr: u16,
    notes: &mut Vec<String>,
) -> Result<Size, String> {
    let leg = legs.get(&seen.me);
    let is_its = |pool: &PoolName, life: u32| {
        leg.is_some_and(|leg| leg.pool.as_ref() == Some(pool) && leg.life == life)
    };
    let lv = tagged(seen, file, device_nr).find(|(pool, life, _)| is_its(pool, *life));
    if let Some((_, _, lv)) = lv {
        return Ok(lv::size_for_lv(lv, seen.drbd, file.peers));
    }
    let name = &file.resource;
    if leg.is_some_and(|leg| leg.pool.is_some()) {
        notes.push(format!(
            "{name} has no LV here, although its .res file names one: check for a missing disk"
        ));
    }
    let device = seen.kernel.get(name).and_then(|r| r.device_of(file.minor));
    match device.and_then(|device| device.size_kib_of(device_nr)).unwrap_or_default() {
        0 => Err(format!(
            "the size of {name} is unknown: it has no LV here, and its device is down; run drbdadm up \
             {name} on all its boxes, or move {name}.res away to skip the volume"
        )),
        kib => Ok(lv::size_for_device(Size(kib.saturating_mul(1024)), seen.drbd, file.peers)),
    }
}

/// The leader is where the meta resource has a copy.
fn check_meta(seen: &Seen, assignments: &[Assignment]) -> Result<(), String> {
    let Some(meta) = assignments.iter().find(|a| a.is_meta()) else {
        return Err(format!(
            "there is no {META_NAME}.res here: run this on a box that has both that file and the LV of the \
             cluster store"
        ));
    };
    let mut peers = seen.kernel.get(META_NAME).into_iter().flat_map(|r| r.peers.values());
    if let Some(leader) = peers.find(|peer| peer.role == Role::Primary) {
        return Err(format!(
            "{META_NAME} is Primary on {0}, so a leader is running there; if the cluster store is really \
             lost, stop holdfast and run this on {0}, or switch {0} off first",
            leader.name.as_deref().unwrap_or("the other box")
        ));
    }
    if meta.legs.get(&seen.me).is_some_and(|leg| leg.pool.is_some()) {
        return Ok(());
    }
    let boxes: Vec<&str> = meta.replicas().map(BoxName::as_str).collect();
    Err(format!("this box has no copy of the cluster store: run this on one of {}", boxes.join(" ")))
}

fn unknown_lvs(seen: &Seen, assignments: &[Assignment]) -> Vec<String> {
    let known = |pool: &PoolName, id: &VolumeId, life: u32| {
        let leg = assignments.iter().find(|a| &a.id == id).and_then(|a| a.legs.get(&seen.me));
        leg.is_some_and(|leg| leg.pool.as_ref() == Some(pool) && leg.life == life) || *id == VolumeId::meta()
    };
    let all = seen.vgs.iter().flat_map(|(pool, vg)| vg.lvs.iter().map(move |lv| (pool, lv)));
    let unknown = all.filter(|(pool, lv)| !known(pool, &lv.id, lv.life));
    unknown
        .map(|(pool, lv)| {
            format!(
                "LV {} (volume id {}, generation {}) is not in any .res file here: left unchanged",
                seen.vgs[pool].lvm_name(&lv::vg_name(pool), &lv.name),
                lv.id,
                lv.life
            )
        })
        .collect()
}

fn pools_and_disks(seen: &Seen, assignments: &[Assignment]) -> Result<Vec<Record>, String> {
    let legs = || assignments.iter().flat_map(|a| a.legs.values());
    let named = legs().filter_map(|leg| leg.pool.clone());
    let pools: BTreeSet<PoolName> = named.chain(seen.vgs.keys().cloned()).collect();
    let pool = |name: &PoolName| {
        let kind = seen.vgs.get(name).map_or(PoolKind::Lvm, Vg::kind);
        Record::Pool(Pool { kind, ..Pool::new(name.clone()) })
    };
    let mut records: Vec<Record> = pools.iter().map(pool).collect();
    if let Some(pool) = default_pool(seen, assignments) {
        let name = GroupName::new("default").map_err(|refusal| refusal.text)?;
        records.push(Record::Group(Group::new(name, 2, pool)));
    }
    for (name, disk) in &seen.disks {
        if let Standing::Claimed(pool) = &disk.standing {
            let wish = DiskWish::of(seen.me.clone(), name.clone(), disk, Some(pool.clone()));
            records.push(Record::Disk(wish));
        }
    }
    Ok(records)
}

/// The pool that the cluster's store lies in is the one that it was founded with.
fn default_pool(seen: &Seen, assignments: &[Assignment]) -> Option<PoolName> {
    let meta = assignments.iter().find(|a| a.is_meta());
    meta.and_then(|a| a.legs.get(&seen.me)?.pool.clone())
}

fn volume(seen: &Seen, a: &Assignment) -> Result<Volume, String> {
    let name = VolumeName::new(a.name()).map_err(|refusal| refusal.text)?;
    let pool = a.legs.values().find_map(|leg| leg.pool.clone());
    let replicas = u8::try_from(a.replicas().count()).unwrap_or(u8::MAX);
    let group = GroupName::new("default").map_err(|refusal| refusal.text)?;
    Ok(Volume {
        size: Some(a.size),
        more: a.more.iter().map(|(nr, size)| (*nr, Some(*size))).collect(),
        replicas: Some(replicas),
        pool,
        primary: primary(seen, a),
        options: a.options.clone(),
        clients: clients(a),
        peers: a.peers,
        ..Volume::new(name, a.id.clone(), a.secret.clone(), group)
    })
}

/// No file says who was one. With more legs than are needed for their votes, all that have no replica keep
/// theirs.
fn clients(a: &Assignment) -> BTreeSet<BoxName> {
    let none = BTreeSet::new();
    let (breakers, wanted) = tie_breakers(a, &none, false);
    if breakers.len() > wanted { breakers.into_iter().cloned().collect() } else { none }
}

/// 8.4: who is Primary now stays it.
fn primary(seen: &Seen, a: &Assignment) -> Option<BoxName> {
    let resource = seen.kernel.get(&a.resource).filter(|_| !seen.drbd.is_9())?;
    if resource.role == Role::Primary {
        return Some(seen.me.clone());
    }
    let is_there = resource.peers.values().any(|peer| peer.role == Role::Primary);
    a.replicas().find(|name| is_there && **name != seen.me).cloned()
}

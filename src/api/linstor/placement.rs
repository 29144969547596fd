//! Plans where copies go.
//!
//! Named boxes hold only for the one request, so healing and draining still move copies later. And all copies are
//! deployed at once wherever the client leaves the choice, because each later one costs a full resync.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Group, Place},
    values::{
        filesystem::Filesystem,
        names::{BoxName, VolumeName},
        properties::{Owner, Properties},
        size::Size,
    },
    wish::{Or, VolumeChange},
};
use holdfast_tree::inventory::{Inventory, Volume};

use super::{
    call::Plan,
    failure::{Code, Failure, Note, Result},
    filter::Filter,
    names::{self, Find},
    properties::{LEGS, MIGRATING, of_device},
    property_rules::{FILESYSTEM, MKFS_OPTIONS},
    zone,
};

/// The box that is to get one of the first copies.
const PREFERRED: &str = "linstor/preferred-box";

pub fn group_of<'a>(seen: &'a Inventory, volume: &Volume) -> Result<&'a Group> {
    seen.group(names::of_group(&volume.group))
}

pub fn check_not_held(volume: &Volume) -> Result<()> {
    let text = format!(
        "\"{0}\" is held (protected from removal): release it with echo 0 > /cluster/volumes/{0}/hold, \
         then try again",
        volume.name
    );
    if volume.hold { Err(Code::InvalidRequest.because(text)) } else { Ok(()) }
}

/// The leader refuses this too, but in a way that the call would wait out.
pub fn check_no_thick_snapshot(volume: &Volume, on: Option<&BoxName>, action: &str) -> Result<()> {
    let mut thick = volume.snapshots.iter().filter(|it| it.thick && !it.automatic);
    thick.find(|it| on.is_none_or(|on| it.boxes.contains(on))).map_or(Ok(()), |snapshot| {
        Err(Code::InvalidRequest.because(format!(
            "\"{0}\" cannot {action} while it has a snapshot in a thick pool: run linstor snapshot delete {0} {1}",
            volume.name, snapshot.name
        )))
    })
}

/// Applies the pool that a client names for a part of a volume. Only the first part has a choice.
pub fn choose_pool(
    seen: &Inventory,
    plan: &mut Plan,
    volume: &Volume,
    pool: Option<&str>,
    is_first: bool,
) -> Result<()> {
    let pool = pool.filter(|pool| !pool.is_empty()).map(|pool| seen.pool(pool)).transpose()?;
    let Some(pool) = pool.filter(|pool| volume.pool.as_ref() != Some(pool)) else { return Ok(()) };
    if !is_first {
        return Err(Code::InvalidRequest.because(format!(
            "\"{pool}\" is not the pool of {0}, and a volume has only one pool: to move the volume, echo \
             {pool} > /cluster/volumes/{0}/pool",
            volume.name
        )));
    }
    plan.change(&volume.name, |it| it.pool = Some(Or::Set(pool.clone())));
    Ok(())
}

/// The parts of a filter that last.
pub fn constraints(seen: &Inventory, filter: &Filter) -> Result<VolumeChange> {
    let spread = filter.spread.clone().filter(|spread| spread.label().is_some());
    Ok(VolumeChange {
        pool: filter.pool(seen)?.map(Or::Set),
        spread: spread.map(Or::Set),
        ..VolumeChange::default()
    })
}

/// The holders, and the boxes that the filter allows for further copies. Fails if these are fewer than `count`.
pub fn candidates(
    seen: &Inventory,
    filter: &Filter,
    holders: &BTreeSet<BoxName>,
    count: u8,
) -> Result<BTreeSet<BoxName>> {
    let allowed = seen.boxes.iter().filter(|it| it.is_active() && filter.allows(it.name.as_str()));
    let all: BTreeSet<_> = allowed.map(|it| &it.name).chain(holders).cloned().collect();
    if all.len() < count.into() {
        return Err(Code::NotEnoughNodes.because(format!(
            "Not enough available nodes: \"{count}\" copies are requested, but only {} boxes can hold a \
             copy; see linstor node list",
            all.len()
        )));
    }
    Ok(all)
}

/// Makes `change` a deployment, with the file system that the nearest property names.
pub fn deploy(
    change: &mut VolumeChange,
    name: &VolumeName,
    devices: impl Iterator<Item = u16>,
    own: &Properties,
    group: &Group,
) -> Result<()> {
    let devices: Vec<_> = devices.collect();
    if !devices.contains(&0) {
        return Err(Code::InvalidSizes.because(format!(
            "\"{name}\" has no volume 0: run linstor volume-definition create {name} SIZE"
        )));
    }
    let owners = [own, &group.properties];
    if devices.len() > 1 && owners.iter().any(|all| all.get(FILESYSTEM).is_some()) {
        return Err(Code::InvalidProperty.because(format!(
            "\"{FILESYSTEM}\" cannot apply to all volumes of {name}: set it on volume 0 only"
        )));
    }
    let nearest = |key: &str| owners.iter().find_map(|all| all.get(&(of_device(0) + key)).or(all.get(key)));
    if let Some(kind) = nearest(FILESYSTEM) {
        let parsed =
            Filesystem::parse(format!("{kind} {}", nearest(MKFS_OPTIONS).unwrap_or_default()).trim());
        change.filesystem = Some(Or::Set(parsed.map_err(|refusal| Code::InvalidProperty.because(refusal))?));
    }
    change.deployed = Some(true);
    Ok(())
}

/// Plans `change` with this number of copies, and deploys the volume if it has none.
pub fn place(
    seen: &Inventory,
    plan: &mut Plan,
    volume: &Volume,
    count: u8,
    mut change: VolumeChange,
) -> Result<()> {
    let group = group_of(seen, volume)?;
    if count != volume.wanted_copies {
        let follows_group = count == group.replicas && volume.place == Place::Auto;
        change.replicas = Some(if follows_group { Or::Default } else { Or::Set(count) });
    }
    if !volume.is_deployed() {
        deploy(&mut change, &volume.name, volume.devices.keys().copied(), &volume.properties, group)?;
        plan.forget(Owner::Volume(volume.name.clone()), &volume.properties, PREFERRED);
        change.exact_name = !seen.manual_roles;
    }
    plan.guard(volume);
    plan.change(&volume.name, |it| *it = change);
    Ok(())
}

/// Plans copies on exactly these boxes. A `place` that names boxes follows, as with `mv` in the tree.
pub fn exactly(seen: &Inventory, plan: &mut Plan, volume: &Volume, boxes: BTreeSet<BoxName>) -> Result<()> {
    if boxes == volume.holders() {
        return Ok(());
    }
    let (count, once) = (u8::try_from(boxes.len()).unwrap_or(u8::MAX), volume.place == Place::Auto);
    place(
        seen,
        plan,
        volume,
        count,
        VolumeChange { place: Some(Place::Boxes(boxes)), once, ..VolumeChange::default() },
    )
}

/// Plans to give up all copies and clients, and what was chosen for them. The next deployment follows the group again.
pub fn undeploy(plan: &mut Plan, volume: &Volume) {
    plan.change(&volume.name, |it| it.deployed = Some(false));
    plan.forget(Owner::Volume(volume.name.clone()), &volume.properties, LEGS);
    end_migration(plan, volume);

    if !zone::is_placed_by_hand(volume) {
        plan.change(&volume.name, |it| it.replicas = Some(Or::Default));
        zone::forget(plan, volume);
    }
}

/// Plans to take back the permission for two Primaries, if `make-available` has given it.
pub fn end_migration(plan: &mut Plan, volume: &Volume) {
    if volume.properties.get(MIGRATING).is_some() {
        plan.change(&volume.name, |it| it.two_primaries_always = Some(false));
        plan.set(Owner::Volume(volume.name.clone()), MIGRATING, "");
    }
}

/// The largest device that the box can take into the volume's pool, if the volume fits. `storage` has the free space.
pub fn room(storage: &Inventory, volume: &Volume, on: &BoxName) -> Option<Size> {
    let needed = volume.devices.values().map(|device| device.size).fold(Size(0), Size::plus);
    let member = storage.boxes.iter().find(|member| &member.name == on && member.is_active())?;
    Some(member.space.get(volume.pool.as_ref()?)?.largest).filter(|largest| *largest >= needed)
}

/// Applies `replicas_on_same`, unless the volume has a `place` already.
pub fn confine(
    seen: &Inventory,
    storage: &Inventory,
    plan: &mut Plan,
    volume: &Volume,
    filter: &Filter,
    near: Option<&BoxName>,
    count: u8,
) -> Result<()> {
    if volume.has_zones || volume.place != Place::Auto {
        return Ok(());
    }
    let on = volume.holders().into_iter().chain(near.cloned()).collect();
    let group = zone::in_pool(group_of(seen, volume)?, volume.pool.as_ref());
    zone::choose(storage, plan, &volume.name, &group, filter, &on, count)
}

/// How many copies an `autoplace` asks for in all.
pub fn wanted(seen: &Inventory, volume: &Volume, filter: &Filter) -> Result<u8> {
    let holders = u8::try_from(volume.holders().len()).unwrap_or(u8::MAX);
    let usual = if volume.is_deployed() { group_of(seen, volume)?.replicas } else { volume.wanted_copies };
    Ok(filter.additional.map(|more| holders.saturating_add(more)).or(filter.count).unwrap_or(usual))
}

/// Says why each of the `unfit` boxes can have no copy. Kubernetes shows this text for a claim that stays Pending.
fn too_few_nodes(volume: &Volume, unfit: &BTreeSet<BoxName>) -> Failure {
    let pool = volume.pool.as_ref().map_or_else(|| "its pool".to_owned(), |pool| format!("pool {pool}"));
    let reasons = Vec::from_iter(unfit.iter().map(|on| match volume.place.boxes() {
        Some(place) if !place.contains(on) => format!("{on} is not in its place"),
        _ => format!("{on} has too little space in {pool}"),
    }));
    Code::NotEnoughNodes.because(format!(
        "Not enough available nodes: too few of the requested nodes can hold \"{}\" ({}); see linstor \
         storage-pool list",
        volume.name,
        reasons.join(", ")
    ))
}

/// Plans an `autoplace` for `count` copies in all. False: the volume stays undeployed.
pub fn automatically(
    seen: &Inventory,
    storage: &Inventory,
    plan: &mut Plan,
    volume: &Volume,
    filter: &Filter,
    mut count: u8,
) -> Result<bool> {
    let (name, holders) = (&volume.name, volume.holders());
    filter.check(seen)?;
    if holders.len() >= count.into() {
        plan.notes.push((Note::AlreadyDeployed, format!("'{name}' already has {} copies.", holders.len())));
        return Ok(true);
    }
    // Copies that are still to be healed stay requested.
    if volume.is_deployed() && filter.nodes.is_empty() {
        count = count.max(volume.wanted_copies);
    }
    choose_pool(seen, plan, volume, filter.pool.as_deref(), holders.is_empty())?;
    let mut change = VolumeChange { pool: None, ..constraints(seen, filter)? };
    let mut boxes = candidates(seen, filter, &holders, count)?;
    if !filter.nodes.is_empty() {
        // The leader forgets a list as soon as one of its boxes has no space.
        let fits = |on: &BoxName| filter.pool.is_some() || room(storage, volume, on).is_some();
        let is_allowed = |on: &BoxName| volume.place.boxes().is_none_or(|place| place.contains(on));
        let unfit;
        (boxes, unfit) = boxes.into_iter().partition(|on| holders.contains(on) || fits(on) && is_allowed(on));
        if boxes.len() < count.into() {
            return Err(too_few_nodes(volume, &unfit));
        }
        (change.place, change.once) = (Some(Place::Boxes(boxes.clone())), true);
    }
    if !volume.is_deployed() {
        // linstor-csi (autoplacetopology.go) asks for one copy near the pod. Only its next request says where the
        // others may be, and a third adds any that are missing then.
        let is_first_of_csi =
            (filter.count, filter.additional) == (Some(1), Some(1)) && !filter.nodes.is_empty();
        let best = boxes.iter().max_by_key(|on| room(storage, volume, on));
        if let Some(on) = best.filter(|_| is_first_of_csi && volume.wanted_copies > 1) {
            // If its zone is too small, CSI tries the next node.
            confine(
                seen,
                storage,
                &mut Plan::default(),
                volume,
                &Filter::default(),
                Some(on),
                volume.wanted_copies,
            )?;
            plan.set(Owner::Volume(name.clone()), PREFERRED, on.as_str());
            plan.notes.push((
                Note::Unfinished,
                format!("The next autoplace deploys '{name}', with a copy on {on}."),
            ));
            return Ok(false);
        }
        change.near = volume.properties.get(PREFERRED).and_then(|on| boxes.get(on)).cloned();
        if change.near.is_some() && count == 1 {
            (change.place, change.once, count) = (None, false, volume.wanted_copies);
        }
    }
    let among = if change.place.is_none() && change.near.is_some() { &Filter::default() } else { filter };
    confine(seen, storage, plan, volume, among, change.near.as_ref(), count)?;
    place(seen, plan, volume, count, change).map(|()| true)
}

//! Calls that change resources: a volume's copies and clients.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::DiskState,
    refusal::quote,
    values::{names::BoxName, properties::Owner},
    wish::VolumeChange,
};
use holdfast_tree::inventory::{Inventory, Leg, Pending, Scope, Volume, VolumeState};

use super::{
    Response,
    body::Field,
    call::{Call, Plan, expect, is_usable},
    failure::{Code, Failure, Note, Result},
    filter::Filter,
    leftovers,
    names::{self, DISKLESS_POOL, Find},
    placement,
    properties::{EDIT, Edit, MIGRATING, of_device, of_leg},
    property_rules::{Level, POOL},
    roles, sizes,
};

const UNSUPPORTED: &str = "copy_all_snaps snap_names drbd_node_id drbd_tcp_ports drbd_tcp_port_count";

/// Checks what the bodies of these calls have in common.
fn read<'a>(body: Field<'a>, known: &str) -> Result<Field<'a>> {
    body.get("layer_list").check_layers()?;
    body.object(&format!("{known} layer_list diskless_on_remaining"), UNSUPPORTED)
}

fn set_client(plan: &mut Plan, volume: &Volume, on: &BoxName, wanted: bool) {
    if is_client(volume, on) != wanted {
        plan.change(&volume.name, |it| it.client = Some((on.clone(), wanted)));
    }
}

/// Waits until the volume is usable. A further copy may be queued behind other resyncs, which only earns a warning.
fn until_placed(call: &mut Call<'_>, name: &str) -> Result<()> {
    call.until_usable(name, None)?;
    call.linger(name, "on all its boxes", |volume| {
        let copies = volume.copies.iter().filter(|leg| leg.holder && leg.pool.is_some());
        copies.filter(|leg| leg.disk != Some(DiskState::Diskless)).count() >= volume.wanted_copies.into()
            && is_usable(volume, None)
    });
    Ok(())
}

/// Takes back the clients that a failed call added. They would join later and vote, and nobody would remove them.
fn withdraw(call: &mut Call<'_>, name: &str, added: &BTreeSet<BoxName>, mut failure: Failure) -> Failure {
    let withdrawn = call.change(&names::scope(name), |seen, plan| {
        let Ok(volume) = seen.volume(name) else { return Ok(()) };
        added.difference(&volume.holders()).try_for_each(|on| remove(seen, plan, volume, on))
    });
    if let Err(second) = withdrawn {
        failure.message += &format!(
            "; a diskless resource that this request added could not be removed: {}",
            second.message
        );
    }
    failure
}

fn is_client(volume: &Volume, on: &BoxName) -> bool {
    volume.leg(on).is_some_and(|leg| leg.client)
}

pub fn autoplace(call: &mut Call<'_>) -> Result<Response> {
    let (name, filter) = (call.arg("RscDfn"), Filter::read(read(call.body, "select_filter")?)?);
    let storage = call.storage()?;
    // A retry must not add `additional_place_count` again.
    let mut count = None;
    let is_deployed = call.change(&names::scope(&name), |seen, plan| {
        let volume = seen.volume(&name)?;
        expect(volume, !volume.awaits(Pending::From), "cloned")?;
        let count = *count.get_or_insert(placement::wanted(seen, volume, &filter)?);
        placement::automatically(seen, &storage, plan, volume, &filter, count)
    })?;
    if is_deployed {
        until_placed(call, &name)?;
    }
    call.done(201, Note::Created, &format!("Placement of '{name}' accepted."))
}

/// One entry of a request to create resources.
struct Wanted {
    node: String,
    is_diskless: bool,
    pool: Option<String>,
    edit: Edit,
}

impl Wanted {
    fn read(entry: Field<'_>, node: Option<&String>) -> Result<Self> {
        let known = "name node_name props flags layer_object state uuid create_timestamp";
        let resource = read(entry, "resource drbd_client")?.get("resource").object(known, "")?;
        let flags = resource.get("flags").names()?;
        if let Some(flag) = flags.iter().find(|flag| !matches!(flag.as_str(), "DISKLESS" | "DRBD_DISKLESS")) {
            return Err(
                Code::InvalidRequest.because(format!("holdfast cannot apply {}: leave it out", quote(flag)))
            );
        }
        let mut edit = Edit::setting(resource.get("props").map()?);
        let pool = edit.changes.remove(POOL);
        let is_diskless = !flags.is_empty()
            || entry.get("drbd_client").flag()?
            || pool.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(DISKLESS_POOL));
        let node = node.cloned().unwrap_or(resource.get("node_name").text()?);
        Ok(Self { node, is_diskless, pool: pool.filter(|_| !is_diskless), edit })
    }
}

pub fn create(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let all = match call.refs.get("Node") {
        Some(node) => vec![Wanted::read(call.body, Some(node))?],
        None => call.body.items()?.map(|entry| Wanted::read(entry, None)).collect::<Result<_>>()?,
    };
    let pools: BTreeSet<_> = all.iter().filter_map(|wanted| wanted.pool.as_deref()).collect();
    if pools.len() > 1 {
        return Err(
            Code::InvalidRequest.because(format!("{} can be in only one pool: name just one", quote(&name)))
        );
    }
    let mut added = BTreeSet::new();
    let clients = call.change(&names::scope(&name), |seen, plan| {
        let volume = seen.volume(&name)?;
        let (mut holders, mut clients) = (volume.holders(), BTreeSet::new());
        for wanted in &all {
            let on = seen.online(&wanted.node)?;
            if volume.leg(on).is_some_and(|leg| leg.holder || leg.client && wanted.is_diskless) {
                plan.notes.push((Note::AlreadyExists, format!("Resource '{name}' already exists on {on}.")));
            }
            if !holders.contains(on) {
                if wanted.is_diskless { &mut clients } else { &mut holders }.insert(on.clone());
            }
            let owner = Owner::Volume(volume.name.clone());
            wanted.edit.store(seen, plan, Level::Other, owner, &volume.properties, &of_leg(on))?;
        }
        if holders.is_empty() {
            let text = format!("\"{name}\" has no copy yet: run linstor resource create NODE {name} first");
            return Err(Code::InvalidRequest.because(text));
        }
        placement::choose_pool(seen, plan, volume, pools.first().copied(), !volume.is_deployed())?;
        placement::exactly(seen, plan, volume, holders)?;
        clients.iter().for_each(|on| set_client(plan, volume, on, true));
        added.extend(clients.iter().filter(|on| !is_client(volume, on)).cloned());
        Ok(clients)
    })?;
    until_placed(call, &name)
        .and_then(|()| clients.iter().try_for_each(|on| call.until_usable(&name, Some(on))))
        .map_err(|failure| withdraw(call, &name, &added, failure))?;
    call.done(201, Note::Created, &format!("Resources of '{name}' created."))
}

/// Properties of a resource, or of one of its volumes.
pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    let (name, node, nr) = (call.arg("RscDfn"), call.arg("Node"), call.arg("VlmNr"));
    let edit = Edit::read(call.body.object(EDIT, "drbd_client drbd_tiebreaker")?)?;
    call.change(&names::scope(&name), |seen, plan| {
        let (volume, on, _) = seen.leg(&name, &node)?;
        let prefix =
            if nr.is_empty() { of_leg(on) } else { of_leg(on) + &of_device(sizes::find(volume, &nr)?.0) };
        edit.store(seen, plan, Level::Other, Owner::Volume(volume.name.clone()), &volume.properties, &prefix)
    })?;
    call.done(200, Note::Modified, &format!("Resource '{name}' on {node} modified."))
}

pub fn make_available(call: &mut Call<'_>) -> Result<Response> {
    let body = read(call.body, "diskful auto_manage_dual_primary")?;
    let (diskful, migrates) = (body.get("diskful").flag()?, body.get("auto_manage_dual_primary").flag()?);
    let (name, node) = (call.arg("RscDfn"), call.arg("Node"));
    let mut added = BTreeSet::new();
    let deploys = call.change(&names::scope(&name), |seen, _| Ok(!seen.volume(&name)?.is_deployed()))?;
    let storage = deploys.then(|| call.storage()).transpose()?;
    let (on, manual_roles) = call.change(&names::scope(&name), |seen, plan| {
        let (volume, on) = (seen.volume(&name)?, seen.online(&node)?);
        expect(volume, !volume.awaits(Pending::From), "cloned")?;
        let mut holders = volume.holders();
        if holders.insert(on.clone()) {
            if !volume.is_deployed() {
                let near = (diskful || seen.manual_roles).then(|| on.clone());
                placement::confine(
                    seen,
                    storage.as_ref().unwrap_or(seen),
                    plan,
                    volume,
                    &Filter::default(),
                    near.as_ref(),
                    volume.wanted_copies,
                )?;
                placement::place(
                    seen,
                    plan,
                    volume,
                    volume.wanted_copies,
                    VolumeChange { near, ..VolumeChange::default() },
                )?;
            } else if diskful {
                placement::exactly(seen, plan, volume, holders)?;
            }
            if !diskful && (volume.is_deployed() || !seen.manual_roles) && !is_client(volume, on) {
                set_client(plan, volume, on, true);
                added.insert(on.clone());
            }
        }
        leftovers::claim(plan, volume);
        // Never for a second box alone: for a file system, DRBD's refusal of a second Primary is the last guard.
        let is_open_elsewhere = volume.copies.iter().any(|leg| leg.on != *on && leg.open);
        if migrates && is_open_elsewhere && !volume.two_primaries && !seen.manual_roles {
            plan.guard(volume);
            plan.change(&volume.name, |it| it.two_primaries_always = Some(true));
            plan.set(Owner::Volume(volume.name.clone()), MIGRATING, on.as_str());
        }
        roles::restore_discarded_permission(seen, plan, volume, on);
        Ok((on.clone(), seen.manual_roles))
    })?;
    if manual_roles {
        // A copy that is alone may become usable only by its promotion.
        call.until(&name, |it| {
            expect(it, it.state != VolumeState::Creating && !it.awaits(Pending::Filesystem), "created")
        })?;
        roles::hand_over(call, &name, Some(&on))?;
    }
    call.until_usable(&name, Some(&on))
        .and_then(|()| roles::until_shared(call, &name))
        .map_err(|failure| withdraw(call, &name, &added, failure))?;
    call.done(200, Note::Done, &format!("Resource '{name}' is available on {on}."))
}

/// On DRBD 8.4 an offline box keeps the role, which only the next `make-available` can take from it. CSI sends that only after
/// this call has succeeded.
fn keeps_role(seen: &Inventory, node: &str) -> bool {
    seen.manual_roles && seen.online(node).is_err()
}

pub fn unmake_available(call: &mut Call<'_>) -> Result<Response> {
    let (name, node) = (call.arg("RscDfn"), call.arg("Node"));
    let make = |seen: &Inventory, plan: &mut Plan| {
        let (volume, on) = (seen.volume(&name)?, &seen.member(&node)?.name);
        if volume.leg(on).is_some_and(|leg| !leg.holder && leg.pool.is_none()) {
            remove(seen, plan, volume, on)?;
        }
        placement::end_migration(plan, volume);
        Ok(())
    };

    if keeps_role(&call.look(&Scope::Cluster)?, &node) {
        call.change(&names::scope(&name), make)?;
    } else {
        roles::while_closed(call, &name, Some(&node), make)?;
    }
    call.done(200, Note::Done, &format!("Resource '{name}' is released on {node}."))
}

/// Both diskless kinds are clients: whether one votes depends on DRBD's version and on the other boxes.
pub fn toggle_disk(call: &mut Call<'_>) -> Result<Response> {
    let body = read(call.body, "operation storage_pool migrate_from")?;
    let (operation, from) = (body.get("operation").text()?, body.get("migrate_from").text()?);

    match operation.to_ascii_uppercase().as_str() {
        "INTO_DRBD_DISKFUL" => give_disk(call, &from, &body.get("storage_pool").text()?),
        "INTO_DRBD_DISKLESS" | "INTO_DRBD_CLIENT" => {
            body.check_empty("migrate_from").and_then(|()| remove_disk(call))
        }
        _ => Err(Code::InvalidRequest.because(format!(
            "{} is not an operation of toggle-disk: send INTO_DRBD_DISKFUL, INTO_DRBD_DISKLESS or \
             INTO_DRBD_CLIENT",
            quote(&operation)
        ))),
    }
}

/// `toggle-disk/diskful` and `migrate-disk`.
pub fn add_disk(call: &mut Call<'_>) -> Result<Response> {
    read(call.body, "")?;
    let (from, pool) = (call.arg("From"), call.arg("StorPool"));
    give_disk(call, &from, &pool)
}

/// The call's node gets a copy in `pool`, in place of that on the box `from`. Either may be empty.
fn give_disk(call: &mut Call<'_>, from: &str, pool: &str) -> Result<Response> {
    let (name, node) = (call.arg("RscDfn"), call.arg("Node"));
    let make = |seen: &Inventory, plan: &mut Plan| {
        let (volume, on) = (seen.volume(&name)?, seen.online(&node)?);
        let mut holders = volume.holders();
        if from.is_empty() {
            seen.leg(&name, &node)?;
        } else if !holders.remove(&seen.member(from)?.name) && !holders.contains(on) {
            return Err(Code::InvalidRequest
                .because(format!("\"{from}\" has no copy of {name}: see linstor resource list")));
        }
        holders.insert(on.clone());
        placement::choose_pool(seen, plan, volume, Some(pool), false)?;
        placement::exactly(seen, plan, volume, holders)
    };
    if call.look(&Scope::Cluster)?.manual_roles {
        roles::while_closed(call, &name, Some(from), make)?;
    } else {
        call.change(&names::scope(&name), make)?;
    }
    until_placed(call, &name)?;
    call.done(200, Note::Modified, &format!("Resource '{name}' gets a disk on {node}."))
}

fn until_diskless(call: &mut Call<'_>, name: &str, node: &str) {
    call.linger(name, &format!("removed from {node}"), |volume| {
        let has_copy =
            volume.copies.iter().any(|leg| leg.on.as_str().eq_ignore_ascii_case(node) && leg.pool.is_some());
        !has_copy && !volume.awaits(Pending::Move) && !volume.awaits(Pending::Link)
    });
}

pub fn remove_disk(call: &mut Call<'_>) -> Result<Response> {
    let (name, node) = (call.arg("RscDfn"), call.arg("Node"));
    call.change(&names::scope(&name), |seen, plan| {
        let (volume, on, _) = seen.leg(&name, &node)?;
        let mut holders = volume.holders();
        holders.remove(on);
        if holders.is_empty() {
            let text = format!("\"{on}\" has the only copy of {name}: create a copy on another node first");
            return Err(Code::InvalidRequest.because(text));
        }
        placement::check_no_thick_snapshot(volume, Some(on), "lose this copy")?;
        set_client(plan, volume, on, true);
        placement::exactly(seen, plan, volume, holders)
    })?;
    until_diskless(call, &name, &node);
    call.done(200, Note::Modified, &format!("Resource '{name}' is diskless on {node}."))
}

/// Plans to take a box's part away. The number of copies drops with a copy, so it is not healed.
fn remove(seen: &Inventory, plan: &mut Plan, volume: &Volume, on: &BoxName) -> Result<()> {
    let (name, mut holders) = (&volume.name, volume.holders());
    plan.forget(Owner::Volume(name.clone()), &volume.properties, &of_leg(on));
    if !holders.remove(on) {
        set_client(plan, volume, on, false);
        return Ok(());
    }
    // CSI deletes copy after copy. It must not get halfway if the last one has to stay.
    placement::check_not_held(volume)?;
    placement::check_no_thick_snapshot(volume, None, "lose a copy")?;
    if !holders.is_empty() {
        placement::exactly(seen, plan, volume, holders)?;
        set_client(plan, volume, on, false);
        return Ok(());
    }
    if let Some(Leg { on: client, .. }) = volume.copies.iter().find(|leg| leg.on != *on && leg.client) {
        return Err(Code::InUse.because(format!(
            "\"{on}\" has the last copy of {name}, which the diskless resource on {client} needs: run \
             linstor resource delete {client} {name} first"
        )));
    }

    placement::undeploy(plan, volume);
    Ok(())
}

pub fn delete(call: &mut Call<'_>) -> Result<Response> {
    let (name, node) = (call.arg("RscDfn"), call.arg("Node"));
    roles::while_closed(call, &name, Some(&node), |seen, plan| {
        plan.if_found(seen.leg(&name, &node)).map_or(Ok(()), |(volume, on, _)| remove(seen, plan, volume, on))
    })?;
    if call.notes.is_empty() {
        until_diskless(call, &name, &node);
        if call.look(&names::scope(&name))?.leg(&name, &node).is_ok_and(|(.., leg)| leg.pool.is_none()) {
            call.notes.push((
                Note::TieBreakerStays,
                format!("{node} stays a tie-breaker of '{name}' while one is needed."),
            ));
        }
    }
    call.done(200, Note::Deleted, &format!("Resource '{name}' on {node} deleted."))
}

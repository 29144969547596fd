//! Volume definitions: the devices of a volume, and their sizes.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::numbers::DEVICES_MAX,
    values::{names::VolumeName, properties::Owner, size::Size},
    wish::{DeviceChange, VolumeChange},
};
use holdfast_tree::inventory::{Device, Inventory, Pending, Volume};
use serde_json::{Value, json};

use super::{
    Response,
    body::Field,
    call::{Call, Plan, expect, respond},
    failure::{Code, Note, Result},
    names::{self, Find, missing, uuid},
    placement,
    properties::{EDIT, Edit, of_device, under},
    property_rules::{Level, POOL},
};

/// DRBD's limit of 1 PiB (`DRBD_MAX_SECTORS_FLEX`).
const MAX_KIB: i64 = 1 << 40;

pub fn kib(size: Size) -> u64 {
    size.bytes().div_ceil(1024)
}

pub fn read(field: Field<'_>) -> Result<Size> {
    match field.number()?.unwrap_or(0) {
        // Below 4 MiB the leader takes only whole pages.
        kib @ 1..4096 => Ok(Size(kib.unsigned_abs() * 1024).in_pages()),
        kib @ 4096..=MAX_KIB => Ok(Size(kib.unsigned_abs() * 1024)),
        kib => Err(Code::InvalidSize.because(format!("\"{kib}\" is not a size: give 1 to {MAX_KIB} KiB"))),
    }
}

/// The wanted number, or else the first free one. `wanted` keeps that, so that a retry does not add a second device.
pub fn new_number(wanted: &mut Option<i64>, taken: &BTreeSet<u16>, exists: Code) -> Result<u16> {
    let free = (0..=DEVICES_MAX).find(|nr| !taken.contains(nr)).unwrap_or(DEVICES_MAX + 1);
    let wanted = *wanted.get_or_insert(free.into());
    match u16::try_from(wanted) {
        Ok(nr) if taken.contains(&nr) => {
            Err(exists.because(format!("Volume number \"{nr}\" exists: use another")))
        }
        Ok(nr @ ..=DEVICES_MAX) => Ok(nr),
        Ok(_) | Err(_) => Err(Code::InvalidVolumeNumber
            .because(format!("\"{wanted}\" is not a volume number: use 0 to {DEVICES_MAX}"))),
    }
}

pub fn find<'a>(volume: &'a Volume, nr: &str) -> Result<(u16, &'a Device)> {
    let found = nr.parse().ok().and_then(|nr| Some((nr, volume.devices.get(&nr)?)));
    found.ok_or_else(|| missing(Code::NoVolumeDefinition, "Volume definition", nr))
}

/// A growing device shows its present size. CSI would otherwise take a resize that timed out for finished.
fn show(volume: &Volume, nr: u16, device: &Device) -> Value {
    json!({
        "volume_number": nr,
        "size_kib": kib(device.present_size),
        "props": under(&volume.properties, &of_device(nr)),
        "flags": Vec::from_iter((device.present_size < device.size).then_some("RESIZE")),
        "layer_data": device.minor.map(|minor| {
            json!([{"type": "DRBD", "data": {"volume_number": nr, "minor_number": minor}}, {"type": "STORAGE"}])
        }),
        "uuid": uuid(&format!("{}/{nr}", volume.id)),
    })
}

pub fn show_all(volume: &Volume) -> impl Iterator<Item = Value> {
    volume.devices.iter().map(|(nr, device)| show(volume, *nr, device))
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    call.query.list(show_all(seen.volume(&name)?))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    let volume = seen.volume(&name)?;
    let (nr, device) = find(volume, &call.arg("VlmNr"))?;
    Ok(respond(200, show(volume, nr, device)))
}

fn set(change: &mut VolumeChange, nr: u16, size: Size) {
    if nr == 0 {
        change.size = Some(size);
    } else {
        change.devices.insert(nr, DeviceChange::Size(size));
    }
}

/// Plans sizes without copies. That would undeploy a deployed volume, so an existing one needs [`guard_undeployed`].
pub fn define(plan: &mut Plan, name: &VolumeName, devices: &BTreeMap<u16, Size>) {
    plan.change(name, |change| {
        change.deployed = Some(false);
        devices.iter().for_each(|(nr, size)| set(change, *nr, *size));
    });
}

pub fn guard_undeployed(plan: &mut Plan, volume: &Volume) -> Result<()> {
    if volume.is_deployed() {
        return Err(Code::InvalidRequest.because(format!(
            "\"{}\" is deployed, so volume definitions cannot be added or deleted: use another resource \
             definition",
            volume.name
        )));
    }
    plan.guard(volume);
    Ok(())
}

pub fn create(call: &mut Call<'_>) -> Result<Response> {
    let body = call.body.object("volume_definition", "drbd_minor_number passphrase")?;
    let body =
        body.get("volume_definition").object("volume_number size_kib props uuid", "flags layer_data")?;
    let (name, size) = (call.arg("RscDfn"), read(body.get("size_kib"))?);
    let (mut wanted, mut edit) =
        (body.get("volume_number").number()?, Edit::setting(body.get("props").map()?));
    let pool = edit.changes.remove(POOL);
    let nr = call.change(&names::scope(&name), |seen, plan| {
        let volume = seen.volume(&name)?;
        let nr =
            new_number(&mut wanted, &volume.devices.keys().copied().collect(), Code::VolumeDefinitionExists)?;
        guard_undeployed(plan, volume)?;
        placement::choose_pool(seen, plan, volume, pool.as_deref(), volume.devices.is_empty())?;
        define(plan, &volume.name, &[(nr, size)].into());
        let owner = Owner::Volume(volume.name.clone());
        edit.store(seen, plan, Level::Device(nr), owner, &volume.properties, &of_device(nr)).map(|()| nr)
    })?;
    call.refs.insert("VlmNr", nr.to_string());
    call.done(200, Note::Created, &format!("Volume definition {nr} of '{name}' created."))
}

/// Proxmox tells QEMU of the new size at once, so a growth that would have to wait is not stored.
fn check_resize(seen: &Inventory, volume: &Volume, old: Size, new: Size) -> Result<()> {
    let name = &volume.name;
    if new < old {
        return Err(Code::InvalidSize.because(format!(
            "\"{new}\" is smaller than {name} is now: volumes only grow, so give at least {old}"
        )));
    }
    volume.holders().iter().try_for_each(|on| seen.online(on.as_str()).map(drop))?;
    placement::check_no_thick_snapshot(volume, None, "grow")?;
    if volume.verifying {
        return Err(Code::InUse.because(format!(
            "\"{name}\" cannot grow while its copies are being verified: wait, or cancel the verification \
             with echo none > /cluster/volumes/{name}/check"
        )));
    }
    expect(volume, volume.is_synced(), "able to grow")
}

pub fn modify(call: &mut Call<'_>) -> Result<Response> {
    let body = call.body.object(&format!("{EDIT} size_kib flags"), "")?;
    // The `linstor` command clears GROSS_SIZE with each resize.
    if body.get("flags").names()?.iter().any(|flag| !flag.starts_with('-')) {
        return Err(Code::InvalidRequest
            .because("holdfast cannot apply \"flags\": give the net size and leave that field out"));
    }
    let (name, nr, edit) = (call.arg("RscDfn"), call.arg("VlmNr"), Edit::read(body)?);
    let size = Some(body.get("size_kib")).filter(|size| size.is_present()).map(read).transpose()?;
    call.change(&names::scope(&name), |seen, plan| {
        let volume = seen.volume(&name)?;
        let (nr, device) = find(volume, &nr)?;
        if let Some(size) = size.filter(|size| *size != device.size) {
            if volume.is_deployed() {
                check_resize(seen, volume, device.size, size)?;
            }
            plan.change(&volume.name, |change| set(change, nr, size));
        }
        edit.warn_if_late(plan, volume);
        let owner = Owner::Volume(volume.name.clone());
        edit.store(seen, plan, Level::Device(nr), owner, &volume.properties, &of_device(nr))
    })?;
    if size.is_some() {
        call.until(&name, |volume| expect(volume, !volume.awaits(Pending::Size), "at its new size"))?;
    }
    call.done(200, Note::Modified, &format!("Volume definition {nr} of '{name}' modified."))
}

pub fn delete(call: &mut Call<'_>) -> Result<Response> {
    let (name, nr) = (call.arg("RscDfn"), call.arg("VlmNr"));
    call.change(&names::scope(&name), |seen, plan| {
        let found = seen.volume(&name).and_then(|volume| Ok((volume, find(volume, &nr)?.0)));
        let Some((volume, nr)) = plan.if_found(found) else { return Ok(()) };
        guard_undeployed(plan, volume)?;
        plan.change(&volume.name, |change| {
            change.no_size = nr == 0;
            change.devices.extend((nr > 0).then_some((nr, DeviceChange::Remove)));
        });
        plan.forget(Owner::Volume(volume.name.clone()), &volume.properties, &of_device(nr));
        Ok(())
    })?;
    call.done(200, Note::Deleted, &format!("Volume definition {nr} of '{name}' deleted."))
}

//! Shows resources and their volumes: a volume's parts on its boxes.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{ConnectionState, DiskState, ReplicationState},
    values::names::{BoxName, PoolName},
};
use holdfast_tree::inventory::{Device, Inventory, Leg, Volume};
use serde_json::{Value, json};

use super::{
    Response,
    call::{Call, is_usable, respond},
    definitions::drbd_data,
    failure::Result,
    names::{self, DISKLESS_POOL, Find, uuid},
    properties::{Props, of_device, of_leg, under},
    property_rules::POOL,
    sizes::{self, kib},
    space::provider,
};

struct Resource<'a> {
    seen: &'a Inventory,
    volume: &'a Volume,
    on: &'a BoxName,
    leg: &'a Leg,
}

impl<'a> Resource<'a> {
    /// The one in use comes last, because Proxmox takes `in_use` from the last entry.
    fn all(seen: &'a Inventory, volume: &'a Volume) -> Vec<Self> {
        let mut all: Vec<_> =
            volume.copies.iter().map(|leg| Self { seen, volume, on: &leg.on, leg }).collect();
        all.sort_by_key(|resource| resource.leg.open);
        all
    }

    fn named(seen: &'a Inventory, call: &Call<'_>) -> Result<Self> {
        let (volume, on, leg) = seen.leg(&call.arg("RscDfn"), &call.arg("Node"))?;
        Ok(Self { seen, volume, on, leg })
    }

    fn pool(&self) -> Option<&PoolName> {
        self.leg.pool.as_ref().or(self.volume.pool.as_ref().filter(|_| self.leg.holder))
    }

    fn pool_name(&self) -> &str {
        self.pool().map_or(DISKLESS_POOL, PoolName::as_str)
    }

    fn props(&self) -> Props {
        let mut props = under(&self.volume.properties, &of_leg(self.on));
        props.insert(POOL.into(), self.pool_name().into());
        props
    }

    fn flags(&self) -> &'static [&'static str] {
        match (self.pool(), self.leg.holder || self.leg.client) {
            (Some(_), true) => &[],
            (Some(_), false) => &["DELETE"],
            (None, true) => &["DISKLESS", "DRBD_DISKLESS"],
            (None, false) => &["DISKLESS", "DRBD_DISKLESS", "TIE_BREAKER"],
        }
    }

    /// A `make-available` would have nothing to do.
    fn is_available(&self) -> bool {
        let Self { seen, volume, on, leg } = *self;
        let has_role = leg.promoted && volume.role.as_ref() == Some(on);
        (leg.holder || leg.client) && is_usable(volume, Some(on)) && (has_role || !seen.manual_roles)
    }

    fn allocated_kib(&self, nr: u16) -> u64 {
        self.leg.lvs.get(&nr).map_or(0, |(_, size)| kib(*size))
    }

    fn drbd_volume(&self, nr: u16, device: &Device) -> Value {
        json!({
            "drbd_volume_definition": {"volume_number": nr, "minor_number": device.minor},
            "device_path": device.path,
            "backing_device": self.leg.lvs.get(&nr).map(|(path, _)| path),
            "allocated_size_kib": self.allocated_kib(nr),
            "usable_size_kib": kib(device.present_size.in_pages()),
        })
    }

    fn storage_volume(&self, nr: u16, device: &Device) -> Value {
        json!({
            "volume_number": nr,
            "device_path": self.leg.lvs.get(&nr).map(|(path, _)| path),
            "allocated_size_kib": self.allocated_kib(nr),
            "usable_size_kib": self.allocated_kib(nr).max(kib(device.size)),
        })
    }

    fn show_volume(&self, nr: u16, device: &Device) -> Value {
        let Self { seen, volume, on, leg } = *self;
        let states = leg.links.iter().filter_map(|(peer, (_, state))| {
            let state = (*state)?;
            let target = if state == ReplicationState::SyncSource { volume.leg(peer)? } else { leg };
            let is_syncing = matches!(state, ReplicationState::SyncSource | ReplicationState::SyncTarget);
            let done = target.resync.as_ref().filter(|_| is_syncing).map(|resync| resync.percent);
            Some((peer.as_str(), json!({"replication_state": state, "done_percentage": done})))
        });
        json!({
            "volume_number": nr,
            "storage_pool_name": self.pool_name(),
            "provider_kind": provider(self.pool().and_then(|pool| seen.pools.get(pool))),
            "device_path": device.path,
            "allocated_size_kib": self.allocated_kib(nr),
            "props": under(&volume.properties, &(of_leg(on) + &of_device(nr))),
            "state": {
                "disk_state": leg.disk.unwrap_or(DiskState::DUnknown),
                "replication_states": BTreeMap::from_iter(states),
            },
            "layer_data_list": [
                {"type": "DRBD", "data": self.drbd_volume(nr, device)},
                {"type": "STORAGE", "data": self.storage_volume(nr, device)},
            ],
            "uuid": uuid(&format!("{}/on/{on}/{nr}", volume.id)),
        })
    }

    fn each_device(&self, show: fn(&Self, u16, &Device) -> Value) -> Vec<Value> {
        self.volume.devices.iter().map(|(nr, device)| show(self, *nr, device)).collect()
    }

    /// linstor-csi 1.11 skips `make-available` for a node that has a resource, unless that is INACTIVE.
    fn show_to_csi(&self) -> Value {
        let mut shown = self.show();
        if !self.is_available() {
            shown["flags"] = [self.flags(), &["INACTIVE"]].concat().into();
        }
        shown
    }

    fn show(&self) -> Value {
        let Self { volume, on, leg, .. } = *self;
        let connections = leg.links.iter().map(|(peer, (state, _))| {
            (peer.as_str(), json!({"connected": *state == ConnectionState::Connected, "message": state}))
        });
        json!({
            "name": volume.name,
            "node_name": on,
            "props": self.props(),
            "flags": self.flags(),
            "layer_object": {
                "type": "DRBD",
                "drbd": {
                    "drbd_resource_definition": drbd_data(volume),
                    "node_id": leg.node_id,
                    "tcp_ports": volume.port.as_slice(),
                    "al_stripes": 1,
                    "al_size": 32,
                    "flags": Vec::from_iter(self.pool().is_none().then_some("DISKLESS")),
                    "drbd_volumes": self.each_device(Self::drbd_volume),
                    "connections": BTreeMap::from_iter(connections),
                    // As in DRBD 9, 0 is unusable and a local copy ranks higher.
                    "promotion_score": if leg.usable { 1 + u8::from(leg.is_up_to_date()) } else { 0 },
                    "may_promote": leg.usable && !volume.copies.iter().any(|leg| leg.open),
                },
                "children": [{"type": "STORAGE", "storage": {"storage_volumes": self.each_device(Self::storage_volume)}}],
            },
            "state": (leg.disk.is_some() || leg.open).then(|| json!({"in_use": leg.open})),
            "uuid": uuid(&format!("{}/on/{on}", volume.id)),
        })
    }
}

pub fn all(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&call.query.scope("resources"))?;
    let (is_node, is_pool) = (call.query.names("nodes"), call.query.names("storage_pools"));
    let all = seen.volumes.iter().flat_map(|volume| Resource::all(&seen, volume));
    let chosen =
        all.filter(|it| is_node(it.on.as_str()) && is_pool(it.pool_name()) && call.query.admits(&it.props()));
    // linstor-csi reads all resources through golinstor's cache, which sends this.
    let is_cached = call.query.is_on("cached");
    call.query.list(chosen.map(|resource| {
        let mut shown = if is_cached { resource.show_to_csi() } else { resource.show() };
        shown["volumes"] = resource.each_device(Resource::show_volume).into();
        shown
    }))
}

pub fn list(call: &mut Call<'_>) -> Result<Response> {
    let name = call.arg("RscDfn");
    let seen = call.look(&names::scope(&name))?;
    call.query.list(Resource::all(&seen, seen.volume(&name)?).iter().map(Resource::show_to_csi))
}

pub fn get(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&names::scope(&call.arg("RscDfn")))?;
    Ok(respond(200, Resource::named(&seen, call)?.show()))
}

pub fn list_volumes(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&names::scope(&call.arg("RscDfn")))?;
    call.query.list(Resource::named(&seen, call)?.each_device(Resource::show_volume))
}

pub fn get_volume(call: &mut Call<'_>) -> Result<Response> {
    let seen = call.look(&names::scope(&call.arg("RscDfn")))?;
    let resource = Resource::named(&seen, call)?;
    let (nr, device) = sizes::find(resource.volume, &call.arg("VlmNr"))?;
    Ok(respond(200, resource.show_volume(nr, device)))
}

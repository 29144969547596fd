//! Changes of the leader, of redundancy, and of the states of boxes and volumes.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::Volume,
    step::lane,
    values::names::{BoxName, VolumeId, VolumeName},
};

use super::Entry;
use crate::{
    status::{
        problem::CLUSTER,
        redundancy::usable_copies,
        services::{Serving, last_failure, serving},
        state::{State, volume_state},
    },
    world::{usage::primaries, view::View},
};

/// What the previous view said.
#[derive(Debug, Default)]
pub(super) struct Changes {
    boxes: BTreeMap<BoxName, &'static str>,
    leader: Option<BoxName>,
    /// The first word of each volume's state, and its Primaries.
    volumes: BTreeMap<VolumeName, (&'static str, String)>,
    /// The last failure and the state of each service.
    services: BTreeMap<VolumeName, [Option<Serving>; 2]>,
    /// The trash entries that were purged for space. None before the first view.
    purged: Option<BTreeSet<String>>,
    /// The backups that retention deleted last, by volume. None before the first view.
    expired: Option<BTreeMap<VolumeId, String>>,
    /// None before the first view.
    redundancy: Option<&'static str>,
}

impl Changes {
    pub fn is_ready(&self, volume: &VolumeName) -> bool {
        self.volumes.get(volume).is_some_and(|(state, _)| *state == State::Ready.word())
    }

    /// The differences, causes first. All but these volumes are ready, as before.
    pub fn observe(&mut self, view: &View, volumes: &[&Volume]) -> Vec<Entry> {
        let mut entries = Vec::new();
        for name in view.intent.members.keys() {
            let state = if view.alive.contains(name) { "up" } else { "away" };
            if self.boxes.insert(name.clone(), state) != Some(state) {
                entries.push(("state", format!("nodes/{name}"), state.to_owned()));
            }
        }
        if self.leader != view.leader {
            self.leader.clone_from(&view.leader);
            entries.push((
                "leader",
                CLUSTER.to_owned(),
                view.leader.as_ref().map_or("-", BoxName::as_str).to_owned(),
            ));
        }
        self.observe_purges(view, &mut entries);
        self.observe_expiry(view, &mut entries);
        let redundancy = if self.observe_volumes(view, volumes, &mut entries) { "reduced" } else { "full" };
        if self.redundancy.replace(redundancy) != Some(redundancy) {
            entries.push(("redundancy", CLUSTER.to_owned(), redundancy.to_owned()));
        }
        self.observe_services(view, &mut entries);
        // The request that removed or renamed them is an event of its own.
        self.boxes.retain(|name, _| view.intent.members.contains_key(name));
        // Every volume has an entry by now.
        if self.volumes.len() > view.intent.volumes.len() {
            self.volumes.retain(|name, _| view.intent.volumes.contains_key(name));
        }
        entries
    }

    fn observe_purges(&mut self, view: &View, entries: &mut Vec<Entry>) {
        let all =
            || view.intent.pools.values().flat_map(|it| it.purged.iter().map(|label| (label, &it.name)));
        let Some(before) = self.purged.replace(all().map(|(label, _)| label.clone()).collect()) else {
            return;
        };
        for (label, pool) in all().filter(|(label, _)| !before.contains(*label)) {
            entries.push(("purged", format!("trash/{label}"), format!("pool {pool} needed its space")));
        }
    }

    fn observe_expiry(&mut self, view: &View, entries: &mut Vec<Entry>) {
        let all = || {
            view.intent
                .volumes
                .values()
                .filter_map(|it| Some((it, it.backup.as_ref()?.stored.expired.as_ref()?)))
        };
        let now = all().map(|(volume, text)| (volume.first_id().clone(), text.clone()));
        let Some(before) = self.expired.replace(now.collect()) else { return };

        for (volume, text) in all().filter(|(volume, text)| before.get(volume.first_id()) != Some(text)) {
            entries.push(("expired", lane(volume.name.as_str()), text.clone()));
        }
    }

    /// A failure is an event even if the service has moved on between two views.
    fn observe_services(&mut self, view: &View, entries: &mut Vec<Entry>) {
        let mut before = std::mem::take(&mut self.services);
        for volume in view.intent.volumes.values() {
            let Some(service) = &volume.service else { continue };
            let (old, new) = (
                before.remove(&volume.name).unwrap_or_default(),
                [last_failure(service), serving(view, volume)],
            );
            let mut news: Vec<_> = new.iter().filter(|it| !old.contains(it)).flatten().collect();
            news.dedup();
            entries.extend(news.iter().map(|it| ("serving", lane(volume.name.as_str()), it.to_string())));
            self.services.insert(volume.name.clone(), new);
        }
    }

    /// Returns whether any volume but a new one has fewer usable copies than requested.
    fn observe_volumes(&mut self, view: &View, volumes: &[&Volume], entries: &mut Vec<Entry>) -> bool {
        let mut is_reduced = false;
        for volume in volumes {
            let (state, a) =
                (volume_state(view, volume), view.intent.assignments.get(&volume.id).filter(|a| a.born));
            let users = a.map(|a| primaries(&view.world(), a)).unwrap_or_default();
            let users = users.into_iter().map(BoxName::as_str).collect::<Vec<_>>().join(" ");
            // At startup, only what is unusual is an event.
            let unseen =
                || if self.redundancy.is_none() { ("ready", users.clone()) } else { ("", String::new()) };
            let (old_state, old_users) = self
                .volumes
                .insert(volume.name.clone(), (state.word(), users.clone()))
                .unwrap_or_else(unseen);
            if old_state != state.word() {
                entries.push(("state", lane(volume.name.as_str()), state.to_string()));
            }
            if old_users != users {
                entries.push((
                    "used-by",
                    lane(volume.name.as_str()),
                    if users.is_empty() { "-".to_owned() } else { users },
                ));
            }
            let lacks_copies = |a| usable_copies(view, a).len() < view.intent.replicas_of(volume).into();
            is_reduced |= !view.new.contains_key(&volume.id)
                && (matches!(state, State::Degraded(_))
                    || state != State::Ready && a.is_some_and(lacks_copies));
        }
        is_reduced
    }
}

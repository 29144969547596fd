//! PURE: boxes and pools that were renamed, and the way between their two names.
//!
//! The first name stays the identity: stores, messages, votes, LVM and DRBD know no other. So a rename is one
//! record, and nothing can be half renamed. The tree is served from a copy in which name and alias have changed
//! places (`world::shown`). The aliases of that copy lead back.

use std::collections::{BTreeMap, BTreeSet};

use super::{Assignment, Checking, Intent, Place, Record, Volume, transfer::Following};
use crate::{
    report::{Known, Report},
    storage::disk::Standing,
    values::{
        names::{BoxName, PoolName},
        properties::Owner,
    },
    wish::{Or, ServeWish, SnapWish, Wish},
};

/// From each name in an intent to its alias, where it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases {
    boxes: BTreeMap<BoxName, BoxName>,
    pools: BTreeMap<PoolName, PoolName>,
}

impl Aliases {
    /// Those of this intent.
    pub fn of(intent: &Intent) -> Self {
        let boxes =
            intent.members.values().filter_map(|m| m.alias.clone().map(|alias| (m.name.clone(), alias)));
        let pools =
            intent.pools.values().filter_map(|p| p.alias.clone().map(|alias| (p.name.clone(), alias)));
        Self { boxes: boxes.collect(), pools: pools.collect() }
    }

    /// Nothing was renamed.
    pub fn is_empty(&self) -> bool {
        self.boxes.is_empty() && self.pools.is_empty()
    }

    /// The other name of a box, or its only one.
    pub fn of_box(&self, name: &BoxName) -> BoxName {
        self.boxes.get(name).unwrap_or(name).clone()
    }

    /// The other name of a pool, or its only one.
    pub fn of_pool(&self, name: &PoolName) -> PoolName {
        self.pools.get(name).unwrap_or(name).clone()
    }

    /// These boxes by their other names.
    pub fn set(&self, names: &BTreeSet<BoxName>) -> BTreeSet<BoxName> {
        names.iter().map(|name| self.of_box(name)).collect()
    }

    /// The same values under the boxes' other names.
    pub fn keys<V: Clone>(&self, map: &BTreeMap<BoxName, V>) -> BTreeMap<BoxName, V> {
        map.iter().map(|(name, value)| (self.of_box(name), value.clone())).collect()
    }

    /// A sentence or a path that is made already. A word counts as a pool only after `pool` or `pools/`.
    pub fn text(&self, text: &str) -> String {
        let ends_word = |c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c);
        let (mut new, mut before) = (String::new(), "");
        for part in text.split_inclusive(ends_word) {
            let word = part.trim_end_matches(ends_word);
            let other = match before {
                "pool " | "pools/" => self.pools.get(word).map(PoolName::as_str),
                "volumes/" | "groups/" | "disks/" => None,
                _ => self.boxes.get(word).map(BoxName::as_str),
            };
            new.extend([other.unwrap_or(word), &part[word.len()..]]);
            before = part;
        }
        new
    }

    /// All of it by the other names.
    pub fn intent(&self, intent: &Intent) -> Intent {
        let mut records = intent.records();
        records.iter_mut().for_each(|record| self.record(record));
        Intent { is_shown: !intent.is_shown, ..Intent::from_records(records) }
    }

    /// A box's report by the other names. What its tools said stays in their words.
    pub fn report(&self, report: &Report) -> Report {
        let mut new = report.clone();
        self.boxes(&mut new.leader);
        new.sought = self.keys(&new.sought);
        self.boxes(new.votes.values_mut().map(|grant| &mut grant.side));
        new.vgs = new.vgs.map(|vgs| vgs.iter().map(|(pool, vg)| (self.of_pool(pool), vg.clone())).collect());
        new.trouble = new.trouble.into_iter().map(|(about, text)| (self.text(&about), text)).collect();
        new.trouble_kinds =
            new.trouble_kinds.into_iter().map(|(about, kind)| (self.text(&about), kind)).collect();
        for waits in new.waits.values_mut() {
            self.boxes(&mut waits.on);
            waits.text = self.text(&waits.text);
        }
        if let Known::Known(disks) = &mut new.disks {
            for disk in disks.values_mut() {
                if let Standing::Claimed(pool) = &mut disk.standing {
                    self.pools([pool]);
                }
            }
        }
        new
    }

    /// The same wish by the other names. A name that it gives to something stays as it is.
    pub fn wish(&self, mut wish: Wish) -> Wish {
        match &mut wish {
            Wish::ChangeVolume(_, change) => {
                change.place.iter_mut().for_each(|place| self.place(place));
                self.boxes(change.client.as_mut().map(|(on, _)| on));
                self.boxes(&mut change.near);
                if let Some(Or::Set(pool)) = &mut change.pool {
                    self.pools([pool]);
                }
            }
            Wish::All(all) => *all = all.drain(..).map(|wish| self.wish(wish)).collect(),
            Wish::Stage(_, staged) => **staged = self.wish((**staged).clone()),
            Wish::ChangeGroup(_, change) => self.pools(&mut change.pool),
            Wish::Check(_, what) => self.checking(what),
            Wish::SetDiskPool(on, _, Some(pool))
            | Wish::WipeDisk(on, _, pool, _)
            | Wish::AdoptGroup(on, _, pool, _) => {
                self.boxes([on]);
                self.pools([pool]);
            }
            Wish::RemovePool(pool) | Wish::RenamePool(pool, _) => self.pools([pool]),
            Wish::SetPoolClaim(pool, _) | Wish::SetPoolWarn(pool, _) | Wish::SetPoolWipe(pool, _) => {
                self.pools([pool])
            }
            Wish::Snap(SnapWish::SetKind(pool, _) | SnapWish::SetOvercommit(pool, _)) => self.pools([pool]),
            Wish::Use(on, uses) => (*on, *uses) = (self.of_box(on), self.pool_keys(uses)),
            Wish::SetAddresses(all) => *all = self.keys(all),
            Wish::SetPreferredLeader(on) => self.boxes(on),
            Wish::SetRole(_, on, _)
            | Wish::Serve(_, ServeWish::Move(on))
            | Wish::SetDiskPool(on, _, None)
            | Wish::LoseDisk(on, ..)
            | Wish::SetDuty(on, _)
            | Wish::DrainWithOneCopy(on)
            | Wish::SetLabels(on, _)
            | Wish::TakeOver(on)
            | Wish::ContinueWithout(on)
            | Wish::SetAddress(on, _)
            | Wish::SetNextAddress(on, _)
            | Wish::SetSecondAddress(on, _)
            | Wish::SetKey(on, _)
            | Wish::SetProperties(Owner::Member(on), _)
            | Wish::RemoveBox(on)
            | Wish::RenameBox(on, _) => self.boxes([on]),
            Wish::MakeVolume(_) | Wish::RemoveVolume(_) | Wish::RenameVolume(..) => {}
            Wish::BringBack(..) | Wish::Purge(_) | Wish::MakePool(_) | Wish::SetOperators(..) => {}
            Wish::RenameGroup(..) | Wish::MakeGroup(_) | Wish::RemoveGroup(_) => {}
            Wish::SetHealAfter(_) | Wish::SetTrashKeep(_) | Wish::SetFencing(_) | Wish::SetClusterName(_) => {
            }
            Wish::SetProperties(..)
            | Wish::Unchanged(..)
            | Wish::SettingsUnchanged(_)
            | Wish::Unstage { .. }
            | Wish::Serve(..)
            | Wish::Backup(_) => {}
            Wish::SetToken(_) | Wish::Join(..) | Wish::Bring(..) | Wish::Snap(_) => {}
        }
        wish
    }

    fn boxes<'a>(&self, names: impl IntoIterator<Item = &'a mut BoxName>) {
        names.into_iter().for_each(|name| *name = self.of_box(name));
    }

    fn pools<'a>(&self, names: impl IntoIterator<Item = &'a mut PoolName>) {
        names.into_iter().for_each(|name| *name = self.of_pool(name));
    }

    fn pool_keys<V: Clone>(&self, map: &BTreeMap<PoolName, V>) -> BTreeMap<PoolName, V> {
        map.iter().map(|(name, value)| (self.of_pool(name), value.clone())).collect()
    }

    fn record(&self, record: &mut Record) {
        match record {
            Record::Cluster(cluster) => self.boxes(cluster.preferred.iter_mut().chain([&mut cluster.leader])),
            Record::Member(m) => {
                m.alias.iter_mut().for_each(|alias| std::mem::swap(alias, &mut m.name));
                m.uses = self.pool_keys(&m.uses);
            }
            Record::Pool(p) => {
                p.alias.iter_mut().for_each(|alias| std::mem::swap(alias, &mut p.name));
                p.filled = self.keys(&p.filled);
            }
            Record::Snapshot(s) => {
                (s.on, s.holders) = (self.keys(&s.on), self.set(&s.holders));
                self.pools(s.on.values_mut());
                self.following(&mut s.following);
            }
            Record::Group(group) => self.pools([&mut group.pool]),
            Record::Disk(wish) => {
                self.boxes([&mut wish.on]);
                self.pools(&mut wish.pool);
            }
            Record::Volume(volume) => self.volume(volume),
            Record::Assignment(a) => self.assignment(a),
            Record::Removal(removal) => {
                self.boxes([&mut removal.on]);
                self.pools(&mut removal.leg.pool);
            }
            Record::Trash(removed) => {
                self.volume(&mut removed.volume);
                self.assignment(&mut removed.assignment);
            }
            Record::Stamp(_) | Record::Done(_) | Record::Staged(_) => {}
        }
    }

    /// Gives a volume the other names of its boxes and pool.
    pub fn volume(&self, volume: &mut Volume) {
        self.place(&mut volume.place);
        self.pools(&mut volume.pool);
        self.boxes(&mut volume.primary);
        if let Some(service) = &mut volume.service {
            self.boxes(service.run.as_mut().map(|run| &mut run.on));
            self.boxes(service.failed.as_mut().map(|failed| &mut failed.on));
        }
        volume.followed = self.keys(&volume.followed);
        volume.aim.iter_mut().chain([&mut volume.clients]).for_each(|names| *names = self.set(names));
    }

    fn assignment(&self, a: &mut Assignment) {
        a.legs = self.keys(&a.legs);
        a.left_out = self.keys(&a.left_out);
        self.pools(a.legs.values_mut().flat_map(|leg| &mut leg.pool));
        self.boxes(&mut a.seed);
        a.check.iter_mut().for_each(|check| self.checking(&mut check.what));
        if let Some(preload) = &mut a.preload {
            self.boxes([&mut preload.from, &mut preload.to]);
            self.pools([&mut preload.pool]);
        }
    }

    fn following(&self, it: &mut Following) {
        (it.origins, it.dropped, it.needs) =
            (self.keys(&it.origins), self.keys(&it.dropped), self.keys(&it.needs));
        self.boxes(it.origins.values_mut().chain(&mut it.failed_from));
        self.pools(it.dropped.values_mut());
        if let Some(transfer) = &mut it.transfer {
            self.boxes([&mut transfer.from, &mut transfer.to]);
            self.pools([&mut transfer.pool]);
        }
    }

    fn place(&self, place: &mut Place) {
        if let Place::Boxes(names) = place {
            *names = self.set(names);
        }
    }

    fn checking(&self, what: &mut Checking) {
        if let Checking::From(on) | Checking::Only(on) | Checking::Force(on) = what {
            self.boxes([on]);
        }
    }
}

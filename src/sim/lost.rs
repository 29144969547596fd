//! Every store is lost, and the cluster is made again from what the boxes still have, by the real `rebuild`.

use holdfast_core::{
    node::Facts,
    rebuild::{Seen, rebuild},
};
use holdfast_model::{
    intent::{Change, Cluster, Intent, Member, Record, Stamp},
    report::{Known, Source},
    storage::backing::{Backing, STORE_POOL},
    values::names::PoolName,
    wish::Wish,
};

use super::{drbd::BoxId, world::World};

impl World {
    /// All daemons are dead, and every store is gone: the boxes' own ones, and what was on the meta resource.
    pub(super) fn lose_stores(&mut self) {
        for at in 0..self.boxes.len() {
            self.crash(at);
            let machine = &mut self.boxes[at];
            machine.saved = None;
            machine.founding = false;
        }
        self.contents.values_mut().for_each(|records| records.clear());
        self.check.stores_are_lost();
    }

    /// What a box sees of itself, as cli/rebuild.rs has it.
    fn seen_there(&self, at: BoxId) -> Result<Seen, String> {
        let machine = &self.boxes[at];
        let unseen = || format!("{} cannot see all of itself", machine.name);
        let (Facts::Vgs(Known::Known(vgs), _), Facts::Disks(Known::Known(disks))) =
            (self.see(at, Source::Vgs), self.see(at, Source::Disks))
        else {
            return Err(unseen());
        };
        let mut kernel = self.kernels.look_all(at);
        if let Facts::Counters(counters) = self.see(at, Source::Counters) {
            for device in kernel.values_mut().flat_map(|resource| resource.devices.values_mut()) {
                let size_kib = counters.get(&device.minor).map_or(0, |c| c.size_kib);
                device.size_kib = device.size_kib.max(size_kib);
            }
        }
        let (me, files) = (machine.name.clone(), machine.conf.clone());
        Ok(Seen { me, drbd: self.version, files, vgs, disks, kernel })
    }

    /// `holdfast rebuild --yes`, and its daemon starts. What it had to say.
    pub(super) fn rebuild(&mut self, at: BoxId) -> Result<Vec<String>, String> {
        if self.boxes[at].saved.is_some() {
            return Err("its store is good".to_owned());
        }
        let found = rebuild(&self.seen_there(at)?, true)?;
        let mut intent = Intent::from_records(found.records);
        intent.groups.values_mut().for_each(|group| group.check_every_s = Some(0)); // as in `init`
        let member = Member { uses: found.uses, ..self.member(at).ok_or("there is no such box")? };
        let cluster = Cluster::new(
            "c0ffee0000000002".to_owned(),
            "model".to_owned(),
            "6".repeat(64),
            "7".repeat(64),
            member.name.clone(),
        );
        let own = [
            Record::Stamp(Stamp { epoch: 1, revision: 1 }),
            Record::Cluster(cluster),
            Record::Member(member),
        ];
        intent.apply(&own.map(Change::Put));
        self.boxes[at].saved = Some(intent.records().into_iter().map(|r| (r.key(), r)).collect());
        self.start(at);
        Ok(found.notes)
    }

    /// What a newcomer asks for: one whose name is known without a key brings what it has.
    pub(super) fn join_wish(&self, at: BoxId, via: BoxId, shown: String) -> Option<Wish> {
        let member = self.member(at)?;
        let known = self.boxes[via].node().and_then(|node| node.intent().members.get(&member.name));
        let is_lost = known.is_some_and(|there| there.public_key.is_empty());
        let seen = is_lost.then(|| self.seen_there(at).ok()).flatten();
        Some(match seen.and_then(|seen| rebuild(&seen, false).ok()) {
            Some(found) => Wish::Bring(Member { uses: found.uses, ..member }, shown, found.records),
            None => Wish::Join(
                Member { uses: self.first_backing(at, via).into_iter().collect(), ..member },
                shown,
            ),
        })
    }

    /// `join --use`, if the cluster store is in existing storage on the other box.
    fn first_backing(&self, at: BoxId, via: BoxId) -> Option<(PoolName, Backing)> {
        let other = self.boxes[via].node()?.intent().members.get(&self.boxes[via].name)?;
        Some((
            other.uses.get_key_value(STORE_POOL)?.0.clone(),
            self.boxes[at].storage.candidates().pop()?.backing,
        ))
    }
}

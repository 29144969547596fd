//! The zvol that a preload writes into. Each received snapshot is taken of it, and in the end it becomes the copy.

use std::fs;

use holdfast_model::{
    step::{
        LvRef, StepError,
        transfer::{Fetch, Incoming},
    },
    storage::lv,
    values::{names::PoolName, size::Size},
};

use super::{
    Zfs, gone, link,
    listing::{Dataset, EXTENT_BYTES, Listing, NAME},
    property,
};
use crate::tags::{self, INCOMING};

/// On a received snapshot: the box that has sent it.
const SENDER: &str = "holdfast.sender=";
/// On the zvol: what it is being changed from and to.
const CHANGE: &str = "holdfast.change=";

fn find<'l>(listing: &'l Listing, name: &str) -> Option<&'l Dataset> {
    listing.named(name).filter(|found| found.tags.contains(INCOMING))
}

impl Zfs {
    /// Creates the incoming zvol of a fetch or finds it, and gives it exactly `size`. What another fetch has left in it is
    /// rolled back.
    ///
    /// # Errors
    /// ZFS fails.
    pub fn prepare_incoming(&self, fetch: &Fetch, size: Size) -> Result<Incoming, StepError> {
        let (pool, name) = (&fetch.lv.pool, &fetch.incoming);
        let turn = self.turn();
        let listing = self.sweep(pool)?;
        let found = find(&listing, name);
        let last = found.and_then(|found| listing.last_snapshot(found));
        let is_from_source = |it: &&Dataset| tags::value(&it.tags, SENDER) == Some(fetch.from.as_str());
        let since = last.filter(is_from_source).and_then(Dataset::name).map(str::to_owned);

        let change =
            format!("{CHANGE}{}/{}/{}", since.as_deref().unwrap_or_default(), fetch.lv.name, fetch.from);
        let tags = property([INCOMING.to_owned(), format!("{NAME}{name}"), change.clone()]);
        let path = match found {
            None => self.create_zvol(
                pool,
                name,
                &tags,
                &["create", "-s", "-b", "16K", "-V", &size.bytes().to_string()],
                None,
            )?,
            Some(found) => {
                if let Some(last) = last.filter(|_| !found.tags.contains(&change)) {
                    self.tell("zfs", &["rollback"], &last.path)?;
                }
                self.tell("zfs", &["set", &tags, &format!("volsize={}", size.bytes())], &found.path)?;
                found.path.clone()
            }
        };
        drop(turn);
        link(pool, name, &path).map(|()| Incoming { since, is_zvol: true })
    }

    /// Takes the received snapshot of the incoming zvol.
    ///
    /// # Errors
    /// ZFS fails.
    pub fn keep_incoming(&self, fetch: &Fetch) -> Result<(), StepError> {
        let listing = self.list(&fetch.lv.pool)?;
        let found = find(&listing, &fetch.incoming).ok_or_else(|| gone(&fetch.incoming))?;
        let more = [format!("{NAME}{}", fetch.lv.name), format!("{SENDER}{}", fetch.from)];
        let tags = property(tags::of_snapshot(&fetch.lv, &fetch.called).into_iter().chain(more));
        self.tell("zfs", &["snapshot", "-o", &tags], &format!("{}@{}", found.path, fetch.lv.round))
    }

    /// Removes an incoming zvol, if it is there. Its snapshots stay.
    ///
    /// # Errors
    /// ZFS fails.
    pub fn discard_incoming(&self, pool: &PoolName, name: &str) -> Result<(), StepError> {
        let _turn = self.turn();
        let listing = self.list(pool)?;
        find(&listing, name).map_or(Ok(()), |found| self.remove_zvol(pool, name, found, &listing))
    }

    /// Makes an incoming zvol a fresh copy of exactly `size`; or finds that made.
    ///
    /// # Errors
    /// Neither is there, or ZFS fails.
    pub fn adopt_incoming(&self, name: &str, lv: &LvRef, volume: &str, size: Size) -> Result<(), StepError> {
        let turn = self.turn();
        let listing = self.list(&lv.pool)?;
        if listing.named(&lv.name).is_none() {
            let found = find(&listing, name).ok_or_else(|| gone(name))?;
            // After a rollback, its last snapshot can be larger than the volume.
            self.tell(
                "zfs",
                &["set", &format!("volsize={}", size.bytes().next_multiple_of(EXTENT_BYTES))],
                &found.path,
            )?;
            self.retag(
                found,
                |_| false,
                tags::of_new(lv, volume).into_iter().chain([format!("{NAME}{}", lv.name)]),
            )?;
            drop(fs::remove_file(lv::lv_path(&lv.pool, name)));
        }
        drop(turn);
        self.activate(&lv.pool, &lv.name)
    }
}

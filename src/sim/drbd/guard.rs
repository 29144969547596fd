//! `fencing resource-only` with the handler `holdfast guard`: see `conn_try_outdate_peer` in drbd_nl.c, and
//! `may_be_up_to_date` in drbd_state.c of DRBD 9.

use holdfast_model::drbd::{DiskState, Role};

use super::{
    acts::{Answer, NO_MINOR},
    cluster::{Cluster, Link, Node, World},
    types::BoxId,
};

fn is_unknown(link: &Link) -> bool {
    !link.is_up() && link.disk > DiskState::Outdated
}

impl Node {
    /// The handler refuses its promotion.
    pub(super) fn is_closed(&self) -> bool {
        self.options.guard && self.links.iter().any(is_unknown)
    }

    /// A link is down. The handler lets a Primary take that peer for outdated.
    pub(super) fn guard_primary(&mut self) {
        if self.options.guard && self.role == Role::Primary && self.disk >= DiskState::Consistent {
            self.outdate_unknown();
        }
    }

    fn outdate_unknown(&mut self) {
        self.links
            .iter_mut()
            .filter(|link| is_unknown(link))
            .for_each(|link| link.disk = DiskState::Outdated);
    }

    /// 9: a copy that was attached alone stays Consistent until it connects, with the guard to a peer that has a disk.
    pub(super) fn confirm(&mut self) {
        let confirms =
            |link: &Link| link.is_up() && (!self.options.guard || link.disk >= DiskState::Inconsistent);
        self.unconfirmed &= !self.links.iter().any(confirms);
    }
}

impl Cluster {
    /// `primary`, while the handler agrees.
    pub(super) fn promote_survivor(&mut self, at: BoxId, world: &mut World) -> Answer {
        let node = self.nodes.get_mut(&at).ok_or(NO_MINOR)?;
        node.outdate_unknown();
        let was_consistent = node.disk == DiskState::Consistent;
        (node.disk, node.unconfirmed) = (DiskState::UpToDate, false);
        self.promote_now(at, world)?;
        if was_consistent && world.nine {
            self.bump(at, world);
        }
        Ok(())
    }
}

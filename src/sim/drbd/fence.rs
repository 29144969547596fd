//! Fencing on 8.4 (`fencing resource-and-stonith`): I/O that freezes with the loss of the peer, the handler
//! that the kernel calls, what its exit codes do, and the acts by which a frozen resource is released or
//! taken apart.
//!
//! The rules are those that were tried out on 8.4.11 (tests/fencing.rs has them, one by one) and, where that
//! is silent, those of drbd_nl.c and drbd_state.c of 8.4 (`conn_try_outdate_peer`, `drbd_set_role`,
//! `sanitize_state`). What must not go in: who answers what to the kernel (sim/fence.rs).

use holdfast_model::drbd::{ConnectionState, DiskState, Role};

use super::{
    acts::{Answer, NO_DATA, NO_MINOR},
    cluster::{Cluster, Helper, Link, Node, Promotion, World},
    types::{BoxId, HelperCall},
};

/// The handler that was asked for is given up after that, as if it had answered 1. The kernel itself has no
/// limit.
pub(super) const HELPER_LIMIT_MS: u64 = 30_000;
/// drbd_set_role tries that often.
const PROMOTE_CALLS: u8 = 4;

pub(super) const NOT_OUTDATED: (u8, &str) =
    (11, "State change failed: (-7) Refusing to be Primary while peer is not outdated");
/// What `promote` says while the kernel asks: who wants the answer uses `promotion_waits`.
const ASKING: (u8, &str) = (11, "the fence-peer handler was called and has not answered yet");

impl Node {
    /// 8.4 has one link.
    fn only_link(&self) -> Option<&Link> {
        self.links.first()
    }

    /// Not connected, and nothing says that the peer's data is older.
    fn doubts_peer(&self) -> bool {
        let doubts = |link: &Link| !link.is_up() && link.disk > DiskState::Outdated;
        self.options.fencing && self.only_link().is_some_and(doubts)
    }

    /// Not connected, and the peer's data is known to be older.
    fn peer_is_older(&self) -> bool {
        let older = |link: &Link| {
            !link.is_up() && (DiskState::Inconsistent..=DiskState::Outdated).contains(&link.disk)
        };
        self.only_link().is_some_and(older)
    }

    /// Without fencing nobody is asked whether the peer has newer data (`conn_try_outdate_peer` in
    /// drbd_nl.c).
    pub(super) fn is_believed(&self, world: &World) -> bool {
        let alone = self.links.iter().all(|link| !link.is_up());
        !world.nine
            && !self.options.fencing
            && !self.options.guard
            && self.disk == DiskState::Consistent
            && alone
    }

    /// `primary` asks the handler before.
    fn asks_before_primary(&self) -> bool {
        let alone = self.only_link().is_some_and(|link| !link.is_up());
        let fencing = self.options.fencing && alone && self.role != Role::Primary;
        fencing
            && (self.disk == DiskState::Consistent || self.disk == DiskState::UpToDate && self.doubts_peer())
    }
}

impl Cluster {
    /// The connection is down at this end: a Primary freezes in the same change of state, and its kernel
    /// calls the handler.
    pub(super) fn fence(&mut self, at: BoxId, was_up: bool, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at).filter(|node| node.role == Role::Primary) else { return };
        if world.nine || !node.doubts_peer() {
            return;
        }
        if was_up && node.disk >= DiskState::Inconsistent && node.suspended_since.is_none() {
            node.suspended_since = Some(world.now_ms);
        }
        self.call_helper(at, world);
    }

    /// The number of the call; None: "Not fencing peer, I'm not even Consistent myself", and what is frozen
    /// fails.
    fn call_helper(&mut self, at: BoxId, world: &mut World) -> Option<u64> {
        let id = world.new_id();
        let node = self.nodes.get_mut(&at)?;
        if node.disk < DiskState::Consistent {
            self.fail_frozen(at, world);
            return None;
        }
        let connects = node.only_link()?.connects;
        node.helpers.push(Helper { id, connects, until_ms: world.now_ms + HELPER_LIMIT_MS });
        world.calls.push(HelperCall { id, at, resource: self.name.clone() });
        Some(id)
    }

    /// The handler ended with this exit code. False: this resource did not call it, or not any more.
    pub(super) fn helper_answered(&mut self, id: u64, code: u8, world: &mut World) -> bool {
        let asked = |node: &Node| node.helpers.iter().any(|helper| helper.id == id);
        let Some((&at, node)) = self.nodes.iter_mut().find(|(_, node)| asked(node)) else { return false };
        let connects = node.helpers.iter().find(|helper| helper.id == id).map(|helper| helper.connects);
        node.helpers.retain(|helper| helper.id != id);
        // Connected meanwhile, even for a moment: the exit code is ignored.
        let counts = node.only_link().is_some_and(|link| !link.is_up() && Some(link.connects) == connects);
        if counts {
            self.take_exit_code(at, code, world);
        }
        let node = self.nodes.get(&at);
        if node.and_then(|node| node.promotion).is_some_and(|promotion| promotion.asked == id) {
            let granted = node.is_some_and(Node::peer_is_older);
            self.try_promotion(at, granted, world);
        }
        self.settle(world);
        true
    }

    fn take_exit_code(&mut self, at: BoxId, code: u8, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        let peer = match code {
            3 => Some(DiskState::Inconsistent),
            4 | 7 => Some(DiskState::Outdated),
            5 if node.disk == DiskState::UpToDate => Some(DiskState::Outdated),
            // A Primary refuses to outdate itself: "Need access to UpToDate data".
            6 if node.role != Role::Primary && node.disk > DiskState::Outdated => {
                node.disk = DiskState::Outdated;
                None
            }
            _ => None,
        };
        if let (Some(peer), Some(link)) = (peer, node.links.first_mut()) {
            link.disk = peer;
            self.thaw(at, world);
        }
    }

    /// Frozen I/O goes on, in a new generation.
    fn thaw(&mut self, at: BoxId, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at).filter(|node| node.suspended_since.is_some()) else {
            return;
        };
        node.suspended_since = None;
        if node.bump_due {
            self.bump(at, world);
        }
    }

    /// Connected again: frozen I/O goes on in the generation that it was in, unless the peer has lost its disk
    /// (`lost_contact_to_peer_data` in drbd_state.c).
    pub(super) fn thaw_connected(&mut self, at: BoxId, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        if node.only_link().is_some_and(|link| link.disk == DiskState::Diskless) {
            self.thaw(at, world);
        } else if node.suspended_since.take().is_some() {
            node.bump_due = false;
        }
    }

    /// "Resumed without access to data": frozen I/O fails, and a Primary takes no data back that it does not
    /// know.
    fn fail_frozen(&mut self, at: BoxId, world: &mut World) {
        let exposed = world.new_id();
        let Some(node) = self.nodes.get_mut(&at) else { return };
        if node.suspended_since.take().is_some() {
            node.bump_due = false;
            node.exposed = exposed;
            node.doomed = node.unanswered.is_some();
        }
    }

    /// Frozen, and connected to a peer that restarted: what was on its way is not sent again. The connection
    /// is broken off, a new generation begins, and the next one finds something to sync. (8.4 does so
    /// although nobody has granted it the volume: if the two part before that, and the other is granted it,
    /// the generations have split.)
    pub(super) fn refuses_to_thaw(&mut self, at: BoxId, peer: BoxId, world: &mut World) -> bool {
        let (Some(node), Some(other)) = (self.nodes.get(&at), self.nodes.get(&peer)) else { return false };
        let refuses = node.suspended_since.is_some() && node.bump_due && other.disk == DiskState::Consistent;
        if world.nine || !refuses {
            return false;
        }
        world.ungranted = true;
        self.bump(at, world);
        self.call_helper(at, world);
        true
    }

    // ---- promotion

    /// A promotion is under way and the handler has not answered; one that has to ask begins here. The
    /// outcome is what `promote` says afterwards.
    pub(super) fn promotion_waits(&mut self, at: BoxId, world: &mut World) -> bool {
        let Some(node) = self.nodes.get(&at) else { return false };
        if node.role == Role::Primary || node.promoted.is_some() {
            return false;
        }
        if node.promotion.is_none() && node.asks_before_primary() {
            self.begin_promotion(at, world);
        }
        let promotion = self.nodes.get_mut(&at).and_then(|node| node.promotion.as_mut());
        promotion.map(|promotion| promotion.heard = true).is_some()
    }

    /// What `primary` on 8.4 does first. None: nothing has to be asked.
    pub(super) fn asked_promotion(&mut self, at: BoxId, world: &mut World) -> Option<Answer> {
        let node = self.nodes.get_mut(&at)?;
        if let Some(answer) = node.promoted.take() {
            return Some(answer);
        }
        if node.promotion.is_none() {
            if !node.asks_before_primary() {
                return None;
            }
            self.begin_promotion(at, world);
        }
        Some(Err(ASKING))
    }

    fn begin_promotion(&mut self, at: BoxId, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        node.promotion = Some(Promotion { calls: 0, asked: 0, heard: false });
        self.try_promotion(at, false, world);
        self.settle(world);
    }

    fn try_promotion(&mut self, at: BoxId, granted: bool, world: &mut World) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        let Some(mut promotion) = node.promotion else { return };
        let refusal = if node.disk == DiskState::UpToDate { NOT_OUTDATED } else { NO_DATA };
        let result = if promotion.calls == PROMOTE_CALLS {
            Err(refusal)
        } else if node.asks_before_primary() && !granted {
            promotion.calls += 1;
            promotion.asked = self.call_helper(at, world).unwrap_or_default();
            if let Some(node) = self.nodes.get_mut(&at) {
                node.promotion = Some(promotion);
            }
            return;
        } else {
            if granted && node.disk == DiskState::Consistent {
                node.disk = DiskState::UpToDate;
            }
            self.promote_now(at, world)
        };
        if let Some(node) = self.nodes.get_mut(&at) {
            node.promotion = None;
            node.promoted = Some(result).filter(|_| promotion.heard);
        }
    }

    /// Nobody waits for the outcome of promotions any more.
    pub(super) fn unheard(&mut self, at: BoxId) {
        let Some(node) = self.nodes.get_mut(&at) else { return };
        node.promoted = None;
        if let Some(promotion) = node.promotion.as_mut() {
            promotion.heard = false;
        }
    }

    // ---- acts

    /// `disconnect`: afterwards it stands alone. The handler is called again where a Primary cannot be sure
    /// of the peer.
    pub(super) fn stand_alone(&mut self, at: BoxId, world: &mut World) -> Result<(), String> {
        let Some(node) = self.nodes.get(&at) else { return Err(NO_MINOR.1.to_owned()) };
        let peers: Vec<BoxId> = node.links.iter().filter_map(|link| link.peer).collect();
        for peer in peers {
            self.disconnect_politely(at, peer, world)?;
        }
        Ok(())
    }

    /// `connect`: what stands alone tries again.
    pub(super) fn try_again(&mut self, at: BoxId, world: &mut World) -> Answer {
        let node = self.nodes.get_mut(&at).ok_or(NO_MINOR)?;
        for link in node.links.iter_mut().filter(|link| link.state == ConnectionState::StandAlone) {
            link.state = ConnectionState::Connecting;
            link.retry_at = world.now_ms + 200;
        }
        self.settle(world);
        Ok(())
    }

    /// `detach --force`: whatever is under way, and also if it was the last data.
    pub(super) fn tear_off(&mut self, at: BoxId, world: &mut World) -> Answer {
        self.nodes.get(&at).ok_or(NO_MINOR)?;
        self.detach(at, false, world);
        Ok(())
    }

    /// `resume-io`: frozen I/O goes on whatever the peer has; without data it fails. Nothing if it is not
    /// frozen.
    pub(super) fn resume_io(&mut self, at: BoxId, world: &mut World) -> Answer {
        let node = self.nodes.get_mut(&at).ok_or(NO_MINOR)?;
        node.links.iter_mut().for_each(|link| link.frozen = false);
        if node.backing.is_some() || world.nine {
            self.thaw(at, world);
        } else {
            self.fail_frozen(at, world);
        }
        self.settle(world);
        Ok(())
    }

    /// The handlers that are given up now.
    pub(super) fn end_late_helpers(&mut self, world: &mut World) {
        let late = |helper: &&Helper| helper.until_ms <= world.now_ms;
        let ids: Vec<u64> =
            self.nodes.values().flat_map(|node| node.helpers.iter().filter(late)).map(|h| h.id).collect();
        for id in ids {
            self.helper_answered(id, 1, world);
        }
    }
}

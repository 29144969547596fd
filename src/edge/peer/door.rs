//! Who may wait in a handshake: strangers take no places of members, and nobody those of all others.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use parking_lot::{Mutex, MutexGuard};

use super::types::{MAX_HANDSHAKES, MAX_HANDSHAKES_FROM_ONE};

/// The connections in handshake.
#[derive(Default)]
pub(super) struct Door(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    from: BTreeMap<IpAddr, usize>,
    strangers: usize,
}

impl Door {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock()
    }

    /// A place for a connection, or why there is none. `is_member`: it comes from the address of a member.
    pub fn take(self: &Arc<Self>, from: IpAddr, is_member: bool) -> Result<HandshakeSlot, String> {
        let mut waiting = self.lock();
        if waiting.from.get(&from).is_some_and(|count| *count >= MAX_HANDSHAKES_FROM_ONE) {
            return Err(format!(
                "{MAX_HANDSHAKES_FROM_ONE} handshakes from that address are already in progress"
            ));
        }
        if !is_member && waiting.strangers >= MAX_HANDSHAKES {
            return Err(format!("{MAX_HANDSHAKES} handshakes are already in progress"));
        }
        *waiting.from.entry(from).or_default() += 1;
        waiting.strangers += usize::from(!is_member);
        Ok(HandshakeSlot { door: Arc::clone(self), from, is_member })
    }
}

/// One place, given back when dropped.
pub(super) struct HandshakeSlot {
    door: Arc<Door>,
    from: IpAddr,
    is_member: bool,
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let mut waiting = self.door.lock();
        waiting.strangers -= usize::from(!self.is_member);
        if let Some(count) = waiting.from.get_mut(&self.from) {
            *count -= 1;
            if *count == 0 {
                waiting.from.remove(&self.from);
            }
        }
    }
}

//! Opens the [connections](super::connection) for transfers, from any thread.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use super::{
    channel::Kind,
    connection::Connection,
    links::Shared,
    types::{Member, PeerError},
    work::dial,
};

/// See the module.
pub struct Dialer {
    pub(super) shared: Arc<Shared>,
    pub(super) own_port: u16,
}

impl Dialer {
    /// Connects to a member. That may be this box, whose snapshots change pools.
    ///
    /// # Errors
    /// It is no member, cannot be reached, or refuses this box.
    pub fn call(&self, name: &str) -> Result<Connection, PeerError> {
        let itself = || {
            let own = self.shared.own().into_iter().next().filter(|_| name == self.shared.me)?;
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.own_port));
            Some(Member { name: name.to_owned(), public_key: own.public_key, address, second: None })
        };
        let member = self.shared.member(name).or_else(itself);
        let member = member.ok_or_else(|| PeerError::NoMember { name: name.to_owned() })?;
        dial(&self.shared, &member, Kind::Transfer).map(Connection)
    }
}

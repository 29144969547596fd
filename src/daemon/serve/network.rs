//! How clients reach a service: its addresses, its port and their connections.
//!
//! Nothing here touches the volume or starts a process. The state is in the kernel and in marks, and changes
//! under the service's lock, so the guard and the daemon can cut clients off in the middle of a start.

mod connections;
mod firewall;
mod link;

use std::{io, net::IpAddr, thread, time::Duration};

use holdfast_edge::system::address::{self, Assigned};
use holdfast_model::{service::Config, values::service::Address};

use self::link::Link;
use super::files::Files;

/// The start has asked for the addresses.
const WANTED: &str = "wanted";
/// The port is not to be blocked.
const READY: &str = "ready";
/// No addresses until the volume thaws.
const WITHDRAWN: &str = "withdrawn";
/// No addresses for the rest of this run.
const CUT_OFF: &str = "cut-off";
/// Before each announcement. The last ones outlast a previous box that is slow to notice its loss.
const ANNOUNCE_PAUSES_MS: [u64; 7] = [0, 500, 1_500, 2_000, 4_000, 8_000, 16_000];

/// The network side of one service. Errors are sentences.
#[derive(Clone)]
pub struct Network {
    files: Files,
    minor: u32,
    addresses: Vec<Address>,
    port: Option<u16>,
}

impl Network {
    /// Changes nothing yet.
    pub fn new(config: &Config, files: &Files) -> Self {
        Self {
            files: files.clone(),
            minor: config.minors.get(&0).copied().unwrap_or_default(),
            addresses: config.spec.addresses.clone(),
            port: config.spec.export.as_ref().map(|export| export.port()),
        }
    }

    /// A kernel module that is needed and missing. The others are loaded by asking.
    pub fn missing_module(&self) -> Option<&'static str> {
        if !self.addresses.is_empty() && !connections::is_available() {
            return Some("tcp_diag");
        }
        self.port.filter(|_| !firewall::is_available()).map(|_| "nf_tables")
    }

    /// Why the addresses cannot be added: a clause that follows the box's name.
    pub fn lacks(&self) -> Option<String> {
        self.addresses.iter().find_map(|address| self.link_for(address).err())
    }

    /// The interface on which the box has an address of its own in the same subnet.
    fn link_for(&self, wanted: &Address) -> Result<Link, String> {
        let (ip, unknown) = (wanted.ip, |error| format!("cannot list its addresses: {error}"));
        let all = address::all().map_err(unknown)?;
        if all.iter().any(|one| one.ip == ip && !self.owns(one)) {
            return Err(format!("has the address {ip} already: give the service an unused address"));
        }
        let prefix_on = |link: &Link| {
            let own = all.iter().filter(|one| one.service.is_none() && one.interface == link.index);
            // DHCPv6 assigns a /128, whatever the subnet is.
            let prefix = |one: &Assigned| if one.prefix == 128 { wanted.prefix } else { one.prefix };
            let subnets = own.map(|one| Address { ip: one.ip, prefix: prefix(one) });
            subnets.filter(|own| own.network().contains(ip)).map(|own| own.prefix).max()
        };
        let fitting =
            Link::all().map_err(unknown)?.into_iter().rev().filter(|link| prefix_on(link).is_some());
        match fitting.max_by_key(|link| (prefix_on(link), link.is_up)) {
            Some(link) if link.is_up => Ok(link),
            Some(link) => Err(format!("lacks a link on {}, which {ip} needs: check its cable", link.name)),
            None => Err(format!(
                "lacks an address in the subnet {}: give that box its own address in this subnet",
                wanted.network()
            )),
        }
    }

    fn owns(&self, address: &Assigned) -> bool {
        address.service == Some(self.minor)
    }

    fn held(&self) -> io::Result<Vec<Assigned>> {
        Ok(address::all()?.into_iter().filter(|one| self.owns(one)).collect())
    }

    fn ips(&self) -> Vec<IpAddr> {
        self.addresses.iter().map(|address| address.ip).collect()
    }

    /// Fails if another host has one of the addresses.
    pub fn probe(&self) -> Result<(), String> {
        self.addresses.iter().try_for_each(|address| {
            let (ip, link) = (address.ip, self.link_for(address).map_err(|why| format!("the box {why}"))?);
            match link.is_taken(ip) {
                Ok(false) => Ok(()),
                Ok(true) => Err(format!("{ip} is in use by another host: serve on an unused address")),
                Err(error) => {
                    Err(format!("{ip} cannot be checked for an address conflict on {}: {error}", link.name))
                }
            }
        })
    }

    /// Blocks the export's port, and adds the addresses.
    pub fn raise(&self) -> Result<(), String> {
        self.change(WANTED, true)
    }

    /// Unblocks the port, and announces the addresses.
    pub fn open(&self) -> Result<(), String> {
        self.change(READY, true)
    }

    /// Takes the addresses away, or restores them. Only an export's connections are reset, since its clients
    /// reconnect without an error.
    pub fn withdraw(&self, on: bool) -> Result<(), String> {
        self.change(WITHDRAWN, on)
    }

    /// Removes the addresses and all their connections. After that, nothing of this run reaches a client.
    pub fn cut_off(&self) -> Result<(), String> {
        self.change(CUT_OFF, true)
    }

    fn is_away(&self) -> bool {
        self.files.is_marked(WITHDRAWN) || self.files.is_marked(CUT_OFF)
    }

    fn change(&self, mark: &str, on: bool) -> Result<(), String> {
        let _lock = self.files.lock()?;
        self.files.mark(mark, on)?;
        if self.addresses.is_empty() || !self.files.is_marked(WANTED) {
            Ok(())
        } else if self.is_away() {
            self.take_down()
                .map_err(|error| format!("clients cannot be cut off from the service's address: {error}"))
        } else {
            self.bring_up().map_err(|error| format!("the address of the service cannot be set up: {error}"))
        }
    }

    fn set_blocked(&self, on: bool) -> io::Result<()> {
        match self.port {
            Some(port) if on => firewall::block(self.minor, &self.ips(), port),
            Some(_) => firewall::unblock(self.minor),
            None => Ok(()),
        }
    }

    fn bring_up(&self) -> io::Result<()> {
        let (is_ready, held) = (self.files.is_marked(READY), self.held()?);
        self.set_blocked(!is_ready)?;
        for missing in self.addresses.iter().filter(|address| held.iter().all(|one| one.ip != address.ip)) {
            let link = self.link_for(missing).map_err(|why| io::Error::other(format!("the box {why}")))?;
            address::add(missing.ip, link.index, self.minor)?;
        }
        if is_ready {
            self.announce();
        }
        Ok(())
    }

    fn take_down(&self) -> io::Result<()> {
        let (held, others): (Vec<_>, Vec<_>) = address::all()?.into_iter().partition(|one| self.owns(one));
        let (mut ips, is_final) = (self.ips(), self.files.is_marked(CUT_OFF));
        ips.retain(|ip| others.iter().all(|other| other.ip != *ip));
        let reset =
            || connections::reset(|ip, port| ips.contains(&ip) && (is_final || self.port == Some(port)));
        // A reset can only be sent while the address is there. Without it, a client that waits for a reply
        // would not reconnect before its own timeout.
        if !held.is_empty()
            && let Err(error) = self.set_blocked(true).and_then(|()| reset())
        {
            log::warn!("clients are not told to reconnect, so they may wait until they time out: {error}");
        }
        held.iter().try_for_each(|one| address::remove(one.ip, one.interface))?;
        reset()?;
        self.set_blocked(false)
    }

    /// Announces the addresses in the background, for half a minute or until they are gone.
    pub fn announce(&self) {
        let network = self.clone();
        thread::spawn(move || {
            let links = network.held_on().unwrap_or_default();
            for pause_ms in ANNOUNCE_PAUSES_MS {
                thread::sleep(Duration::from_millis(pause_ms));
                for (ip, link) in links.iter().filter(|_| !network.is_away()) {
                    if let Err(error) = link.announce(*ip) {
                        log::warn!(
                            "{ip} cannot be announced on {}: {error}; clients may be slow to find this box",
                            link.name
                        );
                    }
                }
            }
        });
    }

    fn held_on(&self) -> io::Result<Vec<(IpAddr, Link)>> {
        let links = Link::all()?;
        let on =
            |one: &Assigned| Some((one.ip, links.iter().find(|link| link.index == one.interface)?.clone()));
        Ok(self.held()?.iter().filter_map(on).collect())
    }

    /// Restores an address that a network manager has removed. Fails if it cannot, or a link is down.
    pub fn check(&self) -> Result<(), String> {
        let _lock = self.files.lock()?;
        if self.addresses.is_empty() || self.is_away() {
            return Ok(());
        }
        let Ok(held) = self.held_on() else { return Ok(()) };
        if let Some(ip) = self.ips().into_iter().find(|ip| held.iter().all(|(held, _)| held != ip)) {
            self.bring_up().map_err(|error| {
                format!("something else removed the address {ip}, and restoring it failed: {error}")
            })?;
            log::warn!("restored the address {ip}, which something else had removed");
        }
        let down = held.iter().find(|(_, link)| !link.is_up);
        down.map_or(Ok(()), |(_, link)| Err(format!("the link on {} is down", link.name)))
    }
}

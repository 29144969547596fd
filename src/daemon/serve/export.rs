//! Serves a volume over NFS, iSCSI or NVMe/TCP. Errors are sentences.
//!
//! The caller has promoted the volume and added its addresses, and blocks the port while an export starts or
//! stops. All that a client remembers of a server derives from the volume's id, and so is equal on every box.

mod configfs;
mod iscsi;
mod nfs;
mod nvme;

use std::path::Path;

use holdfast_edge::system::sockets;
use holdfast_model::{service::Config, values::service::Export};

use super::system::has_module;

/// An export that has started. It may hold the volume open until it is dropped, after [`stop`].
pub struct Running(Server);

enum Server {
    None,
    Nfs(nfs::Ganesha),
    Iscsi(iscsi::Target),
    Nvme(nvme::Subsystem),
}

/// Why this box cannot run the export: a clause that follows its name, with the remedy. Starts no process.
pub fn lacks(config: &Config) -> Option<String> {
    let export = config.spec.export.as_ref()?;
    let module = |modules: &[&str]| {
        let missing = modules.iter().find(|module| !has_module(module))?;
        Some(format!("lacks the kernel module {missing}: boot a kernel that has it, such as Debian's"))
    };
    let (missing, remedy) = match export {
        Export::Nfs { .. } => {
            (nfs::lacks(), "to free the port, run systemctl disable --now nfs-ganesha (or nfs-server)")
        }
        Export::Iscsi { .. } => (module(iscsi::MODULES), "bind that iSCSI target to one address"),
        Export::Nvme { .. } => (module(nvme::MODULES), "bind that NVMe target to one address"),
    };
    missing.or_else(|| {
        let port = export.port();
        let has_ipv4 = config.spec.addresses.iter().any(|address| address.ip.is_ipv4());
        let is_taken =
            sockets::listeners(port).iter().any(|ip| ip.is_unspecified() && (ip.is_ipv6() || has_ipv4));
        is_taken.then(|| format!("has another server on port {port}, listening on all addresses: {remedy}"))
    })
}

/// Returns once clients can be served. After an error, [`stop`] removes what is left.
///
/// NFS needs `mount`, mounted with `Spec::mount_options`. Its server is killed when the calling thread ends.
pub fn start(config: &Config, run_dir: &Path, mount: Option<&Path>) -> Result<Running, String> {
    Ok(Running(match &config.spec.export {
        None => Server::None,
        Some(Export::Nfs { allow, squash }) => {
            let mount = mount.ok_or("an NFS export needs a mounted file system")?;
            Server::Nfs(nfs::start(config, allow, *squash, run_dir, mount)?)
        }
        Some(Export::Iscsi { allow }) => Server::Iscsi(iscsi::start(config, allow)?),
        Some(Export::Nvme { allow }) => Server::Nvme(nvme::start(config, allow)?),
    }))
}

/// Removes whatever exists of the export, whichever process started it. While the volume's I/O is suspended
/// it blocks or fails; call it again.
pub fn stop(config: &Config, run_dir: &Path) -> Result<(), String> {
    match &config.spec.export {
        None => Ok(()),
        Some(Export::Nfs { .. }) => nfs::stop(run_dir),
        Some(Export::Iscsi { allow }) => iscsi::stop(config, allow),
        Some(Export::Nvme { allow }) => nvme::stop(config, allow),
    }
}

/// Whether the server discards the locks of clients that cannot reach it. A restarted one lets them reclaim.
pub fn expires_clients(config: &Config) -> bool {
    matches!(config.spec.export, Some(Export::Nfs { .. }))
}

/// Kills such a server, without blocking. [`stop`] has to follow.
pub fn interrupt(run_dir: &Path) -> Result<(), String> {
    nfs::kill_server(run_dir).map(drop)
}

impl Running {
    /// To be called once the port is unblocked.
    pub fn opened(&mut self) {
        match &mut self.0 {
            // Block clients notice a dead box by their own keep-alives.
            Server::None | Server::Iscsi(_) | Server::Nvme(_) => {}
            Server::Nfs(ganesha) => ganesha.opened(),
        }
    }

    /// Fails if the server has died or was dismantled. It can block on the volume's I/O.
    pub fn check(&mut self) -> Result<(), String> {
        match &mut self.0 {
            Server::None => Ok(()),
            Server::Nfs(ganesha) => ganesha.check(),
            Server::Iscsi(target) => target.check(),
            Server::Nvme(subsystem) => subsystem.check(),
        }
    }

    /// Tells clients that a device has grown.
    pub fn grown(&mut self) {
        match &self.0 {
            // Ganesha and LIO read the size whenever a client asks for it, and have no way to announce it.
            Server::None | Server::Nfs(_) | Server::Iscsi(_) => {}
            Server::Nvme(subsystem) => subsystem.grown(),
        }
    }
}

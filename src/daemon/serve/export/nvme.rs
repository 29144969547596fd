//! An NVMe/TCP subsystem in the kernel's nvmet. The attributes are those of drivers/nvme/target/configfs.c.
//!
//! nvmet bypasses the page cache, and passes flushes and FUA on to DRBD.

use std::{
    fs::{self, File},
    io::ErrorKind,
    net::IpAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use holdfast_model::{
    service::Config,
    values::service::{Export, Nqn},
};

use super::configfs::{self, Layout};

/// The kernel modules that it needs.
pub const MODULES: &[&str] = &["nvmet-tcp"];
/// nvmet's ports have numbers of their own. Lower ones are left to the administrator.
const FIRST_PORT_ID: u16 = 30_000;

/// A subsystem that has started.
pub struct Subsystem {
    layout: Layout,
    namespaces: Vec<PathBuf>,
    /// nvmet does not open its devices exclusively. This keeps the box from mounting one under the clients.
    _claims: Vec<File>,
}

/// Creates the subsystem, with device N as namespace N + 1.
pub fn start(config: &Config, allow: &[Nqn]) -> Result<Subsystem, String> {
    let claim = |minor| {
        let opened =
            File::options().read(true).custom_flags(nix::libc::O_EXCL).open(format!("/dev/drbd{minor}"));
        opened.map_err(|error| format!("cannot open /dev/drbd{minor} exclusively: {error}"))
    };
    let claims = config.minors.values().map(claim).collect::<Result<_, _>>()?;
    configfs::prepare("nvmet", MODULES)?;
    let mut layout = layout(config, allow);
    for address in &config.spec.addresses {
        add_port(&mut layout, config, &reserve_port(address.ip)?, address.ip);
    }
    layout.create()?;
    let namespaces = config.minors.keys().map(|number| namespace(config, *number)).collect();
    Ok(Subsystem { layout, namespaces, _claims: claims })
}

/// Ends its connections, and removes it.
pub fn stop(config: &Config, allow: &[Nqn]) -> Result<(), String> {
    let mut layout = layout(config, allow);
    let entries = |dir| fs::read_dir(dir).into_iter().flatten().flatten();
    let name = Nqn::of(&config.id);
    for port in entries(configfs::path("nvmet/ports")).map(|entry| entry.path()) {
        let mut addresses = config.spec.addresses.iter();
        if let Some(address) =
            addresses.find(|it| configfs::reads(&port.join("addr_traddr"), &it.ip.to_string()))
            && entries(port.join("subsystems")).all(|link| link.file_name() == name.as_str())
        {
            add_port(&mut layout, config, &port, address.ip);
        }
    }
    layout.remove()
}

impl Subsystem {
    /// Fails if it was dismantled.
    pub fn check(&self) -> Result<(), String> {
        self.layout.check()
    }

    /// Sends hosts an event for each namespace whose size has changed.
    pub fn grown(&self) {
        for namespace in &self.namespaces {
            if let Err(error) = configfs::write(&namespace.join("revalidate_size"), "1") {
                log::warn!(
                    "cannot announce the size of {}: {error}; run nvme ns-rescan on clients so that they \
                     see the new size",
                    namespace.display()
                );
            }
        }
    }
}

fn subsystem(config: &Config) -> PathBuf {
    configfs::path(&format!("nvmet/subsystems/{}", Nqn::of(&config.id)))
}

fn namespace(config: &Config, device: u16) -> PathBuf {
    subsystem(config).join(format!("namespaces/{}", u32::from(device) + 1))
}

/// All but the ports.
fn layout(config: &Config, allow: &[Nqn]) -> Layout {
    let (id, subsystem, mut all) = (config.id.as_str(), subsystem(config), Layout::default());
    all.dir(&subsystem, &[("attr_allow_any_host", "0"), ("attr_serial", id), ("attr_model", "holdfast")]);
    for (number, minor) in &config.minors {
        // Version 8 of RFC 9562, whose content is free.
        let uuid = format!("{}-{}-8000-8000-{}{number:08x}", &id[..8], &id[8..12], &id[12..]);
        let (namespace, node) = (namespace(config, *number), format!("/dev/drbd{minor}"));
        all.dir(&namespace, &[("device_path", &node), ("device_uuid", &uuid), ("device_nguid", &uuid)]);
        all.switch(namespace.join("enable"));
    }
    for name in allow {
        let host = configfs::path(&format!("nvmet/hosts/{name}"));
        all.shared_dir(&host);
        all.link(subsystem.join("allowed_hosts").join(name.as_str()), &host);
    }
    all
}

/// Takes a free number; mkdir decides between volumes that start at once. [`stop`] finds it by its address.
fn reserve_port(ip: IpAddr) -> Result<PathBuf, String> {
    for id in FIRST_PORT_ID..u16::MAX {
        let port = configfs::path(&format!("nvmet/ports/{id}"));
        match fs::create_dir(&port).and_then(|()| configfs::write(&port.join("addr_traddr"), &ip.to_string()))
        {
            Ok(()) => return Ok(port),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => {
                return Err(format!(
                    "the kernel refused to set up the NVMe port {}: {error}",
                    port.display()
                ));
            }
        }
    }
    Err("nvmet has no free port number".to_owned())
}

fn add_port(layout: &mut Layout, config: &Config, port: &Path, ip: IpAddr) {
    let (family, service) = (if ip.is_ipv4() { "ipv4" } else { "ipv6" }, Export::NVME_PORT.to_string());
    layout.dir(port, &[("addr_trtype", "tcp"), ("addr_adrfam", family), ("addr_trsvcid", &service)]);
    layout.link(port.join("subsystems").join(Nqn::of(&config.id).as_str()), &subsystem(config));
}

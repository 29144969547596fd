//! An iSCSI target in the kernel's LIO. The attributes are those of Linux's drivers/target.
//!
//! The `iblock` backend has no cache, passes flushes and FUA on to DRBD, and opens its device exclusively.

use std::net::SocketAddr;

use holdfast_model::{
    service::Config,
    values::service::{Export, Iqn},
};

use super::configfs::{self, Layout};

/// The kernel modules that it needs.
pub const MODULES: &[&str] = &["target_core_iblock", "iscsi_target_mod"];
/// Added to a DRBD minor, it numbers a backend. targetcli counts its own from 0.
const FIRST_BACKEND: u32 = 1_000_000;

/// A target that has started.
pub type Target = Layout;

/// Creates the target, with each device as the LUN of its number.
pub fn start(config: &Config, allow: &[Iqn]) -> Result<Target, String> {
    configfs::prepare("target", MODULES)?;
    let target = layout(config, allow);
    target.create().map(|()| target)
}

/// Ends its sessions, and removes it.
pub fn stop(config: &Config, allow: &[Iqn]) -> Result<(), String> {
    layout(config, allow).remove()
}

fn layout(config: &Config, allow: &[Iqn]) -> Layout {
    let (id, mut all) = (config.id.as_str(), Layout::default());
    let fabric = configfs::path("target/iscsi");
    let target = fabric.join(Iqn::of(&config.id).as_str());
    let group = target.join("tpgt_1");
    let lun = |number| group.join(format!("lun/lun_{number}"));
    all.shared_dir(&fabric);
    all.dir(&target, &[]);
    let authentication = if config.chap.is_some() { "1" } else { "0" };
    all.dir(
        &group,
        &[
            ("attrib/authentication", authentication),
            // Initiators that are not listed can neither log in nor discover the target.
            ("attrib/generate_node_acls", "0"),
            ("attrib/demo_mode_discovery", "0"),
        ],
    );
    for (number, minor) in &config.minors {
        let backend = configfs::path(&format!("target/core/iblock_{}", FIRST_BACKEND + minor));
        let (device, node) = (backend.join(format!("holdfast-{id}-{number}")), format!("/dev/drbd{minor}"));
        all.dir(&backend, &[]);
        all.dir(
            &device,
            &[
                ("control", &format!("udev_path={node}")),
                ("udev_path", &node),
                ("enable", "1"),
                // The WWN is made of the serial's hexadecimal digits.
                ("wwn/vpd_unit_serial", &format!("{id}{number:04x}")),
                ("wwn/product_id", id),
                // A failover would lose reservations silently.
                ("attrib/emulate_pr", "0"),
            ],
        );
        all.dir(&lun(number), &[]);
        all.link(lun(number).join("device"), &device);
    }
    let login =
        config.chap.iter().flat_map(|it| [("auth/userid", it.user()), ("auth/password", it.password())]);
    let login: Vec<_> = login.collect();
    for initiator in allow {
        let acl = group.join("acls").join(initiator.as_str());
        all.dir(&acl, &login);
        for number in config.minors.keys() {
            let mapped = acl.join(format!("lun_{number}"));
            all.dir(&mapped, &[]);
            all.link(mapped.join("lun"), &lun(number));
        }
    }
    for address in &config.spec.addresses {
        all.dir(&group.join(format!("np/{}", SocketAddr::new(address.ip, Export::ISCSI_PORT))), &[]);
    }
    all.switch(group.join("enable"));
    all
}

//! Which volumes are disks of virtual machines.

use super::Volume;

/// `yes` or `no`. It overrides the marks of platforms.
const GUEST_PROPERTY: &str = "holdfast/guest";
/// The properties in which the LINSTOR drivers of CloudStack and OpenNebula name a disk's virtual machine.
const GUEST_NAMES: [&str; 2] = ["Aux/cs-vm-name", "Aux/one/VM_ID"];

impl Volume {
    /// Whether the operator or a platform has marked it as the disk of a virtual machine. Proxmox gives the volumes of its
    /// containers the same mark.
    pub fn is_guest_disk(&self) -> bool {
        match self.properties.get(GUEST_PROPERTY) {
            Some("yes") => true,
            Some("no") => false,
            Some(_) | None => {
                self.service.as_ref().is_some_and(|service| service.is_guest())
                    || self.proxmox_guest().is_some()
                    || self.is_incus_disk()
                    || GUEST_NAMES.iter().any(|key| self.properties.get(key).is_some())
            }
        }
    }

    /// Incus attaches block volumes only to virtual machines. No guest writes to an image.
    fn is_incus_disk(&self) -> bool {
        self.properties.get("Aux/Incus/content-type") == Some("block")
            && matches!(self.properties.get("Aux/Incus/type"), Some("virtual-machines" | "custom"))
    }
}

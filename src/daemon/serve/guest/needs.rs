//! What a domain takes from its box besides its disks. Format: libvirt's formatdomain.rst, 9.0 and 11.3.

use roxmltree::{Document, Node};

/// Something without which the domain cannot start.
#[derive(Debug, PartialEq, Eq)]
pub enum Need {
    /// The path of a CD, floppy, kernel or initrd.
    Image(String),
    /// The name of a bridge or other network interface.
    Interface(String),
    /// The name of one of libvirt's networks.
    Network(String),
}

/// Read from `virsh dumpxml`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// In the order of the XML.
    pub all: Vec<Need>,
    /// What libvirt keeps on the box's system disk, so that a failover leaves it behind.
    pub local_state: Vec<&'static str>,
}

impl Needs {
    /// Fails if the text is no XML.
    pub fn parse(xml: &str) -> Result<Self, String> {
        let document = Document::parse(xml).map_err(|error| format!("its XML cannot be read: {error}"))?;
        let nodes = || document.descendants().filter(|node| node.tag_name().namespace().is_none());
        let mut local_state = Vec::from_iter(nodes().filter_map(local_state));
        local_state.dedup();
        Ok(Self { all: nodes().filter_map(need).collect(), local_state })
    }
}

fn need(node: Node<'_, '_>) -> Option<Need> {
    let parent = node.parent_element()?;
    let value = |name| node.attribute(name).map(str::to_owned);
    let is_removable = matches!(parent.attribute("device"), Some("cdrom" | "floppy"));
    match (parent.tag_name().name(), parent.attribute("type"), node.tag_name().name()) {
        ("disk", _, "source") if is_removable && node.attribute("startupPolicy") != Some("optional") => {
            value("file").map(Need::Image)
        }
        ("os", _, "kernel" | "initrd") => node.text().map(|path| Need::Image(path.to_owned())),
        ("interface", Some("bridge"), "source") => value("bridge").map(Need::Interface),
        ("interface", Some("direct"), "source") => value("dev").map(Need::Interface),
        ("interface", Some("network"), "source") => value("network").map(Need::Network),
        _ => None,
    }
}

fn local_state(node: Node<'_, '_>) -> Option<&'static str> {
    let is_stateless = |loader: Node<'_, '_>| loader.attribute("stateless") == Some("yes");
    let is_remote = |nvram: Node<'_, '_>| matches!(nvram.attribute("type"), Some("block" | "network"));
    let is_uefi =
        node.attribute("firmware") == Some("efi") || node.children().any(|it| it.has_tag_name("nvram"));
    match node.tag_name().name() {
        "os" if is_uefi && !node.children().any(|it| is_stateless(it) || is_remote(it)) => {
            Some("UEFI variables")
        }
        "tpm" => Some("TPM state"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(inner: &str) -> Needs {
        Needs::parse(&format!("<domain type='kvm'>{inner}</domain>")).unwrap()
    }

    #[test]
    fn images_and_networks_are_needed_unless_optional() {
        let needs = of("<os><type>hvm</type><kernel>/boot/k</kernel></os><devices>
            <disk type='block' device='disk'><source dev='/dev/holdfast/web'/></disk>
            <disk type='file' device='cdrom'><source file='/srv/a &amp; b.iso'/></disk>
            <disk type='file' device='cdrom'><source file='/srv/c.iso' startupPolicy='optional'/></disk>
            <disk type='file' device='cdrom'><target dev='hdc'/></disk>
            <interface type='bridge'><source bridge='br0'/></interface>
            <interface type='direct'><source dev='eth0' mode='bridge'/></interface>
            <interface type='network'><source network='default' bridge='virbr0'/></interface></devices>");
        let all = vec![
            Need::Image("/boot/k".into()),
            Need::Image("/srv/a & b.iso".into()),
            Need::Interface("br0".into()),
            Need::Interface("eth0".into()),
            Need::Network("default".into()),
        ];
        assert_eq!(needs, Needs { all, local_state: Vec::new() });
    }

    #[test]
    fn a_tpm_and_uefi_variables_stay_on_the_box() {
        for (inner, state) in [
            (
                "<os firmware='efi'/><devices><tpm><backend type='emulator'/></tpm></devices>",
                "UEFI variables,TPM state",
            ),
            ("<os><loader type='pflash'>/code.fd</loader><nvram>/vars.fd</nvram></os>", "UEFI variables"),
            ("<os firmware='efi'><loader stateless='yes'/></os>", ""),
            ("<os firmware='efi'><nvram type='block'><source dev='/dev/drbd1001'/></nvram></os>", ""),
            ("<metadata><x:tpm xmlns:x='urn:x'/></metadata>", ""),
        ] {
            assert_eq!(of(inner).local_state.join(","), state, "{inner}");
        }
    }
}

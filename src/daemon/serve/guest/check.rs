//! What a box lacks for a guest. `holdfast serve --check` finds that out, so that the daemon never talks to libvirt.

use std::{fs, path::Path, thread};

use holdfast_edge::run::find;
use holdfast_model::service::Config;

use super::{
    needs::Need,
    virsh::{Disk, Domain, has_network, reach},
};
use crate::serve::{files::Checked, machine::path_of};

/// Checks this box's domain, and the libvirt of each box with a copy but this one. Takes a minute if one does not answer.
pub fn run(config: &Config) -> Checked {
    let Some(name) = &config.spec.vm else { return Checked::default() };
    let own = holdfast_edge::system::address::all().unwrap_or_default();
    let others = config.peers.iter().filter(|(_, ip)| own.iter().all(|one| one.ip != **ip));
    let others = others.filter(|_| find("virsh").is_some());

    let unreachable = thread::scope(|scope| {
        let tries = Vec::from_iter(others.map(|(on, ip)| (on, scope.spawn(|| reach(*ip)))));
        tries.into_iter().filter_map(|(on, tried)| Some((on.clone(), tried.join().ok()?.err()?))).collect()
    });

    let domain = Domain(name.as_str());
    let name = name.as_str();
    let needs = domain.needs();
    let first_unmet = || match &needs {
        Ok(needs) => needs.all.iter().find_map(|need| unmet(name, need)),
        Err(why) => Some(format!("cannot read the domain {name} ({why}): check virsh dumpxml {name} there")),
    };
    let local_state = needs.as_ref().map(|needs| needs.local_state.join(" and "));
    Checked {
        crc: config.crc(),
        lacks: lacks(config, domain).or_else(first_unmet),
        local_state: local_state.ok().filter(|state| !state.is_empty()),
        unreachable,
    }
}

/// A clause like that of [`lacks`], if this box is known to lack it.
fn unmet(domain: &str, need: &Need) -> Option<String> {
    let is_absent = |path: &Path| path.try_exists().is_ok_and(|exists| !exists);
    match need {
        Need::Image(path) => is_absent(Path::new(path))
            .then(|| format!("lacks the image {path:?} of the domain {domain}: copy it there")),
        Need::Interface(name) => is_absent(&Path::new("/sys/class/net").join(name))
            .then(|| format!("lacks the network interface {name:?} of the domain {domain}: create it there")),
        Need::Network(name) => (has_network(name) == Ok(false)).then(|| {
            format!("does not run libvirt's network {name:?} of the domain {domain}: use virsh net-start and net-autostart there")
        }),
    }
}

/// The minor of the volume's device that this disk is.
pub(super) fn minor_of(config: &Config, disk: &Disk) -> Option<u32> {
    let device = fs::canonicalize(&disk.source).ok()?;
    config.minors.values().copied().find(|minor| path_of(*minor) == device)
}

/// Why the guest cannot run here, and the remedy: a clause that follows the box's name.
pub(super) fn lacks(config: &Config, domain: Domain<'_>) -> Option<String> {
    let name = domain.0;
    if find("virsh").is_none() {
        return Some("lacks libvirt: install libvirt-daemon-system and libvirt-clients".to_owned());
    }

    match domain.disks().and_then(|disks| Ok((disks, domain.has_autostart()?))) {
        Err(why) => Some(format!("lacks the domain {name} ({why}): define it there with virsh define")),
        Ok((_, true)) => Some(format!("starts the domain {name} at boot: run virsh autostart --disable {name} there")),
        // Without a copy, the volume's devices may not exist here.
        Ok(_) if config.is_candidate => None,
        Ok((disks, false)) => disks.iter().find(|disk| minor_of(config, disk).is_none()).map(|disk| {
            format!(
                "gives the domain {name} the disk {:?}, which is no device of the volume and would not follow it: \
                 change that with virsh edit {name}",
                disk.source
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absent_image_or_interface_is_named() {
        assert_eq!(unmet("web", &Need::Image("/dev/null".into())), None);
        assert_eq!(unmet("web", &Need::Interface("lo".into())), None);
        for (need, name) in
            [(Need::Image("/no/seed.iso".into()), "seed.iso"), (Need::Interface("no-br0".into()), "no-br0")]
        {
            assert!(
                unmet("web", &need)
                    .is_some_and(|clause| clause.starts_with("lacks") && clause.contains(name))
            );
        }
    }
}

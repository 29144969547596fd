//! LVs that the kernel still maps onto a disk that was unplugged. The returned disk is another device, and LVM's report
//! shows nothing wrong.

use std::{collections::BTreeSet, fs, path::Path};

use super::{
    lv_facts,
    report::{self, Kind},
    site::Site,
    thin::own_pool_in,
};

/// The names of our active LVs in that state, in a group that has all its disks. A failed thin pool needs more than a refresh.
pub(super) fn unmapped(vg: &report::Vg) -> BTreeSet<String> {
    let site = Site::of(vg);
    let is_pool_unmapped = own_pool_in(vg).is_some_and(|pool| pool.health != "failed")
        && ["_tdata", "_tmeta"]
            .iter()
            .any(|part| maps_vanished(&format!("{}{part}", site.mapped_thin_pool())));
    let is_unmapped = |lv: &&report::Lv| match lv.kind {
        Kind::Thin => is_pool_unmapped,
        Kind::Thick | Kind::ThinPool => {
            // The origin of a thick snapshot lies on a device of its own.
            ["", "-real"]
                .iter()
                .any(|layer| maps_vanished(&format!("{}{layer}", site.mapped(&site.name(&lv.name)))))
        }
    };

    let copies = vg.lvs.iter().filter(|lv| !site.is_partial && lv.active && lv_facts(lv).is_some());
    copies.filter(is_unmapped).map(|lv| lv.name.clone()).collect()
}

/// Whether the device with this name of device-mapper lies on one that is gone.
fn maps_vanished(name: &str) -> bool {
    let node = fs::read_link(Path::new("/dev/mapper").join(name)).unwrap_or_default();
    node.file_name().is_some_and(|node| has_dangling_link(&Path::new("/sys/block").join(node).join("slaves")))
}

/// A link in `slaves` stays until the table is replaced (`bd_link_disk_holder` in block/holder.c).
fn has_dangling_link(folder: &Path) -> bool {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .any(|link| link.path().try_exists().is_ok_and(|is_there| !is_there))
}

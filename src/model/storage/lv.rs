//! How holdfast names its volume groups and LVs, and how large an LV has to be for a device.

//! Why here: box and leader must come to the same sizes and names, and DRBD's metadata lies at the end of the
//! same LV.

use serde::{Deserialize, Serialize};

use crate::{
    drbd::{DrbdVersion, bitmaps::Peers, numbers::META_NAME},
    values::{
        names::{PoolName, VolumeId},
        size::Size,
    },
};

/// Which LV, told by everything that must match before it is touched.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LvRef {
    /// The volume group is `holdfast-POOL`.
    pub pool: PoolName,
    /// The LV's name.
    pub name: String,
    /// Tag: whose it is.
    pub id: VolumeId,
    /// Tag: which device of the volume.
    pub device_nr: u16,
    /// Tag: which life of the leg.
    #[serde(rename = "generation")]
    pub life: u32,
}

/// The volume group of a pool.
pub fn vg_name(pool: &PoolName) -> String {
    format!("holdfast-{pool}")
}

/// The name of an LV in a [backing](super::backing)'s volume group. `vg`: the pool's [`vg_name`].
pub fn shared_name(vg: &str, lv_name: &str) -> String {
    format!("{vg}+{lv_name}")
}

/// The LV of a resource's device: `RESOURCE.N`; the meta resource's has the resource's name.
pub fn lv_name(resource: &str, device_nr: u16) -> String {
    if resource == META_NAME { META_NAME.to_owned() } else { format!("{resource}.{device_nr}") }
}

/// The device node of an LV, as udev links it.
pub fn lv_path(pool: &PoolName, lv_name: &str) -> String {
    format!("/dev/{}/{lv_name}", vg_name(pool))
}

/// How large an LV has to be for a device of `size`, internal metadata included; a multiple of 4 MiB (LVM's
/// extent).
///
/// drbd_meta_data.h and drbdmeta: a superblock of 4 KiB, an activity log of 32 KiB, and a bitmap with one bit
/// for each 4 KiB, in words of 8 bytes, once for each peer slot, rounded up to 4 KiB.
/// The bitmap is taken for the whole LV, metadata included: a little more than DRBD uses, never less.
pub fn lv_size_for(size: Size, drbd: DrbdVersion, peers: Peers) -> Size {
    const EXTENT: u64 = 4 << 20;
    let slots = peers.slots(drbd);
    let fixed: u64 = (4 << 10) + (32 << 10);
    let mut gross = size.bytes();
    // The bitmap covers itself: a second round adds what the first one's bitmap needs, the third nothing to
    // speak of.
    for _ in 0..3 {
        let words = gross.div_ceil(4 << 10).div_ceil(64);
        let bitmap = words.saturating_mul(8 * slots).next_multiple_of(4 << 10);
        gross = size.bytes().saturating_add(bitmap).saturating_add(fixed);
    }
    Size(gross.checked_next_multiple_of(EXTENT).unwrap_or(u64::MAX / EXTENT * EXTENT))
}

/// The size of the device that DRBD makes of an LV: see [`lv_size_for`].
pub fn data_in(lv: Size, drbd: DrbdVersion, peers: Peers) -> Size {
    let slots = peers.slots(drbd);
    let bitmap = (lv.bytes().div_ceil(4 << 10).div_ceil(64) * 8 * slots).next_multiple_of(4 << 10);
    Size(lv.bytes().saturating_sub(bitmap + (36 << 10)))
}

/// The room that a snapshot of a thick LV gets for what is overwritten while it is there: a fifth, and for
/// small ones all that there can be.
pub fn snapshot_room(lv: Size) -> Size {
    const SMALL: u64 = 256 << 20;
    Size((lv.bytes() / 5).max(lv.bytes().min(SMALL) + (4 << 20)))
}

/// The roundest size of a device for which an LV of this size would be made: the reverse of [`lv_size_for`].
/// It is never more than the LV holds.
pub fn size_for_lv(lv: Size, drbd: DrbdVersion, peers: Peers) -> Size {
    const STEP: u64 = 4 << 10;
    let fits = |size: u64| lv_size_for(Size(size), drbd, peers) <= lv;
    let (mut low, mut high) = (0, lv.bytes() / STEP + 1);
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if fits(middle * STEP) { low = middle } else { high = middle }
    }
    let most = low * STEP;
    let units = (12..=50).rev().map(|shift| most >> shift << shift);
    let same = |size: &u64| lv_size_for(Size(*size), drbd, peers) == lv_size_for(Size(most), drbd, peers);
    Size(units.filter(|size| *size > 0).find(same).unwrap_or(most))
}

/// The same for a device that runs, where its LV is not seen: it has an LV of one of two sizes, since
/// [`lv_size_for`] makes one that is larger than it has to be by less than an extent.
pub fn size_for_device(device: Size, drbd: DrbdVersion, peers: Peers) -> Size {
    const EXTENT: u64 = 4 << 20;
    let larger = lv_size_for(device, drbd, peers);
    let smaller = Size(larger.bytes().saturating_sub(EXTENT));
    let sizes = [larger, smaller].map(|lv| size_for_lv(lv, drbd, peers));
    sizes.into_iter().find(|size| *size <= device && size.bytes() > 0).unwrap_or(device)
}

/// device-mapper's DM_NAME_LEN, without the byte at its end.
const DM_NAME_MAX: usize = 127;

/// The same in a pool; by the volume's id where both names together are too long for device-mapper, which
/// calls it `holdfast--POOL-LV` with each hyphen of a name twice (libdm-string.c, `dm_build_dm_name`). The id
/// always fits.
pub fn lv_name_in(pool: &PoolName, id: &VolumeId, resource: &str, device_nr: u16) -> String {
    let (vg, lv) = (vg_name(pool), lv_name(resource, device_nr));
    let hyphens = vg.matches('-').count() + lv.matches('-').count();
    let fits = vg.len() + 1 + lv.len() + hyphens <= DM_NAME_MAX;
    if fits { lv } else { lv_name(id.as_str(), device_nr) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NINE: DrbdVersion = DrbdVersion { major: 9, minor: 2, patch: 18 };
    const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 11 };

    #[test]
    fn the_lv_holds_device_and_metadata() {
        // Known by LINSTOR's formula, which is DRBD's: 224.1 MiB for 1 TiB and 7 peers, 264 KiB for 1 GiB and
        // 7 peers.
        let tib = lv_size_for(Size(1 << 40), NINE, Peers::USUAL).bytes() - (1 << 40);
        assert!((224 << 20..=232 << 20).contains(&tib), "{tib}");
        assert_eq!(lv_size_for(Size(1 << 30), NINE, Peers::USUAL), Size((1 << 30) + (4 << 20)));
        assert_eq!(lv_size_for(Size(1 << 40), EIGHT, Peers::USUAL), Size((1 << 40) + (36 << 20)));
        assert_eq!(lv_size_for(Size(1), EIGHT, Peers::USUAL), Size(4 << 20));
        assert_eq!(lv_size_for(Size(u64::MAX), NINE, Peers::USUAL).bytes() % (4 << 20), 0);
    }

    #[test]
    fn the_lv_is_never_too_small_and_never_much_too_large() {
        for shift in 20..50 {
            for size in [(1 << shift) - 4096, 1 << shift, (1 << shift) + 4096] {
                let lv = lv_size_for(Size(size), NINE, Peers::USUAL).bytes();
                let bitmap = (lv.div_ceil(4096).div_ceil(64) * 8 * 7).next_multiple_of(4096);
                assert!(lv - bitmap - 36 * 1024 >= size, "{size}");
                assert!(lv - bitmap - 36 * 1024 <= size + (5 << 20), "{size}");
            }
        }
    }

    #[test]
    fn each_peer_costs_a_bitmap() {
        let (tib, Ok(most)) = (Size(1 << 40), Peers::parse("31")) else { panic!("a number of peers") };
        assert_eq!(lv_size_for(tib, NINE, most), Size((1 << 40) + (996 << 20)));
        assert_eq!(lv_size_for(tib, EIGHT, most), lv_size_for(tib, EIGHT, Peers::USUAL));
        for size in (22..50).map(|shift| Size(1 << shift)) {
            let lv = lv_size_for(size, NINE, most);
            let device = data_in(lv, NINE, most);
            assert!(device >= size && device.bytes() <= size.bytes() + (5 << 20), "{size}");
            assert_eq!([size_for_lv(lv, NINE, most), size_for_device(device, NINE, most)], [size; 2]);
        }
    }

    #[test]
    fn a_size_is_found_again_in_its_lv() {
        for drbd in [NINE, EIGHT] {
            for size in ["64M", "100M", "1G", "20G", "500G", "1T", "10T"] {
                let Ok(size) = Size::parse(size) else { panic!("a size") };
                assert_eq!(size_for_lv(lv_size_for(size, drbd, Peers::USUAL), drbd, Peers::USUAL), size);
            }
            for n in 1..2_000_u64 {
                let size = Size(n * n * 977 * 4096);
                let lv = lv_size_for(size, drbd, Peers::USUAL);
                let found = size_for_lv(lv, drbd, Peers::USUAL);
                assert_eq!(
                    lv_size_for(found, drbd, Peers::USUAL),
                    lv,
                    "{size:?}: another copy would have another size"
                );
            }
        }
        assert_eq!(size_for_lv(Size(0), NINE, Peers::USUAL), Size(0));
        // What DRBD leaves of the LV: see `the_lv_is_never_too_small_and_never_much_too_large`.
        for (drbd, slots) in [(NINE, 7), (EIGHT, 1)] {
            for mib in (4..4_000).step_by(4).chain([100 << 10, 1 << 20, 3 << 20]) {
                let size = Size(mib << 20);
                let lv = lv_size_for(size, drbd, Peers::USUAL).bytes();
                let bitmap = (lv.div_ceil(4096).div_ceil(64) * 8 * slots).next_multiple_of(4096);
                assert_eq!(size_for_device(Size(lv - bitmap - 36 * 1024), drbd, Peers::USUAL), size);
            }
        }
    }

    #[test]
    fn names_tell_what_lies_where() {
        let Ok(pool) = PoolName::new("main") else { panic!("a pool name") };
        assert_eq!(lv_path(&pool, &lv_name("db", 0)), "/dev/holdfast-main/db.0");
        assert_eq!(lv_name(META_NAME, 0), META_NAME);
    }

    /// dm-ioctl.h: 127 characters and a zero.
    #[test]
    fn device_mapper_can_bear_the_name_of_every_lv() {
        let id = VolumeId::meta();
        let name = |pool: &str, volume: &str| {
            let Ok(pool) = PoolName::new(pool) else { panic!("{pool}") };
            let lv = lv_name_in(&pool, &id, volume, 9);
            let mapped = format!("{}-{}", vg_name(&pool).replace('-', "--"), lv.replace('-', "--"));
            assert!(mapped.len() <= 127, "{mapped}");
            lv
        };
        let with_hyphens = |count| format!("{}{}", "a-".repeat(count), "a".repeat(48 - 2 * count));
        for count in 0..=24 {
            assert_eq!(name("main", &with_hyphens(count)), format!("{}.9", with_hyphens(count)));
            name(&with_hyphens(count), &with_hyphens(24 - count));
            name(&with_hyphens(count), &format!("{}.12", with_hyphens(count)));
            name(&with_hyphens(count), META_NAME);
        }
        let hyphens = format!("a{}", "-".repeat(47));
        assert_eq!(name(&hyphens, &hyphens), "0000000000000000.9");
        // 127 characters and 128.
        assert_ne!(name(&with_hyphens(9), &with_hyphens(9)), "0000000000000000.9");
        assert_eq!(name(&with_hyphens(9), &with_hyphens(10)), "0000000000000000.9");
    }
}

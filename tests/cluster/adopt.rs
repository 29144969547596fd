//! The leader's part in `holdfast import-linstor`: which prepared snapshots it accepts.

use std::sync::Arc;

use holdfast_core::{leader::admit::admit, world::view::View};
use holdfast_model::{
    intent::Intent,
    refusal::Errno,
    report::{Known, SnapLv},
    values::{
        names::{SnapshotName, VolumeName},
        sector_size::SectorSize,
        size::Size,
    },
    wish::{Prepared, Request, SnapWish, VolumeChange, Wish},
};
use holdfast_sim::{Command, Session};

use crate::support::sample_cluster::{change_report, id, on};

/// What LINSTOR makes of 64M, in an LV of 68M.
const DEVICE: Size = Size(69_580 << 10);

/// Three boxes and the new volume db. `lvs`: the boxes with its prepared LV, and that LV's MiB.
fn cluster(lvs: &[(&str, u64)]) -> View {
    let mut session = Session::new();
    for line in ["cluster 3 9", "write pools/main/kind thin", "mkdir volumes/db", "quiet"] {
        assert_eq!(session.command(&Command::parse(line).unwrap()).concat(), "");
    }
    let mut view = session.world.view(0).unwrap();
    let name = format!("{}+{}.0", view.intent.volumes["db"].id, id(7));
    for (on, mib) in lvs {
        change_report(&mut view, on, |report| {
            let mut vgs = report.vgs.known().unwrap().clone();
            let lv = SnapLv { size: Size(mib << 20), cost: None, active: true, invalid: false };
            vgs.get_mut("main").unwrap().snapshots.insert(name.clone(), lv);
            report.vgs = Known::Known(vgs);
        });
    }
    view
}

fn import(view: &View, sector_size: SectorSize) -> Result<Intent, Errno> {
    let (db, name) = (VolumeName::new("db").unwrap(), SnapshotName::new("now").unwrap());
    let prepared = Prepared {
        name: name.clone(),
        round: id(7),
        at_s: 1,
        devices: [(0, DEVICE)].into(),
        copies: 2,
        temporary: true,
    };
    let wish = Wish::All(vec![
        Wish::ChangeVolume(
            db.clone(),
            VolumeChange { sector_size: Some(sector_size), ..VolumeChange::default() },
        ),
        Wish::Snap(SnapWish::Adopt(db.clone(), vec![prepared])),
        Wish::Snap(SnapWish::SetFrom(db.clone(), Some((db, name)))),
    ]);
    let txn = admit(&view.world(), &on("box1"), &Request { seed: "ab".repeat(32), at_s: 2, wish })
        .map_err(|it| it.errno)?;
    let mut intent = Intent::clone(&view.intent);
    intent.apply(&txn);
    Ok(intent)
}

#[test]
fn the_volume_starts_on_the_prepared_boxes_with_its_exact_sizes() {
    let mut view = cluster(&[("box2", 72), ("box3", 72)]);
    let intent = import(&view, SectorSize::Forced).unwrap();
    let a = intent.assignment_of("db").unwrap();
    assert_eq!(Vec::from_iter(a.replicas().cloned()), [on("box2"), on("box3")]);
    assert_eq!((a.pins[&0], a.block_bytes, a.forced_blocks), (DEVICE, 4096, true));
    view.intent = intent.into();
    assert_eq!(import(&view, SectorSize::Forced).err(), Some(Errno::Exists));
}

#[test]
fn it_waits_for_every_lv_to_have_room_for_new_metadata() {
    for lvs in [&[("box2", 72)][..], &[("box2", 72), ("box3", 68)]] {
        assert_eq!(import(&cluster(lvs), SectorSize::Auto).err(), Some(Errno::Busy), "{lvs:?}");
    }
}

#[test]
fn it_never_changes_the_sector_size_or_shares_a_resource_name() {
    let mut view = cluster(&[("box2", 72), ("box3", 72)]);
    assert_eq!(import(&view, SectorSize::Bytes(4096)).err(), Some(Errno::Invalid));
    change_report(&mut view, "box1", |report| {
        let setup = Arc::make_mut(report.setup.get_or_insert_default());
        setup.lacks_block_size = true;
        setup.foreign.names.insert("db".to_owned());
    });
    assert_eq!(import(&view, SectorSize::Forced).err(), Some(Errno::NotSupported));
    assert_eq!(import(&view, SectorSize::Auto).err(), Some(Errno::Busy));
}

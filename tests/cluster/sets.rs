//! Scheduled snapshots of volumes that belong together.

use holdfast_sim::{Command, Session};

fn see(session: &mut Session, lines: &str) -> String {
    let said = lines.split("; ").flat_map(|line| session.command(&Command::parse(line).unwrap()));
    let said = Vec::from_iter(said).join("\n");
    assert_eq!(session.world.check.broken, None, "{lines}");
    said
}

fn cluster(volumes: &[&str]) -> Session {
    let mut session = Session::new();
    let pool = "cluster 3 9; mkdir pools/fast; write pools/fast/kind thin; write pools/main/claim none; \
                write pools/fast/claim blank; plug box2 sdc 4G; plug box3 sdc 4G; quiet; write groups/default/pool fast";
    assert_eq!(see(&mut session, pool), "");
    for name in volumes {
        assert_eq!(
            see(&mut session, &format!("mkdir volumes/{name}; write volumes/{name}/size 4M; quiet")),
            ""
        );
    }
    session
}

/// The round of the volume's newest snapshot.
fn instant(session: &mut Session, volume: &str) -> String {
    let names = see(session, &format!("ls volumes/{volume}/snapshots"));
    let id = see(
        session,
        &format!("cat volumes/{volume}/snapshots/{}/id", names.split_whitespace().last().unwrap()),
    );
    id.split_once('+').unwrap().1.to_owned()
}

#[test]
fn a_guests_disks_get_their_scheduled_snapshots_from_one_instant() {
    let session = &mut cluster(&["pm-1", "vm-100-disk-1", "apart", "late"]);
    let said = see(
        session,
        "write volumes/pm-1/properties Aux/pm/vmid=100; write volumes/apart/properties Aux/pm/vmid=100; \
         write volumes/apart/set None; write groups/default/snapshot-every 1d; run 60s; cat volumes/pm-1/set",
    );
    assert_eq!(said, "vm-100");
    let first = instant(session, "pm-1");
    assert_eq!(instant(session, "vm-100-disk-1"), first);
    assert!(instant(session, "apart") != first && instant(session, "late") != first);

    // A new disk gets its first one with the others.
    see(session, "mkdir volumes/new; write volumes/new/set VM-100; write volumes/new/size 4M; run 60s");
    assert_eq!(instant(session, "new"), instant(session, "pm-1"));
}

#[test]
fn named_volumes_get_one_snapshot_together() {
    let session = &mut cluster(&["db", "log"]);
    assert_eq!(see(session, "write snapshot-together both db,log; quiet"), "");
    assert_eq!(instant(session, "db"), instant(session, "log"));
    assert!(see(session, "write snapshot-together db").contains("EINVAL"));
}

//! A disk dies and is replaced as docs/recovery.md says, in the model. vm-tests/cases/disks/replace-disk.sh has the real LVM.

use holdfast_sim::{Command, Session};

/// Commands with `; ` between them. None may print anything.
fn run(session: &mut Session, lines: &str, case: &str) {
    for line in lines.split("; ") {
        assert_eq!(ask(session, line), "", "{case}: {line}");
        assert_eq!(session.world.check.broken, None, "{case}: {line}");
    }
}

fn ask(session: &mut Session, line: &str) -> String {
    session.command(&Command::parse(line).unwrap()).join("\n")
}

/// db has to return to the `victim`, whose disk sdb `dies`. Only box4 has no copy of the cluster store.
fn replace(cluster: &str, victim: &str, user: &str, dies: &str, has_second_disk: bool, plugs_first: bool) {
    let case = format!(
        "{cluster}; {dies} {victim}; used on {user}; second disk: {has_second_disk}; plugged first: {plugs_first}"
    );
    let mut session = Session::new();
    let mut tell = |lines: String| run(&mut session, &lines, &case);

    tell(format!(
        "{cluster}; quiet; mkdir volumes/db; write volumes/db/spec size=64M place=box1,{victim}; quiet"
    ));
    if has_second_disk {
        tell(format!("plug {victim} sdc 1G; quiet"));
    }
    tell(format!("wait {user} --primary db; use db {user}; put db {user}; {dies} {victim} sdb; run 10s"));

    let mut steps = [format!("write nodes/{victim}/disks/sdb/pool none"), format!("plug {victim} sdd 1G")];
    steps.rotate_left(usize::from(plugs_first));
    tell(format!("{}; run 10s; put db {user}; run 90s; quiet; get db {user}", steps.join("; run 10s; ")));

    assert_eq!(ask(&mut session, &format!("cat volumes/db/on/{victim}/disk")), "UpToDate", "{case}");
    assert_eq!(ask(&mut session, &format!("cat nodes/{victim}/disks/sdd/state")), "claimed", "{case}");
    let health = ask(&mut session, "cat health");
    assert!(health.starts_with("ok"), "{case}: {health}");
}

fn in_all_cases(drbd: u8) {
    for kind in ["lvm", "thin"] {
        let cluster = format!("cluster 4 {drbd} 1G; write pools/main/kind {kind}");
        for (victim, user) in [("box2", "box2"), ("box2", "box1"), ("box4", "box4"), ("box4", "box1")] {
            for dies in ["pull", "pull-idle", "break-disk"] {
                for (has_second_disk, plugs_first) in
                    [(false, false), (false, true), (true, false), (true, true)]
                {
                    replace(&cluster, victim, user, dies, has_second_disk, plugs_first);
                }
            }
        }
    }
}

#[test]
fn the_replacement_takes_copies_on_drbd_84() {
    in_all_cases(8);
}

#[test]
fn the_replacement_takes_copies_on_drbd_9() {
    in_all_cases(9);
}

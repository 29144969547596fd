//! Operators as real users of a mounted tree. Debian has the groups staff, users and games on every system.

use std::process::Stdio;

use super::{Sandbox, skip, skipped, until};

#[test]
fn operators_reach_neither_other_groups_nor_the_data_of_a_service() {
    if skipped("operators_reach") {
        return;
    }
    if !nix::unistd::geteuid().is_root() {
        return skip("operators_reach", "needs root");
    }
    let lab = Sandbox::start(&[], Stdio::null());
    lab.good(
        "set -e; cd box1; mkdir groups/{web,hr} volumes/{payroll,site,copy}
         echo staff >operators; echo users >groups/web/operators; echo games >groups/hr/operators; cd volumes
         echo size=8M group=hr >payroll/spec; echo size=8M group=web >site/spec; echo web >copy/group
         echo none >site/serve-on; echo mount=/srv/site >site/serve",
    );
    lab.holdfast("wait --synced --timeout 60 --mount box1 payroll site");
    until("the groups are known", || lab.good("stat -c %G box1/volumes/payroll") == "games\n");
    let by = |groups: &str, script: &str| {
        format!("cd box1; setpriv --reuid 65534 --regid 65534 --groups {groups} bash -c '{script}'")
    };
    let denied = |groups, script, why| {
        assert!(lab.bad(&by(groups, script)).contains("not permitted"), "{script}");
        assert!(lab.good("tail -n 1 box1/errors").contains(why), "{script}");
    };
    denied("users", "echo payroll@ >volumes/copy/from", "Unix group games");
    denied("users", "echo group=hr >volumes/copy/spec", "Unix group games");
    denied("users", "echo 0 >volumes/site/deployed", "has a service");
    denied("staff", "mv volumes/payroll volumes/mine", "Unix group games");
    denied("staff", "rmdir volumes/payroll", "Unix group games");
    denied("staff", "mkdir groups/hr/snapshots/s", "Unix group games");
    lab.good(&by("staff,games", "rmdir volumes/payroll"));
    denied("staff", "rmdir trash/payroll@*", "Unix group games");
    denied("staff", "mv trash/payroll@* volumes/mine", "Unix group games");
    assert!(lab.bad("rmdir box1/groups/hr").contains("busy"));
    lab.good(&by("staff,games", "rmdir trash/payroll@* groups/hr"));
    lab.good(&by("users", "echo site@ >volumes/copy/from"));
}

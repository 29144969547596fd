//! What a system upgrade brings: another DRBD module, and needrestart.

use super::isolated::{config, fake_systemctl, files, isolated, says, sh, systemctl_calls};

const REPO: &str = env!("CARGO_MANIFEST_DIR");

#[test]
fn the_daemon_does_not_start_with_the_other_drbd_generation() {
    isolated(|| {
        sh("mount -t tmpfs conf /etc/drbd.d; mount -t tmpfs proc /proc; mount -t tmpfs dev /dev
            touch /dev/fuse /dev/null; echo 'node-id 0;' >/etc/drbd.d/foreign.res");
        let run = |module: &str, command: &str| {
            let program = env!("CARGO_BIN_EXE_holdfast");
            Some(sh(&format!("echo 'version: {module}' >/proc/drbd; ! {program} {command} 2>&1")))
        };
        let daemon = "daemon --state-dir /run/state --mount /run/tree";
        let check = |right: &str, wrong: &str| {
            for command in [daemon, "health --mount /run/tree", "status --mount /run/tree"] {
                says(run(wrong, command), &format!("wrong DRBD generation: {wrong} is loaded"));
            }
            says(run(right, daemon), "holdfast init");
        };
        for release in ["14cf50a", "7107538", "57e2fa4d", "b02d74eb"] {
            sh(&format!("cp {REPO}/tests/released/{release}/res/* /etc/drbd.d"));
            check("8.4.11", "9.3.3");
        }
        let convert = |files: &str| sh(&format!("sed -i '/^    on /a node-id 0;' /etc/drbd.d/{files}.res"));
        convert("nfs");
        says(run("8.4.11", daemon), "/etc/drbd.d/nfs.res is for DRBD 9");
        says(run("9.3.3", daemon), "is for DRBD 8.4");
        says(run("9.3.3", daemon), "see holdfast convert --help");
        convert("*");
        check("9.3.3", "8.4.11");
        sh(&format!("touch {}", holdfast_edge::drbd::generation::JOURNAL));
        for module in ["8.4.11", "9.3.3"] {
            says(run(module, daemon), "until holdfast convert --yes has completed");
        }
        sh("mkdir /etc/drbd.d/unreadable.res");
        says(run("9.3.3", daemon), "the .res files cannot be read");
        assert_eq!(sh("ls /run | grep -vx mount || true"), "");
    });
}

#[test]
fn needrestart_defers_services_and_their_units() {
    // needrestart evaluates the file, and matches units against the keys of override_rc.
    const DEFERRED: &str = r#"use strict; my %nrconf = (override_rc => {qr(^dbus) => 0});
        eval join "", <STDIN>; die $@ if $@; my $rules = $nrconf{override_rc};
        print join " ", grep { my $unit = "$_.service"; grep { $unit =~ /$_/ && !$rules->{$_} } keys %$rules } @ARGV"#;
    isolated(|| {
        let units = "dbus holdfast holdfast-serve@db pg pg@main pgbouncer";
        let deferred =
            || sh(&format!("perl -we '{DEFERRED}' {units} <{REPO}/packaging/needrestart/holdfast.conf 2>&1"));
        fake_systemctl("echo pg.service; echo pg@main.service pg@other.service");
        files().configure(&config("mount=/srv/db")).unwrap();
        assert_eq!(deferred(), "dbus holdfast-serve@db");
        files().configure(&config("mount=/srv/db units=pg.service,web.service")).unwrap();
        assert_eq!(deferred(), "dbus holdfast-serve@db pg pg@main");
        says(systemctl_calls().pop(), "-- pg.service web.service");
    });
}

//! What systemd and Debian's initramfs-tools are given: that they understand it, and that all of it is
//! installed.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Output},
};

fn repo() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn files(folder: &str) -> Vec<PathBuf> {
    let mut all: Vec<_> =
        fs::read_dir(repo().join(folder)).unwrap().map(|entry| entry.unwrap().path()).collect();
    all.sort();
    assert!(!all.is_empty(), "{folder}");
    all
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// A tool of the system; None, and a line that says so, where there is none.
fn tool(tool: &str, args: impl FnOnce(&mut Command)) -> Option<Output> {
    let mut command = Command::new(tool);
    args(&mut command);
    match command.output() {
        Ok(output) => Some(output),
        Err(error) => {
            // Past the capture of the test runner.
            drop(writeln!(std::io::stderr(), "SKIPPED units: {tool} cannot be run: {error}"));
            None
        }
    }
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// The units with the daemon that was built here, as systemd says of them.
fn verify(dir: &Path) -> Option<Output> {
    let mut units = Vec::new();
    for path in files("systemd").into_iter().filter(|path| path.is_file() && path.extension().is_some()) {
        let text = fs::read_to_string(&path).unwrap();
        let unit = dir.join(name(&path));
        fs::write(&unit, text.replace("/usr/sbin/holdfast", env!("CARGO_BIN_EXE_holdfast"))).unwrap();
        let unit = unit.to_str().unwrap().replace("@.", "@db.");
        units.push(unit);
    }
    tool("systemd-analyze", |command| {
        command.args(["verify", "--man=no"]).args(units);
        command.env("SYSTEMD_UNIT_PATH", format!("{}:", dir.display()));
    })
}

/// Lines about our own units; a machine may have others that are not well.
fn complaints(output: &Output) -> Vec<String> {
    said(output).lines().filter(|line| line.contains("holdfast")).map(str::to_owned).collect()
}

#[test]
fn systemd_understands_the_units() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    if let Some(output) = verify(dir) {
        assert!(output.status.success() && complaints(&output).is_empty(), "{}", said(&output));
        // The same with a fault, so that a silent tool is no proof.
        let unit = dir.join("holdfast-volumes.service");
        let text = fs::read_to_string(&unit).unwrap().replace("Type=oneshot", "Type=oneshoot");
        fs::write(&unit, text).unwrap();
        let output = tool("systemd-analyze", |command| {
            command.args(["verify", "--man=no"]).arg(&unit);
            command.env("SYSTEMD_UNIT_PATH", format!("{}:", dir.display()));
        });
        assert!(said(&output.unwrap()).contains("oneshoot"));
    }
}

/// The values of a key, from all of its lines.
fn values(unit: &str, key: &str) -> Vec<String> {
    let text = fs::read_to_string(repo().join("systemd").join(unit)).unwrap();
    let lines = text.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    lines.flat_map(|line| line.split(' ').map(str::to_owned)).collect()
}

#[test]
fn only_who_asks_for_volumes_waits_for_them_and_for_a_bounded_time() {
    let has = |unit: &str, key: &str, value: &str| values(unit, key).iter().any(|v| v == value);
    let waits = "holdfast-volumes.service";
    assert!(has(waits, "After", "holdfast.service"));
    // Logins wait for remote-fs.target, and that for what is ordered before remote-fs-pre.target: only the
    // daemon itself may be.
    for unit in [waits, "holdfast-volume@.service", "holdfast-guests.service"] {
        assert!(!values(unit, "Before").iter().any(|target| target.contains("-fs")), "{unit}");
    }
    assert!(has("holdfast-volumes.target", "After", waits) && has("holdfast-volumes.target", "Wants", waits));
    assert!(
        has("holdfast.service", "Wants", "holdfast-volumes.target"),
        "systemctl enable holdfast is enough"
    );
    for unit in [waits, "holdfast-volume@.service", "holdfast-guests.service"] {
        assert!(has(unit, "ExecStart", "--timeout") && !values(unit, "TimeoutStartSec").is_empty(), "{unit}");
        assert!(values(unit, "Requires").is_empty(), "{unit}: nothing else may fail with the daemon");
    }
    // Either is enough to run: a lost store is made again from identity/.
    for unit in ["holdfast.service", waits] {
        let conditions = values(unit, "ConditionPathExists");
        assert_eq!(conditions, ["|/var/lib/holdfast/store", "|/var/lib/holdfast/identity"], "{unit}");
    }
}

#[test]
fn guests_start_after_their_volumes_and_stop_before_the_daemon() {
    let of = |key| values("holdfast-guests.service", key);
    for manager in ["pve-guests", "pve-ha-lrm", "libvirtd", "libvirt-guests", "incus-startup", "pacemaker"] {
        assert!(of("Before").contains(&format!("{manager}.service")), "{manager}");
    }
    assert!(
        ["holdfast.service", "holdfast-api.service"]
            .iter()
            .all(|unit| of("After").iter().any(|it| it == unit))
    );
    assert!(values("holdfast.service", "Wants").iter().any(|unit| unit == "holdfast-guests.service"));
    assert!(
        of("RemainAfterExit") == ["yes"] && of("ExecStart")[0].starts_with('-'),
        "only an active unit orders a stop"
    );
}

#[test]
fn a_service_outlives_the_daemon_but_stops_first_at_shutdown() {
    let of = |key| values("holdfast-serve@.service", key);
    assert!(
        ["holdfast.service", "network.target"].iter().all(|unit| of("After").iter().any(|it| it == unit))
    );
    assert!(["Requires", "BindsTo", "PartOf", "WantedBy"].iter().all(|key| of(key).is_empty()));
    for script in files("packaging/deb") {
        assert!(!fs::read_to_string(&script).unwrap().contains("holdfast-serve"), "{script:?}");
    }
}

#[test]
fn everything_is_installed() {
    let Some(planned) = tool("make", |command| {
        command.current_dir(repo()).args(["--dry-run", "install", "DESTDIR=/nowhere"]);
    }) else {
        return;
    };
    let planned = said(&planned);
    let folders =
        ["systemd", "udev-rules", "packaging/needrestart", "initramfs/hooks", "docs", "docs/internals"];
    let overlays = ["packaging/kubernetes", "packaging/kubernetes/affinity", "packaging/kubernetes/failover"];
    for path in folders.into_iter().chain(overlays).flat_map(files) {
        // A folder is installed by its pattern.
        let folder = path.strip_prefix(repo()).unwrap().parent().unwrap().display().to_string();
        let kind = path.extension().map_or(String::new(), |kind| format!("*.{}", kind.to_str().unwrap()));
        let by_name = planned.contains(&format!("{folder}/{}", name(&path)));
        assert!(by_name || planned.contains(&format!("{folder}/{kind}")), "{}:\n{planned}", path.display());
    }
    assert!(planned.contains("initramfs/*.rules"), "{planned}");
}

/// vm-tests/long/stock-debian.sh boots with the result.
#[test]
fn the_initramfs_gets_one_rule_and_no_module() {
    let temp = tempfile::tempdir().unwrap();
    let (hook, made) = (temp.path().join("hook"), temp.path().join("made"));
    let text = fs::read_to_string(repo().join("initramfs/hooks/holdfast")).unwrap();
    fs::write(&hook, text.replace("/usr/share/holdfast", repo().to_str().unwrap())).unwrap();
    let run = |args: &[&str]| {
        let output = Command::new("sh").arg(&hook).args(args).env("DESTDIR", &made).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{}", said(&output));
    };

    run(&["prereqs"]);
    assert!(!made.exists());
    run(&[]);
    let found = Command::new("find").args([".", "-type", "f"]).current_dir(&made).output().unwrap();
    assert_eq!(said(&found), "./lib/udev/rules.d/70-holdfast-lvm.rules\n");
}

/// A core would have the keys in it.
#[test]
fn the_daemon_leaves_no_core_and_no_readable_files_and_can_load_no_module() {
    let unit = fs::read_to_string(repo().join("systemd/holdfast.service")).unwrap();
    let value =
        |key: &str| unit.lines().rev().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap();
    let keys = ["LimitCORE", "UMask", "RuntimeDirectoryMode", "RestrictNamespaces"];
    assert_eq!(keys.map(value), ["0", "0077", "0700", "yes"]);
    assert!(value("SystemCallFilter").starts_with("~@reboot @swap @debug"));
    for capability in ["~", "SYS_MODULE", "SYS_PTRACE", "KILL", "IPC_OWNER", "CHOWN", "FSETID"] {
        assert!(!value("CapabilityBoundingSet").contains(capability), "{capability}");
    }
}

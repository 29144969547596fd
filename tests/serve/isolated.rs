//! What the tests of the service unit share: private namespaces, and a stand-in for systemctl.

use std::{fs, path::Path, process::Command, thread};

use holdfast_daemon::serve::files::{Files, ROOT};
use holdfast_model::{
    service::Config,
    values::{names::VolumeId, service::Spec},
};
use holdfast_testkit::skip::skip;

const INSIDE: &str = "HOLDFAST_TEST_ISOLATED";

/// Runs the calling test again with its own network, processes and mounts, and empty /run and /srv.
pub fn isolated(test: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        sh("mount -t tmpfs run /run; mount -t tmpfs srv /srv; ip link set lo up");
        return test();
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
        command
    };
    if !unshare().arg("true").output().is_ok_and(|output| output.status.success()) {
        return skip("namespaces need root");
    }
    let (program, name) = (std::env::current_exe().unwrap(), thread::current().name().unwrap().to_owned());
    let output = unshare().arg(program).args(["--exact", &name]).env(INSIDE, "1").output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(stdout.contains("ok. 1 passed"), "{}{stderr}", stdout.replace("test result", "inner result"));
    if let Some((_, why)) = stderr.split_once(&format!("SKIPPED {name}: ")) {
        skip(why.trim());
    }
}

/// The output of a script that must succeed.
pub fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[track_caller]
pub fn says(text: Option<String>, words: &str) {
    assert!(text.as_ref().is_some_and(|text| text.contains(words)), "{text:?} lacks {words:?}");
}

/// For the resource `db`.
pub fn config(line: &str) -> Config {
    let (id, spec) = (VolumeId::parse("0123456789abcdef").unwrap(), Spec::parse(line).unwrap());
    Config {
        is_candidate: false,
        peers: Default::default(),
        resource: "db".to_owned(),
        id,
        minors: [(0, 1000)].into(),
        spec,
        chap: None,
    }
}

/// Those of `db`. Only for isolated tests.
pub fn files() -> Files {
    Files::new(Path::new(ROOT), "db")
}

/// Replaces systemctl with this script. Only for isolated tests.
pub fn fake_systemctl(script: &str) {
    fs::write("/run/systemctl", format!("#!/bin/sh\necho \"$*\" >>/run/calls\n{script}\n")).unwrap();
    sh("chmod +x /run/systemctl; mount --bind /run/systemctl /usr/bin/systemctl; : >/run/calls
        mkdir -p /run/systemd/system /run/systemd/units; : >/run/systemd/system/holdfast-serve@.service");
}

/// The arguments that it got since the last time.
pub fn systemctl_calls() -> Vec<String> {
    sh("cat /run/calls; : >/run/calls").lines().map(str::to_owned).collect()
}

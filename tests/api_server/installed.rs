//! The unit, and the files of the package holdfast-linstor.

use std::{path::Path, process::Command};

use holdfast_daemon::socket::API_DIR;

use super::lab::{Lab, ask};

#[test]
fn the_unit_has_no_privileges_and_nothing_else_starts_it() {
    let unit = include_str!("../../systemd/holdfast-api.service");
    let value = |key| unit.lines().rev().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap();
    assert_eq!(["DynamicUser", "CapabilityBoundingSet", "LimitCORE"].map(value), ["yes", "", "0"]);
    assert_eq!(Path::new("/run").join(value("RuntimeDirectory")), Path::new(API_DIR));
    let others =
        concat!(include_str!("../../systemd/holdfast.service"), include_str!("../../packaging/deb/postinst"));
    assert!(others.lines().all(|line| !line.contains("holdfast-api") || line.contains("try-restart")));
}

#[test]
fn the_satellite_has_the_controllers_version() {
    let Some(lab) = Lab::start() else { return };
    let answer: serde_json::Value =
        serde_json::from_str(&ask(&lab.http, "GET /v1/controller/version", "").1).unwrap();
    let said = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/deb/Satellite"))
        .arg("--version")
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(said.stdout).unwrap(),
        format!("Version: {}\n", answer["version"].as_str().unwrap())
    );
}

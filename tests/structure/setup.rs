//! Which packages the Make targets install. They run on storage boxes too, where Debian's QEMU would replace Proxmox's.

use std::{fs, process::Command};

const REPO: &str = env!("CARGO_MANIFEST_DIR");

/// What `make` would run for this target.
fn commands(target: &str) -> String {
    let temp = tempfile::tempdir().unwrap();
    // A copy, and no recursion: a dry run still starts `$(MAKE)`.
    fs::copy(format!("{REPO}/Makefile"), temp.path().join("Makefile")).unwrap();
    let mut make = Command::new("make");
    make.current_dir(&temp).env_remove("MAKEFLAGS").args(["--dry-run", "MAKE=true", target]);
    let output = make.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs the setup as root on a mock Debian that has Rust and no package. Returns its success, and its output
/// interleaved with the calls of apt-get.
fn setup(args: &[&str], install_exit_code: u8) -> (bool, String) {
    let temp = tempfile::tempdir().unwrap();
    let apt_get = format!("echo apt-get \"$@\" >&2; [ \"$1\" = update ] || exit {install_exit_code}");
    for (name, script) in
        [("dpkg-query", "exit 1"), ("id", "echo 0"), ("cargo", "echo cargo 9.0.0"), ("apt-get", &apt_get)]
    {
        // Sourced by a function: executing a file that was just written can fail while other tests fork.
        fs::write(temp.path().join(name), script).unwrap();
    }
    let mocks = r#"for name in dpkg-query id cargo apt-get; do eval "$name() ( . $MOCKS/$name )"; done"#;
    let script = format!(r#"{mocks}; exec 2>&1; . "$0" "$@""#);

    let mut bash = Command::new("bash");
    bash.args(["-c", &script, &format!("{REPO}/vm-tests/setup")]).args(args).env("MOCKS", temp.path());
    let output = bash.output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn building_and_installing_ask_only_for_the_build_tools() {
    for target in ["deb", "release", "install"] {
        let planned = commands(target);
        let setups: Vec<_> = planned.lines().filter(|line| line.contains("vm-tests/setup")).collect();
        assert_eq!(setups, ["bash vm-tests/setup build"], "{target}");
    }
    for target in ["demo", "qualify", "vm-test", "stock", "lintian"] {
        assert!(commands(target).contains("bash vm-tests/setup\n"), "{target}");
    }
}

#[test]
fn the_build_tools_are_named_before_apt_runs() {
    let tools = "build-essential pkg-config libudev-dev";
    let expected = format!(
        "setup: missing here: {tools}\napt-get update -qq\nsetup: installing {tools}\n\
         apt-get install -y -qq --no-install-recommends --no-remove {tools}\n"
    );
    assert_eq!(setup(&["build"], 0), (true, expected));
}

#[test]
fn a_conflict_ends_the_setup_instead_of_removing_a_package() {
    let (succeeded, said) = setup(&[], 100);
    let installs: Vec<_> = said.lines().filter(|line| line.starts_with("apt-get install")).collect();
    assert!(matches!(installs[..], [only] if only.contains("--no-remove")), "{said}");
    assert!(!succeeded && said.contains("apt-get install --simulate"), "{said}");
}

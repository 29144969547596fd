//! The real python-linstor over HTTP, against `holdfast sandbox`.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use holdfast_testkit::skip::skip;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

#[test]
fn python_linstor_manages_a_volume_in_the_sandbox() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let library = root.join("target/python-linstor");
    if !library.join("linstor").is_dir() {
        return skip("python-linstor is missing: run tests/linstor/get-python-linstor");
    }
    if fs::File::options().write(true).open("/dev/fuse").is_err() {
        return skip("/dev/fuse cannot be opened");
    }
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("sandbox");
    let mut sandbox = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    sandbox
        .arg("sandbox")
        .arg(&dir)
        .args(["--api", "127.0.0.1:0"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut sandbox = sandbox.spawn().unwrap();
    let mut lines = BufReader::new(sandbox.stdout.take().unwrap()).lines().map_while(Result::ok);
    let url = lines.find_map(|line| Some(line.strip_prefix("api ")?.trim().to_owned()));
    let walk = url.map(|url| {
        let mut python = Command::new("python3");
        python
            .arg(root.join("tests/linstor/walk.py"))
            .arg(url)
            .arg(dir.join("box1"))
            .env("PYTHONPATH", library)
            .output()
    });
    kill(Pid::from_raw(sandbox.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
    sandbox.wait().unwrap();
    let walk = walk.expect("the sandbox prints its URL").unwrap();
    assert!(walk.status.success(), "{}", String::from_utf8_lossy(&walk.stderr));
}

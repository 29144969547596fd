//! `holdfast replay`, as a person runs it.

use std::{
    ffi::OsStr,
    fs,
    process::{Command, Output},
};

fn replay(file: impl AsRef<OsStr>) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } =
        Command::new(env!("CARGO_BIN_EXE_holdfast")).arg("replay").arg(file).output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

fn file(text: &str) -> tempfile::TempPath {
    let at = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&at, text).unwrap();
    at
}

#[test]
fn a_script_is_walked_through_and_its_walk_is_a_script_again() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/seeds/boot/box-is-killed-while-it-builds.txt");
    let (code, first, err) = replay(script);
    assert_eq!((code, err.as_str()), (Some(0), ""), "{first}");
    assert!(first.starts_with("# Not a failure"), "{first}");
    let line = |wanted: &str| first.lines().any(|line| line == wanted);
    assert!(line("> write volumes/db/spec size=64M place=box2,box3") && line("> power-off box3"), "{first}");
    assert!(first.contains("  step 1: box1 "), "{first}");
    assert!(first.lines().any(|l| l.starts_with("  at ") && l.ends_with(" s")), "{first}");
    assert_eq!(first.lines().last(), Some("# no invariant is broken"));

    let again = file(&first);
    let (code, second, err) = replay(&again);
    assert_eq!((code, err.as_str()), (Some(0), ""));
    assert_eq!(second, first);
}

#[test]
fn what_is_no_script_is_refused_in_one_sentence() {
    let missing = file("");
    fs::remove_file(&missing).unwrap();
    let cases = [
        (missing, "No such file"),
        (file(""), "no line in it begins with \"> \""),
        (file("# a comment\nand a line\n"), "no line in it begins with \"> \""),
        (file("> mkdir volumes/db\n"), "it creates no cluster"),
        (file("> boxes 3 9\n> dance box1\n"), "line 2: \"dance box1\" is not a command"),
    ];
    for (at, sentence) in cases {
        let (code, out, err) = replay(&at);
        assert_eq!((code, out.as_str()), (Some(2), ""), "{sentence}");
        assert!(err.contains(sentence) && err.lines().count() == 1, "{err}");
    }
}

//! Several lines, as each shell writes them to a mounted tree.

use std::process::{Command, Stdio};

use super::{Sandbox, skipped};

const NFS: &str = "export=nfs address=192.0.2.51/24 allow=192.0.2.0/24";
/// Each writes TEXT to $1.
const WRITERS: [&str; 5] = [
    "echo 'TEXT' >$1",
    "printf 'TEXT\\n' >$1",
    "f=$(mktemp); trap 'rm $f' EXIT; echo 'TEXT' >$f; cat $f >$1",
    "cat >$1 <<END\nTEXT\nEND",
    "echo 'TEXT' | while read -r line; do /bin/echo \"$line\"; done >$1",
];

/// Runs `test` for each shell and writer, with a new volume's directory and a function that writes a file in it.
fn each_writer(lab: &Sandbox, test: impl Fn(&str, &dyn Fn(&str, &str) -> bool)) {
    for shell in ["bash", "dash"] {
        for (number, writer) in WRITERS.iter().enumerate() {
            let dir = format!("box2/volumes/{shell}{number}");
            lab.good(&format!("mkdir {dir}"));
            test(&dir, &|file, text| {
                let mut command = Command::new(shell);
                command
                    .args(["-c", &writer.replace("TEXT", text), shell, file])
                    .current_dir(lab.dir.join(&dir));
                command.output().unwrap().status.success()
            });
            lab.good(&format!("echo none >{dir}/serve"));
        }
    }
}

#[test]
fn all_lines_take_effect() {
    if skipped("all_lines_take_effect") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    each_writer(&lab, |dir, write| {
        for (file, text, result) in [
            (
                "spec",
                "size=8M\nfilesystem=ext4\nplace=box2,box3",
                "size=8M replicas=default place=box2,box3 pool=default group=default spread=default filesystem=ext4",
            ),
            ("options", "# tuned\nmax-buffers=8000\n\nprotocol=B # far", "max-buffers=8000 protocol=B"),
            ("properties", "a=1,\nb=\"x y\"\nc=#3", "a=1 b=x%20y c=%233"),
            ("serve", &format!("{NFS}\nsquash=all"), &format!("{NFS} squash=all")),
        ] {
            assert!(write(file, text), "{dir}/{file}: {}", lab.reads("box2/errors"));
            assert_eq!(lab.reads(&format!("{dir}/{file}")).trim(), result, "{dir}");
        }
    });
    lab.holdfast("wait --synced --timeout 120 --mount box2 $(ls box2/volumes)");
}

#[test]
fn a_refused_line_leaves_nothing_of_the_others() {
    if skipped("a_refused_line") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    each_writer(&lab, |dir, write| {
        let refused = |file, text: &str, why| {
            let state =
                || lab.good(&format!("cd {dir}; cat spec deployed options properties serve serve-on"));
            let before = state();
            assert!(!write(file, text), "{dir}: {text}");
            let error = lab.reads(&format!("{dir}/error"));
            assert!(error.contains(why), "{dir}: {text}: {error}");
            assert_eq!(state(), before, "{dir}: {text}: {error}");
        };
        assert!(write("properties", "a=0"));
        refused("spec", "pool=nowhere", "there is no pool");
        refused("spec", "size=8M\npool=nowhere\nreplicas=1", "there is no pool");
        refused("spec", "devices=1:8M\nsize=8M\ncolour=red", "not a key");
        refused("options", "protocol=B\nspeed=1", "cannot be set");
        refused("properties", "a=1\nb=2\nc\nd=4", "KEY=VALUE");
        refused("serve", &format!("{NFS}\nsquash=al"), "none, root or all");
        refused("serve", &format!("sqash=all\n{NFS}"), "is not a setting");
        assert!(write("serve", &format!("{NFS} squash=root")) && write("serve-on", "none"));
        refused("serve", &format!("{NFS}\npassword=hunter2hunter2"), "serve-chap");
        refused("serve", "none\nhunter2hunter2", "is not a setting");
        assert!(!lab.good("cat box2/errors box2/events").contains("hunter2"));
    });
}

#[test]
fn an_undo_never_costs_data_and_says_what_stays() {
    if skipped("an_undo_never") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    let wait = format!("{} wait --timeout 60 --mount ../.. db", env!("CARGO_BIN_EXE_holdfast"));
    lab.bad(&format!(
        "mkdir box1/volumes/db; cd box1/volumes/db; {{ echo size=8M; {wait} >&2; echo a=1; }} >spec"
    ));
    assert_eq!(lab.good("cat box1/volumes/db/size; ls box1/trash"), "8M\n");
    assert!(lab.reads("box1/volumes/db/error").contains("could not all be undone"));
}

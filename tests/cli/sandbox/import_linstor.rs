//! The plan of `import-linstor`, for a recorded LINSTOR cluster and a sandbox with its LVM pools. The sandbox has no ZFS datasets.
//!
//! The recording is of LINSTOR 1.33.3 in three boxes, with disks and snapshots of the Proxmox plugin and of linstor-csi.

use std::process::Stdio;

use holdfast_testkit::golden::golden;

use super::{Sandbox, skipped, until};

const RECORDING: &str = "tests/fixtures/import-linstor";
const THIN: &str = "pm-837b4245";

/// A script that copies the recording into the current directory, with a `curl` and an `rsh` that answer from it.
fn copy_recording() -> String {
    format!(
        r#"cp {}/{RECORDING}/* .
        echo '#!/bin/bash
        path=${{*: -1}}; path=${{path#*/v1/}}; path=${{path%%\?*}}; cat "${{path//\//-}}.json"' >curl
        echo '#!/bin/sh
        cat "box${{1##*.}}.txt"' >rsh
        chmod +x curl rsh"#,
        env!("CARGO_MANIFEST_DIR"),
    )
}

/// The command line for such a directory.
fn command(sandbox: &Sandbox, words: &str) -> String {
    let (dir, program) = (sandbox.dir.display(), env!("CARGO_BIN_EXE_holdfast"));
    format!(
        "PATH=$PWD:$PATH {program} import-linstor --mount {dir}/box1 --socket {dir}/sockets/box1 --state-dir . \
         --rsh ./rsh {words}"
    )
}

/// Runs the command on a copy of the recording that the shell command `edit` has changed.
fn run(sandbox: &Sandbox, edit: &str, words: &str) -> (i32, String) {
    let work = tempfile::tempdir().unwrap();
    let (copy, import) = (copy_recording(), command(sandbox, words));
    let (code, out, err) =
        sandbox.shell(&format!("set -e; cd {}; {copy}\n{edit}\n{import}", work.path().display()));
    assert!(!work.path().join("import-linstor.json").exists(), "LINSTOR was stopped: {out}{err}");
    (code, out + &err)
}

#[test]
fn the_plan_names_each_obstacle_and_changes_nothing() {
    if skipped("the_plan_names_each_obstacle") {
        return;
    }
    let sandbox = &Sandbox::start(&["--drbd", "9", "--api", "127.0.0.1:0"], Stdio::null());
    for on in ["box1", "box2"] {
        sandbox.control(&format!("plug {on} sdc 4G vg=linstor_vg/thinpool\nplug {on} sdd 1G vg=thick_vg"));
        until("the box offers its storage", || {
            sandbox.reads(&format!("box1/nodes/{on}/storage")).contains("thick_vg")
        });
    }
    let (_, first) = run(sandbox, "", "");
    for (_, fix) in
        first.lines().filter(|line| !line.contains("tank")).filter_map(|line| line.split_once(": mkdir"))
    {
        sandbox.good(&format!("cd box1; mkdir{fix}"));
    }
    until("the pools are set up", || run(sandbox, "", "").1.matches(": cannot move").count() == 1);
    golden(format!("{RECORDING}/plan.txt"), &run(sandbox, "", "").1);
    let (code, said) = run(sandbox, "", &THIN.to_uppercase());
    assert!(code == 0 && said.ends_with("nothing was changed; to proceed, add --yes\n"), "{said}");

    for (edit, cause) in [
        ("'/exists resource/s/Secondary/Primary/' box3.txt", "not now: it is in use on box3"),
        ("s/out-of-sync:0/out-of-sync:4/ box2.txt", "not now: its copies are not all connected and in sync"),
        ("s/peer-disk:UpToDate/peer-disk:DUnknown/ box1.txt", "not all connected and in sync"),
        ("s/block_size:512/block_size:4096/ box2.txt", "different sector sizes"),
        ("'/_00000 .*thinpool/d' box2.txt", "on box2 has no LV or zvol"),
        ("'s/^ *[0-9]* linstor_vg/10995116277760 linstor_vg/' box?.txt", "enlarge it"),
        ("/^file/d box1.txt", "box1 lacks /var/lib/linstor.d/"),
        ("'/^unit linstor-satellite/d' box2.txt", "its satellite cannot be stopped"),
        ("s/SUCCESSFUL/FAILED_DEPLOYMENT/g view-snapshots.json", "linstor snapshot delete"),
        ("s/STORAGE/LUKS/g view-resources.json", "its layers are DRBD,LUKS"),
        ("s/box3/other/g nodes.json", "unlike \"other\""),
        ("1s/^/x/ nodes.json", "is not a LINSTOR answer"),
    ] {
        let (code, said) = run(sandbox, &format!("sed -i {edit}"), &format!("--yes {THIN}"));
        assert!(code == 1 && said.contains(cause), "{edit}: {said}");
    }
    for (words, cause) in [
        ("--yes", "cannot move, so nothing was changed"),
        ("--yes typo", "has no resource \"typo\""),
        ("--yes --undo", "no import from LINSTOR has begun"),
        ("--yes --remove-originals", "no import from LINSTOR has begun"),
    ] {
        let (code, said) = run(sandbox, "", words);
        assert!(code == 1 && said.contains(cause), "{words}: {said}");
    }
    assert_eq!(sandbox.good("ls box1/groups; ls box1/volumes"), "default\n");
}

/// Each box's script runs in a directory that stands for its root. `systemctl` notes whether the token is in place.
const RSH_WITH_FILES: &str = r#"#!/bin/bash
root=$PWD/box${1##*.} script=$(cat)
systemctl() { case $* in *satellite) echo "$*" $(ls "$root") >>"$root.log" ;; is-active*) false ;; esac; }
case $script in
*events2*) grep ^unit "$root.txt"; for file in $(ls "$root"); do echo "file /var/lib/linstor.d/$file"; done ;;
*'is not installed'*) ;;
*) set -e; eval "${script//\/var\/lib\/linstor.d/$root}" ;;
esac
"#;

#[test]
fn linstors_token_is_set_aside_until_the_way_back() {
    if skipped("linstors_token_is_set_aside") {
        return;
    }
    let sandbox = &Sandbox::start(&["--drbd", "9", "--api", "127.0.0.1:0"], Stdio::null());
    let work = tempfile::tempdir().unwrap();
    let in_work = |script: &str| sandbox.good(&format!("set -e; cd {}; {script}", work.path().display()));
    let import = |words: &str| in_work(&command(sandbox, words));
    in_work(&format!(
        "{}; echo [] | tee resource-definitions.json view-resources.json view-snapshots.json
        mkdir box1 box2 box3; echo one >box1/auth.json; echo two >box2/auth.json",
        copy_recording()
    ));
    std::fs::write(work.path().join("rsh"), RSH_WITH_FILES).unwrap();
    let tokens = || in_work("grep -r . box1 box2 box3 | sort");
    let before = tokens();

    let plan = import("");
    assert!(
        plan.contains("box2: set aside /var/lib/linstor.d/auth.json") && !plan.contains("box3: set"),
        "{plan}"
    );
    assert_eq!(tokens(), before);

    import("--yes");
    assert_eq!(tokens(), "box1/auth.json.reserved:one\nbox2/auth.json.reserved:two\n");

    in_work("echo own >box1/auth.json");
    import("--yes");
    assert!(tokens().contains("box1/auth.json:own") && tokens().contains("box1/auth.json.reserved:one"));

    import("--undo --yes");
    assert_eq!(tokens(), before);

    // A running satellite would write the file again.
    let calls = in_work("grep -E '^(stop|start)' box2.log | sed -n '1p;$p'");
    assert_eq!(calls, "stop linstor-satellite auth.json\nstart --no-block linstor-satellite auth.json\n");
}

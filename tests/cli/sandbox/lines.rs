//! Several lines, as each shell writes them to a mounted tree.

use std::{
    collections::BTreeSet,
    process::{Command, Stdio},
};

use holdfast_testkit::poll::until;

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

/// A value for each writable file that the leader grants. `db` has copies, and `new` has none.
const FIRST_LINES: &str = "\
    name other; preferred-leader box2; heal-after 2h; trash-keep 2h; fencing external; snapshot-pause 9s; snapshot-together both db; \
    operators staff; addresses box3=192.0.2.33; token new; properties a=1; credentials a=1; \
    volumes/db/size 128M; volumes/db/replicas 1; volumes/db/place box1 box3; volumes/new/pool spare; volumes/db/group one; \
    volumes/new/spread rack; volumes/new/peers 9; volumes/db/spec replicas=1; volumes/new/sector-size 4096; \
    volumes/db/options protocol=B; volumes/new/from db@; volumes/new/filesystem ext4; volumes/db/deployed 0; \
    volumes/db/properties a=1; volumes/db/hold 1; volumes/db/two-primaries 10m; volumes/db/serve mount=/srv/db; \
    volumes/lun/serve-on none; volumes/lun/serve-chap user hunter2hunter2; volumes/db/set both; \
    volumes/db/backup-state none; volumes/db/check verify; volumes/db/devices/0/size 128M; \
    volumes/db/on/box3/kind replica; volumes/db/on/box2/move-to box3; snapshots-follow all; \
    pools/spare/kind thin; pools/thin/overcommit 50; pools/spare/claim blank; pools/main/warn 70%; pools/spare/wipe none; \
    groups/default/replicas 1; groups/one/pool spare; groups/default/options protocol=B; groups/one/spread rack; \
    groups/default/check-every 9d; groups/default/local-after 10m; groups/default/snapshot-every 1h; \
    groups/default/snapshot-keep 1; groups/default/snapshot-yield 1; groups/default/backup to=/backup; \
    groups/default/backup-secrets RESTIC_PASSWORD=x; groups/default/operators staff; groups/default/properties a=1; \
    nodes/box3/address 192.0.2.33; nodes/box3/second-address 198.51.100.3; nodes/box3/key new; nodes/box3/duty drain; \
    nodes/box3/labels rack=r1; nodes/box3/use spare=none; nodes/box3/properties a=1; nodes/box3/disks/sdc/pool none";

/// The file in docs/tree.md that this path is.
fn kind_of(path: &str) -> String {
    path.split('/')
        .enumerate()
        .map(|(depth, name)| if depth % 2 == 1 { "*" } else { name })
        .collect::<Vec<_>>()
        .join("/")
}

/// Three volumes, of which `db` is in box1 and box2, a group with one copy, two empty pools and a spare disk.
fn furnished() -> Sandbox {
    let lab = Sandbox::start(&[], Stdio::null());
    lab.control("plug box3 sdc 4G");
    lab.good(
        "cd box2; mkdir volumes/{db,new,lun} groups/one pools/{spare,thin}; echo 1 >groups/one/replicas
         echo thin >pools/thin/kind; for on in nodes/*; do echo rack=${on#*/} >$on/labels; done
         echo size=64M place=box1,box2 >volumes/db/spec; echo auto >volumes/db/place; echo 8M >volumes/lun/size
         echo export=iscsi address=192.0.2.51/24 allow=iqn.2026-01.example:a >volumes/lun/serve",
    );
    lab.holdfast("wait --synced --timeout 120 --mount box2 db lun");
    until("the disk is claimed", || lab.reads("box2/nodes/box3/disks/sdc/state") == "claimed\n");
    lab
}

#[test]
fn no_file_keeps_anything_of_a_refused_value() {
    if skipped("no_file_keeps_anything") {
        return;
    }
    let lab = furnished();
    let first_lines = Vec::from_iter(FIRST_LINES.split("; ").map(|it| it.split_once(' ').unwrap()));
    let writable = lab.good("cd box2; find * -type f -perm -200");
    // The first two are for a cluster without a leader, where nothing can be staged. DRBD 9 refuses the third.
    let left_out = ["takeover", "continue-without", "volumes/*/on/*/role"].map(str::to_owned);
    let covered = BTreeSet::from_iter(first_lines.iter().map(|(path, _)| kind_of(path)).chain(left_out));
    assert_eq!(BTreeSet::from_iter(writable.lines().map(kind_of)), covered);

    let state = || lab.good("cd box2; find * -type f -perm -200 | sort | xargs grep ''; find volumes trash");
    let before = state();
    for (path, line) in first_lines {
        let is_granted = format!("{{ echo '{line}' && ok=1; printf '\\1\\n'; }} >box2/{path} || echo $ok");
        assert_eq!(lab.shell(&is_granted).1, "1\n", "{path}: {}", lab.reads("box2/errors"));
        for text in [format!("{line}\\n\\1\\n"), format!("{line}\\n\\1\\n{line}"), format!("\\1\\n{line}\\n")]
        {
            lab.bad(&format!("printf '{}' >box2/{path}", text.replace('%', "%%")));
        }
        assert_eq!(state(), before, "{path}");
    }
}

#[test]
fn the_first_lines_of_an_accepted_value_have_no_effect() {
    if skipped("the_first_lines_of_an_accepted_value") {
        return;
    }
    let lab = furnished();
    lab.good("echo mount=/srv/db units=db.service >box2/volumes/db/serve");
    lab.holdfast("wait --synced --timeout 120 --mount box2 db");

    let state = "cat state pending serving; grep . on/*/{kind,disk}";
    let before = lab.good(&format!("cd box2/volumes/db; {state}"));
    for (file, text) in
        [("serve", "mount=/srv/db\\nunits=db.service\\n"), ("spec", "group=one\\nreplicas=2\\n")]
    {
        assert_eq!(
            lab.good(&format!("cd box2/volumes/db; printf '{text}' >{file}; {state}")),
            before,
            "{file}"
        );
    }
    assert_eq!(lab.good("cd box2/volumes/db; cat group replicas"), "one\n2\n");
}

#[test]
fn a_writer_that_pauses_has_ended_its_value() {
    if skipped("a_writer_that_pauses") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    let wait = format!("{} wait --timeout 60 --mount ../.. db", env!("CARGO_BIN_EXE_holdfast"));
    lab.bad(&format!(
        "mkdir box1/volumes/db; cd box1/volumes/db; {{ echo size=8M; {wait} >&2; echo a=1; }} >spec"
    ));
    assert_eq!(lab.good("cat box1/volumes/db/size; ls box1/trash"), "8M\n");
}

#[test]
fn writers_of_one_file_do_not_cut_each_others_values_short() {
    if skipped("writers_of_one_file") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    lab.good(
        "cd box2; for n in {1..10}; do printf 'bad%s=1\\n\\1\\n' $n >properties & echo good$n=1 >properties & done 2>/dev/null; wait
         for word in bad=1 '\\1'; do printf \"$word \"; done >properties 2>/dev/null; true",
    );
    let properties = lab.reads("box2/properties");
    assert_eq!(
        (properties.matches("good").count(), properties.matches("bad").count()),
        (10, 0),
        "{properties}"
    );
}

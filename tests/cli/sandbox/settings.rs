//! What `backup` and `restore` make of values, comments and CHAP.

use std::{fs, process::Stdio};

use holdfast_model::values::properties::Properties;
use holdfast_testkit::random::Random;

use super::{Sandbox, skipped};

const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast");
const ISCSI: &str = "export=iscsi allow=iqn.2026-01.com.example:a address=192.0.2";

fn two_clusters(test: &str) -> Option<[Sandbox; 2]> {
    (!skipped(test)).then(|| [(); 2].map(|()| Sandbox::start(&[], Stdio::null())))
}

fn restore(lab: &Sandbox, options: &str, text: &str) -> String {
    lab.good(&format!("{HOLDFAST} restore {options} --mount box1 - 2>&1 <<'END'\n{text}\nEND"))
}

fn text(random: &mut Random) -> String {
    let parts = [
        "a", "none", "#", " #", ",", ",", ";", " ", "\"", "'", "=", ":", "%", "%41", "\\", "\n", "\x1b", "ä",
    ];
    (0..=random.below(4)).map(|_| *random.pick(&parts)).collect()
}

#[test]
fn any_valid_value_survives_backup_and_restore() {
    let Some([old, new]) = two_clusters("any_valid_value") else { return };
    let random = &mut Random::new(1);
    let mut files = Vec::new();
    for number in 1..=24 {
        old.good(&format!("mkdir box1/volumes/v{number} box1/groups/v{number}"));
        let properties: Properties = (0..8).map(|_| (text(random), text(random))).collect();
        let mut write = |file: &str, value: &str| {
            let file = format!("box1/{}", file.replace('*', &format!("v{number}")));
            fs::write(old.dir.join(&file), value).expect(value);
            files.push(file.clone());
            old.reads(&file)
        };
        assert_eq!(
            Properties::parse(&write("volumes/*/properties", &properties.to_string())),
            Ok(properties)
        );
        // The first choice, and any of the others.
        for (file, choices) in [
            (
                "volumes/*/spec",
                "group=v?|size=4100K|devices=2:4M|replicas=1|place=box1,box3|pool=main|peers=9",
            ),
            ("volumes/*/options", "protocol=b|c-max-rate='200 MiB'|md-flushes=off|al-extents=1?0"),
            (
                "volumes/*/serve",
                "mount=/srv/a:@+?|options=commit=?|units=a\\x2d?,b@?.Timer|address=fd00::?/64",
            ),
            ("groups/*/snapshot-keep", "?h|?d|?w"),
            ("groups/*/check-every", "?d|?h|?m"),
        ] {
            let chosen = choices.split('|').enumerate().filter(|(at, _)| *at == 0 || random.one_in(2));
            let value = chosen.map(|(_, word)| word).collect::<Vec<_>>().join(" ");
            write(file, &value.replace('?', &number.to_string()));
        }
    }
    restore(&new, "", &old.holdfast("backup --mount box1"));
    for file in files {
        assert_eq!(new.reads(&file), old.reads(&file), "{file}");
    }
}

#[test]
fn an_edited_file_keeps_its_values_and_cannot_control_the_terminal() {
    if skipped("an_edited_file") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    restore(&lab, "", "properties:ticket=#123 # open\nproperties:a=\"x #y\"\nproperties:z=1,\nname:lab#new");
    assert_eq!(lab.good("cat box1/properties box1/name"), "a=x%20%23y ticket=%23123 z=1,\nlab\n");
    assert_eq!(restore(&lab, "--dry-run", "name:a\x1b[2J"), "name:a\\u{1b}[2J\n1 would be written\n");
    for line in ["volumes/a\x1b[2J/hold:1", "volumes/a/serve-chap:ann hunter2hunter2", "password=hunter2"] {
        let said = lab.bad(&format!("echo '{line}' | {HOLDFAST} restore --dry-run --mount box1 -"));
        assert!(said.contains("line 1") && !said.contains('\x1b') && !said.contains("hunter2"), "{said:?}");
    }
}

#[test]
fn a_restored_export_waits_for_its_chap_password() {
    let Some([old, new]) = two_clusters("a_restored_export") else { return };
    old.good(&format!(
        "set -e; cd box1/volumes; mkdir chap open; echo ann hunter2hunter2 >chap/serve-chap
         echo {ISCSI}.1/24 >chap/serve; echo {ISCSI}.2/24 >open/serve"
    ));
    let saved = old.holdfast("backup --mount box1");
    assert!(!saved.contains("hunter2"));
    assert_eq!(restore(&old, "", &saved), "0 written\n");
    // Files of earlier releases have no line for serve-chap.
    let saved = format!("{saved}volumes/unknown/spec:size=none\nvolumes/unknown/serve:{ISCSI}.3/24");
    restore(&new, "", &saved);
    new.good("echo auto >box1/volumes/open/serve-on");
    for (volume, chap) in [("chap", "ann hunter2hunter2"), ("unknown", "none")] {
        assert!(new.reads("box1/health").contains(&format!("volumes/{volume}/serve-chap")));
        new.bad(&format!("echo auto >box1/volumes/{volume}/serve-on"));
        new.good(&format!("cd box1/volumes/{volume}; echo {chap} >serve-chap && echo auto >serve-on"));
    }
    assert_eq!(restore(&new, "", &saved), "0 written\n");
    assert!(!new.reads("box1/health").contains("CHAP"));

    // A password would lock the clients of a running export out.
    new.good(&format!("echo 64M >box1/volumes/open/size && {HOLDFAST} wait --mount box1 open"));
    let said = new.bad(&format!("echo volumes/open/serve-chap:required | {HOLDFAST} restore --mount box1 -"));
    assert!(said.contains("running without CHAP"), "{said}");
    assert_eq!(new.reads("box1/volumes/open/serve-chap").trim(), "none");
}

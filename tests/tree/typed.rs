//! Values as people type them: taken where one thing can be meant, else refused with the text to type.

use holdfast_tree::{self as tree};

use crate::support::sample_cluster as world;

const SIZE: &str = "volumes/db/size";

#[test]
fn what_can_mean_one_thing_is_the_same_as_its_plain_form() {
    let view = world::world();
    let cases: &[(&str, &str, &[&str])] = &[
        (SIZE, "20G", &["20GiB", "20Gi", "20 G", "20 gib", "20.0G", "size=20G", "\"20G\"", "21474836480B"]),
        (SIZE, "20G", &["\u{feff}20G\r\n", "20G\n\n", "\n20G", "20\u{a0}G", "20\tG"]),
        (SIZE, "1536G", &["1.5T", "1,5T", "1.50 TiB"]),
        (SIZE, "1127M", &["1.1G"]),
        (SIZE, "128M", &["0.125G"]),
        ("heal-after", "90m", &["1h30m", "1h 30min", "1.5h", "90 minutes", "1H30M", "1 hour, 30 minutes"]),
        ("heal-after", "never", &["Never", "off", "none", "no"]),
        ("trash-keep", "7d", &["1w", "1 week", "7 Days"]),
        ("groups/default/check-every", "never", &["0", "off", "none"]),
        ("volumes/db/two-primaries", "none", &["0", "0s", "off", "never"]),
        ("volumes/db/hold", "1", &["yes", "on", "True"]),
        ("volumes/db/hold", "0", &["no", "OFF", "false"]),
        ("volumes/db/place", "box1 box2", &["box1\tbox2", "box1; box2", "box2,box1,"]),
        ("volumes/db/place", "auto", &["Auto", "any", "default"]),
        (
            "nodes/box1/use",
            "main=pve/data old=none",
            &["main=pve/data,old=None", "main = \"pve/data\"; old=none"],
        ),
        ("nodes/box1/labels", "rack=r1 room=a", &["rack=r1,room=a", "rack = r1; room=\"a\""]),
        ("nodes/box1/duty", "away", &["Away"]),
        ("nodes/box1/address", "fd00::1", &["[fd00::1]"]),
        ("pools/main/claim", "blank rotational=0 size>=1536G", &["blank, rotational=no, size>=1.5TiB"]),
        ("volumes/db/options", "c-max-rate=200M md-flushes=no", &["c-max-rate=200 MiB; md-flushes=off;"]),
        ("volumes/db/options", "protocol=B", &["Protocol = b"]),
        (
            "volumes/db/spec",
            "size=30G place=box1,box2",
            &["SIZE = 30 GiB, place=box1, box2", "size=30G;place='box1 box2'"],
        ),
        ("volumes/db/spec", "place=zone:a pool=default", &["place=zone=a\tpool=Default"]),
        (
            "volumes/db/spec",
            "size=30G replicas=2",
            &["# Bob's \u{e4}\r\nsize=30G, # it's big\r\n\r\nreplicas=2\r\n"],
        ),
        (
            "properties",
            "a=1 b=2",
            &["a=1, b=2", "a=1; b=2;", "a=\"1\" b='2'", "\"a=1\" \"b=2\"", "a=1,\nb=2 # two"],
        ),
        ("properties", "a=%23123 b=x%2C%20%23%20y%3D", &["a=#123 b=\"x, # y=\""]),
        ("volumes/db/serve", "units=a,b", &["units=\"a, b\"", "units='a','b'", "units=a.Service,\nb"]),
        ("volumes/fresh/filesystem", "ext4 -L data", &["ext4 -L \"data\"", "ext4 -L'data'"]),
    ];
    for (path, plain, others) in cases {
        let wish = tree::write(&view, path, plain.as_bytes(), 0).unwrap();
        for typed in *others {
            assert_eq!(
                tree::write(&view, path, typed.as_bytes(), 0).as_ref(),
                Ok(&wish),
                "{path}: {typed:?}"
            );
        }
    }
}

#[test]
fn what_can_mean_two_things_is_refused_with_what_to_type() {
    let view = world::world();
    for (path, typed, advice) in [
        (SIZE, "20 GB", "write 20G for powers of 1024, or 20000000000"),
        (SIZE, "1,000M", "write 1000M or 1M"),
        (SIZE, "1.500T", "write 1500T or 1536G"),
        (SIZE, "+5G", "write 25G"),
        (SIZE, "100%FREE", "nodes/*/pools/*/free"),
        ("heal-after", "90", "write 90s, 90m, 90h or 90d"),
        ("heal-after", "0", "write never, or 0s"),
        ("trash-keep", "never", "0s to empty and disable the trash"),
        ("trash-keep", "0", "0s to empty and disable the trash"),
        ("trash-keep", "1M", "30d for a month"),
        ("volumes/db/place", "all", "write auto"),
        ("properties", "a=\"1 b=2", "not closed"),
        ("properties", "a=1,b=2", "separate pairs with spaces"),
    ] {
        let text = tree::write(&view, path, typed.as_bytes(), 0).unwrap_err().text;
        assert!(text.contains(&format!("{typed:?}")) && text.contains(advice), "{path}: {text}");
    }
}

#[test]
fn a_name_is_not_taken_for_a_word_in_another_case() {
    let mut view = world::world();
    let write = |view: &_, path, value: &str| tree::write(view, path, value.as_bytes(), 0).unwrap();
    assert_ne!(write(&view, "name", "Primary"), write(&view, "name", "primary"));
    world::change_intent(&mut view, |intent| {
        let pool = intent.pools["main"].clone();
        intent.pools.insert(world::pool("Default"), pool);
    });
    assert_ne!(write(&view, "volumes/db/pool", "Default"), write(&view, "volumes/db/pool", "default"));
}

#[test]
fn options_of_mkfs_are_not_taken_for_keys_of_spec() {
    let view = world::world();
    let write = |file, value: &str| {
        tree::write(&view, &format!("volumes/fresh/{file}"), value.as_bytes(), 0).unwrap()
    };
    for value in ["ext4 -E stride=4", "ext4 -Ediscard,stride=4", "xfs -i size=512", "ext4 -L 'data'"] {
        for typed in [format!("filesystem={value}"), format!("filesystem=\"{value}\"")] {
            assert_eq!(write("spec", &typed), write("filesystem", value), "{typed}");
        }
    }
    for value in ["ext4 -F ", "ext4 -m 0,", "ext4 -m0,", "ext4 -E stride=4 "] {
        assert_eq!(
            write("spec", &format!("filesystem={value}size=1G")),
            write("spec", &format!("size=1G filesystem={value}"))
        );
    }
}

#[test]
fn no_refusal_of_any_file_quotes_a_secret() {
    const SECRET: &str = "5ec2e75ec2e75ec2e7";
    let view = world::world();
    let mut refused = 0;
    for (path, _) in world::walk(&view) {
        let mut forms =
            vec!["password=@", "a=1\nPassword = @", "\"secret\": \"@\"", "pass=\u{e4}@", "hf1.@@@@"];
        if path.contains("/serve") {
            forms.extend(["ann @", "mount=/srv/a pw=@", "mount=/srv/a\n@", "ann \u{e4}@"]);
        }
        for (form, offset) in forms.iter().flat_map(|form| [(form, 0), (form, 9)]) {
            if let Err(refusal) = tree::write(&view, &path, form.replace('@', SECRET).as_bytes(), offset) {
                assert!(!refusal.text.contains(&SECRET[..6]), "{path}: {refusal}");
                refused += 1;
            }
        }
    }
    assert!(refused > 1000);
}

//! The .res files as they are written, one golden file a case in tests/conf/, each parsed by DRBD's own
//! tools.
//!
//! `HOLDFAST_RENEW=1 cargo test --test all edge::res_files::` writes the golden files anew; look at the difference then.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_model::{
    drbd::{
        DrbdVersion,
        numbers::{META_MINOR, META_NAME, META_PORT, META_SIZE},
        options::{Options, Setting, TABLE, Values},
        res_file,
    },
    intent::{Assignment, Fencing, Leg, Member},
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

const NINE: DrbdVersion = DrbdVersion { major: 9, minor: 2, patch: 18 };
const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 11 };
/// Some take the place of holdfast's own, and some DRBD 9.
const OPTIONS: &str = "al-extents=6007 c-max-rate=200M max-buffers=8000 protocol=A verify-alg=crc32c";

fn box_name(n: u8) -> BoxName {
    BoxName::new(format!("box{n}")).unwrap()
}

fn members(net: &str) -> BTreeMap<BoxName, Member> {
    let member = |n| Member::new(box_name(n), "5".repeat(64), format!("{net}{n}").parse().unwrap());
    (1..=5).map(|n| (box_name(n), member(n))).collect()
}

fn legs(diskful: u8, diskless: u8) -> BTreeMap<BoxName, Leg> {
    let pool = PoolName::new("main").unwrap();
    let leg = |n| Leg::new(n - 1, (n <= diskful).then(|| pool.clone()), 1);
    (1..=diskful + diskless).map(|n| (box_name(n), leg(n))).collect()
}

fn volume(legs: BTreeMap<BoxName, Leg>) -> Assignment {
    Assignment {
        born: true,
        fencing: Fencing::Requested,
        seed: Some(box_name(1)),
        legs,
        ..Assignment::new(
            VolumeId::parse("0123456789abcdef").unwrap(),
            "db".to_owned(),
            "00112233445566778899aabbccddeeff".to_owned(),
            1000,
            7000,
            Size(20 << 30),
        )
    }
}

fn meta(legs: BTreeMap<BoxName, Leg>) -> Assignment {
    Assignment {
        id: VolumeId::meta(),
        resource: META_NAME.to_owned(),
        called: None,
        minor: META_MINOR,
        port: META_PORT,
        size: META_SIZE,
        ..volume(legs)
    }
}

fn with(options: &str, a: Assignment) -> Assignment {
    Assignment { options: Options::parse(options).unwrap(), ..a }
}

fn two_devices(a: Assignment) -> Assignment {
    Assignment { more: [(1, Size(4 << 30))].into(), ..a }
}

/// Name of the case, what it is of, the module, the beginning of the boxes' addresses.
fn cases() -> Vec<(&'static str, Assignment, DrbdVersion, &'static str)> {
    let (v4, v6) = ("10.0.0.", "fd00::");
    vec![
        ("meta-one-box-9", meta(legs(1, 0)), NINE, v4),
        ("meta-three-boxes-9", meta(legs(3, 0)), NINE, v4),
        ("meta-two-and-voter-9", meta(legs(2, 1)), NINE, v6),
        ("meta-four-and-voter-9", meta(legs(4, 1)), NINE, v4),
        ("meta-one-box-84", meta(legs(1, 0)), EIGHT, v4),
        ("meta-two-boxes-84", meta(legs(2, 0)), EIGHT, v4),
        ("volume-one-9", volume(legs(1, 0)), NINE, v4),
        ("volume-two-9", volume(legs(2, 0)), NINE, v4),
        ("volume-two-and-voter-9", volume(legs(2, 1)), NINE, v4),
        ("volume-two-and-two-clients-9", volume(legs(2, 2)), NINE, v4),
        ("volume-two-and-voter-9-paths", volume(legs(2, 1)), NINE, v4),
        ("volume-two-84", volume(legs(2, 0)), EIGHT, v4),
        ("volume-one-84-ipv6", volume(legs(1, 0)), EIGHT, v6),
        ("volume-two-and-voter-9-options", with(OPTIONS, volume(legs(2, 1))), NINE, v4),
        ("volume-two-84-options", with(OPTIONS, volume(legs(2, 0))), EIGHT, v4),
        ("meta-two-boxes-84-fencing", meta(legs(2, 0)), EIGHT, v4),
        ("volume-two-devices-9", two_devices(volume(legs(2, 1))), NINE, v4),
        ("volume-two-devices-84", two_devices(volume(legs(2, 0))), EIGHT, v4),
        ("volume-two-84-fencing", volume(legs(2, 0)), EIGHT, v6),
    ]
}

/// Two of them have one.
fn with_seconds(mut members: BTreeMap<BoxName, Member>) -> BTreeMap<BoxName, Member> {
    let seconds = members.values_mut().zip(["10.9.0.1", "10.9.0.2"]);
    seconds.for_each(|(member, second)| member.second = second.parse().ok());
    members
}

fn golden_path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/conf/{name}.res"))
}

#[test]
fn files_are_written_as_the_golden_ones() {
    for (name, assignment, drbd, net) in cases() {
        let fenced = name.ends_with("-fencing");
        let assignment =
            Assignment { fencing: if fenced { Fencing::Voted } else { Fencing::Off }, ..assignment };
        let members = if name.ends_with("-paths") { with_seconds(members(net)) } else { members(net) };
        let text = res_file::render(&assignment, &members, drbd);
        holdfast_testkit::golden::golden(golden_path(name), &text);
    }
}

#[test]
fn legs_on_boxes_that_are_no_members_are_left_out() {
    let text = res_file::render(&volume(legs(2, 0)), &BTreeMap::new(), NINE);
    assert!(!text.contains("on \"box"), "{text}");
}

#[test]
fn fencing_is_only_on_where_a_majority_can_outlive_a_box() {
    let fenced = |a: &Assignment, members: &BTreeMap<BoxName, Member>, drbd| {
        let text = res_file::render(a, members, drbd);
        let words = ["fencing resource-and-stonith;", "fence-peer \"/usr/sbin/holdfast fence-peer\";"];
        let found = words.map(|word| text.contains(word));
        assert_eq!(found[0], found[1], "the word needs the handler: {text}");
        if !found[0] {
            let without = Assignment { fencing: Fencing::Off, ..a.clone() };
            assert_eq!(text, res_file::render(&without, members, drbd), "nothing else depends on it");
        }
        found[0]
    };
    let up_to = |n: u8| -> BTreeMap<_, _> { members("10.0.0.").into_iter().take(usize::from(n)).collect() };
    let two = volume(legs(2, 0));
    assert!(fenced(&two, &up_to(3), EIGHT) && fenced(&two, &up_to(4), EIGHT));
    assert!(fenced(&meta(legs(2, 0)), &up_to(3), EIGHT));
    assert!(fenced(&volume(legs(2, 1)), &up_to(3), EIGHT), "8.4 knows no third, diskless leg");
    assert!(!fenced(&two, &up_to(2), EIGHT), "two have no majority without each other");
    assert!(!fenced(&volume(legs(1, 0)), &up_to(3), EIGHT), "one replica has nobody to lose");
    let without_box2 = up_to(4).into_iter().filter(|(name, _)| *name != box_name(2)).collect();
    assert!(!fenced(&two, &without_box2, EIGHT), "a leg on a box that is no member");
    assert!(!fenced(&two, &up_to(3), NINE) && !fenced(&volume(legs(2, 1)), &up_to(3), NINE));
}

/// What drbdadm would do on box1 to bring up what is in the file; None where it is not installed.
fn up(drbd: DrbdVersion, file: &Path) -> Option<String> {
    let name = file.display();
    let tool = if drbd.is_9() { "/usr/sbin/drbdadm" } else { "/lib/drbd/drbdadm-84" };
    if !PathBuf::from(tool).exists() {
        holdfast_testkit::skip::skip(&format!("{name}: {tool} is not installed (package drbd-utils)"));
        return None;
    }
    // The file's own host names hold here, and `-d` only prints: neither the module nor root is needed.
    let output = Command::new(tool)
        .env("__DRBD_NODE__", "box1")
        .arg("-c")
        .arg(file)
        .args(["-d", "up", "all"])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name}: {said}");
    Some(said.into_owned())
}

#[test]
fn drbdadm_takes_each_option_with_all_that_it_may_be() {
    let most = |known: &Setting| match known.values {
        Values::Number(..) | Values::Size(..) => 2,
        Values::Words(words) => words.len(),
    };
    for (drbd, round) in [NINE, EIGHT]
        .into_iter()
        .flat_map(|d| (0..TABLE.iter().map(most).max().unwrap()).map(move |n| (d, n)))
    {
        let words = TABLE.iter().map(|known| {
            let value = match known.values {
                Values::Number(least, most) | Values::Size(_, least, most) => {
                    [least, most][round % 2].to_string()
                }
                Values::Words(words) => words[round % words.len()].to_owned(),
            };
            format!("{}={value}", known.name)
        });
        let a = with(&words.collect::<Vec<_>>().join(" "), volume(legs(2, 0)));
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("options-{}-{round}.res", drbd.major));
        fs::write(&file, res_file::render(&a, &members("10.0.0."), drbd)).unwrap();
        let Some(said) = up(drbd, &file) else { return };
        let is_taken = |word: &&str| {
            let (name, value) = word.split_once('=').unwrap();
            drbd.is_9() || !TABLE.iter().any(|known| known.name == name && known.only_9.contains(&value))
        };
        for word in a.options.to_string().split(' ').filter(is_taken) {
            assert!(said.contains(&format!("--{word}")), "{word}: {said}");
        }
    }
}

#[test]
fn drbdadm_takes_every_file_and_makes_the_links_that_are_meant() {
    for (name, _, drbd, _) in cases() {
        let Some(said) = up(drbd, &golden_path(name)) else { continue };
        assert!(said.contains("/dev/holdfast-main/"), "{name}: {said}");
        assert!(!said.contains("Missing section"), "{name}: {said}");
        let fencing = said.contains("--fencing=resource-and-stonith");
        assert_eq!(fencing, name.ends_with("-fencing"), "{name}: {said}");
        let peers = said.matches(if drbd.is_9() { " new-peer " } else { " connect " }).count();
        let wanted = match name {
            "meta-one-box-9" | "volume-one-9" => 0,
            "volume-two-and-two-clients-9" => 3,
            "meta-four-and-voter-9" => 4,
            "meta-three-boxes-9"
            | "meta-two-and-voter-9"
            | "volume-two-and-voter-9"
            | "volume-two-devices-9"
            | "volume-two-and-voter-9-paths"
            | "volume-two-and-voter-9-options" => 2,
            _ => 1,
        };
        assert_eq!(peers, wanted, "{name}: {said}");
    }
}

#[test]
fn a_path_from_an_address_that_a_box_lacks_is_left_out_while_there_is_another() {
    let (_, a, drbd, net) =
        cases().into_iter().find(|case| case.0 == "volume-two-and-voter-9-paths").unwrap();
    let members = with_seconds(members(net));
    let paths = |gone: &[&str]| {
        let gone: Vec<_> = gone.iter().map(|ip| ip.parse().unwrap()).collect();
        let text = res_file::render_without(&a, &members, drbd, &gone);
        text.lines()
            .filter(|line| line.contains("path {"))
            .map(|line| line.contains("10.9.0.1"))
            .collect::<Vec<_>>()
    };
    assert_eq!(paths(&[]), [false, true]);
    assert_eq!(paths(&["10.0.0.3"]), [false, true], "no box of these paths");
    assert_eq!(paths(&["10.0.0.1"]), [true]);
    assert!(paths(&["10.9.0.1"]).is_empty(), "one path is the boxes' first addresses");
    assert!(paths(&["10.0.0.1", "10.9.0.1"]).is_empty());
    let text = res_file::render_without(&a, &members, drbd, &["10.0.0.1".parse().unwrap()]);
    let own = text.lines().find(|line| line.trim_start().starts_with("address")).unwrap();
    assert!(own.ends_with("10.9.0.1:7000;"), "drbdadm wants an address that the box has: {own}");
}

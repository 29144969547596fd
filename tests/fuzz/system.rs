//! Files of the system that are not ours: `/etc/fstab`, other `.res` files, `/proc/drbd`.

use super::runs::damaged;
use holdfast::core::model::{
    boot_units::boot_units,
    drbd::{
        fence::{may_miss_write, parse_peer_disk},
        foreign::Foreign,
    },
    report::mounts::FstabLine,
};

const FSTAB: [&str; 3] = [
    "/cluster/volumes/db/device /srv/db ext4 _netdev,nofail 0 0\n",
    "/dev/holdfast/web@1 /srv/my\\040web xfs defaults,noatime,fail 0 2\n",
    "/dev/drbd1003 /srv/two\\012lines ext4 x-systemd.automount\n",
];

#[test]
fn a_damaged_fstab_adds_no_line_to_a_unit_and_joins_none() {
    let known = [
        "# Made",
        "[Unit]",
        "[Mount]",
        "Requires=",
        "Wants=",
        "After=",
        "SourcePath=",
        "What=",
        "Where=",
        "Type=",
        "Options=",
    ];
    damaged(&FSTAB, |text| {
        for unit in boot_units(text) {
            assert!(!unit.path.trim_end_matches("/holdfast.conf").contains('/'), "{}", unit.path);
            for line in unit.text.split(['\n', '\r', '\0']).filter(|line| !line.is_empty()) {
                assert!(known.iter().any(|key| line.starts_with(key)) && !line.ends_with('\\'), "{line:?}");
            }
        }
    });
}

#[test]
fn a_damaged_line_of_fstab_does_no_harm_with_the_options_that_are_advised() {
    damaged(&FSTAB, |text| {
        let Some(line) = FstabLine::parse(text).filter(|line| line.tag.is_empty()) else { return };
        assert_eq!(FstabLine { options: line.mended(Some("db")), ..line }.harm(), None);
    });
}

#[test]
fn a_damaged_resource_hides_no_numbers_of_the_one_before_it() {
    let whole = "resource r0 { device minor 1001; on a { address 10.0.0.1:7001; } }\n";
    damaged(&["resource \"r1\" { device /dev/drbd2; # old\n connection { host a port 7002; } }\n"], |text| {
        let (text, mut found) = (format!("{whole}{text}"), Foreign::default());
        found.read(&text);
        assert!(found.names.contains("r0") && found.minors.contains(&1001) && found.ports.contains(&7001));
        assert!(found.ports.iter().all(|port| text.contains(&port.to_string())));
    });
}

#[test]
fn a_damaged_proc_drbd_makes_up_no_disk() {
    let whole = "version: 8.4.11\n999: cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----\n";
    damaged(&[whole], |text| {
        assert!(may_miss_write(parse_peer_disk(text, 999)) || text.contains("/UpToDate"))
    });
}

//! Files of the system that are not ours: `/etc/fstab`, other `.res` files, `/proc/drbd`.

use holdfast_model::{
    boot_units::{UnitFile, boot_units},
    drbd::{
        fence::{may_miss_write, parse_peer_disk},
        foreign::Foreign,
    },
    fstab::{Surroundings, Table, findings::findings},
    report::mounts::FstabLine,
};
use holdfast_testkit::runs::damaged;

const FSTAB: [&str; 5] = [
    "/cluster/volumes/db/device /srv/db ext4 _netdev,nofail 0 0\n",
    "/dev/holdfast/web@1 /srv/my\\040web xfs defaults,noatime,fail 0 2\n",
    "/dev/drbd1003 /srv/two\\012lines ext4 x-systemd.automount\n",
    "/dev/drbd/by-res/db/0 /a ext4\n/a/b /c none bind,x-systemd.before=/a\n/c/swap none swap pri=1\n",
    "/dev/holdfast/db /a xfs x-systemd.growfs\no /a/o overlay lowerdir=/a/l:/b,x-systemd.automount,x-systemd.after=x\n",
];

/// All that the generator may set.
const KEYS: &str = "SourcePath DefaultDependencies Conflicts Before After Requires Wants BindsTo RequiresMountsFor \
    JobRunningTimeoutSec What Where Type Options TimeoutSec TimeoutIdleSec ReadWriteOnly RemainAfterExit ExecStart";

#[test]
fn a_damaged_fstab_adds_no_line_to_a_unit_and_joins_none() {
    let is_setting =
        |line: &str| line.split_once('=').is_some_and(|(key, _)| KEYS.split(' ').any(|it| it == key));
    let is_heading = |line: &str| ["[Unit]", "[Mount]", "[Automount]", "[Swap]", "[Service]"].contains(&line);
    damaged(&FSTAB, |text| {
        let around = Surroundings::default();
        for (path, file) in boot_units(&Table::read(text, &around, &|_| None)) {
            assert!(path.split('/').count() <= 2 && !path.starts_with(['/', '.']), "{path}");
            let UnitFile::Text(unit) = file else { continue };
            for line in unit.split(['\n', '\r', '\0']).skip(1).filter(|line| !line.is_empty()) {
                assert!((is_setting(line) || is_heading(line)) && !line.ends_with('\\'), "{line:?}");
            }
        }
        for fault in findings(text, &around, &|_| None, &|_| None).faults {
            assert!(!fault.source.contains('\n') && !fault.place.contains('\n'), "{fault:?}");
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

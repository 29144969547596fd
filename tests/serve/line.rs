//! The `serve` line and CHAP credentials, as typed.

use holdfast_model::values::{
    names::VolumeId,
    service::{Chap, MountPoint, Spec},
};

const NFS: &str = "export=nfs address=192.0.2.5/24";
const ISCSI: &str = "export=iscsi address=2001:db8::5/64 allow=iqn.2026-01.com.example:a";
const NVME: &str = "export=nvme address=192.0.2.5/24 allow=nqn.2026-01.com.example:A";

fn printed(line: &str) -> String {
    Spec::parse(line).unwrap().to_string()
}

/// Each of the words after `before` is refused with that reason.
fn refused(before: &str, words: &str, why: &str) {
    for line in words.split(' ').map(|word| format!("{before}{word}")) {
        let refusal = Spec::parse(&line).expect_err(&line).text;
        assert!(refusal.contains(why), "{line}: {refusal}");
    }
}

#[test]
fn all_spellings_mean_one_line() {
    let line =
        "mount=/srv/db options=noatime,commit=5 address=192.0.2.5/24,2001:db8::5/64 units=b.service,a.timer";
    for typed in [
        line,
        "units=b units=a.timer,b mount=//srv/db/ options=noatime options=commit=5 address=192.0.2.5/24 address=[2001:DB8:0::5]/64",
        " Mount = '/srv/db';\toptions=noatime, commit=5, ADDRESS=\"192.0.2.5/24,2001:db8::5/64\" units= b, a.timer\r\n",
    ] {
        assert_eq!(printed(typed), line);
    }
    assert_eq!(printed(&format!("{NFS} squash=none allow=192.0.2.9/32")), format!("{NFS} allow=192.0.2.9"));
    assert_eq!(printed(&ISCSI.to_uppercase()), ISCSI);
    assert_eq!(printed(NVME), NVME);
    refused("mount=/srv/a ", "b unit=a =", "is not a setting");
    refused("mount=/srv/a ", "mount=/srv/b", "second value");
    refused("mount=/srv/a", ",units=a ,ADDRESS=192.0.2.5/24", "put a space");
    refused("mount=/srv/a ", "units=none options=none", "leave it out");
    assert_eq!(printed(&ISCSI.replace("allow=", "allow=InitiatorName=")), ISCSI);
    assert_eq!(Chap::parse("'ann' \"hunter2hunter2\"").unwrap().to_string(), "ann hunter2hunter2");
    refused("mount= ", "units=a ", "has no value");
}

#[test]
fn no_mount_point_hides_the_system() {
    refused(
        "mount=",
        "/ // /etc /etc/ssh /usr/local /var /var/lib/ /var/log /var/lib/holdfast/x /run/x /var/run/x /cluster /home /srv",
        "would hide",
    );
    refused("mount=", "srv/db /srv/../etc /srv/./db /srv/$x /srv/a\"b /srv/ä", "is not a mount point");
    for path in ["/srv/db", "/var/lib/postgresql", "/var/www", "/etcd", "/home/ann", "/data"] {
        assert_eq!(MountPoint::parse(path).unwrap().as_str(), path);
    }
    let db = MountPoint::parse("/srv/db").unwrap();
    assert_eq!(
        ["/srv", "/srv/db/", "/srv/db/a", "/srv/db2", "none"].map(|it| db.overlaps(it)),
        [true, true, true, false, false]
    );
}

#[test]
fn options_neither_leave_the_volume_nor_lose_writes() {
    refused(
        "mount=/srv/a options=",
        "bind remount loop X-mount.subdir=a journal_dev=2049 nofail",
        "own file system",
    );
    refused("mount=/srv/a options=", "nobarrier barrier=0 noload", "lose synced writes");
    refused("mount=/srv/a options=", "-o logdev=/dev/sda a,,b", "is not a mount option");
    let nfs = Spec::parse(&format!("{NFS} allow=192.0.2.9 options=noatime")).unwrap();
    assert_eq!(nfs.mount_options(), ["dirsync", "nosuid", "nodev", "noatime"]);
    refused(&format!("{NFS} allow=192.0.2.9 options="), "suid dev", "users root");
}

#[test]
fn no_unit_takes_the_box_down() {
    refused(
        "units=",
        "ssh holdfast holdfast-serve@db reboot.target runlevel0.target systemd-poweroff var-lib.mount",
        "belongs to the system",
    );
    refused("units=", "--now post* a/b a;b .service -.mount", "is not a systemd unit");
    refused("units=", "a@ a@.service", "template");
    refused("units=", "system.slice", "cannot follow");
    assert_eq!(
        printed("units=php8.2-fpm,postgresql@15-main"),
        "units=php8.2-fpm.service,postgresql@15-main.service"
    );
}

#[test]
fn addresses_are_usable() {
    refused(
        "address=",
        "192.0.2.5 192.0.2.5/0 192.0.2.5/33 192.0.2.05/24 host/24 2001:db8::5/129",
        "prefix length",
    );
    refused(
        "address=",
        "0.0.0.1/8 127.0.0.2/8 169.254.0.9/16 224.0.0.9/24 ::1/128 fe80::5/64 ff02::1/64 ::ffff:192.0.2.5/120",
        "reserved",
    );
    refused("address=", "192.0.2.0/24 192.0.2.255/24 2001:db8::/64", "broadcast");
    refused("address=", "192.0.2.5/24,192.0.2.5/25", "name it once");
    assert_eq!(printed("address=192.0.2.0/31,192.0.2.255/23"), "address=192.0.2.0/31,192.0.2.255/23");
}

#[test]
fn an_export_names_its_address_and_its_clients() {
    refused("address=192.0.2.5/24 export=", "nfs iscsi nvme", "add allow=");
    refused("export=nfs allow=", "192.0.2.9", "has no address");
    refused("mount=/srv/a ", "allow=192.0.2.9 squash=root options=a,b,bind", "leave it out");
    let nfs = format!("{NFS} allow=");
    refused(&nfs, "* host 192.0.2.0/24;}", "is not a network");
    refused(&nfs, "192.0.2.9/24", "write 192.0.2.0/24 for the network");
    refused(&nfs, "0.0.0.0", "to allow everybody");
    refused(&nfs, "::/0", "different IP family");
    refused(&nfs, "2001:db8::/112", "cannot read");
    refused(&format!("{nfs}192.0.2.9 "), "address=192.0.2.6/24 options=ro", "the NFS server");
    for line in [ISCSI, NVME] {
        refused(&format!("{line} "), "mount=/srv/a", "corrupt");
        refused(line, "/../b ,192.0.2.9 $x", "copy it from");
    }
}

#[test]
fn lists_and_lines_have_limits() {
    let units = |count| (0..count).map(|n| format!("u{n}")).collect::<Vec<_>>().join(",");
    assert_eq!(Spec::parse(&format!("units={}", units(16))).unwrap().units.len(), 16);
    refused("units=", &units(17), "limit of 16");
    refused("units=", &units(100_000), "longer than 4000");
}

#[test]
fn any_character_anywhere_is_refused_or_prints_plainly_and_reads_back() {
    let nfs = format!("{NFS} allow=192.0.2.0/24 squash=all mount=/srv/a options=commit=5 units=a@b.timer");
    let mut accepted = 0;
    for line in [&nfs, ISCSI, NVME] {
        for (at, new) in (0..line.len()).flat_map(|at| ('\0'..='\u{a1}').map(move |new| (at, new))) {
            for typed in [at, at + 1].map(|rest| format!("{}{new}{}", &line[..at], &line[rest..])) {
                match Spec::parse(&typed) {
                    Err(refusal) => assert!(!refusal.text.contains(char::is_control), "{typed:?}"),
                    Ok(spec) => {
                        let text = spec.to_string();
                        assert!(
                            text.chars().all(|c| c.is_ascii_alphanumeric() || " =,/.:@_+-\\".contains(c)),
                            "{text:?}"
                        );
                        assert_eq!(Spec::parse(&text), Ok(spec), "{typed:?}");
                        accepted += 1;
                    }
                }
            }
        }
    }
    assert!(accepted > 1000);
}

#[test]
fn stored_values_are_validated_again() {
    assert!(serde_json::from_str::<Spec>("\"mount=/srv/a\"").is_ok());
    assert!(serde_json::from_str::<Spec>("\"mount=/etc\"").is_err());
    assert!(serde_json::from_str::<Chap>("\"ann short\"").is_err());
}

#[test]
fn the_password_is_in_no_refusal_log_or_command() {
    for typed in
        ["hunter2", "ann hunter2", "hunter2$ hunter2hunter2", "ann NULLhunter2hunter2", "a hunter2hunter2 b"]
    {
        assert!(!Chap::parse(typed).unwrap_err().text.contains("hunter2"));
    }
    for more in [" password=hunter2", ",CHAP = ann:hunter2", " chap_secret=hunter2"] {
        let refusal = Spec::parse(&format!("{ISCSI}{more}")).unwrap_err().text;
        assert!(refusal.contains("serve-chap") && !refusal.contains("hunter2"), "{refusal}");
    }
    let (chap, id) =
        (Chap::parse("ann hunter2hunter2").unwrap(), VolumeId::parse("0123456789abcdef").unwrap());
    let commands = Spec::parse(ISCSI).unwrap().client_commands(&id, Some(&chap)).join("\n");
    assert!(
        commands
            .ends_with("-T iqn.2026-01.internal.holdfast:0123456789abcdef -p '[2001:db8::5]:3260' --login")
    );
    assert!(commands.contains("-v ann") && !format!("{commands}{chap:?}").contains("hunter2"));
}

#[test]
fn a_first_mount_is_nosuid_and_nodev_and_a_rewrite_keeps_its_meaning() {
    let nfs = format!("{NFS} allow=192.0.2.0/24 mount=/srv/a");
    for (old, typed, options) in [
        (None, "mount=/srv/a", "nosuid,nodev"),
        (None, "mount=/srv/a options=noatime,suid", "noatime,suid,nodev"),
        (None, &nfs, ""),
        (Some("units=a"), "mount=/srv/a", "nosuid,nodev"),
        (Some(&nfs), "mount=/srv/a", "nosuid,nodev"),
        (Some("mount=/srv/a"), "mount=/srv/b units=a", ""),
        (Some("mount=/srv/a options=nosuid,nodev"), "mount=/srv/a", "nosuid,nodev"),
        (Some("mount=/srv/a options=nosuid,nodev"), "mount=/srv/a options=dev", "dev,nosuid"),
        (Some("mount=/srv/a options=suid,dev"), "mount=/srv/a", "suid,dev"),
    ] {
        let old = old.map(|old: &str| Spec::parse(old).unwrap());
        let new = Spec::replacing(typed, old.as_ref()).unwrap();
        assert_eq!(Vec::from_iter(new.options.iter().map(|it| it.as_str())).join(","), options, "{typed}");
        assert_eq!(Spec::replacing(typed, Some(&new)), Ok(new), "{typed}");
    }
}

#[test]
fn options_of_an_export_are_refused_but_stored_ones_open() {
    for option in ["root_squash", "ALL_SQUASH", "no_subtree_check", "anonuid=1000", "fsid=0", "insecure"] {
        let line = format!("{NFS} allow=192.0.2.0/24 options={option}");
        assert!(Spec::replacing(&line, None).unwrap_err().text.contains("use squash="), "{option}");
        assert!(Spec::parse(&line).is_ok(), "{option}");
    }
}

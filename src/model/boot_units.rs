//! PURE: the units that replace systemd's own for the lines of /etc/fstab that depend on a volume, so that a
//! volume that cannot be opened costs those mounts and nothing else.
//!
//! Why: systemd orders an ordinary line before `local-fs.target` or `swap.target`, and holdfast starts after
//! those. It would drop units to break the cycle, or end in emergency mode. A drop-in cannot remove a dependency,
//! so each such line gets a whole unit, and the links that systemd's generator makes for it are masked. That
//! follows fstab-generator.c, generator.c, mount.c, automount.c and swap.c of 252 and 257. What must not go in:
//! which lines these are (fstab.rs), and writing files (cli/generator.rs).

use std::collections::BTreeMap;

use super::{
    fstab::{
        Bond, Entry, Origin, Table, UNIT_NAME_MAX, Verdict,
        devices::{Device, in_tree},
        line::Line,
        paths::{escape, is_device_path, unit_for, unit_name},
    },
    report::mounts::Cause,
};

const HEADER: &str = "# Made by holdfast of a line in /etc/fstab that depends on a volume.\n";

/// Where systemd's generator hooks a line in.
const FSTAB_TARGETS: [&str; 3] = ["local-fs.target", "remote-fs.target", "swap.target"];

/// Further targets that a boot must reach, whatever becomes of a volume.
const FINAL_TARGETS: [&str; 4] =
    ["remote-fs.target", "multi-user.target", "graphical.target", "default.target"];

/// Units that start before a volume can be mounted.
const EARLY_UNITS: [&str; 21] = [
    "basic.target",
    "cryptsetup.target",
    "holdfast-volumes.service",
    "holdfast.service",
    "local-fs-pre.target",
    "local-fs.target",
    "network-online.target",
    "network-pre.target",
    "network.target",
    "networking.service",
    "paths.target",
    "remote-fs-pre.target",
    "sockets.target",
    "swap.target",
    "sysinit.target",
    "systemd-journal-flush.service",
    "systemd-journald.service",
    "systemd-networkd.service",
    "systemd-tmpfiles-setup.service",
    "zfs-import.target",
    "zfs-mount.service",
];

/// Services that systemd 257 runs after a mount and orders before its target, each with the options that ask for it.
const FOLLOW_UPS: [(&str, &[&str]); 4] = [
    ("systemd-growfs", &["x-systemd.growfs"]),
    ("systemd-pcrfs", &["x-systemd.pcrfs"]),
    ("systemd-quotacheck", QUOTA),
    ("quotaon", QUOTA),
];
const QUOTA: &[&str] = &["usrquota", "grpquota", "quota", "usrjquota", "grpjquota", "prjquota"];

/// A file for systemd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnitFile {
    /// A unit or a drop-in.
    Text(String),
    /// A link to this unit, in a `.wants` directory.
    Link(String),
    /// A link to /dev/null, which hides what systemd's generator puts at the same path.
    Mask,
}

/// Files by their path below the generator directory that takes precedence over all others.
pub type UnitFiles = BTreeMap<String, UnitFile>;

/// How a late entry is started.
struct Start {
    /// A boot does not start it, because it has `noauto` or needs an entry that has.
    is_dormant: bool,
    /// `remote-fs.target`, and so every login, waits for it.
    delays_logins: bool,
}

/// What systemd needs for the lines that depend on a volume.
pub fn boot_units(table: &Table) -> UnitFiles {
    let starts = starts(table);
    let mut files = UnitFiles::new();
    for (entry, start) in table.entries.iter().zip(&starts).filter(|(entry, _)| can_be_replaced(entry)) {
        match entry.verdict {
            Verdict::Unrelated | Verdict::Refused(Cause::Duplicate) => {}
            Verdict::Refused(_) => refuse(&mut files, entry),
            Verdict::Late => {
                define(&mut files, table, entry, start);
                hook_in(&mut files, table, entry, start, &starts);
                detach_helpers(&mut files, entry);
            }
        }
    }
    files
}

fn can_be_replaced(entry: &Entry) -> bool {
    entry.origin != Origin::OwnUnit && !entry.is_root_or_usr() && entry.unit.len() <= UNIT_NAME_MAX
}

fn starts(table: &Table) -> Vec<Start> {
    let dormant = table.spread(|entry| entry.is_late() && !is_automatic(&entry.line), Bond::is_required);
    let start =
        |(entry, is_dormant): (&Entry, bool)| Start { is_dormant, delays_logins: delays_logins(&entry.line) };
    table.entries.iter().zip(dormant).map(start).collect()
}

/// systemd orders such a line before `remote-fs.target`, and services count on that.
fn delays_logins(line: &Line) -> bool {
    let is_optional = line.says("nofail", "fail") || line.is_background();
    line.is_remote() && !is_optional && !line.is_automount() && !line.is_swap()
}

/// The units that start a line in place of its usual target.
fn starters(line: &Line) -> impl Iterator<Item = &str> {
    line.values("x-systemd.wanted-by").chain(line.values("x-systemd.required-by"))
}

fn is_part_of_boot(unit: &str) -> bool {
    EARLY_UNITS.contains(&unit) || FINAL_TARGETS.contains(&unit)
}

/// Its own options ask for it at boot.
fn is_automatic(line: &Line) -> bool {
    match starters(line).next() {
        Some(_) => starters(line).any(is_part_of_boot),
        None => line.is_automatic(),
    }
}

/// Keeps the line out of the boot. `RequiresMountsFor=` of other units skips a masked mount.
fn refuse(files: &mut UnitFiles, entry: &Entry) {
    let automount = entry.line.is_automount().then(|| unit_name(&entry.place, "automount"));
    for unit in automount.iter().chain([&entry.unit]) {
        unhook(files, &entry.line, unit);
        if entry.origin == Origin::Fstab {
            files.insert(unit.clone(), UnitFile::Mask);
        }
    }
}

/// Masks the links by which the boot would start or require the unit.
fn unhook(files: &mut UnitFiles, line: &Line, unit: &str) {
    for target in FSTAB_TARGETS.into_iter().chain(starters(line).filter(|unit| is_part_of_boot(unit))) {
        for directory in ["requires", "wants"] {
            files.insert(format!("{target}.{directory}/{unit}"), UnitFile::Mask);
        }
    }
}

/// Starts the entry at boot, and whenever what it lies on is mounted, even by hand.
fn hook_in(files: &mut UnitFiles, table: &Table, entry: &Entry, start: &Start, starts: &[Start]) {
    let mut unit = own_name(entry);
    unhook(files, &entry.line, &entry.unit);
    if entry.line.is_automount() {
        if !lies_below_late(table, entry) {
            return;
        }
        unit = unit_name(&entry.place, "automount");
        unhook(files, &entry.line, &unit);
        files.insert(unit.clone(), UnitFile::Text(automount(entry)));
    }
    if !is_automatic(&entry.line) {
        return;
    }

    // A dormant entry follows only what is dormant too. Otherwise it would mount a `noauto` volume.
    let leads = |other: usize| table.entries[other].is_late() && starts[other].is_dormant == start.is_dormant;
    let leaders = entry.bonds.iter().filter(|(other, bond)| bond.is_required() && leads(*other));
    let mut wanting: Vec<_> = leaders.map(|(other, _)| own_name(&table.entries[*other])).collect();
    if !start.is_dormant {
        wanting.push("remote-fs.target".to_owned());
    }
    // remote-fs.target can be disabled. multi-user.target would wait for a unit that has default dependencies.
    if !start.is_dormant && entry.origin == Origin::Fstab {
        wanting.push("multi-user.target".to_owned());
    }
    for other in wanting {
        files.insert(format!("{other}.wants/{unit}"), UnitFile::Link(unit.clone()));
    }
}

fn lies_below_late(table: &Table, entry: &Entry) -> bool {
    entry.bonds.iter().any(|(other, bond)| *bond == Bond::Below && table.entries[*other].is_late())
}

/// What the unit mounts. A path in the tree has no device unit, whose timeout would end the wait for a volume
/// after 90 s. Swap needs a name that udev knows, or systemd would not find it in /proc/swaps.
fn what(entry: &Entry) -> String {
    match &entry.device {
        Some(device @ Device::Volume(..)) if entry.line.is_swap() => device.link(),
        Some(Device::Volume(name, nr)) => in_tree(name, *nr),
        Some(Device::UnknownName(..) | Device::UnknownMinor(_)) | None => entry.line.node(),
    }
}

/// A swap unit is named after its device.
fn own_name(entry: &Entry) -> String {
    let is_renamed = entry.line.is_swap() && entry.origin == Origin::Fstab;
    if is_renamed { unit_name(&what(entry), "swap") } else { entry.unit.clone() }
}

fn define(files: &mut UnitFiles, table: &Table, entry: &Entry, start: &Start) {
    if entry.origin == Origin::Overridden {
        // Without `_netdev` the administrator's unit may come before holdfast, and cannot wait for it.
        if entry.line.has("_netdev") {
            let text = format!("{HEADER}[Unit]\n{}", waits(entry));
            files.insert(format!("{}.d/holdfast.conf", entry.unit), UnitFile::Text(text));
        }
        return;
    }

    let mut text = unit_section();
    text += "Wants=network-online.target\n";
    text +=
        "After=local-fs.target network.target network-online.target remote-fs-pre.target holdfast.service\n";
    if start.delays_logins {
        text += "Before=remote-fs.target\n";
    }
    text += &waits(entry);
    text += &dependencies(table, entry);
    text += &if entry.line.is_swap() { swap_section(entry) } else { mount_section(entry) };
    files.insert(own_name(entry), UnitFile::Text(text));

    if entry.line.is_swap() && matches!(entry.device, Some(Device::Volume(..))) {
        let text = format!("{HEADER}[Unit]\nJobRunningTimeoutSec=infinity\n");
        files.insert(format!("{}.d/holdfast.conf", unit_name(&what(entry), "device")), UnitFile::Text(text));
    }
}

fn unit_section() -> String {
    format!(
        "{HEADER}[Unit]\nSourcePath=/etc/fstab\nDefaultDependencies=no\nConflicts=umount.target\nBefore=umount.target\n"
    )
}

fn setting(key: &str, value: &str) -> String {
    format!("{key}={}\n", value.replace('%', "%%"))
}

fn after(unit: &str, bond: Bond) -> String {
    let pull = match bond {
        Bond::Below | Bond::Needs => setting("Requires", unit),
        Bond::Wants => setting("Wants", unit),
        Bond::After => String::new(),
    };
    pull + &setting("After", unit)
}

fn waits(entry: &Entry) -> String {
    entry
        .waits
        .iter()
        .map(|wait| after(&wait.unit, if wait.is_required { Bond::Needs } else { Bond::Wants }))
        .collect()
}

/// Those on other lines, and those that the line's options ask for.
fn dependencies(table: &Table, entry: &Entry) -> String {
    let line = &entry.line;
    let mut text: String =
        entry.bonds.iter().map(|(other, bond)| after(&own_name(&table.entries[*other]), *bond)).collect();

    let is_line = |unit: &str| table.entries.iter().any(|other| other.unit == unit);
    let is_awaited = |name: &str| entry.waits.iter().any(|wait| wait.unit == name);
    let is_awaited_device = |name: &str| name.starts_with("/dev/holdfast/");
    for (name, bond) in line.dependencies().filter(|(name, _)| !is_awaited(name) && !is_awaited_device(name))
    {
        if !is_line(&unit_for(name)) {
            text += &after(&unit_for(name), bond);
        }
    }
    for unit in line.values("x-systemd.before").map(unit_for) {
        if !is_line(&unit) && !EARLY_UNITS.contains(&unit.as_str()) && !unit.ends_with(".socket") {
            text += &setting("Before", &unit);
        }
    }
    for path in line.values("x-systemd.requires-mounts-for") {
        text += &setting("RequiresMountsFor", &format!("\"{path}\""));
    }

    // fsck of a volume would run before the volume can be opened.
    if line.is_checked
        && !matches!(entry.device, Some(Device::Volume(..)))
        && is_device_path(&line.node())
        && !line.is_swap()
        && !line.is_bind()
    {
        text += &after(&format!("systemd-fsck@{}.service", escape(&line.node())), Bond::Needs);
    }
    if line.kind == "tmpfs" {
        text += "After=swap.target\n";
    }
    text
}

fn mount_section(entry: &Entry) -> String {
    let line = &entry.line;
    let mut options: Vec<_> = line.words().collect();
    let mut timeout = line.values("x-systemd.mount-timeout").last();
    // Without it, systemd 252 orders a mount with quotas before its check, and that before local-fs.target.
    if !line.has("_netdev") {
        options.push("_netdev");
    }
    // systemd cannot follow a mount in the background, and retries for as long in the foreground.
    if line.is_background() && !line.is_automount() {
        options = [vec!["retry=10000"], options, vec!["fg"]].concat();
        timeout = timeout.or(Some("infinity"));
    }

    let mut text = format!("\n[Mount]\n{}{}", setting("What", &what(entry)), setting("Where", &entry.place));
    if !["", "auto"].contains(&line.kind.as_str()) {
        text += &setting("Type", &line.kind);
    }
    text += &setting("Options", &options.join(","));
    text.extend(timeout.map(|timeout| setting("TimeoutSec", timeout)));
    if line.has("x-systemd.rw-only") {
        text += "ReadWriteOnly=yes\n";
    }
    text
}

fn swap_section(entry: &Entry) -> String {
    format!("\n[Swap]\n{}{}", setting("What", &what(entry)), setting("Options", &entry.line.options))
}

/// systemd itself makes it require the mounts above it.
fn automount(entry: &Entry) -> String {
    let mut text = format!("{}\n[Automount]\n{}", unit_section(), setting("Where", &entry.place));
    text.extend(
        entry.line.values("x-systemd.idle-timeout").last().map(|idle| setting("TimeoutIdleSec", idle)),
    );
    text
}

/// Keeps the services that systemd adds for some options from delaying its targets, or from opening a volume early.
fn detach_helpers(files: &mut UnitFiles, entry: &Entry) {
    let (line, place) = (&entry.line, escape(&entry.place));
    for (service, _) in FOLLOW_UPS.iter().filter(|(_, options)| options.iter().any(|option| line.has(option)))
    {
        for target in ["local-fs.target", "remote-fs.target"] {
            files.insert(format!("{target}.d/50-order-{service}@{place}.service.conf"), UnitFile::Mask);
        }
    }

    // systemd 252 has that order in the service itself.
    if line.has("x-systemd.growfs") && !line.is_swap() {
        let text = format!(
            "{HEADER}[Unit]\nDefaultDependencies=no\nBindsTo=%i.mount\nAfter=%i.mount\nConflicts=shutdown.target\n\
             Before=shutdown.target\n\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
             ExecStart=/lib/systemd/systemd-growfs %f\nTimeoutSec=infinity\n"
        );
        files.insert(format!("systemd-growfs@{place}.service"), UnitFile::Text(text));
    }

    if line.has("x-systemd.makefs") && entry.device.is_some() {
        let service = if line.is_swap() { "systemd-mkswap" } else { "systemd-makefs" };
        files.insert(
            format!("{}.requires/{service}@{}.service", entry.unit, escape(&line.node())),
            UnitFile::Mask,
        );
    }
}

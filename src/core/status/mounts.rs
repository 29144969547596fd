//! What `health` says of mounts of volumes: lines of a box's /etc/fstab that would hurt a boot there, and
//! file systems that have stopped though their volume can be used.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::minor_of,
    fstab::{devices::in_tree, paths::is_within},
    intent::{Assignment, Intent},
    report::{
        Report,
        mounts::{Cause, Fault, FstabLine, Harm, Reliance, Stopped, volume_in},
    },
    values::names::BoxName,
};

use crate::world::{usage::works_on, view::View};

/// Lines of the box's /etc/fstab that depend on a volume and that no boot mounts correctly, with what to do.
pub fn never_mounted(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    let mut all = lines(view, name, report, |harm| harm == Harm::NotFound);
    all.extend(report.mounts.faults.iter().map(|fault| refusal(name, fault)));

    let mut named = BTreeSet::new();
    for reliance in &report.mounts.reliances {
        let sentence = unprovided(view, name, report, reliance);
        all.extend(sentence.filter(|_| named.insert((&reliance.source, &reliance.place))));
    }
    all
}

fn refusal(name: &BoxName, fault: &Fault) -> String {
    let why = match fault.cause {
        Cause::NeededEarly => {
            "the boot needs that directory before holdfast starts; choose another mount point"
        }
        Cause::Cycle => {
            "it needs a line that needs it in turn, so no boot mounts it; remove one of the two dependencies"
        }
        Cause::NeedsRefused => "it needs a line that no boot mounts; correct that line",
        Cause::Duplicate => {
            "systemd ignores it, because an earlier line has the same mount point; remove one of them"
        }
        Cause::Unrepresentable => {
            "a systemd unit cannot hold it; shorten the mount point, or remove line breaks, trailing backslashes \
             and bytes that are not UTF-8"
        }
        Cause::HiddenLink => {
            "through a symbolic link that does not exist yet when systemd plans the boot; write the link's target instead"
        }
        Cause::Unknown => "no boot mounts it; read /cluster/health on that box for the cause",
    };
    format!(
        "{name}: /etc/fstab mounts {} on {}, which depends on a volume, but {why}",
        fault.source, fault.place
    )
}

/// The sentence for a path on a volume that is mounted without /etc/fstab: by a service, or by hand.
fn unprovided(view: &View, name: &BoxName, report: &Report, reliance: &Reliance) -> Option<String> {
    let Reliance { source, place, path } = reliance;
    let start = format!("{name}: /etc/fstab mounts {source} on {place}, which needs {path}");

    let has_copy = |volume: &str| {
        view.intent.assignments.values().any(|a| a.name() == volume && a.replicas().any(|on| on == name))
    };
    let served = view.intent.volumes.values().find_map(|volume| {
        let point = volume.service.as_ref()?.spec.mount.as_ref()?.as_str();
        (is_within(path, point) && has_copy(volume.name.as_str())).then_some((&volume.name, point))
    });
    if let Some((volume, point)) = served {
        return Some(format!(
            "{start}, but the service of volumes/{volume} mounts {point} only after the boot, and on one box; \
             remove the line, and let one of the service's units mount it"
        ));
    }

    let holders = report.mounts.points.iter().filter(|(point, _)| is_within(path, point));
    let (point, minor) = holders.max_by_key(|(point, _)| point.len())?;
    let (volume, _) = mounted(&view.intent, &format!("/dev/drbd{}", (*minor)?))?;
    Some(format!(
        "{start}, but no line mounts volumes/{volume} on {point}, so a boot finds an empty directory there; \
         add a line for the volume"
    ))
}

/// Those that a boot mounts, and that lack options.
pub fn better_options(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    lines(view, name, report, |harm| harm != Harm::NotFound)
}

fn lines(view: &View, name: &BoxName, report: &Report, counts: fn(Harm) -> bool) -> Vec<String> {
    let all = report.mounts.lines.iter();
    all.filter_map(|line| sentence(view, name, line, line.harm().filter(|harm| counts(*harm))?)).collect()
}

fn sentence(view: &View, name: &BoxName, line: &FstabLine, harm: Harm) -> Option<String> {
    let (volume, nr) = mounted(&view.intent, &line.device)?;
    let why = match harm {
        Harm::NotFound => format!(
            "by {}, which fails at boot because DRBD devices have no such links in /dev/disk; use {} instead",
            line.tag,
            in_tree(volume, nr)
        ),
        Harm::Local => {
            "without _netdev, so systemd treats it as a local disk, and only holdfast's systemd generator \
             prevents a premature mount at boot"
                .to_owned()
        }
        Harm::HoldsUpLogin => {
            format!("without nofail, so logins are blocked at boot until {volume} can be opened")
        }
    };
    let options = line.mended(Some(volume));
    Some(format!(
        "{name}: /etc/fstab mounts volumes/{volume} on {} {why}; the options that line needs are {options}",
        line.place
    ))
}

/// The volume that a path leads to, and the number of its device.
fn mounted<'a>(intent: &'a Intent, device: &str) -> Option<(&'a str, u16)> {
    if let Some(minor) = device.strip_prefix("/dev/drbd") {
        let minor = minor.parse().ok()?;
        let mut volumes = intent.assignments.values().filter(|a| !a.is_meta());
        return volumes.find_map(|a| Some((a.name(), device_nr(a, minor)?)));
    }
    let (name, nr) = volume_in(device)?;
    Some((intent.volumes.get(name)?.name.as_str(), nr.parse().ok()?))
}

/// Which of the volume's devices has this minor.
fn device_nr(a: &Assignment, minor: u32) -> Option<u16> {
    [0].into_iter().chain(a.more.keys().copied()).find(|nr| minor_of(a.minor, *nr) == minor)
}

/// File systems on the volume that answer errors, where it can be used. Where it cannot, that is what has to
/// be mended first.
pub fn stopped(view: &View, assignment: &Assignment, about: &str) -> Vec<String> {
    let all = view.all_current();
    let all = all.flat_map(|(name, report)| report.mounts.stopped.iter().map(move |found| (name, found)));
    let here = all.filter(|(name, found)| {
        device_nr(assignment, found.minor).is_some() && works_on(&view.world(), assignment, name)
    });
    here.map(|(name, found)| format!("{about}: {}", remedy(view, name, found))).collect()
}

fn remedy(view: &View, name: &BoxName, found: &Stopped) -> String {
    let check = match found.kind.as_str() {
        "ext4" => format!(", run e2fsck -f {}", view.device(found.minor)),
        _ => String::new(), // the others look after themselves when they are mounted
    };
    format!(
        "the file system that {name} has mounted on {} stopped after I/O errors: unmount it there{check}, and mount it again",
        found.place
    )
}

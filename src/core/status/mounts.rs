//! What `health` says of mounts of volumes: lines of a box's /etc/fstab that would hurt a boot there, and
//! file systems that have stopped though their volume can be used.

use crate::core::{
    model::{
        drbd::minor_of,
        intent::{Assignment, Intent},
        report::{
            Report,
            mounts::{FstabLine, Harm, Stopped, volume_in},
        },
        values::names::BoxName,
    },
    world::{usage::works_on, view::View},
};

/// Lines of the box's /etc/fstab for a volume that no boot mounts, with what to write.
pub fn never_mounted(view: &View, name: &BoxName, report: &Report) -> Vec<String> {
    lines(view, name, report, |harm| harm == Harm::NotFound)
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
        Harm::NotFound => {
            let device = if nr == 0 { "device".to_owned() } else { format!("devices/{nr}/device") };
            format!(
                "by {}, which fails at boot because DRBD devices have no such links in /dev/disk; use \
                 /cluster/volumes/{volume}/{device} instead",
                line.tag
            )
        }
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

//! What `health` says of the system around holdfast on each box.

use holdfast_model::{
    drbd::{
        foreign::Foreign,
        versions::{self, Class, RECOMMENDED, RECOMMENDED_UTILS},
    },
    refusal::quote,
    report::setup::{LOOK_EVERY_S, Setup},
    values::{date::span_text, names::BoxName},
};

use super::problem::{Code, Problem};
use crate::world::view::View;

/// Boxes read their clocks at different moments: only more than this is a difference, in seconds.
const CLOCKS_APART_S: u64 = 3 * LOOK_EVERY_S;

fn all(view: &View) -> impl Iterator<Item = (&BoxName, &Setup)> {
    view.all_current().filter_map(|(name, report)| Some((name, report.setup.as_deref()?)))
}

/// What keeps DRBD's tools from working now.
pub fn problems(view: &View) -> impl Iterator<Item = Problem> {
    all(view).flat_map(|(name, setup)| {
        let renamed = Code::HostRenamed.each(format!("nodes/{name}"), renamed(view, name, setup));
        renamed.chain(Code::NumberClash.each(format!("nodes/{name}"), clashes(view, name, setup)))
    })
}

/// What does no harm yet.
pub fn advice(view: &View) -> impl Iterator<Item = String> {
    // Also of a box that is away: without its module no daemon runs there that could say so.
    let kernels = view.reports.iter().map(|(name, report)| kernel(view, name, report.setup.as_ref()?));
    let each =
        kernels.chain(all(view).flat_map(|(name, setup)| [module(view, name, setup), guests(name, setup)]));
    each.chain([faulty_drbd(view), faulty_thin(view), old_utils(view), clocks(view), large_packets(view)])
        .flatten()
}

/// What is to be put right before this box reboots.
pub fn after_reboot(view: &View, name: &BoxName) -> impl Iterator<Item = String> {
    let own = all(view).filter(move |(on, _)| *on == name);
    own.flat_map(|(name, setup)| [renamed(view, name, setup), kernel(view, name, setup)]).flatten()
}

fn renamed(view: &View, name: &BoxName, setup: &Setup) -> Option<String> {
    let alias = view.intent.members.get(name)?.alias.as_ref().unwrap_or(name);
    let host = setup.host_name.as_str();
    (!["", name.as_str(), alias.as_str()].contains(&host)).then(|| {
        let free = BoxName::new(host).ok().filter(|host| !view.intent.members.contains_key(host));
        let or = free
            .map(|host| format!(", or to rename the box instead: mv nodes/{name} nodes/{host}"))
            .unwrap_or_default();
        format!(
            "{name}: its host name is {} now, which differs from its name in the cluster; to change it \
             back, run hostnamectl set-hostname {name} there{or}",
            quote(&setup.host_name)
        )
    })
}

fn clashes(view: &View, name: &BoxName, setup: &Setup) -> Vec<String> {
    if setup.foreign == Foreign::default() {
        return Vec::new();
    }
    let is_client = |a| view.intent.volume_of(a).is_some_and(|volume| volume.clients.contains(name));
    let found = view.intent.assignments.values().filter_map(|a| Some((a, setup.foreign.clash(a)?)));
    let here = found.filter(|(a, _)| a.legs.contains_key(name) || a.is_meta() || is_client(a));
    here.map(|(a, what)| {
        let anew = if a.born { "" } else { ", or rmdir the volume and recreate it" };
        format!(
            "{name}: something else there has the {what} that {} needs: find the other DRBD resource or \
             program (drbdadm dump, drbdsetup show, ss -ltnp) and reconfigure it{anew}",
            a.name()
        )
    })
    .collect()
}

fn kernel(view: &View, name: &BoxName, setup: &Setup) -> Option<String> {
    let (next, now) = (setup.next_kernel.as_ref()?, view.world().drbd(name)?);
    let release = &next.release;
    let has = match next.drbd {
        None => "no DRBD module".to_owned(),
        Some(generation) if (generation == 9) == now.is_9() => return None,
        Some(generation) => format!("DRBD {generation}, but {now} is running"),
    };
    let how = if now.is_9() {
        format!("install that kernel's headers, then build DRBD with dkms autoinstall -k {release}")
    } else {
        format!("check the module with modinfo -k {release} drbd")
    };
    let when =
        if view.alive.contains(name) { "before it reboots" } else { "if that is why the box is unreachable" };
    Some(format!("{name}: its newest kernel {release} has {has}; {when}, {how}"))
}

/// Another generation for the next boot is left to [`kernel`], whose remedy is not a reboot.
fn module(view: &View, name: &BoxName, setup: &Setup) -> Option<String> {
    let (installed, now) = (setup.unloaded_drbd.as_ref()?, view.world().drbd(name)?);
    let what = if *installed == now.to_string() { "another build of " } else { "" };
    kernel(view, name, setup).is_none().then(|| {
        format!(
            "{name}: {what}DRBD {installed} is installed, but {now} is running: reboot that box to load it"
        )
    })
}

/// The worst data fault on any box that the recommended version lacks.
fn faulty_drbd(view: &View) -> Option<String> {
    let mut faults = versions::TABLE.iter().filter(|it| it.class == Class::DataFault && !RECOMMENDED.has(it));
    let (name, drbd, fault) = faults.find_map(|fault| {
        view.all_current().find_map(|(name, report)| {
            Some((name, report.drbd_version.filter(|it| it.has(fault))?, fault.can))
        })
    })?;

    Some(format!(
        "{name} runs DRBD {drbd}, which can {fault}: install {RECOMMENDED} on each box that runs this version"
    ))
}

fn faulty_thin(view: &View) -> Option<String> {
    let has_thin_pool = |name| {
        let vgs = view.current(name).and_then(|report| report.vgs.known());
        vgs.is_some_and(|vgs| vgs.values().any(|vg| vg.thin.is_some() && !vg.zpool))
    };
    let (name, _) = all(view).find(|(name, setup)| setup.has_thin_fault && has_thin_pool(*name))?;

    Some(format!(
        "{name} runs a kernel in which a large discard can damage a thin pool (CVE-2026-46107): install Debian's current \
         kernel on each box that runs this one, and reboot them one at a time"
    ))
}

fn old_utils(view: &View) -> Option<String> {
    let (name, utils) = all(view).find_map(|(name, setup)| {
        let is_9 = view.world().drbd(name)?.is_9();
        Some((name, setup.drbd_utils.filter(|utils| is_9 && *utils < RECOMMENDED_UTILS)?))
    })?;

    Some(format!(
        "{name} has drbd-utils {utils}, which can make DRBD 9 resync the wrong blocks after a crash: install LINBIT's \
         {RECOMMENDED_UTILS} or newer on each box that has this version"
    ))
}

fn guests(name: &BoxName, setup: &Setup) -> Option<String> {
    setup.lvm_sees_guests.then(|| {
        format!(
            "{name}: its LVM can activate volume groups that guests create inside volumes, which keeps \
             those volumes open: put \"r|^/dev/drbd|\" first into global_filter in /etc/lvm/lvm.conf on \
             that box"
        )
    })
}

fn clocks(view: &View) -> Option<String> {
    let times = || all(view).map(|(name, setup)| (setup.at_s, name)).filter(|(at_s, _)| *at_s > 0);
    let ((early_s, early), (late_s, late)) = (times().min()?, times().max()?);
    let apart_s = Some(late_s - early_s).filter(|apart_s| *apart_s > CLOCKS_APART_S)?;
    let unit_s = [86_400, 3_600].into_iter().find(|unit_s| apart_s >= 2 * unit_s).unwrap_or(60);
    Some(format!(
        "the clock of {late} is about {} ahead of that of {early}: volumes are not affected, but the \
         timestamps in /cluster/errors and /cluster/trash are wrong; see timedatectl on both",
        span_text(apart_s - apart_s % unit_s)
    ))
}

/// Where large packets are lost, the daemons' own link hangs as well: that box looks as if it were off.
fn large_packets(view: &View) -> Option<String> {
    let me = view.intent.members.get(view.me.as_ref()?)?;
    let mtu = view.current(&me.name)?.setup.as_ref()?.large_mtus.get(&me.address)?;
    let away = view.intent.members.values().find(|member| !view.alive.contains(&member.name))?;
    let headers = if away.address.is_ipv4() { 28 } else { 48 };
    Some(format!(
        "{} has an MTU of {mtu}: if {} answers ping, but not ping -M do -s {} {}, the network drops large \
         packets, which makes that box appear offline",
        me.name,
        away.name,
        mtu.saturating_sub(headers),
        away.address
    ))
}

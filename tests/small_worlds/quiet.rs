//! From every small state whose facts are known, a machine on which each step does what it says comes to rest
//! within
//! [`ROUNDS`]: then all is right, or it waits for something that is not this box's to do, and does nothing meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::plan::waits::{Unseen, WaitsFor};
use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, Role},
    intent::*,
    step::Step,
    storage::lv,
    values::{names::BoxName, size::Size},
};

use super::{
    checks::{Case, is_right},
    every::Every,
    ground::*,
    machine::Machine,
    states::*,
};

/// The longest way: take the old one down, build, be told that it is born, grow, resize, become Primary; and
/// one to see that nothing is left to do.
const ROUNDS: usize = 6;

/// The reasons that these worlds have: all that need no lost disk, no full pool, no votes and no comparison.
const WAITS: [&str; 14] = [
    "Leader",
    "Disk",
    "LvName",
    "ResourceName",
    "FirstCopy",
    "Copy",
    "Data",
    "GoodCopy",
    "Replacement",
    "InStep",
    "Larger",
    "Resize",
    "Closed",
    "Down",
];

/// What is tried again and again, with the pauses of `queue`, because only trying tells, and its error is
/// what is shown.
const TRIES: [&str; 1] = ["a copy that leaves and is not up"];

/// Whether what the plan names is really so. This asks the facts, and nothing of the plan.
fn is_so(case: &Case<'_>, why: &WaitsFor) -> bool {
    let (report, me, intent) = (case.here.report, case.here.me, case.here.world.intent);
    let mine = || intent.removals.values().filter(|l| &l.on == me);
    let vg = |pool| report.vgs.known().and_then(|vgs| vgs.get(pool));
    let up = report.resource(case.resource);
    let device = up.and_then(|r| r.devices.get(&0));
    let disk = device.map(|d| d.disk);
    let a = intent.assignment_of(case.resource);
    let leg = |name: &BoxName| a.and_then(|a| a.legs.get(name));
    let link = |name: &BoxName| {
        let nine = report.drbd_version.is_some_and(|v| v.is_9());
        if nine { up?.peers.get(&leg(name)?.node_id) } else { up?.peers.values().next() }
    };
    let far = |name: &BoxName| link(name).and_then(|p| p.devices.get(&0));
    let there = |name: &BoxName| case.here.world.current(name);
    let lv_of = |name: &BoxName| {
        let (a, leg) = (a?, leg(name)?);
        there(name)?.lv(leg.pool.as_ref()?, &a.id, leg.life)
    };
    let unborn = a.is_some_and(|a| !a.born);
    let seed = a.and_then(|a| a.seed.as_ref());
    let small = a.zip(device).is_some_and(|(a, device)| device.size_kib * 1024 < a.size.0);
    let old_data = |disk: DiskState| matches!(disk, DiskState::Outdated | DiskState::Consistent);
    match why {
        WaitsFor::Leader => !case.here.current,
        WaitsFor::Sight(Unseen::Drbd) => report.drbd.known().is_none() || report.drbd_version.is_none(),
        WaitsFor::Sight(Unseen::Lvm) => report.vgs.known().is_none(),
        WaitsFor::Sight(Unseen::Files) => report.conf.known().is_none(),
        WaitsFor::Sight(Unseen::Disks) => report.disks.known().is_none(),
        WaitsFor::Disk(pool) => vg(pool).is_none_or(|vg| vg.missing_pvs > 0),
        WaitsFor::Room(pool, size) => vg(pool).is_some_and(|vg| vg.free < *size),
        WaitsFor::Wipe(pool) => vg(pool).is_some_and(|vg| vg.unwiped.is_pending()),
        WaitsFor::Check(pool) => vg(pool).is_some_and(|vg| vg.is_being_checked()),
        WaitsFor::Full(pool) => vg(pool).and_then(|vg| vg.thin).is_some_and(|thin| thin.full),
        WaitsFor::Snapshot => a.is_some_and(|a| a.from.is_some()),
        WaitsFor::LvName(name) => {
            let own = a.zip(leg(me)).map(|(a, leg)| (&a.id, leg.life));
            let vg = leg(me).and_then(|leg| vg(leg.pool.as_ref()?));
            vg.is_some_and(|vg| vg.lvs.iter().any(|lv| &lv.name == name && own != Some((&lv.id, lv.life))))
        }
        WaitsFor::ResourceName(name) => {
            name == case.resource && a.zip(device).is_some_and(|(a, device)| device.minor != a.minor)
        }
        WaitsFor::FirstCopy(name) => unborn && name != me && seed == Some(name),
        WaitsFor::Copy(name) => {
            let is_new = far(name).is_some_and(|d| d.disk == DiskState::Inconsistent);
            let is_made = lv_of(name).is_some_and(|lv| !lv.fresh);
            unborn && name != me && seed == Some(me) && there(name).is_some() && !(is_new && is_made)
        }
        WaitsFor::Data(name) if name == me => unborn && disk.is_some_and(old_data),
        WaitsFor::Data(name) => {
            let seen = far(name).is_some_and(|d| d.disk.has_data());
            let said = there(name).and_then(|r| r.resource(case.resource)?.devices.get(&0));
            let used = link(name).is_some_and(|p| p.role == Role::Primary);
            unborn && (seen || used || said.is_some_and(|d| d.disk.has_data()))
        }
        WaitsFor::GoodCopy => {
            let good = |p: &Peer| {
                p.connection == ConnectionState::Connected
                    && p.devices.get(&0).is_some_and(|d| d.disk == DiskState::UpToDate)
            };
            disk != Some(DiskState::UpToDate) && !up.is_some_and(|r| r.peers.values().any(good))
        }
        WaitsFor::Replacement => mine().any(|removal| keeps(case, removal)),
        WaitsFor::Compared(name) => {
            let mut leaving = intent.removals.values().filter(|l| &l.on == name && l.is_linked());
            leaving.any(|l| a.is_some_and(|a| a.id == l.id))
        }
        WaitsFor::InStep(name) => {
            let linked = link(name).is_some_and(|p| p.connection == ConnectionState::Connected);
            name != me && !(linked && far(name).is_some_and(|d| d.replication.is_in_step()))
        }
        WaitsFor::Larger(name) => {
            let wanted = a.zip(report.drbd_version).map(|(a, drbd)| lv::lv_size_for(a.size, drbd, a.peers));
            small && lv_of(name).is_none_or(|lv| Some(lv.size) < wanted)
        }
        WaitsFor::Resize(name) => small && name != me && leg(name).is_some_and(|leg| leg.pool.is_some()),
        WaitsFor::Closed(Some(name)) => link(name).is_some_and(|p| p.role == Role::Primary),
        WaitsFor::Closed(None) => up.is_some_and(|r| r.peers.values().any(|p| p.role == Role::Primary)),
        WaitsFor::Down(name) => {
            let mut leaving = intent.removals.values().filter(|l| &l.on == name);
            let runs = there(name).is_some_and(|r| r.resource(case.resource).is_some());
            runs && leaving.any(|l| a.is_some_and(|a| a.id == l.id))
        }
        // Nothing here could be the reason.
        WaitsFor::Blocks(_) | WaitsFor::Newest(_) | WaitsFor::AllCopies | WaitsFor::Votes => false,
        WaitsFor::MissedWrites(_) | WaitsFor::Told(_) | WaitsFor::StillOpen(_) => false,
    }
}

/// Why a box at rest is not done: the reason's name. None: it has none, or one that is not so.
fn waits_for(case: &Case<'_>) -> Option<String> {
    let why = case.part.waits.as_ref().filter(|why| is_so(case, why))?;
    Some(format!("{why:?}").split('(').next()?.to_owned())
}

/// It has an LV that leaves a volume that goes on, and DRBD has not shown that another has the same.
fn keeps(case: &Case<'_>, removal: &Removal) -> bool {
    let Some(a) = case.here.world.intent.assignments.get(&removal.id).filter(|a| a.born) else {
        return false;
    };
    let vgs = case.here.report.vgs.known().into_iter().flatten();
    let mut lvs = vgs.flat_map(|(_, vg)| vg.lvs.iter());
    if !lvs.any(|lv| lv.id == removal.id && lv.life == removal.leg.life && !lv.fresh) {
        return false;
    }
    let up = case.here.report.resource(case.resource);
    let own = up.filter(|r| r.devices.values().any(|d| d.minor == removal.minor));
    let good = |name: &BoxName| {
        let resource = case.here.world.current(name).and_then(|r| r.resource(&a.resource));
        resource.is_some_and(|r| r.devices.get(&0).is_some_and(|d| d.disk == DiskState::UpToDate))
    };
    if let Some(up) = own.filter(|_| removal.is_linked()) {
        let same = |p: &Peer| {
            p.connection == ConnectionState::Connected
                && p.devices.get(&0).is_some_and(|d| d.disk == DiskState::UpToDate)
        };
        return !up.peers.values().any(same) || !a.replicas().any(good);
    }
    let has_file = case.here.report.conf.known().is_some_and(|conf| conf.contains_key(case.resource));
    has_file && removal.is_linked() || !a.replicas().any(good)
}

/// The leader's word is current, and it still waits for this box to say that something is gone.
fn owes(case: &Case<'_>) -> bool {
    case.here.current && case.here.world.intent.removals.values().any(|l| &l.on == case.here.me)
}

/// What is only tried: to bring it up, over and over.
fn tries(case: &Case<'_>) -> Option<&'static str> {
    let mut removals = case.here.world.intent.removals.values().filter(|l| &l.on == case.here.me);
    let adjusts = matches!(
        &case.part.job.steps[..],
        [Step::Adjust { .. }] | [Step::RefreshLv { .. }, Step::Adjust { .. }]
    );
    (adjusts && removals.any(|removal| keeps(case, removal))).then_some(TRIES[0])
}

fn others(order: &Order, kind: OtherIs) -> [OtherIs; 2] {
    let seats = order.seats.unwrap_or([Seat::No; 3]);
    [seats[0], seats[2]].map(|seat| match (seat, kind) {
        (Seat::TieBreaker, OtherIs::There { .. }) => there(LvIs::Absent, Some(DiskState::Diskless)),
        _ => kind,
    })
}

#[test]
fn every_state_comes_to_rest_or_waits_for_something_that_has_a_name() {
    use DiskState::{Attaching, Consistent, Diskless, Failed, Inconsistent, Negotiating, Outdated, UpToDate};
    let done = each(&orders(), |order| {
        let (mut states, mut plans, mut longest) = (0, 0, 0);
        let mut found: BTreeMap<String, u64> = BTreeMap::new();
        let w = Wanted::new(Nth(0), *order);
        let up = |minor, disk, role| KernelIs::Up { minor, disk, role, full: !order.grown };
        let (no, yes) = (Role::Secondary, Role::Primary);
        let mut kernels = vec![KernelIs::Absent, KernelIs::NoDevice, up(Whose::Other, UpToDate, no)];
        for role in [no, yes] {
            kernels.push(up(Whose::Old, UpToDate, role));
            for disk in list(
                &[Diskless, Inconsistent, UpToDate],
                &[Attaching, Diskless, Inconsistent, UpToDate, Failed, Negotiating, Outdated, Consistent],
            ) {
                kernels.push(up(Whose::Own, *disk, role));
            }
        }
        let alike: &[OtherIs] = if order.born {
            &[OtherIs::Away, there(LvIs::Zeroed, Some(UpToDate)), there(LvIs::Small, Some(UpToDate))]
        } else {
            &[OtherIs::Away, there(LvIs::Zeroed, Some(Inconsistent)), there(LvIs::Absent, None)]
        };
        let mut every = Every::default();
        while every.more() {
            let facts = Facts {
                current: every.of(list(&[true], &[false, true])),
                lv: every.of(list(
                    &[
                        LvIs::NoVg,
                        LvIs::Absent,
                        LvIs::Fresh,
                        LvIs::Zeroed,
                        LvIs::Small,
                        LvIs::Inactive,
                        LvIs::Foreign,
                        LvIs::OtherLife,
                        LvIs::Old,
                    ],
                    &LVS[1..], // all but the unknown one
                )),
                conf: every.of(list(
                    &[ConfIs::Absent, ConfIs::Right],
                    &[ConfIs::Absent, ConfIs::Right, ConfIs::Written, ConfIs::Stale],
                )),
                kernel: every.of(&kernels),
                links: every.of(&[[CONNECTING; 2], [TO_PRIMARY; 2], [ALONE, link(UpToDate)]]),
                surplus: all_surplus(&mut every),
                others: others(order, every.of(alike)),
                ..GOOD
            };
            let mut machine = Machine::new(&w, &facts);
            let mut rounds = 0;
            let mut last = None;
            while rounds < ROUNDS {
                plans += 1;
                last = machine.round();
                if last.is_none() {
                    break;
                }
                rounds += 1;
            }
            states += 1;
            let (part, why) = machine.with_case(|case| match &last {
                // Without a leader it may have something to say to the next one.
                None if is_right(case) && !owes(case) => {
                    let quiet = case.part.waits.is_none() || !case.here.current;
                    quiet.then(|| "right".to_owned())
                }
                None => waits_for(case),
                Some(_) => tries(case).map(str::to_owned),
            });
            if let Some(why) = why {
                *found.entry(why).or_default() += 1;
            } else {
                panic!(
                    "invariant 11: after {rounds} rounds neither right nor waiting\n{order:?}\n{facts:?}\nplan: {:?}, waits for {:?}\n{:?}\n{:?}",
                    part.job.steps,
                    part.waits,
                    machine.w.intent.assignments,
                    machine.seen.reports[&machine.me]
                );
            }
            longest = longest.max(if last.is_none() { rounds } else { 0 });
        }
        (states, plans, longest, found)
    });
    let (mut states, mut plans, mut longest) = (0, 0, 0);
    let mut found: BTreeMap<String, u64> = BTreeMap::new();
    for one in done {
        (states, plans, longest) = (states + one.0, plans + one.1, longest.max(one.2));
        one.3.into_iter().for_each(|(why, count)| *found.entry(why).or_default() += count);
    }
    println!("quiet: {states} states, {plans} plans, at rest after {longest} rounds at most: {found:#?}");
    assert_eq!(longest + 1, ROUNDS, "the bound is as small as holds");
    let names: BTreeSet<&str> = WAITS.into_iter().chain(TRIES).chain(["right"]).collect();
    let seen: BTreeSet<&str> = found.keys().map(String::as_str).chain((!all()).then_some("Leader")).collect();
    assert_eq!(seen, names, "what is waited for in these worlds");
}

fn all_surplus(every: &mut Every) -> bool {
    every.of(list(&[false], &[false, true]))
}

#[test]
fn the_size_that_is_small_is_smaller() {
    let (full, small) = sizes_kib(&Order { grown: true, ..PLAIN });
    assert!(small < full && Size(full * 1024) == GROWN && Size(small * 1024) == SMALL);
}

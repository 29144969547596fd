//! The order of the rules that decide the next step for this box's leg of a resource.
//!
//! The order keeps data safe: rules that protect or release a copy come before the one that builds it. So the
//! [classes](Class) interleave. tests/rules.txt names a test that fails without each rule.

use Class::{Defect, EmptyVote, LastCopy, NoQuorum, Records, Routine, TieBreaker, Voters};
use holdfast_model::{
    intent::{Assignment, Leg},
    mutant,
};

use super::{
    bring_up,
    defects::{addresses, negotiating, outdated, overlooked},
    growth::{grow, resize, zero},
    here::{Here, Own},
    last_copy,
    lvs::{self, build_lvs, pool_with_missing},
    quorum::{
        dual_primary, evicted, former_copy, guard, joining, leaderless, leaving, lost_disks, meta_split,
        missed_writes, tie_breaker,
    },
    running::{check, format, seed, sync},
    services::{configure, migrate, ping, start, start_or_role},
    waits::{Next, Unseen, WaitsFor},
};

/// Why a rule exists. docs/internals/quorum.md explains the first three.
#[derive(PartialEq)]
enum Class {
    /// DRBD 9 counts the vote of a box that has no data.
    EmptyVote,
    /// While legs are added or removed, the kernels disagree on who votes.
    Voters,
    /// A tie-breaker acts on old knowledge, and stores none.
    TieBreaker,
    /// DRBD 8.4 has no quorum, and neither have two boxes.
    NoQuorum,
    /// A defect or limit of DRBD.
    Defect,
    /// The cluster store itself can diverge.
    Records,
    /// A disk is missing, failing or full, or a copy leaves: the last good copy has to survive.
    LastCopy,
    /// Ordinary work.
    Routine,
}

/// None: the rule does not apply to this leg now.
type Rule = fn(&Own<'_>) -> Option<Next>;

/// The first rule that applies wins, even if it says to wait.
#[rustfmt::skip]
const RULES: &[(Class, Rule, &str)] = &[
    (NoQuorum,   leaderless::thaw,                 "I/O that DRBD 8.4 froze follows the vote"),
    (TieBreaker, dual_primary::thaw,               "one of two frozen Primaries continues, and the other gives way"),
    (Defect,     dual_primary::drop_stale_copy,    "a copy that one of two Primaries has lost is outdated"),
    (EmptyVote,  missed_writes::withhold_vote,     "a box without its disk gives no vote to a copy that was away"),
    (Defect,     negotiating::end_attach,          "a copy stuck in Negotiating is detached"),
    (EmptyVote,  lost_disks::wait_for_unheard,     "a returned disk waits for a silent box that lost its own"),
    (EmptyVote,  lost_disks::refuse_vote,          "a copy that was away refuses an untrusted vote"),
    (TieBreaker, tie_breaker::give_up_tie,         "a copy that missed writes drops its tie-breaker quorum"),
    (Voters,     leaderless::distrust_metadata,    "a copy that boots alone drops a quorum from its metadata"),
    (NoQuorum,   guard::outlive_peer,              "a guarded copy opens once the other box is known to be off"),
    (Routine,    bring_up::see_files,              "unreadable .res files are left alone"),
    (LastCopy,   last_copy::keep_copy,             "a leaving copy stays until the others have its data"),
    (LastCopy,   last_copy::detach_vanished,       "a copy whose volume group is gone is detached"),
    (LastCopy,   last_copy::reopen_only_copy,      "an only copy is reopened when its disk is back"),
    (Records,    meta_split::recreate,             "a diverged copy of the cluster store is recreated"),
    (Defect,     negotiating::reconnect,           "a Primary reconnects to a peer stuck in Negotiating"),
    (Defect,     overlooked::resync,               "a copy that is wrongly taken for stale gets its writes"),
    (Defect,     overlooked::restart,              "a resync that only its source began is restarted"),
    (Defect,     overlooked::cancel,               "such a resync is cancelled if the Primary's copy equals both"),
    (Defect,     overlooked::resume,               "an Inconsistent copy that has no resync is reconnected"),
    (Defect,     outdated::revive,                 "copies that outdated each other continue"),
    (LastCopy,   lvs::give_up_missing,             "a copy on a missing disk is dropped if another has its data"),
    (EmptyVote,  lvs::stay_down,                   "a resource whose lost copy may be the newest stays down"),
    (Voters,     lvs::make_way,                    "a box without its LV goes down if it refuses a new copy"),
    (LastCopy,   lvs::leave_bad_disk,              "a copy moves off a disk with errors"),
    (LastCopy,   last_copy::fail_first,            "a copy in a full pool leaves before the last pool fills"),
    (LastCopy,   last_copy::wait_for_room,         "a copy in a full pool stays detached while another is good"),
    (LastCopy,   last_copy::close_without_lvs,     "a leg without its LVs is only demoted"),
    (Routine,    bring_up::leave_others_resource,  "another volume's DRBD resource is left alone"),
    (LastCopy,   last_copy::stay_without_disk,     "a copy on a missing disk is not brought up"),
    (Defect,     addresses::keep_source,           "a Primary's copy resyncs before its addresses change"),
    (Defect,     addresses::follow_copies,         "a diskless Primary changes its addresses last"),
    (EmptyVote,  former_copy::come_up_last,        "a former copy comes up only beside a copy with quorum"),
    (EmptyVote,  former_copy::shun_former_copy,    "a copy without quorum refuses a former copy's vote"),
    (Voters,     leaderless::keep_old_file,        "a running resource is changed only under a leader"),
    (EmptyVote,  lost_disks::meet_newer,           "a copy that missed writes meets a newer one first"),
    (EmptyVote,  missed_writes::distrust_outdated, "a returned disk distrusts its record of outdated peers"),
    (EmptyVote,  joining::keep_voters,             "a copy that may be stale gives a new one no vote"),
    (Voters,     joining::meet_old,                "while a third copy joins, the two old ones meet first"),
    (Voters,     joining::follow_leader,           "a third leg of the store waits until the leader counts it"),
    (Voters,     evicted::vote_last,               "a new tie-breaker waits until no copy counts an evicted box"),
    (Voters,     evicted::drop_last,               "a copy drops an evicted box last, and only with quorum"),
    (Voters,     leaving::keep_links,              "links and quorum stay until a removed leg is down"),
    (Voters,     leaving::drop_evicted_copy,      "a tie-breaker detaches its evicted copy"),
    (TieBreaker, tie_breaker::regain,              "a copy that is proven current regains its quorum"),
    (Routine,    lvs::clear,                       "a new copy is zeroed where deleted data may lie"),
    (Routine,    bring_up::bring_up,               "LVs, .res file and kernel are brought to the wanted state"),
];

/// Routine changes to a leg that is up. They need a leader. The first that has steps wins, whatever earlier ones wait for.
/// The role comes before the size: DRBD may refuse a size indefinitely.
const CHANGES: [Rule; 11] =
    [seed, configure, start_or_role, migrate, ping, format, grow, resize, check, zero, sync];

/// What is next for this box's leg. None: nothing is left to do, or DRBD is at it. `crc`: the checksum of the
/// .res file there should be.
pub(super) fn next(here: &Here<'_>, a: &Assignment, leg: &Leg, crc: u32) -> Option<Next> {
    let report = here.report;
    let (Some(resources), Some(drbd)) = (report.drbd.known(), report.drbd_version) else {
        return Some(Next::Wait(WaitsFor::Sight(Unseen::Drbd)));
    };
    let own = Own {
        here,
        a,
        leg,
        drbd,
        resource: resources.get(&a.resource),
        file: report.conf.known().and_then(|files| files.get(&a.resource)),
        crc,
        on_missing: pool_with_missing(here, a, leg),
        lvs: build_lvs(here, a, leg, drbd),
    };
    match RULES.iter().find_map(|(_, rule, name)| rule(&own).filter(|_| !mutant::is(name))) {
        // A change that waits for a dead box does not hold up the failover: on DRBD 9 anyone could open the device.
        Some(wait @ Next::Wait(_)) if a.served && drbd.is_9() && here.current => {
            configure(&own).or_else(|| start(&own)).or(Some(wait))
        }
        next => next.or_else(|| change(&own)),
    }
}

fn change(own: &Own<'_>) -> Option<Next> {
    let mut waits = None;
    for next in CHANGES.iter().filter_map(|rule| rule(own)) {
        match next {
            Next::Do(_) if !own.here.current => return Some(Next::Wait(WaitsFor::Leader)),
            Next::Do(_) => return Some(next),
            Next::Wait(_) => waits = waits.or(Some(next)),
        }
    }
    waits
}

/// The names of all rules but the routine ones.
#[cfg(feature = "mutants")]
pub fn special_cases() -> impl Iterator<Item = &'static str> {
    RULES.iter().filter(|(class, ..)| *class != Routine).map(|(.., name)| *name)
}

//! PURE: why boxes were passed over for a copy, and what an operator can do about that.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Intent, Volume},
    refusal::{Errno, Kind, Refusal},
    values::names::BoxName,
};

/// Why a box gets no copy, in the order in which remedies are said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Its pool is too full.
    Room,
    /// Its memory cannot hold the copy's bitmaps.
    Memory,
    /// It has no disk in the pool.
    NoDisk,
    /// Its disks have another sector size.
    Blocks,
    /// Its disks, LVM or DRBD are not in order.
    Unwell,
    /// Something else there has the volume's DRBD name, minor or port.
    Foreign,
    /// It is not heard.
    Away,
    /// Its duty is not active.
    Duty,
    /// It still removes an old copy.
    Busy,
    /// It lacks the label in `spread`, or has it in common with a copy.
    Spread,
    /// `place` does not allow it.
    Place,
    /// It leaves the cluster.
    Leaves,
}

/// A box that gets no copy.
#[derive(Clone, Debug)]
pub struct Passed {
    /// The box.
    pub on: BoxName,
    /// The first reason that was found.
    pub cause: Cause,
    /// The same in words that name the box.
    pub text: String,
}

/// All reasons, as a part of a sentence.
pub fn reasons(passed: &[Passed]) -> String {
    if passed.is_empty() {
        return "there are no other boxes".to_owned();
    }
    passed.iter().map(|one| one.text.as_str()).collect::<Vec<_>>().join("; ")
}

/// The refusal of a request for which these boxes were passed over.
pub fn no_place(passed: &[Passed], text: String) -> Refusal {
    let has_other_sectors = passed.iter().any(|one| one.cause == Cause::Blocks);
    Refusal::new(Errno::NoSpace, text).with(has_other_sectors.then_some(Kind::Sectors))
}

/// What would give the volume a further place, one remedy for each cause. `fewer`: a number of replicas that
/// would do; 0: none.
pub fn remedies(intent: &Intent, volume: &Volume, passed: &[Passed], fewer: usize) -> String {
    let causes: BTreeSet<Cause> = passed.iter().map(|one| one.cause).collect();
    let first = causes.iter().filter_map(|cause| passed.iter().find(|one| one.cause == *cause));
    let mut all: Vec<String> = first.map(|one| remedy(intent, volume, one)).collect();
    if passed.is_empty() {
        all.push(JOIN.to_owned());
    }
    if fewer > 0 && volume.zones.as_ref().is_none_or(|zones| zones.copies().is_none()) {
        all.push(format!("request fewer copies (echo {fewer} > volumes/{}/replicas)", volume.name));
    }
    all.join(", or ")
}

const JOIN: &str = "add a box (holdfast join)";

fn remedy(intent: &Intent, volume: &Volume, Passed { on, cause, .. }: &Passed) -> String {
    let name = &volume.name;
    let pool = intent.pool_of(volume).map_or_else(|| "POOL".to_owned(), |pool| pool.to_string());
    match cause {
        Cause::Room if intent.assignments.contains_key(&volume.id) => "add disks".to_owned(),
        Cause::Room => "choose a smaller size, or add disks".to_owned(),
        Cause::Memory if intent.assignments.contains_key(&volume.id) => format!("add memory to {on}"),
        Cause::Memory => format!("choose a smaller size, or add memory to {on}"),
        Cause::NoDisk => format!("give {on} a disk (echo {pool} > nodes/{on}/disks/DISK/pool)"),
        Cause::Blocks => {
            "use disks with the same sector size (see sector-size in /cluster/README)".to_owned()
        }
        Cause::Unwell => format!("repair {on} (cat health shows the problem)"),
        Cause::Foreign => format!("resolve the conflict on {on} (find it with drbdadm dump or ss -ltnp)"),
        Cause::Away => format!("bring {on} back"),
        Cause::Duty => format!("let {on} take copies (echo active > nodes/{on}/duty)"),
        Cause::Busy => "try again in a few seconds".to_owned(),
        Cause::Spread => {
            format!(
                "change nodes/{on}/labels, or place copies regardless of labels (echo box > \
                 volumes/{name}/spread)"
            )
        }
        Cause::Place if volume.aim.as_ref().is_some_and(|aim| !aim.contains(on)) => {
            format!("wait for the move of a copy to finish (holdfast wait {name})")
        }
        Cause::Place => format!("allow all boxes (echo auto > volumes/{name}/place)"),
        Cause::Leaves => JOIN.to_owned(),
    }
}

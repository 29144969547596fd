//! The snapshot of a run. That of a set is taken once for all its volumes, and each one's run finds it.

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::{
    backup::{Plan, snapshot_name},
    intent::set::TOGETHER_MAX,
};
use holdfast_tree::inventory::{self, Inventory};

use crate::{
    backup::{
        claim::{Claim, now_s},
        decide::turn::{obstacle, pending},
        send::Source,
    },
    client::{Tree, Volume, wait::Snapshot},
    console::warn,
    failure::{Failure, Outcome, fail},
};

/// The leader gives a snapshot up sooner, unless it is queued.
const WITHIN: Duration = Duration::from_secs(600);

/// The volumes of a set that have the same target and times.
#[derive(Default)]
pub(super) struct Set {
    /// Of all.
    pub(super) ids: Vec<String>,
    /// The names of the others that are due, and can get a snapshot now.
    pub(super) partners: Vec<String>,
}

impl Set {
    /// Empty for a volume that is alone. `is_manual`: all count as due.
    pub(super) fn of(
        tree: Tree<'_>,
        status: &Inventory,
        own: &inventory::Volume,
        plan: &Plan,
        is_manual: bool,
    ) -> Result<Self, Failure> {
        let is_alike = |it: &Plan| {
            it.to.is_some() && (&it.to, it.every_s, it.at_s) == (&plan.to, plan.every_s, plan.at_s)
        };
        let mut members = Vec::new();
        for other in status.volumes.iter().filter(|it| it.set.is_some() && it.set == own.set) {
            members.extend(tree.volume(other.name.as_str()).plan()?.filter(is_alike).map(|_| other));
        }
        let mut parts = members.chunks(TOGETHER_MAX).filter(|part| part.len() > 1);
        let part = parts.find(|part| part.iter().any(|it| it.name == own.name)).unwrap_or_default();

        let mut set = Self::default();
        for member in part {
            let claim = Claim::read(tree.volume(member.name.as_str()))?;
            let state = claim.state.for_plan(&claim.id, plan);
            // One that has not stored the last snapshot yet would only collect more.
            let is_behind = !state.running && pending(member, &state, now_s()).is_some();
            let is_due = is_manual || plan.is_due(state.stored.at_s, now_s());
            if member.name != own.name && is_due && obstacle(member).is_none() && !is_behind {
                set.partners.push(member.name.to_string());
            }
            set.ids.push(claim.id);
        }
        Ok(set)
    }
}

/// The snapshot that was taken at this time, in seconds since 1970.
pub(super) fn open(claim: &Claim<'_>, at_s: u64) -> Result<Source, Failure> {
    let source = Source::open(claim.volume.tree, &format!("{}@{}", claim.volume.name, snapshot_name(at_s)))?;
    if source.named.id.starts_with(&claim.id) { Ok(source) } else { fail("the volume was renamed") }
}

/// Takes a snapshot, and returns its time. If that fails together with the `partners`, the volume gets one alone.
pub(super) fn take(volume: &Volume<'_>, partners: &[String]) -> Result<u64, Failure> {
    if !partners.is_empty() {
        match take_together(volume, partners) {
            Ok(at_s) => return Ok(at_s),
            Err(it) => warn(format_args!("{} is backed up apart from its set: {}", volume.name, it.text)),
        }
    }

    let at_s = unused_time(volume)?;
    volume.ask_once(|| fs::create_dir(volume.path("snapshots").join(snapshot_name(at_s))))?;
    wait(volume, at_s).map(|()| at_s)
}

fn take_together(volume: &Volume<'_>, partners: &[String]) -> Result<u64, Failure> {
    let (tree, at_s) = (volume.tree, unused_time(volume)?);
    let (name, all) = (snapshot_name(at_s), [partners, std::slice::from_ref(&volume.name)].concat());
    let request = fs::write(tree.path("snapshot-together"), format!("{name} {}", all.join(" ")));
    // Another box may have asked for the same in the same second.
    if !tree.has(format!("volumes/{}/snapshots/{name}", volume.name))? {
        request.or_else(|error| fail(format!("the snapshot was refused ({error}); see /cluster/errors")))?;
    }

    let remove_all =
        |_: &Failure| all.iter().for_each(|member| drop(tree.volume(member).remove_snapshot(&name)));
    wait(volume, at_s).inspect_err(remove_all).map(|()| at_s)
}

fn unused_time(volume: &Volume<'_>) -> Result<u64, Failure> {
    loop {
        let at_s = now_s();
        if !volume.list("snapshots")?.contains(&snapshot_name(at_s)) {
            return Ok(at_s);
        }
        sleep(Duration::from_millis(250));
    }
}

fn wait(volume: &Volume<'_>, at_s: u64) -> Outcome {
    let found = Snapshot::find(volume.tree, &format!("{}@{}", volume.name, snapshot_name(at_s)));
    found.map_or(Ok(()), |it| it?.wait(Some(Instant::now() + WITHIN)))
}
